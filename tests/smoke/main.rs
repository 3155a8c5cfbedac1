//! The executable, end to end. These tests need neither root nor other programs, and assert nothing about speed.

use tests::audio::G711::Pcma;
use tests::handset::HandsetOptions;
use tests::process::wait_until;
use tests::tables::{PORT, Tables};
use tests::timing::HANG_LIMIT;
use tests::{Cluster, Handset, Lab, Node};

const NUMBER: &str = "442071230000";
const PBX_HOST: u8 = 10;
const CARRIER_HOST: u8 = 20;
const PBX_TONE_HZ: u32 = 500;
const CARRIER_TONE_HZ: u32 = 1_000;

fn tables(lab: &Lab) -> Tables {
    let [pbx, carrier] = [PBX_HOST, CARRIER_HOST].map(|host| lab.host(host));
    Tables::default().with(&format!(
        "[[plan]]\nname = 'all'\nroute = [{{ prefix = '44', trunks = ['carrier'] }}]\n\
         [[trunk]]\nname = 'pbx'\ningress = {{ from = ['{pbx}'], plan = 'all', caller_policy = 'pass' }}\n\
         [[trunk]]\nname = 'carrier'\negress.gateways = ['{carrier}:{PORT}']"
    ))
}

struct Parties {
    pbx: Handset,
    carrier: Handset,
}

impl Parties {
    /// Places a call at `node`, and returns once it has audio.
    fn connect(lab: &Lab, node: &str) -> Self {
        let pbx = Handset::bind(lab, PBX_HOST, PORT, HandsetOptions::new(Pcma, PBX_TONE_HZ));
        let carrier = Handset::bind(lab, CARRIER_HOST, PORT, HandsetOptions::new(Pcma, CARRIER_TONE_HZ));
        assert_eq!(pbx.call(node, NUMBER), 200);
        let parties = Self { pbx, carrier };
        parties.wait_for_audio();
        parties
    }

    fn wait_for_audio(&self) {
        self.pbx.wait_tone(CARRIER_TONE_HZ);
        self.carrier.wait_tone(PBX_TONE_HZ);
    }

    fn hang_up(&self) {
        assert_eq!(self.pbx.hang_up(), 200);
        wait_until("the carrier gets a BYE", HANG_LIMIT, || !self.carrier.is_talking());
    }
}

#[test]
fn call_has_audio_and_one_cdr() {
    let lab = Lab::alone();
    let node = Node::start(&lab, &tables(&lab));
    Parties::connect(&lab, &node.sip()).hang_up();
    assert!(node.wait_cdrs(1)[0].is_answered());
    node.wait_idle();
    node.stop();
}

#[test]
fn tables_and_cdrs_survive_a_crash() {
    let lab = Lab::alone();
    let mut node = Node::start(&lab, &tables(&lab));
    Parties::connect(&lab, &node.sip()).hang_up();
    node.wait_cdrs(1);
    node.kill();
    node.restart();
    Parties::connect(&lab, &node.sip()).hang_up();
    assert!(node.wait_cdrs(2).iter().all(tests::Cdr::is_answered));
}

#[test]
fn call_with_audio_survives_a_killed_node() {
    let lab = Lab::alone();
    let mut cluster = Cluster::three_sites(&lab);
    let revision = cluster.apply("fra-1", tables(&lab).text());
    cluster.wait_revision(revision, HANG_LIMIT);
    let parties = Parties::connect(&lab, &cluster.member("lon-1").sip());
    let survivors = ["fra-1", "ams-1"];
    let has_replica = |name| cluster.member(name).metric("tandem_checkpoints_kept", "") > 0.0;
    wait_until("the call has a standby", HANG_LIMIT, || survivors.into_iter().any(has_replica));

    cluster.kill("lon-1");
    wait_until("another node re-invites the caller", HANG_LIMIT, || !parties.pbx.requests("INVITE").is_empty());
    parties.wait_for_audio();
    parties.hang_up();
    let final_cdrs = || survivors.iter().flat_map(|name| cluster.member(name).cdrs()).filter(|row| row.last).count();
    wait_until("the CDR is written", HANG_LIMIT, || final_cdrs() > 0);
    assert_eq!(final_cdrs(), 1);
}
