//! The order, merging and batching of queued checkpoints.

use super::*;

fn id(call: u64) -> CallId {
    CallId { shard: 0, epoch: 0, call }
}

fn item(update: StandbyUpdate) -> QueuedStandbyUpdate {
    QueuedStandbyUpdate { waiter: None, update, since: Instant::ORIGIN, urgency: StandbyUpdateUrgency::Gathered }
}

fn state(number: u32, bytes: usize) -> QueuedStandbyUpdate {
    item(StandbyUpdate::State { number, written: Instant::ORIGIN, bytes: Some(vec![0; bytes].into()) })
}

#[test]
fn watermark_is_sent_between_keepalives_but_not_to_a_standby_without_calls() {
    let stream = CheckpointStream::new(2);
    let now = Instant::ORIGIN + MAX_REPLICA_KEEPALIVE_INTERVAL;
    assert!(stream.queue_update(id(1), item(StandbyUpdate::Alive)) && stream.take_batch(Instant::ORIGIN).len() == 1);
    stream.put_watermark(now, now);
    assert_eq!((stream.next_batch_due(), stream.take_watermark()), (Some(now + CHECKPOINT_BATCH_DELAY), Some(now)));
    stream.put_watermark(now + CHECKPOINT_BATCH_DELAY, now + CHECKPOINT_BATCH_DELAY);
    assert_eq!((stream.next_batch_due(), stream.take_watermark()), (None, None));
}

#[test]
fn newer_checkpoint_replaces_a_queued_one() {
    let stream = CheckpointStream::new(2);
    assert!(stream.queue_update(id(1), state(1, 10)) && stream.queue_update(id(2), state(1, 10)));
    assert!(stream.queue_update(id(1), state(2, 10)) && stream.queue_update(id(1), item(StandbyUpdate::Alive)));
    let batch = stream.take_batch(Instant::ORIGIN);
    let numbers: Vec<_> = batch
        .iter()
        .map(|(call, item)| (call.call, matches!(item.update, StandbyUpdate::State { number: 2, .. })))
        .collect();
    assert_eq!(numbers, [(1, true), (2, false)], "in the order in which they came, each once");
    assert!(stream.take_batch(Instant::ORIGIN).is_empty());
    stream.queue_update(id(1), state(3, 10));
    stream.queue_update(id(1), item(StandbyUpdate::Forget(ReplicaDeletionTicket::default())));
    assert!(
        matches!(
            stream.take_batch(Instant::ORIGIN)[..],
            [(_, QueuedStandbyUpdate { update: StandbyUpdate::Forget(_), .. })]
        ),
        "an end is never taken back"
    );
}

#[test]
fn only_an_ack_is_sent_without_state_and_only_to_a_holder_of_the_previous_one() {
    let whole = |point, is_known, bytes| {
        let sent = StandbyUpdate::for_checkpoint(point, is_known, (3, Instant::ORIGIN, bytes));
        assert!(matches!(sent, StandbyUpdate::State { number: 3, .. } | StandbyUpdate::Acknowledged { number: 3, .. }));
        matches!(sent, StandbyUpdate::State { .. })
    };
    assert!(!whole(CheckpointKind::Acknowledged, true, None));
    assert!(whole(CheckpointKind::Acknowledged, false, None), "it speaks an older protocol, or lacks the state before");
    assert!(
        whole(CheckpointKind::Acknowledged, true, Some(Bytes::from_static(b"state"))),
        "it is written down already"
    );
    let others = [
        CheckpointKind::Inviting,
        CheckpointKind::Provisional,
        CheckpointKind::Answered,
        CheckpointKind::SessionChanged,
    ];
    assert!(others.into_iter().all(|point| whole(point, true, None)));
}

#[test]
fn ack_update_is_merged_into_a_queued_checkpoint() {
    let stream = CheckpointStream::new(2);
    let acknowledged = || item(StandbyUpdate::Acknowledged { number: 2, written: Instant::ORIGIN });
    assert!(
        stream.queue_update(id(1), acknowledged())
            && stream.queue_update(id(2), state(1, 10))
            && stream.queue_update(id(2), acknowledged())
    );
    let batch = stream.take_batch(Instant::ORIGIN);
    assert!(matches!(batch[0].1.update, StandbyUpdate::Acknowledged { number: 2, .. }));
    assert!(
        matches!(batch[1].1.update, StandbyUpdate::State { number: 2, bytes: None, .. }),
        "the newest, as it leaves"
    );
    assert_eq!(batch.len(), 2);
}

