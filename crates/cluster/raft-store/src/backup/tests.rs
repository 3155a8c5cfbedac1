//! A written backup can be read, and an incomplete one cannot.

use super::{Backup, BackupReader, LedgerBackup, MAX_BACKUP_LINE_BYTES, write};
use crate::Keyring;
use ledger::Payment;
use ledger::credit::Money;
use routing::View;
use schema::{ApplyScope, Document, Tables};

const TABLES: &str = r#"
[[account]]
name = "acme"
currency = "EUR"
billing = "postpaid"
[[trunk]]
name = "acme-pbx"
account = "acme"
[trunk.ingress]
username = "acme-pbx"
password = "s3cret"
plan = "retail"
[trunk.egress]
gateways = [ { address = "192.0.2.1:5060" } ]
register = { registrar = "sip.alpha.example", username = "u", password = "p\"\\" }
[[plan]]
name = "retail"
[[plan.route]]
prefix = "44"
trunks = ["acme-pbx"]
hours = "Mon-Fri 08:00-18:00 Europe/Berlin"
[[deck]]
name = "buy"
currency = "EUR"
[[deck.rate]]
prefix = "44"
rate = "0.0100"
[[ported]]
number = "+447700900123"
lrn = "+447700900000"
"#;

fn tables() -> Tables {
    let document = Document::parse(&[("t.toml".into(), TABLES.to_owned())]).expect("a document");
    let mut tables = Tables::default();
    let change = tables.plan_change(&document, ApplyScope::Merge).expect("valid");
    tables.apply(&change).expect("valid");
    tables
}

fn statement() -> LedgerBackup {
    let payment = Payment {
        account: "acme".into(),
        reference: "SEPA 1".to_owned(),
        amount: Money(100),
        at: 5,
        who: "anna".to_owned(),
        correction: String::new(),
        token: String::new(),
        request: 7,
    };
    LedgerBackup { accounts: vec![("acme".into(), Money(30))], payments: vec![payment], ..LedgerBackup::default() }
}

fn written() -> Vec<u8> {
    written_with(statement())
}

fn written_with(ledger: LedgerBackup) -> Vec<u8> {
    let mut file = Vec::new();
    write(&View::build(&tables(), 7), ("c-1", "2026-01-01T00:00:00Z"), ledger, Vec::new(), &Keyring::EMPTY, |piece| {
        file.extend(piece);
        true
    });
    file
}

/// In pieces of a length that cuts lines anywhere.
fn read(file: &[u8], piece: usize) -> Result<Backup, String> {
    let mut reader = BackupReader::default();
    file.chunks(piece).for_each(|piece| reader.feed(piece));
    reader.finish()
}

#[test]
fn backup_round_trips_with_its_secrets() {
    let file = written();
    for piece in [1, 7, 64, file.len()] {
        let backup = read(&file, piece).expect("whole");
        assert_eq!((backup.head.cluster.as_str(), backup.head.revision, backup.rows), ("c-1", 7, 7));
        assert!(tables().diff(&backup.tables).is_empty(), "the same tables");
        assert_eq!(backup.head.ledger, statement());
    }
}

#[test]
fn restored_ledger_has_the_same_balance() {
    let payments = statement().payments_from("c-1", 9, |_| Money(20));
    let total: Money = payments.iter().map(|payment| payment.amount).sum();
    assert_eq!(Money(20) + total, Money(30), "with the opening balance that the row brings along");
    let references: Vec<&str> = payments.iter().map(|payment| payment.reference.as_str()).collect();
    assert_eq!(references, ["backup of cluster c-1", "SEPA 1"]);
}

#[test]
fn zero_balance_is_restored_without_a_payment() {
    let idle = LedgerBackup { accounts: vec![("idle".into(), Money::ZERO)], ..LedgerBackup::default() };
    assert!(idle.payments_from("c-1", 9, |_| Money::ZERO).is_empty());
}

#[test]
fn a_ledger_that_is_too_long_for_a_line_takes_several_and_is_read_whole() {
    let [payment] = statement().payments.try_into().expect("one");
    let reason = "x".repeat(1_000);
    let long = |at: usize| Payment { reference: format!("SEPA {at}"), correction: reason.clone(), ..payment.clone() };
    let ledger = LedgerBackup { payments: (0..9_000).map(long).collect(), ..statement() };
    let file = written_with(ledger.clone());
    assert!(file.split(|byte| *byte == b'\n').all(|line| line.len() < MAX_BACKUP_LINE_BYTES));
    let backup = read(&file, 1 << 20).expect("whole");
    assert_eq!((backup.head.tandem_backup, backup.rows), (2, 7));
    assert!(backup.head.ledger == ledger, "nothing is missing and nothing is there twice");
    assert_eq!(read(&written(), 64).expect("whole").head.tandem_backup, 1, "a short one is read by earlier versions");
    let changes = ledger.changes_from("c-1", 9, |_| Money::ZERO);
    assert!(changes.iter().all(|change| side_state::SideCommand::check_size(change).is_ok()), "each is taken");
}

/// Backups from an earlier release have no ledger.
#[test]
fn a_head_without_a_ledger_is_read() {
    let head = br#"{"tandem_backup":1,"cluster":"c","revision":1,"made":""}"#;
    let head: super::BackupHeader = serde_json::from_slice(head).expect("it reads");
    assert_eq!(head.ledger, LedgerBackup::default());
}

#[test]
fn a_file_that_was_cut_off_anywhere_is_refused() {
    let file = written();
    for length in 0..file.len() {
        let error = read(&file[..length], 64).expect_err("cut off");
        assert!(error.starts_with("line "), "{length}: {error}");
    }
}

#[test]
fn changed_byte_is_detected() {
    let file = written();
    for at in 0..file.len() {
        let mut damaged = file.clone();
        damaged[at] = if damaged[at] == b'x' { b'y' } else { b'x' };
        assert!(read(&damaged, 64).is_err(), "byte {at}: {}", String::from_utf8_lossy(&damaged));
    }
}

#[test]
fn added_or_missing_line_is_detected() {
    let file = String::from_utf8(written()).expect("text");
    let lines: Vec<&str> = file.lines().collect();
    for left_out in 0..lines.len() {
        let less: Vec<&str> =
            lines.iter().enumerate().filter(|(at, _)| *at != left_out).map(|(_, line)| *line).collect();
        assert!(read((less.join("\n") + "\n").as_bytes(), 64).is_err(), "without line {left_out}");
    }
    let twice = [&lines[..2], &lines[1..]].concat().join("\n") + "\n";
    assert!(read(twice.as_bytes(), 64).is_err());
    assert!(read((file.clone() + &file).as_bytes(), 64).is_err(), "two backups");
    assert!(read((file + "more").as_bytes(), 64).is_err());
}

#[test]
fn other_files_are_distinguished() {
    let error = read(b"[[account]]\nname = \"acme\"\n", 64).expect_err("TOML");
    assert_eq!(error, "line 1: is not a backup");
    let later = br#"{"tandem_backup":4,"cluster":"c","revision":1,"made":""}"#;
    let error = read(&[later.as_slice(), b"\n"].concat(), 64).expect_err("later");
    assert_eq!(error, "line 1: is of format 4, and this version reads up to 3");
    let mut endless = BackupReader::default();
    for _ in 0..=MAX_BACKUP_LINE_BYTES >> 20 {
        endless.feed(&vec![b'x'; 1 << 20]);
    }
    assert!(endless.has_failed(), "a line without an end fills no memory");
}
