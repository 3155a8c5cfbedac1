//! Every essential call that a change breaks is named in its preview. The calls are placed by user agents through the
//! simulated node, which shares only the call's own code with the preview.

use call::LocalListener;
use call::dry_run::{DryRun, NodeSetup};
use primitives::clock::Wall;
use routing::View;
use routing::plan::essential::{
    DefectiveEssentialCall, EssentialCallChangedRows, EssentialCallDefect, defective_calls, new_defects,
};
use schema::column::{Column, JsonType, TableDescription};
use schema::resource::{EditAction, RiskyEditOptIns, RowEdit, RowEdits};
use schema::{Kind, RowDiff, RowKey};
use serde_json::{Value, json};
use sip::Transport;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;
use testkit::tables::view;
use testkit::{AgentScript, NetworkFaults, World};

const NOW: Wall = Wall(1_790_000_000_000);

const TABLES: &str = "
account = [
  { name = 'acme', currency = 'EUR', sell_deck = 'sell', plan = 'out', numbering = { country = 'DE' }, credit_limit = '9' },
  { name = 'telco', currency = 'EUR', kind = 'carrier' },
]
deck = [{ name = 'sell', currency = 'EUR', rate = [{ prefix = '4', rate = '0.02' }, { prefix = '1', rate = '0.02' }] }]
plan = [{ name = 'out', route = [{ prefix = '', trunks = ['alpha'] }] }]
screen = [{ name = 's', emergency = [{ number = '112', trunks = ['alpha'] }, { number = '110', trunks = ['beta'] }] }]
trunk = [
  { name = 'pbx', account = 'acme', codecs = ['PCMA'], ingress = { from = '192.0.2.1', plan = 'out' }, egress = { gateways = ['192.0.2.1:5060'] } },
  { name = 'alpha', account = 'telco', ingress = { from = '192.0.2.2' }, egress = { gateways = ['192.0.2.2:5060'] } },
  { name = 'beta', codecs = ['PCMA', 'PCMU'], ingress = { from = '192.0.2.3' }, egress = { gateways = [{ address = '192.0.2.3:5060', transport = 'tcp' }] } },
]
user = [{ name = 'ann', account = 'acme', password = 'a long enough password', caller = '+49301000002' }]
group = [{ name = 'team', account = 'acme', members = ['user:ann'] }]
number = [
  { number = '+49301000001', account = 'acme', to = 'trunk:pbx' },
  { number = '+49301000002', account = 'acme', to = 'user:ann' },
  { number = '+49301000003', account = 'acme', to = 'number:+447700900123' },
  { number = '+49301000004', account = 'acme', to = 'group:team' },
]";

/// The agents by their index, which is one less than the last byte of their address.
const AGENT_NAMES: [&str; 4] = ["pbx", "alpha", "beta", "ann"];
/// The calling agent and the number of each essential call.
const CALLS: [(usize, &str); 11] = [
    (0, "112"),
    (0, "110"),
    (0, "116117"),
    (3, "112"),
    (3, "110"),
    (1, "+49301000001"),
    (1, "+49301000002"),
    (1, "+49301000003"),
    (1, "+49301000004"),
    (2, "+49301000001"),
    (2, "+49301000003"),
];

/// The columns that ask something new of a peer, which these agents do not follow: another address, password,
/// certificate, prefix or caller ID, encryption, or a signature.
const PEER_DEPENDENT_COLUMNS: [&str; 13] = [
    "trunk.ingress.from",
    "trunk.ingress.password",
    "trunk.ingress.username",
    "trunk.ingress.certificate",
    "trunk.ingress.tech_prefix",
    "trunk.stir.verify",
    "trunk.srtp",
    "user.srtp",
    "user.password",
    "user.digest",
    "screen.block_caller",
    "account.blocked_callers",
    "account.domain",
];

type Listeners = Vec<(Transport, SocketAddr)>;

fn usual_listeners() -> Listeners {
    [Transport::Udp, Transport::Tcp].map(|transport| (transport, SocketAddr::from(([192, 0, 2, 100], 5060)))).into()
}

