//! `[[mailer]]`: the SMTP server through which the cluster sends mail, and the syntax of mail addresses.

use super::{Name, words};
use crate::column::fields::FieldReader;
use crate::column::syntax::{
    BOOLEAN_SYNTAX, HOST_SYNTAX, NAME_SYNTAX, PASSWORD_SYNTAX, TEXT_SYNTAX, URL_SYNTAX, ValueSyntax, keyword,
};
use crate::column::table::table;
use crate::column::value::{SpannedTomlValue, ValueResult, problem, split_host_port, text};
use serde::{Deserialize, Serialize};

words! {
    /// How the connection to an SMTP server is encrypted.
    MailTls {
        /// With the STARTTLS command (RFC 3207), which the server must support.
        StartTls = "starttls",
        /// From the first byte (RFC 8314).
        Implicit = "implicit",
        /// Not at all.
        Off = "off",
    }
}

table! {
    /// The SMTP server through which the cluster [sends mail](../billing/mail.md). There can be only one.
    #[section(heading = "`[[mailer]]`", since = 15)]
    #[check(check)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Mailer {
        /// The name of this row.
        name: Name = NAME_SYNTAX.required(),
        /// The SMTP server. The default port is 587 for `starttls`, 465 for `implicit` and 25 for `off`.
        server: Name = HOST_SYNTAX.required(),
        /// How the connection is encrypted. The server's certificate is always verified.
        tls: MailTls = keyword().or(MailTls::StartTls),
        /// The user name for SMTP authentication.
        username: Option<Name> = TEXT_SYNTAX.optional(),
        /// The password of `username`. It is sent only over TLS.
        password: Option<Name> = PASSWORD_SYNTAX.optional(),
        /// The sender's address, which receives replies and bounces.
        from: Name = MAIL_ADDRESS_SYNTAX.required(),
        /// The sender's display name. Invoices have the name of their seller instead.
        from_name: Option<Name> = TEXT_SYNTAX.optional(),
        /// Whether each invoice and credit note is mailed when it is issued.
        send_invoices: bool = BOOLEAN_SYNTAX.or(true),
        /// The host name in EHLO, instead of the node's IP address.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        hello_name: Option<Name> = HOST_SYNTAX.called("host name").optional().since(21),
        /// The HTTPS token endpoint, to [sign in with OAuth](../billing/mail.md#oauth) instead of a password.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        oauth_token_url: Option<Name> = URL_SYNTAX.optional().since(21),
        /// The ID of the OAuth client.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        oauth_client_id: Option<Name> = TEXT_SYNTAX.optional().since(21),
        /// The secret of the OAuth client.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        oauth_client_secret: Option<Name> = PASSWORD_SYNTAX.optional().since(21),
        /// The scopes to request, separated by spaces.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        oauth_scope: Option<Name> = TEXT_SYNTAX.optional().since(21),
        /// A refresh token of `username`. Without it, the client signs in as itself.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        oauth_refresh_token: Option<Name> = PASSWORD_SYNTAX.optional().since(21),
    }
}

impl Mailer {
    /// The server's host name or IP address, and its port.
    #[must_use]
    pub fn host_and_port(&self) -> (&str, u16) {
        let default = match self.tls {
            MailTls::StartTls => 587,
            MailTls::Implicit => 465,
            MailTls::Off => 25,
        };
        let (host, port) = split_host_port(&self.server).unwrap_or((&*self.server, None));
        (host, port.unwrap_or(default))
    }
}

fn check(row: &Mailer, fields: &FieldReader<'_, '_>) {
    let secret = if fields.has("oauth_token_url") { "oauth_token_url" } else { "password" };
    for (given, other) in [
        ("username", secret),
        (secret, "username"),
        ("oauth_token_url", "oauth_client_id"),
        ("oauth_client_id", "oauth_token_url"),
    ] {
        if fields.has(given) && !fields.has(other) {
            fields.wrong(given, &format!("`{given}` needs a `{other}`"), "write both, or neither");
        }
    }
    if row.oauth_token_url.is_some() && row.password.is_some() {
        fields.wrong("password", "OAuth uses no password", "remove `password`, or the `oauth_` keys");
    }
    if row.oauth_token_url.as_ref().is_some_and(|url| url.starts_with("http:")) {
        fields.wrong("oauth_token_url", "the client's secret would be sent unencrypted", "use an https:// URL");
    }
    if row.tls == MailTls::Off && fields.has(secret) {
        fields.wrong("tls", "the password would be sent unencrypted", "remove `tls`, or the credentials");
    }
}

pub(super) const MAIL_ADDRESS_SYNTAX: ValueSyntax<Name> = ValueSyntax::text("mail address", address).format("email");

/// Whether the text is a `Mailbox` of RFC 5321 §4.1.2 with an unquoted local part and a domain name.
#[must_use]
pub fn is_mail_address(text: &str) -> bool {
    let is_dotted = |text: &str, symbols: &str| {
        let is_allowed = |sign: char| sign.is_ascii_alphanumeric() || symbols.contains(sign);
        text.split('.').all(|part| !part.is_empty() && part.chars().all(is_allowed))
    };
    let Some((local, domain)) = text.split_once('@') else { return false };
    text.len() <= 254 && local.len() <= 64 && is_dotted(local, "!#$%&'*+-/=?^_`{|}~") && is_dotted(domain, "-")
}

fn address(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    let text = text(value)?;
    if is_mail_address(text) {
        return Ok(text.into());
    }
    let hint = "write one address in ASCII and without a name, such as \"billing@example.com\"";
    problem(value, format!("{text:?} is not a mail address"), hint)
}
