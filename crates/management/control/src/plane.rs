//! The interface to live state that the HTTP server uses, so that it can be tested without a switch.
//!
//! No method has a default, because a forgotten one would report an empty success.

use crate::imports::Import;
use crate::sample::MetricSample;
use api::Problem;
use ledger::credit::Money;
use primitives::clock::Wall;
use schema::{Destination, Name};
use std::collections::{BTreeMap, HashMap};
use std::pin::Pin;
use std::sync::Arc;

/// A boxed future result. The caller applies its own timeout.
pub type ReplyFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, Problem>> + Send + 'a>>;

/// The cost so far of active calls, which is not posted until they end.
#[derive(Debug, Default)]
pub struct RunningCosts {
    /// The cost per account, in its currency. Accounts without any are omitted.
    pub costs: BTreeMap<Name, Money>,
    /// The nodes that did not respond.
    pub missing: Vec<api::Missing>,
}

/// A call's recording, whose objects have been located.
pub struct Recording {
    pub(crate) call: String,
    pub(crate) names: Vec<recordings::ObjectName>,
    pub(crate) timeline: recordings::Timeline,
    pub(crate) missing: Vec<api::Missing>,
    pub(crate) fetch: Box<dyn Fn(recordings::ObjectName) -> RecordingObjectFuture + Send + Sync>,
}

/// The content of one object of a recording.
type RecordingObjectFuture = futures_util::future::BoxFuture<'static, std::io::Result<bytes::Bytes>>;

