//! The console without a browser: logins across a restart, and response times on a busy node.

use std::fmt::Write as _;
use std::fs;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use tests::agent::Pacer;
use tests::process::{report, sleep_until, wait_until};
use tests::tables::{CALLER, GATEWAY, PORT, Tables};
use tests::{Agent, Lab, Node};
use ureq::http::Response;

const PASSWORD: &str = "twelve and more";

/// A signed-in user.
pub(crate) struct Session {
    client: ureq::Agent,
    url: String,
    cookie: String,
}

impl Session {
    /// Creates a login with these arguments of `tandem logins create`, and accepts its invitation.
    pub(crate) fn of_new_login(node: &Node<'_>, arguments: &[&str]) -> Self {
        let (status, output) = node.cli(&[&["logins", "create"], arguments].concat());
        assert_eq!(status, Some(0), "{output}");
        let link = output.lines().next().expect("a link");
        Self::start(node, link, &[("new_password", PASSWORD), ("repeated", PASSWORD)]).expect("the link is valid")
    }

    /// Posts a form that starts a session; `None` if the node rejects it.
    fn start(node: &Node<'_>, url: &str, form: &[(&str, &str)]) -> Option<Self> {
        let client: ureq::Agent =
            ureq::Agent::config_builder().http_status_as_error(false).max_redirects(0).build().into();
        let response = client.post(url).send_form(form.iter().copied()).expect("the node responds");
        let lines = response.headers().get_all("set-cookie").iter().filter_map(|line| line.to_str().ok());
        let cookie = lines.filter_map(|line| line.split(';').next()).find(|it| it.starts_with("tandem_session="))?;
        Some(Self { client, url: node.url(), cookie: cookie.to_owned() })
    }

    pub(crate) fn get(&self, path: &str) -> Response<String> {
        let response = self.client.get(format!("{}{path}", self.url)).header("cookie", &self.cookie).call();
        response.expect("the node responds").map(|mut body| body.read_to_string().expect("text"))
    }

    /// How long a page takes to arrive completely.
    fn time(&self, path: &str) -> Duration {
        let (began, page) = (Instant::now(), self.get(path));
        assert_eq!(page.status(), 200, "{path}: {}", page.body());
        began.elapsed()
    }
}

#[test]
fn logins_sessions_and_the_audit_log_survive_a_crash() {
    let lab = Lab::shared();
    let mut node = Node::start(&lab, &Tables::default());
    let before = Session::of_new_login(&node, &["anna", "--role", "admin"]);
    node.kill();
    node.restart();

    // Without any login, a local client would see this page too, but not the entry.
    assert!(before.get("/audit").body().contains("Password set"));
    let sign_in =
        |password| Session::start(&node, &format!("{}/login", node.url()), &[("name", "anna"), ("password", password)]);
    assert!(sign_in("another password").is_none());
    assert!(sign_in(PASSWORD).is_some_and(|after| after.get("/logins").status() == 200));
    assert_eq!(Session { cookie: "tandem_session=anna:guessed".to_owned(), ..before }.get("/audit").status(), 303);
}

#[test]
fn portal_session_over_its_accounts_rate_gets_429() {
    let lab = Lab::shared();
    let node = Node::start(&lab, &Tables::default());
    let row = r#"{"name": "slow", "currency": "EUR", "api_rate": 1}"#;
    ureq::post(format!("{}/api/v1/accounts", node.url())).content_type("application/json").send(row).expect("created");
    let customer = Session::of_new_login(&node, &["carl", "--role", "customer", "--account", "slow"]);
    let refused = (0..100).map(|_| customer.get("/profile")).find(|page| page.status() != 200).expect("a limit");
    assert_eq!(refused.status(), 429, "{}", refused.body());
    assert_eq!(refused.headers()["retry-after"], "1");
}

#[test]
fn quality_page_lists_twenty_issues_and_links_to_the_rest() {
    let lab = Lab::shared();
    let mut cdrs = "id,call_id,final,started,ended,ingress_trunk,sip_code,q850\n".to_owned();
    // Just enough calls to report each trunk, because the survey reads them at low priority beside other tests.
    for call in 0..150 {
        let at = Timestamp::now() - Duration::from_millis(100 * (150 - call));
        let _ = writeln!(cdrs, "7.1.{call:x}-1,7.1.{call:x},true,{at:.3},{at:.3},t{},503,34", call % 30);
    }
    fs::create_dir_all(lab.path("data/cdr")).unwrap();
    lab.write("data/cdr/past.csv", &cdrs);
    let node = Node::start(&lab, &Tables::default());
    let staff = Session::of_new_login(&node, &["anna", "--role", "admin"]);
    let listed = |page| staff.get(page).body().matches("Failed calls from t").count();
    wait_until("every trunk is reported", Duration::from_secs(60), || listed("/quality?all=1") == 30);
    assert_eq!(listed("/quality"), 20);
    assert!(staff.get("/quality").body().contains("Show all 30"));
}

