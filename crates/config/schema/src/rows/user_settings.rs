//! The forwarding and media keys of a SIP user.

use super::number::DESTINATION_SYNTAX;
use super::trunk::{check_codecs, codec_list};
use super::{Destination, Dtmf};
use crate::column::CustomerRight;
use crate::column::field::FieldDeclaration;
use crate::column::fields::FieldReader;
use crate::column::syntax::{BOOLEAN_SYNTAX, keyword, seconds};
use crate::column::table::table;
use primitives::codec::{WEBRTC_VIDEO_CODECS, is_webrtc_video};
use serde::{Deserialize, Serialize};

table! {
    /// Where a SIP user's calls are forwarded.
    #[check(check_forwarding)]
    #[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
    #[serde(default)]
    pub struct Forwarding {
        /// [Forwards](../routing/forwarding.md) all calls here, without ringing the user's phones.
        forward_to: Option<Destination> = destination(),
        /// Forwarding destination when the user is busy or declines the call.
        on_busy: Option<Destination> = destination(),
        /// Forwarding destination when the user does not answer.
        on_no_answer: Option<Destination> = destination(),
        /// Forwarding destination when none of the user's phones is registered or responds.
        on_unreachable: Option<Destination> = destination(),
        /// How long the user's phones ring. With `on_no_answer` or a mailbox, the default is 30.
        ring_seconds: Option<u32> = seconds(1..=3600).optional().since(20).customer_may_change(CustomerRight::Forwarding),
    }
}

fn destination() -> FieldDeclaration<Option<Destination>> {
    DESTINATION_SYNTAX.optional().since(20).customer_may_change(CustomerRight::Forwarding)
}

impl Forwarding {
    /// The destinations, each with its configuration key.
    pub fn destinations(&self) -> impl Iterator<Item = (&'static str, &Destination)> {
        let all = [
            ("forward_to", &self.forward_to),
            ("on_busy", &self.on_busy),
            ("on_no_answer", &self.on_no_answer),
            ("on_unreachable", &self.on_unreachable),
        ];
        all.into_iter().filter_map(|(key, to)| Some((key, to.as_ref()?)))
    }
}

fn check_forwarding(row: &Forwarding, fields: &FieldReader<'_, '_>) {
    for (key, to) in row.destinations() {
        if matches!(to, Destination::User(name) if fields.text("name") == Some(&**name)) {
            fields.wrong(key, "the user forwards to itself", "choose another destination, or remove the key");
        } else if matches!(to, Destination::Plan(_)) {
            fields.wrong(key, "a plan needs a number to route", "write the number, as \"number:+…\"");
        }
    }
}

table! {
    /// The codecs and media services of a SIP user.
    #[check(check_media)]
    #[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
    #[serde(default)]
    pub struct UserMedia {
        /// Allowed codecs in order of preference, such as `["G722", "PCMA"]`. An empty list allows all. See
        /// [Codec filtering](#codec-filtering).
        codecs: Vec<String> = codec_list().since(20).customer_may_change(CustomerRight::Phones),
        /// [Transcodes](../media/media-services.md#transcoding) the user's calls if their legs share no codec.
        transcode: bool = BOOLEAN_SYNTAX.or(false).since(20),
        /// The phone's DTMF method, to and from which digits are
        /// [converted](../media/media-services.md#dtmf-conversion).
        dtmf: Option<Dtmf> = keyword().optional().since(20),
        /// Lets the user's browsers send and receive [video](../partners/browsers.md#video). SIP phones need no
        /// setting.
        webrtc_video: bool = BOOLEAN_SYNTAX.or(false).since(20).customer_may_change(CustomerRight::Phones),
    }
}

fn check_media(row: &UserMedia, fields: &FieldReader<'_, '_>) {
    check_codecs(&row.codecs, &[], (row.transcode, row.dtmf), fields);
    let video = row.codecs.iter().filter(|codec| is_webrtc_video(codec)).count();
    if video > 0 && video == row.codecs.len() {
        fields.wrong("codecs", "the list allows no audio codec", "add one, such as \"PCMA\"");
    } else if row.webrtc_video && video == 0 && !row.codecs.is_empty() {
        let hint = format!("add one of {} to `codecs`", WEBRTC_VIDEO_CODECS.join(", "));
        fields.wrong("webrtc_video", "`codecs` allows no video codec", &hint);
    }
}
