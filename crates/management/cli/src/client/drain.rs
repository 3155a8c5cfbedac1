//! `tandem cluster drain` and `undrain`: moves a node's calls and shards to other nodes, or returns it to service.

use super::Client;
use super::progress_bar::{ProgressBar, ProgressUpdate};
use crate::output::print_line;
use anyhow::bail;
use serde_json::json;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// Polling interval.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(300);
/// How long a drained node is given to count the other nodes' calls that still signal through it.
const DRAIN_CALL_COUNT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a drain waits for the node's data without `--until-copied`. A restart does not need the copies.
const DRAIN_REPLICATION_TIMEOUT: Duration = Duration::from_secs(10);

/// `tandem cluster drain NODE`: waits until the node has no calls or shards, and prints whether it can be stopped. With
/// `until_unused`, also waits until no call of another node signals through it, and with `until_copied` for its data.
///
/// # Errors
/// Fails if the queried node is unreachable, the named node does not exist, no other node can take its calls, or the
/// wait times out.
pub(crate) fn drain(
    client: &Client,
    name: &str,
    timeout: Duration,
    until_unused: bool,
    until_copied: bool,
) -> anyhow::Result<ExitCode> {
    client.send("POST", "cluster/drain", &json!({ "node": name, "draining": true }))?;
    let (began, mut bar, mut most, mut emptied) = (Instant::now(), ProgressBar::new(), 0, None);
    let mut has_warned = false;
    let dependents = loop {
        let cluster: api::Cluster = serde_json::from_value(client.get("cluster")?)?;
        let Some(member) = cluster.nodes.iter().find(|member| member.name == name) else {
            bail!("`{name}` is no longer in the cluster");
        };
        let (is_empty, is_late) = (member.calls == Some(0) && member.shards_owned == 0, began.elapsed() > timeout);
        let is_done = is_empty
            && match member.dependent_calls {
                Some(calls) => calls == 0 || !until_unused,
                None => {
                    !until_unused
                        && (is_late || emptied.get_or_insert_with(Instant::now).elapsed() > DRAIN_CALL_COUNT_TIMEOUT)
                }
            };
        if is_done {
            bar.clear();
            break member.dependent_calls;
        }
        if member.state == "down" || member.state == "fenced" {
            bail!("`{name}` is {}: its calls continue on the other nodes, and it can be stopped", member.state);
        }
        let unmovable = member.unmovable_calls.unwrap_or(0);
        if unmovable > 0 && member.calls == Some(unmovable) && !has_warned && !client.json {
            has_warned = true;
            bar.clear();
            print_line(&format!(
                "{name} keeps {}. Waiting for the end or for a response",
                describe_unmovable(unmovable)
            ));
        }
        let left = if is_empty { member.dependent_calls } else { member.calls }.unwrap_or(0);
        most = most.max(left);
        bar.draw(&step(left, most, member.shards_owned));
        if is_late {
            bar.clear();
            bail!(explain_timeout(member, timeout.as_secs()));
        }
        std::thread::sleep(DRAIN_POLL_INTERVAL);
    };
    let (seconds, left) = (began.elapsed().as_secs_f64(), timeout.saturating_sub(began.elapsed()));
    let at_risk = wait_for_copies(client, name, if until_copied { left } else { left.min(DRAIN_REPLICATION_TIMEOUT) })?;
    if let Some(data) = at_risk.as_ref().filter(|_| until_copied) {
        bail!("`{name}` is drained, but may still have the only copy of {data}; keep it running and try again");
    }
    if client.json {
        let result =
            json!({ "drained": name, "seconds": seconds, "dependent_calls": dependents, "data_at_risk": at_risk });
        print_line(&result.to_string());
        return Ok(ExitCode::SUCCESS);
    }
    print_line(&verdict(name, seconds, dependents));
    if let Some(data) = at_risk {
        print_line(&format!(
            "It may have the only copy of {data}.\nBefore a final stop, run: tandem cluster drain {name} --until-copied"
        ));
    }
    Ok(ExitCode::SUCCESS)
}

/// Shows the progress while a drained node hands over its data. Returns what is left when it stops or the time is up.
pub(super) fn wait_for_copies(client: &Client, name: &str, timeout: Duration) -> anyhow::Result<Option<String>> {
    let (began, mut bar, mut most) = (Instant::now(), ProgressBar::new(), 0);
    loop {
        let cluster: api::Cluster = serde_json::from_value(client.get("cluster")?)?;
        let member = cluster.nodes.into_iter().find(|member| member.name == name).unwrap_or_default();
        let at_risk = member.data_at_risk();
        let Some(data) = at_risk.as_ref().filter(|_| member.state == "draining" && began.elapsed() < timeout) else {
            bar.clear();
            return Ok(at_risk);
        };
        let left: u64 = member.sole_copies.iter().map(|count| count.items).sum();
        most = left.max(most);
        if left > 0 || began.elapsed() > DRAIN_CALL_COUNT_TIMEOUT {
            bar.draw(&ProgressUpdate {
                stage: "copying".to_owned(),
                detail: format!("left: {data}"),
                ..step(left, most, 0)
            });
        }
        std::thread::sleep(DRAIN_POLL_INTERVAL);
    }
}

