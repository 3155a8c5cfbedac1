//! Sends CDRs to a sink again: those that it rejected, or a period of the history.
//!
//! The client drives a replay in short steps with a cursor, so no node has a job to keep or to hand over.

use super::Control;
use super::local::{LocalResponder, blocking};
use super::node_query::{NodeQuery, NodeReply};
use super::settings::sink_config;
use crate::{cdr_search, reports};
use api::{CdrSearch, Missing, Problem, SinkReplay, SinkReplayed};
use cdr::{Cdr, Page, Search, SortOrder, SortPosition, Store};
use cdr_log::SinkSendOutcome;
use cdr_sinks::SinkConfig;
use cdr_store::History;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The most rows of one step.
const SINK_REPLAY_STEP_ROWS: usize = 10_000;
/// The timeout for another node's step. It exceeds those of the sinks, whose errors say more.
const SINK_REPLAY_STEP_TIMEOUT: Duration = Duration::from_secs(120);

impl LocalResponder {
    /// The settings under which this node feeds a sink.
    fn sink(&self, name: &str) -> Option<SinkConfig> {
        let own = self.own_sinks.get()?.iter().find(|sink| sink.name() == name).cloned();
        own.or_else(|| self.parts.tables.view().tables().sinks().get(name).map(|row| sink_config(row)))
    }

    /// Answers [`NodeQuery::ReplayRejected`].
    pub(super) async fn replay_rejected(&self, name: &str, skip: u64) -> NodeReply {
        let Some(sink) = self.sink(name) else { return NodeReply::refused("does not run this sink") };
        let (file, history) = (self.parts.cdr.rejected_rows_file(sink.name()), self.history.clone());
        match blocking(move || {
            file.replay_rows(skip, SINK_REPLAY_STEP_ROWS, |rows| sink.replay(&redacted(&history, rows), false))
        })
        .await
        {
            Ok((sent, more)) => {
                let SinkReplayed { delivered, rejected, reason, .. } = counted(&sent);
                NodeReply::ReplayRejected { delivered, rejected, reason, more }
            }
            Err(error) => NodeReply::refused(&format!("failed to send its rejected CDRs: {error}")),
        }
    }
}

impl Control {
    /// Runs the step after `asked.after`.
    pub(super) async fn replay(&self, name: String, asked: SinkReplay) -> Result<SinkReplayed, Problem> {
        let sink = self.local.sink(&name).ok_or_else(|| {
            Problem::new(404, format!("there is no sink `{name}`")).hint("`tandem actors` lists the sinks as sink:NAME")
        })?;
        match (&asked.since, &asked.until) {
            (Some(_), _) => self.replay_period(sink, asked).await,
            (None, None) => self.replay_next_node(name, asked.after.as_deref()).await,
            (None, Some(_)) => Err(Problem::parameter("since", "a period needs `since`")),
        }
    }

    async fn replay_period(&self, sink: SinkConfig, asked: SinkReplay) -> Result<SinkReplayed, Problem> {
        let filter = cdr_search::filter(&CdrSearch { since: asked.since, until: asked.until, ..CdrSearch::default() })?;
        let after = asked.after.as_deref().map(cdr_search::position).transpose()?;
        let history = self.local.history.clone();
        let embedded = history.exists().then(|| Arc::new(history.clone()) as Arc<dyn Store>);
        let store = embedded.or_else(|| self.external_store.get().cloned()).ok_or_else(cdr_search::switched_off)?;
        blocking(move || {
            let (since, until) = (filter.since.unwrap_or_default(), filter.until.unwrap_or_else(api::now));
            let incomplete_after = reports::complete_until(&*store, since, until);
            let search = Search { filter, order: SortOrder::Oldest, after, limit: SINK_REPLAY_STEP_ROWS };
            let Page { rows, next } = store.search(&search).map_err(cdr_search::problem)?;
            let sent = sink.replay(&redacted(&history, &rows), true);
            let sent = sent.map_err(|error| Problem::new(503, format!("sink `{}`: {error}", sink.name())))?;
            let next = if sent.rows < rows.len() { rows[..sent.rows].last().map(SortPosition::of) } else { next };
            Ok(SinkReplayed { next: next.map(cdr_search::cursor), incomplete_after, ..counted(&sent) })
        })
        .await
    }

    /// Visits the nodes in the order of their IDs. The cursor is a node's ID and the number of its rows to pass over.
    async fn replay_next_node(&self, sink: String, after: Option<&str>) -> Result<SinkReplayed, Problem> {
        let parse = |(node, skip): (&str, &str)| node.parse::<u64>().ok().zip(skip.parse::<u64>().ok());
        let (from, skip) = after.unwrap_or("0.0").split_once('.').and_then(parse).ok_or_else(|| {
            Problem::parameter("after", "this is not a position in a replay")
                .hint("use `next` from the previous response")
        })?;
        let (me, cluster) = (self.parts.cluster.own_node_id(), self.parts.cluster.replicated_state());
        let mut nodes: BTreeSet<u64> =
            cluster.members().values().filter(|it| !it.witness).map(|it| it.id).chain([me]).collect();
        nodes.retain(|node| *node >= from);
        let Some(node) = nodes.pop_first() else { return Ok(SinkReplayed::default()) };
        let (skip, other) = (if node == from { skip } else { 0 }, cluster.member(node).filter(|_| node != me));
        let question = NodeQuery::ReplayRejected { sink, skip };
        let answer = match other {
            None => self.local.answer(question).await,
            Some(member) if member.protocol < question.since() => NodeReply::refused("runs an older release"),
            Some(member) => {
                let answer = self.peers.one_within(member, &question, Some, SINK_REPLAY_STEP_TIMEOUT).await;
                answer.unwrap_or_else(|why| NodeReply::Refused { why })
            }
        };
        let next = nodes.first().map(|node| format!("{node}.0"));
        if let NodeReply::ReplayRejected { delivered, rejected, reason, more } = answer {
            let next = if more { Some(format!("{node}.{}", skip + rejected)) } else { next };
            return Ok(SinkReplayed { delivered, rejected, reason, next, ..SinkReplayed::default() });
        }
        let why = if let NodeReply::Refused { why } = answer { why } else { "sent an unexpected response".to_owned() };
        let missing = match other {
            Some(member) => super::peers::missing(member, why),
            None => Missing { node: self.local.name.clone(), site: self.local.site.clone(), why },
        };
        Ok(SinkReplayed { next, missing: vec![missing], ..SinkReplayed::default() })
    }
}

/// The rows without the numbers that have been erased, masked or expired since they were stored.
fn redacted(history: &History, rows: &[Cdr]) -> Vec<Cdr> {
    let redaction = history.current_redaction();
    rows.iter().map(|row| redaction.apply(row).unwrap_or_else(|| row.clone())).collect()
}

fn counted(SinkSendOutcome { rows, rejected }: &SinkSendOutcome) -> SinkReplayed {
    SinkReplayed {
        delivered: (rows - rejected.len()) as u64,
        rejected: rejected.len() as u64,
        reason: rejected.first().map(|row| row.reason.clone()),
        ..SinkReplayed::default()
    }
}
