//! The declaration of one operation: its handler, access rule, limits and schemas.

use api::Scope;
use axum::handler::Handler;
use axum::http::{Method, StatusCode};
use axum::routing::{MethodFilter, MethodRouter, on};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use std::time::Duration;

/// The default body size limit, in bytes.
const MAX_BODY_BYTES: usize = 1 << 20;
/// The default response timeout.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(15);

/// The media type of a file. Client generators support no other one.
pub(crate) const FILE_MEDIA_TYPE: &str = "application/octet-stream";

/// Makes a schema, and registers the named schemas that it refers to.
pub(crate) type MakeSchema = Box<dyn Fn(&mut SchemaGenerator) -> Schema>;

/// One form of a request or response body.
pub(crate) struct BodyContentSpec {
    pub(crate) media_type: &'static str,
    pub(crate) schema: MakeSchema,
}

impl BodyContentSpec {
    pub(crate) fn new(media_type: &'static str, schema: impl Fn(&mut SchemaGenerator) -> Schema + 'static) -> Self {
        Self { media_type, schema: Box::new(schema) }
    }

    pub(crate) fn json<T: JsonSchema + 'static>() -> Self {
        Self::new("application/json", SchemaGenerator::subschema_for::<T>)
    }

    pub(crate) fn text(media_type: &'static str) -> Self {
        Self::new(media_type, |_| json_schema!({ "type": "string" }))
    }

    pub(crate) fn binary(media_type: &'static str) -> Self {
        Self::new(media_type, |_| json_schema!({ "type": "string", "format": "binary" }))
    }
}

/// A header's name and description.
pub(crate) type DocumentedHeader = (&'static str, &'static str);

/// The request header that limits any token to one account.
pub(crate) const ACCOUNT_HEADER: DocumentedHeader = (
    "Tandem-Account",
    "Limit this request to what a `customer` token of this account may see and do. It never adds a permission. A \
     reseller may name one of its customers",
);

/// The request header of every operation that [has an effect](Route::has_effect).
pub(crate) const IDEMPOTENCY_KEY: DocumentedHeader =
    ("Idempotency-Key", "A unique string. Repeating the request with it, on any node, returns the first result");
/// The precondition of an operation that changes rows.
pub(crate) const IF_MATCH: DocumentedHeader = ("If-Match", "Fail with 412 unless the row has this ETag");

/// One operation of a server whose handlers share the state `S`.
pub(crate) struct Route<S> {
    pub(crate) method: Method,
    pub(crate) path: String,
    pub(crate) summary: String,
    /// The required scope; `None` if the route is public.
    pub(crate) scope: Option<Scope>,
    /// Whether a token that is limited to an account may use the route.
    pub(crate) for_accounts: bool,
    /// Whether the role `customer` may use the route without having its scope.
    pub(crate) for_customers: bool,
    /// Whether the token of a reseller's account may use the route. With the role `customer` it needs no scope.
    pub(crate) for_resellers: bool,
    /// Whether the operation changes something on behalf of a token, and so honours [`IDEMPOTENCY_KEY`].
    pub(crate) has_effect: bool,
    /// Whether the handler is [safe to run again](Route::repeatable).
    pub(crate) is_repeatable: bool,
    /// Whether a repetition may cost money, so that a request whose key cannot be recorded must not run.
    pub(crate) is_charged: bool,
    /// Object schemas whose properties are the query parameters.
    pub(crate) query: Vec<MakeSchema>,
    /// Optional request headers.
    pub(crate) headers: Vec<DocumentedHeader>,
    pub(crate) body: Vec<BodyContentSpec>,
    /// The HTTP status codes of a successful response.
    pub(crate) statuses: Vec<StatusCode>,
    pub(crate) response: Vec<BodyContentSpec>,
    pub(crate) response_headers: Vec<DocumentedHeader>,
    pub(crate) timeout: Duration,
    /// The body size limit, in bytes.
    pub(crate) body_max: usize,
    /// The limit for an account's requests instead of the usual one, for a route that takes a file.
    pub(crate) account_body_max: Option<usize>,
    pub(crate) handler: MethodRouter<S>,
}

