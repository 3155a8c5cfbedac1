//! Converts the leader's replies to and from `LeaderReply` in `leader.proto`.

use crate::outcome::{Outcome, Reply};
use crate::raft::{Message, NO_OUTCOME};
use crate::{ApplyOutcome, EditReply, Error};
use placement::RejectReason;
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

impl Message for Result<Reply, Error> {
    type Wire = proto::LeaderReply;

    fn to_wire(&self) -> Result<Self::Wire, Error> {
        let (index, outcome) = match self.clone() {
            Ok(reply) => (reply.index, write_outcome(reply.outcome)?),
            Err(error) => (0, Wire::Error(proto::LeaderError { reason: Some(write_error(error)?) })),
        };
        Ok(proto::LeaderReply { index, outcome: Some(outcome) })
    }

    #[allow(clippy::wildcard_enum_match_arm, reason = "all others are those of side commands")]
    fn from_wire(wire: Self::Wire) -> Result<Self, String> {
        let outcome = match wire.outcome.ok_or(NO_OUTCOME)? {
            Wire::Error(error) => return read_error(error.reason.ok_or(NO_OUTCOME)?).map(Err),
            Wire::Done(_) => Outcome::Nothing,
            Wire::Revision(proto::AppliedRevision { revision, lines }) => {
                Outcome::Revision(ApplyOutcome { revision, lines })
            }
            Wire::Edited(proto::EditedRows { revision, rows, lines, losses, is_replayed }) => {
                let rows = rows.into_iter().map(read_row).collect::<Result<_, _>>()?;
                Outcome::Edited(Box::new(EditReply { revision, rows, lines, losses, is_replayed }))
            }
            Wire::Cluster(outcome) => Outcome::Cluster(read_cluster(outcome.node, outcome.result.ok_or(NO_OUTCOME)?)),
            other => SideOutcome::from_wire(other)?.into(),
        };
        Ok(Ok(Reply { index: wire.index, outcome }))
    }
}

fn write_outcome(outcome: Outcome) -> Result<Wire, Error> {
    Ok(match outcome {
        Outcome::Nothing => Wire::Done(Empty {}),
        Outcome::Revision(ApplyOutcome { revision, lines }) => {
            Wire::Revision(proto::AppliedRevision { revision, lines })
        }
        Outcome::Edited(reply) => {
            let EditReply { revision, rows, lines, losses, is_replayed } = *reply;
            let rows = rows.into_iter().map(write_row).collect::<Result<_, _>>()?;
            Wire::Edited(proto::EditedRows { revision, rows, lines, losses, is_replayed })
        }
        Outcome::Cluster(outcome) => Wire::Cluster(write_cluster(outcome)),
        Outcome::Side(outcome) => outcome.into_wire()?,
    })
}

fn write_row(row: Option<JsonRow>) -> Result<EditedRow, Error> {
    let Some(JsonRow { key, row, etag }) = row else { return Ok(EditedRow::default()) };
    Ok(EditedRow { key: json_fields::write(&key)?, row: json_fields::write(&row)?, etag })
}

fn read_row(EditedRow { key, row, etag }: EditedRow) -> Result<Option<JsonRow>, String> {
    if key.is_empty() {
        return Ok(None);
    }
    Ok(Some(JsonRow { key: json_fields::read(&key)?, row: json_fields::read(&row)?, etag }))
}

fn write_cluster(outcome: placement::Outcome) -> proto::ClusterOutcome {
    let (node, result) = match outcome {
        placement::Outcome::Done { node, incarnation } => (node, ClusterResult::Done(incarnation)),
        placement::Outcome::Stale(stale) => match stale {
            RejectReason::Founded => (0, ClusterResult::AlreadyFounded(Empty {})),
            RejectReason::Unfounded => (0, ClusterResult::NotFounded(Empty {})),
            RejectReason::NameTaken(name) => (0, ClusterResult::NameTaken(name)),
            RejectReason::Unknown(node) => (node, ClusterResult::UnknownNode(Empty {})),
            RejectReason::Incarnation(node) => (node, ClusterResult::Restarted(Empty {})),
            RejectReason::Fenced(node) => (node, ClusterResult::Fenced(Empty {})),
            RejectReason::Owns(node, shards) => (node, ClusterResult::OwnsShards(shards as u64)),
            RejectReason::Full(members) => (0, ClusterResult::Full(members as u64)),
            RejectReason::Malformed(what) => (0, ClusterResult::Malformed(what)),
            RejectReason::Steps(moves) => (0, ClusterResult::TooManyMoves(moves as u64)),
            RejectReason::Moved => (0, ClusterResult::StaleMoves(Empty {})),
        },
    };
    proto::ClusterOutcome { node, result: Some(result) }
}

