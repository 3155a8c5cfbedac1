//! Converts the leader's replies to and from `LeaderReply` in `leader.proto`.

use crate::outcome::{ReplyFromLeader, RequestOutcome};
use crate::raft::{RpcMessage, UNKNOWN_OUTCOME_ERROR};
use crate::{DocumentApplyOutcome, EditReply, TableStoreError};
use placement::ChangeRejectReason;
use proto::cluster_outcome::Result as ClusterResult;
use proto::leader_error::Reason;
use proto::leader_reply::Outcome as Wire;
use proto::{EditRefusal, EditedRow, Empty, ValidationError};
use schema::SourceLine;
use schema::resource::{EditError, EditErrorCode, JsonRow};
use side_state::SideOutcome;
use side_state::json_fields;
use std::path::Path;

proto::enumerations! {
    EditErrorCode => RefusalCode {
        Invalid, NotFound, Exists, InUse, OtherAccount, Foreign, Forbidden, Stale, Unconfirmed, KeyReused
    }
}

impl RpcMessage for Result<ReplyFromLeader, TableStoreError> {
    type Wire = proto::LeaderReply;

    fn to_wire(&self) -> Result<Self::Wire, TableStoreError> {
        let (index, outcome) = match self.clone() {
            Ok(reply) => (reply.index, write_outcome(reply.outcome)?),
            Err(error) => (0, Wire::Error(proto::LeaderError { reason: Some(write_error(error)?) })),
        };
        Ok(proto::LeaderReply { index, outcome: Some(outcome) })
    }

    #[allow(clippy::wildcard_enum_match_arm, reason = "all others are those of side commands")]
    fn from_wire(wire: Self::Wire) -> Result<Self, String> {
        let outcome = match wire.outcome.ok_or(UNKNOWN_OUTCOME_ERROR)? {
            Wire::Error(error) => return read_error(error.reason.ok_or(UNKNOWN_OUTCOME_ERROR)?).map(Err),
            Wire::Done(_) => RequestOutcome::Nothing,
            Wire::Revision(proto::AppliedRevision { revision, lines }) => {
                RequestOutcome::Revision(DocumentApplyOutcome { revision, lines })
            }
            Wire::Edited(proto::EditedRows { revision, rows, lines, losses, is_replayed }) => {
                let rows = rows.into_iter().map(read_row).collect::<Result<_, _>>()?;
                RequestOutcome::Edited(Box::new(EditReply { revision, rows, lines, losses, is_replayed }))
            }
            Wire::Cluster(outcome) => {
                RequestOutcome::Cluster(read_cluster(outcome.node, outcome.result.ok_or(UNKNOWN_OUTCOME_ERROR)?))
            }
            other => SideOutcome::from_wire(other)?.into(),
        };
        Ok(Ok(ReplyFromLeader { index: wire.index, outcome }))
    }
}

fn write_outcome(outcome: RequestOutcome) -> Result<Wire, TableStoreError> {
    Ok(match outcome {
        RequestOutcome::Nothing => Wire::Done(Empty {}),
        RequestOutcome::Revision(DocumentApplyOutcome { revision, lines }) => {
            Wire::Revision(proto::AppliedRevision { revision, lines })
        }
        RequestOutcome::Edited(reply) => {
            let EditReply { revision, rows, lines, losses, is_replayed } = *reply;
            let rows = rows.into_iter().map(write_row).collect::<Result<_, _>>()?;
            Wire::Edited(proto::EditedRows { revision, rows, lines, losses, is_replayed })
        }
        RequestOutcome::Cluster(outcome) => Wire::Cluster(write_cluster(outcome)),
        RequestOutcome::Side(outcome) => outcome.into_wire()?,
    })
}

fn write_row(row: Option<JsonRow>) -> Result<EditedRow, TableStoreError> {
    let Some(JsonRow { key, row, etag }) = row else { return Ok(EditedRow::default()) };
    Ok(EditedRow { key: json_fields::write(&key)?, row: json_fields::write(&row)?, etag })
}

fn read_row(EditedRow { key, row, etag }: EditedRow) -> Result<Option<JsonRow>, String> {
    if key.is_empty() {
        return Ok(None);
    }
    Ok(Some(JsonRow { key: json_fields::read(&key)?, row: json_fields::read(&row)?, etag }))
}

fn write_cluster(outcome: placement::ClusterChangeOutcome) -> proto::ClusterOutcome {
    let (node, result) = match outcome {
        placement::ClusterChangeOutcome::Done { node, incarnation } => (node, ClusterResult::Done(incarnation)),
        placement::ClusterChangeOutcome::Stale(stale) => match stale {
            ChangeRejectReason::Founded => (0, ClusterResult::AlreadyFounded(Empty {})),
            ChangeRejectReason::Unfounded => (0, ClusterResult::NotFounded(Empty {})),
            ChangeRejectReason::NameTaken(name) => (0, ClusterResult::NameTaken(name)),
            ChangeRejectReason::Unknown(node) => (node, ClusterResult::UnknownNode(Empty {})),
            ChangeRejectReason::Incarnation(node) => (node, ClusterResult::Restarted(Empty {})),
            ChangeRejectReason::Fenced(node) => (node, ClusterResult::Fenced(Empty {})),
            ChangeRejectReason::Owns(node, shards) => (node, ClusterResult::OwnsShards(shards as u64)),
            ChangeRejectReason::Full(members) => (0, ClusterResult::Full(members as u64)),
            ChangeRejectReason::Malformed(what) => (0, ClusterResult::Malformed(what)),
            ChangeRejectReason::Steps(moves) => (0, ClusterResult::TooManyMoves(moves as u64)),
            ChangeRejectReason::Moved => (0, ClusterResult::StaleMoves(Empty {})),
        },
    };
    proto::ClusterOutcome { node, result: Some(result) }
}

