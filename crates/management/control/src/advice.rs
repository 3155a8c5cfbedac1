//! The warnings about a change of the tables. Documents, edits of rows, imports and rollbacks all get them here, so the
//! commands, the API and the console agree.
//!
//! They are computed on the node that takes the request, and never delay the leader's queue.

use crate::forecast::Forecast;
use api::Problem;
use ledger::BadPayment;
use primitives::clock::Wall;
use raft_store::{Handle, LowPriority, give_way};
use routing::{Touched, View};
use schema::resource::{Audience, Edits, Permits};
use schema::{Account, Document, Kind, Name, Row, RowDiff, RowKey, Scope, Tables};
use sell_decks::Decimal;
use std::collections::{BTreeMap, BTreeSet};

/// The most changed rows per table that are examined one by one, unless they come from a document.
const EXAMINED: usize = 10_000;

/// What the operator should know about a valid change.
#[derive(Default)]
pub struct Advice {
    /// The columns of a document that have no effect yet.
    pub notes: Vec<String>,
    /// Settings that are probably unintended, and calls that would lose money.
    pub warnings: Vec<String>,
    /// The limits, prices, balances and tokens that a document removes. For edits, the leader reports them.
    pub losses: Vec<String>,
    /// The first amount that may contain a thousands separator. It is also among the warnings.
    pub ambiguous: Option<Problem>,
    /// The tables with a document applied.
    pub after: Option<View>,
}

impl Advice {
    /// The advice on applying a document. Blocks.
    ///
    /// # Errors
    /// Fails if the document is invalid against these tables.
    pub fn on_document(
        handle: &Handle,
        view: &View,
        document: &Document,
        prune: bool,
    ) -> Result<Self, Vec<schema::Error>> {
        let mut after = view.tables().clone();
        after.apply_unchecked(&view.tables().plan_change(document, if prune { Scope::Declare } else { Scope::Merge })?);
        let difference = Difference::between(view, &after);
        let advice = difference.advice(handle, document, difference.below_cost());
        let losses = [view.tables().losses(&after), advice.losses, revoked_tokens(handle, &after)].concat();
        Ok(Self { notes: document.not_in_force(), losses, after: Some(difference.after), ..advice })
    }

    /// The advice on edits that are not yet made. It is empty if they are invalid, which the leader reports, and for a
    /// customer, who must not learn of costs or other accounts.
    pub async fn on_edits(handle: &Handle, edits: &Edits) -> Self {
        if matches!(edits.audience, Audience::Customer(_)) {
            return Self::default();
        }
        let edits = edits.clone();
        Self::on_result(handle, move |_, view| Some(edits.apply(view.tables()).ok()?.after)).await
    }

    /// The advice on a rollback to `revision`, or with `only` on undoing it alone. It is empty if that is impossible.
    pub async fn on_rollback(handle: &Handle, revision: u64, only: bool) -> Self {
        Self::on_result(handle, move |handle, view| handle.reverted(view, revision, only).ok()).await
    }

    async fn on_result(
        handle: &Handle,
        result: impl FnOnce(&Handle, &View) -> Option<Tables> + Send + 'static,
    ) -> Self {
        let handle = handle.clone();
        let job = move || {
            let (_low, view) = (LowPriority::begin(), handle.view());
            let Some(after) = result(&handle, &view) else { return Self::default() };
            let difference = Difference::between(&view, &after);
            let mut advice = difference.advice(&handle, &difference.rows, difference.below_cost());
            advice.warnings.extend(revoked_tokens(&handle, &after));
            advice
        };
        supervise::blocking(job).await
    }
}

/// The tables before and after a change.
pub(crate) struct Difference<'v> {
    before: &'v View,
    pub(crate) after: View,
    /// The first rows that are added or changed.
    rows: Document,
    /// The decks with changed rates, and when all of those are in effect.
    repriced: BTreeMap<Name, Wall>,
}

impl<'v> Difference<'v> {
    pub(crate) fn between(before: &'v View, after: &Tables) -> Self {
        let (mut touched, mut counts, now) = (Touched::default(), BTreeMap::<Kind, usize>::new(), api::now());
        let (mut rows, mut repriced) = (Vec::<Row>::new(), BTreeMap::<Name, Wall>::new());
        before.tables().steps(after, |step| {
            give_way();
            let (key, row) = match step {
                RowDiff::Added(row) | RowDiff::Changed(row) => (row.key(), Some(row)),
                RowDiff::Gone(key, _) => (key, None),
            };
            touched.add(&key);
            let count = counts.entry(key.kind()).or_default();
            *count += 1;
            rows.extend(row.filter(|_| *count <= EXAMINED));
            if let RowKey::Rate { deck, from, .. } = key {
                let then = repriced.entry(deck).or_insert(now);
                *then = from.unwrap_or_default().max(*then);
            }
        });
        let kinds: BTreeSet<Kind> = counts.into_keys().map(|kind| kind.parent().unwrap_or(kind)).collect();
        let after = View::rebuild(before, after, &touched, before.revision);
        Self { before, after, rows: Document::of_rows(rows, kinds), repriced }
    }

