//! Resellers and their customers: who belongs to whom, and what a customer inherits.

use crate::row::Row;
use crate::rows::{Account, Brand, Name, Trunk};
use crate::tables::{IndexTerm, Tables};
use std::sync::Arc;

impl Tables {
    /// Whether any account has a reseller.
    #[must_use]
    pub fn has_resellers(&self) -> bool {
        self.accounts().find(IndexTerm::Resold).next().is_some()
    }

    /// The name of an account's reseller.
    #[must_use]
    pub fn parent_of(&self, account: &str) -> Option<&Name> {
        self.accounts().get(account)?.parent.as_ref()
    }

    /// The customers of a reseller, by name.
    pub fn customers_of<'t>(&'t self, reseller: &'t str) -> impl Iterator<Item = &'t Arc<Account>> {
        self.accounts().find(IndexTerm::Parent(reseller))
    }

    /// Whether `account` is a customer of `reseller`, and that has the right to manage it.
    #[must_use]
    pub fn is_managed_by(&self, account: &str, reseller: &str) -> bool {
        self.parent_of(account).is_some_and(|parent| **parent == *reseller)
            && self.accounts().get(reseller).is_some_and(|row| row.may_resell())
    }

    /// The brand of a reseller, or with `None` the provider's.
    #[must_use]
    pub fn brand_owned_by(&self, reseller: Option<&str>) -> Option<&Arc<Brand>> {
        self.brands().values().find(|brand| brand.account.as_deref() == reseller)
    }

    /// The brand that an account sees: that of its reseller, or else the provider's. A reseller's customer never sees
    /// the provider's.
    #[must_use]
    pub fn brand_seen_by(&self, account: Option<&str>) -> Option<&Arc<Brand>> {
        let reseller = account.and_then(|name| self.parent_of(name));
        self.brand_owned_by(reseller.map(|name| &**name))
    }

    /// The name under which an account knows its provider or reseller; `None` if the provider has chosen none.
    #[must_use]
    pub fn brand_name_for(&self, account: Option<&str>) -> Option<&str> {
        if let Some(title) = self.brand_seen_by(account).and_then(|brand| brand.title.as_deref()) {
            return Some(title);
        }
        let reseller = self.accounts().get(self.parent_of(account?)?)?;
        Some(reseller.invoice.as_ref().map_or(&*reseller.name, |details| &*details.name))
    }

    /// Gives the new plan of a reseller to those of its customers and their trunks that have the old one.
    pub(crate) fn follow_resellers(&mut self, before: &Self) {
        if !self.has_resellers() {
            return;
        }
        let mut changes = Vec::new();
        before.accounts().differences(self.accounts(), |_, was, now| {
            if let (Some(was), Some(now)) = (was, now)
                && was.plan != now.plan
                && now.plan.is_some()
            {
                changes.push((was.plan.clone(), Arc::clone(now)));
            }
        });
        let mut rows = Vec::new();
        for (old_plan, reseller) in &changes {
            for customer in self.customers_of(&reseller.name) {
                if customer.plan == *old_plan {
                    rows.push(Row::Account(Arc::new(with_plan(customer, reseller.plan.clone()))));
                }
                for trunk in self.trunks().find(IndexTerm::Account(&customer.name)) {
                    let mut trunk = Trunk::clone(trunk);
                    if let Some(ingress) = &mut trunk.ingress
                        && old_plan.is_some()
                        && ingress.plan == *old_plan
                    {
                        ingress.plan.clone_from(&reseller.plan);
                        rows.push(Row::Trunk(Arc::new(trunk)));
                    }
                }
            }
        }
        for row in rows {
            self.put(row);
        }
    }
}

/// The account with another plan, which overrides that of its product.
fn with_plan(account: &Account, plan: Option<Name>) -> Account {
    let mut account = account.clone();
    account.plan = plan;
    if let Some(product) = &mut account.product
        && !product.has_override("plan")
    {
        product.overrides.push("plan".into());
    }
    account
}
