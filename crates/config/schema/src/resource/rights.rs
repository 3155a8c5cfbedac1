//! Which rows and columns the rights of a customer cover.

use crate::column::{CustomerAccess, CustomerRight};
use crate::row::Kind;
use crate::rows::{Account, SelfService};

/// The most ring groups, menus, queues, rooms or announcements up to which a customer may add one.
const MAX_CUSTOMER_ROWS_PER_TABLE: usize = 100;

impl CustomerRight {
    /// The right with which a customer creates and deletes rows of a table.
    #[must_use]
    #[allow(clippy::wildcard_enum_match_arm, reason = "a new table is the provider's")]
    pub const fn of_table(kind: Kind) -> Option<Self> {
        match kind {
            Kind::User => Some(Self::Phones),
            Kind::Group | Kind::Menu | Kind::Queue | Kind::Room | Kind::Announcement => Some(Self::CallFlows),
            _ => None,
        }
    }

    /// The rights that each allow a customer to change the column at a dotted path.
    pub fn of_column(kind: Kind, path: &str) -> impl Iterator<Item = Self> + use<> {
        let declared = Self::declared_for(kind, path);
        // A customer that adds and moves phones must be able to say where they are (47 CFR 9.11).
        let is_address_of_phone = kind == Kind::User && declared == Some(Self::EmergencyAddress);
        declared.into_iter().chain(is_address_of_phone.then_some(Self::Phones))
    }

    fn declared_for(kind: Kind, path: &str) -> Option<Self> {
        // The right to a nested table covers all its keys.
        if let Some((table, _)) = path.split_once('.')
            && let CustomerAccess::Change(right) = kind.section().column(table)?.customer
        {
            return Some(right);
        }
        match kind.section().column(path)?.customer {
            CustomerAccess::Change(right) => Some(right),
            CustomerAccess::Read if !matches!(path, "name" | "account" | "file") => {
                Self::of_table(kind).filter(|right| *right == Self::CallFlows)
            }
            CustomerAccess::Read | CustomerAccess::Hidden => None,
        }
    }
}

impl Account {
    /// What its customer may do.
    #[must_use]
    pub fn rights(&self) -> SelfService {
        self.self_service.unwrap_or_default()
    }

    /// The number of its rows of a table from which its customer may add no more.
    pub(super) fn most_rows(&self, kind: Kind) -> usize {
        if kind == Kind::User { self.rights().phones as usize } else { MAX_CUSTOMER_ROWS_PER_TABLE }
    }

    /// The name of a row that its customer calls `name`: [`Self::prefixed`], or in the account's domain for a SIP user.
    #[must_use]
    pub fn row_name(&self, kind: Kind, name: &str) -> String {
        match self.domain.as_ref().filter(|_| kind == Kind::User) {
            Some(domain) => format!("{}@{domain}", name.split('@').next().unwrap_or_default().replace(' ', "-")),
            None => self.prefixed(name),
        }
    }

    /// `ACCOUNT.NAME`, unless `name` has that form. Names are global, so a customer who chose them freely could probe
    /// or take those of others. The part after the account's name has no dot, because an account's name may have one.
    #[must_use]
    pub fn prefixed(&self, name: &str) -> String {
        let own = name.strip_prefix(&*self.name).and_then(|rest| rest.strip_prefix('.')).unwrap_or(name);
        if own.is_empty() { String::new() } else { format!("{}.{}", self.name, own.replace(['.', '@', ' '], "-")) }
    }
}
