//! Routing to the mailboxes of SIP users.

use super::{DidForwardingContext, Planner};
use crate::plan::{AttemptTarget, CallOrigin, Refusal};
use crate::view::ExtensionOwner;
use schema::{Name, Prefix, Trunk};
use std::sync::Arc;

impl<'a> Planner<'a> {
    /// The user whose mailbox has this number within the caller's account. Without a mailbox, the number stays free for
    /// a route to an external server.
    pub(super) fn dialled_mailbox(&self, dialled: &str) -> Option<&'a Name> {
        let name = match (self.query.origin, dialled.strip_prefix(Trunk::VOICEMAIL_DIAL_PREFIX)) {
            (CallOrigin::User(user), None) if dialled == Trunk::VOICEMAIL_NUMBER => &user.name,
            (origin, extension) => match self.view.colleague(origin, extension?)? {
                ExtensionOwner::User(name) => name,
                ExtensionOwner::Trunk(_) | ExtensionOwner::Venue(_) => return None,
            },
        };
        self.view.user(name).filter(|user| user.voicemail.is_some()).map(|user| &user.name)
    }

    pub(super) fn push_mailbox(
        &mut self,
        name: &Name,
        called: &Arc<str>,
        led: DidForwardingContext<'_>,
    ) -> Result<(), Refusal> {
        let user = self
            .view
            .user(name)
            .filter(|user| user.voicemail.is_some() && self.member.is_none())
            .ok_or(Refusal::NoRoute)?;
        self.check_callee(user.account.as_ref(), || format!("voicemail of {name}"))?;
        let trunk = Trunk::of_voicemail(name, user.account.clone());
        self.push(AttemptTarget::Trunk(trunk.into()), called, None, Prefix::EMPTY, led);
        Ok(())
    }
}
