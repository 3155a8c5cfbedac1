//! Submits a message to an SMTP server (RFC 6409), with TLS and authentication.

mod oauth;

use mail_builder::MessageBuilder;
use mail_builder::headers::address::Address;
use mail_builder::headers::raw::Raw;
use mail_queue::{Failure, FailureKind};
use mail_send::smtp::AssertReply;
use mail_send::smtp::message::Parameters;
use mail_send::{Credentials, SmtpClient};
use primitives::clock::Wall;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use schema::{MailTls, Mailer};
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

/// The time for connecting, TLS, authentication and MAIL FROM.
const SESSION_SETUP_TIMEOUT: Duration = Duration::from_secs(30);
/// The time for a message. Giving up earlier causes duplicates (RFC 5321 §4.5.3.2.6).
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(600);
const QUIT_TIMEOUT: Duration = Duration::from_secs(1);
/// The most characters of an error, which is stored with every mail that it delays.
const MAX_ERROR_CHARS: usize = 300;

/// A connection with or without TLS.
trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

type Session = SmtpClient<Box<dyn Stream>>;

static SIMULATED_CONNECTOR: OnceLock<fn() -> DuplexStream> = OnceLock::new();

/// Replaces all later TCP connections with those to a simulation's server. Only the first call has an effect.
pub fn simulate(connect: fn() -> DuplexStream) {
    let _ = SIMULATED_CONNECTOR.set(connect);
}

/// The content of a mail.
#[derive(Clone, Debug, Default)]
pub struct Email {
    /// The sender's display name, instead of the mailer's.
    pub from_name: Option<String>,
    /// The subject line.
    pub subject: String,
    /// The plain text.
    pub body: String,
    /// The attached files.
    pub attachments: Vec<Attachment>,
}

/// An attached file.
#[derive(Clone, Debug)]
pub struct Attachment {
    /// Its name.
    pub name: String,
    /// Its media type.
    pub media_type: &'static str,
    /// Its content.
    pub bytes: Vec<u8>,
}

impl Email {
    /// Encodes the mail as a 7-bit MIME message. `id` is the left part of its Message-ID (RFC 5322 §3.6.4).
    #[must_use]
    pub fn encode(&self, mailer: &Mailer, to: &str, id: &str, now: Wall) -> Vec<u8> {
        let one_line = |text: &str| text.replace(char::is_control, " ");
        let name = self.from_name.as_deref().or(mailer.from_name.as_deref()).map(one_line);
        let domain = mailer.from.rsplit('@').next().unwrap_or_default();
        let mut builder = MessageBuilder::new()
            .from(Address::new_address(name, &*mailer.from))
            .to(to)
            .subject(one_line(&self.subject))
            .message_id(format!("{id}@{domain}"))
            .date(now.0 / 1_000)
            // Suppresses out-of-office replies (RFC 3834 §5).
            .header("Auto-Submitted", Raw::new("auto-generated"))
            .text_body(&*self.body);
        for file in &self.attachments {
            builder = builder.attachment(file.media_type, &*file.name, &file.bytes[..]);
        }
        let mut message = Vec::new();
        builder.serialize(&mut message);
        message
    }
}

/// Why a message was not accepted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SendError {
    /// The failure as the queue records it.
    pub failure: Failure,
    /// The reply was permanent, but did not say whether it concerns this message or all. The failure is
    /// [`FailureKind::Deferred`]; only the server's treatment of other mail can decide.
    pub is_ambiguous_refusal: bool,
}

impl From<Failure> for SendError {
    fn from(failure: Failure) -> Self {
        Self { failure, is_ambiguous_refusal: false }
    }
}

