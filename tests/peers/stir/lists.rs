//! The scheduled download of the lists of CAs and revocations.

use super::provider::{Provider, Repository};
use super::{Exchange, WAIT_TIMEOUT, example};
use std::fs;
use tests::Lab;
use tests::prerequisites::{Tool, has};
use tests::process::wait_until;

#[test]
fn downloaded_lists_apply_only_if_genuine_and_survive_a_restart() {
    if !has(Tool::Secsipidx) {
        return;
    }
    let lab = Lab::shared();
    let (provider, elsewhere) = (Provider::new(&lab), Repository::start(&lab, 31));
    let url = |name| provider.repository.url(name);
    let publish = |file: &str, name: &str| fs::rename(lab.path(file), lab.path(name)).expect("renamed");
    provider.administrator();
    provider.publish_cas("list-signer", &url("list-signer"), 2);
    let (ca, crl, signers) = (url("cas"), url("crl"), lab.path("sti-pa.pem"));
    let stir = format!(
        "[stir]\nca = '{ca}'\ncrl = ['{crl}']\nlist_signers = {signers:?}\nrefresh_seconds = 1\n\
         crl_grace_seconds = 0\nprivate_networks = ['{}']\n",
        lab.host(30)
    );
    let mut france = Exchange::with_section(&lab, example(2), &stir);
    let code = |exchange: &Exchange<'_>, key: &'static str| {
        let (caller, did) = ("33639980001", "33199001234");
        let identity = provider.sign(key, &url(key), caller, did, "");
        exchange.call(&exchange.carrier, caller, did, &[&identity]).code().to_owned()
    };
    france.node.wait_metric("tandem_stir_list_due_timestamp_seconds", "cas.pem", |due| due > 0.0);
    assert_eq!(code(&france, "peer"), "437", "there is no CRL yet");
    publish("sti.crl", "crl.pem");
    wait_until("the CRL is downloaded", WAIT_TIMEOUT, || code(&france, "peer") == "486");
    assert_eq!(provider.repository.requests("peer"), 1, "the cache outlasts the update");

    provider.revoke("peer");
    publish("sti.crl", "crl.pem");
    provider.publish_cas("list-signer", &url("list-signer"), 1);
    wait_until("the revocation applies", WAIT_TIMEOUT, || code(&france, "peer") == "437");
    let logged = |text: &str| wait_until(text, WAIT_TIMEOUT, || france.node.log().contains(text));
    logged("is older than the one in use");

    // Another key under the CA's name.
    provider.authority("sti-ca");
    provider.revoke("stir");
    publish("sti.crl", "crl.pem");
    provider.publish_cas("sti-ca", &elsewhere.url("sti-ca"), 3);
    logged("has a wrong signature");
    logged("is not signed by a trusted signer");
    assert_eq!((&*code(&france, "stir"), elsewhere.requests("sti-ca")), ("486", 0));

    france.node.kill();
    france.node.restart();
    assert_eq!([code(&france, "stir"), code(&france, "peer")], ["486", "437"]);
}