/// Advice to the operator on whether the drained node can be stopped.
fn verdict(name: &str, seconds: f64, dependents: Option<u64>) -> String {
    if dependents == Some(0) {
        return format!("{name} has no calls left after {seconds:.1} s; it can be stopped");
    }
    format!(
        "{name} has handed over its calls, after {seconds:.1} s, but {}\n\
         A restart is safe. Before a longer stop, run: tandem cluster drain {name} --until-unused",
        remaining(dependents)
    )
}

/// Why a drain has not finished within `seconds`.
fn explain_timeout(member: &api::Member, seconds: u64) -> String {
    let name = &member.name;
    let Some(calls) = member.calls else {
        return format!(
            "`{name}` does not answer, so its calls are unknown; it continues to drain. Run `tandem doctor`"
        );
    };
    if calls == 0 && member.shards_owned == 0 {
        return format!("`{name}` is empty after {seconds} s, but {}", remaining(member.dependent_calls));
    }
    let noun = if calls == 1 { "call" } else { "calls" };
    let carried = format!("`{name}` still carries {calls} {noun} after {seconds} s; it continues to drain");
    match member.unmovable_calls {
        None | Some(0) => carried,
        Some(unmovable) => format!(
            "{carried}.\nIt keeps {}. Stopping the node would end such calls: wait for their end, or hang them up with \
             `tandem calls hangup`",
            describe_unmovable(unmovable)
        ),
    }
}

fn describe_unmovable(calls: u64) -> String {
    let noun = if calls == 1 { "call" } else { "calls" };
    format!("{calls} {noun} that cannot move, because a party does not respond to SIP or has refused to follow")
}

fn remaining(dependents: Option<u64>) -> String {
    match dependents {
        Some(1) => "1 call on another node still signals through it".to_owned(),
        Some(calls) => format!("{calls} calls on other nodes still signal through it"),
        None => "calls may still signal through it: a node did not answer, or runs an older release".to_owned(),
    }
}

fn step(left: u64, most: u64, shards: u16) -> ProgressUpdate {
    #[allow(clippy::cast_precision_loss, reason = "a share for the eye")]
    let share = (most > 0).then(|| 1.0 - left as f64 / most as f64);
    ProgressUpdate { stage: "draining".to_owned(), share, detail: format!("{left} calls and {shards} shards left") }
}

/// `tandem cluster undrain NODE`
///
/// # Errors
/// Fails if the queried node is unreachable, or the named node does not exist.
pub(crate) fn undrain(client: &Client, name: &str) -> anyhow::Result<ExitCode> {
    client.send("POST", "cluster/drain", &json!({ "node": name, "draining": false }))?;
    if client.json {
        print_line(&json!({ "undrained": name }).to_string());
    } else {
        print_line(&format!("{name} is back in service; it gradually gets its share of calls and shards"));
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_can_be_stopped_only_if_no_call_is_known_to_depend_on_it() {
        let message = [Some(0), Some(4), None].map(|dependents| verdict("ams-1", 3.0, dependents));
        assert_eq!(message.each_ref().map(|message| message.contains("can be stopped")), [true, false, false]);
        assert!(message[1].contains("4 calls on other nodes") && message[1].contains("drain ams-1 --until-unused"));
    }

    #[test]
    fn drain_that_keeps_a_call_says_so_and_calls_no_restart_safe() {
        let name = "ams-1".to_owned();
        let member = api::Member { name, calls: Some(3), unmovable_calls: Some(1), ..Default::default() };
        let message = explain_timeout(&member, 20);
        assert!(message.contains("keeps 1 call that cannot move") && !message.contains("safe"), "{message}");
        assert!(!explain_timeout(&api::Member { unmovable_calls: Some(0), ..member }, 20).contains("keeps"));
    }

    #[test]
    fn drain_progress_follows_the_remaining_calls() {
        assert_eq!(step(0, 0, 3).share, None, "nobody knows yet");
        assert_eq!((step(25, 100, 0).share, step(0, 100, 0).share), (Some(0.75), Some(1.0)));
        assert_eq!(step(2, 4, 1).detail, "2 calls and 1 shards left");
    }
}
