//! The API's backend for live state, aggregated from this node and all others that respond. It makes no call decisions.

mod actors;
mod aors;
mod backup;
pub(crate) mod balances;
mod bans;
mod bundle;
mod call_control;
mod cluster;
mod copies;
mod doctor;
mod erasure;
mod events;
mod explain;
mod fraud;
mod history;
mod imports;
mod local;
mod merge;
mod node_query;
mod outages;
mod peers;
mod query_dispatcher;
mod recording_disk;
mod recordings;
mod records;
mod recovery;
mod register_traces;
mod registrations;
mod rejections;
mod replay;
mod resolution;
mod restore;
mod samples;
mod services;
mod settings;
mod spending;
mod test_call;
mod traces;
mod traffic;
mod voicemail;

use crate::node::machine::HostMonitor;
use crate::storage::policy::{NodeStorageSettings, StoragePolicy};
use crate::{ControlPlane, Import, MetricSample, ReplyFuture};
use ::events::{Cursor, Filter, StreamSubscription};
use api::Problem;
use local::{LocalResponder, parse};
use node_query::{NodeQuery, NodeReply as RenderedTrace, Page};
use peers::{PeerReplies, Peers, pages};
use placement::NodeId;
use primitives::clock::Wall;
use query_dispatcher::QueryDispatcher;
use schema::Destination;
use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use switch::Components;
use switch::Node;
use tokio::time::Instant;

pub use services::{ServiceOptions, Services};

/// The cluster's live state, as seen from this node.
pub struct Control {
    parts: Arc<Components>,
    local: Arc<LocalResponder>,
    peers: Peers,
    admission: Option<crate::NodeAdmissionSettings>,
    /// The database that replaces the embedded CDR store, if one is configured.
    external_store: OnceLock<Arc<dyn cdr::Store>>,
    backup_parts: Vec<backup::BackupHandlers>,
    backup_jobs: parking_lot::Mutex<Option<Arc<crate::BackupJobs>>>,
    uptime: parking_lot::Mutex<availability::NodeUptime>,
    /// Notified once per second with the update of the gauges, which spares an idle node a timer.
    second: tokio::sync::Notify,
    essential_calls: crate::changes::essential_calls::EssentialCallDefects,
    cdr_readings: Arc<parking_lot::Mutex<doctor::CdrReadings>>,
    /// The findings of `cdr_readings`, for the times when those are being read.
    last_cdr_findings: parking_lot::Mutex<Vec<api::Finding>>,
    /// The series of `tandem_findings`; empty unless this node reports for the cluster.
    finding_samples: parking_lot::Mutex<Vec<MetricSample>>,
}

impl Control {
    /// Creates the backend for a running node, which from now on also answers other nodes' queries.
    ///
    /// # Errors
    /// The event log cannot be opened.
    fn new(
        node: &Node,
        machine: Arc<HostMonitor>,
        options: cdr_store::Options,
        event_storage: ::events::Storage,
        settings: NodeStorageSettings,
    ) -> Result<Self, ::events::Error> {
        let parts = Arc::clone(node.components());
        let policy =
            Arc::new(StoragePolicy::new(Arc::clone(&parts), &node.options().data_dir, settings, options.is_on));
        let history = history::open(Arc::clone(&parts), Arc::clone(&policy), node.options().site.clone(), options);
        let events = events::open(node, event_storage, history.clone(), Arc::clone(&policy))?;
        let local = Arc::new(LocalResponder::new(node, machine, events, history, policy));
        node.set_query_handler(Arc::new(QueryDispatcher::new(Arc::clone(&local))));
        let peers = Peers::new(Arc::clone(&parts));
        Ok(Self {
            peers,
            backup_parts: copies::backup_parts(),
            parts,
            local,
            admission: None,
            external_store: OnceLock::new(),
            essential_calls: Default::default(),
            cdr_readings: Arc::default(),
            last_cdr_findings: parking_lot::Mutex::default(),
            finding_samples: parking_lot::Mutex::default(),
            backup_jobs: parking_lot::Mutex::default(),
            uptime: parking_lot::Mutex::default(),
            second: tokio::sync::Notify::new(),
        })
    }

