//! Mail from real nodes to a real SMTP server.

use std::net::IpAddr;
use std::process::Command;
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};
use tests::cluster::Member;
use tests::page::Page;
use tests::prerequisites::{self, Tool};
use tests::process::{Process, wait_until};
use tests::wall_clock::{HOUR_SECONDS, WallClock};
use tests::{Cluster, Lab, Node};

use crate::management::sign_in::{accept, send};

const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
const NODES: [&str; 3] = ["fra-1", "lon-1", "ams-1"];
/// 2031-01-31T22:00:00Z
const MONTH_END_EVENING: i64 = 22_310 * 24 * HOUR_SECONDS + 22 * HOUR_SECONDS;
const LOGIN: &str = "username = 'tandem'\npassword = 'correct horse'";
const ACCOUNTS: &str = r#"
[[account]]
name = "us"
currency = "EUR"
invoice = { name = "Связь, Ltd", address = ["Hamburg"], country = "DE", tax_id = "DE123456789", close_day = 1 }
[[account]]
name = "acme"
currency = "EUR"
sell_deck = "special"
email = ["ap@acme.example", "gone@acme.example"]
fee = [{ name = "line", amount = "310" }]
invoice = { seller = "us", name = "=Acme", address = ["München"], country = "DE", tax_percent = "19" }
[[account]]
name = "quiet"
fee = [{ name = "line", amount = "31" }]
invoice = { seller = "us", name = "Has no address" }
currency = "EUR"
sell_deck = "retail"
[[deck]]
name = "retail"
currency = "EUR"
rate = [{ prefix = "44", rate = "0.01", to = "2031-03-01" }, { prefix = "44", rate = "0.02", from = "2031-03-01" }]
[[deck]]
name = "special"
currency = "EUR"
base = "retail"
"#;

pub(crate) struct Server {
    process: Process,
    host: IpAddr,
    certificate: String,
}

impl Server {
    pub(crate) fn start(lab: &Lab, last: u8) -> Self {
        let host = lab.host(last);
        let made = rcgen::generate_simple_self_signed([host.to_string()]).expect("a certificate");
        lab.write("smtp.pem", &(made.cert.pem() + &made.signing_key.serialize_pem()));
        let mut command = Command::new(prerequisites::python());
        command
            .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/cluster/billing/mail/server.py"))
            .arg(host.to_string())
            .arg(lab.dir());
        let process = Process::start(&mut command, lab.dir(), &format!("smtp-{last}"));
        wait_until("the SMTP server listens", WAIT_TIMEOUT, || process.output().contains("listening"));
        Self { process, host, certificate: made.cert.pem() }
    }

    pub(crate) fn mailer(&self, port: u16, keys: &str) -> String {
        format!(
            "[[mailer]]\nname = 'relay'\nserver = '{}:{port}'\nfrom = 'billing@carrier.example'\n{keys}\n",
            self.host
        )
    }

    pub(crate) fn received(&self, subject: &str) -> Vec<Value> {
        let output = self.process.output();
        let messages = output.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        messages.filter(|message| message["subject"] == subject).collect()
    }
}

/// The statuses in the queue, newest first.
fn statuses(member: &Member) -> String {
    let listing = member.json(&["mail"]);
    let mails = listing["mail"].as_array().expect("a list");
    mails.iter().filter_map(|mail| mail["status"].as_str()).collect::<Vec<_>>().join(" ")
}

fn run(member: &Member, command: &str) -> String {
    let (status, output) = member.cli(&command.split(' ').collect::<Vec<_>>());
    assert_eq!(status, Some(0), "{command}: {output}");
    output
}

/// Types the commands of a section of the manual, without their redirections.
fn typed(member: &Member, page: &str, heading: &str) -> String {
    let one = |command: &String| {
        let command = command.replace("000042", "000001").replace("2026-12", "2031-02");
        run(member, command.trim_start_matches("tandem ").split(" >").next().unwrap_or_default())
    };
    Page::read(page).commands(heading).iter().map(one).collect()
}

