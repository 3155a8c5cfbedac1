//! CSV imports: accepted formats, errors and their messages, and the resulting table changes.

use crate::tables_of;
use importer::{DecimalSign, DeletedPrefixPolicy, ImportList, RateList, RateOptions, Rates, date};
use primitives::clock::Wall;
use proptest::prelude::*;
use schema::{Kind, Tables};
use std::path::Path;

const DECKS: &str = "[[deck]]\nname = \"buy\"\ncurrency = \"EUR\"\n";

fn options() -> RateOptions {
    let (deck, deleted, now) = ("buy".into(), DeletedPrefixPolicy::Closed, Wall(0));
    RateOptions { deck, from: None, replace: false, dates: None, decimal: None, deleted, now }
}

fn rates_with(text: &str, options: RateOptions) -> Result<RateList, Vec<String>> {
    let mut reader = Rates::new(Path::new("r.csv"), options);
    // Pieces that end anywhere.
    text.as_bytes().chunks(7).for_each(|piece| reader.feed(piece));
    reader.finish().map_err(|errors| errors.iter().map(ToString::to_string).collect())
}

fn rates(text: &str) -> RateList {
    rates_with(text, options()).expect("a good file")
}

/// The errors in a rate file.
fn complaints(text: &str) -> Vec<String> {
    rates_with(text, options()).expect_err("a bad file")
}

fn complaint(text: &str) -> String {
    let all = complaints(text);
    assert_eq!(all.len(), 1, "{all:#?}");
    all.concat()
}

fn shown(list: &RateList) -> Vec<String> {
    let time = |at: Option<Wall>| at.map_or("-".to_owned(), |at| (at.0 / 86_400_000).to_string());
    list.prices()
        .map(|p| {
            format!(
                "{} {} {} {}/{} {} {}",
                p.prefix,
                p.rate,
                p.connect_fee,
                p.initial,
                p.next,
                time(p.from),
                time(p.to)
            )
        })
        .collect()
}

#[test]
fn native_headers_are_accepted_in_any_order() {
    let text = "to,rate,prefix,initial,next,from,connect_fee\n\
                2027-01-01T00:00:00Z,0.0100,44,60,1,2026-01-01,0.05\n\
                ,1.5,1,,,,\n";
    assert_eq!(shown(&rates(text)), ["1 1.5 0 1/1 - -", "44 0.0100 0.05 60/1 20454 20819"]);
}

#[test]
fn foreign_headers_are_understood() {
    let expected = ["44 0.01 0 60/60 20454 -", "447 0.02 0 30/6 20454 20820"];
    for text in [
        "\u{feff}Destination;Dial Code;Price;Increment;Effective Date;End Date\r\n\
         UK;44;0.01;60/60;2026-01-01;\r\n\"UK; mobile\";447;0.02;30 / 6;2026-01-01;2027-01-01\r\n",
        "code\tRATE\tBilling Increment\teffective_date\tend-date\n447\t0.02\t30/6\t2026-01-01\t2027-01-01\n\n\
         44\t0.01\t60/60\t2026-01-01\t",
        "Country,DialCode,Price/Min,Initial Increment,Next Increment,Valid From,Valid To\n\
         UK,+44,0.01,60,60,2026-01-01T01:00:00+01:00,\n\"UK \"\"m\"\"\",447,0.02,30,6,2026-01-01,2027-01-01\n,,,,,,\n",
    ] {
        assert_eq!(shown(&rates(text)), expected, "{text}");
    }
}

#[test]
fn undated_rows_take_the_requested_effective_date() {
    let from = date("2026-03-01");
    let text = "prefix,rate,from\n44,1,\n45,1,2026-01-01\n";
    let list = rates_with(text, RateOptions { from, ..options() }).expect("a good file");
    assert_eq!(shown(&list), ["44 1 0 1/1 20513 -", "45 1 0 1/1 20454 -"]);
    assert_eq!(date("03/04/2026"), None);
    assert_eq!(date("2026-02-30"), None);
}

