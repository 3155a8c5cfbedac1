//! The page of a customer, the editors of its phone service, and scheduled changes.

use crate::Task;
use crate::browser::Browser;
use crate::commercial::api;
use crate::demo::Demo;
use serde_json::json;
use std::time::Duration;
use tests::process::wait_until;

pub(crate) const TASKS: &[Task] = &[
    ("finish a voice menu", finish_a_voice_menu),
    ("set up voicemail", set_up_voicemail),
    ("staff a queue and open a room", staff_a_queue_and_open_a_room),
    ("schedule a diversion", schedule_a_diversion),
    ("find a Call-ID", find_a_call_id),
    ("control a call", control_a_call),
];

fn add_account(demo: &Demo<'_>, name: &str) {
    let terms = "currency = 'EUR'\ncredit_limit = '10'\nsell_deck = 'retail'\nplan = 'retail'";
    let text = format!("[[account]]\nname = '{name}'\n{terms}\nself_service = {{ phones = 5, call_flows = true }}");
    demo.cli(&["apply", "-f", &demo.lab.write("customer.toml", &text).to_string_lossy()]);
    demo.browser.open_until(&format!("/customers/{name}"), "No phones yet");
}

fn submit(browser: &Browser, fields: &[(&str, &str)], buttons: &[&str]) {
    fields.iter().for_each(|(label, value)| browser.fill(label, value));
    buttons.iter().for_each(|button| browser.click(button));
}

fn set_up_voicemail(demo: &Demo<'_>) {
    let browser = &demo.browser;
    add_account(demo, "tailor");
    let user = "[[user]]\nname = 'tom'\naccount = 'tailor'\npassword = 'a long secret'\nvoicemail = true";
    demo.cli(&["apply", "-f", &demo.lab.write("tom.toml", user).to_string_lossy()]);
    demo.sign_in_as("customer", Some("tailor"));
    browser.open_until("/portal/voicemail", "Room for");
    browser.open("/portal/voicemail/tom");
    browser.expect("Callers hear the standard greeting");
    browser.check("voicemail");
    submit(browser, &[("Voicemail PIN", "1234")], &["Preview"]);
    browser.expect("too easy to guess");
    submit(browser, &[("Voicemail PIN", "271828"), ("Mail voicemail to", "tom@tailor.example")], &["Preview"]);
    browser.expect("tom@tailor.example");
    // The preview posts the typed PIN again, in a hidden field.
    assert!(!browser.text().contains("271828"));
    browser.click("Apply");
    browser.expect("The settings are changed");
    browser.expect_no("271828");
    assert_eq!(browser.fetch("/portal/voicemail/alice").0, 404);
    demo.sign_in_as("admin", None);
}

/// The customer begins, and the staff finish with the same editors.
fn finish_a_voice_menu(demo: &Demo<'_>) {
    let browser = &demo.browser;
    add_account(demo, "bakery");
    demo.sign_in_as("customer", Some("bakery"));
    browser.open("/portal/new/phone");
    submit(browser, &[("Name", "anna")], &["Save"]);
    browser.expect("User name bakery.anna");
    browser.open("/portal/new/group");
    submit(browser, &[("Name", "shop"), ("Members", "user:bakery.anna")], &["Save"]);
    browser.expect("bakery.shop Phone bakery.anna Always open");

    browser.open("/portal/new/menu");
    browser.upload("Or upload", "memo.mp3", "<html>Please sign in</html>");
    submit(browser, &[("Name", "main"), ("Digits", "one"), ("Calls go to", "group:bakery.shop")], &["Save"]);
    browser.expect("The audio file cannot be used");
    browser.upload_bytes("Or upload", "memo.m4a", &std::fs::read(tests::audio_sample()).expect("a sample"));
    browser.click("Save");
    browser.expect("memo.m4a is used unless");
    browser.check("menu-editor");
    submit(browser, &[("Digits", "1")], &["Save"]);
    browser.expect("1: Ring group bakery.shop");
    assert!(browser.fetch("/portal/announcements/bakery.main-greeting/audio").1.starts_with("RIFF"));
    assert_eq!(browser.fetch("/portal/phones/alice").0, 404);
    assert_eq!(browser.fetch("/customers/bakery/menus/bakery.main").0, 403);

    demo.sign_in_as("admin", None);
    browser.open("/customers/bakery");
    browser.click_in("1: Ring group", "Always open");
    let week = [("Monday", "9-17"), ("Time zone", "Europe/London"), ("When closed", "user:bakery.anna")];
    submit(browser, &week, &[]);
    browser.check("opening-hours");
    submit(browser, &[("First day", "2036-12-25"), ("Repeats", "yearly")], &["Preview", "Apply"]);
    browser.check("customer-service");
    let menu = api(demo, "menus/bakery.main");
    let stored = json!([menu["prompt"], menu["hours"], menu["holidays"]]);
    assert_eq!(stored, json!(["bakery.main-greeting", "Mon 09:00-17:00 Europe/London", ["12-25"]]));
}

