//! The OpenAPI document, derived from the route table and the types that it names.

pub(crate) mod page;

use crate::route::{ACCOUNT_HEADER, BodyContentSpec, DocumentedHeader, IDEMPOTENCY_KEY, Route};
use api::Problem;
use axum::http::StatusCode;
use schemars::generate::SchemaSettings;
use schemars::transform::{RecursiveTransform, Transform as _};
use schemars::{Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

const API_DESCRIPTION: &str = "Every node serves this API for the whole cluster. Times are RFC 3339 in UTC, and amounts \
    are decimal strings. A field that is unknown or does not apply is absent. Later releases may add fields and values.";

/// The unit that the end of a field's name implies.
const FIELD_NAME_UNIT_SUFFIXES: [(&str, &str); 6] = [
    ("_us", "microseconds"),
    ("_ms", "milliseconds"),
    ("_ms_sum", "milliseconds"),
    ("seconds", "seconds"),
    ("_hours", "hours"),
    ("bytes", "bytes"),
];

/// The schema generators for requests and for responses. They are separate because a field with a default is optional
/// in a request but always present in a response.
struct SchemaGenerators {
    requests: SchemaGenerator,
    responses: SchemaGenerator,
}

/// Builds the OpenAPI 3.1 document for these routes.
pub(crate) fn document<S>(routes: &[Route<S>]) -> Value {
    let mut generators = SchemaGenerators {
        requests: settings().for_deserialize().into_generator(),
        responses: settings().for_serialize().with_transform(RecursiveTransform(never_null)).into_generator(),
    };
    let mut paths = Map::new();
    for route in routes {
        let path = paths.entry(&route.path).or_insert_with(|| json!({}));
        path[route.method.as_str().to_lowercase()] = operation(route, &mut generators);
    }
    // A type that is used in both directions gets its request schema, which is the more lenient one.
    let mut schemas = generators.responses.take_definitions(true);
    schemas.extend(generators.requests.take_definitions(true));
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Tandem", "version": env!("CARGO_PKG_VERSION"), "description": API_DESCRIPTION },
        "paths": paths,
        "components": {
            "schemas": schemas,
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
        },
    })
}

fn settings() -> SchemaSettings {
    let settings = SchemaSettings::draft2020_12().with(|all| all.definitions_path = "/components/schemas".into());
    settings.with_transform(RecursiveTransform(tidy))
}

fn properties(schema: &mut Schema) -> impl Iterator<Item = (&String, &mut Map<String, Value>)> {
    let all = schema.get_mut("properties").and_then(Value::as_object_mut).into_iter().flatten();
    all.filter_map(|(name, property)| Some((name, property.as_object_mut()?)))
}

/// Unwraps the lines of a doc comment, and adds the units of numeric fields.
fn tidy(schema: &mut Schema) {
    if let Some(Value::String(text)) = schema.get_mut("description") {
        *text = text.split("\n\n").map(|paragraph| paragraph.replace('\n', " ")).collect::<Vec<_>>().join("\n\n");
    }
    for (name, property) in properties(schema) {
        if let Some((_, unit)) = FIELD_NAME_UNIT_SUFFIXES.iter().find(|(end, _)| name.ends_with(end)) {
            property.entry("x-unit").or_insert_with(|| json!(unit));
        }
    }
}

/// Removes `null` from a schema's types, because responses and query strings omit an optional field instead of writing
/// `null`.
fn never_null(schema: &mut Schema) {
    let required = schema.get("required").and_then(Value::as_array).cloned().unwrap_or_default();
    for (_, property) in properties(schema).filter(|(name, _)| !required.iter().any(|other| other == *name)) {
        if property.get("default").is_some_and(Value::is_null) {
            property.remove("default");
        }
        if let Some(Value::Array(types)) = property.get_mut("type") {
            types.retain(|kind| kind != "null");
            if let [only] = types.as_slice() {
                property["type"] = only.clone();
            }
        }
    }
}

fn operation<S>(route: &Route<S>, generators: &mut SchemaGenerators) -> Value {
    let problem = content(&[BodyContentSpec::json::<Problem>()], &mut generators.responses);
    let mut operation = json!({
        "summary": route.summary,
        "operationId": operation_id(route),
        "parameters": parameters(route),
        "responses": { "default": { "description": "The error, its location and how to fix it", "content": problem } },
    });
    for status in &route.statuses {
        let mut response = json!({ "description": status.canonical_reason() });
        if *status != StatusCode::NO_CONTENT && !route.response.is_empty() {
            response["content"] = content(&route.response, &mut generators.responses);
        }
        for (name, description) in &route.response_headers {
            response["headers"][name] = json!({ "description": description, "schema": { "type": "string" } });
        }
        operation["responses"][status.as_str()] = response;
    }
    if let Some(scope) = route.scope {
        operation["security"] = json!([{ "token": [scope.as_str()] }]);
        operation["x-account-tokens"] = json!(route.for_accounts);
    }
    if route.for_resellers {
        operation["x-reseller-tokens"] = json!(true);
    }
    if route.for_customers {
        operation["x-customer-role"] = json!(true);
    }
    if !route.body.is_empty() {
        operation["requestBody"] =
            json!({ "required": true, "content": content(&route.body, &mut generators.requests) });
    }
    operation
}

/// The operation ID, such as `get_calls_id` for `GET /api/v1/calls/{id}`.
fn operation_id<S>(route: &Route<S>) -> String {
    let path = route.path.trim_start_matches("/api/v1").replace(['{', '}'], "").replace(['/', '.', '-'], "_");
    format!("{}{path}", route.method.as_str().to_lowercase())
}

fn content(forms: &[BodyContentSpec], generator: &mut SchemaGenerator) -> Value {
    forms.iter().map(|form| (form.media_type, json!({ "schema": (form.schema)(generator) }))).collect()
}

fn parameters<S>(route: &Route<S>) -> Vec<Value> {
    let text = json!({ "type": "string" });
    let segments = route.path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let in_path = segments.map(|name| json!({ "name": name, "in": "path", "required": true, "schema": text }));
    let header = |(name, description): &DocumentedHeader| json!({ "name": name, "in": "header", "description": description, "schema": text });
    let headers = route
        .headers
        .iter()
        .chain(route.has_effect.then_some(&IDEMPOTENCY_KEY))
        .chain(route.for_accounts.then_some(&ACCOUNT_HEADER));
    in_path.chain(query_parameters(route)).chain(headers.map(header)).collect()
}

/// The route's query parameters as OpenAPI parameter objects, sorted by name within each declared type.
pub(crate) fn query_parameters<S>(route: &Route<S>) -> Vec<Value> {
    let mut generator = settings().with(|all| all.inline_subschemas = true).into_generator();
    let mut all = Vec::new();
    for make in &route.query {
        let mut schema = make(&mut generator);
        never_null(&mut schema);
        RecursiveTransform(tidy).transform(&mut schema);
        let required = schema.get("required").and_then(Value::as_array).cloned().unwrap_or_default();
        for (name, property) in properties(&mut schema) {
            let (description, required) = (property.remove("description"), required.iter().any(|other| other == name));
            all.push(json!({
                "name": name, "in": "query", "required": required, "description": description, "schema": property,
            }));
        }
    }
    all
}
