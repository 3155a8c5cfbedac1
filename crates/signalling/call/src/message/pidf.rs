//! Writes a civic address as PIDF-LO (RFC 4119, RFC 5139, RFC 5491), and adds it to an INVITE's body (RFC 6442).

use bytes::Bytes;
use primitives::clock::Wall;
use schema::Location;
use sip::multipart::{BodyPart, MULTIPART_MIXED_TYPE, join};
use sip::uri::unescape;
use sip::{Message, MessageBuilder};

/// The header that refers to a location.
const GEOLOCATION: &str = "Geolocation";
/// The header that allows routing by the location.
const GEOLOCATION_ROUTING: &str = "Geolocation-Routing";
/// The headers that go with a location.
pub(crate) const LOCATION_HEADERS: [&str; 2] = [GEOLOCATION, GEOLOCATION_ROUTING];

/// An INVITE's body with a location in it.
pub(crate) struct LocationBody {
    pub(crate) content_type: String,
    pub(crate) body: Vec<u8>,
    content_id: String,
}

impl LocationBody {
    /// Adds the headers that refer to the location and allow routing by it (RFC 6442 §4.1, §4.2).
    pub(crate) fn add_headers(&self, builder: &mut MessageBuilder) {
        builder.add_as(GEOLOCATION, format_args!("<cid:{}>", self.content_id));
        builder.add_as(GEOLOCATION_ROUTING, "yes");
    }
}

/// Whether an INVITE conveys a location, by a URI or in its body. A proxy may have removed the body part that a `cid:`
/// URI names (RFC 6442).
pub(crate) fn conveys_location(invite: &Message) -> bool {
    let body = invite.body();
    let resolves = |value: &str| {
        let uri = value.trim().trim_start_matches('<').split('>').next().unwrap_or_default();
        match uri.split_once(':') {
            Some((scheme, id)) if scheme.eq_ignore_ascii_case("cid") => {
                unescape(id).is_some_and(|id| String::from_utf8_lossy(&body).contains(&*id))
            }
            other => other.is_some(),
        }
    };
    let mut lines =
        invite.fields().iter().filter(|field| invite.field_name(field).eq_ignore_ascii_case(GEOLOCATION.as_bytes()));
    lines.any(|field| String::from_utf8_lossy(invite.field_value(field)).split(',').any(resolves))
}

/// The child elements of `civicAddress`.
pub(crate) fn civic_address(location: &Location) -> String {
    let parts = location.parts.iter().map(|(part, text)| (part.element(), &**text));
    let element = |(name, text): (&str, &str)| {
        let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        format!("<ca:{name}>{text}</ca:{name}>")
    };
    [("country", location.country.as_str())].into_iter().chain(parts).map(element).collect()
}

/// Adds a location to a body, given with its content type. `civic` is from [`civic_address`], and `id` is a random
/// token.
pub(crate) fn attach_location(civic: &str, id: &str, now: Wall, (content_type, body): (&str, &[u8])) -> LocationBody {
    let content_id = format!("{id}@location.invalid");
    let mut parts = BodyPart::new(content_type, [], Bytes::copy_from_slice(body)).split();
    let bracketed = format!("<{content_id}>");
    let headers = [("Content-ID", &*bracketed), ("Content-Disposition", "by-reference;handling=optional")];
    parts.push(BodyPart::new("application/pidf+xml", headers, build_pidf_document(civic, &content_id, now).into()));
    let (content_type, body) = join(MULTIPART_MIXED_TYPE, &parts);
    LocationBody { content_type, body, content_id }
}

/// Adds our own `offer` to the body of an INVITE that has a location but no SDP; `None` for any other INVITE. Returns
/// the content type and the body.
pub(crate) fn with_offer(invite: &Message, offer: &[u8]) -> Option<(String, Vec<u8>)> {
    if invite.has_sdp() || !invite.has_body() || !conveys_location(invite) {
        return None;
    }
    let mut parts = invite.body_parts();
    parts.push(BodyPart::new("application/sdp", [], Bytes::copy_from_slice(offer)));
    Some(join(MULTIPART_MIXED_TYPE, &parts))
}

fn build_pidf_document(civic: &str, entity: &str, now: Wall) -> String {
    let time = i64::try_from(now.0).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok()).unwrap_or_default();
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\r\n\
         <presence xmlns=\"urn:ietf:params:xml:ns:pidf\" xmlns:gp=\"urn:ietf:params:xml:ns:pidf:geopriv10\" \
         xmlns:ca=\"urn:ietf:params:xml:ns:pidf:geopriv10:civicAddr\" entity=\"pres:{entity}\">\
         <tuple id=\"location\"><status><gp:geopriv><gp:location-info><ca:civicAddress>{civic}</ca:civicAddress>\
         </gp:location-info><gp:usage-rules/><gp:method>Manual</gp:method></gp:geopriv></status>\
         <timestamp>{time:.0}</timestamp></tuple></presence>"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn our_offer_is_added_to_the_callers_location() {
        let location = "--b\r\nContent-Type: application/pidf+xml\r\nContent-ID: <here>\r\n\r\n<presence/>\r\n";
        let mut invite = MessageBuilder::request(sip::Method::Invite, "sip:911@h");
        invite.add_as(GEOLOCATION, "<cid:here>");
        let invite = invite.finish_with("multipart/mixed;boundary=b", format!("{location}--b--\r\n").as_bytes());
        let invite = Message::parse(invite).unwrap();
        let (kind, body) = with_offer(&invite, b"v=0").unwrap();
        let located = BodyPart::new("application/pidf+xml", [("Content-ID", "<here>")], "<presence/>".into());
        let offer = BodyPart::new("application/sdp", [], "v=0".into());
        assert_eq!(BodyPart::new(&kind, [], body.into()).split(), [located, offer]);
    }
}
