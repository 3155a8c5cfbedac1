//! The CAs that the commands and a node's HTTP client trust.

use std::path::Path;
use std::process::Command;
use std::time::Duration;
use tests::node::{HOST, executable};
use tests::process::wait_until;
use tests::tables::Tables;
use tests::{Lab, Node};

#[test]
fn cas_come_from_the_environment_and_from_node_toml() {
    let lab = Lab::shared();
    let url = format!("https://{}:8060", lab.host(HOST));
    // The node's own API stands in for the webhook's server. Any status shows that its certificate was accepted.
    let webhook = format!("[[webhook]]\nname = 'own'\nurl = '{url}/healthz'\nsecret = 'whsec_{}'\n", "A".repeat(32));
    let mut node = Node::start(&lab, &Tables::usual(&lab).with(&webhook));
    node.kill();
    let own = rcgen::generate_simple_self_signed([lab.host(HOST).to_string()]).unwrap();
    std::fs::create_dir(lab.path("cas")).unwrap();
    let (cert, key) =
        (lab.write("cas/own.pem", &own.cert.pem()), lab.write("key.pem", &own.signing_key.serialize_pem()));
    let config = std::fs::read_to_string(lab.path("node.toml")).unwrap();
    let config = config.replace("[node]\n", &format!("[node]\nca = '{}'\n", cert.display()));
    lab.write("node.toml", &format!("{config}\n[http.tls]\ncert = '{}'\nkey = '{}'\n", cert.display(), key.display()));
    node.restart();

    let run = |variable: &str, path: &Path, words: &[&str]| {
        Command::new(executable()).args(words).args(["--node", &url]).env(variable, path).output().unwrap()
    };
    assert!(!run("SSL_CERT_FILE", &key, &["history"]).status.success());
    assert!(run("SSL_CERT_DIR", &lab.path("cas"), &["history"]).status.success());
    assert!(run("SSL_CERT_FILE", &cert, &["accounts", "suspend", "acme"]).status.success());
    wait_until("the webhook gets a response", Duration::from_secs(10), || {
        let log = run("SSL_CERT_FILE", &cert, &["deliveries", "--json"]).stdout;
        String::from_utf8_lossy(&log).contains("\"status\":4")
    });
}
