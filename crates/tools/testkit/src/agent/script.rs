//! An agent's scripted behaviour.

use super::PlannedOffer;
use std::time::Duration;

/// A provisional response.
#[derive(Clone, Copy, Debug)]
pub struct ScriptedProvisionalResponse {
    /// Delay after the INVITE.
    pub after: Duration,
    /// The status code, 101–199.
    pub code: u16,
    /// Whether the response carries SDP.
    pub sdp: bool,
    /// Whether the response carries `Require: 100rel`.
    pub reliable: bool,
    /// Which fork answers: each has a To tag of its own.
    pub fork: u8,
}

/// A final response.
#[derive(Clone, Copy, Debug)]
pub struct ScriptedFinalResponse {
    /// Delay after the INVITE.
    pub after: Duration,
    /// The status code, 200–699.
    pub code: u16,
    /// Which fork answers.
    pub fork: u8,
}

/// An agent's scripted behaviour.
#[derive(Clone, Debug)]
pub struct AgentScript {
    /// The INVITE or its 2xx carries SDP.
    pub sdp: bool,
    /// As callee: the provisional responses to send.
    pub rings: Vec<ScriptedProvisionalResponse>,
    /// As callee: the 2xx does not repeat the SDP of an early response.
    pub quiet_answer: bool,
    /// As caller: the body is multipart, with SDP and a location.
    pub multipart: bool,
    /// The ISUP message in each response to an INVITE, by status code; 0 stands for its own INVITE.
    pub isup: Vec<(u16, &'static [u8])>,
    /// Rejects requests that have ISUP with 415.
    pub refuses_isup: bool,
    /// Answers an offer with one shared codec and the matching direction, or rejects it with 488.
    pub negotiates: bool,
    /// Responds 491 to an offer that crosses its own (RFC 3261 §14.2).
    pub detects_glare: bool,
    /// Sent in the moment in which the call is established, as by a PBX that moves the audio to its phone.
    pub first_offer: Option<PlannedOffer>,
    /// As caller: the PRACK of the SDP answer in each early dialog offers a new media port (RFC 3262 §5).
    pub moves_in_prack: bool,
    /// Offers SRTP with an SDES key. If it negotiates, it rejects offers without a key.
    pub requires_sdes: bool,
    /// Offers an SDES key on plain RTP (RFC 8643). If it negotiates, it accepts offers with and without a key.
    pub prefers_sdes: bool,
    /// As callee: rejects an INVITE that does not support `100rel` with 421.
    pub requires_100rel: bool,
    /// As callee: answers just before a CANCEL arrives.
    pub answer_crosses_cancel: bool,
    /// Its media port.
    pub port: u16,
    /// The payload types in its `m=audio` line.
    pub formats: &'static str,
    /// Media sections of its SDP, replacing the default audio stream.
    pub media: Option<&'static str>,
    /// Extra SDP lines.
    pub more_sdp: &'static str,
    /// As callee: the final responses, one per fork.
    pub answers: Vec<ScriptedFinalResponse>,
    /// As caller: CANCEL after this.
    pub cancel: Option<Duration>,
    /// As caller: the reasons for its CANCEL, one per line.
    pub cancels_for: Option<&'static str>,
    /// An unreachable address to put in its Contact.
    pub absent_at: Option<&'static str>,
    /// BYE this long after the answer.
    pub hangup: Option<Duration>,
    /// Never responds.
    pub unresponsive: bool,
    /// As callee: challenges the INVITE first.
    pub asks: bool,
    /// Challenges every request, each time with a new nonce.
    pub guards: bool,
    /// As callee: sends no 100 and nothing else before this.
    pub slow: Option<Duration>,
    /// Answers a re-INVITE only with 100 after this delay, and waits for its CANCEL.
    pub broods: Option<Duration>,
    /// The number of re-INVITEs to reject with 491.
    pub busy: u32,
    /// Status codes and headers for its responses to the next in-dialog INVITEs and offers.
    pub moves: Vec<(u16, &'static [(&'static str, &'static str)])>,
    /// Answers no INVITE within its dialog.
    pub mute: bool,
    /// Forgets its dialog after hanging up.
    pub forgets: bool,
    /// As caller: the user part of From. In an INVITE, it may be `user@host`.
    pub user: &'static str,
    /// The display name in the From header of its INVITE.
    pub display_name: &'static str,
    /// As caller: name and password for a digest.
    pub password: Option<(&'static str, &'static str)>,
    /// As caller: the INVITE's Max-Forwards.
    pub max_forwards: u8,
    /// More header lines of the INVITE or of its responses.
    pub headers: Vec<(&'static str, String)>,
}

impl Default for AgentScript {
    /// Rings after 100 ms, answers after 300 ms, and never hangs up.
    fn default() -> Self {
        Self {
            sdp: true,
            quiet_answer: false,
            multipart: false,
            isup: Vec::new(),
            refuses_isup: false,
            negotiates: false,
            detects_glare: false,
            first_offer: None,
            moves_in_prack: false,
            requires_sdes: false,
            prefers_sdes: false,
            requires_100rel: false,
            answer_crosses_cancel: false,
            port: 4000,
            formats: "8 0 101",
            media: None,
            more_sdp: "",
            rings: vec![ScriptedProvisionalResponse::plain(100, 180)],
            answers: vec![ScriptedFinalResponse { after: Duration::from_millis(300), code: 200, fork: 0 }],
            cancel: None,
            cancels_for: None,
            absent_at: None,
            hangup: None,
            unresponsive: false,
            asks: false,
            guards: false,
            slow: None,
            broods: None,
            busy: 0,
            moves: Vec::new(),
            mute: false,
            forgets: false,
            user: "+442071230001",
            display_name: "Agent",
            password: None,
            max_forwards: 70,
            headers: Vec::new(),
        }
    }
}

impl ScriptedProvisionalResponse {
    /// An unreliable provisional response without SDP.
    #[must_use]
    pub const fn plain(after_ms: u64, code: u16) -> Self {
        Self { after: Duration::from_millis(after_ms), code, sdp: false, reliable: false, fork: 0 }
    }
}

impl AgentScript {
    /// Rejects the call with this code after 200 ms.
    #[must_use]
    pub fn refuses(code: u16) -> Self {
        let answers = vec![ScriptedFinalResponse { after: Duration::from_millis(200), code, fork: 0 }];
        Self { rings: Vec::new(), answers, ..Self::default() }
    }

    /// Hangs up this long after the answer.
    #[must_use]
    pub fn hanging_up(after_ms: u64) -> Self {
        Self { hangup: Some(Duration::from_millis(after_ms)), ..Self::default() }
    }

    /// Never responds.
    #[must_use]
    pub fn unresponsive() -> Self {
        Self { unresponsive: true, ..Self::default() }
    }
}
