//! Import profiles: their options, how they are stored with a deck and recalled, and the questions of a preview.

use crate::rate_sheets::Options;
use crate::{read, tables_of};
use importer::{
    DeletedPrefixPolicy, FilePreview, ImportList, ImportOptions, RateOptions, Rates, ReadOptions, Zones, date,
};
use schema::resource::Audience;
use schema::{ApplyScope, Deck, Row, RowKey, Tables};
use std::path::Path;

const DECK: &str = "[[deck]]\nname = \"buy\"\ncurrency = \"EUR\"\n";
const QUALIFIERS: &str = "[[zone]]\nname = \"eea\"\nprefixes = [\"33\", \"49\"]\n\
                          [[band]]\nname = \"peak\"\nhours = \"Mon-Fri 08:00-18:00 UTC\"\n";

/// Tables into which sheets are imported on 2027-01-15, as a node does it.
pub(crate) struct Carrier {
    pub(crate) tables: Tables,
    pub(crate) preview: FilePreview,
    warnings: String,
}

impl Carrier {
    pub(crate) fn new() -> Self {
        Self {
            tables: tables_of(&[DECK, QUALIFIERS].concat()),
            preview: FilePreview::default(),
            warnings: String::new(),
        }
    }

    /// Imports a sheet and stores its profile. Returns the deck's rates, or the errors.
    pub(crate) fn import(&mut self, text: &str, options: Options<'_>) -> Result<String, String> {
        let mut profile = ImportOptions::default();
        for (option, value) in options.iter().filter(|(option, _)| *option != "replace") {
            profile.set(option, value).map_err(|error| error.to_string())?;
        }
        let head = Deck::clone(&self.tables.decks()["buy"].head);
        let stored = head.import.clone().unwrap_or_default();
        let (replace, now) = (options.contains(&("replace", "")), date("2027-01-15").expect("a day"));
        let (deck, deleted) = (head.name.clone(), DeletedPrefixPolicy::Closed);
        let rates = RateOptions { deck, from: None, replace, dates: None, decimal: None, deleted, now };
        let reading = ReadOptions { profile, stored: stored.clone(), ..ReadOptions::default() };
        let mut reader = Rates::new(Path::new("r.csv"), rates).with(reading).with_tables(&self.tables);
        reader.feed(text.as_bytes());
        let (list, preview) = reader.finish_with_preview();
        self.preview = preview;
        let joined = |errors: Vec<schema::Error>| errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n");
        let mut list = list.map_err(joined)?;
        list.check(&self.tables).map_err(joined)?;
        list.complete(&self.tables);
        self.warnings = list.report().warnings.join("\n");
        let mut change = list.change(&self.tables).map_err(joined)?;
        change.put.push(Row::Deck(Deck { import: Some(self.preview.profile.added_to(&stored)), ..head }.into()));
        self.tables.apply(&change).map_err(joined)?;
        Ok(self.rates())
    }

    /// The rates, as `44 band=peak 0.01 first:0.02 fee:0.1 60/1 from:2027-02-01`, without their defaults.
    fn rates(&self) -> String {
        let day = |label: &str, at: Option<primitives::clock::Wall>| {
            at.map(|at| format!("{label}:{}", jiff::Timestamp::from_millisecond(at.0 as i64).expect("a time")))
        };
        let rate = |price: schema::Price| {
            let parts = [
                Some(price.prefix.to_string()),
                (!price.qualifier.is_none()).then(|| price.qualifier.to_string()),
                Some(if price.closed { "blocked".to_owned() } else { price.rate.normalize().to_string() }),
                price.first_rate.map(|rate| format!("first:{rate}")),
                (!price.connect_fee.is_zero()).then(|| format!("fee:{}", price.connect_fee)),
                ((price.initial, price.next) != (1, 1)).then(|| format!("{}/{}", price.initial, price.next)),
                day("from", price.from),
                day("to", price.to),
            ];
            parts.into_iter().flatten().collect::<Vec<_>>().join(" ").replace("T00:00:00Z", "")
        };
        self.tables.decks()["buy"].prices().map(rate).collect::<Vec<_>>().join("; ")
    }

    fn apply(&mut self, toml: &str) {
        let change = self.tables.plan_change(&read(toml).expect("it reads"), ApplyScope::Merge).expect("it is valid");
        self.tables.apply(&change).expect("it applies");
    }
}

