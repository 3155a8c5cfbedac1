//! Fraud while the calls are up: incidents, what each account spends now, and the ways to stop it.

use super::snapshots::{self, LiveCallSpending, MAX_LIVE_CALLS_PER_SNAPSHOT};
use super::snippets::{account_url, clock, counted, moment, money, rounded, spending_url};
use crate::change::{Change, ConfirmationPage};
use crate::list::{Cell, Column, List};
use crate::ui::{self, StatusColour};
use crate::{Cx, EarlyReturn, Reply, url};
use api::{Incident, IncidentFilter, Problem, Scope};
use control::billing::exposure::FraudExposure;
use control::{billing::incidents, changes::operations};
use ledger::credit::Money;
use maud::{Markup, html};
use schema::{Account, Currency};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The actions that stop an incident's calls, with what each does.
const FRAUD_STOP_ACTIONS: [(&str, &str); 2] = [("block", "reject new calls"), ("hangup", "end the live calls")];
/// The most incidents that are listed.
const MAX_LISTED_INCIDENTS: usize = 200;

fn destinations(incident: &Incident) -> String {
    let prefixes: Vec<String> =
        incident.destinations.iter().map(|it| format!("+{}", it.trim_start_matches('+'))).collect();
    incident.group.as_ref().map_or_else(|| prefixes.join(", "), |group| format!("the group {group}"))
}

/// Who took an action. The name is empty on a node that requires no login.
fn author(action: &api::IncidentAction) -> &str {
    match action.taken_by.as_deref() {
        None => "Tandem",
        Some("") => "an operator",
        Some(name) => name,
    }
}

fn open_incidents(cx: &Cx, account: Option<&str>) -> Markup {
    let filter =
        IncidentFilter { account: account.map(str::to_owned), limit: Some(MAX_LISTED_INCIDENTS), ..Default::default() };
    let mut open = incidents::list(cx.tables(), &filter).incidents;
    open.sort_by_key(Incident::is_stopped);
    if open.is_empty() {
        let hint = "None. Tandem opens one when an account exceeds a fraud limit or matches a detector.";
        return html! { p.muted { (hint) } };
    }
    html! {
        ul.troubles {
            @for incident in &open {
                @let path = format!("/fraud/incidents/{}", incident.id);
                li {
                    span {
                        @if incident.is_stopped() { (ui::badge(StatusColour::Info, "Stopped")) }
                        @else { (ui::badge(StatusColour::Bad, "Open")) }
                    }
                    div {
                        strong {
                            a href=(spending_url(&incident.account)) {
                                "Calls of " (incident.account) " to " (destinations(incident))
                            }
                        }
                        p {
                            (ui::capitalised(&incident.reason)) ". Incident " (incident.id)
                            ", since " (clock(cx, moment(&incident.opened))) "."
                        }
                        @for taken in incident.actions.iter().filter(|it| it.action != "alert" && it.undone.is_none()) {
                            p {
                                (ui::capitalised(&taken.action.replace('_', " "))) " at " (clock(cx, moment(&taken.taken)))
                                " by " (author(taken)) "."
                            }
                        }
                    }
                    @if cx.may(Scope::Tables) {
                        div.row {
                            @if !incident.is_stopped() {
                                (ui::action(cx, format!("{path}/stop"), "Stop these calls", StatusColour::Bad))
                            }
                            (ui::action(cx, format!("{path}/close"), "Close", StatusColour::Neutral))
                        }
                    }
                }
            }
        }
    }
}

/// The sums of an account's exposures.
#[derive(Default)]
struct FraudExposureTotals<'s> {
    calls: u64,
    high_risk: u64,
    per_minute: Money,
    /// The riskiest, or else the dearest, destination.
    top: Option<&'s FraudExposure>,
}

impl FraudExposureTotals<'_> {
    const fn tone(&self) -> StatusColour {
        if self.high_risk > 0 { StatusColour::Bad } else { StatusColour::Neutral }
    }
}

