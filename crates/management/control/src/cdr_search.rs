//! Searches a CDR store, and shows each row as the staff, a customer or a carrier may see it.

use api::{CdrPage, CdrSearch, Problem, parse_time, show_time};
use cdr::{Cdr, Column, Filter, OutcomeFilter, Search, SortOrder, SortPosition, Store};
use cdr_log::{export, read};
use primitives::clock::Wall;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long one request may search before it returns what it has.
const CDR_SEARCH_TIME_LIMIT: Duration = Duration::from_secs(5);
/// How far a store may lag before a response says so, in milliseconds.
const CDR_SEARCH_LAG_WARNING_MS: u64 = 15_000;

const CALL_LOG_KINDS: [&str; 5] = ["all", "incoming", "missed", "outgoing", "recorded"];

/// The HTTP error for a store's error.
#[must_use]
pub fn problem(error: cdr::Error) -> Problem {
    match error {
        cdr::Error::Invalid(why) => Problem::new(400, why),
        cdr::Error::Unavailable(why) => Problem::new(503, why),
    }
}

/// The error of a node without a CDR store.
#[must_use]
pub fn switched_off() -> Problem {
    Problem::new(503, "the CDR history is switched off on this node").hint("set `[records] history = true`")
}

/// One page of up to `limit` CDRs. `customer` is the account that the request is limited to. Blocks.
///
/// # Errors
/// 400 for an invalid parameter, and 503 if the store is unavailable.
pub fn page(store: &dyn Store, asked: &CdrSearch, limit: usize, customer: Option<&str>) -> Result<CdrPage, Problem> {
    let (wanted, deadline) = (filter(asked)?, Instant::now() + CDR_SEARCH_TIME_LIMIT);
    let (complete_until, now) = (store.complete_until().map_err(problem)?, supervise::now().wall);
    let needed = wanted.until.unwrap_or(now).min(Wall(now.0.saturating_sub(CDR_SEARCH_LAG_WARNING_MS)));
    let loss = store.first_loss(wanted.since.unwrap_or_default()..wanted.until.unwrap_or(now));
    let mut search = Search {
        // A store matches the prefix with a column that customers cannot see.
        filter: Filter { prefix: wanted.prefix.clone().filter(|_| customer.is_none()), ..wanted.clone() },
        order: if asked.oldest_first { SortOrder::Oldest } else { SortOrder::Newest },
        after: asked.after.as_deref().map(position).transpose()?,
        limit: limit + 1,
    };
    let mut shown = Vec::new();
    let mut next = loop {
        let page = page_of(store, &search)?;
        shown.extend(
            page.rows.iter().filter_map(|row| Some((SortPosition::of(row), view(asked, &wanted, customer, row)?))),
        );
        if shown.len() > limit || page.next.is_none() {
            break None;
        }
        if Instant::now() > deadline {
            // The store's position may be that of a row that the customer must not know of.
            let last_shown = shown.last().map(|(position, _)| position.clone());
            let too_slow = || Problem::new(400, "the search takes too long").hint("narrow it with `since` and `until`");
            break if customer.is_none() { page.next } else { Some(last_shown.ok_or_else(too_slow)?) };
        }
        (search.after, search.limit) = (page.next, search.limit.max(api::DEFAULT_LISTING_ROWS));
    };
    if shown.len() > limit {
        shown.truncate(limit);
        next = shown.last().map(|(position, _)| position.clone());
    }
    Ok(CdrPage {
        cdrs: shown.into_iter().map(|(_, row)| row).collect(),
        more: next.is_some(),
        next: next.map(cursor),
        incomplete_after: (complete_until < needed)
            .then_some(complete_until)
            .into_iter()
            .chain(loss)
            .min()
            .map(show_time),
    })
}

/// Erases a number from all `stores`, and returns how many CDRs had it in the store with the most. Blocks.
///
/// # Errors
/// 400 if the number is too short or may belong to several subscribers, and 503 if a store is unavailable.
pub(crate) fn erase(stores: &[Arc<dyn Store>], number: &str) -> Result<u64, Problem> {
    let counts = stores.iter().map(|store| count_to_erase(&**store, number)).collect::<Result<Vec<_>, _>>()?;
    stores.iter().try_for_each(|store| store.erase(number)).map_err(problem)?;
    counts.into_iter().max().ok_or_else(switched_off)
}

