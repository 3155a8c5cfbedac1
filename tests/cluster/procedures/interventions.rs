//! The commands of `docs/operate/interventions.md`, typed as they are printed, on three nodes with real calls.

mod carrier;

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tests::cluster::{ALPHA, BETA, CARRIER_PORT, Member};
use tests::node::finals;
use tests::process::{report, wait_until};
use tests::{Agent, Cdr, Cluster, Lab, Page};

use carrier::Carrier;

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// The hosts of acme's PBX, and of a carrier that delivers calls to DIDs.
const PBX: u8 = 151;
const INBOUND: u8 = 152;
/// A number with the route alpha, then beta; and one with only beta.
const LONDON: &str = "442079460000";
const PREMIUM: &str = "8821300000";
/// DIDs of acme: one at its PBX, and one that forwards to [`PREMIUM`].
const OFFICE: &str = "442071230100";
const FORWARDING_DID: &str = "442071230101";
const PORTED: &str = "442079460123";

/// The bundled cluster, with a PBX that also receives calls.
fn serving(lab: &Lab) -> Cluster<'_> {
    let cluster = Cluster::serving(lab);
    let (pbx, inbound) = (lab.host(PBX), lab.host(INBOUND));
    let tables = format!(
        "[[account]]\nname = 'acme'\ncurrency = 'EUR'\nplan = 'retail'\nsell_deck = 'flat'\n\
         [[deck]]\nname = 'flat'\ncurrency = 'EUR'\nrate = [{{ prefix = '', rate = '0.01' }}]\n\
         [[trunk]]\nname = 'acme-pbx'\naccount = 'acme'\nnumbering = {{ country = 'GB' }}\n\
         ingress = {{ from = ['{pbx}'], plan = 'retail', caller_policy = 'pass' }}\n\
         egress = {{ gateways = ['{pbx}:5060'] }}\n\
         [[trunk]]\nname = 'inbound'\ningress = {{ from = ['{inbound}'], plan = 'retail', caller_policy = 'pass' }}\n\
         [[number]]\nnumber = '+{OFFICE}'\naccount = 'acme'\nto = 'trunk:acme-pbx'\n\
         [[number]]\nnumber = '+{FORWARDING_DID}'\naccount = 'acme'\nto = 'number:+{PREMIUM}'\n\
         [[plan]]\nname = 'retail'\n\
         route = [{{ prefix = '44', trunks = ['alpha', 'beta'] }}, {{ prefix = '', trunks = ['beta'] }}]\n\
         [[ported]]\nnumber = '+{PORTED}'\nlrn = '+442079469999'\n\
         [[screen]]\nname = 'emergency'\nemergency = [{{ number = '999', trunks = ['alpha', 'beta'] }}]\n"
    );
    cluster.wait_revision(cluster.apply("fra-1", &tables), WAIT_TIMEOUT);
    cluster
}

/// The peers of the cluster.
struct Peers {
    pbx: Agent,
    inbound: Agent,
    alpha: Agent,
    beta: Agent,
}

impl Peers {
    fn bind(lab: &Lab) -> Self {
        let [alpha, beta] = [ALPHA, BETA].map(|host| Agent::bind(lab, host, CARRIER_PORT));
        Self { pbx: Agent::bind(lab, PBX, 5060), inbound: Agent::bind(lab, INBOUND, 5060), alpha, beta }
    }

    /// Waits until alpha and beta have this many calls.
    #[track_caller]
    fn carry(&self, calls: [usize; 2]) {
        let has = || [self.alpha.talking(), self.beta.talking()];
        assert!(
            self.alpha.talks(calls[0], WAIT_TIMEOUT) && self.beta.talks(calls[1], WAIT_TIMEOUT),
            "{:?} are not {calls:?}",
            has()
        );
    }

    fn hang_up(&self) {
        assert!(self.inbound.hang_up_all(WAIT_TIMEOUT) && self.pbx.hang_up_all(WAIT_TIMEOUT));
        self.carry([0, 0]);
    }
}

/// Types a section of the manual at one node, and waits until all have the result.
#[track_caller]
fn follow(cluster: &mut Cluster<'_>, heading: &str, instead: &[(&str, &str)]) -> String {
    let commands = Page::read("operate/interventions.md").commands(heading);
    let output = commands.iter().map(|command| cluster.type_at("lon-1", command, instead)).collect();
    cluster.wait_revision(cluster.member("lon-1").revision(), WAIT_TIMEOUT);
    output
}

