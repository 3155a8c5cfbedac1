//! Partners' files, from their bytes to the findings.

use crate::reconcile::{Reconciliation, ReconciliationPartner, reconcile};
use cdr::{Amount, Cdr, Column, MemoryStore, Sink as _};
use importer::{Calls, ImportOptions, PartnerCallList, ReadOptions, date};
use primitives::clock::Wall;
use std::path::Path;

/// Calls on 2026-03-02 to +4477009001MM that start at 10:MM:00 UTC and are answered after 9 s, with these durations in
/// seconds. They cost 0.06 per minute by the second, and are sold at twice that.
fn store(durations: &[u64]) -> MemoryStore {
    let row = |(minute, &seconds): (usize, &u64)| {
        let time = |second: u64| format!("2026-03-02T10:{:02}:{:02}.000Z", minute as u64 + second / 60, second % 60);
        let price = |rate: u64| if seconds == 0 { String::new() } else { Amount((seconds * rate) as i64).to_string() };
        let values = [
            (Column::Id, format!("c{minute}-1")),
            (Column::Started, time(0)),
            (Column::Answered, if seconds == 0 { String::new() } else { time(9) }),
            (Column::Ended, time(9 + seconds)),
            (Column::DurationMs, (seconds * 1_000).to_string()),
            (Column::BilledSeconds, seconds.to_string()),
            (Column::BuyBilledSeconds, seconds.to_string()),
            (Column::CalledE164, format!("+4477009001{minute:02}")),
            (Column::BuyAmount, price(1_000)),
            (Column::SellAmount, price(2_000)),
        ];
        let fixed = [
            (Column::Final, "true"),
            (Column::Payer, "acme"),
            (Column::EgressTrunk, "alpha"),
            (Column::Currency, "EUR"),
        ];
        Cdr::default().with(&fixed).with(&values.each_ref().map(|(column, value)| (*column, value.as_str())))
    };
    let mut store = MemoryStore::default();
    store.write(&durations.iter().enumerate().map(row).collect::<Vec<_>>()).unwrap();
    store
}

fn read(bytes: &[u8], options: &[(&str, &str)]) -> Result<PartnerCallList, String> {
    let mut profile = ImportOptions::default();
    options.iter().for_each(|(option, value)| profile.set(option, value).unwrap());
    let mut reader = Calls::new(Path::new("cdrs.csv")).with(ReadOptions { profile, ..ReadOptions::default() });
    reader.feed(bytes);
    reader.finish().map_err(|errors| errors[0].to_string())
}

type Options = &'static [(&'static str, &'static str)];

const UTC: Options = &[("timezone", "UTC")];

fn compare(durations: &[u64], file: &[u8], options: &[(&str, &str)]) -> Reconciliation {
    reconcile(&store(durations), &ReconciliationPartner::Carrier("alpha".into()), &read(file, options).unwrap(), None)
        .unwrap()
}

fn findings(result: &Reconciliation) -> Vec<String> {
    assert_eq!(result.theirs.amount - result.ours.amount, result.disputed() + result.matched.amount);
    let cause =
        |cause: Option<crate::reconcile::DiscrepancyCause>| cause.map_or("-", crate::reconcile::DiscrepancyCause::name);
    result.differences.iter().map(|it| format!("{} {} {}", it.finding.name(), cause(it.cause), it.amount)).collect()
}

#[test]
fn each_kind_of_difference_is_found_with_its_cause_and_amount() {
    let file = "Start,Called,Duration,Cost\n\
        2026-03-02 10:00:00,447700900100,20,0.0200\n\
        2026-03-02 10:01:00,447700900101,60,0.0600\n\
        2026-03-02 10:02:00,447700900102,50,0.0500\n\
        2026-03-02 10:03:00,447700900103,20,0.0230\n\
        2026-03-02 10:04:00,447700900104,9,0.0090\n\
        2026-03-02 10:00:00,447700900100,20,0.0200\n\
        2026-03-02 10:06:00,447700900106,20,0.0600\n\
        2026-03-02 10:06:30,447700900199,10,0.0100\n\
        2026-03-02 10:06:40,447700900198,0,0\n";
    let result = compare(&[20, 20, 41, 20, 0, 35, 20, 20], file.as_bytes(), UTC);
    let expected = [
        "duration increments 0.040000",
        "duration ringing_billed 0.009000",
        "price rate 0.003000",
        "only_theirs not_answered 0.009000",
        "only_theirs duplicate 0.020000",
        "price increments 0.040000",
        "only_theirs - 0.010000",
        "only_ours - -0.035000",
    ];
    assert_eq!(findings(&result), expected);
    assert_eq!((result.matched.calls, result.offset_ms, result.disputed()), (1, 0, Amount(96_000)));
}

