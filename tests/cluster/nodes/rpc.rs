//! The gRPC services of `proto/`, as a tool and as other nodes use them.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use proto::{
    GrpcMethod, HangUpReply, HangUpRequest, ListCallsReply, ListCallsRequest, ReadRecordingReply, ReadRecordingRequest,
};
use tests::Lab;
use tests::process::wait_until;
use tokio::task::JoinSet;
use tonic::Code;

use crate::nodes::raw_grpc::RawClient;
use crate::signalling::calls::wide;

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// One more than a node answers at a time.
const CONCURRENT_READS: usize = 33;

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_stalled_recording_disk_blocks_neither_a_listing_nor_a_remote_hangup() {
    let lab = Lab::shared();
    let (cluster, pbx, _carrier) = wide(&lab);
    let (owner, other) = (cluster.member("fra-1"), cluster.other_than("fra-1"));
    pbx.dial(&owner.sip(), "4420123456", WAIT_TIMEOUT).expect("it is answered");
    let id = other.json(&["calls"])["calls"][0]["id"].as_str().expect("a call").to_owned();

    // Opening a FIFO that has no writer blocks like a read from a stalled disk.
    let directory = Path::new(&owner.node().data_dir).join("recordings").join(&id);
    std::fs::create_dir_all(&directory).expect("a directory");
    assert!(Command::new("mkfifo").arg(directory.join("1-20.ulaw")).status().expect("mkfifo runs").success());
    let (tool, mut reads) = (RawClient::to(owner).await.expect("it listens"), JoinSet::new());
    for _ in 0..CONCURRENT_READS {
        let (tool, request) = (tool.clone(), ReadRecordingRequest { call: id.clone(), name: "1-20.ulaw".to_owned() });
        reads.spawn(async move { tool.ask::<_, ReadRecordingReply>(GrpcMethod::ReadRecording.path(), request).await });
    }
    let rejected = reads.join_next().await.expect("a read").expect("no panic").expect_err("the disk is stalled");
    assert_eq!((rejected.code(), rejected.message()), (Code::Aborted, "has too many pending queries"));

    let hangup = tool.ask::<_, HangUpReply>(GrpcMethod::HangUp.path(), HangUpRequest { id: id.clone() }).await;
    assert_eq!(hangup.expect_err("a tool may only read").code(), Code::PermissionDenied);
    let listed: ListCallsReply =
        tool.ask("/tandem.v1.Calls/ListCalls", ListCallsRequest::default()).await.expect("a listing");
    assert_eq!(listed.rows.iter().map(|call| (&call.id, &*call.ingress_trunk)).collect::<Vec<_>>(), [(&id, "wide")]);

    let (code, output) = other.cli(&["calls", "hangup", &id]);
    assert_eq!(code, Some(0), "{output}");
    wait_until("the call has ended", WAIT_TIMEOUT, || {
        let calls = owner.json(&["calls"]);
        calls["calls"][0].is_null() || calls["calls"][0]["state"] == "clearing"
    });
    assert!(reads.try_join_next().is_none(), "the reads are still stalled");
}
