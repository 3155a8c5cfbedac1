//! Signing in, roles, and the console during an outage.

use crate::Task;
use crate::demo::{Demo, PASSWORD};
use ring::hmac;
use std::time::SystemTime;
use tests::Page;

pub(crate) const TASKS: &[Task] = &[
    ("invitation", invited_user_adds_a_second_factor_and_is_deleted),
    ("roles", roles_reach_only_their_pages),
    ("guessing", guessing_is_throttled),
    ("runbook", commands_of_the_manual_work),
    // Last, because it ends the quorum.
    ("outage", console_outlives_sites),
];

/// The code that an authenticator app shows for a key in base 32, this many steps from now (RFC 6238).
pub(crate) fn code(key: &str, steps: u64) -> String {
    let value = |sign: char| "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567".find(sign).expect("base 32");
    let bits: Vec<bool> =
        key.chars().flat_map(|sign| (0..5).rev().map(move |bit| value(sign) >> bit & 1 == 1)).collect();
    let key: Vec<u8> = bits.chunks(8).map(|bits| bits.iter().fold(0, |byte, bit| byte << 1 | u8::from(*bit))).collect();
    let step = SystemTime::UNIX_EPOCH.elapsed().expect("after 1970").as_secs() / 30 + steps;
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, &key), &step.to_be_bytes());
    let at = usize::from(tag.as_ref()[19] & 15);
    let word = u32::from_be_bytes(tag.as_ref()[at..at + 4].try_into().expect("four bytes"));
    format!("{:06}", (word & 0x7fff_ffff) % 1_000_000)
}

fn invited_user_adds_a_second_factor_and_is_deleted(demo: &Demo<'_>) {
    let browser = &demo.browser;
    let shown = || browser.read("document.querySelector('pre').innerText");
    browser.open("/logins");
    browser.fill("Name", "Night@example.com");
    browser.fill("Role", "operator");
    browser.check("logins");
    browser.click("Create login");
    let link = shown();
    browser.check("invitation");
    demo.forget_session();
    demo.accept(&link);
    browser.open(&link);
    browser.expect("already used");
    browser.check("used-invitation");

    browser.click("night@example.com");
    browser.check("profile");
    browser.click("Set up an authenticator app");
    browser.check("second-factor");
    let key = shown();
    browser.fill("Code from the app", &code(&key, 0));
    browser.fill("Current password", PASSWORD);
    browser.click("Turn on");
    browser.expect("Second factor on");
    browser.click("Sign out");
    browser.check("sign-in");
    demo.sign_in("night@example.com", PASSWORD, "");
    browser.expect("is wrong");

    // Any node accepts the login, and no node accepts its code again.
    let next = code(&key, 1);
    browser.open(&format!("{}/history", demo.url(2)));
    demo.sign_in("night@example.com", PASSWORD, &next);
    browser.expect("Revision");
    browser.open("/login");
    demo.sign_in("night@example.com", PASSWORD, &next);
    browser.expect("code");
    assert_eq!(browser.read("location.pathname"), "/login");

    demo.sign_in("admin", PASSWORD, "");
    browser.open("/logins/night@example.com");
    browser.expect("Second factor turned on");
    browser.check("login");
    browser.click("Delete");
    browser.click("Delete");
    browser.click("Audit log");
    browser.expect("admin Deleted the login night@example.com");
    browser.check("audit");
    browser.open_until(&format!("{}/history", demo.url(2)), "Sign in");
}

