//! Recordings from frames to a WAV file, on disk and in a bucket.
//!
//! The bucket is a stand-in. `tests/cluster/media/buckets.rs` tests a real server.

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use primitives::clock::Wall;
use recordings::{Config, Gap, GapReason, ObjectName, Recorder, S3Config, Store, StoredObject, Timeline};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;
use transcoder::{FRAME_SAMPLES, TapFrame, UnpausedRecordings};

const CALL: &str = "1f.1.abc";
const DAY_MS: u64 = 86_400_000;
/// Sample values that µ-law reproduces exactly.
const LEFT_SAMPLE: i16 = 988;
const RIGHT_SAMPLE: i16 = -1980;

fn feed(recorder: &mut Recorder, ms: Range<u64>, levels: [i16; 2], is_paused: bool) {
    for at in ms.step_by(20) {
        let samples = levels.map(|level| [level; FRAME_SAMPLES]);
        recorder.hear(&TapFrame {
            at: Wall(at),
            samples,
            voices: samples,
            is_paused,
            unpaused: UnpausedRecordings::default(),
        });
    }
}

/// A time span in milliseconds, with the level of each channel and whether it is paused.
type Span = (Range<u64>, [i16; 2], bool);

/// The objects of nodes that each record these spans.
fn objects(nodes: &[&[Span]]) -> BTreeMap<ObjectName, Bytes> {
    let (sender, emitted) = mpsc::channel::<StoredObject>();
    for spans in nodes {
        let sender = sender.clone();
        let mut recorder = Recorder::new(CALL.into(), vec!["a+b".into()], Box::new(move |it| drop(sender.send(it))));
        spans.iter().for_each(|(ms, levels, is_paused)| feed(&mut recorder, ms.clone(), *levels, *is_paused));
    }
    let reread = |object: StoredObject| (ObjectName::parse(&object.name.to_string()).expect("a name"), object.content);
    emitted.try_iter().map(reread).collect()
}

async fn wav(objects: &BTreeMap<ObjectName, Bytes>, bytes: Range<u64>) -> Vec<u8> {
    let timeline = Timeline::new(objects.keys().cloned()).expect("a recording");
    let chunks = timeline.wav(bytes, |name| std::future::ready(Ok(objects[&name].clone())));
    chunks.try_collect::<Vec<_>>().await.expect("all objects").concat()
}

#[tokio::test]
async fn parts_of_several_nodes_form_one_file_with_marked_gaps() {
    let both = [LEFT_SAMPLE, RIGHT_SAMPLE];
    let objects = objects(&[
        &[(1000..5000, both, false), (5000..9000, both, true), (9000..10_000, both, false)],
        // After a crash, and with a fax.
        &[(12_007..13_007, both, false), (14_007..16_007, [LEFT_SAMPLE, 0], false)],
        // A drain, during which each node has one party.
        &[(15_007..17_007, [0, RIGHT_SAMPLE], false)],
    ]);
    let timeline = Timeline::new(objects.keys().cloned()).expect("a recording");
    let gaps =
        [(4000..8000, GapReason::Paused), (9000..11_007, GapReason::Takeover), (12_007..13_007, GapReason::Missing)];
    assert_eq!(timeline.gaps, gaps.map(|(span, reason)| Gap { span, reason }));
    assert_eq!(
        (timeline.started, timeline.duration_ms, &timeline.accounts[..]),
        (Wall(1000), 16_007, &["a+b".into()][..])
    );
    assert_eq!(objects.values().map(Bytes::len).sum::<usize>(), 10 * 16_000, "paused audio is not stored");

    let size = timeline.wav_bytes();
    let file = wav(&objects, 0..size).await;
    assert_eq!(
        (file.len() as u64, &file[..4], &file[40..44]),
        (size, &b"RIFF"[..], &(16_007 * 32_u32).to_le_bytes()[..])
    );
    let level = |at: usize| i16::from_le_bytes([file[at], file[at + 1]]);
    let mut heard: Vec<_> = (0..16_007).map(|ms| (ms, [level(44 + ms * 32), level(46 + ms * 32)])).collect();
    heard.dedup_by_key(|(_, levels)| *levels);
    let starts = [0, 4000, 8000, 9000, 11_007, 12_007, 13_007, 14_007, 15_007];
    let levels = [both, [0; 2], both, [0; 2], both, [0; 2], [LEFT_SAMPLE, 0], both, [0, RIGHT_SAMPLE]];
    assert_eq!(heard, Vec::from_iter(starts.into_iter().zip(levels)));
    for range in [0..1, 7..45, 44..44 + 96_000, 95_999..300_001, size - 3..size] {
        assert!(wav(&objects, range.clone()).await == file[range.start as usize..range.end as usize], "{range:?}");
    }
}