#[track_caller]
fn refuses(node: &Member, command: &str, because: &str) {
    let (status, output) = node.cli(&command.split(' ').collect::<Vec<_>>());
    assert!(status == Some(2) && output.contains(because), "{command}: {status:?} {output}");
}

#[track_caller]
fn wait_cdr(cluster: &Cluster<'_>, what: &str, is_it: impl Fn(&Cdr) -> bool) {
    wait_until(what, WAIT_TIMEOUT, || {
        let rows: Vec<Cdr> = cluster.members().iter().flat_map(Member::cdrs).collect();
        finals(&rows).values().any(|row| is_it(row))
    });
}

fn suspend(cluster: &mut Cluster<'_>, peers: &Peers) {
    let nodes = cluster.sip();
    for node in &nodes {
        peers.pbx.dial(node, LONDON, WAIT_TIMEOUT).expect("answered");
    }
    peers.inbound.dial(&nodes[0], FORWARDING_DID, WAIT_TIMEOUT).expect("forwarded at acme's cost");
    peers.inbound.dial(&nodes[1], "4930123456", WAIT_TIMEOUT).expect("not a call of acme");
    peers.pbx.dial(&nodes[2], "999", WAIT_TIMEOUT).expect("answered");
    peers.carry([4, 2]);

    let output = follow(cluster, "Suspend an account", &[]);
    assert!(output.contains("4 call(s) of acme") && output.contains("1 emergency call(s) continue"), "{output}");
    peers.carry([1, 1]);
    for node in &nodes {
        assert_eq!(peers.pbx.dial(node, LONDON, WAIT_TIMEOUT), Err(403));
        assert_eq!(
            [OFFICE, FORWARDING_DID].map(|did| peers.inbound.dial(node, did, WAIT_TIMEOUT)),
            [Err(480), Err(480)]
        );
        assert!(["999", "112"].iter().all(|number| peers.pbx.dial(node, number, WAIT_TIMEOUT).is_ok()));
    }
    assert!(cluster.member("ams-1").cli(&["accounts"]).1.contains("suspended: acme"));
    wait_cdr(cluster, "the reason", |row| row.reason == "account suspended");

    follow(cluster, "Resume an account", &[]);
    assert!(
        peers.pbx.dial(&nodes[0], LONDON, WAIT_TIMEOUT).is_ok()
            && peers.inbound.dial(&nodes[1], OFFICE, WAIT_TIMEOUT).is_ok()
    );
    refuses(cluster.member("fra-1"), "accounts suspend acne", "there is no account acne");
    peers.hang_up();
}

fn disable(cluster: &mut Cluster<'_>, peers: &Peers) {
    let nodes = cluster.sip();
    peers.pbx.dial(&nodes[0], LONDON, WAIT_TIMEOUT).expect("answered");
    follow(cluster, "Disable a trunk", &[]);
    assert!(nodes.iter().all(|node| peers.pbx.dial(node, LONDON, WAIT_TIMEOUT).is_ok()));
    peers.pbx.dial(&nodes[0], "999", WAIT_TIMEOUT).expect("the trunk in service is tried first");
    peers.carry([1, 4]);
    let fra = cluster.member("fra-1");
    assert!(fra.cli(&["trunks"]).1.contains("DISABLED until 20"));
    assert!(fra.cli(&["route", "acme-pbx", LONDON]).1.contains("it is disabled"));

    let began = Instant::now();
    let (_, output) = fra.cli(&["trunks", "disable", "beta", "--for", "3s"]);
    assert!(output.contains("plan retail has no trunk in service"), "{output}");
    assert_eq!(peers.pbx.dial(&fra.sip(), LONDON, WAIT_TIMEOUT), Err(503));
    peers.pbx.dial(&fra.sip(), "999", WAIT_TIMEOUT).expect("an emergency call uses a disabled trunk");
    wait_until("beta to return", WAIT_TIMEOUT, || peers.pbx.dial(&fra.sip(), LONDON, WAIT_TIMEOUT).is_ok());
    assert!(began.elapsed() >= Duration::from_secs(3));
    wait_until("the key to be removed", WAIT_TIMEOUT, || {
        fra.cli(&["export"]).1.matches("disabled_until =").count() == 1
    });
    refuses(fra, "trunks disable alpha --until 2020-01-01T00:00:00Z", "in the future");

    follow(cluster, "Enable a trunk", &[]);
    peers.pbx.dial(&nodes[2], LONDON, WAIT_TIMEOUT).expect("answered");
    peers.carry([3, 5]);
    peers.hang_up();
}

