//! Table rows, the unit of storage and change, and their keys.

use crate::column::fields::FieldReader;
use crate::column::output::TomlRowOutput;
use crate::column::table::DeclaredTable;
use crate::column::{Column, TableDescription};
use crate::digits::{E164, Prefix};
use crate::qualifier::RateQualifier;
use crate::rows::{
    Account, Announcement, Band, Brand, CdrSink, Currency, Deck, Exchange, Group, Lookup, Mailer, Menu, Name, Number,
    PlanHead, PortOrder, Ported, Price, Product, Queue, Rate, Room, Route, Schedule, Screen, State, Storage, Stream,
    Template, Trunk, TrunkProfile, User, Webhook, Zone, words,
};
use primitives::clock::Wall;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::{Arc, LazyLock};

/// Lists the tables, each as `Variant(stored type) = keyword, storage tag, declaration, key`.
macro_rules! kinds {
    ($($(#[$doc:meta])+ $kind:ident($stored:ty) = $word:literal, $tag:literal, $declared:ty, key $key:tt;)+) => {
        words! {
            /// The tables, by their configuration keyword.
            Kind { $($(#[$doc])+ $kind = $word,)+ }
        }

        /// One row of one table.
        #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
        pub enum Row {
            $($(#[$doc])+ $kind($stored),)+
        }

        /// The primary key of a row.
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Hash, Serialize, Deserialize)]
        pub enum RowKey {
            $($(#[$doc])+ $kind $key,)+
        }

        impl Kind {
            /// The table's columns.
            #[must_use]
            pub fn section(self) -> &'static TableDescription {
                match self { $(Self::$kind => <$declared>::section(),)+ }
            }

            pub(crate) fn read(self, fields: &mut FieldReader<'_, '_>) -> Option<Row> {
                Some(match self { $(Self::$kind => Row::$kind(<$declared>::read(fields)?.into()),)+ })
            }
        }

        impl Row {
            fn write(&self, output: &mut TomlRowOutput) {
                match self { $(Self::$kind(row) => row.write(output),)+ }
            }
        }

        impl RowKey {
            /// The table that the row belongs to.
            #[must_use]
            pub const fn kind(&self) -> Kind {
                match self { $(Self::$kind { .. } => Kind::$kind,)+ }
            }
        }

        /// The first byte of a stored key.
        pub(crate) const fn tag(kind: Kind) -> u8 {
            match kind { $(Kind::$kind => $tag,)+ }
        }
    };
}

// Only append: a table's position is part of its rows' digests, and its tag is stored on disk.
kinds! {
    /// A customer or vendor.
    Account(Arc<Account>) = "account", b'A', Account, key(Name);
    /// A rate deck's header.
    Deck(Arc<Deck>) = "deck", b'D', Deck, key(Name);
    /// A rate in a deck.
    Rate(Arc<Rate>) = "rate", b'E', Rate, key {
        /// The name of the rate deck.
        deck: Name,
        /// The destination prefix.
        prefix: Prefix,
        /// The effective date.
        from: Option<Wall>,
        /// The conditions under which the rate applies.
        #[serde(default)]
        qualifier: RateQualifier,
    };
    /// A routing plan's header.
    Plan(Arc<PlanHead>) = "plan", b'P', PlanHead, key(Name);
    /// A route in a plan.
    Route(Route) = "route", b'R', Route, key {
        /// The name of the routing plan.
        plan: Name,
        /// The destination prefix.
        prefix: Prefix,
        /// Opening hours as written.
        hours: Option<Name>,
        /// The callers' zone.
        #[serde(default)]
        origin: Option<Name>,
    };
    /// A SIP trunk.
    Trunk(Arc<Trunk>) = "trunk", b'T', Trunk, key(Name);
    /// A DID.
    Number(Arc<Number>) = "number", b'N', Number, key(E164);
    /// A SIP user.
    User(Arc<User>) = "user", b'U', User, key(Name);
    /// A ported number.
    Ported(Ported) = "ported", b'O', Ported, key(E164);
    /// A blocklist.
    Screen(Arc<Screen>) = "screen", b'S', Screen, key(Name);
    /// An exchange rate.
    Exchange(Exchange) = "exchange", b'X', Exchange, key {
        /// The base currency.
        from: Currency,
        /// The quote currency.
        to: Currency,
        /// The effective date.
        since: Option<Wall>,
    };
    /// A subscription to events.
    Webhook(Arc<Webhook>) = "webhook", b'W', Webhook, key(Name);
    /// An origin zone.
    Zone(Arc<Zone>) = "zone", b'Z', Zone, key(Name);
    /// The NPA-NXX codes of a state.
    State(Arc<Zone>) = "state", b'J', State, key(Name);
    /// A time band.
    Band(Arc<Band>) = "band", b'B', Band, key(Name);
    /// Recorded audio.
    Announcement(Arc<Announcement>) = "announcement", b'M', Announcement, key(Name);
    /// Changes that take effect at a set time.
    Schedule(Arc<Schedule>) = "schedule", b'C', Schedule, key(Name);
    /// A number on the do-not-originate list.
    Dno(E164) = "dno", b'Q', E164, key(E164);
    /// An external lookup.
    Lookup(Arc<Lookup>) = "lookup", b'K', Lookup, key(Name);
    /// A WebSocket service that takes calls.
    Stream(Arc<Stream>) = "stream", b'V', Stream, key(Name);
    /// A ring group.
    Group(Arc<Group>) = "group", b'G', Group, key(Name);
    /// A voice menu.
    Menu(Arc<Menu>) = "menu", b'I', Menu, key(Name);
    /// The SMTP server for outgoing mail.
    Mailer(Arc<Mailer>) = "mailer", b'L', Mailer, key(Name);
    /// The retention and storage of CDRs and recordings.
    Storage(Arc<Storage>) = "storage", b'H', Storage, key(Name);
    /// A destination of all CDRs.
    Sink(Arc<CdrSink>) = "sink", b'F', CdrSink, key(Name);
    /// The trunk settings for a kind of peer.
    Profile(Arc<TrunkProfile>) = "profile", b'Y', TrunkProfile, key(Name);
    /// An order that ports numbers.
    Port(Arc<PortOrder>) = "port", b'p', PortOrder, key(Name);
    /// The provider's name and logo.
    Brand(Arc<Brand>) = "brand", b'b', Brand, key(Name);
    /// A call queue.
    Queue(Arc<Queue>) = "queue", b'q', Queue, key(Name);
    /// A conference room.
    Room(Arc<Room>) = "room", b'r', Room, key(Name);
    /// A configuration file for phones.
    Template(Arc<Template>) = "template", b't', Template, key(Name);
    /// What the provider sells.
    Product(Arc<Product>) = "product", b'o', Product, key(Name);
}

impl Kind {
    /// All tables.
    pub fn all() -> impl Iterator<Item = Self> {
        Self::WORDS.iter().filter_map(|word| Self::of_word(word))
    }

    /// Whether the table's rows may hold passwords, their hashes, signing keys or URLs with credentials.
    #[must_use]
    pub fn has_secrets(self) -> bool {
        static TABLE_KINDS: LazyLock<Vec<Kind>> = LazyLock::new(|| {
            let has_any = |kind: &Kind| kind.section().all_columns().iter().any(|column| column.value.is_sensitive);
            Kind::all().filter(has_any).collect()
        });
        TABLE_KINDS.contains(&self)
    }

    /// The table's name in URLs, such as `numbers`.
    #[must_use]
    pub fn plural(self) -> String {
        if matches!(self, Self::Ported | Self::Dno) { self.to_string() } else { format!("{self}s") }
    }

    /// The inverse of [`Kind::plural`].
    #[must_use]
    pub fn of_plural(plural: &str) -> Option<Self> {
        Kind::all().find(|kind| kind.plural() == plural)
    }
}

/// The columns of all tables, including nested ones.
pub(crate) fn all_columns() -> &'static [&'static Column] {
    static ALL_COLUMNS: LazyLock<Vec<&Column>> =
        LazyLock::new(|| Kind::all().flat_map(|kind| kind.section().all_columns()).collect());
    &ALL_COLUMNS
}

impl Row {
    /// The extension of a user, queue or room.
    #[allow(clippy::wildcard_enum_match_arm, reason = "other rows have no single extension")]
    pub(crate) fn extension(&self) -> Option<&crate::rows::Extension> {
        match self {
            Self::User(row) => row.extension.as_ref(),
            Self::Queue(row) => row.extension.as_ref(),
            Self::Room(row) => row.extension.as_ref(),
            _ => None,
        }
    }

    /// The row's keys as TOML, and the protocol versions that it needs.
    pub(crate) fn output(&self) -> TomlRowOutput {
        let (kind, mut output) = (self.key().kind(), TomlRowOutput::default());
        output.uses(kind.as_str(), kind.section().since, false);
        self.write(&mut output);
        kind.section().sort(&mut output);
        output
    }

    /// The account that the row belongs to. An account belongs to itself.
    #[must_use]
    #[allow(clippy::wildcard_enum_match_arm, reason = "rows of other tables belong to the provider")]
    pub fn account(&self) -> Option<&Name> {
        match self {
            Self::Account(row) => Some(&row.name),
            Self::Port(row) => Some(&row.account),
            Self::Trunk(row) => row.account.as_ref(),
            Self::Number(row) => row.account.as_ref(),
            Self::User(row) => row.account.as_ref(),
            Self::Webhook(row) => row.account.as_ref(),
            Self::Deck(row) => row.account.as_ref(),
            Self::Product(row) => row.account.as_ref(),
            Self::Brand(row) => row.account.as_ref(),
            Self::Group(row) => row.account.as_ref(),
            Self::Menu(row) => row.account.as_ref(),
            Self::Queue(row) => row.account.as_ref(),
            Self::Room(row) => row.account.as_ref(),
            Self::Announcement(row) => row.account.as_ref(),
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
            Self::Port(row) => row.external_id.as_ref(),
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
            Self::Queue(row) => RowKey::Queue(row.name.clone()),
            Self::Room(row) => RowKey::Room(row.name.clone()),
            Self::Mailer(row) => RowKey::Mailer(row.name.clone()),
            Self::Template(row) => RowKey::Template(row.name.clone()),
            Self::Product(row) => RowKey::Product(row.name.clone()),
            Self::Brand(row) => RowKey::Brand(row.name.clone()),
            Self::Storage(row) => RowKey::Storage(row.name.clone()),
            Self::Sink(row) => RowKey::Sink(row.name.clone()),
            Self::Profile(row) => RowKey::Profile(row.name.clone()),
            Self::Port(row) => RowKey::Port(row.name.clone()),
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

impl Price {
    /// The rate's key in the given deck.
    #[must_use]
    pub fn key(&self, deck: &Name) -> RowKey {
        RowKey::Rate { deck: deck.clone(), prefix: self.prefix, from: self.from, qualifier: self.qualifier }
    }
}

impl RowKey {
    /// Encodes a storage key that sorts by table, name, then digits. [`RowKey::of_bytes`] decodes it.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(24);
        bytes.push(tag(self.kind()));
        match self {
            Self::Account(name) | Self::Deck(name) | Self::Plan(name) => bytes.extend_from_slice(name.as_bytes()),
            Self::Trunk(name)
            | Self::User(name)
            | Self::Screen(name)
            | Self::Stream(name)
            | Self::Port(name)
            | Self::Template(name)
            | Self::Product(name)
            | Self::Brand(name) => bytes.extend_from_slice(name.as_bytes()),
            Self::Webhook(name) | Self::Announcement(name) | Self::Schedule(name) | Self::Lookup(name) => {
                bytes.extend_from_slice(name.as_bytes())
            }
            Self::Queue(name) | Self::Room(name) => bytes.extend_from_slice(name.as_bytes()),
            Self::Group(name) | Self::Menu(name) | Self::Mailer(name) => bytes.extend_from_slice(name.as_bytes()),
            Self::Storage(name) | Self::Sink(name) | Self::Profile(name) => bytes.extend_from_slice(name.as_bytes()),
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
        let kind = Kind::all().find(|kind| tag(*kind) == first)?;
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
            Kind::Queue => Self::Queue(name()?),
            Kind::Room => Self::Room(name()?),
            Kind::Mailer => Self::Mailer(name()?),
            Kind::Template => Self::Template(name()?),
            Kind::Product => Self::Product(name()?),
            Kind::Brand => Self::Brand(name()?),
            Kind::Storage => Self::Storage(name()?),
            Kind::Sink => Self::Sink(name()?),
            Kind::Profile => Self::Profile(name()?),
            Kind::Port => Self::Port(name()?),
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
                let qualifier = RateQualifier::stored(std::str::from_utf8(qualifier).ok()?).ok()?;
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
    Some((owner.into(), Prefix::of_route_word(word(prefix)?)?, rest))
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
            Self::Storage(name) | Self::Sink(name) | Self::Profile(name) => f.write_str(name),
            Self::Template(name) | Self::Brand(name) | Self::Product(name) => f.write_str(name),
            Self::Port(name) | Self::Queue(name) | Self::Room(name) => f.write_str(name),
            Self::Lookup(name) | Self::Stream(name) | Self::Group(name) | Self::Menu(name) | Self::Mailer(name) => {
                f.write_str(name)
            }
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