    /// Collects pages from all nodes, this node's first.
    async fn gather<T>(
        &self,
        limit: usize,
        question: impl Fn(Option<String>, usize) -> NodeQuery,
        read: fn(RenderedTrace) -> Option<Page<T>>,
    ) -> Result<PeerReplies<Page<T>>, Problem> {
        let (own, others) = tokio::join!(self.own(limit, &question, read), self.peers.gather(limit, &question, read));
        let PeerReplies { mut replies, missing } = others;
        replies.insert(0, (self.parts.cluster.own_node_id(), own?));
        Ok(PeerReplies { replies, missing })
    }

    /// Collects pages from this node only.
    async fn own<T>(
        &self,
        limit: usize,
        question: impl Fn(Option<String>, usize) -> NodeQuery,
        read: fn(RenderedTrace) -> Option<Page<T>>,
    ) -> Result<Page<T>, Problem> {
        let here = |asked: NodeQuery| async move {
            let replies = self.local.answer(asked).await;
            if let RenderedTrace::Refused { why } = replies {
                return Err(why);
            }
            read(replies).ok_or_else(|| "sent an unexpected response".to_owned())
        };
        // Local queries need no timeout.
        let with_long_timeout = Instant::now() + Duration::from_secs(3600);
        match pages(limit, with_long_timeout, question, here).await {
            (page, None) => Ok(page),
            (_, Some(why)) => Err(Problem::new(500, format!("this node {why}"))),
        }
    }

    /// Adds the accounts of a live call's trunks, which a node of an older release does not report.
    fn add_accounts(&self, call: &mut api::Call) {
        if call.ingress_account.is_none() && call.egress_account.is_none() {
            let view = self.parts.tables.view();
            let account = |trunk: &str| Some(view.trunk(trunk)?.account.as_deref()?.to_owned());
            (call.ingress_account, call.egress_account) = (account(&call.ingress_trunk), account(&call.egress_trunk));
        }
    }

    /// Marks the trunks that routing currently skips.
    fn mark_disabled(&self, mut trunks: Vec<api::Trunk>) -> Vec<api::Trunk> {
        let (view, now) = (self.parts.tables.view(), supervise::now().wall);
        for trunk in &mut trunks {
            if let Some(row) = view.trunk(&trunk.name).filter(|row| row.is_disabled(now)) {
                trunk.disabled = true;
                trunk.disabled_until = row.disabled_until.filter(|_| !row.disabled).map(api::show_time);
            }
        }
        trunks
    }

    /// Pairs each node that did not respond to a query with its node ID.
    fn numbered(&self, missing: Vec<api::Missing>) -> Vec<(NodeId, api::Missing)> {
        let replicated = self.parts.cluster.replicated_state();
        let number = |one: &api::Missing| replicated.member_named(&one.node).map(|member| member.id);
        missing.into_iter().filter_map(|one| Some((number(&one)?, one))).collect()
    }

    /// Handles a call that no responding node has.
    fn not_found(&self, id: &str, silent: Vec<(NodeId, api::Missing)>) -> Result<(), Problem> {
        let Some(name) = parse(id) else { return Ok(()) };
        let replicated = self.parts.cluster.replicated_state();
        let holders: Vec<NodeId> = replicated.shard(name.shard).owners_since(name.epoch).collect();
        certain(id, &holders, silent)
    }
}

/// Checks that a call is certainly not found. Fails if a node that could have the call did not respond.
fn certain(id: &str, holders: &[NodeId], silent: Vec<(NodeId, api::Missing)>) -> Result<(), Problem> {
    match silent.into_iter().find(|(node, _)| holders.contains(node)) {
        Some((_, api::Missing { node, why, .. })) => {
            let what = format!("call `{id}` may be on node {node}, which does not answer: {why}");
            Err(Problem::new(503, what).hint("try again when `tandem nodes` shows that node as up"))
        }
        None => Ok(()),
    }
}

impl ControlPlane for Control {
    fn call_settings(&self) -> Option<(&call::Settings, &call::LocalListeners)> {
        Some((self.parts.calls.settings()?, &self.parts.locals))
    }

