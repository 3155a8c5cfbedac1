//! Rate sheets in which something besides the mapped columns may affect money: each is rejected until an option answers
//! it, and sheets that only describe their destinations pass. Then successive sheets of one carrier.

use crate::tables_of;
use importer::{DeletedPrefixPolicy, ImportList, ImportOptions, RateList, RateOptions, Rates, ReadOptions, date};
use schema::Tables;
use std::path::Path;

const DECK: &str = "[[deck]]\nname = \"buy\"\ncurrency = \"EUR\"\n";

/// Options as on the command line, without their dashes.
pub(crate) type Options<'o> = &'o [(&'o str, &'o str)];

/// Reads a file on 2027-01-15 and completes it against the tables. Errors are joined by line ends.
pub(crate) fn read(tables: &Tables, file: &str, bytes: &[u8], options: Options<'_>) -> Result<RateList, String> {
    let (mut profile, mut sheet) = (ImportOptions::default(), None);
    let (deck, deleted, now) = ("buy".into(), DeletedPrefixPolicy::Closed, date("2027-01-15").expect("a day"));
    let mut rates = RateOptions { deck, from: None, replace: false, dates: None, decimal: None, deleted, now };
    for (option, value) in options {
        match *option {
            "from" => rates.from = profile.date(value),
            "replace" => rates.replace = true,
            "deleted" => rates.deleted = DeletedPrefixPolicy::of_word(value).expect("a word"),
            "sheet" => sheet = Some((*value).to_owned()),
            _ => profile.set(option, value).map_err(|error| error.to_string())?,
        }
    }
    let text = |errors: Vec<schema::Error>| errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n");
    let mut reader = Rates::new(Path::new(file), rates).with(ReadOptions { sheet, profile, ..ReadOptions::default() });
    bytes.chunks(1000).for_each(|piece| reader.feed(piece));
    let mut list = reader.finish().map_err(text)?;
    list.check(tables).map_err(text)?;
    list.complete(tables);
    Ok(list)
}

/// Imports into an empty deck in EUR. The first rows, as `44 0.01 0 60/1 2027-02-01; 45 blocked`.
pub(crate) fn import_file(file: &str, bytes: &[u8], options: Options<'_>) -> Result<String, String> {
    let row = |sample: Vec<(&str, String)>| {
        let values = sample.into_iter().filter(|(field, value)| *field != "destination" && !value.is_empty());
        values.map(|(_, value)| value).collect::<Vec<_>>().join(" ")
    };
    Ok(read(&tables_of(DECK), file, bytes, options)?.samples().into_iter().map(row).collect::<Vec<_>>().join("; "))
}

pub(crate) fn import(text: &str, options: Options<'_>) -> Result<String, String> {
    import_file("r.csv", text.as_bytes(), options)
}

const EXPECTED_RATES: &str = "351 0.02 0 1/1; 3519 0.07 0 1/1";

/// Two rows with one more column.
fn with_column(header: &str, [first, second]: [&str; 2]) -> String {
    format!("Destination;Code;Rate;{header}\nPortugal;351;0.02;{first}\nPortugal mobile;3519;0.07;{second}\n")
}

/// The same rows with a note above them, between them and below them.
fn with_note(note: &str) -> [String; 3] {
    let [header, first, second] = ["Destination,Code,Rate", "Portugal,351,0.02", "Portugal mobile,3519,0.07"];
    let quoted = format!("\"{note}\"");
    [[note, header, first, second], [header, first, &quoted, second], [header, first, second, &quoted]]
        .map(|lines| lines.join("\n"))
}

