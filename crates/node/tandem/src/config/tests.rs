//! The example of the documentation, and every mistake with its line.

use super::{Config, ConfigFileError, KernelFeatureMode};
use std::path::Path;
use std::time::Duration;

const EXAMPLE: &str = r#"[node]
name = "fra-1"
site = "fra"
data_dir = "/var/lib/tandem"
witness = false

[sip]
udp = ["127.0.1.1:5060"]
tcp = ["127.0.1.1:5060"]
tls = ["127.0.1.1:5061"]
ws = []
advertise = "127.0.1.1"

[media]
address = "127.0.1.1"
advertise = "127.0.1.1"
ports = [20000, 29999]
workers = 2

[cluster]
listen = "127.0.1.1:7060"
join = ["127.0.2.1:7060"]

[http]
listen = "127.0.1.1:8060"

[ladder]
messages = 96
megabytes = 64
minutes = 60

[hep]
collector = "homer.example:9060"
id = 2001
password = "a-secret"
percent = 100

[otlp]
endpoint = "http://otel.example:4317"
percent = 1

[records]
file_seconds = 0.5
"#;

fn parse(text: &str) -> Result<Config, ConfigFileError> {
    Config::parse(Path::new("node.toml"), text)
}

#[test]
fn the_documented_file_is_read_whole_and_reports_what_is_not_done_yet() {
    let config = parse(EXAMPLE).expect("valid");
    assert_eq!((config.node.name.as_str(), config.media.ports), ("fra-1", [20_000, 29_999]));
    let closed = config.not_yet();
    assert!(closed.len() == 1 && closed[0].contains("there is no certificate"), "{closed:?}");
    let tls = "[sip.tls]\nlisten = [\"127.0.1.1:5061\"]\ncert = \"/a.pem\"\nkey = \"/a.key\"\n";
    let secure = EXAMPLE.replace("tls = [\"127.0.1.1:5061\"]\n", "").replace("[media]", &format!("{tls}\n[media]"));
    assert_eq!(parse(&secure).expect("valid").not_yet(), Vec::<String>::new());
    let twice = parse(&secure.replace(":5061", ":5060")).expect_err("TCP has it").what;
    assert!(twice.contains("127.0.1.1:5060 is already used by [sip] tcp"), "{twice}");
    assert_eq!(config.ladder.options(), switch::trace::RetentionOptions::default());
    assert!(!format!("{config:?}").contains("a-secret"));
    let otlp = config.otlp.as_ref().expect("there").options();
    assert_eq!((otlp.endpoint.as_str(), otlp.percent), ("http://otel.example:4317", 1));
    assert_eq!(config.records.file_every(), Duration::from_millis(500));
    let short = &EXAMPLE[..EXAMPLE.find("[ladder]").expect("there")];
    let short = parse(short).expect("valid");
    assert!(short.hep.is_none() && short.otlp.is_none() && short.ladder.messages == 96);
    assert_eq!(short.records.file_every(), cdr_log::DEFAULT_EXPORT_INTERVAL);
}

#[test]
fn several_media_addresses_are_a_list() {
    let text = EXAMPLE.replace("address = \"127.0.1.1\"", "address = [\"127.0.1.1\", \"127.0.1.2\"]");
    assert_eq!(parse(&text).expect("valid").media.addresses().len(), 2);
    let each = text.replace("2\"]\nadvertise = \"127.0.1.1\"", "2\"]\nadvertise = [\"192.0.2.1\", \"192.0.2.2\"]");
    assert_eq!(parse(&each).expect("valid").media.advertised().len(), 2);
    let odd = each.replace("\"192.0.2.2\"]", "\"2001:db8::2\"]");
    assert!(parse(&odd).expect_err("of another family").to_string().contains("of the same family"));
}

#[test]
fn the_kernel_mode_is_read() {
    for (line, mode) in [
        ("", KernelFeatureMode::Auto),
        ("kernel = \"off\"", KernelFeatureMode::Off),
        ("kernel = \"required\"", KernelFeatureMode::Required),
    ] {
        let config = parse(&least("[media]", &format!("[media]\n{line}"))).expect("valid");
        assert_eq!(config.media.kernel, mode);
    }
}

