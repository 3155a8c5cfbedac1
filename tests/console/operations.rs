//! The operator's tasks. Those that must work on a phone are done on one.

use crate::browser::Browser;
use crate::devtools::STEP_TIMEOUT;
use crate::{Task, demo::Demo};
use tests::agent::digest;
use tests::datagram::{DatagramSocket, request};
use tests::process::wait_until;
use tests::tables::Tables;
use tests::{Agent, Lab, Node};

pub(crate) const TASKS: &[Task] = &[
    ("1 see the cluster", see_the_cluster),
    ("2 see what went bad", see_what_went_bad),
    ("3 find a call", find_a_call),
    ("3 follow a live call", follow_a_live_call),
    ("4 take a carrier out", take_a_carrier_out),
    ("5 test a route", test_a_route),
    ("10 stop fraud", stop_fraud),
    ("find a rejected phone", find_a_rejected_phone),
    ("operate as a viewer", a_viewer_changes_nothing),
    ("operate an empty node", an_empty_node_reports_what_to_do),
];

/// Checks the page on a wide screen and on a phone, and stays on the phone.
fn check_both(browser: &Browser, name: &str) {
    browser.wide();
    browser.check(name);
    browser.phone();
    browser.check(&format!("{name}-phone"));
}

fn first(browser: &Browser, selector: &str) -> String {
    browser.read(&format!("document.querySelector('main {selector}')?.textContent ?? ''"))
}

/// The figure in the tile with this label.
fn stat(browser: &Browser, label: &str) -> String {
    let tile = format!("[...document.querySelectorAll('.stat')].find(tile => tile.firstChild.innerText == '{label}')");
    browser.read(&format!("{tile}.querySelector('.value').innerText"))
}

fn see_the_cluster(demo: &Demo<'_>) {
    let browser = &demo.browser;
    browser.open("/");
    for text in
        ["Nodes up 3 of 3", "Critical Fraud is suspected at umbrella", "Critical Failed calls to Nigeria mobile"]
    {
        browser.expect(text);
    }
    assert_eq!(first(browser, ".troubles strong"), "Fraud is suspected at umbrella");
    let is_positive = |label| stat(browser, label).parse::<f64>().is_ok_and(|figure| figure > 0.0);
    wait_until("the figures appear by themselves", STEP_TIMEOUT, || {
        is_positive("Live calls") && is_positive("Calls per second")
    });
    check_both(browser, "overview");
}

fn see_what_went_bad(demo: &Demo<'_>) {
    let browser = &demo.browser;
    browser.open("/quality?by=destinations");
    browser.expect("Failed calls to Nigeria mobile since");
    assert_eq!(first(browser, "td"), "Nigeria mobile", "the most failures come first");
    browser.check("quality");
    browser.click("Failed calls to Nigeria mobile");
    browser.expect("Mostly 503 Service Unavailable");
    // The demo's outage began 25 minutes before it started, and this destination has about one call per minute.
    let since = first(browser, ".troubles strong").rsplit(' ').next().unwrap_or_default().to_owned();
    let minutes = browser.read(&format!("(Date.now() - Date.parse('1970-01-01T{since}Z')) / 60000 % 1440"));
    assert!(minutes.parse().is_ok_and(|minutes: f64| (18.0..32.0).contains(&minutes)), "{since}: {minutes} min ago");
    browser.check("quality-destination");
    browser.click("Unanswered calls");
    browser.expect("Destination: Nigeria mobile");
    browser.expect("gamma 503 Service Unavailable");
    browser.expect_no("+4477");
}

/// Opens the first call of a list until its page shows this text, and returns the called number.
fn open_first_call(browser: &Browser, list: &str, text: &str) -> String {
    wait_until(text, STEP_TIMEOUT, || {
        browser.open(list);
        let call = browser.read("document.querySelector('td a')?.href ?? ''");
        if !call.is_empty() {
            browser.open(&call);
        }
        browser.text().contains(text)
    });
    first(browser, "h1").trim_start_matches("Call to ").to_owned()
}

