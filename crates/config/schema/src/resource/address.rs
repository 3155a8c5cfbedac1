//! Row identifiers as used in URLs, and paginated listing of a table from a given identifier.

use crate::digits::Prefix;
use crate::row::{Kind, Row, RowKey, tag};
use crate::rows::Name;
use crate::tables::{IndexTerm, IndexedRow, IndexedTable, Tables};
use std::sync::Arc;

/// The identifier of the empty prefix, since a path segment cannot be empty.
const EMPTY_PREFIX_ID: &str = "default";

impl Kind {
    /// The table that this one is nested in.
    #[must_use]
    pub fn parent(self) -> Option<Self> {
        NESTED_TABLE_KINDS.iter().find(|(_, child)| *child == self).map(|(parent, _)| *parent)
    }

    /// The table that is nested in this one.
    #[must_use]
    pub fn child(self) -> Option<Self> {
        NESTED_TABLE_KINDS.iter().find(|(parent, _)| *parent == self).map(|(_, child)| *child)
    }
}

const NESTED_TABLE_KINDS: [(Kind, Kind); 2] = [(Kind::Deck, Kind::Rate), (Kind::Plan, Kind::Route)];

#[allow(clippy::wildcard_enum_match_arm, reason = "all other tables are keyed by name")]
impl RowKey {
    /// The row's identifier within its table, or its deck or plan: a name, a number, `PREFIX[~QUALIFIER][@FROM]`,
    /// `PREFIX[~ORIGIN][@HOURS]` or `USD-EUR[@SINCE]`.
    #[must_use]
    pub fn id(&self) -> String {
        let digits = |prefix: &Prefix, qualifier: &str| {
            let digits = if prefix.is_empty() { EMPTY_PREFIX_ID.to_owned() } else { prefix.to_string() };
            if qualifier.is_empty() { digits } else { format!("{digits}~{qualifier}") }
        };
        let (first, second) = match self {
            Self::Number(number) | Self::Ported(number) | Self::Dno(number) => (number.to_string(), None),
            Self::Rate { prefix, from, qualifier, .. } => {
                (digits(prefix, qualifier.as_str()), from.map(crate::time::show))
            }
            Self::Route { prefix, hours, origin, .. } => {
                (digits(prefix, origin.as_deref().unwrap_or_default()), hours.as_deref().map(str::to_owned))
            }
            Self::Exchange { from, to, since } => (format!("{from}-{to}"), since.map(crate::time::show)),
            _ => (String::from_utf8_lossy(&self.to_bytes()[1..]).into_owned(), None),
        };
        second.map_or_else(|| first.clone(), |second| format!("{first}@{second}"))
    }

    /// Parses the output of [`RowKey::id`]. `parent` is the deck of a rate or the plan of a route.
    #[must_use]
    pub fn of_id(kind: Kind, parent: Option<&str>, id: &str) -> Option<Self> {
        let (first, second) = id.split_once('@').map_or((id, None), |(first, second)| (first, Some(second)));
        let (digits, qualifier) = first.split_once('~').unwrap_or((first, ""));
        let prefix = || {
            if digits == EMPTY_PREFIX_ID {
                Some(Prefix::EMPTY)
            } else {
                let read = if kind == Kind::Route { Prefix::of_route(digits) } else { digits.parse() };
                read.ok().filter(|_| !digits.starts_with('+'))
            }
        };
        let moment = || second.map_or(Some(None), |text| crate::time::date(text).map(Some));
        // In a query string, an unescaped `+` arrives as a space.
        let number = || format!("+{}", id.trim_start_matches(['+', ' '])).parse().ok();
        Some(match kind {
            Kind::Number => Self::Number(number()?),
            Kind::Ported => Self::Ported(number()?),
            Kind::Dno => Self::Dno(number()?),
            Kind::Rate => Self::Rate {
                deck: parent?.into(),
                prefix: prefix()?,
                from: moment()?,
                qualifier: qualifier.parse().ok()?,
            },
            Kind::Route => Self::Route {
                plan: parent?.into(),
                prefix: prefix()?,
                hours: second.map(Name::from),
                origin: (!qualifier.is_empty()).then(|| qualifier.into()),
            },
            Kind::Exchange => {
                let (from, to) = first.split_once('-')?;
                Self::Exchange { from: from.parse().ok()?, to: to.parse().ok()?, since: moment()? }
            }
            _ => Self::of_bytes(&[&[tag(kind)], id.as_bytes()].concat())?,
        })
    }

    /// The name of a rate's deck or a route's plan.
    #[must_use]
    pub const fn parent(&self) -> Option<&Name> {
        match self {
            Self::Rate { deck: name, .. } | Self::Route { plan: name, .. } => Some(name),
            _ => None,
        }
    }
}

type RowIter<'t> = Box<dyn Iterator<Item = Row> + 't>;

