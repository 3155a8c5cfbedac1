//! Validates trunks: their accounts, and that a request identifies exactly one trunk.

use super::Validator;
use crate::row::{Kind, RowKey};
use crate::rows::{CallerPolicy, Cidr, Ingress, Name, Trunk};
use rustc_hash::FxHashMap;

impl Validator<'_> {
    pub(super) fn trunks(&mut self) {
        let mut usernames: FxHashMap<Name, RowKey> = FxHashMap::default();
        let mut sources: FxHashMap<(Cidr, &str), &Name> = FxHashMap::default();
        let mut of_accounts: FxHashMap<(Cidr, &str, Option<&Name>), &Name> = FxHashMap::default();
        let mut certificates: FxHashMap<(&Name, Option<&Name>), &Name> = FxHashMap::default();
        for trunk in self.trunk_rows() {
            let key = RowKey::Trunk(trunk.name.clone());
            self.refer(&key, "account", Kind::Account, trunk.account.as_ref());
            self.profile(&key, trunk);
            self.recording(&key, trunk.recording.as_deref());
            let deck = trunk.egress.as_ref().and_then(|egress| egress.buy_deck.as_ref());
            self.refer(&key, "buy_deck", Kind::Deck, deck);
            let Some(ingress) = &trunk.ingress else { continue };
            self.refer(&key, "plan", Kind::Plan, ingress.plan.as_ref());
            self.refer(&key, "sell_deck", Kind::Deck, ingress.sell_deck.as_ref());
            self.refer(&key, "buy_deck", Kind::Deck, ingress.buy_deck.as_ref());
            self.owner(&key, trunk, ingress);
            self.username(&key, ingress, &mut usernames);
            if let Some(certificate) = &ingress.certificate
                && let Some(other) = certificates.insert((certificate, trunk.tenant.as_ref()), &trunk.name)
            {
                let what = format!("`certificate` `{certificate}` is also used by trunk `{other}`");
                self.fault(
                    key.clone(),
                    "certificate",
                    what,
                    "give each trunk its own certificate name, or its own `tenant`",
                );
            }
            if ingress.trusts_address() {
                for block in &ingress.from {
                    let mut other =
                        of_accounts.insert((*block, &ingress.tech_prefix, trunk.account.as_ref()), &trunk.name);
                    // An unverified address yields to the trunks of other accounts.
                    if !ingress.unverified.contains(block) {
                        other = sources.insert((*block, &ingress.tech_prefix), &trunk.name).or(other);
                    }
                    if let Some(other) = other {
                        let what = format!(
                            "`from` contains {block}, as trunk `{other}` does, so their calls cannot be distinguished"
                        );
                        self.fault(
                            key.clone(),
                            "from",
                            what,
                            "give one of them its own `tech_prefix`, or a `username`",
                        );
                    }
                }
            }
        }
    }

    fn profile(&mut self, key: &RowKey, trunk: &Trunk) {
        let Some(profile) = &trunk.profile else { return };
        if profile.unmerged.is_some() {
            let what = "the trunk has not been merged with its profile".to_owned();
            return self.fault(key.clone(), "profile", what, "write it with `tandem apply`");
        }
        self.refer(key, "profile", Kind::Profile, Some(&profile.name));
    }

    fn owner(&mut self, key: &RowKey, trunk: &Trunk, ingress: &Ingress) {
        if ingress.caller_policy == CallerPolicy::Owned && trunk.account.is_none() {
            let what = "`caller_policy` is `owned`, but the trunk has no account".to_owned();
            self.fault(key.clone(), "caller_policy", what, "write `account`, or another `caller_policy`");
        }
        if ingress.sell_deck.is_some() && trunk.account.is_none() {
            let what = "the trunk has a `sell_deck`, but no account to charge".to_owned();
            self.fault(key.clone(), "sell_deck", what, "write `account`, or remove `sell_deck`");
        }
    }

    /// Checks that a trunk's digest user name is unique. Trunks and SIP users share one namespace of these names.
    fn username(&mut self, key: &RowKey, ingress: &Ingress, known: &mut FxHashMap<Name, RowKey>) {
        let Some(username) = &ingress.username else { return };
        let user = self.tables.users().contains_key(username).then(|| RowKey::User(username.clone()));
        if let Some(other) = known.insert(username.clone(), key.clone()).or(user) {
            let what = format!("`username` `{username}` is also used by {other}");
            self.fault(key.clone(), "username", what, "give each its own user name");
        }
    }
}
