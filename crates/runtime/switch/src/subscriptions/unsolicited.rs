//! What phones get without a subscription: stored texts and MWI.
//!
//! The node that serves a user's registration sends both: when they change, when a phone registers, and when it has
//! acquired the shard, because the former node may have failed before sending them.

use super::subscription::{EventPackage, build_contact};
use super::{Subscriptions, mailbox_summary};
use crate::cluster::ShardOwner;
use crate::registrations::{self, MwiRecipients, user_aor};
use crate::{random, texts};
use ::call::input::NextHop;
use messaging::{MwiSummary, PhoneUpdateNotice};
use placement::shard_of;
use rustc_hash::{FxHashMap, FxHashSet};
use schema::{Name as UserName, User};
use sip::{Flow, MessageBuilder, Method, Name};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The most users whose phones are updated at a time.
const MAX_PARALLEL_TEXT_MWI_DELIVERIES: usize = 1_000;
/// The delay before a failed update is repeated, and before a new shard is checked, so that its calls go first.
const TEXT_MWI_DELIVERY_RETRY_DELAY: Duration = Duration::from_secs(5);

impl Subscriptions {
    pub(super) async fn run_text_and_mwi_delivery(self: &Arc<Self>) -> String {
        let tables = &self.calls.contexts.tables;
        let updates = &self.calls.effects.registrar.updates;
        let mut notices = tables.notices();
        let mut shards = tables.cluster_watch();
        let mut running = JoinSet::new();
        let mut busy = FxHashSet::<UserName>::default();
        let mut checked = FxHashMap::default();
        let mut failed = FxHashMap::<UserName, MwiRecipients>::default();
        let mut retry_at = Some(Instant::now() + TEXT_MWI_DELIVERY_RETRY_DELAY);
        loop {
            while busy.len() < MAX_PARALLEL_TEXT_MWI_DELIVERIES
                && let Some((user, mwi)) = updates.take_next_idle_user(|user| !busy.contains(user))
            {
                busy.insert(user.clone());
                let this = Arc::clone(self);
                running.spawn(async move { (this.deliver_texts_and_mwi(&user, mwi).await, user) });
            }
            let mut needs_retry = false;
            tokio::select! {
                biased;
                () = tokio::time::sleep_until(retry_at.unwrap_or_else(Instant::now)), if retry_at.is_some() => {
                    retry_at = None;
                    failed.drain().for_each(|(user, mwi)| updates.add_user(user, mwi));
                    self.queue_deliveries_for_new_shards(&mut checked).await;
                }
                notice = notices.recv() => match notice {
                    Ok(PhoneUpdateNotice::Text(user)) => updates.add_user(user, MwiRecipients::None),
                    Ok(PhoneUpdateNotice::Mailbox(user)) => updates.add_user(user, MwiRecipients::All),
                    Err(_) => (checked, needs_retry) = (FxHashMap::default(), true),
                },
                Ok(()) = shards.changed() => needs_retry = true,
                Some(done) = running.join_next() => {
                    let Ok((left, user)) = done else { return "the update of a phone has panicked".to_owned() };
                    busy.remove(&user);
                    if let Some(mwi) = left {
                        failed.entry(user).and_modify(|known| *known = known.merged_with(mwi)).or_insert(mwi);
                        needs_retry = true;
                    }
                }
                () = updates.added.notified() => {}
            }
            retry_at = retry_at.or_else(|| needs_retry.then(|| Instant::now() + TEXT_MWI_DELIVERY_RETRY_DELAY));
        }
    }

    /// Checks the users of each of this node's shards whose epoch is not in `checked`.
    async fn queue_deliveries_for_new_shards(&self, checked: &mut FxHashMap<u16, u32>) {
        let tables = &self.calls.contexts.tables;
        let replicated = self.calls.cluster.replicated_state();
        let mut new = FxHashSet::default();
        for (number, shard) in (0..).zip(replicated.shards()) {
            if shard.owner == Some(self.calls.cluster.own_node_id())
                && checked.insert(number, shard.epoch) != Some(shard.epoch)
            {
                new.insert(number);
            }
        }
        if new.is_empty() {
            return;
        }
        let users: Vec<Arc<User>> = tables.view().tables().users().values().cloned().collect();
        for user in users {
            if new.contains(&shard_of(&user_aor(&user))) {
                self.calls.effects.registrar.updates.add_user_if_pending(tables, &user.name, MwiRecipients::All);
            }
            tokio::task::coop::consume_budget().await;
        }
    }

