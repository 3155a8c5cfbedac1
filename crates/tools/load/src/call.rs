//! One side of a call: its state, its timers, and the behaviour common to caller and callee.

use srtp::{Keys, Suite};
use std::net::{IpAddr, SocketAddr};

use crate::audio::{AudioLegs, LegId, Tone};
use crate::compose::EchoedHeaders;
use crate::counters::{CallOutcome, RunCounters};
use crate::dialog::{Dialog, RequestParts};
use crate::net::DatagramSendBatch;
use crate::options::{Codec, Options, Scenario};
use crate::{callee, caller, sdp};

/// Timer T2 (RFC 3261 §17.1.2.2), in units of T1.
pub(crate) const T2: u64 = 8;
/// How long an ended call is kept to answer retransmissions (T4 of RFC 3261, table 4).
const ENDED_CALL_LINGER_US: u64 = 5_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Caller,
    Callee,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallState {
    /// Caller: INVITE sent, no response yet.
    Calling,
    /// Caller: a provisional response came.
    Proceeding,
    /// Caller: CANCEL sent.
    Cancelling,
    /// Callee: 180 sent.
    Ringing,
    /// Callee: 200 sent, no ACK yet.
    Accepting,
    /// Callee: failure response sent, no ACK yet.
    Refusing(u16),
    /// Both: answered and acknowledged.
    Established,
    /// Both: BYE sent.
    Leaving,
    /// Both: only retransmissions are answered.
    Ended,
}

/// The retransmission state of a message (timers A/B, E/F, G/H).
pub(crate) struct Retransmission {
    pub(crate) at: u64,
    every: u64,
    most: u64,
    until: u64,
}

impl Retransmission {
    /// Starts a retransmission timer. The interval begins at T1 and doubles up to `most` times T1; it times out after
    /// 64 times T1.
    pub(crate) fn new(cx: &CallContext<'_>, most: u64) -> Self {
        let t1 = caller::micros(cx.options.t1);
        Self { at: cx.now + t1, every: t1, most: most.saturating_mul(t1), until: cx.now + 64 * t1 }
    }
}

/// The engine state that a call needs while it handles an input.
pub(crate) struct CallContext<'a> {
    pub(crate) now: u64,
    pub(crate) own: SocketAddr,
    pub(crate) options: &'a Options,
    pub(crate) out: &'a mut DatagramSendBatch,
    pub(crate) tally: &'a mut RunCounters,
    pub(crate) audio: &'a mut Option<AudioLegs>,
}

pub(crate) struct Call {
    pub(crate) role: Role,
    pub(crate) serial: u64,
    pub(crate) index: Option<u64>,
    pub(crate) scenario: Scenario,
    pub(crate) state: CallState,
    pub(crate) dialog: Dialog,
    pub(crate) invite_cseq: u32,
    /// The highest CSeq number received from the switch in this call.
    pub(crate) heard_cseq: u32,
    /// The branch of the latest request that came from the call's owner.
    pub(crate) heard_branch: Option<Box<str>>,
    pub(crate) started: u64,
    pub(crate) rang: bool,
    /// The branch prefix of the INVITE that got a ringing response, which identifies its failover attempt.
    pub(crate) rang_at: Option<Box<str>>,
    /// The To tags of the additional 2xx responses, whose dialogs were ended with ACK and BYE.
    pub(crate) dismissed: Vec<Box<str>>,
    pub(crate) retry: Option<Retransmission>,
    /// When the scenario takes its next step.
    pub(crate) due: Option<u64>,
    /// The earliest timer in the wheel for this call.
    pub(crate) timer: Option<u64>,
    pub(crate) authorization: String,
    /// The INVITE that we answer: the first one at the callee, later a re-INVITE at either side.
    pub(crate) echo: Option<EchoedHeaders>,
    pub(crate) reinvite: Option<Retransmission>,
    pub(crate) leg: Option<LegId>,
    pub(crate) codecs: [Codec; 2],
    /// The number of ingress nodes skipped by failover.
    pub(crate) passed_over: u8,
    /// The switch has continued the call from another address.
    pub(crate) moved: bool,
    pub(crate) answered: bool,
    /// The switch's previous addresses for this call.
    pub(crate) left: Vec<IpAddr>,
    /// The switch's address before the UPDATEs since the last re-INVITE. A node may ask with UPDATE before it takes
    /// over, which changes the next hop (RFC 3311 §5.2) but does not move the call yet.
    pub(crate) owner_before_update: Option<IpAddr>,
}

impl Call {
    /// The call's next timer deadline.
    pub(crate) fn wakes_at(&self) -> Option<u64> {
        let retries = [&self.retry, &self.reinvite].into_iter().flatten().map(|retry| retry.at);
        retries.chain(self.due).min()
    }