fn find_a_call(demo: &Demo<'_>) {
    let browser = &demo.browser;
    let number = open_first_call(browser, "/calls?account=acme&outcome=failed", "Download pcap");
    let call = browser.read("location.pathname");
    browser.open("/calls");
    browser.check("calls");
    browser.phone();
    browser.fill("Number or Call-ID", &number[number.len() - 9..]);
    browser.click("Find calls");
    browser.check("calls-phone");
    browser.click(&first(browser, &format!("td a[href=\"{call}\"]")));
    assert!(first(browser, ".verdict").contains(" at "), "{}", browser.text());
    for text in ["From trunk acme-pbx, known by its address", "prefix 44 of plan retail", "costs nothing"] {
        browser.expect(text);
    }
    browser.expect("Destination United Kingdom mobile");
    check_both(browser, "call-failed");
    browser.click("INVITE");
    browser.expect("Max-Forwards:");
    let (status, pcap) = browser.fetch(&browser.href("Download pcap"));
    assert!(status == 200 && pcap.contains("INVITE sip:"), "{status}");

    browser.open("/calls?number=%3Ci%3Enobody&since=yesterday");
    browser.expect("is not a time");
    browser.wide();
    let written = format!("%2B44+(0){}", &number[3..]);
    browser.open(&format!("/calls?number={written}"));
    browser.expect(&format!("{number} acme-pbx"));
    browser.open("/calls?account=Acme");
    browser.expect("There is no account Acme");
    browser.open("/calls/0.0.0");
    browser.expect("There is no call");
    // The demo's made-up calls of today have no prices.
    let yesterday = browser.read("new Date(Date.now() - 864e5).toISOString()");
    let priced_calls = format!("/calls?destination=Pakistan+mobile&outcome=answered&until={yesterday}");
    open_first_call(browser, &priced_calls, "no longer stored");
    browser.expect("Loss");
    // These calls have a MOS, but no other audio figures.
    browser.expect("Worse leg");
    browser.expect_no("% lost");
}

fn follow_a_live_call(demo: &Demo<'_>) {
    let browser = &demo.browser;
    browser.open("/live");
    browser.expect("umbrella-pbx");
    browser.check("live-calls");
    // The newest call, which has the longest to go.
    let number = open_first_call(browser, "/live?account=initech&live.q=connected&live.sort=Duration", "and up for");
    let call = browser.read("location.href");
    browser.open_until(&format!("/calls?number={}", &number[1..]), "Live now");
    browser.open(&call);
    browser.click("Hang up");
    browser.click("Hang up");
    for text in ["an operator ended it", "at 0.011 per minute", "From the callee MOS"] {
        browser.expect(text);
    }
    browser.check("call");
}

fn take_a_carrier_out(demo: &Demo<'_>) {
    let (browser, route) = (&demo.browser, || demo.cli(&["route", "acme-pbx", "+2348000001234", "--json"]));
    browser.open("/trunks");
    check_both(browser, "trunks");
    browser.click("gamma");
    browser.expect("Calls to the trunk");
    check_both(browser, "trunk");
    browser.click("Take out of service");
    browser.fill("Until", "2020-01-01T07:00");
    browser.click("Preview the effect");
    browser.expect("This time has passed");
    browser.check("trunk-disable-phone");
    browser.fill("Until", &browser.read("new Date(Date.now() + 864e5).toISOString().slice(0, 11) + '07:00'"));
    browser.click("Preview the effect");
    browser.expect("via trunk alpha instead of trunk gamma");
    check_both(browser, "trunk-preview");
    assert!(route().contains("trunk:gamma"), "a preview changes nothing");
    browser.click("Apply");
    browser.expect("Trunk gamma is out of service");
    assert!(browser.text().contains("07:00") && !route().contains("trunk:gamma"), "{}", route());
    browser.click("Return to service");
    browser.click("Apply");
    assert!(route().contains("trunk:gamma"));
}

fn test_a_route(demo: &Demo<'_>) {
    let browser = &demo.browser;
    let test = |trunk, called| {
        browser.fill("From trunk or SIP user", trunk);
        browser.fill("Called number", called);
        browser.click("Test the route");
    };
    browser.open("/route");
    test("acme-pbx", "+447700900123");
    let figures = ["Goes to", "Customer pays", "Carrier charges", "Profit"].map(|label| stat(browser, label));
    assert_eq!(figures, ["alpha", "0.039 EUR", "0.021 EUR", "0.054 EUR"]);
    browser.expect("margin 46.2 %");
    check_both(browser, "route");
    test("acme-pbx", "12");
    browser.expect("would be rejected with 403 Forbidden: no price");
    test("<b>nobody", "+447700900123");
    browser.expect("There is no trunk or user <b>nobody");
}

