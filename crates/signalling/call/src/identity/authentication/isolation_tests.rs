//! Nothing that the customer `acme` may change affects how the calls of others are identified, routed or priced.

use super::{AuthOutcome, identify_source};
use crate::context::{LocalListeners, NodeContextWithTime};
use crate::settings::Settings;
use primitives::clock::{Now, Wall};
use rating::{Charge, ChargeRole};
use routing::{CallOrigin, Query, View};
use schema::column::{Column, CustomerAccess, JsonType, ReferenceKind, TableDescription};
use schema::resource::{Audience, EditAction, RowEdit, RowEdits};
use schema::{Kind, RowKey, Tables};
use serde_json::{Value, json};
use sip::{Flow, Message, Transport};
use std::collections::BTreeSet;

const ISOLATION_TEST_TABLES: &str = "
deck = [
  { name = 'sell', currency = 'EUR', rate = [{ prefix = '44', rate = '0.12' }] },
  { name = 'buy', currency = 'EUR', rate = [{ prefix = '44', rate = '0.07' }] },
]
plan = [{ name = 'out', route = [{ prefix = '', trunks = ['carrier'] }] }]
screen = [{ name = 'sos', emergency = [{ number = '112', trunks = ['carrier'] }] }]
stream = [{ name = 'agent', url = 'wss://agent.test' }]
account = [
  { name = 'acme', currency = 'EUR', plan = 'out', sell_deck = 'sell' },
  { name = 'bravo', currency = 'EUR', plan = 'out', sell_deck = 'sell', domain = 'bravo.test' },
]
trunk = [
  { name = 'carrier', ingress.from = ['10.0.3.0/24'], egress = { gateways = ['10.0.4.1'], buy_deck = 'buy' } },
  { name = 'acme-pbx', account = 'acme', ingress = { from = ['10.0.1.1'], plan = 'out' }, egress.gateways = ['a.test'] },
  { name = 'acme-hosted', account = 'acme', ingress.from = ['10.0.3.9'] },
  { name = 'acme-prefix', account = 'acme', ingress = { from = ['10.0.1.2'], tech_prefix = '99' } },
  { name = 'acme-login', account = 'acme', ingress = { username = 'acme', password = 'p', registers = true } },
  { name = 'acme-routes', account = 'acme', egress = { gateways = ['routes.test'], buy_deck = 'buy' } },
  { name = 'bravo-pbx', account = 'bravo', ingress = { from = ['10.0.2.1'], plan = 'out' }, egress.gateways = ['b.test'] },
  { name = 'bravo-login', account = 'bravo', ingress = { username = 'bravo', password = 'p', registers = true } },
]
user = [
  { name = 'alice', account = 'acme', password = 'p', voicemail = true },
  { name = 'desk', account = 'bravo', password = 'p' },
  { name = 'bob@bravo.test', account = 'bravo', password = 'p' },
]
group = [{ name = 'sales', account = 'acme', members = ['user:alice', 'trunk:acme-routes'] }]
number = [
  { number = '+442079460100', account = 'acme', to = 'trunk:acme-pbx' },
  { number = '+442079460101', account = 'acme', to = 'stream:agent' },
  { number = '+442079460200', account = 'bravo', to = 'trunk:bravo-pbx', on_busy = 'number:+447700900123' },
]
";
const ACME_NUMBER: &str = "+442079460100";
const BRAVO_NUMBER: &str = "+442079460200";
const MOBILE_NUMBER: &str = "+447700900123";

