//! A prepaid balance is enforced across all nodes, despite failures and partitions, and the ledger adds up.

use std::time::{Duration, Instant};

use local_cluster::{FaultTarget, NetworkLink};
use tests::cdr::millionths;
use tests::cluster::{ALPHA, CARRIER_PORT, Member, row};
use tests::node::finals;
use tests::process::{report, sleep_until, wait_until};
use tests::wall_clock::{HOUR_SECONDS, WallClock};
use tests::{Agent, Cluster, Lab, Tool};

/// The PBX of the prepaid account.
const PREPAID_PBX: u8 = 141;
/// For the answers to a batch of calls, on a busy machine.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// Until all is spent, with what a dead node had: that is free when its records are booked.
const EXHAUSTION_TIMEOUT: Duration = Duration::from_secs(150);
/// The account's balance, in millionths.
const BALANCE_MICROS: i64 = 10_000_000;
/// Calls at once, over all nodes.
const CALLS: usize = 300;
/// Calls that are offered together: the agents send nothing twice.
const BATCH_CALLS: usize = 30;

/// Offers so many calls to these nodes in turn, until one is refused; those that were answered.
fn offer(pbx: &Agent, nodes: &[String], calls: usize) -> Vec<String> {
    let (mut answered, mut nodes) = (Vec::new(), nodes.iter().cycle());
    while answered.len() < calls {
        let batch = nodes.by_ref().take(BATCH_CALLS.min(calls - answered.len()));
        let batch: Vec<String> = batch.map(|node| pbx.call(node, "4420123456")).collect();
        let (offered, settled) = (batch.len(), pbx.settle(batch, WAIT_TIMEOUT));
        let are_all = settled.answered.len() == offered;
        answered.extend(settled.answered);
        if !are_all {
            break;
        }
    }
    answered
}

/// The sum of a gauge over all nodes.
fn all(cluster: &Cluster<'_>, gauge: &str, labels: &str) -> f64 {
    cluster.members().iter().map(|member| member.metric(gauge, labels)).sum()
}

fn active(cluster: &Cluster<'_>) -> f64 {
    all(cluster, "tandem_calls_active", "direction=\"ingress\"")
}

/// The account's balance according to a node.
fn balance(member: &Member) -> Option<i64> {
    balance_of(member, "thrifty")
}

fn balance_of(member: &Member, account: &str) -> Option<i64> {
    row(&member.json(&["accounts"]), account).and_then(|row| row["balance"].as_str().map(millionths))
}

/// The sum of `sell_amount` in an account's export, and the export.
fn exported(member: &Member, account: &str) -> (i64, String) {
    let (_, export) = member.cli(&["cdr", "--payer", account, "--all", "--csv"]);
    let mut lines = export.lines().map(|line| line.split(',').collect::<Vec<_>>());
    let amount =
        lines.next().and_then(|header| header.iter().position(|name| *name == "sell_amount")).expect("a header");
    (lines.map(|row| millionths(row[amount])).sum(), export)
}

/// The total of the account's CDRs, once each call has its final one.
#[track_caller]
fn charged(cluster: &Cluster<'_>, answered: &[String]) -> i64 {
    let mut rows = Vec::new();
    wait_until("each call has its record", Duration::from_secs(60), || {
        rows = cluster.members().iter().flat_map(Member::cdrs).collect();
        let finals = finals(&rows);
        answered.iter().all(|call| finals.contains_key(call.as_str()))
    });
    finals(&rows).values().filter(|row| row.ingress_trunk == "thrifty").map(|row| millionths(&row.sell_amount)).sum()
}

/// An account that has paid so much in advance, and of which a minute costs so many cents.
fn thrifty(lab: &Lab, balance: &str, cents: i64) -> String {
    format!(
        "[[account]]\nname = \"thrifty\"\ncurrency = \"EUR\"\nbilling = \"prepaid\"\nbalance = \"{balance}\"\n\
         sell_deck = \"thrifty\"\n\
         [[deck]]\nname = \"thrifty\"\ncurrency = \"EUR\"\n[[deck.rate]]\nprefix = \"44\"\nrate = \"0.{cents:02}\"\n\
         [[trunk]]\nname = \"thrifty\"\naccount = \"thrifty\"\n[trunk.ingress]\nfrom = [\"{}/32\"]\nplan = \"retail\"\n\
         caller_policy = \"pass\"\n",
        lab.host(PREPAID_PBX)
    )
}

