//! Published layouts import without options, and notations that could be misread stop the import.

use crate::rate_sheets::import;

const YETI: &str = "Id,Enabled,Prefix,Rate group name,Reject calls,Rate policy name,Initial interval,Next interval,\
    Initial rate,Next rate,Connect fee,Dp margin fixed,Valid from,Valid till,Asr limit,Routing tag mode name\n\
    1,true,44,Retail,false,Fixed,60,1,0.02,0.01,0.5,0.0,2027-02-01 02:00:00 +0200,2031-01-15 00:00:00 UTC,0.3,OR\n\
    2,false,44,Retail,false,Fixed,1,1,0.9,0.9,0,0.0,2027-02-01 00:00:00 UTC,,0.0,OR\n\
    3,true,449,Retail,true,Fixed,1,1,0.9,0.9,0,0.0,2027-02-01 00:00:00 UTC,,0.0,OR\n";
const ASTPP: &str = "Code,Destination,Country,Connection Cost(EUR),Grace Time,Cost / Min(EUR),Initial Increment,\
    Increment,Rate Group,Created Date,Status\n\
    44,--,--,0.1,0,0.02,30,6,default,2026-01-15 10:00:00,Active\n233,Ghana,Ghana,0,0,0.3,60,60,default,,Inactive\n";

#[track_caller]
fn assert_stops(sheet: &str, reason: &str) {
    assert!(import(sheet, &[]).is_err_and(|error| error.contains(reason)), "{:?}", import(sheet, &[]));
}

#[test]
fn known_layouts_import_unaided() {
    let sippy = "Action [A|D|U|S|SA],Id,Prefix,Country,Interval 1,Interval N,Price 1,Price N,Forbidden,Grace Period,\
        Activation Date,Expiration Date\nSA,,233,GHANA,60,1,0.4,0.3,0,1,NOW,\nD,7,23324,GHANA,1,1,0.1,0.1,0,1,,\n\
        ,8,53,CUBA,1,1,1,1,1,1,,\n";
    let porta = "Destination,Description,First Interval,Next Interval,First Price,Next Price,Effective From,\
        Preference,Forbidden,Payback Rate,Formula,Discontinued\n44,UK,60,6,0.02,0.01,2027-02-21,5,N,,,N\n\
        233,Ghana,1,1,0.3,0.3,2027-02-21,5,N,N,,Y\n";
    let magnus = "Provider;Prefix;Destination;Buy price;Buy price initblock;Buy price increment\nA;44;UK;0.008;30;6\n";
    let tata = "Destination,City Code(s),Price(€),Effective Date,Prime Assurance,Comments,Service Level\n\
        Ghana - Mobile,233-240,0.25,21-Feb-27,Y,,Prime\nMexico,52,0.01,21-Feb-27,,,Prime\n,,,\nSigned: A,,1-Feb-27\n";
    let sheets = [YETI, ASTPP, sippy, porta, magnus, tata];
    let rates = [
        "44 0.01 0.02 0.5 60/1 2027-02-01 2031-01-15; 449 blocked 2027-02-01",
        "44 0.02 0.1 30/6",
        "233 0.3 0.4 0 60/1; 53 blocked",
        "44 0.01 0.02 0 60/6 2027-02-21",
        "44 0.008 0 30/6",
        "233240 0.25 0 1/1 2027-02-21; 52 0.01 0 60/60 2027-02-21",
    ];
    assert_eq!(sheets.map(|sheet| import(sheet, &[]).unwrap_or_else(|error| error)), rates);
}

#[test]
fn terms_of_a_known_layout_that_a_deck_cannot_express_stop_the_import() {
    assert_stops(&YETI.replace("Fixed", "Based on used dialpeer"), "depends on the vendor's");
    assert_stops(&YETI.replacen("Retail", "Gold", 1), "several rate groups");
    let deducted = ASTPP.replace("0.1,0,", "0.1,5,");
    assert_stops(&deducted, "deducts these seconds");
    assert_eq!(import(&deducted, &[("ignore_column", "Grace Time")]), import(ASTPP, &[]));
}

#[test]
fn prefixes_must_agree_with_each_other_and_with_their_name() {
    let sheet = |row: &str| format!("Destination;Prefix;Rate\n{row};0.1\n");
    for row in ["Australia;61 38,39", "Melbourne;+61-38, 39", "Melbourne;61 38, 6139", "Melbourne;61 38, 61 39"] {
        assert_eq!(import(&sheet(row), &[]).as_deref(), Ok("6138 0.1 0 1/1; 6139 0.1 0 1/1"), "{row}");
    }
    for row in ["Georgia;1404", "Congo DR;243", "Guinea Bissau;245", "Kosovo Mobile;37744", "Europe;33, 49"] {
        assert!(import(&sheet(row), &[]).is_ok(), "{row}");
    }
    assert_stops(&sheet("Melbourne;6138, 39"), "in different countries");
    assert_stops(&sheet("Australia;61 38,61"), "can be 61 or 6161");
    assert_stops(&sheet("Jamaica;876"), "876 is in no country");
    assert_stops(&sheet("Niger Mobile;2348"), "--remark \"Niger Mobile +234=open\"");
    assert!(import(&sheet("Niger Mobile;2348"), &[("remark", "Niger Mobile +234=open")]).is_ok());
}

#[test]
fn a_short_date_with_dots_and_a_mark_for_deletion_are_asked_about() {
    assert_stops("Prefix,Rate,Effective\n44,0.1,5.01.35\n", "2035-01-05 or 2035-05-01");
    let marked = "Prefix,Rate,Type\n44,0.1,A\n45,0.1,D\n";
    assert_stops(marked, "which prefixes are blocked");
    assert!(import(marked, &[("column", "Type=unused")]).is_err());
}

#[test]
fn any_line_can_be_skipped_and_the_answers_fit_the_next_sheet() {
    let sheet = |amount: &str| {
        format!(
            "Threshold {amount} per call\nDestination,Code,Rate,Comments\nGhana,233,ask,\nGhana,23324,0.2,Was {amount} before\nSigned: desk,,Date: 14-Sep-26,\n"
        )
    };
    assert_stops("Destination,Code,Rate\nGhana,233,ask\n", "--skip-line \"Ghana 233 ask\"");
    let answers = [("skip_line", "Threshold"), ("skip_line", "Ghana,233"), ("remark", "Was 0.1 before=open")];
    for amount in ["0.1", "0.25"] {
        assert_eq!(import(&sheet(amount), &answers).as_deref(), Ok("23324 0.2 0 1/1"));
    }
}