    /// The warnings of an import, which reports the losses `below_cost` separately.
    pub(crate) fn import_warnings(&self, handle: &Handle, below_cost: &[String]) -> Vec<String> {
        let mut warnings = self.advice(handle, &self.rows, Vec::new()).warnings;
        warnings.retain(|warning| !repeats(warning, below_cost));
        warnings
    }

    fn below_cost(&self) -> Vec<String> {
        let existing = self.repriced.iter().filter(|(deck, _)| self.before.deck(deck).is_some());
        existing.flat_map(|(deck, then)| Forecast::new(self.before, &self.after, deck, *then).quick_losses()).collect()
    }

    /// Examines the rows that the request lists, in the changed tables.
    fn advice(&self, handle: &Handle, listed: &Document, below_cost: Vec<String>) -> Advice {
        let (before, after, now) = (self.before.tables(), self.after.tables(), api::now());
        let money = crate::accounts::Advice::on(before, after, &handle.ledger(), now);
        let ambiguous = ambiguous_amount(before, after);
        let mut warnings = Vec::from_iter(ambiguous.as_ref().map(|problem| problem.error.clone()));
        warnings.extend(after.doubts(listed));
        if self.rows.rows().any(|row| row.account().is_some() || matches!(row, Row::User(_) | Row::Trunk(_))) {
            // Rows may move between accounts, but a mistyped name or number does so too.
            let moves = before.check_ownership(after, Permits { foreign: true, ..Permits::default() }, false).err();
            warnings
                .extend(moves.into_iter().flatten().map(|moved| format!("{}, and moves to another one", moved.what)));
        }
        warnings.extend(routing::plan::advice(&self.after, listed, now));
        for line in below_cost {
            if !repeats(&line, &warnings) {
                warnings.push(line);
            }
        }
        warnings.extend(money.warnings);
        Advice { warnings, losses: money.losses, ambiguous, ..Advice::default() }
    }
}

/// Whether a line names the same customers and prefix as a known one. Their counts of further prefixes may differ.
fn repeats(line: &str, known: &[String]) -> bool {
    let subject = line.split_inclusive(" always lose money").next().unwrap_or(line);
    known.iter().any(|known| known.starts_with(subject))
}

/// The first new limit, balance or fee such as `1.000`, which a payment would reject because it may mean a thousand.
fn ambiguous_amount(before: &Tables, after: &Tables) -> Option<Problem> {
    let mut found = None;
    before.accounts().differences(after.accounts(), |name, was, now| {
        let Some(now) = now.filter(|_| found.is_none()) else { return };
        let old = was.map(|was| amounts(was)).unwrap_or_default();
        let is_ambiguous = |amount: Decimal| {
            let read = ledger::amount(&amount.to_string(), Some(now.currency), false);
            (Decimal::ONE..Decimal::ONE_THOUSAND).contains(&amount) && matches!(read, Err(BadPayment::DecimalPlaces { places: 3, .. }))
        };
        found = amounts(now).into_iter().find(|new| !old.contains(new) && is_ambiguous(new.1.abs())).map(|(field, amount)| {
            let thousands = amount.to_string().replace('.', "");
            let what = format!(
                "account {name}: `{field}` {amount} is ambiguous; write {thousands} if the point separates thousands, \
                 or else {amount}0"
            );
            Problem::new(422, what).field(field)
        });
    });
    found
}

/// The amounts in an account's currency, with their fields.
fn amounts(account: &Account) -> Vec<(&'static str, Decimal)> {
    let own = [
        ("balance", account.balance),
        ("credit_limit", account.credit_limit),
        ("daily_spend_limit", account.daily_spend_limit),
        ("vendor_credit_limit", account.vendor_credit_limit),
        ("warn_below", account.warn_below),
    ];
    let fees = account.fees.iter().map(|fee| ("fee", Some(fee.amount)));
    let limits = account.fraud.iter().flat_map(|fraud| &fraud.limits).map(|limit| ("spend", limit.spend));
    own.into_iter().chain(fees).chain(limits).filter_map(|(field, amount)| Some((field, amount?))).collect()
}

/// One line for each active token whose account the change deletes.
fn revoked_tokens(handle: &Handle, after: &Tables) -> Vec<String> {
    let (stored, now) = (handle.tokens(), api::now());
    let line = |token: &access::tokens::Token| {
        let account = token.account.as_deref().filter(|account| !after.accounts().contains_key(*account))?;
        Some(format!("token {} is permanently revoked, because account {account} is deleted", token.name))
    };
    stored.after(None).filter(|token| token.is_active(now)).filter_map(line).collect()
}