#[test]
fn networks_are_local_if_configured_or_the_node_stands_between_two() {
    let local = |address: &str, more: &str| {
        let text = format!(
            "[node]\nname = 'a'\nsite = 'a'\ndata_dir = '/a'\n{more}[sip]\nudp = ['10.0.0.5:5060']\n[media]\naddress = {address}\n"
        );
        parse(&text).map(|config| config.local_networks().iter().map(|network| network.bits).collect::<Vec<_>>())
    };
    assert_eq!(local("'10.0.0.5'", "").expect("valid"), Vec::<u8>::new());
    assert_eq!(local("['10.0.0.5', '203.0.113.5']", "").expect("valid"), [8, 12, 16, 10, 7]);
    assert_eq!(local("['10.0.0.5', '203.0.113.5']", "local_networks = ['10.8.0.0/16']\n").expect("valid"), [16]);
    let wrong = local("'10.0.0.5'", "local_networks = ['10.8.0.1/16']\n").expect_err("bits past the length");
    assert!(wrong.to_string().contains("the block is 10.8.0.0/16"), "{wrong}");
}

#[test]
fn peers_may_see_an_address_of_each_family() {
    let with = |list: &str| parse(&EXAMPLE.replacen("advertise = \"127.0.1.1\"", &format!("advertise = {list}"), 1));
    let both = with("[\"203.0.113.1\", \"2001:db8::1\"]").expect("valid");
    assert_eq!(both.sip.advertise.addresses().len(), 2);
    let twice = with("[\"203.0.113.1\", \"203.0.113.2\"]").expect_err("which one?");
    assert!(twice.to_string().contains("at most one IPv4 and one IPv6 address"), "{twice}");
}

#[test]
fn every_error_names_its_line() {
    let wrong = [
        ("witness = false", "witnes = false", 5, "did you mean `witness`?"),
        ("name = \"fra-1\"", "name = \"fra 1\"", 2, "letters"),
        ("udp = [\"127.0.1.1:5060\"]", "udp = [\"127.0.1.1\"]", 8, "has no port; write \"127.0.1.1:5060\""),
        ("udp = [\"127.0.1.1:5060\"]", "udp = [\"127.0.1.1:5060\", \"127.0.1.1:5060\"]", 8, "twice"),
        ("ports = [20000, 29999]", "ports = [29999, 20000]", 17, "range"),
        ("workers = 2", "workers = 0", 18, "at least 1"),
        ("witness = false", "drain_seconds = 7201", 5, "longer than 7200"),
        ("listen = \"127.0.1.1:8060\"", "listen = \"192.0.2.1:8060\"", 25, "tokens"),
        ("messages = 96", "messages = 5", 28, "16 to 256"),
        ("minutes = 60", "minutes = 60000", 30, "a week"),
        ("minutes = 60", "hours = 1", 30, "has no key `hours`"),
        ("homer.example:9060", "homer.example", 33, "not a valid host:port"),
        ("homer.example:9060", "2001:db8::1:9060", 33, "not a valid host:port"),
        ("percent = 100", "percent = 0", 36, "1 to 100"),
        ("percent = 100", "share = 5", 36, "has no key `share`"),
        ("http://otel.example:4317", "https://otel.example:4317", 39, "send to a local collector"),
        ("http://otel.example:4317", "otel.example:4317", 39, "not a valid http://host:port"),
        ("http://otel.example:4317", "http://otel.example", 39, "not a valid http://host:port"),
        ("http://otel.example:4317", "http://otel.example:4317/v1", 39, "not a valid http://host:port"),
        ("percent = 1\n", "percent = 101\n", 40, "1 to 100"),
        ("percent = 1\n", "sample = 1\n", 40, "has no key `sample`"),
        ("file_seconds = 0.5", "file_seconds = 0", 43, "0.1 to 60"),
        ("file_seconds = 0.5", "file_seconds = nan", 43, "0.1 to 60"),
    ];
    assert_eq!(misreported(&wrong, |from, to| EXAMPLE.replacen(from, to, 1)), [""; 0]);
}

