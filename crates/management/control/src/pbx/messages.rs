//! The presence and the stored texts of an account's SIP users.

use crate::ControlPlane;
use api::{AccountPresence, NewTextMessage, Principal, Problem, TextMessage, TextMessages, UserPresence};
use messaging::{Change, ChangeOutcome, MwiSummary, Presence, Text};
use raft_store::Handle;
use schema::User;
use std::sync::Arc;

/// The most characters of a text from the API.
const MAX_TEXT_MESSAGE_CHARS: usize = 1_000;

/// An account's users by name. Another customer's account gets the same answer as one that does not exist.
fn users(tables: &Handle, principal: &Principal, account: &str) -> Result<Vec<Arc<User>>, Problem> {
    let view = tables.view();
    if view.account(account).is_none() || !principal.sees(Some(account)) {
        return Err(Problem::new(404, format!("there is no account {account}")));
    }
    let mut users = view.users_of_account(account).to_vec();
    users.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(users)
}

/// The presence of an account's users.
///
/// # Errors
/// 404 for an unknown account.
pub async fn presence(
    control: &dyn ControlPlane,
    tables: &Handle,
    principal: &Principal,
    account: &str,
) -> Result<AccountPresence, Problem> {
    let users = users(tables, principal, account)?;
    let states = control.presence(users.clone()).await?;
    let shown = |(user, (presence, mailbox)): (Arc<User>, (Presence, MwiSummary))| UserPresence {
        user: user.name.to_string(),
        status: presence.status.name().to_owned(),
        note: (!presence.note.is_empty()).then_some(presence.note),
        new_voicemails: mailbox.new,
    };
    Ok(AccountPresence { users: users.into_iter().zip(states).map(shown).collect() })
}

fn listed(text: &Text) -> TextMessage {
    TextMessage {
        id: format!("{:016x}", text.id),
        from: (!text.from.is_empty()).then(|| text.from.clone()),
        to: text.user.to_string(),
        at: api::show_time(text.at),
        bytes: text.body.len() as u64,
    }
}

/// The texts that wait for an account's users.
///
/// # Errors
/// 404 for an unknown account.
pub fn list(tables: &Handle, principal: &Principal, account: &str) -> Result<TextMessages, Problem> {
    let (users, store) = (users(tables, principal, account)?, tables.messaging());
    let mut texts: Vec<&Text> = users.iter().flat_map(|user| store.texts(&user.name)).collect();
    texts.sort_by_key(|text| text.at);
    Ok(TextMessages { messages: texts.into_iter().map(listed).collect() })
}

/// Stores a text between two users of an account. It is delivered as soon as the recipient is registered.
///
/// # Errors
/// The request is invalid, the account is suspended, there is no room, or the cluster has no quorum.
pub async fn send(
    tables: &Handle,
    principal: &Principal,
    account: &str,
    new: NewTextMessage,
) -> Result<TextMessage, Problem> {
    let users = users(tables, principal, account)?;
    let find = |field: &str, name: &str| {
        let unknown = || Problem::new(422, format!("account {account} has no SIP user {name}")).field(field);
        users.iter().find(|user| *user.name == *name).ok_or_else(unknown)
    };
    let (from, to) = (find("from", &new.from)?, find("to", &new.to)?);
    if new.text.trim().is_empty() || new.text.chars().count() > MAX_TEXT_MESSAGE_CHARS {
        return Err(
            Problem::new(422, format!("a text must have 1 to {MAX_TEXT_MESSAGE_CHARS} characters")).field("text")
        );
    }
    if tables.view().is_suspended(to.account.as_ref()) {
        return Err(Problem::new(409, format!("account {account} is suspended")));
    }
    let text = Text {
        id: rand::random(),
        user: to.name.clone(),
        account: to.account.clone(),
        display: String::new(),
        from: from.extension.as_ref().map_or(from.login(), |extension| extension.as_str()).to_owned(),
        to: to.login().to_owned(),
        at: api::now(),
        content_type: "text/plain".to_owned(),
        encoding: None,
        body: new.text.into_bytes(),
    };
    let stored = listed(&text);
    if tables.submit(Change::Store(Box::new(text))).await? != ChangeOutcome::Done {
        let hint = "delete waiting texts, or register a phone that receives them";
        return Err(Problem::new(409, format!("no more texts can be stored for {}", new.to)).hint(hint));
    }
    Ok(stored)
}

/// Deletes a waiting text.
///
/// # Errors
/// The account has no such text, or the cluster has no quorum.
pub async fn delete(tables: &Handle, principal: &Principal, account: &str, id: &str) -> Result<(), Problem> {
    let found = list(tables, principal, account)?.messages.into_iter().find(|text| text.id == id);
    let Some((text, id)) = found.zip(u64::from_str_radix(id, 16).ok()) else {
        return Err(Problem::new(404, format!("no text {id} is waiting")).hint("it may have been delivered"));
    };
    tables.submit(Change::Delete { user: text.to.into(), id }).await?;
    Ok(())
}

/// Deletes the waiting texts from and to a number that is being erased.
pub(crate) async fn erase(tables: &Handle, number: &str) -> Result<(), Problem> {
    let (view, digits) = (tables.view(), cdr::digits_to_erase(number).map_err(crate::cdr_search::problem)?);
    let has_number = |text: &&Text| {
        // A text has its numbers in its recipient's format.
        let notation = view.user(&text.user).map(|user| view.notation(routing::CallOrigin::User(user)));
        [&text.from, &text.to].into_iter().any(|written| {
            let normalised = notation.as_ref().and_then(|notation| trunk::translate::shown(written, notation));
            normalised.iter().chain([written]).any(|form| form.ends_with(digits.as_str()))
        })
    };
    let delete = |text: &Text| Change::Delete { user: text.user.clone(), id: text.id };
    let changes: Vec<Change> = tables.messaging().all_texts().filter(has_number).map(delete).collect();
    for change in changes {
        tables.submit(change).await?;
    }
    Ok(())
}
