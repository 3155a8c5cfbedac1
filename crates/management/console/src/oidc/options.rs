//! `[http.oidc]` of node.toml, and how it maps a user's claims to a login.

use super::OidcIdentity;
use api::Role;
use axum::http::Uri;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// `[http.oidc]` of node.toml. It is not a table, because then any role that changes tables could make itself an admin.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OidcOptions {
    /// The provider's `issuer`, exactly as in its discovery document. HTTPS, except on loopback.
    /// Type: URL. Default: required.
    pub(super) issuer: String,
    /// The console's client ID.
    /// Type: text. Default: required.
    pub(super) client_id: String,
    /// Its secret. Omit it for a public client.
    /// Type: text. Default: none.
    pub(super) client_secret: Option<OidcClientSecret>,
    /// The scopes to request besides `openid`. Some providers need `groups`.
    /// Type: list of text. Default: `["email", "profile"]`.
    #[serde(default = "default_scopes")]
    pub(super) scopes: Vec<String>,
    /// The claim that names a new login.
    /// Type: text. Default: `"email"`.
    #[serde(default = "default_name_claim")]
    name_claim: String,
    /// A claim with a string or a list of strings, which users must be unable to edit. Dots select a nested claim, as
    /// in `realm_access.roles`. `email` needs `email_verified`.
    /// Type: text. Default: `"groups"`.
    #[serde(default = "default_role_claim")]
    role_claim: String,
    /// For `admin`, `operator`, `commercial` and `viewer`, the values of that claim that grant the role.
    /// Type: table of lists. Default: required.
    // A struct would also accept a list, by position.
    roles: BTreeMap<String, Vec<String>>,
}

fn default_scopes() -> Vec<String> {
    vec!["email".to_owned(), "profile".to_owned()]
}

fn default_name_claim() -> String {
    "email".to_owned()
}

fn default_role_claim() -> String {
    "groups".to_owned()
}

#[derive(Clone, Deserialize)]
#[serde(transparent)]
pub(super) struct OidcClientSecret(pub(super) String);

impl std::fmt::Debug for OidcClientSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret")
    }
}

/// The roles that a provider can grant, in order of precedence.
const OIDC_GRANTABLE_ROLES: [Role; 4] = [Role::Admin, Role::Operator, Role::Commercial, Role::Viewer];

impl OidcOptions {
    /// Validates the settings without contacting the provider.
    ///
    /// # Errors
    /// The key of node.toml, and what is wrong with it.
    pub fn check(&self) -> Result<(), (&'static str, String)> {
        let (key, what) = if !self.may_use(&self.issuer) || self.issuer.contains(['?', '#', '@']) {
            ("http.oidc.issuer", "must be an HTTPS URL without credentials or a query, such as https://id.example.com")
        } else if self.issuer.contains("/.well-known/") {
            ("http.oidc.issuer", "must end before /.well-known/")
        } else if self.client_id.is_empty() {
            ("http.oidc.client_id", "is empty; copy it from the identity provider")
        } else if self.roles.keys().any(|name| OIDC_GRANTABLE_ROLES.iter().all(|role| role.as_str() != name)) {
            ("http.oidc.roles", "can have only the keys admin, operator, commercial and viewer")
        } else if self.roles.values().all(Vec::is_empty) {
            ("http.oidc.roles", "grants no role; write for example { admin = [\"tandem-admins\"] }")
        } else {
            return Ok(());
        };
        Err((key, what.to_owned()))
    }

    /// Whether credentials may be sent to this URL. Only a provider on this machine may use plain HTTP.
    pub(super) fn may_use(&self, url: &str) -> bool {
        let Ok(url) = url.parse::<Uri>() else { return false };
        let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
        let is_local = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        url.scheme_str() == Some("https")
            || url.scheme_str() == Some("http") && is_local && self.issuer.starts_with("http:")
    }

    fn uses_email(&self) -> bool {
        self.name_claim == "email" || self.role_claim == "email"
    }

    /// Whether these claims have all that [`Self::identity`] reads.
    pub(super) fn is_complete(&self, claims: &Value) -> bool {
        let has = |name: &str| !claim(claims, name).is_null();
        has(&self.name_claim) && has(&self.role_claim) && (self.role_claim != "email" || has("email_verified"))
    }

    /// The user that verified claims describe.
    pub(super) fn identity(&self, claims: &Value) -> Result<OidcIdentity, String> {
        let text = |name: &str| {
            let value = claim(claims, name).as_str().filter(|value| !value.is_empty());
            value.ok_or_else(|| format!("the identity provider has sent no claim `{name}`"))
        };
        // Some providers send this claim as a string, and some not at all, which is enough for a name but not for a role.
        let verified = &claims["email_verified"];
        let is_verified = verified == true || verified == "true" || verified.is_null() && self.role_claim != "email";
        if self.uses_email() && !is_verified {
            return Err("the identity provider has not verified your email address".to_owned());
        }
        let is_foreign = |sign: char| !sign.is_ascii_alphanumeric() && !"-_.@".contains(sign);
        let name = text(&self.name_claim)?.to_ascii_lowercase().replace(is_foreign, "_");
        if !access::tokens::is_valid_name(&name) {
            return Err(format!("the claim `{}` is not a valid login name", self.name_claim));
        }
        let held = claim(claims, &self.role_claim);
        // A distributed claim (OIDC Core §5.6.2) leaves the role unknown, which must not delete the login.
        if held.is_null() && claims["_claim_names"].get(&self.role_claim).is_some() {
            return Err(format!(
                "the identity provider has sent only a reference to `{}`, as Entra ID does above 200 groups; assign \
                 application roles, and set `role_claim` to `roles`",
                self.role_claim
            ));
        }
        let granting = |role: Role| self.roles.get(role.as_str()).into_iter().flatten();
        let role = OIDC_GRANTABLE_ROLES.into_iter().find(|role| granting(*role).any(|value| contains(held, value)));
        Ok(OidcIdentity { subject: format!("{} {}", self.issuer, text("sub")?), name, role })
    }
}

/// The claim of this name, which may be a URL, or else the nested one at this path, such as `realm_access.roles`.
fn claim<'c>(claims: &'c Value, name: &str) -> &'c Value {
    claims.get(name).unwrap_or_else(|| name.split('.').fold(claims, |outer, key| &outer[key]))
}

/// Whether a claim is this string, or a list with it.
fn contains(claim: &Value, value: &str) -> bool {
    claim == value || claim.as_array().is_some_and(|all| all.iter().any(|one| one == value))
}
