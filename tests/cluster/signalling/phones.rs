//! A phone that registers anywhere is called from everywhere, and outlives the node that keeps it.

use std::time::{Duration, Instant};

use local_cluster::{FaultTarget, NetworkLink};
use tests::cluster::{PBX, row};
use tests::process::{report, sleep_until, wait_until};
use tests::timing::eventually;
use tests::{Agent, Cluster, Lab, Tool};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// The phone's host number, and its number of the tables.
const PHONE: u8 = 130;
const NUMBER: &str = "442071230001";
/// The number of a line that is kept where alice's is.
const COLOCATED_NUMBER: &str = "442071230003";
/// A call waits at most six seconds for a node that may be alone.
const DIAL_TIMEOUT: Duration = Duration::from_secs(8);
/// A node that starts looks for the others for ten seconds.
const ISOLATED_START_TIMEOUT: Duration = Duration::from_secs(30);
/// A failed owner is detected within a second, fenced within another, and its shards move at once.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(6);

/// The node that keeps the phone's registration.
#[track_caller]
fn owner(cluster: &Cluster<'_>) -> String {
    let mut owner = None;
    wait_until("a node that lists the registration as its own", WAIT_TIMEOUT, || {
        let listings = cluster.members().iter().map(|member| (member, member.json(&["registrations"])));
        owner = listings.filter_map(|(_, listing)| Some(row(&listing, "alice")?["node"].as_str()?.to_owned())).next();
        owner.is_some()
    });
    owner.expect("it was found")
}

/// The nodes that own alice's registration, back it up, and have no part in it.
#[track_caller]
fn parts(cluster: &Cluster<'_>) -> [String; 3] {
    let owner = owner(cluster);
    let held = |name: &str| cluster.member(name).metric("tandem_registrations_backed_up", "");
    let others = || cluster.members().iter().map(|member| member.name().to_owned()).filter(|name| *name != owner);
    let (mut backup, mut third) = (Vec::new(), Vec::new());
    wait_until("one node backs it up, and one does not", WAIT_TIMEOUT, || {
        (backup, third) = others().partition(|name| held(name) > 0.0);
        backup.len() == 1
    });
    [owner, backup.remove(0), third.remove(0)]
}

/// The tables of a line with a number.
fn line(name: &str, number: &str) -> String {
    format!(
        "[[user]]\nname = \"{name}\"\naccount = \"acme\"\npassword = \"secret\"\n\
         [[number]]\nnumber = \"+{number}\"\naccount = \"acme\"\nto = \"user:{name}\"\n"
    )
}

/// Adds a line that is kept by the same nodes as alice's; its name.
#[track_caller]
fn add_beside_alice(cluster: &Cluster<'_>) -> String {
    let shard = |name: &str| placement::shard_of(&format!("sip:{name}@user.invalid"));
    let mut names = (0..).map(|number| format!("line{number}"));
    let name = names.find(|name| shard(name) == shard("alice")).expect("there are more names than shards");
    let revision = cluster.apply("fra-1", &line(&name, COLOCATED_NUMBER));
    cluster.wait_revision(revision, WAIT_TIMEOUT);
    name
}

/// Calls the phone through a node once; whether it answered.
fn rings(pbx: &Agent, phone: &Agent, node: &str) -> Result<(), u16> {
    rings_at(NUMBER, pbx, phone, node)
}

fn rings_at(number: &str, pbx: &Agent, phone: &Agent, node: &str) -> Result<(), u16> {
    pbx.dial(node, number, DIAL_TIMEOUT)?;
    let rang = phone.talks(1, WAIT_TIMEOUT);
    assert!(pbx.hang_up_all(WAIT_TIMEOUT) && phone.talks(0, WAIT_TIMEOUT), "the call ends on both sides");
    if rang { Ok(()) } else { Err(0) }
}

#[track_caller]
fn is_called_through_all(cluster: &Cluster<'_>, pbx: &Agent, phone: &Agent) {
    for node in cluster.sip() {
        let rang = rings(pbx, phone, &node);
        assert_eq!(rang, Ok(()), "called through {node}\n{}", cluster.logs());
    }
}

