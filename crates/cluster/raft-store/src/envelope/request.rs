//! Converts requests to and from `LeaderRequest` in `leader.proto`.

use super::LeaderRequestFrame;
use crate::command::RequestId;
use crate::leader_op::LeaderOp;
use crate::raft::RpcMessage;
use crate::{Authorship, EditRequest, ImportRebaseConditions, TableStoreError};
use bytes::Bytes;
use proto::leader_request::Operation;
use proto::{ChangeAuthor, EditPermits, Empty, ImportRebase, LeaderRequestId, edit_rows, row_edit};
use schema::document::PortableDocument;
use schema::resource::{Audience, EditAction, RiskyEditOptIns, RowEdit, RowEdits};
use schema::{Change, Document, SourceLine};
use side_state::{AnySideCommand, json_fields};
use std::path::Path;

const UNKNOWN_OPERATION_ERROR: &str = "its operation is unknown to this release";

impl RpcMessage for LeaderRequestFrame {
    type Wire = proto::LeaderRequest;

    fn to_wire(&self) -> Result<Self::Wire, TableStoreError> {
        let (id, operation) = match *self {
            Self::Whole { id, ref ask } => (id, write_ask(ask)?),
            Self::Part { id, number, of, ref data } => {
                (id, Operation::Part(proto::LeaderRequestPart { number, of, data: data.clone() }))
            }
            Self::Again { id } => (id, Operation::Poll(Empty {})),
        };
        Ok(proto::LeaderRequest { id: Some(write_id(id)), operation: Some(operation) })
    }

    #[allow(clippy::wildcard_enum_match_arm, reason = "all others are side commands")]
    fn from_wire(wire: Self::Wire) -> Result<Self, String> {
        let id = read_id(wire.id)?;
        let ask = match wire.operation.ok_or(UNKNOWN_OPERATION_ERROR)? {
            Operation::Part(proto::LeaderRequestPart { number, of, data }) => {
                return Ok(Self::Part { id, number, of, data });
            }
            Operation::Poll(_) => return Ok(Self::Again { id }),
            Operation::ReadIndex(_) => LeaderOp::ReadIndex,
            Operation::Propose(proto::ProposeRows { put, delete, by, expect, rebase }) => LeaderOp::Propose {
                change: Change { put: json_fields::read_all(put)?, delete: json_fields::read_all(delete)? },
                by: read_author(by),
                expect,
                rebase: rebase.map(read_rebase).transpose()?,
            },
            Operation::Apply(proto::ApplyDocument { document, prune, by, expect }) => LeaderOp::Apply {
                document: read_document(document.ok_or("it has no document")?)?,
                prune,
                by: read_author(by),
                expect,
            },
            Operation::RollBack(proto::RollBack { to, by, expect }) => {
                LeaderOp::Rollback { to, by: read_author(by), expect }
            }
            Operation::CommitImport(proto::CommitImport { import, pieces, replace, by, expect, rebase }) => {
                LeaderOp::Commit {
                    import: read_id(import)?,
                    pieces,
                    replace: json_fields::read_all(replace)?,
                    by: read_author(by),
                    expect,
                    rebase: rebase.map(read_rebase).transpose()?,
                }
            }
            Operation::StageImport(proto::StageImport { import, piece, body }) => {
                LeaderOp::Stage { import: read_id(import)?, piece, body }
            }
            Operation::DiscardImport(import) => LeaderOp::Discard { import: read_id(Some(import))? },
            Operation::Edit(edits) => LeaderOp::Edit(read_edits(edits)?),
            Operation::AddLearner(proto::AddLearner { node, address }) => LeaderOp::AddLearner { node, address },
            Operation::SetVoters(voters) => LeaderOp::SetVoters(voters.nodes.into_iter().collect()),
            Operation::RemoveLearner(node) => LeaderOp::RemoveLearner(node),
            Operation::Cluster(change) => LeaderOp::Cluster(json_fields::read(&change)?),
            other => LeaderOp::Side(AnySideCommand::from_wire(&other)?),
        };
        Ok(Self::Whole { id, ask: Box::new(ask) })
    }

    fn bodies(&self) -> Vec<&[u8]> {
        match self {
            Self::Whole { ask, .. } => vec![ask.body()],
            Self::Part { data, .. } => vec![&data[..]],
            Self::Again { .. } => Vec::new(),
        }
    }

    fn fill(&mut self, bodies: Bytes) -> Result<(), String> {
        match self {
            Self::Whole { ask, .. } => ask.set_body(bodies),
            Self::Part { data, .. } => *data = bodies,
            Self::Again { .. } => {}
        }
        Ok(())
    }
}

