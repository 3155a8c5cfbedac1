//! The checklist that leads from empty tables to a first call. Its state follows from the tables, so it also reflects
//! what was done with the command line.

use crate::{Cx, ui, url};
use api::Scope;
use control::changes::setup;
use maud::{Markup, html};
use schema::tables::IndexTerm;
use schema::{NumberStatus, Tables};

struct ChecklistStep {
    title: &'static str,
    is_done: bool,
    /// What the step needs, or its result.
    text: String,
    button: &'static str,
    url: String,
}

impl ChecklistStep {
    fn new(title: &'static str, text: &str, button: &'static str, url: &str) -> Self {
        Self { title, is_done: false, text: text.to_owned(), button, url: url.to_owned() }
    }

    fn done(self, result: Option<String>, button: &'static str) -> Self {
        match result {
            Some(text) => Self { is_done: true, text, button, ..self },
            None => self,
        }
    }
}

fn steps(tables: &Tables, has_call: bool) -> [ChecklistStep; 5] {
    let company = setup::company(tables).and_then(|account| account.invoice.as_ref());
    let carrier = setup::carriers(tables).min_by_key(|(_, deck)| deck.is_empty());
    let buying = match carrier {
        Some((trunk, deck)) if deck.is_empty() => {
            let url = url("/rates/import", &[("deck", &*deck.head.name), ("setup", "true")]);
            ChecklistStep::new("A carrier", &format!("{} has no rates yet.", trunk.name), "Upload its rate sheet", &url)
        }
        _ => ChecklistStep::new(
            "A carrier",
            "Its address or credentials, and its rate sheet.",
            "Add a carrier",
            "/new/carrier",
        )
        .done(carrier.map(|(trunk, _)| format!("You buy calls from {}.", trunk.name)), "Add another carrier"),
    };
    let prices = setup::standard_prices(tables).or_else(|| setup::price_lists(tables).first().copied());
    let test = crate::test_call::link(carrier.map_or("", |(trunk, _)| &*trunk.name));
    [
        ChecklistStep::new(
            "Your company",
            "The name, address and tax on your invoices.",
            "Enter your company",
            "/setup/company",
        )
        .done(company.map(|it| format!("{} issues your invoices.", it.name)), "Edit your company"),
        buying,
        ChecklistStep::new("Your prices", "A markup on the carrier's rates.", "Set your prices", "/setup/prices")
            .done(prices.map(|deck| format!("You sell by the price list {}.", deck.head.name)), "Add a price list"),
        ChecklistStep::new(
            "A customer",
            "Its country, its limit and its PBX or phone.",
            "Add a customer",
            "/new/customer?setup=true",
        )
        .done(setup::has_customer(tables).then(|| "A customer can connect.".to_owned()), "Add another customer"),
        ChecklistStep::new("A test call", "Tandem calls a number through the carrier.", "Make a test call", &test)
            .done(has_call.then(|| "A call has been answered.".to_owned()), "Make a test call"),
    ]
}

/// The URL of the first open step, which is at the latest the test call.
pub(crate) fn next_step(tables: &Tables) -> String {
    steps(tables, false).into_iter().find(|step| !step.is_done).map(|step| step.url).unwrap_or_default()
}

pub(crate) fn checklist(cx: &Cx, has_call: bool) -> Markup {
    let steps = steps(cx.view().tables(), has_call);
    let next = steps.iter().position(|step| !step.is_done);
    let list = html! {
        ol.checklist {
            @for (at, step) in steps.iter().enumerate() {
                li.done[step.is_done] {
                    div { strong { (step.title) } p.muted { (step.text) } }
                    @if cx.may(Scope::Tables) { a.button.primary[next == Some(at)] href=(step.url) { (step.button) } }
                }
            }
        }
    };
    let done = steps.iter().filter(|step| step.is_done).count();
    ui::card_with("Your first call", html! { span.muted { (done) " of " (steps.len()) " done" } }, list)
}

/// The checklist, while nobody can make or receive a call.
pub(crate) fn while_unused(cx: &Cx) -> Markup {
    let view = cx.view();
    let dids = view.tables().numbers().count(IndexTerm::Status(NumberStatus::Active));
    html! { @if dids == 0 && !setup::has_customer(view.tables()) { (checklist(cx, false)) } }
}
