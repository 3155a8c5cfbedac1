//! Error responses that state the problem, its location and how to fix it.

use crate::Code;
use axum::Json;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use schema::resource::EditError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::num::NonZeroU32;

/// The body of every error response.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    /// The kind of error, for programs. Codes never change, but new ones may be added.
    #[serde(default)]
    #[schemars(with = "String")]
    pub code: Code,
    /// What is wrong, for people. The wording may change.
    pub error: String,
    /// The JSON field or query parameter that is wrong, such as `ingress.channels`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub field: Option<Box<str>>,
    /// The location: `file:line`, a row or a parameter.
    #[serde(rename = "where", default, skip_serializing_if = "Option::is_none")]
    pub place: Option<Box<str>>,
    /// The line of the file or of the JSON body, counted from 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line: Option<NonZeroU32>,
    /// The current revision of the tables, if the request expected or named another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// How to fix it.
    #[serde(default, skip_serializing_if = "Option::is_none", rename = "mend")]
    pub hint: Option<Box<str>>,
    /// Further problems, after the first one above.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub more: Vec<Problem>,
    /// The HTTP status; not part of the body.
    #[serde(skip)]
    pub status: u16,
}

impl Problem {
    /// A problem with its HTTP status.
    #[must_use]
    pub fn new(status: u16, error: impl Into<String>) -> Self {
        Self { code: Code::of_status(status), error: error.into(), status, ..Self::default() }
    }

    /// A 400 for the value of a query parameter.
    #[must_use]
    pub fn parameter(name: &str, error: impl Into<String>) -> Self {
        Self::new(400, error).field(name)
    }

    /// Sets the line, unless it is 0.
    #[must_use]
    pub fn line(self, line: u32) -> Self {
        Self { line: NonZeroU32::new(line), ..self }
    }

    /// Succeeds if there are no problems.
    ///
    /// # Errors
    /// The first problem, with all others as `more`.
    pub fn unless_none(problems: impl IntoIterator<Item = Self>) -> Result<(), Self> {
        let mut all = problems.into_iter().flat_map(|mut problem| {
            let more = std::mem::take(&mut problem.more);
            std::iter::once(problem).chain(more)
        });
        all.next().map_or(Ok(()), |first| Err(Self { more: all.collect(), ..first }))
    }

    /// Sets a code that is more specific than the one that the status implies.
    #[must_use]
    pub fn code(self, code: Code) -> Self {
        Self { code, ..self }
    }

    /// Names the JSON field or query parameter that is wrong. It is also the location, unless that is set.
    #[must_use]
    pub fn field(self, field: impl Into<String>) -> Self {
        let field = field.into().into_boxed_str();
        Self { place: self.place.or_else(|| Some(field.clone())), field: Some(field), ..self }
    }

    /// Sets the location.
    #[must_use]
    pub fn at(self, place: impl Into<String>) -> Self {
        Self { place: Some(place.into().into()), ..self }
    }

    /// Sets the suggested fix.
    #[must_use]
    pub fn hint(self, hint: impl Into<String>) -> Self {
        Self { hint: Some(hint.into().into()), ..self }
    }

    /// Converts the validation errors of a document or change.
    #[must_use]
    pub fn of_tables(errors: &[schema::Error]) -> Self {
        let mut problems = errors.iter().map(|error| match error {
            schema::Error::Written { place, what, hint } => {
                Self::new(422, what).at(place.to_string()).line(place.line).hint(hint)
            }
            schema::Error::Cell { place, column, header, what, hint } => Self::new(422, what)
                .at(format!("{place}, column {column} `{header}`"))
                .field(header)
                .line(place.line)
                .hint(hint),
            schema::Error::Row { key, what, hint } => Self::new(422, what).at(key.to_string()).hint(hint),
        });
        let Some(first) = problems.next() else {
            return Self::new(422, "the change is rejected, because it would make the configuration tables invalid");
        };
        Self { more: problems.collect(), ..first }
    }
}

impl Problem {
    /// Converts the reasons for refusing an edit of rows.
    #[must_use]
    pub fn of_refusals(refusals: &[EditError]) -> Self {
        use schema::resource::EditErrorCode as Why;
        let mut problems = refusals.iter().map(|refusal| {
            let (status, code) = match refusal.code {
                Why::Invalid => (422, Code::Invalid),
                Why::NotFound => (404, Code::NotFound),
                Why::Exists => (409, Code::AlreadyExists),
                Why::InUse => (409, Code::InUse),
                Why::OtherAccount => (409, Code::OtherAccount),
                Why::Foreign => (422, Code::ForeignReference),
                Why::Forbidden => (403, Code::Forbidden),
                Why::Stale => (412, Code::PreconditionFailed),
                Why::Unconfirmed => (409, Code::ConfirmationRequired),
                Why::KeyReused => (422, Code::IdempotencyKeyReused),
            };
            let problem = Self::new(status, &refusal.what).code(code).hint(&refusal.hint);
            let problem = refusal.row.iter().fold(problem, Self::at);
            refusal.field.iter().fold(problem, Self::field)
        });
        let first = problems.next().unwrap_or_else(|| Self::new(422, "the change is refused"));
        Self { more: problems.collect(), ..first }
    }
}

impl From<schema::revision::TableStoreError> for Problem {
    fn from(error: schema::revision::TableStoreError) -> Self {
        use schema::revision::TableStoreError as E;
        let status = match &error {
            E::Refused(errors) => return Self::of_tables(errors),
            E::Edit(refusals) => return Self::of_refusals(refusals),
            E::Overtaken(_) => {
                let hint =
                    "export again and make your change in the new export, or overwrite those rows with `--overwrite`";
                return Self::new(409, error.to_string()).code(Code::StaleExport).hint(hint);
            }
            E::Entangled { .. } => {
                let hint = "roll back all tables with `tandem rollback`, or apply the correct values for those rows";
                return Self::new(409, error.to_string()).hint(hint);
            }
            E::Moved { found, .. } => {
                return Self {
                    revision: Some(*found),
                    ..Self::new(409, error.to_string()).code(Code::RevisionMismatch)
                };
            }
            E::NoRevision { newest, .. } => {
                return Self { revision: Some(*newest), ..Self::new(404, error.to_string()) };
            }
            E::Signature { field, .. } => return Self::new(422, error.to_string()).field(field),
            E::Older(_) => return Self::new(409, error.to_string()).code(Code::UpgradeIncomplete),
            E::Pending | E::NoQuorum(_) => return Self::new(503, error.to_string()).code(Code::NoQuorum),
            E::Membership(_) | E::Identity { .. } => 409,
            E::Busy | E::Stopped | E::NotFounded | E::Diverged(_) | E::Behind => 503,
            E::Write(_) => 507,
            E::Locked { .. } | E::Foreign { .. } | E::Newer { .. } | E::Broken { .. } => 500,
            E::Database { .. } | E::File { .. } | E::Fault(_) | E::Message { .. } => 500,
        };
        Self::new(status, error.to_string())
    }
}

impl From<schema::column::JsonFieldError> for Problem {
    fn from(wrong: schema::column::JsonFieldError) -> Self {
        Self::new(422, wrong.what).field(wrong.field).hint(wrong.hint)
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let mut response = (status, Json(&self)).into_response();
        if status == StatusCode::SERVICE_UNAVAILABLE || status == StatusCode::TOO_MANY_REQUESTS {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        if status == StatusCode::UNAUTHORIZED {
            response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        // For middleware that rewords it.
        response.extensions_mut().insert(self);
        response
    }
}