const WEEKLY_SHEET: &str =
    "Dial,Gold,Restricted,Promo,Start\n31,0.01,no,0.5,2027-02-01 10:00\n316,0.05,yes,0.5,2027-02-01 10:00\n";
const ANSWERS: Options<'_> = &[
    ("column", "Dial=prefix"),
    ("column", "Gold=rate"),
    ("column", "Restricted=closed"),
    ("ignore_column", "Promo"),
    ("column", "Start=from"),
    ("timezone", "+01:00"),
    ("increment", "60/1"),
];

fn answered() -> Carrier {
    let mut carrier = Carrier::new();
    carrier.import(WEEKLY_SHEET, ANSWERS).expect("every question is answered");
    carrier
}

#[test]
fn the_next_sheet_needs_no_options_and_given_ones_override_stored_ones() {
    let mut carrier = answered();
    let next = "Dial,Gold,Restricted,Promo,Start\n32,0.02,no,0.7,2027-02-08 10:00\n";
    assert!(carrier.import(next, &[]).expect("stored").ends_with("32 0.02 60/1 from:2027-02-08T09:00:00Z"));
    assert_eq!(carrier.warnings, "");
    carrier.import(next, &[("column", "promo=connect_fee"), ("increment", "6/6")]).expect("overridden");
    assert!(carrier.import(&next.replace("32", "33"), &[]).expect("stored").contains("33 0.02 fee:0.7 6/6"));
    assert_eq!(carrier.tables.decks()["buy"].head.import.as_ref().map(Vec::len), Some(1));
    carrier.import(next, &[("layout", "new")]).expect_err("no stored option applies");
}

#[test]
fn a_changed_layout_is_named_and_stops_the_import_if_a_mapped_column_is_gone() {
    let renamed = "Dial,Gold,Closed?,Promo,Start\n32,0.02,yes,0.7,2027-02-08\n";
    let error = answered().import(renamed, &[]).expect_err("a mapped column is gone");
    assert!(
        error.contains("layout has changed") && error.contains("`Closed?`; missing columns: `Restricted`"),
        "{error}"
    );
    assert!(answered().import(renamed, &[("column", "Closed?=closed")]).expect("remapped").contains("32 blocked"));
    let shorter = "Dial,Gold,Promo,Start\n32,0.02,0.7,2027-02-08\n";
    answered().import(shorter, &[]).expect_err("the prefixes may be blocked in another way now");
    let mut carrier = answered();
    carrier.import(shorter, &[("layout", "changed")]).expect("confirmed");
    for text in [shorter, WEEKLY_SHEET] {
        carrier.import(text, &[]).expect("both layouts are known");
        assert_eq!(carrier.warnings, "");
    }
    let mut carrier = answered();
    carrier
        .import("Gold,Dial,Restricted,Start,ISO\n0.02,32,no,2027-02-08,BE\n", &[])
        .expect("every mapped column is there");
    assert!(carrier.warnings.contains("(new columns: `ISO`; missing columns: `Promo`)"), "{}", carrier.warnings);
}

#[test]
fn stored_options_never_reach_another_kind_of_sheet_unasked() {
    let mut carrier = Carrier::new();
    carrier.import("Area,Code,Price\nLondon,020,0.01\n", &[("country_prefix", "44")]).expect("national");
    let own = "prefix,rate\n33,0.02\n";
    assert!(carrier.import(own, &[]).expect_err("unrelated").contains("--layout new"));
    assert_eq!(carrier.import(own, &[("layout", "new")]).as_deref(), Ok("33 0.02 from:2027-01-15; 4420 0.01"));
    let mut carrier = Carrier::new();
    carrier.import("31,0.01\n", &[("column", "1=prefix"), ("column", "2=rate")]).expect("by number");
    assert_eq!(carrier.import("32,0.02\n", &[]).as_deref(), Ok("31 0.01; 32 0.02 from:2027-01-15"));
    assert!(carrier.import("33,0.5,0.03\n", &[]).expect_err("shifted").contains("layout has changed"));
}