/// Spends ten units with 300 calls at once, of which a minute costs so many cents. One node dies, and another one is
/// cut off for so long.
fn spend(cents: i64, cut_off: Duration) {
    if !tests::has(Tool::Nft) {
        return;
    }
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    // The agents send no audio, and a relayed call would end unbilled at the media timeout.
    let direct = format!(
        "[[trunk]]\nname = \"direct\"\nmedia = \"bypass\"\negress = {{ gateways = [\"{}:{CARRIER_PORT}\"] }}\n\
         [[plan]]\nname = \"direct\"\nroute = [{{ prefix = \"44\", trunks = [\"direct\"] }}]\n",
        lab.host(ALPHA)
    );
    let tables = thrifty(&lab, "10.00", cents).replace("[trunk.ingress]", "media = \"bypass\"\n[trunk.ingress]");
    let revision = cluster.apply("fra-1", &(tables.replace("\"retail\"", "\"direct\"") + &direct));
    cluster.wait_revision(revision, Duration::from_secs(2));
    let (pbx, _carrier) = (Agent::bind(&lab, PREPAID_PBX, 5060), Agent::bind(&lab, ALPHA, CARRIER_PORT));

    let mut answered = offer(&pbx, &cluster.sip(), CALLS);
    assert_eq!(answered.len(), CALLS, "all of them have money\n{}", cluster.logs());
    wait_until("each call has a copy", WAIT_TIMEOUT, || {
        all(&cluster, "tandem_checkpoints_kept", "") >= active(&cluster)
    });
    cluster.kill("lon-1");
    cluster.restart("lon-1");
    cluster.wait_formed();

    let cut =
        |other: &str| NetworkLink { one: FaultTarget::Site("ams".into()), other: FaultTarget::Site(other.into()) };
    let began = Instant::now();
    ["fra", "lon"].iter().for_each(|other| cluster.set_cut(&cut(other), true));
    wait_until("it is alone", WAIT_TIMEOUT, || {
        cluster.member("ams-1").status().is_some_and(|status| status["quorum"] == false)
    });
    answered.extend(offer(&pbx, &[cluster.member("ams-1").sip()], 5));
    sleep_until(began + cut_off);
    ["fra", "lon"].iter().for_each(|other| cluster.set_cut(&cut(other), false));
    cluster.wait_formed();

    // The price of one second, which is the billing increment.
    let step = (cents * 10_000 + 59) / 60;
    wait_until("nothing is left, nor kept by a node that was dead", EXHAUSTION_TIMEOUT, || {
        // Calls end while the isolated node holds their credit, and the few that remain would take minutes to spend it.
        if active(&cluster) <= (CALLS / 2) as f64 {
            answered.extend(offer(&pbx, &cluster.sip(), CALLS / 2));
        }
        balance(cluster.member("fra-1")).is_some_and(|left| left < step)
    });
    let refused = pbx.dial(&cluster.member("fra-1").sip(), "4420123456", WAIT_TIMEOUT);
    assert_eq!(refused, Err(402), "it hears that it has to pay\n{}", cluster.logs());

    let charged = charged(&cluster, &answered);
    let steps = step * i64::try_from(CALLS).expect("a few");
    assert!(
        charged <= BALANCE_MICROS + steps,
        "{charged} millionths were spent of {BALANCE_MICROS}\n{}",
        cluster.logs()
    );
    for name in ["fra-1", "lon-1", "ams-1"] {
        let adds_up = || balance(cluster.member(name)) == Some(BALANCE_MICROS - charged);
        wait_until("the ledger adds up", Duration::from_secs(20), adds_up);
    }
    report(&format!("{} calls cost {charged} millionths of {BALANCE_MICROS}", answered.len()));
}

#[test]
#[ignore = "a load test"]
fn ten_units_are_spent_once_by_300_calls_over_three_nodes_of_which_one_dies_and_one_is_cut_off() {
    spend(3, Duration::ZERO);
}

#[test]
#[ignore = "three minutes"]
fn ten_units_are_spent_once_while_a_node_is_cut_off_for_a_minute() {
    spend(2, Duration::from_secs(60));
}

