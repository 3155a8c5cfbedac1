//! Tokens, a customer's view and followed CDRs on three nodes, one of which is killed.

use std::fs::File;
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::Value;
use tests::cluster::Member;
use tests::process::wait_until;
use tests::tables::{CALLER, GATEWAY, PORT, Tables};
use tests::{Agent, Cluster, Lab};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// The customer `acme` with its PBX and three phones, and the carrier trunk `alpha`, which has no account.
fn serving(lab: &Lab) -> Cluster<'_> {
    let cluster = Cluster::three_sites(lab);
    let alpha = format!(
        "[[trunk]]\nname = \"alpha\"\negress = {{ gateways = [{{ address = \"{}:{PORT}\" }}] }}",
        lab.host(GATEWAY)
    );
    let tables =
        Tables::default().account("acme", "retail").account("rival", "retail").ingress("pbx", lab.host(CALLER), "");
    let tables = (1..=3).fold(tables.with(&alpha).plan("retail", &["alpha"]), |tables, at| {
        tables.user(&format!("phone{at}"), "a-long-enough-password", &format!("+44207123000{at}"))
    });
    cluster.wait_revision(cluster.apply("fra-1", tables.text()), WAIT_TIMEOUT);
    wait_until("all nodes take calls", WAIT_TIMEOUT, || cluster.members().iter().all(Member::is_ready));
    cluster
}

fn customer(member: &Member, account: &str) -> String {
    let created = member.json(&["tokens", "create", account, "--role", "customer", "--account", account]);
    created["token"].as_str().expect("a secret").to_owned()
}

fn rows(member: &Member, token: &str, list: &str) -> Vec<Value> {
    member.json(&[list, "--token", token])[list].as_array().expect("a list").clone()
}

#[test]
fn customer_token_works_on_every_node_shows_only_its_account_and_stays_revoked() {
    let lab = Lab::shared();
    let mut cluster = serving(&lab);
    let [fra, lon, ams] = ["fra-1", "lon-1", "ams-1"].map(|name| cluster.member(name));
    let (acme, rival) = (customer(fra, "acme"), customer(lon, "rival"));
    let (pbx, _carrier) = (Agent::bind(&lab, CALLER, PORT), Agent::bind(&lab, GATEWAY, PORT));
    let phones = [1, 2, 3].map(|at| Agent::bind(&lab, 30 + at, PORT));
    for (phone, at) in phones.iter().zip(1..) {
        assert_eq!(phone.register(&lon.sip(), &format!("phone{at}"), "a-long-enough-password"), 200);
    }
    for called in ["+442079460000", "+442071230001"] {
        pbx.dial(&fra.sip(), called, WAIT_TIMEOUT).expect("answered");
    }
    let calls = rows(ams, &acme, "calls");
    assert!(calls.len() == 2 && calls.iter().any(|call| call["egress_user"] == "phone1"), "{calls:?}");
    assert!(!format!("{calls:?}").contains("alpha") && ams.json(&["calls"]).to_string().contains("alpha"));
    assert!(rows(ams, &rival, "calls").is_empty() && rows(ams, &rival, "registrations").is_empty());
    let id = calls[0]["id"].as_str().expect("an ID");
    assert_eq!(ams.cli(&["calls", "hangup", id, "--token", &rival]).0, Some(2));
    assert!(pbx.hang_up_all(WAIT_TIMEOUT));
    let cdrs = |token: &str| ams.cli(&["cdr", "--json", "--token", token]).1;
    wait_until("both CDRs are written", WAIT_TIMEOUT, || cdrs(&acme).lines().count() == 2);
    assert!(!cdrs(&acme).contains("alpha") && cdrs(&rival).is_empty(), "{}", cdrs(&acme));

    let page = |after: &str| ams.json(&["registrations", "--account", "acme", "--limit", "2", "--after", after]);
    assert_eq!((&page("a")["next"], &page("phone2")["more"]), (&"phone2".into(), &false.into()));
    assert_eq!(page("phone2")["registrations"][0]["source"], format!("{}:{PORT}", lab.host(33)));
    assert_eq!(ams.cli(&["registrations", "delete", "phone1", "--token", &rival]).0, Some(2));
    for name in ["phone1", "phone2"] {
        ams.json(&["registrations", "delete", name, "--token", &acme]);
    }
    assert_eq!(rows(fra, &acme, "registrations").len(), 1);

    cluster.kill("ams-1");
    let lon = cluster.member("lon-1");
    wait_until("the token is revoked", WAIT_TIMEOUT, || lon.cli(&["tokens", "revoke", "acme"]).0 == Some(0));
    cluster.restart("ams-1");
    for member in cluster.members() {
        wait_until("the node rejects it", WAIT_TIMEOUT, || {
            member.cli(&["accounts", "--token", &acme]).1.contains("revoked")
        });
        assert_eq!(rows(member, &rival, "accounts").len(), 1);
        assert!(!member.log().contains(&acme));
    }
}

#[test]
fn followed_cdrs_continue_at_another_node_and_resume_from_the_cursor_file() {
    let lab = Lab::shared();
    let mut cluster = serving(&lab);
    let (pbx, _carrier) = (Agent::bind(&lab, CALLER, PORT), Agent::bind(&lab, GATEWAY, PORT));
    let (output, cursor) = (lab.dir().join("cdrs.json"), lab.dir().join("cursor"));
    let (sip, ams) = (cluster.member("fra-1").sip(), cluster.member("ams-1"));
    let mut follow = Command::new(ams.executable());
    follow.args(["cdr", "--follow", "--json", "--node", &ams.node().url(), "--cursor-file"]).arg(&cursor);
    let follower = Follower(
        follow.stdout(File::create(&output).expect("writable")).stderr(Stdio::null()).spawn().expect("it starts"),
    );
    let saved = || std::fs::read_to_string(&cursor).unwrap_or_default();
    wait_until("it follows", WAIT_TIMEOUT, || !saved().is_empty());
    let start = saved();
    let printed = || std::fs::read_to_string(&output).expect("readable");
    let call = |count: usize| {
        pbx.dial(&sip, "+442079460000", WAIT_TIMEOUT).expect("answered");
        assert!(pbx.hang_up_all(WAIT_TIMEOUT));
        wait_until("its CDR is printed", WAIT_TIMEOUT, || printed().lines().count() == count);
    };
    call(1);
    cluster.kill("ams-1");
    let lon = cluster.member("lon-1");
    wait_until("the others have taken over", WAIT_TIMEOUT, || {
        lon.sees("ams-1").is_some_and(|node| node["state"] == "fenced")
    });
    call(2);
    drop(follower);
    assert_eq!(
        lon.cli(&["cdr", "--json", "--after", start.trim()]).1.lines().filter(|line| printed().contains(line)).count(),
        2
    );
}

struct Follower(std::process::Child);

impl Drop for Follower {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}
