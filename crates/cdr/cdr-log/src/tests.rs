//! The outbox on a real disk: what survives what.

mod crashes;
mod csv_files;
mod exports;
mod feeds;
mod logs;
mod migration;
mod month;
mod orphans;
mod posting;
mod prices;
mod readers;
mod replicas;
mod stalls;

use super::*;
use crate::finished_row::{FinishedRow, OriginNode};
use call_record::CallId;
use call_record::{CdrRow, EndedBy};
use primitives::clock::Wall;
use std::path::Path;
use std::sync::atomic::Ordering;

const T0: u64 = 1_767_225_600_000;

fn options(dir: &Path) -> Options {
    let node = "fra-1".to_owned();
    let site = "fra".to_owned();
    Options {
        data_dir: dir.to_owned(),
        node,
        site,
        is_standalone: true,
        file_every: Duration::from_millis(100),
        memory: None,
    }
}

fn row(call: u64, attempt: u32) -> CdrRow {
    CdrRow {
        call: CallId { shard: 7, epoch: 1, call },
        attempt,
        is_final: true,
        started: Wall(T0),
        ringing: Some(Wall(T0 + 1_000)),
        answered: Some(Wall(T0 + 2_000)),
        ended: Wall(T0 + 5_001),
        duration_ms: 3_001,
        ingress_trunk: "acme".into(),
        egress_trunk: "alpha".into(),
        ingress_account: "acme".into(),
        egress_account: "alpha".into(),
        caller_in: "+442071230000".into(),
        called_in: "+447700900000".into(),
        caller_out: "+442071230000".into(),
        called_out: "9900447700900000".into(),
        lrn: "".into(),
        prefix: "44".into(),
        pdd_ms: Some(1_000),
        sip_code: 200,
        q850: 16,
        ended_by: EndedBy::Caller,
        reason: "".into(),
        codec: "PCMA".into(),
        mos: 4.4,
        jitter_ms: 1.25,
        loss_percent: 0.0,
        takeovers: 0,
        ingress_call_id: "a@x".into(),
        egress_call_id: "b@y".into(),
        deal: None,
        route_choice: None,
        extension: call_record::Extension::default(),
    }
}

fn close_orphans(outbox: &Outbox) -> usize {
    outbox.lock_state().load_orphans_and_set_end_times().expect("reads");
    outbox.close_orphans().expect("reads")
}

fn has_taken(outbox: &Outbox, call: CallId) -> bool {
    outbox.lock_state().has_taken_over(call)
}

fn has_retaken(outbox: &Outbox, call: CallId) -> bool {
    outbox.lock_state().taken_over_calls.has_call(call)
}

fn failed_attempt(call: u64, attempt: u32) -> CdrRow {
    CdrRow { is_final: false, answered: None, duration_ms: 0, sip_code: 503, q850: 41, ..row(call, attempt) }
}

fn all(dir: &Path) -> Vec<read::RowByColumnName> {
    read::read_newest_rows(&dir.join("cdr"), &read::Filter { limit: 1_000_000, ..read::Filter::default() })
        .expect("readable")
}

fn files(dir: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(dir.join("cdr")).expect("there");
    entries.map(|entry| entry.expect("entry").file_name().to_string_lossy().into_owned()).collect()
}

