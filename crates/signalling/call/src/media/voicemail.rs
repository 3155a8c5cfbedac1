//! Keeps the node's work for a mailbox in step with the party's position in it.

use crate::effect::voicemail::{VoicemailAction, VoicemailRequest};
use crate::effect::{Effect, MediaSide};
use crate::media::Media;
use crate::media::bridge::MailboxSession;
use crate::stored::StoredMailbox;
use std::collections::VecDeque;

impl Media {
    /// The session of the last mailbox on `side`.
    pub(crate) fn mailbox(&self, side: MediaSide) -> Option<&MailboxSession> {
        self.services.as_ref()?.bridge.mailboxes.get(side.index())
    }

    /// Like [`Self::mailbox`], but creates it.
    pub(crate) fn mailbox_mut(&mut self, side: MediaSide) -> &mut MailboxSession {
        let sessions = &mut self.services.get_or_insert_default().bridge.mailboxes;
        sessions.resize_with(2, MailboxSession::default);
        &mut sessions[side.index()]
    }

    /// Sends the request that the step of `side` needs, once per node. A recording that ends in any way is saved.
    pub(crate) fn send_mailbox_request(
        &mut self,
        effects: &mut VecDeque<Effect>,
        side: MediaSide,
        wanted: Option<&VoicemailRequest>,
    ) {
        let Some(bridge) = self.services.as_mut().map(|services| &mut services.bridge) else { return };
        let Some(session) = bridge.mailboxes.get_mut(side.index()) else { return };
        if session.pending.as_ref() == wanted {
            return;
        }
        let wanted = if bridge.has_audio { wanted } else { None };
        if let Some(previous) = std::mem::replace(&mut session.pending, wanted.cloned())
            && let VoicemailAction::Record(take) = &previous.action
        {
            let save = VoicemailRequest { action: VoicemailAction::Save(take.id.clone()), ..previous.clone() };
            effects.extend((wanted != Some(&save)).then(|| Effect::Voicemail(Box::new(save))));
        }
        effects.extend(wanted.map(|request| Effect::Voicemail(Box::new(request.clone()))));
    }
}

impl From<StoredMailbox> for MailboxSession {
    fn from(at: StoredMailbox) -> Self {
        Self { at, ..Self::default() }
    }
}