/// The mistakes, each made by a text replacement, that are not reported with their line and these words.
fn misreported(wrong: &[(&str, &str, usize, &str)], made: impl Fn(&str, &str) -> String) -> Vec<String> {
    let describe = |(from, to, line, words): &(&str, &str, usize, &str)| {
        let text = made(from, to);
        assert!(text.contains(to), "{from}");
        let problem = parse(&text).expect_err(to);
        let is_right = problem.line == Some(*line) && problem.what.contains(words);
        (!is_right).then(|| format!("{to}: {problem}"))
    };
    wrong.iter().filter_map(describe).collect()
}

/// The least that a node needs, with a line of it replaced.
fn least(from: &str, to: &str) -> String {
    const MINIMAL_CONFIG: &str = "[node]\nname = \"a\"\nsite = \"s\"\ndata_dir = \"/a\"\n[sip]\nudp = [\"127.0.0.1:5060\"]\n[media]\n\
                         address = \"127.0.0.1\"\n";
    assert!(MINIMAL_CONFIG.contains(from), "{from}");
    MINIMAL_CONFIG.replacen(from, to, 1)
}

#[test]
fn type_errors_name_the_expected_value() {
    const UDP: &str = "udp = [\"127.0.0.1:5060\"]";
    const ADDRESS: &str = "address = \"127.0.0.1\"";
    let wrong = [
        (UDP, "udp = [\"fra-1.example:5060\"]", 6, "is a host name, which is not resolved here"),
        (UDP, "udp = [\":5060\"]", 6, "has no address"),
        (UDP, "udp = [\"localhost:5070\"]", 6, "write \"127.0.0.1:5070\""),
        (UDP, "udp = [\"*:5060\"]", 6, "write \"0.0.0.0:5060\""),
        (UDP, "listen = \"127.0.0.1:5060\"", 6, "did you mean `udp`?"),
        (ADDRESS, "address = \"127.0.0.1\"\nport_min = 20000", 9, "did you mean `ports`?"),
        (UDP, "udp = [\"2001:db8::1\"]", 6, "write it in brackets"),
        (UDP, "udp = [\"127.0.0.1:70000\"]", 6, "there is no port 70000"),
        (UDP, "udp = [\"127.0.0.300:5060\"]", 6, "is not an IP address"),
        (UDP, "udp = [\"sip:127.0.0.1\"]", 6, "is a SIP address"),
        (UDP, "udp = [5060]", 6, "it is a number; write address and port in quotes"),
        (UDP, "udp = \"127.0.0.1:5060, 127.0.0.2:5060\"", 6, "write each in quotes of its own"),
        (UDP, "udp = [\"127.0.0.1:5060\"]\nadvertise = \"pbx.example\"", 7, "is a host name"),
        (UDP, "udp = [\"127.0.0.1:5060\"]\ntls = true", 7, "a list of addresses, or the section [sip.tls]"),
        (ADDRESS, "address = \"127.0.0.1/24\"", 8, "is a network"),
        (ADDRESS, "address = \"127.0.0.1:99\"", 8, "has a port"),
        (ADDRESS, "address = \"127.0.0.1\"\nports = [20000, 20100, 20199]", 9, "the list has 3 values"),
        (ADDRESS, "address = \"127.0.0.1\"\nports = \"20000-20199\"", 9, "it is a text; write the first and the last"),
        (ADDRESS, "address = \"127.0.0.1\"\nports = [20000, 70000]", 9, "70000 is out of range; write 0 to 65535"),
        (ADDRESS, "address = \"127.0.0.1\"\nworkers = \"2\"", 9, "a whole number without quotes"),
        (ADDRESS, "address = \"127.0.0.1\"\nkernel = \"on\"", 9, "write \"auto\", \"off\" or \"required\""),
        ("[media]", "[Media]", 7, "did you mean [media]?"),
        ("[media]\naddress = \"127.0.0.1\"\n", "", 1, "there is no [media]; write it, with `address"),
        ("site = \"s\"", "witness = \"no\"\nsite = \"s\"", 3, "true or false, without quotes"),
        (ADDRESS, "address = \"127.0.0.1\"\n[cluster.tls]\ncert = \"a\"", 9, "[cluster.tls] has no `ca`"),
        (ADDRESS, "address = \"127.0.0.1\"\n[[trunk]]\nname = \"a\"", 9, "tandem apply"),
    ];
    assert_eq!(misreported(&wrong, least), [""; 0]);
    let secret = parse(&least(ADDRESS, "address = \"127.0.0.1\"\n[http]\ntokens = [\"0123456789abcdef\"]"))
        .expect_err("no table");
    assert!(secret.what.contains("a table") && !secret.what.contains("0123"), "{secret}");
}

