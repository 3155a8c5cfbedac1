//! The JSON of nodes before protocol 16, in which side commands and their outcomes are variants like any other.

/// Implements serde for an enum that derives it with `remote = "Self"`, and skips its variant `Side`. Serde's own
/// `untagged` would buffer values, which fails for numeric map keys and 128-bit numbers.
macro_rules! with_side_variants {
    ($type:ty, $side:ty, $wrap:expr) => {
        impl Serialize for $type {
            fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                if let Self::Side(side) = self { side.serialize(to) } else { Self::serialize(self, to) }
            }
        }

        impl<'de> Deserialize<'de> for $type {
            fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                let json = Box::<serde_json::value::RawValue>::deserialize(from)?;
                let parser = || serde_json::Deserializer::from_slice(json.get().as_bytes());
                let side = <$side>::deserialize(&mut parser()).map($wrap);
                side.or_else(|_| Self::deserialize(&mut parser())).map_err(serde::de::Error::custom)
            }
        }
    };
}

pub(crate) use with_side_variants;
