//! Merges several nodes' answers into one listing.

use super::aors::last_aor;
use super::local::parse;
use super::node_query::Page;

/// Merges all nodes' calls by ID, up to `limit`, and returns whether there are more.
pub(super) fn calls(replies: impl IntoIterator<Item = Page<api::Call>>, limit: usize) -> (Vec<api::Call>, bool) {
    let (mut rows, more) = joined(replies);
    rows.sort_by_cached_key(|call| (parse(&call.id), call.node.clone()));
    cut(rows, more, limit)
}

/// Registrations of all nodes in the order of their AoRs, and whether there are more. A page ends between two names, so
/// it exceeds `limit` only if its first name has more contacts than that.
pub(super) fn registrations(
    replies: impl IntoIterator<Item = Page<api::Registration>>,
    limit: usize,
) -> (Vec<api::Registration>, bool) {
    let (mut rows, more) = joined(replies);
    // The contacts of one name stay in the order of their preference.
    rows.sort_by_cached_key(|row| last_aor(&row.name));
    let ends = || (1..=rows.len()).filter(|end| rows.get(*end).is_none_or(|next| next.name != rows[end - 1].name));
    let end = ends().take_while(|end| *end <= limit).last().or_else(|| ends().next()).unwrap_or(0);
    cut(rows, more, end)
}

fn joined<T>(replies: impl IntoIterator<Item = Page<T>>) -> (Vec<T>, bool) {
    let (mut rows, mut more) = (Vec::new(), false);
    for page in replies {
        more |= page.next.is_some();
        rows.extend(page.rows);
    }
    (rows, more)
}

fn cut<T>(mut rows: Vec<T>, more: bool, limit: usize) -> (Vec<T>, bool) {
    let more = more || rows.len() > limit;
    rows.truncate(limit);
    (rows, more)
}

/// Merges all nodes' trunks by name. Configured values come from the first node that reports the trunk.
pub(super) fn trunks(replies: impl IntoIterator<Item = Page<api::Trunk>>) -> Vec<api::Trunk> {
    let (mut rows, _) = joined(replies);
    // A stable sort keeps that node first.
    rows.sort_by(|one, other| one.name.cmp(&other.name));
    let mut all: Vec<api::Trunk> = Vec::new();
    for trunk in rows {
        match all.last_mut().filter(|last| last.name == trunk.name) {
            Some(whole) => add(whole, trunk),
            None => all.push(trunk),
        }
    }
    for trunk in &mut all {
        trunk.nodes.sort_by(|one, other| one.node.cmp(&other.node));
        trunk.gateways.iter_mut().for_each(|gateway| gateway.sites.sort_by(|one, other| one.site.cmp(&other.site)));
    }
    all
}

/// Merges the parts of one call. The state comes from the node that has the call or saw it end, and the SIP trace from
/// all nodes. Nodes that had the call but sent no part are listed as missing.
pub(super) fn call(parts: impl IntoIterator<Item = api::Call>, silent: &[api::Missing]) -> Option<api::Call> {
    let mut parts: Vec<api::Call> = parts.into_iter().collect();
    parts.sort_by_key(|part| match &*part.state {
        "moved" => 2,
        "ended" => 1,
        _ => 0,
    });
    let replies: Vec<String> = parts.iter().map(|part| part.node.clone()).collect();
    let mut parts = parts.into_iter();
    let mut whole = parts.next()?;
    for part in parts {
        whole.ladder.extend(part.ladder);
        whole.media.extend(part.media);
        let known = |one: &api::Move, moves: &[api::Move]| {
            moves.iter().any(|other| (&other.from, &other.to) == (&one.from, &one.to))
        };
        let news = part.moves.into_iter().filter(|one| !known(one, &whole.moves)).collect::<Vec<_>>();
        whole.moves.extend(news);
        whole.left_out = Some(whole.left_out.unwrap_or(0) + part.left_out.unwrap_or(0)).filter(|count| *count > 0);
    }
    whole.ladder.sort_by_key(|step| step.unix_us);
    // The final CDR has the start time of its own attempt only.
    if let Some(started) = &mut whole.started
        && let Some(first) = whole.ladder.first().filter(|step| step.leg == "a" && step.way == "in")
        && first.at < *started
    {
        started.clone_from(&first.at);
    }
    whole.moves.sort_by(|one, other| one.at.cmp(&other.at));
    for node in whole.moves.iter().flat_map(|one| [&one.from, &one.to]) {
        if replies.contains(node) || whole.missing.iter().any(|one| one.node == *node) {
            continue;
        }
        let nothing =
            || api::Missing { node: node.clone(), why: "has no data for it".to_owned(), ..Default::default() };
        let why = silent.iter().find(|one| one.node == *node).cloned();
        whole.missing.push(why.unwrap_or_else(nothing));
    }
    Some(whole)
}