#[test]
fn ambiguous_input_is_an_error() {
    for (text, expected) in [
        (
            "prefix,code,rate\n44,44,1\n",
            "r.csv:1, column 2 `code`: columns 1 and 2 both hold `prefix`; skip one with --ignore-column \"prefix\" or \
             --ignore-column \"code\"",
        ),
        (
            "prefix,rate,increment,next\n44,1,60/60,60\n",
            "r.csv:1, column 3 `increment`: the file also has a column for `next`; skip one of them, for example with \
             --ignore-column \"increment\"",
        ),
        (
            "prefix,price\n44,\"1,250\"\n",
            "r.csv:2, column 2 `price`: \"1,250\" is ambiguous: the comma may separate thousands; choose with \
             --decimal comma or --decimal point",
        ),
        (
            "prefix,price\n44,0,0100\n",
            "r.csv:2: the line has 3 fields but the header has 2; put quotes around values that contain the separator, \
             such as \"0,01\"",
        ),
        (
            "prefix,rate,from\n44,1,03/04/2026\n45,1,04/05/2026\n",
            "r.csv:2: the date can be 2026-04-03 or 2026-03-04, and no other date in the file settles it; choose with \
             --dates day-first or --dates month-first",
        ),
        (
            "prefix,rate,from\n44,1,2026-01-01T12:00:00\n",
            "r.csv:2, column 3 `from`: \"2026-01-01T12:00:00\" has a time of day but no time zone; give it with \
             --timezone, for example --timezone UTC or --timezone Europe/Berlin",
        ),
        (
            "prefix,rate\n0151,1\n",
            "r.csv:2, column 1 `prefix`: \"0151\" starts with 0, so it has no country code; add the country code, \
             or put it in a `country_code` column",
        ),
        (
            "prefix,rate,from\n44,1,2026-01-01\n45,1,\n44,2,2026-01-01T00:00:00Z\n",
            "r.csv:4: 44 from 2026-01-01 has two rates: 1 on line 2 and 2 here; remove one of the lines, or choose with \
             --duplicates highest or --duplicates lowest",
        ),
        (
            "prefix,rate,from,to\n44,1,2026-01-01,2026-01-01\n",
            "r.csv:2: the rate for 44 ends before it begins; correct the dates",
        ),
        (
            "prefix;rate,from\n44;1,2\n",
            "r.csv:1: the column separator is ambiguous; separate all columns of the header with the same one of comma, \
             semicolon and tab",
        ),
        (
            "prefix,rate,\n44,1,2\n",
            "r.csv:2, column 3 ``: the column has values but no header; map it with --column \"3=FIELD\", or skip it \
             with --ignore-column \"3\"",
        ),
    ] {
        assert_eq!(complaint(text).split(", or leave the line out").next(), Some(expected));
    }
}

#[test]
fn the_decimal_sign_can_be_specified() {
    let price = |decimal| {
        let list = rates_with("prefix,price\n44,\"1,250\"\n", RateOptions { decimal: Some(decimal), ..options() });
        list.expect("it is certain").prices().map(|price| price.rate.to_string()).collect::<String>()
    };
    assert_eq!([DecimalSign::Comma, DecimalSign::Point].map(price), ["1.250", "1250"]);
}

#[test]
fn invalid_cells_are_reported_with_their_location() {
    let text = "prefix,rate,connect_fee,initial,next\n\
                44,€y,-1,-5,0\n\
                \"4\nx4\",1.2.3,1_000,90000,x\n\
                ,1z3,,,\n";
    let places: Vec<String> = complaints(text)
        .iter()
        .map(|messages| messages.split('`').next().unwrap_or_default().trim().to_owned())
        .collect();
    let expected = [(2, 2), (2, 3), (2, 4), (2, 5), (3, 1), (3, 2), (3, 3), (3, 4), (3, 5), (5, 1), (5, 2)];
    assert_eq!(places, expected.map(|(line, column)| format!("r.csv:{line}, column {column}")));
}

