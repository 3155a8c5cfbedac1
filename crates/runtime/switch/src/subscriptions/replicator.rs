//! Sends each node the records that it has not acknowledged.

use super::subscription::{EventPackage, Subscription};
use super::table::{SubscriptionRecord, SubscriptionRecordContent, SubscriptionTable};
use crate::cluster::Cluster;
use mesh::MessageKind;
use messaging::Presence;
use parking_lot::Mutex;
use placement::NodeId;
use primitives::clock::Instant;
use proto::event_record::Content as Wire;
use proto::{EventPublication, EventRecord, EventRecords, EventSubscription, FrameBody as _};
use rustc_hash::FxHashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// The most records per message, which keeps it below the limit of the mesh.
const MAX_SUBSCRIPTIONS_PER_SYNC_BATCH: usize = 100;
/// The most messages per node and round. Checkpoints share their link.
const SUBSCRIPTION_BATCHES_PER_ROUND: usize = 10;
const SUBSCRIPTION_SYNC_ACK_TIMEOUT: Duration = Duration::from_secs(1);

/// For each node and incarnation, the last change of the table that it has acknowledged.
#[derive(Default)]
pub(super) struct SubscriptionReplicator(FxHashMap<(NodeId, u64), u64>);

impl SubscriptionReplicator {
    /// Sends each node the records that this node holds, and also its own, which it needs after a restart.
    pub(super) async fn send_records(&mut self, cluster: &Arc<Cluster>, table: &Mutex<SubscriptionTable>) {
        let peers = cluster.mesh().map(mesh::Handle::peers).unwrap_or_default();
        let now = supervise::now().mono;
        self.0.retain(|known, _| peers.iter().any(|peer| (peer.id, peer.incarnation) == *known));
        let me = cluster.own_node_id();
        let mut asked = JoinSet::new();
        for peer in peers.iter().filter(|peer| peer.is_up() && peer.linked && peer.protocol >= messaging::MIN_PROTOCOL)
        {
            let key = (peer.id, peer.incarnation);
            let cluster = Arc::clone(cluster);
            let mut records = Vec::new();
            let mut last = self.0.get(&key).copied().unwrap_or(0);
            for (change, id, record) in table.lock().changed_after(last) {
                last = change;
                if [me, peer.id].contains(&record.holder) {
                    records.extend(record_to_wire(id, record, now));
                }
                if records.len() == MAX_SUBSCRIPTIONS_PER_SYNC_BATCH * SUBSCRIPTION_BATCHES_PER_ROUND {
                    break;
                }
            }
            asked.spawn(async move {
                for batch in records.chunks(MAX_SUBSCRIPTIONS_PER_SYNC_BATCH) {
                    let body = EventRecords { records: batch.to_vec() }.to_body();
                    cluster.ask_encoded(key.0, MessageKind::Subscriptions, body, SUBSCRIPTION_SYNC_ACK_TIMEOUT).await?;
                }
                Some((key, last))
            });
        }
        self.0.extend(asked.join_all().await.into_iter().flatten());
    }
}

fn record_to_wire(id: u64, record: &SubscriptionRecord, now: Instant) -> Option<EventRecord> {
    let content = match &record.content {
        SubscriptionRecordContent::Subscription(it) => Wire::Subscription(EventSubscription {
            user: it.user.to_string(),
            entity: it.entity.to_string(),
            event: it.event.to_string(),
            dialog: postcard::to_extend(&(&it.dialog, it.flow), Vec::<u8>::new()).ok()?.into(),
        }),
        SubscriptionRecordContent::Publication { rank, presence } => {
            Wire::Publication(EventPublication { rank: *rank, pidf: presence.document("") })
        }
    };
    let owner = record.owner.to_string();
    let remaining_ms = record.until.since(now).as_millis().try_into().ok()?;
    let generation = record.generation;
    let holder = record.holder;
    Some(EventRecord { id, owner, generation, holder, remaining_ms, content: Some(content) })
}

/// The records of a message, without those of a kind that only a later release knows.
pub(super) fn decode(body: &[u8], now: Instant) -> Option<Vec<(u64, SubscriptionRecord)>> {
    Some(
        EventRecords::from_body(body)?.records.into_iter().filter_map(|record| record_from_wire(record, now)).collect(),
    )
}

