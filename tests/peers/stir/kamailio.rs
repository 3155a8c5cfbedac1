//! A signed call from one Tandem through Kamailio's verifier to another Tandem (`make test-long SUITE=peers`).

use super::WAIT_TIMEOUT;
use super::provider::Provider;
use tests::audio::G711;
use tests::handset::HandsetOptions;
use tests::kamailio::Kamailio;
use tests::process::wait_until;
use tests::tables::{CALLER, GATEWAY, PORT, Tables};
use tests::{Handset, Lab, Node};

const DID: &str = "+441614960000";

#[test]
#[ignore = "needs Kamailio with secsipid"]
fn signed_call_passes_tandem_kamailio_and_tandem() {
    let (near, far) = (Lab::shared(), Lab::beside());
    let provider = Provider::new(&near);
    provider.authority("rogue-ca");
    provider.issue("rogue", "rogue-ca");
    let (dir, proxy) = (near.dir().display(), near.host(GATEWAY));
    let [own, rogue] = ["stir", "rogue"].map(|name| {
        let url = provider.repository.url(name);
        format!("{{ name = '{name}', cert = '{dir}/{name}.pem', key = '{dir}/{name}.key', url = '{url}' }}")
    });
    // The rule changes the caller ID, so only a signature over the final message passes.
    let signing_with = |key: &str| {
        let carrier = format!(
            "[[trunk]]\nname = 'carrier'\nstir.sign = '{key}'\n[trunk.egress]\ngateways = ['{proxy}:{PORT}']\n\
             rules = [{{ action = 'caller', match = '0000$', value = '0177' }}]\n"
        );
        let tables = Tables::default().account("acme", "retail").ingress("pbx", near.host(CALLER), "");
        tables.with(&carrier).plan("retail", &["carrier"])
    };
    let signer = Node::start_with(&near, &signing_with("stir"), &format!("[stir]\nkeys = [{own}, {rogue}]\n"));
    let tables = Tables::default().with(&format!(
        "[[trunk]]\nname = 'carrier'\nstir.verify = 'require'\ningress.from = ['{proxy}']\n\
         [[trunk]]\nname = 'pbx'\nstir.verstat_attestation = true\negress.gateways = ['{}:{PORT}']\n\
         [[number]]\nnumber = '{DID}'\nto = 'trunk:pbx'\n",
        far.host(GATEWAY)
    ));
    let ca = format!("{dir}/sti-ca.pem");
    let trust = format!("[stir]\nca = '{ca}'\nprivate_networks = ['{}']\n", near.host(30));
    let verifier = Node::start_with(&far, &tables, &trust);
    let config = include_str!("kamailio.cfg").replace("PROXY_IP", &proxy.to_string()).replace("CA_FILE", &ca);
    let _kamailio = Kamailio::start(&near, proxy, &config.replace("NEXT_HOP", &verifier.sip()));

    let caller = Handset::bind(&near, CALLER, PORT, HandsetOptions::new(G711::Pcmu, 500));
    let callee = Handset::bind(&far, GATEWAY, PORT, HandsetOptions::new(G711::Pcmu, 1_000));
    assert_eq!(caller.call(&signer.sip(), DID), 200);
    caller.wait_tone(1_000);
    callee.wait_tone(500);
    assert_eq!(caller.hang_up(), 200);
    wait_until("the callee gets the BYE", WAIT_TIMEOUT, || !callee.is_talking());
    let invite = callee.requests("INVITE").remove(0);
    assert!(invite.contains("X-Verified-By: Kamailio"), "{invite}");
    assert!(invite.contains("<sip:+442071230177;verstat=TN-Validation-Passed-B@"), "{invite}");
    let identity = invite.lines().find_map(|line| line.strip_prefix("Identity: ")).expect("it is passed on");
    for node in [&signer, &verifier] {
        assert_eq!(node.wait_cdrs(1)[0].identity, identity);
    }

    // Kamailio rejects an unknown CA with 438, where the second Tandem would send 437.
    signer.apply(&signing_with("rogue"));
    let caller = Handset::bind(&near, CALLER, PORT + 2, HandsetOptions::new(G711::Pcmu, 500));
    assert_eq!(caller.call(&signer.sip(), DID), 438);
}