fn write_ask(ask: &LeaderOp) -> Result<Operation, TableStoreError> {
    Ok(match ask {
        LeaderOp::ReadIndex => Operation::ReadIndex(Empty {}),
        LeaderOp::Propose { change, by, expect, rebase } => Operation::Propose(proto::ProposeRows {
            put: json_fields::write_all(&change.put)?,
            delete: json_fields::write_all(&change.delete)?,
            by: Some(write_author(by)),
            expect: *expect,
            rebase: rebase.as_ref().map(write_rebase).transpose()?,
        }),
        LeaderOp::Apply { document, prune, by, expect } => Operation::Apply(proto::ApplyDocument {
            document: Some(write_document(document)?),
            prune: *prune,
            by: Some(write_author(by)),
            expect: *expect,
        }),
        LeaderOp::Rollback { to, by, expect } => {
            Operation::RollBack(proto::RollBack { to: *to, by: Some(write_author(by)), expect: *expect })
        }
        LeaderOp::Commit { import, pieces, replace, by, expect, rebase } => {
            Operation::CommitImport(proto::CommitImport {
                import: Some(write_id(*import)),
                pieces: *pieces,
                replace: json_fields::write_all(replace)?,
                by: Some(write_author(by)),
                expect: *expect,
                rebase: rebase.as_ref().map(write_rebase).transpose()?,
            })
        }
        LeaderOp::Stage { import, piece, body } => Operation::StageImport(proto::StageImport {
            import: Some(write_id(*import)),
            piece: *piece,
            body: body.clone(),
        }),
        LeaderOp::Discard { import } => Operation::DiscardImport(write_id(*import)),
        LeaderOp::Edit(request) => Operation::Edit(write_edits(request)?),
        LeaderOp::AddLearner { node, address } => {
            Operation::AddLearner(proto::AddLearner { node: *node, address: address.clone() })
        }
        LeaderOp::SetVoters(nodes) => Operation::SetVoters(proto::SetVoters { nodes: nodes.iter().copied().collect() }),
        LeaderOp::RemoveLearner(node) => Operation::RemoveLearner(*node),
        LeaderOp::Cluster(change) => Operation::Cluster(json_fields::write(change)?),
        LeaderOp::Side(command) => command.to_wire()?,
    })
}

const fn write_id(RequestId { process, number }: RequestId) -> LeaderRequestId {
    LeaderRequestId { process, number }
}

fn read_id(id: Option<LeaderRequestId>) -> Result<RequestId, String> {
    let LeaderRequestId { process, number } = id.ok_or("it has no request ID")?;
    Ok(RequestId { process, number })
}

fn write_author(by: &Authorship) -> ChangeAuthor {
    let Authorship { who, token, comment } = by.clone();
    ChangeAuthor { who, token, comment }
}

fn read_author(by: Option<ChangeAuthor>) -> Authorship {
    let ChangeAuthor { who, token, comment } = by.unwrap_or_default();
    Authorship { who, token, comment }
}

const fn write_permits(RiskyEditOptIns { losses, moves, foreign }: RiskyEditOptIns) -> EditPermits {
    EditPermits { losses, moves, foreign }
}

const fn read_permits(EditPermits { losses, moves, foreign }: EditPermits) -> RiskyEditOptIns {
    RiskyEditOptIns { losses, moves, foreign }
}

fn write_rebase(rebase: &ImportRebaseConditions) -> Result<ImportRebase, TableStoreError> {
    Ok(ImportRebase {
        depends_on: json_fields::write_all(&rebase.depends_on)?,
        sources: json_fields::write_all(&rebase.sources)?,
        permits: rebase.permits.map(write_permits),
    })
}

fn read_rebase(rebase: ImportRebase) -> Result<ImportRebaseConditions, String> {
    Ok(ImportRebaseConditions {
        depends_on: json_fields::read_all(rebase.depends_on)?,
        sources: json_fields::read_all(rebase.sources)?,
        permits: rebase.permits.map(read_permits),
    })
}

fn write_document(document: &Document) -> Result<proto::SourceDocument, TableStoreError> {
    let PortableDocument { rows, marks, kinds, decks_kept, overwrites } = document.into();
    let rows = rows.into_iter().map(|(row, SourceLine { file, line })| {
        Ok(proto::SourceRow { row: json_fields::write(&row)?, file: file.display().to_string(), line })
    });
    let fields = marks.into_iter().map(|(key, lines)| {
        let fields = lines.into_iter().map(|(name, line)| proto::SourceField { name, line }).collect();
        Ok(proto::SourceFields { key: json_fields::write(&key)?, fields })
    });
    Ok(proto::SourceDocument {
        rows: rows.collect::<Result<_, TableStoreError>>()?,
        fields: fields.collect::<Result<_, TableStoreError>>()?,
        tables: kinds,
        decks_kept: decks_kept.iter().map(ToString::to_string).collect(),
        overwrites,
    })
}

