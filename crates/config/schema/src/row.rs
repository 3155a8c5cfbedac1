//! Table rows, the unit of storage and change, and their keys.

use crate::digits::{E164, Prefix};
use crate::qualifier::Qualifier;
use crate::rows::{
    Account, Announcement, Band, Currency, Deck, Exchange, Group, Lookup, Menu, Name, Number, PlanHead, Ported, Price,
    Rate, Route, Schedule, Screen, Stream, Trunk, User, Webhook, Zone, words,
};
use primitives::clock::Wall;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

words! {
    /// The tables, by their configuration keyword.
    Kind {
        /// `[[account]]`.
        Account = "account",
        /// `[[deck]]`.
        Deck = "deck",
        /// `[[deck.rate]]`.
        Rate = "rate",
        /// `[[plan]]`.
        Plan = "plan",
        /// `[[plan.route]]`.
        Route = "route",
        /// `[[trunk]]`.
        Trunk = "trunk",
        /// `[[number]]`.
        Number = "number",
        /// `[[user]]`.
        User = "user",
        /// `[[ported]]`.
        Ported = "ported",
        /// `[[screen]]`.
        Screen = "screen",
        /// `[[exchange]]`.
        Exchange = "exchange",
        /// `[[webhook]]`.
        Webhook = "webhook",
        /// `[[zone]]`.
        Zone = "zone",
        /// `[[state]]`.
        State = "state",
        /// `[[band]]`.
        Band = "band",
        /// `[[announcement]]`.
        Announcement = "announcement",
        /// `[[schedule]]`.
        Schedule = "schedule",
        /// `[[dno]]`.
        Dno = "dno",
        /// `[[lookup]]`.
        Lookup = "lookup",
        /// `[[stream]]`.
        Stream = "stream",
        /// `[[group]]`.
        Group = "group",
        /// `[[menu]]`.
        Menu = "menu",
    }
}

impl Kind {
    /// The table's name in URLs, such as `numbers`.
    #[must_use]
    pub fn plural(self) -> String {
        if matches!(self, Self::Ported | Self::Dno) { self.to_string() } else { format!("{self}s") }
    }

    /// The inverse of [`Kind::plural`].
    #[must_use]
    pub fn of_plural(plural: &str) -> Option<Self> {
        KINDS.into_iter().find(|kind| kind.plural() == plural)
    }
}

/// One row of one table.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Row {
    /// A customer or vendor.
    Account(Arc<Account>),
    /// A rate deck's header.
    Deck(Arc<Deck>),
    /// A rate in a deck.
    Rate(Arc<Rate>),
    /// A routing plan's header.
    Plan(Arc<PlanHead>),
    /// A route in a plan.
    Route(Route),
    /// A SIP trunk.
    Trunk(Arc<Trunk>),
    /// A DID.
    Number(Arc<Number>),
    /// A SIP user.
    User(Arc<User>),
    /// A ported number.
    Ported(Ported),
    /// A blocklist.
    Screen(Arc<Screen>),
    /// An exchange rate.
    Exchange(Exchange),
    /// A subscription to events.
    Webhook(Arc<Webhook>),
    /// An origin zone.
    Zone(Arc<Zone>),
    /// The NPA-NXX codes of a state.
    State(Arc<Zone>),
    /// A time band.
    Band(Arc<Band>),
    /// Recorded audio.
    Announcement(Arc<Announcement>),
    /// Changes that take effect at a set time.
    Schedule(Arc<Schedule>),
    /// A number on the do-not-originate list.
    Dno(E164),
    /// An external lookup.
    Lookup(Arc<Lookup>),
    /// A WebSocket service that takes calls.
    Stream(Arc<Stream>),
    /// A ring group.
    Group(Arc<Group>),
    /// A voice menu.
    Menu(Arc<Menu>),
}

impl Row {
    /// The account that the row belongs to. An account belongs to itself.
    #[must_use]
    #[allow(clippy::wildcard_enum_match_arm, reason = "rows of other tables belong to the provider")]
    pub fn account(&self) -> Option<&Name> {
        match self {
            Self::Account(row) => Some(&row.name),
            Self::Trunk(row) => row.account.as_ref(),
            Self::Number(row) => row.account.as_ref(),
            Self::User(row) => row.account.as_ref(),
            Self::Webhook(row) => row.account.as_ref(),
            Self::Group(row) => row.account.as_ref(),
            Self::Menu(row) => row.account.as_ref(),
            _ => None,
        }
    }

    /// The provider's own identifier for the row.
    #[must_use]
    #[allow(clippy::wildcard_enum_match_arm, reason = "other tables do not have the column")]
    pub fn external_id(&self) -> Option<&Name> {
        match self {
            Self::Account(row) => row.external_id.as_ref(),
            Self::Deck(row) => row.external_id.as_ref(),
            Self::Plan(row) => row.external_id.as_ref(),
            Self::Trunk(row) => row.external_id.as_ref(),
            Self::Number(row) => row.external_id.as_ref(),
            Self::User(row) => row.external_id.as_ref(),
            Self::Screen(row) => row.external_id.as_ref(),
            _ => None,
        }
    }

