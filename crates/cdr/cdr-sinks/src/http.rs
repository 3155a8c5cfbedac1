//! Posts CDRs in JSON batches, signed like webhooks (Standard Webhooks 1.0).

use crate::batch::{Destination, unavailable, write_json};
use crate::http_client::HttpClient;
use cdr::{Cdr, Error};
use net::certificates::trust::CaCertificates;
use ring::digest;
use schema::WebhookSecret;
use std::time::Duration;

const HTTP_REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// An HTTP sink.
pub(crate) struct HttpSink {
    web: HttpClient,
    secret: WebhookSecret,
}

impl HttpSink {
    pub(crate) fn new(url: &str, ca: Option<&CaCertificates>, secret: Option<&str>) -> Result<Self, String> {
        let secret = secret.and_then(WebhookSecret::parse).ok_or(
            "`secret` must be `whsec_` followed by 24 to 64 bytes in Base64; generate one with \
             `echo whsec_$(openssl rand -base64 32)`",
        )?;
        Ok(Self { web: HttpClient::new(url, ca, HTTP_REQUEST_TIMEOUT)?, secret })
    }
}

impl Destination for HttpSink {
    fn write(&mut self, rows: &[Cdr]) -> Result<(), Error> {
        let (id, kind) = (batch_id(rows), "cdr.batch".to_owned());
        let mut body = format!(r#"{{"id":"{id}","type":"{kind}","cdrs":["#).into_bytes();
        for (index, row) in rows.iter().enumerate() {
            body.extend((index > 0).then_some(b','));
            write_json(row, &mut body)?;
        }
        body.extend(b"]}");
        let message = events::SubscriberMessage { id, kind, body: String::from_utf8(body).map_err(unavailable)? };
        let mut headers = events::signed_headers(self.secret.key(), &message, supervise::now().wall.0 / 1_000);
        headers.push(("content-type", "application/json".to_owned()));
        let response = self.web.post(&self.web.target, headers, message.body.into_bytes())?;
        let status = response.status();
        let reason = format!("HTTP status {status}: {}", response.excerpt());
        match status {
            200..300 => Ok(()),
            400 | 413 | 422 => Err(Error::Invalid(reason)),
            _ => Err(Error::Unavailable(reason)),
        }
    }
}

/// An ID that two batches share only if they have the same rows, because receivers drop repeated IDs.
fn batch_id(rows: &[Cdr]) -> String {
    let ids: Vec<&str> = rows.iter().map(Cdr::id).collect();
    let hash = digest::digest(&digest::SHA256, ids.join("\n").as_bytes());
    format!("cdr_{}", primitives::secret::hex(&hash.as_ref()[..16]))
}
