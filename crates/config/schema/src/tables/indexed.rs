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
pub enum IndexTerm<'r> {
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
    /// The account is a customer of this reseller.
    Parent(&'r str),
    /// The account is a customer of any reseller.
    Resold,
    /// The DID is a block.
    OpenLength,
    /// The DID has this status.
    Status(NumberStatus),
    /// The DID has this label.
    Label(&'r str),
    /// The DID becomes free at this time.
    Until(Wall),
}

impl IndexTerm<'_> {
    /// Where the term is in an index. Times stay in order, so that the due rows are found without a scan.
    fn position(self) -> u64 {
        if let Self::Until(at) = self { at.0 } else { FxBuildHasher.hash_one(self) }
    }
}

/// A row that can be looked up in a secondary index, for example by its account.
pub trait IndexedRow {
    /// The values under which the row is indexed.
    fn terms(&self) -> impl Iterator<Item = IndexTerm<'_>>;
}

/// A table whose rows can be looked up by key, or through a secondary index of `IndexTerm` values.
#[derive(Clone, Debug)]
pub struct IndexedTable<K, R> {
    rows: CowMap<K, Arc<R>>,
    /// The position of a term, and a row that has it. `None` sorts before every key and is only used for searching.
    index: CowMap<(u64, Option<K>), ()>,
}

impl<K, R> Default for IndexedTable<K, R> {
    fn default() -> Self {
        Self { rows: CowMap::default(), index: CowMap::default() }
    }
}

impl<K, R> std::ops::Deref for IndexedTable<K, R> {
    type Target = CowMap<K, Arc<R>>;

    fn deref(&self) -> &Self::Target {
        &self.rows
    }
}

impl<K: Ord + Clone, R: PartialEq> PartialEq for IndexedTable<K, R> {
    fn eq(&self, other: &Self) -> bool {
        self.rows == other.rows
    }
}

impl<K: Ord + Clone, R: IndexedRow> IndexedTable<K, R> {
    /// The rows that have `term`, in key order.
    pub fn find<'t>(&'t self, term: IndexTerm<'t>) -> impl Iterator<Item = &'t Arc<R>> {
        self.find_from(term, None)
    }

    /// Like [`IndexedTable::find`], for keys >= `from`.
    pub fn find_from<'t>(&'t self, term: IndexTerm<'t>, from: Option<K>) -> impl Iterator<Item = &'t Arc<R>> {
        let hash = term.position();
        let entries = self.index.iter_from(Some(&(hash, from))).take_while(move |((of, _), ())| *of == hash);
        let rows = entries.filter_map(|((_, key), ())| self.rows.get(key.as_ref()?));
        // Different terms may have the same hash.
        rows.filter(move |row| row.terms().any(|own| own == term))
    }

    /// The number of rows that have `term`, for display. No row is read, so terms with the same hash count together.
    #[must_use]
    pub fn count(&self, term: IndexTerm<'_>) -> usize {
        let position = term.position();
        self.index.count_between(&(position, None), &(position.saturating_add(1), None))
    }

    /// The rows whose [`IndexTerm::Until`] is not after `now`, earliest first.
    pub fn due(&self, now: Wall) -> impl Iterator<Item = &Arc<R>> {
        self.index.keys().take_while(move |(at, _)| *at <= now.0).filter_map(|(at, key)| {
            self.rows.get(key.as_ref()?).filter(|row| row.terms().any(|own| own == IndexTerm::Until(Wall(*at))))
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

fn hashes(row: &impl IndexedRow) -> SmallVec<[u64; 4]> {
    row.terms().map(IndexTerm::position).collect()
}

fn common<'r>(account: Option<&'r str>, external_id: Option<&'r str>) -> impl Iterator<Item = IndexTerm<'r>> {
    account.map(IndexTerm::Account).into_iter().chain(external_id.map(IndexTerm::ExternalId))
}

fn services<'r>(
    location: Option<&Location>,
    recording: Option<&'r Recording>,
) -> impl Iterator<Item = IndexTerm<'r>> + use<'r> {
    let callback = location.and_then(|location| location.callback).map(IndexTerm::Callback);
    let notice = recording.and_then(|recording| recording.record_notice.as_deref()).map(IndexTerm::Notice);
    callback
        .into_iter()
        .chain(notice)
        .chain(recording.and_then(|recording| recording.siprec.as_deref()).map(IndexTerm::Recorder))
}

impl IndexedRow for Account {
    fn terms(&self) -> impl Iterator<Item = IndexTerm<'_>> {
        common(Some(&self.name), self.external_id.as_deref())
            .chain(self.domain.as_deref().map(IndexTerm::Domain))
            .chain(self.divert.as_ref().map(IndexTerm::LeadsTo))
            .chain(self.suspended.then_some(IndexTerm::Suspended))
            .chain(self.parent.iter().flat_map(|parent| [IndexTerm::Parent(parent), IndexTerm::Resold]))
            .chain(services(self.location.as_deref(), None))
    }
}

impl IndexedRow for Trunk {
    fn terms(&self) -> impl Iterator<Item = IndexTerm<'_>> {
        let caller = self.ingress.as_ref().and_then(|ingress| ingress.default_caller);
        common(self.account.as_deref(), self.external_id.as_deref())
            .chain(caller.map(IndexTerm::Caller))
            .chain(services(self.location.as_deref(), self.recording.as_deref()))
    }
}

impl IndexedRow for User {
    fn terms(&self) -> impl Iterator<Item = IndexTerm<'_>> {
        common(self.account.as_deref(), self.external_id.as_deref())
            .chain(self.caller.map(IndexTerm::Caller))
            .chain(self.destinations().map(|(_, to)| IndexTerm::LeadsTo(to)))
            .chain(services(self.location.as_deref(), self.recording.as_deref()))
    }
}

impl IndexedRow for Number {
    fn terms(&self) -> impl Iterator<Item = IndexTerm<'_>> {
        let destinations = self.destinations().map(|(_, to)| IndexTerm::LeadsTo(to));
        let forwards = self.destinations().any(|(_, to)| matches!(to, Destination::Number(_) | Destination::Plan(_)));
        common(self.account.as_deref(), self.external_id.as_deref())
            .chain(destinations)
            .chain(forwards.then(|| IndexTerm::Forwards(self.account.as_deref().unwrap_or_default())))
            .chain(self.open_length.then_some(IndexTerm::OpenLength))
            .chain([IndexTerm::Status(self.status)])
            .chain(self.label.as_deref().map(IndexTerm::Label))
            .chain(self.until.map(IndexTerm::Until))
            .chain(services(self.location.as_deref(), self.recording.as_deref()))
    }
}
