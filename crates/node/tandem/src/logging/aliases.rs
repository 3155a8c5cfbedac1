//! Keeps `TANDEM_LOG` filters working that name a crate or module as an earlier release called it.

/// Released log targets and their current names. A module comes before its crate.
const ALIASES: [(&str, &str); 9] = [
    ("history::node::upkeep", "cdr_store::node::maintenance"),
    ("history", "cdr_store"),
    ("records::legacy", "cdr_log::removed_nodes"),
    ("records", "cdr_log"),
    ("sinks", "cdr_sinks"),
    ("streaming", "audio_stream"),
    ("switch::cluster::solitude", "switch::cluster::isolation"),
    ("tables::standstill", "raft_store::stall_detector"),
    ("tables", "raft_store"),
];

/// Replaces the released targets in comma-separated filter directives.
pub(super) fn resolve(directives: &str) -> String {
    let resolve_one = |directive: &str| {
        let renamed = ALIASES.iter().find_map(|(released, current)| {
            let rest = directive.trim_start().strip_prefix(released)?;
            (rest.is_empty() || rest.starts_with([':', '=', '['])).then(|| format!("{current}{rest}"))
        });
        renamed.unwrap_or_else(|| directive.to_owned())
    };
    directives.split(',').map(resolve_one).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::super::directives;
    use tracing::Level;
    use tracing_subscriber::filter::Targets;

    #[test]
    fn released_targets_select_the_renamed_modules() {
        let filter = directives("warn,tables=debug,tables::raft=off,records::legacy,recordings=debug");
        let filter: Targets = filter.parse().expect("valid directives");
        let is_enabled = |target| filter.would_enable(target, &Level::DEBUG);
        assert_eq!(["raft_store::leader", "cdr_log::removed_nodes", "recordings::store"].map(is_enabled), [true; 3]);
        assert_eq!(["raft_store::raft::core", "cdr_log::outbox"].map(is_enabled), [false; 2]);
    }
}
