//! A version byte, a four-byte length, a JSON header, and raw bodies that need not be parsed twice. The Raft log stores
//! its entries in the same frame.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

const LEGACY_FRAME_VERSION: u8 = 1;

/// Encodes a header followed by bodies.
///
/// # Errors
/// The header has no JSON form, or exceeds 4 GiB.
pub fn encode<T: Serialize>(header: &T, bodies: &[&[u8]]) -> Result<Bytes, String> {
    let mut frame = vec![LEGACY_FRAME_VERSION, 0, 0, 0, 0];
    serde_json::to_writer(&mut frame, header).map_err(|error| error.to_string())?;
    let length = u32::try_from(frame.len() - 5).map_err(|error| error.to_string())?;
    frame[1..5].copy_from_slice(&length.to_be_bytes());
    bodies.iter().for_each(|body| frame.extend_from_slice(body));
    Ok(frame.into())
}

/// Decodes the header and returns it with the remaining bytes.
///
/// # Errors
/// The frame is truncated or malformed, or has another version.
pub fn decode<T: DeserializeOwned>(mut frame: Bytes) -> Result<(T, Bytes), String> {
    let Some((&[version, a, b, c, d], _)) = frame.split_first_chunk::<5>() else {
        return Err(format!("it has only {} bytes", frame.len()));
    };
    if version != LEGACY_FRAME_VERSION {
        return Err(format!("it is written in version {version}, and this node reads {LEGACY_FRAME_VERSION}"));
    }
    let length = u32::from_be_bytes([a, b, c, d]) as usize;
    let mut rest = frame.split_off(5);
    if rest.len() < length {
        return Err(format!("its header should have {length} bytes, but has {}", rest.len()));
    }
    let header = rest.split_to(length);
    serde_json::from_slice(&header).map(|header| (header, rest)).map_err(|error| error.to_string())
}
