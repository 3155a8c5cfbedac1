//! Lists the CDRs of all nodes, with a cursor.
//!
//! Each node returns its rows in write order. A [`ClusterCdrCursor`] has one position per node, so a reader gets every
//! row exactly once, including rows written long after their call ended and those of a temporarily unresponsive node.
//! The rows of a removed node come from a mirror of its files, in which the same position is valid.

use super::Control;
use super::node_query::{CdrFileQuery, CdrWithCursor, NodeQuery, NodeReply, Page, REPLICA_QUERY_MIN_PROTOCOL};
use super::peers;
use api::{Problem, show_time};
use cdr_log::read::{FileCursor, Filter};
use cdr_log::{export, mirror};
use futures_util::future::join_all;
use placement::Member;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;
use tokio::time::Instant;

/// No further page is requested from a node after this long. The reader continues with its cursor.
const CDR_PAGING_TIME_LIMIT: Duration = Duration::from_secs(4);
/// The timeout for one page, for which a node may search many files.
const CDR_PAGE_TIMEOUT: Duration = Duration::from_secs(9);
/// The key in a cursor for the last restore that its reader knows of. No node or series has this name.
const RESTORE_CURSOR_KEY: &str = "~restored";

/// A series of CDR files, and where to read it.
struct CdrSeriesSource {
    /// Its key in a cursor: the name of a member, or of a mirrored series.
    name: String,
    is_mirror: bool,
    /// `None` for this node.
    node: Option<Member>,
}

/// A reader's position in the CDRs of every node.
#[derive(Clone, PartialEq, Eq, Debug)]
struct ClusterCdrCursor {
    /// The start position for nodes not in `places`, which were absent or unresponsive when reading began.
    begun: FileCursor,
    places: BTreeMap<String, FileCursor>,
}

impl ClusterCdrCursor {
    /// Notes that the cluster was restored from a backup `made` at this time. If that is news to a reader that began
    /// earlier, returns how far it had read.
    fn pass_restore(&mut self, made: &str) -> Option<String> {
        let restored = FileCursor::since(made);
        if self.begun > restored || self.places.get(RESTORE_CURSOR_KEY) == Some(&restored) {
            return None;
        }
        self.places.remove(RESTORE_CURSOR_KEY);
        let reached = self.places.values().min().unwrap_or(&self.begun).max(&self.begun).file_time();
        self.places.insert(RESTORE_CURSOR_KEY.to_owned(), restored);
        reached
    }
}

impl fmt::Display for ClusterCdrCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.begun)?;
        self.places.iter().try_for_each(|(node, place)| write!(f, ",{node}:{place}"))
    }
}

impl FromStr for ClusterCdrCursor {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let mut parts = text.split(',');
        let begun = parts.next().ok_or(())?.parse()?;
        let place = |part: &str| {
            let (node, place) = part.split_once(':').ok_or(())?;
            Ok((node.to_owned(), place.parse()?))
        };
        Ok(Self { begun, places: parts.map(place).collect::<Result<_, ()>>()? })
    }
}

impl Control {
    /// The matching CDRs: after a cursor, or oldest first from a time, or else the newest.
    pub(super) async fn records(&self, filter: api::CdrFilter) -> Result<api::Cdrs, Problem> {
        let limit = filter.limit.unwrap_or(api::DEFAULT_LISTING_ROWS);
        let known = filter.after.as_deref().map(ClusterCdrCursor::from_str).transpose().map_err(|()| {
            let what = Problem::new(400, "this is not a valid CDR cursor").field("after");
            what.hint("use `next` from the previous response unchanged")
        })?;
        let is_newest = known.is_none() && filter.since.is_none();
        let begun = || FileCursor::since(&filter.since.clone().unwrap_or_else(|| show_time(supervise::now().wall)));
        let mut cursor = known.clone().unwrap_or_else(|| ClusterCdrCursor { begun: begun(), places: BTreeMap::new() });
        let restored = self.parts.tables.ledger().last_restored_backup();
        let gap_after = restored.and_then(|made| cursor.pass_restore(&show_time(made)));
        let (sources, mut reads) = (self.cdr_sources(), Vec::new());
        for source in &sources {
            // A mirror continues where its writer was read last.
            if source.is_mirror {
                let place = cursor.places.get(mirror::writer_of_series(&source.name)).unwrap_or(&cursor.begun).clone();
                cursor.places.entry(source.name.clone()).or_insert(place);
            }
            let after = known.is_some().then(|| cursor.places.get(&source.name).unwrap_or(&cursor.begun).to_string());
            let api::CdrFilter { since, until, trunk, account, payer, carrier, number, failed, .. } = filter.clone();
            let series = source.is_mirror.then(|| source.name.clone());
            let which = CdrFileQuery { after, since, until, trunk, account, payer, carrier, number, failed, series };
            // Request one extra row to detect more.
            reads.push(self.read_source(source, which, limit + 1));
        }
        let (mut replies, mut missing): (CdrPagesByNode, _) = (Vec::new(), Vec::new());
        for (source, (page, failure)) in sources.iter().zip(join_all(reads).await) {
            if let Some(why) = failure {
                let node = source.node.as_ref().ok_or_else(|| Problem::new(500, format!("this node {why}")))?;
                missing.push(peers::missing(node, why));
            }
            replies.push((source.name.clone(), page));
        }
        missing.sort_by(|one, other| one.node.cmp(&other.node));
        missing.dedup_by(|one, other| one.node == other.node);
        let searched_since =
            replies.iter().flat_map(|(_, page)| &page.rows).filter_map(|it| it.searched_since.clone()).max();
        let is_asked_for = |before: &String| filter.since.as_ref().is_none_or(|since| since < before);
        let api::CdrFilter { trunk, account, payer, carrier, .. } = filter.clone();
        let parties = Filter { trunk, account, payer, carrier, ..Filter::default() };
        let redaction = self.local.history.redaction();
        for recorded in replies.iter_mut().flat_map(|(_, page)| &mut page.rows) {
            let row =
                recorded.row.take().and_then(|row| super::erasure::file_row(&redaction, filter.number.as_deref(), row));
            recorded.row = row.and_then(|row| match &parties.account {
                Some(account) if filter.customer_view => export::customer_row(account, row),
                Some(_) | None => export::export_row(&parties, row),
            });
        }
        let collected =
            replies.iter().filter_map(|(_, page)| page.rows.last()?.collected.clone()).filter(is_asked_for).max();
        let (rows, more) = if is_newest {
            newest(replies, limit, &mut cursor.places)
        } else {
            oldest(replies, limit, &mut cursor.places)
        };
        let more = more || searched_since.is_some();
        Ok(api::Cdrs { cdrs: rows, more, next: cursor.to_string(), collected, searched_since, gap_after, missing })
    }

