//! Converts requests to and from `LeaderRequest` in `leader.proto`.

use super::{Envelope, stored};
use crate::ask::Ask;
use crate::command::RequestId;
use crate::raft::Message;
use crate::{EditRequest, Error, Rebase, Signature};
use bytes::Bytes;
use proto::leader_request::Operation;
use proto::{ChangeAuthor, EditPermits, Empty, ImportRebase, LeaderRequestId, edit_rows, row_edit};
use schema::document::Portable;
use schema::resource::{Action, Audience, Edit, Edits, Permits};
use schema::{Change, Document, SourceLine};
use std::path::Path;

const UNKNOWN: &str = "its operation is unknown to this release";

impl Message for Envelope {
    type Wire = proto::LeaderRequest;

    fn to_wire(&self) -> Result<Self::Wire, Error> {
        let (id, operation) = match *self {
            Self::Whole { id, ref ask } => (id, write_ask(ask)?),
            Self::Part { id, number, of, ref data } => {
                (id, Operation::Part(proto::LeaderRequestPart { number, of, data: data.clone() }))
            }
            Self::Again { id } => (id, Operation::Poll(Empty {})),
        };
        Ok(proto::LeaderRequest { id: Some(write_id(id)), operation: Some(operation) })
    }

    fn from_wire(wire: Self::Wire) -> Result<Self, String> {
        let id = read_id(wire.id)?;
        let ask = match wire.operation.ok_or(UNKNOWN)? {
            Operation::Part(proto::LeaderRequestPart { number, of, data }) => {
                return Ok(Self::Part { id, number, of, data });
            }
            Operation::Poll(_) => return Ok(Self::Again { id }),
            Operation::ReadIndex(_) => Ask::ReadIndex,
            Operation::Propose(proto::ProposeRows { put, delete, by, expect, rebase }) => Ask::Propose {
                change: Change { put: stored::read_all(put)?, delete: stored::read_all(delete)? },
                by: read_author(by),
                expect,
                rebase: rebase.map(read_rebase).transpose()?,
            },
            Operation::Apply(proto::ApplyDocument { document, prune, by, expect }) => Ask::Apply {
                document: read_document(document.ok_or("it has no document")?)?,
                prune,
                by: read_author(by),
                expect,
            },
            Operation::RollBack(proto::RollBack { to, by, expect }) => {
                Ask::Rollback { to, by: read_author(by), expect }
            }
            Operation::CommitImport(proto::CommitImport { import, pieces, replace, by, expect, rebase }) => {
                Ask::Commit {
                    import: read_id(import)?,
                    pieces,
                    replace: stored::read_all(replace)?,
                    by: read_author(by),
                    expect,
                    rebase: rebase.map(read_rebase).transpose()?,
                }
            }
            Operation::StageImport(proto::StageImport { import, piece, body }) => {
                Ask::Stage { import: read_id(import)?, piece, body }
            }
            Operation::DiscardImport(import) => Ask::Discard { import: read_id(Some(import))? },
            Operation::Edit(edits) => Ask::Edit(read_edits(edits)?),
            Operation::AddLearner(proto::AddLearner { node, address }) => Ask::AddLearner { node, address },
            Operation::SetVoters(voters) => Ask::SetVoters(voters.nodes.into_iter().collect()),
            Operation::RemoveLearner(node) => Ask::RemoveLearner(node),
            Operation::Cluster(change) => Ask::Cluster(stored::read(&change)?),
            Operation::Ledger(change) => Ask::Money(stored::read(&change)?),
            Operation::Tokens(change) => Ask::Tokens(stored::read(&change)?),
            Operation::Fraud(change) => Ask::Fraud(stored::read(&change)?),
            Operation::Logins(change) => Ask::Logins(stored::read(&change)?),
            Operation::Voicemail(change) => Ask::Voicemail(stored::read(&change)?),
            Operation::Mail(change) => Ask::Mail(stored::read(&change)?),
            Operation::Messaging(change) => Ask::Messaging(stored::read(&change)?),
            Operation::Availability(change) => Ask::Availability(stored::read(&change)?),
            Operation::Receipts(change) => Ask::Receipts(stored::read(&change)?),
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

fn write_ask(ask: &Ask) -> Result<Operation, Error> {
    Ok(match ask {
        Ask::ReadIndex => Operation::ReadIndex(Empty {}),
        Ask::Propose { change, by, expect, rebase } => Operation::Propose(proto::ProposeRows {
            put: stored::write_all(&change.put)?,
            delete: stored::write_all(&change.delete)?,
            by: Some(write_author(by)),
            expect: *expect,
            rebase: rebase.as_ref().map(write_rebase).transpose()?,
        }),
        Ask::Apply { document, prune, by, expect } => Operation::Apply(proto::ApplyDocument {
            document: Some(write_document(document)?),
            prune: *prune,
            by: Some(write_author(by)),
            expect: *expect,
        }),
        Ask::Rollback { to, by, expect } => {
            Operation::RollBack(proto::RollBack { to: *to, by: Some(write_author(by)), expect: *expect })
        }
        Ask::Commit { import, pieces, replace, by, expect, rebase } => Operation::CommitImport(proto::CommitImport {
            import: Some(write_id(*import)),
            pieces: *pieces,
            replace: stored::write_all(replace)?,
            by: Some(write_author(by)),
            expect: *expect,
            rebase: rebase.as_ref().map(write_rebase).transpose()?,
        }),
        Ask::Stage { import, piece, body } => Operation::StageImport(proto::StageImport {
            import: Some(write_id(*import)),
            piece: *piece,
            body: body.clone(),
        }),
        Ask::Discard { import } => Operation::DiscardImport(write_id(*import)),
        Ask::Edit(request) => Operation::Edit(write_edits(request)?),
        Ask::AddLearner { node, address } => {
            Operation::AddLearner(proto::AddLearner { node: *node, address: address.clone() })
        }
        Ask::SetVoters(nodes) => Operation::SetVoters(proto::SetVoters { nodes: nodes.iter().copied().collect() }),
        Ask::RemoveLearner(node) => Operation::RemoveLearner(*node),
        Ask::Cluster(change) => Operation::Cluster(stored::write(change)?),
        Ask::Money(change) => Operation::Ledger(stored::write(change)?),
        Ask::Tokens(change) => Operation::Tokens(stored::write(change)?),
        Ask::Fraud(change) => Operation::Fraud(stored::write(change)?),
        Ask::Logins(change) => Operation::Logins(stored::write(change)?),
        Ask::Voicemail(change) => Operation::Voicemail(stored::write(change)?),
        Ask::Mail(change) => Operation::Mail(stored::write(change)?),
        Ask::Messaging(change) => Operation::Messaging(stored::write(change)?),
        Ask::Availability(change) => Operation::Availability(stored::write(change)?),
        Ask::Receipts(change) => Operation::Receipts(stored::write(change)?),
    })
}

const fn write_id(RequestId { process, number }: RequestId) -> LeaderRequestId {
    LeaderRequestId { process, number }
}

fn read_id(id: Option<LeaderRequestId>) -> Result<RequestId, String> {
    let LeaderRequestId { process, number } = id.ok_or("it has no request ID")?;
    Ok(RequestId { process, number })
}

fn write_author(by: &Signature) -> ChangeAuthor {
    let Signature { who, token, comment } = by.clone();
    ChangeAuthor { who, token, comment }
}

fn read_author(by: Option<ChangeAuthor>) -> Signature {
    let ChangeAuthor { who, token, comment } = by.unwrap_or_default();
    Signature { who, token, comment }
}

const fn write_permits(Permits { losses, moves, foreign }: Permits) -> EditPermits {
    EditPermits { losses, moves, foreign }
}

const fn read_permits(EditPermits { losses, moves, foreign }: EditPermits) -> Permits {
    Permits { losses, moves, foreign }
}

fn write_rebase(rebase: &Rebase) -> Result<ImportRebase, Error> {
    Ok(ImportRebase {
        depends_on: stored::write_all(&rebase.depends_on)?,
        sources: stored::write_all(&rebase.sources)?,
        permits: rebase.permits.map(write_permits),
    })
}

fn read_rebase(rebase: ImportRebase) -> Result<Rebase, String> {
    Ok(Rebase {
        depends_on: stored::read_all(rebase.depends_on)?,
        sources: stored::read_all(rebase.sources)?,
        permits: rebase.permits.map(read_permits),
    })
}

fn write_document(document: &Document) -> Result<proto::SourceDocument, Error> {
    let Portable { rows, marks, kinds, decks_kept } = document.into();
    let rows = rows.into_iter().map(|(row, SourceLine { file, line })| {
        Ok(proto::SourceRow { row: stored::write(&row)?, file: file.display().to_string(), line })
    });
    let fields = marks.into_iter().map(|(key, lines)| {
        let fields = lines.into_iter().map(|(name, line)| proto::SourceField { name, line }).collect();
        Ok(proto::SourceFields { key: stored::write(&key)?, fields })
    });
    Ok(proto::SourceDocument {
        rows: rows.collect::<Result<_, Error>>()?,
        fields: fields.collect::<Result<_, Error>>()?,
        tables: kinds,
        decks_kept: decks_kept.iter().map(ToString::to_string).collect(),
    })
}

fn read_document(wire: proto::SourceDocument) -> Result<Document, String> {
    let rows = wire.rows.into_iter().map(|proto::SourceRow { row, file, line }| {
        Ok((stored::read(&row)?, SourceLine { file: Path::new(&file).into(), line }))
    });
    let marks = wire.fields.into_iter().map(|proto::SourceFields { key, fields }| {
        Ok((stored::read(&key)?, fields.into_iter().map(|field| (field.name, field.line)).collect()))
    });
    Ok(Document::from(Portable {
        rows: rows.collect::<Result<_, String>>()?,
        marks: marks.collect::<Result<_, String>>()?,
        kinds: wire.tables,
        decks_kept: wire.decks_kept.into_iter().map(Into::into).collect(),
    }))
}

fn write_edits(EditRequest { edits, dry_run, by }: &EditRequest) -> Result<proto::EditRows, Error> {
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
    let edits = Edits {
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

fn write_edit(edit: &Edit) -> Result<proto::RowEdit, Error> {
    let (target, action) = match &edit.action {
        Action::Create { kind, parent, row } => {
            let row = proto::CreateRow { parent: parent.as_ref().map(ToString::to_string), row: stored::write(row)? };
            (stored::write(kind)?, row_edit::Action::Create(row))
        }
        Action::Patch(key, patch) => (stored::write(key)?, row_edit::Action::Patch(stored::write(patch)?)),
        Action::Entries { key, field, add, remove } => {
            let list = proto::EditList { field: field.clone(), add: add.clone(), remove: remove.clone() };
            (stored::write(key)?, row_edit::Action::Entries(list))
        }
        Action::Delete { key, cascade } => {
            (stored::write(key)?, row_edit::Action::Delete(proto::DeleteRow { cascade: *cascade }))
        }
    };
    Ok(proto::RowEdit { target, if_match: edit.if_match.clone(), action: Some(action) })
}

fn read_edit(proto::RowEdit { target, if_match, action }: proto::RowEdit) -> Result<Edit, String> {
    let action = match action.ok_or(UNKNOWN)? {
        row_edit::Action::Create(proto::CreateRow { parent, row }) => {
            Action::Create { kind: stored::read(&target)?, parent: parent.map(Into::into), row: stored::read(&row)? }
        }
        row_edit::Action::Patch(patch) => Action::Patch(stored::read(&target)?, stored::read(&patch)?),
        row_edit::Action::Entries(proto::EditList { field, add, remove }) => {
            Action::Entries { key: stored::read(&target)?, field, add, remove }
        }
        row_edit::Action::Delete(proto::DeleteRow { cascade }) => {
            Action::Delete { key: stored::read(&target)?, cascade }
        }
    };
    Ok(Edit { action, if_match })
}
