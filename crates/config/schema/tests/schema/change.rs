//! Diffs, their inverse, and their text form.

use crate::{change_of, read, tables_of};
use primitives::clock::Wall;
use primitives::secret::Ha1;
use proptest::prelude::*;
use schema::{
    Account, Billing, Deck, Destination, DestinationName, Egress, Exchange, FallbackDestinations, Gateway, Ingress,
    Number, Order, PlanHead,
};
use schema::{ApplyScope, Change, E164, Prefix, Row, RowDiff, Tables};
use schema::{Dials, Format, Identity, Numbering, RequestUri, Short};
use schema::{Ported, Rate, Registration, Route, RouteTrunk, Transport, Trunk, User, WithoutLedger};
use std::sync::Arc;

const ACCOUNT: &str = "[[account]]\nname = \"a\"\ncurrency = \"EUR\"\n";
const USER: &str = "[[user]]\nname = \"u\"\naccount = \"a\"\npassword = \"p\"\n";

#[test]
fn a_document_declares_the_tables_that_it_names() {
    let tables = tables_of(&format!("{ACCOUNT}{USER}{}", USER.replace("\"u\"", "\"v\"")));
    let change = change_of(&tables, USER, ApplyScope::Declare);
    assert_eq!(change.lines(&tables), ["- user v"]);
    let change = change_of(&tables, USER, ApplyScope::Merge);
    assert!(change.is_empty());
    let change = change_of(&tables, "user = []\n", ApplyScope::Declare);
    assert_eq!(change.lines(&tables), ["- user u", "- user v"]);
}

#[test]
fn diff_lines_are_limited_in_number_and_length_and_the_rest_is_counted() {
    let other = |name: &str| USER.replace("\"u\"", &format!("\"{name}\""));
    let tables = tables_of(&format!("{ACCOUNT}{USER}{}{}", other("v"), other("w")));
    let change = change_of(&tables, "user = []\n", ApplyScope::Declare);
    let all = ["- user u", "- user v", "- user w"];
    assert_eq!(change.first_lines(&tables, 3, 24), all);
    assert_eq!(change.first_lines(&tables, 2, 24), ["- user u", "- user v", "and 1 more"]);
    assert_eq!(change.first_lines(&tables, 3, 15), ["- user u", "and 2 more"]);
}

#[test]
fn a_deck_written_without_rates_keeps_them() {
    let deck = "[[deck]]\nname = \"d\"\ncurrency = \"EUR\"\n";
    let rate = "[[deck.rate]]\nprefix = \"44\"\nrate = \"1\"\n";
    let tables = tables_of(&format!("{deck}{rate}"));
    assert!(change_of(&tables, deck, ApplyScope::Declare).is_empty());
    let change = change_of(&tables, &format!("{deck}{}", rate.replace("44", "49")), ApplyScope::Declare);
    assert_eq!(change.lines(&tables), ["- rate d \"44\"", "+ rate d \"49\""]);
    assert_eq!(change_of(&tables, "deck = []", ApplyScope::Declare).lines(&tables), ["- deck d with 1 rate"]);
}

#[test]
fn listing_a_plan_replaces_all_its_routes() {
    let trunk = "[[trunk]]\nname = \"t\"\negress = { gateways = [{ address = \"h\" }] }\n";
    let plan = "[[plan]]\nname = \"p\"\n[[plan.route]]\nprefix = \"44\"\ntrunks = [\"t\"]\n\
                hours = \"Mon 08:00-18:00 UTC\"\n";
    let tables = tables_of(&format!("{trunk}{plan}[[plan]]\nname = \"other\"\n"));
    let later = change_of(&tables, &plan.replace("18:00", "19:00"), ApplyScope::Merge);
    let lines = ["- route p \"44\" Mon 08:00-18:00 UTC", "+ route p \"44\" Mon 08:00-19:00 UTC"];
    assert_eq!(later.lines(&tables), lines, "or else the old hours would overlap with the new");
    assert!(change_of(&tables, trunk, ApplyScope::Merge).is_empty());
}

