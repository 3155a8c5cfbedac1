//! Validates numbering: dialled digits must be unambiguous, and each extension must have one destination.

use super::Validator;
use crate::country::Country;
use crate::notation::PeerNumberNotation;
use crate::row::RowKey;
use crate::rows::{Dials, Extension, Format, Identity, Name, Numbering};
use rustc_hash::FxHashMap;

/// The possible lengths of an international number dialled without a prefix.
const INTERNATIONAL_LENGTHS: std::ops::RangeInclusive<usize> = 7..=15;

/// An account's extensions seen so far, with their rows. There may be a hundred thousand SIP users.
#[derive(Default)]
struct KnownExtensions<'t> {
    lines: FxHashMap<&'t str, RowKey>,
    ranges: Vec<(&'t Extension, RowKey)>,
}

/// The row being validated, with its own numbering and its account's.
struct NumberingOwner<'t> {
    key: RowKey,
    own: Option<&'t Numbering>,
    account: Option<(RowKey, &'t Numbering)>,
}

impl NumberingOwner<'_> {
    fn notation(&self) -> PeerNumberNotation {
        PeerNumberNotation::of(self.own, self.account.as_ref().map(|(_, row)| *row))
    }

    /// The key of the row that sets a field: this row or its account.
    fn defined_by(&self, has: impl Fn(&Numbering) -> bool) -> RowKey {
        let account = self.account.as_ref().filter(|_| !self.own.is_some_and(&has));
        account.filter(|(_, row)| has(row)).map_or_else(|| self.key.clone(), |(key, _)| key.clone())
    }
}

impl<'t> Validator<'t> {
    pub(super) fn numberings(&mut self) {
        for row in self.account_rows().filter(|row| row.numbering.is_some()) {
            let key = RowKey::Account(row.name.clone());
            self.numbering(&NumberingOwner { key, own: row.numbering.as_deref(), account: None }, false);
        }
        for row in self.trunk_rows().filter(|row| row.numbering.is_some()) {
            let key = RowKey::Trunk(row.name.clone());
            let has_user_name = row.egress.as_ref().is_some_and(|egress| egress.credentials().is_some());
            self.numbering(&self.owner_of(key, row.numbering.as_deref(), row.account.as_ref()), !has_user_name);
        }
        for row in self.user_rows().filter(|row| row.numbering.is_some()) {
            let key = RowKey::User(row.name.clone());
            self.numbering(&self.owner_of(key, row.numbering.as_deref(), row.account.as_ref()), true);
        }
        self.extensions();
    }

    fn owner_of(&self, key: RowKey, own: Option<&'t Numbering>, account: Option<&Name>) -> NumberingOwner<'t> {
        let account = account.and_then(|name| self.tables.accounts().get(name));
        let account = account.and_then(|row| Some((RowKey::Account(row.name.clone()), row.numbering.as_deref()?)));
        NumberingOwner { key, own, account }
    }

    /// Validates a row's numbering. `is_known` means that From must carry the caller ID, because we have no account at
    /// the peer to put there.
    fn numbering(&mut self, owner: &NumberingOwner<'_>, is_known: bool) {
        let notation = owner.notation();
        match notation.country {
            Some(country) => self.in_country(owner, notation, country),
            None => self.nowhere(owner),
        }
        if is_known && owner.own.is_some_and(|own| !own.identity.is_empty() && !own.identity.contains(&Identity::From))
        {
            let what =
                "`identity` leaves out `from`, but the trunk has no registration whose user name could go in From"
                    .to_owned();
            self.fault(owner.key.clone(), "identity", what, "add \"from\", or write `register` in [trunk.egress]");
        }
    }

    /// Rejects settings that require a country when none is set.
    fn nowhere(&mut self, owner: &NumberingOwner<'_>) {
        let Some(own) = owner.own else { return };
        let is_national =
            |format: Option<Format>| matches!(format, Some(Format::International | Format::National | Format::Nsn));
        let fields = [
            ("area_code", own.area_code.is_some()),
            ("dials", own.dials.iter().any(|way| *way != Dials::E164)),
            ("porting_prefixes", !own.porting_prefixes.is_empty()),
            ("called", is_national(own.called)),
            ("caller", is_national(own.caller)),
            ("short", own.short == Some(crate::rows::Short::E164)),
            ("emergency", own.emergency == Some(crate::rows::Short::E164)),
        ];
        if let Some((field, _)) = fields.into_iter().find(|(_, defined_by)| *defined_by) {
            let what = format!("`{field}` has no effect without a country");
            self.fault(
                owner.key.clone(),
                field,
                what,
                "write `country = \"…\"` beside it, or in the `numbering` of its account",
            );
        }
    }

    fn in_country(&mut self, owner: &NumberingOwner<'_>, notation: PeerNumberNotation, country: Country) {
        let area = notation.area_code.to_string();
        if !area.is_empty() {
            let trunk = country.trunk_prefix();
            let fits = (area.len() + 1..16).any(|length| country.has_length(length));
            if trunk.starts_with(['0', '1']) && area.starts_with(trunk) || !fits {
                let what = format!("`area_code` is \"{area}\", but no number in {country} starts with it");
                let hint = format!("write it without the \"{trunk}\" that people dial before it");
                return self.contradicts(owner, "area_code", "country", what, &hint);
            }
        }
        let bare = |way| readings(notation, country, way);
        let ways = [Dials::National, Dials::Local, Dials::Nsn, Dials::E164];
        let pairs =
            ways.iter().enumerate().flat_map(|(at, one)| ways[at + 1..].iter().map(move |other| (*one, *other)));
        // These two formats yield the same number.
        let pairs = pairs.filter(|pair| *pair != (Dials::National, Dials::Nsn));
        let clash = pairs.map(|(one, other)| (one, other, bare(one) & bare(other))).find(|(.., both)| *both != 0);
        if let Some((one, other, both)) = clash {
            let digits = both.trailing_zeros();
            let what = format!(
                "in {country}, {digits} digits may be `{one}` or `{other}` dialling, which give different numbers"
            );
            self.contradicts(owner, "dials", "country", what, "leave one of them out of `dials`");
        }
    }

    /// Reports two conflicting fields, which may be in different rows.
    fn contradicts(
        &mut self,
        owner: &NumberingOwner<'_>,
        field: &'static str,
        other: &'static str,
        what: String,
        hint: &str,
    ) {
        let defined_by = |field: &'static str| {
            owner.defined_by(|row| match field {
                "area_code" => row.area_code.is_some(),
                "dials" => !row.dials.is_empty(),
                _ => row.country.is_some(),
            })
        };
        self.clash((defined_by(field), field), (defined_by(other), other), what, hint);
    }