fn by_account(spending: &LiveCallSpending) -> BTreeMap<&str, FraudExposureTotals<'_>> {
    let mut all: BTreeMap<&str, FraudExposureTotals<'_>> =
        spending.running.keys().map(|name| (&**name, FraudExposureTotals::default())).collect();
    for exposure in &spending.exposures {
        let sums = all.entry(&exposure.account).or_default();
        sums.calls += exposure.calls;
        sums.high_risk += if exposure.is_high_risk { exposure.calls } else { 0 };
        sums.per_minute += exposure.per_minute;
        sums.top.get_or_insert(exposure);
    }
    all
}

fn place(exposure: &FraudExposure) -> String {
    format!("+{} {}", exposure.prefix, exposure.destination).trim_end().to_owned()
}

fn amount(amount: Money, currency: Currency) -> Cell {
    Cell::number(rounded(amount)).unit(currency)
}

fn caveats(spending: &LiveCallSpending) -> Markup {
    let sample = format!(
        "Calls and prices per minute are those of a sample of {}. The cost so far is that of all.",
        counted(MAX_LIVE_CALLS_PER_SNAPSHOT, "call")
    );
    html! { (ui::missing(&spending.missing)) @if spending.is_sample { (ui::notice(StatusColour::Info, sample)) } }
}

pub(super) async fn page(cx: Cx) -> Reply {
    let (spending, view) = (snapshots::spending(&cx, None).await?, cx.view());
    let running = |name: &str| spending.running.get(name).copied().unwrap_or_default();
    let mut accounts: Vec<_> = by_account(&spending).into_iter().collect();
    accounts.sort_by_key(|(name, sums)| Reverse((sums.high_risk, running(name))));
    let row = |(name, sums): (&str, FraudExposureTotals<'_>)| {
        let currency = view.account(name)?.currency;
        Some(vec![
            Cell::text(name).link(spending_url(name)),
            Cell::count(sums.calls),
            Cell::count(sums.high_risk).tone(sums.tone()),
            Cell::text(sums.top.map(place).unwrap_or_default()),
            amount(sums.per_minute, currency),
            amount(running(name), currency),
        ])
    };
    let columns = [
        Column::text("Account"),
        Column::number("Live calls").wide_only(),
        Column::number("High-risk"),
        Column::text("Top destination").wide_only(),
        Column::number("Per minute"),
        Column::number("Cost so far").wide_only(),
    ];
    let list = List::new("spending", columns)
        .page_size(10)
        .empty("No account has a live call", "Accounts with calls to premium or expensive numbers come first.")
        .live()
        .render(&cx, accounts.into_iter().filter_map(row))?;
    let body = html! {
        (ui::live("incidents", html! { (caveats(&spending)) (ui::card("Open incidents", open_incidents(&cx, None))) }))
        (ui::card("Spending now", list))
        (closed_incidents(&cx)?)
    };
    cx.page("Fraud", body)
}

fn closed_incidents(cx: &Cx) -> Result<Markup, EarlyReturn> {
    let filter = IncidentFilter { closed: true, limit: Some(MAX_LISTED_INCIDENTS), ..IncidentFilter::default() };
    let mut closed = incidents::list(cx.tables(), &filter).incidents;
    closed.retain(|incident| incident.state == "closed");
    let row = |incident: &Incident| {
        let account = Cell::text(&incident.account).link(spending_url(&incident.account));
        vec![
            Cell::time(moment(&incident.opened)),
            account,
            Cell::text(destinations(incident)),
            Cell::text(&incident.reason),
        ]
    };
    let columns = [
        Column::text("Opened"),
        Column::text("Account"),
        Column::text("Destinations"),
        Column::text("Reason").wide_only(),
    ];
    let list = List::new("closed", columns).page_size(10).render(cx, closed.iter().map(row))?;
    Ok(html! { @if !closed.is_empty() { (ui::card("Closed incidents", list)) } })
}