#[test]
fn pause_that_spans_a_takeover_is_one_pause() {
    let both = [LEFT_SAMPLE, RIGHT_SAMPLE];
    let mut objects = objects(&[&[(0..1000, both, false), (1000..2000, both, true)], &[(5000..6000, both, true)]]);
    // The failed node has not stored its last object.
    objects.remove(&ObjectName::Paused(Wall(1020), 980)).expect("the rest of the pause");
    let timeline = Timeline::new(objects.into_keys()).expect("a recording");
    assert_eq!(timeline.gaps, [Gap { span: 1000..6000, reason: GapReason::Paused }]);
}

#[tokio::test]
async fn paused_audio_is_missing_only_for_the_account_that_paused() {
    let (sender, emitted) = mpsc::channel::<StoredObject>();
    let accounts = ["acme", "bravo", "carol"].map(String::from);
    let mut recorder = Recorder::new(CALL.into(), accounts.to_vec(), Box::new(move |it| drop(sender.send(it))));
    let samples = [[LEFT_SAMPLE; FRAME_SAMPLES]; 2];
    let unpaused = UnpausedRecordings { accounts: accounts[1..].to_vec(), recorders: Vec::new() };
    recorder.hear(&TapFrame { at: Wall(0), samples, voices: samples, is_paused: true, unpaused });
    drop(recorder);
    let reread = |object: StoredObject| (ObjectName::parse(&object.name.to_string()).expect("a name"), object.content);
    let objects: BTreeMap<_, _> = emitted.try_iter().map(reread).collect();
    let all = Timeline::new(objects.keys().cloned()).expect("a recording");
    let of = |account| all.clone().of_account(account);
    assert!(of("other").is_none());
    for (timeline, gaps, level) in
        [(of("acme"), 1, 0), (of("carol"), 0, LEFT_SAMPLE), (Some(all.clone()), 0, LEFT_SAMPLE)]
    {
        let timeline = timeline.expect("visible");
        assert_eq!((timeline.duration_ms, timeline.gaps.len()), (20, gaps));
        let chunks = timeline.wav(44..46, |name| std::future::ready(Ok(objects[&name].clone())));
        assert_eq!(chunks.try_collect::<Vec<_>>().await.expect("all objects").concat(), level.to_le_bytes());
    }
}

/// A stand-in for S3 that lists two keys per page, and no versions. Like Object Lock, it requires checksums.
#[derive(Default)]
struct Bucket {
    objects: Mutex<BTreeMap<String, Vec<u8>>>,
    is_down: AtomicBool,
    /// The next requests fail with these statuses; 0 closes the connection.
    failures: Mutex<Vec<u16>>,
    /// The keys that contain this cannot be deleted.
    held: Option<&'static str>,
    /// The target of the last request.
    target: Mutex<String>,
}

impl Bucket {
    /// Starts the server, and returns its URL.
    fn serve(self: &Arc<Self>) -> String {
        let (listener, bucket) = (TcpListener::bind("127.0.0.1:0").expect("a port"), Arc::clone(self));
        let url = format!("http://{}/bucket/site", listener.local_addr().expect("an address"));
        std::thread::spawn(move || listener.incoming().flatten().for_each(|stream| _ = bucket.answer(&stream)));
        url
    }