#[test]
fn unreadable_file_is_reported_with_the_reason() {
    for (text, expected) in [
        ("", "r.csv:1: the file is empty; check that it is the right file"),
        (
            "357;Cyprus;0.0310\n",
            "r.csv:1: no header was recognized; the columns of this line are 1: 357, 2: Cyprus, 3: 0.0310; map the columns \
             by header or number, as in --column 1=prefix; the fields are prefix, rate,",
        ),
        ("prefix,rate\n44,\"1\n45,2\n", "r.csv:4: the file ends inside a quoted field; close the quote"),
        (
            "prefix,rate,\"destination\"x\n44,1,\n",
            "r.csv:1: text follows a closing quote; double each quote inside a quoted field",
        ),
        ("prefix,rate\n44,\"1\"2\n", "r.csv:2: text follows a closing quote; double each quote inside a quoted field"),
    ] {
        let messages = complaints(text);
        assert!(messages[0].starts_with(expected), "{text:?}: {messages:#?}");
    }
}

/// Files that a person can read at a glance must import.
#[test]
fn sheets_are_read_as_people_save_them() {
    for (text, expected) in [
        (
            "Blue Heron GmbH,,,\nCurrency: EUR,,,\n,,,\nDestination,Dial Code,Rate per Min,Increment\nEGYPT,,,\n\
             Fixed,20,0.0890,60/60\nMobile,\"2010, 2012\",0.1120,60/60\n,2015,,\n,,,\nAll prices without VAT.,,,\n",
            &["20 0.0890 0 60/60 - -", "2010 0.1120 0 60/60 - -", "2012 0.1120 0 60/60 - -", "2015 0.1120 0 60/60 - -"]
                [..],
        ),
        (
            "sep=;\nLand;Vorwahl;Preis/Min (EUR);Taktung;G\u{fc}ltig ab;G\u{fc}ltig bis\n\
             \u{d6}sterreich;43;0,0120;60/60;01.02.2027;28.02.2027\n",
            &["43 0.0120 0 60/60 20850 20878"],
        ),
        (
            "Country,Country Code,Area,Area Codes,Price\nItaly,39,all,,0.0085\n,,Rome,06,0.0079\n",
            &["39 0.0085 0 1/1 - -", "3906 0.0079 0 1/1 - -"],
        ),
        ("Country,Code,Area,Rate\nUSA Alaska,1,907,0.0450\n", &["1907 0.0450 0 1/1 - -"]),
        (
            "Code|Rate (\u{a2}/min)|Effective Date\n66|1.15|1/4/2027\n668|1.30|1/18/2027\n",
            &["66 0.0115 0 1/1 20822 -", "668 0.0130 0 1/1 20836 -"],
        ),
        ("NPANXX,Rate,Initial,Increment\n202555,0.0031,6,6\n", &["1202555 0.0031 0 6/6 - -"]),
        ("NPA-NXX,Rate\n202-555,0.0031\n", &["1202555 0.0031 0 1/1 - -"]),
        ("Land,Vorwahl,Zone,Preis\nSchweiz,41,1,0.02\n", &["41 0.02 0 1/1 - -"]),
        ("Country Code,Area Code,Full Code,Rate\n44,20,4420,0.01\n", &["4420 0.01 0 1/1 - -"]),
        ("Name,Country Code,City Code,Rate\nFrance,33,,\nParis,,1,0.01\n", &["331 0.01 0 1/1 - -"]),
        ("Code,Rate,SPID\n44,0.01,7\n44,0.01,7\n", &["44 0.01 0 1/1 - -"]),
    ] {
        assert_eq!(shown(&rates(text)), expected, "{text}");
    }
}