/// Each customer and vendor has one trunk.
const CUSTOMERS: u64 = 900;
const VENDORS: u64 = 100;
const DESTINATIONS: u64 = 500;
/// The past traffic, which is a million CDRs at 200 calls per second.
const PAST_SECONDS: u64 = 5_000;
/// The calls that stay up throughout.
const HELD_CALLS: usize = 1_000;
const MEASUREMENT_TIME: Duration = Duration::from_secs(20);
const RESPONSE_TARGET: Duration = Duration::from_millis(100);
/// How often a console refreshes its page.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);
/// Each is open in two consoles.
const WATCHED_PAGES: [&str; 10] = [
    "/",
    "/quality",
    "/quality/customers?name=c7",
    "/calls",
    "/calls/7.1.309",
    "/live",
    "/trunks",
    "/trunks/c7",
    "/fraud",
    "/balances",
];
/// These are opened one after the other, [`VISITS_PER_PAGE`] times each.
const VISITED_PAGES: [&str; 23] = [
    "/calls?number=%2B441000000777",
    "/calls?account=c8",
    "/calls?trunk=v8",
    "/calls?destination=d8",
    "/calls?outcome=failed",
    "/calls?calls.sort=-Price",
    "/fraud/accounts/acme",
    "/route?trunk=pbx&called=%2B4420123456",
    "/registrations",
    "/rejections",
    "/customers",
    "/customers/c8",
    "/rates",
    "/invoices",
    "/profit?period=week",
    "/profit?period=week&by=vendor",
    "/profit?period=week&by=destination",
    "/profit?period=week&account=c8",
    "/config",
    "/config/trunk",
    "/config/trunk/v8?edit=true",
    "/history",
    "/search?q=c77",
];
const PORTAL_PAGES: [&str; 5] = ["/portal", "/portal/live", "/portal/calls", "/portal/equipment", "/portal/invoices"];
/// No rollup has these sums for the current day, so they are added up from its CDRs. They are exempt from the target.
const CDR_SCAN_PAGES: [&str; 2] = ["/profit?period=week&vendor=v8", "/profit?period=week&destination=d8"];
const VISITS_PER_PAGE: usize = 5;

/// Past calls between random parties, of which a third find the callee busy. Those of `c7` have failed for ten minutes.
fn past_calls(rate: u64) -> String {
    let mut text = "id,call_id,final,started,ended,ingress_account,payer,ingress_trunk,egress_account,egress_trunk,\
        destination,sell_destination,caller_in,called_in,called_e164,ingress_call_id,egress_call_id,pdd_ms,sip_code,\
        q850,answered,duration_ms,billed_seconds,sell_amount,buy_amount,profit,currency,mos\n"
        .to_owned();
    let (now, mut state) = (Timestamp::now(), 1_u64);
    let mut below = |limit: u64| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 16) % limit
    };
    for second in 0..PAST_SECONDS {
        let age = PAST_SECONDS - second;
        let [started, ended] = [age + 60, age].map(|age| format!("{:.3}", now - Duration::from_secs(age)));
        for call in second * rate..(second + 1) * rate {
            let [customer, vendor, place, busy, pdd, caller, ingress_id, egress_id] =
                [CUSTOMERS, VENDORS, DESTINATIONS, 3, 3_000, 100_000_000, u64::MAX, u64::MAX].map(&mut below);
            let _ = write!(
                text,
                "7.1.{call:x}-1,7.1.{call:x},true,{started},{ended},c{customer},c{customer},c{customer},v{vendor},\
                 v{vendor},d{place},d{place},+4420{caller},+441{call:09},+441{call:09},{ingress_id:x},{egress_id:x},{pdd},"
            );
            let _ = match busy {
                _ if customer == 7 && age < 600 => writeln!(text, "503,34,,0,,,,,,"),
                0 => writeln!(text, "486,17,,0,,,,,,"),
                _ => writeln!(text, "200,16,{started},60000,60,0.03{place:03},0.02{place:03},0.01,EUR,4.{}", pdd % 4),
            };
        }
    }
    text
}

fn parties(lab: &Lab) -> Tables {
    let customer = |tables: Tables, number: u64| {
        let (name, address) = (format!("c{number}"), format!("127.255.{}.{}", number / 250, number % 250 + 1));
        tables.account(&name, "retail").with(&format!(
            "[[trunk]]\nname = '{name}'\naccount = '{name}'\ningress = {{ from = ['{address}'], plan = 'retail' }}"
        ))
    };
    let vendor = |tables: Tables, number: u64| {
        tables.with(&format!(
            "[[account]]\nname = 'v{number}'\ncurrency = 'EUR'\n[[trunk]]\nname = 'v{number}'\naccount = 'v{number}'\n\
             egress = {{ gateways = [{{ address = '{}:{PORT}' }}] }}",
            lab.host(GATEWAY)
        ))
    };
    (0..VENDORS).fold((0..CUSTOMERS).fold(Tables::usual(lab), customer), vendor)
}