impl<S: Clone + Send + Sync + 'static> Route<S> {
    /// A route that requires the scope `read`, with the default limits. It answers 200, or 204 for DELETE.
    pub(crate) fn new<T: 'static>(
        method: Method,
        path: impl Into<String>,
        summary: impl Into<String>,
        handler: impl Handler<T, S>,
    ) -> Self {
        let filter = MethodFilter::try_from(method.clone()).unwrap_or(MethodFilter::GET);
        Self::with_router(method, path.into(), summary.into(), on(filter, handler))
    }

    /// The part of [`Self::new`] that need not be compiled for each handler.
    fn with_router(method: Method, path: String, summary: String, handler: MethodRouter<S>) -> Self {
        Self {
            statuses: vec![if method == Method::DELETE { StatusCode::NO_CONTENT } else { StatusCode::OK }],
            has_effect: method != Method::GET,
            is_repeatable: false,
            is_charged: false,
            method,
            path,
            summary,
            scope: Some(Scope::Read),
            for_accounts: false,
            for_customers: false,
            for_resellers: false,
            query: Vec::new(),
            headers: Vec::new(),
            body: Vec::new(),
            response: Vec::new(),
            response_headers: Vec::new(),
            timeout: DEFAULT_TIMEOUT,
            body_max: MAX_BODY_BYTES,
            account_body_max: None,
            handler,
        }
    }

    pub(crate) fn public(self) -> Self {
        Self { scope: None, has_effect: false, ..self }
    }

    /// Marks a POST that only computes its response.
    pub(crate) fn without_effect(self) -> Self {
        Self { has_effect: false, ..self }
    }

    /// Declares that the handler commits its effect together with a key or reference, by which it recognises a
    /// repetition. A retry can then complete an interrupted request, instead of getting `outcome_unknown`.
    pub(crate) fn repeatable(self) -> Self {
        Self { is_repeatable: true, ..self }
    }

    pub(crate) fn scope(self, scope: Scope) -> Self {
        Self { scope: Some(scope), ..self }
    }

    /// Opens the route to tokens that are limited to an account. Its handler must then apply
    /// [`api::Principal::account`] to everything that it reads, changes or mentions in an error.
    pub(crate) fn for_accounts(self) -> Self {
        Self { for_accounts: true, ..self }
    }

    /// Like [`Route::for_accounts`], and also open to the role `customer` whatever the scope.
    pub(crate) fn for_customers(self) -> Self {
        Self { for_accounts: true, for_customers: true, ..self }
    }

    /// Opens the route to resellers. Its handler must then confine the request to the reseller and its customers.
    pub(crate) fn for_resellers(self) -> Self {
        Self { for_resellers: true, ..self }
    }

    /// Declares the fields of `T` as query parameters.
    pub(crate) fn query<T: JsonSchema + 'static>(mut self) -> Self {
        self.query.push(Box::new(T::json_schema));
        self
    }

    pub(crate) fn header(mut self, header: DocumentedHeader) -> Self {
        self.headers.push(header);
        self
    }

    pub(crate) fn body<T: JsonSchema + 'static>(self) -> Self {
        self.body_as(BodyContentSpec::json::<T>())
    }

    pub(crate) fn body_as(mut self, content: BodyContentSpec) -> Self {
        self.body.push(content);
        self
    }

    pub(crate) fn response<T: JsonSchema + 'static>(self) -> Self {
        self.response_as(BodyContentSpec::json::<T>())
    }

    pub(crate) fn response_as(mut self, content: BodyContentSpec) -> Self {
        self.response.push(content);
        self
    }

    pub(crate) fn response_header(mut self, name: &'static str, description: &'static str) -> Self {
        self.response_headers.push((name, description));
        self
    }

    pub(crate) fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    pub(crate) fn body_max(self, bytes: usize) -> Self {
        Self { body_max: bytes, ..self }
    }
}
