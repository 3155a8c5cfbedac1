//! This node's local answers to queries, for its own API and for other nodes.
//!
//! It queries no other node, and every answer is a page of bounded size.

use super::aors::account_of;
use super::explain::{self, TraceRenderer};
use super::node_query::{
    CdrFileQuery, CdrWithCursor, MAX_AORS_PER_QUERY, MAX_NODE_REPLY_PAGE_BYTES, NodeQuery, NodeReply, Page,
};
use super::recording_disk;
use crate::node::machine::HostMonitor;
use crate::storage::inventory::{NodeDataInventories, NodeDataInventory};
use crate::storage::policy::StoragePolicy;
use api::show_time;
use call::CallId;
use cdr_log::mirror::{CsvMirrorUpdate, CsvMirrors};
use cdr_log::read::{self, FileCursor, PageBudget};
use futures_util::future::join_all;
use placement::Liveness;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
pub(super) use supervise::blocking;
use switch::Components;
use switch::Node;
use switch::registrations::ListedBinding;
use switch::trunks::{TrunkFault, TrunkStatus, TrunkTrafficCounters};
use tokio::sync::Mutex;
use tokio::time::Instant;
use trunk::gateway::GatewayState;

/// Maximum calls examined per page, since a filter may match few.
const MAX_EXAMINED_CALLS_PER_PAGE: usize = 20_000;
/// How many calls are asked for their status at the same time.
const CONCURRENT_CALL_STATUS_QUERIES: usize = 64;
/// The most addresses of record (AoRs) examined for one page of registrations.
const MAX_EXAMINED_AORS_PER_PAGE: usize = 2_000;
/// Up to this many AoRs are recounted on every query. A larger count is cached for [`AOR_COUNT_TTL`].
const MAX_UNCACHED_AORS: usize = 10_000;
/// Cache lifetime of an AoR count above [`MAX_UNCACHED_AORS`].
const AOR_COUNT_TTL: Duration = Duration::from_secs(2);
/// Timeout for one call's status, after which it is omitted.
const CALL_STATUS_TIMEOUT: Duration = Duration::from_millis(250);

/// The limits of a page of CDRs after a cursor. A node before protocol 15 waits for only a second.
const CDR_PAGE_BUDGET: PageBudget = PageBudget { bytes: MAX_NODE_REPLY_PAGE_BYTES, time: Duration::from_millis(500) };
/// The limits of a search for the newest CDRs, which no cursor can continue.
const NEWEST_CDRS_BUDGET: PageBudget = PageBudget { bytes: MAX_NODE_REPLY_PAGE_BYTES, time: Duration::from_secs(4) };

/// Answers queries from this node's own state.
pub(super) struct LocalResponder {
    /// Why this node, as the leader, cannot close a billing period.
    pub(super) unclosed_period: parking_lot::Mutex<Option<api::Finding>>,
    /// The open findings as of the last report that this node has made or received.
    pub(super) finding_starts: parking_lot::Mutex<crate::findings::FindingStarts>,
    /// The control plane that owns this responder, for its metrics.
    pub(super) control: OnceLock<std::sync::Weak<super::Control>>,
    pub(super) parts: Arc<Components>,
    pub(super) machine: Arc<HostMonitor>,
    pub(super) events: Arc<events::Events>,
    pub(super) history: cdr_store::History,
    pub(super) policy: Arc<StoragePolicy>,
    pub(super) mirrors: Arc<CsvMirrors>,
    pub(super) inventories: parking_lot::Mutex<NodeDataInventories>,
    /// The counts of fraud control for the whole cluster.
    pub(super) fraud: parking_lot::Mutex<fraud::AccountMonitor>,
    /// The sinks of node.toml, once they are open.
    pub(super) own_sinks: OnceLock<Vec<cdr_sinks::SinkConfig>>,
    pub(super) tree: supervise::Tree,
    pub(super) name: String,
    pub(super) site: String,
    started: String,
    /// The cached AoR count of this node's shards, with its time.
    addresses: Mutex<Option<(Instant, u64)>>,
}

