//! The identity behind a request, and what its role or scopes permit.

use crate::Problem;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A group of routes that a token may use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope {
    /// Read live state, history and route explanations.
    Read,
    /// Read CDRs, balances and payments.
    Records,
    /// Listen to call recordings.
    Recordings,
    /// Change the tables.
    Tables,
    /// Export, back up and restore the tables, including their secrets, and erase numbers from the CDR history.
    Secrets,
    /// Place, control and end calls, and remove registrations.
    Calls,
    /// Fetch metrics.
    Metrics,
    /// Drain nodes and remove them from the cluster.
    Cluster,
    /// Post payments.
    Accounts,
    /// Manage tokens and logins, and thereby obtain any other scope.
    Tokens,
}

impl Scope {
    /// Every scope.
    pub const ALL: &[Self] = &[
        Self::Read,
        Self::Records,
        Self::Recordings,
        Self::Tables,
        Self::Secrets,
        Self::Calls,
        Self::Metrics,
        Self::Cluster,
        Self::Accounts,
        Self::Tokens,
    ];

    /// The scope's name in node.toml and in the OpenAPI document.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Records => "records",
            Self::Recordings => "recordings",
            Self::Tables => "tables",
            Self::Secrets => "secrets",
            Self::Calls => "calls",
            Self::Metrics => "metrics",
            Self::Cluster => "cluster",
            Self::Accounts => "accounts",
            Self::Tokens => "tokens",
        }
    }
}

/// A named set of scopes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Reads live state, CDRs, balances and metrics, and changes nothing.
    Viewer,
    /// Like a viewer, and also changes the tables, ends calls, listens to recordings and manages nodes.
    Operator,
    /// Like a viewer, and also changes the tables and posts payments.
    Commercial,
    /// Has every scope.
    Admin,
    /// Reads the data of one account and ends its calls and registrations.
    Customer,
}

impl Role {
    /// Every role.
    pub const ALL: [Self; 5] = [Self::Viewer, Self::Operator, Self::Commercial, Self::Admin, Self::Customer];

    /// The role's name, as in JSON and in storage.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Commercial => "commercial",
            Self::Admin => "admin",
            Self::Customer => "customer",
        }
    }

    /// The role of this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|role| role.as_str() == name)
    }

    /// What the role permits.
    #[must_use]
    pub const fn scopes(self) -> &'static [Scope] {
        use Scope::{Accounts, Calls, Cluster, Metrics, Read, Recordings, Records, Tables};
        match self {
            Self::Viewer => &[Read, Records, Metrics],
            Self::Operator => &[Read, Records, Recordings, Metrics, Tables, Calls, Cluster],
            Self::Commercial => &[Read, Records, Metrics, Tables, Accounts],
            Self::Admin => Scope::ALL,
            Self::Customer => &[Read, Records, Recordings, Calls],
        }
    }
}

/// The start of the name of a token in node.toml that has no `name`. Its position in the list follows.
pub const UNNAMED_TOKEN_PREFIX: &str = "node.toml#";

/// The authenticated sender of a request. A handler gets it as an extractor, after the route's scope was checked.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Principal {
    /// The name of its token; empty on a loopback node that requires none.
    pub token: String,
    /// The token's role; `None` for a token of node.toml.
    pub role: Option<Role>,
    /// What it may do.
    pub scopes: Vec<Scope>,
    /// The only account that it may access. Handlers must also hide costs, carriers and the other leg of a call.
    pub account: Option<String>,
    /// When its token expires, if that is an account's. It may create no credentials that last longer.
    pub expires: Option<primitives::clock::Wall>,
}

impl Principal {
    /// Whether it has this scope.
    #[must_use]
    pub fn has(&self, scope: Scope) -> bool {
        self.scopes.contains(&scope)
    }

    /// Checks that it has this scope.
    ///
    /// # Errors
    /// 403, naming the roles that have it.
    pub fn require(&self, scope: Scope) -> Result<(), Problem> {
        if self.has(scope) {
            return Ok(());
        }
        let name = scope.as_str();
        let roles: Vec<&str> =
            Role::ALL.into_iter().filter(|role| role.scopes().contains(&scope)).map(Role::as_str).collect();
        let hint = match self.role {
            Some(_) => format!("use a token with the role {}", roles.join(" or ")),
            None => format!("add `{name}` to its scopes in [http] tokens"),
        };
        Err(Problem::new(403, format!("the token has no scope `{name}`")).hint(hint))
    }

    /// Checks that it is not limited to an account.
    ///
    /// # Errors
    /// 403, saying that `what` is not available.
    pub fn require_staff(&self, what: &str) -> Result<(), Problem> {
        match &self.account {
            None => Ok(()),
            Some(account) => {
                Err(Problem::new(403, format!("{what} is not available to a token of account `{account}`"))
                    .hint("use a token that is not limited to an account"))
            }
        }
    }

    /// Whether it may see something that belongs to `owner`, or to no account. Answer 404 if not, exactly as if the
    /// thing did not exist.
    #[must_use]
    pub fn sees(&self, owner: Option<&str>) -> bool {
        self.account.is_none() || self.account.as_deref() == owner
    }

    /// The account to which a listing is limited: the token's, or else the one in the parameter `account`.
    ///
    /// # Errors
    /// 403 if an account's token asks for another account, whether or not that exists.
    pub fn account_filter(&self, requested: Option<String>) -> Result<Option<String>, Problem> {
        if requested.is_some() && requested != self.account {
            self.require_staff("another account").map_err(|problem| problem.field("account"))?;
        }
        Ok(self.account.clone().or(requested))
    }

    /// The audit record of a change by this principal. `who` is the name that the client states.
    #[must_use]
    pub fn sign(&self, who: String, comment: String) -> schema::revision::Authorship {
        schema::revision::Authorship { who, token: self.token.clone(), comment }
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Principal {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Problem> {
        parts.extensions.get().cloned().ok_or_else(|| Problem::new(500, "a route without a scope has no principal"))
    }
}

/// The author of a revision, payment or import.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Author {
    /// The name of the token that authorised it. If that has no name, or there was none, the name that the client
    /// stated.
    pub who: String,
    /// The token that authorised it, as verified by the server: its name, or `node.toml#N` for the N-th token of that
    /// file if it has none. Absent if there was no token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// The name that the client of a named token stated in `who`. It is not verified.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_behalf_of: Option<String>,
}

impl Author {
    /// From the stored name of the token and the name that the client stated. Either may be empty.
    #[must_use]
    pub fn new(token: &str, stated: &str) -> Self {
        let given = |name: &str| (!name.is_empty()).then(|| name.to_owned());
        match token.is_empty() || token.starts_with(UNNAMED_TOKEN_PREFIX) {
            true => Self { who: stated.to_owned(), token: given(token), on_behalf_of: None },
            false => Self { who: token.to_owned(), token: given(token), on_behalf_of: given(stated) },
        }
    }
}