    /// This node, the other members, and the best mirror of each node that is gone.
    fn cdr_sources(&self) -> Vec<CdrSeriesSource> {
        let (me, cluster) = (self.parts.cluster.own_node_id(), self.parts.cluster.replicated_state());
        let mut sources = vec![CdrSeriesSource { name: self.local.name.clone(), is_mirror: false, node: None }];
        for member in cluster.members().values().filter(|member| member.id != me && !member.witness) {
            sources.push(CdrSeriesSource {
                name: member.name.to_string(),
                is_mirror: false,
                node: Some(member.clone()),
            });
        }
        let known = self.local.inventories.lock();
        for series in known.orphans(&cluster) {
            let holders = cluster
                .members()
                .values()
                .filter(|it| it.protocol >= REPLICA_QUERY_MIN_PROTOCOL && !known.mirrored(it.id, series).is_empty());
            let best = holders.max_by_key(|it| (known.mirrored(it.id, series), !self.parts.cluster.is_dead(it.id)));
            sources.extend(best.map(|it| CdrSeriesSource {
                name: series.clone(),
                is_mirror: true,
                node: (it.id != me).then(|| it.clone()),
            }));
        }
        sources
    }

    /// Reads up to `limit` rows for at most about [`CDR_PAGING_TIME_LIMIT`]. Also returns the reason for a failure.
    async fn read_source(
        &self,
        source: &CdrSeriesSource,
        mut which: CdrFileQuery,
        mut limit: usize,
    ) -> (Page<CdrWithCursor>, Option<String>) {
        let (began, mut all) = (Instant::now(), Page { rows: Vec::new(), next: None });
        loop {
            let read = |reply| if let NodeReply::Records(page) = reply { Some(page) } else { None };
            let answer = match &source.node {
                Some(node) => {
                    let question = NodeQuery::Records { which: which.clone(), limit };
                    self.peers.one_within(node, &question, read, CDR_PAGE_TIMEOUT).await
                }
                None => self.local.records(which.clone(), limit).await,
            };
            let page = match answer {
                Ok(page) => page,
                Err(why) => return (all, Some(why)),
            };
            limit = limit.saturating_sub(page.rows.iter().filter(|it| it.row.is_some()).count());
            all.rows.extend(page.rows);
            (which.after, all.next) = (page.next.clone(), page.next);
            if limit == 0 || all.next.is_none() || began.elapsed() >= CDR_PAGING_TIME_LIMIT {
                return (all, None);
            }
        }
    }
}

/// Each node's name with its page of CDRs.
type CdrPagesByNode = Vec<(String, Page<CdrWithCursor>)>;

