//! The parameters of a Contact URI with which a sleeping app is woken (RFC 8599 §8.7).

use crate::uri::Uri;
use std::borrow::Cow;

/// An app's address at its push notification service. The values are as written, with their escapes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct PushAddress<'a> {
    /// `pn-provider`: the service, such as `apns`.
    pub provider: &'a str,
    /// `pn-param`: the app, for services that need it.
    pub param: Option<&'a str>,
    /// `pn-prid`: the device's token, which is opaque and secret.
    pub prid: &'a str,
}

impl<'a> PushAddress<'a> {
    /// Reads a Contact URI; `None` unless it has a provider and a token.
    #[must_use]
    pub fn of(contact: &'a str) -> Option<Self> {
        let params = Uri::parse(contact)?.params;
        let value = |name: &str| params.get(name).filter(|value| !value.is_empty());
        Some(Self { provider: value("pn-provider")?, param: value("pn-param"), prid: value("pn-prid")? })
    }
}

/// A Contact URI without its token, which only the app and its push service may see (RFC 8599 §13).
#[must_use]
pub fn without_token(contact: &str) -> Cow<'_, str> {
    let is_token = |part: &&str| part.split_once('=').is_some_and(|(name, _)| name.eq_ignore_ascii_case("pn-prid"));
    if !contact.split(';').any(|part| is_token(&part)) {
        return contact.into();
    }
    contact.split(';').filter(|part| !is_token(part)).collect::<Vec<_>>().join(";").into()
}
