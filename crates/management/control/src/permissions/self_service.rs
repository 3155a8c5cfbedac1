//! The logins that customers manage themselves: invitations of colleagues, and forgotten passwords.
//!
//! Login names are global, so a customer who chose them could probe or take those of others. An address therefore
//! becomes a login's name only when its owner accepts a mailed invitation, which until then is the login
//! `ADDRESS~ACCOUNT`. Without mail, the name is `ACCOUNT.NAME`.
//!
//! `portal` is the node's `[http.portal] url` throughout. The callers check the scopes of staff.

use crate::logins::{AuditedLoginEditor, check_name, portal_url, ticket, with_portal_url};
use crate::resellers::{manages_account, resolve_account_filter};
use crate::{mail, permissions::visibility};
use access::logins::{Login, LoginOperation};
use api::{Code, Invitation, NewLogin, Principal, Problem, Role};
use raft_store::Handle;
use schema::{CustomerRight, Tables};
use std::time::Duration;

/// The number of an account's logins from which its customer may add no more.
const MAX_SELF_SERVICE_LOGINS: usize = 50;
/// The most invitations that are mailed for an account per UTC day, so that the portal is no tool for spam.
const INVITATIONS_PER_DAY: usize = 50;
/// Separates the address from the account in the name of a mailed invitation. No other login's name has it.
const INVITATION_SEPARATOR: char = '~';
/// How long the link for a forgotten password works.
const RESET_LINK_LIFETIME: Duration = Duration::from_secs(3600);

/// The name under which `account` knows its provider or reseller.
#[must_use]
pub fn provider_name<'t>(tables: &'t Tables, account: Option<&str>) -> &'t str {
    tables.brand_name_for(account).unwrap_or("Tandem")
}

/// The start of the links in mail to `account`; `None` if no such mail can be sent.
#[must_use]
pub fn mail_origin(tables: &Handle, portal: Option<&str>, account: Option<&str>) -> Option<String> {
    portal_url(tables, portal, account).filter(|_| !tables.view().tables().mailers().is_empty())
}

/// Creates a login. A customer can only invite a colleague, and a reseller also a user of one of its customers. Their
/// link is mailed instead of returned if possible.
///
/// # Errors
/// As [`AuditedLoginEditor::create`]. For a customer also 403 without the right or beyond its limits.
pub async fn invite(
    auditor: &AuditedLoginEditor,
    by: &Principal,
    login: NewLogin,
    portal: Option<&str>,
) -> Result<Invitation, Problem> {
    let tables = &auditor.tables;
    let Some(inviter) = by.account.as_deref() else {
        return Ok(with_portal_url(auditor.create(login).await?, tables, portal));
    };
    let (name, today) = (login.name.clone(), format!("invitation {inviter} {} ", api::now().0 / 86_400_000));
    let account = &resolve_managed_account(tables, by, login.account.clone())?.unwrap_or_default();
    check_colleague(tables, by, account, &login, &today)?;
    let Some(origin) = mail_origin(tables, portal, Some(account)) else {
        let own = tables.view().account(account).map(|row| row.prefixed(name.split('@').next().unwrap_or_default()));
        let name = own.unwrap_or_default().to_ascii_lowercase().replace('+', "_");
        check_name(&name)?;
        return Ok(with_portal_url(add_colleague(auditor, account, name).await?, tables, portal));
    };
    if !schema::is_mail_address(&name) {
        return Err(Problem::new(422, "this is not a mail address").field("name").hint("write it as anna@example.com"));
    }
    check_name(&name)?;
    if tables.logins().logins.get(&name).is_some_and(|known| known.account.as_ref() == Some(account)) {
        return Err(already_listed());
    }
    let invitation = add_colleague(auditor, account, format!("{name}{INVITATION_SEPARATOR}{account}")).await?;
    let provider = provider_name(tables.view().tables(), Some(account)).to_owned();
    let body = format!(
        "You are invited to manage the account {account} at {provider}. Choose your password within three days:\n\n\
         {origin}{}\n\nIf you did not expect this invitation, ignore it.\n",
        invitation.path
    );
    let (key, subject) = (format!("{today}{}", api::now().0), format!("Your login at {provider}"));
    if let Err(problem) = mail::send_text(tables, key, (account, &name), (subject, body)).await {
        // Nobody has the link, and the login would block the next attempt.
        auditor.delete(&invitation.name).await?;
        return Err(problem);
    }
    Ok(Invitation { path: String::new(), ..invitation })
}

async fn add_colleague(auditor: &AuditedLoginEditor, account: &str, name: String) -> Result<Invitation, Problem> {
    let (action, role) = (format!("Invited {} to {account}", sign_in_name(&name)), Role::Customer.as_str().to_owned());
    let operation = |invitation| LoginOperation::Create { role, account: Some(account.to_owned()), invitation };
    let created = auditor.invite(name, &action, operation).await;
    created.map_err(|problem| if problem.code == Code::AlreadyExists { already_listed() } else { problem })
}

fn already_listed() -> Problem {
    let problem = Problem::new(409, "this colleague is already in your list").code(Code::AlreadyExists);
    problem.field("name").hint("remove the entry to send a new invitation")
}

