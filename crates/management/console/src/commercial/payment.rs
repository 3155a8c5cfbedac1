//! Posts a payment from a customer or to a vendor. The ledger posts each reference once, so a repeat is harmless.

use super::account::{self, currency};
use super::{amount, form_card, page_url};
use crate::change::ConfirmationPage;
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, Reply};
use api::{Pay, Problem};
use maud::html;

/// The balance that the form is for.
struct PaymentTarget {
    account: api::Account,
    /// The balance's name in the ledger.
    book: String,
    balance: String,
    title: String,
}

fn target(cx: &Cx) -> Result<PaymentTarget, Problem> {
    let account = account::find_billed(cx, cx.param("name"))?;
    let name = &account.name;
    let (book, balance, title) = match cx.value("vendor") {
        None => (name.clone(), account.balance.clone(), format!("Payment from {name}")),
        Some(_) => {
            cx.principal().require_staff("a payment to a vendor")?;
            let balance = account.vendor.as_ref().map_or("0", |vendor| &vendor.balance);
            (ledger::vendor::book_name(name).to_string(), balance.to_owned(), format!("Payment to {name}"))
        }
    };
    Ok(PaymentTarget { account, book, balance, title })
}

pub(crate) async fn form(cx: Cx) -> Reply {
    let PaymentTarget { account, balance, title, .. } = target(&cx)?;
    let fields = html! {
        @if let Some(vendor) = cx.value("vendor") { (ui::hidden("vendor", vendor)) }
        (Field::text(&cx, "amount", &format!("Amount in {}", currency(&account))).required().placeholder("100.00"))
        (Field::text(&cx, "reference", "Reference").required()
            .hint("Such as the bank's transaction ID. Each reference is posted only once."))
        (Field::text(&cx, "correction", "Reason for a correction")
            .hint("Only for a correction, whose amount may be negative. The customer sees it."))
    };
    let body = html! {
        (ui::stats(
            ui::stat("Balance", amount::markup(&balance, currency(&account)), "Before this payment", StatusColour::Neutral),
        ))
        (form_card(&cx, "Preview", fields))
    };
    cx.page(title, body)
}

pub(crate) async fn post(cx: Cx) -> Reply {
    let PaymentTarget { account, book, balance, title } = target(&cx)?;
    let (currency, reference) = (currency(&account), cx.required("reference")?);
    let (written, correction) = (cx.required("amount")?, cx.value("correction"));
    let money = ledger::amount(written, currency.parse().ok(), correction.is_some());
    let money = money.map_err(|error| Problem::new(422, error.to_string()).field("amount"))?.to_decimal();
    // A repeated confirmation passes, and is answered like the first.
    if !cx.is_confirmed() && cx.tables().payments_after(&book, reference, 1).await?.is_some() {
        let problem = Problem::new(409, format!("the reference `{reference}` is already posted")).field("reference");
        return Err(problem.hint("use another one if this is a different payment").into());
    }
    let after = amount::decimal(&balance).saturating_add(money).to_string();
    let effect = ui::stats(html! {
        (ui::stat("Balance now", amount::markup(&balance, currency), "", StatusColour::Neutral))
        (ui::stat("Balance afterwards", amount::markup(&after, currency), "", StatusColour::Good))
    });
    let kind = if correction.is_some() { "correction" } else { "payment" };
    ConfirmationPage::new(&title)
        .lines(vec![format!("+ {kind} {reference}: {written} {currency}")])
        .effect(effect)
        .without_comment()
        .button("Post payment")
        .confirm(&cx)?;
    let request = Pay {
        amount: written.to_owned(),
        reference: reference.to_owned(),
        correction: correction.unwrap_or_default().to_owned(),
        who: String::new(),
    };
    let paid = control::billing::payments::post(cx.tables(), &account.name, &book, cx.principal(), request).await?;
    let outcome = if paid.known { "was already posted" } else { "is posted" };
    cx.audit(format!("{title}: the {kind} {reference} of {written} {currency} {outcome}"));
    let notice = format!("The {kind} {reference} {outcome}. The balance is {}.", amount::text(&paid.balance, currency));
    let warning = paid.warning.map(|warning| format!(" {warning}.")).unwrap_or_default();
    cx.redirect(page_url(&cx, "customers", &account.name), &format!("{notice}{warning}"))
}