    /// Checks that each extension of an account has one destination and collides with no other dialable number.
    fn extensions(&mut self) {
        let lines = self.user_rows().filter_map(|row| {
            Some((row.account.clone(), row.extension.as_ref()?, RowKey::User(row.name.clone()), "extension"))
        });
        let trunks = self.trunk_rows().flat_map(|row| {
            let key = move || RowKey::Trunk(row.name.clone());
            row.extensions.iter().map(move |extension| (row.account.clone(), extension, key(), "extensions"))
        });
        let queues =
            self.tables.queues().values().map(|row| (&row.account, &row.extension, RowKey::Queue(row.name.clone())));
        let rooms =
            self.tables.rooms().values().map(|row| (&row.account, &row.extension, RowKey::Room(row.name.clone())));
        let venues = queues
            .chain(rooms)
            .filter_map(|(account, extension, key)| Some((account.clone(), extension.as_ref()?, key, "extension")));
        let mut accounts: FxHashMap<Name, KnownExtensions<'_>> = FxHashMap::default();
        for (account, extension, key, field) in venues.chain(lines).chain(trunks) {
            let Some(account) = account else {
                let what = format!("`{field}` {extension} is an extension within an account, but no account is set");
                self.fault(key, field, what, "write `account`");
                continue;
            };
            self.outside(&account, extension, &key, field);
            let known = accounts.entry(account).or_default();
            // A SIP user's extension may lie within a PBX's range: the user has moved or belongs to that PBX.
            let twice = if field == "extension" {
                known.lines.insert(extension.as_str(), key.clone()).map(|of| (extension, of))
            } else {
                let twice = known.ranges.iter().find(|(other, _)| other.meets(extension)).cloned();
                known.ranges.push((extension, key.clone()));
                twice
            };
            if let Some((other, of)) = twice {
                let what =
                    format!("extension `{extension}` routes to this row and overlaps `{other}`, which routes to {of}");
                self.clash((key, field), (of, field), what, "give each its own extensions");
            }
        }
    }

    /// Checks that an extension is not an emergency number in the account's country.
    fn outside(&mut self, account: &Name, extension: &Extension, key: &RowKey, field: &'static str) {
        let tables = self.tables;
        let country = tables.accounts().get(account).and_then(|row| row.numbering.as_ref()?.country);
        for screen in tables.screens().values() {
            let serves = |of: Option<Country>| of.is_none() || country.is_none() || of == country;
            let taken = screen.emergency.iter().filter(|entry| serves(entry.country));
            if let Some(entry) = taken.into_iter().find(|entry| extension.holds(&entry.number.to_string())) {
                let what = format!("`{extension}` includes the emergency number {}", entry.number);
                let other = (RowKey::Screen(screen.name.clone()), "number");
                return self.clash(
                    (key.clone(), field),
                    other,
                    what,
                    "emergency numbers take precedence: use other extensions",
                );
            }
        }
    }
}

/// A bit set of the lengths at which digits without a prefix would be parsed in this format.
fn readings(notation: PeerNumberNotation, country: Country, way: Dials) -> u32 {
    if !notation.understands(way) {
        return 0;
    }
    let area = notation.area_code.len();
    let reads = |digits: &usize| match way {
        Dials::National => country.dials_openly() && country.has_length(*digits),
        Dials::Nsn => country.has_length(*digits),
        Dials::Local => {
            area > 0 && *digits + area >= crate::notation::MIN_NATIONAL_DIGITS && country.has_length(*digits + area)
        }
        Dials::E164 => INTERNATIONAL_LENGTHS.contains(digits),
        Dials::International => false,
    };
    (1..16).filter(reads).fold(0, |bits, digits| bits | 1 << digits)
}
