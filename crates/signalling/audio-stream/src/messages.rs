//! The JSON messages of Twilio's Media Streams protocol. All numbers except those of the media format are strings.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::time::Duration;

/// The first message on a connection.
pub(crate) const CONNECTED_MESSAGE: &str = r#"{"event":"connected","protocol":"Call","version":"1.0.0"}"#;
/// The longest name of a mark, in bytes.
const MAX_MARK_NAME_BYTES: usize = 256;

/// What a service learns about a stream. It is the same on every connection of the stream, from any node.
#[derive(Clone, Debug)]
pub struct StreamIdentity {
    /// `accountSid`: the name of the called number's account.
    pub account: String,
    /// The call's ID, which becomes `callSid`. Its highest 16 bits must be 0.
    pub call: u128,
    /// Distinguishes the streams of one call.
    pub number: u16,
    /// The names and values of the custom parameters.
    pub parameters: Vec<(String, String)>,
}

/// Writes the messages of one connection.
pub(crate) struct MessageWriter {
    account: String,
    call_sid: String,
    stream_sid: String,
    sequence: u64,
    chunk: u64,
}

impl MessageWriter {
    /// Creates a writer, and returns it with its `start` message.
    pub(crate) fn start(identity: &StreamIdentity) -> (Self, String) {
        let StreamIdentity { account, call, number, parameters } = identity;
        // Some services check the form of Twilio's IDs: two letters and 32 hexadecimal digits.
        let (call_sid, stream_sid) = (format!("CA{call:032x}"), format!("MZ{number:04x}{call:028x}"));
        let parameters: Map<_, _> = parameters.iter().map(|(name, value)| (name.clone(), json!(value))).collect();
        let start = json!({
            "accountSid": account,
            "callSid": call_sid,
            "streamSid": stream_sid,
            "tracks": ["inbound"],
            "mediaFormat": { "encoding": "audio/x-mulaw", "sampleRate": 8000, "channels": 1 },
            "customParameters": parameters,
        });
        let mut writer = Self { account: account.clone(), call_sid, stream_sid, sequence: 0, chunk: 0 };
        let message = writer.message("start", &start);
        (writer, message)
    }

    /// The caller's audio, which begins `offset` after the connection's first.
    pub(crate) fn media(&mut self, offset: Duration, ulaw: &[u8]) -> String {
        self.chunk += 1;
        let (chunk, timestamp, payload) = (self.chunk, offset.as_millis(), BASE64_STANDARD.encode(ulaw));
        let media =
            format_args!(r#"{{"track":"inbound","chunk":"{chunk}","timestamp":"{timestamp}","payload":"{payload}"}}"#);
        self.message("media", &media)
    }

    pub(crate) fn dtmf(&mut self, digit: char) -> String {
        self.message("dtmf", &json!({ "track": "inbound_track", "digit": digit }))
    }

    pub(crate) fn mark(&mut self, name: &str) -> String {
        self.message("mark", &json!({ "name": name }))
    }

    pub(crate) fn stop(&mut self) -> String {
        let stop: Value = json!({ "accountSid": self.account, "callSid": self.call_sid });
        self.message("stop", &stop)
    }

    /// Wraps `body`, which is JSON.
    fn message(&mut self, event: &str, body: &dyn std::fmt::Display) -> String {
        self.sequence += 1;
        let Self { sequence, stream_sid, .. } = self;
        format!(r#"{{"event":"{event}","sequenceNumber":"{sequence}","streamSid":"{stream_sid}","{event}":{body}}}"#)
    }
}

/// A message from the service.
pub(crate) enum ServiceCommand {
    /// µ-law audio to play.
    Media(Vec<u8>),
    Mark(String),
    Clear,
    /// Hand the caller to this destination. It is our extension of the protocol.
    Transfer(schema::Destination),
}

impl ServiceCommand {
    /// Parses a message; `None` if it is malformed or unknown. `streamSid` is ignored: a connection has one stream.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        #[derive(Deserialize)]
        struct IncomingJsonMessage {
            event: String,
            media: Option<IncomingMedia>,
            mark: Option<IncomingMark>,
            transfer: Option<IncomingTransfer>,
        }
        #[derive(Deserialize)]
        struct IncomingMedia {
            payload: String,
        }
        #[derive(Deserialize)]
        struct IncomingMark {
            name: String,
        }
        #[derive(Deserialize)]
        struct IncomingTransfer {
            to: String,
        }
        let IncomingJsonMessage { event, media, mark, transfer } = serde_json::from_str(text).ok()?;
        match event.as_str() {
            "media" => BASE64_STANDARD.decode(media?.payload).ok().map(Self::Media),
            "mark" => mark.filter(|mark| mark.name.len() <= MAX_MARK_NAME_BYTES).map(|mark| Self::Mark(mark.name)),
            "clear" => Some(Self::Clear),
            "transfer" => transfer?.to.parse().ok().map(Self::Transfer),
            _ => None,
        }
    }
}