fn named(cx: &Cx) -> Result<Arc<Account>, Problem> {
    let name = cx.param("name");
    cx.view().account(name).cloned().ok_or_else(|| Problem::new(404, format!("there is no account `{name}`")))
}

pub(super) async fn account(cx: Cx) -> Reply {
    let account = named(&cx)?;
    let (name, currency, path) = (&*account.name, account.currency, spending_url(&account.name));
    let spending = snapshots::spending(&cx, Some(name)).await?;
    let sums = by_account(&spending).remove(name).unwrap_or_default();
    let row = |exposure: &FraudExposure| {
        let hangup = url(&format!("{path}/hangup"), &[("prefix", &format!("+{}", exposure.prefix))]);
        let shown =
            html! { (place(exposure)) @if exposure.is_high_risk { " " (ui::badge(StatusColour::Bad, "High-risk")) } };
        vec![
            Cell::markup(place(exposure), shown),
            Cell::count(exposure.calls),
            amount(exposure.per_minute, currency),
            Cell::markup(
                "",
                html! { @if cx.may(Scope::Calls) { (ui::action(&cx, &hangup, "Hang up", StatusColour::Neutral)) } },
            ),
        ]
    };
    let columns = [
        Column::text("Destination"),
        Column::number("Calls"),
        Column::number("Per minute").wide_only(),
        Column::actions(),
    ];
    let list = List::new("destinations", columns)
        .empty("No live calls", "This account has no call up or ringing.")
        .live()
        .render(&cx, spending.exposures.iter().map(row))?;
    let books =
        control::billing::accounts::all(cx.view().tables(), &cx.tables().ledger(), api::now(), |other| other == name);
    let today = books.first().and_then(|it| it.spent_today.parse().ok()).map(Money::of_charge).unwrap_or_default();
    let running = spending.running.get(name).copied().unwrap_or_default();
    let live = counted(sums.calls, "live call");
    let state = html! {
        @if account.suspended { (ui::notice(StatusColour::Warn, "This account is suspended. Only its emergency calls pass.")) }
        (caveats(&spending))
        (ui::stats(html! {
            (ui::stat("High-risk calls", ui::count(sums.high_risk), format!("of {live}"), sums.tone()))
            (ui::stat("Per minute", money(sums.per_minute, currency), "for the answered calls", StatusColour::Neutral))
            (ui::stat("Cost so far", money(running, currency), "of the live calls", StatusColour::Neutral))
            (ui::stat("Spent today", money(today, currency), "on ended calls", StatusColour::Neutral))
        }))
        (ui::card("Open incidents", open_incidents(&cx, Some(name))))
    };
    let actions = html! {
        (ui::link_button(account_url(name), "Account"))
        @if cx.may(Scope::Tables) && account.suspended {
            (ui::action(&cx, format!("{path}/resume"), "Resume account", StatusColour::Info))
        } @else if cx.may(Scope::Tables) {
            (ui::action(&cx, format!("{path}/suspend"), "Suspend account", StatusColour::Bad))
        }
    };
    let calls = ui::link_button(url("/live", &[("account", name)]), "List the calls");
    let body = html! { (ui::live("account", state)) (ui::card_with("Live calls by destination", calls, list)) };
    cx.page_with(format!("Spending of {name}"), actions, body)
}

fn incident(cx: &Cx) -> Result<Incident, Problem> {
    incidents::get(cx.tables(), cx.param("id").parse().unwrap_or(0))
}