/// The node gave its shards away earlier, and no other node is up to give it new ones.
#[test]
#[ignore = "a variation of a fault that another test covers"]
fn a_phone_registers_at_a_node_that_starts_when_all_others_are_gone_and_is_called_there() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let (pbx, phone) = (Agent::bind(&lab, PBX, 5060), Agent::bind(&lab, PHONE, 5060));
    cluster.stop("ams-1");
    for name in ["fra-1", "lon-1"] {
        cluster.kill(name);
    }
    cluster.start("ams-1");
    let node = cluster.member("ams-1").sip();
    wait_until("the phone is registered", ISOLATED_START_TIMEOUT, || {
        phone.register(&node, "alice", "alice-secret") == 200
    });
    assert_eq!(rings(&pbx, &phone, &node), Ok(()), "{}", cluster.logs());
}

/// Registers at a node that is the owner of the registration, or at one that is not, and kills the owner.
fn outlives(at_owner: bool) {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let (pbx, phone) = (Agent::bind(&lab, PBX, 5060), Agent::bind(&lab, PHONE, 5060));
    let register =
        |cluster: &Cluster<'_>, node: &str| phone.register(&cluster.member(node).sip(), "alice", "alice-secret");
    assert_eq!(phone.register(&cluster.member("lon-1").sip(), "alice", "wrong"), 403, "of a wrong password");
    assert_eq!(register(&cluster, "lon-1"), 200);
    is_called_through_all(&cluster, &pbx, &phone);
    let owner = owner(&cluster);
    let edge = if at_owner { owner.clone() } else { cluster.other_than(&owner).name().to_owned() };
    assert_eq!(register(&cluster, &edge), 200);
    is_called_through_all(&cluster, &pbx, &phone);
    cluster.kill(&owner);
    let began = Instant::now();
    for node in cluster.sip() {
        let mut last = Err(0);
        let rang = eventually(FAILOVER_TIMEOUT, || {
            last = rings(&pbx, &phone, &node);
            last == Ok(())
        });
        assert!(rang, "called through {node} after {owner}, the owner, was killed: {last:?}\n{}", cluster.logs());
    }
    report(&format!(
        "registered at {edge}, kept by {owner}: called through both others {:?} after its death",
        began.elapsed()
    ));
    wait_until("it registers anew", FAILOVER_TIMEOUT, || register(&cluster, cluster.other_than(&owner).name()) == 200);
    cluster.restart(&owner);
    cluster.wait_formed();
    is_called_through_all(&cluster, &pbx, &phone);
}

