//! A server that runs, and the shortest way to ask it for things.

use api::Problem;
use control::{ControlPlane, Import, MetricSample, ReplyFuture};
use http_server::{Listener, MetricsRecorder, Options, ReloadHandle, TlsOptions, Token};
use ractor::{Actor, ActorCell};
use schema::Destination;
use serde_json::Value;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::runtime::Runtime;

/// One call, one trunk, one registration.
#[derive(Default)]
pub(crate) struct FakeControl {
    pub(crate) ready: AtomicBool,
    pub(crate) hung_up: AtomicBool,
    pub(crate) history: parking_lot::Mutex<cdr::MemoryStore>,
}

pub(crate) const CALL: &str = "1.1.42";

fn answer<'a, T: Send + 'a>(value: T) -> ReplyFuture<'a, T> {
    Box::pin(async move { Ok(value) })
}

fn call() -> api::Call {
    api::Call {
        id: CALL.into(),
        state: "connected".into(),
        ingress_trunk: "beta".into(),
        ingress_account: Some("acme".into()),
        egress_trunk: "carrier-trunk".into(),
        egress_account: Some("carrier".into()),
        called_out: Some("carrier-prefix-44".into()),
        reason: Some("carrier too dear".into()),
        ..api::Call::default()
    }
}

impl ControlPlane for FakeControl {
    fn place_call(&self, _request: proto::PlaceCallRequest) -> ReplyFuture<'_, proto::CallControlReply> {
        Box::pin(async { Err(Problem::new(503, "this node cannot place calls")) })
    }

    fn control_call(&self, _request: proto::ControlCallRequest) -> ReplyFuture<'_, Option<proto::CallControlReply>> {
        answer(None)
    }

    fn voicemail_audio(&self, _message: mailboxes::Message) -> ReplyFuture<'_, Vec<u8>> {
        Box::pin(async { Err(Problem::new(503, "this node stores no voicemail")) })
    }

    fn query_venue(&self, _query: proto::VisitQuery) -> ReplyFuture<'_, Option<proto::VisitStatus>> {
        answer(Some(proto::VisitStatus::default()))
    }

    fn recording(&self, _id: String) -> ReplyFuture<'_, Option<control::Recording>> {
        answer(None)
    }

    fn mark_recording_deleted(&self, _id: String, _mark: recordings::ObjectName) -> ReplyFuture<'_, ()> {
        Box::pin(async { Err(Problem::new(503, "this node stores no recordings")) })
    }

    fn pause_recording(
        &self,
        _id: String,
        _paused: bool,
        _account: Option<String>,
    ) -> ReplyFuture<'_, Option<switch::RecordingPauseOutcome>> {
        answer(None)
    }

    fn test_call(&self, _trunk: String, _asked: api::TestCall) -> ReplyFuture<'_, api::TestCallReport> {
        Box::pin(async { Err(Problem::new(503, "this node cannot place calls")) })
    }

    fn quality(&self) -> Arc<routing::CarrierRuntimeState> {
        Arc::default()
    }

    fn call_settings(&self) -> Option<(&call::Settings, &call::LocalListeners)> {
        None
    }

    fn query_lookup(&self, _request: lookup::Request) -> ReplyFuture<'_, lookup::Outcome> {
        Box::pin(async { Err(Problem::new(501, "this node makes no lookups")) })
    }

    fn own_trunks(&self) -> ReplyFuture<'_, api::Trunks> {
        self.trunks()
    }

    fn presence(
        &self,
        _users: Vec<Arc<schema::User>>,
    ) -> ReplyFuture<'_, Vec<(messaging::Presence, messaging::MwiSummary)>> {
        answer(Vec::new())
    }

    fn actors(&self, _node: Option<String>) -> ReplyFuture<'_, api::Actors> {
        answer(api::Actors::default())
    }

    fn doctor(&self) -> ReplyFuture<'_, api::Findings> {
        answer(api::Findings::default())
    }

    fn rejections(&self) -> ReplyFuture<'_, api::Rejections> {
        answer(api::Rejections::default())
    }

    fn running_costs(&self, _accounts: Vec<schema::Name>) -> ReplyFuture<'_, control::RunningCosts> {
        answer(control::RunningCosts::default())
    }

    fn sip_addresses(&self) -> api::SipAddresses {
        api::SipAddresses::default()
    }

    fn serves_tcp(&self) -> bool {
        false
    }

    fn check_sync(&self, _user: Arc<schema::User>) -> ReplyFuture<'_, usize> {
        answer(0)
    }

    fn admission(&self) -> Option<&control::NodeAdmissionSettings> {
        None
    }

    fn erase_cdrs(&self, _number: String) -> ReplyFuture<'_, u64> {
        Box::pin(async { Err(control::cdr_search::switched_off()) })
    }

    fn replay_sink(&self, _sink: String, _asked: api::SinkReplay) -> ReplyFuture<'_, api::SinkReplayed> {
        Box::pin(async { Err(Problem::new(404, "this node has no sinks")) })
    }

    fn backup_jobs(&self) -> Option<Arc<control::BackupJobs>> {
        None
    }

    fn backup_nodes(&self) -> Vec<String> {
        Vec::new()
    }

    fn erasures(&self) -> Vec<cdr_store::NumberErasure> {
        Vec::new()
    }

    fn cdrs_expired_before(&self) -> primitives::clock::Wall {
        primitives::clock::Wall(0)
    }

    fn time(&self) -> primitives::clock::Wall {
        api::now()
    }

    fn pending_spans(&self) -> Vec<availability::Span> {
        Vec::new()
    }

    fn diagnostic_bundle(&self) -> ReplyFuture<'_, api::DiagnosticBundle> {
        Box::pin(async { Ok(api::DiagnosticBundle::default()) })
    }

    fn trace_registration(&self, _name: String) -> ReplyFuture<'_, api::RegistrationTrace> {
        Box::pin(async { Ok(api::RegistrationTrace::default()) })
    }

    fn ready(&self) -> Result<(), String> {
        if self.ready.load(Ordering::Relaxed) { Ok(()) } else { Err("the relay is starting".into()) }
    }

    fn cdr_store(&self) -> Option<Arc<dyn cdr::Store>> {
        Some(Arc::new(self.history.lock().clone()))
    }

    fn bans(&self) -> Vec<api::Ban> {
        Vec::new()
    }

    fn lift_ban(&self, _: &str) -> Result<(), api::Problem> {
        Ok(())
    }

    fn samples(&self) -> Vec<MetricSample> {
        vec![MetricSample::new("tandem_node_up", &[("peer", "n2")], 1.0)]
    }

    fn calls(&self, filter: api::CallFilter) -> ReplyFuture<'_, api::Calls> {
        assert!(filter.limit.is_some());
        let fits = filter.trunk.is_none_or(|trunk| trunk == "beta");
        answer(api::Calls { calls: if fits { vec![call()] } else { vec![] }, ..api::Calls::default() })
    }

    fn call(&self, asked: api::CallQuery) -> ReplyFuture<'_, Option<api::Call>> {
        let message = asked.messages.then(|| "BYE sip:h SIP/2.0".to_owned());
        let end = Some("192.0.2.1:5060".to_owned());
        let ladder = vec![api::TraceStep {
            way: "out".into(),
            what: "to carrier-trunk".into(),
            local: end.clone(),
            remote: end,
            message,
            ..api::TraceStep::default()
        }];
        answer((asked.id == CALL).then(|| api::Call { ladder, ..call() }))
    }

    fn subscribe(&self, _: events::Filter, _: Option<events::Cursor>) -> ReplyFuture<'_, events::StreamSubscription> {
        Box::pin(async { Err(api::Problem::new(503, "this server has no event log")) })
    }

    fn deliveries(&self, _: api::DeliveryFilter) -> ReplyFuture<'_, api::Deliveries> {
        answer(api::Deliveries::default())
    }

    fn hangup(&self, id: String) -> ReplyFuture<'_, bool> {
        if id == "panics" {
            panic!("as a handler may");
        }
        self.hung_up.store(id == CALL, Ordering::Relaxed);
        answer(id == CALL)
    }

    fn trunks(&self) -> ReplyFuture<'_, api::Trunks> {
        let gateways =
            vec![api::Gateway { address: "192.0.2.1:5060".into(), state: "up".into(), ..api::Gateway::default() }];
        let of = |name: &str, account: &str| api::Trunk {
            name: name.into(),
            account: Some(account.into()),
            ..api::Trunk::default()
        };
        let trunks = vec![
            api::Trunk { name: "alpha".into(), gateways, ..api::Trunk::default() },
            of("carrier-trunk", "carrier"),
            of("pbx", "acme"),
        ];
        let missing = vec![api::Missing { node: "n2".into(), site: "s2".into(), why: "down".into() }];
        answer(api::Trunks { trunks, missing, ..api::Trunks::default() })
    }

    fn unregister(&self, party: Destination) -> ReplyFuture<'_, bool> {
        answer(party.to_string() == "user:alice")
    }

    fn registrations(&self, _: api::Listing) -> ReplyFuture<'_, api::Registrations> {
        let registrations = vec![api::Registration {
            name: "alice".into(),
            account: Some("acme".into()),
            ..api::Registration::default()
        }];
        answer(api::Registrations { registrations, ..api::Registrations::default() })
    }

    /// Nobody can say anything of `carol`.
    fn registered(&self, destinations: Vec<Destination>) -> ReplyFuture<'_, HashMap<Destination, bool>> {
        let known = destinations.into_iter().filter(|one| one.to_string() != "user:carol");
        answer(known.map(|one| (one.clone(), one.to_string() == "user:alice")).collect())
    }

    fn nodes(&self) -> ReplyFuture<'_, api::Nodes> {
        let nodes = vec![api::Node { name: "n1".into(), ..api::Node::default() }];
        answer(api::Nodes { nodes, ..api::Nodes::default() })
    }

    fn cluster(&self) -> ReplyFuture<'_, api::Cluster> {
        let member =
            api::Member { name: "n1".into(), state: "up".into(), shards_owned: 1024, ..api::Member::default() };
        answer(api::Cluster { id: "c".into(), quorum: true, nodes: vec![member], ..api::Cluster::default() })
    }

    fn drain(&self, asked: api::Drain) -> ReplyFuture<'_, ()> {
        Box::pin(async move {
            let api::Drain { node, draining } = asked;
            if node == "n1" && draining { Ok(()) } else { Err(Problem::new(404, format!("there is no node `{node}`"))) }
        })
    }

    fn rescue(&self, _: api::Rescue) -> ReplyFuture<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    fn resolve(&self, _: api::ResolveRequest, _: schema::revision::Authorship) -> ReplyFuture<'_, api::Resolution> {
        Box::pin(async { Ok(api::Resolution::default()) })
    }

    fn remove(&self, name: String, _: bool) -> ReplyFuture<'_, ()> {
        Box::pin(async move {
            if name == "n2" { Ok(()) } else { Err(Problem::new(404, format!("there is no node `{name}`"))) }
        })
    }

    /// Counts lines; one that says `wrong` is a mistake in the place where it stands.
    fn import(&self, mut import: Import) -> ReplyFuture<'_, api::Imported> {
        Box::pin(async move {
            let read = tokio::task::spawn_blocking(move || {
                let (mut rows, mut rest) = (0, Vec::new());
                while let Some(piece) = import.upload.read()? {
                    rest.extend_from_slice(&piece);
                    let whole = rest.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
                    let lines: Vec<u8> = rest.drain(..whole).collect();
                    for line in lines.split_inclusive(|byte| *byte == b'\n') {
                        rows += 1;
                        if line.starts_with(b"wrong") {
                            return Err(Problem::new(422, "wrong").at(format!("{}:{rows}", import.file)));
                        }
                    }
                }
                import.progress.checking(rows);
                let summary = format!("{:?} by {} replace {}", import.what, import.by.who, import.replace);
                Ok(api::Imported { rows, dry_run: import.dry_run, summary, ..api::Imported::default() })
            });
            read.await.unwrap()
        })
    }

    fn cdrs(&self, filter: api::CdrFilter) -> ReplyFuture<'_, api::Cdrs> {
        let text = |name: &str, value: Option<String>| (name.to_owned(), value.unwrap_or_default());
        let asked =
            [("since", filter.since), ("until", filter.until), ("trunk", filter.trunk), ("after", filter.after)];
        // Like the real export, it has the carrier's columns unless it is for a customer.
        let carrier = (!filter.customer_view).then(|| "carrier-trunk".to_owned());
        let parties = [("account", filter.account), ("egress_trunk", carrier)];
        let row = asked.into_iter().chain(parties).map(|(name, value)| text(name, value)).collect();
        answer(api::Cdrs { cdrs: vec![row], next: "there".into(), ..api::Cdrs::default() })
    }
}

