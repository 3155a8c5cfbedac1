//! Commits what a MESSAGE changes, and delivers stored texts.
//!
//! A text is deleted only after a phone has accepted it. If its node fails in between, it is sent again with the same
//! Call-ID, by which a phone can recognise it.

use crate::clients::ClientTransactions;
use crate::random;
use crate::registrations::user_aor;
use ::call::input::NextHop;
use bytes::Bytes;
use messaging::{Change, ChangeOutcome, Text};
use placement::shard_of;
use schema::User;
use sip::{MessageBuilder, Method, Name};
use std::sync::Arc;
use std::time::Duration;

/// How often a change that concludes a text is tried, which takes about an hour without quorum.
const MAX_TEXT_MESSAGE_COMMIT_ATTEMPTS: u32 = 600;
const TEXT_MESSAGE_COMMIT_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Commits a change; `None` if that has failed, although it may still be applied.
pub(crate) async fn commit_change(tables: &raft_store::Handle, change: Change) -> Option<ChangeOutcome> {
    // A sender waits for the other changes, and gets an error response if one fails.
    let attempts = if matches!(change, Change::Settle { .. } | Change::Delete { .. }) {
        MAX_TEXT_MESSAGE_COMMIT_ATTEMPTS
    } else {
        1
    };
    for left in (0..attempts).rev() {
        match tables.submit(change.clone()).await {
            Ok(outcome) => {
                if outcome == ChangeOutcome::Full && matches!(change, Change::Store(_)) {
                    metrics::counter!("tandem_texts_refused_total").increment(1);
                }
                return Some(outcome);
            }
            Err(_) if left > 0 => tokio::time::sleep(TEXT_MESSAGE_COMMIT_RETRY_DELAY).await,
            Err(error) if attempts > 1 => tracing::warn!(%error, ?change, "texts: failed to record a text's result"),
            Err(error) => tracing::debug!(%error, "texts: failed to store or charge a text; it is rejected"),
        }
    }
    None
}

/// Sends a user's stored texts to its phones, oldest first. Returns `false` if that should be repeated soon. A text
/// that the phones reject stays for the next registration, and does not hold up the others.
pub(crate) async fn deliver_stored_texts(clients: &Arc<ClientTransactions>, user: &User, hops: &[NextHop]) -> bool {
    let tables = &clients.sip_sender.tables;
    let shard = shard_of(&user_aor(user));
    if hops.is_empty() {
        return true;
    }
    let waiting: Vec<u64> = tables.messaging().texts(&user.name).map(|text| text.id).collect();
    for id in waiting {
        // Without its lease, this node could not delete the text, and another may be delivering it.
        if !clients.sip_sender.cluster.may_serve_shard(shard, supervise::now().mono) {
            return false;
        }
        let text = tables.messaging().texts(&user.name).find(|text| text.id == id).cloned();
        let Some(text) = text else { continue };
        let mut forks =
            clients.send_to_each_contact(Method::Message, hops, |request, _, host| write_message(request, &text, host));
        let mut is_accepted = false;
        let mut is_rejected = false;
        while !is_accepted && let Some(code) = forks.join_next().await {
            is_accepted = matches!(code, Ok(Some(200..300)));
            is_rejected |= matches!(code, Ok(Some(_)));
        }
        forks.detach_all();
        if is_accepted {
            commit_change(tables, Change::Delete { user: user.name.clone(), id }).await;
        } else if !is_rejected {
            return false;
        }
    }
    true
}

fn write_message(request: MessageBuilder, text: &Text, host: &str) -> Bytes {
    let from = match &*text.from {
        "" => "\"Anonymous\" <sip:anonymous@anonymous.invalid>".to_owned(),
        user => format!("{}<sip:{user}@{host}>", text.display),
    };
    let mut request = request
        .header(Name::From, format_args!("{from};tag={:x}", random::seed()))
        .header(Name::To, format_args!("<sip:{}@{host}>", text.to))
        .header(Name::CallId, format_args!("t{:016x}", text.id));
    // RFC 3428 §7: the phone shows when the text was sent.
    if let Some(sent) = i64::try_from(text.at.0).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok()) {
        request.add(Name::Date, sent.strftime("%a, %d %b %Y %H:%M:%S GMT"));
    }
    text.encoding.iter().for_each(|encoding| request.add(Name::ContentEncoding, encoding));
    request.finish_with(&text.content_type, &text.body)
}