/// Merges the oldest rows by end time, keeping each node's order. Also returns whether there are more.
fn oldest(replies: CdrPagesByNode, limit: usize, places: &mut BTreeMap<String, FileCursor>) -> (Vec<api::Cdr>, bool) {
    let goes_on = replies.iter().any(|(_, page)| page.next.is_some());
    let mut ways: Vec<(String, VecDeque<CdrWithCursor>)> =
        replies.into_iter().map(|(node, page)| (node, page.rows.into())).collect();
    let mut rows = Vec::new();
    while rows.len() < limit {
        // A cursor without a row sorts first, since it only skips non-matching rows.
        let ended = |reply: &CdrWithCursor| reply.row.as_ref().and_then(|row| row.get("ended").cloned());
        let heads = ways.iter().enumerate().filter_map(|(way, (_, reply))| Some((ended(reply.front()?), way)));
        let Some((_, way)) = heads.min() else { break };
        let (node, replies) = &mut ways[way];
        if let Some(CdrWithCursor { at, row, .. }) = replies.pop_front() {
            if let Ok(place) = at.parse() {
                places.insert(node.clone(), place);
            }
            rows.extend(row);
        }
    }
    let is_cut = ways.iter().any(|(_, reply)| reply.iter().any(|one| one.row.is_some()));
    (rows, goes_on || is_cut)
}

/// The newest rows, and whether there are older ones. The cursor moves past all rows.
fn newest(replies: CdrPagesByNode, limit: usize, places: &mut BTreeMap<String, FileCursor>) -> (Vec<api::Cdr>, bool) {
    let (mut rows, is_cut) = oldest(replies, usize::MAX, places);
    let older = rows.len().saturating_sub(limit);
    rows.drain(..older);
    (rows, older > 0 || is_cut)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A row with this end time in seconds at this cursor, or a bare cursor if there is no time.
    fn recorded(ended: Option<u32>, byte: u32) -> CdrWithCursor {
        let row = ended.map(|ended| api::Cdr::from([("ended".to_owned(), format!("{ended:03}"))]));
        CdrWithCursor { at: format!("20260101T000000Z-1.{byte}"), row, ..CdrWithCursor::default() }
    }

    fn page(rows: Vec<CdrWithCursor>, goes_on: bool) -> Page<CdrWithCursor> {
        let next = goes_on.then(|| rows.last().expect("one").at.clone());
        Page { rows, next }
    }

    fn ended(rows: &[api::Cdr]) -> Vec<&str> {
        rows.iter().map(|row| &*row["ended"]).collect()
    }

    fn both() -> CdrPagesByNode {
        // The second row of lon-1 was written late.
        let lon = vec![recorded(Some(4), 1), recorded(Some(2), 2), recorded(Some(9), 3), recorded(None, 4)];
        let fra = vec![recorded(Some(3), 1), recorded(Some(5), 2)];
        vec![("fra-1".to_owned(), page(fra, false)), ("lon-1".to_owned(), page(lon, false))]
    }

    #[test]
    fn cursor_round_trips_and_garbage_is_rejected() {
        let text = "20260101T000000Z.0,fra-1:20260101T000005Z-000000000009.1234,lon.2_x:.0";
        let cursor: ClusterCdrCursor = text.parse().expect("a cursor");
        assert_eq!((cursor.to_string().as_str(), cursor.places.len()), (text, 2));
        for text in ["", "x", "20260101T000000Z.0,", "20260101T000000Z.0,fra-1", "20260101T000000Z.0,fra-1:x"] {
            assert!(text.parse::<ClusterCdrCursor>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_reader_from_before_a_restore_gets_one_gap() {
        let made = "2026-01-05T00:00:00.000Z";
        let mut cursor: ClusterCdrCursor =
            "20260101T000000Z.0,a:20260103T000000Z-9.1,b:20260102T000000Z-4.1".parse().unwrap();
        assert_eq!(cursor.pass_restore(made).as_deref(), Some("2026-01-02T00:00:00Z"));
        for later in [cursor.to_string(), "20260106T000000Z.0".to_owned()] {
            assert_eq!(later.parse::<ClusterCdrCursor>().unwrap().pass_restore(made), None);
        }
    }

    #[test]
    fn each_row_is_returned_once_despite_late_writes() {
        let mut places = BTreeMap::new();
        let (rows, more) = oldest(both(), 3, &mut places);
        assert_eq!((ended(&rows), more), (vec!["003", "004", "002"], true));
        assert_eq!(
            places.values().map(ToString::to_string).collect::<Vec<_>>(),
            ["20260101T000000Z-1.1", "20260101T000000Z-1.2"]
        );
        let (rows, more) = oldest(both(), 9, &mut places);
        assert_eq!((ended(&rows), more), (vec!["003", "004", "002", "005", "009"], false));
        assert_eq!(places["lon-1"].to_string(), "20260101T000000Z-1.4", "behind what does not fit");
        let part = vec![("fra-1".to_owned(), page(vec![recorded(Some(1), 1)], true))];
        assert!(oldest(part, 9, &mut places).1, "the node has more than it told");
    }

    #[test]
    fn newest_cdrs_span_all_nodes_and_older_ones_are_not_read_again() {
        let mut places = BTreeMap::new();
        let (rows, more) = newest(both(), 2, &mut places);
        assert_eq!((ended(&rows), more), (vec!["005", "009"], true));
        assert_eq!(places["fra-1"].to_string(), "20260101T000000Z-1.2");
        assert!(!newest(both(), 5, &mut places).1);
    }
}
