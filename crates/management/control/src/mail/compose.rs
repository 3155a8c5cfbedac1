//! Writes the subject, text and attachments of a queued message.

use crate::changes::decks;
use crate::invoices::invoice_files::{file_name, find_logo};
use api::{NoticeQuery, Principal, Problem, RateNotice, SheetFormat};
use documents::{InvoiceFileFormat, Logo};
use futures_util::future::BoxFuture;
use ledger::BillingRecord;
use ledger::credit::{Day, Money};
use mail_queue::{Content, Message};
use raft_store::Handle;
use schema::{Account, Billing};
use smtp::{Attachment, Email};
use std::fmt::Write as _;
use std::sync::Arc;

/// Reads a voicemail as a WAV file.
pub(crate) type VoicemailReader<'a> =
    &'a (dyn Fn(mailboxes::Message) -> BoxFuture<'a, Result<Vec<u8>, Problem>> + Sync);

pub(super) async fn email(
    tables: &Handle,
    audio: Option<VoicemailReader<'_>>,
    message: &Message,
) -> Result<Email, Problem> {
    match &message.content {
        Content::Text { subject, body } => {
            Ok(Email { subject: subject.clone(), body: body.clone(), ..Email::default() })
        }
        Content::Voicemail { user, id } => {
            let found = tables.mailbox(user).and_then(|mailbox| mailbox.find(id).cloned()).zip(audio);
            let (found, audio) = found.ok_or_else(|| Problem::new(404, "the voicemail has been deleted"))?;
            let bytes = audio(found.clone()).await?;
            Ok(voicemail(user, &found, bytes))
        }
        Content::Invoice(number) => {
            let record = tables.billing_record(number).await?;
            let logo = record.as_ref().and_then(|record| find_logo(tables, &record.account));
            supervise::blocking(move || {
                invoice(record.as_ref(), logo.as_ref()).map_err(|error| Problem::new(500, error.to_string()))
            })
            .await
        }
        Content::RateNotice { deck, since } => {
            rate_notice(tables, message.account.as_deref().unwrap_or_default(), deck, since).await
        }
    }
}

fn voicemail(user: &str, message: &mailboxes::Message, bytes: Vec<u8>) -> Email {
    let caller = if message.caller.is_empty() { "a withheld number" } else { &message.caller };
    let (time, seconds) = (api::show_time(message.received).replace('T', " "), message.duration_ms.div_ceil(1000));
    Email {
        from_name: None,
        subject: format!("Voicemail from {caller}"),
        body: format!(
            "A message from {caller} is attached.\n\nMailbox: {user}\nTime: {time:.16} UTC\nLength: {seconds} s\n"
        ),
        attachments: vec![Attachment { name: "voicemail.wav".to_owned(), media_type: "audio/wav", bytes }],
    }
}

fn invoice(record: Option<&BillingRecord>, logo: Option<&Logo>) -> Result<Email, Box<dyn std::error::Error>> {
    let _low = raft_store::LowThreadPriorityGuard::begin();
    let invoice = record.map(invoicing::invoice_of).transpose()?.flatten().ok_or("the invoice does not exist")?;
    let attach = |format: InvoiceFileFormat| {
        let (name, media_type) = (file_name(&invoice, format), format.media_type());
        format.render_with_logo(&invoice, logo).map(|bytes| Attachment { name, media_type, bytes })
    };
    let mut attachments = vec![attach(InvoiceFileFormat::Pdf)?];
    // An invoice never changes, so waiting would not help one that EN 16931 cannot represent.
    match attach(InvoiceFileFormat::Xml) {
        Ok(xml) => attachments.push(xml),
        Err(error) => tracing::warn!(invoice = &*invoice.number, %error, "mail: sending an invoice without its XML"),
    }
    let subject = format!("{} from {}", documents::title(&invoice), invoice.seller.name);
    Ok(Email { subject, body: documents::cover_letter(&invoice), from_name: Some(invoice.seller.name), attachments })
}

async fn rate_notice(tables: &Handle, account: &str, deck: &str, since: &str) -> Result<Email, Problem> {
    // Read as the customer, who may have moved to another deck while the mail was queued.
    let customer = Principal {
        token: String::new(),
        role: None,
        scopes: Vec::new(),
        account: Some(account.to_owned()),
        expires: None,
    };
    let view = tables.view();
    let RateNotice { currency, new, increased, decreased, closed, removed, .. } =
        decks::notice_counts(Arc::clone(&view), &customer, deck, Some(since)).await?;
    let query = NoticeQuery { since: Some(since.to_owned()), format: Some(SheetFormat::Xlsx) };
    let decks::Download { media_type, file_name, bytes } = decks::notice(view, &customer, deck, query).await?;
    let body = format!(
        "The prices of your account {account} change. The attached sheet lists each change in {currency}, with the time \
         in UTC at which it takes effect. All other prices stay the same.\n\n\
         Increases: {increased}\nDecreases: {decreased}\nNew prefixes: {new}\nClosed prefixes: {closed}\n\
         Removed prefixes: {removed}\n"
    );
    let attachments = vec![Attachment { name: file_name.unwrap_or_default(), media_type, bytes }];
    Ok(Email { from_name: None, subject: format!("Rate notice for account {account}"), body, attachments })
}

pub(super) fn low_balance(account: &Account, balance: &str, below: &str, next_fees: Option<(Day, Money)>) -> Content {
    let (name, currency) = (&account.name, account.currency);
    let mut body =
        format!("The balance of your account {name} has fallen below {below} {currency}, to {balance} {currency}.\n");
    if let Some((day, fees)) = next_fees.filter(|(_, fees)| *fees > Money::ZERO) {
        let _ = writeln!(body, "Fees of {} {currency} will be due on {day}.", ledger::shown(fees, Some(currency)));
    }
    if account.billing == Billing::Prepaid || account.credit_limit.is_some() {
        body += "\nPlease make a payment, so that your calls are not interrupted.\n";
    }
    Content::Text { subject: format!("Low balance on account {name}"), body }
}