    fn answer(&self, mut stream: &TcpStream) -> Option<()> {
        let mut reader = BufReader::new(stream);
        let head: Vec<String> = (&mut reader).lines().map_while(Result::ok).take_while(|it| !it.is_empty()).collect();
        let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.unwrap_or(0)];
        reader.read_exact(&mut body).ok()?;
        let mut words = head.first()?.split(' ');
        let (method, target) = (words.next()?, words.next()?.replace("%2F", "/"));
        self.target.lock().ok()?.clone_from(&target);
        let (path, query) = target.strip_prefix("/bucket/")?.split_once('?')?;
        let (status, content) = match self.failures.lock().ok()?.pop() {
            Some(0) => return None,
            Some(status) => (status, format!("<Error><Code>No</Code><Message>{query}</Message></Error>").into()),
            None if self.is_down.load(Ordering::Relaxed) => (503, Vec::new()),
            None if query.contains("versions=") => (403, Vec::new()),
            None if method != "GET" && !head.iter().any(|line| line.starts_with("content-md5:")) => (400, Vec::new()),
            None => self.perform(method, path, query, body).map_or((404, Vec::new()), |content| (200, content)),
        };
        write!(stream, "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}\r\n\r\n", content.len()).ok()?;
        stream.write_all(&content).ok()
    }

    fn perform(&self, method: &str, key: &str, query: &str, body: Vec<u8>) -> Option<Vec<u8>> {
        let mut objects = self.objects.lock().ok()?;
        match (method, key) {
            ("GET", "") => {
                let value = |name| query.split('&').find_map(|pair| pair.strip_prefix(name)).unwrap_or_default();
                let (prefix, after) = (value("prefix="), value("continuation-token="));
                let keys = objects.keys().filter(|key| key.starts_with(prefix) && ***key > *after);
                let keys: Vec<_> = keys.take(2).collect();
                let page: Vec<_> = keys.iter().map(|key| format!("<Contents><Key>{key}</Key></Contents>")).collect();
                let next = keys.get(1).map(|key| format!("<NextContinuationToken>{key}</NextContinuationToken>"));
                let (has_more, rest) = (next.is_some(), next.unwrap_or_default() + &page.concat());
                return Some(format!("<R><IsTruncated>{has_more}</IsTruncated>{rest}</R>").into());
            }
            ("GET", _) => return objects.get(key).cloned(),
            ("PUT", _) => drop(objects.insert(key.to_owned(), body)),
            _ if self.held.is_some_and(|held| String::from_utf8_lossy(&body).contains(held)) => {
                return Some("<R><Error><Code>AccessDenied</Code></Error></R>".into());
            }
            _ => objects.retain(|key, _| !String::from_utf8_lossy(&body).contains(&format!("<Key>{key}</Key>"))),
        }
        Some(Vec::new())
    }
}

fn settings(url: String) -> S3Config {
    let (access_key, secret_key) = (Some("tandem".into()), Some("tandem-secret".into()));
    S3Config { url, region: S3Config::DEFAULT_REGION.into(), access_key, secret_key, ..S3Config::default() }
}

fn store(folder: &tempfile::TempDir, url: Option<String>, reserve_mb: u32) -> Arc<Store> {
    let s3 = url.map(settings);
    let config = Config { s3, reserve_mb, keep_days: None, directory: None };
    Store::new(&config, folder.path(), Box::new(|_| Box::pin(async { None }))).expect("valid settings")
}

/// Records seven seconds as five objects, and returns the count of those that are lost.
fn record(store: &Arc<Store>, call: &str, at: u64) -> Arc<AtomicUsize> {
    let lost = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&lost);
    let on_loss = Arc::new(move || _ = count.fetch_add(1, Ordering::Relaxed));
    feed(
        &mut Arc::clone(store).recorder(call.into(), vec!["acme".into()], on_loss),
        at..at + 7000,
        [LEFT_SAMPLE, RIGHT_SAMPLE],
        false,
    );
    lost
}

