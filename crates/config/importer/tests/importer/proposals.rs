//! Sheets that need no options, sheets that need only the proposed ones, and questions that are left to the operator.

use crate::rate_sheets::import;
use importer::{DeletedPrefixPolicy, ImportOptions, RateOptions, Rates, ReadOptions, date};
use std::path::Path;

/// Imports a sheet with every answer that its previews propose.
fn accepted(text: &str) -> Result<String, String> {
    let mut answers: Vec<(&str, String)> = Vec::new();
    for _ in 0..6 {
        let (mut profile, now) = (ImportOptions::default(), date("2027-01-15").expect("a day"));
        answers.iter().for_each(|(option, value)| profile.set(option, value).expect("a valid answer"));
        let (deck, deleted) = ("buy".into(), DeletedPrefixPolicy::Closed);
        let options = RateOptions { deck, from: None, replace: false, dates: None, decimal: None, deleted, now };
        let mut reader =
            Rates::new(Path::new("r.csv"), options).with(ReadOptions { profile, ..ReadOptions::default() });
        reader.feed(text.as_bytes());
        let offered = reader.finish_with_preview().1.questions.into_iter().flat_map(|question| question.answers);
        answers.extend(offered.filter(|answer| answer.is_proposed).map(|answer| (answer.option, answer.value)));
    }
    import(text, &answers.iter().map(|(option, value)| (*option, value.as_str())).collect::<Vec<_>>())
}

#[test]
fn headers_with_one_meaning_need_no_option() {
    let us = "1617555 jurisdiction=indeterminate 3 0 18/6; 1617555 jurisdiction=interstate 1 0 18/6; \
              1617555 jurisdiction=intrastate 2 0 18/6";
    for (text, expected) in [
        ("1NPANXX,Rate (inter),Price Intrastate,Ind. rate,Min Dur,Inc Dur\n1617555,1,2,3,18,6\n", us),
        ("NPANXX,Rate\n1617555,1\n617556,2\n", "1617555 1 0 1/1; 1617556 2 0 1/1"),
        ("Dialed Digits,Charge per minute,Connection Cost (ct)\n31,0.01,5\n", "31 0.01 0.05 1/1"),
        ("code,ratePerMin,pricePerCall,initDuration,increment\n31,1,2,30,6\n", "31 1 2 30/6"),
        ("Code,Rate,Inc Dur\n31,1,6\n", "31 1 0 6/6"),
        ("Code,Rate,is_blocked,Enabled\n31,1,N,1\n32,1,Y,1\n33,1,N,0\n", "31 1 0 1/1; 32 blocked; 33 blocked"),
        ("Code,Rate,EffectiveDateUTC\n31,1,2027-03-01 08:00\n", "31 1 0 1/1 2027-03-01T08:00:00Z"),
        ("Code,Rate,grace_seconds,Short Call Seconds,Short Duration Fee\n31,1,2,6,0.01\n", "31 1 0 1/1 2 6 0.01"),
    ] {
        assert_eq!(import(text, &[]).as_deref(), Ok(expected), "{text}");
    }
}

#[test]
fn incomplete_or_ambiguous_terms_for_short_calls_are_refused() {
    for (text, expected) in [
        ("Code,Rate,Short call fee\n31,1,0.01\n", "does not say which calls are short"),
        ("Code,Rate,Short call seconds\n31,1,6\n", "does not say what short calls cost"),
        ("Code,Rate (ct),Short call seconds,Short call fee\n31,1,6,1\n", "the fee has no unit"),
        ("Code,Rate,Grace\n31,1,3601\n", "from 0 to 3600"),
        ("Code,Rate,Surcharge,Grace\n31,1,yes,3\n", "a surcharge cannot have a grace period"),
    ] {
        let error = import(text, &[]).expect_err(text);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn the_proposed_mapping_is_complete_but_never_applied_unasked() {
    for (text, expected) in [
        (
            "\"Peru\",\"51\",\"0.02\",\"30\",\"6\",\"0\",\"Blocked\"\n\"Chile\",56,0.03,1,1,0,\n",
            "51 blocked; 56 0.03 0 1/1",
        ),
        ("\"51\";\"Peru\";\"0,02\";\"60/1\";\"2027-02-01\"\n", "51 0.02 0 60/1 2027-02-01"),
        ("Dial,Gold,Min,Inc,Restricted,Priority\n51,0.02,30,6,N,7\n53,0.9,60,60,Y,7\n", "51 0.02 0 30/6; 53 blocked"),
        ("Destination,Description,Price\n51,Peru,0.02\n", "51 0.02 0 1/1"),
        ("Billing is 30/6\nValid from 1 Feb 2027\nCode,Rate\n51,1\n", "51 1 0 30/6 2027-02-01"),
        ("All calls are billed 30/6\nCode,Rate\n51,1\n", "51 1 0 30/6"),
        ("Digits to dial,Rate\n51,1\n8816,4\n", "51 1 0 1/1; 8816 4 0 1/1"),
        ("Code,Rate,Grace Period\n51,1,3\n", "51 1 0 1/1 3"),
        ("code,duration,increment,rate\n51,30,6,1\n", "51 1 0 30/6"),
        ("Code,Rate,Date\n51,1,13/02/2027\n", "51 1 0 1/1 2027-02-13"),
        ("ACD must be above 60 seconds\nCode,LATA,Rate\n617555,128,1\n", "1617555 1 0 1/1"),
    ] {
        import(text, &[]).expect_err(text);
        assert_eq!(accepted(text).as_deref(), Ok(expected), "{text}");
    }
}

#[test]
fn no_proposal_decides_about_an_amount() {
    let zeros: String = (5_100..5_400).map(|prefix| format!("{prefix},0.02,0\n")).collect();
    for text in [
        "Code,Gold,Silver\n51,0.02,0.01\n",
        "51,Peru,0.02,0.01\n",
        "Code,RateCents\n51,2.5\n",
        "Code,SMS\n51,0.02\n",
        "Code,Min charge\n51,0.02\n",
        "Code,Rate,Min charge\n51,0.02,1\n",
        "Code,Rate,Unit\n51,0.02,call\n",
        "Code,Rate\n51,\"1,250\"\n",
        "Code,Rate\n51,1\n51,2\n",
        "Code,Rate,From\n51,1,05/06/2027\n",
        "Code,Rate,From\n51,1,01/02/2027\n",
        "Code,Rate,From\n51,1,03/02/2027\n",
        "Code,Rate,Op\n51,1,A\n52,1,R\n",
        "Rates in cents\nCode,Rate\n51,2\n",
        "Prices in thousandths\nCode,Rate\n51,2\n",
        "Mobile calls are billed 60/60\nCode,Rate\n51,2\n",
        "Mexico 60/60\nCode,Rate\n51,2\n",
        "617555,0.01\n",
        &format!("Code,Rate,Promo\n{zeros}56,0.02,0.01\n"),
    ] {
        accepted(text).expect_err(text);
    }
}
