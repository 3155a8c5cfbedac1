//! Reconciles this node's disk with the mailboxes: it delivers the recordings whose calls could not, because their node
//! failed or had no quorum, and removes the audio of deleted ones.

use super::requests::VOICEMAIL_SILENCE_TIMEOUT;
use super::{envelope_object, unavailable};
use crate::live::Control;
use api::Problem;
use mailboxes::{AudioDisposition, Message, RecordingDestination};
use parking_lot::Mutex;
use recordings::{ObjectName, voice};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep};

/// The pause between two rounds while the disk has voicemail.
const VOICEMAIL_SWEEP_INTERVAL: Duration = Duration::from_secs(2);
/// A recording that has not grown for this long is over, even if another node has taken its call over.
const VOICEMAIL_RECORDING_IDLE_TIMEOUT: Duration = VOICEMAIL_SILENCE_TIMEOUT.saturating_add(Duration::from_secs(5));
/// After this long, a recording is announced although no other node accepts a copy.
const VOICEMAIL_REPLICATION_TIMEOUT: Duration = Duration::from_secs(600);

/// A recording that may have yet to be delivered.
#[derive(Clone, Copy, PartialEq)]
struct PendingVoicemail {
    /// When its last object arrived here.
    arrived: Instant,
    due: Instant,
    /// Its length on all nodes at the last look.
    known_ms: u32,
}

impl PendingVoicemail {
    fn new() -> Self {
        Self { arrived: Instant::now(), due: Instant::now() + VOICEMAIL_RECORDING_IDLE_TIMEOUT, known_ms: 0 }
    }
}

struct VoicemailSweep<'c> {
    control: &'c Control,
    unsettled: &'c Mutex<BTreeMap<String, PendingVoicemail>>,
    /// The other recordings on this disk.
    delivered: BTreeMap<String, RecordingDestination>,
    /// The revision and the sum of all deletions at which none of them was deleted.
    checked: Option<(u64, u64)>,
}

/// Sweeps until the node stops. `arrivals` has the ID of each recording that gets an object on this disk.
pub(super) async fn run(control: &Control, arrivals: &mut mpsc::Receiver<String>) {
    let (unsettled, arrived) = (Mutex::new(BTreeMap::new()), Notify::new());
    let note = async {
        while let Some(id) = arrivals.recv().await {
            unsettled.lock().insert(id, PendingVoicemail::new());
            arrived.notify_one();
        }
    };
    let mut sweep = VoicemailSweep { control, unsettled: &unsettled, delivered: BTreeMap::new(), checked: None };
    tokio::join!(note, sweep.repeat(&arrived));
}

