//! A running service and the shortest way to ask it for things.

use ractor::{Actor, ActorRef};
use raft_store::{
    ActorMessage, DocumentApplyOptions, DocumentApplyOutcome, Handle, Options, StandaloneTransport, TableStoreError,
    Tables,
};
use schema::{Document, Kind, Row, Tables as Rows};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The timeout for a reopened directory to apply its log.
const REOPEN_TIMEOUT: Duration = Duration::from_secs(60);

/// Tables with at least one row of every kind.
pub(crate) const EVERY_KIND: &str = r#"
[[account]]
name = "acme"
currency = "EUR"
billing = "prepaid"
balance = "250.00"
sell_deck = "sell"

[[deck]]
name = "sell"
currency = "EUR"
[[deck.rate]]
prefix = "44"
rate = "0.0100"
from = "2026-01-01T00:00:00Z"
[[deck.rate]]
prefix = "49"
rate = "0.0200"

[[plan]]
name = "retail"
order = "priority"
[[plan.route]]
prefix = "44"
trunks = ["alpha", { trunk = "beta", weight = 30 }]
[[plan.route]]
prefix = "44"
trunks = ["beta"]
hours = "Mon-Fri 08:00-18:00 Europe/Berlin"
[[plan.route]]
prefix = ""
trunks = ["beta"]

[[plan]]
name = "retail2"
[[plan.route]]
prefix = "1"
trunks = ["alpha"]

[[trunk]]
name = "alpha"
[trunk.egress]
gateways = [{ address = "192.0.2.1:5060" }]

[[trunk]]
name = "beta"
channels = 30
[trunk.ingress]
from = ["192.0.2.2/32"]
plan = "retail"
[trunk.egress]
gateways = [{ address = "192.0.2.2:5060", transport = "tcp" }]
register = { registrar = "sip.example.org", username = "u", password = "p" }

[[number]]
number = "+442071230000"
account = "acme"
to = "user:alice"
on_failure = "number:+447700900000"

[[user]]
name = "alice"
account = "acme"
password = "wonderland"
caller = "+442071230001"
plan = "retail"

[[ported]]
number = "+447700900001"
lrn = "+447999000001"

[[dno]]
number = "+448001111111"

[[screen]]
name = "default"
block_called = ["4487"]

[[zone]]
name = "eea"
prefixes = ["33", "49"]

[[state]]
name = "NJ"
prefixes = ["1201"]

[[announcement]]
name = "closed"
audio = "UklGRigAAABXQVZFZm10IBAAAAAHAAEAQB8AAEAfAAABAAgAZGF0YQQAAAD/////"

[[schedule]]
name = "block"
at = "2036-01-01T00:00:00Z"
changes = [{ action = "create", table = "screens", row = '{"name": "later", "block_called": ["4489"]}' }]

[[lookup]]
name = "lrn"
url = "sip:lrn.example"
provides = ["lrn"]

[[band]]
name = "peak"
hours = "Mon-Fri 08:00-18:00 UTC"

[[exchange]]
from = "USD"
to = "EUR"
rate = "0.9213"
since = "2026-01-01T00:00:00Z"

[[group]]
name = "sales"
members = ["number:+447700900111"]

[[menu]]
name = "main"
prompt = "hold-music"
options = [{ digits = "42", to = "group:sales" }]

[[queue]]
name = "support"
max_callers = 42

[[room]]
name = "board"
max_participants = 42

[[template]]
name = 'desk.cfg'
content = 'Old title'

[[brand]]
name = 'brand'
title = 'Old title'

[[mailer]]
name = "relay"
server = "mail.example"
from = "billing@carrier.example"

[[storage]]
name = "all"
cdr_keep_days = 3650

[[sink]]
name = "billing"
kind = "postgres"
url = "postgres://db.example/cdr"

[[product]]
name = "trunk"
fee = [{ name = "service", amount = "15.50" }]

[[profile]]
name = "pbx"
trunk = { codecs = ["PCMA"] }

[[port]]
name = "leaving"
direction = "out"
account = "acme"
numbers = ["+442071230000"]
status = "cancelled"
other_carrier = "Gamma"

[[stream]]
name = "agent"
url = "wss://agent.example/calls"

[[webhook]]
name = "portal"
url = "https://portal.example/events"
secret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
"#;