impl LocalResponder {
    pub(super) fn new(
        node: &Node,
        machine: Arc<HostMonitor>,
        events: Arc<events::Events>,
        history: cdr_store::History,
        policy: Arc<StoragePolicy>,
    ) -> Self {
        let options = node.options();
        Self {
            parts: Arc::clone(node.components()),
            machine,
            events,
            history,
            policy,
            mirrors: Arc::new(CsvMirrors::new(&options.data_dir)),
            inventories: parking_lot::Mutex::default(),
            fraud: parking_lot::Mutex::default(),
            unclosed_period: parking_lot::Mutex::default(),
            finding_starts: parking_lot::Mutex::default(),
            control: OnceLock::new(),
            own_sinks: OnceLock::new(),
            tree: node.tree().clone(),
            name: options.name.clone(),
            site: options.site.clone(),
            started: show_time(supervise::now().wall),
            addresses: Mutex::new(None),
        }
    }

    /// Answers any query.
    pub(super) async fn answer(&self, question: NodeQuery) -> NodeReply {
        match question {
            NodeQuery::Node => NodeReply::Node { node: Box::new(self.node().await) },
            NodeQuery::Diagnose { is_report, open } => self.answer_diagnose(is_report, open).await,
            NodeQuery::Diagnostics { is_metrics } => self.answer_diagnostics(is_metrics).await,
            NodeQuery::TraceRegistration { name } => self.answer_register_trace(&name),
            NodeQuery::Actors => NodeReply::Actors { actors: self.actors().await.actors },
            NodeQuery::Calls { trunk, account, call_id, after, limit } => {
                match after.map(|id| parse(&id).ok_or(id)).transpose() {
                    Ok(after) => NodeReply::Calls(
                        self.calls(trunk.as_deref(), account.as_deref(), call_id.as_deref(), after, limit).await,
                    ),
                    Err(_) => NodeReply::refused("does not know this ID"),
                }
            }
            NodeQuery::Call { id, messages } => NodeReply::Call { call: self.call(&id, messages).await.map(Box::new) },
            NodeQuery::Hangup { id } => NodeReply::Hangup { found: self.hangup(&id) },
            NodeQuery::PlaceCall(request) => self.place_call(*request).await,
            NodeQuery::ControlCall(request) => self.control_call(*request).await,
            NodeQuery::Records { which, limit } => {
                self.records(which, limit).await.map_or_else(|why| NodeReply::refused(&why), NodeReply::Records)
            }
            NodeQuery::Events { request } => match self.events.answer(request).await {
                Ok(reply) => NodeReply::Events { reply },
                Err(error) => NodeReply::refused(&error.to_string()),
            },
            NodeQuery::Deliveries { filter } => NodeReply::Deliveries(self.deliveries(&filter)),
            NodeQuery::Fraud { node, activity } => self.add_fraud_activity(node, activity),
            NodeQuery::History(request) => {
                let history = self.history.clone();
                NodeReply::History(blocking(move || history.answer(*request)).await)
            }
            NodeQuery::LegacyHistory { request } => {
                let history = self.history.clone();
                NodeReply::LegacyHistory { reply: blocking(move || history.answer_legacy(&request)).await }
            }
            NodeQuery::RecordingNames { call, after } => recording_disk::names(&self.parts, call, after).await,
            NodeQuery::ReadRecording { call, name } => recording_disk::read(&self.parts, call, &name).await,
            NodeQuery::StoreRecording { call, name, content } => {
                recording_disk::write(&self.parts, call, &name, content).await
            }
            NodeQuery::PauseRecording { call, paused, account } => {
                let Some(id) = parse(&call) else { return NodeReply::PauseRecording { outcome: None } };
                NodeReply::PauseRecording { outcome: self.parts.calls.set_recording_paused(id, paused, account).await }
            }
            NodeQuery::ReplayRejected { sink, skip } => self.replay_rejected(&sink, skip).await,
            NodeQuery::Settings => NodeReply::Settings(self.policy.settings()),
            NodeQuery::Posted => NodeReply::Posted {
                written: self.parts.cdr.next_row_number(),
                posted: self.parts.cdr.first_unposted_row(),
            },
            NodeQuery::Inventories { of } => NodeReply::Inventories { inventories: self.inventories_with(of) },
            NodeQuery::RecordingDigests { calls } => recording_disk::digests(&self.parts, calls).await,
            NodeQuery::Mirror(update) => self.update_mirror(update).await,
            NodeQuery::Leave => NodeReply::Leave { ready: self.parts.cdr.prepare_for_removal().await },
            NodeQuery::Trunks { after } => NodeReply::Trunks(self.trunks(after.as_deref())),
            NodeQuery::Registrations { account, after, limit } => {
                NodeReply::Registrations(self.registrations(account, after, limit).await)
            }
            NodeQuery::Unregister { aor } => match self.parts.registrations.remove_bindings(&aor).await {
                Some(found) => NodeReply::Unregistered { found },
                None => NodeReply::refused("does not hold the registration at the moment"),
            },
            NodeQuery::Registered { aors } => NodeReply::Registered { aors: self.registered(aors) },
            NodeQuery::Rejections => NodeReply::Rejections(super::rejections::local(&self.parts)),
            NodeQuery::Unbilled { accounts } => NodeReply::Unbilled { accounts: self.unbilled(accounts).await },
        }
    }

