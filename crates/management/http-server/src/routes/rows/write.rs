//! Turns requests into edits for the leader, and its replies into responses.

use super::{JSON_MEDIA_TYPE, MERGE_PATCH_MEDIA_TYPE, RowTarget, TableResource, audience};
use crate::request::{JsonBody, QueryParameters, if_match};
use crate::routes::AppState;
use crate::routes::idempotency::{IDEMPOTENT_REPLAYED_HEADER, ScopedIdempotencyKey};
use api::{
    Changed, ChangedRow, Changes, Entries, MAX_ROW_CHANGES_PER_REQUEST, Principal, Problem, RowAction, RowChange,
};
use axum::Json;
use axum::extract::{FromRequestParts, State};
use axum::http::header::{CONTENT_TYPE, ETAG, LOCATION};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use raft_store::{EditReply, EditRequest};
use schema::Kind;
use schema::resource::{EditAction, JsonRow, RiskyEditOptIns, RowEdit, RowEdits};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;

pub(super) const REVISION_HEADER: &str = "x-tandem-revision";
pub(super) const WARNING_HEADER: &str = "x-tandem-warning";

/// The most bytes of warnings in headers. By default, nginx rejects a response with more than 4 KB of headers.
const MAX_WARNING_HEADER_BYTES: usize = 2_048;

/// How often a change of numbers may lose the race for them. Each time, another request has won.
const MAX_DID_SELECTION_ATTEMPTS: usize = 32;

/// The leader's reply, and the warnings about the edits.
type EditSubmitResult = Result<(EditReply, Vec<String>), raft_store::TableStoreError>;

#[derive(Clone, Deserialize, JsonSchema)]
pub(super) struct Options {
    /// Answer as usual, but change nothing.
    #[serde(default)]
    dry_run: bool,
    /// Allow the change to remove a limit or a price.
    #[serde(default)]
    confirm: bool,
    /// Allow a row to move to another account.
    #[serde(default, rename = "move")]
    moves: bool,
    /// Allow a caller ID or destination that does not belong to the row's account.
    #[serde(default)]
    allow_foreign: bool,
    /// Confine the request to this account: its new rows belong to it, and the rows of others are not found.
    account: Option<String>,
    /// The person on whose behalf the token acts, for the history.
    who: Option<String>,
    /// The reason, for the history.
    comment: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct Cascade {
    /// When deleting an account: also delete the rows that belong to it.
    #[serde(default)]
    cascade: bool,
}

/// The parts of a request that changes rows, other than the rows themselves.
#[derive(Clone)]
pub(super) struct RowWriteContext {
    principal: Principal,
    options: Options,
    headers: HeaderMap,
}

impl FromRequestParts<AppState> for RowWriteContext {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &AppState) -> Result<Self, Problem> {
        let principal = Principal::from_request_parts(parts, state).await?;
        let QueryParameters(options) = QueryParameters::from_request_parts(parts, state).await?;
        // A merge patch is parsed like any JSON body.
        if parts
            .headers
            .get(CONTENT_TYPE)
            .is_some_and(|kind| kind.as_bytes().starts_with(MERGE_PATCH_MEDIA_TYPE.as_bytes()))
        {
            parts.headers.insert(CONTENT_TYPE, HeaderValue::from_static(JSON_MEDIA_TYPE));
        }
        Ok(Self { principal, options, headers: parts.headers.clone() })
    }
}

impl RowWriteContext {
    async fn submit(self, state: &AppState, edits: Vec<RowEdit>) -> Result<EditSubmitResult, Problem> {
        let Options { dry_run, confirm, moves, allow_foreign, account, who, comment } = self.options;
        if moves || allow_foreign {
            self.principal.require_staff("`move` or `allow_foreign`")?;
        }
        let permits = RiskyEditOptIns { losses: confirm, moves, foreign: allow_foreign };
        let mut edits = RowEdits { edits, audience: audience(&self.principal, account)?, permits };
        let key = ScopedIdempotencyKey::of(&self.headers, &self.principal)?.map(|key| key.for_revision(&edits));
        control::changes::rows::add_defaults(&mut edits, &state.tables);
        let by = self.principal.sign(who.unwrap_or_default(), comment.unwrap_or_default());
        Ok(control::changes::advice::edit(&state.tables, EditRequest { edits, dry_run, by }, key).await)
    }