/// Sends an [encoded](Email::encode) message over a new connection. `to` must satisfy [`schema::is_mail_address`].
///
/// # Errors
/// Any failure before the recipient is named concerns the server or its settings, and is
/// [`FailureKind::Unavailable`]. After that, only an enhanced status about the recipient or the content is final.
pub async fn send(mailer: &Mailer, tls: Arc<ClientConfig>, to: &str, message: &[u8]) -> Result<(), SendError> {
    let failure = |kind, error: &Error| {
        let error = format!("{}: {error}", mailer.server).replace(char::is_control, " ");
        Failure { kind, error: error.chars().take(MAX_ERROR_CHARS).collect() }
    };
    let opened = timeout(SESSION_SETUP_TIMEOUT, open(mailer, tls)).await.unwrap_or(Err(Error::Timeout));
    let mut session = opened.map_err(|error| failure(FailureKind::Unavailable, &error))?;
    let result = timeout(MESSAGE_TIMEOUT, deliver(&mut session, to, message)).await.unwrap_or(Err(Error::Timeout));
    // The result is settled, whatever the server does now.
    let _ = timeout(QUIT_TIMEOUT, session.quit()).await;
    result.map_err(|error| {
        let subject = match error {
            Error::Reply { code, status, .. } => refusal_subject(code, status),
            Error::Io(_)
            | Error::Tls(_)
            | Error::Timeout
            | Error::NotSmtp
            | Error::NoMechanism
            | Error::Token(_)
            | Error::Client(_) => RefusalSubject::Service,
        };
        let kind = if subject == RefusalSubject::Message { FailureKind::Rejected } else { FailureKind::Deferred };
        SendError { failure: failure(kind, &error), is_ambiguous_refusal: subject == RefusalSubject::Unknown }
    })
}

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("TLS failed: {0}; check the mailer's `tls`, and that the nodes trust the server's CA")]
    Tls(io::Error),
    #[error("no reply in time; check the mailer's port and `tls`")]
    Timeout,
    #[error("the server closed the connection, or its reply is not SMTP; check the mailer's port")]
    NotSmtp,
    #[error("the server offers no suitable AUTH: PLAIN or LOGIN for a password, XOAUTH2 for OAuth")]
    NoMechanism,
    #[error("`oauth_token_url` gave no token: {0}")]
    Token(String),
    #[error("{step} was answered with {code} {text}")]
    Reply { step: &'static str, code: u16, status: [u8; 3], text: String },
    #[error("{0}")]
    Client(mail_send::Error),
}

/// Converts the error of one step of the session.
#[allow(clippy::wildcard_enum_match_arm, reason = "the library describes its other errors itself")]
fn failed_at(step: &'static str) -> impl Fn(mail_send::Error) -> Error {
    use mail_send::Error::{AuthenticationFailed, UnexpectedReply, UnparseableReply, UnsupportedAuthMechanism};
    move |error| match error {
        UnexpectedReply(reply) | AuthenticationFailed(reply) => {
            Error::Reply { step, code: reply.code, status: reply.esc, text: reply.message }
        }
        UnparseableReply => Error::NotSmtp,
        UnsupportedAuthMechanism => Error::NoMechanism,
        other => Error::Client(other),
    }
}

/// What a negative reply is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RefusalSubject {
    /// This recipient or content.
    Message,
    /// The sender, a policy, a quota or a temporary fault.
    Service,
    /// Either. Exim and Amazon SES send no enhanced status.
    Unknown,
}

/// Classifies a reply by its enhanced status (RFC 3463). The code alone says little, because relays report a refused
/// sender or an exhausted quota with 5xx too, at any step.
const fn refusal_subject(code: u16, status: [u8; 3]) -> RefusalSubject {
    match (code, status) {
        (501 | 550..=556, [0, ..]) => RefusalSubject::Unknown,
        (500.., [5, 1, 1..=6 | 10] | [5, 2, 1..=3] | [5, 3, 4] | [5, 6, _]) => RefusalSubject::Message,
        _ => RefusalSubject::Service,
    }
}

async fn deliver(session: &mut Session, to: &str, message: &[u8]) -> Result<(), Error> {
    session.rcpt_to(to, &Parameters::default()).await.map_err(failed_at("RCPT TO"))?;
    // The client ends the last line itself.
    let message = message.strip_suffix(b"\r\n").unwrap_or(message);
    session.data(message).await.map(drop).map_err(failed_at("the message"))
}