#[test]
fn profiles_are_exported_kept_by_apply_and_hidden_from_customers() {
    let mut carrier = answered();
    let exported = carrier.tables.to_toml();
    assert!(exported.contains("ignore_column = [\"Promo\"], increment = \"60/1\""), "{exported}");
    assert_eq!(tables_of(&exported).to_toml(), exported);
    carrier.apply(DECK);
    assert_eq!(carrier.tables.to_toml(), exported);
    carrier.apply("[[account]]\nname = \"a\"\ncurrency = \"EUR\"\nsell_deck = \"buy\"\n");
    let shown = |audience| carrier.tables.show(&RowKey::Deck("buy".into()), &audience).expect("visible").row;
    assert_eq!(shown(Audience::Provider)["import"][0]["timezone"], "+01:00");
    assert!(shown(Audience::Customer("a".into()))["import"].is_null());
    carrier.apply(&format!("{DECK}import = []\n"));
    assert_eq!(carrier.tables.decks()["buy"].head.import, None);
    assert!(read(&format!("{DECK}[[deck.import]]\ntimezone = \"Mars\"\n")).is_err());
}

#[test]
fn following_the_answers_of_the_preview_leads_to_an_import() {
    let (mut carrier, mut options) = (Carrier::new(), Vec::new());
    for wanted in ["Dial=prefix", "Gold=rate", "Restricted=closed", "Promo", "Start=from", "UTC"] {
        carrier.import(WEEKLY_SHEET, &options).expect_err("a question is open");
        assert_eq!(carrier.preview.rows[1][..3], ["316", "0.05", "yes"]);
        let mut answers = carrier.preview.questions.iter().flat_map(|question| &question.answers);
        options.push((answers.find(|answer| answer.value == wanted).expect(wanted).option, wanted));
    }
    assert_eq!(carrier.preview.questions.len(), 1, "both rows lack the time zone, which is one question");
    carrier.import(WEEKLY_SHEET, &options).expect("every question is answered");
    assert_eq!(carrier.preview.columns[2..4], [("Restricted".to_owned(), Some("closed")), ("Promo".to_owned(), None)]);
}

#[test]
fn the_date_in_a_title_is_read_again_from_each_sheet() {
    let sheet = |title: &str| format!("{title}\nCode,Rate\n31,1\n");
    let mut carrier = Carrier::new();
    let error = carrier.import(&sheet("Valid from:,1 Feb 2027"), &[]).expect_err("a date");
    assert!(error.contains("--from-note \"Valid from\""), "{error}");
    carrier.import(&sheet("Valid from:,1 Feb 2027"), &[("from_note", "Valid from")]).expect("answered");
    let rates = carrier.import(&sheet("Valid from:,8 Feb 2027"), &[]);
    assert_eq!(rates.as_deref(), Ok("31 1 from:2027-02-01; 31 1 from:2027-02-08"));
    for title in ["Price list", "Valid from:,03/04/2027", "Valid from:,2027-03-01 14:00", "Valid from:,March 2027"] {
        carrier.import(&sheet(title), &[]).expect_err(title);
    }
}