/// A row of [`EVERY_KIND`] with one value changed, if it has more than its key.
pub(crate) fn altered(row: &Row) -> Option<Row> {
    let json = serde_json::to_string(row).unwrap();
    let other = match row.key().kind() {
        Kind::Account => json.replace("250.00", "1.00"),
        Kind::Deck => json.replace("EUR", "USD"),
        Kind::Rate => json.replace("0.0100", "0.0300"),
        Kind::Plan => json.replace("priority", "weight"),
        Kind::Route => json.replace("\"weight\":30", "\"weight\":31"),
        Kind::Trunk => json.replace("\"channels\":30", "\"channels\":31"),
        Kind::Number => json.replace("447700900000", "447700900009"),
        Kind::User => json.replace("442071230001", "442071230009"),
        Kind::Ported => json.replace("447999000001", "447999000009"),
        // The row is only its key.
        Kind::Dno => return None,
        Kind::Screen => json.replace("4487", "4488"),
        Kind::Exchange => json.replace("0.9213", "0.9214"),
        Kind::Group => json.replace("900111", "900112"),
        Kind::Menu | Kind::Queue | Kind::Room => json.replace("42", "43"),
        Kind::Brand | Kind::Template => json.replace("Old title", "New title"),
        Kind::Mailer => json.replace("mail.example", "other.example"),
        Kind::Storage => json.replace("3650", "3651"),
        Kind::Sink => json.replace("db.example", "other.example"),
        Kind::Product => json.replace("15.5", "16.5"),
        Kind::Profile => json.replace("PCMA", "PCMU"),
        Kind::Port => json.replace("Gamma", "Delta"),
        Kind::Stream => json.replace("agent.example", "other.example"),
        Kind::Webhook => json.replace("portal.example", "other.example"),
        Kind::Zone => json.replace("\"33\"", "\"34\""),
        Kind::State => json.replace("1201", "1973"),
        Kind::Announcement => json.replace("////", "AAAA"),
        Kind::Band => json.replace("08:00", "09:00"),
        Kind::Schedule => json.replace("4489", "4490"),
        Kind::Lookup => json.replace("lrn.example", "other.example"),
    };
    (other != json).then(|| serde_json::from_str(&other).unwrap())
}

/// The tables service on one directory.
pub(crate) struct Fixture {
    pub(crate) handle: Handle,
    actor: ActorRef<ActorMessage>,
    task: tokio::task::JoinHandle<()>,
}

impl Fixture {
    pub(crate) async fn open(dir: &Path) -> Result<Self, TableStoreError> {
        Self::with(Options::new(dir)).await
    }

    pub(crate) async fn with(options: Options) -> Result<Self, TableStoreError> {
        let (service, handle) = open(&options)?;
        let (actor, task) = Actor::spawn(None, service, ()).await.expect("the actor starts");
        // The log is applied once the node leads. An interrupted large change is redone first, which may take longer
        // than the request timeout.
        let began = Instant::now();
        while let Err(error) = handle.read_index().await {
            if !matches!(error, TableStoreError::NoQuorum { .. }) || began.elapsed() > REOPEN_TIMEOUT {
                return Err(error);
            }
        }
        Ok(Self { handle, actor, task })
    }

    /// Stops the service and releases the directory. The actor's task owns the service, so this waits for that task.
    pub(crate) async fn close(self) {
        self.actor.stop(None);
        self.task.await.expect("it stops");
    }

    pub(crate) async fn reopen(self, dir: &Path) -> Self {
        self.close().await;
        Self::open(dir).await.expect("it opens again")
    }

    pub(crate) async fn apply(&self, text: &str) -> Result<DocumentApplyOutcome, TableStoreError> {
        self.handle.apply(document(text), DocumentApplyOptions::default()).await
    }

    pub(crate) async fn prune(&self, text: &str) -> Result<DocumentApplyOutcome, TableStoreError> {
        self.handle.apply(document(text), DocumentApplyOptions { prune: true, ..DocumentApplyOptions::default() }).await
    }

    pub(crate) fn rows(&self) -> Rows {
        self.handle.view().tables().clone()
    }
}

/// Opens the tables of a node that stands alone.
pub(crate) fn open(options: &Options) -> Result<(Tables, Handle), TableStoreError> {
    Tables::open(options, Arc::new(StandaloneTransport))
}

pub(crate) fn document(text: &str) -> Document {
    Document::parse(&[("tables.toml".into(), text.to_owned())]).expect("the document is well formed")
}

/// An account with the least that it needs.
pub(crate) fn account(name: &str) -> String {
    format!("[[account]]\nname = \"{name}\"\ncurrency = \"EUR\"\n")
}
