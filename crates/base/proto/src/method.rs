//! The methods of all services as one enum. Unlike a generated client and server, it lets them share one instance of
//! tonic's generic code.

use crate::messages;
use bytes::Bytes;
use prost::Message;

macro_rules! methods {
    ($($name:ident($request:ident) -> $reply:ident, $path:literal, $is_read_only:literal;)*) => {
        /// A unary gRPC method.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum GrpcMethod {
            $(#[doc = $path] $name,)*
        }

        impl GrpcMethod {
            /// Every method.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// The path of its HTTP/2 request.
            #[must_use]
            pub const fn path(self) -> &'static str {
                match self {
                    $(Self::$name => $path,)*
                }
            }

            /// Whether it is declared with `NO_SIDE_EFFECTS`.
            #[must_use]
            pub const fn is_read_only(self) -> bool {
                match self {
                    $(Self::$name => $is_read_only,)*
                }
            }
        }

        impl Request {
            /// The method that it is for.
            #[must_use]
            pub const fn method(&self) -> GrpcMethod {
                match self {
                    $(Self::$name(_) => GrpcMethod::$name,)*
                }
            }
        }

        any_message!("The request of any method.", Request, $($name $request)*);
        any_message!("The reply of any method.", Reply, $($name $reply)*);
    };
}

macro_rules! any_message {
    ($doc:literal, $any:ident, $($name:ident $message:ident)*) => {
        #[doc = $doc]
        #[derive(Debug)]
        #[allow(missing_docs, reason = "the variants are the methods")]
        #[allow(clippy::large_enum_variant, reason = "a value is converted or encoded at once")]
        pub enum $any {
            $($name(messages::$message),)*
        }

        impl $any {
            /// The encoded message.
            #[must_use]
            pub fn encode(&self) -> Bytes {
                match self {
                    $(Self::$name(message) => message.encode_to_vec().into(),)*
                }
            }

            /// Decodes the message of a method; `None` if it is malformed.
            #[must_use]
            pub fn decode(method: GrpcMethod, bytes: Bytes) -> Option<Self> {
                match method {
                    $(GrpcMethod::$name => Message::decode(bytes).ok().map(Self::$name),)*
                }
            }
        }
    };
}

include!("../generated/methods.rs");

impl GrpcMethod {
    /// Whether it transfers stored data, which must not delay call control.
    #[must_use]
    pub const fn is_bulk(self) -> bool {
        matches!(
            self,
            Self::AccessHistory
                | Self::DigestRecordings
                | Self::GetDiagnostics
                | Self::ListCdrs
                | Self::ListRecording
                | Self::PollEvents
                | Self::ReadRecording
                | Self::StoreRecording
                | Self::UpdateMirror
        )
    }
}
