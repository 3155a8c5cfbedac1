//! The Raft leader's duty of sending the queued mail, one message at a time.

use super::compose::{self, VoicemailReader};
use super::mailer;
use mail_queue::{Change, ChangeOutcome, Failure, FailureKind, Mail, Message};
use net::certificates::trust::{CaCertificates, rustls_config};
use raft_store::Handle;
use schema::{MailTls, Mailer};
use std::sync::Arc;
use std::time::Duration;

/// The interval at which due mail is looked for.
const MAIL_QUEUE_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Sends mail while this node leads, until it stops.
pub(crate) async fn run(tables: &Handle, audio: VoicemailReader<'_>) {
    loop {
        tokio::time::sleep(MAIL_QUEUE_POLL_INTERVAL).await;
        while let Some(mail) = begin_next(tables).await {
            attempt(tables, audio, &mail).await;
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

async fn attempt(tables: &Handle, audio: VoicemailReader<'_>, mail: &Mail) {
    let failure = match mailer(tables) {
        Ok(mailer) => deliver(tables, Some(audio), &mailer, &mail.message).await.err(),
        Err(problem) => Some(Failure { kind: FailureKind::Unavailable, error: problem.error }),
    };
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
) -> Result<(), Failure> {
    let email = compose::email(tables, audio, message).await;
    let email = email.map_err(|problem| Failure { kind: FailureKind::Deferred, error: problem.error })?;
    // Every node and attempt uses the same Message-ID, by which a mailbox can discard a duplicate.
    let id = access::tokens::hash([&*tables.cluster().id, &message.key, &message.to].join("\n").as_bytes());
    let (from, to, now) = (Arc::clone(mailer), message.to.clone(), supervise::now().wall);
    // Reading the system's CAs takes milliseconds.
    let ca = (mailer.tls == MailTls::Off).then(CaCertificates::default);
    let prepare = move || (email.encode(&from, &to, &id[..32], now), rustls_config(ca.as_ref()));
    let (bytes, tls) = supervise::blocking(prepare).await;
    smtp::send(mailer, Arc::new(tls), &message.to, &bytes).await
}
