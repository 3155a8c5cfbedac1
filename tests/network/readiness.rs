//! `tandem readiness` in offices behind Linux NAT routers, with known loss, a known UDP timeout and a SIP ALG: the
//! kernel's, or the test network's if the kernel was built without one.

use std::net::Ipv4Addr;
use std::time::Duration;

use serde_json::Value;
use tests::network::{Host, Network, Server, wait_formed};
use tests::process::{report, wait_until};
use tests::{Lab, Page, Tool, node};

use crate::sites::FRA;

const TABLES: &str = "
account = [{ name = 'good', currency = 'EUR', billing = 'prepaid', balance = '0' }, { name = 'bad', currency = 'EUR' }]
user = [{ name = 'alice', account = 'good', password = 'alice-secret' }]
trunk = [{ name = 'pbx', account = 'bad', channels = 1, ingress = { from = ['198.18.0.2'] } }]
";
/// Drops 10 % of the outgoing and 5 % of the incoming G.711 packets, and forgets an idle binding after 3 s.
const LOSSY_ROUTER_SCRIPT: &str =
    "cd /proc/sys/net/netfilter; echo 3 > nf_conntrack_udp_timeout; echo 3 > nf_conntrack_udp_timeout_stream
    nft 'add chain ip office loss { type filter hook forward priority 0; }
    add rule ip office loss oifname eth0 udp length 180 numgen inc mod 10 == 5 drop
    add rule ip office loss iifname eth0 udp length 180 numgen inc mod 20 == 5 drop'";
const SIP_ALG_SCRIPT: &str = r#"nft 'add ct helper ip office alg { type "sip" protocol udp; }
    add chain ip office helpers { type filter hook prerouting priority 0; }
    add rule ip office helpers udp dport 5060 ct helper set "alg"' || echo missing"#;

fn readiness(host: &Host, more: &str) -> Value {
    let line = format!("readiness {FRA} --json --seconds 6 --nat-seconds 4 {more}");
    let (status, output) = host.enter(|| node::run(&line.split_whitespace().collect::<Vec<_>>()));
    assert_eq!(status, Some(1), "4 s cannot confirm a NAT: {output}");
    serde_json::from_str(&output).unwrap_or_else(|_| panic!("{output}"))
}

/// The check with this name, which must have this verdict.
#[track_caller]
fn check<'r>(report: &'r Value, name: &str, verdict: &str) -> &'r Value {
    let found =
        report["checks"].as_array().into_iter().flatten().find(|it| it["name"] == name && it["verdict"] == verdict);
    found.unwrap_or_else(|| panic!("{name} is not {verdict}: {report:#}"))
}

#[test]
fn readiness_and_the_echo_report_find_what_the_router_does() {
    if !tests::has(Tool::Namespaces) {
        return;
    }
    let (lab, network) = (Lab::shared(), Network::default());
    let config = format!(
        "[node]\nname = 'one'\nsite = 'one'\n[sip]\nudp = ['{FRA}:5060']\n\
         [media]\naddress = ['{FRA}']\nports = [20000, 20099]\n[cluster]\nlisten = '{FRA}:7060'\njoin = []\n"
    );
    let mut servers = [Server::install(&lab, network.host(FRA), FRA, &config)];
    let (public, private) = ([1, 2, 103].map(|last| Ipv4Addr::new(198, 18, 0, last)), Ipv4Addr::new(192, 168, 1, 20));
    let offices = public.map(|address| network.office(address, Ipv4Addr::new(192, 168, 1, 1)));
    let hosts = offices.each_ref().map(|office| office.host(private));
    offices[1].router().run(LOSSY_ROUTER_SCRIPT);
    if !offices[2].router().run(SIP_ALG_SCRIPT).is_empty() {
        report("the kernel has no SIP ALG, so the test network rewrites the messages");
        network.rewrite_sip(private, public[2]);
    }
    wait_formed(&mut servers);
    servers[0].apply(TABLES, &servers);

    let printed = Page::read("media/network-test.md").commands("The readiness test").remove(0);
    let options = printed.replace("tandem readiness sip.example.com", "").replace("SECRET", "alice-secret");
    let options = options.replace("--channels 10", "--channels 3");
    let runs = [
        (&hosts[0], options.as_str()),
        (&hosts[1], "--channels 2"),
        (&hosts[2], "--channels 30 --username alice --password wrong"),
    ];
    let [good, lossy, rewritten] = std::thread::scope(|scope| {
        runs.map(|(host, more)| scope.spawn(move || readiness(host, more))).map(|run| run.join().expect("no panic"))
    });
    assert_eq!(check(&good, "channels", "passed")["value"], 3.0);
    for name in ["audio in", "audio out", "loss in", "loss out", "DTMF", "SIP ALG"] {
        check(&good, name, "passed");
    }
    assert_eq!(check(&good, "NAT timeout", "unconfirmed")["value"], 4.0);
    assert_eq!(check(&lossy, "channels", "failed")["value"], 1.0);
    assert_eq!(check(&lossy, "NAT timeout", "failed")["value"], 1.0);
    assert_eq!(check(&rewritten, "channels", "failed")["value"], 0.0);
    assert_eq!(servers[0].api("bans")["bans"], serde_json::json!([]), "a wrong password is tried once");

    let reports = |account: &str| servers[0].api(&format!("accounts/{account}/echo-tests"))["tests"].clone();
    let counts = || ["good", "bad"].map(|account| reports(account).as_array().map_or(0, Vec::len));
    wait_until("the reports", Duration::from_secs(20), || counts() == [3, 1]);
    let own = &reports("good")[0];
    assert!(own["from"] == "alice" && own["codec"] == "PCMA" && own["digits"] == 4 && own["dscp"] == 46, "{own:#}");
    for report in [&lossy, &reports("bad")[0]] {
        for (name, percent) in [("loss out", 10.0), ("loss in", 5.0)] {
            // On a busy machine, the node may blame itself.
            let verdict = report["verdict"].as_str().filter(|it| *it == "unconfirmed").unwrap_or("failed");
            let measured = check(report, name, verdict)["value"].as_f64().expect("a number");
            assert!((measured - percent).abs() < 1.5, "{name}: {report:#}");
        }
    }
    let detail = check(&rewritten, "SIP ALG", "failed")["detail"].to_string();
    assert!(detail.contains("Contact") && detail.contains("SDP"), "{detail}");
}
