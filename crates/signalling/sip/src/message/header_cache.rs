//! Caches the frequently read values of a message: From, To, the topmost Via and CSeq.
//!
//! Only spans are stored, never copies. They hold what [`crate::addr`] and [`crate::via`] parsed.

use super::{Message, Span};
use crate::addr::NameAddr;
use crate::header::CSeq;
use crate::name::Name;
use crate::param::Params;
use crate::via::Via;

/// The cached From, To, topmost Via and CSeq of a message; each is `None` if it is missing or malformed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct HeaderCache {
    pub(super) from: Option<AddressSpans>,
    pub(super) to: Option<AddressSpans>,
    pub(super) via: Option<ViaSpans>,
    pub(super) cseq: Option<CSeq>,
}

/// The spans of a From or To value's parts.
#[derive(Clone, Copy, Debug)]
pub(super) struct AddressSpans {
    display: Span,
    uri: Span,
    params: Span,
    /// The span of the `tag` parameter; empty if there is none.
    tag: Span,
}

/// The spans of a Via's parts.
#[derive(Clone, Copy, Debug)]
pub(super) struct ViaSpans {
    transport: Span,
    host: Span,
    params: Span,
    branch: Span,
    port: Option<u16>,
}

impl HeaderCache {
    /// Extracts the values from a message whose lines are indexed.
    pub(super) fn of(message: &Message) -> Self {
        let address = |name| {
            let addr = NameAddr::parse(message.get(name)?)?;
            Some(AddressSpans {
                display: message.span_of(addr.display),
                uri: message.span_of(addr.uri),
                params: message.span_of(addr.params.as_str()),
                tag: addr.tag().map_or(Span::default(), |tag| message.span_of(tag)),
            })
        };
        let via = message.values(Name::Via).next().and_then(Via::parse).map(|via| ViaSpans {
            transport: message.span_of(via.transport),
            host: message.span_of(via.host),
            params: message.span_of(via.params.as_str()),
            branch: message.span_of(via.branch()),
            port: via.port,
        });
        let cseq = message.get(Name::CSeq).and_then(CSeq::parse);
        Self { from: address(Name::From), to: address(Name::To), via, cseq }
    }
}

impl Message {
    /// The CSeq, if it is well formed.
    #[must_use]
    pub fn cseq(&self) -> Option<CSeq> {
        self.known.cseq
    }

    /// From, if it is well formed.
    #[must_use]
    pub fn from(&self) -> Option<NameAddr<'_>> {
        self.known.from.map(|at| at.read(self))
    }

    /// To, if it is well formed.
    #[must_use]
    pub fn to(&self) -> Option<NameAddr<'_>> {
        self.known.to.map(|at| at.read(self))
    }

    /// The tag in From.
    #[must_use]
    pub fn from_tag(&self) -> Option<&str> {
        self.known.from.and_then(|at| at.tag(self))
    }

    /// The tag in To.
    #[must_use]
    pub fn to_tag(&self) -> Option<&str> {
        self.known.to.and_then(|at| at.tag(self))
    }

    /// The topmost Via.
    #[must_use]
    pub fn top_via(&self) -> Option<Via<'_>> {
        self.known.via.map(|at| at.read(self))
    }
}

impl AddressSpans {
    pub(super) fn read(self, message: &Message) -> NameAddr<'_> {
        NameAddr {
            display: message.text_at(self.display),
            uri: message.text_at(self.uri),
            params: Params::new(message.text_at(self.params)),
        }
    }

    pub(super) fn tag(self, message: &Message) -> Option<&str> {
        Some(message.text_at(self.tag)).filter(|tag| !tag.is_empty())
    }
}

impl ViaSpans {
    pub(super) fn read(self, message: &Message) -> Via<'_> {
        Via {
            transport: message.text_at(self.transport),
            host: message.text_at(self.host),
            port: self.port,
            params: Params::new(message.text_at(self.params)),
        }
    }

    pub(super) fn branch(self, message: &Message) -> &str {
        message.text_at(self.branch)
    }
}
