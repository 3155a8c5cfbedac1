//! The guide's reseller on three nodes: its channels and credit bind all its customers, also when a node dies.

use std::time::Duration;

use tests::cdr::millionths;
use tests::cluster::{ALPHA, CARRIER_PORT, row};
use tests::process::wait_until;
use tests::tables::Tables;
use tests::{Agent, Cluster, Lab, Node, Page};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
const CUSTOMER_HOSTS: [u8; 2] = [141, 142];
const NUMBER: &str = "4420123456";

/// The guide's tables, with two channels and credit for three calls. However long the test takes, a call costs the
/// reseller 0.10 and its customer 0.30.
fn tables(lab: &Lab) -> String {
    let mut text = Page::read("billing/resellers.md").listings("toml").concat();
    for (documented, tested) in [
        ("channels = 60", "channels = 2"),
        ("credit_limit = \"500\"", "credit_limit = \"0.35\""),
        ("amount = \"0.50\"", "amount = \"0\""),
        ("initial = 60", "initial = 600"),
    ] {
        assert!(text.contains(documented), "{documented}");
        text = text.replace(documented, tested);
    }
    text += "\n[[deck]]\nname = 'north.retail'\naccount = 'north'\ncurrency = 'EUR'\n\
             rate = [{ prefix = '44', rate = '0.03', initial = 600 }]\n";
    for host in CUSTOMER_HOSTS {
        let address = lab.host(host);
        text += &format!(
            "[[account]]\nname = 'north.{host}'\nparent = 'north'\ncurrency = 'EUR'\nsell_deck = 'north.retail'\n\
             [[trunk]]\nname = 'north.{host}.pbx'\naccount = 'north.{host}'\n\
             ingress = {{ from = '{address}', plan = 'retail', caller_policy = 'pass' }}\n"
        );
    }
    text
}

fn sum_gauge(cluster: &Cluster<'_>, gauge: &str, labels: &str) -> f64 {
    cluster.members().iter().map(|member| member.metric(gauge, labels)).sum()
}

#[test]
fn channels_and_credit_of_a_reseller_bind_its_customers_although_a_node_dies() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let revision = cluster.apply("fra-1", &tables(&lab));
    cluster.wait_revision(revision, Duration::from_secs(2));
    let [first, second] = CUSTOMER_HOSTS.map(|host| Agent::bind(&lab, host, 5060));
    let _carrier = Agent::bind(&lab, ALPHA, CARRIER_PORT);
    let [fra, lon, ams] = ["fra-1", "lon-1", "ams-1"].map(|name| cluster.member(name).sip());
    let count_calls = |cluster: &Cluster<'_>| sum_gauge(cluster, "tandem_calls_active", "direction=\"ingress\"");

    first.dial(&lon, NUMBER, WAIT_TIMEOUT).expect("the first channel");
    second.dial(&fra, NUMBER, WAIT_TIMEOUT).expect("the second channel");
    assert_eq!(first.dial(&ams, NUMBER, WAIT_TIMEOUT), Err(503), "{}", cluster.logs());

    wait_until("each call has a copy", WAIT_TIMEOUT, || sum_gauge(&cluster, "tandem_checkpoints_kept", "") >= 2.0);
    cluster.kill("lon-1");
    cluster.restart("lon-1");
    cluster.wait_formed();
    wait_until("the call is taken over", WAIT_TIMEOUT, || count_calls(&cluster) == 2.0);
    assert_eq!(second.dial(&ams, NUMBER, WAIT_TIMEOUT), Err(503), "{}", cluster.logs());
    assert!(first.hang_up_all(WAIT_TIMEOUT) && second.hang_up_all(WAIT_TIMEOUT));

    let member = cluster.member("ams-1");
    let has_balances = |expected: [i64; 3]| {
        let accounts = member.json(&["accounts"]);
        let balance = |name| row(&accounts, name).and_then(|row| row["balance"].as_str().map(millionths));
        ["north", "north.141", "north.142"].map(balance) == expected.map(Some)
    };
    wait_until("both levels are charged once", WAIT_TIMEOUT, || has_balances([-200_000, -300_000, -300_000]));

    wait_until("the dead node's credit is free", WAIT_TIMEOUT, || first.dial(&ams, NUMBER, WAIT_TIMEOUT).is_ok());
    assert_eq!(second.dial(&fra, NUMBER, WAIT_TIMEOUT), Err(402), "{}", cluster.logs());
    assert!(first.hang_up_all(WAIT_TIMEOUT));
    wait_until("the last call is charged", WAIT_TIMEOUT, || has_balances([-300_000, -600_000, -300_000]));
}

#[test]
fn a_reseller_is_set_up_and_invited_as_the_guide_says() {
    let lab = Lab::shared();
    let page = Page::read("billing/resellers.md");
    let tables = page.listings("toml").concat() + "\n[[plan]]\nname = 'retail'\n";
    let node = Node::start(&lab, &Tables::default().with(&tables));
    for command in page.commands("Set up a reseller") {
        let (status, output) = node.cli(&Vec::from_iter(command.split_whitespace().skip(1)));
        assert_eq!(status, Some(0), "{command}: {output}");
        assert!(output.contains("/welcome?code=nora:"), "{command}: {output}");
    }
}
