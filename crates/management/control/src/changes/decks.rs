//! Derives, exports and compares rate decks, and writes rate notices. The `sell-decks` crate does the calculations.

mod request;
mod sheet;

pub use sheet::Download;

use crate::ControlPlane;
use crate::changes::advice::TablesDiff;
use crate::imports::failure;
use crate::memory::{self, JobKind};
use crate::resellers::is_reseller;
use api::{Principal, Problem, SheetFormat, show_time};
use primitives::clock::{DAY_MS, Wall};
use raft_store::{Handle, give_way};
use routing::View;
use schema::resource::Audience;
use schema::tables::DeckRows;
use schema::{DestinationName, Name, Prefix, Price, Row, RowKey, Tables, VersionGate};
use sell_decks::RateChangeKind;
use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use supervise::AccountConcurrencyLimiter;

/// The most concurrent jobs for the provider's tokens, and for accounts' tokens. Each may hold millions of rates.
const MAX_CONCURRENT_DECK_JOBS: usize = 2;
/// How long a request waits for a running job to finish.
const DECK_JOB_SLOT_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of changes that the result of a derivation lists.
const MAX_PREVIEWED_RATE_CHANGES: usize = 20;
/// Rows per batch when a derived deck is written.
const DERIVED_DECK_BATCH_ROWS: usize = 1_000;
/// The least number of days for which ended rates are kept, for rate notices.
const ENDED_RATE_RETENTION_DAYS: u32 = 90;

static DECK_JOB_SLOTS: LazyLock<AccountConcurrencyLimiter> = LazyLock::new(|| {
    AccountConcurrencyLimiter::new(MAX_CONCURRENT_DECK_JOBS, MAX_CONCURRENT_DECK_JOBS, MAX_CONCURRENT_DECK_JOBS / 2)
});

/// Runs a job on a blocking thread at low priority and within the memory budget, once a slot is free.
pub(crate) async fn run<T: Send + 'static>(
    principal: &Principal,
    job: impl FnOnce() -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    let Ok(slot) =
        tokio::time::timeout(DECK_JOB_SLOT_TIMEOUT, DECK_JOB_SLOTS.acquire(principal.account.as_deref())).await
    else {
        metrics::counter!("tandem_queue_full_total", "queue" => "decks").increment(1);
        return Err(Problem::new(503, "this node is busy with other requests for rate decks or invoices")
            .hint("try again later"));
    };
    let job = tokio::task::spawn_blocking(move || {
        let _held = (slot, raft_store::LowThreadPriorityGuard::begin());
        memory::within_budget(JobKind::Query, job)
    });
    job.await.map_err(|error| Problem::new(500, format!("internal error: {error}")))?
}

fn audience_of(principal: &Principal) -> Audience {
    principal.account.as_deref().map_or(Audience::Provider, |name| Audience::Customer(name.into()))
}

/// The deck called `name`. For an account's token, only the account's sell decks exist.
fn visible(tables: &Tables, principal: &Principal, name: &str) -> Result<Arc<DeckRows>, Problem> {
    let audience = audience_of(principal);
    let sees = |deck: &&Arc<DeckRows>| audience.sees(tables, &Row::Deck(deck.head.clone()));
    tables.decks().get(name).filter(sees).cloned().ok_or_else(|| {
        let known: Vec<&str> = tables.decks().values().filter(sees).map(|deck| &*deck.head.name).collect();
        let hint = match schema::document::nearest(name, &known) {
            Some(near) => format!("did you mean `{near}`?"),
            None => "`tandem decks` lists them".to_owned(),
        };
        Problem::new(404, format!("there is no deck `{name}`")).hint(hint)
    })
}

fn refused(error: sell_decks::Error) -> Problem {
    error.field().into_iter().fold(Problem::new(422, error.to_string()).hint(error.hint()), Problem::field)
}

/// The time by which a rate must have ended to be deleted: before the start of every call whose CDR is kept.
pub(crate) fn kept_since(control: &dyn ControlPlane) -> Wall {
    // CDRs expire by whole days after their end, and a call may have begun on the day before.
    let of_cdrs = control.cdrs_expired_before().0.saturating_sub(2 * DAY_MS);
    Wall(of_cdrs.min(api::now().0.saturating_sub(u64::from(ENDED_RATE_RETENTION_DAYS) * DAY_MS)))
}

