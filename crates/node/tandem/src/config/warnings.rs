//! Warnings about settings that are valid but probably unintended. The node still starts, since it may have run that
//! way for years. `--check` prints them too.

use super::{Config, ConfigFileError, read};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;

impl Config {
    /// All warnings, each with its line.
    pub(crate) fn doubts(&self, path: &Path) -> Vec<ConfigFileError> {
        let text = read(path).unwrap_or_default();
        self.doubted().into_iter().map(|(key, what)| ConfigFileError::of_key(path, &text, key, &what)).collect()
    }

    pub(super) fn doubted(&self) -> Vec<(&'static str, String)> {
        let mut doubts = Vec::new();
        self.doubt_node(&mut doubts);
        self.doubt_cluster(&mut doubts);
        self.doubt_addresses(&mut doubts);
        doubts
    }

    fn doubt_node(&self, doubts: &mut Vec<(&'static str, String)>) {
        let folder = self.node.data_dir.to_string_lossy();
        if folder.starts_with('~') || folder.contains('$') {
            let text = format!("{folder} is used literally, because no shell expands it; write the absolute path");
            doubts.push(("node.data_dir", text));
        } else if folder.trim() != folder || folder.contains(char::is_control) {
            let text =
                format!("{folder:?} has a leading or trailing space or an invisible character; write only the path");
            doubts.push(("node.data_dir", text));
        } else if !self.node.data_dir.is_absolute() {
            let text = format!("{folder} is relative to the node's working directory; write the absolute path");
            doubts.push(("node.data_dir", text));
        }
    }

    fn doubt_cluster(&self, doubts: &mut Vec<(&'static str, String)>) {
        let cluster = &self.cluster;
        let alone =
            "but without `listen` this node is standalone, with its own tables; write `listen = \"192.0.2.11:7060\"`";
        let is_own = |at: String| [cluster.listen.map(|it| it.to_string()), cluster.advertised()].contains(&Some(at));
        match cluster.listen {
            None if !cluster.join.is_empty() => {
                doubts.push(("cluster.join", format!("it names other nodes, {alone}")));
            }
            None if cluster.tls.is_some() => doubts.push(("cluster.tls", format!("it names certificates, {alone}"))),
            Some(_) if !cluster.join.is_empty() && cluster.seeds().into_iter().all(is_own) => {
                let text = "it names this node, which cannot join itself; leave it empty on the first node, and name that node on all others";
                doubts.push(("cluster.join", text.to_owned()));
            }
            None | Some(_) => {}
        }
        let own =
            [("http", self.http.listen.port())].into_iter().chain(self.sip.udp.iter().map(|at| ("sip", at.port())));
        let is_other = |port: u16| cluster.listen.is_some_and(|listen| listen.port() != port);
        for (section, port) in own.filter(|(_, port)| is_other(*port)) {
            if let Some(at) = cluster.join.iter().find(|at| at.port == Some(port)).map(|at| at.or_port(port)) {
                let text = format!("{at} has the port of [{section}]; use that node's [cluster] listen address");
                doubts.push(("cluster.join", text));
                return;
            }
        }
    }

    fn doubt_addresses(&self, doubts: &mut Vec<(&'static str, String)>) {
        let (media, advertised) = (self.media.addresses(), self.media.advertised());
        for (key, shown) in [("sip.advertise", self.sip.advertise.addresses()), ("media.advertise", &advertised)] {
            if let Some(ip) = shown.iter().find(|ip| ip.is_unspecified()) {
                doubts.push((
                    key,
                    format!("{ip} would be advertised to peers, but is not reachable; write the address that they use to reach this node"),
                ));
            }
        }
        if media.iter().collect::<BTreeSet<&IpAddr>>().len() < media.len() {
            doubts.push(("media.address", "an address is listed twice, which adds no ports; remove one".to_owned()));
        }
        for (key, listeners) in [("sip.udp", &self.sip.udp), ("sip.tcp", &self.sip.tcp)] {
            if listeners.iter().any(|at| at.port() == 0) {
                doubts.push((
                    key,
                    "port 0 selects a different port at each start; write the port that partners use, such as 5060"
                        .to_owned(),
                ));
            }
        }
        let [first, last] = self.media.ports;
        if let Some(at) = self.sip.udp.iter().find(|at| (first..=last).contains(&at.port()) && media.contains(&at.ip()))
        {
            let text = format!("[{first}, {last}] holds port {} of [sip] udp; write a range without it", at.port());
            doubts.push(("media.ports", text));
        }
    }
}