#[test]
fn mail_is_encrypted_retried_and_survives_the_leader() {
    if !prerequisites::has(Tool::Smtp) {
        return;
    }
    let lab = Lab::shared();
    let (server, untrusted) = (Server::start(&lab, 201), Server::start(&lab, 202));
    let mut cluster = Cluster::new(&lab, local_cluster::bundled::three_sites().expect("valid"));
    let [clock, ..] = NODES.map(|name| WallClock::of(&mut cluster, &lab, name));
    let ahead = MONTH_END_EVENING - SystemTime::UNIX_EPOCH.elapsed().expect("after 1970").as_secs().cast_signed();
    clock.set(ahead);
    for name in NODES {
        cluster.set_variable(name, "SSL_CERT_FILE", &lab.write("trusted.pem", &server.certificate).to_string_lossy());
    }
    cluster.start_all();
    cluster.wait_formed();
    only_safe_settings_deliver(&cluster, &server, &untrusted);

    cluster.wait_revision(cluster.apply(NODES[0], ACCOUNTS), WAIT_TIMEOUT);
    wait_until("the fee is posted", WAIT_TIMEOUT, || run(cluster.member(NODES[0]), "accounts").contains("-10"));
    let greylisted = lab.write("ap@acme.example", "451 4.7.1 Greylisted");
    let unknown = lab.write("gone@acme.example", "550 5.1.1 No such user");
    clock.set(ahead + 3 * HOUR_SECONDS);
    wait_until("the month has closed by itself, and both mails are refused", WAIT_TIMEOUT, || {
        cluster.members().iter().all(|it| statuses(it) == "failed retrying")
    });
    let shown = run(cluster.member(NODES[1]), "mail --failed");
    assert!(shown.contains("451 Greylisted") && shown.contains("550 No such user"), "{shown}");
    let unclosed = |member: &Member| member.metric("tandem_accounts_unclosed", "");
    wait_until("the incomplete invoice is held back", WAIT_TIMEOUT, || {
        cluster.members().iter().map(unclosed).sum::<f64>() == 1.0
    });
    let failed = |member: &Member| member.metric("tandem_mail_unsent", "status=\"failed\"");
    wait_until("the metric shows it", WAIT_TIMEOUT, || cluster.members().iter().map(failed).sum::<f64>() == 1.0);

    let leader = cluster.leader().expect("a leader");
    cluster.kill(&leader);
    std::fs::remove_file(greylisted).and(std::fs::remove_file(unknown)).expect("removed");
    wait_until("the next leader sends it", WAIT_TIMEOUT, || statuses(cluster.other_than(&leader)) == "failed sent");
    cluster.restart(&leader);
    cluster.wait_formed();
    let member = cluster.member(&leader);
    run(member, "mail retry");
    wait_until("the failed one is sent", WAIT_TIMEOUT, || statuses(member) == "sent sent");
    invoice_has_arrived_once(&lab, member, &server);
    notice_and_warning_arrive(&lab, &cluster, &server);
    assert!(!cluster.logs().contains("correct horse"));
}