/// Derives the deck `name` from vendors' decks and commits it as one revision, unless this is a dry run. A reseller
/// derives its own decks from those that it pays by.
///
/// # Errors
/// 404 for an unknown deck, 422 for invalid settings, 409 if the decks change meanwhile. Nothing has changed then.
pub async fn derive(
    control: &dyn ControlPlane,
    tables: &Handle,
    principal: &Principal,
    name: String,
    request: api::DeriveDeck,
) -> Result<api::DerivedDeck, Problem> {
    let view = tables.view();
    let (deck, revision) = (visible(view.tables(), principal, &name)?, view.revision);
    if !is_reseller(view.tables(), principal) || !principal.sees(deck.head.account.as_deref()) {
        principal.require_staff("deriving this deck")?;
    }
    let audience = audience_of(principal);
    for vendor in &request.vendors {
        visible(view.tables(), principal, vendor).map_err(|problem| problem.field("vendors"))?;
    }
    let recipe = request::recipe(&request, kept_since(control))?;
    if let Some(expected) = request.expect.filter(|expected| *expected != revision) {
        return Err(raft_store::TableStoreError::Moved { expected, found: revision }.into());
    }
    let has_names = !VersionGate::from(&tables.cluster()).has("destination");
    let handle = tables.clone();
    let sources = sources(view.tables(), request.vendors.iter().map(String::as_str));
    let (rates, mut answer) = run(principal, move || {
        // Whole seconds, because customers read these times.
        let now = Wall(api::now().0 / 1000 * 1000);
        let sell_decks::DerivedDeck { mut rates, omitted } =
            sell_decks::derive(view.tables(), &deck.head.name, &recipe, now, give_way).map_err(refused)?;
        if !has_names {
            rates.iter_mut().for_each(|rate| rate.destination = DestinationName::NONE);
        }
        let answer = preview(&handle, &view, &audience, &deck, &rates, now)?;
        let omitted_prefixes = omitted.iter().take(MAX_PREVIEWED_RATE_CHANGES).map(ToString::to_string).collect();
        let (notice_ends, omitted) = (show_time(recipe.notice_end(now)), omitted.len() as u64);
        Ok((rates, api::DerivedDeck { notice_ends, omitted, omitted_prefixes, ..answer }))
    })
    .await?;
    (answer.revision, answer.dry_run) = (revision, request.dry_run);
    if answer.changed && !request.dry_run {
        let (name, by) = (Name::from(name), principal.sign(request.who, request.comment));
        let replace = vec![RowKey::Deck(name.clone())];
        let rebase = request.expect.is_none().then(|| raft_store::ImportRebaseConditions {
            depends_on: replace.clone(),
            sources,
            permits: None,
        });
        let import = raft_store::ImportOptions { replace, delete: Vec::new(), by, expect: Some(revision), rebase };
        answer.revision =
            tables.import(batches(rates, name), import, |_| {}).await.map_err(|error| failure(tables, error))?;
    }
    Ok(answer)
}

/// These decks and their bases, which must not change while another deck is computed from them.
pub fn sources<'d>(tables: &Tables, decks: impl IntoIterator<Item = &'d str>) -> Vec<RowKey> {
    let chains = decks.into_iter().filter_map(|deck| tables.deck_chain(deck));
    chains.flat_map(|chain| chain.decks().to_vec()).map(|deck| RowKey::Deck(deck.head.name.clone())).collect()
}

fn batches(rates: Vec<Price>, deck: Name) -> impl Iterator<Item = Vec<Row>> + Send + 'static {
    (0..rates.len()).step_by(DERIVED_DECK_BATCH_ROWS).map(move |start| {
        rates[start..].iter().take(DERIVED_DECK_BATCH_ROWS).map(|rate| Row::Rate(rate.of_deck(&deck).into())).collect()
    })
}

