//! Lists the sources that failed authentication, merged over all nodes.

use super::Control;
use super::node_query::{MAX_NODE_REPLY_PAGE_BYTES, NodeQuery, NodeReply, Page};
use super::peers::PeerReplies;
use api::{RejectedSource, show_time};
use protection::rejections::{AuthRejectionKey, AuthRejectionStats};
use schema::Name;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use switch::Components;

/// This node's rejected sources, the most recent first, as far as they fit in one reply.
pub(super) fn local(parts: &Components) -> Page<RejectedSource> {
    let now = supervise::now();
    let text = |name: Option<Name>| name.as_deref().map(str::to_owned);
    let row = |(source, tally): (AuthRejectionKey, AuthRejectionStats)| RejectedSource {
        address: source.address.to_string(),
        method: source.method.to_owned(),
        reason: source.reason.label().to_owned(),
        user: text(source.user),
        trunk: text(source.customer.trunk),
        account: text(source.customer.account),
        caller: tally.caller.map(String::from),
        count: tally.count,
        first: show_time(tally.first),
        last: show_time(tally.last),
        banned: parts.auth.is_blocked(now.mono, source.address),
    };
    let rows = parts.auth.rejections.sources(now).into_iter().map(|source| (String::new(), row(source)));
    Page::fill(rows, usize::MAX, MAX_NODE_REPLY_PAGE_BYTES, false)
}

impl Control {
    pub(super) async fn rejected_sources(&self) -> api::Rejections {
        let read = |reply| if let NodeReply::Rejections(page) = reply { Some(page.rows) } else { None };
        let PeerReplies { replies, missing } = self.peers.ask(&NodeQuery::Rejections, read).await;
        let all = local(&self.parts).rows.into_iter().chain(replies.into_iter().flat_map(|(_, rows)| rows));
        let (mut rejections, redaction) = (merge(all), self.local.history.redaction());
        for row in &mut rejections {
            let last = api::parse_time(&row.last).unwrap_or_default();
            for name in [&mut row.caller, &mut row.user] {
                name.take_if(|name| redaction.is_mentioned(name, last));
            }
        }
        api::Rejections { rejections, more: false, missing }
    }
}

/// Adds up the rows of the same source. Times in the API's format sort as text.
fn merge(rows: impl Iterator<Item = RejectedSource>) -> Vec<RejectedSource> {
    let mut merged = BTreeMap::new();
    for row in rows {
        let RejectedSource { address, method, reason, user, trunk, account, .. } = row.clone();
        match merged.entry((address, method, reason, user, trunk, account)) {
            Entry::Vacant(place) => _ = place.insert(row),
            Entry::Occupied(known) => {
                let known = known.into_mut();
                let (count, first) = (known.count + row.count, row.first.clone().min(known.first.clone()));
                let latest = if row.last > known.last { row } else { known.clone() };
                *known = RejectedSource { count, first, ..latest };
            }
        }
    }
    let mut rows: Vec<_> = merged.into_values().collect();
    rows.sort_by(|one, other| other.last.cmp(&one.last));
    rows
}
