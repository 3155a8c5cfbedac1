//! The warnings about a change of the tables. Documents, edits of rows, schedules, imports, derived decks, restores and
//! rollbacks all get them here, so the commands, the API and the console agree.
//!
//! They are computed on the node that takes the request, and never delay the leader's queue. Only a document has all
//! customers examined. For other changes, the work depends on the changed rows.

use crate::changes::essential_calls::{
    check_gateways, find_new_demands, find_rewritten_emergency_numbers, findings, to_dry_run,
};
use crate::changes::fee_advice::FeeChanges;
use crate::changes::forecast::{self, DeckChangeForecast, MAX_QUICK_FORECAST_RATE_LOOKUPS};
use crate::changes::resale_advice::ResaleChange;
use api::Problem;
use ledger::PaymentError;
use primitives::clock::Wall;
use raft_store::{EditReply, EditRequest, Handle, IdempotencyKey, LowThreadPriorityGuard, give_way};
use routing::plan::essential::{DefectiveEssentialCall, EssentialCallChangedRows, EssentialCallDefect, new_defects};
use routing::plan::{PricingAdviceScope, PricingWarning, repriced};
use routing::{IndexRebuildScope, View};
use schema::resource::{Audience, RiskyEditOptIns, RowEdits};
use schema::tables::IndexTerm;
use schema::{Account, ApplyScope, Document, Kind, Name, Row, RowDiff, RowKey, Tables, Trunk};
use sell_decks::Decimal;
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The most changed rows per table that are examined one by one, unless they come from a document.
const MAX_CHANGE_ADVICE_ROWS: usize = 10_000;
/// The most new schedules whose changes are examined.
const MAX_CHANGE_ADVICE_SCHEDULES: usize = 10;

/// What the operator should know about a valid change.
#[derive(Default)]
pub struct ChangeAdvice {
    /// The columns of a document that have no effect yet.
    pub notes: Vec<String>,
    /// Settings that are probably unintended, and calls that would lose money.
    pub warnings: Vec<String>,
    /// The limits, prices, balances and tokens that a document removes. For edits, the leader reports them.
    pub losses: Vec<String>,
    /// The first amount that may contain a thousands separator. It is also among the warnings.
    pub ambiguous: Option<Problem>,
    /// The tables with a document applied.
    pub after: Option<Arc<View>>,
}

impl ChangeAdvice {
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
        let scope = if prune { ApplyScope::Declare } else { ApplyScope::Merge };
        let (after, kept) = view.tables().with_document(document, scope)?;
        let difference = TablesDiff::between(view, &after);
        let mut advice = difference.advice(handle, Some(document), None);
        advice.warnings.splice(..0, kept.lines());
        let losses = [view.tables().losses(&after), advice.losses, revoked_tokens(handle, &after)].concat();
        Ok(Self { notes: document.not_in_force(), losses, after: Some(Arc::clone(difference.view())), ..advice })
    }

    /// The advice on edits that are not yet made. It is empty if they are invalid, which the leader reports.
    pub async fn on_edits(handle: &Handle, edits: &RowEdits) -> Self {
        let (edits, audience) = (edits.clone(), edits.audience.clone());
        Self::on_result(handle, audience, move |_, view| Some(edits.apply(view.tables()).ok()?.after)).await
    }

    /// The advice on a rollback to `revision`, or with `only` on undoing it alone. It is empty if that is impossible.
    pub async fn on_rollback(handle: &Handle, revision: u64, only: bool) -> Self {
        Self::on_result(handle, Audience::Provider, move |handle, view| handle.reverted(view, revision, only).ok())
            .await
    }

    async fn on_result(
        handle: &Handle,
        audience: Audience,
        result: impl FnOnce(&Handle, &View) -> Option<Tables> + Send + 'static,
    ) -> Self {
        let handle = handle.clone();
        let job = move || {
            let (_low, view) = (LowThreadPriorityGuard::begin(), handle.view());
            let Some(after) = result(&handle, &view) else { return Self::default() };
            TablesDiff::between(&view, &after).advice_for(&handle, &audience)
        };
        supervise::blocking(job).await
    }
}

