//! API tokens that are created and revoked at run time: the state that every node replicates, and its changes.
//!
//! Only the SHA-256 of a secret is kept. A secret has 256 random bits, so it needs neither salt nor a slow hash. What a
//! role permits is defined by the API; a role is stored by name, so a release that does not know one grants nothing.

use primitives::clock::Wall;
use primitives::secret::hex;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::ops::Bound;

/// The start of every secret, by which secret scanners and the server recognise it.
pub const TOKEN_SECRET_PREFIX: &str = "tandem_";
/// The most tokens that are kept. At the limit, revoked and expired ones are dropped.
pub const MAX_TOKENS: usize = 20_000;
/// The maximum length of a token's name, in bytes.
pub const MAX_TOKEN_NAME_BYTES: usize = 64;

/// Formats 256 random bits as a secret.
#[must_use]
pub fn secret(random: [u8; 32]) -> String {
    format!("{TOKEN_SECRET_PREFIX}{}", hex(&random))
}

/// The stored form of a secret.
#[must_use]
pub fn hash(secret: &[u8]) -> String {
    hex(&Sha256::digest(secret))
}

/// Whether a name is safe in a URL path, a log line and a spreadsheet cell: a letter or digit, followed by letters,
/// digits and `-_.@`, [`MAX_TOKEN_NAME_BYTES`] in all.
#[must_use]
pub fn is_valid_name(name: &str) -> bool {
    name.len() <= MAX_TOKEN_NAME_BYTES
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.@".contains(&byte))
}

/// One token.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Token {
    /// The token's name, unique among the active tokens.
    pub name: String,
    /// The name of the token's role.
    pub role: String,
    /// The only account that the token may access, if it is limited to one.
    pub account: Option<String>,
    /// The [`hash`] of the token's secret.
    pub hash: String,
    /// When this token was created, and which token authorised that.
    pub created: ChangeStamp,
    /// When the token stops working.
    pub expires: Option<Wall>,
    /// When this token was revoked, and which token authorised that.
    pub revoked: Option<ChangeStamp>,
}

/// The time and author of a change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ChangeStamp {
    /// The time of the change, by the clock of the node that received the request.
    pub at: Wall,
    /// The name of the request's token; empty if it had none.
    pub by: String,
}

impl Token {
    /// Whether the token is neither revoked nor expired.
    #[must_use]
    pub fn is_active(&self, now: Wall) -> bool {
        self.revoked.is_none() && self.expires.is_none_or(|expires| now < expires)
    }
}

/// A change of the tokens. Applying it twice has the effect of applying it once.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TokenChange {
    /// Adds a token. It replaces a revoked or expired one of the same name.
    Create(Token),
    /// Revokes a token.
    Revoke {
        /// The hash of the secret of the token to revoke. The name is not used, because a retry could then revoke a
        /// newer token with that name.
        hash: String,
        /// Time and author.
        stamp: ChangeStamp,
    },
}

/// The result of a [`TokenChange`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TokenChangeOutcome {
    /// The change is in effect.
    Done,
    /// An active token has this name.
    NameTaken,
    /// The token's account does not exist.
    NoAccount,
    /// There are [`MAX_TOKENS`] active tokens.
    Full,
}

/// All tokens of a cluster, including revoked and expired ones.
#[derive(Debug, Default)]
pub struct Tokens {
    by_name: BTreeMap<String, Token>,
    names_by_hash: BTreeMap<String, String>,
}

impl Tokens {
    /// Adds a stored token, replacing any of the same name.
    pub fn insert(&mut self, token: Token) {
        self.remove(&token.name);
        self.names_by_hash.insert(token.hash.clone(), token.name.clone());
        self.by_name.insert(token.name.clone(), token);
    }

    fn remove(&mut self, name: &str) {
        if let Some(token) = self.by_name.remove(name) {
            self.names_by_hash.remove(&token.hash);
        }
    }