fn staff_a_queue_and_open_a_room(demo: &Demo<'_>) {
    let browser = &demo.browser;
    add_account(demo, "clinic");
    demo.sign_in_as("customer", Some("clinic"));
    browser.open("/portal/new/phone");
    submit(browser, &[("Name", "anna")], &["Save"]);
    browser.open("/portal/new/queue");
    browser.check("queue-editor");
    submit(browser, &[("Name", "desk")], &["Save", "Log in"]);
    browser.expect("clinic.anna offline");
    browser.click("Pause");
    browser.expect("clinic.anna paused");
    browser.check("queue-live");
    browser.open("/portal/new/room");
    submit(browser, &[("Name", "team"), ("PIN", "1234")], &["Save"]);
    browser.expect("PIN is not valid");
    submit(browser, &[("PIN", "481516")], &["Save", "Participants"]);
    browser.expect("Nobody is in the room");
    browser.check("room-live");
    demo.sign_in_as("admin", None);
    assert_eq!(browser.fetch("/customers/acme/rooms/clinic.team/live").0, 404);
    assert_eq!(api(demo, "queues/clinic.desk")["paused"], json!(["clinic.anna"]));
}

fn control_a_call(demo: &Demo<'_>) {
    let browser = &demo.browser;
    let text = "[[account]]\nname = 'desk'\ncurrency = 'EUR'\nself_service.call_control = true\n\
                [[user]]\nname = 'dora'\naccount = 'desk'\npassword = 'a-long-enough-password'";
    demo.cli(&["apply", "-f", &demo.lab.write("desk.toml", text).to_string_lossy()]);
    demo.sign_in_as("customer", Some("desk"));
    browser.open("/portal/dial");
    submit(browser, &[("Number", "<b>")], &["Call"]);
    browser.expect("is not a number or name");
    browser.check("place-a-call");
    submit(browser, &[("Number", "+44 20 7123 0100")], &["Call"]);
    browser.expect("Calling your phone");

    let call = json!({ "from": "user:dora", "to": "*3246" }).to_string();
    let (_, placed) = tests::node::send("POST", &format!("{}/api/v1/calls", demo.url(1)), "application/json", &call);
    let placed: serde_json::Value = serde_json::from_str(&placed).expect("JSON");
    browser.open(&format!("/portal/calls/{}", placed["call_id"].as_str().expect("an ID")));
    browser.click("Control this call");
    submit(browser, &[("To number", "+442071230100")], &["Transfer"]);
    browser.expect("Waiting");
    browser.check("call-control");
    browser.click("Hang up");
    browser.expect("Ended the call");
}

fn schedule_a_diversion(demo: &Demo<'_>) {
    let browser = &demo.browser;
    add_account(demo, "florist");
    let did = "[[number]]\nnumber = '+442071230877'\naccount = 'florist'\nto = 'announcement:ringback'";
    demo.cli(&["apply", "-f", &demo.lab.write("did.toml", did).to_string_lossy()]);
    browser.click("Divert all");
    submit(browser, &[("Divert calls to", "announcement:hold-music")], &["Preview"]);
    submit(browser, &[("Schedule for", "2020-01-01T09:00")], &["Apply"]);
    browser.expect("The scheduled time has passed");
    browser.click("Preview");
    submit(browser, &[("Schedule for", "2036-03-01T09:00")], &["Apply"]);
    browser.check("schedules");
    browser.click("Change account florist. Divert calls to: Announcement hold-music");
    assert!(api(demo, "accounts/florist")["divert"].is_null());

    // The field has no seconds.
    let value = |name: &str| browser.read(&format!("document.querySelector('[name={name}]').value"));
    let (csrf, page) = (value("_csrf"), browser.read("location.pathname"));
    let soon = jiff::Timestamp::from_second(jiff::Timestamp::now().as_second() + 5).expect("a time").to_string();
    assert_eq!(browser.post(&page, &[("_csrf", &csrf), ("at", &soon)]).0, 200);
    browser.open_until("/customers/florist", "Calls to all numbers are diverted");
    submit(browser, &[], &["Suspend", "Suspend"]);
    browser.expect("This account is suspended");
    browser.open("/customers");
    browser.expect("Suspended, Diverted");
    submit(browser, &[], &["florist", "Resume", "Apply", "Change or end diversion", "End diversion", "Apply"]);
    browser.expect("The diversion has ended");
    browser.expect_no("suspended");
}

fn find_a_call_id(demo: &Demo<'_>) {
    let mut row = json!(null);
    wait_until("a real call has ended", Duration::from_secs(60), || {
        row = api(demo, "cdrs/search?limit=1")["cdrs"][0].take();
        row["ingress_call_id"].as_str().is_some_and(|id| !id.is_empty())
    });
    let text = |column: &str| row[column].as_str().expect("text");
    demo.browser.open(&format!("/search?q=Call-ID:+{}", text("ingress_call_id")));
    assert_eq!(demo.browser.href(text("called_in")), format!("/calls/{}", text("call_id")));
}