fn dry_run(view: &View, listeners: &Listeners) -> DryRun {
    let node = NodeSetup { name: "fra-1".to_owned(), listeners: listeners.clone(), clear_keys: true };
    DryRun::new(&[node], view.trunks().map(|trunk| &**trunk))
}

/// Whether a call is answered, or offered to anyone.
fn connects(view: &View, listeners: &Listeners, (agent, number): (usize, &str)) -> bool {
    let script = |user, password| AgentScript { formats: "8 0 9 18", user, password, ..AgentScript::default() };
    let outside = || script("+442079460000", None);
    let phone = script("ann", Some(("ann", "a long enough password")));
    let mut world =
        World::new(1, NetworkFaults::default(), script("+49301000001", None), vec![outside(), outside(), phone]);
    world.node.view = view.clone();
    world.node.policy.uses_gateway_transports = true;
    world.node.policy.contacts = vec![world.agents[3].address];
    let to_listener = |(transport, bound): &(Transport, SocketAddr)| LocalListener {
        transport: *transport,
        bound: *bound,
        advertised: bound.to_string().into(),
    };
    world.node.locals.sip = listeners.iter().map(to_listener).collect();
    world.act(agent, |caller, now| caller.call(now, number));
    world.run_for(Duration::from_secs(1));
    let is_offered = world.agents.iter().any(|callee| callee.seen.invite.is_some())
        || world.undelivered.iter().any(|line| line.starts_with("INVITE"));
    is_offered || world.agents[agent].seen.finals.last().is_none_or(|code| *code < 300)
}

/// Whether a defect is that of this call. A DID may also be named by the row that forwards its call.
fn is_named(defects: &[DefectiveEssentialCall], (agent, number): (usize, &str)) -> bool {
    let failures = defects.iter().filter(|it| !matches!(it.defect, EssentialCallDefect::NoFailover(_)));
    let mut subjects = failures.map(|defect| (defect.row.id(), &defect.to));
    subjects.any(|(row, to)| row == number || (row == AGENT_NAMES[agent] && to == number))
}

/// Values for any column. Those that a column refuses are skipped.
fn candidate_values(column: &Column) -> Vec<Value> {
    let texts = [
        "pbx",
        "alpha",
        "beta",
        "acme",
        "telco",
        "out",
        "sell",
        "ann",
        "trunk:alpha",
        "trunk:beta",
        "user:ann",
        "group:team",
        "number:+49301000003",
        "number:+12025550100",
        "4",
        "49",
        "44",
        "1",
        "11",
        "112",
        "49301000001",
        "+49301000001",
        "G729",
        "PCMU",
        "192.0.2.2",
        "192.0.2.0/24",
        "198.51.100.7",
        "[2001:db8::1]:5060",
        "2001:db8::/32",
        "US",
        "FR",
        "USD",
        "0",
        "0.01",
        "a long enough password",
        "2099-01-01T00:00:00Z",
        "peer.example.net",
    ];
    let tables = [
        json!({ "address": "192.0.2.2:5061", "transport": "tls" }),
        json!({ "address": "192.0.2.2:5060", "transport": "tcp" }),
        json!({ "action": "called", "match": "^\\+49", "value": "+33" }),
        json!({ "action": "called", "match": "^11", "value": "99" }),
        json!({ "action": "reject", "header": "Call-ID", "code": 403 }),
        json!({ "number": "112", "trunks": ["beta"] }),
        json!({ "prefix": "49", "trunks": ["beta"] }),
    ];
    let keywords = column.keywords().unwrap_or_default();
    let mut values: Vec<Value> = match column.key {
        // The agents have no other codecs, and the simulated node resolves no names.
        "codecs" => ["G729", "PCMU", "G722"].map(Value::from).into(),
        "gateways" => tables[..2].iter().cloned().chain([json!("[2001:db8::1]:5060")]).collect(),
        _ if !keywords.is_empty() => keywords.into_iter().map(Value::from).collect(),
        _ if column.nested().is_some() => tables.into(),
        _ if matches!(column.kind(), JsonType::Boolean) => vec![json!(true), json!(false)],
        _ if matches!(column.kind(), JsonType::Integer) => {
            vec![json!(column.value.range.0), json!(column.value.range.1)]
        }
        _ => texts.map(Value::from).into(),
    };
    if column.is_list {
        values = values.into_iter().map(|item| json!([item])).collect();
    }
    values.push(Value::Null);
    values
}

