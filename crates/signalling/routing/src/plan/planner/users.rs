//! Routing to a SIP user: its phones, its forwarding, and last its mailbox.
//!
//! A user forwards through a [stand-in DID](Number::of_user), so the leg is screened and charged like a DID's.

use super::{DEFAULT_RING_SECONDS, DidForwardingContext, Planner, by_words, when};
use crate::plan::fallback::{ForwardingBranch, user_branches};
use crate::plan::{AttemptTarget, CallOrigin, MAX_DIDS_EXAMINED_PER_CALL, MissedCallReason, Refusal, gate};
use schema::tables::IndexTerm;
use schema::{Destination, E164, Forwarding, MAX_FORWARD_CHAIN, Name, Number, Prefix, User};
use std::sync::Arc;

impl<'a> Planner<'a> {
    pub(super) fn push_user(
        &mut self,
        name: &Name,
        called: &Arc<str>,
        led: DidForwardingContext<'_>,
    ) -> Result<(), Refusal> {
        let Some(user) = self.view.user(name) else { return Ok(()) };
        self.check_callee(user.account.as_ref(), || format!("user {name}"))?;
        let mailbox = self.reserve_mailbox(Some(user));
        let planned = match user.forwarding.as_deref().filter(|it| self.follows_users() && !self.is_to_caller(it)) {
            Some(forwarding) => self.through_user(user, forwarding, called, led),
            None => {
                self.push(AttemptTarget::User(user.clone()), called, None, Prefix::EMPTY, led);
                Ok(())
            }
        };
        mailbox.map_or(Err(Refusal::NoRoute), |user| self.end_at_mailbox(user, called, led)).or(planned)
    }

    /// Whether the forwarding and mailboxes of users apply. A member's would take the call from the other members, and
    /// an emergency service that calls back needs the phone itself (RFC 7090 §1).
    fn follows_users(&self) -> bool {
        self.member.is_none() && !self.hints.is_callback && !self.hints.is_direct
    }

    /// Whether all calls are forwarded to the calling user, such as an assistant, who must be able to put them through.
    fn is_to_caller(&self, forwarding: &Forwarding) -> bool {
        let CallOrigin::User(caller) = self.query.origin else { return false };
        matches!(&forwarding.forward_to, Some(Destination::User(name)) if *name == caller.name)
    }

    /// Returns `user` if its mailbox is to take the call after all else. That is the first mailbox on the way, because
    /// the message is for the person who was called. [`Self::end_at_mailbox`] must follow.
    pub(super) fn reserve_mailbox(&mut self, user: Option<&'a Arc<User>>) -> Option<&'a User> {
        let user = user.filter(|user| user.voicemail.is_some() && self.mailbox.is_none() && self.follows_users())?;
        self.mailbox = Some(&user.name);
        Some(&**user)
    }

    pub(super) fn end_at_mailbox(
        &mut self,
        user: &User,
        called: &Arc<str>,
        led: DidForwardingContext<'_>,
    ) -> Result<(), Refusal> {
        // It is planned even if the carriers of a forwarded call have used up all attempts.
        (self.mailbox, self.room) = (None, self.room + 1);
        let row = self.stand_in(user, led);
        self.push_mailbox(
            &user.name,
            called,
            DidForwardingContext {
                by: Some(&row),
                when: when(ForwardingBranch::Mailbox),
                ..DidForwardingContext::default()
            },
        )
    }

    fn through_user(
        &mut self,
        user: &Arc<User>,
        forwarding: &Forwarding,
        called: &Arc<str>,
        led: DidForwardingContext<'_>,
    ) -> Result<(), Refusal> {
        self.numbers += 1;
        let is_again = self.users.iter().any(|(_, row)| row.user() == Some(&user.name));
        if is_again || self.users.len() == MAX_FORWARD_CHAIN || self.numbers > MAX_DIDS_EXAMINED_PER_CALL {
            let by = || by_words(None, Prefix::EMPTY, led);
            self.note(false, || (format!("user {}", user.name), by(), Refusal::Loop.to_string()));
            return Err(Refusal::Loop);
        }
        let leads_on =
            user_branches(user).any(|(branch, _)| branch == ForwardingBranch::When(MissedCallReason::NoAnswer));
        let ring_seconds = forwarding.ring_seconds.or(led.ring_seconds).or(leads_on.then_some(DEFAULT_RING_SECONDS));
        let mut planned = Err(Refusal::NoRoute);
        if forwarding.forward_to.is_none() {
            self.push(
                AttemptTarget::User(user.clone()),
                called,
                None,
                Prefix::EMPTY,
                DidForwardingContext { ring_seconds, ..led },
            );
            planned = Ok(());
        }
        let row = self.stand_in(user, led);
        self.users.push((self.chain.len(), row.clone()));
        for (branch, to) in user_branches(user) {
            let ring_seconds = ring_seconds.filter(|_| branch == ForwardingBranch::To);
            let led = DidForwardingContext {
                by: Some(&row),
                when: when(branch),
                via: "",
                ring_seconds,
                called: Some(called),
            };
            planned = planned.or(self.lead_to(&row, to, led));
        }
        self.users.pop();
        planned
    }

    /// The row through which a user forwards. Carriers and menus need one of the account's DIDs as its number: the one
    /// that was called, the user's caller ID, or else any.
    fn stand_in(&self, user: &User, led: DidForwardingContext<'_>) -> Arc<Number> {
        let view = self.view;
        let is_own = |row: &Number| row.in_service() && gate::owner(view, row) == user.account.as_ref();
        let known = [led.by.map(|row| row.reached_as(self.reached)), user.caller];
        let any = || {
            let mut dids = view.tables().numbers().find(IndexTerm::Account(user.account.as_deref()?));
            dids.find(|row| row.in_service()).map(|row| row.number)
        };
        let number = known.into_iter().flatten().find(|it| view.number(*it).is_some_and(|row| is_own(row)));
        let number = number.or_else(any).unwrap_or_else(E164::unassigned);
        Arc::new(Number { recording: led.by.and_then(|row| row.recording.clone()), ..Number::of_user(user, number) })
    }

    /// Rejects a destination that cannot take a call from `row` at this point.
    pub(super) fn check_destination(
        &mut self,
        row: &Number,
        to: &Destination,
        led: DidForwardingContext<'_>,
    ) -> Result<(), Refusal> {
        let is_dialled = matches!(
            to,
            Destination::User(_)
                | Destination::Trunk(_)
                | Destination::Number(_)
                | Destination::Plan(_)
                | Destination::Unassigned
        );
        let needs_did = matches!(to, Destination::Menu(_) | Destination::Queue(_) | Destination::Plan(_));
        let why = if self.member.is_some() && !is_dialled {
            "it cannot be a member of a group"
        } else if needs_did && !row.in_service() && row.number == E164::unassigned() {
            "it needs a DID, and the account has none"
        } else {
            return Ok(());
        };
        self.note(false, || (to.to_string(), by_words(None, Prefix::EMPTY, led), why.to_owned()));
        Err(Refusal::NoRoute)
    }
}