    fn add_fraud_activity(&self, node: u64, activity: Vec<fraud::AccountActivityReport>) -> NodeReply {
        let (now, mut monitor) = (supervise::now().mono, self.fraud.lock());
        activity.into_iter().for_each(|activity| monitor.add(now, node, activity));
        NodeReply::Fraud
    }

    /// Changes this node's own inventory.
    pub(super) fn change_inventory(&self, change: impl FnOnce(&mut NodeDataInventory)) {
        let me = self.parts.cluster.own_node_id();
        let incarnation = self.parts.cluster.replicated_state().member(me).map_or(0, |member| member.incarnation);
        let mut known = self.inventories.lock();
        let own = known.0.entry(me).or_default();
        (own.node, own.incarnation, own.sequence) = (me, incarnation, own.sequence + 1);
        change(own);
    }

    fn inventories_with(&self, others: Vec<u64>) -> Vec<NodeDataInventory> {
        let (me, known) = (self.parts.cluster.own_node_id(), self.inventories.lock());
        others.into_iter().chain([me]).filter_map(|node| known.0.get(&node).cloned()).collect()
    }

    async fn update_mirror(&self, update: CsvMirrorUpdate) -> NodeReply {
        let mirrors = Arc::clone(&self.mirrors);
        match blocking(move || mirrors.apply_update(&update)).await {
            Ok(newest) => NodeReply::Mirror { newest },
            Err(error) => NodeReply::refused(&format!("cannot store copies of CDR files: {error}")),
        }
    }

    /// This node's entry in the node list.
    pub(super) async fn node(&self) -> api::Node {
        let parts = &self.parts;
        let registrations = Some(self.addresses().await);
        let replicated = parts.cluster.replicated_state();
        let draining =
            replicated.member(parts.cluster.own_node_id()).is_some_and(|member| member.liveness == Liveness::Draining);
        let millis = |left: Duration| u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
        // Count this node's own calls first, so that one that moves in between is counted twice rather than missed.
        let calls = parts.calls.active_call_count() as u64;
        let dependent_calls = if draining { parts.calls.count_remote_calls_using_own_sockets().await } else { None };
        api::Node {
            name: self.name.clone(),
            site: self.site.clone(),
            state: if draining { "draining" } else { "up" }.to_owned(),
            uplink_lost: parts.cluster.has_lost_uplink(),
            calls: Some(calls),
            dependent_calls,
            unmovable_calls: draining.then(|| parts.calls.unmovable_call_count() as u64),
            registrations,
            relay_sessions: Some(parts.relay.gauges().sessions),
            revision: Some(parts.tables.revision()),
            digest: Some(format!("{:016x}", parts.tables.content().digest)),
            lease_remaining_ms: parts.cluster.lease_remaining(supervise::now().mono).map(millis),
            rtt_ms: None,
            started: Some(self.started.clone()),
            version: Some(env!("CARGO_PKG_VERSION").to_owned()),
        }
    }

