//! Explains a routing decision: `routing` plans the call and records every candidate, and this module formats the
//! result.

use crate::ControlPlane;
use crate::billing::accounts;
use crate::billing::ledger_entries::bundle_step;
use crate::routes::decision::{self, ExplainedDecision};
use crate::routes::invite_preview;
use api::Problem;
use api::{now, parse_time};
use call::NodeContext;
use call::decision::UndecidedCall;
use call::preview::PreviewCallerInvite;
use ledger::credit::Money;
use ledger::{Ledger, shown};
use primitives::clock::Wall;
use rating::{Charge, ChargeRole};
use routing::plan::{AttemptTarget, CallOrigin, Query};
use routing::{Attempt, ExternalCallHints, View};
use rules::NumberField;
use schema::{Country, LookupResult};
use std::collections::BTreeSet;
use trunk::OutgoingCallerIdentity;
use trunk::caller::IncomingCallerIdentity;
use trunk::translate::{self, DialledNumber};

/// Plans a call without placing it. Of the lookups, it asks only those that decide calls.
///
/// # Errors
/// 400 for an invalid time or header, 404 for an unknown trunk or user.
pub async fn route(view: &View, control: &dyn ControlPlane, query: &api::RouteQuery) -> Result<api::Route, Problem> {
    let at = read_time(query)?;
    let origin = find_origin(view, &query.trunk)?;
    let notation = view.notation(origin);
    let called = with_context(&query.called, |number, area| translate::called_in_context(view, origin, number, area));
    let caller_id = |text: &str| with_context(text, |number, area| translate::in_context(number, area, &notation));
    let (caller, asserted) =
        (caller_id(query.caller.as_deref().unwrap_or("")), query.asserted.as_deref().map(caller_id));
    let presented = IncomingCallerIdentity { from: &caller, asserted: asserted.as_deref(), privacy: false, notation };
    let mut identity = trunk::caller::of_origin(view, origin, &presented);
    let read = match translate::called(view, origin, &called) {
        Ok(read) => read,
        Err(why) => {
            let refused = Some(why.to_string());
            return Ok(api::Route { revision: view.revision, refused, sip_code: Some(404), ..api::Route::default() });
        }
    };
    let mut steps = steps(&called, &read, notation.country, presented_number(&identity));
    if let Some((_, acted)) = translate::called_by_rule(view, origin, &called) {
        steps.insert(0, invite_preview::rule_text(0, &query.trunk, acted.rule, &acted.what));
    }
    let asserted = asserted.as_ref().map(|number| format!("<sip:{number}@caller.invalid>"));
    let mut headers = invite_preview::headers(query.headers.as_deref().unwrap_or_default())?;
    headers.extend(asserted.as_deref().map(|address| ("P-Asserted-Identity", address)));

    let makes_lookups = !view.may_be_emergency(&read.number) && !view.is_suspended(origin.account());
    let mut decided = ExplainedDecision::default();
    if makes_lookups && let Ok(called) = read.number.parse() {
        let call = UndecidedCall { view, origin, called, identity: &identity, at };
        decided = decision::ask_lookups(control, call, &headers).await?;
    }
    steps.append(&mut decided.steps);
    if let Some((code, reason)) = decided.rejection {
        let route = api::Route { revision: view.revision, called: Some(read.number), steps, ..api::Route::default() };
        return Ok(api::Route { refused: Some(reason.to_owned()), sip_code: Some(code), ..route });
    }
    let accepted = decided.accepted.unwrap_or_default();
    call::decision::present_caller(&accepted, &mut identity);
    let destinations = call::decision::parse_destinations(&accepted);
    let hints = ExternalCallHints { route: &accepted.trunks, destinations: &destinations, ..Default::default() };

    let quality = control.quality();
    let shown = presented_number(&identity);
    let asked =
        Query { origin, called: &read.number, caller: shown, at, seed: 0, explain: true, quality: Some(&quality) };
    steps.extend(view.describe_class(identity.caller_id(), &read.number, at));
    let mut route = answer(view, &asked, hints, &identity);
    steps.extend(list_caveats(view, origin, route.emergency));
    steps.append(&mut route.steps);
    if query.invite
        && let Some((settings, locals)) = control.call_settings()
    {
        let sample = PreviewCallerInvite {
            origin,
            called: &called,
            caller: &caller,
            headers: &headers,
            sdp: query.sdp.as_deref(),
            is_emergency: route.emergency,
            decision: Some(&accepted),
        };
        let planned = view.explain_with(identity.caller_id(), hints, &asked).0;
        for (planned, shown) in planned.into_iter().flat_map(|plan| plan.attempts).zip(&mut route.attempts) {
            invite_preview::add(&NodeContext { view, settings, locals }, at, &sample, &planned, shown)?;
        }
    }
    Ok(api::Route { called: Some(read.number.clone()), steps, ..route })
}

