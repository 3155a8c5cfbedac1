//! Runbooks of `docs/operate/` for nodes that are installed, get new certificates and go again, or vote alone: typed as
//! they are printed, with calls up and a phone that is registered.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use local_cluster::{FaultTarget, NetworkLink, Node};
use tests::cluster::{Member, moved, row};
use tests::node::finals;
use tests::process::{report, sleep_until, wait_until};
use tests::wall_clock::{HOUR_SECONDS, WallClock, library};
use tests::{Agent, Cluster, Lab, Page, Tool, page};

use crate::procedures::runbooks::{CDR_BACKLOG_METRICS, answered, tables, written};
use crate::signalling::calls::wide_of;

const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The phone's host number, and its number of the tables.
const PHONE: u8 = 130;
const NUMBER: &str = "442071230001";
/// Name, site and address of each node in a topology. The page is about the first, which founds the cluster.
const NODES: [[&str; 3]; 3] =
    [["fra-1", "fra", "127.0.1.1"], ["lon-1", "lon", "127.0.2.1"], ["ams-1", "ams", "127.0.3.1"]];
const FOUNDER: &str = NODES[0][0];
const OTHERS: [&str; 2] = [NODES[1][0], NODES[2][0]];
/// The machine of the second one once more, under another name.
const REPLACEMENT: [&str; 3] = ["lon-2", NODES[1][1], NODES[1][2]];
/// Tokens such as `openssl rand -hex 24` prints.
const TOKENS: [&str; 2] =
    ["8f14e45fceea167a5a36dedd4bea2543aab3238922bcc25a", "c9f0f895fb98ab9159f51fd0297e236d04d1c4ca4238a0b9"];
/// The log line after a certificate reload.
const CERT_RELOAD_LOG: &str = "new certificates are in use";
/// The validity of a node's certificate, in seconds.
const CERT_VALIDITY_SECONDS: i64 = 1825 * 86_400;
/// A connection without a sign of life is given up by then.
const DEAD_CONNECTION_TIMEOUT: Duration = Duration::from_secs(7);

/// The `/etc/tandem` of a node's machine.
fn etc(lab: &Lab, name: &str) -> PathBuf {
    lab.path(&format!("etc-{name}"))
}

/// The node.toml of the page, for this node.
fn printed(lab: &Lab, page: &Page, [name, site, address]: [&str; 3]) -> String {
    let blocks = page.blocks("");
    let with = |section: &str| blocks.iter().position(|block| block.contains(section)).expect("the page has it");
    let text = blocks[with("[node]")..=with("[http]")].concat();
    let text = if name == FOUNDER { text } else { text.replace("join = []", "join = [\"127.0.1.1:7060\"]") };
    let (site, etc) = (format!("site = \"{site}\""), etc(lab, name).to_string_lossy().into_owned());
    let swaps = [("192.0.2.11", address), ("site = \"fra\"", &*site), ("fra-1", name), ("/etc/tandem", &*etc)];
    let text = swaps.iter().fold(text, |text, (printed, ours)| text.replace(printed, ours));
    TOKENS.iter().fold(text, |text, token| text.replacen('…', token, 1))
}

/// Puts a file of the page onto the machine of this node; what stands in it.
#[track_caller]
fn written_down(lab: &Lab, name: &str, text: &str) -> Node {
    fs::create_dir(etc(lab, name)).expect("the lab's folder is writable");
    fs::write(etc(lab, name).join("node.toml"), text).expect("writable");
    let node = Node::parse("install-manually.md", text).expect("the page has a valid file");
    // On loopback none is needed, and the harness has none.
    node.with("http", "tokens", Vec::<String>::new().into()).expect("a list")
}

/// Three nodes by the files of the page, none of which runs yet.
#[track_caller]
fn prepared<'lab>(lab: &'lab Lab, page: &Page) -> Cluster<'lab> {
    let mut topology = local_cluster::bundled::three_sites().expect("valid");
    topology.nodes = NODES.map(|of| written_down(lab, of[0], &printed(lab, page, of))).to_vec();
    assert!(topology.nodes.iter().all(|node| node.to_toml().contains("ca.pem")), "they speak TLS to each other");
    Cluster::new(lab, topology)
}

