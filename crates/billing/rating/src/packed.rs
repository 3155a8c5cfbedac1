//! Compact inter-node serialisation of decimals, as coefficient and scale instead of text.

use rust_decimal::Decimal;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

pub(crate) fn serialize<S: Serializer>(money: &Decimal, serializer: S) -> Result<S::Ok, S::Error> {
    (money.mantissa(), money.scale()).serialize(serializer)
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Decimal, D::Error> {
    let (mantissa, scale) = <(i128, u32)>::deserialize(deserializer)?;
    Decimal::try_from_i128_with_scale(mantissa, scale).map_err(de::Error::custom)
}

/// The compact serialisation of a decimal as coefficient and scale, for an `Option<Decimal>`.
pub(crate) mod optional {
    use super::{Decimal, Deserialize, Deserializer, Serialize, Serializer, de};

    pub(crate) fn serialize<S: Serializer>(money: &Option<Decimal>, serializer: S) -> Result<S::Ok, S::Error> {
        money.map(|money| (money.mantissa(), money.scale())).serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Decimal>, D::Error> {
        let parts = Option::<(i128, u32)>::deserialize(deserializer)?;
        let read = |(mantissa, scale)| Decimal::try_from_i128_with_scale(mantissa, scale).map_err(de::Error::custom);
        parts.map(read).transpose()
    }
}
