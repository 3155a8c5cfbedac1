//! The life of a cluster by the manual: installation, two replacements of every machine, total loss and restore.

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use tests::cdr::millionths;
use tests::network::{Host, Network};
use tests::process::{Process, report, wait_until};
use tests::{Lab, Page, Tool, node};

const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const SITES: [&str; 3] = ["fra", "lon", "ams"];
const PARTNERS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 200);
/// The calls of one burst of traffic. Each costs one euro.
const CALLS: usize = 6;
const TABLES: &str = r#"
deck = [{ name = "sell", currency = "EUR", rate = [{ prefix = "44", rate = "0", connect_fee = "1" }] }]
plan = [{ name = "all", route = [{ prefix = "44", trunks = ["carrier"] }] }]
account = [
  { name = "us", currency = "EUR", invoice = { name = "Seller" } },
  { name = "acme", currency = "EUR", sell_deck = "sell", plan = "all", invoice = { name = "Acme", seller = "us" } },
]
trunk = [
  { name = "pbx", account = "acme", record = true, ingress = { from = ["203.0.113.200"], plan = "all" } },
  { name = "carrier", egress = { gateways = ["203.0.113.200:5070"] } },
]
"#;

/// A host with a node. Dropping it kills the node and destroys its disk.
struct Machine {
    name: String,
    address: Ipv4Addr,
    host: Host,
    disk: PathBuf,
    node: Option<Process>,
}

impl Machine {
    /// The machines are numbered from 0, and take turns among the sites.
    fn new(lab: &Lab, network: &Network, number: u8) -> Self {
        let name = format!("{}-{}", SITES[usize::from(number % 3)], number / 3 + 1);
        let (address, disk) = (Ipv4Addr::new(192, 0, 2, 10 + number), lab.path(&name));
        fs::create_dir(&disk).expect("writable");
        Self { name, address, host: network.host(address), disk, node: None }
    }

    #[track_caller]
    fn run(&self, command: &str) -> String {
        let (disk, tandem) = (&self.disk, node::executable());
        self.host.run(&format!(
            "cd {disk:?}; export TANDEM_CLIENT_CONFIG=client.toml; tandem() {{ {tandem:?} \"$@\"; }}\n{command}"
        ))
    }

    /// Null if the command fails.
    fn json(&self, command: &str) -> Value {
        serde_json::from_str(&self.run(&format!("{command} --json || true"))).unwrap_or_default()
    }

    /// Founds a cluster, or joins that of `member`. The test takes the place of the service manager.
    fn install(&mut self, lab: &Lab, member: Option<&Self>) {
        let page = Page::read("deploy/install.md");
        let printed = page.commands("").remove(usize::from(member.is_some()));
        let token = member.map(|it| it.json(&page.commands("Add a host later")[0])).unwrap_or_default();
        let command = printed
            .split(" --name")
            .next()
            .expect("a command")
            .replace("TOKEN", token["token"].as_str().unwrap_or_default());
        let (name, site) = (&self.name, &self.name[..3]);
        self.run(&format!(
            "{command} --name {name} --site {site} -c \"$PWD/node.toml\" --data-dir \"$PWD/data\" --no-start"
        ));
        if site == SITES[0] {
            let section = format!("[backup]\ndirectory = {:?}\n", lab.path("backups"));
            let file = self.disk.join("node.toml");
            fs::write(&file, fs::read_to_string(&file).expect("writable") + &section).expect("writable");
        }
    }

    fn start(&mut self, lab: &Lab) {
        let (mut command, name) = (Command::new(node::executable()), &self.name);
        command.args(["node", "-c"]).arg(self.disk.join("node.toml"));
        self.node = Some(self.host.enter(|| Process::start(&mut command, lab.dir(), name)));
        wait_until("the node has shards", WAIT_TIMEOUT, || self.sees(name)["shards_owned"].as_u64() > Some(0));
    }

    fn sees(&self, name: &str) -> Value {
        items(&self.json("tandem cluster status")["nodes"])
            .find(|node| node["name"] == name)
            .cloned()
            .unwrap_or_default()
    }

    /// The output of `filter` for the body of an API response.
    fn download(&self, path: &str, filter: &str) -> String {
        let client: toml::Table =
            fs::read_to_string(self.disk.join("client.toml")).expect("installed").parse().expect("installed");
        let [url, token] = ["node", "token"].map(|key| client[key].as_str().expect("installed"));
        self.run(&format!(
            "curl -fsS --noproxy '*' --cacert ca.pem --oauth2-bearer '{token}' -o body '{url}{path}'; {filter} < body"
        ))
    }

    /// Everything that must last, once there are so many calls besides the archived one.
    fn stored(&self, calls: usize) -> BTreeMap<String, String> {
        let mut cdrs = Value::Null;
        wait_until("every call is stored and charged", WAIT_TIMEOUT, || {
            cdrs = self.run("tandem cdr --limit 1000 --json || true").lines().flat_map(str::parse::<Value>).collect();
            let accounts = self.json("tandem accounts");
            let balance =
                items(&accounts["accounts"]).find(|it| it["name"] == "acme").and_then(|it| it["balance"].as_str());
            // While the history is unavailable, the command lists the files, which lack the archived call.
            items(&cdrs).count() == calls + 1 && balance.map_or(0, millionths) == -1_000_000 * calls as i64
        });
        let mut all = BTreeMap::from([("invoice".to_owned(), self.run("tandem invoices show INV-000001 --json"))]);
        for row in items(&cdrs) {
            all.insert(row["id"].to_string(), row.to_string());
            let recording = row["recording"].as_str().filter(|path| !path.is_empty());
            all.extend(recording.map(|path| (path.to_owned(), self.download(path, "cksum"))));
        }
        assert_eq!(all.len(), 2 + 2 * calls, "every call has a recording");
        all
    }

