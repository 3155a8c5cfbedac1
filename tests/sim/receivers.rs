//! The servers outside the cluster: a CDR sink, a webhook and a mail server. Every node reaches them without delay.

use cdr_sinks::{SinkConfig, SinkType};
use net::http::pool::HttpRequest;
use serde_json::Value;
use std::collections::BTreeSet;
use std::io;
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, DuplexStream};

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
    net::http::pool::simulate(serve_http);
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

fn serve_http(request: &HttpRequest) -> u16 {
    let mut received = received();
    received.requests += 1;
    if received.requests.is_multiple_of(REFUSE_ONE_IN) {
        return 503;
    }
    if request.url.ends_with("/cdrs") {
        let batch: Value = serde_json::from_slice(&request.body).expect("JSON");
        let rows = batch["cdrs"].as_array().expect("a list");
        received.cdrs.extend(rows.iter().map(|row| row["id"].as_str().expect("an ID").to_owned()));
    } else {
        let (_, id) = request.headers.iter().find(|(name, _)| *name == "webhook-id").expect("an ID");
        received.events.insert(id.clone());
    }
    200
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