fn read_time(query: &api::RouteQuery) -> Result<Wall, Problem> {
    let Some(text) = &query.at else { return Ok(now()) };
    parse_time(text).ok_or_else(|| {
        Problem::new(400, format!("`{text}` is not a valid time")).field("at").hint("write it as 2026-01-31T12:00:00Z")
    })
}

fn find_origin<'v>(view: &'v View, name: &str) -> Result<CallOrigin<'v>, Problem> {
    match (view.trunk(name), view.user(name)) {
        (Some(trunk), _) => Ok(CallOrigin::Trunk(trunk)),
        (None, Some(user)) => Ok(CallOrigin::User(user)),
        (None, None) => {
            let what = format!("there is no trunk or user `{name}`");
            Err(Problem::new(404, what).field("trunk").hint("`tandem trunks` lists the trunks"))
        }
    }
}

fn presented_number(identity: &OutgoingCallerIdentity) -> &str {
    identity.asserted.as_deref().or(identity.from.as_deref()).unwrap_or_default()
}

/// Says what a real call goes through that the explanation leaves out.
fn list_caveats(view: &View, origin: CallOrigin<'_>, is_emergency: bool) -> Vec<String> {
    if is_emergency {
        return vec!["it is an emergency call".to_owned()];
    }
    let mut caveats = Vec::new();
    let lookups = view.tables().lookups();
    let deciding = lookups.values().filter(|row| row.provides(LookupResult::Decision)).count();
    if deciding < lookups.len() {
        let which = if deciding > 0 { "other lookups" } else { "lookups" };
        caveats.push(format!("{which}: not queried here, so a real call may be blocked or take another route"));
    }
    if origin.trunk().is_some_and(|trunk| trunk.stir().verify >= schema::Verification::RejectInvalid) {
        caveats.push("STIR/SHAKEN: not verified here, so the trunk's `verify` may reject a real call".to_owned());
    }
    caveats
}

/// A number of a query, made international by `read` if it has a `phone-context`.
fn with_context(text: &str, read: impl Fn(&str, &str) -> Option<String>) -> String {
    let global = text.split_once(";phone-context=").and_then(|(number, context)| read(number, &marked(context)));
    global.unwrap_or_else(|| marked(text))
}

/// Adds a note to each trunk whose gateways are all down, saying that other trunks are tried first.
pub fn with_health(mut route: api::Route, standing: &api::Trunks) -> api::Route {
    let is_down =
        |trunk: &api::Trunk| !trunk.gateways.is_empty() && trunk.gateways.iter().all(|gateway| gateway.state == "down");
    for trunk in standing.trunks.iter().filter(|trunk| is_down(trunk)) {
        let what = format!("trunk {}", trunk.name);
        for candidate in route.candidates.iter_mut().filter(|candidate| candidate.kept && candidate.what == what) {
            candidate.why.push_str("; its gateways are down: the others are tried first");
        }
    }
    route
}

/// Adds the bundles that cover the first attempt, and the remaining credit of each of its payers that has a limit.
pub fn with_credit(mut route: api::Route, view: &View, ledger: &Ledger) -> api::Route {
    let Some(first) = route.attempts.first() else { return route };
    route.steps.extend(first.charges.iter().filter_map(|charge| bundle_step(charge, view.tables(), ledger, now())));
    let paying = first.charges.iter().filter(|charge| ChargeRole::named(&charge.role).is_some_and(ChargeRole::pays));
    let payers: BTreeSet<&String> = paying.filter_map(|charge| charge.account.as_ref()).chain(&first.payer).collect();
    for account in payers.into_iter().filter_map(|payer| view.account(payer)) {
        let Some(left) = accounts::left(account, ledger, now()) else { continue };
        let step = match left > Money::ZERO {
            true => format!(
                "{} pays and has {} {} available",
                account.name,
                shown(left, Some(account.currency)),
                account.currency
            ),
            false => {
                format!("{} pays and has no credit left: chargeable calls are rejected with 402", account.name)
            }
        };
        route.steps.push(step);
    }
    route
}