    async fn unbilled(&self, accounts: Vec<String>) -> BTreeMap<String, i64> {
        let parts = Arc::clone(&self.parts);
        let asked: BTreeSet<String> = accounts.into_iter().collect();
        let costs = blocking(move || parts.calls.unbilled_cost_by_payer()).await.into_iter();
        costs
            .filter(|(account, _)| asked.contains(&**account))
            .map(|(account, cost)| (account.to_string(), cost.0))
            .collect()
    }

    /// The number of AoRs in this node's shards. Large counts are cached.
    async fn addresses(&self) -> u64 {
        let mut last = self.addresses.lock().await;
        if let Some((at, count)) = *last
            && self.parts.contacts.len() > MAX_UNCACHED_AORS
            && at.elapsed() < AOR_COUNT_TTL
        {
            return count;
        }
        let parts = Arc::clone(&self.parts);
        let count = blocking(move || parts.contacts.count_aors(parts.cluster.owned_shard_filter()) as u64).await;
        *last = Some((Instant::now(), count));
        count
    }

    /// A page of calls with IDs above `after`, in ID order. The next page starts after the last call examined, even if
    /// that was filtered out.
    async fn calls(
        &self,
        trunk: Option<&str>,
        account: Option<&str>,
        call_id: Option<&str>,
        after: Option<CallId>,
        limit: usize,
    ) -> Page<api::Call> {
        let parts = Arc::clone(&self.parts);
        let (ids, mut more) = blocking(move || ids_after(&parts, after)).await;
        let (mut rows, mut size, mut examined) = (Vec::new(), 0, None);
        for some in ids.chunks(CONCURRENT_CALL_STATUS_QUERIES) {
            if rows.len() > limit || size > MAX_NODE_REPLY_PAGE_BYTES {
                more = true;
                break;
            }
            let shown = join_all(
                some.iter().map(|id| tokio::time::timeout(CALL_STATUS_TIMEOUT, self.parts.calls.find_summary(*id))),
            );
            for summary in shown.await.into_iter().filter_map(|shown| shown.ok().flatten()) {
                let passes = |trunk: &str| *summary.ingress_trunk == *trunk || *summary.egress_trunk == *trunk;
                let is_party = |account: &str| {
                    [&summary.ingress_account, &summary.egress_account, &summary.remaining_account]
                        .iter()
                        .any(|it| ***it == *account)
                };
                let has_leg = |id: &str| *summary.ingress_call_id == *id || *summary.egress_call_id == *id;
                if trunk.is_none_or(passes) && account.is_none_or(is_party) && call_id.is_none_or(has_leg) {
                    let row = self.row(&summary);
                    size += serde_json::to_vec(&row).map_or(0, |written| written.len());
                    rows.push((row.id.clone(), row));
                }
            }
            examined = some.last().map(ToString::to_string);
        }
        let page = Page::fill(rows, limit, MAX_NODE_REPLY_PAGE_BYTES, false);
        Page { next: page.next.or(examined.filter(|_| more)), rows: page.rows }
    }

