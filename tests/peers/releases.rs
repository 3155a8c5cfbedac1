//! Data that earlier releases stored opens whole.
//!
//! Each archive in `releases/` was written by the commit in its name: a data directory, its `export.toml` and its
//! `backup.jsonl`, after a payment of 25.00 by `acme` and three calls at 0.06. Since format 10, a bundle
//! covers a fourth call.

use serde_json::Value;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use tests::process::wait_until;
use tests::{Lab, Node};

fn unpack(lab: &Lab, release: &str) {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("peers/releases/{release}.tar.gz"));
    let status = Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(lab.dir()).status();
    assert!(status.expect("tar is installed").success());
}

#[track_caller]
fn assert_tables_and_balance(lab: &Lab, node: &Node<'_>) {
    let rows = |export: &str| export.lines().filter(|line| !line.starts_with('#')).collect::<Vec<_>>().join("\n");
    let exported = std::fs::read_to_string(lab.path("export.toml")).expect("unpacked");
    let file = lab.write("rows.toml", &rows(&exported));
    let (status, output) = node.cli(&["apply", "-f", &file.to_string_lossy(), "--dry-run"]);
    let is_change = |line: &str| line.starts_with(['+', '-', '~']);
    assert!(status == Some(0) && !output.lines().any(is_change), "{output}");
    assert_eq!(node.json(&["accounts"])["accounts"][0]["balance"], "24.82");
}

fn opens_whole(release: &str) {
    let lab = Lab::shared();
    unpack(&lab, release);
    let node = Node::start_on_existing_data(&lab);
    assert_tables_and_balance(&lab, &node);
    let amounts = || -> Vec<Value> {
        let (_, found) = node.cli(&["cdr", "--number", "+447700000001", "--json"]);
        let rows = found.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        rows.map(|row| row["sell_amount"].clone()).collect()
    };
    wait_until("the old CDR is found", Duration::from_secs(30), || amounts() == ["0.060000"]);
    node.stop();

    std::fs::remove_dir_all(lab.path("data")).expect("the node has stopped");
    let node = Node::start_on_existing_data(&lab);
    let (status, output) = node.cli(&["restore", &lab.path("backup.jsonl").to_string_lossy()]);
    assert_eq!(status, Some(0), "{output}");
    assert_tables_and_balance(&lab, &node);
}

#[test]
fn data_format_2_opens_whole() {
    opens_whole("28cfe83");
}

#[test]
fn data_format_4_opens_whole() {
    opens_whole("60b2010a");
}

#[test]
fn data_format_5_opens_whole() {
    opens_whole("e4dc814a");
}

#[test]
fn data_format_6_opens_whole() {
    opens_whole("64091f4f");
}

#[test]
fn data_format_7_opens_whole() {
    opens_whole("d64d6fee");
}

#[test]
fn data_format_8_opens_whole() {
    opens_whole("862a77ce");
}

#[test]
fn data_format_9_opens_whole() {
    opens_whole("c93a90f5");
}

#[test]
fn data_format_10_opens_whole() {
    opens_whole("e2cd7003");
}

#[test]
fn data_format_11_opens_whole() {
    opens_whole("7e5c8b32");
}

#[test]
fn data_format_12_opens_whole() {
    opens_whole("6a759a1e");
}

#[test]
fn data_format_13_opens_whole() {
    opens_whole("51aa3cb2");
}

#[test]
fn data_format_14_opens_whole() {
    opens_whole("8a82cc3c");
}

#[test]
fn data_format_15_opens_whole() {
    opens_whole("d32e1064");
}

#[test]
fn data_format_16_opens_whole() {
    opens_whole("284ed3d71");
}

/// Whether `now` has every value of `then`. Objects may have gained fields.
fn keeps(now: &Value, then: &Value) -> bool {
    match (now, then) {
        (_, Value::Object(then)) => then.iter().all(|(key, then)| keeps(&now[key], then)),
        (Value::Array(now), Value::Array(then)) => {
            now.len() == then.len() && now.iter().zip(then).all(|(now, then)| keeps(now, then))
        }
        _ => now == then,
    }
}

#[test]
fn invoices_since_data_format_9_are_unchanged() {
    for release in ["c93a90f5", "e2cd7003", "7e5c8b32", "6a759a1e", "51aa3cb2", "8a82cc3c", "d32e1064", "284ed3d71"] {
        let lab = Lab::shared();
        unpack(&lab, release);
        let issued = std::fs::read(lab.path("invoice.json")).expect("unpacked");
        let issued: Value = serde_json::from_slice(&issued).expect("JSON");
        let shown = Node::start_on_existing_data(&lab).json(&["invoices", "show", "INV-000001"]);
        assert!(keeps(&shown, &issued), "{shown}\n{issued}");
    }
}

#[test]
fn a_login_of_data_format_6_is_kept() {
    let lab = Lab::shared();
    unpack(&lab, "64091f4f");
    let (_, logins) = Node::start_on_existing_data(&lab).cli(&["logins"]);
    assert!(logins.lines().any(|line| line.starts_with("noc") && line.contains("operator")), "{logins}");
}