    /// Gives a node that has not started a call of an earlier day, which can be invoiced. Returns that day.
    fn add_archive(&self) -> String {
        let day = self.run("mkdir -p data/cdr; date -u -d '2 days ago' +%F").trim().to_owned();
        let header =
            "id,call_id,attempt,final,started,answered,ended,billed_seconds,ingress_account,payer,sell_amount,currency";
        let row = format!(
            "1.1.1-1,1.1.1,1,true,{day}T12:00:00.000Z,{day}T12:00:00.000Z,{day}T12:00:09.000Z,9,acme,acme,1,EUR"
        );
        fs::write(self.disk.join("data/cdr/archive.csv"), format!("{header}\n{row}\n")).expect("writable");
        day
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.node = None;
        let _ = fs::remove_dir_all(&self.disk);
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn join(lab: &Lab, network: &Network, cluster: &mut VecDeque<Machine>, number: u8) {
    let mut machine = Machine::new(lab, network, number);
    machine.install(lab, cluster.back());
    machine.start(lab);
    cluster.push_back(machine);
}

/// Does `work` during a burst of recorded calls to all nodes, none of which may fail.
fn under_traffic(lab: &Lab, partners: &Host, cluster: &VecDeque<Machine>, work: impl FnOnce()) {
    let targets: Vec<_> = cluster.iter().map(|it| format!("--target {}:5060", it.address)).collect();
    let parties = format!("--caller {PARTNERS}:5060 --callee {PARTNERS}:5070 {}", targets.join(" "));
    let command =
        format!("{:?} load {parties} --calls {CALLS} --rate 3 --hold 4 --audio --json > load.json", node::executable());
    let mut load = partners.daemon(lab, "load", &command);
    wait_until("calls are up", WAIT_TIMEOUT, || items(&cluster[0].json("tandem calls")["calls"]).count() > 1);
    work();
    load.wait(WAIT_TIMEOUT);
    let result: Value = serde_json::from_slice(&fs::read(lab.path("load.json")).expect("a report")).expect("a report");
    assert_eq!(result["completed"], CALLS, "{result}");
}

#[test]
#[ignore = "takes three minutes"]
fn data_outlives_two_replacements_of_every_machine_and_a_restore() {
    if !tests::has(Tool::Namespaces) {
        return;
    }
    let (lab, network) = (Lab::shared(), Network::default());
    let (partners, mut cluster) = (network.host(PARTNERS), VecDeque::from([Machine::new(&lab, &network, 0)]));
    cluster[0].install(&lab, None);
    let day = cluster[0].add_archive();
    cluster[0].start(&lab);
    (1..3).for_each(|number| join(&lab, &network, &mut cluster, number));
    cluster[0].run(&format!("tandem apply -f {:?}", lab.write("tables.toml", TABLES)));
    let close = format!("tandem invoices close {day}");
    wait_until("the day is invoiced", WAIT_TIMEOUT, || cluster[0].json(&close).to_string().contains("INV-000001"));

    let (mut calls, mut stored, mut fed) = (0, BTreeMap::new(), Vec::new());
    let mut position = format!("since={day}T00:00:00Z");
    let mut compare = |machine: &Machine, calls| {
        let earlier = std::mem::replace(&mut stored, machine.stored(calls));
        earlier.iter().for_each(|(key, value)| assert_eq!(stored.get(key), Some(value), "{key}"));
    };
    let removal = Page::read("operate/sites.md").commands("Remove a site");
    for number in 3..9 {
        join(&lab, &network, &mut cluster, number);
        let [drain, remove] = [0, 2].map(|at| removal[at].replace("ams-1", &cluster[0].name));
        under_traffic(&lab, &partners, &cluster, || drop(cluster[3].run(&drain)));
        compare(&cluster[3], calls + CALLS);
        let mut old = cluster.pop_front().unwrap();
        under_traffic(&lab, &partners, &cluster, || {
            assert!(old.node.take().unwrap().stop(WAIT_TIMEOUT).success());
            report(cluster[2].run(&remove).trim());
        });
        calls += 2 * CALLS;
        compare(&cluster[2], calls);
        wait_until("the feed has every call", WAIT_TIMEOUT, || {
            let page: Value =
                serde_json::from_str(&cluster[2].download(&format!("/api/v1/cdrs?{position}"), "cat")).unwrap();
            fed.extend(items(&page["cdrs"]).map(|row| row["id"].to_string()));
            position = format!("after={}", page["next"].as_str().unwrap());
            fed.len() >= calls
        });
        fed.sort();
        assert!(fed.len() == calls && fed.is_sorted_by(|one, next| one < next), "{fed:?}");
    }

    let backups = Page::read("operate/backup.md");
    backups
        .commands("Schedule backups")
        .iter()
        .filter(|it| it.starts_with("tandem"))
        .for_each(|it| report(&cluster[0].run(it)));
    let key = fs::read(cluster[0].disk.join("secrets.key")).unwrap();
    cluster = VecDeque::from([Machine::new(&lab, &network, 9)]);
    fs::write(cluster[0].disk.join("secrets.key"), key).unwrap();
    cluster[0].install(&lab, None);
    cluster[0].start(&lab);
    (10..12).for_each(|number| join(&lab, &network, &mut cluster, number));
    report(&cluster[0].run(&backups.commands("Restore into an empty cluster")[0]));
    compare(&cluster[2], calls);
    under_traffic(&lab, &partners, &cluster, || ());
    compare(&cluster[1], calls + CALLS);
}