/// A running server. It ends with its runtime.
pub(crate) struct TestServer {
    pub(crate) address: SocketAddr,
    pub(crate) control: Arc<FakeControl>,
    pub(crate) tables: raft_store::Handle,
    pub(crate) token: Option<&'static str>,
    /// Sent as `Tandem-Account`.
    pub(crate) account: Option<&'static str>,
    pub(crate) access: ReloadHandle,
    service: ActorCell,
    pub(crate) runtime: Runtime,
    _dir: tempfile::TempDir,
}

/// The tables end before the test does: RocksDB's threads outlive no static of its library.
impl Drop for TestServer {
    fn drop(&mut self) {
        let ended = self.runtime.block_on(self.service.stop_and_wait(None, Some(Duration::from_secs(20))));
        if !std::thread::panicking() {
            ended.expect("the tables end");
        }
    }
}

pub(crate) fn recorder() -> MetricsRecorder {
    static RECORDER: OnceLock<MetricsRecorder> = OnceLock::new();
    RECORDER.get_or_init(|| MetricsRecorder::install("n1", "s1").unwrap()).clone()
}

impl TestServer {
    pub(crate) fn new() -> Self {
        Self::with(vec![])
    }

    pub(crate) fn with(tokens: Vec<Token>) -> Self {
        Self::serving(tokens, None)
    }