impl Tables {
    /// The row that a request for `key` means. A rate sheet without dates ends the undated rate and stamps its
    /// successor with the time of the import, which is never a whole second. The key without a date follows such
    /// successors.
    pub(super) fn addressed(&self, key: &RowKey) -> RowKey {
        let successor = || {
            let RowKey::Rate { deck, prefix, from: None, qualifier } = key else { return None };
            let rates = self.decks().get(deck)?.body();
            let stamped =
                rates.of_prefix(*prefix).filter(|rate| rate.from.is_some_and(|from| !from.0.is_multiple_of(1000)));
            let latest = stamped.filter(|rate| rate.qualifier == *qualifier).last()?;
            let has_ended = rates
                .get(*prefix, None, *qualifier)
                .is_none_or(|undated| undated.to.is_some() && undated.to <= latest.from);
            has_ended.then(|| latest.key(deck))
        };
        successor().unwrap_or_else(|| key.clone())
    }

    /// The rows of a table, or of one deck or plan, in key order and following the key `after`.
    pub fn list<'t>(
        &'t self,
        (kind, parent): (Kind, Option<&'t str>),
        after: Option<&'t RowKey>,
        (account, external_id): (Option<&'t str>, Option<&'t str>),
    ) -> impl Iterator<Item = Row> + 't {
        let is = |wanted: Option<&str>, has: Option<&Name>| {
            wanted.is_none_or(|wanted| has.is_some_and(|has| **has == *wanted))
        };
        let term = external_id.map(IndexTerm::ExternalId).or(account.map(IndexTerm::Account));
        self.candidates(kind, parent, after, term)
            .skip_while(move |row| after.is_some_and(|after| row.key() <= *after))
            .filter(move |row| is(account, row.account()) && is(external_id, row.external_id()))
    }

    /// Rows in key order that include the wanted ones. The large tables seek to `after` and use their index.
    #[allow(clippy::wildcard_enum_match_arm, reason = "all other tables are small")]
    fn candidates<'t>(
        &'t self,
        kind: Kind,
        parent: Option<&str>,
        after: Option<&RowKey>,
        term: Option<IndexTerm<'t>>,
    ) -> RowIter<'t> {
        let (name, number, prefix) = match after {
            Some(RowKey::Account(name) | RowKey::Trunk(name) | RowKey::User(name)) => {
                (Some(name.clone()), None, Prefix::EMPTY)
            }
            Some(RowKey::Number(number) | RowKey::Ported(number) | RowKey::Dno(number)) => {
                (None, Some(*number), Prefix::EMPTY)
            }
            Some(RowKey::Rate { prefix, .. } | RowKey::Route { prefix, .. }) => (None, None, *prefix),
            _ => (None, None, Prefix::EMPTY),
        };
        let parent = parent.unwrap_or_default();
        match kind {
            Kind::Account => indexed(self.accounts(), name, term, Row::Account),
            Kind::Trunk => indexed(self.trunks(), name, term, Row::Trunk),
            Kind::User => indexed(self.users(), name, term, Row::User),
            Kind::Number => indexed(self.numbers(), number, term, Row::Number),
            Kind::Ported | Kind::Dno | Kind::Rate | Kind::Route if term.is_some() => Box::new(std::iter::empty()),
            Kind::Ported => Box::new(self.ported().iter_from(number).map(Row::Ported)),
            Kind::Dno => Box::new(self.dno().iter_from(number).map(Row::Dno)),
            Kind::Deck => Box::new(self.decks().values().map(|deck| Row::Deck(deck.head.clone()))),
            Kind::Plan => Box::new(self.plans().values().map(|plan| Row::Plan(plan.head().clone()))),
            Kind::Rate => {
                let rates = self.decks().get(parent).into_iter().flat_map(move |deck| deck.rates_from(prefix));
                Box::new(rates.map(|rate| Row::Rate(rate.into())))
            }
            Kind::Route => Box::new(
                self.plans().get(parent).into_iter().flat_map(move |plan| plan.iter_from(prefix)).map(Row::Route),
            ),
            _ => {
                let mut rows: Vec<Row> = self.small().rows().filter(|row| row.key().kind() == kind).collect();
                rows.sort_by_key(Row::key);
                Box::new(rows.into_iter())
            }
        }
    }
}

fn indexed<'t, K: Ord + Clone, R: IndexedRow>(
    table: &'t IndexedTable<K, R>,
    from: Option<K>,
    term: Option<IndexTerm<'t>>,
    row: fn(Arc<R>) -> Row,
) -> RowIter<'t> {
    match term {
        Some(term) => Box::new(table.find_from(term, from).cloned().map(row)),
        None => Box::new(table.iter_from(from.as_ref()).map(move |(_, value)| row(value.clone()))),
    }
}
