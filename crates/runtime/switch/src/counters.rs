//! Hot-path counters: plain atomics, published to the metrics recorder once per second.
//!
//! A labelled recorder counter needs a lookup on each use; these need one addition.

use memchr::memmem::Finder;
use sip::Method;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

/// A message's direction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TrafficDirection {
    /// The message was received.
    In,
    /// The message was sent.
    Out,
}

const COUNTED_SIP_METHODS: [Method; 15] = [
    Method::Invite,
    Method::Ack,
    Method::Bye,
    Method::Cancel,
    Method::Register,
    Method::Options,
    Method::Prack,
    Method::Update,
    Method::Info,
    Method::Message,
    Method::Refer,
    Method::Subscribe,
    Method::Notify,
    Method::Publish,
    Method::Other,
];
/// The number of counter slots per method. Code 0 denotes a request; responses are 100–699.
const STATUS_CODE_COUNTER_SLOTS: usize = 700;
const DIRECTION_COUNT: usize = 2;

/// The counters behind the metric `sip_messages_total{method,code,way}`.
pub struct SipMessageCounters {
    counts: Vec<AtomicU64>,
}

impl Default for SipMessageCounters {
    fn default() -> Self {
        Self {
            counts: (0..DIRECTION_COUNT * COUNTED_SIP_METHODS.len() * STATUS_CODE_COUNTER_SLOTS)
                .map(|_| AtomicU64::new(0))
                .collect(),
        }
    }
}

impl SipMessageCounters {
    /// Counts a message. `code` is `None` for a request.
    pub fn count_message(&self, way: TrafficDirection, method: Method, code: Option<u16>) {
        let row = COUNTED_SIP_METHODS.iter().position(|m| *m == method).unwrap_or(COUNTED_SIP_METHODS.len() - 1);
        let index = ((way as usize) * COUNTED_SIP_METHODS.len() + row) * STATUS_CODE_COUNTER_SLOTS
            + usize::from(code.unwrap_or(0)).min(STATUS_CODE_COUNTER_SLOTS - 1);
        self.counts[index].fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a SIP message that we send, reading its method and status from its bytes.
    pub fn count_sent(&self, bytes: &[u8]) {
        let (method, code) = method_and_status(bytes);
        self.count_message(TrafficDirection::Out, method, code);
    }

    /// Publishes all counts to the recorder.
    pub fn publish_counts(&self) {
        for (index, count) in self.counts.iter().enumerate() {
            let count = count.load(Ordering::Relaxed);
            if count > 0 {
                let rest = index / STATUS_CODE_COUNTER_SLOTS;
                let code = index % STATUS_CODE_COUNTER_SLOTS;
                let way = rest / COUNTED_SIP_METHODS.len();
                let method = COUNTED_SIP_METHODS[rest % COUNTED_SIP_METHODS.len()];
                let way = if way == 0 { "in" } else { "out" };
                let method = if method == Method::Other { "other" } else { method.token() };
                let code = if code == 0 { String::new() } else { code.to_string() };
                metrics::counter!("tandem_sip_messages_total", "method" => method, "code" => code, "way" => way)
                    .absolute(count);
            }
        }
    }
}

/// Counts a rejected message.
pub(crate) fn count_rejection(reason: &'static str) {
    rejection_counter(reason).increment(1);
}

/// The counter behind [`count_rejection`], for code that must not look it up each time.
pub(crate) fn rejection_counter(reason: &'static str) -> metrics::Counter {
    metrics::counter!("tandem_sip_rejected_total", "reason" => reason)
}

/// The searcher for the CSeq header. It is built once, because building it costs as much as a search.
static CSEQ_FINDER: LazyLock<Finder<'_>> = LazyLock::new(|| Finder::new(b"\r\nCSeq:"));

/// The method and status code of a SIP message that we built. A CSeq line that we wrote has the canonical form, but one
/// copied from a request may not.
fn method_and_status(bytes: &[u8]) -> (Method, Option<u16>) {
    let word = bytes.split(|b| *b == b' ').next().unwrap_or_default();
    if word != b"SIP/2.0" {
        return (Method::of(word), None);
    }
    let method = CSEQ_FINDER.find(bytes).and_then(|at| {
        let line = bytes[at + 7..].split(|b| *b == b'\r').next()?;
        line.trim_ascii().rsplit(|b| *b == b' ').next().map(Method::of)
    });
    (method.unwrap_or(Method::Other), status_code(bytes))
}

/// The status code of a response that we built, which is always at the same offset.
pub(crate) fn status_code(response: &[u8]) -> Option<u16> {
    std::str::from_utf8(response.get(8..11)?).ok()?.parse().ok()
}

/// Logs and counts a CDR that could not be stored.
pub(crate) fn check_stored(result: Result<(), cdr_log::Error>) {
    if let Err(error) = result {
        tracing::error!(%error, "cdr: failed to store a CDR; it is lost");
        metrics::counter!("tandem_cdr_failed_total").increment(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sent_messages_are_counted_by_method_and_code() {
        assert_eq!(method_and_status(b"BYE sip:h SIP/2.0\r\n"), (Method::Bye, None));
        assert_eq!(
            method_and_status(b"SIP/2.0 180 Ringing\r\nVia: x\r\nCSeq: 1 INVITE\r\n\r\n"),
            (Method::Invite, Some(180))
        );
    }
}
