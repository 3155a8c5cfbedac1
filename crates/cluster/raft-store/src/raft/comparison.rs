//! Compares this node's [lineage](crate::lineage) with other members', and records the conflicts.

use super::log::Log;
use super::messages::write_id;
use super::network::{Network, PeerConnection, PeerRpcError};
use crate::transport::LOG_STATUS_MIN_PROTOCOL;
use crate::{MessageClass, RpcKind, TableStoreError};
use bytes::Bytes;
use futures_util::future::join_all;
use placement::NodeId;
use proto::{FrameBody, LogStatusReply, LogStatusRequest};
use std::time::Duration;

/// Long enough for a new TLS connection between distant sites, with one retransmission.
const LOG_STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// What a member has reported about its log.
pub(crate) struct LogComparison {
    pub(crate) status: LogStatusReply,
    /// The two nodes have applied different entries.
    pub(crate) has_diverged: bool,
}

impl PeerConnection {
    /// Compares the node's log with this node's. Returns `None` if its release cannot tell.
    pub(super) async fn compare_logs(&self) -> Result<Option<LogComparison>, PeerRpcError> {
        let replica = &self.network.replica;
        let listed = replica.publisher.cluster().member(self.to).map_or(0, |member| member.protocol);
        if listed.max(self.network.transport.protocol(self.to)) < LOG_STATUS_MIN_PROTOCOL {
            return Ok(None);
        }
        let own = replica.summary();
        let own_applied = own.content.entry;
        let request = LogStatusRequest { lineage_start: own.lineage.start, applied: own_applied }.to_body();
        let reply = self.exchange(RpcKind::LogStatus, MessageClass::Urgent, request, LOG_STATUS_TIMEOUT).await?;
        let Some(status) = LogStatusReply::from_body(&reply) else { return Ok(None) };
        let mut has_diverged = false;
        match (status.applied, status.fingerprint) {
            (None, _) => replica.conflicts.record_agreement(self.to, u64::MAX),
            (Some(_), None) => {}
            (Some(applied), Some(fingerprint)) => {
                let end = applied.index.min(own_applied);
                has_diverged = fingerprint != own.lineage.compute_fingerprint(status.lineage_start, end);
                if has_diverged {
                    replica.conflicts.record_conflict(self.to, own_applied);
                } else {
                    replica.conflicts.record_agreement(self.to, end);
                }
            }
        }
        Ok(Some(LogComparison { status, has_diverged }))
    }
}

impl Network {
    /// Compares the logs of all other members with this node's. Returns the results of those that have answered.
    pub(super) async fn compare_with_members(&self) -> Vec<(NodeId, LogComparison)> {
        let cluster = self.replica.publisher.cluster();
        let others = cluster.members().keys().copied().filter(|node| *node != self.me);
        let compare = |node| async move {
            let comparison = self.connect(node).compare_logs().await;
            Some((node, comparison.ok()??))
        };
        join_all(others.map(compare)).await.into_iter().flatten().collect()
    }
}

/// Answers another node's comparison. Tables that are being replaced are not offered.
pub(super) fn report_log_status(
    network: &Network,
    log: &Log,
    from: NodeId,
    body: &[u8],
) -> Result<Bytes, TableStoreError> {
    let Some(request) = LogStatusRequest::from_body(body) else {
        return Err(TableStoreError::Message { from, what: "it is not valid protobuf".into() });
    };
    let replica = &network.replica;
    let own = replica.summary();
    let mut reply = LogStatusReply {
        term: log.end().1.map_or(0, |vote| vote.leader_id.term),
        applied: None,
        lineage_start: own.lineage.start,
        fingerprint: None,
    };
    if replica.is_whole() {
        reply.applied = own.applied.map(write_id);
    }
    if !replica.conflicts.is_yielding() {
        let end = own.content.entry.min(request.applied);
        reply.fingerprint = Some(own.lineage.compute_fingerprint(request.lineage_start, end));
    }
    Ok(reply.to_body())
}
