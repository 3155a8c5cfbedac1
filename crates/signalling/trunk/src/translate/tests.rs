//! Numbers as partners of several countries dial them and want them.

use super::*;
use proptest::prelude::*;
use schema::{Dials, Format, Numbering, Short};

fn of(country: &str, area_code: &str, dials: &[Dials]) -> PeerNumberNotation {
    let area_code = (!area_code.is_empty()).then(|| area_code.parse().expect("digits"));
    let country = Some(country.parse().expect("a country"));
    PeerNumberNotation::of(Some(&Numbering { country, area_code, dials: dials.to_vec(), ..Numbering::default() }), None)
}

fn read(dialled: &str, notation: &PeerNumberNotation) -> Result<String, DiallingError> {
    dialled::read(&plain(dialled), notation).map(|read| read.number)
}

fn anywhere(dialled: &str) -> Result<String, DiallingError> {
    read(dialled, &PeerNumberNotation::default())
}

#[test]
fn international_numbers_come_in_with_their_plus() {
    for dialled in [
        "+442071230000",
        "00442071230000",
        "442071230000",
        "tel:+44-20-7123-0000",
        "TEL:+44(20)7123.0000;npdi",
        "+44 20 7123 0000",
    ] {
        assert_eq!(anywhere(dialled).as_deref(), Ok("+442071230000"), "{dialled}");
    }
}

#[test]
fn a_trunk_prefix_after_the_country_code_is_dropped() {
    for (dialled, number) in [
        ("+44(0)9098790123", "+449098790123"),
        ("004409098790123", "+449098790123"),
        ("+44009098790123", "+449098790123"),
        ("+360612345678", "+3612345678"),
        ("+784951234567", "+74951234567"),
        ("+78121234567", "+78121234567"),
        ("+390612345678", "+390612345678"),
    ] {
        assert_eq!(anywhere(dialled).as_deref(), Ok(number), "{dialled}");
    }
}

#[test]
fn a_second_service_code_is_not_taken_for_a_country_code() {
    let code = |text: &str| dialled::service_code(text, &PeerNumberNotation::default()).map(|read| read.number);
    assert_eq!(code("*82*670025261234567"), Err(DiallingError::ServiceCode));
    assert_eq!(code("*21*00442071230000#").as_deref(), Ok("*21*+442071230000#"));
    assert_eq!(code("*67442071230000").as_deref(), Ok("*67+442071230000"));
}

#[test]
fn non_international_numbers_are_unchanged() {
    for dialled in ["112", "*21", "alice", "a.b-c", "02071230000", "+", "", "0", "1234567890123456", "+0123456"] {
        assert_eq!(anywhere(dialled).as_deref(), Ok(dialled));
    }
    assert_eq!(anywhere("1-1-2").as_deref(), Ok("112"));
}

#[test]
fn ten_american_digits_are_never_taken_for_another_country() {
    assert_eq!(anywhere("2025550199"), Err(DiallingError::American));
    assert_eq!(anywhere("4533123456").as_deref(), Ok("+4533123456"), "a number of Denmark");
    let wholesale = PeerNumberNotation::of(Some(&Numbering { dials: vec![Dials::E164], ..Numbering::default() }), None);
    assert_eq!(read("2025550199", &wholesale).as_deref(), Ok("+2025550199"), "whoever says so is believed");
    assert_eq!(shown("2025550199", &PeerNumberNotation::default()), None);
}

#[test]
fn each_country_dials_in_its_own_way() {
    for (country, area_code, dialled, number) in [
        ("GB", "", "020 7123 0000", "+442071230000"),
        ("GB", "", "00 1 202 555 0199", "+12025550199"),
        ("GB", "", "442071230000", "+442071230000"),
        ("GB", "20", "7123 0000", "+442071230000"),
        ("US", "", "202-555-0199", "+12025550199"),
        ("US", "", "1 202 555 0199", "+12025550199"),
        ("US", "", "011 44 20 7123 0000", "+442071230000"),
        ("US", "202", "555-0199", "+12025550199"),
        ("ES", "", "912345678", "+34912345678"),
        ("IT", "", "0612345678", "+390612345678"),
        ("HU", "", "06 1 234 5678", "+3612345678"),
        ("RU", "", "8 495 123 45 67", "+74951234567"),
        ("RU", "", "8 10 44 20 7123 0000", "+442071230000"),
        ("DE", "30", "612345", "+4930612345"),
        ("AU", "", "0011 44 20 7123 0000", "+442071230000"),
        ("GB", "", "+33123456789", "+33123456789"),
    ] {
        assert_eq!(read(dialled, &of(country, area_code, &[])).as_deref(), Ok(number), "{country} {dialled}");
    }
}

#[test]
fn number_that_fits_no_rule_is_rejected_with_the_rule() {
    for (country, area_code, dialled) in [
        ("GB", "", "2071230000"),
        ("GB", "", "33123456789"),
        ("GB", "", "71230000"),
        ("GB", "20", "071230000000"),
        ("US", "", "5550199"),
        ("US", "", "00442071230000"),
        ("US", "", "0442071230000"),
        ("ES", "", "442071230000"),
    ] {
        assert!(
            matches!(read(dialled, &of(country, area_code, &[])), Err(DiallingError::Rule(_))),
            "{country} {dialled}"
        );
    }
    let why = read("2071230000", &of("GB", "", &[])).expect_err("no number").to_string();
    for part in
        ["GB", "+ is understood", "00 before a foreign number", "0 before one", "dials = national, international"]
    {
        assert!(why.contains(part), "{part}: {why}");
    }
}

