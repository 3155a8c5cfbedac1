//! The store with its ledger and its disk, and the documents.

use super::*;
use ledger::credit::{BalanceAndDailyAmounts, BalanceOperation, CreditRequest, Day, Money, NodeRun};
use ledger::{ApplyContext, Ledger};
use primitives::clock::Wall;
use schema::Tables;
use std::collections::BTreeMap;

fn tables(account: &str, users: &[&str]) -> Tables {
    let mut text = format!("[[account]]\nname = 'acme'\ncurrency = 'EUR'\n{account}\n");
    for name in users {
        text += &format!("[[user]]\nname = '{name}'\naccount = 'acme'\npassword = 'secret'\n");
    }
    let (document, mut tables) = (schema::Document::parse(&[("t.toml".into(), text)]).unwrap(), Tables::default());
    let change = tables.plan_change(&document, schema::ApplyScope::Declare).unwrap();
    tables.apply(&change).unwrap();
    tables
}

#[derive(Default)]
struct World {
    store: Store,
    tables: Tables,
    cluster: placement::Cluster,
    ledger: Ledger,
    disk: BTreeMap<String, String>,
    entries: BTreeMap<String, Money>,
}

impl World {
    fn new(account: &str) -> Self {
        let mut world = Self { tables: tables(account, &["alice", "bob"]), ..Self::default() };
        let open = ledger::Change::Enter(vec![BalanceOperation::Open { account: "acme".into() }]);
        world.ledger.apply(&open, ApplyContext { tables: &world.tables, cluster: &world.cluster }, &[]);
        world
    }

    /// Applies a change twice, as after a change of the leader.
    fn apply(&mut self, change: &Change) -> Result<(), ChangeOutcome> {
        for _ in 0..2 {
            let applied = self.store.apply(change, &self.tables, self.ledger.books())?;
            if let Some(key) = applied.key {
                self.disk.remove(&key.to_string());
                let record = self.store.record(&key);
                self.disk.extend(record.map(|it| (key.to_string(), serde_json::to_string(&it).unwrap())));
            }
            if let Some((amount, entry)) = applied.posting {
                self.entries.insert(entry.id.clone(), entry.amount);
                self.ledger.post_entry(amount, entry, ApplyContext { tables: &self.tables, cluster: &self.cluster });
            }
        }
        Ok(())
    }

    fn store(&mut self, user: &str, id: u64, bytes: usize) -> Result<(), ChangeOutcome> {
        let [display, from, to, content_type] = [""; 4].map(String::from);
        let (user, account, body) = (user.into(), Some("acme".into()), vec![0xff; bytes]);
        let text = Text { id, user, account, display, from, to, at: Wall(1), content_type, encoding: None, body };
        self.apply(&Change::Store(text.into()))
    }

    fn charge(&mut self, id: u64, day: i32, segments: u32) -> Result<(), ChangeOutcome> {
        self.apply(&Change::Charge { account: "acme".into(), id, day: Day(day), segments })
    }

    /// Asks for a euro for a day's calls, and returns the cents that the daily limit allows.
    fn allocate(&mut self, sequence: u64, day: i32) -> i64 {
        let (run, lacks) = (NodeRun { node: 1, number: 1 }, BalanceAndDailyAmounts::both(Money(1_000_000)));
        let request = CreditRequest { run, sequence, day: Day(day), lacks, ..CreditRequest::default() };
        let lend = ledger::Change::Enter(vec![BalanceOperation::Lend { account: "acme".into(), request }]);
        self.ledger.apply(&lend, ApplyContext { tables: &self.tables, cluster: &self.cluster }, &[]);
        self.ledger.books().standing(&self.tables.accounts()["acme"], run).allowance.today.0 / 10_000
    }

    fn settle(&mut self, id: u64, is_sent: bool) {
        self.apply(&Change::Settle { account: "acme".into(), id, is_sent }).unwrap();
    }

    /// The cents that texts have cost. The entries and the disk must agree.
    fn spent(&self) -> i64 {
        let mut restarted = Store::default();
        self.disk.values().for_each(|json| restarted.insert(serde_json::from_str(json).unwrap()));
        assert_eq!(restarted, self.store);
        let paid = self.ledger.books().book("acme").unwrap().paid();
        assert_eq!(paid, self.entries.values().copied().sum::<Money>());
        -paid.0 / 10_000
    }
}

#[test]
fn full_store_rejects_new_texts_and_keeps_the_old_in_order() {
    let mut world = World::new("");
    assert_eq!(world.store("alice", 0, MAX_TEXT_BYTES + 1), Err(ChangeOutcome::TooLarge));
    assert_eq!(world.store("carol", 0, 1), Err(ChangeOutcome::NotFound));
    let ids = (1..=store::MAX_STORED_TEXTS_PER_USER as u64).rev();
    ids.clone().for_each(|id| world.store("alice", id, MAX_TEXT_BYTES).unwrap());
    assert_eq!(world.store("alice", 0, 1), Err(ChangeOutcome::Full));
    assert!(world.store.texts("alice").map(|text| text.id).eq(ids));
    assert_eq!((0..100).take_while(|id| world.store("bob", *id, MAX_TEXT_BYTES).is_ok()).count(), 24);
    world.apply(&Change::Delete { user: "alice".into(), id: 7 }).unwrap();
    world.store("bob", 99, MAX_TEXT_BYTES).unwrap();
    assert_eq!(world.spent(), 0);
    assert_eq!(world.store.prune(&tables("", &["bob"])).len(), 99);
    world.store.prune(&Tables::default());
    assert_eq!(world.store, Store::default());
}