/// The path of each column, with those of nested tables.
fn list_columns(section: &'static TableDescription, prefix: &str) -> Vec<(String, &'static Column)> {
    let mut columns = Vec::new();
    for column in &section.columns {
        let path = format!("{prefix}{}", column.key);
        if let Some(nested) = column.nested()
            && !column.is_list
        {
            columns.extend(list_columns(nested, &format!("{path}.")));
        }
        columns.push((path, column));
    }
    columns
}

/// The tables with one column of a row changed; `None` if that is invalid or changes nothing.
fn change_column(before: &View, key: &RowKey, path: &str, value: &Value) -> Option<View> {
    let patch = path.rsplit('.').fold(value.clone(), |inner, key| json!({ key: inner }));
    let edits = RowEdits {
        edits: vec![RowEdit { action: EditAction::Patch(key.clone(), patch), if_match: None }],
        permits: RiskyEditOptIns { losses: true, foreign: true, moves: true },
        ..RowEdits::default()
    };
    let after = edits.apply(before.tables()).ok()?.after;
    (after.get(key) != before.tables().get(key)).then(|| View::build(&after, 1))
}

fn preview(before: &View, after: &View, listeners: &Listeners) -> Vec<DefectiveEssentialCall> {
    let mut changed = EssentialCallChangedRows::default();
    before.tables().steps(after.tables(), |step| match step {
        RowDiff::Added(row) | RowDiff::Changed(row) => changed.add(&row.key(), false),
        RowDiff::Gone(key, _) => changed.add(&key, false),
    });
    new_defects([before, after], &changed, &dry_run(after, listeners), NOW)
}

/// Whether the call still has to work: its DID is in service for a customer, or its caller is a customer in Germany.
fn is_essential(view: &View, (agent, number): (usize, &str)) -> bool {
    let is_served = |account: Option<&schema::Name>| account.is_some() && !view.is_suspended(account);
    if let Ok(number) = number.strip_prefix('+').ok_or(()).and_then(|_| number.parse::<schema::E164>().map_err(drop)) {
        return view
            .tables()
            .numbers()
            .get(&number)
            .is_some_and(|did| did.in_service() && is_served(did.account.as_ref()));
    }
    let trunk = view.trunk(AGENT_NAMES[agent]);
    let user = view.user(AGENT_NAMES[agent]);
    let origin = match (trunk, user) {
        (Some(trunk), _) if trunk.ingress.is_some() => routing::CallOrigin::Trunk(trunk),
        (_, Some(user)) => routing::CallOrigin::User(user),
        _ => return false,
    };
    let account = origin.account().and_then(|name| view.account(name));
    let is_customer = account.is_some_and(|it| it.kind != Some(schema::AccountKind::Carrier));
    is_customer
        && view.notation(origin).country == "DE".parse().ok()
        && (number.len() == 3 || is_served(origin.account()))
}

/// Columns that must be seen to break a call, so that the test cannot pass by breaking nothing.
const BREAKING_COLUMNS: [&str; 5] =
    ["trunk.codecs", "trunk.local_address", "trunk.egress.gateways", "trunk.ingress.allow", "trunk.disabled"];

#[test]
fn essential_calls_that_a_sample_of_columns_breaks_are_named() {
    check_changed_columns(0..1, 6);
}

#[test]
#[ignore = "changes every column with several seeds: minutes"]
fn every_essential_call_that_a_changed_column_breaks_is_named() {
    check_changed_columns(0..3, 1);
}