fn stop_fraud(demo: &Demo<'_>) {
    let browser = &demo.browser;
    let calls =
        |account: &str| demo.cli(&["calls", "--json"]).matches(&format!("\"ingress_account\":\"{account}\"")).count();
    browser.open("/fraud");
    browser.expect("Calls of umbrella to the group premium");
    assert_eq!(first(browser, "td"), "umbrella", "high-risk calls come first");
    check_both(browser, "fraud");
    browser.click("Calls of umbrella");
    browser.expect("+882 International networks High-risk");
    check_both(browser, "fraud-account");
    assert!(calls("umbrella") > 0);
    browser.click("Stop these calls");
    browser.click("Block and hang up");
    browser.expect("No live calls");
    assert_eq!(calls("umbrella"), 0);
    browser.expect("by admin");

    // Without an incident.
    browser.open("/fraud/accounts/globex");
    browser.expect("Germany mobile");
    browser.click_in("Germany mobile", "Hang up");
    browser.click("Hang up");
    assert!(browser.text().contains("Ended") && !browser.text().contains("Ended 0"), "{}", browser.text());
    browser.click("Suspend account");
    browser.click("Suspend");
    browser.expect("This account is suspended");
    wait_until("the account's calls end", STEP_TIMEOUT, || calls("globex") == 0);
    browser.click("Resume account");
    browser.click("Apply");
    browser.expect_no("is suspended");

    browser.open("/fraud");
    browser.click("Close");
    browser.click("Close the incident");
    browser.expect("Closed incidents");
}

fn find_a_rejected_phone(demo: &Demo<'_>) {
    let (browser, node) = (&demo.browser, format!("{}:5060", demo.lab.host(11)));
    let phone = Agent::bind(demo.lab, 201, 5060);
    assert_eq!(
        [phone.register(&node, "alice", "old-secret"), phone.register(&node, "alice", "alice-secret")],
        [403, 200]
    );
    browser.open("/registrations");
    browser.expect(&format!("alice acme {}:5060", demo.lab.host(201)));
    browser.check("registrations");
    browser.click_in("alice", "Remove");
    browser.click("Remove");
    browser.expect("alice is no longer registered");

    let banned = demo.lab.host(202).to_string();
    // Most guesses get no response, so they are sent without waiting for one.
    let (stranger, mut guesses) = (DatagramSocket::bind(demo.lab, 202, 0), 0);
    let send = |id: u32, headers: &str| {
        let text = request("REGISTER", &node, stranger.address(), &format!("guess{id}"));
        stranger.send(&node, text.replace("Contact:", &format!("{headers}Contact:")).as_bytes());
    };
    send(0, "");
    let challenge = stranger.receive_start("SIP/2.0 401", STEP_TIMEOUT).expect("a challenge");
    let wrong =
        format!("Authorization: {}\r\n", digest::answer(&challenge, "nobody", "guess", "REGISTER", "sip:tandem"));
    wait_until("a ban", STEP_TIMEOUT / 3, || {
        for _ in 0..4 {
            guesses += 1;
            send(guesses, &wrong);
        }
        demo.cli(&["bans"]).contains(&banned)
    });
    browser.open("/rejections");
    browser.expect(&format!("{} Wrong password REGISTER alice acme", demo.lab.host(201)));
    browser.check("rejections");
    browser.click_in(&banned, "Lift");
    browser.click("Lift");
    assert!(!demo.cli(&["bans"]).contains(&banned));
}

fn a_viewer_changes_nothing(demo: &Demo<'_>) {
    let browser = &demo.browser;
    demo.sign_in_as("viewer", None);
    for (page, button) in [("/trunks/gamma", "Take out of service"), ("/fraud/accounts/acme", "Suspend account")] {
        browser.open(page);
        browser.expect("Account");
        browser.expect_no(button);
    }
    for path in
        ["/trunks/gamma/disable", "/fraud/accounts/acme/suspend", "/fraud/incidents/1/stop", "/calls/1.1.1/hangup"]
    {
        let (status, page) = browser.post(path, &[]);
        assert!(status == 403 && page.contains("role does not permit"), "{path}: {status}");
    }
}

fn an_empty_node_reports_what_to_do(demo: &Demo<'_>) {
    let (browser, lab) = (&demo.browser, Lab::shared());
    let node = Node::start(&lab, &Tables::default().with("[[account]]\nname = 'acme'\ncurrency = 'EUR'"));
    for (page, text) in [
        ("", "0 of 5 done"),
        ("quality", "Nothing went bad"),
        ("calls", "No calls found"),
        ("live", "No live calls"),
        ("trunks", "No trunks yet"),
        ("route", "Where would a call go?"),
        ("fraud", "No account has a live call"),
        ("registrations", "No registrations"),
        ("rejections", "No source was rejected"),
    ] {
        browser.open_until(&format!("{}/{page}", node.url()), text);
        if page.is_empty() || crate::browser::screenshot_directory("empty").is_some() {
            browser.check(&format!("empty-{page}"));
        }
    }
    browser.open("/");
}
