//! Countries in rate sheets: names that contradict their prefix, tech prefixes, and increments by country.

use crate::import_profiles::Carrier;
use crate::rate_sheets::import;
use schema::Row;

const DESTINATIONS: [(&str, &str); 6] = [
    ("1876", "Jamaica"),
    ("20", "Egypt"),
    ("212", "MOROCCO, Morocco - Fixed"),
    ("44", "United Kingdom"),
    ("92", "Pakistan"),
    ("9230012", "Pakistan Mobile"),
];
const RATES: &str = "1876 1; 20 1; 212 1; 44 1; 92 1; 9230012 1";

fn sheet(rows: &[&str]) -> String {
    format!("Destination;Prefix;Rate\n{};1\n", rows.join(";1\n"))
}

fn tariff(tech_prefixes: &[&str]) -> String {
    let mut rows = Vec::new();
    for tech_prefix in tech_prefixes {
        rows.extend(DESTINATIONS.map(|(code, name)| format!("{name};{tech_prefix}{code}")));
    }
    sheet(&rows.iter().map(String::as_str).collect::<Vec<_>>())
}

/// The option and value of the first answer to the only question about a sheet.
#[track_caller]
fn only_question(carrier: &mut Carrier, sheet: &str) -> (&'static str, String) {
    let error = carrier.import(sheet, &[]).expect_err(sheet);
    assert_eq!(carrier.preview.questions.len(), 1, "{error}");
    let answer = &carrier.preview.questions[0].answers[0];
    (answer.option, answer.value.clone())
}

#[test]
fn a_name_that_contradicts_a_prefix_under_1_stops_the_import() {
    for row in [
        "Morocco;1212",
        "Morocco MA;1212",
        "Pakistan;192",
        "United Kingdom;1447",
        "GEORGIA, Georgia;1995",
        "Jamaica Mobile;1246",
        "Jamaica;1",
        "St. Lucia;1784",
        "USA;1876",
        "Canada;1212",
    ] {
        let (option, _) = only_question(&mut Carrier::new(), &sheet(&["France;33", "Spain;34", row]));
        assert_eq!(option, "remark", "{row}");
    }
}

#[test]
fn north_american_places_import_without_questions() {
    let rows = [
        "USA;1",
        "Georgia;1404",
        "Mexico MO;1573581",
        "Jamaica, NY;1718262",
        "Lebanon, New Hampshire;1603448",
        "Panama City FL;1850215",
        "New Mexico;1505",
        "Canada Toronto;1416",
        "Canada Toll Free;1800",
        "USA/Canada;1604",
        "USA Puerto Rico;1787",
        "US Virgin Islands;1340",
        "Jamaica;1876",
        "Dominican Republic;1809",
        "Dominica;1767",
        "St. Kitts & Nevis;1869",
        "Samoa (American);1684",
        "Netherlands Antilles St Maarten;1721",
    ];
    assert_eq!(import(&sheet(&rows), &[]).err(), None);
}

#[test]
fn towns_without_their_state_need_one_answer_that_covers_no_other_name() {
    let mut rows = vec!["Boston;1617200", "Lebanon;1603448", "Lebanon;1615443", "Mexico;1573581", "Peru;1765472"];
    let mut carrier = Carrier::new();
    let (option, value) = only_question(&mut carrier, &sheet(&rows));
    carrier.import(&sheet(&rows), &[(option, &value)]).expect("confirmed");
    carrier.import(&sheet(&rows), &[]).expect("the answer is stored");
    rows.push("Morocco;1212");
    only_question(&mut carrier, &sheet(&rows));
}

#[test]
fn a_tech_prefix_is_offered_once_and_stored() {
    for tech_prefix in ["1", "7", "44", "8001", "101#", "0", "001", "0099#", "1234567890"] {
        let text = tariff(&[tech_prefix]);
        let mut carrier = Carrier::new();
        assert_eq!(only_question(&mut carrier, &text), ("tech_prefix", tech_prefix.to_owned()));
        assert_eq!(carrier.import(&text, &[("tech_prefix", tech_prefix)]).as_deref(), Ok(RATES));
        assert_eq!(carrier.import(&text, &[]).as_deref(), Ok(RATES));
    }
}