    /// The row's primary key.
    #[must_use]
    pub fn key(&self) -> RowKey {
        match self {
            Self::Account(row) => RowKey::Account(row.name.clone()),
            Self::Deck(row) => RowKey::Deck(row.name.clone()),
            Self::Rate(row) => row.price().key(&row.deck),
            Self::Plan(row) => RowKey::Plan(row.name.clone()),
            Self::Route(row) => RowKey::Route {
                plan: row.plan.clone(),
                prefix: row.prefix,
                hours: row.hours.as_ref().map(|hours| hours.as_str().into()),
                origin: row.origin.clone(),
            },
            Self::Trunk(row) => RowKey::Trunk(row.name.clone()),
            Self::Number(row) => RowKey::Number(row.number),
            Self::User(row) => RowKey::User(row.name.clone()),
            Self::Ported(row) => RowKey::Ported(row.number),
            Self::Dno(number) => RowKey::Dno(*number),
            Self::Screen(row) => RowKey::Screen(row.name.clone()),
            Self::Exchange(row) => RowKey::Exchange { from: row.from, to: row.to, since: row.since },
            Self::Stream(row) => RowKey::Stream(row.name.clone()),
            Self::Group(row) => RowKey::Group(row.name.clone()),
            Self::Menu(row) => RowKey::Menu(row.name.clone()),
            Self::Webhook(row) => RowKey::Webhook(row.name.clone()),
            Self::Zone(row) => RowKey::Zone(row.name.clone()),
            Self::State(row) => RowKey::State(row.name.clone()),
            Self::Announcement(row) => RowKey::Announcement(row.name.clone()),
            Self::Band(row) => RowKey::Band(row.name.clone()),
            Self::Schedule(row) => RowKey::Schedule(row.name.clone()),
            Self::Lookup(row) => RowKey::Lookup(row.name.clone()),
        }
    }
}

/// The primary key of a row.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Hash, Serialize, Deserialize)]
pub enum RowKey {
    /// An account, by name.
    Account(Name),
    /// A rate deck, by name.
    Deck(Name),
    /// A rate, by deck, prefix, effective date and qualifier.
    Rate {
        /// The name of the rate deck.
        deck: Name,
        /// The destination prefix.
        prefix: Prefix,
        /// The effective date.
        from: Option<Wall>,
        /// The conditions under which the rate applies.
        #[serde(default)]
        qualifier: Qualifier,
    },
    /// A routing plan, by name.
    Plan(Name),
    /// A route, by plan, prefix, opening hours and origin.
    Route {
        /// The name of the routing plan.
        plan: Name,
        /// The destination prefix.
        prefix: Prefix,
        /// Opening hours as written.
        hours: Option<Name>,
        /// The callers' zone.
        #[serde(default)]
        origin: Option<Name>,
    },
    /// A trunk, by name.
    Trunk(Name),
    /// A DID, by number.
    Number(E164),
    /// A SIP user, by name.
    User(Name),
    /// A ported number, by the dialled number.
    Ported(E164),
    /// A blocklist, by name.
    Screen(Name),
    /// An exchange rate, by currency pair and effective date.
    Exchange {
        /// The base currency.
        from: Currency,
        /// The quote currency.
        to: Currency,
        /// The effective date.
        since: Option<Wall>,
    },
    /// A webhook, by name.
    Webhook(Name),
    /// A zone, by name.
    Zone(Name),
    /// A state, by name.
    State(Name),
    /// A band, by name.
    Band(Name),
    /// An announcement, by name.
    Announcement(Name),
    /// A schedule, by name.
    Schedule(Name),
    /// A number on the do-not-originate list.
    Dno(E164),
    /// A lookup, by name.
    Lookup(Name),
    /// A stream, by name.
    Stream(Name),
    /// A ring group, by name.
    Group(Name),
    /// A menu, by name.
    Menu(Name),
}

impl Price {
    /// The rate's key in the given deck.
    #[must_use]
    pub fn key(&self, deck: &Name) -> RowKey {
        RowKey::Rate { deck: deck.clone(), prefix: self.prefix, from: self.from, qualifier: self.qualifier }
    }
}

