//! Conflicts between sections.

use super::Config;
use std::net::SocketAddr;

impl Config {
    /// Finds listeners with conflicting ports, which would otherwise fail with "address in use".
    pub(super) fn clashes(&self) -> Vec<(&'static str, String)> {
        let tcp = self.sip.tcp.iter().map(|at| ("sip.tcp", *at));
        let tls = self.sip.tls.table().into_iter().flat_map(|tls| &tls.listen).map(|at| ("sip.tls.listen", *at));
        let wss = self.sip.opened_wss().iter().map(|at| ("sip.wss", *at));
        let ws = self.sip.ws.iter().map(|at| ("sip.ws", *at)).chain(wss);
        let cluster = self.cluster.listen.iter().map(|at| ("cluster.listen", *at));
        let portal = self.http.portal_listen().map(|at| ("http.portal.listen", at));
        let all: Vec<(&'static str, SocketAddr)> =
            tcp.chain(tls).chain(ws).chain(cluster).chain([("http.listen", self.http.listen)]).chain(portal).collect();
        let clash = |(at, (key, address)): (usize, &(&'static str, SocketAddr))| {
            let (first, _) = all[..at].iter().find(|(_, other)| is_one_port(*other, *address))?;
            let (section, name) = first.rsplit_once('.')?;
            let what = format!("{address} is already used by [{section}] {name}; give each its own port");
            Some((*key, what))
        };
        all.iter().enumerate().filter_map(clash).collect()
    }
}

/// Whether two listen addresses conflict. Port 0 means any free port.
fn is_one_port(one: SocketAddr, other: SocketAddr) -> bool {
    let is_of_all = one.ip().is_unspecified() || other.ip().is_unspecified();
    one.port() != 0
        && one.port() == other.port()
        && (one.ip() == other.ip() || is_of_all && one.is_ipv4() == other.is_ipv4())
}