/// Checks sheets that import with their options. Those that have options must be rejected without them.
fn check(cases: &[(&str, Options<'_>, &str)]) {
    for (text, options, expected) in cases {
        assert_eq!(Carrier::new().import(text, options).as_deref(), Ok(*expected), "{text}");
        assert!(options.is_empty() || Carrier::new().import(text, &[]).as_deref() != Ok(*expected), "{text}");
    }
}

#[test]
fn options_replace_editing_the_sheet() {
    check(&[
        ("Code,Rate\n020,1\n161,2\n+3531,3\n", &[("country_prefix", "44")], "3531 3; 44161 2; 4420 1"),
        ("Code,Rate\n06,1\n", &[("country_prefix", "+39")], "3906 1"),
        ("Code,Rate\n1868-2900,1\n30-31,2\n", &[("dash", "join")], "18682900 1; 3031 2"),
        ("Code,Rate\n3461-62,1\n", &[("dash", "range")], "3461 1; 3462 1"),
        ("Code,Rate (EUR/30s)\n31,0.01\n", &[("column", "2=rate"), ("rate_unit", "whole/30")], "31 0.02"),
        ("Code,Rate (ct),Setup fee\n31,2,15\n", &[("fee_unit", "cents")], "31 0.02 fee:0.15"),
        ("Code,Rate\n31,1\n31,3\n31,2\n", &[("duplicates", "highest")], "31 3"),
        ("Code,Rate\n31,1\n32,1\n321,1\n", &[("prefix_increment", "32=60/60")], "31 1; 32 1 60/60; 321 1 60/60"),
        ("Code,Rate,Open\n31,1,x\n32,1,\n", &[("remark", "(empty)=closed")], "31 1; 32 blocked"),
        ("Code,Rate,Monthly,Setup\n31,1,,9\n", &[("ignore_column", "Setup")], "31 1"),
        ("Code,Rate,Effective\n31,1,Immediately\n32,1,2027-03-01\n", &[], "31 1; 32 1 from:2027-03-01"),
        ("NPA,NXX,Rate\n305,440,0.004\n", &[], "1305440 0.004"),
    ]);
}

#[test]
fn several_price_columns_become_qualified_rates() {
    check(&[
        (
            "NPANXX,Inter,Intra,IJ Rate\n305440,1,2,3\n",
            &[],
            "1305440 jurisdiction=indeterminate 3; 1305440 jurisdiction=interstate 1; 1305440 jurisdiction=intrastate 2",
        ),
        (
            "NPANXX,Rate,Intrastate\n305440,1,2\n",
            &[("column", "Intrastate=rate:jurisdiction=intrastate")],
            "1305440 1; 1305440 jurisdiction=intrastate 2",
        ),
        (
            "Code,Day (ct),Night\n31,2,0.01\n32,,0.03\n33,N/A,0.04\n",
            &[("column", "Day (ct)=rate:band=peak"), ("column", "Night=rate")],
            "31 0.01; 31 band=peak 0.02; 32 0.03; 33 0.04; 33 band=peak blocked",
        ),
        ("Code,Price 1,Price N,Interval 1\n31,2,1,60\n32,1,1,60\n", &[], "31 1 first:2 60/1; 32 1 60/1"),
    ]);
    let mut carrier = Carrier::new();
    carrier.import("NPANXX,Inter,Intra\n305440,,2\n", &[]).expect("one price");
    assert!(carrier.warnings.contains("a shorter prefix applies: 1 (first on line 2)"), "{}", carrier.warnings);
    let error = Carrier::new().import("Code,Sun\n31,1\n", &[("column", "Sun=rate:band=weekend")]).expect_err("no band");
    assert!(error.contains("the band `weekend` does not exist"), "{error}");
}

#[test]
fn origin_labels_and_surcharges_become_qualified_rates() {
    check(&[
        (
            "Code,Origin,Rate\n31,EEA,1\n31,Rest of world,2\n31,No CLI,3\n",
            &[("origin", "rest of world=any"), ("origin", "No CLI=invalid")],
            "31 2; 31 origin=eea 1; 31 origin=invalid 3",
        ),
        (
            "Code,Rate,Setup fee,Origin,Surcharge\n31,1,5,EEA,0.2\n32,2,0,,\n",
            &[("column", "Surcharge=rate:surcharge")],
            "31 1 fee:5; 31 origin=eea,surcharge 0.2; 32 2",
        ),
        (
            "Origin,Extra\nEEA,0.2\n",
            &[("prefix", "33"), ("column", "Extra=rate:surcharge")],
            "33 origin=eea,surcharge 0.2",
        ),
        ("prefix,band,surcharge,rate\n31,peak,true,1\n31,,,2\n", &[], "31 2; 31 band=peak,surcharge 1"),
    ]);
    let mut carrier = Carrier::new();
    carrier.import("Code,Rate\n31,1\n32,2\n", &[]).expect("the base rates");
    let options = [("column", "Extra=rate:origin=invalid,surcharge"), ("replace", "")];
    carrier.import("Code,Extra\n31,5\n", &options).expect("surcharges");
    let rates = carrier.import("Code,Extra\n32,6\n", &options[1..]);
    assert_eq!(rates.as_deref(), Ok("31 1; 32 2; 32 origin=invalid,surcharge 6 from:2027-01-15"));
}

#[test]
fn listed_caller_prefixes_become_a_zone_that_a_later_list_replaces() {
    let sheet = |callers: &str| format!("Code,Callers,Rate\n31,,2\n31,\"{callers}\",1\n");
    let mut carrier = Carrier::new();
    let first = carrier.import(&sheet("49, 33"), &[("column", "Callers=origin_prefixes")]).expect("a zone");
    assert_eq!(carrier.import(&sheet("33, 49"), &[]), Ok(first));
    carrier.import(&sheet("33, 34"), &[]).expect("another zone");
    let zones = carrier.tables.decks()["buy"].prices().filter_map(|price| {
        let zone = &carrier.tables.zones()[price.qualifier.conditions().origin?];
        Some((zone.prefixes.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "), price.to.is_some()))
    });
    let zones: std::collections::BTreeSet<_> = zones.collect();
    assert_eq!(zones, [("33 34".to_owned(), false), ("33 49".to_owned(), true)].into());
}

#[test]
fn a_list_of_origins_defines_the_zones_that_a_sheet_names() {
    let mut carrier = Carrier::new();
    let mut reader = Zones::new(Path::new("z.csv"), Some("buy".into()));
    reader.feed(b"Origin Group;Country;Code\nEEA;France;33\nGroup 2;USA;1\nEEA;Iberia;34, 351\n");
    let change = reader.finish().expect("it reads").change(&carrier.tables).expect("it is valid");
    carrier.tables.apply(&change).expect("it applies");
    assert_eq!(carrier.tables.zones()["buy-eea"].prefixes.len(), 3);
    let rates = carrier.import("Code,Origin,Rate\n31,EEA,1\n31,Group 2,2\n", &[]);
    assert_eq!(rates.as_deref(), Ok("31 origin=buy-eea 1; 31 origin=buy-group-2 2"));
}

#[test]
fn a_stored_unit_is_asked_for_again_when_its_column_changes() {
    for later in ["Name,Code,Rate (EUR/min)\nUK,44,0.013\n", "Name,Code,Rate\nUK,44,0.013 EUR\n"] {
        let mut carrier = Carrier::new();
        carrier.import("Name,Code,Rate\nUK,44,1.2\n", &[("rate_unit", "cents")]).expect("cents");
        assert!(carrier.import(later, &[]).expect_err(later).contains("--rate-unit"));
        carrier.import(later, &[("layout", "changed")]).expect_err("that does not confirm a unit");
        assert_eq!(
            carrier.import(later, &[("rate_unit", "whole")]).as_deref(),
            Ok("44 0.012 to:2027-01-15; 44 0.013 from:2027-01-15")
        );
    }
}

#[test]
fn a_changed_or_missing_note_stops_the_options_that_restate_it() {
    let sheet =
        |both: &str| format!("All destinations in this list are billed in increments of {both}\nCode,Rate\n31,1\n");
    let mut carrier = Carrier::new();
    carrier.import(&sheet("60/60"), &[("increment", "60/60"), ("ignore_note", "All destinations")]).expect("answered");
    carrier.import(&sheet("60/60"), &[]).expect("the same note");
    carrier.import(&sheet("30/6"), &[]).expect_err("another increment");
    let bare = "Code,Rate\n31,1\n";
    assert!(carrier.import(bare, &[]).expect_err("no note").contains("--increment may be wrong"));
    carrier.import(bare, &[("layout", "changed")]).expect("confirmed");
    carrier.import(bare, &[]).expect("the note is forgotten");
}

#[test]
fn the_answer_to_a_long_note_is_stored_until_a_figure_in_it_changes() {
    let terms = "Traffic of any other kind is outside this offer – sorry. ".repeat(40);
    let sheet = |both: &str| format!("Code,Rate\n52,1\n\n\"Remarks: {terms}Mexico is billed {both}\"\n");
    let mut carrier = Carrier::new();
    let first = carrier.import(&sheet("60/6"), &[("ignore_note", "Remarks:"), ("prefix_increment", "52=60/6")]);
    assert_eq!(first.as_deref(), Ok("52 1 60/6"));
    for _ in 0..2 {
        assert_eq!(carrier.import(&sheet("60/6"), &[]), first);
    }
    let error = carrier.import(&sheet("60/60"), &[]).expect_err("another increment");
    assert!(error.contains("--ignore-note"), "{error}");
}

#[test]
fn one_answer_is_stored_for_many_notes_with_and_without_figures() {
    let sheet = |notes: usize| {
        let lines = (0..notes).map(|number| format!("Remarks: a fee of 0.{number} applies\n")).collect::<Vec<_>>();
        format!("Code,Rate\n52,1\nRemarks: dialler traffic is blocked\n{}", lines.concat())
    };
    let mut carrier = Carrier::new();
    carrier.import(&sheet(50), &[("ignore_note", "Remarks:")]).expect("answered");
    carrier.import(&sheet(50), &[]).expect("the same notes");
    let mut carrier = Carrier::new();
    carrier.import(&sheet(300), &[("ignore_note", "Remarks:")]).expect("answered");
    assert!(carrier.warnings.contains("only 256 ignored notes are stored"), "{}", carrier.warnings);
}

#[test]
fn a_flat_price_or_a_block_ends_qualified_rates_but_not_surcharges() {
    let mut carrier = Carrier::new();
    let first =
        "prefix,origin,surcharge,rate\n31,,,2\n31,eea,,1\n31,invalid,true,5\n32,,,2\n32,eea,,1\n33,,,2\n33,eea,,1\n";
    carrier.import(first, &[]).expect("qualified");
    let rates = carrier.import("prefix,rate\n31,3\n32,blocked\n33,2\n", &[]).expect("flat");
    let ended = "31 2 to:2027-01-15; 31 origin=eea 1 to:2027-01-15; 31 origin=invalid,surcharge 5; \
                 31 3 from:2027-01-15; 32 2 to:2027-01-15; 32 origin=eea 1 to:2027-01-15; \
                 32 blocked from:2027-01-15; 33 2; 33 origin=eea 1";
    assert_eq!(rates, ended);
    assert!(carrier.warnings.contains("precedence: 1 (33 for origin=eea at 1)"), "{}", carrier.warnings);
    let rates = carrier.import("prefix,rate,from,to\n33,blocked,2027-02-01,2027-03-01\n", &[]).expect("temporary");
    assert!(rates.contains("33 origin=eea 1 to:2027-02-01") && rates.ends_with("eea 1 from:2027-03-01"), "{rates}");
}

#[test]
fn columns_of_seconds_are_offered_as_increments() {
    let error = Carrier::new().import("Code,Rate,Min,Inc\n52,0.02,60,60\n", &[]).expect_err("unmapped");
    assert!(
        error.contains("(initial, next)") && error.contains("(next, initial") && !error.contains("first_rate"),
        "{error}"
    );
}

#[test]
fn a_band_is_found_by_its_hours() {
    let sheet = "prefix,band_hours,rate\n31,Mon-Fri 08:00-18:00 UTC,1\n";
    assert_eq!(Carrier::new().import(sheet, &[]).as_deref(), Ok("31 band=peak 1"));
    Carrier::new().import(&sheet.replace("18", "19"), &[]).expect_err("no such band");
}

#[test]
fn a_list_of_origins_reports_the_prefixes_that_it_removes() {
    let mut reader = Zones::new(Path::new("z.csv"), None);
    reader.feed(b"zone,prefix\neea,33\n");
    let mut list = reader.finish().expect("it reads");
    list.complete(&Carrier::new().tables);
    assert!(list.report().warnings.concat().ends_with("1 (first: 49 from eea)"));
}

#[test]
fn local_callers_are_those_in_the_country_of_the_destination() {
    let sheet = "Name,Origination Prefixes,Code,Rate\nSpain,,346,9\nSpain from EEA,33,346,2\nSpain,local,346,1\nItaly,local,393,3\n";
    let mut carrier = Carrier::new();
    carrier.import(sheet, &[]).expect("no option is needed");
    let callers = |rate: u8| {
        let price = carrier.tables.decks()["buy"].prices().find(|price| price.rate == rate.into()).expect("a rate");
        carrier.tables.zones()[price.qualifier.conditions().origin.expect("a zone")].prefixes[0].to_string()
    };
    assert_eq!([1, 2, 3].map(callers), ["34", "33", "39"]);
    let error = Carrier::new().import(&sheet.replace("393", "1876"), &[]).expect_err("many countries share the code 1");
    assert!(error.contains("--origin \"local=ZONE\""), "{error}");
}

#[test]
fn a_column_of_zeros_is_asked_about_once_it_has_a_value() {
    let (mut carrier, sheet) = (Carrier::new(), |cell: &str| format!("Code,Rate,Aufbau\n31,1,{cell}\n"));
    carrier.import(&sheet("0"), &[]).expect_err("an unknown column");
    let proposed = carrier.preview.questions[0].answers.iter().find(|answer| answer.is_proposed).unwrap().clone();
    carrier.import(&sheet("0"), &[(proposed.option, &proposed.value)]).expect("accepted");
    carrier.import(&sheet("0.00"), &[]).expect("still zero");
    for cell in ["0.05", "3", "Y", "blocked"] {
        assert!(carrier.import(&sheet(cell), &[]).expect_err(cell).contains("`Aufbau`"));
    }
}