/// The name with which the user of a login signs in, once it has accepted its invitation.
#[must_use]
pub fn sign_in_name(login: &str) -> &str {
    login.split_once(INVITATION_SEPARATOR).map_or(login, |(address, _)| address)
}

/// The login for which the holder of an invitation sets a password. A mailed invitation now takes its address as name.
///
/// # Errors
/// 409 if the address has another login, or the cluster has no quorum.
pub async fn claim(auditor: &AuditedLoginEditor, invited: Login) -> Result<Login, Problem> {
    let address = sign_in_name(&invited.name);
    let Some(invitation) = invited.invitation.clone().filter(|_| address != invited.name) else { return Ok(invited) };
    let operation = LoginOperation::Create { role: invited.role.clone(), account: invited.account.clone(), invitation };
    match auditor.change(address, operation, "Accepted an invitation").await {
        // An interrupted attempt may have created it.
        Err(problem) if problem.code == Code::AlreadyExists => {}
        created => created?,
    }
    auditor.tables.read_index().await?;
    let login = auditor.tables.logins().logins.get(address).filter(|it| it.invitation == invited.invitation).cloned();
    let taken = || Problem::new(409, "your address already has a login").hint("ask for an invitation to another one");
    let login = login.ok_or_else(taken)?;
    auditor.delete(&invited.name).await?;
    Ok(login)
}

/// The account whose logins a request concerns; `None` for all. A customer needs the right for its own.
///
/// # Errors
/// 403 without that right, or for an account that is neither the principal's nor one of its customers.
pub fn resolve_managed_account(
    tables: &Handle,
    by: &Principal,
    requested: Option<String>,
) -> Result<Option<String>, Problem> {
    let view = tables.view();
    if !requested.as_deref().is_some_and(|account| manages_account(view.tables(), by, account)) {
        visibility::require(&view, by, CustomerRight::Colleagues)?;
    }
    resolve_account_filter(view.tables(), by, requested)
}

/// `today` is the start of the keys of the invitations that were mailed today.
fn check_colleague(
    tables: &Handle,
    by: &Principal,
    account: &str,
    login: &NewLogin,
    today: &str,
) -> Result<(), Problem> {
    if login.role != Role::Customer {
        return Err(Problem::new(403, "a colleague must have the role `customer`").field("role"));
    }
    if by.expires.is_some() {
        return Err(Problem::new(403, "the login would outlast your token").hint("invite the colleague in the portal"));
    }
    if tables.logins().logins.values().filter(|other| other.account.as_deref() == Some(account)).count()
        >= MAX_SELF_SERVICE_LOGINS
    {
        return Err(
            Problem::new(403, format!("the account has {MAX_SELF_SERVICE_LOGINS} logins")).hint("remove one first")
        );
    }
    if tables.mail().mails.values().filter(|mail| mail.message.key.starts_with(today)).count() >= INVITATIONS_PER_DAY {
        return Err(Problem::new(403, "your account has sent too many invitations").hint("try again tomorrow"));
    }
    Ok(())
}

/// Deletes a login, which for a customer must be one of its account or of its own customers.
///
/// # Errors
/// As [`AuditedLoginEditor::delete`], and 403 for a customer without the right.
pub async fn remove(auditor: &AuditedLoginEditor, by: &Principal, name: &str) -> Result<(), Problem> {
    auditor.tables.read_index().await?;
    let view = auditor.tables.view();
    let owner = auditor.tables.logins().logins.get(name).and_then(|login| login.account.clone());
    if owner.as_deref().is_some_and(|account| manages_account(view.tables(), by, account)) {
        return auditor.delete(name).await;
    }
    visibility::require(&view, by, CustomerRight::Colleagues)?;
    if !by.sees(owner.as_deref()) {
        return Err(Problem::new(404, format!("there is no login `{name}`")).hint("check the name"));
    }
    auditor.delete(name).await
}

/// Mails a link for a new password, if `name` is a customer's login and has not had one recently. The result and its
/// delay show whether the login exists, so the client must learn neither.
///
/// # Errors
/// The cluster has no quorum, a member runs an older release, or the mail queue is full.
pub async fn offer_recovery(auditor: &AuditedLoginEditor, name: &str, portal: Option<&str>) -> Result<(), Problem> {
    let (tables, (code, recovery)) = (&auditor.tables, ticket(RESET_LINK_LIFETIME));
    let login = tables.logins().logins.get(name).filter(|login| login.may_recover_with(&recovery)).cloned();
    let Some(account) = login.and_then(|login| login.account).filter(|_| schema::is_mail_address(name)) else {
        return Ok(());
    };
    let Some(origin) = portal_url(tables, portal, Some(&account)) else { return Ok(()) };
    let key = format!("recovery {}", recovery.expires.0);
    auditor
        .change(name, LoginOperation::OfferRecovery { recovery }, &format!("Asked for a new password for {name}"))
        .await?;
    let provider = provider_name(tables.view().tables(), Some(&account)).to_owned();
    let body = format!(
        "To choose a new password for your login at {provider}, open this link within an hour:\n\n\
         {origin}/reset?code={name}:{code}\n\nIf you did not ask for it, ignore this message. Your password still works.\n"
    );
    mail::send_text(tables, key, (&account, name), (format!("Reset your password at {provider}"), body)).await
}
