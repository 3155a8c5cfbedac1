//! A transfer in a checkpoint, so that a node that takes over can resume it. An older node fails it instead.

use crate::context::Env;
use crate::core::Core;
use crate::core::pending::Transfer;
use crate::dialog::replaces;
use crate::effect::{MediaSide, SIDES};
use crate::records::answered::Connected;
use crate::setup::final_response;
use crate::stored::{StoredTransfer, WaitingCall};
use crate::takeover::ago;
use bytes::Bytes;
use primitives::clock::Now;
use sip::{Flow, Message};
use std::sync::Arc;
use std::time::Duration;

impl StoredTransfer {
    pub(crate) fn of(core: &Core, call: &Connected, now: Now) -> Option<Box<Self>> {
        let Transfer { by, ref refer, rings, .. } = **core.transfer.as_ref()?;
        let refer = refer.as_ref()?.bytes().to_vec();
        let left_ms = call.left.map(|(_, at)| now.mono.since(at.mono).as_millis() as u64);
        Some(Box::new(Self { refer, is_by_b: by == MediaSide::B, left_ms, rings }))
    }

    /// The reverse of [`Self::of`], for a checkpoint that was `written` then.
    pub(crate) fn restore(self, call: &mut Connected, written: Now) -> Option<Box<Transfer>> {
        let (by, refer) = (SIDES[usize::from(self.is_by_b)], Message::parse(Bytes::from(self.refer)).ok()?);
        call.left = self.left_ms.map(|ms| (by, ago(written, Duration::from_millis(ms))));
        Some(Box::new(Transfer { rings: self.rings, ..*Transfer::new(by, Some(Arc::new(refer)), None) }))
    }
}

impl WaitingCall {
    pub(crate) fn of(core: &Core) -> Option<Box<Self>> {
        let is_linked = core.replacement.as_ref()?.source.is_none();
        let invite = replaces::pending_invite(core).filter(|_| is_linked)?.bytes().to_vec();
        Some(Box::new(Self { invite, has_caller_left: replaces::has_caller_left(core) }))
    }

    /// Lets that call wait on this node, until the callee has answered or the parties have moved here.
    pub(crate) fn resume(&self, core: &mut Core, env: &Env<'_>) {
        let Ok(invite) = Message::parse(Bytes::from(self.invite.clone())) else { return };
        core.media.close_offer();
        if let Some(request) = replaces::receive(core, env, Arc::new(invite), &Flow::between_calls()) {
            core.held = Some(Box::new(request));
        }
        if self.has_caller_left {
            final_response::refuse(core, env, 487, 16);
        }
    }
}