#[test]
fn texts_to_carriers_need_a_price_and_stay_within_every_limit() {
    assert_eq!(World::new("").charge(1, 9, 1), Err(ChangeOutcome::Unpriced));
    for (limit, refusal) in [
        ("daily_messages = 3", ChangeOutcome::OverLimit),
        ("billing = 'prepaid'\nbalance = '0.35'", ChangeOutcome::NoCredit),
        ("credit_limit = '0.30'", ChangeOutcome::NoCredit),
        ("daily_spend_limit = '0.39'", ChangeOutcome::NoCredit),
    ] {
        let mut world = World::new(&format!("message_price = '0.10'\n{limit}"));
        let outcomes =
            [(1, 9, 2), (2, 9, 2), (3, 9, 1), (4, 8, 1)].map(|(id, day, count)| world.charge(id, day, count));
        assert_eq!((outcomes, world.spent()), ([Ok(()), Err(refusal), Ok(()), Err(refusal)], 30), "{limit}");
        assert_eq!(world.charge(5, 10, 1).is_ok(), limit.starts_with("daily"), "{limit}");
    }
}

#[test]
fn refund_has_the_day_and_price_of_its_charge() {
    let mut world = World::new("message_price = '0.10'");
    world.charge(1, 9, 2).unwrap();
    world.tables = tables("message_price = '0.07'", &[]);
    world.charge(2, 10, 1).unwrap();
    for (id, is_sent, cents) in [(2, true, 27), (3, false, 27), (1, false, 7)] {
        world.apply(&Change::Settle { account: "acme".into(), id, is_sent }).unwrap();
        assert_eq!(world.spent(), cents);
    }
}

#[test]
fn texts_and_calls_share_the_daily_spend_limit() {
    let mut world = World::new("message_price = '0.10'\ndaily_spend_limit = '0.50'");
    world.charge(1, 9, 2).unwrap();
    world.charge(2, 9, 1).unwrap();
    assert_eq!(world.allocate(1, 9), 20);
    assert_eq!(world.charge(3, 9, 1), Err(ChangeOutcome::NoCredit), "active calls may spend the rest");
    world.settle(2, false);
    assert_eq!(world.allocate(2, 9), 30);
    world.charge(4, 10, 1).unwrap();
    world.settle(1, false);
    assert_eq!(world.allocate(3, 10), 40, "a refund belongs to the day of its charge");
}

#[test]
fn unsettled_text_is_refunded_unless_its_node_later_reports_it_as_sent() {
    let mut world = World::new("message_price = '0.10'");
    (1..=4).for_each(|id| world.charge(id, 9, 1).unwrap());
    let unsettled = world.store.unsettled();
    world.settle(1, true);
    unsettled.into_iter().for_each(|(account, id)| world.apply(&Change::Expire { account, id }).unwrap());
    assert_eq!((world.spent(), world.store.unsettled().len()), (10, 0));
    world.settle(2, false);
    assert_eq!(world.spent(), 10);
    world.settle(3, true);
    assert_eq!(world.spent(), 20);
}

#[test]
fn burst_of_texts_displaces_no_refund() {
    let (mut world, most) =
        (World::new("message_price = '0.10'\ndaily_messages = 999"), charges::MAX_PENDING_TEXTS_PER_ACCOUNT as u64);
    (0..most).for_each(|id| world.charge(id, 9, 1).unwrap());
    assert_eq!(world.charge(most, 9, 1), Err(ChangeOutcome::Full));
    world.apply(&Change::Expire { account: "acme".into(), id: 7 }).unwrap();
    world.charge(most, 9, 1).unwrap();
    (0..=most).for_each(|id| world.settle(id, false));
    assert_eq!(world.spent(), 0);
}

#[test]
fn segments_depend_on_the_alphabet() {
    for (letter, count, segments) in
        [("ü", 160, 1), ("a", 161, 2), ("a", 307, 3), ("€", 81, 2), ("я", 70, 1), ("😀", 36, 2)]
    {
        assert_eq!(sms_segments(&letter.repeat(count)), segments, "{count} × {letter}");
    }
}

#[test]
fn typing_is_recognised_within_cpim() {
    let wrapped = b"From: <sip:a@h>\r\n\r\nContent-Type: application/im-iscomposing+xml\r\n\r\n<x/>";
    assert!(is_typing_indication("Message/CPIM", wrapped) && !is_typing_indication("text/plain", wrapped));
}

#[test]
fn status_line_decides_whether_messages_wait() {
    let read = |body| MwiSummary::parse(body).map(|it| (it.new, it.old));
    assert_eq!(read("messages-waiting: YES\nVoice-Message: 2 / 8 (0/2)"), Some((2, 8)));
    assert_eq!(read("Messages-Waiting: yes\r\n"), Some((1, 0)));
    assert_eq!(read("Messages-Waiting: no\r\nVoice-Message: 2/8\r\n"), Some((0, 8)));
    assert_eq!(read("Voice-Message: 2/8\r\n"), None);
}

#[test]
fn presence_reads_back_and_a_note_stays_text() {
    for status in [
        PresenceStatus::Offline,
        PresenceStatus::Available,
        PresenceStatus::Away,
        PresenceStatus::Busy,
        PresenceStatus::OnThePhone,
    ] {
        let presence = Presence { status, note: "R&D </note> \"é\"".into() };
        assert_eq!(Presence::parse(&presence.document("sip:a&b@h")).as_ref(), Some(&presence));
        let in_call = Presence::compose(Some(&presence), true, true).status;
        assert_eq!(in_call, if status == PresenceStatus::Available { PresenceStatus::OnThePhone } else { status });
    }
    for broken in ["", "<presence>", "<other/>", "<presence><a></b></presence>", "<presence>&x;</presence>"] {
        assert_eq!(Presence::parse(broken), None, "{broken}");
    }
}