#[test]
fn a_column_that_may_affect_money_stops_the_import_until_it_is_ignored() {
    let mut wrong = Vec::new();
    for (header, cells) in [
        ("Restricted", ["no", "yes"]),
        ("Not blocked", ["TRUE", "FALSE"]),
        ("Routable", ["1", "0"]),
        ("Zablokowany", ["", "tak"]),
        ("Durum", ["Açık", "Kapalı"]),
        ("Availability", ["Available", "On request"]),
        ("Action", ["Increase", "Drop"]),
        ("Disconnect fee", ["0", "0.15"]),
        ("ConnectFeeCents", ["0", "15"]),
        ("Included seconds", ["0", "30"]),
        ("Max duration", ["60", "60"]),
        ("Peak connection cost", ["0", "1"]),
        ("Aufbau", ["0,00", "0,09"]),
        ("Min. charge", ["0.05", "0.05"]),
        ("Off-peak", ["0.01", "0.05"]),
        ("Rate 2", ["0.03", "0.08"]),
        ("Discount", ["", "10%"]),
        ("Unit", ["minute", "call"]),
        ("Per", ["60", "30"]),
        ("MCD", ["1", "30"]),
        ("Rounding", ["1+1", "60+60"]),
        ("Zaokrąglenie", ["1/1", "60/60"]),
        ("Date", ["2027-03-01", "2027-03-01"]),
        ("Activation", ["1 Mar 2027", "1 Mar 2027"]),
        ("Effective Date (CET)", ["2027-03-01", "2027-03-01"]),
        ("Effective time", ["14:00", "14:00"]),
        ("Sunset", ["", "46500"]),
        ("Cur", ["USD", "USD"]),
        ("A-number group", ["", "EEA"]),
        ("Days", ["Mon-Fri", "Sat-Sun"]),
        ("Block Reason", ["", "Fraud"]),
        ("Block status", ["No change", "New"]),
        ("Surcharge", ["", "New"]),
        // Descriptive headers, with other content.
        ("Type", ["Fixed", "Off-peak"]),
        ("Type", ["Per minute", "Per call"]),
        ("Service", ["Voice", "Disabled"]),
        ("Route", ["Y", "N"]),
        ("Description", ["Fixed", "Mobile, billed 60/60"]),
        ("Network", ["", "MEO (blocked)"]),
        ("Network", ["", "MEO + 0.05"]),
        ("City", ["21", "22"]),
        ("Zone Factor", ["1", "2"]),
        ("Zone", ["", "Peak"]),
        ("Description", ["", "from 1 Feb 2027"]),
        ("Region", ["", "from 01/03/2027"]),
        ("ID", ["0.10", "0.25"]),
        ("ASR", ["38%", "Blocked"]),
        ("", ["", "x"]),
    ] {
        let text = with_column(header, cells);
        let key = if header.is_empty() { "4" } else { header };
        let error = import(&text, &[]).err().unwrap_or_default();
        let names_options = [format!("--column \"{key}=FIELD\""), format!("--ignore-column \"{key}\"")];
        if !names_options.iter().all(|option| error.contains(option))
            || import(&text, &[("ignore_column", key)]).as_deref() != Ok(EXPECTED_RATES)
        {
            wrong.push(format!("{header} {cells:?}: {error}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn descriptive_columns_pass() {
    let mut wrong = Vec::new();
    for (header, cells) in [
        ("ISO", ["PT", "NO"]),
        ("CountryName", ["Portugal", "Portugal"]),
        ("Country ISO Code", ["PRT", "PRT"]),
        ("Continent", ["Europe", "Europe"]),
        ("Network Type", ["Fixed", "Mobile"]),
        ("Call Type", ["Shared cost", "Premium rate"]),
        ("Operator", ["3", "O2"]),
        ("MCC-MNC", ["", "268-06"]),
        ("#", ["1", "2"]),
        ("ASR %", ["38%", "51.5"]),
        ("ACD (min)", ["2,4", "4:10"]),
        ("Rate ID", ["1001", "1002"]),
        ("Rate Center", ["Block Island", "Pikes Peak"]),
        ("Product", ["Gold", "Silver"]),
        ("Previous Rate (EUR)", ["0.03", "0.06"]),
        ("Trend", ["Decrease", "No change"]),
        ("Rate Change", ["Decrease", "Unchanged"]),
        ("Change", ["-0.01", "+4%"]),
        ("State", ["LIS", "Active"]),
        ("Comments", ["Rate increase", "MEO and NOS networks"]),
        ("Segmento", ["Portugal Continental", "Mobile"]),
        ("Surcharge", ["", "-"]),
        ("Minimum charge", ["0", "0.00"]),
    ] {
        let read = import(&with_column(header, cells), &[]);
        if read.as_deref() != Ok(EXPECTED_RATES) {
            wrong.push(format!("{header}: {read:?}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_mapped_column_is_read_as_its_field() {
    for (header, cells, field, expected) in [
        ("Restricted", ["no", "yes"], "closed", "351 0.02 0 1/1; 3519 blocked"),
        ("Is Active", ["TRUE", "FALSE"], "open", "351 0.02 0 1/1; 3519 blocked"),
        ("Gone", ["", "x"], "deleted", "351 0.02 0 1/1; 3519 blocked"),
        ("Action", ["Increase", "Delete"], "status", "351 0.02 0 1/1; 3519 blocked"),
        ("Flagfall (ct)", ["0", "15"], "connect_fee", "351 0.02 0 1/1; 3519 0.07 0.15 1/1"),
        ("Rounding", ["1+1", "60+60"], "increment", "351 0.02 0 1/1; 3519 0.07 0 60/60"),
        ("MCD", ["1", "30 s"], "initial", "351 0.02 0 1/1; 3519 0.07 0 30/1"),
        (
            "Go live (GMT)",
            ["2027-03-01", "2027-03-01 14:00"],
            "from",
            "351 0.02 0 1/1 2027-03-01; 3519 0.07 0 1/1 2027-03-01T14:00:00Z",
        ),
        ("Sunset", ["", "2027-03-31 23:59:59"], "to", "351 0.02 0 1/1; 3519 0.07 0 1/1 2027-04-01"),
        ("Cur", ["EUR", "€"], "currency", EXPECTED_RATES),
    ] {
        let mapping = format!("{}={field}", header.to_lowercase());
        assert_eq!(import(&with_column(header, cells), &[("column", &mapping)]).as_deref(), Ok(expected), "{header}");
    }
    let by_number = [("column", "2=prefix"), ("column", "3=rate"), ("column", "1=destination"), ("column", "4=status")];
    let rows = "Portugal;351;0,02;Open\nPortugal mobile;3519;0,07;\n";
    assert_eq!(import(rows, &by_number).as_deref(), Ok(EXPECTED_RATES), "a file without a header");
    let parts = [("column", "NPA=npanxx"), ("column", "NXX=area_code")];
    assert_eq!(import("NPA,NXX,Rate\n305,440,0.004\n", &parts).as_deref(), Ok("1305440 0.004 0 1/1"));
}

#[test]
fn mapping_does_not_switch_off_the_other_checks() {
    for (header, cells, field, expected) in [
        ("Flagfall (SEK)", ["0", "1"], "connect_fee", "the deck is in EUR, but the file is in SEK"),
        ("Cur", ["ZAR", "ZAR"], "currency", "the deck is in EUR, but the file is in ZAR"),
        ("Restricted", ["no", "partly"], "closed", "the remark \"partly\" is not understood"),
        ("Is Active", ["1", ""], "open", "the flag is empty"),
        ("Go live (CET)", ["2027-03-01", "2027-03-01"], "from", "the header names a time zone"),
        ("Go live", ["2027-03-01 14:00", "2027-03-01"], "from", "--timezone"),
        ("Rate 2", ["0.03", "0.08"], "rate", "columns 3 and 4 both hold `rate`"),
        ("Restricted", ["no", "yes"], "barred", "unknown field `barred`; the fields are prefix, rate,"),
    ] {
        let error = import(&with_column(header, cells), &[("column", &format!("{header}={field}"))]).expect_err(header);
        assert!(error.contains(expected), "{header}: {error}");
    }
    let error = import("Code,Rate\n44,1\n", &[("ignore_column", "Fee")]).expect_err("a changed layout");
    assert_eq!(error, "r.csv:1: the file has no column `Fee`; correct the option; the columns are `Code`, `Rate`");
    assert!(import("", &[("column", "Restricted")]).expect_err("no field").contains("HEADER=FIELD"));
}

#[test]
fn an_amount_of_money_is_never_read_as_an_increment() {
    for header in ["Minimum (EUR)", "First (ct)", "Minimum £", "Billing (cents)"] {
        let text = with_column(header, ["3", "6"]);
        let error = import(&text, &[]).expect_err(header);
        assert!(error.contains("amounts of money, not seconds"), "{header}: {error}");
        assert_eq!(import(&text, &[("ignore_column", header)]).as_deref(), Ok(EXPECTED_RATES));
    }
}

#[test]
fn a_fee_needs_a_unit_next_to_a_rate_in_cents() {
    for text in ["Code,Rate (ct),Setup fee\n44,2,15\n", "Code,Rate,Setup fee\n44,2 ct,15\n"] {
        for options in [&[][..], &[("column", "Setup fee=connect_fee")][..]] {
            assert!(import(text, options).expect_err(text).contains("the fee has no unit"), "{text}");
        }
    }
    for (header, fee, expected) in [
        ("Setup fee (cents)", "15", "44 0.02 0.15 1/1"),
        ("Setup fee (EUR)", "0.15", "44 0.02 0.15 1/1"),
        ("Setup fee", "0", "44 0.02 0 1/1"),
    ] {
        assert_eq!(import(&format!("Code,Rate (ct),{header}\n44,2,{fee}\n"), &[]).as_deref(), Ok(expected));
    }
}

#[test]
fn a_mapped_price_needs_a_unit_that_is_understood() {
    let mapped = |header: &str| import(&format!("Code;{header}\n44;0.02\n"), &[("column", &format!("{header}=rate"))]);
    let units = ["Gold (EUR/6s)", "Cost per 10 min", "Gold 30s", "Gold cpm", "Gold/call", "Gold pesos", "Gold [Ft]"];
    for header in units.into_iter().chain(["Rate Ft", "Tarif lei", "rate_huf", "Gold ₫", "Цена, руб."]) {
        let error = mapped(header).expect_err(header);
        assert!(error.contains("the unit or currency is not understood"), "{header}: {error}");
    }
    assert!(mapped("Pris (kr/min)").expect_err("crowns").contains("the file is in kr"));
    for header in ["Gold", "Gold 2", "Gold (€/min)", "Entgelt in EUR pro Minute"] {
        assert_eq!(mapped(header).as_deref(), Ok("44 0.02 0 1/1"), "{header}");
    }
    let error = import(&with_column("Setup fee per minute", ["0", "1"]), &[]).expect_err("not per call");
    assert!(error.contains("make sure that the fees are per call"), "{error}");
}

#[test]
fn dates_follow_the_time_zone() {
    let text = "Code,Rate,From (local),At,Valid to\n44,1,2027-07-01,08:30,2027-12-31\n";
    let read = |zone| import(text, &[("column", "From (local)=from"), ("column", "At=from_time"), ("timezone", zone)]);
    assert_eq!(read("Europe/Berlin").as_deref(), Ok("44 1 0 1/1 2027-07-01T06:30:00Z 2027-12-31T23:00:00Z"));
    assert_eq!(read("-05:00").as_deref(), Ok("44 1 0 1/1 2027-07-01T13:30:00Z 2028-01-01T05:00:00Z"));
    let from = import("Code,Rate\n44,1\n", &[("timezone", "Asia/Tokyo"), ("from", "2027-07-01")]);
    assert_eq!(from.as_deref(), Ok("44 1 0 1/1 2027-06-30T15:00:00Z"));
}

#[test]
fn an_unknown_remark_stops_the_import_until_it_has_a_meaning() {
    for remark in [
        "Ceased",
        "Mobile Paused",
        "Do not route",
        "Out of service",
        "Mobile range retired",
        "Portugal not offered",
        "Gesloten",
        "D",
        "*",
        "Peak surcharge removed",
        "Block lifted",
        "No longer blocked",
        "Closed from 01.03.2027",
        "60/60",
        "Mobile in USD",
        "+0.02 for non-EEA callers",
    ] {
        let text = with_column("Remarks", ["No change", remark]);
        let error = import(&text, &[]).expect_err(remark);
        assert!(error.starts_with("r.csv:3, column 4 `Remarks`") && error.contains("--remark"), "{error}");
        assert_eq!(import(&text, &[("remark", &format!("{remark}=open"))]).as_deref(), Ok(EXPECTED_RATES));
        assert_eq!(
            import(&text, &[("remark", &format!("{remark}=closed"))]).as_deref(),
            Ok("351 0.02 0 1/1; 3519 blocked")
        );
    }
    let two = "Code,Rate,Status,Comment\n44,1,Active,Blocked\n45,1,New,\n";
    assert_eq!(import(two, &[]).as_deref(), Ok("44 blocked; 45 1 0 1/1"));
}

#[test]
fn a_note_that_may_affect_money_stops_the_import_wherever_it_is() {
    let mut wrong = Vec::new();
    for note in [
        "All rates in US dollars",
        "Prices in £",
        "Währung: CHF",
        "Moneda: pesos",
        "Currency: see contract",
        "Rates in cents",
        "Prezzi in dollari",
        "Rates x 100",
        "Madeira on hold",
        "Country code: 351",
        "Tarifs en € TTC",
        "Prices incl. VAT",
        "Prices per 30 seconds",
        "Rates per call",
        "Billing 30/6",
        "Mobile 60+60",
        "Taktung minutengenau",
        "Fracción: 60",
        "Zaokrąglenie: 60",
        "Add 0.01 for each call",
        "Less 5% until Easter",
        "Set-up 1 EUR",
        "Effective 1 March 2027",
        "Gültig ab 01.03.2027",
        "Valid from 2026-12-01",
        "w.e.f. 01-Mar-27",
        "Prices as of next week",
        "Rate notice March 2027",
        "Notice 20270301",
        "Valid until 2027-06-30",
        "Times in GMT+2",
        "Blocked destinations",
        "Rows in red are withdrawn",
        "Calls to Madeira will fail",
        "WE DO NOT CARRY THE FOLLOWING",
        "For traffic originating in the EEA",
        "Weekend rates",
        "Deze bestemmingen worden per direct niet meer aangeboden.",
    ] {
        for text in with_note(note) {
            let error = import(&text, &[]).err().unwrap_or_default();
            if !error.contains("--ignore-note")
                || import(&text, &[("ignore_note", note)]).as_deref() != Ok(EXPECTED_RATES)
            {
                wrong.push(format!("{text:?}: {error}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn titles_headings_and_boilerplate_pass() {
    let mut wrong = Vec::new();
    for note in [
        "Kestrel Connect Ltd.",
        "Source: Kestrel",
        "A-Z Wholesale Rate Sheet v2.1",
        "Rate notification No. 118",
        "Customer: Example Telecom",
        "Generated on 2027-01-10 09:30",
        "Price list December 2026",
        "Currency: EUR",
        "All prices are in € per minute and exclusive of VAT.",
        "Effective immediately",
        "Please find our new rates below.",
        "Contact billing@kestrel.example or +44 20 7946 0103",
        "Page 1/1",
        "SOUTHERN EUROPE",
    ] {
        for text in with_note(note) {
            let read = import(&text, &[]);
            if read.as_deref() != Ok(EXPECTED_RATES) {
                wrong.push(format!("{text:?}: {read:?}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_date_in_a_title_is_answered_by_from_or_by_the_rows() {
    let titled = "Effective:,1 Mar 2027\nCode,Rate\n44,1\n";
    assert!(import(titled, &[]).expect_err("no date").contains("--from 2027-03-01"));
    assert_eq!(import(titled, &[("from", "2027-03-01")]).as_deref(), Ok("44 1 0 1/1 2027-03-01"));
    import(titled, &[("from", "2027-02-01")]).expect_err("another date");
    let dated = "Effective:,1 Mar 2027\nCode,Rate,Valid from\n44,1,2027-03-08\n";
    assert_eq!(import(dated, &[]).as_deref(), Ok("44 1 0 1/1 2027-03-08"));
}

#[test]
fn blanks_sums_and_codes_that_can_mean_two_things_are_not_guessed() {
    for (text, error, option, expected) in [
        ("Code,Rate,Billing\n52,1,60/60\n521,2,\n", "--increment", ("increment", "30/6"), "52 1 0 60/60; 521 2 0 30/6"),
        (
            "Code,Rate,Effective\n52,1,2027-03-01\n521,2,\n",
            "--from",
            ("from", "2027-03-02"),
            "52 1 0 1/1 2027-03-01; 521 2 0 1/1 2027-03-02",
        ),
        ("Code,Rate\n305440,1\n617555,2\n", "NPA-NXX", ("column", "Code=npanxx"), "1305440 1 0 1/1; 1617555 2 0 1/1"),
        ("Code,Rate\n305440,1\n617555,2\n", "NPA-NXX", ("column", "Code=prefix"), "305440 1 0 1/1; 617555 2 0 1/1"),
        ("Code,LATA,Rate\n305,460,1\n", "NPA-NXX", ("column", "Code=npanxx"), "1305 1 0 1/1"),
        ("Name,Code,Rate\nSpain from EEA,34,1\n", "which callers", ("column", "Name=destination"), "34 1 0 1/1"),
    ] {
        assert!(import(text, &[]).expect_err(text).contains(error), "{text}");
        assert_eq!(import(text, &[option]).as_deref(), Ok(expected));
    }
    for (text, error) in [
        ("Code,Rate\n1868-2900,1\n", "can be 1868 to 2900, or 18682900"),
        ("Code,Rate,Setup fee\n44,1,#N/A\n", "\"#N/A\" is not a price"),
        ("Code,Rate\n31,1\n32,2\n33,3\n96,6\n", "the last row holds the sums"),
        ("Code,Rate\n31,1\nCode,Uplift\n32,2\n", "another table"),
    ] {
        assert!(import(text, &[]).expect_err(text).contains(error), "{text}");
    }
    for total in ["Total,3870,0.09", "Grand total:,3870,0.09", "Average,1935,0.045"] {
        let text = format!("Destination,Code,Rate\nPortugal,351,0.02\nPortugal mobile,3519,0.07\n{total}\n");
        assert_eq!(import(&text, &[]).as_deref(), Ok(EXPECTED_RATES));
    }
    assert_eq!(import("Name,Code,Rate\nTotal Wireless,1305,1\n", &[]).as_deref(), Ok("1305 1 0 1/1"));
}

#[test]
fn text_from_a_file_reaches_no_message_with_control_characters() {
    let error =
        import("\u{1b}[2J0.5\u{7}\nCode,Rate,\"\u{1b}]0;x\u{7}\nfee\"\n44,1,\u{9b}1\n", &[]).expect_err("two errors");
    assert!(error.lines().count() == 2 && !error.replace('\n', "").contains(char::is_control), "{error:?}");
}

/// Imports sheets one after the other. Returns the tables and the warnings of the last one.
fn in_turn(sheets: &[(&str, Options<'_>)]) -> (Tables, String) {
    let (mut tables, mut warnings) = (tables_of(DECK), String::new());
    for (rows, options) in sheets {
        let list = read(&tables, "r.csv", rows.as_bytes(), options).expect(rows);
        warnings = list.report().warnings.join("\n");
        let (before, summary) = (tables.clone(), list.summary(&tables));
        let change = list.change(&tables).expect("it fits");
        assert_eq!(summary.added + summary.changed + summary.removed, change.put.len() + change.delete.len(), "{rows}");
        tables.apply(&change).expect("it applies");
        let mut staged = before.clone();
        if list.replaces() {
            staged.clear_rates(list.deck());
        }
        staged.apply_unchecked(&schema::Change { put: list.rows().collect(), delete: list.superseded().collect() });
        assert!(staged.rows().eq(tables.rows()), "a node commits what the dry run showed");
    }
    (tables, warnings)
}

/// The rate of a number on days of 2027.
fn rates_on<const N: usize>(tables: &Tables, number: &str, days: [&str; N]) -> [String; N] {
    days.map(|day| {
        let price =
            tables.decks()["buy"].price(number.parse().expect("digits"), date(&format!("2027-{day}")).expect("a day"));
        price.map_or_else(|| "-".to_owned(), |price| price.rate.to_string())
    })
}

#[test]
fn a_backdated_rate_applies_and_keeps_the_increment() {
    let first: (&str, Options<'_>) = ("Code,Rate,Billing\n31,1,60/60\n32,5,60/60\n", &[("from", "2027-01-10")]);
    let (tables, warnings) = in_turn(&[first, ("Code,Rate,Effective\n31,2,2027-01-05\n", &[])]);
    assert_eq!(rates_on(&tables, "31", ["01-04", "01-05", "01-20"]), ["-", "2", "2"]);
    assert_eq!(rates_on(&tables, "32", ["01-20"]), ["5"]);
    assert!(tables.decks()["buy"].prices().all(|price| price.initial == 60));
    assert!(warnings.contains("supersedes: 1 (31 at 1 from 2027-01-10)"), "{warnings}");
}

#[test]
fn the_latest_notice_wins_over_an_announced_change() {
    let announced: (&str, Options<'_>) = ("Code,Rate,From\n31,1,2027-01-01\n31,9,2027-02-10\n", &[]);
    for (rows, expected, warning) in [
        ("31,2,2027-02-03,", ["1", "2", "2", "2"], "supersedes: 1 (31 at 9 from 2027-02-10)"),
        ("31,1,2027-01-16,", ["1", "1", "1", "1"], "supersedes"),
        ("31,1,2027-01-01,\n31,9,2027-02-20,", ["1", "1", "1", "9"], "supersedes"),
        ("31,2,2027-02-03,2027-02-15", ["1", "2", "2", "9"], "supersedes"),
        ("31,2,2027-02-03,2027-02-07", ["1", "2", "9", "9"], "still take effect: 1 (31 at 9 from 2027-02-10)"),
        ("31,3,2027-02-20,", ["1", "1", "9", "3"], "still take effect"),
        ("31,1,2027-01-01,", ["1", "1", "9", "9"], "still take effect"),
    ] {
        let (tables, warnings) = in_turn(&[announced, (&format!("Code,Rate,From,To\n{rows}\n"), &[])]);
        assert_eq!(rates_on(&tables, "31", ["01-20", "02-05", "02-12", "03-01"]), expected, "{rows}");
        assert!(warnings.contains(warning), "{rows}: {warnings}");
    }
}

#[test]
fn a_deleted_prefix_does_not_return_to_an_older_or_announced_rate() {
    let history = "Code,Rate,From\n31,1,2026-01-01\n316,2,2026-01-01\n316,3,2026-06-01\n316,4,2027-03-01\n";
    let deletion = "Code,Rate,From,Status\n316,,2027-02-01,Deleted\n";
    let (tables, _) = in_turn(&[(history, &[]), (deletion, &[("deleted", "removed")])]);
    assert_eq!(rates_on(&tables, "316", ["01-20", "02-02", "03-02"]), ["3", "1", "1"]);
}

#[test]
fn a_prefix_that_a_full_list_drops_ends_when_the_list_takes_effect() {
    let old: (&str, Options<'_>) = ("Code,Rate,From\n31,1,2026-01-01\n316,2,2026-01-01\n3166,8,2026-01-01\n", &[]);
    let new = "Code,Rate,Effective\n31,1,2026-01-01\n316,3,2027-02-01\n";
    for options in [&[("replace", ""), ("from", "2027-02-01")][..], &[("replace", "")]] {
        let (tables, warnings) = in_turn(&[old, (new, options)]);
        assert_eq!(rates_on(&tables, "3166", ["01-31", "02-01"]), ["8", "3"]);
        assert!(warnings.contains("not in the file and end on 2027-02-01: 1 (3166)"), "{warnings}");
    }
    let (tables, _) = in_turn(&[old, (new, &[("replace", ""), ("from", "2027-01-15")])]);
    assert_eq!(rates_on(&tables, "3166", ["01-16"]), ["2"]);
}

#[test]
fn a_legend_or_a_local_currency_in_a_note_stops_the_import() {
    let with_note = |note: &str| import(&format!("{note}\nCode;Rate\n44;0.02\n"), &[]);
    for note in ["Piros = tiltott", "Red rows: premium", "Legend: orange = premium", "All prices in Ft/min"] {
        let error = with_note(note).expect_err(note);
        assert!(error.contains(&format!("the note {note:?} may affect")), "{error}");
    }
    for note in ["=== Europe ===", "Red = increase", "Currency = EUR", "Customer: Blue Telecom", "Ft Lauderdale"] {
        assert_eq!(with_note(note).as_deref(), Ok("44 0.02 0 1/1"), "{note}");
    }
}
