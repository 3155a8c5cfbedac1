//! The tables that are keyed by name, and the storage of those that are small enough to be copied on every change.

use super::{IndexedTable, Tables};
use crate::change::{RowDiff, diff_named};
use crate::row::{Kind, Row, RowKey};
use crate::rows::{self, Name};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Lists the small tables in the order of exports, each as `accessor: Variant(row type)`.
macro_rules! small_tables {
    ($($(#[$doc:meta])+ $table:ident: $kind:ident($row:ident),)+) => {
        #[derive(Clone, Debug, Default, PartialEq)]
        pub(super) struct SmallTables {
            $($table: Arc<BTreeMap<Name, Arc<rows::$row>>>,)+
        }

        impl Tables {
            $(
                $(#[$doc])+
                #[must_use]
                pub fn $table(&self) -> &BTreeMap<Name, Arc<rows::$row>> {
                    &self.small.$table
                }
            )+

            pub(crate) fn diff_small_tables(&self, after: &Self, take: &mut dyn FnMut(RowDiff)) {
                $(diff_named(self.$table(), after.$table(), take, Row::$kind, RowKey::$kind);)+
            }
        }

        #[allow(clippy::wildcard_enum_match_arm, reason = "`Tables` stores the other tables itself")]
        impl SmallTables {
            pub(super) fn by_name(&self, kind: Kind) -> Option<&dyn NamedTable> {
                match kind {
                    $(Kind::$kind => Some(&*self.$table),)+
                    _ => None,
                }
            }

            pub(super) fn rows(&self) -> impl Iterator<Item = Row> + '_ {
                std::iter::empty()$(.chain(self.$table.values().cloned().map(Row::$kind)))+
            }

            pub(super) fn get(&self, key: &RowKey) -> Option<Row> {
                match key {
                    $(RowKey::$kind(name) => self.$table.get(name).cloned().map(Row::$kind),)+
                    _ => unreachable!("no table stores {key}"),
                }
            }

            pub(super) fn put(&mut self, row: Row) {
                match row {
                    $(Row::$kind(row) => drop(Arc::make_mut(&mut self.$table).insert(row.name.clone(), row)),)+
                    _ => unreachable!("no table stores {}", row.key()),
                }
            }

            pub(super) fn delete(&mut self, key: &RowKey) {
                match key {
                    $(RowKey::$kind(name) => drop(Arc::make_mut(&mut self.$table).remove(name)),)+
                    _ => unreachable!("no table stores {key}"),
                }
            }
        }
    };
}

small_tables! {
    /// The webhooks by name.
    webhooks: Webhook(Webhook),
    /// The zones by name.
    zones: Zone(Zone),
    /// The states by name.
    states: State(Zone),
    /// The bands by name.
    bands: Band(Band),
    /// The uploaded announcements by name.
    announcements: Announcement(Announcement),
    /// The schedules by name.
    schedules: Schedule(Schedule),
    /// The lookups by name.
    lookups: Lookup(Lookup),
    /// The streams by name.
    streams: Stream(Stream),
    /// The ring groups by name.
    groups: Group(Group),
    /// The menus by name.
    menus: Menu(Menu),
    /// The mailers by name. There is at most one.
    mailers: Mailer(Mailer),
    /// The storage settings by name. There is at most one row.
    storages: Storage(Storage),
    /// The CDR sinks by name.
    sinks: Sink(CdrSink),
    /// The trunk profiles by name, including the shipped ones that are in use.
    profiles: Profile(TrunkProfile),
    /// The port orders by name.
    ports: Port(PortOrder),
    /// The brands by name. There is at most one.
    brands: Brand(Brand),
    /// The call queues by name.
    queues: Queue(Queue),
    /// The conference rooms by name.
    rooms: Room(Room),
    /// The templates for phones by name, without the built-in ones.
    templates: Template(Template),
    /// The products by name.
    products: Product(Product),
}

/// A table whose rows are keyed by name.
pub(crate) trait NamedTable {
    fn count(&self) -> usize;

    fn has(&self, name: &str) -> bool;

    fn names(&self) -> Box<dyn Iterator<Item = &Name> + '_>;
}

impl<R> NamedTable for BTreeMap<Name, R> {
    fn count(&self) -> usize {
        self.len()
    }

    fn has(&self, name: &str) -> bool {
        self.contains_key(name)
    }

    fn names(&self) -> Box<dyn Iterator<Item = &Name> + '_> {
        Box::new(self.keys())
    }
}

impl<R> NamedTable for IndexedTable<Name, R> {
    fn count(&self) -> usize {
        self.len()
    }

    fn has(&self, name: &str) -> bool {
        self.contains_key(name)
    }

    fn names(&self) -> Box<dyn Iterator<Item = &Name> + '_> {
        Box::new(self.keys())
    }
}

impl Tables {
    /// The queues and rooms that have an extension, each with its account.
    pub fn venue_extensions(&self) -> impl Iterator<Item = (Option<&Name>, &rows::Extension, rows::Destination)> {
        let queues = self
            .queues()
            .values()
            .map(|row| (&row.account, &row.extension, rows::Destination::Queue(row.name.clone())));
        let rooms =
            self.rooms().values().map(|row| (&row.account, &row.extension, rows::Destination::Room(row.name.clone())));
        queues.chain(rooms).filter_map(|(account, extension, to)| Some((account.as_ref(), extension.as_ref()?, to)))
    }
}
