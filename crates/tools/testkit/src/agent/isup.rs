//! An agent's ISUP bodies, which are scripted bytes and independent of the `isup` crate.

use super::Agent;
use bytes::Bytes;
use sip::{Message, MessageBuilder, Name};

const ISUP_CONTENT_TYPE: &str = "application/isup;version=itu-t92+";

/// Whether a message has ISUP anywhere in its body.
pub(super) fn has_isup(message: &Message) -> bool {
    let names = |bytes: &[u8]| String::from_utf8_lossy(bytes).to_lowercase().contains("application/isup");
    let kind = message.get(Name::ContentType).filter(|kind| *kind != "application/sdp");
    kind.is_some_and(|kind| names(kind.as_bytes()) || names(&message.body()))
}

impl Agent {
    /// Completes a message with `sdp`, and with the script's ISUP for its status `code`.
    pub(super) fn finish(&self, builder: MessageBuilder, code: u16, sdp: &[u8]) -> Bytes {
        let Some(&(_, isup)) = self.script.isup.iter().find(|(known, _)| *known == code) else {
            return builder.finish_with("application/sdp", sdp);
        };
        if sdp.is_empty() {
            return builder
                .header(Name::ContentDisposition, "signal;handling=required")
                .finish_with(ISUP_CONTENT_TYPE, isup);
        }
        let between = format!("\r\n--b\r\nContent-Type: {ISUP_CONTENT_TYPE}\r\n\r\n");
        let pieces: [&[u8]; 5] =
            [b"--b\r\nContent-Type: application/sdp\r\n\r\n", sdp, between.as_bytes(), isup, b"\r\n--b--\r\n"];
        builder.finish_with("multipart/mixed;boundary=b", &pieces.concat())
    }
}