fn roles_reach_only_their_pages(demo: &Demo<'_>) {
    let browser = &demo.browser;
    let csrf = || browser.read("document.querySelector('[name=_csrf]').value");
    let create = |csrf: &str| browser.post("/logins", &[("_csrf", csrf), ("name", "extra"), ("role", "admin")]).0;
    browser.open("/config");
    let (menu, admins_csrf) =
        (browser.read("[...document.querySelectorAll('#menu li a')].map(a => a.pathname)"), csrf());
    assert_eq!(create(""), 403);

    demo.sign_in_as("viewer", None);
    browser.open("/config/trunk/alpha");
    browser.expect_no("Delete");
    assert_eq!((create(&csrf()), create(&admins_csrf), browser.fetch("/audit").0), (403, 403, 403));
    assert_eq!(browser.post("/history/1", &[("_csrf", &csrf())]).0, 403);
    assert!(!demo.cli(&["logins"]).contains("extra"));
    let proxied = ureq::get(format!("{}/api/v1/logins", demo.url(1))).header("X-Forwarded-For", "192.0.2.1").call();
    assert!(matches!(proxied, Err(ureq::Error::StatusCode(401))), "{proxied:?}");

    demo.sign_in_as("customer", Some("globex"));
    for path in menu.split(',').filter(|path| *path != "/").chain(["/config/account/globex", "/history/1"]) {
        assert_eq!(browser.fetch(path).0, 403, "{path}");
    }
    assert!(!browser.fetch("/search?q=alph").1.contains("alpha"));
}

fn guessing_is_throttled(demo: &Demo<'_>) {
    demo.sign_in_as("commercial", None);
    demo.browser.click("Sign out");
    let attempt = |password: &str| demo.browser.post("/login", &[("name", "commercial"), ("password", password)]).0;
    assert_eq!(["a", "b", "c", "d", "e", PASSWORD].map(attempt), [403, 403, 403, 403, 403, 429]);
    demo.cli(&["logins", "delete", "commercial"]);
}

fn commands_of_the_manual_work(demo: &Demo<'_>) {
    let commands = Page::read("console/console.md").commands("Logins");
    assert!(commands.len() >= 2, "{commands:?}");
    let links = commands.iter().map(|command| demo.cli(&command.split_whitespace().skip(1).collect::<Vec<_>>()));
    let links: Vec<String> =
        links.filter_map(|output| Some(output.lines().find(|line| line.starts_with("http"))?.to_owned())).collect();
    let [created, reset] = &links[..] else { panic!("two links: {links:?}") };
    demo.browser.open(created);
    demo.browser.expect("already used");
    demo.browser.open(reset);
    demo.browser.check("welcome");
    demo.accept(reset);
    demo.browser.expect("Password set");
}

fn console_outlives_sites(demo: &Demo<'_>) {
    let browser = &demo.browser;
    let wait_lon = |state: &str| {
        let has_state = |line: &str| line.contains("lon-1") && line.split_whitespace().any(|word| word == state);
        let status = || tests::node::run(&["cluster", "status", "--node", &demo.url(1)]).1;
        tests::process::wait_until(state, crate::devtools::STEP_TIMEOUT, || status().lines().any(has_state));
    };
    browser.open("/");
    browser.click("Kill lon");
    // The node is `down` for only the moment before that, which a poll can miss.
    wait_lon("fenced");
    browser.expect("Nodes up 2 of 3");
    browser.expect("Critical Site lon is down The other nodes have taken over");
    browser.check("site-down");
    for page in ["/live", "/trunks", "/fraud"] {
        browser.open(page);
        browser.expect("Not included: lon-1");
    }
    browser.open("/calls?outcome=answered");
    browser.expect("Answered");
    browser.click("Bring lon back");
    wait_lon("up");

    for node in ["lon-1", "ams-1"] {
        std::fs::write(demo.kill_file(node), "").expect("the demo's directory");
    }
    let is_gone = |site: u8| std::net::TcpStream::connect(&demo.url(site)["http://".len()..]).is_err();
    tests::process::wait_until("both nodes are killed", crate::devtools::STEP_TIMEOUT, || is_gone(2) && is_gone(3));
    browser.open("/config/trunk/alpha");
    browser.expect("Trunk alpha");
    demo.forget_session();
    browser.open("/history");
    demo.sign_in("admin", PASSWORD, "");
    browser.expect("signed in on this node only");
    browser.expect("Revision");
}