#[test]
fn phone_is_reachable_from_every_site_and_survives_the_loss_of_its_owner_and_edge_node() {
    outlives(true);
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn phone_is_reachable_from_every_site_and_survives_the_loss_of_its_owner_node() {
    outlives(false);
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn a_node_that_is_started_again_at_once_has_its_registrations_back() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let (pbx, phone) = (Agent::bind(&lab, PBX, 5060), Agent::bind(&lab, PHONE, 5060));
    assert_eq!(phone.register(&cluster.member("lon-1").sip(), "alice", "alice-secret"), 200);
    let owner = owner(&cluster);
    // Too quick for its shards to be moved: what it held in memory is with the backup alone.
    cluster.kill(&owner);
    cluster.restart(&owner);
    let began = Instant::now();
    for node in cluster.sip() {
        let rang = eventually(FAILOVER_TIMEOUT, || rings(&pbx, &phone, &node) == Ok(()));
        assert!(rang, "called through {node} after {owner}, the owner, was started again\n{}", cluster.logs());
    }
    report(&format!("called through all {:?} after the owner answered again", began.elapsed()));
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn registration_made_during_a_link_cut_survives_its_owner() {
    if !tests::has(Tool::Nft) {
        return;
    }
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let (pbx, first, phone) =
        (Agent::bind(&lab, PBX, 5060), Agent::bind(&lab, PHONE, 5060), Agent::bind(&lab, PHONE + 1, 5060));
    assert_eq!(first.register(&cluster.member("lon-1").sip(), "alice", "alice-secret"), 200);
    let [owner, backup, third] = &parts(&cluster);
    // Without its lease for a moment the owner leaves the phone to its backup.
    let lacking = |cluster: &Cluster<'_>| -> f64 {
        [owner, backup].map(|node| cluster.member(node).metric("tandem_registrations_lacking", "")).iter().sum()
    };

    let link = NetworkLink { one: FaultTarget::Node(owner.clone()), other: FaultTarget::Node(backup.clone()) };
    cluster.set_cut(&link, true);
    assert_eq!(phone.register(&cluster.member(third).sip(), "alice", "alice-secret"), 200, "it does not wait for ever");
    wait_until("the registration reaches the standby through the third node", FAILOVER_TIMEOUT, || {
        lacking(&cluster) == 0.0
    });
    cluster.set_cut(&link, false);

    cluster.kill(owner);
    // The first phone has gone without a word.
    drop(first);
    let node = cluster.member(third).sip();
    let rang = eventually(FAILOVER_TIMEOUT, || rings(&pbx, &phone, &node) == Ok(()));
    assert!(rang, "called through {third} after {owner}, the owner, was killed\n{}", cluster.logs());
}

/// Whether the phone of this number is called through a node, once that has found out how it stands.
#[track_caller]
fn is_called(number: &str, pbx: &Agent, phone: &Agent, cluster: &Cluster<'_>, node: &str) {
    let mut last = Err(0);
    let rang = eventually(ISOLATED_START_TIMEOUT, || {
        last = rings_at(number, pbx, phone, node);
        last == Ok(())
    });
    assert!(rang, "{number} called through {node}: {last:?}\n{}", cluster.logs());
}

/// Both nodes that kept its registration are gone.
#[test]
#[ignore = "a variation of a fault that another test covers"]
fn isolated_site_calls_the_phones_that_had_registered_there() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let (pbx, first, phone) =
        (Agent::bind(&lab, PBX, 5060), Agent::bind(&lab, PHONE, 5060), Agent::bind(&lab, PHONE + 1, 5060));
    assert_eq!(first.register(&cluster.member("lon-1").sip(), "alice", "alice-secret"), 200);
    let [owner, backup, left] = &parts(&cluster);
    let (line, node) = (add_beside_alice(&cluster), cluster.member(left).sip());
    assert_eq!(phone.register(&node, &line, "secret"), 200);
    let owned = || cluster.member(owner).metric("tandem_registrations", "");
    wait_until("the owner has looked who has to hear of it", WAIT_TIMEOUT, || owned() == 2.0);
    is_called(COLOCATED_NUMBER, &pbx, &phone, &cluster, &node);
    for name in [owner, backup] {
        cluster.kill(name);
    }
    is_called(COLOCATED_NUMBER, &pbx, &phone, &cluster, &node);
}

#[test]
#[ignore = "over a minute"]
fn phone_that_responds_to_options_outlives_its_node_and_its_expiry() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let pbx = Agent::bind(&lab, PBX, 5060);
    let phone = Agent::bind(&lab, PHONE, 5060);
    assert_eq!(phone.register_for(60, &cluster.member("lon-1").sip(), "alice", "alice-secret"), 200);
    let owner = owner(&cluster);
    assert_eq!(phone.register_for(60, &cluster.member(&owner).sip(), "alice", "alice-secret"), 200);
    cluster.kill(&owner);
    // Past both the expiry and the grace period.
    sleep_until(Instant::now() + Duration::from_secs(70));
    is_called_through_all(&cluster, &pbx, &phone);
    cluster.restart(&owner);
    cluster.wait_formed();
    is_called_through_all(&cluster, &pbx, &phone);
}

#[test]
fn phone_registered_at_a_partitioned_site_is_reachable_after_the_partition_heals() {
    if !tests::has(Tool::Nft) {
        return;
    }
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let (pbx, first, phone) =
        (Agent::bind(&lab, PBX, 5060), Agent::bind(&lab, PHONE, 5060), Agent::bind(&lab, PHONE + 1, 5060));
    assert_eq!(first.register(&cluster.member("lon-1").sip(), "alice", "alice-secret"), 200);
    let [owner, backup, cut] = &parts(&cluster);
    let (line, node) = (add_beside_alice(&cluster), cluster.member(cut).sip());
    let links = [owner, backup]
        .map(|other| NetworkLink { one: FaultTarget::Node(cut.clone()), other: FaultTarget::Node(other.clone()) });
    links.iter().for_each(|link| cluster.set_cut(link, true));
    wait_until("the phone is registered", ISOLATED_START_TIMEOUT, || phone.register(&node, &line, "secret") == 200);
    links.iter().for_each(|link| cluster.set_cut(link, false));
    is_called(COLOCATED_NUMBER, &pbx, &phone, &cluster, &cluster.member(owner).sip());
}