#[test]
fn an_awaited_update_is_sent_promptly_with_the_queued_ones() {
    let stream = CheckpointStream::new(2);
    let at = |ms: u64| Instant::from_micros(ms * 1_000);
    let put = |call, ms, urgency| {
        let update = StandbyUpdate::State { number: 1, written: at(ms), bytes: None };
        stream.queue_update(id(call), QueuedStandbyUpdate { waiter: None, update, since: at(ms), urgency })
    };
    let calls = |ms| stream.take_batch(at(ms)).iter().map(|(id, item)| (id.call, item.since)).collect::<Vec<_>>();
    assert_eq!(stream.next_batch_due(), None);
    assert!(
        put(1, 0, StandbyUpdateUrgency::Gathered)
            && put(2, 35, StandbyUpdateUrgency::Gathered)
            && put(1, 36, StandbyUpdateUrgency::Gathered)
    );
    assert_eq!(stream.next_batch_due(), Some(at(0) + CHECKPOINT_BATCH_DELAY), "the oldest decides");
    assert!(put(3, 37, StandbyUpdateUrgency::Awaited) && put(3, 38, StandbyUpdateUrgency::Gathered));
    assert_eq!(stream.next_batch_due(), Some(at(37)), "a newer state of that call is waited for as much");
    assert_eq!(calls(38), [(3, at(37)), (1, at(36))], "what came a moment ago stays");
    assert_eq!(stream.next_batch_due(), Some(at(35) + CHECKPOINT_BATCH_DELAY));
    assert!(put(1, 39, StandbyUpdateUrgency::Awaited) && put(2, 39, StandbyUpdateUrgency::Awaited));
    assert_eq!(
        stream.next_batch_due(),
        Some(at(38) + URGENT_CHECKPOINT_BATCH_INTERVAL),
        "behind the last batch it gathers others"
    );
    assert_eq!(
        (calls(40), stream.next_batch_due()),
        (vec![(1, at(39)), (2, at(39))], Some(at(35) + CHECKPOINT_BATCH_DELAY))
    );
    assert!(put(2, 42, StandbyUpdateUrgency::Gathered) && put(4, 60, StandbyUpdateUrgency::Gathered));
    assert_eq!(calls(85), [(2, at(42)), (4, at(60))], "where nobody waits all go together");
    assert_eq!((calls(86), stream.next_batch_due()), (vec![], None));
    assert!(put(1, 160, StandbyUpdateUrgency::Awaited));
    assert_eq!(stream.next_batch_due(), Some(at(160)), "long behind the last one nothing waits");
}

#[tokio::test]
async fn a_due_batch_is_flushed_by_the_next_sender() {
    let stream = CheckpointStream::new(2);
    let put = |call, us| {
        let update = StandbyUpdate::State { number: 1, written: Instant::from_micros(us), bytes: None };
        stream.queue_update(
            id(call),
            QueuedStandbyUpdate {
                waiter: None,
                update,
                since: Instant::from_micros(us),
                urgency: StandbyUpdateUrgency::Awaited,
            },
        )
    };
    let is_woken = async || tokio::time::timeout(Duration::ZERO, stream.wake.notified()).await.is_ok();
    assert!(put(1, 0) && is_woken().await && stream.take_batch(Instant::ORIGIN).len() == 1);
    assert!(put(2, 1_000) && is_woken().await, "to be on time");
    assert!(put(3, 2_000) && !is_woken().await, "it is not time yet");
    assert!(put(4, 2_500) && is_woken().await);
}

#[test]
fn a_batch_is_bounded_and_nothing_is_left_behind() {
    for urgency in [StandbyUpdateUrgency::Gathered, StandbyUpdateUrgency::Awaited] {
        let stream = CheckpointStream::new(2);
        (0..100).for_each(|call| {
            assert!(stream.queue_update(id(call), QueuedStandbyUpdate { urgency, ..state(1, 10_000) }))
        });
        let mut batches = 0;
        let mut calls = 0;
        while let Some(due) = stream.next_batch_due() {
            let batch = stream.take_batch(due);
            assert!(batch.len() <= MAX_CHECKPOINT_BATCH_BYTES / 10_000 + 1);
            batches += 1;
            calls += batch.len();
        }
        assert_eq!((batches, calls), (4, 100), "{urgency:?}");
        assert!(stream.take_batch(Instant::ORIGIN).is_empty(), "nothing waits");
    }
}

#[tokio::test]
async fn batches_are_sent_in_order_regardless_of_task_scheduling() {
    let (message, mut heard) = tokio::sync::mpsc::unbounded_channel();
    let mut flights = JoinSet::new();
    for number in 0..3 {
        let message = message.clone();
        let flight = async move {
            message.send(number).expect("it is heard");
            if number > 0 {
                std::future::pending::<()>().await;
            }
        };
        start_sending(&mut flights, flight).await;
        assert_eq!(heard.try_recv(), Ok(number), "nothing else has run");
    }
    assert_eq!(flights.len(), 2, "the first is there already");
}
