//! Queues, lists, retries and cancels outgoing mail, from any node. The callers check the principal's scopes.

mod compose;
mod fee_reminders;
pub(crate) mod sender;

pub(crate) use fee_reminders::FeeReminders;

use crate::{MetricSample, changes::decks};
use api::{MailFilter, MailNotice, Mails, Principal, Problem, RateNotice};
use invoicing::Invoice;
use mail_queue::{Change, ChangeOutcome, Content, MAX_UNSENT, Mail, Message, Status};
use primitives::clock::Wall;
use raft_store::Handle;
use schema::resource::Audience;
use schema::{Account, Mailer, Row, Tables};
use std::sync::Arc;

/// The most messages in one Raft log entry.
const MAX_MAILS_PER_RAFT_ENTRY: usize = 1_000;

/// A page of mails, newest first.
#[must_use]
pub fn list(tables: &Handle, filter: &MailFilter) -> Mails {
    let invoice = filter.invoice.clone().map(Content::Invoice);
    let selects = |mail: &&Mail| {
        (filter.account.is_none() || filter.account == mail.message.account)
            && invoice.as_ref().is_none_or(|invoice| *invoice == mail.message.content)
            && (!filter.failed || (mail.status.is_open() && mail.error.is_some()))
    };
    let queue = tables.mail();
    let mut found = queue.mails.range(..filter.after.unwrap_or(u64::MAX)).rev().map(|(_, mail)| mail).filter(selects);
    let mail: Vec<api::Mail> =
        found.by_ref().take(filter.limit.unwrap_or(api::DEFAULT_LISTING_ROWS)).map(shown).collect();
    let next = found.next().and(mail.last()).map(|last| last.id.to_string());
    Mails { mail, without_email: Vec::new(), more: next.is_some(), next }
}

/// Queues an invoice or credit note for one address, or else for its account's, even if it was sent before.
///
/// # Errors
/// 409 without a mailer or an address, 422 for an invalid address.
pub async fn send_invoice(tables: &Handle, invoice: &Invoice, to: Option<&str>) -> Result<Mails, Problem> {
    mailer(tables)?;
    let (key, content) =
        (format!("invoice {} {}", invoice.number, api::now().0), Content::Invoice(invoice.number.clone()));
    let messages = match to {
        Some(to) => vec![Message { key, to: address(to)?, account: Some(invoice.account.clone()), content }],
        None => tables.view().account(&invoice.account).map_or_else(Vec::new, |it| addressed(it, &key, &content)),
    };
    if messages.is_empty() {
        let what = format!("the account `{}` has no `email`", invoice.account);
        return Err(Problem::new(409, what).hint("set it, or name a recipient"));
    }
    change(tables, Change::Enqueue(messages)).await
}

/// Queues a rate notice for each account whose prices change with a deck.
///
/// # Errors
/// 404 for an unknown deck, 409 without a mailer or if no account's prices change. After any other error, repeating
/// the request queues only the missing mails.
pub async fn send_notice(tables: &Handle, principal: &Principal, request: &MailNotice) -> Result<Mails, Problem> {
    mailer(tables)?;
    let (view, name) = (tables.view(), request.deck.clone());
    let since = decks::notice_counts(Arc::clone(&view), principal, &name, request.since.as_deref()).await?.since;
    let (rows, mut messages, mut result) = (view.tables().clone(), Vec::new(), Mails::default());
    for (deck, accounts) in supervise::blocking(move || payers(&rows, &name)).await {
        let RateNotice { new, increased, decreased, closed, removed, .. } =
            decks::notice_counts(Arc::clone(&view), principal, &deck, Some(&since)).await?;
        if new + increased + decreased + closed + removed == 0 {
            continue;
        }
        let key = format!("notice {deck} {since} {}", view.revision);
        let content = Content::RateNotice { deck, since: since.clone() };
        for account in accounts {
            messages.extend(addressed(&account, &format!("{key} {}", account.name), &content));
            result.without_email.extend(account.email.is_empty().then(|| account.name.to_string()));
        }
    }
    if messages.is_empty() && result.without_email.is_empty() {
        let what = format!("no account's prices change with the deck `{}` from {since}", request.deck);
        return Err(Problem::new(409, what).hint("choose an earlier date, or a deck that accounts pay by"));
    }
    for batch in messages.chunks(MAX_MAILS_PER_RAFT_ENTRY) {
        match request.dry_run {
            true => result.mail.extend(batch.iter().map(draft)),
            false => result.mail.extend(change(tables, Change::Enqueue(batch.to_vec())).await?.mail),
        }
    }
    Ok(result)
}