async fn credentials(mailer: &Mailer) -> Result<Option<Credentials<String>>, Error> {
    let Some(username) = mailer.username.as_deref().map(str::to_owned) else { return Ok(None) };
    let Some(url) = &mailer.oauth_token_url else {
        return Ok(mailer.password.as_deref().map(|password| Credentials::new(username, password.to_owned())));
    };
    let token = oauth::access_token(mailer, url).await.map_err(Error::Token)?;
    Ok(Some(Credentials::new_xoauth2(username, token)))
}

/// Opens a session that is ready for a recipient.
async fn open(mailer: &Mailer, tls: Arc<ClientConfig>) -> Result<Session, Error> {
    let (host, port) = mailer.host_and_port();
    let (mut session, local) = connect(host, port).await?;
    let hello = match (&mailer.hello_name, local) {
        (Some(name), _) => name.to_string(),
        (None, IpAddr::V4(address)) => format!("[{address}]"),
        (None, IpAddr::V6(address)) => format!("[IPv6:{address}]"),
    };
    if mailer.tls == MailTls::Implicit {
        session = encrypt(session, host, &tls).await?;
    }
    session.read().await.and_then(AssertReply::assert_positive_completion).map_err(failed_at("the connection"))?;
    if mailer.tls == MailTls::StartTls {
        session.ehlo(&hello).await.map_err(failed_at("EHLO"))?;
        let reply = session.cmd("STARTTLS\r\n").await;
        reply.and_then(AssertReply::assert_positive_completion).map_err(failed_at("STARTTLS"))?;
        session = encrypt(session, host, &tls).await?;
    }
    let extensions = session.ehlo(&hello).await.map_err(failed_at("EHLO"))?;
    if let Some(credentials) = credentials(mailer).await? {
        session.authenticate(&credentials, &extensions).await.map_err(failed_at("AUTH"))?;
    }
    session.mail_from(&mailer.from, &Parameters::default()).await.map_err(failed_at("MAIL FROM"))?;
    Ok(session)
}

/// Returns a new session and its local address.
async fn connect(host: &str, port: u16) -> io::Result<(Session, IpAddr)> {
    if let Some(connect) = SIMULATED_CONNECTOR.get() {
        return Ok((session_on(connect()), Ipv4Addr::LOCALHOST.into()));
    }
    let tcp = TcpStream::connect((host, port)).await?;
    tcp.set_nodelay(true)?;
    let local = tcp.local_addr()?.ip();
    Ok((session_on(tcp), local))
}

async fn encrypt(session: Session, host: &str, tls: &Arc<ClientConfig>) -> Result<Session, Error> {
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let handshake = TlsConnector::from(Arc::clone(tls)).connect(name, session.stream);
    Ok(session_on(handshake.await.map_err(Error::Tls)?))
}

fn session_on(stream: impl Stream + 'static) -> Session {
    SmtpClient { stream: Box::new(stream), timeout: MESSAGE_TIMEOUT }
}

#[cfg(test)]
mod tests {
    use super::RefusalSubject::{Message, Service, Unknown};

    #[test]
    fn only_refusals_of_the_recipient_or_content_are_final() {
        for (reason, code, status, subject) in [
            ("unknown user", 550, [5, 1, 1], Message),
            ("Exim: unknown user, or relay not permitted", 550, [0; 3], Unknown),
            ("message too large", 552, [5, 3, 4], Message),
            ("greylisted", 451, [4, 7, 1], Service),
            ("login required", 530, [0; 3], Service),
            ("Postfix: sender not owned", 553, [5, 7, 1], Service),
            ("Postfix: sender's domain unknown", 550, [5, 1, 8], Service),
            ("Gmail: daily quota", 550, [5, 4, 5], Service),
            ("Microsoft 365: submission quota", 554, [5, 2, 0], Service),
        ] {
            assert_eq!(super::refusal_subject(code, status), subject, "{reason}");
        }
    }
}
