//! Each account's extensions: those of its SIP users and the ranges of its PBXs.

use model::tables::Tables;
use model::{Extension, Name};
use rustc_hash::FxHashMap;

/// The owner of an extension.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Colleague<'a> {
    /// A SIP user.
    User(&'a Name),
    /// A PBX.
    Trunk(&'a Name),
}

/// Extensions by account. A SIP user's extension takes precedence over ranges.
#[derive(Debug, Default)]
pub(crate) struct Extensions(FxHashMap<Name, Rows>);

#[derive(Debug, Default)]
struct Rows {
    lines: FxHashMap<Box<str>, Name>,
    ranges: Vec<(Extension, Name)>,
}

impl Extensions {
    pub(crate) fn build(tables: &Tables) -> Self {
        let mut accounts: FxHashMap<Name, Rows> = FxHashMap::default();
        for user in tables.users().values() {
            if let (Some(account), Some(extension)) = (&user.account, &user.extension) {
                let lines = &mut accounts.entry(account.clone()).or_default().lines;
                lines.insert(extension.as_str().into(), user.name.clone());
            }
        }
        for trunk in tables.trunks().values() {
            if let Some(account) = trunk.account.as_ref().filter(|_| !trunk.extensions.is_empty()) {
                let ranges = trunk.extensions.iter().map(|extension| (extension.clone(), trunk.name.clone()));
                accounts.entry(account.clone()).or_default().ranges.extend(ranges);
            }
        }
        Self(accounts)
    }

    pub(crate) fn find(&self, account: &str, dialled: &str) -> Option<Colleague<'_>> {
        let rows = self.0.get(account)?;
        let range = || rows.ranges.iter().find(|(extension, _)| extension.holds(dialled));
        rows.lines.get(dialled).map(Colleague::User).or_else(|| range().map(|(_, trunk)| Colleague::Trunk(trunk)))
    }
}
