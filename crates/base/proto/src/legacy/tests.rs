//! The bytes that released nodes send and expect.

use super::*;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

#[derive(PartialEq, Debug, Serialize, Deserialize)]
struct Content {
    #[serde(with = "query::as_base64")]
    data: Bytes,
}

#[test]
fn binary_message_is_a_version_byte_and_postcard() {
    assert_eq!(*binary::encode(&(300_u32, "a")), [1, 0xac, 2, 1, b'a']);
    assert_eq!(binary::decode(&[1, 0xac, 2]), Some(300_u32));
    assert_eq!(binary::decode::<u32>(&[3, 0xac, 2]), None);
    assert_eq!(binary::decode::<u32>(&[]), None);
}

#[test]
fn query_is_versioned_json() {
    let (content, json) = (Content { data: Bytes::from_static(&[0xff, 0xef]) }, r#"{"version":1,"data":"/+8="}"#);
    assert_eq!(query::encode(&content).unwrap(), json);
    assert_eq!(query::decode(json.as_bytes()), Some(content));
    assert_eq!(query::decode::<Content>(json.replace('1', "2").as_bytes()), None);
}

#[test]
fn frame_has_a_json_header_and_raw_bodies() {
    let released = Bytes::from_static(b"\x01\0\0\0\x03[7]abc");
    assert_eq!(frame::encode(&[7], &[b"a", b"bc"]).unwrap(), released);
    assert_eq!(frame::decode(released.clone()), Ok(([7], "abc".into())));
    assert!((0..8).all(|length| frame::decode::<[u8; 1]>(released.slice(..length)).is_err()));
}

#[test]
fn long_history_reply_travels_in_parts() {
    let (server, long) = (history::PagedReplyServer::default(), "é".repeat(200_000));
    let send = |message: &str| server.answer(message, |_: Option<u8>| &long);
    let first = send("1");
    assert!(first.starts_with(r#"{"part":["\"é"#) && first.ends_with(r#"é",1]}"#));
    assert!(send(r#"{"more":1}"#).ends_with(r#"é\"",null]}"#));
    assert_eq!(send(r#"{"more":1}"#), r#"{"unavailable":"too many long replies at once"}"#);
    assert_eq!(history::ask::<String>(&1, |message| Ok(send(&message))).unwrap(), long);
}
