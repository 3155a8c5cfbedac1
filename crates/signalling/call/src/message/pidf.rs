//! Writes a civic address as PIDF-LO (RFC 4119, RFC 5139, RFC 5491), and adds it to an INVITE's body (RFC 6442).

use primitives::clock::Wall;
use schema::Location;
use sip::param::Params;
use sip::uri::unescape;
use sip::{Builder, Message, Name};

/// The header that refers to a location.
const GEOLOCATION: &str = "Geolocation";
/// The header that allows routing by the location.
const ROUTING: &str = "Geolocation-Routing";
/// The headers that go with a location.
pub(crate) const HEADERS: [&str; 2] = [GEOLOCATION, ROUTING];

/// An INVITE's body with a location in it.
pub(crate) struct Attached {
    pub(crate) content_type: String,
    pub(crate) body: Vec<u8>,
    content_id: String,
}

impl Attached {
    /// Adds the headers that refer to the location and allow routing by it (RFC 6442 §4.1, §4.2).
    pub(crate) fn add_headers(&self, builder: &mut Builder) {
        builder.add_as(GEOLOCATION, format_args!("<cid:{}>", self.content_id));
        builder.add_as(ROUTING, "yes");
    }
}

/// Whether an INVITE conveys a location, by a URI or in its body. A proxy may have removed the body part that a `cid:`
/// URI names (RFC 6442).
pub(crate) fn is_supplied(invite: &Message) -> bool {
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
pub(crate) fn attach(civic: &str, id: &str, now: Wall, (content_type, body): (&str, &[u8])) -> Attached {
    let content_id = format!("{id}@location.invalid");
    let (content_type, boundary, mut body) = first_parts(id, (content_type, body), "");
    let part = format!(
        "--{boundary}\r\nContent-Type: application/pidf+xml\r\nContent-ID: <{content_id}>\r\n\
         Content-Disposition: by-reference;handling=optional\r\n\r\n{}\r\n--{boundary}--\r\n",
        document(civic, &content_id, now)
    );
    body.extend_from_slice(part.as_bytes());
    Attached { content_type, body, content_id }
}

/// Adds our own `offer` to the body of an INVITE that has a location but no SDP; `None` for any other INVITE. Returns the
/// content type and the body. `id` is a random token.
pub(crate) fn with_offer(invite: &Message, id: &str, offer: &[u8]) -> Option<(String, Vec<u8>)> {
    if invite.has_sdp() || !invite.has_body() || !is_supplied(invite) {
        return None;
    }
    let headers = invite.get_other("Content-ID").map(|id| format!("Content-ID: {id}\r\n")).unwrap_or_default();
    let location = invite.body();
    let (content_type, boundary, parts) = first_parts(id, (invite.get(Name::ContentType)?, &location[..]), &headers);
    let (head, end) =
        (format!("--{boundary}\r\nContent-Type: application/sdp\r\n\r\n"), format!("\r\n--{boundary}--\r\n"));
    Some((content_type, [&parts[..], head.as_bytes(), offer, end.as_bytes()].concat()))
}

/// Makes a body the start of a multipart body, and returns that with its content type and boundary. A body of another
/// type becomes a part with these further `headers`, and `id` is then the boundary.
fn first_parts<'a>(
    id: &'a str,
    (content_type, body): (&'a str, &'a [u8]),
    headers: &str,
) -> (String, &'a str, Vec<u8>) {
    if let Some((boundary, parts)) = open_multipart(content_type, body) {
        return (content_type.to_owned(), boundary, parts.to_vec());
    }
    let head = format!("--{id}\r\nContent-Type: {content_type}\r\n{headers}\r\n");
    let parts = if body.is_empty() { Vec::new() } else { [head.as_bytes(), body, b"\r\n"].concat() };
    (format!("multipart/mixed;boundary={id}"), id, parts)
}

/// The boundary of a multipart body, and the body up to its closing delimiter.
fn open_multipart<'a>(content_type: &'a str, body: &'a [u8]) -> Option<(&'a str, &'a [u8])> {
    let (kind, parameters) = content_type.split_once(';')?;
    let boundary = Params::new(parameters).get("boundary")?.trim_matches('"');
    let closing = format!("--{boundary}--");
    let end = body.windows(closing.len()).rposition(|window| window == closing.as_bytes())?;
    kind.trim().eq_ignore_ascii_case("multipart/mixed").then(|| (boundary, &body[..end]))
}

fn document(civic: &str, entity: &str, now: Wall) -> String {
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
        let mut invite = Builder::request(sip::Method::Invite, "sip:911@h");
        invite.add_as(GEOLOCATION, "<cid:here>");
        let invite = invite.finish_with("multipart/mixed;boundary=b", format!("{location}--b--\r\n").as_bytes());
        let (_, body) = with_offer(&Message::parse(invite).unwrap(), "id", b"v=0").unwrap();
        assert_eq!(body, format!("{location}--b\r\nContent-Type: application/sdp\r\n\r\nv=0\r\n--b--\r\n").as_bytes());
    }
}