fn record_from_wire(record: EventRecord, now: Instant) -> Option<(u64, SubscriptionRecord)> {
    let EventRecord { id, owner, generation, holder, remaining_ms, content } = record;
    let content = match content? {
        Wire::Subscription(it) => {
            let (dialog, flow) = postcard::from_bytes(&it.dialog).ok()?;
            let package = EventPackage::from_event_header(&it.event)?;
            let user = it.user.into();
            let entity = it.entity.into();
            let event = it.event.into();
            SubscriptionRecordContent::Subscription(Box::new(Subscription {
                user,
                entity,
                event,
                package,
                dialog,
                flow,
                notifier: None,
            }))
        }
        Wire::Publication(it) => {
            SubscriptionRecordContent::Publication { rank: it.rank, presence: Presence::parse(&it.pidf)? }
        }
    };
    let until = now + Duration::from_millis(remaining_ms);
    Some((id, SubscriptionRecord { owner: owner.into(), generation, holder, until, content }))
}

#[cfg(test)]
mod tests {
    use super::super::subscription::NotifyState;
    use super::*;
    use sip::{Flow, Message, Transport};

    const NOW: Instant = Instant::from_micros(1);
    const SUBSCRIBE: &str = "SUBSCRIBE sip:101@h SIP/2.0\r\nVia: SIP/2.0/UDP p;branch=z9hG4bK1\r\nFrom: <sip:bob@h>;tag=1\r\n\
        To: <sip:101@h>\r\nCall-ID: c\r\nCSeq: 1 SUBSCRIBE\r\nContact: <sip:bob@p>\r\nEvent: dialog\r\n\r\n";

    fn subscription() -> SubscriptionRecord {
        let flow = Flow::new(Transport::Udp, ([192, 0, 2, 1], 5060).into(), ([192, 0, 2, 2], 5060).into());
        let new = Subscription::new(&Message::parse(SUBSCRIBE.into()).unwrap(), flow, "t", "alice".into()).unwrap();
        let until = NOW + Duration::from_secs(300);
        let content = SubscriptionRecordContent::Subscription(new.into());
        SubscriptionRecord { owner: "bob".into(), generation: 0, holder: 1, until, content }
    }

    fn copy(from: &SubscriptionTable, to: &mut SubscriptionTable) {
        for (_, id, record) in from.changed_after(0) {
            assert!(to.merge_record(id, record_from_wire(record_to_wire(id, record, NOW).unwrap(), NOW).unwrap().1));
        }
    }

    /// Sends a NOTIFY that gets `code`, and returns its CSeq.
    fn notify(table: &mut SubscriptionTable, code: Option<u16>) -> u32 {
        let notification = table.begin_notify(7, NotifyState::Dialog(None), NOW).unwrap();
        table.handle_notify_result(7, code, NOW);
        let flow = notification.flow;
        Message::parse(notification.write_request(&flow, "h", "z9hG4bK2")).unwrap().cseq().unwrap().number
    }

    #[test]
    fn takeover_continues_the_dialog_and_outlasts_the_return_of_the_former_node() {
        let mut first = SubscriptionTable::default();
        let mut second = SubscriptionTable::default();
        assert!(first.create_record(7, subscription()));
        copy(&first, &mut second);
        let highest = (0..2_000).map(|_| notify(&mut first, Some(200))).max().unwrap();
        copy(&first, &mut second);
        second.expire_and_take_over((2, NOW), |_| true);
        assert!(notify(&mut second, None) > highest);
        notify(&mut first, None);
        copy(&first, &mut second);
        copy(&second, &mut first);
        assert_eq!((first.served_subscriptions().count(), second.served_subscriptions().count()), (0, 1));

        notify(&mut second, Some(481));
        copy(&second, &mut first);
        first.expire_and_take_over((1, NOW), |_| true);
        assert_eq!((first.served_subscriptions().count(), second.served_subscriptions().count()), (0, 0));
    }

    #[test]
    fn one_user_cannot_fill_the_table_and_expiry_empties_it() {
        let mut table = SubscriptionTable::default();
        assert_eq!((1..2_000).filter(|id| table.create_record(*id, subscription())).count(), 1_000);
        assert!(table.create_record(0, SubscriptionRecord { owner: "carol".into(), ..subscription() }));
        table.expire_and_take_over((1, NOW + Duration::from_secs(400)), |_| false);
        assert!(table.is_empty() && table.create_record(1, subscription()));
    }
}
