//! External lookups against servers that are right, wrong, slow and down, and emergency callbacks, also when a node is
//! lost.

mod decisions;
mod servers;

use std::time::{Duration, Instant};

use tests::cluster::Member;
use tests::node::finals;
use tests::process::{report, wait_until};
use tests::tables::{CALLER, GATEWAY, PORT, SECOND_GATEWAY, Tables};
use tests::{Agent, Cdr, Cluster, Lab, Node, timing};

use crate::management::events::clients::Stream;
use servers::Server;

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// The route of this number is beta, and that of all others alpha.
const LRN: &str = "+13035550000";
/// The caller ID of an [`Agent`].
const DID: &str = "442071230000";

fn tables(lab: &Lab, server: &Server) -> Tables {
    Tables::default()
        .account("acme", "retail")
        .ingress("pbx", lab.host(CALLER), "")
        .egress("alpha", lab.host(GATEWAY), "udp")
        .egress("beta", lab.host(SECOND_GATEWAY), "udp")
        .with("[[plan]]\nname = 'retail'\nroute = [{ prefix = '', trunks = 'alpha' }, { prefix = '1303', trunks = 'beta' }]")
        .with(&format!("[[lookup]]\nname = 'lrn'\nurl = '{}'\nprovides = 'lrn'\ncache_seconds = 600", server.url()))
        .with(&format!("timeout_ms = {}", LOOKUP_TIMEOUT.as_millis()))
}

/// A node with one lookup, and its peers.
struct Rig<'lab> {
    node: Node<'lab>,
    pbx: Agent,
    _carriers: [Agent; 2],
}

impl<'lab> Rig<'lab> {
    fn start(lab: &'lab Lab, server: &Server) -> Self {
        let [pbx, alpha, beta] = [CALLER, GATEWAY, SECOND_GATEWAY].map(|host| Agent::bind(lab, host, PORT));
        Self { node: Node::start(lab, &tables(lab, server)), pbx, _carriers: [alpha, beta] }
    }

    fn call(&self, number: &str) -> String {
        self.pbx.call(&self.node.sip(), number)
    }

    /// Waits until a call is answered, ends it and checks its CDR. Returns the CDR.
    #[track_caller]
    fn ends(&self, call: &str, trunk: &str, outcome: &str) -> Cdr {
        assert_eq!(self.pbx.settle(vec![call.to_owned()], WAIT_TIMEOUT).answered.len(), 1, "{}", self.node.log());
        self.pbx.hang_up(call, &self.node.sip());
        let find = || self.node.cdrs().into_iter().find(|row| row.ingress_call_id == call);
        wait_until("the CDR", WAIT_TIMEOUT, || find().is_some());
        let row = find().expect("found");
        assert_eq!((&*row.egress_trunk, &*row.lookups), (trunk, &*format!("lrn={outcome}")), "{}", self.node.log());
        row
    }
}

fn is_right_wrong_slow_and_back<'lab>(lab: &'lab Lab, server: &Server) -> Rig<'lab> {
    let rig = Rig::start(lab, server);
    let call = rig.call("12025550100");
    server.query("12025550100", WAIT_TIMEOUT).expect("queried").ported();
    let id = rig.ends(&call, "beta", "answered").call_id;
    let (_, trace) = rig.node.cli(&["calls", "show", &id]);
    assert!(trace.contains(&format!("lookup lrn: answered, LRN {LRN}")), "{trace}");

    let call = rig.call("12025550101");
    server.query("12025550101", WAIT_TIMEOUT).expect("queried").answer("+8821300000");
    rig.ends(&call, "alpha", "invalid");

    let began = Instant::now();
    let slow: Vec<String> = (2..7).map(|last| rig.call(&format!("1202555010{last}"))).collect();
    assert_eq!(rig.pbx.settle(slow.clone(), WAIT_TIMEOUT).answered.len(), 5);
    let waited = began.elapsed();
    assert!(waited >= LOOKUP_TIMEOUT, "{waited:?}");
    rig.ends(&slow[4], "alpha", "timeout");
    server.query("12025550106", WAIT_TIMEOUT).expect("queried").ported();

    wait_until("the breaker opens", WAIT_TIMEOUT, || rig.node.log().contains("calls no longer wait for it"));
    let delay = rig.ends(&rig.call("12025550107"), "alpha", "breaker_open").pdd_ms.expect("measured");
    report(&format!("{}: five calls waited {waited:.2?} for the dead server, the next {delay} ms", server.url()));
    timing::within("PDD with an open breaker", Duration::from_millis(delay), LOOKUP_TIMEOUT / 2);
    rig.ends(&rig.call("12025550100"), "beta", "cached");

    wait_until("a probe closes the breaker", WAIT_TIMEOUT, || {
        rig.call("12025550108");
        server.query("12025550108", LOOKUP_TIMEOUT / 8).into_iter().for_each(servers::Query::ported);
        rig.node.log().contains("the server responds again")
    });
    let call = rig.call("12025550109");
    server.query("12025550109", WAIT_TIMEOUT).expect("queried").ported();
    rig.ends(&call, "beta", "answered");
    assert!(rig.node.metric("tandem_lookups_total", "outcome=\"timeout\"") >= 5.0);
    rig
}

