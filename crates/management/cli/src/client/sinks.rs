//! `tandem sinks`: sends CDRs to a sink again.

use super::time_input::moment;
use super::{Client, escape};
use crate::output::{print_line, remark};
use api::{SinkReplay, SinkReplayed};
use clap::Subcommand;
use serde_json::json;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// The interval between the progress lines of a long replay.
const SINK_REPLAY_PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Subcommand)]
pub(crate) enum SinksCommand {
    /// Send a sink the CDRs that it rejected, or those of a period.
    Replay {
        /// The sink's name.
        name: String,
        /// Send the CDRs of the history that ended at or after this time: 2026-01-31T12:00:00Z, 2026-01, 14:03 or 30m.
        #[arg(long, value_name = "TIME")]
        since: Option<String>,
        /// Only those that ended before this time.
        #[arg(long, value_name = "TIME", requires = "since")]
        until: Option<String>,
        /// Continue the replay that printed this cursor.
        #[arg(long, value_name = "CURSOR")]
        after: Option<String>,
    },
}

/// Runs a replay to its end. The exit code is 1 if the sink may still lack CDRs.
///
/// # Errors
/// The node is unreachable or rejects the request, or the sink is down.
pub(crate) fn run(
    client: &Client,
    SinksCommand::Replay { name, since, until, after }: SinksCommand,
) -> anyhow::Result<ExitCode> {
    let [since, until] = [since, until].map(|time| time.map(|time| moment(&time, api::now())));
    let total = replay(client, &name, SinkReplay { since, until, after })?;
    if client.json {
        print_line(&json!(total).to_string());
    } else {
        print_line(&summary(&total));
        for missing in &total.missing {
            remark(&format!("node {}: {}; repeat the command later", missing.node, missing.why));
        }
        if let Some(time) = &total.incomplete_after {
            remark(&format!("the history may lack CDRs that ended after {time}"));
        }
    }
    let is_complete = total.rejected == 0 && total.missing.is_empty() && total.incomplete_after.is_none();
    Ok(if is_complete { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Requests one step after the other, and adds up their results.
fn replay(client: &Client, sink: &str, mut asked: SinkReplay) -> anyhow::Result<SinkReplayed> {
    let (path, mut total, mut shown) =
        (format!("sinks/{}/replay", escape(sink)), SinkReplayed::default(), Instant::now());
    loop {
        let answer = client.send("POST", &path, &json!(asked));
        let is_due = total.delivered + total.rejected > 0
            && (answer.is_err() || shown.elapsed() >= SINK_REPLAY_PROGRESS_INTERVAL);
        if let Some(after) = asked.after.as_ref().filter(|_| is_due) {
            remark(&format!("so far {}; --after {after} continues from here", summary(&total)));
            shown = Instant::now();
        }
        let step: SinkReplayed = serde_json::from_value(answer?)?;
        total.delivered += step.delivered;
        total.rejected += step.rejected;
        total.missing.extend(step.missing);
        total.reason = total.reason.or(step.reason);
        total.incomplete_after = total.incomplete_after.or(step.incomplete_after);
        asked.after = step.next;
        if asked.after.is_none() {
            return Ok(total);
        }
    }
}

fn summary(total: &SinkReplayed) -> String {
    let reason = total.reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
    format!("{} CDR(s) delivered, {} rejected{reason}", total.delivered, total.rejected)
}
