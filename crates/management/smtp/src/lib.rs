//! Submits a message to an SMTP server (RFC 6409), with TLS and authentication.

mod session;

use mail_builder::MessageBuilder;
use mail_builder::headers::address::Address;
use mail_builder::headers::raw::Raw;
use mail_queue::{Failure, FailureKind};
use primitives::clock::Wall;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use schema::{MailTls, Mailer};
use session::{Session, Stream};
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::io::DuplexStream;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

/// The time for connecting, TLS, authentication and MAIL FROM.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
/// The time for a message. Giving up earlier causes duplicates (RFC 5321 §4.5.3.2.6).
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(600);
const QUIT_TIMEOUT: Duration = Duration::from_secs(1);
/// The most characters of an error, which is stored with every mail that it delays.
const MAX_ERROR: usize = 300;

static SIMULATED: OnceLock<fn() -> DuplexStream> = OnceLock::new();

/// Replaces all later TCP connections with those to a simulation's server. Only the first call has an effect.
pub fn simulate(connect: fn() -> DuplexStream) {
    let _ = SIMULATED.set(connect);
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

/// Sends an [encoded](Email::encode) message over a new connection. `to` must satisfy [`schema::is_mail_address`].
///
/// # Errors
/// Any failure before the recipient is named concerns the server or its settings, and is
/// [`FailureKind::Unavailable`]. After that, only a 5xx reply is final.
pub async fn send(mailer: &Mailer, tls: Arc<ClientConfig>, to: &str, message: &[u8]) -> Result<(), Failure> {
    let failure = |kind, error: &Error| {
        let error = format!("{}: {error}", mailer.server).replace(char::is_control, " ");
        Failure { kind, error: error.chars().take(MAX_ERROR).collect() }
    };
    let opened = timeout(OPEN_TIMEOUT, open(mailer, tls)).await.unwrap_or(Err(Error::Timeout));
    let mut session = opened.map_err(|error| failure(FailureKind::Unavailable, &error))?;
    let result = timeout(MESSAGE_TIMEOUT, session.deliver(to, message)).await.unwrap_or(Err(Error::Timeout));
    // The result is settled, whatever the server does now.
    let _ = timeout(QUIT_TIMEOUT, session.command("QUIT", "QUIT", 2)).await;
    result.map_err(|error| {
        let is_final = matches!(error, Error::Reply { code: 500.., .. });
        failure(if is_final { FailureKind::Rejected } else { FailureKind::Deferred }, &error)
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
    #[error("the server closed the connection")]
    Closed,
    #[error("the reply is not SMTP; check the mailer's port")]
    NotSmtp,
    #[error("the server offers neither AUTH PLAIN nor AUTH LOGIN")]
    NoMechanism,
    #[error("{step} was answered with {code} {text}")]
    Reply { step: &'static str, code: u16, text: String },
}

/// Opens a session that is ready for a recipient.
async fn open(mailer: &Mailer, tls: Arc<ClientConfig>) -> Result<Session, Error> {
    let (host, port) = mailer.host_and_port();
    let (mut session, local) = connect(host, port).await?;
    let hello = match local {
        IpAddr::V4(address) => format!("EHLO [{address}]"),
        IpAddr::V6(address) => format!("EHLO [IPv6:{address}]"),
    };
    if mailer.tls == MailTls::Implicit {
        session = encrypt(session, host, &tls).await?;
    }
    session.reply("the connection", 2).await?;
    if mailer.tls == MailTls::StartTls {
        session.command("EHLO", &hello, 2).await?;
        session.command("STARTTLS", "STARTTLS", 2).await?;
        session = encrypt(session, host, &tls).await?;
    }
    let extensions = session.command("EHLO", &hello, 2).await?;
    if let (Some(username), Some(password)) = (&mailer.username, &mailer.password) {
        session.authenticate(&extensions, username, password).await?;
    }
    session.command("MAIL FROM", &format!("MAIL FROM:<{}>", mailer.from), 2).await?;
    Ok(session)
}

/// Returns a new session and its local address.
async fn connect(host: &str, port: u16) -> io::Result<(Session, IpAddr)> {
    if let Some(connect) = SIMULATED.get() {
        return Ok((Session::new(Box::new(connect())), Ipv4Addr::LOCALHOST.into()));
    }
    let tcp = TcpStream::connect((host, port)).await?;
    tcp.set_nodelay(true)?;
    let local = tcp.local_addr()?.ip();
    Ok((Session::new(Box::new(tcp)), local))
}

async fn encrypt(session: Session, host: &str, tls: &Arc<ClientConfig>) -> Result<Session, Error> {
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let handshake = TlsConnector::from(Arc::clone(tls)).connect(name, session.into_stream());
    let stream: Box<dyn Stream> = Box::new(handshake.await.map_err(Error::Tls)?);
    Ok(Session::new(stream))
}
