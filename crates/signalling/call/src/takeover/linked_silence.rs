//! Tells a linked call that a party has had no audio since a takeover, so that it does not bill the wait either.
//!
//! The report is an OPTIONS, which earlier releases ignore and no party can forge. The next re-INVITE withdraws it.
//! It is repeated, so that it needs no checkpoint, and is passed along a chain of transfers.

use crate::context::Env;
use crate::core::event::Incoming;
use crate::core::transactions::Purpose;
use crate::core::{Core, Request};
use crate::effect::MediaSide;
use crate::records::answered::{Connected, LinkedSilence};
use primitives::clock::Instant;
use sip::Method;
use std::time::Duration;

/// The start of a report's body. The milliseconds since the last audio follow.
const HEADING: &str = "silent\n";
/// How often a report is sent.
pub(super) const INTERVAL: Duration = Duration::from_secs(1);
/// How long a report counts. By then the party has returned, or its call has ended.
const VALIDITY: Duration = Duration::from_secs(100);

/// Reports to the linked call on `side` that there has been no audio `since` then.
pub(super) fn report(core: &mut Core, env: &Env<'_>, side: MediaSide, since: Instant) {
    let body = format!("{HEADING}{}\n", env.now.mono.since(since).as_millis());
    let request = Request::new(env, "OPTIONS", Purpose::FireAndForget, body.as_bytes());
    core.request(env, side, Request { content_type: "text/plain", ..request }, |_| {});
}

/// Notes a request that is a report or withdraws one. It is then answered as usual.
pub(crate) fn on_request(
    core: &mut Core,
    env: &Env<'_>,
    call: &mut Connected,
    Incoming { side, message, .. }: &Incoming,
) {
    if !core.is_linked(*side) {
        return;
    }
    let reported_ms = || str::from_utf8(&message.body()).ok()?.strip_prefix(HEADING)?.trim_end().parse().ok();
    if message.method() == Method::Invite {
        call.early_end.iter_mut().for_each(|end| end.linked_silence = None);
    } else if message.method() == Method::Options
        && let Some(ms) = reported_ms()
    {
        let since = super::ago(env.now, Duration::from_millis(ms));
        call.early_end.get_or_insert_default().linked_silence =
            Some(LinkedSilence { since, expires: env.now.mono + VALIDITY });
        // A report must not overtake a request (RFC 3261 §12.2.2).
        let is_busy = core.tx.clients.iter().any(|it| it.side == side.other() && it.is_needed() && it.is_calling());
        if core.is_linked(side.other()) && !is_busy {
            report(core, env, side.other(), since.mono);
        }
    }
}