#[test]
fn tech_prefixes_are_found_in_long_files_several_products_and_files_without_names() {
    let long: Vec<String> = (0..500).map(|number| format!("Pakistan {number};5592{number}")).collect();
    let long = sheet(&long.iter().map(String::as_str).collect::<Vec<_>>());
    assert_eq!(only_question(&mut Carrier::new(), &long).1, "55");
    let products = tariff(&["1", "2"]);
    assert_eq!(only_question(&mut Carrier::new(), &products).1, "1,2");
    assert_eq!(Carrier::new().import(&products, &[("tech_prefix", "1,2")]).as_deref(), Ok(RATES));
    let nameless = "Prefix,Rate\n77#44,1\n77#33,1\n";
    assert_eq!(only_question(&mut Carrier::new(), nameless).1, "77#");
    assert_eq!(Carrier::new().import(nameless, &[("tech_prefix", "77")]).as_deref(), Ok("33 1; 44 1"));
    assert_eq!(Carrier::new().import(nameless, &[("tech_prefix", "none")]).as_deref(), Ok("77#33 1; 77#44 1"));
}

#[test]
fn a_tech_prefix_must_begin_every_prefix() {
    let mut carrier = Carrier::new();
    let listed = carrier.import(&sheet(&["Pakistan;19230-19231, 19234"]), &[("tech_prefix", "1")]);
    assert_eq!(listed.as_deref(), Ok("9230 1; 9231 1; 9234 1"));
    assert_eq!(only_question(&mut carrier, &sheet(&["France;33", "Spain;34"])).0, "tech_prefix");
    assert!(carrier.import(&sheet(&["All;1"]), &[]).expect_err("no prefix").contains("only a tech prefix"));
    assert!(carrier.import("", &[("tech_prefix", "1x")]).expect_err("a letter").contains("for example 101#"));
}

#[test]
fn now_and_never_are_dates() {
    let text = "Action,Prefix,Price 1,Price N,Activation Date,Expiration Date\n\
                A,33,1,1,Now,Never\nA,34,1,1,2027-01-01,NOW\n";
    assert_eq!(Carrier::new().import(text, &[]).as_deref(), Ok("33 1; 34 1 from:2027-01-01 to:2027-01-15"));
}

#[test]
fn increments_can_be_given_by_country() {
    let text = "Prefix,Rate\n1,1\n1416,1\n1809,1\n1829,1\n1869,1\n52,1\n521,1\n7,1\n77,1\n";
    let options =
        ["mexico=60/60", "USA=6/6", "Dominican Republic=30/6", "St. Kitts & Nevis=60/1", "KZ=60/60", "1829=60/6"]
            .map(|value| ("prefix_increment", value));
    let rates = "1 1 6/6; 1416 1; 1809 1 30/6; 1829 1 60/6; 1869 1 60/1; 52 1 60/60; 521 1 60/60; 7 1; 77 1 60/60";
    let mut carrier = Carrier::new();
    assert_eq!(carrier.import(text, &options).as_deref(), Ok(rates));
    let replaced = [("prefix_increment", "52=30/30"), ("prefix_increment", "United States=12/6")];
    let later = carrier.import("Prefix,Rate\n1212,1\n1849,1\n522,1\n", &replaced).expect("stored");
    for rate in ["1212 1 12/6", "1849 1 30/6", "522 1 30/30"] {
        assert!(later.contains(rate), "{later}");
    }
    for (value, hint) in [("Mexiko=60/60", "English name"), ("Jersey=60/60", "give its prefixes")] {
        assert!(import(text, &[("prefix_increment", value)]).expect_err(value).contains(hint));
    }
}

#[test]
fn options_that_an_older_node_cannot_read_are_withheld_from_it() {
    let gate = schema::VersionGate::from_node("old", 23);
    for (option, value, is_known) in [
        ("tech_prefix", "none", false),
        ("prefix_increment", "Jamaica=60/60", false),
        ("prefix_increment", "Mexico=60/60", true),
    ] {
        let mut carrier = Carrier::new();
        carrier.import("Prefix,Rate\n52,1\n", &[(option, value)]).expect(value);
        let row = Row::Deck(carrier.tables.decks()["buy"].head.clone());
        assert_eq!(gate.check([&row], None).is_ok(), is_known, "{value}");
    }
}
