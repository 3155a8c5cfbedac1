//! The account whose rows a page edits, and the URLs of those pages.

use crate::{Cx, segment};
use api::{Problem, Scope};
use schema::{Account, Kind, Row, RowKey};
use std::sync::Arc;

/// A table's word in URLs.
pub(super) fn word(kind: Kind) -> &'static str {
    if kind == Kind::User { "phone" } else { kind.as_str() }
}

/// What pages call a row of a table.
pub(super) fn noun(kind: Kind) -> &'static str {
    if kind == Kind::Group {
        "ring group"
    } else if kind == Kind::Room {
        "conference room"
    } else {
        word(kind)
    }
}

/// The staff's editor of a row, if it has one here.
pub(crate) fn staff_url(row: &Row) -> Option<String> {
    let key = row.key();
    let root = match (key.kind(), row.account()) {
        (Kind::User | Kind::Group | Kind::Menu | Kind::Queue | Kind::Room | Kind::Announcement, Some(account)) => {
            customer_root(account)
        }
        (Kind::Announcement, None) => String::new(),
        _ => return None,
    };
    Some(PbxOwnerAccount { account: None, root }.row_url(&key))
}

fn customer_root(account: &str) -> String {
    format!("/customers/{}", segment(account))
}

pub(super) struct PbxOwnerAccount {
    /// `None` for the provider.
    pub(super) account: Option<Arc<Account>>,
    root: String,
}

impl PbxOwnerAccount {
    /// The customer who is signed in, or else the account in the path.
    pub(super) fn requested(cx: &Cx) -> Result<Self, Problem> {
        let (name, root) = match (cx.principal().account.as_deref(), cx.param("name")) {
            (Some(own), _) => (own, "/portal".to_owned()),
            (None, "") => return Ok(Self { account: None, root: String::new() }),
            (None, name) => (name, customer_root(name)),
        };
        let account = cx.view().tables().accounts().get(name).cloned();
        let account = account.ok_or_else(|| Problem::new(404, format!("there is no account `{name}`")))?;
        Ok(Self { account: Some(account), root })
    }

    pub(super) fn name(&self) -> Option<&str> {
        self.account.as_ref().map(|account| &*account.name)
    }

    pub(super) fn owns(&self, row: &Row) -> bool {
        row.account().map(|name| &**name) == self.name()
    }

    /// One of its rows. Another's row gets the same answer as one that does not exist.
    pub(super) fn row(&self, cx: &Cx, kind: Kind, id: &str) -> Result<Row, Problem> {
        let row = RowKey::of_id(kind, None, id).and_then(|key| cx.view().tables().get(&key));
        row.filter(|row| self.owns(row)).ok_or_else(|| Problem::new(404, format!("there is no {} {id}", noun(kind))))
    }

    /// The name of a new row. Staff choose a phone's user name freely, since the device may already have one.
    pub(super) fn new_name(&self, cx: &Cx, kind: Kind, typed: &str) -> String {
        match &self.account {
            Some(account) if kind != Kind::User || account.domain.is_some() || cx.principal().account.is_some() => {
                account.row_name(kind, typed)
            }
            _ => typed.to_owned(),
        }
    }

    /// The page that lists its rows of a table.
    pub(super) fn list_url(&self, kind: Kind) -> String {
        format!("{}{}{}s", self.root, if self.root.starts_with("/customers/") { '#' } else { '/' }, word(kind))
    }

    pub(super) fn mailbox_url(&self, user: &str) -> String {
        format!("{}/voicemail/{}", self.root, segment(user))
    }

    pub(super) fn new_url(&self, kind: Kind) -> String {
        format!("{}/new/{}", self.root, word(kind))
    }

    pub(super) fn row_url(&self, key: &RowKey) -> String {
        format!("{}/{}s/{}", self.root, word(key.kind()), segment(&key.id()))
    }
}

/// Whether the user may add and delete rows of a table.
pub(super) fn manages(cx: &Cx, kind: Kind) -> bool {
    match cx.principal().account {
        Some(_) => cx.audience().manages(cx.view().tables(), kind),
        None => cx.may(Scope::Tables),
    }
}