#[test]
fn a_change_is_reported_key_by_key_and_shows_no_secret() {
    let trunk = "[[trunk]]\nname = \"t\"\nchannels = 30\n[trunk.ingress]\nusername = \"t\"\npassword = \"old\"\n\
                 [trunk.egress]\ngateways = [{ address = \"h\" }]\n\
                 register = { registrar = \"r\", username = \"x\", password = \"old\" }\n";
    let tables = tables_of(trunk);
    let text = trunk
        .replace("30", "40")
        .replace("\"old\"", "\"new\"")
        .replace("[trunk.egress]", "[trunk.egress]\ntech_prefix = \"9\"");
    let change = change_of(&tables, &text, ApplyScope::Declare);
    let lines = change.lines(&tables);
    assert_eq!(
        lines,
        ["~ trunk t: channels 30 -> 40, ingress.ha1 (secret) changed, ingress.ha1_sha256 (secret) changed, \
             egress.tech_prefix (none) -> \"9\", egress.register (secret) changed"]
    );
    let mut after = tables.clone();
    after.apply(&change).unwrap();
    assert_eq!(after.trunks()["t"].channels, 40);
}

#[test]
fn the_same_document_twice_changes_nothing() {
    let text = format!("{ACCOUNT}{USER}");
    let tables = tables_of(&text);
    assert!(change_of(&tables, &text, ApplyScope::Declare).is_empty());
}

fn name() -> impl Strategy<Value = Arc<str>> {
    prop::sample::select(vec!["a", "b", "c", "long-name.1"]).prop_map(Into::into)
}

fn prefix() -> impl Strategy<Value = Prefix> {
    prop::sample::select(vec!["", "4", "44", "447", "49", "*1"]).prop_map(|text| text.parse().expect("it reads"))
}

fn e164() -> impl Strategy<Value = E164> {
    (0..4u32).prop_map(|at| format!("+4420712300{at}").parse().expect("it reads"))
}

fn maybe<T: Clone + std::fmt::Debug>(inner: impl Strategy<Value = T>) -> impl Strategy<Value = Option<T>> {
    prop::option::of(inner)
}

/// With every column.
fn numbering() -> Box<Numbering> {
    Box::new(Numbering {
        country: Some("GB".parse().expect("it reads")),
        area_code: Some("20".parse().expect("it reads")),
        dials: vec![Dials::National, Dials::Local],
        called: Some(Format::E164),
        caller: Some(Format::National),
        short: Some(Short::E164),
        emergency: Some(Short::Urn),
        identity: vec![Identity::From, Identity::RemoteParty],
        names: Some(false),
        domain: Some("sip.example.net".into()),
        request_uri: Some(RequestUri::Number),
        routing_number: Some(schema::Porting::Prefix),
        porting_prefixes: vec!["5xxxxx".parse().expect("it reads")],
    })
}

