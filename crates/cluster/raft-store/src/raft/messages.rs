//! Raft's messages and their conversion to and from `raft.proto`.

use super::{EntryId, Types, Vote, codec};
use crate::TableStoreError;
use bytes::Bytes;
use openraft::SnapshotMeta;
use openraft::alias::SnapshotMetaOf;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use proto::legacy::frame;
use proto::{BodyEncoding, FrameBody, RaftLogId, RaftVote, append_reply, snapshot_reply, transfer_leader_reply};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// A vote or pre-vote request.
#[derive(Serialize, Deserialize)]
pub(super) enum VoteOrPreVote {
    Vote(Candidacy),
    PreVote(Candidacy),
}

/// What a node that stands for election tells the voters.
#[derive(Serialize, Deserialize)]
pub(super) struct Candidacy {
    vote: Vote,
    last_log_id: Option<EntryId>,
    /// The leader has asked the node to stand, so the voters need not wait for that leader's lease.
    #[serde(default)]
    leadership_transfer: bool,
    /// The vote of that leader. Older nodes do not send it, and their JSON has no place for it.
    #[serde(skip)]
    transferring_leader: Option<Vote>,
}

impl Candidacy {
    pub(super) fn from_request(request: &VoteRequest<Types>) -> Self {
        Self {
            vote: request.vote,
            last_log_id: request.last_log_id,
            leadership_transfer: request.leadership_transfer_from.is_some(),
            transferring_leader: request.leadership_transfer_from,
        }
    }

    /// The request for a voter that has `own_vote`. A transfer overrides only the lease of the leader that asked for
    /// it, or a delayed one could make a newer leader's lease reads stale. If an older node does not name that leader,
    /// it is taken to be the voter's.
    pub(super) fn into_request(self, own_vote: Option<Vote>) -> VoteRequest<Types> {
        let leadership_transfer_from =
            if self.leadership_transfer { self.transferring_leader.or(own_vote) } else { None };
        VoteRequest { vote: self.vote, last_log_id: self.last_log_id, leadership_transfer_from }
    }
}

/// A follower's response to entries or to a heartbeat.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum AppendReply {
    /// It has all entries of the request.
    Success,
    /// It has the entries up to this one.
    PartialSuccess(Option<EntryId>),
    /// It lacks the entry before them.
    Conflict,
    /// It knows a newer leader or candidate.
    HigherVote(Vote),
}