/// A request: its source address, the user parts of From and Contact, and its Request-URI.
type Request = [&'static str; 4];
const OUTBOUND_TARGET: &str = "+447700900123@switch.test";

/// The requests of the other parties. The node is 10.0.9.1, and `bravo-login` is registered from 10.0.6.1.
const OTHER_PARTIES_TEST_REQUESTS: [Request; 12] = [
    ["10.0.2.1", MOBILE_NUMBER, "ua", OUTBOUND_TARGET],
    ["10.0.3.1", ACME_NUMBER, "ua", OUTBOUND_TARGET],
    // This one is acme's, and must not become the carrier's.
    ["10.0.3.9", ACME_NUMBER, "ua", OUTBOUND_TARGET],
    ["10.0.4.1", MOBILE_NUMBER, "ua", OUTBOUND_TARGET],
    ["10.0.5.1", "desk", "ua", "112@switch.test"],
    ["10.0.5.1", MOBILE_NUMBER, "desk", OUTBOUND_TARGET],
    ["10.0.5.1", "anonymous", "ua", OUTBOUND_TARGET],
    ["10.0.5.1", MOBILE_NUMBER, "ua", "+447700900123@bravo.test"],
    ["10.0.5.1", BRAVO_NUMBER, "ua", OUTBOUND_TARGET],
    ["10.0.6.1", ACME_NUMBER, "ua", OUTBOUND_TARGET],
    ["10.0.6.1", MOBILE_NUMBER, "ua", "112@switch.test"],
    ["10.0.9.1", MOBILE_NUMBER, "ua", OUTBOUND_TARGET],
];

/// The trunks that the provider adds between acme's changes, each with a request of its peer.
fn later_trunks() -> [(Value, Request); 4] {
    let bravo = |name: &str, ingress: Value| json!({ "name": name, "account": "bravo", "ingress": ingress });
    [
        (bravo("wide", json!({ "from": ["10.0.7.0/24"] })), ["10.0.7.1", ACME_NUMBER, "ua", OUTBOUND_TARGET]),
        (bravo("narrow", json!({ "from": ["10.0.8.1"] })), ["10.0.8.1", ACME_NUMBER, "ua", OUTBOUND_TARGET]),
        (
            json!({ "name": "second", "egress": { "gateways": ["10.0.10.1"] } }),
            ["10.0.10.1", ACME_NUMBER, "ua", OUTBOUND_TARGET],
        ),
        (
            bravo("roams", json!({ "username": "roams", "password": "long-enough-1234" })),
            ["10.0.11.1", MOBILE_NUMBER, "ua", OUTBOUND_TARGET],
        ),
    ]
}

fn settings() -> Settings {
    let settings = Settings::default();
    settings.auth.trust(Now::default().mono, "10.0.6.1".parse().unwrap(), "bravo");
    settings
}

fn invite([address, from, contact, uri]: Request) -> Message {
    let text = format!(
        "INVITE sip:{uri} SIP/2.0\r\nVia: SIP/2.0/UDP {address};branch=z9hG4bK1\r\nFrom: <sip:{from}@{address}>;tag=1\r\n\
         To: <sip:{uri}>\r\nCall-ID: 1\r\nCSeq: 1 INVITE\r\nContact: <sip:{contact}@{address}>\r\nContent-Length: 0\r\n\r\n"
    );
    Message::parse(text.into()).unwrap()
}

/// The sender's name, or the response without its nonce.
fn identify(view: &View, settings: &Settings, request: Request) -> String {
    let remote = format!("{}:5060", request[0]).parse().unwrap();
    let flow = Flow::new(Transport::Udp, "10.0.9.1:5060".parse().unwrap(), remote);
    let context = NodeContextWithTime { view, settings, locals: &LocalListeners::default(), now: Now::default() };
    match identify_source(&context, &invite(request), &flow) {
        AuthOutcome::Known(source, _) => source.name().to_string(),
        AuthOutcome::Challenge(value) => value.split(',').filter(|part| !part.contains("nonce=")).collect(),
        other @ (AuthOutcome::Refused(_) | AuthOutcome::Wrong | AuthOutcome::Stranger) => format!("{other:?}"),
    }
}

/// The target and the charges of each attempt of a call.
fn route(view: &View, origin: CallOrigin<'_>, called: &str) -> Vec<(String, Vec<Charge>)> {
    let at = Wall(1_800_000_000_000);
    let account = origin.account().cloned().unwrap_or_default();
    let plan = view.plan(&Query { origin, called, caller: BRAVO_NUMBER, at, seed: 0, explain: false, quality: None });
    let attempts = plan.iter().flat_map(|plan| &plan.attempts);
    attempts.map(|it| (format!("{} {}", it.target, it.called), view.charges(&it.sale(&account, at)))).collect()
}

/// What the other parties can observe.
fn observe(tables: &Tables, requests: &[Request]) -> Vec<String> {
    let view = View::build(tables, 1);
    let settings = settings();
    let mut seen: Vec<_> = requests.iter().map(|it| format!("{it:?}: {}", identify(&view, &settings, *it))).collect();
    let trunk = |name: &str| CallOrigin::Trunk(view.trunk(name).unwrap());
    for origin in [trunk("carrier"), trunk("bravo-pbx"), CallOrigin::User(view.user("desk").unwrap())] {
        seen.extend([BRAVO_NUMBER, MOBILE_NUMBER, "112"].map(|called| format!("{:?}", route(&view, origin, called))));
        // acme decides where its own DID leads, but earns nothing by it, and the caller pays only for what it dialled.
        // If it leads to bravo's DID, bravo pays for its own forwarding as it does for any caller.
        let direct = Vec::from_iter(route(&view, origin, BRAVO_NUMBER).into_iter().flat_map(|(_, charges)| charges));
        for charge in route(&view, origin, ACME_NUMBER).into_iter().flat_map(|(_, charges)| charges) {
            let is_wrong = match &*charge.account {
                "acme" => charge.role == ChargeRole::Vendor,
                "bravo" => {
                    *charge.number != *ACME_NUMBER
                        && !(charge.role == ChargeRole::Forwarder && direct.contains(&charge))
                }
                _ => false,
            };
            seen.extend(is_wrong.then(|| format!("{charge:?}")));
        }
    }
    seen
}

/// The columns that a customer may change, with their paths.
fn permitted(section: &'static TableDescription, above: &[&'static str]) -> Vec<(Vec<&'static str>, &'static Column)> {
    let of_column = |column: &'static Column| {
        let path = [above, &[column.key]].concat();
        match column.nested() {
            Some(inner) => permitted(inner, &path),
            None => Vec::from_iter(matches!(column.customer, CustomerAccess::Change(_)).then_some((path, column))),
        }
    };
    section.columns.iter().flat_map(of_column).collect()
}

