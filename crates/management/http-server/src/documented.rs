//! Tests that the reference documentation lists every route with its scope and every metric with its type and
//! description, and that the OpenAPI document describes every field.

use crate::recorder::{COUNTERS, GAUGES, HISTOGRAMS};
use crate::route::Route;
use crate::routes::routes;
use crate::{openapi, process};
use control::sample::MEANINGS;
use std::collections::BTreeSet;
use std::path::Path;

/// The rows of a page whose cells begin with code.
fn rows(page: &str, is_row: impl Fn(&str) -> bool) -> BTreeSet<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference").join(page);
    let text = std::fs::read_to_string(path).expect("the page is there");
    text.lines().filter(|line| is_row(line)).map(str::to_owned).collect()
}

fn coded<'n>(names: impl Iterator<Item = &'n str>) -> String {
    let all: Vec<String> = names.map(|name| format!("`{name}`")).collect();
    if all.is_empty() { "—".to_owned() } else { all.join(", ") }
}

/// Asserts that the sets are equal, listing the lines to add and to remove.
fn compare(page: &str, documented: &BTreeSet<String>, known: &BTreeSet<String>) {
    let lines = |a: &BTreeSet<String>, b| a.difference(b).cloned().collect::<Vec<_>>().join("\n");
    let (missing, stale) = (lines(known, documented), lines(documented, known));
    assert!(documented == known, "docs/reference/{page} lacks:\n{missing}\nand should not have:\n{stale}");
}

#[test]
fn every_route_is_in_the_reference() {
    let row = |route: &Route<_>| {
        let scope = coded(route.scope.iter().map(|scope| scope.as_str()));
        format!("| {} | `{}` | {scope} | {} |", route.method, route.path, route.summary)
    };
    let is_row = |line: &str| {
        ["| GET ", "| PUT ", "| POST ", "| PATCH ", "| DELETE "].iter().any(|start| line.starts_with(start))
    };
    compare("http.md", &rows("http.md", is_row), &routes().iter().map(row).collect());
}

#[test]
fn every_reference_of_the_openapi_document_resolves_and_operation_ids_are_unique() {
    let document = openapi::document(&routes());
    for part in document.to_string().split("#/components/schemas/").skip(1) {
        let name = part.split('"').next().unwrap();
        assert!(document["components"]["schemas"][name].is_object(), "{name}");
    }
    let operations =
        document["paths"].as_object().unwrap().values().flat_map(|path| path.as_object().unwrap().values());
    let ids: BTreeSet<&str> = operations.map(|operation| operation["operationId"].as_str().unwrap()).collect();
    assert_eq!(ids.len(), routes().len());
}

#[test]
fn the_reference_page_has_every_operation_and_its_links_resolve() {
    let page = openapi::page::render(&openapi::document(&routes()));
    assert_eq!(page.matches("<span class=\"method ").count(), routes().len());
    for link in page.split("href=\"#").skip(1) {
        let target = link.split('"').next().unwrap();
        assert_eq!(page.matches(&format!(" id=\"{target}\"")).count(), 1, "{target}");
    }
}

#[test]
fn every_field_and_query_parameter_has_a_description() {
    let document = openapi::document(&routes());
    let mut missing = Vec::new();
    for (name, schema) in document["components"]["schemas"].as_object().unwrap() {
        let fields = schema["properties"].as_object().into_iter().flatten();
        let bare = fields.filter(|(_, field)| !field["description"].is_string());
        missing.extend(bare.map(|(field, _)| format!("{name}.{field}")));
    }
    for route in routes() {
        let bare = openapi::query_parameters(&route).into_iter().filter(|one| !one["description"].is_string());
        missing.extend(bare.map(|one| format!("{}?{}", route.path, one["name"])));
    }
    assert!(missing.is_empty(), "add a doc comment to {missing:#?}");
}

#[test]
fn every_metric_is_in_the_reference() {
    let mut text = String::new();
    process::render(&mut text);
    let of_process = text.split("# HELP ").skip(1).filter_map(|text| {
        let (name, rest) = text.split_once(' ')?;
        let (meaning, rest) = rest.split_once("\n# TYPE ")?;
        Some((name, rest.lines().next()?.rsplit(' ').next()?, meaning))
    });
    let counters = COUNTERS.iter().map(|(name, meaning)| (*name, "counter", *meaning));
    let gauges = GAUGES.iter().map(|(name, meaning)| (*name, "gauge", *meaning));
    let histograms = HISTOGRAMS.iter().map(|(name, meaning, _)| (*name, "histogram", *meaning));
    let known = counters.chain(gauges).chain(histograms).chain(MEANINGS.iter().copied()).chain(of_process);
    // The labels column, between type and description, is not compared.
    let known = known.map(|(name, kind, meaning)| format!("| `{name}` | {kind} | {meaning} |")).collect();
    let rows = rows("metrics.md", |line| line.starts_with("| `tandem_") || line.starts_with("| `process_"));
    let without_labels = |row: &String| {
        let cells: Vec<&str> = row.split(" | ").collect();
        [&cells[..2], &cells[3..]].concat().join(" | ")
    };
    compare("metrics.md", &rows.iter().map(without_labels).collect(), &known);
}