    /// This node's CDRs, in write order.
    ///
    /// # Errors
    /// Returns the reason for a failure, phrased to follow the node's name.
    pub(super) async fn records(&self, which: CdrFileQuery, limit: usize) -> Result<Page<CdrWithCursor>, String> {
        let CdrFileQuery { after, since, until, trunk, account, payer, carrier, number, failed, series } = which;
        let after = after.map(|text| text.parse::<FileCursor>()).transpose();
        let after = after.map_err(|()| "does not know this CDR cursor".to_owned())?;
        let filter = read::Filter { since, until, trunk, account, payer, carrier, number, failed, limit };
        let (records, mirrors) = (self.parts.cdr.clone(), Arc::clone(&self.mirrors));
        let look = move || {
            let folder = series
                .as_ref()
                .map_or_else(|| Ok(records.csv_directory()), |series| mirrors.mirror_directory(series))?;
            let part = match after.or_else(|| filter.since.as_deref().map(FileCursor::since)) {
                Some(from) => read::read_page_after(&folder, &from, &filter, CDR_PAGE_BUDGET)?,
                None => read::read_newest_page(&folder, &filter, NEWEST_CDRS_BUDGET)?,
            };
            let collected = match series {
                Some(_) => read::find_oldest_file(&folder)?.filter(|(_, first)| *first > 0).map(|(time, _)| time),
                None => records.csv_files_removed_before(),
            };
            Ok::<_, std::io::Error>((part, collected))
        };
        let (part, collected) = blocking(look).await.map_err(|error| format!("failed to read its CDRs: {error}"))?;
        let rendered = |(row, at): (api::Cdr, FileCursor)| CdrWithCursor {
            at: at.to_string(),
            row: Some(row),
            ..CdrWithCursor::default()
        };
        let (end, mut rows) = (part.end.to_string(), part.rows.into_iter().map(rendered).collect::<Vec<_>>());
        if rows.last().is_none_or(|last| last.at != end) {
            rows.push(CdrWithCursor { at: end.clone(), ..CdrWithCursor::default() });
        }
        if let Some(last) = rows.last_mut() {
            (last.collected, last.searched_since) = (collected, part.searched_since);
        }
        Ok(Page { rows, next: part.more.then_some(end) })
    }

    /// This node's part of a call that is live here, ended here or has moved away.
    pub(super) async fn call(&self, id: &str, messages: bool) -> Option<api::Call> {
        let id = parse(id)?;
        match self.part_of_call(id, self.parts.calls.find_summary(id).await, messages) {
            Some(call) => Some(call),
            None => self.saved_call(id, messages).await,
        }
    }

    /// Like [`LocalResponder::call`], from memory only. `summary` is the state of a live call.
    pub(super) fn part_of_call(
        &self,
        id: CallId,
        summary: Option<call::LiveCallSummary>,
        messages: bool,
    ) -> Option<api::Call> {
        let parts = &self.parts;
        let mut visits = parts.traces.ended(id);
        visits.extend(parts.calls.find_sip_trace(id));
        if summary.is_none() && visits.is_empty() {
            return None;
        }
        let replicated = parts.cluster.replicated_state();
        let name = |node| match replicated.member(node) {
            Some(member) => member.name.to_string(),
            None => format!("node {node}"),
        };
        let attempt = summary.as_ref().map_or(0, |summary| summary.attempts);
        let rendered = TraceRenderer { node: &self.name, name: &name, messages, attempt }.render(&visits);
        // A call that only lingers for retransmissions counts as ended.
        let is_over = |summary: &call::LiveCallSummary| summary.state == "clearing" && rendered.last.is_some();
        let live = summary.filter(|summary| !rendered.has_gone && !is_over(summary));
        let call = match (live, &rendered.last) {
            (Some(summary), _) => self.row(&summary),
            (None, Some(row)) => explain::ended(row),
            (None, None) => {
                let state = if rendered.has_gone { "moved" } else { "clearing" };
                api::Call { id: id.to_string(), state: state.to_owned(), ..api::Call::default() }
            }
        };
        let (audio_fault, audio_diagnosis) = rendered.audio_fault.unzip();
        Some(api::Call {
            node: self.name.clone(),
            site: self.site.clone(),
            ladder: rendered.steps,
            left_out: Some(rendered.left_out).filter(|count| *count > 0),
            moves: rendered.moves,
            media: rendered.media,
            audio_fault,
            audio_diagnosis,
            ..call
        })
    }