#[test]
fn columns_are_the_documented_ones_and_text_is_quoted() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    let nasty = "+44,20 \"7\"\r\nid,final";
    outbox.put_closed_row(&CdrRow { caller_in: nasty.into(), reason: "=1+1".into(), ..row(1, 1) }).expect("kept");
    outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports");
    let text = std::fs::read_to_string(dir.path().join("cdr").join(files(dir.path()).remove(0))).expect("a file");
    let documented = "id,call_id,attempt,final,node,site,epoch,started,ringing,answered,ended,duration_ms,billed_seconds,\
        ingress_trunk,egress_trunk,ingress_account,egress_account,caller_in,called_in,caller_out,called_out,lrn,prefix,\
        sell_rate,sell_amount,buy_rate,buy_amount,currency,pdd_ms,sip_code,q850,ended_by,reason,codec,mos,jitter_ms,\
        loss_percent,takeovers,ingress_call_id,egress_call_id,buy_billed_seconds,buy_currency,exchange_rate,profit,\
        destination,sell_prefix,buy_prefix,attestation,payer,other_charges,sell_destination,buy_destination,\
        called_e164,direction,origin_class,payer_role,sell_increments,buy_increments,sell_connect_fee,buy_connect_fee,\
        ingress_user,egress_user,headers,origid,verstat,x5u,lookups,caller_name,emergency,emergency_location,recording,\
        sell_deck,buy_deck,sell_terms,buy_terms,linked_calls,identity,\
        silent_side,silent_ms,audio_fault,audio_diagnosis,audio_legs,did,did_account,caller_shown,corrects,corrected_duration_ms,ingress_address,egress_address\n";
    assert!(text.starts_with(documented), "{text}");
    let rows = all(dir.path());
    assert_eq!(
        (rows.len(), rows[0]["caller_in"].as_str(), rows[0]["reason"].as_str()),
        (1, "%2B44,20 \"7\"%0D%0Aid,final", "%3D1+1")
    );
    let shown = [
        "id",
        "final",
        "epoch",
        "ended",
        "duration_ms",
        "billed_seconds",
        "pdd_ms",
        "ended_by",
        "mos",
        "egress_call_id",
    ];
    let expected = ["7.1.1-1", "true", "1", "2026-01-01T00:00:05.001Z", "3001", "4", "1000", "caller", "4.40", "b@y"];
    assert_eq!(shown.map(|column| rows[0][column].as_str()), expected);
}

#[test]
fn listings_are_filtered_bounded_and_in_order() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    for call in 0..6 {
        let trunk = if call % 2 == 0 { "alpha" } else { "beta" };
        let ended = Wall(T0 + call * 1_000);
        let answered = if call == 4 { None } else { Some(Wall(T0)) };
        let caller_in = format!("+4420712300{call:02}").into();
        outbox
            .put_closed_row(&CdrRow { egress_trunk: trunk.into(), ended, answered, caller_in, ..row(call, 1) })
            .expect("kept");
        outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports");
    }
    let list = |filter: read::Filter| {
        let rows = read::read_newest_rows(&dir.path().join("cdr"), &filter).expect("readable");
        rows.iter().map(|row| row["call_id"].chars().last().expect("an id")).collect::<String>()
    };
    let all = read::Filter { limit: 100, ..read::Filter::default() };
    let text = |text: &str| Some(text.to_owned());
    assert_eq!(list(all.clone()), "012345");
    assert_eq!(list(read::Filter { limit: 2, ..all.clone() }), "45");
    assert_eq!(list(read::Filter { trunk: text("beta"), limit: 2, ..all.clone() }), "35");
    assert_eq!(list(read::Filter { trunk: text("acme"), ..all.clone() }), "012345", "the ingress trunk counts as well");
    assert_eq!(list(read::Filter { since: text("2026-01-01T00:00:04.000Z"), ..all.clone() }), "45");
    assert_eq!(list(read::Filter { until: text("2026-01-01T00:00:02.000Z"), ..all.clone() }), "01");
    assert_eq!(list(read::Filter { account: text("alpha"), ..all.clone() }), "012345");
    assert_eq!(list(read::Filter { account: text("other"), ..all.clone() }), "");
    assert_eq!(list(read::Filter { failed: true, ..all.clone() }), "4");
    for number in ["+442071230003", "00442071230003", "020 7123 0003", "442071230003"] {
        assert_eq!(list(read::Filter { number: text(number), ..all.clone() }), "3", "{number}");
    }
    assert_eq!(list(read::Filter { number: text("0003"), ..all.clone() }), "", "too little to be a number");
    assert_eq!(list(read::Filter { limit: 0, ..all }), "");
}