/// The response times of each of the [`WATCHED_PAGES`] pages in its two consoles.
fn watch(session: &Session, opened: Instant, closed: Instant) -> Vec<Vec<Duration>> {
    let refresh = |page: &str, start: Instant| -> Vec<Duration> {
        let load = |due: Instant| {
            sleep_until(due);
            session.time(page)
        };
        (0..).map(|count| start + REFRESH_INTERVAL * count).take_while(|due| *due < closed).map(load).collect()
    };
    let times: Vec<_> = std::thread::scope(|scope| {
        let open = |(page, console)| scope.spawn(move || refresh(page, opened + REFRESH_INTERVAL * console / 20));
        let consoles: Vec<_> = WATCHED_PAGES.into_iter().flat_map(|page| [page; 2]).zip(0_u32..).map(open).collect();
        consoles.into_iter().map(|console| console.join().expect("every page loads")).collect()
    });
    times.chunks(2).map(<[_]>::concat).collect()
}

/// Reports the response times of a page, and returns their median.
fn median(page: &str, mut times: Vec<Duration>) -> Duration {
    let first = times[0];
    times.sort_unstable();
    let median = times[times.len() / 2];
    report(&format!("{page}: first {first:.0?}, median {median:.0?}, longest {:.0?}", times[times.len() - 1]));
    median
}

/// `CPS` lowers the call rate and the number of CDRs, for a build that is not optimised.
#[test]
#[ignore = "a measurement; takes two minutes"]
fn figure_twenty_consoles_on_a_busy_node() {
    let (lab, rate) = (Lab::shared(), std::env::var("CPS").map_or(200, |rate| rate.parse().expect("a number")));
    fs::create_dir_all(lab.path("data/cdr")).unwrap();
    lab.write("data/cdr/past.csv", &past_calls(rate));
    let (_carrier, holder) = (Agent::bind(&lab, GATEWAY, PORT), Agent::bind(&lab, CALLER, PORT + 2));
    let (node, began) = (Node::start(&lab, &parties(&lab)), Instant::now());
    let staff = Session::of_new_login(&node, &["anna", "--role", "admin"]);
    let customer = Session::of_new_login(&node, &["carl", "--role", "customer", "--account", "c8"]);
    for _ in 0..HELD_CALLS {
        let held = holder.settle(vec![holder.call_on_hold(&node.sip(), "4420123456")], MEASUREMENT_TIME);
        assert_eq!(held.answered.len(), 1, "{held:?}");
    }
    let is_loaded = || node.metric("tandem_history_rows", "") >= (rate * PAST_SECONDS) as f64;
    wait_until("the CDRs are loaded", Duration::from_secs(300), is_loaded);
    report(&format!("the CDRs were loaded after {:.0?}", began.elapsed()));

    let every = Duration::from_micros(1_000_000 / rate);
    let pacer = Pacer::start(&lab, (CALLER, PORT), &[node.sip()], "4420123456", every);
    let alone = Instant::now() + REFRESH_INTERVAL;
    let (opened, closed) = (alone + MEASUREMENT_TIME, alone + 2 * MEASUREMENT_TIME);
    let watched = WATCHED_PAGES.into_iter().zip(watch(&staff, opened, closed));
    let mut medians: Vec<_> = watched.map(|(page, times)| (page, median(page, times))).collect();
    sleep_until(closed);
    let (before, during) = (pacer.between(alone, opened), pacer.between(opened, closed));
    report(&format!("INVITEs without consoles: {before}\nINVITEs with twenty: {during}"));
    let visit =
        |session: &Session, page| (page, median(page, (0..VISITS_PER_PAGE).map(|_| session.time(page)).collect()));
    medians.extend(VISITED_PAGES.map(|page| visit(&staff, page)));
    medians.extend(PORTAL_PAGES.map(|page| visit(&customer, page)));
    for page in CDR_SCAN_PAGES {
        visit(&staff, page);
    }

    // The figures count only if the calls were carried and the pages had their content.
    let calls = pacer.between(alone, closed);
    assert_eq!(calls.codes.get(&200), Some(&calls.waits.len()), "{:?}", calls.codes);
    assert_eq!(holder.talking(), HELD_CALLS);
    for (page, text) in [("/", "Failed calls from c7 since"), ("/profit?period=week&account=c8", "By destination")] {
        assert!(staff.get(page).body().contains(text), "{page} lacks `{text}`");
    }
    medians.retain(|(_, median)| *median >= RESPONSE_TARGET);
    assert!(medians.is_empty(), "{medians:?}");
    assert!(during.quantile(0.99) < before.quantile(0.99) * 2 + Duration::from_millis(5));
}