/// Submits edits, and returns the leader's reply with the warnings. A repetition gets none.
///
/// # Errors
/// As [`Handle::edit`].
pub async fn edit(
    handle: &Handle,
    request: EditRequest,
    key: Option<IdempotencyKey>,
) -> Result<(EditReply, Vec<String>), raft_store::TableStoreError> {
    let (before, edits, dry_run) = (handle.view(), request.edits.clone(), request.dry_run);
    let reply = handle.edit(request, key).await?;
    if reply.is_replayed || reply.lines.is_empty() {
        return Ok((reply, Vec::new()));
    }
    let (latest, handle) = (handle.view(), handle.clone());
    // Unless other changes were made at the same time, the node has just built the resulting view.
    let is_built = !dry_run && latest.revision == reply.revision && reply.revision == before.revision + 1;
    let job = move || {
        let _low = LowThreadPriorityGuard::begin();
        // Edits fail here if the node had not yet received a change that they depend on.
        let applied = if is_built { None } else { edits.apply(before.tables()).ok() };
        let difference = match &applied {
            Some(edited) => TablesDiff::between(&before, &edited.after),
            None => TablesDiff { view: Arc::clone(&latest).into(), ..TablesDiff::between(&before, latest.tables()) },
        };
        difference.advice_for(&handle, &edits.audience).warnings
    };
    Ok((reply, supervise::blocking(job).await))
}

/// The tables before and after a change.
pub(crate) struct TablesDiff<'v> {
    before: &'v View,
    after: &'v Tables,
    /// The view of `after`, once it is needed.
    view: OnceCell<Arc<View>>,
    touched: IndexRebuildScope,
    changed: EssentialCallChangedRows,
    /// The first rows that are added or changed.
    rows: Document,
    /// The first changed or deleted rows of the tables that concern money.
    commercial: Vec<RowKey>,
    /// The decks with changed rates, and when all of those are in effect.
    repriced: BTreeMap<Name, Wall>,
    /// Whether the change is that of a schedule, made ahead of its time and of earlier schedules.
    is_scheduled: bool,
}

impl<'v> TablesDiff<'v> {
    pub(crate) fn between(before: &'v View, after: &'v Tables) -> Self {
        let (mut touched, mut counts, now) = (IndexRebuildScope::default(), BTreeMap::<Kind, usize>::new(), api::now());
        let (mut rows, mut commercial, mut repriced) = (Vec::<Row>::new(), Vec::new(), BTreeMap::<Name, Wall>::new());
        let mut changed = EssentialCallChangedRows::default();
        before.tables().steps(after, |step| {
            give_way();
            let is_added = matches!(step, RowDiff::Added(_));
            let (key, row) = match step {
                RowDiff::Added(row) | RowDiff::Changed(row) => (row.key(), Some(row)),
                RowDiff::Gone(key, _) => (key, None),
            };
            touched.add(&key);
            changed.add(&key, is_added);
            let count = counts.entry(key.kind()).or_default();
            *count += 1;
            if *count <= MAX_CHANGE_ADVICE_ROWS {
                rows.extend(row);
                let table = key.kind().parent().unwrap_or(key.kind());
                commercial.extend(PricingAdviceScope::PRICING_TABLES.contains(&table).then(|| key.clone()));
            }
            if let RowKey::Rate { deck, from, .. } = key {
                let then = repriced.entry(deck).or_insert(now);
                *then = from.unwrap_or_default().max(*then);
            }
        });
        let rows = Document::of_rows(rows, BTreeSet::new());
        Self { before, after, view: OnceCell::new(), touched, changed, rows, commercial, repriced, is_scheduled: false }
    }

    /// The view after the change. It shares the indexes of untouched tables with the one before.
    pub(crate) fn view(&self) -> &Arc<View> {
        self.view.get_or_init(|| View::rebuild(self.before, self.after, &self.touched, self.before.revision).into())
    }

