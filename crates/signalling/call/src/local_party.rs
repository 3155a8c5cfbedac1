//! The local party: a stateless user agent that answers the leg to an announcement or a menu.
//!
//! That leg is a real dialog whose messages never leave the call. Routing, CDRs, re-INVITEs, transfers and takeover
//! therefore treat an announcement like any other callee.

use crate::context::Env;
use crate::core::Core;
use crate::core::event::Event;
use crate::effect::Effect;
use crate::input::{LOCAL_FLOW, LOCAL_HOST};
use crate::media::local_sdp;
use crate::receive;
use bytes::Bytes;
use sip::sdp::Session;
use sip::{Builder, Message, Method, Name};

/// Takes the messages for the local party out of the call's effects and answers them, until one of the responses is an
/// event for the call.
pub(crate) fn respond(core: &mut Core, env: &Env<'_>) -> Option<Event> {
    loop {
        let at = core.out.iter().position(|effect| matches!(effect, Effect::Send { to, .. } if *to == LOCAL_FLOW))?;
        let Some(Effect::Send { bytes, .. }) = core.out.remove(at) else { continue };
        let request =
            Message::parse(bytes).ok().filter(|message| message.is_request() && message.method() != Method::Ack);
        let Some(Ok(response)) = request.map(|request| Message::parse(response_to(&request))) else { continue };
        // The relay must see an offer before its answer.
        core.out.extend(std::iter::from_fn(|| core.media.poll_early()));
        if let Some(event) = receive::receive(core, env, response, &LOCAL_FLOW) {
            return Some(event);
        }
    }
}

fn response_to(request: &Message) -> Bytes {
    let start = |code| Builder::response(request, code, None, "local");
    let method = request.method();
    if !matches!(method, Method::Invite | Method::Update) {
        return start(if matches!(method, Method::Bye | Method::Cancel | Method::Info) { 200 } else { 403 }).finish();
    }
    let sdp = match request.sdp() {
        Some(offer) => Session::from_bytes(offer).ok().and_then(|offer| local_sdp::answer(&offer)),
        None => Some(local_sdp::offer()),
    };
    match sdp {
        Some(sdp) => {
            start(200).header(Name::Contact, format_args!("<sip:{LOCAL_HOST}>")).finish_with("application/sdp", &sdp)
        }
        None => start(488).finish(),
    }
}