    /// Submits one action, and answers with its row unless `status` is 204.
    pub(super) async fn one(
        self,
        state: &AppState,
        table: TableResource,
        action: EditAction,
        status: StatusCode,
    ) -> Result<Response, Problem> {
        let if_match = if_match(&self.headers);
        let (mut reply, warnings) = self.submit(state, vec![RowEdit { action, if_match }]).await??;
        let mut headers = headers_of(&reply, &warnings);
        let shown = reply.rows.pop().flatten();
        headers.extend(shown.as_ref().and_then(|shown| Some((ETAG, shown.etag.parse().ok()?))));
        if status == StatusCode::NO_CONTENT {
            return Ok((status, headers).into_response());
        }
        let gone = || {
            Problem::new(
                404,
                format!(
                    "this change was already made in revision {}, but the row has since been deleted",
                    reply.revision
                ),
            )
        };
        let JsonRow { key, mut row, .. } = shown.ok_or_else(gone)?;
        if status == StatusCode::CREATED {
            let collection = table.path(key.parent().map_or("", |name| name));
            headers.extend(format!("{collection}/{}", escaped(&key.id())).parse().ok().map(|url| (LOCATION, url)));
        }
        table.columns.add_defaults(&mut row);
        Ok((status, headers, Json(row)).into_response())
    }
}

fn headers_of(reply: &EditReply, warnings: &[String]) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(REVISION_HEADER, reply.revision.into());
    if reply.is_replayed {
        headers.insert(IDEMPOTENT_REPLAYED_HEADER, HeaderValue::from_static("true"));
    }
    let mut bytes = 0;
    for (index, warning) in warnings.iter().enumerate() {
        bytes += WARNING_HEADER.len() + warning.len();
        let text = if bytes > MAX_WARNING_HEADER_BYTES {
            format!("and {} more", warnings.len() - index)
        } else {
            warning.replace(|sign| !matches!(sign, ' '..='~'), "?")
        };
        headers.append(WARNING_HEADER, HeaderValue::from_str(&text).expect("printable ASCII"));
        if bytes > MAX_WARNING_HEADER_BYTES {
            break;
        }
    }
    headers
}