/// Waits until a call has this many objects on the disk and in the bucket.
async fn wait_for(store: &Arc<Store>, call: &str, wanted: [usize; 2]) {
    let count = |names: std::io::Result<Vec<ObjectName>>| names.map_or(0, |names| names.len());
    let counts = async || [store.names_here(call.into()).await, store.names_in_bucket(call.into()).await].map(count);
    let reached = async {
        while counts().await != wanted {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let reached = tokio::time::timeout(Duration::from_secs(20), reached).await;
    assert!(
        reached.is_ok(),
        "{call}: {:?} instead of {wanted:?}: {:?}",
        counts().await,
        store.names_in_bucket(call.into()).await
    );
}

#[tokio::test]
async fn bucket_keeps_recordings_until_they_expire() {
    let (folder, now) = (tempfile::tempdir().expect("a folder"), supervise::now().wall);
    let url = Arc::new(Bucket::default()).serve();
    let store = store(&folder, Some(url), 0);
    for (call, age_days) in [("1.1.1", 3), ("1.1.11", 2)] {
        record(&store, call, now.0 - age_days * DAY_MS);
        wait_for(&store, call, [0, 5]).await;
    }
    store.expire(Wall(now.0 - 2 * DAY_MS)).await;
    wait_for(&store, "1.1.1", [0, 0]).await;
    wait_for(&store, "1.1.11", [0, 5]).await;
    let audio = store.get_from_bucket("1.1.11".into(), ObjectName::Audio(Wall(now.0 - 2 * DAY_MS), 3000)).await;
    assert!(transcoder::from_ulaw(&audio.expect("stored")) == [LEFT_SAMPLE, RIGHT_SAMPLE].repeat(24_000));
}

#[tokio::test]
async fn erased_recording_is_marked_or_deleted_on_disk_and_in_the_bucket() {
    for (url, place) in [(None, [1, 0]), (Some(Arc::new(Bucket::default()).serve()), [0, 1])] {
        let (folder, objects) = (tempfile::tempdir().expect("a folder"), |count| place.map(|it: usize| it * count));
        let store = store(&folder, url, 0);
        for call in ["1.1.1", "1.1.11"] {
            record(&store, call, supervise::now().wall.0);
            wait_for(&store, call, objects(5)).await;
        }
        let erased = BTreeSet::from(["1.1.1".to_owned()]);
        store.erase(&erased, false).expect("marked");
        wait_for(&store, "1.1.1", objects(6)).await;
        let names = [store.names_here("1.1.1".into()).await, store.names_in_bucket("1.1.1".into()).await];
        assert!(Timeline::new(names.into_iter().flat_map(|names| names.expect("listed"))).is_none());
        store.erase(&erased, true).and_then(|()| store.erase(&erased, false)).expect("deleted");
        wait_for(&store, "1.1.1", [0, 0]).await;
        wait_for(&store, "1.1.11", objects(5)).await;
    }
}

#[tokio::test]
async fn disk_holds_objects_until_the_bucket_is_back() {
    let (folder, bucket) = (tempfile::tempdir().expect("a folder"), Arc::new(Bucket::default()));
    bucket.is_down.store(true, Ordering::Relaxed);
    let store = store(&folder, Some(bucket.serve()), 0);
    let lost = record(&store, CALL, supervise::now().wall.0);
    wait_for(&store, CALL, [5, 0]).await;
    bucket.is_down.store(false, Ordering::Relaxed);
    tokio::spawn(Arc::clone(&store).maintain());
    wait_for(&store, CALL, [0, 5]).await;
    assert_eq!(lost.load(Ordering::Relaxed), 0);
}

#[tokio::test]
async fn disk_keeps_recordings_until_they_expire_and_other_files_for_ever() {
    let (folder, now) = (tempfile::tempdir().expect("a folder"), supervise::now().wall);
    let store = store(&folder, None, 0);
    record(&store, "1.1.1", now.0 - 2 * DAY_MS);
    wait_for(&store, "1.1.1", [5, 0]).await;
    record(&store, CALL, now.0);
    wait_for(&store, CALL, [5, 0]).await;
    let foreign = folder.path().join("recordings").join(CALL).join("notes.txt");
    std::fs::write(&foreign, "").expect("written");
    store.expire(Wall(now.0 - DAY_MS)).await;
    wait_for(&store, "1.1.1", [0, 0]).await;
    wait_for(&store, CALL, [5, 0]).await;
    store.expire(Wall(now.0 + DAY_MS)).await;
    wait_for(&store, CALL, [0, 0]).await;
    assert!(foreign.exists() && store.names_here("..".into()).await.is_err());
}

#[test]
fn invalid_bucket_url_is_refused_without_repeating_it() {
    for url in ["s3://bucket", "https://host", "https://key:hidden@host/b", "https://host/b?x", "https://host/b/../c"] {
        let s3 = Some(settings(url.into()));
        let (key, what) = Config { s3, ..Config::default() }.check().expect_err(url);
        assert!(key == "recording.s3.url" && !what.contains("hidden"), "{what}");
    }
}

#[tokio::test]
async fn protected_recording_holds_up_neither_expiry_nor_erasure_of_others() {
    let (folder, now) = (tempfile::tempdir().expect("a folder"), supervise::now().wall);
    let store = store(&folder, Some(Arc::new(Bucket { held: Some("1.1.1/"), ..Bucket::default() }).serve()), 0);
    for (call, age_days) in [("1.1.1", 3), ("1.1.2", 3), ("1.1.3", 0)] {
        record(&store, call, now.0 - age_days * DAY_MS);
        wait_for(&store, call, [0, 5]).await;
    }
    store.expire(Wall(now.0 - DAY_MS)).await;
    let error = store.erase(&["1.1.1", "1.1.3"].map(String::from).into(), true).expect_err("one is held");
    assert_eq!(error.to_string(), "call 1.1.1: the bucket did not delete an object: AccessDenied");
    wait_for(&store, "1.1.2", [0, 0]).await;
    wait_for(&store, "1.1.3", [0, 0]).await;
    assert!(store.names_in_bucket("1.1.1".into()).await.expect("listed").contains(&ObjectName::Erased));
}

#[test]
fn outages_are_retried_and_refusals_are_reported_without_the_signature() {
    let server = Arc::new(Bucket::default());
    let bucket = recordings::Bucket::new(&settings(server.serve())).expect("valid settings");
    bucket.write("a", b"audio").expect("stored");
    *server.failures.lock().unwrap() = vec![503, 0, 429];
    assert_eq!(bucket.read("a").expect("the fourth attempt"), b"audio");
    *server.failures.lock().unwrap() = vec![403];
    let error = bucket.read("a").expect_err("one attempt").to_string();
    assert!(error.contains("403") && !error.contains("X-Amz"), "{error}");
}

#[test]
fn credentials_file_may_appear_later_and_is_read_for_each_request() {
    let (folder, server) = (tempfile::tempdir().expect("a folder"), Arc::new(Bucket::default()));
    let file = folder.path().join("keys.json");
    let both = S3Config { credentials_file: Some(file.clone()), ..settings(server.serve()) };
    assert!(matches!(recordings::Bucket::new(&both), Err(("recording.s3.access_key", _))));
    let bucket = recordings::Bucket::new(&S3Config { access_key: None, secret_key: None, ..both }).expect("valid");
    for token in ["first", "second"] {
        let keys = format!(r#"{{"Version":1,"AccessKeyId":"a","SecretAccessKey":"s","SessionToken":"{token}"}}"#);
        std::fs::write(&file, keys).expect("written");
        bucket.write("a", b"").expect("stored");
        assert!(server.target.lock().unwrap().contains(&format!("X-Amz-Security-Token={token}&")));
    }
}