/// Commits `rows`, which create the deck `to`, as one revision with a copy of the rates that [`export`] gives for
/// `from`.
///
/// # Errors
/// The tables reject the rows, or are not at the revision that `import` expects. Nothing has changed then.
pub async fn copy(
    tables: &Handle,
    principal: &Principal,
    (from, to): (Option<Name>, Name),
    rows: Vec<Row>,
    import: raft_store::ImportOptions,
) -> Result<u64, Problem> {
    principal.require_staff("copying a deck")?;
    let (view, period) = (tables.view(), sell_decks::ExportPeriod::From(api::now()));
    let export = move |from: Name| sell_decks::export(view.tables(), &from, period, give_way).map_err(refused);
    let rates = run(principal, move || from.map_or(Ok(Vec::new()), export)).await?;
    let rows = std::iter::once(rows).chain(batches(rates, to));
    tables.import(rows, import, |_| {}).await.map_err(|error| failure(tables, error))
}

/// Describes the effect of replacing the rates of `deck`.
fn preview(
    handle: &Handle,
    view: &View,
    audience: &Audience,
    deck: &DeckRows,
    rates: &[Price],
    now: Wall,
) -> Result<api::DerivedDeck, Problem> {
    let (mut after, name) = (view.tables().clone(), &deck.head.name);
    after.clear_rates(name);
    after.put_rates(name, rates.iter().copied());
    let derived = after.decks().get(name).ok_or_else(|| Problem::new(500, "internal error: the deck is gone"))?;
    Ok(api::DerivedDeck {
        changed: **derived != *deck,
        rates: rates.iter().filter(|rate| rate.to.is_none_or(|to| to > now)).count() as u64,
        notice: rate_notice(&after, derived, now, MAX_PREVIEWED_RATE_CHANGES)?,
        warnings: TablesDiff::between(view, &after).advice_for(handle, audience).warnings,
        ..api::DerivedDeck::default()
    })
}

/// Counts all changes since a time, and lists the first `most`.
fn rate_notice(tables: &Tables, deck: &DeckRows, since: Wall, most: usize) -> Result<api::RateNotice, Problem> {
    let (name, currency) = (deck.head.name.to_string(), deck.head.currency.to_string());
    let mut notice = api::RateNotice { deck: name, currency, since: show_time(since), ..api::RateNotice::default() };
    let qualifiers = sheet::RateQualifierDescriber::of(tables, &deck.head.name);
    sell_decks::changes(tables, &deck.head.name, since, give_way, |change| {
        *match change.kind {
            RateChangeKind::New => &mut notice.new,
            RateChangeKind::Increase => &mut notice.increased,
            RateChangeKind::Decrease => &mut notice.decreased,
            RateChangeKind::Closed => &mut notice.closed,
            RateChangeKind::Removed => &mut notice.removed,
        } += 1;
        if notice.changes.len() < most {
            notice.changes.push(sheet::change(&change, &qualifiers));
        }
    })
    .map_err(refused)?;
    Ok(notice)
}

/// The rates of a deck, including those of its base deck.
///
/// # Errors
/// 404 if the principal may not see the deck, 400 for an invalid parameter, 422 if the rates do not fit the format.
pub async fn export(
    view: Arc<View>,
    principal: &Principal,
    name: &str,
    query: api::ExportQuery,
) -> Result<Download, Problem> {
    let (deck, at) = (visible(view.tables(), principal, name)?, request::time("at", query.at.as_deref())?);
    run(principal, move || {
        let period = at.map_or_else(|| sell_decks::ExportPeriod::From(api::now()), sell_decks::ExportPeriod::At);
        let rates = sell_decks::export(view.tables(), &deck.head.name, period, give_way).map_err(refused)?;
        sheet::rates(view.tables(), &deck.head, &rates, query.format.unwrap_or_default())
    })
    .await
}

