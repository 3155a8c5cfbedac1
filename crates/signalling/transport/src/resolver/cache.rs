//! The DNS cache. Answers are served stale if no server responds (RFC 8767), since a DNS outage does not move carriers.
//! Deleted records are kept apart for a while, for names that have no target without them.

use super::servers::DnsReply;
use hickory_resolver::proto::rr::{Name, RData, RecordType};
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// How long an answer may be served past its TTL (RFC 8767 §5: one to three days).
const MAX_STALE_DNS_AGE: Duration = Duration::from_secs(3 * 86_400);
/// How long cached DNS records are kept after servers report that they no longer exist, to outlast a broken zone or
/// faulty name server.
const VANISHED_DNS_RECORD_GRACE: Duration = Duration::from_secs(3_600);
/// Retry interval after a failed query.
const DNS_QUERY_RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Cache capacity. The names come from the tables; when full, the entry that expires first is evicted.
const DNS_CACHE_CAPACITY: usize = 16_384;

/// A name and the type of its records.
pub(super) type DnsQuestion = (Name, RecordType);
/// The DNS records of one name and type; empty if the name has none of this type.
pub(super) type DnsRecords = Arc<[RData]>;

/// Cached answers by question.
#[derive(Default)]
pub(super) struct DnsCache(Mutex<FxHashMap<DnsQuestion, DnsCacheEntry>>);

#[derive(Default)]
struct DnsCacheEntry {
    answer: Option<CachedDnsAnswer>,
    /// After a failed query, no retry is made before this time.
    failed_until: Option<Instant>,
    withdrawn: Option<WithdrawnDnsRecords>,
    /// Closes when the query in flight completes or is abandoned.
    asking: Option<watch::Receiver<()>>,
}

/// The last records of an entry whose current answer is empty.
struct WithdrawnDnsRecords {
    records: DnsRecords,
    /// Since when servers have reported that they no longer exist.
    since: Instant,
}

#[derive(Clone)]
struct CachedDnsAnswer {
    records: DnsRecords,
    until: Instant,
}

/// A change in the outcome of a repeated DNS query.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DnsOutcomeChange {
    /// The DNS query succeeds again after a failure.
    Answered,
    /// The query has started to fail.
    Failed,
    /// Servers report that the records no longer exist.
    Denied,
}

/// The result of a cache lookup.
pub(super) enum DnsCacheLookup {
    /// No query is needed: a cached answer, or `None` if there is none and a query failed recently.
    Known(Option<DnsRecords>),
    /// A query is in flight: wait for it, or use the stale records.
    Asked { old: Option<DnsRecords>, done: watch::Receiver<()> },
    /// Like [`DnsCacheLookup::Asked`], but the caller must start the query and drop the sender when it ends.
    Ask { old: Option<DnsRecords>, done: watch::Receiver<()>, asking: watch::Sender<()> },
}

impl DnsCache {
    pub(super) fn look(&self, question: &DnsQuestion, now: Instant) -> DnsCacheLookup {
        let mut table = self.0.lock();
        if table.len() >= DNS_CACHE_CAPACITY && !table.contains_key(question) {
            forget_one(&mut table);
        }
        let entry = table.entry(question.clone()).or_default();
        if let Some(answer) = entry.answer.as_ref().filter(|answer| answer.until > now) {
            return DnsCacheLookup::Known(Some(Arc::clone(&answer.records)));
        }
        let old = entry.last(now);
        if entry.failed_until.is_some_and(|until| until > now) {
            return DnsCacheLookup::Known(old);
        }
        if let Some(done) = entry.asking.clone().filter(|asking| asking.has_changed().is_ok()) {
            return DnsCacheLookup::Asked { old, done };
        }
        let (asking, done) = watch::channel(());
        entry.asking = Some(done.clone());
        DnsCacheLookup::Ask { old, done, asking }
    }

    /// Stores a query's result, and returns the change in outcome, if any.
    pub(super) fn note(
        &self,
        question: &DnsQuestion,
        reply: Option<DnsReply>,
        now: Instant,
    ) -> Option<DnsOutcomeChange> {
        let mut table = self.0.lock();
        let entry = table.entry(question.clone()).or_default();
        let Some(DnsReply { records, good_for }) = reply else {
            return entry
                .failed_until
                .replace(now + DNS_QUERY_RETRY_INTERVAL)
                .is_none()
                .then_some(DnsOutcomeChange::Failed);
        };
        let had_failed = entry.failed_until.take().is_some();
        let previous = entry.last(now).filter(|previous| !previous.is_empty());
        let has_records = !records.is_empty();
        entry.answer = Some(CachedDnsAnswer { records: records.into(), until: now + good_for });
        if has_records {
            let was_withdrawn = entry.withdrawn.take().is_some();
            return (had_failed || was_withdrawn).then_some(DnsOutcomeChange::Answered);
        }
        if let Some(records) = previous {
            entry.withdrawn = Some(WithdrawnDnsRecords { records, since: now });
            return Some(DnsOutcomeChange::Denied);
        }
        entry.withdrawn.take_if(|withdrawn| now >= withdrawn.since + VANISHED_DNS_RECORD_GRACE);
        had_failed.then_some(DnsOutcomeChange::Answered)
    }

