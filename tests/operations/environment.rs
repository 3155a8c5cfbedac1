//! The settings that programs take from their environment, and those that they must ignore.

use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;

use tests::process::{Process, wait_until};
use tests::{Lab, node};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

#[test]
fn a_proxy_of_the_environment_is_handed_neither_token_nor_tables() {
    let lab = Lab::shared();
    let [asked, proxy] = [1, 2].map(|host| {
        let listener = TcpListener::bind((lab.host(host), 0)).expect("the lab's addresses are free");
        listener.set_nonblocking(true).expect("a socket can be asked without waiting");
        let url = format!("http://{}", listener.local_addr().expect("it is bound"));
        (listener, url)
    });
    let mut command = Command::new(node::executable());
    command.args(["nodes", "--node", &asked.1]).env("TANDEM_TOKEN", "for nobody else");
    for name in ["http_proxy", "HTTP_PROXY", "https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"] {
        command.env(name, &proxy.1);
    }
    let mut running = Process::start(&mut command, lab.dir(), "nodes");
    // It receives nothing, since the connection is closed at once.
    wait_until("the node itself is asked", WAIT_TIMEOUT, || asked.0.accept().is_ok());
    assert!(!running.wait(WAIT_TIMEOUT).success(), "nobody has answered: {}", running.output());
    assert!(proxy.0.accept().is_err(), "the proxy was asked");
}