fn account() -> impl Strategy<Value = Row> {
    (name(), any::<bool>(), maybe(0..1000i64), maybe(name())).prop_map(|(name, prepaid, balance, plan)| {
        let billing = if prepaid { Billing::Prepaid } else { Billing::Postpaid };
        let balance = balance.filter(|_| prepaid).map(|cents| rust_decimal::Decimal::new(cents, 2));
        let currency = "EUR".parse().expect("it reads");
        let (channels, cps, numbering) = (u32::from(prepaid), 0, plan.as_ref().map(|_| numbering()));
        let row = Account {
            kind: None,
            pass_headers: Vec::new(),
            approve_addresses: prepaid,
            location: None,
            external_id: prepaid.then(|| "crm \"7\"".into()),
            domain: None,
            realm: None,
            name,
            suspended: prepaid,
            divert: prepaid.then(|| "number:+447700900123".parse().expect("it reads")),
            currency,
            billing,
            balance,
            daily_spend_limit: None,
            sell_deck: None,
            inbound_deck: None,
            vendor_balance: prepaid.then(|| rust_decimal::Decimal::new(-35, 1)),
            billing_period: prepaid.then_some(schema::BillingPeriod::Weekly),
            vendor_credit_limit: prepaid.then(|| rust_decimal::Decimal::new(100, 0)),
            plan,
            channels,
            cps,
            numbering,
            fees: Vec::new(),
            bundles: Vec::new(),
            invoice: prepaid.then(|| Box::new(invoicing())),
            fraud: prepaid.then(|| {
                let (group, per, spend) =
                    ("premium".into(), schema::FraudPeriod::Day, balance.map(|amount| amount.abs()));
                let limits = vec![schema::FraudLimit { group, per, channels: 2, calls: 3, minutes: 4, spend }];
                let (actions, ignore) = (vec![schema::FraudAction::Block], vec![schema::Detector::Sequential]);
                Box::new(schema::Fraud { actions, tolerance: 5, ignore, limits })
            }),
            announcements: prepaid
                .then(|| schema::Announcements { hold: Some("hold-music".into()), ..Default::default() }.into()),
            credit_limit: (!prepaid).then(|| rust_decimal::Decimal::new(500, 0)),
            timezone: prepaid.then(|| "Europe/Berlin".into()),
            warn_below: prepaid.then(|| rust_decimal::Decimal::new(2000, 2)),
            warn_url: prepaid.then(|| "https://billing.example/low?a=b".into()),
            email: prepaid.then(|| "billing@acme.example".into()).into_iter().collect(),
            countries: schema::country::Country::all().take(2 * usize::from(prepaid)).collect(),
            customer_countries: schema::country::Country::all().take(usize::from(prepaid)).collect(),
            max_rate: prepaid.then(|| rust_decimal::Decimal::new(50, 2)),
            api_rate: prepaid.then_some(5),
            self_service: prepaid.then(|| schema::SelfService { forwarding: false, phones: 3, ..Default::default() }),
            message_price: prepaid.then(|| 2.into()),
            daily_messages: prepaid.then_some(50),
            without_ledger: if prepaid { WithoutLedger::Allow } else { WithoutLedger::Refuse },
            product: None,
            limits: schema::ChannelLimits { line_channels: prepaid.into(), ..Default::default() },
            defer_fees: !prepaid,
            blocked_callers: Vec::from_iter(prepaid.then(|| "4470".parse().expect("it reads"))),
            writers: None,
            deleted_by_customer: Vec::new(),
            parent: None,
        };
        Row::Account(row.into())
    })
}

fn trunk() -> impl Strategy<Value = Row> {
    let gateway = (0..3u8, 0..3u16).prop_map(|(host, priority)| Gateway {
        address: format!("192.0.2.{host}:5060").into(),
        transport: Transport::Udp,
        priority,
        weight: 100,
        ping_seconds: 0,
    });
    let register = || Registration {
        registrar: "r".into(),
        username: "u".into(),
        password: "p\"\\".into(),
        expires: 300,
        auth_username: None,
        same_source: false,
        transport: None,
    };
    (name(), 0..3u32, maybe(name()), gateway, any::<bool>()).prop_map(move |(name, channels, plan, gateway, out)| {
        let ingress = plan.is_some().then(|| Ingress {
            from: vec!["10.0.0.0/8".parse().expect("it reads")],
            certificate: Some("sip.acme.example".into()),
            plan,
            ..Ingress::default()
        });
        let register = out.then(register);
        let egress = Some(Egress {
            gateways: vec![gateway],
            register,
            reroute: vec![503],
            progress_seconds: 9,
            ..Egress::default()
        });
        let extensions = vec!["2xxx".parse().expect("it reads")];
        let numbering = out.then(numbering);
        Row::Trunk(Trunk { channels, extensions, numbering, ingress, egress, ..Trunk::named(&name) }.into())
    })
}

fn route() -> impl Strategy<Value = Row> {
    let item = (name(), maybe(0..3u16), 0..200u16, any::<bool>())
        .prop_map(|(trunk, priority, weight, hairpin)| RouteTrunk { percent: None, trunk, priority, weight, hairpin });
    let hours = maybe(prop::sample::select(vec!["Mon-Fri 08:00-18:00 Europe/Berlin", "Sat 22:00-02:00 UTC"]));
    (name(), prefix(), item, hours, maybe(name())).prop_map(|(plan, prefix, item, hours, origin)| {
        let hours = hours.map(|text| text.parse().expect("it reads"));
        Row::Route(Route { order: None, policy: None, plan, prefix, trunks: vec![item].into(), hours, origin })
    })
}