#[test]
fn the_form_of_a_file_does_not_change_the_result() {
    let german = "Einzelverbindungen M\u{e4}rz\r\n\r\nDatum;Uhrzeit;Zielrufnummer;Dauer;Betrag (EUR)\r\n\
        02.03.2026;11:00:09;07700 900100;0:00:20;0,020\r\n02.03.2026;11:01:09;00447700900101;0:01:15;0,075\r\n\
        Summe;;;;0,095\r\n";
    let utf16: Vec<u8> = "\u{feff}".encode_utf16().chain(german.encode_utf16()).flat_map(u16::to_le_bytes).collect();
    let american = "End Time\tDestination\tMinutes\tCharge\n3/2/2026 5:00:29 AM\t99#447700900100\t0.33\t0.02\n\
        3/2/2026 5:02:24 AM\tsip:+447700900101@192.0.2.1:5060\t1.25\t0.075\n";
    let tandem = "answered,called_in,called_out,billed_seconds\n2026-03-02T10:00:09.000Z,07700900100,,20\n\
        2026-03-02T10:01:09.000Z,07700900101,,75\n";
    let headless = "1772445600,+447700900100,20\n1772445660,+447700900101,75\n";
    let compact = "start,called,duration\n20260302100000,447700900100,20\n20260302100100,447700900101,75\n";
    let files: [(&[u8], Options); 5] = [
        (compact.as_bytes(), UTC),
        (tandem.as_bytes(), &[]),
        (&utf16, &[("timezone", "Europe/Berlin")]),
        (american.as_bytes(), &[("timezone", "America/New_York"), ("dates", "month-first")]),
        (headless.as_bytes(), &[("column", "1=start"), ("column", "2=called"), ("column", "3=duration")]),
    ];
    for (file, options) in files {
        let result = compare(&[20, 75], file, options);
        assert_eq!((findings(&result), result.matched.calls, result.offset_ms), (vec![], 2, 0), "{options:?}");
    }
}

#[test]
fn a_first_row_is_no_header_because_a_value_equals_a_column_number() {
    let columns = [("column", "1=start"), ("column", "2=called"), ("column", "3=duration")];
    let list = read(b"1772445600,+447700900100,3\n1772445660,+447700900101,75\n", &columns).unwrap();
    assert_eq!(list.calls.iter().map(|call| call.duration_ms).collect::<Vec<_>>(), [3_000, 75_000]);
}