#[test]
fn a_lowered_limit_binds_on_every_node_and_the_payer_export_adds_up() {
    let lab = Lab::shared();
    let cluster = Cluster::serving(&lab);
    let limit = |daily: &str| {
        let keys = format!("daily_spend_limit = \"{daily}\"\nsell_deck");
        let revision = cluster.apply("fra-1", &thrifty(&lab, "100.00", 30).replace("sell_deck", &keys));
        cluster.wait_revision(revision, Duration::from_secs(2));
    };
    let (pbx, _carrier) = (Agent::bind(&lab, PREPAID_PBX, 5060), Agent::bind(&lab, ALPHA, CARRIER_PORT));
    let dial_everywhere =
        || cluster.sip().iter().map(|node| pbx.dial(node, "4420123456", WAIT_TIMEOUT)).collect::<Vec<_>>();

    // Every node gets spare credit with its first call.
    limit("50");
    let answered: Vec<String> = dial_everywhere().into_iter().map(|call| call.expect("within the limit")).collect();
    limit("0");
    assert_eq!(dial_everywhere(), [Err(402), Err(402), Err(402)], "{}", cluster.logs());
    assert!(pbx.hang_up_all(WAIT_TIMEOUT));

    let charged = charged(&cluster, &answered);
    let member = cluster.member("lon-1");
    wait_until("the calls are booked", WAIT_TIMEOUT, || balance(member) == Some(100_000_000 - charged));
    wait_until("the history has the calls", WAIT_TIMEOUT, || exported(member, "thrifty").0 >= charged);
    let (exported, export) = exported(member, "thrifty");
    assert_eq!(exported, charged, "{export}");
    assert!(charged > 0 && !export.contains("alpha") && !export.contains("buy_"), "{export}");

    limit("50");
    assert!(dial_everywhere().iter().all(Result::is_ok), "{}", cluster.logs());
}

#[test]
fn caller_and_forwarder_are_each_charged_once_although_a_node_dies() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    // A call costs the caller 0.30 and the forwarder 0.70, however long this test takes.
    let forwarder = "[[account]]\nname = \"shop\"\ncurrency = \"EUR\"\nbilling = \"prepaid\"\nbalance = \"100\"\n\
                     sell_deck = \"shop\"\nplan = \"retail\"\n[[deck]]\nname = \"shop\"\ncurrency = \"EUR\"\n\
                     rate = [{ prefix = \"44\", rate = \"0.07\", initial = 600 }]\n\
                     [[number]]\nnumber = \"+441632960001\"\naccount = \"shop\"\nto = \"number:+4420123456\"\n";
    let caller = thrifty(&lab, "1.00", 3).replace("[[trunk]]", "initial = 600\n[[trunk]]");
    let revision = cluster.apply("fra-1", &(caller + forwarder));
    cluster.wait_revision(revision, Duration::from_secs(2));
    let (_, route) = cluster.member("fra-1").cli(&["route", "thrifty", "+441632960001"]);
    for charge in ["caller thrifty pays 0.03 EUR per minute", "forwarder shop pays 0.07 EUR per minute"] {
        assert!(route.contains(charge), "{route}");
    }

    let (pbx, _carrier) = (Agent::bind(&lab, PREPAID_PBX, 5060), Agent::bind(&lab, ALPHA, CARRIER_PORT));
    let dial = |node: &String| pbx.dial(node, "441632960001", WAIT_TIMEOUT);
    let answered: Vec<String> = cluster.sip().iter().map(|node| dial(node).expect("both have credit")).collect();
    assert_eq!(dial(&cluster.member("fra-1").sip()), Err(402), "the caller has only 0.10 left");
    wait_until("each call has a copy", WAIT_TIMEOUT, || {
        all(&cluster, "tandem_checkpoints_kept", "") >= active(&cluster)
    });
    cluster.kill("lon-1");
    cluster.restart("lon-1");
    cluster.wait_formed();
    wait_until("the call is taken over", WAIT_TIMEOUT, || active(&cluster) == 3.0);
    assert!(pbx.hang_up_all(WAIT_TIMEOUT));

    assert_eq!(charged(&cluster, &answered), 2_100_000, "`sell_amount` is the forwarder's\n{}", cluster.logs());
    let member = cluster.member("ams-1");
    for (account, opening, charges) in [("thrifty", 1_000_000, 900_000), ("shop", 100_000_000, 2_100_000)] {
        wait_until("the charges are posted", WAIT_TIMEOUT, || balance_of(member, account) == Some(opening - charges));
        // A batch that was on its way to the killed node is repeated only after a timeout.
        wait_until("the history has the calls", Duration::from_secs(20), || exported(member, account).0 >= charges);
        let (exported, export) = exported(member, account);
        assert_eq!(exported, charges, "{export}");
    }
}

