//! Phones of pjsua2 keep their subscriptions, presence, MWI and texts when their site fails.

use std::fs::File;
use std::io::Write;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use tests::datagram::{DatagramSocket, request};
use tests::process::{Process, wait_until};
use tests::tables::Tables;
use tests::{Cluster, Lab, Node, Tool};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
const SERVER: u8 = 140;
const DID: &str = "+442079460555";

struct Phone {
    process: Process,
    commands: File,
}

impl Phone {
    fn start(lab: &Lab, (name, host): (&str, u8), node: &str, mwi: &str) -> Self {
        let (path, label) = (lab.path(&format!("commands-{host}")), format!("{name}-{host}"));
        let (commands, mut python) =
            (File::create(&path).expect("a file"), Command::new(tests::pjsua::folder().join("bin/python")));
        python.args(["-u", concat!(env!("CARGO_MANIFEST_DIR"), "/peers/pjsua/messenger.py")]);
        python.args([name, &lab.host(host).to_string(), node, mwi]).arg(path);
        let phone = Self { process: Process::start(&mut python, lab.dir(), &label), commands };
        phone.shows("registration 200");
        phone
    }

    fn run(&self, command: &str) -> &Self {
        (&self.commands).write_all(format!("{command}\n").as_bytes()).expect("it is written");
        self
    }

    /// Waits until this is the phone's last line with its first word.
    #[track_caller]
    fn shows(&self, line: &str) {
        let subject = line.split(' ').next().unwrap_or(line);
        wait_until(line, WAIT_TIMEOUT, || {
            self.process.output().lines().rfind(|it| it.starts_with(subject)) == Some(line)
        });
    }
}

/// Reports new voice messages as an external server does.
fn report(server: &DatagramSocket, node: &str, user: &str, new: u32) {
    let body = format!("Messages-Waiting: yes\r\nVoice-Message: {new}/0\r\n");
    let empty = request("NOTIFY", node, server.address(), &format!("{user}{new}")).replace("441234", user);
    let headers = "Event: message-summary\r\nContent-Type: application/simple-message-summary\r\nContent-Length";
    let notify = empty.replace("Content-Length: 0", &format!("{headers}: {}", body.len())) + &body;
    wait_until("the report is accepted", WAIT_TIMEOUT, || {
        server.send(node, notify.as_bytes());
        server.receive_start("SIP/2.0 200", Duration::from_secs(6)).is_some()
    });
}

fn api(cluster: &Cluster<'_>, method: &str, path: &str, body: &str) -> (u16, Value) {
    let url = format!("{}/api/v1/accounts/office/{path}", cluster.member("ams-1").node().url());
    let (status, text) = tests::node::send(method, &url, "application/json", body);
    (status, serde_json::from_str(&text).unwrap_or_default())
}