/// Restores a leading `+`, which a query string decodes as a space unless it is written `%2B`.
fn marked(number: &str) -> String {
    number.strip_prefix(' ').map_or_else(|| number.to_owned(), |digits| ["+", digits.trim_start()].concat())
}

/// Describes how the numbers were interpreted.
fn steps(dialled: &str, read: &DialledNumber, country: Option<Country>, caller: &str) -> Vec<String> {
    let place = country.map_or_else(|| "from anywhere".to_owned(), |country| format!("from {country}"));
    let how = match read.way {
        Some(way) => format!("{dialled} {place} is {} ({way})", read.number),
        None => format!("{dialled} {place} is {}", read.number),
    };
    let shown = if caller.is_empty() { "no caller ID is sent".to_owned() } else { format!("the caller is {caller}") };
    vec![how, shown]
}

fn answer(
    view: &View,
    query: &Query<'_>,
    hints: ExternalCallHints<'_>,
    identity: &OutgoingCallerIdentity,
) -> api::Route {
    let revision = view.revision;
    let (planned, candidates) = view.explain_with(identity.caller_id(), hints, query);
    let mut seen = std::collections::BTreeSet::new();
    let candidates = candidates
        .into_iter()
        .filter(|it| seen.insert([it.what.clone(), it.by.clone(), it.why.clone()]))
        .map(candidate)
        .collect();
    let account = query.origin.account().map_or("", |account| &**account);
    match planned {
        Ok(plan) => api::Route {
            revision,
            attempts: plan
                .attempts
                .iter()
                .map(|one| {
                    let sale = Some(one.sale(account, query.at)).filter(|_| !plan.emergency);
                    let payer = sale.map(|sale| sale.payer).filter(|payer| !payer.is_empty());
                    let charges = sale
                        .iter()
                        .flat_map(|sale| {
                            view.charges(sale).into_iter().map(move |one| charge(view.describe_rate(sale, &one), one))
                        })
                        .collect();
                    let shown = attempt(view, one, identity.shown_to(query.origin, one), plan.emergency);
                    let (profit, margin) = sale.and_then(|sale| earnings(view, &sale)).unzip();
                    api::Attempt { payer: payer.map(str::to_owned), charges, profit, margin: margin.flatten(), ..shown }
                })
                .collect(),
            steps: plan.attempts.iter().filter_map(|one| short_call_loss(view, one, account, query.at)).collect(),
            candidates,
            lrn: plan.lrn.map(|lrn| lrn.to_string()),
            emergency: plan.emergency,
            ..api::Route::default()
        },
        Err(refusal) => api::Route {
            revision,
            candidates,
            refused: Some(refusal.to_string()),
            sip_code: Some(refusal.sip_code()),
            ..api::Route::default()
        },
    }
}

/// The profit on the standard call, and its margin unless the call is free.
fn earnings(view: &View, sale: &routing::CallRatingInputs<'_>) -> Option<(String, Option<String>)> {
    let bill = rating::CdrPrices::of(view.deal(sale).as_ref(), rating::TYPICAL_CALL_MS);
    let margin = bill.profit?.checked_div(bill.sell_amount?).and_then(|share| share.checked_mul(100.into()));
    let margin = margin.map(|percent| percent.round_dp(1).normalize().to_string());
    Some((format!("{} {}", bill.profit?.normalize(), bill.currency?), margin))
}