    /// Updates a user's phones, and returns what has to be tried again.
    async fn deliver_texts_and_mwi(&self, name: &str, mwi: MwiRecipients) -> Option<MwiRecipients> {
        let tables = &self.calls.contexts.tables;
        let cluster = &self.calls.cluster;
        let user = Arc::clone(tables.view().user(name)?);
        let aor = user_aor(&user);
        match cluster.shard_owner(shard_of(&aor), supervise::now().mono) {
            ShardOwner::Ours => {}
            ShardOwner::Of(_) => return None,
            ShardOwner::Unavailable => return Some(mwi),
        }
        let hops = registrations::find_next_hops(&self.calls.effects.registrar, &aor).await;
        if mwi != MwiRecipients::None {
            let is_due = |flow: Flow| {
                [MwiRecipients::All, MwiRecipients::At(flow.remote)].contains(&mwi)
                    && !self.has_mwi_subscription(name, &flow)
            };
            let phones: Vec<NextHop> = hops.iter().filter(|hop| hop.flow.is_some_and(is_due)).cloned().collect();
            let body = mailbox_summary(tables, name).unwrap_or_default().to_string();
            let mut sent = self.spawn_unsolicited_notifies(
                &user,
                &phones,
                "message-summary",
                Some((MwiSummary::CONTENT_TYPE, body.as_bytes())),
            );
            // A binding that is dead must not delay the other phones' next update.
            sent.join_next().await;
            sent.detach_all();
        }
        (!texts::deliver_stored_texts(&self.clients, &user, &hops).await).then_some(MwiRecipients::None)
    }

    /// Whether the phone at the end of a flow has subscribed to its own mailbox.
    fn has_mwi_subscription(&self, user: &str, flow: &Flow) -> bool {
        let table = self.table.lock();
        let now = supervise::now().mono;
        let mut active = table
            .records_of_user(user)
            .filter_map(|(_, record)| if now < record.until { record.subscription() } else { None });
        active
            .any(|it| it.package == EventPackage::MessageSummary && *it.user == *user && it.flow.remote == flow.remote)
    }

    /// Sends a NOTIFY outside any dialog to all of a user's phones, and returns how many have accepted it.
    pub(crate) async fn send_unsolicited_notify(&self, user: &User, event: &str, body: Option<(&str, &[u8])>) -> usize {
        let hops = registrations::find_next_hops(&self.calls.effects.registrar, &user_aor(user)).await;
        let codes = self.spawn_unsolicited_notifies(user, &hops, event, body).join_all().await;
        codes.into_iter().filter(|code| matches!(code, Some(200..300))).count()
    }

    fn spawn_unsolicited_notifies(
        &self,
        user: &User,
        hops: &[NextHop],
        event: &str,
        body: Option<(&str, &[u8])>,
    ) -> JoinSet<Option<u16>> {
        self.clients.send_to_each_contact(Method::Notify, hops, |request: MessageBuilder, flow, host| {
            let address = format!("<sip:{}@{}>", user.login(), user.domain().unwrap_or(host));
            let seed = random::seed();
            let request = request
                .header(Name::From, format_args!("{address};tag={seed:x}"))
                .header(Name::To, &address)
                .header(Name::CallId, format_args!("n{seed:016x}"))
                .header(Name::Contact, build_contact(flow, host))
                .header(Name::Event, event)
                .header(Name::SubscriptionState, "terminated");
            match body {
                Some((content_type, body)) => request.finish_with(content_type, body),
                None => request.finish(),
            }
        })
    }
}
