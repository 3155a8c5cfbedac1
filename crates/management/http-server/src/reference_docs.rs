//! Generates the reference of routes, metrics and CDR columns, and tests that the OpenAPI document describes every field.

use crate::recorder::{COUNTERS, GAUGES, HISTOGRAMS};
use crate::route::Route;
use crate::routes::routes;
use crate::{openapi, process};
use control::sample::SAMPLED_METRICS;
use std::collections::BTreeSet;
use testenv::reference::{codes, generate, table};

#[test]
fn reference_page_has_every_route() {
    let row = |route: &Route<_>| {
        let scope = codes(route.scope.iter().map(|scope| scope.as_str()));
        [route.method.to_string(), codes([&route.path]), scope, route.summary.clone()]
    };
    let mut routes = routes();
    routes.sort_by_key(|route| (route.path.clone(), route.method.to_string()));
    let text = table(["method", "path", "scope", "what"], routes.iter().map(row));
    generate("http.md", &[("Requests".to_owned(), text)]);
}

#[test]
fn reference_page_has_every_cdr_column() {
    let rows = cdr::Column::ALL.map(|column| {
        [codes([column.name()]), format!("{:?}", column.kind()).to_lowercase(), column.meaning().to_owned()]
    });
    generate("records.md", &[("Columns".to_owned(), table(["column", "type", "contents"], rows))]);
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
fn reference_page_has_every_metric() {
    let mut text = String::new();
    process::render(&mut text);
    let of_process = text.split("# HELP ").skip(1).filter_map(|text| {
        let (name, rest) = text.split_once(' ')?;
        let (meaning, rest) = rest.split_once("\n# TYPE ")?;
        Some((name, rest.lines().next()?.rsplit(' ').next()?, "", meaning))
    });
    let counters = COUNTERS.iter().map(|&(name, labels, meaning)| (name, "counter", labels, meaning));
    let gauges = GAUGES.iter().map(|&(name, labels, meaning)| (name, "gauge", labels, meaning));
    let histograms = HISTOGRAMS.iter().map(|&(name, labels, meaning, _)| (name, "histogram", labels, meaning));
    let known: BTreeSet<_> =
        counters.chain(gauges).chain(histograms).chain(SAMPLED_METRICS.iter().copied()).chain(of_process).collect();
    let rows = known.into_iter().map(|(name, kind, labels, meaning)| {
        [codes([name]), kind.to_owned(), codes(labels.split_whitespace()), meaning.to_owned()]
    });
    generate("metrics.md", &[("All metrics".to_owned(), table(["metric", "type", "labels", "meaning"], rows))]);
}