/// The deck `base` and those based on it, each with the accounts that pay by it.
fn payers(tables: &Tables, base: &str) -> Vec<(String, Vec<Arc<Account>>)> {
    let uses_base =
        |name: &str| tables.deck_chain(name).is_some_and(|chain| chain.decks().iter().any(|it| &*it.head.name == base));
    let decks = tables.decks().values().filter(|deck| uses_base(&deck.head.name)).map(|deck| {
        let row = Row::Deck(deck.head.clone());
        let accounts = tables.accounts().values().filter(|it| Audience::Customer(it.name.clone()).sees(tables, &row));
        (deck.head.name.to_string(), accounts.cloned().collect())
    });
    decks.collect()
}

/// Queues a low-balance warning once per `occurrence`, if there is a mailer. The amounts are without their currency.
pub(crate) async fn warn_of_low_balance(
    tables: &Handle,
    account: &Account,
    occurrence: &str,
    [balance, below]: [&str; 2],
) -> Result<(), raft_store::TableStoreError> {
    if account.email.is_empty() || mailer(tables).is_err() {
        return Ok(());
    }
    let key = format!("balance {} {occurrence}", account.name);
    let next_fees = tables.ledger().upcoming_fees(&account.name).first().copied();
    let content = compose::low_balance(account, balance, below, next_fees);
    if tables.submit(Change::Enqueue(addressed(account, &key, &content))).await? == ChangeOutcome::Full {
        metrics::counter!("tandem_queue_full_total", "queue" => "mail").increment(1);
        tracing::warn!(account = &*account.name, "mail: the queue is full, so a low-balance warning is not mailed");
    }
    Ok(())
}

/// Queues a short message to one address of an account's customer.
pub(crate) async fn send_text(
    tables: &Handle,
    key: String,
    (account, to): (&str, &str),
    (subject, body): (String, String),
) -> Result<(), Problem> {
    let (account, content) = (Some(account.to_owned()), Content::Text { subject, body });
    change(tables, Change::Enqueue(vec![Message { key, to: address(to)?, account, content }])).await.map(drop)
}

/// Sends a test message from this node, and waits for the server's answer.
///
/// # Errors
/// 409 with the reason if the server does not accept it, 422 for an invalid address.
pub async fn send_test(tables: &Handle, to: &str) -> Result<Mails, Problem> {
    let (mailer, to) = (mailer(tables)?, address(to)?);
    let content = Content::Text { subject: "Test message".to_owned(), body: "The mail settings work.\n".to_owned() };
    let message = Message { key: format!("test {}", api::now().0), to, account: None, content };
    sender::deliver(tables, None, &mailer, &message).await.map_err(|error| Problem::new(409, error.failure.error))?;
    Ok(Mails {
        mail: vec![api::Mail { status: "sent".to_owned(), attempts: 1, ..draft(&message) }],
        ..Mails::default()
    })
}

/// Makes an unsent mail due now, or all whose last attempt failed.
///
/// # Errors
/// 404 if no unsent mail has this ID.
pub async fn retry(tables: &Handle, id: Option<u64>) -> Result<Mails, Problem> {
    id.map_or(Ok(()), |id| require_open(tables, id))?;
    change(tables, Change::Retry(id)).await
}

