//! Reliable provisional responses (RFC 3262) on one leg only, for calls in which they do not work end to end.
//!
//! Towards the callee we send the PRACK ourselves. Towards the caller we number and retransmit the responses, and
//! answer its PRACK ([`crate::dialog::local`]).

use crate::context::Env;
use crate::core::attempt::Try;
use crate::core::caller::Caller;
use crate::core::peer::{is_prack_per_leg, prack_of};
use crate::core::transactions::Purpose;
use crate::core::{Core, Request, trunk_rules};
use bytes::Bytes;
use primitives::clock::Instant;
use schema::Prack;
use sip::header::RAck;
use sip::{Message, Name};
use std::collections::VecDeque;
use std::time::Duration;

/// The option tag.
pub(crate) const OPTION: &str = "100rel";
/// The most responses that wait for the PRACK of an earlier one. Further ones are dropped.
const MOST_WAITING: usize = 8;

/// Whether the callee is offered 100rel on our own initiative. Without an offer in the INVITE, our PRACK would have to
/// carry an SDP answer that only the caller can give.
pub(crate) fn is_offered(core: &Core, caller: &Caller, attempt: &Try) -> bool {
    let callee = attempt.plan.target.trunk();
    // Towards the members of a ring-all group and the target of a transfer, we acknowledge in place of the caller.
    let is_absorbed = core.invite.is_none() || (attempt.is_parallel && caller.options.contains(&OPTION));
    let stands_in = is_absorbed && !is_prack_per_leg(caller, callee);
    (stands_in || prack_of(callee) == Prack::Local) && has_offer(core)
}

/// Whether our INVITE has an offer. That of a transfer always has.
pub(crate) fn has_offer(core: &Core) -> bool {
    core.invite.as_ref().is_none_or(|invite| invite.has_sdp())
}

/// Whether the caller wants reliable responses from us, when the legs are separate.
pub(crate) fn is_wanted(caller: &Caller) -> bool {
    caller.required.contains(&OPTION)
        || (prack_of(caller.source.trunk()) == Prack::Local && caller.options.contains(&OPTION))
}

/// The reliable provisional responses of one attempt, on both legs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reliability {
    /// The last RSeq per dialog: received from the callee, or sent to the caller. Our own tag identifies the latter.
    numbers: Vec<(Box<str>, u32)>,
    /// Responses to the caller without a PRACK. Only the first has been sent (RFC 3262 §3).
    waiting: VecDeque<Waiting>,
    /// When the first response is next retransmitted, and the interval before that.
    resend: Option<(Instant, Duration)>,
}

#[derive(Clone, Debug)]
struct Waiting {
    tag: Box<str>,
    rseq: u32,
    code: u16,
    bytes: Bytes,
    has_sdp: bool,
}

impl Reliability {
    fn number_of(&mut self, tag: &str) -> &mut u32 {
        let at = self.numbers.iter().position(|(known, _)| **known == *tag).unwrap_or_else(|| {
            self.numbers.push((tag.into(), 0));
            self.numbers.len() - 1
        });
        &mut self.numbers[at].1
    }

    /// Sends the PRACK for the callee's reliable response. Returns `false` for a retransmission or a response out of
    /// order, which must be ignored (RFC 3262 §4).
    pub(crate) fn acknowledge(&mut self, core: &mut Core, env: &Env<'_>, path: usize, response: &Message) -> bool {
        let rseq = response.get(Name::RSeq).and_then(|rseq| rseq.parse::<u32>().ok());
        let (Some(rseq), Some(cseq)) = (rseq, response.cseq()) else { return true };
        let last = self.number_of(&format!("{};{}", core.paths[path].invite, response.to_tag().unwrap_or("")));
        if *last != 0 && last.checked_add(1) != Some(rseq) {
            return false;
        }
        *last = rseq;
        let Some(side) = core.tx.client(core.paths[path].invite).map(|client| client.side) else { return true };
        let request = Request { path, ..Request::new(env, "PRACK", Purpose::FireAndForget, b"") };
        core.request(env, side, request, |builder| {
            builder.add(Name::RAck, format_args!("{rseq} {} INVITE", cseq.number));
        });
        true
    }

    /// The RSeq for the next response in the caller's dialog with our `tag`; `None` if too many are waiting.
    pub(crate) fn next_number(&mut self, core: &Core, tag: &str) -> Option<u32> {
        if self.waiting.len() >= MOST_WAITING {
            return None;
        }
        let last = self.number_of(tag);
        *last = if *last == 0 { core.last_number.max(1) } else { *last + 1 };
        Some(*last)
    }

    /// Sends a reliable response to the caller, once the earlier ones are acknowledged.
    pub(crate) fn send(
        &mut self,
        core: &mut Core,
        env: &Env<'_>,
        (tag, rseq): (Box<str>, u32),
        code: u16,
        bytes: Bytes,
        has_sdp: bool,
    ) {
        let Some(server) = core.caller.as_ref().map(|caller| caller.server) else { return };
        let (code, bytes) = trunk_rules::sent_response(core, server, code, bytes);
        self.waiting.push_back(Waiting { tag, rseq, code, bytes, has_sdp });
        if self.waiting.len() == 1 {
            self.transmit(core, env, env.settings.timers.t1());
        }
    }

    fn transmit(&mut self, core: &mut Core, env: &Env<'_>, interval: Duration) {
        self.resend = None;
        if let (Some(first), Some(server)) = (self.waiting.front(), core.caller.as_ref().map(|caller| caller.server)) {
            self.resend = Some((env.now.mono + interval, interval));
            core.respond_as_is(env, server, first.code, first.bytes.clone());
        }
    }

    /// Notes a PRACK from the caller.
    pub(crate) fn on_prack(&mut self, core: &mut Core, env: &Env<'_>, prack: &Message) {
        let rseq = prack.get(Name::RAck).and_then(RAck::parse).map(|rack| rack.rseq);
        if self.waiting.pop_front_if(|first| Some(first.rseq) == rseq && Some(&*first.tag) == prack.to_tag()).is_some()
        {
            self.transmit(core, env, env.settings.timers.t1());
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.resend.map(|(at, _)| at)
    }

    /// Retransmits with doubling intervals. After about 16 T1 the response is given up, and the call continues: RFC
    /// 3262 §3 suggests rejecting it after 64 T1, but an answer that waits for the PRACK would be lost by then.
    pub(crate) fn on_timer(&mut self, core: &mut Core, env: &Env<'_>) {
        let Some((_, interval)) = self.resend.filter(|(at, _)| *at <= env.now.mono) else { return };
        if interval >= 8 * env.settings.timers.t1() {
            self.waiting.clear();
        }
        self.transmit(core, env, 2 * interval);
    }

    /// Whether the 2xx must wait, because a response with SDP was sent and has no PRACK yet (RFC 3262 §3).
    pub(crate) fn delays_answer(&self) -> bool {
        self.waiting.iter().any(|waiting| waiting.has_sdp)
    }
}