fn rate() -> impl Strategy<Value = Row> {
    let qualifier = prop::sample::select(vec!["", "origin=eea", "origin=invalid,jurisdiction=intrastate,band=peak"]);
    (name(), prefix(), 0..3i64, maybe(0..3u64), qualifier).prop_map(|(deck, prefix, rate, from, qualifier)| {
        let qualifier = qualifier.parse().expect("a qualifier");
        let first_rate = (rate == 2).then_some(rust_decimal::Decimal::ONE);
        let (rate, connect_fee) = (rust_decimal::Decimal::new(rate, 4), rust_decimal::Decimal::ZERO);
        let from = from.map(|day| Wall(day * 86_400_000));
        let (closed, destination) =
            (rate.is_zero(), DestinationName::named(if from.is_some() { "Ghana \"1\"" } else { "" }));
        let (initial, next, to) = (60, 60, None);
        Row::Rate(
            Rate {
                deck,
                prefix,
                qualifier,
                rate,
                first_rate,
                short_calls: schema::ShortCalls::NONE,
                connect_fee,
                initial,
                next,
                from,
                to,
                closed,
                destination,
            }
            .into(),
        )
    })
}

fn plan() -> impl Strategy<Value = Row> {
    (name(), any::<bool>()).prop_map(|(name, cost)| {
        let order = if cost { Order::Cost } else { Order::Priority };
        let margin_percent = cost.then(|| rust_decimal::Decimal::new(75, 1));
        Row::Plan(
            PlanHead {
                policy: None,
                name,
                external_id: None,
                order,
                margin: None,
                margin_percent,
                short_call_seconds: margin_percent.map(|_| 6),
            }
            .into(),
        )
    })
}

fn user() -> impl Strategy<Value = Row> {
    (name(), maybe(e164())).prop_map(|(name, caller)| {
        let ha1 = Ha1::of_password(&name, schema::DEFAULT_REALM, "p");
        let (extension, numbering) = (Some("101".parse().expect("it reads")), caller.map(|_| numbering()));
        let (digest, channels, srtp) = (Default::default(), 3, schema::Srtp::Optional);
        let row = User {
            line_channels: caller.map(|_| 1),
            writers: None,
            devices: Vec::new(),
            forwarding: None,
            media: None,
            voicemail: None,
            countries: schema::country::Country::all().take(usize::from(caller.is_some())).collect(),
            max_rate: caller.map(|_| rust_decimal::Decimal::new(50, 2)),
            location: None,
            recording: None,
            name,
            external_id: None,
            realm: None,
            account: None,
            ha1,
            digest,
            caller,
            plan: None,
            channels,
            srtp,
            extension,
            numbering,
        };
        Row::User(row.into())
    })
}

fn row() -> impl Strategy<Value = Row> {
    let deck = name().prop_map(|name| {
        Row::Deck(
            Deck {
                name,
                external_id: None,
                base: None,
                import: None,
                account: None,
                rounding: Default::default(),
                currency: "USD".parse().expect("it reads"),
            }
            .into(),
        )
    });
    let number = (e164(), name(), maybe(e164())).prop_map(|(number, user, failure)| {
        let on_failure = failure.map(Destination::Number);
        let (account, ring_seconds, emergency_address) = (None, Some(20), None);
        let busy = FallbackDestinations { busy: on_failure.clone(), ..FallbackDestinations::default() };
        let by_reason = on_failure.as_ref().map(|_| busy.into());
        Row::Number(
            Number {
                texts_to: None,
                channels: failure.map(|_| 2),
                writers: None,
                number,
                external_id: None,
                account,
                to: Destination::User(user),
                on_failure,
                by_reason,
                ring_seconds,
                emergency_address,
                original_to: None,
                open_length: false,
                label: None,
                status: schema::NumberStatus::Active,
                until: None,
                location: None,
                recording: None,
            }
            .into(),
        )
    });
    let ported = (e164(), e164()).prop_map(|(number, lrn)| Row::Ported(Ported { number, lrn: lrn.into() }));
    let pair = prop::sample::select(vec![["EUR", "USD"], ["USD", "EUR"], ["GBP", "EUR"]]);
    let exchange = (pair, 1..3i64, maybe(0..2u64)).prop_map(|(pair, rate, since)| {
        let [from, to] = pair.map(|text| text.parse().expect("it reads"));
        let (rate, since) = (rust_decimal::Decimal::new(rate, 1), since.map(|day| Wall(day * 86_400_000)));
        Row::Exchange(Exchange { from, to, rate, since })
    });
    prop_oneof![
        1 => exchange,
        1 => account(), 1 => trunk(), 2 => plan(), 4 => route(), 1 => deck,
        2 => rate(), 1 => number, 1 => user(), 1 => ported,
    ]
}