    /// Examines the rows of the `document`, or else the changed ones. `reported` are the losses by changed rates, if
    /// the caller has forecast and reports them itself. Blocks.
    pub(crate) fn advice(
        &self,
        handle: &Handle,
        document: Option<&Document>,
        reported: Option<&[PricingWarning]>,
    ) -> ChangeAdvice {
        let (before, after, listed) = (self.before.tables(), self.after, document.unwrap_or(&self.rows));
        let money = crate::billing::accounts::BalanceAdvice::on(before, after, &handle.ledger(), api::now());
        let ambiguous = ambiguous_amount(before, after);
        let mut warnings = Vec::from_iter(ambiguous.as_ref().map(|problem| problem.error.clone()));
        warnings.extend(after.doubts(listed));
        // An account is often created before its first trunk or user, and has no risk until then.
        let customers: BTreeSet<Name> = self.rows.rows().filter_map(|row| self.new_customer(row)).cloned().collect();
        let unlisted = customers.iter().cloned().map(RowKey::Account).filter(|key| !listed.lists(key));
        let owners = Document::of_rows(unlisted.filter_map(|key| after.get(&key)).collect(), BTreeSet::new());
        warnings.extend(after.doubts(&owners));
        if self.rows.rows().any(|row| row.account().is_some() || matches!(row, Row::User(_) | Row::Trunk(_))) {
            // Rows may move between accounts, but a mistyped name or number does so too.
            let moves = before
                .check_ownership(after, RiskyEditOptIns { foreign: true, ..RiskyEditOptIns::default() }, false)
                .err();
            warnings
                .extend(moves.into_iter().flatten().map(|moved| format!("{}, and moves to another one", moved.what)));
        }
        if document.is_some() || !customers.is_empty() || !self.commercial.is_empty() {
            warnings.extend(self.prices(customers, document, reported));
        }
        warnings.extend(money.warnings);
        warnings.extend(FeeChanges::between(before, after, &self.rows, &handle.ledger()).describe_for_provider());
        warnings.extend(crate::changes::invoice_advice::warnings(before, after, &self.rows));
        warnings.extend(self.broken_calls(handle));
        warnings.extend(find_new_demands(before, after));
        let known = find_rewritten_emergency_numbers(before);
        warnings.extend(find_rewritten_emergency_numbers(after).difference(&known).cloned());
        warnings.extend(self.outages());
        warnings.extend(self.lost_caller_ids());
        if !self.is_scheduled {
            warnings.extend(self.scheduled(handle));
        }
        if document.is_none()
            && self.commercial.iter().any(|key| key.kind() == Kind::Account && after.get(key).is_none())
        {
            warnings.extend(revoked_tokens(handle, after));
        }
        ChangeAdvice { warnings, losses: money.losses, ambiguous, ..ChangeAdvice::default() }
    }

    /// A customer must not learn of costs or other accounts, so it is warned only about its fees, and where its calls
    /// go. Blocks.
    pub(crate) fn advice_for(&self, handle: &Handle, audience: &Audience) -> ChangeAdvice {
        let Audience::Customer(account) = audience else { return self.advice(handle, None, None) };
        let fees = FeeChanges::between(self.before.tables(), self.after, &self.rows, &handle.ledger());
        let mut warnings = fees.describe_for_customer(account);
        if let Some(reseller) = self.after.accounts().get(account).filter(|row| row.may_resell()) {
            let change = ResaleChange { before: self.before.tables(), after: self.after, reseller, rows: &self.rows };
            warnings.extend(change.list_warnings(&self.repriced));
        }
        for row in self.rows.rows().filter(|row| row.account() == Some(account)) {
            if let Row::Trunk(trunk) = row
                && let Some(was) = self.before.trunk(&trunk.name)
            {
                let warning =
                    |old| format!("your incoming calls will still go to {old}; ask your provider to move them");
                warnings.extend(trunk.stranded_gateways(was).into_iter().map(warning));
            }
        }
        let own = self
            .new_defects(handle)
            .into_iter()
            .filter(|it| it.account.as_ref() == Some(account) && it.defect.is_failure());
        // The reason may name the provider's terms, and a destination that is no number another account's row.
        let discreet = |call: DefectiveEssentialCall| DefectiveEssentialCall {
            defect: EssentialCallDefect::Fails(
                "the destination is blocked, has no price or is out of service".to_owned(),
            ),
            to: if call.to.contains(' ') { "another destination".to_owned() } else { call.to },
            ..call
        };
        warnings.extend(findings(&Vec::from_iter(own.map(discreet))).into_iter().map(|finding| finding.what));
        warnings.dedup();
        ChangeAdvice { warnings, ..ChangeAdvice::default() }
    }

    /// The defects that the change gives to essential calls, at once or when its last rates begin.
    fn new_defects(&self, handle: &Handle) -> BTreeSet<DefectiveEssentialCall> {
        if self.changed.is_empty() {
            return BTreeSet::new();
        }
        let now = api::now();
        let times = [now].into_iter().chain(self.repriced.values().copied().max().filter(|then| *then > now));
        let dry_run = to_dry_run(&handle.member_listeners(), self.view());
        times.flat_map(|at| new_defects([self.before, self.view()], &self.changed, &dry_run, at)).collect()
    }

