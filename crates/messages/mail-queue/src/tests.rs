//! Retries, ordering and limits of the queue.

use super::*;

fn invoice(number: usize) -> Message {
    let (key, content) = (number.to_string(), Content::Invoice(number.to_string()));
    Message { key, to: "a@acme.example".to_owned(), account: None, content }
}

fn with_invoices(count: usize) -> Queue {
    let mut queue = Queue::default();
    for number in 1..=count {
        queue.push(invoice(number));
    }
    queue
}

/// Attempts the next due mail, and returns its ID.
fn attempt(queue: &mut Queue, now_ms: u64, kind: Option<FailureKind>) -> Option<u64> {
    let id = queue.next_due(now_ms)?.id;
    assert_eq!(queue.apply(&Change::Begin { id, now_ms }).0, ChangeOutcome::Done(vec![id]));
    queue.apply(&Change::Finish { id, now_ms, failure: kind.map(|kind| Failure { kind, error: "no".to_owned() }) });
    Some(id)
}

#[test]
fn repeated_request_queues_one_mail() {
    let mut queue = with_invoices(1);
    assert_eq!(queue.apply(&Change::Enqueue([1, 2, 2].map(invoice).into())).0, ChangeOutcome::Done(vec![1, 2, 2]));
}

#[test]
fn unavailable_server_gets_one_connection_per_round_for_five_days() {
    let mut queue = with_invoices(3);
    let times = (0..7 * 86_400_000).step_by(5_000);
    let tried: Vec<u64> =
        times.filter(|now| attempt(&mut queue, *now, Some(FailureKind::Unavailable)).is_some()).collect();
    assert_eq!(tried[..4], [0, 5_000, 15_000, 35_000]);
    assert_eq!((tried.len(), tried[129] / 86_400_000), (130, 5));
    assert!(queue.mails.values().all(|mail| mail.status == Status::Failed && mail.error.is_some()));
    queue.apply(&Change::Cancel(2));
    queue.apply(&Change::Retry(None));
    assert_eq!([(); 3].map(|()| attempt(&mut queue, tried[129], None)), [Some(1), Some(3), None]);
}

#[test]
fn deferred_and_rejected_mails_delay_no_other() {
    let mut queue = with_invoices(3);
    let results = [Some(FailureKind::Deferred), Some(FailureKind::Rejected), None, None];
    assert_eq!(results.map(|kind| attempt(&mut queue, 0, kind)), [Some(1), Some(2), Some(3), None]);
    assert_eq!([(); 2].map(|()| attempt(&mut queue, 5_000, None)), [Some(1), None]);
}

#[test]
fn unfinished_attempt_is_repeated_even_if_its_clock_was_ahead() {
    let (mut queue, begin) = (with_invoices(1), Change::Begin { id: 1, now_ms: 1_000_000 });
    queue.apply(&begin);
    assert_eq!(queue.apply(&begin).0, ChangeOutcome::Done(Vec::new()), "a second sender must wait");
    assert!(queue.next_due(1_005_000).is_some() && queue.next_due(0).is_some());
}

#[test]
fn text_goes_first_and_is_erased_once_sent() {
    let text = |body: &str| Content::Text { subject: "Reset".to_owned(), body: body.to_owned() };
    let mut queue = with_invoices(1);
    queue.push(Message { content: text("secret"), ..invoice(2) });
    assert_eq!(attempt(&mut queue, 0, None), Some(2));
    assert_eq!(queue.mails[&2].message.content, text(""));
}

#[test]
fn only_closed_mails_expire() {
    let mut queue = with_invoices(MAX_UNSENT);
    assert_eq!(queue.apply(&Change::Enqueue(vec![invoice(0)])), (ChangeOutcome::Full, Vec::new()));
    queue.mails.values_mut().skip(1).take(MAX_RETAINED_FINISHED_MAILS).for_each(|mail| mail.status = Status::Sent);
    assert_eq!(queue.apply(&Change::Cancel(20_000)).1, [2, 20_000]);
    assert!(queue.mails.contains_key(&1) && !queue.mails.contains_key(&2));
}