#[test]
fn no_part_of_a_token_is_shown() {
    for tokens in [
        "[{ token = \"0123456789abcdef, scopes = [\"read\"] }]",
        "[{ token = 0123456789abcdef }]",
        "[\n\"0123456789abcdef\n]",
    ] {
        let text = format!("{}[http]\ntokens = {tokens}\n", least("[media]", "[media]"));
        let problem = parse(&text).expect_err("a quote is missing").to_string();
        assert!(!problem.contains("0123") && !problem.contains("abc"), "{problem}");
    }
}

#[test]
fn own_addresses_include_every_listener() {
    let more = "ws = [\"127.0.0.2:80\"]\nwss = [\"127.0.0.3:443\"]\n[sip.tls]\nlisten = [\"127.0.0.4:5061\"]\ncert = \"c\"\nkey = \"k\"\n[media]";
    let own = parse(&least("[media]", more)).expect("valid").own_addresses();
    assert_eq!(
        own.iter().map(ToString::to_string).collect::<Vec<_>>(),
        ["127.0.0.1", "127.0.0.2", "127.0.0.3", "127.0.0.4"]
    );
}

#[test]
fn single_address_is_accepted_in_place_of_a_list() {
    let one = parse(&least("[\"127.0.0.1:5060\"]", "\"127.0.0.1:5060 \"")).expect("a list of one");
    assert_eq!(one.sip.udp.len(), 1);
}

#[test]
fn all_errors_are_reported_at_once() {
    let text = least("site = \"s\"", "sight = \"s\"\nwitness = 1")
        .replace("127.0.0.1\"\n", "x\"\nports = [1, 2]\nworker = 2\n");
    let problem = parse(&text).expect_err("four mistakes");
    let lines: Vec<Option<usize>> =
        std::iter::once(&problem).chain(&problem.more).map(|problem| problem.line).collect();
    assert_eq!(lines, [Some(3), Some(4), Some(9), Some(11)], "{problem}");
    assert_eq!(problem.to_string().lines().count(), 4);
}

#[test]
fn two_listeners_on_one_port_are_refused_and_unlikely_settings_warn() {
    let with = |more: &str| parse(&format!("{}{more}", least("[media]", "tcp = [\"127.0.0.1:5060\"]\n[media]")));
    let clash = with("[http]\nlisten = \"127.0.0.1:5060\"\n").expect_err("one port");
    assert!(clash.line == Some(11) && clash.what.contains("already used by [sip] tcp"), "{clash}");
    assert!(with("[http]\nlisten = \"127.0.0.2:5060\"\n").is_ok());
    let closed = "wss = [\"0.0.0.0:8443\", \"0.0.0.0:8443\"]\n[media]";
    let closed = format!("{}[http]\nlisten = \"127.0.0.1:8443\"\n", least("[media]", closed));
    assert_eq!(parse(&closed).expect("there is no certificate: nobody listens there").not_yet().len(), 1);
    let doubts = |more: &str| {
        with(more).expect("a node starts with it").doubted().into_iter().map(|(key, _)| key).collect::<Vec<_>>()
    };
    assert_eq!(doubts(""), [""; 0]);
    assert_eq!(doubts("[cluster]\njoin = [\"127.0.0.2:7060\"]\n"), ["cluster.join"]);
    assert_eq!(doubts("[cluster]\nlisten = \"127.0.0.1:7060\"\njoin = [\"127.0.0.1:7060\"]\n"), ["cluster.join"]);
    assert_eq!(doubts("[cluster]\nlisten = \"127.0.0.1:7060\"\njoin = [\"127.0.0.2:8060\"]\n"), ["cluster.join"]);
    assert_eq!(doubts("ports = [5000, 5999]\nadvertise = \"0.0.0.0\"\n"), ["media.advertise", "media.ports"]);
    for (folder, expected) in [
        ("~/tandem", "write the absolute path"),
        ("data", "relative to the node's working directory"),
        ("/a ", "trailing space"),
    ] {
        let doubts = parse(&least("/a", folder)).expect("a node starts with it").doubted();
        assert!(doubts.len() == 1 && doubts[0].1.contains(expected), "{folder}: {doubts:?}");
    }
}