fn read_document(wire: proto::SourceDocument) -> Result<Document, String> {
    let rows = wire.rows.into_iter().map(|proto::SourceRow { row, file, line }| {
        Ok((json_fields::read(&row)?, SourceLine { file: Path::new(&file).into(), line }))
    });
    let marks = wire.fields.into_iter().map(|proto::SourceFields { key, fields }| {
        Ok((json_fields::read(&key)?, fields.into_iter().map(|field| (field.name, field.line)).collect()))
    });
    Ok(Document::from(PortableDocument {
        rows: rows.collect::<Result<_, String>>()?,
        marks: marks.collect::<Result<_, String>>()?,
        kinds: wire.tables,
        decks_kept: wire.decks_kept.into_iter().map(Into::into).collect(),
        overwrites: wire.overwrites,
    }))
}

fn write_edits(EditRequest { edits, dry_run, by }: &EditRequest) -> Result<proto::EditRows, TableStoreError> {
    Ok(proto::EditRows {
        edits: edits.edits.iter().map(write_edit).collect::<Result<_, _>>()?,
        audience: Some(match &edits.audience {
            Audience::Provider => edit_rows::Audience::Provider(Empty {}),
            Audience::Account(name) => edit_rows::Audience::Account(name.to_string()),
            Audience::Customer(name) => edit_rows::Audience::Customer(name.to_string()),
        }),
        permits: Some(write_permits(edits.permits)),
        dry_run: *dry_run,
        by: Some(write_author(by)),
    })
}

fn read_edits(wire: proto::EditRows) -> Result<EditRequest, String> {
    let edits = RowEdits {
        edits: wire.edits.into_iter().map(read_edit).collect::<Result<_, _>>()?,
        audience: match wire.audience.ok_or("its audience is unknown to this release")? {
            edit_rows::Audience::Provider(_) => Audience::Provider,
            edit_rows::Audience::Account(name) => Audience::Account(name.into()),
            edit_rows::Audience::Customer(name) => Audience::Customer(name.into()),
        },
        permits: read_permits(wire.permits.unwrap_or_default()),
    };
    Ok(EditRequest { edits, dry_run: wire.dry_run, by: read_author(wire.by) })
}

fn write_edit(edit: &RowEdit) -> Result<proto::RowEdit, TableStoreError> {
    let (target, action) = match &edit.action {
        EditAction::Create { kind, parent, row } => {
            let row =
                proto::CreateRow { parent: parent.as_ref().map(ToString::to_string), row: json_fields::write(row)? };
            (json_fields::write(kind)?, row_edit::Action::Create(row))
        }
        EditAction::Patch(key, patch) => {
            (json_fields::write(key)?, row_edit::Action::Patch(json_fields::write(patch)?))
        }
        EditAction::Entries { key, field, add, remove } => {
            let list = proto::EditList { field: field.clone(), add: add.clone(), remove: remove.clone() };
            (json_fields::write(key)?, row_edit::Action::Entries(list))
        }
        EditAction::Delete { key, cascade } => {
            (json_fields::write(key)?, row_edit::Action::Delete(proto::DeleteRow { cascade: *cascade }))
        }
    };
    Ok(proto::RowEdit { target, if_match: edit.if_match.clone(), action: Some(action) })
}

fn read_edit(proto::RowEdit { target, if_match, action }: proto::RowEdit) -> Result<RowEdit, String> {
    let action = match action.ok_or(UNKNOWN_OPERATION_ERROR)? {
        row_edit::Action::Create(proto::CreateRow { parent, row }) => EditAction::Create {
            kind: json_fields::read(&target)?,
            parent: parent.map(Into::into),
            row: json_fields::read(&row)?,
        },
        row_edit::Action::Patch(patch) => EditAction::Patch(json_fields::read(&target)?, json_fields::read(&patch)?),
        row_edit::Action::Entries(proto::EditList { field, add, remove }) => {
            EditAction::Entries { key: json_fields::read(&target)?, field, add, remove }
        }
        row_edit::Action::Delete(proto::DeleteRow { cascade }) => {
            EditAction::Delete { key: json_fields::read(&target)?, cascade }
        }
    };
    Ok(RowEdit { action, if_match })
}