#[test]
fn a_second_table_is_not_taken_for_the_first() {
    let again = "Code,Rate\n44,0.01\n,\nCode,Rate\n45,0.02\n";
    assert_eq!(shown(&rates(again)), ["44 0.01 0 1/1 - -", "45 0.02 0 1/1 - -"]);
    assert_eq!(
        complaint("Code,Rate\n44,0.01\n,\nRate,Code\n"),
        "r.csv:4: another table with different columns begins here; save each table as a separate file"
    );
}

#[test]
fn the_report_names_columns_and_skipped_lines() {
    let list = rates("Notice 118,\nCode,Rate,SPID\nFixed lines,,\n44,0,7\n");
    let columns = [("Code", Some("prefix")), ("Rate", Some("rate")), ("SPID", None)];
    assert_eq!(list.report().columns, columns.map(|(header, field)| (header.to_owned(), field)));
    assert_eq!(list.report().notes, ["lines skipped as titles, headings, notes or totals: 1, 3"]);
    assert_eq!(list.report().warnings, ["prefixes with a rate of zero: 1 (first on line 4)"]);
}

#[test]
fn blocked_prefix_does_not_fall_back_to_a_shorter_one() {
    for text in [
        "Code,Rate,Status\n218,0.2,Open\n21894,0.1,BLOCKED\n",
        "Code,Rate,Comments\n218,0.2,\n21894,0.1,Blocked until further notice\n",
        "Code,Rate\n218,0.2\n21894,N/A\n",
        "Code,Rate\n218,0.2\n21894,closed\n",
        "Country Code,Area Code,Rate,Status\n218,,0.2,Open\n21894,,,Blocked\n",
    ] {
        let list = rates(text);
        let closed: Vec<String> =
            list.prices().filter(|price| price.closed).map(|price| price.prefix.to_string()).collect();
        assert_eq!(closed, ["21894"], "{text}");
        assert_eq!(list.report().notes, ["blocked prefixes: 1 (first on line 3)"]);
    }
    for remark in ["No longer blocked", "Closed from 01.03.2027", "reopened (was closed)"] {
        let messages = complaint(&format!("Code,Rate,Remark\n218,0.2,{remark}\n"));
        assert!(messages.starts_with("r.csv:2, column 3 `Remark`: the remark"), "{messages}");
    }
}

#[test]
fn destinations_keep_the_names_that_their_sender_gives_them() {
    let names = |text: &str| rates(text).prices().map(|price| price.destination.as_str()).collect::<Vec<_>>();
    assert_eq!(
        names("Country,Destination,Code,Rate\nGhana,Ghana mobile,23324,0.2\n,Ghana,233,0.1\n"),
        ["Ghana", "Ghana mobile"]
    );
    assert_eq!(names("Land;Vorwahl;Preis\nSchweiz;41;0,02\n"), ["Schweiz"]);
    assert_eq!(names("Code,Rate\n41,0.02\n"), [""]);
    assert_eq!(
        names("Destination,Code,Rate\n\"United\u{a0}Kingdom\nmobile\",447,0.02\nTotal:,,0.02\n"),
        ["United Kingdom mobile"]
    );
    let bare = rates("Destination,Code,Rate\nGhana,233,0.1\n").without_names();
    assert_eq!(shown(&bare), ["233 0.1 0 1/1 - -"]);
    assert!(
        bare.prices().all(|price| price.destination.is_empty())
            && bare.report().notes.concat().contains("not imported")
    );
}