#[test]
fn extra_dialling_formats_are_accepted_if_configured() {
    let wholesale = of("GB", "", &[Dials::E164]);
    assert_eq!(read("33123456789", &wholesale).as_deref(), Ok("+33123456789"));
    assert!(read("02071230000", &wholesale).is_err() && read("0033123456789", &wholesale).is_err());
    assert_eq!(read("2071230000", &of("GB", "", &[Dials::Nsn])).as_deref(), Ok("+442071230000"));
}

#[test]
fn short_numbers_are_not_expanded_as_local_numbers() {
    let berlin = of("DE", "30", &[]);
    for short in ["110", "116117", "22833", "*21", "alice"] {
        assert_eq!(read(short, &berlin).as_deref(), Ok(short));
    }
}

#[test]
fn callers_may_leave_their_trunk_prefix_out() {
    let london = of("GB", "", &[]);
    for caller in ["2071230000", "02071230000", "442071230000", "+442071230000"] {
        assert_eq!(shown(caller, &london).as_deref(), Some("+442071230000"), "{caller}");
    }
    assert_eq!(shown("004420 7123 0000", &PeerNumberNotation::default()).as_deref(), Some("+442071230000"));
    for none in ["anonymous", "101", ""] {
        assert_eq!((shown(none, &london), shown(none, &PeerNumberNotation::default())), (None, None), "{none}");
    }
}

fn wants(country: &str, called: Format) -> PeerNumberNotation {
    let country = Some(country.parse().expect("a country"));
    let (short, emergency) = (Some(Short::E164), Some(Short::Urn));
    let row =
        Numbering { country, called: Some(called), caller: Some(called), short, emergency, ..Numbering::default() };
    PeerNumberNotation::of(Some(&row), None)
}

#[test]
fn numbers_go_out_as_the_partner_wants_them() {
    for (country, format, own, foreign) in [
        ("GB", Format::Plus, "+442071230000", "+12025550199"),
        ("GB", Format::E164, "442071230000", "12025550199"),
        ("GB", Format::International, "00442071230000", "0012025550199"),
        ("GB", Format::National, "02071230000", "0012025550199"),
        ("GB", Format::Nsn, "2071230000", "0012025550199"),
        ("US", Format::National, "011442071230000", "12025550199"),
        ("US", Format::Nsn, "011442071230000", "2025550199"),
    ] {
        let notation = wants(country, format);
        for (number, text) in [("+442071230000", own), ("+12025550199", foreign)] {
            assert_eq!(egress(number, "", &notation, false), text, "{country} {format}");
            assert_eq!(caller(number, &notation), text, "{country} {format}");
            assert_eq!(sent(text, "", &notation), number, "{country} {format}");
        }
    }
}

#[test]
fn short_and_emergency_numbers_are_written_by_rules_of_their_own() {
    let notation = wants("GB", Format::National);
    assert_eq!(egress("118500", "", &notation, false), "+44118500");
    assert_eq!(egress("999", "99", &notation, true), "urn:service:sos");
    assert_eq!(egress("112", "9900", &PeerNumberNotation::default(), true), "9900112");
    assert_eq!(egress("alice", "", &notation, false), "alice");
}

#[test]
fn the_tech_prefix_stands_in_place_of_the_plus() {
    let usual = PeerNumberNotation::default();
    assert_eq!(egress("+442071230000", "9900", &usual, false), "9900442071230000");
    assert_eq!(egress("+442071230000", "", &usual, false), "+442071230000");
    for dialled in ["9900442071230000", "9900+442071230000", "990000442071230000", "+9900442071230000"] {
        assert!(has_tech_prefix(dialled, "9900"), "{dialled}");
        let rest = without_prefix(dialled, "9900").expect("it is there");
        assert_eq!(read(rest, &usual).as_deref(), Ok("+442071230000"), "{dialled}");
    }
    assert!(has_tech_prefix("77#112", "77#") && !has_tech_prefix("+442071230000", "9900"));
}

#[test]
fn a_number_is_translated_between_partner_formats() {
    let (london, washington) = (of("GB", "", &[]), wants("US", Format::Nsn));
    assert_eq!(restated("020 7123 0000", &london, &washington), "011442071230000");
    assert_eq!(restated("101", &london, &washington), "101");
    assert_eq!(
        restated("442071230000", &PeerNumberNotation::default(), &PeerNumberNotation::default()),
        "442071230000"
    );
}

proptest! {
    #[test]
    fn normalising_twice_changes_nothing(dialled in "[+0-9*#a-z .();-]{0,20}|\\PC{0,12}") {
        if let Ok(once) = anywhere(&dialled) {
            prop_assert!(!once.starts_with('+') || Ok(&once) == anywhere(&once).as_ref());
        }
    }

    #[test]
    fn formatted_numbers_parse_back_unchanged(digits in "[1-9][0-9]{6,14}", prefix in "[0-9#]{0,6}", format in 0..5usize, country in 0..3usize) {
        let format = [Format::Plus, Format::E164, Format::International, Format::National, Format::Nsn][format];
        let notation = wants(["GB", "US", "ES"][country], format);
        let number = format!("+{digits}");
        let text = egress(&number, &prefix, &notation, false);
        prop_assert_eq!(sent(&text, &prefix, &notation), number);
    }
}