/// Of six lines some are kept by none of the two.
#[test]
#[ignore = "a variation of a fault that another test covers"]
fn two_nodes_without_quorum_call_each_others_phones() {
    let lab = Lab::shared();
    let mut cluster = Cluster::five_nodes(&lab);
    let (pbx, phone) = (Agent::bind(&lab, PBX, 5060), Agent::bind(&lab, PHONE, 5060));
    let lines = [10, 11, 12, 13, 14, 15].map(|last| (format!("line{last}"), format!("4420712300{last}")));
    let tables: String = lines.iter().map(|(name, number)| line(name, number)).collect();
    let revision = cluster.apply("fra-1", &tables);
    cluster.wait_revision(revision, WAIT_TIMEOUT);
    for name in ["lon-1", "lon-2", "ams-1"] {
        cluster.kill(name);
    }
    let [one, other] = ["fra-1", "fra-2"].map(|name| cluster.member(name).sip());
    for (name, _) in &lines {
        wait_until("the phone is registered", ISOLATED_START_TIMEOUT, || phone.register(&one, name, "secret") == 200);
    }
    for (_, number) in &lines {
        is_called(number, &pbx, &phone, &cluster, &other);
    }
}

/// The number of phones in one account, and of concurrent clients that register them.
const PHONES: usize = 20_000;
const CONCURRENT_CLIENTS: u8 = 4;

/// No phone registers again here, so the survivors must already have the registrations or get them from each other.
#[test]
#[ignore = "a figure"]
fn figure_twenty_thousand_registrations_outlive_their_node() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let name = |phone: usize| format!("many{phone}");
    let user = |phone| format!("[[user]]\nname = \"{}\"\naccount = \"acme\"\npassword = \"secret\"\n", name(phone));
    // A configured address has a higher rate limit than an unknown one.
    let from =
        (0..CONCURRENT_CLIENTS).map(|hand| format!("\"{}/32\"", lab.host(PHONE + hand))).collect::<Vec<_>>().join(", ");
    let access = format!(
        "[[trunk]]\nname = \"access\"\naccount = \"acme\"\n[trunk.ingress]\nfrom = [{from}]\nplan = \"retail\"\n"
    );
    let revision = cluster.apply("fra-1", &(access + &(0..PHONES).map(user).collect::<String>()));
    cluster.wait_revision(revision, Duration::from_secs(60));

    let (nodes, began) = (cluster.sip(), Instant::now());
    std::thread::scope(|scope| {
        for hand in 0..CONCURRENT_CLIENTS {
            let (agent, nodes) = (Agent::bind(&lab, PHONE + hand, 5060), &nodes);
            scope.spawn(move || {
                for phone in (usize::from(hand)..PHONES).step_by(usize::from(CONCURRENT_CLIENTS)) {
                    assert_eq!(agent.register(&nodes[phone % nodes.len()], &name(phone), "secret"), 200, "{phone}");
                }
            });
        }
    });
    let registering = began.elapsed();
    let sum = |cluster: &Cluster<'_>, metric: &str, but: &str| {
        let others = cluster.members().iter().filter(|member| member.name() != but);
        others.map(|member| member.metric(metric, "")).sum::<f64>()
    };
    #[allow(clippy::cast_precision_loss, reason = "metrics are floats")]
    let all = PHONES as f64;
    let is_kept_twice = |cluster: &Cluster<'_>, but: &str| {
        ["tandem_registrations", "tandem_registrations_backed_up"].iter().all(|metric| sum(cluster, metric, but) == all)
    };
    wait_until("each is known to two nodes", WAIT_TIMEOUT, || is_kept_twice(&cluster, ""));

    cluster.kill("fra-1");
    let began = Instant::now();
    wait_until("the others know all of them", FAILOVER_TIMEOUT, || {
        sum(&cluster, "tandem_registrations", "fra-1") == all
    });
    let known = began.elapsed();
    wait_until("and each is known to both", FAILOVER_TIMEOUT, || is_kept_twice(&cluster, "fra-1"));
    report(&format!(
        "{PHONES} phones registered in {registering:?}; their owner killed: all known after {known:?}, by two nodes after {:?}",
        began.elapsed()
    ));
    cluster.restart("fra-1");
    cluster.wait_formed();
    wait_until("all are known when it is back", 2 * FAILOVER_TIMEOUT, || {
        sum(&cluster, "tandem_registrations", "") == all
    });
}
