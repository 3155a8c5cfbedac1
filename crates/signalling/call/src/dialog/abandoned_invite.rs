//! Abandoned INVITEs: sends CANCEL once it is allowed, and ACK and BYE if a 2xx arrives anyway (RFC 3261 §9.1,
//! §13.2.2.4).

use crate::context::Env;
use crate::core::Core;
use crate::core::event::About;
use crate::core::leg::Leg;
use crate::core::transactions::{Acked, Cancelling, Client, Purpose};
use sip::dialog::Dialog;
use sip::{Message, Method, Name, Outline};

/// Abandons an INVITE. Sends CANCEL now, or once a provisional response allows it.
pub(crate) fn give_up(core: &mut Core, env: &Env<'_>, client: u32, reason: Option<&str>) {
    let Some(entry) = core.tx.client(client) else { return };
    entry.purpose = Purpose::Abandoned;
    let attempt = entry.attempt;
    // Release the channel at once if the peer has not responded at all.
    if entry.is_calling() {
        core.resources.release_egress(&mut core.out, attempt);
    }
    send_cancel(core, env, client, reason);
}

/// Sends the CANCEL for the INVITE of transaction `client`. If no provisional response has arrived yet, stores the
/// request and its `reason` for later instead.
pub(crate) fn send_cancel(core: &mut Core, env: &Env<'_>, client: u32, reason: Option<&str>) {
    let id = core.number();
    let Some(entry) = core.tx.client(client) else { return };
    if entry.cancelling == Cancelling::Sent {
        return;
    }
    entry.cancelling = Cancelling::Wanted;
    entry.reason = reason.map(Box::from).or_else(|| entry.reason.take());
    let reason = entry.reason.take();
    let Some(bytes) = entry.cancel(env.now.mono, reason.as_deref()) else {
        entry.reason = reason;
        return;
    };
    entry.cancelling = Cancelling::Sent;
    let (to, side, branch) = (entry.to, entry.side, entry.branch);
    let mut cancel = Client::other(env.now.mono, id, Method::Cancel, side, to, bytes.clone(), &env.settings.timers);
    cancel.branch = branch;
    core.begin(cancel, bytes);
}

pub(crate) fn on_response(core: &mut Core, env: &Env<'_>, about: About, message: &Message) {
    let code = message.code().unwrap_or(0);
    if code < 200 {
        return send_cancel(core, env, about.client, None);
    }
    core.resources.release_egress(&mut core.out, about.attempt);
    let attempt = core.tx.client(about.client).and_then(|client| client.abandoned.take());
    if code < 300 {
        end_fork(core, env, about.client, message);
        if let Some(attempt) = attempt {
            core.record_late_answer(env, &attempt);
        }
    }
}

pub(crate) fn on_lost(core: &mut Core, _env: &Env<'_>, about: About) {
    core.resources.release_egress(&mut core.out, about.attempt);
}

/// Ends the unwanted dialog that a late 2xx, or a 2xx from a second fork, has created: sends ACK, then BYE.
pub(crate) fn end_fork(core: &mut Core, env: &Env<'_>, client: u32, message: &Message) {
    let Some(entry) = core.tx.client(client) else { return };
    let (Some(request), flow, side) = (entry.request.clone(), entry.to, entry.side) else { return };
    let roams = entry.roams;
    let credentials = entry.credentials.as_ref().and_then(|credentials| credentials.renewed());
    let tag: Box<str> = message.to_tag().unwrap_or("").into();
    entry.won.get_or_insert_with(|| tag.clone());
    let Some(dialog) = Dialog::uac_of(&request, message) else { return };
    let mut leg = Leg::new(dialog, flow, roams, message, env.locals);
    let seq = request.number();
    let (ack_number, bye_number) = (core.number(), core.number());
    let mut ack = leg.dialog.ack(seq, core.via(env, &leg.flow, ack_number), env.settings.max_forwards);
    let proves = core.authorize_ack(client, &mut ack);
    let ack = ack.finish();
    let outline = Outline::request(Method::Ack, &ack).proving(proves);
    let via = core.via(env, &leg.flow, bye_number);
    // The discarded early dialog may have used CSeq numbers for PRACKs.
    leg.dialog.take_over(core.spare());
    let mut bye = leg.dialog.request(Method::Bye, via, None, env.settings.max_forwards);
    bye.add(Name::Reason, "SIP;cause=487");
    let bye = bye.finish();
    let mut teardown =
        Client::other(env.now.mono, bye_number, Method::Bye, side, leg.flow, bye.clone(), &env.settings.timers);
    teardown.purpose = Purpose::FireAndForget;
    teardown.credentials = credentials;
    core.send(outline, ack.clone(), leg.flow, 0);
    core.begin(teardown, bye);
    if let Some(entry) = core.tx.client(client) {
        entry.acked.push(Acked::new(tag, ack, outline, leg.flow));
    }
}
