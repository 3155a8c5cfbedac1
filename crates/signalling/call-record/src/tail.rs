//! The tail of a checkpoint or stored CDR: fields that later releases appended to a format with a fixed field order
//! (postcard).
//!
//! Data that ends before a field was written by an older release. Data that ends inside a field is corrupt, which is an
//! error. The last field of every tail is the extension block, a length-prefixed protobuf message. All new fields go
//! there: readers skip unknown tags, so releases can be mixed in both directions.

use crate::error::Error;
use prost::Message;
use serde::{Deserialize, Serialize, Serializer};

/// Reads the fields of a tail in order.
pub struct AppendedFieldsReader<'a>(&'a [u8]);

impl<'a> AppendedFieldsReader<'a> {
    /// Decodes the fixed part of `bytes` and returns it with its tail.
    ///
    /// # Errors
    /// [`Error::Malformed`] if the fixed part is truncated or corrupt.
    pub fn after<T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<(T, Self), Error> {
        let (fixed, rest) = postcard::take_from_bytes(bytes)?;
        Ok((fixed, Self(rest)))
    }

    /// Reads the next fixed-order field of the tail; `None` if the data ends before it.
    ///
    /// # Errors
    /// [`Error::Malformed`] if the field is truncated or corrupt.
    pub fn field<T: Deserialize<'a>>(&mut self) -> Result<Option<T>, Error> {
        if self.0.is_empty() {
            return Ok(None);
        }
        let (field, rest) = postcard::take_from_bytes(self.0)?;
        self.0 = rest;
        Ok(Some(field))
    }

    /// The extension block; the default message if the data ends before it.
    ///
    /// # Errors
    /// [`Error::Malformed`] if the block is truncated, [`Error::Extension`] if its content is corrupt.
    pub fn block<M: Message + Default>(mut self) -> Result<M, Error> {
        Ok(M::decode(self.field::<&[u8]>()?.unwrap_or_default())?)
    }
}

/// Serializes a protobuf message as the length-prefixed extension block at the end of a checkpoint or stored CDR.
pub struct ProtobufExtensionBlock<'a, M>(pub &'a M);

impl<M: Message> Serialize for ProtobufExtensionBlock<'_, M> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        write_block(self.0, to)
    }
}

/// Serializes a protobuf message as a [`ProtobufExtensionBlock`], for use with `#[serde(serialize_with)]`.
pub fn write_block<S: Serializer>(message: &impl Message, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_bytes(&message.encode_to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, PartialEq, Message)]
    struct OldFormat {
        #[prost(string, tag = "1")]
        name: String,
    }

    #[derive(Clone, PartialEq, Message)]
    struct NewFormat {
        #[prost(string, tag = "1")]
        name: String,
        #[prost(uint64, tag = "2")]
        count: u64,
    }

    fn read<M: Message + Default>(bytes: &[u8]) -> Result<(Option<String>, M), Error> {
        let (_, mut tail) = AppendedFieldsReader::after::<u8>(bytes)?;
        Ok((tail.field()?, tail.block()?))
    }

    fn written() -> Vec<u8> {
        postcard::to_stdvec(&(7_u8, "abc", ProtobufExtensionBlock(&NewFormat { name: "n".into(), count: 300 })))
            .expect("encodes")
    }

    #[test]
    fn unknown_tags_are_skipped() {
        assert_eq!(read::<NewFormat>(&written()).expect("decodes").1.count, 300);
        assert_eq!(read(&written()).expect("decodes"), (Some("abc".into()), OldFormat { name: "n".into() }));
    }

    #[test]
    fn data_may_end_between_fields_but_not_inside_one() {
        let bytes = written();
        let readable: Vec<_> = (0..=bytes.len()).filter(|end| read::<NewFormat>(&bytes[..*end]).is_ok()).collect();
        assert_eq!(readable, [1, 5, bytes.len()]);
    }

    #[test]
    fn corrupt_block_is_an_error() {
        let mut bytes = written();
        bytes[6] = 0xff;
        assert!(matches!(read::<NewFormat>(&bytes), Err(Error::Extension(_))));
    }
}