fn count_to_erase(store: &dyn Store, number: &str) -> Result<u64, Problem> {
    let digits = cdr::digits_to_erase(number).map_err(problem)?;
    let filter = Filter { number: Some(digits.clone()), ..Filter::default() };
    let mut search = Search { filter, limit: api::MAX_LISTING_ROWS, ..Search::default() };
    let (mut count, mut international) = (0, BTreeSet::new());
    loop {
        let page = page_of(store, &search)?;
        count += page.rows.len() as u64;
        let numbers = page.rows.iter().flat_map(|row| cdr::NUMBER_COLUMNS.map(|column| row.get(column)));
        international.extend(numbers.filter(|it| it.starts_with('+') && it.ends_with(&digits)).map(str::to_owned));
        if international.len() > 1 && !number.trim_start().starts_with('+') {
            let found = international.into_iter().take(5).collect::<Vec<_>>().join(", ");
            let what = format!("`{number}` matches several subscribers, such as {found}; nothing was erased");
            return Err(Problem::new(400, what).field("number").hint("write it with + and the country code"));
        }
        search.after = page.next;
        if search.after.is_none() {
            return Ok(count);
        }
    }
}

/// The text that [`position`] reads.
pub(crate) fn cursor(SortPosition { ended, id }: SortPosition) -> String {
    format!("{}_{id}", ended.0)
}

pub(crate) fn position(text: &str) -> Result<SortPosition, Problem> {
    let read = |(ended, id): (&str, &str)| Some(SortPosition { ended: Wall(ended.parse().ok()?), id: id.to_owned() });
    text.split_once('_').and_then(read).ok_or_else(|| {
        Problem::parameter("after", "this is not a position in a search").hint("use `next` from the previous response")
    })
}

pub(crate) fn filter(asked: &CdrSearch) -> Result<Filter, Problem> {
    let time = |name: &str, text: &Option<String>| {
        let wrong = |text| Problem::parameter(name, format!("`{text}` is not a valid time"));
        let read = |text| parse_time(text).ok_or_else(|| wrong(text).hint("write it as 2026-01-31T12:00:00Z"));
        text.as_deref().map(read).transpose()
    };
    if asked.prefix.as_deref().is_some_and(|prefix| cdr::digits(prefix).is_empty()) {
        return Err(Problem::parameter("prefix", "a prefix needs a country code").hint("write it as +4420"));
    }
    if asked.number.as_deref().is_some_and(|number| number.trim().is_empty() || number.contains(',')) {
        return Err(Problem::parameter("number", "a search takes exactly one number"));
    }
    if asked.attestation.as_deref().is_some_and(|level| schema::Attestation::of_word(level).is_none()) {
        return Err(Problem::parameter("attestation", "choose one of `A`, `B` and `C`"));
    }
    if asked.call_log.as_deref().is_some_and(|kind| !CALL_LOG_KINDS.contains(&kind) || asked.account.is_none()) {
        return Err(Problem::parameter(
            "call_log",
            format!("name an account, and one of {}", CALL_LOG_KINDS.join(", ")),
        ));
    }
    let (since, until) = (time("since", &asked.since)?, time("until", &asked.until)?);
    if since.zip(until).is_some_and(|(since, until)| since > until) {
        return Err(Problem::parameter("since", "`since` must be before `until`"));
    }
    let CdrSearch { number, prefix, account, payer, carrier, trunk, user, destination, sip_code, call_id, .. } =
        asked.clone();
    let outcome = match (asked.outcome.as_deref(), asked.failed) {
        (None, false) => None,
        (None | Some("failed"), true) | (Some("failed"), false) => Some(OutcomeFilter::Failed),
        (Some("answered"), false) => Some(OutcomeFilter::Answered),
        (Some("final"), false) => Some(OutcomeFilter::Final),
        (Some(_), _) => return Err(Problem::parameter("outcome", "choose one of `answered`, `failed` and `final`")),
    };
    let either = |name: &str, export: Option<String>, plain: &Option<String>| match (export, plain) {
        (Some(_), Some(_)) => Err(Problem::parameter(name, "it cannot be combined with the same filter of an export")),
        (export, plain) => Ok(export.or_else(|| plain.clone())),
    };
    Ok(Filter {
        since,
        until,
        number,
        prefix,
        payer: either("charged_to", payer, &asked.charged_to)?,
        vendor: asked.vendor.clone(),
        account,
        trunk,
        ingress_trunk: asked.ingress_trunk.clone(),
        egress_trunk: either("egress_trunk", carrier, &asked.egress_trunk)?,
        user,
        destination,
        sip_code,
        call_id,
        attestation: asked.attestation.clone(),
        outcome,
    })
}

