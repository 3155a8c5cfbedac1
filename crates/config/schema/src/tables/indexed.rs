//! A table with a secondary index, for finding an account's rows or the rows that refer to another without a scan.

use crate::cow_map::CowMap;
use crate::digits::E164;
use crate::rows::{Account, Destination, Location, Number, NumberStatus, Recording, Trunk, User};
use primitives::clock::Wall;
use rustc_hash::FxBuildHasher;
use smallvec::SmallVec;
use std::hash::BuildHasher;
use std::sync::Arc;

/// A value by which rows can be found.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Term<'r> {
    /// The row belongs to this account.
    Account(&'r str),
    /// The row has this `external_id`.
    ExternalId(&'r str),
    /// The row has this destination or fallback.
    LeadsTo(&'r Destination),
    /// A DID of this account, or with an empty name of none, that forwards calls to a number or a plan.
    Forwards(&'r str),
    /// The user or trunk presents this caller ID.
    Caller(E164),
    /// The row's emergency calls present this number.
    Callback(E164),
    /// The row's calls are sent to this trunk by SIPREC.
    Recorder(&'r str),
    /// The row's recorded calls begin with this announcement.
    Notice(&'r str),
    /// The account has this SIP domain.
    Domain(&'r str),
    /// The account is suspended.
    Suspended,
    /// The DID is a block.
    OpenLength,
    /// The DID has this status.
    Status(NumberStatus),
    /// The DID has this label.
    Label(&'r str),
    /// The DID becomes free at this time.
    Until(Wall),
}

impl Term<'_> {
    /// Where the term is in an index. Times stay in order, so that the due rows are found without a scan.
    fn position(self) -> u64 {
        if let Self::Until(at) = self { at.0 } else { FxBuildHasher.hash_one(self) }
    }
}

/// A row that can be looked up in a secondary index, for example by its account.
pub trait Indexed {
    /// The values under which the row is indexed.
    fn terms(&self) -> impl Iterator<Item = Term<'_>>;
}

/// A table whose rows can be looked up by key, or through a secondary index of `Term` values.
#[derive(Clone, Debug)]
pub struct Table<K, R> {
    rows: CowMap<K, Arc<R>>,
    /// The position of a term, and a row that has it. `None` sorts before every key and is only used for searching.
    index: CowMap<(u64, Option<K>), ()>,
}

impl<K, R> Default for Table<K, R> {
    fn default() -> Self {
        Self { rows: CowMap::default(), index: CowMap::default() }
    }
}

impl<K, R> std::ops::Deref for Table<K, R> {
    type Target = CowMap<K, Arc<R>>;

    fn deref(&self) -> &Self::Target {
        &self.rows
    }
}

impl<K: Ord + Clone, R: PartialEq> PartialEq for Table<K, R> {
    fn eq(&self, other: &Self) -> bool {
        self.rows == other.rows
    }
}

impl<K: Ord + Clone, R: Indexed> Table<K, R> {
    /// The rows that have `term`, in key order.
    pub fn find<'t>(&'t self, term: Term<'t>) -> impl Iterator<Item = &'t Arc<R>> {
        self.find_from(term, None)
    }

    /// Like [`Table::find`], for keys >= `from`.
    pub fn find_from<'t>(&'t self, term: Term<'t>, from: Option<K>) -> impl Iterator<Item = &'t Arc<R>> {
        let hash = term.position();
        let entries = self.index.iter_from(Some(&(hash, from))).take_while(move |((of, _), ())| *of == hash);
        let rows = entries.filter_map(|((_, key), ())| self.rows.get(key.as_ref()?));
        // Different terms may have the same hash.
        rows.filter(move |row| row.terms().any(|own| own == term))
    }

    /// The number of rows that have `term`, for display. No row is read, so terms with the same hash count together.
    #[must_use]
    pub fn count(&self, term: Term<'_>) -> usize {
        let position = term.position();
        self.index.count_between(&(position, None), &(position.saturating_add(1), None))
    }

    /// The rows whose [`Term::Until`] is not after `now`, earliest first.
    pub fn due(&self, now: Wall) -> impl Iterator<Item = &Arc<R>> {
        self.index.keys().take_while(move |(at, _)| *at <= now.0).filter_map(|(at, key)| {
            self.rows.get(key.as_ref()?).filter(|row| row.terms().any(|own| own == Term::Until(Wall(*at))))
        })
    }

    pub(super) fn put(&mut self, key: K, row: Arc<R>) {
        let new = hashes(&*row);
        let old = self.rows.insert(key.clone(), row).map(|old| hashes(&*old)).unwrap_or_default();
        for hash in old.iter().filter(|hash| !new.contains(hash)) {
            self.index.remove(&(*hash, Some(key.clone())));
        }
        for hash in new.iter().filter(|hash| !old.contains(hash)) {
            self.index.insert((*hash, Some(key.clone())), ());
        }
    }

    pub(super) fn delete(&mut self, key: &K) {
        for hash in self.rows.remove(key).map(|old| hashes(&*old)).unwrap_or_default() {
            self.index.remove(&(hash, Some(key.clone())));
        }
    }
}

fn hashes(row: &impl Indexed) -> SmallVec<[u64; 4]> {
    row.terms().map(Term::position).collect()
}

fn common<'r>(account: Option<&'r str>, external_id: Option<&'r str>) -> impl Iterator<Item = Term<'r>> {
    account.map(Term::Account).into_iter().chain(external_id.map(Term::ExternalId))
}

fn services<'r>(
    location: Option<&Location>,
    recording: Option<&'r Recording>,
) -> impl Iterator<Item = Term<'r>> + use<'r> {
    let callback = location.and_then(|location| location.callback).map(Term::Callback);
    let notice = recording.and_then(|recording| recording.record_notice.as_deref()).map(Term::Notice);
    callback
        .into_iter()
        .chain(notice)
        .chain(recording.and_then(|recording| recording.siprec.as_deref()).map(Term::Recorder))
}

impl Indexed for Account {
    fn terms(&self) -> impl Iterator<Item = Term<'_>> {
        common(Some(&self.name), self.external_id.as_deref())
            .chain(self.domain.as_deref().map(Term::Domain))
            .chain(self.divert.as_ref().map(Term::LeadsTo))
            .chain(self.suspended.then_some(Term::Suspended))
            .chain(services(self.location.as_deref(), None))
    }
}

impl Indexed for Trunk {
    fn terms(&self) -> impl Iterator<Item = Term<'_>> {
        let caller = self.ingress.as_ref().and_then(|ingress| ingress.default_caller);
        common(self.account.as_deref(), self.external_id.as_deref())
            .chain(caller.map(Term::Caller))
            .chain(services(self.location.as_deref(), self.recording.as_deref()))
    }
}

impl Indexed for User {
    fn terms(&self) -> impl Iterator<Item = Term<'_>> {
        common(self.account.as_deref(), self.external_id.as_deref())
            .chain(self.caller.map(Term::Caller))
            .chain(self.destinations().map(|(_, to)| Term::LeadsTo(to)))
            .chain(services(self.location.as_deref(), self.recording.as_deref()))
    }
}

impl Indexed for Number {
    fn terms(&self) -> impl Iterator<Item = Term<'_>> {
        let destinations = self.destinations().map(|(_, to)| Term::LeadsTo(to));
        let forwards = self.destinations().any(|(_, to)| matches!(to, Destination::Number(_) | Destination::Plan(_)));
        common(self.account.as_deref(), self.external_id.as_deref())
            .chain(destinations)
            .chain(forwards.then(|| Term::Forwards(self.account.as_deref().unwrap_or_default())))
            .chain(self.open_length.then_some(Term::OpenLength))
            .chain([Term::Status(self.status)])
            .chain(self.label.as_deref().map(Term::Label))
            .chain(self.until.map(Term::Until))
            .chain(services(self.location.as_deref(), self.recording.as_deref()))
    }
}
