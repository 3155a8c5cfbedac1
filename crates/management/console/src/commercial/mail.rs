//! Outgoing mail: its list, and sending invoices, rate notices and a test.

use super::invoices::invoicing;
use super::{customer_url, form_card};
use crate::change::ConfirmationPage;
use crate::list::{Cell, Column, List, batch};
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, EarlyReturn, Reply, url};
use api::{Mail, MailFilter, MailNotice, Problem, Scope};
use control::mail;
use maud::{Markup, html};

/// The mails that a page loads.
const MAILS_PER_PAGE: usize = 1_000;

pub(super) async fn list(cx: Cx) -> Reply {
    let has_mailer = !cx.view().tables().mailers().is_empty();
    let filter = MailFilter { failed: cx.value("show") == Some("failed"), ..MailFilter::default() };
    let body = html! {
        @if !has_mailer { (ui::notice(StatusColour::Info, "No SMTP server is configured, so nothing is mailed.")) }
        (ui::tabs(&cx, "show", &[("all", "All"), ("failed", "Failed")]))
        (table(&cx, filter)?)
    };
    let actions = html! {
        @if has_mailer && cx.may(Scope::Accounts) {
            (ui::action(&cx, "/mail/retry", "Retry all failed", StatusColour::Neutral))
            (ui::link_button("/mail/test", "Send a test"))
        }
        @if !has_mailer && cx.may(Scope::Tables) { (ui::primary_link("/config/new/mailer", "Set up mail")) }
    };
    cx.page_with("Mail", actions, body)
}

fn table(cx: &Cx, filter: MailFilter) -> Result<Markup, EarlyReturn> {
    let filter = MailFilter { after: cx.parsed("after")?, limit: Some(batch(cx, "mail", MAILS_PER_PAGE)), ..filter };
    let page = mail::list(cx.tables(), &filter);
    let columns = [
        Column::text("Mail"),
        Column::text("To"),
        Column::text("Customer").wide_only(),
        Column::text("Status"),
        Column::text("Last attempt").wide_only(),
        Column::text("Error"),
        Column::actions(),
    ];
    let list = List::new("mail", columns)
        .live()
        .more(page.next)
        .empty("No mail", "Mail goes to the addresses of each account.");
    list.render(cx, page.mail.iter().map(|mail| row(cx, mail)))
}

fn row(cx: &Cx, mail: &Mail) -> Vec<Cell> {
    let (tone, is_open) = match mail.status.as_str() {
        "queued" => (StatusColour::Info, true),
        "retrying" => (StatusColour::Warn, true),
        "failed" => (StatusColour::Bad, true),
        "sent" => (StatusColour::Good, false),
        _ => (StatusColour::Neutral, false),
    };
    let action = |path: &str, label: &str| {
        ui::action(cx, url(path, &[("id", &mail.id.to_string())]), label, StatusColour::Neutral)
    };
    let actions = html! {
        @if is_open && cx.may(Scope::Accounts) {
            div.row { (action("/mail/retry", "Retry")) (action("/mail/cancel", "Cancel")) }
        }
    };
    vec![
        Cell::text(&mail.content),
        Cell::text(&mail.to),
        mail.account.as_ref().map_or_else(Cell::none, |name| Cell::text(name).link(customer_url(name))),
        Cell::badge(tone, &mail.status),
        mail.attempted.as_deref().and_then(api::parse_time).map_or_else(Cell::none, Cell::time),
        mail.error.as_ref().map_or_else(Cell::none, Cell::text),
        Cell::markup("", actions),
    ]
}

pub(super) async fn retry(cx: Cx) -> Reply {
    let retried = mail::retry(cx.tables(), cx.parsed("id")?).await?;
    cx.redirect("/mail", &format!("Mails to be tried again: {}.", retried.mail.len()))
}

pub(super) async fn cancel(cx: Cx) -> Reply {
    let id: u64 = cx.parsed("id")?.ok_or_else(|| Problem::parameter("id", "no mail is selected"))?;
    mail::cancel(cx.tables(), id).await?;
    cx.redirect("/mail", &format!("Cancelled mail {id}."))
}

pub(super) async fn test_form(cx: Cx) -> Reply {
    cx.page("Send a test", form_card(&cx, "Send", html! { (Field::text(&cx, "to", "Recipient").required()) }))
}

pub(super) async fn send_test(cx: Cx) -> Reply {
    let to = cx.required("to")?;
    mail::send_test(cx.tables(), to).await?;
    cx.redirect("/mail", &format!("The server accepted a test message to {to}."))
}

pub(super) async fn invoice_form(cx: Cx) -> Reply {
    let invoice = invoicing(&cx).get(cx.param("number")).await?;
    let hint = match cx.view().account(&invoice.account).filter(|account| !account.email.is_empty()) {
        Some(account) => format!("Leave it empty for {}.", account.email.join(", ")),
        None => "The account has no address of its own.".to_owned(),
    };
    let filter = MailFilter { invoice: Some(invoice.number.clone()), ..MailFilter::default() };
    let body = html! {
        (form_card(&cx, "Send", html! { (Field::text(&cx, "to", "Recipient").hint(hint)) }))
        (ui::card("Earlier mail", table(&cx, filter)?))
    };
    cx.page(format!("Mail {}", invoice.number), body)
}

pub(super) async fn send_invoice(cx: Cx) -> Reply {
    let invoice = invoicing(&cx).get(cx.param("number")).await?;
    let queued = mail::send_invoice(cx.tables(), &invoice, cx.value("to")).await?;
    let recipients: Vec<&str> = queued.mail.iter().map(|mail| &*mail.to).collect();
    cx.redirect("/mail", &format!("Queued {} for {}.", invoice.number, recipients.join(", ")))
}

pub(super) async fn send_notice(cx: Cx) -> Reply {
    let (deck, since) = (cx.param("deck"), cx.value("since"));
    let request = |dry_run| MailNotice { deck: deck.to_owned(), since: since.map(str::to_owned), dry_run };
    let drafts = mail::send_notice(cx.tables(), cx.principal(), &request(true)).await?;
    ConfirmationPage::new(format!("Mail the rate notice for {deck}"))
        .lines(drafts.mail.iter().map(|mail| format!("+ {} to {}", mail.content, mail.to)).collect())
        .warnings(drafts.without_email.iter().map(|name| format!("account {name} has no `email`")).collect())
        .without_comment()
        .button("Send")
        .confirm(&cx)?;
    let queued = mail::send_notice(cx.tables(), cx.principal(), &request(false)).await?;
    cx.redirect("/mail", &format!("Rate notices queued for {deck}: {}.", queued.mail.len()))
}
