//! Who may open a page, and where it is in the menu.

use crate::icon::Icon;
use api::{Principal, Scope};
use schema::CustomerRight;

/// The users of a page.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PageAccess {
    /// Anybody, without a session.
    Public,
    /// Any user with a session.
    Users,
    /// The provider's staff, if their role has this scope.
    Staff(Scope),
    /// Customers. The page must show only the rows and calls of the user's account.
    Customers,
}

impl PageAccess {
    pub(crate) fn admits(self, principal: &Principal) -> bool {
        match self {
            Self::Public | Self::Users => true,
            Self::Staff(scope) => principal.account.is_none() && principal.has(scope),
            Self::Customers => principal.account.is_some(),
        }
    }
}

/// A group of the menu.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MenuGroup {
    Monitor,
    Business,
    Configuration,
    Administration,
    Calls,
    Service,
    Resale,
    Portal,
}

impl MenuGroup {
    /// The groups in order, with their headings.
    pub(crate) const ALL: [(Self, &str); 8] = [
        (Self::Monitor, "Monitor"),
        (Self::Business, "Business"),
        (Self::Configuration, "Configuration"),
        (Self::Administration, "Administration"),
        (Self::Resale, "Resale"),
        (Self::Calls, "Calls"),
        (Self::Service, "Phone service"),
        (Self::Portal, "Your account"),
    ];
}

/// A link in the menu.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MenuEntry {
    pub(crate) menu: MenuGroup,
    pub(crate) label: &'static str,
    pub(crate) icon: Icon,
    pub(crate) path: &'static str,
    pub(crate) access: PageAccess,
    pub(crate) right: Option<CustomerRight>,
}