    /// Processes expired timers. Returns `false` once the call can be dropped.
    pub(crate) fn on_time(&mut self, cx: &mut CallContext<'_>) -> bool {
        if expired(&mut self.reinvite, cx).is_some_and(|over| !over) {
            self.answer_reinvite(cx);
        }
        match expired(&mut self.retry, cx) {
            Some(true) => self.give_up(cx),
            Some(false) => self.send_again(cx),
            None => {}
        }
        if self.due.is_some_and(|due| due <= cx.now) {
            self.due = None;
            match (self.state, self.role) {
                (CallState::Ended, _) => return false,
                (CallState::Established, _) => self.leave(cx),
                (_, Role::Caller) => caller::on_due(self, cx),
                (_, Role::Callee) => callee::on_due(self, cx),
            }
        }
        true
    }

    fn send_again(&mut self, cx: &mut CallContext<'_>) {
        match self.state {
            CallState::Calling => caller::send_invite(self, cx),
            CallState::Cancelling => caller::send_cancel(self, cx),
            CallState::Leaving => self.send_bye(cx),
            CallState::Accepting => callee::send_accept(self, cx),
            CallState::Refusing(code) => callee::send_refusal(self, cx, code),
            CallState::Proceeding | CallState::Ringing | CallState::Established | CallState::Ended => {}
        }
    }

    fn give_up(&mut self, cx: &mut CallContext<'_>) {
        let reason = match self.state {
            CallState::Calling => "no response to INVITE",
            CallState::Cancelling => "no response to CANCEL",
            CallState::Leaving => "no response to BYE",
            CallState::Accepting | CallState::Refusing(_) => "no ACK",
            CallState::Proceeding | CallState::Ringing | CallState::Established | CallState::Ended => return,
        };
        self.end(cx, CallOutcome::Failed(reason.into()));
    }

    /// Sends BYE and waits for its answer.
    pub(crate) fn leave(&mut self, cx: &mut CallContext<'_>) {
        self.dialog.cseq += 1;
        self.state = CallState::Leaving;
        self.retry = Some(Retransmission::new(cx, T2));
        self.due = None;
        self.close_leg(cx);
        self.send_bye(cx);
    }

    /// Ends the call on the final response to our BYE.
    pub(crate) fn on_bye_response(&mut self, cx: &mut CallContext<'_>, code: u16) {
        if self.state != CallState::Leaving || code < 200 {
            return;
        }
        let end =
            if code < 300 { CallOutcome::Completed } else { CallOutcome::Failed(format!("BYE refused with {code}")) };
        self.end(cx, end);
    }

    fn send_bye(&self, cx: &mut CallContext<'_>) {
        self.send(cx, RequestParts { method: "BYE", cseq: self.dialog.cseq, suffix: "", extra: "", body: "" });
    }

    pub(crate) fn send(&self, cx: &mut CallContext<'_>, line: RequestParts<'_>) {
        let own = cx.own;
        cx.out.push(self.dialog.next_hop, |out| self.dialog.write(out, own, line));
    }

    /// Answers the INVITE in `echo` with 200 and our SDP.
    pub(crate) fn answer_reinvite(&self, cx: &mut CallContext<'_>) {
        let Some(echo) = &self.echo else { return };
        let body = self.description(cx);
        let own = cx.own;
        cx.out.push(echo.reply_to, |out| echo.write(out, 200, Some(own), &body));
    }

    /// Counts the call's end, once, and keeps it only for retransmissions.
    pub(crate) fn end(&mut self, cx: &mut CallContext<'_>, end: CallOutcome) {
        if self.state == CallState::Ended {
            return;
        }
        self.close_leg(cx);
        self.state = CallState::Ended;
        (self.retry, self.reinvite) = (None, None);
        self.due = Some(cx.now + ENDED_CALL_LINGER_US);
        if let CallOutcome::Failed(reason) = &end {
            cx.tally.log(cx.options, &self.dialog.call_id, |log| log.problems.push(reason.clone()));
        }
        match self.role {
            Role::Caller => {
                cx.tally.target(cx.options, self.serial).failed += u64::from(matches!(end, CallOutcome::Failed(_)));
                if matches!(end, CallOutcome::Failed(_)) {
                    cx.tally.caller_failed(self.started, self.rang, self.answered);
                }
                cx.tally.caller_ended(end);
            }
            Role::Callee => cx.tally.callee_ended(end),
        }
    }

    /// Opens the RTP socket of this side where calls carry audio.
    pub(crate) fn open_leg(&mut self, cx: &mut CallContext<'_>) {
        if let Some(audio) = cx.audio {
            self.leg = audio.open(cx.own.ip()).ok();
        }
    }

    /// Starts sending our tone.
    pub(crate) fn speak(&self, cx: &mut CallContext<'_>) {
        if let (Some(audio), Some(leg)) = (cx.audio.as_mut(), self.leg) {
            audio.speak(leg, cx.now);
        }
    }

    fn close_leg(&mut self, cx: &mut CallContext<'_>) {
        if let (Some(audio), Some(leg)) = (cx.audio.as_mut(), self.leg.take()) {
            audio.close(leg, cx.now);
        }
    }