/// Withdraws an unsent mail. An attempt that has begun may still deliver it.
///
/// # Errors
/// 404 if no unsent mail has this ID.
pub async fn cancel(tables: &Handle, id: u64) -> Result<Mails, Problem> {
    require_open(tables, id)?;
    change(tables, Change::Cancel(id)).await
}

/// The number of unsent mails by status. Only the leader reports it, since all nodes have the same.
pub(crate) fn samples(tables: &Handle) -> Vec<MetricSample> {
    let leads = tables.leadership().borrow().me;
    let sample = |wanted| {
        let count = tables.mail().mails.values().filter(|mail| status(mail) == wanted).count();
        MetricSample::new("tandem_mail_unsent", &[("status", wanted)], count as f64)
    };
    ["queued", "retrying", "failed"].into_iter().filter(|_| leads).map(sample).collect()
}

fn require_open(tables: &Handle, id: u64) -> Result<(), Problem> {
    match tables.mail().mails.get(&id) {
        Some(mail) if mail.status.is_open() => Ok(()),
        Some(_) | None => {
            Err(Problem::new(404, format!("there is no unsent mail {id}")).hint("`tandem mail` lists them"))
        }
    }
}

async fn change(tables: &Handle, change: Change) -> Result<Mails, Problem> {
    let ChangeOutcome::Done(ids) = tables.submit(change).await? else {
        metrics::counter!("tandem_queue_full_total", "queue" => "mail").increment(1);
        let what = format!("the mail queue holds at most {MAX_UNSENT} unsent mails");
        return Err(Problem::new(409, what).hint("retry or cancel the failed ones"));
    };
    let queue = tables.mail();
    Ok(Mails { mail: ids.iter().filter_map(|id| queue.mails.get(id)).map(shown).collect(), ..Mails::default() })
}

fn mailer(tables: &Handle) -> Result<Arc<Mailer>, Problem> {
    let none = || Problem::new(409, "no SMTP server is configured").hint("add a [[mailer]] to the tables");
    tables.view().tables().mailers().values().next().cloned().ok_or_else(none)
}

fn address(to: &str) -> Result<String, Problem> {
    let wrong = || {
        Problem::new(422, "the recipient is not a mail address")
            .field("to")
            .hint("write one, such as billing@example.com")
    };
    schema::is_mail_address(to).then(|| to.to_owned()).ok_or_else(wrong)
}

/// A message to each address of an account.
fn addressed(account: &Account, key: &str, content: &Content) -> Vec<Message> {
    let message =
        |to| Message { key: key.to_owned(), to, account: Some(account.name.to_string()), content: content.clone() };
    account.email.iter().map(ToString::to_string).map(message).collect()
}

fn status(mail: &Mail) -> &'static str {
    match mail.status {
        Status::Queued if mail.error.is_some() => "retrying",
        Status::Queued => "queued",
        Status::Sent => "sent",
        Status::Failed => "failed",
        Status::Cancelled => "cancelled",
    }
}

fn draft(message: &Message) -> api::Mail {
    let content = match &message.content {
        Content::Text { subject: text, .. } | Content::Invoice(text) => text.clone(),
        Content::RateNotice { deck, .. } => format!("Rate notice for {deck}"),
        Content::Voicemail { user, .. } => format!("Voicemail for {user}"),
    };
    let (to, account) = (message.to.clone(), message.account.clone());
    api::Mail { status: "draft".to_owned(), to, account, content, ..api::Mail::default() }
}

fn shown(mail: &Mail) -> api::Mail {
    api::Mail {
        id: mail.id,
        status: status(mail).to_owned(),
        attempts: mail.attempts,
        attempted: mail.attempted_ms.map(|at| api::show_time(Wall(at))),
        error: mail.error.clone(),
        ..draft(&mail.message)
    }
}