fn end_calls(cluster: &mut Cluster<'_>, peers: &Peers) {
    let nodes = cluster.sip();
    for (node, number) in nodes.iter().zip([&format!("+{PREMIUM}"), &format!("00{PREMIUM}"), LONDON]) {
        peers.pbx.dial(node, number, WAIT_TIMEOUT).expect("answered");
    }
    peers.inbound.dial(&nodes[0], PREMIUM, WAIT_TIMEOUT).expect("not a call of acme");
    let output = follow(cluster, "End calls", &[]);
    assert!(
        output.contains("3 call(s) to 882 would be") && output.contains("2 call(s) of acme to 882 are"),
        "{output}"
    );
    peers.carry([1, 1]);
    let fra = cluster.member("fra-1");
    refuses(fra, "calls hangup --prefix +", "country code");
    refuses(fra, "calls hangup --account acne", "there is no account acne");
    assert_eq!(fra.json(&["calls", "hangup", "--prefix", "+882"])["ended"].as_array().map(Vec::len), Some(1));
    peers.carry([1, 0]);
    peers.hang_up();
}

fn divert(cluster: &mut Cluster<'_>, peers: &Peers) {
    let nodes = cluster.sip();
    follow(cluster, "Divert a customer", &[]);
    assert!(cluster.member("fra-1").cli(&["numbers"]).1.contains("DIVERTED to number:+447700900123"));
    assert!([OFFICE, FORWARDING_DID].iter().all(|did| peers.inbound.dial(&nodes[2], did, WAIT_TIMEOUT).is_ok()));
    peers.carry([2, 0]);
    assert_eq!(peers.pbx.talking(), 0);
    peers.hang_up();
    wait_cdr(cluster, "acme to pay", |row| row.called_out.ends_with("447700900123") && row.payer == "acme");
    refuses(cluster.member("fra-1"), "accounts divert acme trunk:nowhere", "does not exist");
    refuses(cluster.member("fra-1"), "accounts divert acme 07700900123", "not an international number");

    follow(cluster, "End a diversion", &[]);
    peers.inbound.dial(&nodes[0], OFFICE, WAIT_TIMEOUT).expect("answered");
    assert!(peers.pbx.talks(1, WAIT_TIMEOUT));
}

/// A script applies rows from version control, which know nothing of the interventions.
fn apply_over_interventions(cluster: &mut Cluster<'_>, peers: &Peers) {
    let file = cluster.member("lon-1").cli(&["export"]).1;
    // Without its first line, the file is not checked against later changes.
    let (_, file) = file.split_once('\n').expect("several lines");
    for heading in ["Suspend an account", "Disable a trunk", "Divert a customer"] {
        follow(cluster, heading, &[]);
    }
    let (status, output) = cluster.try_apply("lon-1", file);
    assert!(status == Some(0) && output.contains("kept `suspended` and `divert`"), "{output}");
    assert_eq!(peers.pbx.dial(&cluster.member("lon-1").sip(), LONDON, WAIT_TIMEOUT), Err(403));

    // `try_apply` has left the file there.
    let output = cluster.type_at("lon-1", "tandem apply -f tables-lon-1.toml --overwrite 2>&1", &[]);
    for loss in [
        "account acme: it is no longer suspended, its numbers are no longer diverted",
        "trunk alpha: it is no longer disabled",
    ] {
        assert!(output.contains(&format!("tandem: warning: {loss}\n")), "{output}");
    }
    let undo = output.rsplit('`').nth(1).expect("a command");
    cluster.type_at("lon-1", undo, &[]);
    cluster.wait_revision(cluster.member("lon-1").revision(), WAIT_TIMEOUT);
    assert_eq!(peers.pbx.dial(&cluster.sip()[0], LONDON, WAIT_TIMEOUT), Err(403));
}

#[test]
fn accounts_trunks_and_calls_are_handled_with_one_command_each() {
    let lab = Lab::shared();
    let peers = Peers::bind(&lab);
    let mut cluster = serving(&lab);
    for part in [suspend, disable, end_calls, divert, apply_over_interventions] {
        part(&mut cluster, &peers);
    }
}

fn schedules(node: &Member) -> Vec<Value> {
    node.json(&["schedule"])["schedules"].as_array().expect("a list").clone()
}

/// The revisions in which the scheduler made the cut-over.
fn cut_overs(node: &Member) -> Vec<u64> {
    let history = node.json(&["history"]);
    let is_it = |one: &&Value| one["comment"].as_str().is_some_and(|text| text.starts_with("schedule port-in, due"));
    let revisions = history["revisions"].as_array().expect("a list").iter().filter(is_it);
    revisions.filter_map(|one| one["revision"].as_u64()).collect()
}

