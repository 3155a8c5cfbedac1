//! The profiles that ship with Tandem, and the list of all that a trunk can name.

use crate::document::Document;
use crate::export::write_row;
use crate::row::Row;
use crate::rows::{TrunkProfile, words};
use crate::tables::Tables;
use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

const SHIPPED_TRUNK_PROFILE_FILES: &[&str] = &[
    include_str!("../../profiles/3cx.toml"),
    include_str!("../../profiles/bandwidth.toml"),
    include_str!("../../profiles/deutsche-telekom.toml"),
    include_str!("../../profiles/freepbx.toml"),
    include_str!("../../profiles/sipconnect.toml"),
    include_str!("../../profiles/sipgate.toml"),
    include_str!("../../profiles/teams.toml"),
    include_str!("../../profiles/telnyx.toml"),
    include_str!("../../profiles/twilio.toml"),
    include_str!("../../profiles/vonage.toml"),
];

/// A shipped profile with the text of its file.
type ShippedProfile = (Arc<TrunkProfile>, &'static str);

/// Parsing checks the memory budget, and a job that was stopped here would poison the lock.
static SHIPPED_PROFILES: LazyLock<Vec<ShippedProfile>> =
    LazyLock::new(|| memory_budget::unmetered(|| SHIPPED_TRUNK_PROFILE_FILES.iter().copied().map(read).collect()));

fn read(text: &'static str) -> ShippedProfile {
    let document = Document::parse(&[("profile".into(), text.to_owned())]).expect("the shipped profiles are valid");
    let Some(Row::Profile(profile)) = document.rows().next().cloned() else { unreachable!("the file has a profile") };
    (profile, text)
}

pub(super) fn shipped(name: &str) -> Option<&'static ShippedProfile> {
    SHIPPED_PROFILES.iter().find(|(profile, _)| *profile.name == *name)
}

words! {
    /// Where a profile comes from.
    Origin {
        /// It is as this release ships it.
        Shipped = "shipped",
        /// It differs from the shipped one, because it was edited or another release copied it.
        Differs = "differs",
        /// The operator has added it.
        Own = "own",
    }
}

/// A profile that a trunk can name.
#[derive(Clone, Debug)]
pub struct TrunkProfileCatalogueEntry {
    /// The row in the tables, or else the shipped profile.
    pub profile: Arc<TrunkProfile>,
    /// Where it comes from.
    pub origin: Origin,
    /// The number of trunks that use it.
    pub trunks: usize,
    /// The profile as a file for `tandem apply`.
    pub toml: String,
    /// The file that this release ships under its name.
    pub shipped_toml: Option<&'static str>,
}

impl Tables {
    /// The names of the stored and the shipped profiles.
    #[must_use]
    pub fn profile_names(&self) -> BTreeSet<&str> {
        self.profiles()
            .keys()
            .map(|name| &**name)
            .chain(SHIPPED_PROFILES.iter().map(|(profile, _)| &*profile.name))
            .collect()
    }

    /// The stored and the shipped profiles, by name.
    #[must_use]
    pub fn profile_catalogue(&self) -> Vec<TrunkProfileCatalogueEntry> {
        let listed = |name: &str| {
            let file = shipped(name);
            let profile = Arc::clone(self.profiles().get(name).or(file.map(|(profile, _)| profile))?);
            let mut toml = String::new();
            write_row(&mut toml, &Row::Profile(Arc::clone(&profile)));
            let (origin, toml) = match file {
                // The file has comments.
                Some((shipped, text)) if *shipped == profile => (Origin::Shipped, (*text).to_owned()),
                Some(_) => (Origin::Differs, toml),
                None => (Origin::Own, toml),
            };
            let used = self.trunks().values().filter_map(|trunk| trunk.profile.as_ref());
            let trunks = used.filter(|it| *it.name == *name).count();
            Some(TrunkProfileCatalogueEntry {
                profile,
                origin,
                trunks,
                toml,
                shipped_toml: file.map(|(_, text)| *text),
            })
        };
        self.profile_names().into_iter().filter_map(listed).collect()
    }
}