fn read_cluster(node: placement::NodeId, result: ClusterResult) -> placement::Outcome {
    placement::Outcome::Stale(match result {
        ClusterResult::Done(incarnation) => return placement::Outcome::Done { node, incarnation },
        ClusterResult::AlreadyFounded(_) => RejectReason::Founded,
        ClusterResult::NotFounded(_) => RejectReason::Unfounded,
        ClusterResult::NameTaken(name) => RejectReason::NameTaken(name),
        ClusterResult::UnknownNode(_) => RejectReason::Unknown(node),
        ClusterResult::Restarted(_) => RejectReason::Incarnation(node),
        ClusterResult::Fenced(_) => RejectReason::Fenced(node),
        ClusterResult::OwnsShards(shards) => RejectReason::Owns(node, read_count(shards)),
        ClusterResult::Full(members) => RejectReason::Full(read_count(members)),
        ClusterResult::Malformed(what) => RejectReason::Malformed(what),
        ClusterResult::TooManyMoves(moves) => RejectReason::Steps(read_count(moves)),
        ClusterResult::StaleMoves(_) => RejectReason::Moved,
    })
}

fn read_count(count: u64) -> usize {
    usize::try_from(count).unwrap_or(usize::MAX)
}

#[expect(clippy::wildcard_enum_match_arm, reason = "`Error::for_wire` has replaced the other variants")]
fn write_error(error: Error) -> Result<Reason, Error> {
    Ok(match error {
        Error::Refused(errors) => {
            let errors = errors.into_iter().map(write_invalid).collect::<Result<_, _>>()?;
            Reason::Invalid(proto::ValidationErrors { errors })
        }
        Error::Edit(refusals) => {
            Reason::Refused(proto::EditRefusals { refusals: refusals.into_iter().map(write_refusal).collect() })
        }
        Error::Moved { expected, found } => Reason::Moved(proto::RevisionMoved { expected, found }),
        Error::NoRevision { asked, oldest, newest } => Reason::NoRevision(proto::NoRevision { asked, oldest, newest }),
        Error::Busy => Reason::Busy(Empty {}),
        Error::Pending => Reason::Pending(Empty {}),
        Error::NoQuorum(what) => Reason::NoQuorum(what),
        Error::Write(what) => Reason::Write(what),
        Error::Membership(what) => Reason::Membership(what),
        Error::Fault(what) => Reason::Fault(what),
        other => Reason::Fault(other.to_string()),
    })
}

fn read_error(reason: Reason) -> Result<Error, String> {
    Ok(match reason {
        Reason::Invalid(list) => Error::Refused(list.errors.into_iter().map(read_invalid).collect::<Result<_, _>>()?),
        Reason::Refused(list) => Error::Edit(list.refusals.into_iter().map(read_refusal).collect::<Result<_, _>>()?),
        Reason::Moved(proto::RevisionMoved { expected, found }) => Error::Moved { expected, found },
        Reason::NoRevision(proto::NoRevision { asked, oldest, newest }) => Error::NoRevision { asked, oldest, newest },
        Reason::Busy(_) => Error::Busy,
        Reason::Pending(_) => Error::Pending,
        Reason::NoQuorum(what) => Error::NoQuorum(what),
        Reason::Write(what) => Error::Write(what),
        Reason::Membership(what) => Error::Membership(what),
        Reason::Fault(what) => Error::Fault(what),
    })
}

fn write_invalid(error: schema::Error) -> Result<ValidationError, Error> {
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
