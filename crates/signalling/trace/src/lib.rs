//! SIP traces: a call's messages in order, its decisions with their reasons, its moves between nodes and its media
//! statistics. A live call holds its [`CallTrace`], which is then kept for a while in the [`archive`] and can be drawn
//! as a ladder diagram. Messages can also go to a capture collector ([`hep`]), and sampled calls to a trace collector
//! ([`otlp`]).
//!
//! The pure call does not know about tracing and never waits for it: entries are written where the call receives input
//! and its effects are executed. Secrets are masked before anything is stored or sent ([`mask`]).

mod archive;
pub mod disk;
mod encoding;
mod entries;
mod entry;
mod export_queue;
pub mod hep;
mod hop;
mod legs;
mod mask;
pub mod otlp;
mod prefetch;
pub mod register;
mod ring;
mod sample;
mod sweeper;

use archive::MemoryArchive;
use bytes::Bytes;
use call::effect::{GatewayOutcome, MediaSide, TakeoverReinviteResponse};
use call::input::MediaStats;
use call::note::TraceNote;
use call::record::{CdrOperation, CdrRow, EndedBy};
use call::{Call, CallId};
use disk::DiskStore;
pub use entries::DecodedTrace;
use entries::Entries;
pub use entry::{
    CallTakeoverReason, Entry, EntryContent, GatewayFault, MAX_TIMED_RETRANSMISSIONS, MessageDirection,
    MessageEndpoints, TakeoverReply, Tick, TracedMessage,
};
pub use legs::LegsByCallId;
use otlp::{CallPhaseRecorder, SpanEvent};
use placement::NodeId;
use primitives::clock::{Instant, Now};
use ring::Ring;
use sip::peek::UnparsedMessagePeek;
use sip::{Flow, OutgoingMessageSummary};
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
pub use sweeper::{LiveCalls, sweep};

/// The limits on how much of the SIP traces is kept, and for how long.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RetentionOptions {
    /// Messages and decisions kept per call; 0 disables traces.
    pub messages: usize,
    /// Memory limit for the traces of ended calls, in bytes.
    pub kept_bytes: usize,
    /// Retention time for the traces of ended calls.
    pub kept_for: Duration,
}

impl Default for RetentionOptions {
    fn default() -> Self {
        Self { messages: 96, kept_bytes: 64 << 20, kept_for: Duration::from_secs(3_600) }
    }
}

/// An outgoing message, whether or not sending succeeded.
#[derive(Clone, Copy, Debug)]
pub struct OutgoingMessage<'a> {
    /// The whole message.
    pub bytes: &'a Bytes,
    /// The destination.
    pub to: &'a Flow,
    /// A summary of the message, which avoids parsing it.
    pub outline: OutgoingMessageSummary,
    /// Whether the message was handed to the network.
    pub handed: bool,
}

/// One call's tracing state; empty until its first event.
#[derive(Default)]
pub struct CallTrace {
    entries: Option<Box<Entries>>,
    /// The call's phases, such as routing and attempts, for export as OTLP spans. Set only if the call is sampled.
    phases: Option<Box<CallPhaseRecorder>>,
    /// The caller's Call-ID, if the call is sampled for HEP.
    correlation: Option<hep::CorrelationId>,
    /// Whether the call ended unanswered, or Tandem ended it.
    has_failed: bool,
    /// Whether a message had a secret, which the call may pass on in a header such as Refer-To.
    has_secret: bool,
}

impl CallTrace {
    /// Prefetches the trace into the CPU cache before the call processes an input.
    pub fn fetch(&self) {
        if let Some(entries) = self.entries.as_deref() {
            prefetch::fetch(entries);
        }
    }

    /// The HEP correlation ID.
    #[must_use]
    pub fn correlation(&self) -> hep::CorrelationId {
        self.correlation.clone().unwrap_or_default()
    }
}

/// The tracing state shared by all calls of a node.
pub struct NodeTracer {
    options: RetentionOptions,
    /// Uncompressed entries of live and ended calls.
    ring: Ring,
    archive: MemoryArchive,
    disk: OnceLock<Arc<DiskStore>>,
    hep: Option<hep::HepCaptureQueue>,
    otlp: Option<otlp::SpanQueue>,
}

impl NodeTracer {
    /// Creates the state with the limits in `options` and optional collector queues.
    #[must_use]
    pub fn new(options: RetentionOptions, hep: Option<hep::HepCaptureQueue>, otlp: Option<otlp::SpanQueue>) -> Self {
        let (ring, archive) =
            (Ring::new(options.kept_bytes), MemoryArchive::new(options.kept_bytes / 2, options.kept_for));
        Self { options, ring, archive, disk: OnceLock::new(), hep, otlp }
    }

    /// Whether SIP traces are enabled.
    #[must_use]
    pub const fn is_kept(&self) -> bool {
        self.options.messages > 0
    }

    /// Records a received message.
    pub fn received(&self, id: CallId, trace: &mut CallTrace, now: Now, bytes: &Bytes, flow: &Flow) {
        self.passed(id, trace, now, (MessageDirection::In, flow, None), bytes);
    }