#[test]
fn sip_lookup_handles_valid_invalid_and_slow_replies_and_recovers() {
    let lab = Lab::shared();
    let server = Server::sip(&lab);
    let rig = is_right_wrong_slow_and_back(&lab, &server);
    assert!(server.receives("ACK"));

    let call = rig.call("12025550110");
    server.query("12025550110", WAIT_TIMEOUT).expect("queried").respond("200 OK\r\nContact: <sip:h>");
    assert!(server.receives("BYE"));
    rig.ends(&call, "alpha", "error");

    let call = rig.call("12025550111");
    server.query("12025550111", WAIT_TIMEOUT).expect("queried").respond("100 Trying");
    assert!(server.receives("CANCEL"));
    rig.ends(&call, "alpha", "timeout");
}

#[test]
fn http_lookup_handles_valid_invalid_and_slow_replies_and_an_outage() {
    let lab = Lab::shared();
    let server = Server::http(&lab);
    let rig = is_right_wrong_slow_and_back(&lab, &server);
    drop(server);
    rig.ends(&rig.call("12025550110"), "alpha", "unreachable");
}

#[test]
fn enum_lookup_handles_valid_invalid_and_slow_replies_and_recovers() {
    let lab = Lab::shared();
    is_right_wrong_slow_and_back(&lab, &Server::dns(&lab));
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn pending_lookup_and_expected_callback_survive_their_node() {
    let lab = Lab::shared();
    let (mut cluster, server) = (Cluster::three_sites(&lab), Server::sip(&lab));
    let [pbx, e911, beta, office] = [151, 152, 153, 154].map(|host| Agent::bind(&lab, host, PORT));
    let [at_pbx, at_e911, at_beta, at_office] = [151, 152, 153, 154].map(|host| lab.host(host));
    let tables = format!(
        "account = [{{ name = 'late', currency = 'EUR', suspended = true, channels = 1 }}]\n\
         trunk = [{{ name = 'in', ingress = {{ from = '{at_pbx}', plan = 'us' }} }},\n\
           {{ name = 'e911', egress.gateways = ['{at_e911}'] }}, {{ name = 'out', egress.gateways = ['{at_beta}'] }},\n\
           {{ name = 'office', account = 'late', channels = 1, ingress.from = '{at_office}', egress.gateways = ['{at_office}'] }}]\n\
         plan = [{{ name = 'us', route = [{{ prefix = '1303', trunks = 'out' }}] }}]\n\
         screen = [{{ name = 'e', emergency = [{{ number = '999', trunks = 'e911' }}] }}]\n\
         lookup = [{{ name = 'lrn', url = '{}', provides = 'lrn', timeout_ms = 5000 }}]\n\
         [[number]]\nnumber = '+{DID}'\naccount = 'late'\nto = 'trunk:office'\n\
         location = {{ country = 'GB', city = 'London', street = 'High St', house_number = '1' }}\n",
        server.url()
    );
    cluster.wait_revision(cluster.apply("fra-1", &tables), WAIT_TIMEOUT);
    let (victim, survivor) = (cluster.member("lon-1").sip(), cluster.member("fra-1").sip());
    assert_eq!(pbx.dial(&survivor, DID, WAIT_TIMEOUT), Err(480));

    let events = Stream::open(&cluster.member("fra-1").node().url(), "", &[]).expect("opens");
    let call = office.dial(&victim, "999", WAIT_TIMEOUT).expect("answered");
    let event = || events.events().into_iter().find(|event| event["type"] == "call.emergency");
    wait_until("the notification", WAIT_TIMEOUT, || event().is_some());
    let data = event().expect("found")["data"].clone();
    assert_eq!([&data["emergency_location"], &data["caller_out"]], ["1 High St, London, GB", &*format!("+{DID}")]);
    office.hang_up(&call, &victim);
    assert!(e911.talks(0, WAIT_TIMEOUT));

    let kept = |cluster: &Cluster<'_>| {
        cluster.members().iter().map(|node| node.metric("tandem_checkpoints_kept", "")).sum::<f64>()
    };
    wait_until("no call is replicated", WAIT_TIMEOUT, || kept(&cluster) < 1.0);
    let call = pbx.call(&victim, "12025550100");
    server.query("12025550100", WAIT_TIMEOUT).expect("queried").respond("100 Trying");
    wait_until("the waiting call is replicated", WAIT_TIMEOUT, || kept(&cluster) >= 1.0);
    cluster.kill("lon-1");
    wait_until("the new node's lookup routes the call", WAIT_TIMEOUT, || {
        server.query("12025550100", Duration::from_millis(100)).into_iter().for_each(servers::Query::ported);
        beta.talking() == 1
    });
    assert_eq!(pbx.settle(vec![call], WAIT_TIMEOUT).answered.len(), 1, "{}", cluster.logs());

    for _ in 0..2 {
        pbx.dial(&survivor, DID, WAIT_TIMEOUT).expect("a callback passes the suspension and the channel limits");
    }
    assert!(office.talks(2, WAIT_TIMEOUT) && pbx.hang_up_all(WAIT_TIMEOUT));
    wait_until("the CDRs", WAIT_TIMEOUT, || {
        let rows: Vec<Cdr> = cluster.members().iter().flat_map(Member::cdrs).collect();
        let count = |is_it: fn(&Cdr) -> bool| finals(&rows).values().filter(|row| is_it(row)).count();
        count(|row| row.lookups == "lrn=answered" && row.node != "lon-1") == 1
            && count(|row| row.emergency == "callback") == 2
    });
}