fn read_cluster(node: placement::NodeId, result: ClusterResult) -> placement::ClusterChangeOutcome {
    placement::ClusterChangeOutcome::Stale(match result {
        ClusterResult::Done(incarnation) => return placement::ClusterChangeOutcome::Done { node, incarnation },
        ClusterResult::AlreadyFounded(_) => ChangeRejectReason::Founded,
        ClusterResult::NotFounded(_) => ChangeRejectReason::Unfounded,
        ClusterResult::NameTaken(name) => ChangeRejectReason::NameTaken(name),
        ClusterResult::UnknownNode(_) => ChangeRejectReason::Unknown(node),
        ClusterResult::Restarted(_) => ChangeRejectReason::Incarnation(node),
        ClusterResult::Fenced(_) => ChangeRejectReason::Fenced(node),
        ClusterResult::OwnsShards(shards) => ChangeRejectReason::Owns(node, read_count(shards)),
        ClusterResult::Full(members) => ChangeRejectReason::Full(read_count(members)),
        ClusterResult::Malformed(what) => ChangeRejectReason::Malformed(what),
        ClusterResult::TooManyMoves(moves) => ChangeRejectReason::Steps(read_count(moves)),
        ClusterResult::StaleMoves(_) => ChangeRejectReason::Moved,
    })
}

fn read_count(count: u64) -> usize {
    usize::try_from(count).unwrap_or(usize::MAX)
}

#[expect(clippy::wildcard_enum_match_arm, reason = "`Error::for_wire` has replaced the other variants")]
fn write_error(error: TableStoreError) -> Result<Reason, TableStoreError> {
    Ok(match error {
        TableStoreError::Refused(errors) => {
            let errors = errors.into_iter().map(write_invalid).collect::<Result<_, _>>()?;
            Reason::Invalid(proto::ValidationErrors { errors })
        }
        TableStoreError::Edit(refusals) => {
            Reason::Refused(proto::EditRefusals { refusals: refusals.into_iter().map(write_refusal).collect() })
        }
        TableStoreError::Moved { expected, found } => Reason::Moved(proto::RevisionMoved { expected, found }),
        TableStoreError::NoRevision { asked, oldest, newest } => {
            Reason::NoRevision(proto::NoRevision { asked, oldest, newest })
        }
        TableStoreError::Busy => Reason::Busy(Empty {}),
        TableStoreError::Pending => Reason::Pending(Empty {}),
        TableStoreError::NoQuorum(what) => Reason::NoQuorum(what),
        TableStoreError::Write(what) => Reason::Write(what),
        TableStoreError::Membership(what) => Reason::Membership(what),
        TableStoreError::Fault(what) => Reason::Fault(what),
        other => Reason::Fault(other.to_string()),
    })
}

fn read_error(reason: Reason) -> Result<TableStoreError, String> {
    Ok(match reason {
        Reason::Invalid(list) => {
            TableStoreError::Refused(list.errors.into_iter().map(read_invalid).collect::<Result<_, _>>()?)
        }
        Reason::Refused(list) => {
            TableStoreError::Edit(list.refusals.into_iter().map(read_refusal).collect::<Result<_, _>>()?)
        }
        Reason::Moved(proto::RevisionMoved { expected, found }) => TableStoreError::Moved { expected, found },
        Reason::NoRevision(proto::NoRevision { asked, oldest, newest }) => {
            TableStoreError::NoRevision { asked, oldest, newest }
        }
        Reason::Busy(_) => TableStoreError::Busy,
        Reason::Pending(_) => TableStoreError::Pending,
        Reason::NoQuorum(what) => TableStoreError::NoQuorum(what),
        Reason::Write(what) => TableStoreError::Write(what),
        Reason::Membership(what) => TableStoreError::Membership(what),
        Reason::Fault(what) => TableStoreError::Fault(what),
    })
}

fn write_invalid(error: schema::Error) -> Result<ValidationError, TableStoreError> {
    let at = |SourceLine { file, line }| ValidationError {
        file: file.display().to_string(),
        line,
        ..ValidationError::default()
    };
    Ok(match error {
        schema::Error::Written { place, what, hint } => ValidationError { what, hint, ..at(place) },
        schema::Error::Cell { place, column, header, what, hint } => {
            ValidationError { what, hint, column: Some(column), header, ..at(place) }
        }
        schema::Error::Row { key, what, hint } => {
            ValidationError { what, hint, key: Some(json_fields::write(&key)?), ..ValidationError::default() }
        }
    })
}

fn read_invalid(error: ValidationError) -> Result<schema::Error, String> {
    let ValidationError { what, hint, key, file, line, column, header } = error;
    let place = SourceLine { file: Path::new(&file).into(), line };
    Ok(match (key, column) {
        (Some(key), _) => schema::Error::Row { key: json_fields::read(&key)?, what, hint },
        (None, Some(column)) => schema::Error::Cell { place, column, header, what, hint },
        (None, None) => schema::Error::Written { place, what, hint },
    })
}

fn write_refusal(EditError { code, what, hint, row, field, edit }: EditError) -> EditRefusal {
    EditRefusal { code: code.number(), what, hint, row, field, edit: edit.map(|position| position as u64) }
}

fn read_refusal(EditRefusal { code, what, hint, row, field, edit }: EditRefusal) -> Result<EditError, String> {
    Ok(EditError { code: EditErrorCode::from_number(code)?, what, hint, row, field, edit: edit.map(read_count) })
}