/// Values of a column's type, which name the rows and addresses of all parties.
fn values(column: &Column, keys: &[RowKey]) -> Vec<Value> {
    let block = |net: u8| [json!(format!("10.0.{net}.1")), json!(format!("10.0.{net}.0/24"))];
    match column.kind() {
        JsonType::Boolean => vec![json!(true), json!(false)],
        JsonType::Integer if column.key == "channels" => vec![json!(1), json!(9)],
        JsonType::Integer => vec![json!(column.value.range.0), json!(column.value.range.1)],
        _ if column.value.format == Some("cidr") => (1..=11).flat_map(block).collect(),
        _ if column.value.format == Some("e164") => vec![json!(ACME_NUMBER), json!(BRAVO_NUMBER), json!(MOBILE_NUMBER)],
        _ if column.value.format == Some("iso-3166-alpha-2") => vec![json!("GB"), json!("FR")],
        _ if column.value.format == Some("email") => vec![json!("a@acme.test")],
        _ if column.key == "blocked_callers" => vec![json!("44"), json!(BRAVO_NUMBER)],
        _ if column.key == "voicemail_pin" => vec![json!("2718"), json!("3141")],
        _ if column.value.format == Some("decimal") || column.key == "extension" => vec![json!("101"), json!("112")],
        _ if !column.value.keywords.is_empty() => column.value.keywords.iter().map(|word| json!(word)).collect(),
        _ if column.value.refers == Some(ReferenceKind::Destination) => {
            let named = keys.iter().map(|key| json!(format!("{}:{}", key.kind(), key.id())));
            named.chain([json!("other"), json!("number:+447700900123")]).collect()
        }
        // The longer texts pass as passwords.
        JsonType::Text | JsonType::Object(_) => {
            keys.iter().flat_map(|key| [json!(key.id()), json!(key.id().repeat(4))]).collect()
        }
    }
}

