//! Suspended accounts, disabled trunks and diverted DIDs.

use crate::view_of;
use primitives::clock::Wall;
use routing::{CallOrigin, Query, Refusal};

/// `ACME`, `VENDOR` and `ALPHA` stand for further keys of those rows. No screen lists an emergency number.
const TABLES: &str = r#"
account = [{ name = "acme", currency = "EUR", plan = "p", ACME }, { name = "vendor", currency = "EUR", VENDOR }]
plan = [{ name = "p", route = [{ prefix = "", trunks = ["alpha", "beta"] }] }]
trunk = [
    { name = "pbx", account = "acme", ingress = { from = ["192.0.2.1"], plan = "p" }, egress = { gateways = ["pbx"] } },
    { name = "inbound", ingress = { from = ["192.0.2.2"] } },
    { name = "alpha", account = "vendor", egress = { gateways = ["a"] }, ALPHA },
    { name = "beta", egress = { gateways = ["b"] } },
]
number = [
    { number = "+442071230000", account = "acme", to = "trunk:pbx", on_failure = "number:+447700900000" },
    { number = "+442071230001", account = "acme", to = "trunk:beta" },
    { number = "+442071230002", to = "trunk:alpha", on_busy = "trunk:pbx", on_unreachable = "trunk:beta" },
    { number = "+441134960000", account = "acme", to = "trunk:pbx", status = "porting_in" },
    { number = "+441134960001", account = "acme", to = "number:+441134960000" },
    { number = "+441134960002", account = "acme", status = "reserved" },
    { number = "+441134960003", status = "ported_out" },
]
"#;

/// The trunks that a call tries, one second after 1970, with one row given more keys.
fn trunks((row, keys): (&str, &str), from: &str, called: &str) -> Result<String, Refusal> {
    let text =
        ["ACME", "VENDOR", "ALPHA"].iter().fold(TABLES.replace(row, keys), |text, row| text.replace(row, "cps = 0"));
    let view = view_of(&text);
    let origin = CallOrigin::Trunk(view.trunk(from).expect("it exists"));
    let plan =
        view.plan(&Query { origin, called, caller: "", at: Wall(1000), seed: 0, explain: false, quality: None })?;
    let names: Vec<&str> = plan.attempts.iter().filter_map(|attempt| Some(&*attempt.target.trunk()?.name)).collect();
    Ok(names.join(" "))
}

#[test]
fn suspended_account_reaches_emergency_numbers_that_no_screen_lists() {
    let suspended = ("ACME", "suspended = true");
    assert_eq!(trunks(suspended, "pbx", "112").as_deref(), Ok("alpha beta"));
    for number in ["+4930123456", "+1125550100", "118"] {
        assert_eq!(trunks(suspended, "pbx", number), Err(Refusal::Suspended), "{number}");
    }
    assert_eq!(trunks(suspended, "inbound", "+442071230000"), Err(Refusal::CalleeSuspended));
}

#[test]
fn trunk_out_of_service_is_skipped_except_as_the_last_resort_of_an_emergency_call() {
    let until = ("ALPHA", "disabled_until = '1970-01-01T00:00:02Z'");
    for out in [("ALPHA", "disabled = true"), until, ("VENDOR", "suspended = true")] {
        assert_eq!(trunks(out, "pbx", "+4930123456").as_deref(), Ok("beta"), "{out:?}");
        assert_eq!(trunks(out, "pbx", "112").as_deref(), Ok("beta alpha"), "{out:?}");
    }
    assert_eq!(trunks(until, "inbound", "+442071230002").as_deref(), Ok("beta"), "it is unreachable, not busy");
    let passed = ("ALPHA", "disabled_until = '1970-01-01T00:00:01Z'");
    assert_eq!(trunks(passed, "pbx", "+4930123456").as_deref(), Ok("alpha beta"));
}

#[test]
fn diversion_to_an_own_did_replaces_the_fallbacks_and_does_not_loop() {
    let diverted = ("ACME", "divert = 'number:+442071230001'");
    for did in ["+442071230000", "+442071230001"] {
        assert_eq!(trunks(diverted, "inbound", did).as_deref(), Ok("beta"), "{did}");
    }
}

#[test]
fn status_of_a_did_decides_whose_calls_reach_it() {
    let call = |from, called| trunks(("ACME", "cps = 0"), from, called);
    assert_eq!(call("inbound", "+441134960000").as_deref(), Ok("pbx"));
    for (from, called) in [("pbx", "+441134960000"), ("inbound", "+441134960001"), ("pbx", "+441134960003")] {
        assert_eq!(call(from, called).as_deref(), Ok("alpha beta"), "{from} to {called}");
    }
    assert_eq!(call("pbx", "+441134960002"), Err(Refusal::UnknownNumber));
    assert_eq!(call("inbound", "+441134960003"), Err(Refusal::NoPlan));
    assert_eq!(trunks(("ACME", "credit_limit = '5'"), "pbx", "+441134960000"), Err(Refusal::Unpriced));
}
