//! Administration of the console's logins, and the audit log. The caller checks the scope.

use access::logins::{
    AuditEntry, ExpiringSecret, Login, LoginChange, LoginChangeOutcome, LoginOperation, MAX_LOGINS, SignInPolicy,
};
use api::{Code, Invitation, LoginPolicy, NewLogin, Problem, Role, now, show_time};
use primitives::clock::Wall;
use raft_store::Handle;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use std::net::IpAddr;
use std::time::Duration;

/// How long an invitation works.
const INVITATION_LIFETIME: Duration = Duration::from_secs(3 * 24 * 3600);
/// The most characters of an action in the audit log.
const MAX_AUDIT_ACTION_CHARS: usize = 300;

/// A secret of 256 random bits, as hexadecimal digits.
#[must_use]
pub fn random_secret() -> String {
    access::tokens::hash(&StdRng::from_os_rng().random::<[u8; 32]>())
}

/// A new secret, and its stored form.
#[must_use]
pub fn ticket(lifetime: Duration) -> (String, ExpiringSecret) {
    let (secret, expires) = (random_secret(), Wall(now().0 + lifetime.as_secs() * 1000));
    let hash = access::tokens::hash(secret.as_bytes());
    (secret, ExpiringSecret { hash, expires })
}

/// A login as it is listed.
#[must_use]
pub fn listed(login: &Login) -> api::Login {
    let state = match &login.invitation {
        None => "active",
        Some(invitation) if now() < invitation.expires => "invited",
        Some(_) => "expired",
    };
    api::Login {
        name: login.name.clone(),
        role: login.role.clone(),
        account: login.account.clone(),
        state: state.to_owned(),
        totp: login.totp.is_some(),
        sso: login.subject.is_some(),
        last_login: login.last_login.map(show_time),
    }
}

/// The rules for all logins.
#[must_use]
pub fn policy(tables: &Handle) -> LoginPolicy {
    let store = tables.logins();
    let roles = Role::ALL.into_iter().filter(|role| store.policy.second_factor.contains(role.as_str()));
    LoginPolicy { second_factor: roles.collect() }
}

/// The address that the customer `account` opens, without a final slash. `configured` is the node's `[http.portal] url`. A request's
/// Host header is no substitute, because the sender of the request chooses it.
#[must_use]
pub fn portal_url(tables: &Handle, configured: Option<&str>, account: Option<&str>) -> Option<String> {
    let view = tables.view();
    let url_of = |reseller: Option<&str>| view.tables().brand_owned_by(reseller)?.portal_url.as_deref();
    let reseller = account.and_then(|name| view.tables().parent_of(name));
    let url = reseller.and_then(|name| url_of(Some(name))).or(configured).or_else(|| url_of(None))?;
    Some(url.trim_end_matches('/').to_owned())
}

/// Completes a customer's invitation with the portal's URL, since customers may be unable to reach the console's.
#[must_use]
pub fn with_portal_url(invitation: Invitation, tables: &Handle, portal: Option<&str>) -> Invitation {
    let account = tables.logins().logins.get(&invitation.name).and_then(|login| login.account.clone());
    let url = account.and_then(|account| portal_url(tables, portal, Some(&account))).map(|url| url + &invitation.path);
    Invitation { url, ..invitation }
}

/// Changes the logins on behalf of one client, and records that in the audit log.
#[derive(Clone)]
pub struct AuditedLoginEditor {
    /// The replicated tables.
    pub tables: Handle,
    /// The name of the client's login or token.
    pub by: String,
    /// The client's address.
    pub address: Option<IpAddr>,
}

impl AuditedLoginEditor {
    /// Creates a login without a password.
    ///
    /// # Errors
    /// The name, role or account is invalid, the name is taken, or the cluster has no quorum.
    pub async fn create(&self, NewLogin { name, role, account }: NewLogin) -> Result<Invitation, Problem> {
        check_name(&name)?;
        let action = format!("Created the login {name} as {}", described(role, account.as_deref())?);
        let role = role.as_str().to_owned();
        self.invite(name, &action, |invitation| LoginOperation::Create { role, account, invitation }).await
    }

    /// Removes the password, second factor and sessions of a login.
    ///
    /// # Errors
    /// There is no such login, it uses single sign-on, or the cluster has no quorum.
    pub async fn reset(&self, name: &str) -> Result<Invitation, Problem> {
        self.require_password_login(name)?;
        self.invite(name.to_owned(), &format!("Reset the login {name}"), |invitation| LoginOperation::Reset {
            invitation,
        })
        .await
    }

    /// Changes the role of a login.
    ///
    /// # Errors
    /// As [`AuditedLoginEditor::create`] and [`AuditedLoginEditor::reset`].
    pub async fn set_role(&self, name: &str, role: Role, account: Option<String>) -> Result<(), Problem> {
        self.require_password_login(name)?;
        let action = format!("Changed the login {name} to {}", described(role, account.as_deref())?);
        self.change(name, LoginOperation::SetRole { role: role.as_str().to_owned(), account }, &action).await
    }

