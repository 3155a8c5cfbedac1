use super::*;

fn envelope(mailbox: &Mailbox) -> RecordingDestination {
    RecordingDestination {
        user: "alice".into(),
        since: mailbox.since,
        deletions: mailbox.deletions,
        ..RecordingDestination::default()
    }
}

fn delivery(mailbox: &Mailbox, id: &str, duration_ms: u32) -> Operation {
    Operation::Deliver(envelope(mailbox), Message { id: id.into(), duration_ms, ..Message::default() })
}

#[test]
fn deleted_message_never_returns() {
    let mut mailbox = Mailbox::new(3, Wall(0));
    let first = delivery(&mailbox, "0", 1000);
    for id in (0..2 * MAX_TOMBSTONES).map(|number| number.to_string()) {
        mailbox.apply(&delivery(&mailbox, &id, 1000));
        mailbox.apply(&first);
        assert_eq!(mailbox.counts(), (1, 0));
        mailbox.apply(&Operation::Delete(vec![id]));
    }
    assert_eq!((mailbox.counts(), mailbox.tombstones.len()), ((0, 0), MAX_TOMBSTONES));
}

#[test]
fn only_further_audio_makes_a_message_new_again() {
    let mut mailbox = Mailbox::new(3, Wall(0));
    mailbox.apply(&delivery(&mailbox, "a", 2000));
    mailbox.apply(&Operation::Mark("a".into(), true));
    for (ms, counts) in [(1000, (0, 1)), (2000, (0, 1)), (3000, (1, 0))] {
        mailbox.apply(&delivery(&mailbox, "a", ms));
        assert_eq!((mailbox.counts(), mailbox.messages[0].duration_ms), (counts, ms.max(2000)));
    }
}

#[test]
fn reused_name_inherits_nothing_and_a_lagging_index_deletes_nothing() {
    let fate = |revision, since: Option<u64>| {
        let mailboxes = since.map(|since| ("alice".to_owned(), Mailbox::new(since, Wall(0)))).into_iter().collect();
        VoicemailIndex { revision, mailboxes }.fate("a", &envelope(&Mailbox::new(3, Wall(0))))
    };
    assert_eq!([fate(0, None), fate(1, Some(1)), fate(3, Some(3))], [AudioDisposition::Pending; 3]);
    assert_eq!([fate(4, None), fate(5, Some(5))], [AudioDisposition::Deleted; 2]);
}

#[test]
fn latest_greeting_wins_in_any_order() {
    for order in [[1, 2], [2, 1]] {
        let mut mailbox = Mailbox::new(3, Wall(0));
        let envelope = RecordingDestination { is_greeting: true, ..envelope(&mailbox) };
        for at in order {
            mailbox.deliver(&envelope, &Message { id: at.to_string(), received: Wall(at), ..Message::default() });
        }
        assert_eq!(
            ["1", "2"].map(|id| mailbox.fate(id, &envelope)),
            [AudioDisposition::Deleted, AudioDisposition::Delivered]
        );
    }
}

#[test]
fn right_pin_does_not_give_a_guesser_more_tries() {
    let (mut mailbox, mut counted) = (Mailbox::new(3, Wall(0)), 0);
    for id in (0..100).map(|number| number.to_string()) {
        mailbox.apply(&Operation::Guess("owner".into(), Wall(1)));
        mailbox.apply(&Operation::Acquit("owner".into()));
        mailbox.apply(&Operation::Guess(id.clone(), Wall(1)));
        counted += usize::from(mailbox.has_counted(&id));
    }
    assert_eq!(counted, MAX_PIN_FAILURES);
    assert_eq!([DAY_MS, DAY_MS + 1].map(|now| mailbox.is_locked(Wall(now))), [true, false]);
}
