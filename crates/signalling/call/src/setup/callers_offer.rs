//! Dials on behalf of a caller that has not been answered yet, with the headers and the SDP of its INVITE.

use crate::context::Env;
use crate::core::Core;
use crate::core::attempt::Try;
use crate::core::caller::Caller;
use crate::effect::{Effect, Point, Wanted};
use crate::media::{Codecs, Media, Ports, place};
use crate::records::charging::Ending;
use crate::setup::dialling::Dialler;
use crate::setup::write_invite;
use trunk::Failure;

/// Offers the caller's INVITE to one destination.
#[derive(Clone, Debug, Default)]
pub(crate) struct CallersOffer {
    /// For a member of a ring-all group: the call's media state and codec lists after the offer to it.
    offered: Option<Box<(Media, [Codecs; 2])>>,
}

impl CallersOffer {
    /// Makes the offer to this member the call's open one. Returns `false` if none has been put aside.
    pub(crate) fn resume(&mut self, core: &mut Core) -> bool {
        let Some((media, codecs)) = self.offered.take().map(|offered| *offered) else { return false };
        core.media.resume(media);
        core.codecs_to = codecs;
        true
    }
}

impl Dialler for CallersOffer {
    fn payer(&self) -> Option<&Caller> {
        None
    }

    fn prepare(&mut self, core: &mut Core, env: &Env<'_>, attempt: &mut Try) -> Option<Wanted> {
        self.offered = None;
        let may_need_ports = if attempt.is_parallel {
            // New ports would invalidate the offers to the other members.
            !core.resources.is_anchored()
        } else {
            write_invite::prepare(core, env, attempt);
            core.resources.is_anchored() || write_invite::is_relayed(core.caller.as_ref()?.source.trunk(), attempt)
        };
        let hop = attempt.hops.front().filter(|_| may_need_ports)?;
        // An unparsable offer is rejected when it would be forwarded. A late offer will have at least one stream.
        let offer = core.callers_offer().ok().flatten();
        let caller = place(core.caller.as_ref()?.flow.remote.ip(), offer.as_deref());
        Some(core.media.wanted(offer.map_or(1, |offer| offer.media_count()), [caller, hop.media_peer(caller)]))
    }

    fn anchor(&mut self, core: &mut Core, ports: Ports) {
        core.media.anchor(ports);
    }

    fn invite(&mut self, core: &mut Core, env: &Env<'_>, attempt: &mut Try) -> Result<(), Failure> {
        if attempt.is_parallel && !self.resume(core) {
            write_invite::prepare(core, env, attempt);
        }
        let sent = write_invite::invite(core, env, attempt);
        if attempt.is_parallel {
            core.media.omit_early_media();
            self.offered = Some(Box::new((core.media.clone(), core.codecs_to.clone())));
        }
        sent
    }

    fn close_row(&self, core: &mut Core, env: &Env<'_>, attempt: &Try, ending: &Ending) {
        // Checkpoint first, so that this row's attempt number is never reused.
        core.out.push_back(Effect::Checkpoint(Point::C1));
        core.close_attempt(env, attempt, ending);
    }
}
