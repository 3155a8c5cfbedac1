//! Feeding sinks from the CDR log.

use super::*;
use crate::feed::SinkFeeder;
use cdr::{Cdr, Column, RejectedRow, Sink};
use parking_lot::Mutex;

/// A sink that collects row IDs, and rejects rows without an ingress trunk.
#[derive(Clone, Default)]
pub(super) struct Collector {
    ids: Arc<Mutex<Vec<String>>>,
    is_down: Arc<AtomicBool>,
}

impl Collector {
    pub(super) fn ids(&self) -> Vec<String> {
        self.ids.lock().clone()
    }
}

impl Sink for Collector {
    fn write(&mut self, rows: &[Cdr]) -> Result<Vec<RejectedRow>, cdr::Error> {
        if self.is_down.load(Ordering::Relaxed) {
            return Err(cdr::Error::Unavailable("down".to_owned()));
        }
        let (bad, good): (Vec<_>, Vec<_>) =
            rows.iter().enumerate().partition(|(_, row)| row.get(Column::IngressTrunk).is_empty());
        self.ids.lock().extend(good.into_iter().map(|(_, row)| row.id().to_owned()));
        Ok(bad.into_iter().map(|(index, _)| RejectedRow { index, reason: "no trunk".to_owned() }).collect())
    }
}

pub(super) fn options() -> SinkFeedOptions {
    SinkFeedOptions { name: "db".to_owned(), batch_rows: 10, interval: Duration::from_secs(3_600) }
}

#[test]
fn a_sink_resumes_after_an_outage_and_a_restart_and_rejected_rows_are_set_aside() {
    let dir = tempfile::tempdir().expect("a folder");
    let sink = Collector::default();
    let open = || {
        let outbox = Arc::new(Outbox::open(super::options(dir.path())).expect("opens"));
        (SinkFeeder::open(Arc::clone(&outbox), options(), Box::new(sink.clone())).expect("opens"), outbox)
    };
    let (mut feeder, outbox) = open();
    (0..24).for_each(|call| outbox.put_closed_row(&row(call, 1)).expect("kept"));
    outbox.put_closed_row(&CdrRow { ingress_trunk: "".into(), ..row(24, 1) }).expect("kept");
    assert_eq!(feeder.deliver_batch(), Ok(true));
    sink.is_down.store(true, Ordering::Relaxed);
    assert_eq!(feeder.deliver_batch(), Err("down".to_owned()));
    assert_eq!(outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports"), 25);
    outbox.remove_obsolete_segments(&mut ExportThrottle::unthrottled());
    drop((feeder, outbox));

    sink.is_down.store(false, Ordering::Relaxed);
    let (mut feeder, _outbox) = open();
    assert_eq!((feeder.deliver_batch(), feeder.deliver_batch()), (Ok(true), Ok(false)));
    let id = |call| format!("{}-1", row(call, 1).call);
    assert_eq!(sink.ids(), (0..24).map(id).collect::<Vec<_>>());
    let rejected = std::fs::read(dir.path().join("cdr-rejected/db.jsonl")).expect("written");
    let rejected: serde_json::Value = serde_json::from_slice(&rejected).expect("one row");
    assert_eq!((rejected["reason"].as_str(), rejected["cdr"]["id"].as_str()), (Some("no trunk"), Some(&*id(24))));
}

#[tokio::test]
async fn a_stopping_feed_delivers_its_last_rows() {
    let dir = tempfile::tempdir().expect("a folder");
    let sink = Collector::default();
    let records = Handle::open(super::options(dir.path())).expect("opens");
    let (feed, _) = records.sink_feed_service(options(), Box::new(sink.clone())).expect("opens");
    let feed = supervise::Tree::default().start(vec![feed]).await;
    records.store_cdr(&CdrOperation::Close(Box::new(row(1, 1)))).expect("kept");
    feed.stop().await;
    assert_eq!(sink.ids().len(), 1);
}
