//! Creates, lists and revokes API tokens, for staff and for customers. The callers check the scopes of staff.

use crate::permissions::visibility;
use access::tokens::{ChangeStamp, MAX_TOKEN_NAME_BYTES, MAX_TOKENS, Token, TokenChange, TokenChangeOutcome};
use api::{Code, CreatedToken, NewToken, Principal, Problem, Role, now, parse_time, show_time, span_ms};
use primitives::clock::Wall;
use raft_store::Handle;
use rand::{Rng as _, SeedableRng as _};
use schema::CustomerRight;

/// The latest expiry, 9999-01-01, so that it can be written in RFC 3339.
const LATEST_TOKEN_EXPIRY: Wall = Wall(253_370_764_800_000);
/// The number of an account's active tokens from which its customer may create no more.
const ACCOUNT_TOKENS_MAX: usize = 20;

/// A token with a role of the staff is the provider's, even if it is limited to the account.
fn is_visible(by: &Principal, token: &Token) -> bool {
    by.account.is_none() || (by.account == token.account && token.role == Role::Customer.as_str())
}

/// Up to `most` of the tokens that the principal may see and that `selects` accepts, following the name `after`.
///
/// # Errors
/// 403 for a customer without the right.
pub fn list(
    tables: &Handle,
    by: &Principal,
    (after, most): (Option<&str>, usize),
    selects: impl Fn(&Token) -> bool,
) -> Result<Vec<api::Token>, Problem> {
    visibility::require(&tables.view(), by, CustomerRight::ApiKeys)?;
    let (stored, now) = (tables.tokens(), now());
    let found = stored.after(after).filter(|token| is_visible(by, token) && selects(token));
    Ok(found.take(most).map(|token| shown(by, token, now)).collect())
}

/// Creates a token. A customer's is named `ACCOUNT.NAME`. `is_reserved` recognises the names of node.toml's tokens.
///
/// # Errors
/// 403 if a customer lacks the right or asks for more than it has, 409 if the name is taken, and 422 for a wrong field.
pub async fn create(
    tables: &Handle,
    by: &Principal,
    request: NewToken,
    is_reserved: impl Fn(&str) -> bool,
) -> Result<CreatedToken, Problem> {
    let NewToken { name, role, account, expires } = confined(tables, by, request)?;
    if !access::tokens::is_valid_name(&name) {
        let hint =
            format!("use up to {MAX_TOKEN_NAME_BYTES} letters, digits and `-_.@`, starting with a letter or digit");
        return Err(invalid("name", "this is not a valid token name").hint(hint));
    }
    if role == Role::Customer && account.is_none() {
        return Err(invalid("account", "a token with the role `customer` needs an account").hint("name the account"));
    }
    let now = now();
    let expires = expires.map(|text| expiry(&text, now)).transpose()?.or(by.expires);
    if let Some(own) = by.expires.filter(|own| expires > Some(*own)) {
        let what = format!("the token would outlast yours, which expires at {}", show_time(own));
        return Err(Problem::new(403, what).field("expires").hint("leave `expires` out, or create it in the portal"));
    }
    let secret = access::tokens::secret(rand::rngs::StdRng::from_os_rng().random());
    let (hash, created) = (access::tokens::hash(secret.as_bytes()), ChangeStamp { at: now, by: by.token.clone() });
    let token = Token { name, role: role.as_str().to_owned(), account, hash, created, expires, revoked: None };
    let outcome = match is_reserved(&token.name) {
        true => TokenChangeOutcome::NameTaken,
        false => tables.submit(TokenChange::Create(token.clone())).await?,
    };
    check(outcome, &token)?;
    Ok(CreatedToken { token: secret, info: shown(by, &token, now), warnings: Vec::new() })
}

fn confined(tables: &Handle, by: &Principal, request: NewToken) -> Result<NewToken, Problem> {
    let view = tables.view();
    visibility::require(&view, by, CustomerRight::ApiKeys)?;
    let Some(own) = by.account.as_deref().and_then(|name| view.account(name)) else { return Ok(request) };
    if request.role != Role::Customer {
        return Err(Problem::new(403, "your tokens must have the role `customer`").field("role"));
    }
    if list(tables, by, (None, ACCOUNT_TOKENS_MAX), |token| token.is_active(now()))?.len() == ACCOUNT_TOKENS_MAX {
        return Err(Problem::new(403, format!("your account has {ACCOUNT_TOKENS_MAX} tokens")).hint("revoke one first"));
    }
    Ok(NewToken { name: own.prefixed(&request.name), account: by.account_filter(request.account.clone())?, ..request })
}

fn check(outcome: TokenChangeOutcome, token: &Token) -> Result<(), Problem> {
    match outcome {
        TokenChangeOutcome::Done => Ok(()),
        TokenChangeOutcome::NameTaken => Err(Problem::new(409, format!("a token `{}` already exists", token.name))
            .code(Code::AlreadyExists)
            .field("name")
            .hint("choose another name, or revoke that token first")),
        TokenChangeOutcome::NoAccount => {
            let what = format!("there is no account `{}`", token.account.as_deref().unwrap_or_default());
            Err(invalid("account", what).hint("create the account first"))
        }
        TokenChangeOutcome::Full => {
            Err(Problem::new(409, format!("the cluster has reached its limit of {MAX_TOKENS} tokens"))
                .hint("revoke tokens that are no longer used"))
        }
    }
}

fn invalid(field: &str, what: impl Into<String>) -> Problem {
    Problem::new(422, what).field(field)
}

fn expiry(text: &str, now: Wall) -> Result<Wall, Problem> {
    let time = span_ms(text).map(|span| Wall(now.0.saturating_add(span))).or_else(|| parse_time(text));
    time.filter(|time| *time > now && *time <= LATEST_TOKEN_EXPIRY).ok_or_else(|| {
        invalid("expires", "the token's expiry is not a time in the future")
            .hint("write it as 90d, 2030-01-31 or 2030-01-31T12:00:00Z")
    })
}

/// Revokes a token on all nodes.
///
/// # Errors
/// 403 for a customer without the right, and 404 if the principal sees no such token.
pub async fn revoke(tables: &Handle, by: &Principal, name: &str) -> Result<(), Problem> {
    visibility::require(&tables.view(), by, CustomerRight::ApiKeys)?;
    // The token may have been created or replaced a moment ago through another node.
    tables.read_index().await?;
    let hash = tables.tokens().get(name).filter(|token| is_visible(by, token)).map(|token| token.hash.clone());
    let hash = hash.ok_or_else(|| {
        let hint = "check the name; a token of node.toml is removed by editing that file";
        Problem::new(404, format!("there is no token `{name}`")).hint(hint)
    })?;
    tables.submit(TokenChange::Revoke { hash, stamp: ChangeStamp { at: now(), by: by.token.clone() } }).await?;
    Ok(())
}

fn shown(by: &Principal, token: &Token, now: Wall) -> api::Token {
    let state = match token.revoked {
        Some(_) => "revoked",
        None if token.is_active(now) => "active",
        None => "expired",
    };
    // An author may be one of the staff, whose login names customers must not learn.
    let author = |stamp: &ChangeStamp| by.account.is_none().then(|| stamp.by.clone());
    api::Token {
        name: token.name.clone(),
        role: token.role.clone(),
        account: token.account.clone(),
        state: state.to_owned(),
        created: show_time(token.created.at),
        created_by: author(&token.created).unwrap_or_default(),
        expires: token.expires.map(show_time),
        revoked: token.revoked.as_ref().map(|stamp| show_time(stamp.at)),
        revoked_by: token.revoked.as_ref().and_then(author),
    }
}