pub(super) async fn stop(cx: Cx) -> Reply {
    let incident = incident(&cx)?;
    let Incident { id, account, .. } = &incident;
    // The destinations are not among the lines, because they grow while the thief dials.
    let lines = FRAUD_STOP_ACTIONS.map(|(_, effect)| format!("{effect} of {account} to the incident's destinations"));
    let effect = html! { p { "The destinations are " (destinations(&incident)) ", and all other high-risk ones." } };
    ConfirmationPage::new(format!("Stop the fraud at {account}"))
        .lines(lines.into())
        .effect(effect)
        .button("Block and hang up")
        .without_comment()
        .confirm(&cx)?;
    for (action, _) in FRAUD_STOP_ACTIONS {
        incidents::take(cx.tables(), *id, action, cx.principal()).await?;
    }
    cx.audit(format!("stopped fraud incident {id} at {account}"));
    cx.redirect(
        spending_url(account),
        "The calls are blocked and being ended. Now change the password that the thief used.",
    )
}

pub(super) async fn close(cx: Cx) -> Reply {
    let Incident { id, account, .. } = incident(&cx)?;
    let warning =
        "For an hour, the same limit or any detector opens no new incident for this account. Lock the thief out first.";
    let lines = vec![format!("close incident {id}, and lift its blocks")];
    ConfirmationPage::new(format!("Close the incident at {account}"))
        .lines(lines)
        .warnings(vec![warning.to_owned()])
        .button("Close the incident")
        .without_comment()
        .confirm(&cx)?;
    incidents::undo(cx.tables(), id, "alert", cx.principal()).await?;
    cx.redirect("/fraud", &format!("Incident {id} at {account} is closed."))
}

fn ended(hung_up: &api::HungUp) -> String {
    let is_complete = hung_up.missing.is_empty() && hung_up.failed == 0;
    let silent = if is_complete { "" } else { " A node did not respond, so its calls may still be up." };
    format!("Ended {}.{silent}", counted(hung_up.ended.len(), "call"))
}

pub(super) async fn hangup(cx: Cx) -> Reply {
    let (name, prefix) = (named(&cx)?.name.to_string(), cx.required("prefix")?.to_owned());
    let warning = "New calls still pass. To reject them too, suspend the account.".to_owned();
    let lines = vec![format!("end all calls of {name} to numbers that begin with {prefix}")];
    ConfirmationPage::new(format!("Hang up calls of {name}"))
        .lines(lines.clone())
        .warnings(vec![warning])
        .button("Hang up")
        .without_comment()
        .confirm(&cx)?;
    let asked = api::Hangup { account: Some(name.clone()), prefix: Some(prefix), ..api::Hangup::default() };
    let hung_up = operations::hangup(cx.tables(), cx.control(), cx.principal(), asked).await?;
    cx.audit(lines.concat());
    cx.redirect(spending_url(&name), &ended(&hung_up))
}

/// The page whose button was pressed.
fn origin(cx: &Cx, account: &str) -> String {
    if cx.value("from") == Some("customer") { super::snippets::account_url(account) } else { spending_url(account) }
}

pub(super) async fn suspend(cx: Cx) -> Reply {
    let (name, hangup) = (named(&cx)?.name.to_string(), cx.may(Scope::Calls));
    let mut lines = vec![format!("~ account {name}: reject all calls from and to it, except emergency calls")];
    lines.extend(hangup.then(|| format!("end all live calls of {name}, except emergency calls")));
    let by = ConfirmationPage::new(format!("Suspend {name}")).lines(lines).button("Suspend").confirm(&cx)?;
    let done = operations::suspend(cx.tables(), cx.control(), by.into(), &name, hangup).await?;
    cx.redirect(
        origin(&cx, &name),
        &format!("{name} is suspended. {}", done.hangup.as_ref().map(ended).unwrap_or_default()),
    )
}

pub(super) async fn resume(cx: Cx) -> Reply {
    let name = named(&cx)?.name.clone();
    let change = Change::new(format!("Resume {name}")).schedulable();
    change
        .patch(schema::RowKey::Account(name.clone()), serde_json::json!({ "suspended": false }), None)
        .commit(&cx)
        .await?;
    cx.redirect(origin(&cx, &name), &format!("{name} can call again."))
}