    pub(super) fn hangup(&self, id: &str) -> bool {
        parse(id).is_some_and(|id| self.parts.calls.hang_up_call(id, "operator"))
    }

    fn row(&self, summary: &call::LiveCallSummary) -> api::Call {
        api::Call {
            id: summary.id.to_string(),
            state: summary.state.to_owned(),
            ingress_trunk: summary.ingress_trunk.to_string(),
            egress_trunk: summary.egress_trunk.to_string(),
            ingress_account: explain::non_empty(&summary.ingress_account),
            egress_account: explain::non_empty(&summary.egress_account),
            ingress_user: summary.ingress_user.as_deref().map(str::to_owned),
            egress_user: summary.egress_user.as_deref().map(str::to_owned),
            caller_out: explain::non_empty(&summary.caller_out),
            called_out: explain::non_empty(&summary.called_out),
            caller: summary.caller.to_string(),
            called: summary.called.to_string(),
            transferred_to: summary.transferred_to.as_deref().map(str::to_owned),
            started: summary.started.map(show_time),
            answered: summary.answered.map(show_time),
            seconds: summary.seconds,
            setup_seconds: summary.started.filter(|_| matches!(summary.state, "setup" | "ringing")).map(seconds_since),
            codec: summary.codec.to_string(),
            attempts: summary.attempts,
            destination: summary.destination.map(|number| number.to_string()),
            payers: summary.payers.iter().filter(|name| !name.is_empty()).map(ToString::to_string).collect(),
            remaining_account: explain::non_empty(&summary.remaining_account),
            departed_accounts: summary.departed_accounts.iter().map(ToString::to_string).collect(),
            emergency: summary.emergency,
            recording: summary.recording.as_ref().map(|state| if state.is_paused { "paused" } else { "on" }.to_owned()),
            node: self.name.clone(),
            site: self.site.clone(),
            ..api::Call::default()
        }
    }

    fn trunks(&self, after: Option<&str>) -> Page<api::Trunk> {
        let view = self.parts.tables.view();
        let standings = self.parts.trunks.list_statuses(&view).into_iter();
        let mut rejected = super::traffic::rejected_by_trunk(&self.parts, &view);
        let rows = standings.filter(|one| after.is_none_or(|after| *one.name > *after)).map(|one| {
            let account = view.limited(&one.name).and_then(|trunk| trunk.account.as_ref().map(ToString::to_string));
            let rejected = rejected.remove(&one.name).unwrap_or_default();
            (one.name.to_string(), self.trunk(account, one, rejected))
        });
        Page::fill(rows, usize::MAX, MAX_NODE_REPLY_PAGE_BYTES, false)
    }

    fn trunk(&self, account: Option<String>, standing: TrunkStatus, rejected: BTreeMap<String, u64>) -> api::Trunk {
        let share = api::Share {
            node: self.name.clone(),
            channels_used: standing.used,
            channels_leased: standing.leased,
            registered: standing.registered,
            why: standing.unregistered.map(TrunkFault::describe_as_registration_failure),
            ingress: traffic(&standing.traffic[0]),
            egress: traffic(&standing.traffic[1]),
            rejected,
        };
        let (troubles, responded) = (standing.troubles, standing.responded);
        let gateway = |(address, health): (Arc<str>, GatewayState)| {
            let state = match health {
                GatewayState::Up => "up",
                GatewayState::Down => "down",
                GatewayState::Unknown => "unknown",
            };
            let why = troubles.iter().find(|(troubled, _)| *troubled == address).map(|(_, why)| why.to_string());
            let seen = api::GatewaySite { site: self.site.clone(), state: state.to_owned(), why };
            let unconfirmed = health == GatewayState::Up && !responded.contains(&address);
            api::Gateway { address: address.to_string(), state: state.to_owned(), sites: vec![seen], unconfirmed }
        };
        api::Trunk {
            account,
            name: standing.name.to_string(),
            channels_used: standing.used,
            channels_limit: standing.channels,
            cps_limit: standing.cps,
            nodes: vec![share],
            gateways: standing.gateways.into_iter().map(gateway).collect(),
            registered: standing.registered,
            ..api::Trunk::default()
        }
    }