impl RowKey {
    /// The table that the row belongs to.
    #[must_use]
    pub const fn kind(&self) -> Kind {
        match self {
            Self::Account(_) => Kind::Account,
            Self::Deck(_) => Kind::Deck,
            Self::Rate { .. } => Kind::Rate,
            Self::Plan(_) => Kind::Plan,
            Self::Route { .. } => Kind::Route,
            Self::Trunk(_) => Kind::Trunk,
            Self::Number(_) => Kind::Number,
            Self::User(_) => Kind::User,
            Self::Ported(_) => Kind::Ported,
            Self::Dno(_) => Kind::Dno,
            Self::Screen(_) => Kind::Screen,
            Self::Exchange { .. } => Kind::Exchange,
            Self::Stream(_) => Kind::Stream,
            Self::Group(_) => Kind::Group,
            Self::Menu(_) => Kind::Menu,
            Self::Webhook(_) => Kind::Webhook,
            Self::Zone(_) => Kind::Zone,
            Self::State(_) => Kind::State,
            Self::Announcement(_) => Kind::Announcement,
            Self::Band(_) => Kind::Band,
            Self::Schedule(_) => Kind::Schedule,
            Self::Lookup(_) => Kind::Lookup,
        }
    }

    /// Encodes a storage key that sorts by table, name, then digits. [`RowKey::of_bytes`] decodes it.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(24);
        bytes.push(tag(self.kind()));
        match self {
            Self::Account(name) | Self::Deck(name) | Self::Plan(name) => bytes.extend_from_slice(name.as_bytes()),
            Self::Trunk(name) | Self::User(name) | Self::Screen(name) | Self::Stream(name) => {
                bytes.extend_from_slice(name.as_bytes())
            }
            Self::Webhook(name) | Self::Announcement(name) | Self::Schedule(name) | Self::Lookup(name) => {
                bytes.extend_from_slice(name.as_bytes())
            }
            Self::Group(name) | Self::Menu(name) => bytes.extend_from_slice(name.as_bytes()),
            Self::Zone(name) | Self::State(name) | Self::Band(name) => bytes.extend_from_slice(name.as_bytes()),
            Self::Number(number) | Self::Ported(number) | Self::Dno(number) => {
                bytes.extend_from_slice(&number.digits().word().to_be_bytes());
            }
            Self::Rate { deck, prefix, from, qualifier } => {
                push_owner(&mut bytes, deck, *prefix);
                bytes.extend_from_slice(&moment(*from));
                bytes.extend_from_slice(qualifier.as_str().as_bytes());
            }
            Self::Exchange { from, to, since } => {
                bytes.extend_from_slice(from.as_str().as_bytes());
                bytes.extend_from_slice(to.as_str().as_bytes());
                bytes.extend_from_slice(&moment(*since));
            }
            Self::Route { plan, prefix, hours, origin } => {
                push_owner(&mut bytes, plan, *prefix);
                bytes.extend_from_slice(hours.as_deref().unwrap_or_default().as_bytes());
                if let Some(origin) = origin {
                    bytes.push(0);
                    bytes.extend_from_slice(origin.as_bytes());
                }
            }
        }
        bytes
    }

    /// Decodes the output of [`RowKey::to_bytes`]; returns `None` for anything else.
    #[must_use]
    pub fn of_bytes(bytes: &[u8]) -> Option<Self> {
        let (&first, rest) = bytes.split_first()?;
        let kind = KINDS.into_iter().find(|kind| tag(*kind) == first)?;
        let name = || std::str::from_utf8(rest).ok().map(Name::from);
        let number = || E164::of_word(word(rest)?);
        Some(match kind {
            Kind::Account => Self::Account(name()?),
            Kind::Deck => Self::Deck(name()?),
            Kind::Plan => Self::Plan(name()?),
            Kind::Trunk => Self::Trunk(name()?),
            Kind::User => Self::User(name()?),
            Kind::Screen => Self::Screen(name()?),
            Kind::Stream => Self::Stream(name()?),
            Kind::Group => Self::Group(name()?),
            Kind::Menu => Self::Menu(name()?),
            Kind::Webhook => Self::Webhook(name()?),
            Kind::Zone => Self::Zone(name()?),
            Kind::State => Self::State(name()?),
            Kind::Announcement => Self::Announcement(name()?),
            Kind::Band => Self::Band(name()?),
            Kind::Schedule => Self::Schedule(name()?),
            Kind::Lookup => Self::Lookup(name()?),
            Kind::Number => Self::Number(number()?),
            Kind::Ported => Self::Ported(number()?),
            Kind::Dno => Self::Dno(number()?),
            Kind::Rate => {
                let (deck, prefix, rest) = split_owner(rest)?;
                let (from, qualifier) = rest.split_at_checked(8)?;
                let qualifier = Qualifier::stored(std::str::from_utf8(qualifier).ok()?).ok()?;
                Self::Rate { deck, prefix, from: word(from)?.checked_sub(1).map(Wall), qualifier }
            }
            Kind::Exchange => {
                let (both, since) = rest.split_at_checked(6)?;
                let (from, to) = std::str::from_utf8(both).ok()?.split_at_checked(3)?;
                let since = word(since)?.checked_sub(1).map(Wall);
                Self::Exchange { from: from.parse().ok()?, to: to.parse().ok()?, since }
            }
            Kind::Route => {
                let (plan, prefix, rest) = split_owner(rest)?;
                let rest = std::str::from_utf8(rest).ok()?;
                let (hours, origin) =
                    rest.split_once('\0').map_or((rest, None), |(hours, zone)| (hours, Some(zone.into())));
                Self::Route { plan, prefix, hours: (!hours.is_empty()).then(|| hours.into()), origin }
            }
        })
    }
}

