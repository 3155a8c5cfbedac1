//! A PBX that registers, and calls to where it registered from.

use tests::tables::{CALLER, GATEWAY, Tables};
use tests::{Lab, Node, Sipp};

/// The PBX's number.
const NUMBER: &str = "+442079460001";

fn tables(lab: &Lab) -> Tables {
    let trunk = "[[trunk]]\nname = \"branch\"\naccount = \"acme\"\n[trunk.ingress]\nusername = \"branch\"\n\
                 password = \"s3cret\"\nregisters = true\nplan = \"retail\"\ncaller_policy = \"pass\"";
    let number = format!("[[number]]\nnumber = \"{NUMBER}\"\naccount = \"acme\"\nto = \"trunk:branch\"");
    Tables::usual(lab).with(trunk).with(&number)
}

/// Registers the PBX, or unregisters it with `expires` 0.
fn register(lab: &Lab, node: &Node<'_>, expires: &str) {
    let pbx = Sipp::new(lab, GATEWAY, "pbx_registers").set("user", "branch").set("password", "s3cret");
    pbx.set("expires", expires).call(&node.sip(), "branch").done();
}

#[test]
fn calls_find_the_pbx_while_it_is_registered() {
    let lab = Lab::shared();
    let node = Node::start(&lab, &tables(&lab));
    Sipp::new(&lab, CALLER, "caller_refused").set("code", "480").call(&node.sip(), NUMBER).done();
    register(&lab, &node, "300");
    node.wait_metric("tandem_registrations", "", |count| count == 1.0);
    let callee = Sipp::new(&lab, GATEWAY, "callee").set("ring", "0").serve(1);
    Sipp::new(&lab, CALLER, "caller").args(&["-d", "100"]).call(&node.sip(), NUMBER).done();
    callee.done();
    register(&lab, &node, "0");
    Sipp::new(&lab, CALLER, "caller_refused").set("code", "480").call(&node.sip(), NUMBER).done();
    node.wait_metric("tandem_registrations", "", |count| count == 0.0);
}

#[test]
fn a_wrong_password_cannot_register() {
    let lab = Lab::shared();
    let node = Node::start(&lab, &tables(&lab));
    let pbx = Sipp::new(&lab, GATEWAY, "pbx_registers_wrongly").set("user", "branch").set("password", "guess");
    pbx.set("expires", "300").set("final", "403").call(&node.sip(), "branch").done();
    assert_eq!(node.metric("tandem_registrations", ""), 0.0);
}
