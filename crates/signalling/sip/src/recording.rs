//! The metadata of a recording session (RFC 7865), and the body that carries it together with the SDP (RFC 7866 §9).

use std::fmt::{self, Display, Write as _};

/// The content type of [`body`].
pub const SIPREC_BODY_CONTENT_TYPE: &str = "multipart/mixed;boundary=siprec-part";
/// The content type with which a recorder asks for the complete metadata (RFC 7866 §9.2).
pub const SIPREC_METADATA_REQUEST_TYPE: &str = "application/rs-metadata-request";

/// The most characters of a name or address that are written. They come from a party's own headers.
const MAX_SIPREC_TEXT_CHARS: usize = 200;

/// A complete snapshot of the metadata of a call with two parties. IDs are UUIDs in base64 (RFC 7865 §6.9), and times
/// are in the format of RFC 3339.
#[derive(Clone, Debug)]
pub struct SiprecMetadata<'a> {
    /// The ID of the communication session.
    pub session: String,
    /// When the recording began.
    pub started: String,
    /// The call's ID in the switch, as in its CDR.
    pub call: String,
    /// The IDs of the streams with the SDP labels 1 and 2.
    pub streams: [String; 2],
    /// The present and former participants.
    pub participants: Vec<SiprecParticipant<'a>>,
}

/// A party of a recorded call.
#[derive(Clone, Debug)]
pub struct SiprecParticipant<'a> {
    /// The participant's ID.
    pub id: String,
    /// The party's URI.
    pub aor: &'a str,
    /// The party's display name, which may be empty.
    pub name: &'a str,
    /// The index of the stream that the party sends. It receives the other.
    pub stream: usize,
    /// When the party joined the call.
    pub joined: String,
    /// When the party left the call, if it has.
    pub left: Option<String>,
}

/// Builds the body of an INVITE to a recorder. No part can contain the delimiter, because user text has no line breaks.
#[must_use]
pub fn body(sdp: &str, metadata: &SiprecMetadata<'_>) -> String {
    format!(
        "--siprec-part\r\nContent-Type: application/sdp\r\n\r\n{sdp}\r\n\
         --siprec-part\r\nContent-Type: application/rs-metadata+xml\r\nContent-Disposition: recording-session\r\n\r\n\
         {metadata}\r\n--siprec-part--\r\n"
    )
}

/// Writes the XML document, with its elements in the order of the schema (RFC 7865 §9).
impl Display for SiprecMetadata<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { session, started, call, streams, participants } = self;
        write!(
            f,
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\r\n\
             <recording xmlns=\"urn:ietf:params:xml:ns:recording:1\"><datamode>complete</datamode>\
             <session session_id=\"{session}\"><start-time>{started}</start-time>\
             <call xmlns=\"urn:tandem:siprec\">{call}</call></session>"
        )?;
        for SiprecParticipant { id, aor, name, .. } in participants {
            write!(f, "<participant participant_id=\"{id}\"><nameID aor=\"{}\">", XmlText(aor))?;
            if !name.is_empty() {
                write!(f, "<name>{}</name>", XmlText(name))?;
            }
            f.write_str("</nameID></participant>")?;
        }
        for (label, id) in (1..).zip(streams) {
            write!(f, "<stream stream_id=\"{id}\" session_id=\"{session}\"><label>{label}</label></stream>")?;
        }
        write!(
            f,
            "<sessionrecordingassoc session_id=\"{session}\"><associate-time>{started}</associate-time>\
             </sessionrecordingassoc>"
        )?;
        for SiprecParticipant { id, joined, left, .. } in participants {
            write!(f, "<participantsessionassoc participant_id=\"{id}\" session_id=\"{session}\">")?;
            write!(f, "<associate-time>{joined}</associate-time>")?;
            if let Some(left) = left {
                write!(f, "<disassociate-time>{left}</disassociate-time>")?;
            }
            f.write_str("</participantsessionassoc>")?;
        }
        for SiprecParticipant { id, stream, .. } in participants.iter().filter(|participant| participant.left.is_none())
        {
            let (sent, received) = (&streams[stream % 2], &streams[(stream + 1) % 2]);
            write!(f, "<participantstreamassoc participant_id=\"{id}\"><send>{sent}</send><recv>{received}</recv>")?;
            f.write_str("</participantstreamassoc>")?;
        }
        f.write_str("</recording>")
    }
}

/// User text in an element or attribute.
struct XmlText<'a>(&'a str);

impl Display for XmlText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.chars().take(MAX_SIPREC_TEXT_CHARS).try_for_each(|character| match character {
            '&' => f.write_str("&amp;"),
            '<' => f.write_str("&lt;"),
            '>' => f.write_str("&gt;"),
            '"' => f.write_str("&quot;"),
            // XML 1.0 cannot represent these, even as references.
            '\0'..='\x1f' | '\u{fffe}' | '\u{ffff}' => f.write_char(' '),
            other => f.write_char(other),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_text_cannot_add_markup_or_end_the_part() {
        let written = XmlText("</name>\"&\r\n--siprec-part--\0é").to_string();
        assert_eq!(written, "&lt;/name&gt;&quot;&amp;  --siprec-part-- é");
        assert_eq!(XmlText(&"é".repeat(5_000)).to_string().chars().count(), MAX_SIPREC_TEXT_CHARS);
    }
}