const KINDS: [Kind; Kind::WORDS.len()] = [
    Kind::Account,
    Kind::Deck,
    Kind::Rate,
    Kind::Plan,
    Kind::Route,
    Kind::Trunk,
    Kind::Number,
    Kind::User,
    Kind::Ported,
    Kind::Screen,
    Kind::Dno,
    Kind::Exchange,
    Kind::Webhook,
    Kind::Zone,
    Kind::State,
    Kind::Band,
    Kind::Announcement,
    Kind::Schedule,
    Kind::Lookup,
    Kind::Stream,
    Kind::Group,
    Kind::Menu,
];

/// The first byte of a key. It is stored on disk, so a letter must never change its meaning.
pub(crate) const fn tag(kind: Kind) -> u8 {
    match kind {
        Kind::Account => b'A',
        Kind::Deck => b'D',
        Kind::Rate => b'E',
        Kind::Plan => b'P',
        Kind::Route => b'R',
        Kind::Trunk => b'T',
        Kind::Number => b'N',
        Kind::User => b'U',
        Kind::Ported => b'O',
        Kind::Dno => b'Q',
        Kind::Screen => b'S',
        Kind::Exchange => b'X',
        Kind::Stream => b'V',
        Kind::Group => b'G',
        Kind::Menu => b'I',
        Kind::Webhook => b'W',
        Kind::Zone => b'Z',
        Kind::State => b'J',
        Kind::Band => b'B',
        Kind::Announcement => b'M',
        Kind::Schedule => b'C',
        Kind::Lookup => b'K',
    }
}

/// Encodes a time so that it sorts chronologically, with `None` first.
fn moment(at: Option<Wall>) -> [u8; 8] {
    at.map_or(0, |wall| wall.0.saturating_add(1)).to_be_bytes()
}

/// Names contain no NUL, so NUL terminates them.
fn push_owner(bytes: &mut Vec<u8>, owner: &str, prefix: Prefix) {
    bytes.extend_from_slice(owner.as_bytes());
    bytes.push(0);
    bytes.extend_from_slice(&prefix.word().to_be_bytes());
}

fn split_owner(bytes: &[u8]) -> Option<(Name, Prefix, &[u8])> {
    let end = bytes.iter().position(|byte| *byte == 0)?;
    let owner = std::str::from_utf8(&bytes[..end]).ok()?;
    let (prefix, rest) = bytes[end + 1..].split_at_checked(8)?;
    Some((owner.into(), Prefix::of_word(word(prefix)?)?, rest))
}

fn word(bytes: &[u8]) -> Option<u64> {
    bytes.try_into().ok().map(u64::from_be_bytes)
}

/// Formats the key for messages: `trunk acme-pbx`, `route retail 44`, `number +44…`.
impl fmt::Display for RowKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ", self.kind())?;
        match self {
            Self::Account(name) | Self::Deck(name) | Self::Plan(name) | Self::Schedule(name) => f.write_str(name),
            Self::Trunk(name) | Self::User(name) | Self::Screen(name) | Self::Webhook(name) => f.write_str(name),
            Self::Zone(name) | Self::State(name) | Self::Band(name) | Self::Announcement(name) => f.write_str(name),
            Self::Lookup(name) | Self::Stream(name) | Self::Group(name) | Self::Menu(name) => f.write_str(name),
            Self::Number(number) | Self::Ported(number) | Self::Dno(number) => write!(f, "{number}"),
            Self::Rate { deck, prefix, from, qualifier } => {
                write!(f, "{deck} {prefix:?}")?;
                if !qualifier.is_none() {
                    write!(f, " {qualifier}")?;
                }
                from.map_or(Ok(()), |from| write!(f, " from {}", crate::time::show(from)))
            }
            Self::Exchange { from, to, since } => {
                write!(f, "{from} {to}")?;
                since.map_or(Ok(()), |since| write!(f, " since {}", crate::time::show(since)))
            }
            Self::Route { plan, prefix, hours, origin } => {
                write!(f, "{plan} {prefix:?}")?;
                origin.as_ref().map_or(Ok(()), |origin| write!(f, " origin={origin}"))?;
                hours.as_ref().map_or(Ok(()), |hours| write!(f, " {hours}"))
            }
        }
    }
}