/// Makes the first certificates, for these nodes.
fn certify(cluster: &mut Cluster<'_>, names: &[&str]) {
    let (all, names) = (NODES.map(|[name, ..]| name).join(" "), names.join(" "));
    for command in Page::read("operate/certificates.md").commands("Create the CA and node certificates") {
        cluster.type_at(FOUNDER, &command, &[(&*all, &*names)]);
    }
}

/// Installs a node whose certificate is there, and starts it.
#[track_caller]
fn install(lab: &Lab, cluster: &mut Cluster<'_>, page: &Page, name: &str) {
    let (etc, url) = (etc(lab, name).to_string_lossy().into_owned(), cluster.member(name).node().url());
    let is_witness = cluster.member(name).node().witness;
    // A separate test installs the package's files.
    for command in page.commands("").iter().filter(|command| !command.contains("deploy/")) {
        if command.contains("readyz") {
            if is_witness {
                continue;
            }
            wait_until("it is ready", WAIT_TIMEOUT, || cluster.member(name).is_ready());
        }
        let at_certs = if command.starts_with("install") { "cd certs && " } else { "" };
        if command.contains("status") {
            let leads = |status: serde_json::Value| status["quorum"] == true;
            wait_until("it takes part", WAIT_TIMEOUT, || cluster.member(name).status().is_some_and(leads));
        }
        let instead = [("-g tandem ", ""), ("fra-1", name), ("/etc/tandem", &*etc), ("http://192.0.2.11:8060", &*url)];
        let output = cluster.type_at(name, &format!("{at_certs}{command}"), &instead);
        report(&format!("{name}: {command}: {}", output.lines().last().unwrap_or_default()));
    }
}

/// Adds a node as the manual describes.
#[track_caller]
fn add(lab: &Lab, cluster: &mut Cluster<'_>, [sites, installing]: [&Page; 2], name: &str) {
    // The last step but one is a call through it, the rest is for Prometheus and partners.
    for command in sites.commands("Add a site").iter().filter(|command| !command.contains('…')) {
        let output = cluster.type_at(FOUNDER, command, &[("ams-1", name)]);
        report(&format!("{command}: {}", output.lines().last().unwrap_or_default()));
        if command.contains("certs") {
            install(lab, cluster, installing, name);
        }
    }
    cluster.wait_formed();
}

/// Removes a node as the manual describes, through a remaining node.
#[track_caller]
fn remove(cluster: &mut Cluster<'_>, sites: &Page, name: &str, stays: &str) {
    for command in sites.commands("Remove a site") {
        let host = if command.starts_with("tandem ") { stays } else { name };
        let output = cluster.type_at(host, &command, &[("ams-1", name)]);
        report(&format!("{command}: {}", output.lines().last().unwrap_or_default()));
    }
}

/// Registers the phone, which is called through this node.
#[track_caller]
pub(crate) fn registered(lab: &Lab, cluster: &Cluster<'_>) -> Agent {
    let phone = Agent::bind(lab, PHONE, 5060);
    let sip = cluster.member(FOUNDER).sip();
    wait_until("the phone is registered", WAIT_TIMEOUT, || phone.register(&sip, "alice", "alice-secret") == 200);
    phone
}

/// Each call goes on and is ended by its caller, once, by its record; the phone is called through each node that runs.
#[track_caller]
pub(crate) fn all_is_well(cluster: &Cluster<'_>, pbx: &Agent, calls: &[String]) {
    let sip = carrier(cluster).sip();
    for call in calls {
        let asked = || pbx.ask(call, "INFO", &sip).is_some_and(|(code, _)| code == 200);
        wait_until("a call goes on", WAIT_TIMEOUT, asked);
    }
    assert!(pbx.hang_up_all(WAIT_TIMEOUT), "{}", cluster.logs());
    is_settled(cluster, pbx, calls);
}

/// One of those that are left.
#[track_caller]
fn carrier<'a>(cluster: &'a Cluster<'_>) -> &'a Member {
    cluster.carriers().next().expect("a node carries calls")
}