    /// The records that servers have recently reported to exist no longer.
    pub(super) fn withdrawn(&self, question: &DnsQuestion) -> Option<DnsRecords> {
        let table = self.0.lock();
        table.get(question)?.withdrawn.as_ref().map(|withdrawn| Arc::clone(&withdrawn.records))
    }

    /// The last answer, even if stale, up to the serve-stale limit.
    pub(super) fn last(&self, question: &DnsQuestion, now: Instant) -> Option<DnsRecords> {
        self.0.lock().get(question).and_then(|entry| entry.last(now))
    }
}

impl DnsCacheEntry {
    fn last(&self, now: Instant) -> Option<DnsRecords> {
        self.answer
            .as_ref()
            .filter(|answer| answer.until + MAX_STALE_DNS_AGE > now)
            .map(|answer| Arc::clone(&answer.records))
    }
}

fn forget_one(table: &mut FxHashMap<DnsQuestion, DnsCacheEntry>) {
    let oldest = table.iter().min_by_key(|(_, entry)| entry.answer.as_ref().map(|answer| answer.until));
    if let Some(question) = oldest.map(|(question, _)| question.clone()) {
        table.remove(&question);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hickory_resolver::proto::rr::rdata::A;

    fn question() -> DnsQuestion {
        (Name::from_ascii("gw.carrier.test.").expect("a name"), RecordType::A)
    }

    fn reply(last: u8) -> Option<DnsReply> {
        Some(DnsReply { records: vec![RData::A(A::new(192, 0, 2, last))], good_for: Duration::from_secs(60) })
    }

    fn old(look: DnsCacheLookup) -> Option<DnsRecords> {
        match look {
            DnsCacheLookup::Ask { old, .. } | DnsCacheLookup::Asked { old, .. } => old,
            DnsCacheLookup::Known(known) => panic!("known: {known:?}"),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stale_answer_is_served_when_no_newer_one_is_available() {
        let (memory, question, start) = (DnsCache::default(), question(), Instant::now());
        let after = |seconds| start + Duration::from_secs(seconds);
        assert!(old(memory.look(&question, start)).is_none());
        assert_eq!(memory.note(&question, reply(1), start), None, "nothing had failed");
        assert!(matches!(memory.look(&question, after(59)), DnsCacheLookup::Known(Some(_))));
        assert_eq!(old(memory.look(&question, after(61))).map(|records| records.len()), Some(1));
        assert_eq!(memory.note(&question, None, after(61)), Some(DnsOutcomeChange::Failed));
        assert_eq!(memory.note(&question, None, after(62)), None, "the first failure is news");
        assert!(
            matches!(memory.look(&question, after(63)), DnsCacheLookup::Known(Some(_))),
            "nobody waits again at once"
        );
        assert!(old(memory.look(&question, after(70))).is_some(), "then it is asked again");
        assert!(
            memory.last(&question, after(3 * 86_400)).is_some() && memory.last(&question, after(4 * 86_400)).is_none()
        );
        assert_eq!(memory.note(&question, reply(2), after(80)), Some(DnsOutcomeChange::Answered));
    }

    #[tokio::test(start_paused = true)]
    async fn vanished_records_are_kept_for_an_hour_but_replacements_apply_at_once() {
        let (memory, question, start) = (DnsCache::default(), question(), Instant::now());
        let after = |seconds| start + Duration::from_secs(seconds);
        let nothing = || Some(DnsReply { records: Vec::new(), good_for: Duration::from_secs(5) });
        let known = |now| memory.last(&question, now).map(|records| records.to_vec());
        let withdrawn = || memory.withdrawn(&question).map(|records| records.to_vec());
        let had = |last| reply(last).map(|reply| reply.records);
        assert_eq!(memory.note(&question, nothing(), start), None, "there were none");
        memory.note(&question, reply(1), after(5));
        assert_eq!(memory.note(&question, nothing(), after(70)), Some(DnsOutcomeChange::Denied));
        assert_eq!((memory.note(&question, nothing(), after(80)), withdrawn()), (None, had(1)));
        assert_eq!(known(after(80)), Some(Vec::new()));
        assert!(
            old(memory.look(&question, after(86))).is_some(),
            "it is asked as often as for any name without records"
        );
        assert_eq!(
            (memory.note(&question, reply(2), after(90)), known(after(90))),
            (Some(DnsOutcomeChange::Answered), had(2))
        );
        memory.note(&question, nothing(), after(200));
        memory.note(&question, nothing(), after(3_799));
        assert_eq!(withdrawn(), had(2));
        assert_eq!(memory.note(&question, nothing(), after(3_800)), None);
        assert_eq!(withdrawn(), None, "it was no mistake");
    }

    #[tokio::test(start_paused = true)]
    async fn concurrent_lookups_share_one_query() {
        let (memory, question, now) = (DnsCache::default(), question(), Instant::now());
        let DnsCacheLookup::Ask { asking, .. } = memory.look(&question, now) else { panic!("nobody asks yet") };
        assert!(matches!(memory.look(&question, now), DnsCacheLookup::Asked { .. }));
        drop(asking);
        assert!(matches!(memory.look(&question, now), DnsCacheLookup::Ask { .. }), "the earlier query was abandoned");
    }
}