/// Changes [`BREAKING_COLUMNS`] and one in `one_in` of the other columns, and places the calls after each change.
fn check_changed_columns(seeds: std::ops::Range<u64>, one_in: u64) {
    let before = view(TABLES);
    let listeners = usual_listeners();
    let defects = defective_calls(&before, &dry_run(&before, &listeners), NOW);
    assert!(!CALLS.into_iter().any(|call| is_named(&defects, call)), "{defects:?}");
    assert_eq!(Vec::from_iter(CALLS.into_iter().filter(|call| !connects(&before, &listeners, *call))), []);
    let rows = Vec::from_iter(Kind::all().flat_map(|kind| before.tables().list((kind, None), None, (None, None))));
    let mut misses = BTreeSet::new();
    let mut breaking_columns = BTreeSet::new();
    for seed in testkit::seeds(seeds) {
        let mut state = seed;
        for key in rows.iter().map(schema::Row::key) {
            for (path, column) in list_columns(key.kind().section(), "") {
                let mut values = candidate_values(column);
                values.sort_by_cached_key(|_| primitives::splitmix::next(&mut state));
                let name = format!("{}.{path}", key.kind());
                let is_drawn = primitives::splitmix::next(&mut state).is_multiple_of(one_in);
                if !is_drawn && !BREAKING_COLUMNS.contains(&&*name) {
                    continue;
                }
                let changes =
                    values.iter().filter_map(|value| Some((value, change_column(&before, &key, &path, value)?)));
                for (value, after) in changes.take(if column.is_list { 3 } else { 1 }) {
                    let mut broken = Vec::from(CALLS);
                    broken.retain(|call| is_essential(&after, *call) && !connects(&after, &listeners, *call));
                    let named = if broken.is_empty() { Vec::new() } else { preview(&before, &after, &listeners) };
                    for call in broken {
                        if is_named(&named, call) {
                            breaking_columns.insert(name.clone());
                        } else if !PEER_DEPENDENT_COLUMNS.contains(&&*name) {
                            misses.insert(format!("seed {seed}: {key} {path} = {value} breaks {call:?}"));
                        }
                    }
                }
            }
        }
    }
    assert!(misses.is_empty(), "{misses:#?}");
    for column in BREAKING_COLUMNS {
        assert!(breaking_columns.contains(column), "{column} is not among {breaking_columns:?}");
    }
}

#[test]
fn every_essential_call_that_a_changed_listener_breaks_is_reported() {
    let tables = view(&TABLES.replace("name = 'alpha',", "name = 'alpha', local_address = ['192.0.2.100'],"));
    let other_address = "192.0.2.101:5060".parse().unwrap();
    let ipv6 = "[2001:db8::100]:5060".parse().unwrap();
    let [udp, tcp] = usual_listeners()[..] else { unreachable!() };
    for listeners in
        [vec![udp], vec![(udp.0, other_address), tcp], vec![udp, (tcp.0, ipv6)], vec![udp, (Transport::Tls, tcp.1)]]
    {
        let defects = defective_calls(&tables, &dry_run(&tables, &listeners), NOW);
        let broken = Vec::from_iter(CALLS.into_iter().filter(|call| !connects(&tables, &listeners, *call)));
        assert!(!broken.is_empty(), "{listeners:?}");
        for call in CALLS {
            assert_eq!(is_named(&defects, call), broken.contains(&call), "{call:?} with {listeners:?}: {defects:?}");
        }
    }
}

#[test]
fn call_that_fails_on_one_node_names_it() {
    let tables = view(TABLES);
    let node = |name: &str, listeners| NodeSetup { name: name.to_owned(), listeners, clear_keys: true };
    let nodes = [node("fra-1", usual_listeners()), node("lon-1", usual_listeners()[..1].to_vec())];
    let dry_run = DryRun::new(&nodes, tables.trunks().map(|trunk| &**trunk));
    let defects = format!("{:?}", defective_calls(&tables, &dry_run, NOW));
    assert!(defects.contains("on lon-1, trunk beta: no listener has its transport"), "{defects}");
    let [(_, nodes)] = &dry_run.find_unreachable_gateways(tables.trunk("beta").unwrap())[..] else {
        panic!("one gateway")
    };
    assert_eq!(nodes.as_deref(), Some("lon-1"));
}