#[test]
fn prefix_marked_as_deleted_is_blocked_or_removed() {
    let rate = |prefix: u32| format!("[[deck.rate]]\nprefix = \"{prefix}\"\nrate = \"0.01\"\n");
    let tables = tables_of(&format!("{DECKS}{}{}", rate(44), rate(447)));
    let now = date("2026-02-15").expect("a day");
    let text = "Code,Rate,Status,From\n447,,Deleted,2026-03-01\n448,0.03,Delete,2026-03-01\n";
    let price = |deleted: DeletedPrefixPolicy, day: &str| {
        let mut list = rates_with(text, RateOptions { deleted, now, ..options() }).expect("a good file");
        list.complete(&tables);
        let mut after = tables.clone();
        after.apply(&list.change(&tables).expect("it applies")).expect("it applies");
        let price = after.decks()["buy"].price("447".parse().expect("digits"), date(day).expect("a day"));
        let shown = price.map(|price| if price.closed { "closed".to_owned() } else { price.prefix.to_string() });
        (shown.expect("a price"), list.report().notes.join("; "))
    };
    for deleted in [DeletedPrefixPolicy::Closed, DeletedPrefixPolicy::Removed] {
        assert_eq!(price(deleted, "2026-02-28").0, "447", "it holds until then");
    }
    let (closed, note) = price(DeletedPrefixPolicy::Closed, "2026-03-01");
    assert!(closed == "closed" && note.contains("--deleted removed"), "{note}");
    let (shorter, note) = price(DeletedPrefixPolicy::Removed, "2026-03-01");
    assert_eq!(shorter, "44");
    assert!(note.contains("fall back to a shorter prefix: 2 (first on line 2)"), "{note}");
    let options = RateOptions { deleted: DeletedPrefixPolicy::Removed, now, ..options() };
    let mut list = rates_with("Code,Rate,Status\n447,0.01,Deleted\n447,0.05,\n", options).expect("a good file");
    list.complete(&tables);
    assert_eq!(shown(&list), ["447 0.01 0 1/1 - 20499", "447 0.05 0 1/1 20499 -"], "its new price stands there, too");
}

#[test]
fn current_rates_stay_until_a_replacement_list_takes_effect() {
    let rate = |prefix: u32, from: &str| {
        format!("[[deck.rate]]\nprefix = \"{prefix}\"\nrate = \"0.01\"\nfrom = \"{from}T00:00:00Z\"\n")
    };
    let old = [rate(44, "2026-01-01"), rate(45, "2026-01-01"), rate(46, "2026-01-01"), rate(44, "2026-03-15")].concat();
    let tables = tables_of(&format!("{DECKS}{old}"));
    let now = date("2026-02-15").expect("a day");
    let after = |text: &str| {
        let mut list = rates_with(text, RateOptions { replace: true, now, ..options() }).expect("a good file");
        list.complete(&tables);
        shown(&list).into_iter().map(|line| line.replace(" 0 1/1", "")).collect::<Vec<_>>()
    };
    // 20454 is 2026-01-01, 20513 2026-03-01.
    assert_eq!(
        after("Code,Rate,From\n44,0.02,2026-03-01\n45,0.02,2026-04-01\n"),
        ["44 0.01 20454 20513", "44 0.02 20513 -", "45 0.01 20454 20544", "45 0.02 20544 -", "46 0.01 20454 20513"]
    );
    assert_eq!(
        after("Code,Rate,From\n44,0.02,2026-02-01\n"),
        ["44 0.01 20454 20485", "44 0.02 20485 -", "45 0.01 20454 20499", "46 0.01 20454 20499"]
    );
    assert_eq!(
        after("Code,Rate\n44,0.02\n"),
        ["44 0.01 20454 20499", "44 0.02 20499 -", "45 0.01 20454 20499", "46 0.01 20454 20499"]
    );

    let ends = |text: &str| {
        let mut list = rates_with(text, RateOptions { replace: true, now, ..options() }).expect("a good file");
        list.complete(&tables);
        list.report().warnings.last().cloned().unwrap_or_default()
    };
    let march = ends("Code,Rate,From\n44,0.02,2026-03-01\n45,0.02,2026-04-01\n");
    assert_eq!(march, "prefixes that are not in the file and end on 2026-03-01: 1 (46)");
    let all = ends("Code,Rate\n44,0.02\n");
    assert_eq!(all, "prefixes that are not in the file and end now: 2 (45, 46)");
}

