//! One node of a topology: its node.toml, and the values needed to reach it.

use crate::{Error, rewrite};
use std::net::{IpAddr, SocketAddr};
use toml::{Table, Value};

/// The default API address.
const DEFAULT_API_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 8060);

/// A node. Changes are made in its document, so that fields and document always agree.
#[derive(Clone, PartialEq, Debug)]
pub struct Node {
    /// The node name, unique in the topology.
    pub name: String,
    /// The node's site, which is its failure domain.
    pub site: String,
    /// Whether the node only votes in Raft and carries no calls.
    pub witness: bool,
    /// The node's SIP UDP listeners.
    pub udp: Vec<SocketAddr>,
    /// The node's SIP TCP listeners.
    pub tcp: Vec<SocketAddr>,
    /// The address at which other nodes reach this node.
    pub mesh: SocketAddr,
    /// The nodes to join; empty for the node that creates the cluster.
    pub join: Vec<SocketAddr>,
    /// The node's HTTP API address.
    pub http: SocketAddr,
    /// The node's data directory.
    pub data_dir: String,
    file: String,
    document: Table,
}

impl Node {
    /// Parses a node.toml; `file` is used only in error messages.
    ///
    /// # Errors
    /// Fails if the text is not valid TOML, or lacks the name, site, data directory or cluster address.
    pub fn parse(file: &str, text: &str) -> Result<Self, Error> {
        let document: Table = toml::from_str(text).map_err(|error| Error::toml(file, text, &error))?;
        Self::read(file, document)
    }

    fn read(file: &str, document: Table) -> Result<Self, Error> {
        let page = NamedTomlDocument { file, document: &document };
        Ok(Self {
            name: page.words("node", "name")?,
            site: page.words("node", "site")?,
            witness: page.get("node", "witness").and_then(Value::as_bool).unwrap_or(false),
            udp: page.addresses("sip", "udp")?,
            tcp: page.addresses("sip", "tcp")?,
            mesh: page.address("cluster", "listen", None)?,
            join: page.addresses("cluster", "join")?,
            http: page.address("http", "listen", Some(DEFAULT_API_ADDRESS))?,
            data_dir: page.words("node", "data_dir")?,
            file: file.to_owned(),
            document,
        })
    }

    /// The file that the node's configuration was read from.
    #[must_use]
    pub fn file(&self) -> &str {
        &self.file
    }

    /// The node's configuration as the text of a node.toml.
    #[must_use]
    pub fn to_toml(&self) -> String {
        self.document.to_string()
    }

    /// Sets the data directory.
    #[must_use]
    pub fn with_data_dir(self, data_dir: &str) -> Self {
        self.with("node", "data_dir", Value::from(data_dir)).expect("a folder is what was asked for")
    }

    /// Sets the HTTP API address.
    #[must_use]
    pub fn with_http(self, http: SocketAddr) -> Self {
        self.with("http", "listen", Value::from(http.to_string())).expect("an address is what was asked for")
    }

    /// Sets any key of the node.toml, creating its section if needed.
    ///
    /// # Errors
    /// Fails if the key is one that [`Node`] exposes and the value is invalid for it.
    pub fn with(self, section: &str, key: &str, value: Value) -> Result<Self, Error> {
        let Self { file, mut document, .. } = self;
        let table = document.entry(section).or_insert_with(|| Value::Table(Table::new()));
        let Some(table) = table.as_table_mut() else {
            return Err(Error::key(&file, section, "is not a section", format!("write [{section}]")));
        };
        table.insert(key.to_owned(), value);
        Self::read(&file, document)
    }

    /// Maps every IP address in the document through `to`.
    #[must_use]
    pub fn on_addresses(self, to: &impl Fn(IpAddr) -> IpAddr) -> Self {
        let Self { file, document, .. } = self;
        let mut value = Value::Table(document);
        rewrite::addresses(&mut value, to);
        let Value::Table(document) = value else { unreachable!("a table stays one") };
        Self::read(&file, document).expect("an address that moves is an address still")
    }

    /// The node's main IP address: that of its SIP listener, or of its gRPC listener if it has none for SIP.
    #[must_use]
    pub fn ip(&self) -> IpAddr {
        self.udp.first().or(self.tcp.first()).unwrap_or(&self.mesh).ip()
    }

    /// The base URL of the node's HTTP API.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://{}", self.http)
    }

    /// Every listen address, with its configuration key.
    pub(crate) fn listens(&self) -> Vec<(&'static str, SocketAddr)> {
        let udp = self.udp.iter().map(|address| ("sip.udp", *address));
        let tcp = self.tcp.iter().map(|address| ("sip.tcp", *address));
        udp.chain(tcp).chain([("cluster.listen", self.mesh), ("http.listen", self.http)]).collect()
    }
}

/// A document, and its name for messages.
struct NamedTomlDocument<'a> {
    file: &'a str,
    document: &'a Table,
}

impl NamedTomlDocument<'_> {
    fn get(&self, section: &str, key: &str) -> Option<&Value> {
        self.document.get(section)?.get(key)
    }

    fn wrong(&self, section: &str, key: &str, what: impl Into<String>, hint: impl Into<String>) -> Error {
        Error::key(self.file, format!("{section}.{key}"), what, hint)
    }

    fn words(&self, section: &str, key: &str) -> Result<String, Error> {
        match self.get(section, key).map(Value::as_str) {
            Some(Some(text)) if !text.is_empty() => Ok(text.to_owned()),
            Some(_) => Err(self.wrong(section, key, "is not a string", "write it in quotes")),
            None => Err(self.wrong(section, key, "is missing", format!("add it to [{section}]"))),
        }
    }

    fn address(&self, section: &str, key: &str, absent: Option<SocketAddr>) -> Result<SocketAddr, Error> {
        match (self.get(section, key), absent) {
            (Some(value), _) => self.one_address(section, key, value),
            (None, Some(absent)) => Ok(absent),
            (None, None) => Err(self.wrong(section, key, "is missing", "write it as \"127.0.1.1:7060\"")),
        }
    }

    fn addresses(&self, section: &str, key: &str) -> Result<Vec<SocketAddr>, Error> {
        let Some(value) = self.get(section, key) else { return Ok(Vec::new()) };
        let list = value.as_array().ok_or_else(|| self.wrong(section, key, "is not a list", "write it in [ ]"))?;
        list.iter().map(|item| self.one_address(section, key, item)).collect()
    }

    fn one_address(&self, section: &str, key: &str, value: &Value) -> Result<SocketAddr, Error> {
        let text = value.as_str().unwrap_or_default();
        let hint = "write address and port, such as \"127.0.1.1:7060\"";
        text.parse().map_err(|_| self.wrong(section, key, format!("`{text}` is not an address"), hint))
    }
}