    /// Deletes a login, which ends its sessions.
    ///
    /// # Errors
    /// There is no such login, or the cluster has no quorum.
    pub async fn delete(&self, name: &str) -> Result<(), Problem> {
        self.change(name, LoginOperation::Delete, &format!("Deleted the login {name}")).await
    }

    /// Replaces the rules for all logins, also for their open sessions.
    ///
    /// # Errors
    /// A member runs an older release, or the cluster has no quorum.
    pub async fn set_policy(&self, policy: &LoginPolicy) -> Result<(), Problem> {
        let roles: Vec<&str> = policy.second_factor.iter().map(|role| role.as_str()).collect();
        let action = match roles.is_empty() {
            true => "Made the second factor optional".to_owned(),
            false => format!("Required a second factor of {}", roles.join(", ")),
        };
        let policy = SignInPolicy { second_factor: roles.into_iter().map(str::to_owned).collect() };
        self.submit(None, Some(policy), &action).await?;
        Ok(())
    }

    fn require_password_login(&self, name: &str) -> Result<(), Problem> {
        if self.tables.logins().logins.get(name).is_some_and(|login| login.subject.is_some()) {
            let hint = "change its password or role at the identity provider; deleting the login ends its sessions";
            return Err(Problem::new(409, format!("the login `{name}` uses single sign-on")).hint(hint));
        }
        Ok(())
    }

    pub(crate) async fn invite(
        &self,
        name: String,
        action: &str,
        operation: impl FnOnce(ExpiringSecret) -> LoginOperation,
    ) -> Result<Invitation, Problem> {
        let (code, invitation) = ticket(INVITATION_LIFETIME);
        let expires = show_time(invitation.expires);
        self.change(&name, operation(invitation), action).await?;
        Ok(Invitation { path: format!("/welcome?code={}:{code}", name.replace('+', "%2B")), url: None, name, expires })
    }

    /// Applies an operation to a login.
    ///
    /// # Errors
    /// The operation is refused, or the cluster has no quorum.
    pub async fn change(&self, name: &str, operation: LoginOperation, action: &str) -> Result<(), Problem> {
        Err(match self.submit(Some((name.to_owned(), operation)), None, action).await? {
            LoginChangeOutcome::Done => return Ok(()),
            LoginChangeOutcome::NameTaken => Problem::new(409, format!("the login `{name}` already exists"))
                .code(Code::AlreadyExists)
                .field("name")
                .hint("choose another name, or reset that login"),
            LoginChangeOutcome::NoLogin => {
                Problem::new(404, format!("there is no login `{name}`")).hint("check the name")
            }
            LoginChangeOutcome::NoAccount => {
                Problem::new(422, "there is no such account").field("account").hint("create the account first")
            }
            LoginChangeOutcome::Stale => {
                Problem::new(409, "the code was already used, or the password has just changed").hint("try again")
            }
            LoginChangeOutcome::Full => {
                Problem::new(409, format!("the cluster has reached its limit of {MAX_LOGINS} logins"))
                    .hint("delete logins that are no longer used")
            }
        })
    }

    /// Appends to the audit log. If that fails, the action is only in this node's log.
    pub async fn record(&self, action: &str) {
        // `submit` has logged the action and the failure.
        let _ = self.submit(None, None, action).await;
    }

    async fn submit(
        &self,
        login: Option<(String, LoginOperation)>,
        policy: Option<SignInPolicy>,
        action: &str,
    ) -> Result<LoginChangeOutcome, raft_store::TableStoreError> {
        let action: String = action.chars().take(MAX_AUDIT_ACTION_CHARS).collect();
        let (by, address) = (self.by.clone(), self.address.map(|ip| ip.to_string()).unwrap_or_default());
        let entry = AuditEntry { at: now(), by: by.clone(), address: address.clone(), action: action.clone() };
        let id = StdRng::from_os_rng().random();
        let result = self.tables.submit(LoginChange { id, entry, login, policy }).await;
        match &result {
            Ok(LoginChangeOutcome::Done) => tracing::info!(by, address, action, "audit: recorded an action"),
            Ok(_) => {}
            Err(error) => tracing::warn!(by, address, action, %error, "audit: failed to replicate an action"),
        }
        result
    }
}

pub(crate) fn check_name(name: &str) -> Result<(), Problem> {
    if access::tokens::is_valid_name(name) && name == name.to_ascii_lowercase() {
        return Ok(());
    }
    let hint = format!("use up to {} lower-case letters, digits and `-_.@`", access::tokens::MAX_TOKEN_NAME_BYTES);
    Err(Problem::new(422, "this is not a valid login name").field("name").hint(hint))
}

/// The role with its account, as text. Fails unless exactly the role `customer` has an account.
fn described(role: Role, account: Option<&str>) -> Result<String, Problem> {
    let invalid = |what: &str, hint: &str| Problem::new(422, what).field("account").hint(hint);
    match (role == Role::Customer, account) {
        (true, Some(account)) => Ok(format!("customer of {account}")),
        (false, None) => Ok(role.as_str().to_owned()),
        (true, None) => Err(invalid("a login with the role `customer` needs an account", "name the account")),
        (false, Some(_)) => Err(invalid("only a login with the role `customer` has an account", "leave it out")),
    }
}