impl AppendReply {
    pub(super) fn from_result(result: &AppendResult<Types>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { log_id: _, hint: _ }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(*vote),
        }
    }

    /// What the reply means for its `request`. Fails for a conflict that the request cannot have caused.
    pub(super) fn into_result(self, request: &AppendEntriesRequest<Types>) -> Result<AppendResult<Types>, String> {
        Ok(match self {
            Self::Success => Ok(request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id)),
            Self::PartialSuccess(matched) => Ok(matched),
            Self::Conflict => {
                let log_id = request.prev_log_id.ok_or("it reports a conflict at the start of the log")?;
                Err(AppendError::Conflict { log_id, hint: None })
            }
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}

/// A chunk of a snapshot.
#[derive(Serialize, Deserialize)]
pub(super) struct SnapshotChunk {
    pub(super) vote: Vote,
    pub(super) meta: SnapshotMetaOf<Types>,
    /// The number that identifies the snapshot transfer.
    pub(super) number: u64,
    pub(super) offset: u64,
    pub(super) length: u64,
    /// CRC of the whole snapshot.
    pub(super) crc: u32,
    #[serde(skip)]
    pub(super) data: Bytes,
}

/// The answer to a [`SnapshotChunk`].
#[derive(Serialize, Deserialize)]
pub(super) enum SnapshotChunkReply {
    /// Continue sending from this offset.
    From(u64),
    /// The snapshot is installed, or the receiver knows a newer leader.
    Done(SnapshotResponse<Types>),
}

/// A request or a reply. Its serde form is what older nodes read, and must not change.
pub(crate) trait RpcMessage: Serialize + DeserializeOwned {
    type Wire: FrameBody;

    fn to_wire(&self) -> Result<Self::Wire, TableStoreError>;

    fn from_wire(wire: Self::Wire) -> Result<Self, String>;

    /// The bytes that follow the JSON.
    fn bodies(&self) -> Vec<&[u8]> {
        Vec::new()
    }

    /// Reattaches the bytes that followed the JSON.
    fn fill(&mut self, _bodies: Bytes) -> Result<(), String> {
        Ok(())
    }
}

pub(crate) fn write(message: &impl RpcMessage, encoding: BodyEncoding) -> Result<Bytes, TableStoreError> {
    match encoding {
        BodyEncoding::Legacy => frame::encode(message, &message.bodies())
            .map_err(|what| TableStoreError::Fault(format!("failed to encode a message: {what}"))),
        BodyEncoding::Protobuf => Ok(message.to_wire()?.to_body()),
    }
}

pub(crate) fn read<T: RpcMessage>(body: Bytes) -> Result<T, String> {
    if BodyEncoding::of(&body) == BodyEncoding::Protobuf {
        return T::from_wire(T::Wire::from_body(&body).ok_or("it is not valid protobuf")?);
    }
    let (mut message, bodies) = frame::decode::<T>(body)?;
    message.fill(bodies)?;
    Ok(message)
}

pub(crate) const UNKNOWN_OUTCOME_ERROR: &str = "its outcome is unknown to this release";

fn write_vote(vote: Vote) -> RaftVote {
    RaftVote { term: vote.leader_id.term, node: vote.leader_id.node_id, committed: vote.committed }
}

fn read_vote(vote: Option<RaftVote>) -> Result<Vote, String> {
    let RaftVote { term, node, committed } = vote.ok_or("it has no vote")?;
    Ok(if committed { Vote::new_committed(term, node) } else { Vote::new(term, node) })
}

pub(super) fn write_id(id: EntryId) -> RaftLogId {
    RaftLogId { term: id.leader_id.term, node: id.leader_id.node_id, index: id.index }
}

pub(super) fn read_id(id: RaftLogId) -> EntryId {
    EntryId::new(Vote::new(id.term, id.node).leader_id, id.index)
}

impl RpcMessage for AppendEntriesRequest<Types> {
    type Wire = proto::AppendRequest;

    fn to_wire(&self) -> Result<Self::Wire, TableStoreError> {
        Ok(proto::AppendRequest {
            vote: Some(write_vote(self.vote)),
            previous: self.prev_log_id.map(write_id),
            entries: self.entries.iter().map(codec::write_entry).collect::<Result<_, _>>()?,
            committed: self.leader_commit.map(write_id),
        })
    }

    fn from_wire(wire: Self::Wire) -> Result<Self, String> {
        Ok(Self {
            vote: read_vote(wire.vote)?,
            prev_log_id: wire.previous.map(read_id),
            entries: wire.entries.iter().map(|entry| codec::read_entry(entry)).collect::<Result<_, _>>()?,
            leader_commit: wire.committed.map(read_id),
        })
    }

    fn bodies(&self) -> Vec<&[u8]> {
        codec::bodies(&self.entries)
    }

    fn fill(&mut self, bodies: Bytes) -> Result<(), String> {
        codec::fill(&mut self.entries, bodies)
    }
}

impl RpcMessage for AppendReply {
    type Wire = proto::AppendReply;

    fn to_wire(&self) -> Result<Self::Wire, TableStoreError> {
        let outcome = match self {
            Self::Success => append_reply::Outcome::Success(proto::RaftAccepted {}),
            Self::PartialSuccess(id) => {
                append_reply::Outcome::Partial(proto::RaftPartial { matched: id.map(write_id) })
            }
            Self::Conflict => append_reply::Outcome::Conflict(proto::RaftConflict {}),
            Self::HigherVote(vote) => append_reply::Outcome::HigherVote(write_vote(*vote)),
        };
        Ok(proto::AppendReply { outcome: Some(outcome) })
    }

    fn from_wire(wire: Self::Wire) -> Result<Self, String> {
        Ok(match wire.outcome.ok_or(UNKNOWN_OUTCOME_ERROR)? {
            append_reply::Outcome::Success(_) => Self::Success,
            append_reply::Outcome::Partial(partial) => Self::PartialSuccess(partial.matched.map(read_id)),
            append_reply::Outcome::Conflict(_) => Self::Conflict,
            append_reply::Outcome::HigherVote(vote) => Self::HigherVote(read_vote(Some(vote))?),
        })
    }
}

impl RpcMessage for VoteOrPreVote {
    type Wire = proto::VoteRequest;

    fn to_wire(&self) -> Result<Self::Wire, TableStoreError> {
        let (Self::Vote(request) | Self::PreVote(request)) = self;
        Ok(proto::VoteRequest {
            vote: Some(write_vote(request.vote)),
            last: request.last_log_id.map(write_id),
            leadership_transfer: request.leadership_transfer,
            pre_vote: matches!(self, Self::PreVote(_)),
            transferring_leader: request.transferring_leader.map(write_vote),
        })
    }

    fn from_wire(wire: Self::Wire) -> Result<Self, String> {
        let proto::VoteRequest { vote, last, leadership_transfer, pre_vote, transferring_leader } = wire;
        let request = Candidacy {
            vote: read_vote(vote)?,
            last_log_id: last.map(read_id),
            leadership_transfer,
            transferring_leader: transferring_leader.map(|leader| read_vote(Some(leader))).transpose()?,
        };
        Ok(if pre_vote { Self::PreVote(request) } else { Self::Vote(request) })
    }
}

impl RpcMessage for VoteResponse<Types> {
    type Wire = proto::VoteReply;

    fn to_wire(&self) -> Result<Self::Wire, TableStoreError> {
        let (vote, last) = (Some(write_vote(self.vote)), self.last_log_id.map(write_id));
        Ok(proto::VoteReply { vote, last, granted: self.vote_granted })
    }

    fn from_wire(wire: Self::Wire) -> Result<Self, String> {
        Ok(Self { vote: read_vote(wire.vote)?, vote_granted: wire.granted, last_log_id: wire.last.map(read_id) })
    }
}

impl RpcMessage for SnapshotChunk {
    type Wire = proto::SnapshotRequest;

    fn to_wire(&self) -> Result<Self::Wire, TableStoreError> {
        let members = serde_json::to_vec(&self.meta.last_membership)
            .map_err(|error| TableStoreError::Fault(format!("failed to encode the members: {error}")))?;
        let (vote, last) = (Some(write_vote(self.vote)), self.meta.last_log_id.map(write_id));
        let (&Self { number, offset, length, crc, .. }, data) = (self, self.data.clone());
        Ok(proto::SnapshotRequest { vote, last, members: members.into(), number, offset, length, crc, data })
    }

    fn from_wire(wire: Self::Wire) -> Result<Self, String> {
        let proto::SnapshotRequest { vote, last, members, number, offset, length, crc, data } = wire;
        let last_membership = serde_json::from_slice(&members).map_err(|error| error.to_string())?;
        let meta = SnapshotMeta { last_log_id: last.map(read_id), last_membership };
        Ok(Self { vote: read_vote(vote)?, meta, number, offset, length, crc, data })
    }

    fn bodies(&self) -> Vec<&[u8]> {
        vec![&self.data[..]]
    }

    fn fill(&mut self, bodies: Bytes) -> Result<(), String> {
        self.data = bodies;
        Ok(())
    }
}

impl RpcMessage for SnapshotChunkReply {
    type Wire = proto::SnapshotReply;

    fn to_wire(&self) -> Result<Self::Wire, TableStoreError> {
        let outcome = match self {
            Self::From(offset) => snapshot_reply::Outcome::Next(*offset),
            Self::Done(response) => snapshot_reply::Outcome::Done(write_vote(response.vote)),
        };
        Ok(proto::SnapshotReply { outcome: Some(outcome) })
    }

    fn from_wire(wire: Self::Wire) -> Result<Self, String> {
        Ok(match wire.outcome.ok_or(UNKNOWN_OUTCOME_ERROR)? {
            snapshot_reply::Outcome::Next(offset) => Self::From(offset),
            snapshot_reply::Outcome::Done(vote) => Self::Done(SnapshotResponse::new(read_vote(Some(vote))?)),
        })
    }
}

impl RpcMessage for TransferLeaderRequest<Types> {
    type Wire = proto::TransferLeaderRequest;

    fn to_wire(&self) -> Result<Self::Wire, TableStoreError> {
        let (vote, last) = (Some(write_vote(*self.from_leader())), self.last_log_id().copied().map(write_id));
        Ok(proto::TransferLeaderRequest { vote, to: *self.to_node_id(), last })
    }

    fn from_wire(wire: Self::Wire) -> Result<Self, String> {
        Ok(Self::new(read_vote(wire.vote)?, wire.to, wire.last.map(read_id)))
    }
}

impl RpcMessage for TransferLeaderResponse<Types> {
    type Wire = proto::TransferLeaderReply;

    fn to_wire(&self) -> Result<Self::Wire, TableStoreError> {
        let outcome = match *self {
            Ok(()) => transfer_leader_reply::Outcome::Accepted(proto::RaftAccepted {}),
            Err(TransferLeaderError::VoteChanged { expected, actual }) => {
                let (expected, actual) = (Some(write_vote(expected)), Some(write_vote(actual)));
                transfer_leader_reply::Outcome::VoteChanged(proto::RaftVoteChanged { expected, actual })
            }
            Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
                let (expected, actual) = (expected.map(write_id), actual.map(write_id));
                transfer_leader_reply::Outcome::LogBehind(proto::RaftLogBehind { expected, actual })
            }
        };
        Ok(proto::TransferLeaderReply { outcome: Some(outcome) })
    }

    fn from_wire(wire: Self::Wire) -> Result<Self, String> {
        Ok(match wire.outcome.ok_or(UNKNOWN_OUTCOME_ERROR)? {
            transfer_leader_reply::Outcome::Accepted(_) => Ok(()),
            transfer_leader_reply::Outcome::VoteChanged(proto::RaftVoteChanged { expected, actual }) => {
                Err(TransferLeaderError::VoteChanged { expected: read_vote(expected)?, actual: read_vote(actual)? })
            }
            transfer_leader_reply::Outcome::LogBehind(proto::RaftLogBehind { expected, actual }) => {
                Err(TransferLeaderError::LogNotFlushed { expected: expected.map(read_id), actual: actual.map(read_id) })
            }
        })
    }
}