    /// Records a sent message or a failed send.
    pub fn sent(
        &self,
        id: CallId,
        trace: &mut CallTrace,
        now: Now,
        OutgoingMessage { bytes, to, outline, handed }: OutgoingMessage<'_>,
    ) {
        let way = if handed { MessageDirection::Out } else { MessageDirection::Unsent };
        self.passed(id, trace, now, (way, to, Some(outline)), bytes);
    }

    /// Whether SIP traces, HEP or OTLP are enabled.
    #[must_use]
    pub const fn listens(&self) -> bool {
        self.is_kept() || self.hep.is_some() || self.otlp.is_some()
    }

    /// Records a message. Only received ones need parsing, since ours come with an outline.
    fn passed(
        &self,
        id: CallId,
        trace: &mut CallTrace,
        now: Now,
        (way, flow, outline): (MessageDirection, &Flow, Option<OutgoingMessageSummary>),
        bytes: &Bytes,
    ) {
        if !self.listens() {
            return;
        }
        self.begin(id, trace, || CallPhaseRecorder::new(id, now));
        self.phased(trace, |phases, _| match outline {
            Some(OutgoingMessageSummary { method, code, .. }) => phases.passed(now, way, method, code),
            None => phases.received(now, bytes),
        });
        if !self.is_kept() && self.hep.is_none() {
            return;
        }
        let may_have_secret =
            trace.has_secret || outline.is_none_or(|it| it.has_secret || (it.code.is_none() && mask::is_to_app(bytes)));
        let masked = if may_have_secret { mask::masked(bytes) } else { None };
        trace.has_secret |= masked.is_some();
        let bytes = masked.as_ref().unwrap_or(bytes);
        let mut unix_us = now.wall.0.saturating_mul(1_000);
        if let Some(entries) = self.entries(trace, now) {
            entries.message(&self.ring, now.mono, way, MessageEndpoints::of(flow), bytes, self.options.messages);
            let began = entries.began();
            let since = u64::try_from(now.mono.since(began.mono).as_micros()).unwrap_or(u64::MAX);
            unix_us = began.wall.0.saturating_mul(1_000).saturating_add(since);
        }
        if let Some(hep) = &self.hep
            && way != MessageDirection::Unsent
            && hep.wants(id)
        {
            // The first message of a call is the caller's INVITE.
            let of_caller = || {
                let call_id = UnparsedMessagePeek::of(bytes).map_or(&b""[..], |peek| peek.call_id());
                String::from_utf8_lossy(call_id).into()
            };
            let correlation = Arc::clone(trace.correlation.get_or_insert_with(of_caller));
            hep.offer(hep::CapturedPacket::message(
                (id, correlation),
                way,
                MessageEndpoints::of(flow),
                unix_us,
                bytes.clone(),
            ));
        }
    }

    /// Starts collecting a call's phases for OTLP export, if the call is sampled and this has not started yet.
    fn begin(&self, id: CallId, trace: &mut CallTrace, phases: impl FnOnce() -> CallPhaseRecorder) {
        if self.otlp.as_ref().is_some_and(|queue| queue.wants(id)) {
            trace.phases.get_or_insert_with(|| Box::new(phases()));
        }
    }

    /// Updates the call's OTLP phases, if it is sampled.
    fn phased(&self, trace: &mut CallTrace, add: impl FnOnce(&mut CallPhaseRecorder, &otlp::SpanQueue)) {
        if let (Some(queue), Some(phases)) = (&self.otlp, &mut trace.phases) {
            add(phases, queue);
        }
    }

