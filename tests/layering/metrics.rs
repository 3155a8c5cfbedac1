//! Every metric that the code counts is explained where `/metrics` is made: one without a word of help is of no use at
//! night.

use std::collections::BTreeSet;
use std::fs;

use crate::source::{crates, rust_files};

/// The macros that record a metric.
const METRIC_MACROS: [&str; 4] = ["counter!(\"", "gauge!(\"", "histogram!(\"", "Sample::new(\""];

fn counted(source: &str) -> impl Iterator<Item = &str> {
    let named =
        move |macro_name: &'static str| source.split(macro_name).skip(1).filter_map(|rest| rest.split('"').next());
    METRIC_MACROS.into_iter().flat_map(named).filter(|name| name.starts_with("tandem_"))
}

/// The first rise of a series that was not there yet is no rise to Prometheus: a first burst would raise no alert.
#[test]
fn labelled_counters_used_in_alerts_are_initialised_at_startup() {
    let recorder =
        fs::read_to_string(crates().join("management/http-server/src/recorder.rs")).expect("where series are begun");
    let begun = recorder.split("const ZEROED_LABELLED_COUNTERS").nth(1).expect("the table of those with a label");
    let mut late = BTreeSet::new();
    let mut seen = 0;
    for (name, label) in [("queue_full", "queue"), ("actor_restarts", "actor"), ("takeover_calls", "result")] {
        let counted = format!("counter!(\"tandem_{name}_total\", \"{label}\" => \"");
        for file in rust_files(&crates()) {
            let source = fs::read_to_string(&file).expect("readable");
            for value in source.split(&counted).skip(1).filter_map(|rest| rest.split('"').next()) {
                seen += 1;
                if !begun.contains(&format!("\"{value}\"")) {
                    late.insert(format!("{name}{{{label}={value}}} ({})", file.display()));
                }
            }
        }
    }
    assert!(seen > 20, "only {seen} were found: the test looks for the wrong words");
    assert!(
        late.is_empty(),
        "name these in ZEROED_LABELLED_COUNTERS of crates/management/http-server/src/recorder.rs: {late:#?}"
    );
}

#[test]
fn every_metric_has_help_text() {
    let read = |file: &str| fs::read_to_string(crates().join(file)).expect("where metrics are explained");
    let explained = read("management/http-server/src/recorder.rs") + &read("management/control/src/sample.rs");
    let mut unexplained = BTreeSet::new();
    let mut seen = 0;
    for file in rust_files(&crates()) {
        let source = fs::read_to_string(&file).expect("readable");
        for name in counted(&source) {
            seen += 1;
            if !explained.contains(&format!("\"{name}\",")) {
                unexplained.insert(format!("{name} ({})", file.display()));
            }
        }
    }
    assert!(seen > 50, "only {seen} metrics were found: the test looks for the wrong words");
    assert!(
        unexplained.is_empty(),
        "say in management/http-server/src/recorder.rs or management/control/src/sample.rs what these mean: {unexplained:#?}"
    );
}