/// The smallest valid file with this `[cluster]` section, whose first key is on line 10.
fn clustered(keys: &str) -> Result<Config, ConfigFileError> {
    parse(&format!("{}[cluster]\n{keys}\n", least("[media]", "[media]")))
}

#[test]
fn other_nodes_connect_to_the_advertised_address() {
    for (keys, expected) in [
        ("listen = '10.1.2.3:7061'", "10.1.2.3:7061"),
        ("listen = '10.1.2.3:7061'\nadvertise = '198.51.100.7'", "198.51.100.7:7061"),
        ("listen = '0.0.0.0:7061'\nadvertise = '198.51.100.7:17060'", "198.51.100.7:17060"),
        ("listen = '[::]:7061'\nadvertise = '2001:db8::7'", "[2001:db8::7]:7061"),
        ("listen = '10.1.2.3:7061'\nadvertise = 'Fra-1.example'", "fra-1.example:7061"),
    ] {
        assert_eq!(clustered(keys).expect(keys).cluster.advertised(), expected.parse().ok(), "{keys}");
    }
    let named = clustered("listen = '10.1.2.3:7060'\njoin = ['a.example', 'b:7061', '[fe80::1%2]:7062']");
    assert_eq!(named.expect("valid").cluster.seeds(), ["a.example:7060", "b:7061", "[fe80::1%2]:7062"]);
    let own = clustered("listen = '10.1.2.3:7060'\nadvertise = '198.51.100.7'\njoin = '198.51.100.7:7060'");
    assert!(own.expect("valid").doubted()[0].1.contains("names this node"));
}

#[test]
fn a_cluster_address_that_cannot_be_connected_to_is_refused() {
    for (keys, line, words) in [
        ("listen = '0.0.0.0:7060'", 10, "or set `advertise`"),
        ("listen = '[::]:7060'", 10, "or set `advertise`"),
        ("advertise = '198.51.100.7'", 10, "needs `listen`"),
        ("listen = '10.1.2.3:7060'\nadvertise = '0.0.0.0'", 11, "cannot connect to 0.0.0.0"),
        ("listen = '10.1.2.3:7060'\nadvertise = '198.51.100.7:0'", 11, "cannot connect to"),
        ("listen = '10.1.2.3:7060'\nadvertise = 'https://a.example'", 11, "is not a host and port"),
        ("listen = '10.1.2.3:7060'\njoin = '10.1.2.300:7060'", 11, "is not a host and port"),
        ("listen = '10.1.2.3:7060'\nadvertise = 7060", 11, "a quoted string"),
    ] {
        let problem = clustered(keys).expect_err(keys);
        assert!(problem.line == Some(line) && problem.what.contains(words), "{keys}: {problem}");
    }
}

#[test]
fn a_witness_needs_no_sip_or_media_section() {
    let witness = "[node]\nname = 'w'\nsite = 'w'\ndata_dir = '/a'\nwitness = true\n";
    let config = parse(&format!("{witness}[cluster]\nlisten = '127.0.0.9:7060'\n")).expect("valid");
    assert!(config.sip.udp.is_empty() && config.media.addresses().is_empty() && config.doubted().is_empty());
    let alone = parse(witness).expect_err("it has no cluster");
    assert!(alone.line == Some(5) && alone.what.contains("add [cluster]"), "{alone}");
    let carrier = parse(&witness.replace("true", "false")).expect_err("it carries calls").to_string();
    assert!(carrier.contains("there is no [sip]") && carrier.contains("there is no [media]"), "{carrier}");
}
