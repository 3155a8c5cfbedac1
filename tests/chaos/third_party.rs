//! Calls by third-party user agents through three sites, of which the one that carries them fails. SIPp, pjsua2,
//! baresip and Chromium follow the call to another node by re-INVITE, as the load generator does in `faults.rs`.

mod apps;
mod baresip;
mod browser;
mod dtls_srtp;
mod load_balancer;
mod pjsua;
mod sipp;

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::Duration;

use tests::process::wait_until;
use tests::tables::PORT;
use tests::{Cdr, Cluster, Lab};

/// Host numbers of partners that call. What they call with 44 goes to the first of [`CALLEES`], 49 to the second.
const CALLERS: [u8; 2] = [141, 142];
/// Host numbers of partners that are called.
const CALLEES: [u8; 2] = [151, 152];
/// The number of each user agent.
const NUMBERS: [&str; 2] = ["+447700900001", "+493012345602"];
/// Audio is back within so long of its last packet before the kill, in milliseconds.
const MAX_AUDIO_GAP_MS: u64 = 3_000;
/// The timeout for CDRs. A restarted node queries the others first.
const CDR_TIMEOUT: Duration = Duration::from_secs(60);
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// Where each node takes SIP over TLS, if it does.
const TLS_PORT: u16 = 5061;
/// The same over secure WebSockets.
const WSS_PORT: u16 = 8443;

/// The three sites, of which one carries the calls.
struct Sites<'lab> {
    cluster: Cluster<'lab>,
    carrier: String,
}

impl<'lab> Sites<'lab> {
    /// Starts them, with trunks for foreign partners.
    #[track_caller]
    fn start(lab: &'lab Lab) -> Self {
        Self::on(lab, Cluster::serving(lab))
    }

    /// Starts sites that accept TLS phones and browsers, with one shared certificate that no client here verifies.
    #[track_caller]
    fn start_encrypted(lab: &'lab Lab) -> Self {
        let key = rcgen::KeyPair::generate().expect("a key");
        let certificate = rcgen::CertificateParams::new(vec!["tandem.test".to_owned()]).expect("a name");
        let certificate = certificate.self_signed(&key).expect("it signs").pem();
        let files = [lab.write("sip.pem", &certificate), lab.write("sip.key", &key.serialize_pem())];
        let [cert, key] = files.map(|file| file.display().to_string());
        let mut topology = local_cluster::bundled::three_sites().expect("valid");
        let with_web = |node: local_cluster::Node| {
            let web = toml::Value::from(vec![format!("{}:{WSS_PORT}", node.ip())]);
            node.with("sip", "wss", web).expect("a list of addresses")
        };
        topology.nodes = topology.nodes.into_iter().map(with_web).collect();
        let mut cluster = Cluster::new(lab, topology);
        for member in cluster.members() {
            let listen = format!("{}:{TLS_PORT}", member.node().ip());
            member.configure(&format!("[sip.tls]\nlisten = [\"{listen}\"]\ncert = \"{cert}\"\nkey = \"{key}\"\n"));
        }
        cluster.serve();
        Self::on(lab, cluster)
    }

    /// The same on a cluster that serves.
    #[track_caller]
    fn on(lab: &Lab, cluster: Cluster<'lab>) -> Self {
        let revision = cluster.apply("fra-1", &rows(lab));
        cluster.wait_revision(revision, WAIT_TIMEOUT);
        let leader = cluster.leader().expect("somebody leads");
        let carrier = cluster.other_than(&leader).name().to_owned();
        Self { cluster, carrier }
    }

    /// The SIP address of the node that will fail.
    fn sip(&self) -> String {
        self.cluster.member(&self.carrier).sip()
    }

    /// Kills the node as soon as it carries so many calls, each of which has a copy elsewhere.
    #[track_caller]
    fn kill(&mut self, calls: u32) {
        self.wait_protected(calls);
        self.cluster.kill(&self.carrier);
    }

    #[track_caller]
    fn wait_protected(&self, calls: u32) {
        let carrier = self.cluster.member(&self.carrier);
        wait_until("the calls are up and have a copy", WAIT_TIMEOUT, || {
            carrier.metric("tandem_relay_sessions", "") == f64::from(calls)
                && carrier.metric("tandem_calls_unprotected", "") == 0.0
                && self.cluster.members().iter().map(|node| node.metric("tandem_checkpoints_kept", "")).sum::<f64>()
                    >= f64::from(calls)
        });
    }

    /// Starts the node again, and waits until all is known of so many calls: each was answered and has one final
    /// record, and half of them were ended by the caller, the others by the callee.
    #[track_caller]
    fn settle(mut self, calls: usize) {
        self.cluster.restart(&self.carrier);
        self.cluster.wait_formed();
        let cluster = &self.cluster;
        let everywhere = |metric| cluster.members().iter().map(|member| member.metric(metric, "")).sum::<f64>();
        let finals = || -> Vec<Cdr> {
            let rows = cluster.members().iter().flat_map(|member| member.cdrs());
            rows.filter(|row| row.last).collect()
        };
        wait_until("no call is left and nobody waits to know who closes a record", CDR_TIMEOUT, || {
            everywhere("tandem_relay_sessions") == 0.0 && everywhere("tandem_cdr_undecided") == 0.0
        });
        wait_until("the records are written", CDR_TIMEOUT, || finals().len() >= calls);
        let rows = finals();
        let names: BTreeSet<&str> = rows.iter().map(|row| row.call_id.as_str()).collect();
        assert_eq!((names.len(), rows.len()), (calls, calls), "one final record a call: {rows:#?}");
        assert!(rows.iter().all(Cdr::is_answered), "{rows:#?}");
        let ended = |by: &str| rows.iter().filter(|row| row.ended_by == by).count();
        assert_eq!((ended("caller"), ended("callee")), (calls / 2, calls / 2), "{rows:#?}\n{}", cluster.logs());
    }
}

/// Partners that are not asked for their health: not every foreign scenario answers that.
fn rows(lab: &Lab) -> String {
    let [first, second] = CALLERS.map(|host| lab.host(host));
    let mut text = format!(
        "[[trunk]]\nname = \"foreign\"\naccount = \"acme\"\nmedia = \"relay\"\n[trunk.ingress]\n\
         from = [\"{first}/32\", \"{second}/32\"]\nplan = \"foreign\"\ncaller_policy = \"pass\"\n\
         [[plan]]\nname = \"foreign\"\norder = \"priority\"\n"
    );
    for ((host, number), name) in CALLEES.into_iter().zip(NUMBERS).zip(["abroad", "far-abroad"]) {
        let (prefix, gateway) = (&number[1..3], lab.host(host));
        let _ = write!(
            text,
            "[[plan.route]]\nprefix = \"{prefix}\"\ntrunks = [\"{name}\"]\n\
             [[trunk]]\nname = \"{name}\"\naccount = \"acme\"\nmedia = \"relay\"\n[trunk.egress]\n\
             gateways = [ {{ address = \"{gateway}:{PORT}\", transport = \"udp\", priority = 1, weight = 100 }} ]\n"
        );
    }
    text
}