/// Three rounds of calls of an account that has money for all of them.
#[test]
#[ignore = "a figure"]
fn figure_ninety_five_of_a_hundred_paid_calls_ask_no_other_node() {
    let lab = Lab::shared();
    let cluster = Cluster::serving(&lab);
    let revision = cluster.apply("fra-1", &thrifty(&lab, "1000.00", 2));
    cluster.wait_revision(revision, Duration::from_secs(2));
    let (pbx, _carrier) = (Agent::bind(&lab, PREPAID_PBX, 5060), Agent::bind(&lab, ALPHA, CARRIER_PORT));
    let begun = |money: &str| all(&cluster, "tandem_credit_attempts_total", &format!("money=\"{money}\""));
    for _ in 0..3 {
        assert_eq!(offer(&pbx, &cluster.sip(), CALLS).len(), CALLS, "all of them have money\n{}", cluster.logs());
        assert!(pbx.hang_up_all(WAIT_TIMEOUT));
    }
    wait_until("all calls are counted", WAIT_TIMEOUT, || begun("kept") + begun("asked") >= 3.0 * CALLS as f64);
    let (kept, asked) = (begun("kept"), begun("asked"));
    report(&format!("{kept} of {} paid calls found their money on their node", kept + asked));
    assert!(kept >= 0.95 * (kept + asked));
}

#[test]
fn bundle_works_without_money_and_a_takeover_does_not_count_spent_credit_twice() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    // Each call is billed for ten minutes, however long this test takes.
    let bundle = "bundle = [{ name = 'london', minutes = 25, prefixes = ['4420'] }]\nsell_deck";
    let tables = thrifty(&lab, "0", 10).replace("[[trunk]]", "initial = 600\n[[trunk]]").replace("sell_deck", bundle);
    cluster.wait_revision(cluster.apply("fra-1", &tables), WAIT_TIMEOUT);
    let (pbx, _carrier) = (Agent::bind(&lab, PREPAID_PBX, 5060), Agent::bind(&lab, ALPHA, CARRIER_PORT));
    let [fra, lon, ams] = ["fra-1", "lon-1", "ams-1"].map(|name| cluster.member(name).sip());
    let dial = |node: &str, number: &str| pbx.dial(node, number, WAIT_TIMEOUT).map(drop);
    assert_eq!(dial(&fra, "4421123456"), Err(402), "the bundle does not cover it");
    assert_eq!([&fra, &lon, &ams].map(|node| dial(node, "4420123456")), [Ok(()), Ok(()), Err(402)]);
    assert!(pbx.hang_up_all(WAIT_TIMEOUT));
    wait_until("both calls are charged and credited", WAIT_TIMEOUT, || {
        let accounts = cluster.member("fra-1").json(&["accounts"]);
        row(&accounts, "thrifty").is_some_and(|row| row["bundle_usage"][0]["used_seconds"] == 1_200)
    });
    assert_eq!(balance(cluster.member("fra-1")), Some(0));

    cluster.member("lon-1").json(&["accounts", "pay", "thrifty", "2.50", "--ref", "1"]);
    wait_until("money pays where the bundle is too small", WAIT_TIMEOUT, || dial(&lon, "4420123456").is_ok());
    wait_until("the call has a copy", WAIT_TIMEOUT, || {
        all(&cluster, "tandem_checkpoints_kept", "") >= active(&cluster)
    });
    cluster.kill("lon-1");
    let moved = |name: &str| cluster.member(name).metric("tandem_takeover_calls_total", "");
    wait_until("the call is taken over", WAIT_TIMEOUT, || moved("fra-1") + moved("ams-1") > 0.0);
    wait_until("the rest pays for one more call", WAIT_TIMEOUT, || dial(&fra, "4421123456").is_ok());
    assert_eq!(dial(&ams, "4421123456"), Err(402));
}

/// The prepaid account with further keys. Each call costs 1.00, however long a test takes.
fn flat(lab: &Lab, balance: &str, keys: &str) -> String {
    thrifty(lab, balance, 10)
        .replace("[[trunk]]", "initial = 600\n[[trunk]]")
        .replace("sell_deck", &format!("{keys}\nsell_deck"))
}