/// Files are added during reading, with rows that ended long before. No row is missed or read twice.
#[test]
fn a_reader_with_a_cursor_reads_each_row_once_in_write_order() {
    let dir = tempfile::tempdir().expect("a folder");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    let folder = dir.path().join("cdr");
    let budget = read::PageBudget { bytes: 5_000, ..read::PageBudget::UNLIMITED };
    let filter = read::Filter { limit: 7, ..read::Filter::default() };
    let mut place = read::FileCursor::default();
    let mut read = Vec::new();
    let mut written = 0;
    for round in 0..6 {
        for _ in 0..round * 5 {
            // The later it is written, the earlier it has ended.
            outbox.put_closed_row(&CdrRow { ended: Wall(T0 - written * 1_000), ..row(written, 1) }).expect("kept");
            written += 1;
        }
        outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports");
        loop {
            let part = read::read_page_after(&folder, &place, &filter, budget).expect("readable");
            assert!(part.rows.len() <= 7 && part.rows.last().is_none_or(|(_, place)| *place == part.end));
            read.extend(part.rows.into_iter().map(|(row, _)| row["call_id"].clone()));
            // As it stands in a question and an answer.
            place = part.end.to_string().parse().expect("a place");
            if !part.more {
                break;
            }
        }
    }
    assert_eq!(read, (0..written).map(|call| format!("7.1.{call:x}")).collect::<Vec<_>>());
    let since = read::FileCursor::since("2100-01-01T00:00:00.000Z");
    assert!(read::read_page_after(&folder, &since, &filter, budget).expect("readable").rows.is_empty());
    assert!(["", "x", "a.1", "20260101T000000Z-1.x"].iter().all(|text| text.parse::<read::FileCursor>().is_err()));
}

/// Even if the clock is set back and a collector removes files, the next file sorts after the last one.
#[test]
fn files_sort_in_write_order_regardless_of_the_clock() {
    let dir = tempfile::tempdir().expect("a folder");
    std::fs::create_dir_all(dir.path().join("cdr")).expect("made");
    std::fs::write(dir.path().join("cdr/fra-1-29990101T000000Z-000000000900.csv"), "id\n").expect("written");
    let outbox = Outbox::open(options(dir.path())).expect("opens");
    for call in 0..2 {
        outbox.put_closed_row(&row(call, 1)).expect("kept");
        outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports");
    }
    let mut names = files(dir.path());
    names.sort_unstable();
    assert!(names.iter().all(|name| name.starts_with("fra-1-29990101T000000Z-")), "{names:?}");
}

#[test]
fn a_search_that_runs_out_of_time_makes_progress_and_reports_how_far_it_got() {
    let dir = tempfile::tempdir().expect("a folder");
    for second in 0..4 {
        let name = csv_file::name("a", &format!("20260101T00000{second}Z"), second);
        std::fs::write(dir.path().join(name), format!("id,caller_in\n{second},+44207946000{second}\n"))
            .expect("written");
    }
    let filter = read::Filter { number: Some("020 7946 0001".into()), limit: 9, ..read::Filter::default() };
    let hurried = read::PageBudget { bytes: 1, time: Duration::ZERO };
    let mut end = read::FileCursor::default();
    let pages = [(); 4].map(|()| {
        let part = read::read_page_after(dir.path(), &end, &filter, hurried).expect("readable");
        end = part.end;
        (part.rows.len(), part.more)
    });
    assert_eq!(pages, [(0, true), (1, true), (0, true), (0, false)]);
    for (budget, rows, since) in [(read::PageBudget::UNLIMITED, 1, None), (hurried, 0, Some("2026-01-01T00:00:02Z"))] {
        let part = read::read_newest_page(dir.path(), &filter, budget).expect("readable");
        assert_eq!((part.rows.len(), &part.end, part.searched_since.as_deref()), (rows, &end, since));
    }
}
