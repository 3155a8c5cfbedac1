//! Screens a REFER that is forwarded under the policy `pass`.
//!
//! A phone or PBX that receives the REFER places the new call through this switch, where it is screened like any other.
//! A carrier places it in its own network, without a CDR of ours, so the sender must be allowed to dial the target
//! itself.

use crate::context::Env;
use crate::core::Core;
use crate::core::event::Incoming;
use crate::dialog::{forward, replaces};
use crate::effect::MediaSide;
use crate::identity::numbers;
use crate::setup::gate::{dials_through_us, is_metered, plan_target};
use crate::transfer::refer::{self, Refused};
use routing::Refusal;
use sip::Message;

/// How to handle the REFER.
enum Verdict {
    /// Forward the REFER, with this Refer-To if one is given.
    Pass(Option<String>),
    /// The switch has to place the call itself.
    Follow,
}

/// Forwards the REFER to the other leg or rejects it. Returns `false`, with nothing done, if the switch must perform
/// the transfer itself.
#[must_use]
pub(crate) fn pass(core: &mut Core, env: &Env<'_>, request: &Incoming) -> bool {
    match judge(core, env, request.side, request.path, &request.message) {
        Ok(Verdict::Follow) => return false,
        Ok(Verdict::Pass(refer_to)) => forward::request(core, env, request, refer_to),
        Err(refused) => refer::refuse(core, env, request.server, refused),
    }
    true
}

fn judge(core: &Core, env: &Env<'_>, side: MediaSide, path: usize, message: &Message) -> Result<Verdict, Refused> {
    // A REFER without a party comes from another call of ours, which has already screened it. One with Replaces is
    // never forwarded.
    let Some(sender) = core.party(side).filter(|_| !replaces::names_dialog(message)) else {
        return Ok(Verdict::Pass(None));
    };
    let refused = |refusal: Refusal| Refused::Code(refusal.sip_code());
    let receiver = core.party(side.other());
    if receiver.as_ref().is_some_and(dials_through_us) {
        // The target may be a name or an extension that only the receiver knows.
        let planned = refer::read(message).ok().map(|asked| plan_target(core, env, &sender, &asked.number));
        let forbidden = planned.and_then(Result::err).filter(Refusal::is_forbidden);
        return forbidden.map_or(Ok(Verdict::Pass(None)), |refusal| Err(refused(refusal)));
    }
    let (called, plan) = plan_target(core, env, &sender, &refer::read(message)?.number).map_err(refused)?;
    // A carrier would misinterpret an extension or a user name.
    let is_internal = !called.starts_with('+') && plan.attempts.iter().any(|attempt| attempt.plan.is_none());
    if is_metered(env, &sender) || is_internal {
        return Ok(Verdict::Follow);
    }
    // Written in the carrier's format, so that it calls the number that was screened.
    let notation = receiver.as_ref().map(|receiver| numbers::notation(env, receiver)).unwrap_or_default();
    let number = trunk::translate::egress(&called, "", &notation, false).replace('#', "%23");
    let host = core.paths[path].leg(side.other()).flow.remote;
    Ok(Verdict::Pass(Some(format!("<sip:{number}@{host}>"))))
}