/// Asserts that a message of older nodes is still read and written, and loses nothing in protobuf.
#[cfg(test)]
pub(crate) fn assert_compatible<T: RpcMessage>(json: &str, body: &str) {
    let length = u32::try_from(json.len()).expect("a short header").to_be_bytes();
    let released = Bytes::from([&[1], &length[..], json.as_bytes(), body.as_bytes()].concat());
    let recode = |bytes, encoding| {
        write(&read::<T>(bytes).unwrap_or_else(|why| panic!("{json}: {why}")), encoding).expect("it can be encoded")
    };
    assert_eq!(recode(recode(released.clone(), BodyEncoding::Protobuf), BodyEncoding::Legacy), released);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft_types::{Entry, Members};
    use openraft::EntryPayload;

    fn check<T: RpcMessage>(message: T) {
        let json = write(&message, BodyEncoding::Legacy).unwrap();
        let protobuf = write(&read::<T>(json.clone()).unwrap(), BodyEncoding::Protobuf).unwrap();
        assert_eq!(write(&read::<T>(protobuf).unwrap(), BodyEncoding::Legacy).unwrap(), json);
    }

    #[test]
    fn released_leadership_transfer_is_unchanged() {
        let vote = r#"{"leader_id":{"term":1,"node_id":2},"committed":true}"#;
        let last = r#"{"leader_id":{"term":3,"node_id":4},"index":5}"#;
        let request = format!(r#"{{"from_leader":{vote},"to_node_id":6,"last_log_id":{last}}}"#);
        assert_compatible::<TransferLeaderRequest<Types>>(&request, "");
        assert_compatible::<TransferLeaderResponse<Types>>(r#"{"Ok":null}"#, "");
    }

    #[test]
    fn delayed_transfer_is_not_attributed_to_a_newer_leader() {
        let former_leader = Some(Vote::new_committed(1, 1));
        let current_leader = Some(Vote::new_committed(2, 2));
        let leader_seen_by_voter = |leadership_transfer_from, encoding| {
            let request = VoteRequest { vote: Vote::new(2, 3), last_log_id: None, leadership_transfer_from };
            let body = write(&VoteOrPreVote::Vote(Candidacy::from_request(&request)), encoding).unwrap();
            let (VoteOrPreVote::Vote(candidacy) | VoteOrPreVote::PreVote(candidacy)) = read(body).unwrap();
            candidacy.into_request(current_leader).leadership_transfer_from
        };

        assert_eq!(leader_seen_by_voter(former_leader, BodyEncoding::Protobuf), former_leader);
        assert_eq!(leader_seen_by_voter(None, BodyEncoding::Protobuf), None);
        // The transfer of an older node must still work.
        assert_eq!(leader_seen_by_voter(former_leader, BodyEncoding::Legacy), current_leader);
    }

    #[test]
    fn messages_have_the_same_content_in_both_encodings() {
        let id = |index| EntryId::new(Vote::new(3, 4).leader_id, index);
        for (vote, last_log_id) in [(Vote::new(1, 2), None), (Vote::new_committed(1, 2), Some(id(5)))] {
            let entries = vec![Entry { log_id: id(6), payload: EntryPayload::Blank }];
            check(AppendEntriesRequest::<Types> {
                vote,
                prev_log_id: last_log_id,
                entries,
                leader_commit: Some(id(7)),
            });
            check(AppendReply::Success);
            check(AppendReply::PartialSuccess(last_log_id));
            check(AppendReply::Conflict);
            check(AppendReply::HigherVote(vote));
            let candidacy = |leadership_transfer_from| {
                Candidacy::from_request(&VoteRequest { vote, last_log_id, leadership_transfer_from })
            };
            check(VoteOrPreVote::Vote(candidacy(Some(vote))));
            check(VoteOrPreVote::PreVote(candidacy(None)));
            check(VoteResponse::<Types> { vote, last_log_id, vote_granted: !vote.committed });
            let meta = SnapshotMeta { last_log_id, last_membership: Members::default() };
            check(SnapshotChunk { vote, meta, number: 8, offset: 9, length: 10, crc: 11, data: "rows".into() });
            check::<TransferLeaderResponse<Types>>(Err(TransferLeaderError::VoteChanged {
                expected: vote,
                actual: Vote::new(8, 9),
            }));
            check::<TransferLeaderResponse<Types>>(Err(TransferLeaderError::LogNotFlushed {
                expected: Some(id(9)),
                actual: last_log_id,
            }));
            check(SnapshotChunkReply::From(0));
            check(SnapshotChunkReply::Done(SnapshotResponse::new(vote)));
        }
    }
}