fn add(whole: &mut api::Trunk, part: api::Trunk) {
    whole.channels_used = whole.channels_used.saturating_add(part.channels_used);
    whole.nodes.extend(part.nodes);
    whole.registered = match (whole.registered, part.registered) {
        (Some(one), Some(other)) => Some(one || other),
        (one, other) => one.or(other),
    };
    for gateway in part.gateways {
        let Some(known) = whole.gateways.iter_mut().find(|known| known.address == gateway.address) else {
            whole.gateways.push(gateway);
            continue;
        };
        known.unconfirmed &= gateway.unconfirmed;
        improve(&mut known.state, &gateway.state);
        for seen in gateway.sites {
            match known.sites.iter_mut().find(|site| site.site == seen.site) {
                Some(site) => {
                    let is_better = improve(&mut site.state, &seen.state);
                    site.why = if is_better { seen.why } else { site.why.take().or(seen.why) };
                }
                None => known.sites.push(seen),
            }
        }
    }
}

/// Merges gateway states: up if up anywhere, otherwise unknown if unknown anywhere. Returns whether `other` was better.
fn improve(state: &mut String, other: &str) -> bool {
    let rank = |state: &str| match state {
        "up" => 2,
        "unknown" => 1,
        _ => 0,
    };
    let is_better = rank(other) > rank(state);
    if is_better {
        other.clone_into(state);
    }
    is_better
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page<T>(rows: Vec<T>, next: Option<&str>) -> Page<T> {
        Page { rows, next: next.map(str::to_owned) }
    }

    fn call(id: &str, node: &str) -> api::Call {
        api::Call { id: id.to_owned(), node: node.to_owned(), ..api::Call::default() }
    }

    #[test]
    fn merged_calls_are_sorted_by_id_and_truncation_is_reported() {
        let replies = || {
            let fra = page(vec![call("2.1.5", "fra-1"), call("10.1.1", "fra-1")], None);
            [fra, page(vec![call("3.1.1", "lon-1"), call("a.1.1", "lon-1")], None)]
        };
        let ids = |(rows, more): (Vec<api::Call>, bool)| (rows.into_iter().map(|one| one.id).collect::<Vec<_>>(), more);
        let all = ["2.1.5", "3.1.1", "a.1.1", "10.1.1"].map(str::to_owned);
        assert_eq!(ids(calls(replies(), 4)), (all.to_vec(), false), "by number, not by letter");
        assert_eq!(ids(calls(replies(), 3)), (all[..3].to_vec(), true));
        let part = [page(vec![call("1.1.1", "ams-1")], Some("1.1.1"))];
        assert_eq!(ids(calls(part, 5)), (vec!["1.1.1".to_owned()], true), "a node has more than it told");
    }

    #[test]
    fn a_moved_call_is_merged_and_silent_nodes_are_named() {
        let step = |unix_us, what: &str| api::TraceStep { unix_us, what: what.to_owned(), ..api::TraceStep::default() };
        let moved = |at: &str, from: &str, to: &str| api::Move {
            at: at.to_owned(),
            from: from.to_owned(),
            to: to.to_owned(),
            why: "drain".to_owned(),
        };
        let part = |node: &str, state: &str, ladder: Vec<api::TraceStep>, moves: Vec<api::Move>| api::Call {
            state: state.to_owned(),
            ladder,
            moves,
            left_out: Some(2),
            ..call("1.1.1", node)
        };
        let old = part(
            "lon-1",
            "moved",
            vec![step(3, "given")],
            vec![moved("3", "fra-1", "lon-1"), moved("5", "lon-1", "ams-1")],
        );
        let new =
            part("ams-1", "connected", vec![step(6, "BYE"), step(4, "taken")], vec![moved("4", "lon-1", "ams-1")]);
        let silent = [api::Missing { node: "fra-1".to_owned(), site: "fra".to_owned(), why: "down".to_owned() }];
        let whole = super::call([old.clone(), new], &silent).expect("two parts");
        assert_eq!((&*whole.node, &*whole.state, whole.left_out), ("ams-1", "connected", Some(4)));
        assert_eq!(whole.ladder.iter().map(|step| &*step.what).collect::<Vec<_>>(), ["given", "taken", "BYE"]);
        assert_eq!(whole.moves.iter().map(|one| &*one.at).collect::<Vec<_>>(), ["3", "4"], "a move is told once");
        assert_eq!(whole.missing, silent);
        let alone = super::call([old], &[]).expect("a part");
        assert_eq!((&*alone.state, &*alone.missing[0].node, &*alone.missing[1].node), ("moved", "fra-1", "ams-1"));
        assert!(super::call([], &silent).is_none());
    }

    #[test]
    fn registrations_are_sorted_by_name() {
        let one = |name: &str, contact: &str| api::Registration {
            name: name.to_owned(),
            contact: contact.to_owned(),
            ..api::Registration::default()
        };
        let replies = [page(vec![one("bob", "z"), one("bob", "a")], None), page(vec![one("alice", "b")], None)];
        let (rows, more) = registrations(replies, 10);
        let seen: Vec<_> = rows.iter().map(|row| (&*row.name, &*row.contact)).collect();
        assert_eq!((seen, more), (vec![("alice", "b"), ("bob", "z"), ("bob", "a")], false));
        let first = |limit: usize| {
            let replies =
                [page(vec![one("a", "1"), one("a", "2")], None), page(vec![one("a.b", "3"), one("a.b", "4")], None)];
            let (rows, more) = registrations(replies, limit);
            (rows.into_iter().map(|row| row.contact).collect::<String>(), more)
        };
        let pages = [("34".to_owned(), true), ("34".to_owned(), true), ("3412".to_owned(), false)];
        assert_eq!([1, 3, 4].map(first), pages, "ordered as each node pages them, and never within a name");
    }

    fn trunk(node: &str, site: &str, used: u32, gateway: &str, registered: Option<bool>) -> api::Trunk {
        let share = api::Share {
            node: node.to_owned(),
            channels_used: used,
            channels_leased: Some(used + 1),
            registered,
            ..api::Share::default()
        };
        let seen = api::GatewaySite { site: site.to_owned(), state: gateway.to_owned(), why: None };
        let gateway =
            api::Gateway { address: "g".to_owned(), state: gateway.to_owned(), sites: vec![seen], unconfirmed: false };
        api::Trunk {
            name: "alpha".to_owned(),
            channels_used: used,
            channels_limit: Some(10),
            nodes: vec![share],
            gateways: vec![gateway],
            registered,
            ..api::Trunk::default()
        }
    }

    #[test]
    fn channels_are_summed_and_gateways_are_seen_from_each_site() {
        let replies = [
            page(vec![trunk("lon-1", "lon", 3, "down", Some(false))], None),
            page(vec![trunk("fra-1", "fra", 4, "unknown", Some(true))], None),
            page(vec![trunk("lon-2", "lon", 0, "up", None)], None),
        ];
        let rows = trunks(replies);
        let [row] = &rows[..] else { panic!("{rows:#?}") };
        assert_eq!((row.channels_used, row.channels_limit, row.registered), (7, Some(10), Some(true)));
        let used: Vec<_> = row.nodes.iter().map(|share| (&*share.node, share.channels_used)).collect();
        assert_eq!(used, [("fra-1", 4), ("lon-1", 3), ("lon-2", 0)]);
        let seen: Vec<_> = row.gateways[0].sites.iter().map(|site| (&*site.site, &*site.state)).collect();
        assert_eq!((&*row.gateways[0].state, seen), ("up", vec![("fra", "unknown"), ("lon", "up")]));
    }

    #[test]
    fn a_trunk_and_a_gateway_that_only_one_node_knows_are_shown() {
        let other = api::Trunk { name: "beta".to_owned(), ..trunk("fra-1", "fra", 1, "up", None) };
        let mut newer = trunk("lon-1", "lon", 1, "down", None);
        newer.gateways[0].address = "h".to_owned();
        let rows = trunks([page(vec![trunk("fra-1", "fra", 1, "down", None), other], None), page(vec![newer], None)]);
        let names: Vec<_> = rows.iter().map(|row| (&*row.name, row.channels_used, row.gateways.len())).collect();
        assert_eq!(names, [("alpha", 2, 2), ("beta", 1, 1)]);
        assert_eq!((rows[0].registered, &*rows[0].gateways[0].state), (None, "down"));
    }
}