#[test]
fn daily_limit_holds_for_calls_within_a_bundle_also_after_a_takeover() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let limited = |limit: &str| {
        let bundle = "bundle = [{ name = 'uk', minutes = 900, prefixes = ['44'] }]";
        flat(&lab, "0", &format!("daily_spend_limit = '{limit}'\n{bundle}\n{}", zone_far_from_midnight()))
    };
    cluster.wait_revision(cluster.apply("fra-1", &limited("2.50")), WAIT_TIMEOUT);
    let (pbx, _carrier) = (Agent::bind(&lab, PREPAID_PBX, 5060), Agent::bind(&lab, ALPHA, CARRIER_PORT));
    let [fra, lon, ams] = ["fra-1", "lon-1", "ams-1"].map(|name| cluster.member(name).sip());
    let dial = |node: &str| pbx.dial(node, "4420123456", WAIT_TIMEOUT).map(drop);
    assert_eq!([&fra, &lon, &ams].map(|node| dial(node)), [Ok(()), Ok(()), Err(402)]);
    cluster.wait_revision(cluster.apply("fra-1", &limited("3.50")), WAIT_TIMEOUT);
    wait_until("the calls have copies", WAIT_TIMEOUT, || {
        all(&cluster, "tandem_checkpoints_kept", "") >= active(&cluster)
    });
    cluster.kill("lon-1");
    let moved = |name: &str| cluster.member(name).metric("tandem_takeover_calls_total", "");
    wait_until("the call is taken over", WAIT_TIMEOUT, || moved("fra-1") + moved("ams-1") > 0.0);
    wait_until("the limit allows a third call", WAIT_TIMEOUT, || dial(&fra).is_ok());
    assert_eq!(dial(&ams), Err(402));
}

/// The `timezone` key for an account whose day does not end during a test.
fn zone_far_from_midnight() -> &'static str {
    static IS_LATE: std::sync::LazyLock<bool> =
        std::sync::LazyLock::new(|| jiff::Timestamp::now().as_second() / HOUR_SECONDS % 24 == 23);
    if *IS_LATE { "timezone = 'Asia/Tokyo'" } else { "" }
}

#[test]
fn wrong_clock_neither_begins_a_day_nor_dates_a_charge() {
    let lab = Lab::shared();
    let mut cluster = Cluster::new(&lab, local_cluster::bundled::three_sites().expect("valid"));
    WallClock::of(&mut cluster, &lab, "lon-1").set(72 * HOUR_SECONDS);
    cluster.serve();
    let tables = flat(&lab, "9", &format!("daily_spend_limit = '1.50'\n{}", zone_far_from_midnight()));
    cluster.wait_revision(cluster.apply("fra-1", &tables), WAIT_TIMEOUT);
    let (pbx, _carrier) = (Agent::bind(&lab, PREPAID_PBX, 5060), Agent::bind(&lab, ALPHA, CARRIER_PORT));
    let nodes = ["fra-1", "lon-1"].map(|name| cluster.member(name));
    assert_eq!(nodes.map(|node| pbx.dial(&node.sip(), "4420123456", WAIT_TIMEOUT).map(drop)), [Ok(()), Err(402)]);
    for node in nodes {
        node.json(&["accounts", "charge", "thrifty", "1", "Setup", "--ref", node.name()]);
    }
    let entries = nodes[1].json(&["accounts", "entries", "thrifty"])["entries"].take();
    assert!(entries[0]["date"].is_string() && entries[0]["date"] == entries[1]["date"], "{entries}");
}

#[test]
fn prepaid_customer_cannot_spend_the_tax() {
    let lab = Lab::shared();
    let cluster = Cluster::serving(&lab);
    let nodes = ["fra-1", "lon-1", "ams-1"].map(|name| cluster.member(name));
    let configure = |more: &str, reserve: Option<&str>| {
        let customer = flat(&lab, "3", &format!("invoice = {{ name = 'T', seller = 'us', tax_percent = '20'{more} }}"));
        cluster.apply("fra-1", &(customer + "[[account]]\nname = 'us'\ncurrency = 'EUR'\ninvoice = { name = 'Us' }"));
        let shows = |node: &Member| {
            row(&node.json(&["accounts"]), "thrifty").is_some_and(|it| it["tax_reserve"].as_str() == reserve)
        };
        wait_until("each node shows the reserve", WAIT_TIMEOUT, || nodes.into_iter().all(shows));
    };
    configure("", Some("0.50"));
    assert!(nodes[0].cli(&["accounts"]).1.contains("TAX RESERVE"));
    let (pbx, _carrier) = (Agent::bind(&lab, PREPAID_PBX, 5060), Agent::bind(&lab, ALPHA, CARRIER_PORT));
    let dial = |node: &Member| pbx.dial(&node.sip(), "4420123456", WAIT_TIMEOUT).map(drop);
    assert_eq!(nodes.map(dial), [Ok(()), Ok(()), Err(402)]);
    configure(", may_spend_tax = true", None);
    wait_until("the whole balance pays for calls", WAIT_TIMEOUT, || dial(nodes[2]).is_ok());
}
