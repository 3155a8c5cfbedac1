//! Keeps `TANDEM_LOG` filters working that name a crate or module as an earlier release called it.

/// Released log targets and their next names, which apply in this order.
const LOG_TARGET_ALIASES: &[(&str, &str)] = &[
    ("history::node::upkeep", "cdr_store::node::maintenance"),
    ("history", "cdr_store"),
    ("records::legacy", "cdr_log::removed_nodes"),
    ("records", "cdr_log"),
    ("sinks", "cdr_sinks"),
    ("streaming", "audio_stream"),
    ("switch::cluster::solitude", "switch::cluster::isolation"),
    ("tables::standstill", "raft_store::stall_detector"),
    ("tables", "raft_store"),
    ("cdr_log::booking", "cdr_log::posting"),
    ("cdr_log::copying", "cdr_log::replication"),
    ("cdr_log::outbox::former", "cdr_log::outbox::migration"),
    ("cdr_log::outbox::home", "cdr_log::outbox::owner"),
    ("cdr_log::recall", "cdr_log::replica_restore"),
    ("cdr_sinks::running", "cdr_sinks::sinks"),
    ("mesh::admit", "mesh::authorisation"),
    ("mesh::entry", "mesh::bootstrap"),
    ("raft_store::replica::tokens", "side_state::commands::tokens"),
    ("raft_store::renewal", "raft_store::resync"),
    ("relay::worker::services", "relay::worker::engines"),
    ("switch::calls::shard", "switch::calls::supervisor"),
    ("switch::calls::turn::storing", "switch::calls::turn::storage"),
    ("switch::registrations::placed", "switch::registrations::distributed"),
    ("switch::registrations::shard", "switch::registrations::supervisor"),
    ("transport::notices", "transport::warnings"),
    ("control::fees", "control::billing::fees"),
    ("control::vendors", "control::billing::vendors"),
    ("control::schedules", "control::changes::schedules"),
    ("control::volumes", "control::routes::volumes"),
    ("control::backup_jobs", "control::storage::backup_jobs"),
    ("control::balances", "control::live::balances"),
    ("control::workbook", "control::imports::workbook"),
];

/// Replaces the released targets in comma-separated filter directives.
pub(super) fn resolve(directives: &str) -> String {
    let resolve_one = |directive: &str| {
        LOG_TARGET_ALIASES.iter().fold(directive.to_owned(), |directive, (released, next)| {
            match directive.trim_start().strip_prefix(released) {
                Some(rest) if rest.is_empty() || rest.starts_with([':', '=', '[']) => format!("{next}{rest}"),
                _ => directive,
            }
        })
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