#[test]
fn an_ambiguity_is_named_and_not_guessed() {
    for (file, options, expected) in [
        ("start,called,duration\n2026-03-02 10:00:00,4477,20", &[][..], "--timezone"),
        ("start,called,duration\n02/03/2026 10:00:00,4477,20", UTC, "--dates day-first"),
        ("start;called;duration;cost\n2026-03-02 10:00:00;4477;20;1,250", UTC, "--decimal"),
        ("start;called;duration;cost\n2026-03-02 10:00:00;4477;1.234;0,25", UTC, "separate thousands"),
        ("start,called,duration\n2026-03-02,4477,20", UTC, "no time of day"),
        ("start,called,duration\n2026-03-02 10:00:00,4.477E+11,20", UTC, "lost digits"),
        ("start,called,duration\n2026-03-02 10:00:00,4477009xxx,20", UTC, "masked"),
        ("start,called,duration,Price (EUR/min)\n2026-03-02 10:00:00,4477,20,0.1", UTC, "may be a rate"),
        ("start,called,talk\n2026-03-02 10:00:00,4477,20", UTC, "--column HEADER=duration"),
    ] {
        let error = read(file.as_bytes(), options).expect_err(file);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_wrong_time_zone_or_clock_is_detected_and_corrected() {
    for (hour, second, offset_ms) in [(12, 9, 7_200_000), (10, 51, 42_000)] {
        let line = |minute: usize| format!("2026-03-02 {hour}:0{minute}:{second:02},44770090010{minute},20\n");
        let file = format!("answer,called,billsec\n{}", (0..4).map(line).collect::<String>());
        let result = compare(&[20; 4], file.as_bytes(), UTC);
        assert_eq!((findings(&result), result.matched.calls, result.offset_ms), (vec![], 4, offset_ms));
    }
}

#[test]
fn calls_across_the_edges_of_a_period_belong_to_the_one_in_which_they_end() {
    let file = "start,called,duration,amount\n2026-03-02T10:01:00Z,447700900101,20,0.04\n\
        2026-03-02T10:02:00Z,447700900102,100,0.2\n";
    let time = |text: &str| -> Wall { date(text).unwrap() };
    let period = Some(time("2026-03-02T10:00:30Z")..time("2026-03-02T10:03:00Z"));
    let list = read(file.as_bytes(), &[]).unwrap();
    let result =
        reconcile(&store(&[40, 20, 100]), &ReconciliationPartner::Payer("acme".into()), &list, period).unwrap();
    assert_eq!(findings(&result), ["only_theirs period_edge 0.200000", "only_ours period_edge -0.080000"]);
}

#[test]
fn amounts_in_another_currency_are_not_compared() {
    let list = read(b"start,called,duration,Cost (USD)\n2026-03-02T10:00:00Z,447700900100,20,0.02", &[]).unwrap();
    let error = reconcile(&store(&[20]), &ReconciliationPartner::Carrier("alpha".into()), &list, None).unwrap_err();
    assert!(error.to_string().contains("is in EUR, but the file"), "{error}");
}

#[test]
fn a_masked_call_is_reported_as_masked() {
    let all = cdr::Search { limit: 9, ..cdr::Search::default() };
    let row = cdr::Store::search(&store(&[30]), &all).unwrap().rows.remove(0);
    let mut masked = MemoryStore::default();
    masked.write(&[row.with(&[(Column::CalledOut, "+447700900100")]).masked()]).unwrap();
    let theirs = read(b"answer,called,duration\n2026-03-02T10:00:09Z,+447700900100,30\n", &[]).unwrap();
    let result = reconcile(&masked, &ReconciliationPartner::Carrier("alpha".to_owned()), &theirs, None).unwrap();
    assert_eq!(
        result.differences.iter().map(|it| it.cause).collect::<Vec<_>>(),
        [None, Some(crate::reconcile::DiscrepancyCause::Masked)]
    );
}

#[test]
fn inbound_call_that_a_menu_forwards_is_one_call_to_the_did_and_one_to_the_target() {
    let row = |attempt: u64, terms: &str| {
        let time = |second: u64| format!("2026-03-02T10:00:{second:02}.000Z");
        let inbound = format!(
            r#"[{{"role":"ingress_vendor","account":"telco","number":"+442071230000","billed_seconds":10,
            "amount":"0.01","currency":"EUR","terms":{terms}}}]"#
        );
        Cdr::default().with(&[
            (Column::Id, &format!("c-{attempt}")),
            (Column::Started, &time(attempt * 10)),
            (Column::Answered, &time(attempt * 10)),
            (Column::Ended, &time(attempt * 10 + 10)),
            (Column::DurationMs, "10000"),
            (Column::OtherCharges, &inbound),
        ])
    };
    let forwarded = [
        (Column::Final, "true"),
        (Column::EgressAccount, "telco"),
        (Column::CalledE164, "+447700900100"),
        (Column::BuyAmount, "0.5"),
        (Column::BuyCurrency, "EUR"),
    ];
    let file = b"Start,Called,Duration,Cost\n\
        2026-03-02 10:00:10,442071230000,20,0.0200\n2026-03-02 10:00:20,447700900100,10,0.5000\n";
    for (first, rest) in [("{}", r#"{"earlier_ms":10000}"#), ("null", "null")] {
        let mut store = MemoryStore::default();
        store.write(&[row(1, first), row(2, rest).with(&forwarded)]).unwrap();
        let result =
            reconcile(&store, &ReconciliationPartner::Vendor("telco".into()), &read(file, UTC).unwrap(), None).unwrap();
        assert_eq!((findings(&result), result.ours.amount), (Vec::new(), Amount(520_000)));
    }
}