/// Percent-encodes a path segment (RFC 3986 §3.3).
fn escaped(segment: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._+@:".contains(&byte);
    segment
        .bytes()
        .map(|byte| if is_plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") })
        .collect()
}

pub(super) async fn create(
    State(state): State<AppState>,
    RowTarget { table, parent, .. }: RowTarget,
    writer: RowWriteContext,
    JsonBody(row): JsonBody<Value>,
) -> Result<Response, Problem> {
    table.columns.check(&row, "")?;
    let action = EditAction::Create { kind: table.kind, parent: parent.map(Into::into), row };
    writer.one(&state, table, action, StatusCode::CREATED).await
}

pub(super) async fn patch(
    State(state): State<AppState>,
    target: RowTarget,
    writer: RowWriteContext,
    JsonBody(patch): JsonBody<Value>,
) -> Result<Response, Problem> {
    target.table.columns.check(&patch, "")?;
    writer.one(&state, target.table, EditAction::Patch(target.key()?, patch), StatusCode::OK).await
}

pub(super) async fn entries(
    State(state): State<AppState>,
    target: RowTarget,
    writer: RowWriteContext,
    JsonBody(Entries { field, add, remove }): JsonBody<Entries>,
) -> Result<Response, Problem> {
    let lists = target.table.columns.lists();
    if !lists.contains(&field) {
        let hint = format!("the lists are {}", lists.join(", "));
        return Err(Problem::new(422, format!("there is no list `{field}`")).field("field").hint(hint));
    }
    let action = EditAction::Entries { key: target.key()?, field, add, remove };
    writer.one(&state, target.table, action, StatusCode::NO_CONTENT).await
}

pub(super) async fn delete(
    State(state): State<AppState>,
    target: RowTarget,
    writer: RowWriteContext,
    QueryParameters(Cascade { cascade }): QueryParameters<Cascade>,
) -> Result<Response, Problem> {
    writer.one(&state, target.table, EditAction::Delete { key: target.key()?, cascade }, StatusCode::NO_CONTENT).await
}

pub(super) async fn batch(
    State(state): State<AppState>,
    writer: RowWriteContext,
    JsonBody(Changes { changes }): JsonBody<Changes>,
) -> Result<Response, Problem> {
    if changes.len() > MAX_ROW_CHANGES_PER_REQUEST {
        let what = format!("the request has more than {MAX_ROW_CHANGES_PER_REQUEST} changes");
        return Err(Problem::new(422, what).field("changes").hint("send them in parts, or import a file"));
    }
    let edits = changes.into_iter().enumerate().map(|(index, change)| edit_of(change, &format!("changes[{index}]")));
    let (mut edits, dry_run) = (edits.collect::<Result<Vec<_>, _>>()?, writer.options.dry_run);
    if let Some(tags) = if_match(&writer.headers) {
        require_match(&mut edits, &tags)?;
    }
    let (reply, warnings) = writer.submit(&state, edits).await?.map_err(|mut error| {
        if let raft_store::TableStoreError::Edit(refusals) = &mut error {
            for refusal in refusals {
                let within = refusal.field.as_ref().map(|field| format!(".row.{field}")).unwrap_or_default();
                refusal.field = refusal.edit.map(|index| format!("changes[{index}]{within}")).or(refusal.field.take());
            }
        }
        error
    })?;
    Ok(changed(reply, warnings, dry_run))
}

/// Selects the numbers again if another request has changed one of them meanwhile.
pub(super) async fn numbers(
    State(state): State<AppState>,
    mut writer: RowWriteContext,
    JsonBody(change): JsonBody<api::NumberChange>,
) -> Result<Response, Problem> {
    Kind::Number.section().check(&Value::Object(change.row.clone()), "row.")?;
    // A repetition would select other numbers, so the route stores its response under the key instead.
    writer.headers.remove("idempotency-key");
    let mut attempts = 1..MAX_DID_SELECTION_ATTEMPTS;
    loop {
        state.tables.read_index().await?;
        let (view, change) = (state.tables.view(), change.clone());
        let edits =
            crate::routes::blocking(move || control::changes::numbers::edits(view.tables(), &change, api::now()))
                .await?;
        match writer.clone().submit(&state, edits).await?.map_err(Problem::from) {
            Ok((reply, warnings)) => return Ok(changed(reply, warnings, writer.options.dry_run)),
            Err(problem) if problem.code == api::Code::PreconditionFailed && attempts.next().is_some() => {}
            Err(problem) => return Err(problem),
        }
    }
}

fn changed(reply: EditReply, warnings: Vec<String>, dry_run: bool) -> Response {
    let result = |JsonRow { key, mut row, etag }: JsonRow| {
        key.kind().section().add_defaults(&mut row);
        ChangedRow { key: Some(key.id()), etag: Some(etag), row: serde_json::from_value(row).ok() }
    };
    let headers = headers_of(&reply, &warnings);
    let results = reply.rows.into_iter().map(|row| row.map(result).unwrap_or_default()).collect();
    let changed =
        Changed { revision: reply.revision, dry_run, results, changes: reply.lines, losses: reply.losses, warnings };
    (headers, Json(changed)).into_response()
}

/// Applies the header `If-Match` to the patches and deletions that have no `if_match` of their own.
fn require_match(edits: &mut [RowEdit], tags: &str) -> Result<(), Problem> {
    let is_open = |edit: &RowEdit| edit.if_match.is_none() && !matches!(edit.action, EditAction::Create { .. });
    if tags != "*" && !edits.iter().any(is_open) {
        return Err(Problem::new(400, "`If-Match` applies to none of the changes").field("If-Match").hint("remove it"));
    }
    edits.iter_mut().filter(|edit| is_open(edit)).for_each(|edit| edit.if_match = Some(tags.to_owned()));
    Ok(())
}

fn edit_of(change: RowChange, path: &str) -> Result<RowEdit, Problem> {
    let RowChange { action, table, parent, key, row, if_match, cascade } = change;
    let wrong =
        |field: &str, what: &str| Problem::new(422, format!("`{field}` {what}")).field(format!("{path}.{field}"));
    let Some(table) = TableResource::all().find(|known| known.kind.plural() == table) else {
        let known: Vec<String> = TableResource::all().map(|known| known.kind.plural()).collect();
        return Err(wrong("table", "is not a table").hint(format!("the tables are {}", known.join(", "))));
    };
    let (is_create, is_delete) = (action == RowAction::Create, action == RowAction::Delete);
    let expected = [
        ("parent", parent.is_some(), Some(table.kind.parent().is_some())),
        ("key", key.is_some(), Some(!is_create)),
        ("row", row.is_some(), Some(!is_delete)),
        ("if_match", if_match.is_some(), is_create.then_some(false)),
        ("cascade", cascade == Some(true), (!is_delete || table.kind != Kind::Account).then_some(false)),
    ];
    if let Some((field, is_given, _)) = expected.iter().find(|(_, is_given, must)| *must == Some(!is_given)) {
        return Err(wrong(
            field,
            if *is_given { "does not apply to this change" } else { "is required for this change" },
        ));
    }
    let row = Value::Object(row.unwrap_or_default());
    table.columns.check(&row, &format!("{path}.row."))?;
    let key = || {
        table
            .key(parent.as_deref(), key.as_deref().unwrap_or_default())
            .map_err(|problem| problem.field(format!("{path}.key")))
    };
    let action = match action {
        RowAction::Create => EditAction::Create { kind: table.kind, parent: parent.as_deref().map(Into::into), row },
        RowAction::Patch => EditAction::Patch(key()?, row),
        RowAction::Delete => EditAction::Delete { key: key()?, cascade: cascade.unwrap_or_default() },
    };
    Ok(RowEdit { action, if_match })
}