/// The current and future rates of up to `most` prefixes of a deck and its bases, and whether more prefixes match.
/// `search` is a number or prefix, or part of a destination name. Only a search by name reads the whole deck.
///
/// # Errors
/// As [`export`].
pub fn browse(
    tables: &Tables,
    principal: &Principal,
    (name, search): (&str, &str),
    most: usize,
) -> Result<(api::ExportedDeck, bool), Problem> {
    let deck = visible(tables, principal, name)?;
    let levels = tables.deck_chain(name).map_or_else(Vec::new, |chain| chain.decks().to_vec());
    let is_number = !search.contains(char::is_alphabetic);
    let digits: String = search.chars().filter(char::is_ascii_digit).collect();
    let digits = Prefix::leading(if is_number { digits.strip_prefix("00").unwrap_or(&digits) } else { "" });
    let (word, now, mut prefixes) = (search.to_lowercase(), api::now(), BTreeSet::new());
    // Neighbouring prefixes mostly share their name.
    let mut last = (DestinationName::NONE, false);
    for level in &levels {
        let mut found = BTreeSet::new();
        for rate in level.prices_around(digits).filter(|rate| rate.to.is_none_or(|to| to > now)) {
            if !is_number && rate.destination != last.0 {
                last = (rate.destination, rate.destination.as_str().to_lowercase().contains(&word));
            }
            if (is_number || last.1) && found.insert(rate.prefix) && found.len() > most {
                break;
            }
        }
        prefixes.append(&mut found);
    }
    let mut excerpt = tables.clone();
    for level in levels {
        let rates = prefixes.iter().take(most).flat_map(|&prefix| {
            let around = level.prices_around(prefix).skip_while(move |rate| rate.prefix.len() < prefix.len());
            around.take_while(move |rate| rate.prefix == prefix)
        });
        excerpt.clear_rates(&level.head.name);
        excerpt.put_rates(&level.head.name, rates);
    }
    let rates =
        sell_decks::export(&excerpt, &deck.head.name, sell_decks::ExportPeriod::From(now), || {}).map_err(refused)?;
    let rates = sheet::exported(tables, &deck.head, &rates).collect();
    let shown = api::ExportedDeck { deck: name.to_owned(), currency: deck.head.currency.to_string(), rates };
    Ok((shown, prefixes.len() > most))
}

/// The rate notice of a deck. It contains only that deck's prices, so it is fit to send to a customer.
///
/// # Errors
/// As [`export`].
pub async fn notice(
    view: Arc<View>,
    principal: &Principal,
    name: &str,
    query: api::NoticeQuery,
) -> Result<Download, Problem> {
    let deck = visible(view.tables(), principal, name)?;
    let since = notice_start(query.since.as_deref())?;
    run(principal, move || {
        sheet::notice(&rate_notice(view.tables(), &deck, since, usize::MAX)?, query.format.unwrap_or_default())
    })
    .await
}

/// The counts of a deck's [`notice`], without the changes.
pub(crate) async fn notice_counts(
    view: Arc<View>,
    principal: &Principal,
    name: &str,
    since: Option<&str>,
) -> Result<api::RateNotice, Problem> {
    let (deck, since) = (visible(view.tables(), principal, name)?, notice_start(since)?);
    run(principal, move || rate_notice(view.tables(), &deck, since, 0)).await
}

fn notice_start(since: Option<&str>) -> Result<Wall, Problem> {
    Ok(request::time("since", since)?.unwrap_or_else(|| Wall(api::now().0 / DAY_MS * DAY_MS)))
}

/// Compares vendors' decks by destination.
///
/// # Errors
/// 403 for an account's token, 422 if an exchange rate is missing, otherwise as [`export`].
pub async fn compare(view: Arc<View>, principal: &Principal, query: api::CompareQuery) -> Result<Download, Problem> {
    principal.require_staff("a comparison of decks")?;
    let tables = view.tables();
    let bought = || {
        let decks = tables.trunks().values().filter_map(|trunk| trunk.egress.as_ref()?.buy_deck.as_deref());
        decks.collect::<BTreeSet<&str>>().into_iter().collect()
    };
    let names: Vec<&str> = query.decks.as_deref().map_or_else(bought, |names| names.split(',').collect());
    let decks: Result<Vec<_>, _> = names.into_iter().map(|name| visible(tables, principal, name)).collect();
    let comparison = request::comparison(&query, &decks.map_err(|problem| problem.field("decks"))?)?;
    let (limit, format) = (query.limit.unwrap_or(usize::MAX), query.format.unwrap_or(SheetFormat::Json));
    run(principal, move || {
        let destinations = sell_decks::compare(view.tables(), &comparison, give_way).map_err(refused)?;
        sheet::comparison(&comparison, &destinations, limit, format)
    })
    .await
}