/// Rows in any order; those that stand in no plan or deck of these tables are left out.
fn tables() -> impl Strategy<Value = Tables> {
    prop::collection::vec(row(), 0..60).prop_map(|put| {
        let mut tables = Tables::default();
        tables.apply_unchecked(&Change { put, delete: vec![] });
        tables
    })
}

proptest! {
    #[test]
    fn diff_reaches_the_target_and_its_inverse_restores_the_source(before in tables(), after in tables()) {
        let change = before.diff(&after);
        let inverse = change.inverse(&before);
        let mut now = before.clone();
        now.apply_unchecked(&change);
        prop_assert!(now == after);
        now.apply_unchecked(&inverse);
        prop_assert!(now == before);
        prop_assert!(before.diff(&before.clone()).is_empty());
        prop_assert_eq!(change.lines(&before).len(), change.put.len() + change.delete.len());
    }

    #[test]
    fn row_diffs_applied_one_by_one_reach_the_target_and_count_the_rows(before in tables(), after in tables()) {
        let (mut now, mut rows) = (before.clone(), before.rows().count() as u64);
        before.steps(&after, |step| {
            let mut change = Change::default();
            match step {
                RowDiff::Added(row) => {
                    assert!(now.get(&row.key()).is_none(), "{}", row.key());
                    rows += 1;
                    change.put.push(row);
                }
                RowDiff::Changed(row) => {
                    assert!(now.get(&row.key()).is_some_and(|was| was != row), "{}", row.key());
                    change.put.push(row);
                }
                RowDiff::Gone(key, with_it) => {
                    assert!(now.get(&key).is_some(), "{key}");
                    rows -= 1 + with_it;
                    change.delete.push(key);
                }
            }
            now.apply_unchecked(&change);
        });
        prop_assert!(now == after);
        prop_assert_eq!(rows, after.rows().count() as u64);
    }

    #[test]
    fn rows_stored_and_loaded_are_the_same_tables(tables in tables()) {
        let mut loaded = Tables::default();
        for row in tables.rows() {
            loaded.put(serde_json::from_slice(&serde_json::to_vec(&row).unwrap()).unwrap());
        }
        prop_assert!(loaded == tables);
    }

    #[test]
    fn tables_exported_read_back(tables in tables()) {
        let text = tables.to_toml();
        let mut again = Tables::default();
        let put = read(&text).unwrap().rows().cloned().collect();
        again.apply_unchecked(&Change { put, delete: vec![] });
        prop_assert!(again == tables, "{}", text);
    }
}

fn invoicing() -> schema::Invoicing {
    schema::Invoicing {
        name: "Acme \"UK\" Ltd".into(),
        address: vec!["1 High Street".into(), "London".into()],
        tax_id: Some("GB1".into()),
        note: Some("Thank you".into()),
        seller: None,
        tax_percent: rust_decimal::Decimal::new(81, 1),
        tax_name: "GST".into(),
        due_days: 14,
        series: "2027".into(),
        postcode: Some("EC1A 1AA".into()),
        city: Some("London".into()),
        country: None,
        registration: Some("01234567".into()),
        reference: Some("PO 7".into()),
        iban: None,
        bic: None,
        taxes: Vec::new(),
        customer_taxes: Vec::new(),
        first_day: None,
        close_day: Some(2),
        require_details: true,
        may_spend_tax: true,
        endpoint: None,
    }
}