fn pick<'i, T>(seed: &mut u64, items: &'i [T]) -> &'i T {
    &items[(primitives::splitmix::next(seed) >> 33) as usize % items.len()]
}

fn apply(tables: &Tables, audience: Audience, action: EditAction) -> Option<Tables> {
    let edits = RowEdits { edits: vec![RowEdit { action, if_match: None }], audience, ..RowEdits::default() };
    edits.apply(tables).ok().filter(|edited| !edited.change.is_empty()).map(|edited| edited.after)
}

fn as_acme(tables: &Tables, key: &RowKey, patch: Value) -> Option<Tables> {
    apply(tables, Audience::Customer("acme".into()), EditAction::Patch(key.clone(), patch))
}

#[test]
fn random_changes_of_one_customer_leave_the_others_calls_unchanged() {
    let start = testkit::tables::view(ISOLATION_TEST_TABLES).tables().clone();
    let rights = json!({ "self_service": {
        "phones": 9, "allowed_countries": true, "notifications": true, "max_channels": 9, "block_callers": true,
        "divert_all": true,
    } });
    let start = apply(&start, Audience::Provider, EditAction::Patch(RowKey::Account("acme".into()), rights)).unwrap();
    let keys: Vec<RowKey> = start.rows().map(|row| row.key()).collect();
    let mut choices = Vec::new();
    for key in start.rows().filter(|row| row.account().is_some_and(|name| &**name == "acme")).map(|row| row.key()) {
        let columns = permitted(key.kind().section(), &[]).into_iter();
        choices.extend(columns.map(|(path, column)| (key.clone(), path, column.is_list, values(column, &keys))));
    }
    let paths = |kind: Kind| permitted(kind.section(), &[]).into_iter().map(move |(path, _)| (kind, path));
    let mut unchanged: BTreeSet<_> = Kind::all().flat_map(paths).collect();
    for seed in testkit::seeds(0..4) {
        let mut random = seed;
        let mut requests = OTHER_PARTIES_TEST_REQUESTS.to_vec();
        let mut quiet = start.clone();
        let mut busy = start.clone();
        for (row, request) in later_trunks() {
            let expected = observe(&quiet, &requests);
            for _ in 0..80 {
                let (key, path, is_list, values) = pick(&mut random, &choices);
                let value = match *pick(&mut random, &[0, 1, 1, 2, 2, 3]) {
                    0 => Value::Null,
                    count if *is_list => (0..count).map(|_| pick(&mut random, values).clone()).collect(),
                    _ => pick(&mut random, values).clone(),
                };
                let patch = match path[0] {
                    "device" => {
                        json!({ "device": [{ "name": value, "password": "x".repeat(schema::Device::PASSWORD_CHARS) }] })
                    }
                    _ => path.iter().rev().fold(value, |inner, key| Value::from_iter([(*key, inner)])),
                };
                let Some(after) = as_acme(&busy, key, patch.clone()) else { continue };
                assert_eq!(observe(&after, &requests), expected, "seed {seed}: {key} {patch}");
                unchanged.remove(&(key.kind(), path.clone()));
                busy = after;
            }
            // acme has foreseen the address of the next trunk, unless it has listed it already.
            let foreseen = json!({ "ingress": { "from": [request[0]] } });
            busy = as_acme(&busy, &RowKey::Trunk("acme-pbx".into()), foreseen).unwrap_or(busy);
            let create = EditAction::Create { kind: Kind::Trunk, parent: None, row };
            [quiet, busy] =
                [quiet, busy].map(|it| apply(&it, Audience::Provider, create.clone()).expect("not blocked"));
            requests.push(request);
            assert_eq!(observe(&busy, &requests), observe(&quiet, &requests), "seed {seed}: after {request:?}");
        }
    }
    assert!(unchanged.is_empty(), "no change was accepted; extend `values` or `TABLES` for {unchanged:?}");
}

