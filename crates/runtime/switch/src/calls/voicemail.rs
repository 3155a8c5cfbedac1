//! Passes the requests of calls, and the voices that they record, to the service that keeps the mailboxes.

use super::Calls;
use super::call_ref::CallRef;
use super::message::CallMessage;
use super::slot::CallSlot;
use crate::media::MediaRelayControl;
use ::call::Input;
use ::call::effect::voicemail::{VoicemailAction, VoicemailReply, VoicemailRequest};
use recordings::{Store, StoredObject, voice};
use std::sync::{Arc, OnceLock};
use tokio::sync::{Mutex, mpsc};

/// The most requests that wait for the service.
const MAX_QUEUED_VOICEMAIL_REQUESTS: usize = 4096;
/// The most objects of a recording that wait for the service: more than the longest one has.
const MAX_QUEUED_VOICEMAIL_SEGMENTS: usize = 2 * schema::Voicemail::MAX_SECONDS as usize;

/// A call's request. The call gets `reply` when the job is dropped, so it gets one whatever happens to the service.
pub struct VoicemailJob {
    /// The request.
    pub request: VoicemailRequest,
    /// The audio of an [`VoicemailAction::Record`]. It is closed when the recording stops on this node.
    pub audio: Option<mpsc::Receiver<StoredObject>>,
    /// The result; [`VoicemailReply::Failed`] at first.
    pub reply: VoicemailReply,
    call: Option<CallRef>,
}

impl Drop for VoicemailJob {
    fn drop(&mut self) {
        if let Some(call) = self.call.as_ref().filter(|call| !call.slot.has_moved_to_other_node()) {
            let input = Input::Voicemail(Box::new((self.request.clone(), self.reply.clone())));
            call.cast(CallMessage::Input(Box::new(input)));
        }
    }
}

/// The link between a node's calls and its mailboxes.
pub struct Voicemail {
    /// The storage of audio, once it is open.
    pub store: OnceLock<Arc<Store>>,
    /// The requests of the calls, in order.
    pub jobs: Mutex<mpsc::Receiver<VoicemailJob>>,
    sender: mpsc::Sender<VoicemailJob>,
}

impl Default for Voicemail {
    fn default() -> Self {
        let (sender, jobs) = mpsc::channel(MAX_QUEUED_VOICEMAIL_REQUESTS);
        Self { store: OnceLock::new(), jobs: Mutex::new(jobs), sender }
    }
}

impl Calls {
    /// The link to the mailboxes.
    #[must_use]
    pub fn voicemail(&self) -> &Voicemail {
        &self.effects.media.voicemail
    }
}

impl MediaRelayControl {
    /// Executes [`call::Effect::Voicemail`].
    pub(crate) fn send_mailbox_request(&self, slot: &CallSlot, call: Option<CallRef>, request: VoicemailRequest) {
        // The call's new node continues the recording, which must not be delivered before it is complete.
        if slot.has_moved_to_other_node() {
            return;
        }
        let purpose = relay::AudioTapPurpose::Voicemail(request.side.index());
        let speaker = request.side.other().index();
        let mut audio = None;
        match (&request.action, slot.relay_session()) {
            (VoicemailAction::Record(take), Some(session)) => {
                let (sender, receiver) = mpsc::channel(MAX_QUEUED_VOICEMAIL_SEGMENTS);
                let mut recorder =
                    voice::VoicemailRecorder::new(take.id.clone(), Box::new(move |it| drop(sender.try_send(it))));
                self.relay.listen(
                    session,
                    purpose,
                    Some(Box::new(move |it| recorder.hear(it.at, &it.voices[speaker]))),
                );
                audio = Some(receiver);
            }
            (VoicemailAction::Save(_), Some(session)) => self.relay.listen(session, purpose, None),
            _ => {}
        }
        if self.voicemail.sender.try_send(VoicemailJob { request, audio, reply: VoicemailReply::Failed, call }).is_err()
        {
            metrics::counter!("tandem_queue_full_total", "queue" => "voicemail").increment(1);
        }
    }
}
