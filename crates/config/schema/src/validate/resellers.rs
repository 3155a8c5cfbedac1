//! Validates resellers, their customers, and the decks, products and brands that they own.

use super::Validator;
use crate::row::{Kind, RowKey};
use crate::rows::{Account, Name};
use crate::tables::IndexTerm;
use std::collections::{BTreeMap, BTreeSet};

impl Validator<'_> {
    pub(super) fn resellers(&mut self) {
        let tables = self.tables;
        for deck in tables.decks().values() {
            self.refer(&RowKey::Deck(deck.head.name.clone()), "account", Kind::Account, deck.head.account.as_ref());
        }
        for product in tables.products().values() {
            self.refer(&RowKey::Product(product.name.clone()), "account", Kind::Account, product.account.as_ref());
        }
        if self.focus.is_some_and(|focus| focus.accounts.is_empty()) || !tables.has_resellers() {
            return;
        }
        for customer in tables.accounts().find(IndexTerm::Resold) {
            self.resold_account(customer);
        }
        self.invoice_series();
    }

    pub(super) fn brands(&mut self) {
        let mut owners = BTreeSet::new();
        let mut portals = BTreeSet::new();
        for brand in self.tables.brands().values() {
            let key = RowKey::Brand(brand.name.clone());
            self.refer(&key, "account", Kind::Account, brand.account.as_ref());
            if !owners.insert(&brand.account) {
                self.fault(key, "name", "there is more than one brand".into(), "change the existing one instead");
            } else if brand.portal_url.as_ref().is_some_and(|url| !portals.insert(url)) {
                let what = "another brand has the same `portal_url`".into();
                self.fault(key, "portal_url", what, "give each brand its own host name");
            }
        }
    }

    fn resold_account(&mut self, row: &Account) {
        let Some(parent) = &row.parent else { return };
        let key = RowKey::Account(row.name.clone());
        let Some(reseller) = self.tables.accounts().get(parent) else { return };
        if let Some(above) = &reseller.parent {
            let what = if *parent == row.name {
                "it is its own `parent`".to_owned()
            } else if *above == row.name {
                format!("it and {parent} are each other's `parent`")
            } else {
                format!("its `parent` {parent} is a customer of {above}, and resellers have only one level")
            };
            self.fault(key, "parent", what, "name an account that has no `parent`, or remove the key");
        } else if row.may_resell() {
            let what = format!("it is a customer of {parent}, and resellers have only one level");
            self.fault(key, "customers", what, "remove `parent` or `self_service.customers`");
        } else if row.invoice.as_ref().and_then(|details| details.seller.as_ref()).is_some_and(|it| it != parent) {
            let what = "only its reseller can invoice it".to_owned();
            self.fault(key, "seller", what, format!("write `seller = \"{parent}\"`"));
        } else if row.message_price.is_some() {
            let what = "texts to carriers cannot be resold, because the reseller would not pay for them".to_owned();
            self.fault(key, "message_price", what, "remove `message_price`, also from its product");
        }
    }

    /// Invoice numbers are global, so a reseller that shared a series would see and disturb another seller's numbers.
    fn invoice_series(&mut self) {
        let accounts = self.tables.accounts();
        let sellers: BTreeSet<&Name> =
            accounts.values().filter_map(|row| row.invoice.as_ref()?.seller.as_ref()).collect();
        let mut sellers_by_series = BTreeMap::<&Name, Vec<&Name>>::new();
        for seller in sellers {
            if let Some(details) = accounts.get(seller).and_then(|row| row.invoice.as_ref()) {
                sellers_by_series.entry(&details.series).or_default().push(seller);
            }
        }
        for (series, sellers) in sellers_by_series.into_iter().filter(|(_, sellers)| sellers.len() > 1) {
            for seller in sellers {
                if self.tables.customers_of(seller).next().is_some() {
                    let what = format!("another seller has the invoice series {series}");
                    self.fault(RowKey::Account(seller.clone()), "series", what, "choose another `series`");
                }
            }
        }
    }

    /// A reseller can change its decks and products, so they may price only the calls of its own customers.
    pub(super) fn check_price_owner(&mut self, key: &RowKey, field: &'static str, kind: Kind, name: &Name) {
        let tables = self.tables;
        let owner = if kind == Kind::Deck {
            tables.decks().get(name).and_then(|deck| deck.head.account.as_ref())
        } else if kind == Kind::Product {
            tables.products().get(name).and_then(|product| product.account.as_ref())
        } else {
            None
        };
        let Some(owner) = owner else { return };
        let account = tables.get(key).and_then(|row| row.account().cloned());
        let reseller = if matches!(key.kind(), Kind::Deck | Kind::Product) {
            account.as_ref()
        } else {
            account.as_deref().and_then(|account| tables.parent_of(account))
        };
        if reseller != Some(owner) || field == "buy_deck" {
            let what = format!("`{field}` names {kind} `{name}`, which is only for the customers of reseller {owner}");
            self.fault(key.clone(), field, what, format!("choose another {kind}"));
        }
    }
}