fn only_safe_settings_deliver(cluster: &Cluster<'_>, server: &Server, untrusted: &Server) {
    let oauth = format!(
        "username = 'tandem'\nhello_name = 'switch.example'\noauth_token_url = 'https://{}:2443/token'\n\
         oauth_client_id = 'tandem'\noauth_client_secret = 'correct horse'",
        server.host
    );
    for (mailer, expected) in [
        (untrusted.mailer(2587, LOGIN), "TLS failed"),
        (server.mailer(2525, LOGIN), "STARTTLS was answered with 454"),
        (server.mailer(2587, ""), "MAIL FROM was answered with 530"),
        (server.mailer(2587, &LOGIN.replace("correct", "wrong")), "AUTH was answered with 535"),
        (server.mailer(2526, LOGIN), "Connection refused"),
        (server.mailer(2525, "tls = 'off'"), "Test message"),
        (server.mailer(2465, &format!("tls = 'implicit'\n{LOGIN}")), "Test message"),
        (server.mailer(2587, &oauth.replace("correct horse", "throttled")), "gave no token: 429"),
        (server.mailer(2587, &format!("{oauth}\noauth_refresh_token = 'expired'")), "invalid_grant"),
        (server.mailer(2587, &oauth), "Test message"),
        (server.mailer(2587, LOGIN), "Test message"),
    ] {
        cluster.apply(NODES[0], &mailer);
        let (status, output) = cluster.member(NODES[0]).cli(&["mail", "test", "noc@carrier.example"]);
        assert!(output.contains(expected) && (status == Some(0)) == (expected == "Test message"), "{mailer}{output}");
    }
    let secure: Vec<Value> = server.received("Test message").iter().map(|it| it["secure"].clone()).collect();
    assert_eq!(secure, [false, true, true, true]);
}

fn invoice_has_arrived_once(lab: &Lab, member: &Member, server: &Server) {
    let received = server.received("Invoice INV-000001 from Связь, Ltd");
    assert_eq!(
        received.iter().map(|it| it["to"].clone()).collect::<Vec<_>>(),
        ["ap@acme.example", "gone@acme.example"]
    );
    assert_eq!(received[0]["from"], "Связь, Ltd");
    assert!(received[0]["body"].to_string().contains("Please pay 11.90 EUR"), "{received:?}");
    for format in ["pdf", "xml"] {
        let show = ["invoices", "show", "INV-000001", &format!("--{format}"), "--node", &member.node().url()];
        let downloaded = Command::new(member.executable()).args(show).output().expect("it runs").stdout;
        assert!(std::fs::read(lab.path(&format!("INV-000001.{format}"))).expect("attached") == downloaded, "{format}");
    }
    let validator = concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/invoices/documents/tests/documents/validate.py");
    let report =
        Command::new(prerequisites::python()).arg(validator).arg(lab.path("INV-000001.xml")).output().expect("it runs");
    assert!(report.status.success() && report.stdout.is_empty(), "{report:?}");
    run(member, "accounts pay acme 11.90 --ref bank-1");
    let journal = typed(member, "billing/invoice-formats.md", "Journal");
    assert!(typed(member, "billing/invoice-formats.md", "").starts_with("%PDF-"));
    for posting in [
        ",%3DAcme,,receivable,,11.90,,",
        ",revenue,fees,,10.00,",
        ",tax,,,1.90,",
        ",bank,,11.90,,",
        ",receivable,,,11.90,",
    ] {
        assert!(journal.contains(posting), "{posting}: {journal}");
    }
    assert_eq!((journal.lines().count(), run(member, "invoices journal 2031-01").lines().count()), (6, 1));
}

fn notice_and_warning_arrive(lab: &Lab, cluster: &Cluster<'_>, server: &Server) {
    let member = cluster.member(NODES[0]);
    assert!(run(member, "mail notice retail --dry-run").contains("quiet gets no notice"));
    assert_eq!(statuses(member).split(' ').count(), 2);
    typed(member, "billing/mail.md", "");
    typed(member, "billing/mail.md", "What is sent");
    run(member, "mail notice retail");
    wait_until("each is sent once", WAIT_TIMEOUT, || statuses(member) == ["sent"; 5].join(" "));
    lab.write("gone@acme.example", "550 5.1.1 No such user");
    cluster.apply(NODES[0], &ACCOUNTS.replace("email =", "warn_below = '5'\nemail ="));
    wait_until("one warning fails", WAIT_TIMEOUT, || statuses(member).starts_with("failed sent"));
    typed(member, "billing/mail.md", "Failed mail");
    assert!(statuses(member).starts_with("cancelled sent"));
    let (notices, warnings) =
        (server.received("Rate notice for account acme"), server.received("Low balance on account acme"));
    assert_eq!((notices.len(), warnings.len(), &notices[0]["files"]), (2, 1, &json!(["special-notice.xlsx"])));
    assert!(notices[0]["body"].to_string().contains("Increases: 1"), "{notices:?}");
    assert!(warnings[0]["body"].to_string().contains("below 5.00 EUR"), "{warnings:?}");
}