    /// The warnings about essential calls, and about gateways that become unreachable. Blocks.
    pub(crate) fn broken_calls(&self, handle: &Handle) -> Vec<String> {
        let mut all = findings(&Vec::from_iter(self.new_defects(handle)));
        if self.rows.rows().any(|row| matches!(row, Row::Trunk(_))) {
            let members = handle.member_listeners();
            let check = |view: &View| check_gateways(view, &to_dry_run(&members, view), api::now());
            let known = check(self.before);
            all.extend(check(self.view()).into_iter().filter(|finding| !known.contains(finding)));
        }
        all.into_iter().map(|finding| finding.what).collect()
    }

    /// The account of a trunk or user, if that gives it a further plan or deck to call by.
    fn new_customer<'r>(&self, row: &'r Row) -> Option<&'r Name> {
        let terms =
            |it: &Arc<Trunk>| Some((it.account.clone(), it.ingress.as_ref()?.plan.clone(), it.sell_deck().cloned()));
        let is_new = matches!(row, Row::User(user) if !self.before.has_user_like(user))
            || matches!(row, Row::Trunk(trunk) if terms(trunk) != self.before.trunk(&trunk.name).and_then(terms));
        row.account().filter(|_| is_new)
    }

    /// Missing prices and exchange rates, and calls that lose money.
    fn prices(
        &self,
        customers: BTreeSet<Name>,
        document: Option<&Document>,
        reported: Option<&[PricingWarning]>,
    ) -> Vec<String> {
        let (before, after, now) = (self.before, &**self.view(), api::now());
        let mut changed = PricingAdviceScope::by_rows(before, after, &self.commercial, now);
        let (mut losses, mut unchecked) = (Vec::<PricingWarning>::new(), Vec::new());
        for (deck, then) in self.repriced.iter().filter(|_| reported.is_none()) {
            let repricing = repriced(before, after, deck, *then, MAX_QUICK_FORECAST_RATE_LOOKUPS);
            losses.extend(DeckChangeForecast::new(before, after, deck, *then).losses(&repricing, false));
            if repricing.coverage.is_some() {
                losses
                    .push(format!("deck {deck}: only a sample of the affected prefixes was checked for losses").into());
                unchecked.extend(repricing.buyers);
            }
        }
        losses.extend(forecast::rerouted(before, after, &changed.buyers, now));
        // One short prefix can use up all lookups, so these customers get a sample of their whole deck.
        let mut known: BTreeSet<_> = changed.buyers.iter().map(|it| (it.plan.clone(), it.deck.clone())).collect();
        changed.buyers.extend(unchecked.into_iter().filter(|it| known.insert((it.plan.clone(), it.deck.clone()))));
        let mut affected =
            document.and_then(|document| PricingAdviceScope::by_document(after, document)).unwrap_or(changed);
        affected.accounts.extend(customers);
        let mut warnings = Vec::<PricingWarning>::new();
        for warning in routing::plan::advice(after, &affected, now).into_iter().chain(losses) {
            if !warnings.iter().chain(reported.unwrap_or_default()).any(|known| known.repeats(&warning)) {
                warnings.push(warning);
            }
        }
        warnings.into_iter().map(|warning| warning.text).collect()
    }

    /// The routes that a newly disabled or suspended carrier leaves without a trunk, and diversions without effect.
    fn outages(&self) -> Vec<String> {
        let (mut warnings, mut has_outage, now) = (Vec::new(), false, api::now());
        self.before.tables().trunks().differences(self.after.trunks(), |_, was, is| {
            has_outage |= was.zip(is).is_some_and(|(was, is)| !was.is_disabled(now) && is.is_disabled(now));
        });
        self.before.tables().accounts().differences(self.after.accounts(), |name, was, is| {
            let Some((was, is)) = was.zip(is) else { return };
            let is_carrier = || self.after.trunks().find(IndexTerm::Account(name)).any(|trunk| trunk.egress.is_some());
            has_outage |= !was.suspended && is.suspended && is_carrier();
            if was.divert != is.divert {
                warnings.extend(idle_diversion(self.view(), name));
            }
        });
        if has_outage {
            warnings.extend(dead_routes(self.view()));
        }
        warnings
    }

    /// A warning if users or trunks are left without a caller ID, because their DID leaves service.
    fn lost_caller_ids(&self) -> Option<String> {
        let caller = |row: &Row| {
            let of_user = if let Row::User(user) = row { user.caller } else { None };
            if let Row::Trunk(trunk) = row { trunk.ingress.as_ref()?.default_caller } else { of_user }
        };
        let mut lost = self.rows.rows().filter(|row| caller(row).is_none()).filter_map(|row| {
            let number = caller(&self.before.tables().get(&row.key())?)?;
            let has_left =
                self.before.number(number).is_some() && self.after.did(number).is_none_or(|did| !did.in_service());
            has_left.then(|| (row.key(), number))
        });
        let (key, number) = lost.next()?;
        let others = Some(lost.count()).filter(|more| *more > 0).map(|more| format!(" (and {more} more)"));
        Some(format!(
            "{key} loses its caller ID {number}, also for emergency calls; give it another{}",
            others.unwrap_or_default()
        ))
    }

    /// The pending schedules that the change breaks, and the warnings that the changes of new schedules would get now.
    /// Nobody would read those when they are due.
    fn scheduled(&self, handle: &Handle) -> Vec<String> {
        let of_row = |row: &Row| {
            let Row::Schedule(schedule) = row else { return None };
            let then = self.after.edits_of(schedule).ok()?.apply(self.after).ok()?.after;
            let difference = TablesDiff { is_scheduled: true, ..TablesDiff::between(self.view(), &then) };
            let warnings = difference.advice(handle, None, None).warnings;
            Some(warnings.iter().map(|warning| format!("schedule {}: {warning}", schedule.name)).collect::<Vec<_>>())
        };
        let broken = self.after.schedules_broken_since(self.before.tables()).into_iter();
        let broken = broken.map(|(name, why)| format!("schedule {name} would now fail: {why}"));
        broken.chain(self.rows.rows().filter_map(of_row).take(MAX_CHANGE_ADVICE_SCHEDULES).flatten()).collect()
    }
}