/// The cluster's live state, as queried from one node. Results list the nodes that did not respond.
pub trait ControlPlane: Send + Sync + 'static {
    /// Checks whether the node accepts calls.
    ///
    /// # Errors
    /// Returns the reason if it does not.
    fn ready(&self) -> Result<(), String>;

    /// Current metric samples for trunks, peer nodes and the machine. Called on a blocking thread.
    fn samples(&self) -> Vec<MetricSample>;

    /// The live calls that match, at most [`CallFilter::limit`](api::CallFilter::limit), which is always set.
    /// Nodes of an older release also return those of other accounts.
    fn calls(&self, filter: api::CallFilter) -> ReplyFuture<'_, api::Calls>;

    /// One call with its SIP trace, including an ended call while a node still keeps it. `None` only if no node has it.
    /// Fails if a node that could have it does not respond.
    fn call(&self, asked: api::CallQuery) -> ReplyFuture<'_, Option<api::Call>>;

    /// Ends a call on whichever node has it; `false` if there is none with this ID. Otherwise as
    /// [`ControlPlane::call`].
    fn hangup(&self, id: String) -> ReplyFuture<'_, bool>;

    /// Places a call from this node, or from another if this one takes none.
    fn place_call(&self, request: proto::PlaceCallRequest) -> ReplyFuture<'_, proto::CallControlReply>;

    /// Reads the actions of a live call, or adds one. Otherwise as [`ControlPlane::call`].
    fn control_call(&self, request: proto::ControlCallRequest) -> ReplyFuture<'_, Option<proto::CallControlReply>>;

    /// A message or greeting as a WAV file. Fails with 503 while no node that has it responds.
    fn voicemail_audio(&self, message: mailboxes::Message) -> ReplyFuture<'_, Vec<u8>>;

    /// Asks the coordinator of a queue or room; `None` if it does not respond.
    fn query_venue(&self, query: proto::VisitQuery) -> ReplyFuture<'_, Option<proto::VisitStatus>>;

    /// The recording of a live or ended call. Otherwise as [`ControlPlane::call`].
    fn recording(&self, id: String) -> ReplyFuture<'_, Option<Recording>>;

    /// Stores the `mark` of a deletion with a recording. It fails with 503 unless every reachable copy has it.
    fn mark_recording_deleted(&self, id: String, mark: recordings::ObjectName) -> ReplyFuture<'_, ()>;

    /// Pauses or resumes a live call's recording, which must be that of `account` if there is one. Otherwise as
    /// [`ControlPlane::call`].
    fn pause_recording(
        &self,
        id: String,
        paused: bool,
        account: Option<String>,
    ) -> ReplyFuture<'_, Option<switch::RecordingPauseOutcome>>;

    /// Calls a number from this node through one trunk, even a disabled one, and reports the result when the call is
    /// over.
    fn test_call(&self, trunk: String, asked: api::TestCall) -> ReplyFuture<'_, api::TestCallReport>;

    /// The state of every trunk, sorted by name.
    fn trunks(&self) -> ReplyFuture<'_, api::Trunks>;

    /// Recent call quality per trunk.
    fn quality(&self) -> Arc<routing::CarrierRuntimeState>;

    /// The call settings and listeners of this node, with which it builds INVITEs.
    fn call_settings(&self) -> Option<(&call::Settings, &call::LocalListeners)>;

    /// Queries a lookup server from this node, as a call does.
    fn query_lookup(&self, request: lookup::Request) -> ReplyFuture<'_, lookup::Outcome>;

    /// Like [`ControlPlane::trunks`], from this node's state only.
    fn own_trunks(&self) -> ReplyFuture<'_, api::Trunks>;

    /// A page of registration bindings. Nodes of an older release also return those of other accounts.
    fn registrations(&self, listing: api::Listing) -> ReplyFuture<'_, api::Registrations>;

    /// Removes all bindings of a SIP user or trunk; `false` if it has none.
    fn unregister(&self, party: Destination) -> ReplyFuture<'_, bool>;

    /// Whether each of these SIP users and trunks is registered. Those whose state is currently unknown are omitted.
    fn registered(&self, destinations: Vec<Destination>) -> ReplyFuture<'_, HashMap<Destination, bool>>;

    /// The presence and the voice messages of each of these SIP users.
    fn presence(
        &self,
        users: Vec<Arc<schema::User>>,
    ) -> ReplyFuture<'_, Vec<(messaging::Presence, messaging::MwiSummary)>>;

    /// Opens a stream of the cluster's events after `cursor`, or else at the present.
    fn subscribe(
        &self,
        filter: events::Filter,
        cursor: Option<events::Cursor>,
    ) -> ReplyFuture<'_, events::StreamSubscription>;

    /// Recent webhook requests of all nodes, the newest first.
    fn deliveries(&self, filter: api::DeliveryFilter) -> ReplyFuture<'_, api::Deliveries>;

    /// The supervision tree of the named node, or else of this one.
    fn actors(&self, node: Option<String>) -> ReplyFuture<'_, api::Actors>;

    /// What is wrong with the cluster, its trunks, its customers and its calls.
    fn doctor(&self) -> ReplyFuture<'_, api::Findings>;

    /// Versions, findings, tables, and every node's metrics and log, for a bug report.
    fn diagnostic_bundle(&self) -> ReplyFuture<'_, api::DiagnosticBundle>;

    /// Starts or prolongs the capture of the REGISTER transactions of a SIP user, trunk or IP address on all nodes,
    /// and returns its messages so far.
    fn trace_registration(&self, name: String) -> ReplyFuture<'_, api::RegistrationTrace>;

    /// The sources that failed authentication on any node, the most recent first.
    fn rejections(&self) -> ReplyFuture<'_, api::Rejections>;

    /// The cost so far of these accounts' active calls.
    fn running_costs(&self, accounts: Vec<Name>) -> ReplyFuture<'_, RunningCosts>;

    /// The active bans.
    fn bans(&self) -> Vec<api::Ban>;

    /// Lifts a ban on all reachable nodes.
    ///
    /// # Errors
    /// `subject` is malformed or not banned.
    fn lift_ban(&self, subject: &str) -> Result<(), Problem>;

    /// The nodes of the cluster.
    fn nodes(&self) -> ReplyFuture<'_, api::Nodes>;

    /// Where peers send their calls and registrations.
    fn sip_addresses(&self) -> api::SipAddresses;

    /// Whether this node accepts SIP over TCP on every port on which it accepts UDP.
    fn serves_tcp(&self) -> bool;

    /// Sends a NOTIFY for the event `check-sync` to a user's phones, and returns how many accepted it.
    fn check_sync(&self, user: Arc<schema::User>) -> ReplyFuture<'_, usize>;

    /// The cluster as this node sees it.
    fn cluster(&self) -> ReplyFuture<'_, api::Cluster>;

    /// What this node needs to admit new hosts, if it has the CA's key and serves HTTPS.
    fn admission(&self) -> Option<&crate::NodeAdmissionSettings>;

    /// Starts draining a node, or returns it to service. Its calls and shards move to other nodes while it keeps
    /// running.
    fn drain(&self, asked: api::Drain) -> ReplyFuture<'_, ()>;

    /// Permanently removes a node from the cluster. Without `force`, it fails if that could lose data.
    fn remove(&self, name: String, force: bool) -> ReplyFuture<'_, ()>;

    /// Continues without all other nodes, which are permanently lost.
    fn rescue(&self, asked: api::Rescue) -> ReplyFuture<'_, ()>;

    /// Makes all nodes continue with this node's history, and lists what diverged nodes had.
    fn resolve(
        &self,
        request: api::ResolveRequest,
        by: schema::revision::Authorship,
    ) -> ReplyFuture<'_, api::Resolution>;

    /// Imports a whole file as one revision. The import is atomic: an error in the last line leaves the tables
    /// unchanged.
    fn import(&self, import: Import) -> ReplyFuture<'_, api::Imported>;

    /// The matching CDRs, oldest first, at most [`CdrFilter::limit`](api::CdrFilter::limit), which is always set.
    fn cdrs(&self, filter: api::CdrFilter) -> ReplyFuture<'_, api::Cdrs>;

    /// Erases a subscriber's number from the embedded CDR history, and from the database that answers searches.
    /// Returns how many CDRs had it.
    fn erase_cdrs(&self, number: String) -> ReplyFuture<'_, u64>;

    /// Runs one step of sending CDRs to a sink again.
    fn replay_sink(&self, sink: String, asked: api::SinkReplay) -> ReplyFuture<'_, api::SinkReplayed>;

    /// The node's backup jobs, if it has `[backup]`.
    fn backup_jobs(&self) -> Option<Arc<crate::BackupJobs>>;

    /// The names of the members that schedule backups.
    fn backup_nodes(&self) -> Vec<String>;

    /// The erasures that a backup must carry. It may block.
    fn erasures(&self) -> Vec<cdr_store::NumberErasure>;

    /// The time before which CDRs have certainly expired; 0 if none has.
    fn cdrs_expired_before(&self) -> Wall;

    /// This node's time, unless a majority of the clocks contradicts it.
    fn time(&self) -> Wall;

    /// The outages and the time in service that this node has not yet replicated.
    fn pending_spans(&self) -> Vec<availability::Span>;

    /// The cluster's CDR history, or `None` if it is switched off. Its methods block.
    fn cdr_store(&self) -> Option<Arc<dyn cdr::Store>>;
}