#[test]
fn ambiguous_price_is_rejected() {
    for (text, begin) in [
        ("Code,Rate\n43,0.01\n44,\n", "r.csv:3, column 2 `Rate`: the cell is empty"),
        ("Code,Rate\n-,0.01\n", "r.csv:2, column 1 `Code`: the prefix has no digits"),
        ("Code,Rate,Zone\n44,0,0100,\n", "r.csv:2, column 2 `Rate`: the line does not have as many fields"),
        ("Code,Rate per sec\n44,0.01\n", "r.csv:1, column 2 `Rate per sec`: the rates are not per minute"),
        ("Our prices,\nCode,Rate per sec\n44,0.01\n", "r.csv:2, column 2 `Rate per sec`: the rates are not per minute"),
        ("Code,Rate,Date\n44,0.01,2027-01-04\n", "r.csv:2, column 3 `Date`: the column is not mapped"),
        ("Code,Preis p. Min.\n44,0.01\n", "r.csv:1, column 2 `Preis p. Min.`: `p` in the header can mean pence or per"),
        ("Code,Rate,Interval (min)\n44,0.01,1\n", "r.csv:1, column 3 `Interval (min)`: the increments are in minutes"),
        ("Code,Rate\n43,$0.01\n44,€0.01\n", "r.csv:3, column 2 `Rate`: the currency is EUR here, but $ in line 2"),
        ("Code,Rate,Currency\n43,0.01,EUR\n44,0.01,USD\n", "r.csv:3, column 3 `Currency`: the currency is USD here"),
        (
            "Country Code,Code,Rate\n44,4420,0.01\n",
            "r.csv:2, column 2 `Code`: the code may already include the country code",
        ),
    ] {
        let messages = complaint(text);
        assert!(messages.starts_with(begin), "{messages}");
    }
}

#[test]
fn rate_list_is_checked_against_its_deck_and_completed_from_it() {
    let rate = "[[deck.rate]]\nprefix = \"44\"\nrate = \"0.01\"\nconnect_fee = \"0.05\"\ninitial = 60\nnext = 60\n";
    let tables = tables_of(&format!("{DECKS}{rate}"));
    let mut list = rates("Code,Rate\n44,0.02\n45,0.03\n");
    list.check(&tables).expect("it fits");
    list.complete(&tables);
    assert_eq!(shown(&list), ["44 0.01 0.05 60/60 - 0", "44 0.02 0.05 60/60 0 -", "45 0.03 0 1/1 0 -"]);
    assert!(list.report().warnings[0].starts_with("new prefixes billed per second"));
    let refused = |text: &str, tables: &Tables| rates(text).check(tables).expect_err("no fit")[0].to_string();
    assert_eq!(
        refused("Code,Rate ($)\n44,1\n", &tables),
        "deck buy: the deck is in EUR, but the file is in $ according to column `Rate ($)`; import it into a deck in \
         that currency"
    );
    let dated = tables_of(&format!("{DECKS}{rate}from = \"2026-01-01T00:00:00Z\"\n"));
    assert_eq!(
        refused("Code,Rate\n44,1\n", &dated),
        "deck buy: 44 has a rate from 2026-01-01, but the file gives no effective date for it; give one with --from DATE"
    );
}

#[test]
fn at_most_a_hundred_errors_are_reported() {
    let mut reader = Rates::new(Path::new("r.csv"), options());
    reader.feed(b"prefix,rate\n");
    while !reader.has_failed() {
        reader.feed(b"x,1\n");
    }
    reader.feed(b"x,1\n");
    let messages = reader.finish().expect_err("bad");
    assert_eq!(messages.len(), 101);
    assert!(messages[100].to_string().starts_with("r.csv:101: stopped after 100 errors"));
}