/// The first new limit, balance or fee such as `1.000`, which a payment would reject because it may mean a thousand.
fn ambiguous_amount(before: &Tables, after: &Tables) -> Option<Problem> {
    let mut found = None;
    before.accounts().differences(after.accounts(), |name, was, now| {
        let Some(now) = now.filter(|_| found.is_none()) else { return };
        let old = was.map(|was| amounts(was)).unwrap_or_default();
        let is_ambiguous = |amount: Decimal| {
            let read = ledger::amount(&amount.to_string(), Some(now.currency), false);
            (Decimal::ONE..Decimal::ONE_THOUSAND).contains(&amount) && matches!(read, Err(PaymentError::DecimalPlaces { places: 3, .. }))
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
        ("vendor_balance", account.vendor_balance),
        ("warn_below", account.warn_below),
    ];
    let fees = account.fees.iter().map(|fee| ("fee", Some(fee.amount)));
    let limits = account.fraud.iter().flat_map(|fraud| &fraud.limits).map(|limit| ("spend", limit.spend));
    own.into_iter()
        .chain([("max_rate", account.max_rate)])
        .chain(fees)
        .chain(limits)
        .filter_map(|(field, amount)| Some((field, amount?)))
        .collect()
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

/// A warning for each plan with routes whose trunks are all out of service. Blocks, because a plan may have a million
/// routes.
pub(crate) fn dead_routes(view: &View) -> Vec<String> {
    let now = supervise::now().wall;
    let is_out = |trunk: &Arc<Trunk>| trunk.is_disabled(now) || view.is_suspended(trunk.account.as_ref());
    let of_plan = |(name, plan): (&schema::Name, &Arc<schema::tables::PlanRows>)| {
        let mut dead = plan.routes().iter().filter(|(_, openings)| {
            openings.iter().any(|route| route.trunks.iter().all(|item| view.trunk(&item.trunk).is_some_and(is_out)))
        });
        let (first, _) = dead.next()?;
        let more = Some(dead.count()).filter(|more| *more > 0).map(|more| format!(" and {more} more"));
        Some(format!("plan {name} has no trunk in service for prefix {first:?}{}", more.unwrap_or_default()))
    };
    view.tables().plans().iter().filter_map(of_plan).collect()
}

/// A warning if a diverted account has no DID to divert.
pub(crate) fn idle_diversion(view: &View, account: &str) -> Option<String> {
    let target = view.account(account)?.divert.as_ref()?;
    let mut owned = view.tables().numbers().find(IndexTerm::Account(account));
    let has_did = owned.any(|row| row.in_service() && schema::Destination::Number(row.number) != *target);
    (!has_did).then(|| format!("no DID has `account = \"{account}\"`"))
}