    /// The token of this name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Token> {
        self.by_name.get(name)
    }

    /// The token with this secret. The time of the search depends on the hash only, which reveals no secret.
    #[must_use]
    pub fn find(&self, secret: &[u8]) -> Option<&Token> {
        self.by_name.get(self.names_by_hash.get(&hash(secret))?)
    }

    /// The tokens whose names sort after `name`, or all of them, in order.
    pub fn after<'t>(&'t self, name: Option<&str>) -> impl Iterator<Item = &'t Token> + use<'t> {
        let start = name.map_or(Bound::Unbounded, Bound::Excluded);
        self.by_name.range::<str, _>((start, Bound::Unbounded)).map(|(_, token)| token)
    }

    /// The number of tokens, including revoked and expired ones.
    #[must_use]
    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    /// Whether no token was ever created.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// Applies a change. Also returns the names of the tokens that were written or removed.
    pub fn apply(
        &mut self,
        change: &TokenChange,
        has_account: impl Fn(&str) -> bool,
    ) -> (TokenChangeOutcome, Vec<String>) {
        match change {
            TokenChange::Create(token) => self.create(token, has_account),
            TokenChange::Revoke { hash, stamp } => {
                (TokenChangeOutcome::Done, self.revoke(stamp, |token| token.hash == *hash))
            }
        }
    }

    fn create(&mut self, token: &Token, has_account: impl Fn(&str) -> bool) -> (TokenChangeOutcome, Vec<String>) {
        let now = token.created.at;
        match self.get(&token.name) {
            Some(known) if known.hash == token.hash => return (TokenChangeOutcome::Done, Vec::new()),
            Some(known) if known.is_active(now) => return (TokenChangeOutcome::NameTaken, Vec::new()),
            Some(_) | None => {}
        }
        if token.account.as_deref().is_some_and(|account| !has_account(account)) {
            return (TokenChangeOutcome::NoAccount, Vec::new());
        }
        let mut changed = Vec::new();
        if self.len() >= MAX_TOKENS {
            changed.extend(self.after(None).filter(|old| !old.is_active(now)).map(|old| old.name.clone()));
            if changed.is_empty() {
                return (TokenChangeOutcome::Full, changed);
            }
            changed.iter().for_each(|name| self.remove(name));
        }
        self.insert(token.clone());
        changed.push(token.name.clone());
        (TokenChangeOutcome::Done, changed)
    }

    /// Revokes the tokens of deleted accounts and returns their names. An account that is later created under the same
    /// name may belong to another customer.
    pub fn revoke_orphans(&mut self, stamp: &ChangeStamp, has_account: impl Fn(&str) -> bool) -> Vec<String> {
        self.revoke(stamp, |token| token.account.as_deref().is_some_and(|account| !has_account(account)))
    }

    fn revoke(&mut self, stamp: &ChangeStamp, selects: impl Fn(&Token) -> bool) -> Vec<String> {
        let selected = self.by_name.values_mut().filter(|token| token.revoked.is_none() && selects(token));
        let revoke = |token: &mut Token| {
            token.revoked = Some(stamp.clone());
            token.name.clone()
        };
        selected.map(revoke).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamp(at: u64) -> ChangeStamp {
        ChangeStamp { at: Wall(at), by: "root".into() }
    }

    fn token(name: &str, secret: &str) -> Token {
        let (name, role, hash) = (name.to_owned(), "viewer".to_owned(), hash(secret.as_bytes()));
        Token { name, role, account: None, hash, created: stamp(10), expires: None, revoked: None }
    }

    fn create(tokens: &mut Tokens, token: Token) -> TokenChangeOutcome {
        tokens.apply(&TokenChange::Create(token), |account| account == "acme").0
    }

    fn works(tokens: &Tokens, secret: &str) -> bool {
        tokens.find(secret.as_bytes()).is_some_and(|token| token.is_active(Wall(10)))
    }

    #[test]
    fn repeated_changes_neither_revive_a_token_nor_revoke_its_successor() {
        let mut tokens = Tokens::default();
        let revoke = TokenChange::Revoke { hash: hash(b"first"), stamp: stamp(10) };
        assert_eq!(create(&mut tokens, token("portal", "first")), TokenChangeOutcome::Done);
        assert_eq!(create(&mut tokens, token("portal", "second")), TokenChangeOutcome::NameTaken);
        tokens.apply(&revoke, |_| true);
        assert_eq!(create(&mut tokens, token("portal", "first")), TokenChangeOutcome::Done);
        assert!(!works(&tokens, "first"));
        assert_eq!(create(&mut tokens, token("portal", "second")), TokenChangeOutcome::Done);
        tokens.apply(&revoke, |_| true);
        assert!(works(&tokens, "second") && !works(&tokens, "first"));
    }

    #[test]
    fn token_of_an_account_needs_the_account_and_ends_with_it() {
        let mut tokens = Tokens::default();
        let of = |account: &str| Token { account: Some(account.into()), ..token(account, account) };
        assert_eq!(create(&mut tokens, of("other")), TokenChangeOutcome::NoAccount);
        create(&mut tokens, of("acme"));
        create(&mut tokens, token("staff", "staff"));
        assert_eq!(tokens.revoke_orphans(&stamp(10), |_| false), ["acme"]);
        assert!(!works(&tokens, "acme") && works(&tokens, "staff"));
    }

    #[test]
    fn expired_tokens_make_room_at_the_limit() {
        let mut tokens = Tokens::default();
        let template = token("", "");
        (1..MAX_TOKENS).for_each(|at| tokens.insert(Token { name: at.to_string(), ..template.clone() }));
        tokens.insert(Token { expires: Some(Wall(11)), ..token("brief", "brief") });
        assert_eq!(create(&mut tokens, token("new", "new")), TokenChangeOutcome::Full);
        assert_eq!(create(&mut tokens, Token { created: stamp(11), ..token("new", "new") }), TokenChangeOutcome::Done);
        assert!(tokens.get("brief").is_none() && tokens.len() == MAX_TOKENS);
    }

    #[test]
    fn names_are_safe_in_paths_and_cells() {
        assert!(["portal", "anna@example.com", "7_a-b"].into_iter().all(is_valid_name));
        assert!(!["", "..", "=A1", "a/b", "a b", "ü", "node.toml#1", &"x".repeat(65)].into_iter().any(is_valid_name));
    }
}
