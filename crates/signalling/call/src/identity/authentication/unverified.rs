//! Decides whether a source address that only its customer vouches for identifies a request.
//!
//! A phone sends credentials only after a challenge (RFC 3261 §22.2), and a trunk without a password cannot answer one.
//! So the first request decides. In doubt it is not the trunk's, because the customer can have its address approved.

use super::{domain_of, user_in_from_header};
use crate::context::NodeContextWithTime;
use crate::identity::numbers::{dialled_target, is_own_number, presented_number};
use crate::identity::source::TrunkOrUser;
use routing::{CallOrigin, View};
use schema::tables::IndexTerm;
use schema::{E164, Trunk};
use sip::digest::Credentials;
use sip::uri::Uri;
use sip::{Flow, Message, Name};
use std::sync::Arc;
use trunk::translate;

/// Whether a request from an unverified address of `trunk` counts as that trunk's.
pub(super) fn identifies_trunk(
    context: &NodeContextWithTime<'_>,
    trunk: &Arc<Trunk>,
    invite: &Message,
    flow: &Flow,
) -> bool {
    let view = context.view;
    let address = flow.remote.ip().to_canonical();
    let source = TrunkOrUser::Trunk(trunk.clone());
    let caller = presented_number(context, &source, invite).and_then(|number| number.parse::<E164>().ok());
    let has_own_number = caller.is_some_and(|number| is_own_number(view, &source, number));
    let named = named_accounts(view, invite);
    if address == flow.local.ip().to_canonical()
        || view.is_foreign_gateway(trunk, address)
        || named.iter().any(|account| *account != trunk.account.as_ref())
        || (!has_own_number && caller.is_some_and(|number| view.number(number).is_some()))
    {
        return false;
    }
    let account = source.account_name();
    let dialled = dialled_target(invite).unwrap_or_default();
    let prefix = trunk.ingress.as_ref().map_or("", |ingress| &ingress.tech_prefix);
    let has_prefix = !prefix.is_empty() && translate::has_tech_prefix(&dialled, prefix);
    let shows_account = has_own_number || has_prefix || !named.is_empty();
    let is_emergency = || translate::emergency(view, CallOrigin::Trunk(trunk), &dialled).is_some();
    let users = view.users_of_account(&account);
    let trunks = view.tables().trunks().find(IndexTerm::Account(&account));
    let logins = trunks.filter_map(|own| own.ingress.as_ref()?.username.as_deref());
    match context.settings.auth.has_authenticated(address, logins.chain(users.iter().map(|user| &*user.name))) {
        // Another account's PBX presents the customer's number when it forwards the customer's call.
        Some(false) => shows_account && is_emergency(),
        // Other accounts may be behind the same NAT.
        Some(true) => shows_account,
        None => {
            let may_be_phone = user_in_from_header(invite).eq_ignore_ascii_case("anonymous")
                && view.tables().users().len() > users.len();
            shows_account || is_emergency() || !(may_be_phone || view.has_foreign_roamer(trunk))
        }
    }
}

/// The accounts of the SIP domains and digest user names in a request. A user or trunk may have no account.
fn named_accounts<'v>(view: &'v View, invite: &Message) -> Vec<Option<&'v schema::Name>> {
    let domain = domain_of(view, invite, &[]);
    let of_login = |digest_state: &str| {
        let name = domain.qualify(digest_state);
        let of_user = view.user(&name).map(|user| user.account.as_ref());
        of_user.or_else(|| view.trunk_by_username(&name).map(|trunk| trunk.account.as_ref()))
    };
    let [from, contact] = [invite.from(), invite.contact()].map(|address| address?.parsed_uri());
    let mut accounts: Vec<_> = from.iter().chain(&contact).filter_map(|uri| of_login(uri.user?)).collect();
    let credentials = invite.lines(Name::Authorization).filter_map(Credentials::parse);
    accounts.extend(credentials.filter_map(|credentials| of_login(&credentials.username())));
    let owners = from.into_iter().chain(Uri::parse(invite.uri())).filter_map(|uri| view.domain_owner(uri.host));
    accounts.extend(owners.map(|account| Some(&account.name)));
    accounts
}
