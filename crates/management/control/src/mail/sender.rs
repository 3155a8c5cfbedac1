//! The Raft leader's duty of sending the queued mail, one message at a time.

use super::compose::{self, VoicemailReader};
use super::mailer;
use mail_queue::{Change, ChangeOutcome, Failure, FailureKind, Mail, Message};
use net::certificates::trust::{CaCertificates, rustls_config};
use raft_store::Handle;
use schema::{MailTls, Mailer, Tables};
use smtp::SendError;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The interval at which due mail is looked for.
const MAIL_QUEUE_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Decides whether an ambiguous refusal concerns its message. It does if the server has accepted another mail between
/// two refusals. A new leader starts without this history, which only delays the decision.
#[derive(Default)]
struct RefusalHistory {
    /// The mails that were refused since the server last accepted one.
    refused: BTreeSet<u64>,
    /// The mails that were refused before it did.
    overtaken: BTreeSet<u64>,
}

impl RefusalHistory {
    /// Records the result of an attempt, and returns the failure for the queue.
    fn judge(&mut self, mail: u64, result: Result<(), SendError>) -> Option<Failure> {
        self.refused.remove(&mail);
        let was_overtaken = self.overtaken.remove(&mail);
        let Err(SendError { mut failure, is_ambiguous_refusal }) = result else {
            self.overtaken.append(&mut self.refused);
            return None;
        };
        if is_ambiguous_refusal && was_overtaken {
            failure.kind = FailureKind::Rejected;
        } else if is_ambiguous_refusal {
            self.refused.insert(mail);
        }
        Some(failure)
    }
}

/// Sends mail while this node leads, until it stops.
pub(crate) async fn run(tables: &Handle, audio: VoicemailReader<'_>) {
    let mut refusals = RefusalHistory::default();
    loop {
        tokio::time::sleep(MAIL_QUEUE_POLL_INTERVAL).await;
        while let Some(mail) = begin_next(tables).await {
            attempt(tables, audio, &mail, &mut refusals).await;
        }
    }
}

async fn begin_next(tables: &Handle) -> Option<Mail> {
    let (leads, now_ms) = (tables.leadership().borrow().me, supervise::now().wall.0);
    if !leads {
        return None;
    }
    let mail = tables.mail().next_due(now_ms).cloned()?;
    let begun = tables.submit(Change::Begin { id: mail.id, now_ms }).await;
    let outcome =
        begun.inspect_err(|error| tracing::debug!(%error, "mail: failed to record an attempt; retrying")).ok()?;
    (outcome == ChangeOutcome::Done(vec![mail.id])).then_some(mail)
}

async fn attempt(tables: &Handle, audio: VoicemailReader<'_>, mail: &Mail, refusals: &mut RefusalHistory) {
    let result = match mailer(tables) {
        Ok(mailer) => deliver(tables, Some(audio), &mailer, &mail.message).await,
        Err(problem) => Err(Failure { kind: FailureKind::Unavailable, error: problem.error }.into()),
    };
    let failure = refusals.judge(mail.id, result);
    if let Some(Failure { error, .. }) = &failure {
        tracing::warn!(mail = mail.id, %error, "mail: failed to send a message; see `tandem mail --failed`");
    }
    let finish = Change::Finish { id: mail.id, now_ms: supervise::now().wall.0, failure };
    // Without this record, the message would be sent again.
    while let Err(error) = tables.submit(finish.clone()).await {
        tracing::debug!(%error, "mail: failed to record the result of an attempt; retrying");
        tokio::time::sleep(MAIL_QUEUE_POLL_INTERVAL).await;
    }
}

/// Composes a message and submits it to the server.
pub(super) async fn deliver(
    tables: &Handle,
    audio: Option<VoicemailReader<'_>>,
    mailer: &Arc<Mailer>,
    message: &Message,
) -> Result<(), SendError> {
    let email = compose::email(tables, audio, message).await;
    let email = email.map_err(|problem| Failure { kind: FailureKind::Deferred, error: problem.error })?;
    // Every node and attempt uses the same Message-ID, by which a mailbox can discard a duplicate.
    let id = access::tokens::hash([&*tables.cluster().id, &message.key, &message.to].join("\n").as_bytes());
    let mailer = &Arc::new(apply_brand(tables.view().tables(), mailer, message.account.as_deref()));
    let (from, to, now) = (Arc::clone(mailer), message.to.clone(), supervise::now().wall);
    // Reading the system's CAs takes milliseconds.
    let ca = (mailer.tls == MailTls::Off).then(CaCertificates::default);
    let prepare = move || (email.encode(&from, &to, &id[..32], now), rustls_config(ca.as_ref()));
    let (bytes, tls) = supervise::blocking(prepare).await;
    smtp::send(mailer, Arc::new(tls), &message.to, &bytes).await
}

/// The mailer with the sender that an account knows. A reseller's customer never gets the provider's name.
fn apply_brand(tables: &Tables, mailer: &Mailer, account: Option<&str>) -> Mailer {
    let mut mailer = mailer.clone();
    if let Some(address) = tables.brand_seen_by(account).and_then(|brand| brand.mail_from.clone()) {
        mailer.from = address;
    }
    if account.is_some_and(|name| tables.parent_of(name).is_some()) {
        mailer.from_name = tables.brand_name_for(account).map(Into::into);
    }
    mailer
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refuse(history: &mut RefusalHistory, mail: u64) -> FailureKind {
        let failure = Failure { kind: FailureKind::Deferred, error: "550 relay not permitted".to_owned() };
        history.judge(mail, Err(SendError { failure, is_ambiguous_refusal: true })).unwrap().kind
    }

    #[test]
    fn ambiguous_refusal_is_final_only_while_the_server_accepts_other_mail() {
        let mut history = RefusalHistory::default();
        assert_eq!(history.judge(1, Ok(())), None);
        for mail in [2, 3, 2, 3] {
            assert_eq!(refuse(&mut history, mail), FailureKind::Deferred, "the server refuses everything");
        }
        assert_eq!(history.judge(3, Ok(())), None);
        assert_eq!(refuse(&mut history, 2), FailureKind::Rejected);
        assert_eq!(refuse(&mut history, 2), FailureKind::Deferred, "an operator has retried it");
    }
}