    /// The call's entries, if traces are enabled.
    fn entries<'t>(&self, trace: &'t mut CallTrace, now: Now) -> Option<&'t mut Entries> {
        if !self.is_kept() {
            return None;
        }
        Some(trace.entries.get_or_insert_with(|| Box::new(Entries::new(now))))
    }

    fn note(&self, trace: &mut CallTrace, now: Now, what: impl FnOnce() -> EntryContent) {
        if let Some(entries) = self.entries(trace, now) {
            entries.note(&self.ring, now.mono, &what(), self.options.messages);
        }
    }

    /// Records a decision.
    pub fn decided(&self, trace: &mut CallTrace, now: Now, note: TraceNote) {
        self.phased(trace, |phases, queue| phases.decided(queue, now, &note));
        self.note(trace, now, || EntryContent::Note(note));
    }

    /// Records a CDR event of an attempt or call.
    pub fn recorded(&self, trace: &mut CallTrace, now: Now, record: &CdrOperation) {
        self.phased(trace, |phases, queue| phases.recorded(queue, now, record));
        if let CdrOperation::Close(row) = record
            && let Some(entries) = self.entries(trace, now)
        {
            entries.row(&self.ring, now.mono, row, self.options.messages);
            trace.has_failed |= row.is_final && (row.answered.is_none() || row.ended_by == EndedBy::Switch);
        }
    }

    /// Records a gateway outcome.
    pub fn learnt(
        &self,
        trace: &mut CallTrace,
        now: Now,
        (trunk, gateway): (&Arc<str>, &Arc<str>),
        outcome: GatewayOutcome,
    ) {
        if let Some(fault) = GatewayFault::of(outcome) {
            self.phased(trace, |phases, _| {
                phases.happened(now, SpanEvent::Gateway { trunk: Arc::clone(trunk), fault })
            });
            self.note(trace, now, || EntryContent::Gateway {
                trunk: Arc::clone(trunk),
                gateway: Arc::clone(gateway),
                fault,
            });
        }
    }

    /// Records the first audio from a side.
    pub fn heard(&self, trace: &mut CallTrace, now: Now, side: MediaSide) {
        self.phased(trace, |phases, _| phases.happened(now, SpanEvent::Heard(side)));
        self.note(trace, now, || EntryContent::Heard(side));
    }

    /// Records the media statistics.
    pub fn figures(&self, trace: &mut CallTrace, now: Now, stats: &MediaStats) {
        if stats.a.packets + stats.b.packets > 0 {
            self.phased(trace, |phases, _| phases.figures(stats));
            self.note(trace, now, || EntryContent::Media(Box::new(*stats)));
        }
    }

    /// Records that the call was taken over from another node.
    pub fn came(&self, call: &Call, trace: &mut CallTrace, now: Now, (from, why): (NodeId, CallTakeoverReason)) {
        self.begin(call.id(), trace, || CallPhaseRecorder::taken_over(&call.summary(now), now, from, why));
        if self.hep.as_ref().is_some_and(|hep| hep.wants(call.id())) {
            trace.correlation.get_or_insert_with(|| call.summary(now).ingress_call_id);
        }
        self.note(trace, now, || EntryContent::Came { from, why });
    }

    /// Records that the call moved to another node.
    pub fn went(&self, trace: &mut CallTrace, now: Now, to: Option<NodeId>) {
        self.phased(trace, |phases, queue| phases.went(queue, now, to));
        self.note(trace, now, || EntryContent::Went { to });
    }

    /// Records a party's response to a takeover request.
    pub fn followed(&self, trace: &mut CallTrace, now: Now, remote: SocketAddr, outcome: TakeoverReinviteResponse) {
        self.phased(trace, |phases, _| phases.happened(now, SpanEvent::Followed(TakeoverReply::of(outcome))));
        self.note(trace, now, || EntryContent::Followed { remote, reply: TakeoverReply::of(outcome) });
    }

    /// Archives the trace of a call that has left this node, if its source was identified.
    pub fn over(&self, id: CallId, trace: &mut CallTrace, now: Instant) {
        self.phased(trace, |phases, queue| phases.gone(queue, now));
        let Some(mut entries) = trace.entries.take() else { return };
        if entries.is_recognised() {
            self.archive.keep(&self.ring, now, id, entries);
            if let Some(disk) = self.disk.get() {
                disk.offer(id, trace.has_failed);
            }
        } else {
            entries.leave(&self.ring);
        }
    }

    /// The trace of a live call.
    #[must_use]
    pub fn live(&self, trace: &CallTrace) -> Option<DecodedTrace> {
        trace.entries.as_ref().map(|entries| entries.show(&self.ring))
    }

    /// The archived traces of a call, one per stay on this node.
    #[must_use]
    pub fn ended(&self, id: CallId) -> Vec<DecodedTrace> {
        self.archive.find(&self.ring, id)
    }

    /// Starts to queue ended calls for the disk. The caller writes their traces.
    pub fn keep_on_disk(&self, options: disk::DiskOptions) -> Arc<DiskStore> {
        Arc::clone(self.disk.get_or_init(|| Arc::new(DiskStore::new(options))))
    }

    /// The traces on disk, once [`NodeTracer::keep_on_disk`] was called.
    #[must_use]
    pub fn disk(&self) -> Option<Arc<DiskStore>> {
        self.disk.get().cloned()
    }

    /// The HEP queue, if configured.
    #[must_use]
    pub const fn hep(&self) -> Option<&hep::HepCaptureQueue> {
        self.hep.as_ref()
    }

    /// The OTLP queue, if configured.
    #[must_use]
    pub const fn otlp(&self) -> Option<&otlp::SpanQueue> {
        self.otlp.as_ref()
    }

    /// Evicts expired traces. Returns the number archived and the total bytes, including live calls' uncompressed
    /// entries.
    fn expire(&self, now: Instant) -> (usize, usize) {
        self.archive.expire(&self.ring, now);
        let (kept, bytes) = self.archive.size();
        metrics::counter!("tandem_ladders_evicted_total", "reason" => "room").increment(self.ring.lost());
        (kept, bytes + self.ring.size())
    }

    /// Compresses a call's trace if it is idle. Returns whether it did.
    fn settle(&self, trace: &mut CallTrace, now: Instant) -> bool {
        trace.entries.as_mut().is_some_and(|entries| entries.settle(&self.ring, now, self.options.messages))
    }
}

/// Decodes the CDR row stored in a [`EntryContent::Row`].
#[must_use]
pub fn row(written: &[u8]) -> Option<CdrRow> {
    postcard::from_bytes(written).ok()
}