#[test]
fn colleague_is_invited_and_resets_a_forgotten_password_by_mail() {
    if !prerequisites::has(Tool::Smtp) {
        return;
    }
    let lab = Lab::shared();
    let (server, node) = (Server::start(&lab, 201), Node::start_empty(&lab, ""));
    let tables = "account = [{ name = 'acme', currency = 'EUR', suspended = true, self_service.colleagues = true }]\n\
                  brand = [{ name = 'own', title = 'Tele & Co', portal_url = 'https://portal.test' }]\n";
    let file = lab.write("portal.toml", &(tables.to_owned() + &server.mailer(2525, "tls = 'off'")));
    assert_eq!(node.cli(&["apply", "-y", "-f", &file.to_string_lossy()]).0, Some(0));
    let at = |path: &str| format!("{}{path}", node.url());
    let mailed_link = |to: &str, subject: &str| {
        let find = || server.received(subject).into_iter().find(|mail| mail["to"] == to);
        wait_until(subject, WAIT_TIMEOUT, || find().is_some());
        let mail = find().expect("it has arrived");
        let mut words = mail["body"].as_str().expect("text").split_whitespace();
        at(words.find_map(|word| word.strip_prefix("https://portal.test")).expect("the configured address"))
    };
    let headers = [("tandem-account", "acme"), ("content-type", "application/json")];
    accept(node.cli(&["logins", "create", "root@tele.test", "--role", "admin"]).1.lines().next().expect("a link"));
    // Only the owner of an address learns that it has a login.
    let [free, taken] = ["bob@acme.test", "root@tele.test"].map(|name| {
        let invited = send(&at("/api/v1/logins"), &headers, &format!(r#"{{"name": "{name}", "role": "customer"}}"#));
        assert!(invited.status() == 201 && !invited.body().contains("code="), "{invited:?}");
        mailed_link(name, "Your login at Tele & Co")
    });
    let cookie = accept(&free);
    let reset = |link: &str| send(link, &[], "new_password=another-password&repeated=another-password");
    assert_eq!([free, taken].map(|link| reset(&link).status().as_u16()), [404, 409]);

    let forget = |name: &str| {
        let response = send(&at("/forgot"), &[], &format!("name={name}"));
        (response.status().as_u16(), response.headers().get("set-cookie").cloned())
    };
    let answers = ["root@tele.test", "nobody@acme.test", "bob@acme.test", "bob@acme.test"].map(forget);
    assert!(answers.iter().all(|answer| answer.0 == 303 && *answer == answers[0]), "{answers:?}");
    assert!((0..20).any(|_| forget("nobody@acme.test").0 == 429));
    let link = mailed_link("bob@acme.test", "Reset your password at Tele & Co");
    let open = || send(&at("/portal/numbers"), &[("cookie", &cookie)], "");
    assert!(["Tele &amp; Co", "is suspended"].iter().all(|text| open().body().contains(text)));

    let responses = [format!("{link}0"), link.replace("/reset", "/welcome"), link.clone(), link].map(|it| reset(&it));
    assert!(!format!("{responses:?}").contains("tandem_session"), "a session would bypass the second factor");
    assert_eq!(responses.map(|it| it.status().as_u16()), [404, 404, 303, 404]);
    assert_eq!(open().status(), 303, "the old session has ended");
    assert_eq!(send(&at("/login"), &[], "name=bob@acme.test&password=another-password").status(), 303);
    assert_eq!(node.json(&["mail"])["mail"].as_array().map(Vec::len), Some(3));
}
