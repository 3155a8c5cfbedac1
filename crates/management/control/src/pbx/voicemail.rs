//! Access to mailboxes for the API and the console. The callers check the principal's scope.

use crate::ControlPlane;
use crate::logins::AuditedLoginEditor;
use crate::pbx::recordings::{AudioFile, audit};
use api::{Principal, Problem, VoiceMessage};
use axum::body::Body;
use axum::http::HeaderMap;
use axum::response::Response;
use bytes::Bytes;
use mailboxes::{Message, Operation};
use raft_store::Handle;

/// A mailbox that a principal may use. Each method fails with 404 if it has no message or greeting with the ID.
pub struct Mailbox<'t> {
    tables: &'t Handle,
    user: String,
    state: mailboxes::Mailbox,
    max_messages: u32,
}

impl<'t> Mailbox<'t> {
    /// Opens the mailbox of a user.
    ///
    /// # Errors
    /// 404 if the user has none, or is another account's.
    pub fn open(tables: &'t Handle, by: &Principal, user: &str) -> Result<Self, Problem> {
        let view = tables.view();
        let row = view.user(user).filter(|row| by.account.is_none() || by.account.as_deref() == row.account.as_deref());
        // A mailbox that is newer than the row may have another owner.
        let state = tables.mailbox(user).filter(|state| state.since <= view.revision);
        let Some((settings, state)) = row.and_then(|row| row.voicemail.as_deref()).zip(state) else {
            let what = format!("there is no user `{user}` with a mailbox");
            return Err(Problem::new(404, what).hint("check the name, and that the user has `voicemail` turned on"));
        };
        Ok(Self { tables, user: user.to_owned(), state, max_messages: settings.max_messages })
    }

    /// Its messages and state.
    #[must_use]
    pub fn describe(&self) -> api::Mailbox {
        api::Mailbox {
            user: self.user.clone(),
            messages: self.state.messages.iter().rev().map(shown).collect(),
            greeting: self.state.greeting.as_ref().map(shown),
            full: self.state.messages.len() >= self.max_messages as usize,
            locked: self.state.is_locked(api::now()),
        }
    }

    /// Records the access in the audit log, and responds with a WAV file or the requested range of it.
    ///
    /// # Errors
    /// 503 while no node that has the audio responds.
    pub async fn download(
        &self,
        plane: &dyn ControlPlane,
        id: &str,
        auditor: AuditedLoginEditor,
        request: &HeaderMap,
        media_type: &'static str,
    ) -> Result<Response, Problem> {
        let wav = Bytes::from(plane.voicemail_audio(self.find(id)?.clone()).await?);
        let what = format!("the voicemail {id} of {}", self.user);
        let file = AudioFile { what, name: id.to_owned(), size: wav.len() as u64, media_type };
        Ok(file.send(auditor, request, move |it| Body::from(wav.slice(it.start as usize..it.end as usize))).await)
    }

    /// Marks a message as heard or new.
    ///
    /// # Errors
    /// 503 without a quorum.
    pub async fn mark(&self, id: &str, is_heard: bool) -> Result<(), Problem> {
        let operation = Operation::Mark(self.find(id)?.id.clone(), is_heard);
        Ok(self.tables.change_mailbox(&self.user, self.state.since, operation).await?)
    }

    /// Deletes a message or the greeting.
    ///
    /// # Errors
    /// 503 without a quorum.
    pub async fn delete(&self, id: &str, auditor: AuditedLoginEditor) -> Result<(), Problem> {
        let operation = Operation::Delete(vec![self.find(id)?.id.clone()]);
        self.tables.change_mailbox(&self.user, self.state.since, operation).await?;
        audit(auditor, format!("Deleted the voicemail {id} of {}", self.user)).await;
        Ok(())
    }

    fn find(&self, id: &str) -> Result<&Message, Problem> {
        self.state.find(id).ok_or_else(|| {
            Problem::new(404, format!("the mailbox of `{}` has no message `{id}`", self.user))
                .hint("it may have been deleted, or have expired")
        })
    }
}

fn shown(message: &Message) -> VoiceMessage {
    VoiceMessage {
        id: message.id.clone(),
        call_id: mailboxes::call_of(&message.id).unwrap_or_default().to_owned(),
        received: api::show_time(message.received),
        caller: Some(message.caller.clone()).filter(|caller| !caller.is_empty()),
        duration_ms: message.duration_ms,
        heard: message.is_heard,
    }
}
