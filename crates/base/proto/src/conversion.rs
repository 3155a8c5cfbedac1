//! Conversions between messages and the types that also have another form, such as the API's JSON or a stored one.

use crate::messages::{AccessHistoryReply, AccessHistoryRequest, CdrRow, DimensionValue};
use crate::messages::{CallControlReply, ControlCallRequest, PlaceCallRequest};
use bytes::Bytes;
use primitives::clock::Wall;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A type that is sent as the message or field type `W`.
pub trait WireConvert<W>: Sized {
    /// The value to send.
    fn into_wire(self) -> W;

    /// The received value; `None` if a part of it is out of range or unknown to this release.
    fn from_wire(wire: W) -> Option<Self>;
}

/// The expansion of `convert`. It does not compile if either side has a field that the other lacks.
#[doc(hidden)]
#[macro_export]
macro_rules! convert_fields {
    ($type:ty, $message:ident, $($field:ident)*) => {
        impl $crate::WireConvert<$crate::$message> for $type {
            fn into_wire(self) -> $crate::$message {
                $crate::$message { $($field: $crate::WireConvert::into_wire(self.$field),)* }
            }

            fn from_wire(wire: $crate::$message) -> Option<Self> {
                Some(Self { $($field: $crate::WireConvert::from_wire(wire.$field)?,)* })
            }
        }

        $crate::convert_required!($type, $message);
    };
}

/// Lets a type that converts to a message be a required field. An absent message reads as an empty one.
#[macro_export]
macro_rules! convert_required {
    ($type:ty, $message:ident) => {
        impl $crate::WireConvert<Option<$crate::$message>> for $type {
            fn into_wire(self) -> Option<$crate::$message> {
                Some($crate::WireConvert::into_wire(self))
            }

            fn from_wire(wire: Option<$crate::$message>) -> Option<Self> {
                $crate::WireConvert::from_wire(wire.unwrap_or_default())
            }
        }
    };
}

/// Implements [`WireConvert`] for an enum with the same variants as a generated one.
#[macro_export]
macro_rules! convert_enum {
    ($type:ty, $wire:ident { $($variant:ident),* }) => {
        impl $crate::WireConvert<i32> for $type {
            fn into_wire(self) -> i32 {
                match self {
                    $(Self::$variant => $crate::$wire::$variant as i32,)*
                }
            }

            fn from_wire(wire: i32) -> Option<Self> {
                Some(match $crate::$wire::try_from(wire).ok()? {
                    $($crate::$wire::$variant => Self::$variant,)*
                })
            }
        }
    };
}

/// Implements [`WireConvert`] from two expressions: `convert_with!(Type, Wire, |value| wire, |wire| Some(value))`.
#[macro_export]
macro_rules! convert_with {
    ($type:ty, $wire:ty, |$value:pat_param| $into:expr, |$received:pat_param| $from:expr $(,)?) => {
        impl $crate::WireConvert<$wire> for $type {
            fn into_wire(self) -> $wire {
                let $value = self;
                $into
            }

            fn from_wire($received: $wire) -> Option<Self> {
                $from
            }
        }
    };
}

/// Defines a private trait `Enumeration`, which converts enums of other crates to and from the numbers of generated
/// enums with the same variants.
#[macro_export]
macro_rules! enumerations {
    ($($type:ty => $wire:ident { $($variant:ident),* })*) => {
        trait Enumeration: Sized {
            fn number(&self) -> i32;
            fn from_number(number: i32) -> Result<Self, String>;
        }

        $(impl Enumeration for $type {
            fn number(&self) -> i32 {
                match self {
                    $(Self::$variant => $crate::$wire::$variant as i32,)*
                }
            }

            fn from_number(number: i32) -> Result<Self, String> {
                Ok(match $crate::$wire::try_from(number).map_err(|_| "its outcome is unknown to this release")? {
                    $($crate::$wire::$variant => Self::$variant,)*
                })
            }
        })*
    };
}

macro_rules! unchanged {
    ($($type:ty),*) => {$(
        impl WireConvert<Self> for $type {
            fn into_wire(self) -> Self {
                self
            }

            fn from_wire(wire: Self) -> Option<Self> {
                Some(wire)
            }
        }
    )*};
}

unchanged!(bool, u32, u64, i64, f64, String, Bytes, AccessHistoryRequest, AccessHistoryReply);
unchanged!(CallControlReply, ControlCallRequest, PlaceCallRequest);
convert_with!(u8, u32, |number| number.into(), |number| number.try_into().ok());
convert_with!(u16, u32, |number| number.into(), |number| number.try_into().ok());
convert_with!(usize, u64, |number| number as u64, |number| number.try_into().ok());
convert_with!(Wall, u64, |time| time.0, |ms| Some(Self(ms)));
convert_with!(Duration, u64, |time| time.as_nanos().try_into().unwrap_or(u64::MAX), |ns| Some(Self::from_nanos(ns)));
convert_with!(Vec<u8>, Bytes, |bytes| bytes.into(), |bytes| Some(bytes.into()));
convert_with!(Box<[u8]>, Bytes, |bytes| bytes.into(), |bytes| Some(Vec::from(bytes).into()));
convert_with!(Arc<str>, String, |name| name.to_string(), |name| Some(name.into()));
convert_with!(BTreeMap<String, String>, CdrRow, |columns| CdrRow { columns }, |row| Some(row.columns));

impl<W, T: WireConvert<W>> WireConvert<W> for Box<T> {
    fn into_wire(self) -> W {
        T::into_wire(*self)
    }

    fn from_wire(wire: W) -> Option<Self> {
        T::from_wire(wire).map(Self::new)
    }
}

impl<W, T: WireConvert<W>> WireConvert<Option<W>> for Option<T> {
    fn into_wire(self) -> Option<W> {
        self.map(T::into_wire)
    }

    fn from_wire(wire: Option<W>) -> Option<Self> {
        wire.map_or(Some(None), |wire| T::from_wire(wire).map(Some))
    }
}

impl<W, T: WireConvert<W>> WireConvert<Vec<W>> for Vec<T> {
    fn into_wire(self) -> Vec<W> {
        self.into_iter().map(T::into_wire).collect()
    }

    fn from_wire(wire: Vec<W>) -> Option<Self> {
        wire.into_iter().map(T::from_wire).collect()
    }
}

impl<W, T: WireConvert<W>> WireConvert<BTreeMap<String, W>> for BTreeMap<String, T> {
    fn into_wire(self) -> BTreeMap<String, W> {
        self.into_iter().map(|(key, value)| (key, T::into_wire(value))).collect()
    }

    fn from_wire(wire: BTreeMap<String, W>) -> Option<Self> {
        wire.into_iter().map(|(key, value)| Some((key, T::from_wire(value)?))).collect()
    }
}

/// Values with their ascending sequence numbers.
impl<W, T: WireConvert<W>> WireConvert<BTreeMap<u64, W>> for Vec<(u64, T)> {
    fn into_wire(self) -> BTreeMap<u64, W> {
        self.into_iter().map(|(number, value)| (number, T::into_wire(value))).collect()
    }

    fn from_wire(wire: BTreeMap<u64, W>) -> Option<Self> {
        wire.into_iter().map(|(number, value)| Some((number, T::from_wire(value)?))).collect()
    }
}

impl<D: WireConvert<i32>> WireConvert<DimensionValue> for (D, String) {
    fn into_wire(self) -> DimensionValue {
        DimensionValue { dimension: D::into_wire(self.0), value: self.1 }
    }

    fn from_wire(wire: DimensionValue) -> Option<Self> {
        Some((D::from_wire(wire.dimension)?, wire.value))
    }
}