#[test]
fn scheduled_change_is_made_once_although_the_leader_dies() {
    let lab = Lab::shared();
    let peers = Peers::bind(&lab);
    let mut cluster = serving(&lab);
    assert!(follow(&mut cluster, "Schedule a change", &[]).contains("pending"));
    follow(&mut cluster, "Cancel a schedule", &[]);
    let fra = cluster.member("fra-1");
    assert_eq!(schedules(fra), [Value::Null; 0]);
    refuses(fra, "schedule add a --at 1h --delete trunks/alpha", "would fail");
    refuses(fra, r#"schedule add a --at 1h --patch users/alice {"password":"a-long-password"}"#, "cannot hold");
    refuses(fra, r#"schedule add a --at 1h --patch accounts/acme {"sell_deck":null}"#, "--confirm");

    // This one can be made now, but no longer after the cut-over.
    let (status, output) =
        fra.cli(&["schedule", "add", "stale", "--at", "5s", "--delete", &format!("ported/+{PORTED}")]);
    assert_eq!(status, Some(0), "{output}");
    let began = Instant::now();
    follow(&mut cluster, "Schedule a change", &[("2036-03-01T09:00:00Z", "2s")]);
    let leader = cluster.leader().expect("a leader");
    peers.inbound.dial(&cluster.other_than(&leader).sip(), PORTED, WAIT_TIMEOUT).expect("answered");
    peers.carry([1, 0]);
    cluster.kill(&leader);
    let node = cluster.other_than(&leader);
    wait_until("the cut-over", WAIT_TIMEOUT, || node.cli(&["export"]).1.matches("[[ported]]").count() == 0);
    report(&format!("a change due after 2 s was made after {:.1?}, across a leader change", began.elapsed()));
    assert!(began.elapsed() >= Duration::from_secs(2));
    peers.inbound.dial(&node.sip(), PORTED, WAIT_TIMEOUT).expect("answered");
    assert!(peers.pbx.talks(1, WAIT_TIMEOUT));

    let (status, output) = node.cli(&["calls", "hangup", "--account", "acme"]);
    assert!(status == Some(1) && output.contains(&format!("no answer from {leader}")), "{output}");
    assert!(peers.pbx.talks(0, WAIT_TIMEOUT), "a failed node keeps no call of another one up");

    let errors = |node: &Member| schedules(node).iter().map(|row| row["error"].clone()).collect::<Vec<_>>();
    wait_until("the failure", WAIT_TIMEOUT, || errors(node) == [json!(format!("there is no ported +{PORTED}"))]);
    cluster.start_all();
    cluster.wait_formed();
    let failed = || cluster.members().iter().map(|node| node.metric("tandem_schedules_failed", "")).sum::<f64>();
    wait_until("the metric", WAIT_TIMEOUT, || (failed() - 1.0).abs() < 0.5);

    let node = cluster.member(&leader);
    let [made] = cut_overs(node)[..] else { panic!("{}", node.cli(&["history"]).1) };
    let (status, output) = node.cli(&["rollback", &made.to_string(), "--only"]);
    assert_eq!(status, Some(0), "{output}");
    wait_until("the schedule to be refused", WAIT_TIMEOUT, || {
        errors(node)[0] == format!("it has already run, as revision {made}")
    });
    assert_eq!(cut_overs(node), [made]);
    assert!(node.cli(&["export"]).1.contains("[[ported]]"), "the rollback holds");
}

/// The node is its own carrier here: the first gateway returns the call to a DID, at which a PBX echoes.
#[test]
fn test_call_finds_a_dead_backup_gateway_and_the_caller_id_that_arrives() {
    let lab = Lab::shared();
    let _pbx = Carrier::start(&lab, PBX, 5060);
    let [own, pbx, dead] = [tests::node::HOST, PBX, BETA].map(|host| lab.host(host));
    let tables = tests::tables::Tables::default().with(&format!(
        "[[trunk]]\nname = 'pbx'\negress.gateways = ['{pbx}:5060']\n\
         [[trunk]]\nname = 'alpha'\ningress = {{ from = ['{own}'], caller_policy = 'pass' }}\negress.timeout_seconds = 2\n\
         egress.gateways = [{{ address = '{own}:5060' }}, {{ address = '{dead}:5060', priority = 2 }}]\n\
         [[number]]\nnumber = '+{OFFICE}'\nto = 'trunk:pbx'"
    ));
    let node = tests::Node::start(&lab, &tables);
    let test = |more: &[&str]| {
        node.cli(&[&["trunks", "test", "alpha", OFFICE, "--caller", LONDON, "--seconds", "2", "--json"], more].concat())
    };
    let (status, output) = test(&[]);
    let result: Value = serde_json::from_str(&output).unwrap_or_else(|_| panic!("{output}"));
    let [first, backup] = [0, 1].map(|index| &result["gateways"][index]);
    let verdicts = [&result, first, &first["checks"][10], backup].map(|part| &part["verdict"]);
    assert_eq!((status, json!(verdicts)), (Some(1), json!(["failed", "unconfirmed", "passed", "failed"])), "{output}");
    let (status, output) = test(&["--gateway", &format!("{own}:5060"), "--strict"]);
    assert!(status == Some(1) && output.contains(r#""passed":true"#), "{output}");
    assert!(test(&["--gateway", "other"]).1.contains("no such gateway"));
}

#[test]
fn test_call_reports_what_the_carrier_did() {
    let lab = Lab::shared();
    let _alpha = Carrier::start(&lab, ALPHA, CARRIER_PORT);
    let beta = Agent::bind(&lab, BETA, CARRIER_PORT);
    let mut cluster = serving(&lab);
    follow(&mut cluster, "Disable a trunk", &[]);
    let output = follow(&mut cluster, "Place a test call", &[("--seconds 3", "--seconds 1")]);
    report(&output);
    for part in ["INVITE", "BYE", "sound: ", "our tone came back", "sent as ", "result       unconfirmed"] {
        assert!(output.contains(part), "{part}: {output}");
    }
    wait_cdr(&cluster, "the CDR", |row| {
        (&*row.ingress_trunk, &*row.egress_trunk) == ("test:alpha", "alpha") && row.called_out.starts_with("9900")
    });

    let node = cluster.member("ams-1");
    let test = |behaviour: char| {
        let number = format!("+44207946000{behaviour}");
        let (status, output) =
            node.cli(&["trunks", "test", "alpha", &number, "--seconds", "3", "--ring", "2", "--json"]);
        let result: Value = serde_json::from_str(&output).unwrap_or_else(|_| panic!("{output}"));
        assert_eq!(status, Some(i32::from(result["passed"] != true)), "{output}");
        result
    };
    let behaviours =
        [carrier::REPORTS_LOSS, carrier::RECEIVES_NOTHING, carrier::MUTE, carrier::BUSY, carrier::NEVER_ANSWERS];
    let results = std::thread::scope(|scope| {
        behaviours.map(|behaviour| scope.spawn(move || test(behaviour))).map(|call| call.join().expect("no panic"))
    });
    let verdict =
        |one: &Value| json!([one["passed"], one["sip_code"], one["audio"]["incoming"], one["audio"]["outgoing"]]);
    let expected = [
        json!([true, 200, "sound", "reported"]),
        json!([false, 200, "sound", "missing"]),
        json!([false, 200, "nothing", "unconfirmed"]),
        json!([false, 486, null, null]),
        json!([false, 487, null, null]),
    ];
    assert_eq!(results.each_ref().map(verdict), expected, "{results:#?}");
    let [pdd, answer] = ["pdd_ms", "answer_ms"].map(|key| Duration::from_millis(results[0][key].as_u64().expect(key)));
    assert!(
        pdd >= carrier::RESPONSE_DELAY && answer >= 2 * carrier::RESPONSE_DELAY && pdd < answer,
        "{pdd:?} {answer:?}"
    );
    assert_eq!(results[0]["audio"]["reported_lost"], 2);
    assert!(results.iter().all(|one| one["call"]["state"] == "ended"), "{results:#?}");
    assert_eq!(beta.most(), 0, "a test call never fails over");

    // The agent offers PCMA first, so this call goes through the media engine, whose RTCP proves nothing.
    let transcoding = format!(
        "[[trunk]]\nname = 'alpha'\ncodecs = ['PCMU']\ntranscode = true\negress = {{ gateways = ['{}:{CARRIER_PORT}'] }}\n",
        lab.host(ALPHA)
    );
    cluster.apply(node.name(), &transcoding);
    assert_eq!(verdict(&test(carrier::REPORTS_LOSS)), json!([true, 200, "sound", "unconfirmed"]));

    let lossy = test(carrier::LOSSY_ECHO);
    let loss = &lossy["gateways"][0]["checks"][4];
    assert!(loss["verdict"] == "failed" && loss["value"].as_f64().map(f64::round) == Some(10.0), "{lossy:#}");

    refuses(node, "trunks test alpha 999", "not an international number");
    refuses(node, "trunks test inbound +442079460000", "has no gateway");
}