/// Billing needs corrections among the answered rows, but a client would count them as calls.
fn page_of(store: &dyn Store, search: &Search) -> Result<cdr::Page, Problem> {
    let mut page = store.search(search).map_err(problem)?;
    page.rows.retain(|row| search.filter.outcome.is_none() || !row.is_correction());
    Ok(page)
}

/// Whether a row is in one of the [`CALL_LOG_KINDS`] of an account.
fn is_logged(kind: &str, account: &str, row: &Cdr) -> bool {
    let incoming = row.incoming(account);
    let is_own_wait = row.service() == Some("queue") && row.get(Column::EgressAccount) == account;
    // The answered legs of a transfer are each charged.
    let is_outgoing = row.incoming_did(account).is_none() && (row.is_final() || (row.is_answered() && !is_own_wait));
    match kind {
        "incoming" => incoming.is_some(),
        "missed" => incoming.is_some_and(|call| call.is_missed),
        "outgoing" => is_outgoing,
        "recorded" => (incoming.is_some() || is_outgoing) && !row.get(Column::Recording).is_empty(),
        _ => incoming.is_some() || is_outgoing || row.charges().any(|it| it.account == account && it.pays()),
    }
}

/// A row as the client may see it; `None` if the client must not find it.
fn view(asked: &CdrSearch, wanted: &Filter, customer: Option<&str>, row: &Cdr) -> Option<api::Cdr> {
    if asked.call_log.as_ref().zip(asked.account.as_ref()).is_some_and(|(kind, name)| !is_logged(kind, name, row)) {
        return None;
    }
    let Some(customer) = customer else {
        let CdrSearch { trunk, account, payer, carrier, .. } = asked.clone();
        return export::export_row(
            &read::Filter { trunk, account, payer, carrier, ..read::Filter::default() },
            row.to_map(),
        );
    };
    let shown = export::customer_row(customer, row.to_map())?;
    // A match in a hidden column would confirm its value, such as a withheld caller ID.
    let Filter { number, prefix, destination, call_id, attestation, .. } = wanted.clone();
    let (probing, visible) =
        (Filter { number, prefix, destination, call_id, attestation, ..Filter::default() }, Cdr::from_map(&shown));
    let as_sent = visible.with(&[(Column::CalledE164, visible.get(Column::CalledOut))]);
    (probing.matches(&visible) || probing.matches(&as_sent)).then_some(shown)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cdr::{MemoryStore, Sink as _};

    /// Three calls that `acme` placed, and a withheld one that it received.
    fn store() -> MemoryStore {
        let placed = |id: &str| {
            Cdr::default().with(&[
                (Column::Id, id),
                (Column::Ended, "2026-01-01T00:00:00.000Z"),
                (Column::Payer, "acme"),
                (Column::IngressAccount, "acme"),
                (Column::CalledIn, "02079460000"),
                (Column::CalledOut, "+442079460000"),
                (Column::CalledE164, "+442079460000"),
                (Column::EgressTrunk, "alpha"),
                (Column::EgressCallId, "secret-leg"),
                (Column::Destination, "Name of the carrier"),
            ])
        };
        let received = placed("d").with(&[
            (Column::Payer, ""),
            (Column::IngressAccount, "telco"),
            (Column::EgressAccount, "acme"),
            (Column::CallerIn, "+447700900123"),
            (Column::CalledOut, "alice"),
        ]);
        let mut store = MemoryStore::default();
        store.write(&[placed("a"), placed("b"), placed("c"), received]).unwrap();
        store
    }

    fn search(parameters: &serde_json::Value, limit: usize, customer: Option<&str>) -> Result<CdrPage, Problem> {
        page(&store(), &serde_json::from_value(parameters.clone()).unwrap(), limit, customer)
    }

    #[test]
    fn wait_in_an_own_queue_is_logged_only_if_the_call_ends_there() {
        let wait = Cdr::default().with(&[
            (Column::IngressAccount, "acme"),
            (Column::EgressAccount, "acme"),
            (Column::EgressTrunk, "queue:support"),
            (Column::Answered, "2026-01-01T00:00:00.000Z"),
        ]);
        let logged = ["false", "true"].map(|last| is_logged("outgoing", "acme", &wait.with(&[(Column::Final, last)])));
        assert_eq!(logged, [false, true]);
    }

    #[test]
    fn a_customer_cannot_probe_hidden_columns() {
        for (name, value) in
            [("number", "7700900123"), ("call_id", "secret-leg"), ("destination", "Name of the carrier")]
        {
            let parameters = serde_json::json!({ "account": "acme", name: value });
            assert_eq!(search(&parameters, 1, None).unwrap().cdrs.len(), 1, "{name}");
            assert_eq!(search(&parameters, 1, Some("acme")).unwrap(), CdrPage::default(), "{name}");
        }
        let own = search(&serde_json::json!({ "account": "acme", "prefix": "+4420" }), 9, Some("acme")).unwrap();
        assert!(own.cdrs.len() == 3 && !format!("{own:?}").contains("alpha"), "{own:?}");
    }

    /// A missed call, and a withheld one that is forwarded through the second carrier.
    fn call_log(mut parameters: serde_json::Value) -> Vec<api::Cdr> {
        let missed = Cdr::default().with(&[
            (Column::Id, "a"),
            (Column::Ended, "2026-01-01T00:00:00.000Z"),
            (Column::Final, "true"),
            (Column::IngressTrunk, "alpha"),
            (Column::CallerIn, "07700900111"),
            (Column::CallerShown, "+447700900111"),
            (Column::CalledIn, "9900442079460000"),
            (Column::Did, "+442079460000"),
            (Column::DidAccount, "acme"),
        ]);
        let failed = missed.with(&[
            (Column::Id, "b"),
            (Column::Final, "false"),
            (Column::CallerIn, "+447700900666"),
            (Column::CallerOut, "+447700900666"),
            (Column::CallerShown, "anonymous"),
            (Column::EgressTrunk, "alpha"),
            (Column::CalledOut, "9900447700900123"),
            (Column::CalledE164, "+447700900123"),
        ]);
        let forwarded = failed.with(&[
            (Column::Id, "c"),
            (Column::Final, "true"),
            (Column::Answered, "2026-01-01T00:00:00.000Z"),
            (Column::Payer, "acme"),
            (Column::PayerRole, "forwarder"),
            (Column::SellAmount, "0.02"),
        ]);
        let mut store = MemoryStore::default();
        store.write(&[missed, failed, forwarded]).unwrap();
        parameters["account"] = "acme".into();
        page(&store, &serde_json::from_value(parameters).unwrap(), 9, Some("acme")).unwrap().cdrs
    }

    #[test]
    fn call_log_names_callers_unless_they_are_withheld() {
        let all = call_log(serde_json::json!({}));
        let summary = |row: &api::Cdr| {
            ["direction", "caller_in", "did", "called_e164", "missed"]
                .map(|it| row.get(it).cloned().unwrap_or_default())
        };
        let expected = [
            ["forwarded", "anonymous", "+442079460000", "+447700900123", "false"],
            ["inbound", "+447700900111", "+442079460000", "", "true"],
        ];
        assert_eq!(all.iter().map(summary).collect::<Vec<_>>(), expected);
        assert!(!["900666", "alpha", "9900447"].iter().any(|hidden| format!("{all:?}").contains(hidden)), "{all:?}");
        for (name, value, ids) in [
            ("call_log", "missed", "a"),
            ("call_log", "incoming", "ca"),
            ("call_log", "outgoing", ""),
            ("number", "+447700900111", "a"),
            ("number", "+442079460000", "ca"),
            ("number", "+447700900666", ""),
        ] {
            let found: String = call_log(serde_json::json!({ name: value })).iter().map(|row| &*row["id"]).collect();
            assert_eq!(found, ids, "{name} {value}");
        }
    }

    #[test]
    fn pages_continue_where_the_last_one_ended() {
        let first = search(&serde_json::json!({ "payer": "acme" }), 2, None).unwrap();
        let second = search(&serde_json::json!({ "payer": "acme", "after": first.next }), 2, None).unwrap();
        let ids: Vec<&str> = first.cdrs.iter().chain(&second.cdrs).map(|row| &*row["id"]).collect();
        assert_eq!((ids, first.more, second.more), (vec!["c", "b", "a"], true, false));
        for name in ["after", "since", "prefix"] {
            let problem = search(&serde_json::json!({ name: "x" }), 2, None).unwrap_err();
            assert_eq!((problem.status, problem.field.as_deref()), (400, Some(name)));
        }
    }
}