    fn query_lookup(&self, request: lookup::Request) -> ReplyFuture<'_, lookup::Outcome> {
        Box::pin(async move { Ok(self.parts.query_lookup_server(request).await) })
    }

    fn quality(&self) -> Arc<routing::CarrierRuntimeState> {
        Arc::clone(&self.parts.trunks.quality)
    }

    fn ready(&self) -> Result<(), String> {
        let cluster = &self.parts.cluster;
        if cluster.replicated_state().member(cluster.own_node_id()).is_some_and(|member| member.witness) {
            return Err("the node is a witness and takes no calls".to_owned());
        }
        if cluster.has_lost_uplink() {
            return Err("uplink lost: SIP peers answer other nodes but not this one; the node returns to service when they answer again".to_owned());
        }
        self.parts.calls.check_accepts_new_call().map_err(|why| match why {
            "stopping" => "the node is shutting down".to_owned(),
            // A node that cannot store CDRs drains itself.
            "no_shard" if self.parts.cdr.can_store_new_call() => {
                "the node is drained, or has no shard of the cluster yet; new calls go to the others".to_owned()
            }
            "tables_astray" => "the node's tables have diverged from the cluster's".to_owned(),
            _ => "CDRs cannot be stored: check the disk of data_dir".to_owned(),
        })?;
        if self.parts.cluster.has_finished_starting() {
            return Ok(());
        }
        Err("the node is joining the cluster".to_owned())
    }

    fn admission(&self) -> Option<&crate::NodeAdmissionSettings> {
        self.admission.as_ref()
    }

    fn actors(&self, node: Option<String>) -> ReplyFuture<'_, api::Actors> {
        Box::pin(self.actors_of(node))
    }

    fn doctor(&self) -> ReplyFuture<'_, api::Findings> {
        Box::pin(async move { Ok(self.findings(doctor::FindingsPurpose::Request).await) })
    }

    fn diagnostic_bundle(&self) -> ReplyFuture<'_, api::DiagnosticBundle> {
        Box::pin(self.collect_bundle())
    }

    fn trace_registration(&self, name: String) -> ReplyFuture<'_, api::RegistrationTrace> {
        Box::pin(async move { Ok(self.read_register_captures(name).await) })
    }

    fn rejections(&self) -> ReplyFuture<'_, api::Rejections> {
        Box::pin(async move { Ok(self.rejected_sources().await) })
    }

    fn running_costs(&self, accounts: Vec<schema::Name>) -> ReplyFuture<'_, crate::RunningCosts> {
        Box::pin(async move { Ok(self.unbilled(&accounts).await) })
    }

    fn sip_addresses(&self) -> api::SipAddresses {
        let (replicated, transports) = (self.parts.cluster.replicated_state(), &self.parts.transports);
        let listener = |site: &str, address: &str, transport: sip::Transport| api::SipAddress {
            site: site.to_owned(),
            address: address.to_owned(),
            transport: transport.param().to_owned(),
        };
        let mut addresses = Vec::new();
        for member in replicated.members().values().filter(|member| !member.witness) {
            addresses.extend(member.sip.iter().map(|address| listener(&member.site, address, sip::Transport::Udp)));
        }
        if addresses.is_empty() {
            for (transport, _, advertised) in transports.locals() {
                addresses.push(listener(&self.local.site, &transports.host(transport, advertised), transport));
            }
        }
        addresses.sort();
        api::SipAddresses { addresses }
    }

    fn serves_tcp(&self) -> bool {
        let locals = self.parts.transports.locals();
        let ports = |wanted: sip::Transport| locals.iter().filter(move |it| it.0 == wanted).map(|it| it.2.port());
        ports(sip::Transport::Udp).all(|udp| ports(sip::Transport::Tcp).any(|tcp| tcp == udp))
    }

    fn check_sync(&self, user: Arc<schema::User>) -> ReplyFuture<'_, usize> {
        Box::pin(async move { Ok(self.parts.notify_phones(&user, "check-sync;reboot=false", None).await) })
    }

    fn bans(&self) -> Vec<api::Ban> {
        bans::list(&self.parts)
    }

    fn lift_ban(&self, subject: &str) -> Result<(), Problem> {
        bans::lift(&self.parts, subject)
    }

    fn samples(&self) -> Vec<MetricSample> {
        let mut all = samples::of(&self.parts);
        all.extend(self.local.machine.samples());
        all.extend(self.finding_samples.lock().iter().cloned());
        all.extend(self.storage_samples());
        all.push(MetricSample::new("tandem_store_cache_bytes", &[], kv_store::budget::cached_bytes() as f64));
        all.extend(self.copy_samples());
        let is_overdue = self.local.policy.is_backup_overdue();
        all.extend(is_overdue.map(|it| MetricSample::new("tandem_backup_overdue", &[], f64::from(it))));
        let lag = |(name, lag): (String, Duration)| {
            MetricSample::new("tandem_webhook_lag_seconds", &[("webhook", &*name)], lag.as_secs_f64())
        };
        all.extend(self.events().lags().into_iter().map(lag));
        all.extend(crate::live::balances::samples(&self.parts.tables));
        all.extend(crate::routes::route_health::samples(&self.parts.trunks.quality));
        all.extend(crate::billing::incidents::samples(&self.parts.tables));
        all.extend(crate::changes::schedules::sample(&self.parts.tables));
        all.extend(crate::mail::samples(&self.parts.tables));
        all
    }

    fn calls(&self, filter: api::CallFilter) -> ReplyFuture<'_, api::Calls> {
        Box::pin(async move {
            let api::CallFilter { trunk, account, call_id, after: begin, limit } = filter;
            let limit = limit.unwrap_or(api::DEFAULT_LISTING_ROWS);
            if let Some(id) = begin.as_ref().filter(|id| parse(id).is_none()) {
                let what = format!("`{id}` is not a valid call ID");
                return Err(Problem::new(400, what).field("after").hint("use the last ID of the previous listing"));
            }
            let question = |after: Option<String>, limit| NodeQuery::Calls {
                trunk: trunk.clone(),
                account: account.clone(),
                call_id: call_id.clone(),
                after: after.or_else(|| begin.clone()),
                limit,
            };
            let read = |reply| if let RenderedTrace::Calls(page) = reply { Some(page) } else { None };
            let PeerReplies { mut replies, mut missing } = self.gather(limit, question, read).await?;
            // An older node ignores this filter, and would seem to have found all its calls.
            for older in self
                .parts
                .cluster
                .replicated_state()
                .members()
                .values()
                .filter(|it| call_id.is_some() && it.protocol < 19)
            {
                replies.retain(|(node, _)| *node != older.id);
                let why = "its release cannot search by Call-ID".to_owned();
                missing.push(api::Missing { node: older.name.to_string(), site: older.site.to_string(), why });
            }
            let (mut calls, more) = merge::calls(replies.into_iter().map(|(_, page)| page), limit);
            calls.iter_mut().for_each(|call| self.add_accounts(call));
            let next = calls.last().filter(|_| more).map(|call| call.id.clone());
            Ok(api::Calls { calls, more, next, missing })
        })
    }

    fn call(&self, asked: api::CallQuery) -> ReplyFuture<'_, Option<api::Call>> {
        Box::pin(async move {
            let api::CallQuery { id, messages } = asked;
            // A call that has moved has a part on every node that served it.
            let read = |reply| if let RenderedTrace::Call { call } = reply { Some(call) } else { None };
            let question = NodeQuery::Call { id: id.clone(), messages };
            let (own, others) = tokio::join!(self.local.call(&id, messages), self.peers.ask(&question, read));
            let parts =
                own.into_iter().chain(others.replies.into_iter().filter_map(|(_, part)| part.map(|part| *part)));
            match merge::call(parts, &others.missing) {
                Some(call) => Ok((!self.is_trace_erased(&call)).then_some(call)),
                None => self.not_found(&id, self.numbered(others.missing)).map(|()| None),
            }
        })
    }

    fn voicemail_audio(&self, message: mailboxes::Message) -> ReplyFuture<'_, Vec<u8>> {
        Box::pin(async move { self.voicemail_wav(&message).await })
    }

    fn recording(&self, id: String) -> ReplyFuture<'_, Option<crate::Recording>> {
        Box::pin(async move { self.locate_recording(&id).await })
    }

    fn mark_recording_deleted(&self, id: String, mark: ::recordings::ObjectName) -> ReplyFuture<'_, ()> {
        Box::pin(self.mark_recording(id, mark))
    }

    fn query_venue(&self, query: proto::VisitQuery) -> ReplyFuture<'_, Option<proto::VisitStatus>> {
        Box::pin(async move { Ok(self.parts.calls.query_queue_or_room(query).await) })
    }

    fn pause_recording(
        &self,
        id: String,
        paused: bool,
        account: Option<String>,
    ) -> ReplyFuture<'_, Option<switch::RecordingPauseOutcome>> {
        Box::pin(self.pause_anywhere(id, paused, account))
    }

    fn place_call(&self, request: proto::PlaceCallRequest) -> ReplyFuture<'_, proto::CallControlReply> {
        Box::pin(self.place_anywhere(request))
    }

    fn control_call(&self, request: proto::ControlCallRequest) -> ReplyFuture<'_, Option<proto::CallControlReply>> {
        Box::pin(self.control_anywhere(request))
    }

    fn hangup(&self, id: String) -> ReplyFuture<'_, bool> {
        Box::pin(async move {
            if self.local.hangup(&id) {
                return Ok(true);
            }
            let read =
                |reply| if let RenderedTrace::Hangup { found } = reply { Some(found.then_some(())) } else { None };
            match self.peers.find(&NodeQuery::Hangup { id: id.clone() }, read).await {
                Ok(()) => Ok(true),
                Err(silent) => self.not_found(&id, silent).map(|()| false),
            }
        })
    }

    fn test_call(&self, trunk: String, asked: api::TestCall) -> ReplyFuture<'_, api::TestCallReport> {
        Box::pin(self.place_test_call(trunk, asked))
    }

    fn trunks(&self) -> ReplyFuture<'_, api::Trunks> {
        Box::pin(async move {
            let read = |reply| if let RenderedTrace::Trunks(page) = reply { Some(page) } else { None };
            let PeerReplies { replies, missing } =
                self.gather(usize::MAX, |after, _| NodeQuery::Trunks { after }, read).await?;
            Ok(api::Trunks {
                trunks: self.mark_disabled(merge::trunks(replies.into_iter().map(|(_, page)| page))),
                missing,
                ..api::Trunks::default()
            })
        })
    }

    fn own_trunks(&self) -> ReplyFuture<'_, api::Trunks> {
        Box::pin(async move {
            let read = |reply| if let RenderedTrace::Trunks(page) = reply { Some(page) } else { None };
            let page = self.own(usize::MAX, |after, _| NodeQuery::Trunks { after }, read).await?;
            Ok(api::Trunks { trunks: merge::trunks([page]), ..api::Trunks::default() })
        })
    }

    fn registrations(&self, listing: api::Listing) -> ReplyFuture<'_, api::Registrations> {
        Box::pin(self.list_registrations(listing))
    }

    fn unregister(&self, party: Destination) -> ReplyFuture<'_, bool> {
        Box::pin(async move { self.remove_bindings(&party).await })
    }

    fn presence(
        &self,
        users: Vec<Arc<schema::User>>,
    ) -> ReplyFuture<'_, Vec<(messaging::Presence, messaging::MwiSummary)>> {
        Box::pin(async move { Ok(self.parts.query_presence(&users).await) })
    }

    fn registered(&self, destinations: Vec<Destination>) -> ReplyFuture<'_, HashMap<Destination, bool>> {
        Box::pin(async move { Ok(self.registrations_of(destinations).await) })
    }

    fn subscribe(&self, filter: Filter, cursor: Option<Cursor>) -> ReplyFuture<'_, StreamSubscription> {
        let failed = |error: ::events::Error| Problem::new(503, error.to_string()).hint("use another node");
        Box::pin(async move { self.events().subscribe(filter, cursor).await.map_err(failed) })
    }

    fn deliveries(&self, filter: api::DeliveryFilter) -> ReplyFuture<'_, api::Deliveries> {
        Box::pin(self.delivery_log(filter))
    }

    fn nodes(&self) -> ReplyFuture<'_, api::Nodes> {
        Box::pin(async move { Ok(self.all_nodes().await) })
    }

    fn cluster(&self) -> ReplyFuture<'_, api::Cluster> {
        Box::pin(async move { Ok(self.seen().await) })
    }

    fn drain(&self, asked: api::Drain) -> ReplyFuture<'_, ()> {
        Box::pin(async move { self.empty(&asked).await })
    }

    fn remove(&self, name: String, force: bool) -> ReplyFuture<'_, ()> {
        Box::pin(async move { self.take_out(&name, force).await })
    }

    fn rescue(&self, asked: api::Rescue) -> ReplyFuture<'_, ()> {
        Box::pin(async move { self.go_on_alone(&asked.lost).await })
    }

    fn resolve(&self, request: api::ResolveRequest, by: raft_store::Authorship) -> ReplyFuture<'_, api::Resolution> {
        Box::pin(self.resolve_histories(request, by))
    }

    fn import(&self, import: Import) -> ReplyFuture<'_, api::Imported> {
        if matches!(import.what, crate::ImportTarget::Backup) {
            return Box::pin(restore::run(self, import));
        }
        Box::pin(imports::run(self.parts.tables.clone(), import, crate::changes::decks::kept_since(self)))
    }

    fn cdrs(&self, filter: api::CdrFilter) -> ReplyFuture<'_, api::Cdrs> {
        Box::pin(self.records(filter))
    }

    fn replay_sink(&self, sink: String, asked: api::SinkReplay) -> ReplyFuture<'_, api::SinkReplayed> {
        Box::pin(self.replay(sink, asked))
    }

    fn erase_cdrs(&self, number: String) -> ReplyFuture<'_, u64> {
        let embedded = self.local.history.exists().then(|| Arc::new(self.local.history.clone()) as _);
        let stores: Vec<Arc<dyn cdr::Store>> = embedded.into_iter().chain(self.external_store.get().cloned()).collect();
        Box::pin(async move {
            let erased = number.clone();
            let cdrs = local::blocking(move || crate::cdr_search::erase(&stores, &erased)).await?;
            crate::pbx::messages::erase(&self.parts.tables, &number).await.map(|()| cdrs)
        })
    }

    fn backup_nodes(&self) -> Vec<String> {
        self.local.policy.backup_nodes()
    }

    fn backup_jobs(&self) -> Option<Arc<crate::BackupJobs>> {
        self.backup_jobs.lock().clone()
    }

    fn erasures(&self) -> Vec<cdr_store::NumberErasure> {
        self.local.history.erasures().unwrap_or_else(|error| {
            tracing::warn!(%error, "backup: failed to read the erasures; the backup lacks them");
            Vec::new()
        })
    }

    fn cdrs_expired_before(&self) -> Wall {
        let expiry = self.local.policy.cutoffs().history;
        if expiry.is_agreed { expiry.rows } else { Wall(0) }
    }

    fn time(&self) -> Wall {
        self.parts.cluster.corrected_time(api::now())
    }

    fn pending_spans(&self) -> Vec<availability::Span> {
        let current = self.uptime.lock().until(supervise::now().mono);
        self.parts.trunks.outages.pending.lock().spans().chain(current).collect()
    }

    fn cdr_store(&self) -> Option<Arc<dyn cdr::Store>> {
        let embedded = || self.local.history.is_on().then(|| Arc::new(self.local.history.clone()) as _);
        self.external_store.get().cloned().or_else(embedded)
    }
}

/// Updates, once per second, the gauges that are not updated on change.
async fn publish(Control { parts, second, .. }: &Control) {
    let mut ticks = tokio::time::interval(Duration::from_secs(1));
    loop {
        ticks.tick().await;
        second.notify_one();
        parts.messages.publish_counts();
        #[allow(clippy::cast_precision_loss, reason = "a gauge is a float")]
        metrics::gauge!("tandem_table_revision").set(parts.tables.revision() as f64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_is_reported_absent_only_when_that_is_certain() {
        let silent = || {
            let missing = |node: &str| api::Missing { node: node.into(), site: "s".into(), why: "down".into() };
            vec![(2, missing("lon-1")), (3, missing("ams-1"))]
        };
        assert_eq!(certain("1.1.1", &[1, 4], silent()), Ok(()), "neither could have it");
        assert_eq!(certain("1.1.1", &[2], vec![]), Ok(()));
        let problem = certain("1.1.1", &[1, 3], silent()).expect_err("ams-1 could have it");
        assert_eq!(
            (problem.status, &*problem.error),
            (503, "call `1.1.1` may be on node ams-1, which does not answer: down")
        );
    }
}
