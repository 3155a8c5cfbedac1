//! Forking: each early dialog of the callee gets its own dialog towards the caller (RFC 3261 §13.2.2.4).
//!
//! When we fork to a SIP user's phones ourselves, the caller sees only one dialog where possible, because many user
//! agents mishandle an answer in a different dialog from the ringing.

use crate::context::Env;
use crate::core::Core;
use crate::core::attempt::Try;
use crate::core::leg::{Leg, Path};
use crate::effect::MediaSide;
use sip::Message;
use sip::dialog::Dialog;
use smallvec::SmallVec;
use std::sync::Arc;

/// Most early dialogs of one call.
const MAX_PATHS: usize = 8;

/// Finds or creates the pair of legs (path) for a response's dialog, and returns its index. `None` if the response has
/// no dialog, or the call has too many early dialogs.
pub(crate) fn path_of(core: &mut Core, env: &Env<'_>, attempt: &Try, message: &Message) -> Option<usize> {
    let tag = message.to_tag().unwrap_or("");
    let is_2xx = message.code().is_some_and(|code| code >= 200);
    if tag.is_empty() && !is_2xx {
        return None;
    }
    let known = |path: &Path| path.invite == attempt.client && path.leg(MediaSide::B).dialog.remote_tag() == tag;
    if let Some(at) = core.paths.iter().position(|path| known(path)) {
        return Some(at);
    }
    if core.paths.len() >= MAX_PATHS {
        if !is_2xx {
            return None;
        }
        core.paths.pop();
    }
    let path = make(core, env, attempt, message)?;
    core.paths.push(Box::new(path));
    Some(core.paths.len() - 1)
}

fn make(core: &mut Core, env: &Env<'_>, attempt: &Try, message: &Message) -> Option<Path> {
    let invite = core.invite.clone()?;
    let caller = core.caller.as_ref()?;
    let (caller_flow, roams, first_tag) = (caller.flow, caller.roams, caller.tag.clone());
    let client = core.tx.client(attempt.client)?;
    let (request, callee_flow, is_bound) = (client.request.clone()?, client.to, client.roams);
    let is_taken = core.paths.iter().any(|path| path.leg(MediaSide::A).dialog.local_tag() == &*first_tag);
    let tag = if is_taken { core.tag(MediaSide::A) } else { first_tag };
    let dialog = with_caller(core, &invite, &tag)?;
    let a = Leg::new(dialog, caller_flow, roams, &invite, env.locals);
    let b = Leg::new(Dialog::uac_of(&request, message)?, callee_flow, is_bound, message, env.locals);
    let b = b.of_attempt(attempt.number);
    Some(Path { legs: [a, b], early: None, attempt: attempt.number, invite: attempt.client, is_announced: false })
}

/// Creates an early dialog with the caller from its `invite`, with `tag` as our To tag.
pub(crate) fn with_caller(core: &Core, invite: &Message, tag: &str) -> Option<Dialog> {
    let mut dialog = Dialog::uas(invite, tag)?;
    // Previous owners may have used the same tag, and their CSeq numbers were not checkpointed.
    if core.takeovers > 0 {
        dialog.take_over(core.spare_of_all());
    }
    Some(dialog)
}

/// Whether an early dialog's ringing need not be forwarded, because another phone of the same SIP user is already
/// ringing.
pub(crate) fn is_covered(core: &Core, path: usize) -> bool {
    let Some(own) = core.paths.get(path) else { return false };
    !own.is_announced && core.paths.iter().any(|other| other.is_announced && other.invite != own.invite)
}

/// Prepares the answer of the fork at index `path` to be sent in the caller's existing early dialog instead of a new
/// one, if that dialog has carried only ringing.
pub(crate) fn reveal(core: &mut Core, path: usize) {
    let (Some(invite), Some(tag)) = (core.invite.clone(), core.caller.as_ref().map(|caller| caller.tag.clone())) else {
        return;
    };
    let own = &core.paths[path];
    let is_known = own.is_announced || own.leg(MediaSide::A).dialog.local_tag() == &*tag;
    if is_known || core.paths.iter().any(|other| other.is_bound(&invite)) {
        return;
    }
    if let Some(dialog) = with_caller(core, &invite, &tag) {
        core.paths[path].leg_mut(MediaSide::A).dialog = dialog;
    }
}

impl Path {
    /// Whether the caller's early dialog has carried SDP or requests, so that no other fork can reuse it.
    fn is_bound(&self, invite: &Message) -> bool {
        let (first, dialog) = (invite.cseq().map(|cseq| cseq.number), &self.leg(MediaSide::A).dialog);
        self.is_announced && (self.early.is_some() || dialog.remote_seq() != first || dialog.local_seq() > 0)
    }
}

impl Core {
    /// Removes the early dialogs created by `invite`, the client transaction of one of several parallel INVITEs.
    pub(crate) fn forget_fork(&mut self, env: &Env<'_>, invite: u32) {
        let caller = self.invite.clone();
        let is_gone = |path: &Path| path.invite == invite;
        let gone = self.paths.iter().filter(|path| is_gone(path));
        let is_bound = caller.is_some_and(|caller| gone.clone().any(|path| path.is_bound(&caller)));
        let waits =
            |request: &Arc<Message>| gone.clone().any(|path| path.legs.iter().any(|leg| leg.dialog.matches(request)));
        let open = self.tx.servers.iter().filter(|server| server.request.as_ref().is_some_and(waits));
        let open: SmallVec<[u32; 2]> = open.map(|server| server.id).collect();
        for server in open {
            self.refuse(env, server, 481);
        }
        self.paths.retain(|path| !is_gone(path));
        if is_bound {
            let tag = self.tag(MediaSide::A);
            if let Some(caller) = &mut self.caller {
                caller.tag = tag;
            }
        }
    }
}
