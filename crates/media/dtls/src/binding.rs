//! STUN Binding without credentials: keep-alives on the SIP port (RFC 5626 §8), and the discovery of a NAT's binding
//! lifetime (RFC 5780 §4.6).

use std::net::SocketAddr;
use stun_types::attribute::{AttributeType, RawAttribute, XorMappedAddress};
use stun_types::message::{BINDING, Message, MessageClass, MessageType, MessageWriteVec};
use stun_types::prelude::*;

/// RFC 5780 §7.5.
const STUN_RESPONSE_PORT: AttributeType = AttributeType::new(0x0027);

/// The response to a Binding request, and its destination, which is always on the sender's host. `None` for any other
/// datagram.
#[must_use]
pub fn respond(datagram: &[u8], from: SocketAddr) -> Option<(Vec<u8>, SocketAddr)> {
    let request = Message::from_bytes(datagram).ok()?;
    if !request.has_class(MessageClass::Request) || !request.has_method(BINDING) {
        return None;
    }
    if let Some(error) = Message::check_attribute_types(&request, &[STUN_RESPONSE_PORT], &[], MessageWriteVec::new()) {
        return Some((error.finish(), from));
    }
    let mut to = from;
    if let Some(port) = request.raw_attribute(STUN_RESPONSE_PORT) {
        to.set_port(u16::from_be_bytes(*port.value.first_chunk()?));
    }
    let mapped = SocketAddr::new(from.ip().to_canonical(), from.port());
    let mut response = Message::builder_success(&request, MessageWriteVec::new());
    response.add_attribute(&XorMappedAddress::new(mapped, request.transaction_id())).ok()?;
    Some((response.finish(), to))
}

/// A Binding request. With `response_port`, the response goes to that port of the sender's public address.
#[must_use]
pub fn request(transaction: u64, response_port: Option<u16>) -> Vec<u8> {
    let kind = MessageType::from_class_method(MessageClass::Request, BINDING);
    let mut request = Message::builder(kind, u128::from(transaction).into(), MessageWriteVec::new());
    if let Some([high, low]) = response_port.map(u16::to_be_bytes) {
        request
            .add_attribute(&RawAttribute::new(STUN_RESPONSE_PORT, &[high, low, 0, 0]))
            .expect("the first attribute fits");
    }
    request.finish()
}

/// The public address in the response to a [`request`]; `None` for any other datagram.
#[must_use]
pub fn mapped_address(datagram: &[u8], transaction: u64) -> Option<SocketAddr> {
    let response = Message::from_bytes(datagram).ok()?;
    let id = Some(response.transaction_id()).filter(|id| u128::from(*id) == u128::from(transaction))?;
    Some(response.attribute::<XorMappedAddress>().ok()?.addr(id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_request_is_answered_and_only_at_its_own_host() {
        let from: SocketAddr = "192.0.2.1:32853".parse().unwrap();
        let (response, to) = respond(&request(7, None), from).unwrap();
        // The attribute of RFC 5769 §2.2.
        assert_eq!((&response[20..], to), (&[0, 0x20, 0, 8, 0, 1, 0xa1, 0x47, 0xe1, 0x12, 0xa6, 0x43][..], from));
        assert_eq!([7, 8].map(|id| mapped_address(&response, id)), [Some(from), None]);
        assert_eq!(respond(&request(7, Some(4000)), from).unwrap().1, SocketAddr::new(from.ip(), 4000));
        assert_eq!(respond(&response, from), None);
        let whole = request(7, Some(4000));
        assert!((0..whole.len()).all(|length| respond(&whole[..length], from).is_none()));
    }
}
