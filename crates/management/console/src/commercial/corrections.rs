//! One-off charges, credit notes, and cancelling or reissuing an invoice. Each has a form and a preview.

use super::invoices::{document, invoicing};
use super::{account, amount, form_card, page_url};
use crate::change::ConfirmationPage;
use crate::ui::Field;
use crate::{Cx, Reply};
use api::Problem;
use documents::content::InvoiceContent;
use invoicing::{Amendment, Invoice, OneOffCharge};
use maud::html;

pub(crate) async fn charge_form(cx: Cx) -> Reply {
    let account = account::find_billed(&cx, cx.param("name"))?;
    let fields = html! {
        (Field::text(&cx, "description", "Description").required().hint("The text on the invoice."))
        (Field::text(&cx, "amount", &format!("Price in {}", account::currency(&account))).required()
            .hint("Per unit, without tax. A negative price is a discount."))
        (Field::number(&cx, "quantity", "Quantity").value("1"))
        (Field::date(&cx, "date", "Date").hint("The day of the supply. Leave it empty for today."))
        (reference_field(&cx))
    };
    cx.page(format!("One-off charge to {}", account.name), form_card(&cx, "Preview", fields))
}

fn reference_field(cx: &Cx) -> Field<'_> {
    Field::text(cx, "reference", "Reference").required().hint("Such as an order or ticket number. Each is posted once.")
}

fn already_posted() -> Problem {
    Problem::new(409, "this is already posted").hint("see the account's invoices and entries")
}

pub(crate) async fn charge(cx: Cx) -> Reply {
    let name = cx.param("name");
    let request = OneOffCharge {
        description: cx.required("description")?.to_owned(),
        amount: cx.required("amount")?.to_owned(),
        quantity: cx.parsed("quantity")?,
        date: cx.value("date").map(str::to_owned),
        reference: cx.required("reference")?.to_owned(),
    };
    let api::Charged { entry, known } = invoicing(&cx).charge(name, &request, true).await?;
    // A repeated confirmation passes, and is answered like the first.
    if known && !cx.is_confirmed() {
        return Err(already_posted().into());
    }
    ConfirmationPage::new(format!("One-off charge to {name}"))
        .lines(vec![format!("+ {} on {}: the balance changes by {}", request.description, entry.date, entry.amount)])
        .without_comment()
        .button("Post charge")
        .confirm(&cx)?;
    invoicing(&cx).charge(name, &request, false).await?;
    cx.redirect(page_url(&cx, "customers", name), &format!("The charge {} is posted.", request.reference))
}

fn reason_field(cx: &Cx) -> Field<'_> {
    Field::text(cx, "reason", "Reason").required().hint("The customer sees it on the credit note.")
}

pub(crate) async fn credit_form(cx: Cx) -> Reply {
    let invoice = invoicing(&cx).get(cx.param("number")).await?;
    let lines = invoice
        .lines
        .iter()
        .zip(1..)
        .map(|(line, at): (_, usize)| (at.to_string(), format!("{at}. {}", line.description)));
    let lines = [(String::new(), "All lines, in proportion".to_owned())].into_iter().chain(lines);
    let fields = html! {
        (Field::text(&cx, "amount", &format!("Amount in {}", invoice.currency)).required().hint("Without tax."))
        (Field::select(&cx, "line", "Taxed like", lines))
        (reason_field(&cx))
        (reference_field(&cx))
    };
    cx.page(format!("Credit {}", invoice.number), form_card(&cx, "Preview", fields))
}

pub(crate) async fn cancel_form(cx: Cx) -> Reply {
    reason_form(&cx, "Cancel", "A credit note refunds all that is left of the invoice.").await
}

pub(crate) async fn reissue_form(cx: Cx) -> Reply {
    let text = "A new invoice replaces this one, with the same charges and the accounts' current details and taxes.";
    reason_form(&cx, "Reissue", text).await
}

async fn reason_form(cx: &Cx, verb: &str, explanation: &str) -> Reply {
    let invoice = invoicing(cx).get(cx.param("number")).await?;
    let body = html! { p.muted { (explanation) } (form_card(cx, "Preview", reason_field(cx))) };
    cx.page(format!("{verb} {}", invoice.number), body)
}

pub(crate) async fn credit(cx: Cx) -> Reply {
    let (amount, reference) = (cx.required("amount")?.to_owned(), cx.required("reference")?.to_owned());
    let line = cx.parsed("line")?;
    amend(cx, Amendment::Credit { amount, line, reference }).await
}

pub(crate) async fn amend(cx: Cx, amendment: Amendment) -> Reply {
    let (number, reason) = (cx.param("number"), cx.required("reason")?);
    let drafts = invoicing(&cx).amend(number, &amendment, reason, true).await?;
    if !cx.is_confirmed() && drafts.documents.iter().all(|it| !it.number.is_empty()) {
        return Err(already_posted().into());
    }
    let line = |it: &Invoice| {
        format!("+ {} to {}: {}", it.kind.replace('_', " "), it.account, amount::text(&it.total, &it.currency))
    };
    ConfirmationPage::new(format!("Correct {number}"))
        .lines(drafts.documents.iter().map(line).collect())
        .effect(html! { @if let Some(last) = drafts.documents.last() { (document(&InvoiceContent::of(last))) } })
        .warnings(drafts.warnings)
        .without_comment()
        .button("Issue")
        .confirm(&cx)?;
    let issued = invoicing(&cx).amend(number, &amendment, reason, false).await?.documents;
    let numbers: Vec<&str> = issued.iter().map(|it| &*it.number).collect();
    cx.redirect(
        page_url(&cx, "invoices", numbers.last().unwrap_or(&number)),
        &format!("Issued {}.", numbers.join(" and ")),
    )
}