/// A warning if an attempt earns money on the standard call, but loses money on a short one.
fn short_call_loss(view: &View, attempt: &Attempt, originator: &str, at: Wall) -> Option<String> {
    const SHORT_CALL_LOSS_CHECK_SECONDS: u64 = 6;
    let deal = view.deal(&attempt.sale(originator, at)).filter(|_| attempt.plan.is_some())?;
    let (sold, bought) = (deal.sold?, deal.bought?);
    let loss = |duration_ms| {
        let profit = deal.profit(&sold.charge(duration_ms), &bought.charge(duration_ms))?;
        (profit.is_sign_negative() && !profit.is_zero()).then(|| profit.abs().normalize())
    };
    let loss = loss(SHORT_CALL_LOSS_CHECK_SECONDS * 1000).filter(|_| loss(rating::TYPICAL_CALL_MS).is_none())?;
    Some(format!(
        "{}: a call of {SHORT_CALL_LOSS_CHECK_SECONDS} s loses {loss} {} (sold {}/{}, bought {}/{}); see `short_call_seconds`",
        attempt.target, sold.currency, sold.initial, sold.next, bought.initial, bought.next
    ))
}

fn attempt(view: &View, attempt: &Attempt, caller: Option<&str>, is_emergency: bool) -> api::Attempt {
    let (target, prefix) = match &attempt.target {
        AttemptTarget::Trunk(trunk) if trunk.menu().or(trunk.voicemail()).is_some() || trunk.is_queue_or_room() => {
            (trunk.name.to_string(), "")
        }
        AttemptTarget::Trunk(trunk) => {
            (format!("trunk:{}", trunk.name), trunk.egress.as_ref().map_or("", |egress| &*egress.tech_prefix))
        }
        AttemptTarget::Registered(trunk) => (format!("registered:{}", trunk.name), ""),
        AttemptTarget::User(user) => (format!("user:{}", user.name), ""),
    };
    let notation = view.notation(attempt.target.as_origin());
    let rules = attempt.target.as_origin().trunk().and_then(|trunk| trunk.egress.as_ref()).map(|egress| &egress.rules);
    let by_rule =
        |which, number: String| rules.and_then(|rules| rules.number(which, &number)).map_or(number, |(new, _)| new);
    api::Attempt {
        target,
        called: attempt.called.to_string(),
        plan: attempt.plan.as_ref().map(ToString::to_string),
        prefix: attempt.prefix.to_string(),
        called_out: Some(by_rule(
            NumberField::Called,
            translate::egress(&attempt.called, prefix, &notation, is_emergency),
        )),
        caller_out: caller
            .map(|number| by_rule(NumberField::Caller, translate::caller(number, &notation).into_owned())),
        ..api::Attempt::default()
    }
}

fn charge(reasons: Vec<String>, Charge { role, account, number, deck, tariff }: Charge) -> api::Charge {
    api::Charge {
        role: role.name().to_owned(),
        account: (!account.is_empty()).then(|| account.to_string()),
        number: number.to_string(),
        deck: deck.to_string(),
        prefix: tariff.prefix.to_string(),
        rate: tariff.rate.normalize().to_string(),
        connect_fee: tariff.connect_fee.normalize().to_string(),
        currency: tariff.currency.to_string(),
        initial: tariff.initial,
        next: tariff.next,
        origin_class: tariff.origin_class.map(|class| class.as_str().to_owned()),
        reasons,
        first_rate: tariff.first_rate.map(|rate| rate.normalize().to_string()),
        short_calls: short_calls(tariff.short_calls),
        rounding: Some(tariff.rounding).filter(|rounding| !rounding.is_default()).map(|rounding| {
            let schema::Rounding { seconds, amount, decimals } = rounding;
            format!("seconds rounded {seconds}, amount rounded {amount} to {decimals} decimals")
        }),
    }
}

fn short_calls(schema::ShortCalls { grace_seconds, seconds, fee }: schema::ShortCalls) -> Option<String> {
    let terms = api::RateTerms {
        grace_seconds: (grace_seconds > 0).then_some(grace_seconds),
        short_call_seconds: Some(seconds),
        short_call_fee: (seconds > 0).then(|| fee.normalize().to_string()),
        ..api::RateTerms::default()
    };
    terms.short_calls()
}

fn candidate(candidate: routing::Candidate) -> api::Candidate {
    let routing::Candidate { what, by, kept, why, cost, profit } = candidate;
    api::Candidate { what, by, kept, why, cost, profit }
}