/// Each call was ended by its caller, once, by its record; the phone is registered, and called through each node that
/// runs.
#[track_caller]
pub(crate) fn is_settled(cluster: &Cluster<'_>, pbx: &Agent, calls: &[String]) {
    let members: Vec<&Member> = cluster.members().iter().collect();
    let rows = written(&members, calls, &CDR_BACKLOG_METRICS);
    let finals = finals(&rows);
    assert!(calls.iter().all(|call| finals[call.as_str()].ended_by == "caller"), "{finals:#?}");
    assert!(row(&carrier(cluster).json(&["registrations"]), "alice").is_some(), "the phone is registered");
    for node in cluster.sip() {
        assert!(pbx.dial(&node, NUMBER, WAIT_TIMEOUT).is_ok(), "called through {node}: {}", cluster.logs());
    }
}

/// Installs the package's files by hand, in a private root. The kernel settings are this machine's, and there is no
/// systemd for `systemctl` to query.
#[test]
fn without_the_package_its_files_are_put_in_place_by_hand() {
    const ROOT_SETUP_SCRIPT: &str = "for dir in /etc /usr/lib; do
            mkdir -p /mnt$dir.new /mnt$dir.work; mount -t overlay -o lowerdir=$dir,upperdir=/mnt$dir.new,workdir=/mnt$dir.work none $dir
        done
        set -e
        sysctl() { [ \"$*\" = --system ] && cat /etc/sysctl.d/*tandem*; }
        systemctl() { [ \"$*\" = daemon-reload ] && cat /usr/lib/systemd/system/tandem.service; }\n";
    if !tests::has(Tool::World) {
        return;
    }
    let blocks = Page::read("deploy/install-manually.md").blocks("");
    let by_hand = blocks.iter().find(|block| block.contains("deploy/systemd")).expect("the page has them");
    let mut shell = page::world(&format!("{ROOT_SETUP_SCRIPT}{by_hand}id tandem"));
    let output = shell.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/..")).output().expect("it starts");
    let printed = [output.stdout, output.stderr].map(|text| String::from_utf8_lossy(&text).into_owned()).concat();
    assert!(output.status.success(), "{printed}");
    for seen in ["ip_local_reserved_ports", "ExecStart=/usr/bin/tandem", "(tandem)"] {
        assert!(printed.contains(seen), "no {seen}: {printed}");
    }
}

/// Two sites become three, then two again, with a witness, without which the one that has the vote must not die. It
/// dies, and one is left. The witness is the machine of the node that went, under another name: as one whose key was
/// out.
#[test]
#[ignore = "a variation of a fault that another test covers"]
fn sites_are_added_and_removed_and_with_a_witness_either_of_two_may_fail() {
    let lab = Lab::shared();
    let [installing, sites] = ["deploy/install-manually.md", "operate/sites.md"].map(Page::read);
    let mut cluster = prepared(&lab, &installing);
    let [goes, comes] = OTHERS;
    certify(&mut cluster, &[FOUNDER, goes]);
    [FOUNDER, goes].iter().for_each(|name| install(&lab, &mut cluster, &installing, name));
    let text = cluster.topology().tables.as_ref().expect("it has tables").text.clone();
    cluster.apply(FOUNDER, &text);
    let (mut cluster, pbx, _carrier) = wide_of(&lab, cluster);
    let carries = |cluster: &Cluster<'_>, name: &str| {
        let seen = cluster.member(FOUNDER).sees(name);
        seen.is_some_and(|node| node["state"] == "up" && node["shards_owned"].as_u64() > Some(0))
    };
    wait_until("both carry their share", WAIT_TIMEOUT, || [FOUNDER, goes].iter().all(|name| carries(&cluster, name)));
    let _phone = registered(&lab, &cluster);
    let before = tables(cluster.member(FOUNDER));
    let mut calls = [answered(&cluster, &pbx, FOUNDER), answered(&cluster, &pbx, goes)].concat();

    add(&lab, &mut cluster, [&sites, &installing], comes);
    wait_until("it votes", WAIT_TIMEOUT, || {
        cluster.member(FOUNDER).sees(comes).is_some_and(|node| node["role"] != "learner")
    });
    assert_eq!(tables(cluster.member(comes)), before);
    calls.extend(answered(&cluster, &pbx, comes));

    remove(&mut cluster, &sites, goes, FOUNDER);
    let left = cluster.member(FOUNDER).status().expect("it answers");
    assert_eq!(left["nodes"].as_array().map(Vec::len), Some(2), "{left}");
    assert_eq!(tables(cluster.member(comes)), before);

    // Of the two only one votes, without which the other could decide nothing.
    let voter = cluster.leader().expect("one of them leads");
    let lines = sites.blocks("Two sites").concat();
    let text = printed(&lab, &installing, REPLACEMENT).replacen("[node]\n", &lines, 1);
    let mut topology = local_cluster::bundled::three_sites().expect("valid");
    let founder = Node::parse("install-manually.md", &printed(&lab, &installing, NODES[0])).expect("valid");
    topology.nodes = vec![founder, written_down(&lab, REPLACEMENT[0], &text)];
    cluster.reinstall(goes, moved(&lab, topology).nodes.pop().expect("two"));
    add(&lab, &mut cluster, [&sites, &installing], REPLACEMENT[0]);
    wait_until("both sites vote, and the witness", WAIT_TIMEOUT, || {
        let votes = |name| cluster.member(FOUNDER).sees(name).is_some_and(|node| node["role"] != "learner");
        votes(FOUNDER) && votes(comes)
    });
    wait_until("each call has a copy", WAIT_TIMEOUT, || {
        cluster.carriers().all(|member| member.metric("tandem_calls_unprotected", "") == 0.0)
    });
    cluster.wait_removable(&voter);
    cluster.kill(&voter);
    let stays = carrier(&cluster).name().to_owned();
    wait_until("the other has taken over", WAIT_TIMEOUT, || {
        cluster.member(&stays).sees(&voter).is_some_and(|node| node["shards_owned"] == 0)
    });
    let lost = Page::read("operate/lose-a-site.md").commands("");
    let removes = lost.iter().find(|command| command.contains("remove")).expect("the page says how it is removed");
    cluster.type_at(&stays, removes, &[("NODE", &*voter)]);
    remove(&mut cluster, &sites, REPLACEMENT[0], &stays);

    all_is_well(&cluster, &pbx, &calls);
    assert_eq!(tables(cluster.member(&stays)), before);
    let output = cluster.type_at(&stays, "tandem cluster status", &[]);
    assert!(output.contains("1 of 1 nodes up"), "{output}");
    cluster.apply(&stays, "[[account]]\nname = \"new\"\ncurrency = \"EUR\"\n");
}

/// Copies files from the lab's directory into a machine's `/etc/tandem`, and has its node reload them.
#[track_caller]
fn renew(lab: &Lab, cluster: &mut Cluster<'_>, name: &str, files: &[(&str, &str)]) {
    let log = lab.path(&format!("{name}.out"));
    let renewed = || fs::read_to_string(&log).expect("it logs").matches(CERT_RELOAD_LOG).count();
    let before = renewed();
    for (from, to) in files {
        fs::copy(lab.path(from), etc(lab, name).join(to)).expect("both are there");
    }
    cluster.type_at(name, "systemctl reload tandem", &[]);
    wait_until("new certificates are in use", WAIT_TIMEOUT, || renewed() > before);
}

#[test]
fn certificates_and_then_their_ca_are_renewed() {
    let lab = Lab::shared();
    let [installing, page] = ["deploy/install-manually.md", "operate/certificates.md"].map(Page::read);
    let mut cluster = prepared(&lab, &installing);
    let names = NODES.map(|[name, ..]| name);
    certify(&mut cluster, &names);
    names.iter().for_each(|name| install(&lab, &mut cluster, &installing, name));
    cluster.serve();
    let (mut cluster, pbx, _carrier) = wide_of(&lab, cluster);
    let _phone = registered(&lab, &cluster);
    let before = tables(cluster.member(FOUNDER));
    let calls: Vec<String> = names.iter().flat_map(|name| answered(&cluster, &pbx, name)).collect();

    names.iter().for_each(|name| replace_certificate(&lab, &mut cluster, &page, name));

    for command in page.commands("Replace a leaked key") {
        cluster.type_at(FOUNDER, &command, &[]);
    }
    names.iter().for_each(|name| renew(&lab, &mut cluster, name, &[("both.pem", "ca.pem")]));
    for name in names {
        let files = ["pem", "key"].map(|kind| (format!("certs-new/{name}.{kind}"), format!("{name}.{kind}")));
        let files = files.each_ref().map(|(from, to)| (&**from, &**to));
        renew(&lab, &mut cluster, name, &files);
    }
    names.iter().for_each(|name| renew(&lab, &mut cluster, name, &[("certs-new/ca.pem", "ca.pem")]));
    // Connections that are there stay open: only a new one shows that the new certificates know each other.
    cluster.type_at(OTHERS[0], "systemctl restart tandem", &[]);
    cluster.wait_formed();
    let ends = OTHERS[1];
    end_certificate(&lab, &mut cluster, ends);
    reissue_certificate(&lab, &mut cluster, &page, (ends, "certs-new"));
    // The unit starts it every two seconds.
    cluster.start(ends);
    cluster.wait_formed();
    let commands = page.commands("Replace an expired certificate");
    let output: Vec<String> = commands.iter().map(|command| cluster.type_at(FOUNDER, command, &[])).collect();
    assert!(output.last().is_some_and(|status| status.contains("3 of 3 nodes up")), "{output:?}");
    assert!(cluster.members().iter().all(|member| tables(member) == before));
    all_is_well(&cluster, &pbx, &calls);
    change_token(&mut cluster, &page);
}

/// The certificates of all nodes have ended, which shows when connections break. One node has a new one by then, and
/// does not know the others.
#[test]
#[ignore = "a variation of a fault that another test covers"]
fn calls_continue_while_all_certificates_expire_and_are_replaced() {
    if !tests::has(Tool::Nft) {
        return;
    }
    let lab = Lab::shared();
    let [installing, page] = ["deploy/install-manually.md", "operate/certificates.md"].map(Page::read);
    let mut cluster = prepared(&lab, &installing);
    let names = NODES.map(|[name, ..]| name);
    let [clock, ..] = names.map(|name| WallClock::of(&mut cluster, &lab, name));
    // As they were made when they have an hour left.
    let then = format!(
        "env LD_PRELOAD={} FAKETIME=-{} \"$TANDEM\" ",
        library().display(),
        CERT_VALIDITY_SECONDS - HOUR_SECONDS
    );
    for command in page.commands("Create the CA and node certificates") {
        cluster.type_at(FOUNDER, &command, &[("tandem ", &*then)]);
    }
    names.iter().for_each(|name| install(&lab, &mut cluster, &installing, name));
    cluster.serve();
    let (mut cluster, pbx, _carrier) = wide_of(&lab, cluster);
    let _phone = registered(&lab, &cluster);
    let calls: Vec<String> = names.iter().flat_map(|name| answered(&cluster, &pbx, name)).collect();

    clock.set(2 * HOUR_SECONDS);
    let cut = Instant::now();
    set_apart(&mut cluster, true);
    replace_certificate(&lab, &mut cluster, &page, FOUNDER);
    sleep_until(cut + DEAD_CONNECTION_TIMEOUT);
    set_apart(&mut cluster, false);
    wait_until("it lets the others in no more", WAIT_TIMEOUT, || {
        cluster.member(FOUNDER).log().contains("is out of date")
    });
    for name in OTHERS {
        for node in cluster.sip() {
            let call = pbx.dial(&node, "4420123456", WAIT_TIMEOUT);
            let call = call.unwrap_or_else(|code| panic!("a call at {node} got {code}\n{}", cluster.logs()));
            assert_eq!(pbx.ask(&call, "BYE", &node).map(|(code, _)| code), Some(200), "{}", cluster.logs());
        }
        replace_certificate(&lab, &mut cluster, &page, name);
    }
    cluster.wait_formed();
    let commands = page.commands("Replace an expired certificate");
    let output: Vec<String> = commands.iter().map(|command| cluster.type_at(FOUNDER, command, &[])).collect();
    assert!(output.last().is_some_and(|status| status.contains("3 of 3 nodes up")), "{output:?}");
    all_is_well(&cluster, &pbx, &calls);
}

/// Cuts or heals the lines between all sites.
#[track_caller]
fn set_apart(cluster: &mut Cluster<'_>, apart: bool) {
    let [one, two, three] = NODES.map(|[_, site, _]| site);
    for ends in [[one, two], [two, three], [three, one]] {
        let [one, other] = ends.map(|site| FaultTarget::Site(site.into()));
        cluster.set_cut(&NetworkLink { one, other }, apart);
    }
}

/// Replaces the certificate of a node that runs by a new one of the same authority.
#[track_caller]
fn replace_certificate(lab: &Lab, cluster: &mut Cluster<'_>, page: &Page, name: &str) {
    for file in ["pem", "key"].map(|kind| format!("{name}.{kind}")) {
        fs::rename(lab.path("certs").join(&file), lab.path(&file)).expect("it is moved away");
    }
    reissue_certificate(lab, cluster, page, (name, "certs"));
    renew(lab, cluster, name, &[]);
}

/// Issues a new certificate for a node from the CA in this directory, and installs it.
#[track_caller]
fn reissue_certificate(lab: &Lab, cluster: &mut Cluster<'_>, page: &Page, (name, folder): (&str, &str)) {
    let etc = etc(lab, name).to_string_lossy().into_owned();
    for command in page.commands("Issue or renew a node certificate") {
        let at_certs = if command.starts_with("install") { format!("cd {folder} && ") } else { String::new() };
        let out = format!("--out {folder}");
        let instead = [("-g tandem ", ""), ("--out certs", &*out), ("ber-1", name), ("/etc/tandem", &*etc)];
        cluster.type_at(name, &format!("{at_certs}{command}"), &instead);
    }
}

/// Restarts a node with an expired certificate. It logs that, and its unit would restart it.
#[track_caller]
fn end_certificate(lab: &Lab, cluster: &mut Cluster<'_>, name: &str) {
    cluster.type_at(name, "systemctl stop tandem", &[]);
    for kind in ["pem", "key"] {
        fs::remove_file(lab.path(&format!("certs-new/{name}.{kind}"))).expect("it was made");
    }
    // As it was made six years ago.
    let then = format!("env LD_PRELOAD={} FAKETIME=-6y \"$TANDEM\"", library().display());
    cluster.type_at(name, &format!("cp -r certs-new ended; {then} cluster certs --out ended {name}"), &[]);
    for kind in ["pem", "key"] {
        let file = format!("{name}.{kind}");
        fs::copy(lab.path("ended").join(&file), etc(lab, name).join(&file)).expect("both are there");
    }
    cluster.start(name);
    let (status, output) = cluster.wait_end(name);
    assert!(status.code() == Some(1) && output.contains("is out of date"), "{status}: {output}");
}

/// A node accepts a new token next to the old one, and then only the new one.
#[track_caller]
fn change_token(cluster: &mut Cluster<'_>, page: &Page) {
    let [old, new] = TOKENS;
    let takes = |cluster: &Cluster<'_>, token| {
        let (status, _) = cluster.member(FOUNDER).cli(&["cluster", "status", "--token", token]);
        status == Some(0)
    };
    let tokens = |cluster: &mut Cluster<'_>, tokens: &[&str]| {
        let token = |token: &&str| {
            toml::Table::from_iter([("token".to_owned(), (*token).into()), ("scopes".to_owned(), vec!["admin"].into())])
        };
        let tokens: Vec<toml::Table> = tokens.iter().map(token).collect();
        let node = cluster.member(FOUNDER).node().clone().with("http", "tokens", tokens.into()).expect("tokens");
        cluster.reinstall(FOUNDER, node);
    };
    tokens(cluster, &[old]);
    cluster.type_at(FOUNDER, "systemctl reload tandem", &[]);
    wait_until("the old one is needed", WAIT_TIMEOUT, || !takes(cluster, new) && takes(cluster, old));
    let commands = page.commands("Rotate an API token");
    let [both, alone] = &commands[..] else { panic!("{commands:?}") };
    tokens(cluster, &[old, new]);
    cluster.type_at(FOUNDER, both, &[]);
    wait_until("both are taken", WAIT_TIMEOUT, || takes(cluster, new));
    assert!(takes(cluster, old), "nobody is refused meanwhile");
    tokens(cluster, &[new]);
    cluster.type_at(FOUNDER, alone, &[]);
    wait_until("the old one is refused", WAIT_TIMEOUT, || !takes(cluster, old));
    assert!(takes(cluster, new));
}
