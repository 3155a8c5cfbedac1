//! The servers outside the cluster: a CDR sink, a webhook and a mail server. Every node reaches them without delay.

use cdr_sinks::{SinkConfig, SinkType};
use serde_json::Value;
use std::collections::BTreeSet;
use std::io;
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, DuplexStream};
use ureq::http::{Request, Response};
use ureq::middleware::MiddlewareNext;
use ureq::{Body, SendBody};

/// The name of the CDR sink.
pub(crate) const SINK: &str = "billing";
/// Signs the requests to the sink and the webhook.
pub(crate) const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
/// One in this many HTTP requests is refused.
const REFUSE_ONE_IN: u64 = 11;
/// The mail server's time per reply, during which its client may fail.
const SMTP_REPLY_DELAY: Duration = Duration::from_millis(40);

/// What the servers have accepted.
#[derive(Default)]
pub(crate) struct Deliveries {
    /// The IDs of the CDRs in the sink.
    pub(crate) cdrs: BTreeSet<String>,
    /// The IDs of the webhook's events.
    pub(crate) events: BTreeSet<String>,
    /// The subjects of the mails.
    pub(crate) mails: BTreeSet<String>,
    requests: u64,
}

pub(crate) fn received() -> MutexGuard<'static, Deliveries> {
    static DELIVERIES: LazyLock<Mutex<Deliveries>> = LazyLock::new(Mutex::default);
    DELIVERIES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// From now on, no HTTP or SMTP client of this process opens a socket.
pub(crate) fn install() {
    net::http::simulate(serve_http);
    smtp::simulate(|| {
        let (client, server) = tokio::io::duplex(4096);
        tokio::spawn(serve_smtp(BufReader::new(server)));
        client
    });
}

pub(crate) fn sink() -> SinkConfig {
    let (name, secret) = (Some(SINK.to_owned()), Some(SECRET.to_owned()));
    SinkConfig { kind: SinkType::Http, url: "http://127.0.9.80/cdrs".to_owned(), name, secret, ca: None }
}

/// The rows of the webhook and the mailer.
pub(crate) fn tables() -> String {
    format!(
        "[[webhook]]\nname = 'portal'\nurl = 'http://127.0.9.80/events'\nsecret = '{SECRET}'\nevents = ['cdr.written']\n\
         [[mailer]]\nname = 'relay'\nserver = '127.0.9.25'\ntls = 'off'\nfrom = 'billing@example.com'\n"
    )
}

fn serve_http(request: Request<SendBody<'_>>, _: MiddlewareNext<'_>) -> Result<Response<Body>, ureq::Error> {
    let ((head, body), mut received) = (request.into_parts(), received());
    let respond = |status: u16| Ok(Response::builder().status(status).body(Body::builder().data(""))?);
    received.requests += 1;
    if received.requests.is_multiple_of(REFUSE_ONE_IN) {
        return respond(503);
    }
    if head.uri.path() == "/cdrs" {
        let batch: Value = serde_json::from_str(&io::read_to_string(body.into_reader())?).expect("JSON");
        let rows = batch["cdrs"].as_array().expect("a list");
        received.cdrs.extend(rows.iter().map(|row| row["id"].as_str().expect("an ID").to_owned()));
    } else {
        received.events.insert(head.headers["webhook-id"].to_str().expect("ASCII").to_owned());
    }
    respond(200)
}

async fn serve_smtp(mut stream: BufReader<DuplexStream>) -> io::Result<()> {
    stream.write_all(b"220 ready\r\n").await?;
    let (mut line, mut subject, mut is_data) = (String::new(), None, false);
    while stream.read_line(&mut line).await? > 0 {
        let reply = match std::mem::take(&mut line).trim_end() {
            "." => {
                is_data = false;
                received().mails.extend(subject.take());
                "250 queued\r\n"
            }
            text if is_data => {
                subject = subject.or_else(|| text.strip_prefix("Subject: ").map(str::to_owned));
                continue;
            }
            "DATA" => {
                is_data = true;
                "354 continue\r\n"
            }
            _ => "250 ok\r\n",
        };
        tokio::time::sleep(SMTP_REPLY_DELAY).await;
        stream.write_all(reply.as_bytes()).await?;
    }
    Ok(())
}