#[test]
fn a_list_becomes_a_change_and_reports_what_it_changes() {
    let deck = "[[deck.rate]]\nprefix = \"44\"\nrate = \"0.01\"\n[[deck.rate]]\nprefix = \"45\"\nrate = \"0.02\"\n\
                [[deck.rate]]\nprefix = \"46\"\nrate = \"0.03\"\n";
    let tables = tables_of(&format!("{DECKS}{deck}"));
    let text = "prefix,rate\n47,0.04\n44,0.01\n45,0.09\n";
    for replace in [false, true] {
        let list = rates_with(text, RateOptions { replace, ..options() }).expect("a good file");
        let summary = list.summary(&tables);
        let counts = (summary.rows, summary.added, summary.changed, summary.removed, summary.same);
        assert_eq!(counts, (3, 1, 1, usize::from(replace), 1));
        let change = list.change(&tables).expect("it applies");
        assert_eq!((change.put.len(), change.delete.len()), (2, usize::from(replace)));
        let mut after = tables.clone();
        after.apply(&change).expect("it applies");
        let there: Vec<String> =
            after.decks()["buy"].rates().map(|rate| format!("{} {}", rate.prefix, rate.rate)).collect();
        let kept: &[&str] = if replace { &[] } else { &["46 0.03"] };
        assert_eq!(there, [&["44 0.01", "45 0.09"], kept, &["47 0.04"]].concat());
        assert_eq!(list.summary(&after).same, 3, "what was imported is there as it was");
    }
    let line = rates(text).summary(&tables).to_string();
    assert_eq!(line, "3 rows, 44 to 47: 1 added, 1 changed, 0 removed, 1 unchanged");
    let dated = rates("prefix,rate,from\n44,1,2026-01-01\n45,1,2026-02-01\n").summary(&tables).to_string();
    assert!(dated.starts_with("2 rows, 44 to 45, effective between 2026-01-01 and 2026-02-01: 2 added"), "{dated}");
}

#[test]
fn rates_of_an_unknown_deck_are_rejected() {
    let errors = rates("prefix,rate\n44,1\n").change(&Tables::default()).expect_err("no deck");
    assert_eq!(
        errors[0].to_string(),
        "deck buy: the deck does not exist; correct the name, or first apply a [[deck]] with its `name` and `currency`"
    );
}

#[test]
fn list_is_transferred_as_blocks_and_as_rows() {
    let mut text = "prefix,rate,from\n".to_owned();
    for at in 0..10_000 {
        text += &format!("{},0.{at:04},2026-01-01\n", 100_000 - at);
    }
    let list = rates(&text);
    let mut there = RateList::new("buy".into(), true);
    assert_eq!(list.blocks().count(), 3);
    list.blocks().for_each(|block| there.add_block(&block).expect("a block"));
    assert!(there.prices().eq(list.prices()));
    assert!(there.add_block(b"E\xff\0").is_err());
    let batches: Vec<usize> = list.batches(4000).map(|batch| batch.len()).collect();
    assert_eq!(batches, [4000, 4000, 2000]);
    assert!(list.batches(4000).flatten().all(|row| row.key().kind() == Kind::Rate));
}

proptest! {
    #[test]
    fn arbitrary_files_never_panic(
        header in prop::sample::select(vec!["prefix,rate,from,to\n", "code;price;increment;connect fee\n", "", "\u{feff}a\tb\n"]),
        pieces in prop::collection::vec(prop::sample::select(CSV_FRAGMENTS.to_vec()), 0..40),
        bytes in prop::collection::vec(any::<u8>(), 0..40),
    ) {
        let mut file = header.as_bytes().to_vec();
        file.extend(pieces.concat().bytes());
        file.extend(&bytes);
        let read = |size: usize| {
            let mut reader = Rates::new(Path::new("r.csv"), options());
            file.chunks(size).for_each(|piece| reader.feed(piece));
            reader.finish().map(|list| shown(&list)).map_err(|errors| errors.len())
        };
        prop_assert_eq!(read(1), read(1000));
    }
}

const CSV_FRAGMENTS: [&str; 17] = [
    "44",
    "447",
    "0.01",
    "1,5",
    ",",
    ",",
    ";",
    ";",
    "\n",
    "\n",
    "\"",
    "2026-01-01",
    "2026-02-01T00:00:00Z",
    "60/1",
    " ",
    "\t",
    "é",
];
