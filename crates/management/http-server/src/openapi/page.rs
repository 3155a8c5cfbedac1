//! Renders the OpenAPI document as one HTML page, without scripts and without loading anything else.

use maud::{DOCTYPE, Markup, PreEscaped, html};
use serde_json::Value;
use std::collections::BTreeMap;

/// The methods in the order in which a path lists them.
const OPENAPI_METHOD_ORDER: [&str; 5] = ["get", "post", "put", "patch", "delete"];

/// The reference page for an OpenAPI document.
pub(crate) fn render(document: &Value) -> String {
    let mut groups: BTreeMap<&str, Vec<(&str, &Value)>> = BTreeMap::new();
    for (path, operations) in entries(&document["paths"]) {
        let group = path.strip_prefix("/api/v1/").and_then(|rest| rest.split('/').next()).unwrap_or("health");
        groups.entry(group).or_default().push((path, operations));
    }
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { "Tandem API reference" }
                style { (PreEscaped(include_str!("page.css"))) }
            }
            body {
                nav {
                    @for group in groups.keys() { a href={ "#" (group) } { (group) } }
                    a href="#schemas" { b { "Schemas" } }
                }
                main {
                    h1 { "Tandem API reference" }
                    p { (prose(&document["info"]["description"])) }
                    p {
                        "Send a token as " code { "Authorization: Bearer TOKEN" } ". Every error has the body "
                        a href="#Problem" { "Problem" } ". To generate a client, use "
                        a href="openapi.json" { "openapi.json" } "."
                    }
                    @for (group, paths) in &groups {
                        h2 id=(group) { (group) }
                        @for (path, operations) in paths {
                            @for method in OPENAPI_METHOD_ORDER {
                                @if let Some(one) = operations.get(method) { (operation(method, path, one)) }
                            }
                        }
                    }
                    h2 id="schemas" { "Schemas" }
                    @for (name, one) in entries(&document["components"]["schemas"]) { (schema(name, one)) }
                }
            }
        }
    };
    page.into_string()
}

fn operation(method: &str, path: &str, operation: &Value) -> Markup {
    let parameters: Vec<&Value> = items(&operation["parameters"]).filter(|one| one["in"] != "path").collect();
    html! {
        section id=(text(&operation["operationId"])) {
            h3 { span.method.(method) { (method.to_uppercase()) } (path) }
            p { (prose(&operation["summary"])) }
            p { small {
                @match operation["security"][0]["token"][0].as_str() {
                    Some(scope) => { "Scope " code { (scope) } }
                    None => "No token needed",
                }
            } }
            @if !parameters.is_empty() {
                table {
                    tr { th { "Parameter" } th { "Type" } th { "Description" } }
                    @for one in parameters {
                        @let note = if one["in"] == "header" { "header" } else { required(one["required"] == true) };
                        (field(text(&one["name"]), note, &one["schema"], &one["description"]))
                    }
                }
            }
            @if let Some(body) = operation.get("requestBody") { p { b { "Body: " } (content(body)) } }
            @for (status, response) in entries(&operation["responses"]).filter(|(status, _)| *status != "default") {
                p { b { (status) " " (text(&response["description"])) " " } (content(response)) }
                @for (name, header) in entries(&response["headers"]) {
                    p { small { "Header " code { (name) } ": " (prose(&header["description"])) } }
                }
            }
        }
    }
}

fn content(body: &Value) -> Markup {
    let forms = entries(&body["content"]);
    joined(forms.map(|(media_type, form)| html! { (type_of(&form["schema"])) " " small { (media_type) } }))
}

fn schema(name: &str, schema: &Value) -> Markup {
    html! {
        section id=(name) {
            h3 { (name) }
            p { (prose(&schema["description"])) }
            @if schema.get("properties").is_some() {
                table {
                    tr { th { "Field" } th { "Type" } th { "Description" } }
                    (fields("", schema))
                }
            } @else {
                p { (type_of(schema)) }
            }
        }
    }
}

/// The rows of an object's fields, followed by those of each object that is defined inline.
fn fields(prefix: &str, object: &Value) -> Markup {
    html! {
        @for (name, schema) in entries(&object["properties"]) {
            @let note = required(items(&object["required"]).any(|one| one == name));
            (field(&format!("{prefix}{name}"), note, schema, &schema["description"]))
            (fields(&format!("{prefix}{name}."), schema))
            (fields(&format!("{prefix}{name}[]."), &schema["items"]))
        }
    }
}

fn field(name: &str, note: &str, schema: &Value, description: &Value) -> Markup {
    html! { tr { td { code { (name) } " " small { (note) } } td { (type_of(schema)) } td { (prose(description)) } } }
}

const fn required(is_required: bool) -> &'static str {
    if is_required { "required" } else { "" }
}

/// A schema in a few words, such as `list of Call` or `integer (milliseconds)`.
fn type_of(schema: &Value) -> Markup {
    if let Some(name) = schema["$ref"].as_str().and_then(|target| target.rsplit('/').next()) {
        return html! { a href={ "#" (name) } { (name) } };
    }
    if let Some(choices) = ["anyOf", "oneOf", "allOf"].iter().find_map(|key| schema.get(key)) {
        return joined(items(choices).map(type_of));
    }
    if let Some(values) = schema.get("enum") {
        return joined(items(values).map(|value| html! { code { (value.as_str().unwrap_or("null")) } }));
    }
    let kind = &schema["type"];
    let kinds = kind.as_str().into_iter().chain(items(kind).map(text));
    let format = schema["format"].as_str().filter(|_| kind == "string");
    html! {
        (joined(kinds.map(|kind| html! { @if kind == "array" { "list of " (type_of(&schema["items"])) } @else { (kind) } })))
        @if let Some(detail) = schema["x-unit"].as_str().or(format) { " " small { "(" (detail) ")" } }
    }
}

fn joined(choices: impl Iterator<Item = Markup>) -> Markup {
    html! { @for (index, choice) in choices.enumerate() { @if index > 0 { " or " } (choice) } }
}

/// A description, with the parts in backticks as code.
fn prose(description: &Value) -> Markup {
    html! {
        @for (index, part) in text(description).split('`').enumerate() {
            @if index % 2 == 1 { code { (part) } } @else { (part) }
        }
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn entries(object: &Value) -> impl Iterator<Item = (&str, &Value)> {
    object.as_object().into_iter().flatten().map(|(key, value)| (key.as_str(), value))
}
