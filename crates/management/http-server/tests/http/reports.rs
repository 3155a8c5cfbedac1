//! Reports and reconciliation, and what a customer's token gets of them.

use crate::roles::{server, token};
use crate::server::TestServer;
use api::Role;
use cdr::{Cdr, Column, Sink as _};
use serde_json::{Value, json};

const RANGE: &str = "since=2026-03&until=2026-04";

/// One call of `acme` and one of `rival`. Every name of the provider's side contains `carrier`.
fn server_with_calls() -> TestServer {
    let server = server();
    let row = Cdr::default().with(&[
        (Column::Id, "a-1"),
        (Column::Final, "true"),
        (Column::Started, "2026-03-02T10:00:00.000Z"),
        (Column::Answered, "2026-03-02T10:00:05.000Z"),
        (Column::Ended, "2026-03-02T10:01:05.000Z"),
        (Column::DurationMs, "60000"),
        (Column::BilledSeconds, "60"),
        (Column::BuyBilledSeconds, "60"),
        (Column::CalledE164, "+447700900100"),
        (Column::Payer, "acme"),
        (Column::IngressTrunk, "pbx"),
        (Column::EgressTrunk, "carrier-trunk"),
        (Column::Destination, "carrier's name"),
        (Column::SellAmount, "0.040000"),
        (Column::BuyAmount, "0.030000"),
        (Column::Profit, "0.010000"),
        (Column::Currency, "EUR"),
    ]);
    let other = row.with(&[(Column::Id, "b-1"), (Column::Payer, "rival"), (Column::CalledE164, "+447700900101")]);
    server.control.history.lock().write(&[row, other]).unwrap();
    server
}

/// The IDs of the CDRs that a row's search lists.
fn listed(server: &TestServer, row: &Value) -> Vec<Value> {
    let pair = |(name, value): (&String, &Value)| format!("{name}={}", value.as_str().unwrap());
    let query: Vec<String> = row["search"].as_object().unwrap().iter().map(pair).collect();
    let page = server.json(&format!("/api/v1/cdrs/search?{}", query.join("&")));
    page["cdrs"].as_array().unwrap().iter().map(|cdr| cdr["id"].clone()).collect()
}

#[test]
fn a_profit_report_has_its_figures_and_the_search_for_its_calls() {
    let server = server_with_calls();
    let report = server.json(&format!("/api/v1/reports/profit?by=trunk,day&account=acme&{RANGE}"));
    let search = json!({
        "since": "2026-03-02T00:00:00.000Z", "until": "2026-03-03T00:00:00.000Z", "charged_to": "acme",
        "egress_trunk": "carrier-trunk", "outcome": "answered",
    });
    let row = json!({
        "day": "2026-03-02", "trunk": "carrier-trunk", "currency": "EUR", "charges": 1, "billed_minutes": 1.0,
        "revenue": "0.040000", "cost": "0.030000", "profit": "0.010000", "margin": 25.0, "search": search,
    });
    assert_eq!(report["rows"], json!([row]));
    assert_eq!(listed(&server, &row), ["a-1"]);
}

#[test]
fn a_customer_gets_only_its_own_traffic_and_spend() {
    let mut server = server_with_calls();
    server.token = Some(token(&server, "portal", Role::Customer, Some("acme")));
    let get = |report: &str| server.ask("GET", &format!("/api/v1/reports/{report}&{RANGE}"), None);
    for (kind, field, expected) in [("traffic", "attempts", json!(1)), ("spend", "spend", json!("0.040000"))] {
        let (_, text) = get(&format!("{kind}?by=account,trunk,destination"));
        assert!(["carrier", "rival", "0.03", "cost"].iter().all(|word| !text.contains(word)), "{text}");
        let report: Value = serde_json::from_str(&text).unwrap();
        assert_eq!((&report["rows"][0]["trunk"], &report["totals"][0][field]), (&json!("pbx"), &expected));
        assert_eq!(listed(&server, &report["rows"][0]), ["a-1"]);
    }
    for refused in ["profit?by=day", "traffic?account=rival", "traffic?vendor=carrier", "spend?trunk=carrier-trunk"] {
        assert_eq!(get(refused).0, 403, "{refused}");
    }
    assert_eq!(get("traffic?by=vendor").0, 400);
    for kind in ["availability", "outages", "incoming", "channels"] {
        let statuses = ["account=acme", "account=rival"].map(|filter| get(&format!("{kind}?{filter}")).0);
        assert_eq!(statuses, [200, 403], "{kind}");
        assert!(get(&format!("{kind}?trunk=carrier-trunk")).0 >= 400, "{kind}");
    }
    for probe in ["vendor=carrier", "egress_trunk=carrier-trunk", "ingress_trunk=carrier-trunk", "charged_to=rival"] {
        assert_eq!(server.ask("GET", &format!("/api/v1/cdrs/search?{probe}"), None).0, 403, "{probe}");
    }
}

#[test]
fn an_uploaded_file_is_reconciled_or_its_ambiguity_is_named() {
    let server = server_with_calls();
    let post = |options: &str| {
        let agent: ureq::Agent = ureq::Agent::config_builder().http_status_as_error(false).build().into();
        let url = format!("http://{}/api/v1/reconcile?carrier=carrier-trunk&{RANGE}{options}", server.address);
        let file = "When;Number;Seconds;Cost\n02.03.2026 11:00:00;07700900100;60;0,0350\n";
        let mut response = agent.post(url).header("content-type", "text/csv").send(file).unwrap();
        (response.status().as_u16(), response.body_mut().read_json::<Value>().unwrap())
    };
    let (status, problem) = post("&column=When%3Dstart");
    assert!(status == 422 && problem["mend"].as_str().unwrap().contains("timezone=UTC"), "{problem}");
    let (_, result) = post("&column=When%3Dstart&timezone=Europe/Berlin");
    let findings = json!([
        { "finding": "only_ours", "cause": "unknown", "calls": 1, "difference": "-0.030000" },
        { "finding": "price", "cause": "rate", "calls": 1, "difference": "0.005000" },
    ]);
    assert_eq!((&result["findings"], &result["disputed"]), (&findings, &json!("-0.025000")), "{result}");
}