    /// A page of the registrations in this node's shards. An AoR's contacts are never split across pages.
    async fn registrations(
        &self,
        account: Option<String>,
        after: Option<String>,
        limit: usize,
    ) -> Page<api::Registration> {
        let (parts, most) = (Arc::clone(&self.parts), limit.min(MAX_EXAMINED_AORS_PER_PAGE));
        let view = parts.tables.view();
        let look = move || {
            let (contacts, owned) = (&parts.contacts, parts.cluster.owned_shard_filter());
            let view = parts.tables.view();
            let matches = |aor: &str| account.is_none() || account_of(&view, aor) == account.as_deref();
            contacts.list_matching(after.as_deref(), most, supervise::now(), owned, matches)
        };
        let found = blocking(look).await;
        let more = found.len() >= most;
        let rows = found.into_iter().map(|address| {
            let account = account_of(&view, &address.aor);
            let bindings: Vec<_> = address.bindings.into_iter().map(|one| self.registration(account, one)).collect();
            (address.aor.to_string(), bindings)
        });
        let page = Page::fill(rows, limit, MAX_NODE_REPLY_PAGE_BYTES, more);
        Page { rows: page.rows.into_iter().flatten().collect(), next: page.next }
    }

    fn registration(&self, account: Option<&str>, one: ListedBinding) -> api::Registration {
        api::Registration {
            name: one.name,
            contact: one.contact,
            expires_seconds: one.expires,
            transport: one.transport.to_owned(),
            user_agent: one.user_agent,
            account: account.map(str::to_owned),
            source: Some(one.source.to_string()),
            age_seconds: Some(one.age),
            node: self.name.clone(),
            site: self.site.clone(),
        }
    }

    fn registered(&self, mut aors: Vec<String>) -> Vec<String> {
        let now = supervise::now();
        aors.truncate(MAX_AORS_PER_QUERY);
        aors.retain(|aor| !self.parts.contacts.next_hops(aor, now).is_empty());
        aors
    }
}

fn traffic(way: &TrunkTrafficCounters) -> api::Traffic {
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a sum of positive values")]
    let thousandths = |sum: f64| (sum * 1000.0).round() as u64;
    api::Traffic {
        active: way.active,
        attempts: way.attempts,
        answered: way.answered,
        failed: Some(way.failures.values().sum()),
        rang: way.pdd.count,
        pdd_ms_sum: thousandths(way.pdd.sum),
        heard: way.mos.count,
        mos_milli_sum: thousandths(way.mos.sum),
    }
}

fn seconds_since(then: primitives::clock::Wall) -> u64 {
    supervise::now().wall.0.saturating_sub(then.0) / 1000
}

/// The sorted call IDs above `after`, and whether there are more.
fn ids_after(parts: &Components, after: Option<CallId>) -> (Vec<CallId>, bool) {
    let all = parts.calls.directory.list_up_to(usize::MAX);
    let mut ids: Vec<CallId> = all
        .into_iter()
        .map(|(id, _)| id)
        .chain(parts.calls.list_undecided_calls())
        .filter(|id| after.is_none_or(|after| *id > after))
        .collect();
    ids.sort_unstable();
    let more = ids.len() > MAX_EXAMINED_CALLS_PER_PAGE;
    ids.truncate(MAX_EXAMINED_CALLS_PER_PAGE);
    (ids, more)
}

pub(super) fn parse(id: &str) -> Option<CallId> {
    CallId::parse(id.as_bytes())
}