#[test]
fn customers_new_users_take_no_name_of_another_party() {
    let rights = json!({ "self_service": { "phones": 9 } });
    let start = testkit::tables::view(ISOLATION_TEST_TABLES).tables().clone();
    let start = apply(&start, Audience::Provider, EditAction::Patch(RowKey::Account("acme".into()), rights)).unwrap();
    for name in ["desk", "bravo", "bob@bravo.test", "anonymous", "ua", MOBILE_NUMBER] {
        let row = json!({ "name": name, "password": "long-enough-1234" });
        let after = apply(
            &start,
            Audience::Customer("acme".into()),
            EditAction::Create { kind: Kind::User, parent: None, row },
        );
        assert_eq!(
            observe(&after.expect(name), &OTHER_PARTIES_TEST_REQUESTS),
            observe(&start, &OTHER_PARTIES_TEST_REQUESTS),
            "{name}"
        );
    }
}

#[test]
fn registered_phone_wins_against_another_customers_approved_address() {
    let view = testkit::tables::view(ISOLATION_TEST_TABLES);
    let settings = settings();
    let sender = |address, from, contact| identify(&view, &settings, [address, from, contact, OUTBOUND_TARGET]);
    assert_eq!(sender("10.0.1.1", "desk", "ua"), "acme-pbx");
    for (address, user) in [("10.0.1.1", "desk"), ("10.0.1.1", "alice"), ("10.0.3.1", "desk")] {
        settings.auth.trust(Now::default().mono, address.parse().unwrap(), user);
    }
    assert!(sender("10.0.1.1", "desk", "ua").starts_with("Digest"));
    assert!(sender("10.0.1.1", "anonymous", "desk").starts_with("Digest"));
    assert_eq!([sender("10.0.1.1", "alice", "ua"), sender("10.0.1.1", ACME_NUMBER, "ua")], ["acme-pbx"; 2]);
    assert_eq!(sender("10.0.3.1", "desk", "ua"), "carrier");
}

#[test]
fn customer_cannot_send_its_did_to_its_own_paid_trunk() {
    let view = testkit::tables::view(ISOLATION_TEST_TABLES);
    let did = RowKey::Number(ACME_NUMBER.parse().unwrap());
    let is_allowed = |to: &str| as_acme(view.tables(), &did, json!({ "on_busy": to })).is_some();
    assert_eq!(["trunk:acme-routes", "group:sales", "user:alice"].map(is_allowed), [false, false, true]);
}

#[test]
fn unverified_address_carries_only_the_customers_calls_and_can_be_banned() {
    let start = testkit::tables::view(ISOLATION_TEST_TABLES).tables().clone();
    let patch = json!({ "ingress": { "from": ["10.0.1.1", "10.0.5.0/24", "10.0.6.1", "10.0.9.1"] } });
    let listed = as_acme(&start, &RowKey::Trunk("acme-pbx".into()), patch).unwrap();
    assert_eq!(observe(&listed, &OTHER_PARTIES_TEST_REQUESTS), observe(&start, &OTHER_PARTIES_TEST_REQUESTS));
    let view = View::build(&listed, 1);
    let settings = settings();
    let is_acmes = |address, from, uri| identify(&view, &settings, [address, from, "ua", uri]) == "acme-pbx";
    assert!(
        is_acmes("10.0.5.1", MOBILE_NUMBER, OUTBOUND_TARGET) && is_acmes("10.0.1.1", BRAVO_NUMBER, OUTBOUND_TARGET)
    );
    assert!(is_acmes("10.0.6.1", ACME_NUMBER, "112@switch.test"));
    settings.auth.trust(Now::default().mono, "10.0.6.1".parse().unwrap(), "alice");
    assert!(
        is_acmes("10.0.6.1", ACME_NUMBER, OUTBOUND_TARGET) && !is_acmes("10.0.6.1", MOBILE_NUMBER, OUTBOUND_TARGET),
        "both accounts are there"
    );
    let request = invite(OTHER_PARTIES_TEST_REQUESTS[0]);
    let peer = |address: &str| {
        settings.begin_digest_exchange(&view, Now::default(), &request, address.parse().unwrap(), "r").peer
    };
    assert!(peer("10.0.1.1").is_trunk && !peer("10.0.5.1").is_trunk);
}