#[test]
fn subscriptions_and_stored_texts_survive_their_site() {
    if !tests::has(Tool::Pjsua) {
        return;
    }
    let lab = Lab::shared();
    let (mut cluster, server) = (Cluster::serving(&lab), DatagramSocket::bind(&lab, SERVER, 5060));
    let user = |name| format!("[[user]]\nname = '{name}'\naccount = 'office'\npassword = '{name}-secret'\n");
    let tables = format!(
        "[[account]]\nname = 'office'\ncurrency = 'EUR'\nnumbering = {{ country = 'GB' }}\n{}\
         [[number]]\nnumber = '{DID}'\naccount = 'office'\nto = 'user:cat'\n\
         [[trunk]]\nname = 'mail'\nmwi = true\ningress = {{ from = ['{}'] }}",
        ["ann", "ben", "cat"].map(user).concat(),
        lab.host(SERVER)
    );
    cluster.wait_revision(cluster.apply("fra-1", &tables), WAIT_TIMEOUT);
    let [fra, ams, lon] = ["fra-1", "ams-1", "lon-1"].map(|name| cluster.member(name).sip());
    let (ann, ben) =
        (Phone::start(&lab, ("ann", 141), &fra, "subscribed"), Phone::start(&lab, ("ben", 142), &ams, "subscribed"));
    ann.run("away lunch").run("watch ben").run("watch cat").shows("cat offline");
    ben.run("watch ann").shows("ann away lunch");
    report(&server, &fra, "cat", 4);
    report(&server, &fra, "ann", 1);
    ann.shows("subscribed 1/0 (0/0)");
    ann.run("text cat first").shows("sent first 202");
    ann.run(&format!("watch {DID}\ntext {DID} erased")).shows("sent erased 202");
    let (code, output) = cluster.member("fra-1").cli(&["cdr", "--erase", DID]);
    assert_eq!(code, Some(0), "{output}");

    cluster.kill("fra-1");
    ben.run("away dentist");
    ann.shows("ben away dentist");
    report(&server, &lon, "ann", 2);
    ann.shows("subscribed 2/0 (0/0)");
    let expected = json!({ "user": "ann", "status": "away", "note": "lunch", "new_voicemails": 2 });
    let listed = || api(&cluster, "GET", "presence", "").1["users"][0].clone();
    wait_until("the API's node has applied the report", WAIT_TIMEOUT, || listed()["new_voicemails"] == 2);
    assert_eq!(listed(), expected);

    let send =
        |to, text| api(&cluster, "POST", "messages", &json!({ "from": "ben", "to": to, "text": text }).to_string());
    assert_eq!(send("alice", "to another account").0, 422);
    let withdrawn = format!("messages/{}", send("cat", "withdrawn").1["id"].as_str().unwrap());
    assert_eq!([(); 2].map(|()| api(&cluster, "DELETE", &withdrawn, "").0), [204, 404]);
    // At one of these nodes, the phone is served by the other.
    for (host, node, text) in [(143, &lon, "text first"), (144, &ams, "text second")] {
        let cat = Phone::start(&lab, ("cat", host), node, "unsolicited");
        cat.shows("unsolicited 4/0 (0/0)");
        ann.shows("cat online");
        wait_until("the text is delivered", WAIT_TIMEOUT, || {
            api(&cluster, "GET", "messages", "").1["messages"] == json!([])
        });
        cat.run("unregister");
        ann.shows("cat offline");
        assert_eq!(cat.process.output().lines().filter(|line| line.starts_with("text")).collect::<Vec<_>>(), [text]);
        assert_eq!(send("cat", "second").0, 200);
    }
}

#[test]
fn text_is_refunded_after_its_node_crashes() {
    let lab = Lab::shared();
    let [pbx, carrier] = [141, 142].map(|host| DatagramSocket::bind(&lab, host, 5060));
    let rows = format!(
        "[[account]]\nname = 'office'\ncurrency = 'EUR'\nmessage_price = '0.05'\n\
         [[plan]]\nname = 'all'\nroute = [{{ prefix = '44', trunks = ['carrier'] }}]\n\
         [[trunk]]\nname = 'pbx'\naccount = 'office'\n\
         ingress = {{ from = ['{}'], plan = 'all', caller_policy = 'pass' }}\n\
         [[trunk]]\nname = 'carrier'\nmessages = true\negress.gateways = ['{}']",
        pbx.address().ip(),
        carrier.address()
    );
    let mut node = Node::start(&lab, &Tables::default().with(&rows));
    let empty = request("MESSAGE", &node.sip(), pbx.address(), "text").replace("441234", "+447700900123");
    let text = empty.replace("Content-Length: 0", "Content-Type: text/plain\r\nContent-Length: 2") + "hi";
    pbx.send(&node.sip(), text.as_bytes());
    assert!(carrier.receive_start("MESSAGE", WAIT_TIMEOUT).is_some(), "{}", node.log());
    node.kill();
    node.restart();
    for (balance, spent) in [("-0.05", "0.05"), ("0.00", "0.00")] {
        wait_until(&format!("a balance of {balance}"), WAIT_TIMEOUT * 6, || {
            let account = node.json(&["accounts"])["accounts"][0].clone();
            account["balance"] == balance && account["spent_today"] == spent
        });
    }
}