impl VoicemailSweep<'_> {
    async fn repeat(&mut self, arrived: &Notify) {
        while let Err(error) = self.scan().await {
            tracing::warn!(%error, "voicemail: failed to list the stored messages; retrying");
            sleep(VOICEMAIL_RECORDING_IDLE_TIMEOUT).await;
        }
        loop {
            let is_idle = self.delivered.is_empty() && self.unsettled.lock().is_empty();
            if is_idle {
                arrived.notified().await;
            }
            sleep(VOICEMAIL_SWEEP_INTERVAL).await;
            self.find_deleted();
            self.settle_due().await;
        }
    }

    async fn scan(&mut self) -> std::io::Result<()> {
        let store = self.control.voicemail_store();
        let ids = store.calls_here().await?;
        for id in supervise::blocking(move || Vec::from_iter(ids)).await {
            let own_ms = store.names_here(id.clone()).await.ok().map(|names| voice::duration_ms(&names));
            match self.own_envelope(&id).await {
                Some(envelope) if self.is_ours(&envelope) && Some(self.listed_ms(&id, &envelope)) == own_ms => {
                    self.delivered.insert(id, envelope);
                }
                Some(_) | None => _ = self.unsettled.lock().insert(id, PendingVoicemail::new()),
            }
        }
        Ok(())
    }

    fn find_deleted(&mut self) {
        let tables = &self.control.parts.tables;
        let index = tables.voicemail();
        let state = (index.revision, index.mailboxes.values().map(|mailbox| mailbox.deletions).sum());
        drop(index);
        if self.checked.replace(state) != Some(state) {
            let gone =
                self.delivered.extract_if(.., |id, it| tables.voicemail().fate(id, it) != AudioDisposition::Delivered);
            for (id, _) in gone {
                self.unsettled
                    .lock()
                    .entry(id)
                    .or_insert(PendingVoicemail { due: Instant::now(), ..PendingVoicemail::new() });
            }
        }
    }

    async fn settle_due(&mut self) {
        let mut due = self.unsettled.lock().clone();
        due.retain(|_, state| state.due <= Instant::now());
        for (id, before) in due {
            let mut state = before;
            let is_settled = self.settle(&id, &mut state).await.unwrap_or_else(|Problem { error, .. }| {
                tracing::warn!(id, error, "voicemail: failed to deliver or remove a recording; retrying");
                false
            });
            state.due = state.due.max(Instant::now() + VOICEMAIL_RECORDING_IDLE_TIMEOUT);
            let mut unsettled = self.unsettled.lock();
            if unsettled.get(&id) == Some(&before) {
                unsettled.remove(&id);
                unsettled.extend((!is_settled).then_some((id, state)));
            }
        }
    }

    /// Delivers or removes a recording. Returns `false` if it is too early for either.
    async fn settle(&mut self, id: &str, state: &mut PendingVoicemail) -> Result<bool, Problem> {
        let (control, store) = (self.control, self.control.voicemail_store());
        let (holders, missing) = control.holders(id).await?;
        let (own, duration_ms) = (self.own_envelope(id).await, voice::duration_ms(holders.keys()));
        let found = control.fetch_envelope(id, &holders).await?;
        let Some(envelope) = found.filter(|_| duration_ms > 0).map(|found| self.adopt(id, found)) else {
            let is_remnant = missing.is_empty() && state.arrived.elapsed() >= VOICEMAIL_REPLICATION_TIMEOUT;
            return if is_remnant { self.remove(id).await } else { Ok(false) };
        };
        if !self.is_ours(&envelope) {
            // The tables were lost. A restore may yet bring its mailbox back.
            state.due = Instant::now() + VOICEMAIL_REPLICATION_TIMEOUT;
            let message = Message { received: envelope.received, caller: envelope.caller, ..Message::default() };
            let is_expired = control.voicemail_expiry()(&envelope.user, &message);
            return if is_expired { self.remove(id).await } else { Ok(false) };
        }
        let fate = control.parts.tables.voicemail().fate(id, &envelope);
        if fate == AudioDisposition::Deleted {
            return self.remove(id).await;
        }
        if own.as_ref() != Some(&envelope) {
            store.put_here(envelope_object(id, &envelope)).await.map_err(unavailable)?;
        }
        if duration_ms > self.listed_ms(id, &envelope) {
            let own_ms = voice::duration_ms(&store.names_here(id.to_owned()).await.map_err(unavailable)?);
            if duration_ms > own_ms.max(std::mem::replace(&mut state.known_ms, duration_ms)) {
                return Ok(false);
            }
            let copied = control.replicate_voicemail(id, holders).await;
            if state.arrived.elapsed() < VOICEMAIL_REPLICATION_TIMEOUT {
                copied?;
            }
            control.deliver_voicemail(id, &envelope, duration_ms).await?;
        }
        let fate = control.parts.tables.voicemail().fate(id, &envelope);
        self.delivered.insert(id.to_owned(), envelope);
        Ok(fate == AudioDisposition::Delivered)
    }

    async fn remove(&mut self, id: &str) -> Result<bool, Problem> {
        self.delivered.remove(id);
        self.control.voicemail_store().delete_here(id.to_owned()).await.map(|()| true).map_err(unavailable)
    }

    async fn own_envelope(&self, id: &str) -> Option<RecordingDestination> {
        let content = self.control.voicemail_store().get_here(id.to_owned(), ObjectName::Envelope).await.ok()?;
        serde_json::from_slice(&content).ok()
    }

    fn is_ours(&self, envelope: &RecordingDestination) -> bool {
        envelope.cluster == self.control.parts.tables.cluster().id
    }

    /// Addresses an envelope of a former cluster to this one, if a rescue or a restore has brought its mailbox along.
    fn adopt(&self, id: &str, envelope: RecordingDestination) -> RecordingDestination {
        let (tables, cluster) = (&self.control.parts.tables, self.control.parts.tables.cluster().id.clone());
        match tables.mailbox(&envelope.user) {
            Some(it) if (it.since, it.created) == (envelope.since, envelope.created) => {
                RecordingDestination { cluster, ..envelope }
            }
            Some(it) if it.find(id).is_some() => it.address(&cluster, envelope),
            Some(_) | None => envelope,
        }
    }

    /// The length that the mailbox has for a recording; 0 if it does not have it.
    fn listed_ms(&self, id: &str, envelope: &RecordingDestination) -> u32 {
        let index = self.control.parts.tables.voicemail();
        index.mailboxes.get(&envelope.user).and_then(|mailbox| mailbox.find(id)).map_or(0, |it| it.duration_ms)
    }
}
