use super::*;
use crate::command::RequestId;
use crate::raft::{Entry, forgetting, messages};
use crate::store::KeyValueEngine;
use crate::{MessageClass, Options, ReplyFuture, StandaloneTransport, Storage, UnreachableError};
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;

const ME: NodeId = 1;
const LEADER: NodeId = 2;
/// A sole voter elects itself much sooner.
const ELECTION_WAIT: Duration = Duration::from_millis(500);

fn node(storage: Storage, transport: Arc<dyn Transport>) -> RaftContext {
    let engine = KeyValueEngine::open(&storage).expect("a store");
    let replica = Replica::open(Arc::new(engine), &Options::meshed(storage)).expect("empty tables");
    RaftContext { replica: Arc::new(replica), transport, leadership: watch::channel(LeadershipStatus::default()).0 }
}

/// A node that votes alone, as far as its log goes.
fn founded() -> RaftContext {
    let core = node(Storage::Memory, Arc::new(StandaloneTransport));
    found(&core);
    core
}

/// Makes it a cluster of its own, as after the loss of all others.
fn found(core: &RaftContext) {
    let mut batch = KeyValueBatch::default();
    forgetting(&mut batch);
    core.founding(&mut batch, &Cluster::default(), ME, "node-1:1").expect("it can be written");
    core.replica.engine.write(batch, true).expect("memory");
    core.replica.reload().expect("it reads what was written");
}

async fn start(core: &RaftContext) -> RaftInstance {
    core.leadership.send_replace(LeadershipStatus::default());
    core.start(ME).await.expect("it starts")
}

/// Whether it leads soon.
async fn leads(core: &RaftContext) -> bool {
    let mut leadership = core.leadership.subscribe();
    tokio::time::timeout(ELECTION_WAIT, leadership.wait_for(|now| now.me)).await.is_ok()
}

/// A node that has learnt from a leader of three entries that it lacks, and that leader's message.
async fn behind(core: &RaftContext) -> (RaftInstance, AppendEntriesRequest<Types>) {
    let running = start(core).await;
    assert!(leads(core).await, "nobody else votes");
    running.barrier().await.expect("it leads");
    let last = core.replica.summary().applied.expect("the first entry of its lead");
    let vote = Vote::new_committed(9, LEADER);
    let leader_commit = Some(EntryId::new(vote.leader_id, last.index + 3));
    let heartbeat = AppendEntriesRequest { vote, prev_log_id: Some(last), leader_commit, entries: Vec::new() };
    hear(&running, &heartbeat).await;
    (running, heartbeat)
}

async fn hear(running: &RaftInstance, sent: &AppendEntriesRequest<Types>) {
    let body = messages::write(sent, proto::BodyEncoding::Protobuf).expect("it can be written");
    let answer = running.take(LEADER, RpcKind::Append, body).await.expect("it answers");
    let answer = messages::read::<messages::AppendReply>(answer).expect("an answer");
    assert!(matches!(answer, messages::AppendReply::Success), "{answer:?}");
}

#[tokio::test]
async fn restarted_node_does_not_elect_itself_while_it_lacks_entries() {
    let core = founded();
    let (running, heartbeat) = behind(&core).await;
    running.stop().await;
    let running = start(&core).await;
    assert!(!leads(&core).await, "others may vote, by what it lacks");
    let entry = |index| Entry { log_id: EntryId::new(heartbeat.vote.leader_id, index), payload: EntryPayload::Blank };
    let first = heartbeat.prev_log_id.map_or(0, |last| last.index) + 1;
    hear(&running, &AppendEntriesRequest { entries: (first..first + 3).map(entry).collect(), ..heartbeat }).await;
    running.stop().await;
    let running = start(&core).await;
    assert!(leads(&core).await, "it has everything, and votes alone");
    running.stop().await;
}

#[tokio::test]
async fn refounded_cluster_awaits_no_entries_of_the_former_one() {
    let core = founded();
    let (running, _) = behind(&core).await;
    running.stop().await;
    found(&core);
    let running = start(&core).await;
    assert!(leads(&core).await);
    running.stop().await;
}

/// Nodes of one process, by their number.
#[derive(Clone, Default)]
struct Wire(Arc<Mutex<BTreeMap<NodeId, Arc<RaftInstance>>>>);

/// The end of it of one node.
struct Plug(Wire, NodeId);

impl Transport for Plug {
    fn call(&self, to: NodeId, _: &str, call: RpcKind, _: MessageClass, body: Bytes, _: Duration) -> ReplyFuture {
        let (there, me) = (self.0.0.lock().get(&to).cloned(), self.1);
        Box::pin(async move {
            let away = |why: String| UnreachableError(why);
            let there = there.ok_or_else(|| away("it does not run".to_owned()))?;
            there.take(me, call, body).await.map_err(|error| away(error.to_string()))
        })
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_with_a_stalled_disk_transfers_leadership() {
    let (folder, wire) = (tempfile::tempdir().expect("a folder"), Wire::default());
    let mut cores = Vec::new();
    for (me, storage) in (ME..).zip([Storage::Disk(folder.path().into()), Storage::Memory, Storage::Memory]) {
        let core = node(storage, Arc::new(Plug(wire.clone(), me)));
        if me == ME {
            found(&core);
        }
        let running = core.start(me).await.expect("it starts");
        wire.0.lock().insert(me, Arc::new(running));
        cores.push(core);
    }
    assert!(leads(&cores[0]).await);
    let leader = Arc::clone(&wire.0.lock()[&ME]);
    leader.barrier().await.expect("its first entry is committed");
    for other in [2, 3] {
        leader.add_learner(other, format!("node-{other}:1")).await.expect("it learns");
    }
    leader.set_voters([ME, 2, 3].into()).await.expect("all vote");

    let release = leader.log.hang();
    let asking = Arc::clone(&leader);
    let import = RequestId { process: 1, number: 1 };
    let asked = tokio::spawn(async move { asking.write(Command::Discard { import }).await });
    let began = std::time::Instant::now();
    while cores[1..].iter().all(|core| !core.leadership.borrow().me) {
        assert!(began.elapsed() < Duration::from_secs(20), "nobody else leads");
        leader.give_way(Duration::from_millis(100));
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    drop(release);
    asked.abort();
    let all = std::mem::take(&mut *wire.0.lock());
    for running in all.values() {
        running.stop().await;
    }
    // Do this before the directory is removed.
    cores[0].replica.engine.close();
}