    /// Records a move if a re-INVITE comes `from` another address than the call's owner.
    pub(crate) fn follow(&mut self, cx: &mut CallContext<'_>, from: SocketAddr) {
        let owner = self.owner_before_update.take().unwrap_or(self.dialog.next_hop.ip());
        if from.ip() == owner {
            return;
        }
        self.left.retain(|left| *left != from.ip());
        self.left.push(owner);
        if !std::mem::replace(&mut self.moved, true) {
            match self.role {
                Role::Caller => cx.tally.moved += 1,
                Role::Callee => cx.tally.callee.moved += 1,
            }
        }
        if let (Some(audio), Some(leg)) = (cx.audio.as_mut(), self.leg) {
            audio.moves(leg);
        }
    }

    /// Points our audio at the address in the SDP `body`, starting or redirecting the stream.
    pub(crate) fn hear(&mut self, cx: &mut CallContext<'_>, body: &str) {
        let Some(far) = sdp::read(body) else { return };
        self.codecs = [far.codec, far.codec];
        let ours = self.keys(cx.options);
        let (Some(audio), Some(leg)) = (cx.audio.as_mut(), self.leg) else { return };
        match (&ours, &far.keys) {
            (Some(ours), Some(theirs)) => audio.protect(leg, ours, theirs),
            // The far end should have offered keys. The leg stays silent, which is counted.
            (Some(_), None) => return,
            (None, _) => {}
        }
        let index = self.index.unwrap_or(0);
        let (from_caller, from_callee) = (Tone::new(index * 2), Tone::new(index * 2 + 1));
        match self.role {
            Role::Caller => audio.start(leg, far.rtp, far.codec, from_caller, from_callee, cx.now),
            Role::Callee => audio.start(leg, far.rtp, far.codec, from_callee, from_caller, cx.now),
        }
    }

    /// Our SRTP keys. They protect only a test tone, so they need not be secret.
    fn keys(&self, options: &Options) -> Option<Keys> {
        let is_encrypted = options.srtp && self.role == Role::Caller;
        let material: Vec<u8> = self.serial.to_be_bytes().into_iter().cycle().take(30).collect();
        Keys::from_bytes(Suite::AesCm128HmacSha1_80, &material).ok().filter(|_| is_encrypted)
    }

    /// Our SDP.
    pub(crate) fn description(&self, cx: &CallContext<'_>) -> String {
        // Without audio, advertise an unused port that differs between concurrent calls.
        let silent = 16_384 + u16::try_from(self.serial % 20_000).unwrap_or(0) * 2;
        let port = cx.audio.as_ref().zip(self.leg).map_or(silent, |(audio, leg)| audio.port(leg));
        let codecs = if self.codecs[0] == self.codecs[1] { &self.codecs[..1] } else { &self.codecs[..] };
        let sdp =
            sdp::describe(SocketAddr::new(cx.own.ip(), port), self.serial, codecs, self.keys(cx.options).as_ref());
        match self.role {
            _ if !cx.options.on_hold => sdp,
            Role::Caller => sdp.replace("a=sendrecv", "a=sendonly"),
            Role::Callee => sdp.replace("a=sendrecv", "a=recvonly"),
        }
    }
}

/// Checks a retransmission timer. Returns `None` if it is not due, `Some(false)` to retransmit, and `Some(true)` on
/// timeout.
fn expired(retry: &mut Option<Retransmission>, cx: &mut CallContext<'_>) -> Option<bool> {
    let running = retry.as_mut().filter(|retry| retry.at <= cx.now)?;
    if cx.now >= running.until {
        *retry = None;
        return Some(true);
    }
    running.every = (running.every * 2).min(running.most);
    running.at = (cx.now + running.every).min(running.until);
    cx.tally.sent_again += 1;
    Some(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invite_is_sent_again_after_1_3_7_15_31_and_63_times_t1_and_given_up_after_64() {
        let at = SocketAddr::from(([127, 0, 0, 1], 5060));
        let options = Options::new(at, None, at);
        let (mut out, mut tally, mut audio) = (DatagramSendBatch::default(), RunCounters::default(), None);
        let mut cx =
            CallContext { now: 0, own: at, options: &options, out: &mut out, tally: &mut tally, audio: &mut audio };
        let t1 = caller::micros(options.t1);
        let mut retry = Some(Retransmission::new(&cx, u64::MAX));
        let mut sent = Vec::new();
        while let Some(next) = retry.as_ref().map(|retry| retry.at) {
            cx.now = next - 1;
            assert_eq!(expired(&mut retry, &mut cx), None, "it is not due before its time");
            cx.now = next;
            if expired(&mut retry, &mut cx) == Some(false) {
                sent.push(next / t1);
            }
        }
        assert_eq!((sent, cx.now), (vec![1, 3, 7, 15, 31, 63], 64 * t1));
        assert_eq!(tally.sent_again, 6);
    }
}
