//! A call that several nodes have had is one trace, though one of them died.

use std::collections::BTreeSet;
use std::time::Duration;

use tests::process::wait_until;
use tests::traces::{OtlpCollector, Span};
use tests::{Cluster, Lab};

use crate::signalling::calls::wide_of;

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// The timeout for a takeover, including detecting the node's failure.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(15);
/// Spans are exported a second after they end.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// The collector's host number.
const COLLECTOR: u8 = 60;

fn named<'s>(spans: &'s [Span], name: &str) -> Vec<&'s Span> {
    spans.iter().filter(|span| span.name == name).collect()
}

#[test]
fn a_call_that_is_taken_over_is_one_trace_with_one_root() {
    let lab = Lab::shared();
    let tracer = OtlpCollector::start(lab.host(COLLECTOR));
    let mut cluster = Cluster::new(&lab, local_cluster::bundled::three_sites().expect("valid"));
    cluster.members().iter().for_each(|member| member.configure(&tracer.section(100)));
    cluster.serve();
    let (mut cluster, pbx, _carrier) = wide_of(&lab, cluster);
    let former = "fra-1";
    let call = pbx.dial(&cluster.member(former).sip(), "4420123456", WAIT_TIMEOUT).expect("it is answered");
    wait_until("the node that answered it has told of that", EXPORT_TIMEOUT, || {
        !named(&tracer.spans(), "attempt").is_empty()
    });
    cluster.kill(former);
    let holder = || {
        let asked = cluster.members().iter().filter(|member| member.is_started());
        let calls = asked.map(|member| member.json(&["calls"])).find(|calls| !calls["calls"][0]["id"].is_null());
        calls.and_then(|calls| calls["calls"][0]["node"].as_str().map(str::to_owned))
    };
    let mut successor = String::new();
    wait_until("another node has it", TAKEOVER_TIMEOUT, || {
        successor = holder().filter(|node| node != former).unwrap_or_default();
        !successor.is_empty()
    });
    let sip = cluster.member(&successor).sip();
    wait_until("its caller ends it there", TAKEOVER_TIMEOUT, || {
        pbx.ask(&call, "BYE", &sip).is_some_and(|(code, _)| code == 200)
    });
    let mut spans = Vec::new();
    wait_until("the whole call has come", EXPORT_TIMEOUT, || {
        spans = tracer.spans();
        !named(&spans, "call").is_empty()
    });
    let root = named(&spans, "call")[0];
    assert_eq!(named(&spans, "call").len(), 1, "{spans:#?}");
    assert_eq!(spans.iter().map(|span| &span.trace).collect::<BTreeSet<_>>().len(), 1, "one trace: {spans:#?}");
    assert!(spans.iter().all(|span| span.name == "call" || span.parent == root.id), "{spans:#?}");
    assert!(root.parent.is_empty() && root.node == successor && root.get("call.takeovers") == "1", "{root:#?}");
    let nodes = |name: &str| named(&spans, name).iter().map(|span| span.node.clone()).collect::<Vec<_>>();
    assert_eq!((nodes("routing"), nodes("attempt")), (vec![former.to_owned()], vec![former.to_owned()]), "{spans:#?}");
    assert_eq!(
        (nodes("carried"), nodes("conversation")),
        (vec![successor.clone()], vec![successor.clone()]),
        "{spans:#?}"
    );
    let [routing, carried] = ["routing", "carried"].map(|name| named(&spans, name)[0]);
    assert!(root.began.abs_diff(routing.began) < 5_000_000, "it began where the INVITE came: {spans:#?}");
    assert!(root.ended + 50_000_000 >= carried.ended && carried.began > routing.ended, "{spans:#?}");
    assert!(
        carried.has_event("taken over", "from", former) && carried.has_event("taken over", "why", "node_lost"),
        "{spans:#?}"
    );
    assert!(carried.has_event("asked to follow", "said", "yes"), "{carried:#?}");
    let sites: BTreeSet<&str> = spans.iter().map(|span| span.site.as_str()).collect();
    assert_eq!(sites.len(), 2, "{sites:?}");
    assert!(!String::from_utf8_lossy(&tracer.bytes()).contains("20123456"));
}

#[test]
fn a_call_that_is_drained_away_is_reported_by_both_nodes() {
    let lab = Lab::shared();
    let tracer = OtlpCollector::start(lab.host(COLLECTOR));
    let mut cluster = Cluster::new(&lab, local_cluster::bundled::three_sites().expect("valid"));
    cluster.members().iter().for_each(|member| member.configure(&tracer.section(100)));
    cluster.serve();
    let (cluster, pbx, _carrier) = wide_of(&lab, cluster);
    let former = "fra-1";
    pbx.dial(&cluster.member(former).sip(), "4420123456", WAIT_TIMEOUT).expect("it is answered");
    let (status, output) = cluster.member("lon-1").cli(&["cluster", "drain", former]);
    assert_eq!(status, Some(0), "{output}");
    wait_until("the former node has told its part", EXPORT_TIMEOUT, || !named(&tracer.spans(), "carried").is_empty());
    let calls = cluster.member("lon-1").json(&["calls"]);
    let (id, successor) =
        (calls["calls"][0]["id"].as_str().expect("a call"), calls["calls"][0]["node"].as_str().expect("a node"));
    wait_until("it is ended by the operator", TAKEOVER_TIMEOUT, || {
        cluster.member(successor).cli(&["calls", "hangup", id]).0 == Some(0)
    });
    wait_until("the whole call has come", EXPORT_TIMEOUT, || !named(&tracer.spans(), "call").is_empty());
    let spans = tracer.spans();
    let root = named(&spans, "call")[0];
    let parts = named(&spans, "carried");
    assert_eq!(parts.len(), 2, "{spans:#?}");
    assert!((parts[0].node.as_str(), parts[0].get("call.ended")) == (former, "false"), "{spans:#?}");
    assert!(
        parts[0].has_event("gone", "to", successor) && parts[1].has_event("taken over", "from", former),
        "{spans:#?}"
    );
    assert!((parts[1].node.as_str(), parts[1].get("call.ended")) == (successor, "true"), "{spans:#?}");
    assert!(parts[1].has_event("taken over", "why", "drain") && root.node == successor, "{spans:#?}");
    assert!(spans.iter().all(|span| span.trace == root.trace), "{spans:#?}");
}