    pub(crate) fn serving(tokens: Vec<Token>, tls: Option<TlsOptions>) -> Self {
        let (dir, runtime) = (tempfile::tempdir().unwrap(), Runtime::new().unwrap());
        let control = Arc::new(FakeControl::default());
        // Before the tables are opened: what is set without a recorder is set nowhere.
        let recorder = recorder();
        let (service, tables) =
            raft_store::Tables::open(&raft_store::Options::new(dir.path()), Arc::new(raft_store::StandaloneTransport))
                .unwrap();
        let options = Options { tokens, tls, ..Options::new("127.0.0.1:0".parse().unwrap()) };
        let (service, access, mut server) = runtime.block_on(async {
            let (service, _) = Actor::spawn(None, service, ()).await.unwrap();
            let listener = Listener::bind(&options).await.unwrap();
            (service.get_cell(), listener.access(), listener.server(control.clone(), tables.clone(), recorder))
        });
        let address = server.address();
        runtime.spawn(async move { server.serve(std::future::pending()).await });
        Self { address, control, tables, token: None, account: None, access, service, runtime, _dir: dir }
    }

    /// Status and body.
    pub(crate) fn ask(&self, method: &str, path: &str, body: Option<Value>) -> (u16, String) {
        let agent: ureq::Agent = ureq::Agent::config_builder().http_status_as_error(false).build().into();
        let mut request = ureq::http::Request::builder().method(method).uri(format!("http://{}{path}", self.address));
        if let Some(token) = self.token {
            request = request.header("authorization", format!("Bearer {token}"));
        }
        if let Some(account) = self.account {
            request = request.header("tandem-account", account);
        }
        let response = match body {
            None => agent.run(request.body(()).unwrap()),
            Some(body) => agent.run(request.header("content-type", "application/json").body(body.to_string()).unwrap()),
        };
        let mut response = response.unwrap();
        if response.body().mime_type() == Some("text/event-stream") {
            // It has no end.
            return (response.status().as_u16(), String::new());
        }
        (response.status().as_u16(), String::from_utf8_lossy(&response.body_mut().read_to_vec().unwrap()).into_owned())
    }

    pub(crate) fn get(&self, path: &str) -> (u16, String) {
        self.ask("GET", path, None)
    }

    /// The body of a success.
    pub(crate) fn json(&self, path: &str) -> Value {
        let (status, text) = self.get(path);
        assert_eq!(status, 200, "{path}: {text}");
        serde_json::from_str(&text).unwrap()
    }
}

pub(crate) fn problem(text: &str) -> Problem {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}
