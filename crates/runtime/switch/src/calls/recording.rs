//! Connects a call to the storage of recordings, and pauses its recording.

use super::call_ref::CallRef;
use super::message::CallMessage;
use super::send_permission::CallStanding;
use super::{Calls, ask_for_summary};
use crate::media::MediaRelayControl;
use ::call::{CallId, Input};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The longest wait for the standby node, which is shorter than the timeout of a query from another node.
const RECORDING_PAUSE_STANDBY_TIMEOUT: Duration = Duration::from_millis(700);
const RECORDING_PAUSE_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The result of a request to pause or resume a recording.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RecordingPauseOutcome {
    /// The change is in effect, and survives a takeover.
    Done,
    /// The call is not being recorded, or not for that account.
    NotRecorded,
    /// The change may be lost in a takeover, or has not reached a linked call yet.
    NotReplicated,
}

proto::convert_enum!(RecordingPauseOutcome, PauseOutcome { Done, NotRecorded, NotReplicated });

impl MediaRelayControl {
    /// Records a call's relay session.
    pub(crate) fn start_recording(&self, id: CallId, me: CallRef, accounts: Vec<String>) {
        let Some(session) = me.slot.relay_session() else { return };
        let media = self.clone();
        let on_loss = Arc::new(move || _ = me.cast(CallMessage::Input(Box::new(Input::RecordingLost))));
        supervise::spawn(async move {
            // A node may take a call a moment before its storage is set up.
            let mut recorder = Arc::clone(media.recordings.wait().await).recorder(id.to_string(), accounts, on_loss);
            media.relay.listen(
                session,
                relay::AudioTapPurpose::Recording,
                Some(Box::new(move |frame| recorder.hear(frame))),
            );
        });
    }
}

impl Calls {
    /// Sets the storage of recordings. Only the first call has an effect.
    pub fn set_recording_storage(&self, store: Arc<recordings::Store>) {
        let _ = self.effects.media.recordings.set(store);
    }

    /// The storage of recordings, once it is set.
    #[must_use]
    pub fn recording_storage(&self) -> Option<&Arc<recordings::Store>> {
        self.effects.media.recordings.get()
    }

    /// Pauses or resumes a call's recording, and waits until its standby nodes know. With an `account`, only that
    /// account's recording changes. Returns `None` if the call is not on this node.
    pub async fn set_recording_paused(
        &self,
        id: CallId,
        is_paused: bool,
        account: Option<String>,
    ) -> Option<RecordingPauseOutcome> {
        let call = self.directory.find_call(id)?.actor().filter(|call| !call.slot.has_moved_to_other_node())?.clone();
        let summary = ask_for_summary(&call).await.filter(|summary| summary.state != "clearing")?;
        if summary.recording.is_none_or(|state| account.as_ref().is_some_and(|own| !state.accounts.contains(own))) {
            return Some(RecordingPauseOutcome::NotRecorded);
        }
        let before = call.slot.with_replica_tracker(|replica| replica.latest_checkpoint_number());
        let of_account = |account| Input::PauseAccountRecording { account, is_paused };
        call.cast(CallMessage::Input(Box::new(account.map_or(Input::PauseRecording(is_paused), of_account))));
        // The reply follows the turn that has handled the request.
        ask_for_summary(&call).await?;
        let replicated = async {
            while ask_for_summary(&call)
                .await
                .and_then(|summary| summary.recording)
                .is_some_and(|state| state.is_pending)
            {
                sleep(RECORDING_PAUSE_POLL_INTERVAL).await;
            }
            while self.replication.has_standby(id)
                && !call.slot.with_replica_tracker(|replica| replica.has_acknowledged_newer(before))
            {
                sleep(RECORDING_PAUSE_POLL_INTERVAL).await;
            }
        };
        // A call that is moving has already been packed for its next node, and that of a fenced node may be elsewhere.
        let now = supervise::now().mono;
        let is_safe = CallStanding::of_slot(self, &call.slot, now).send_permission() == ownership::Permission::Free
            && timeout(RECORDING_PAUSE_STANDBY_TIMEOUT, replicated).await.is_ok();
        Some(if is_safe { RecordingPauseOutcome::Done } else { RecordingPauseOutcome::NotReplicated })
    }
}
