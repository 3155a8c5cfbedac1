//! One node's CDR database: a RocksDB with a column family per day.

mod append;
mod retention;

use crate::day::{DAY_MS, Day, Db, State, day_of, key};
use crate::error::{Result, failed};
use crate::privacy::{Erasure, Erasures};
use crate::rollup;
use crate::search::Finder;
use cdr::{Cdr, Grouper, Order, Page, Search, Totals, TotalsQuery};
use parking_lot::{Mutex, RwLock};
use primitives::clock::Wall;
use rocksdb::{BlockBasedOptions, Cache, DBCompressionType, ErrorKind, LogLevel, MergeOperands, Options, WriteOptions};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The version of the layout.
const FORMAT: u32 = 1;
/// The memory for cached blocks, including those of RocksDB's own indexes and filters.
const CACHE_BYTES: usize = 48 << 20;
/// The memory for unflushed writes of one day. All days together get twice as much.
const WRITE_BUFFER_BYTES: usize = 16 << 20;
/// The most blocks read for one page of a search: about half a million rows.
const SEARCHED_BLOCKS: usize = 4_000;
/// The longest time for one query of totals.
pub(crate) const TOTALS_TIME: Duration = Duration::from_secs(50);

/// An open database.
pub(crate) struct Database {
    db: Db,
    options: Options,
    /// Serialises changes of the days.
    writing: Mutex<()>,
    /// The stored state of each day.
    days: RwLock<BTreeMap<u64, State>>,
    /// The recent erasures, and those among them that the stored rows do not reflect yet.
    erasures: RwLock<(Arc<Erasures>, Arc<Erasures>)>,
}

fn options() -> Result<Options> {
    let (mut options, mut table) = (Options::default(), BlockBasedOptions::default());
    table.set_block_cache(&Cache::new_lru_cache(CACHE_BYTES).map_err(failed)?);
    table.set_cache_index_and_filter_blocks(true);
    table.set_block_size(8 << 10);
    table.set_bloom_filter(10.0, false);
    table.set_index_type(rocksdb::BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    options.set_block_based_table_factory(&table);
    options.create_if_missing(true);
    options.set_compression_type(DBCompressionType::None);
    options.set_merge_operator_associative("append", append_postings);
    options.set_write_buffer_size(WRITE_BUFFER_BYTES);
    options.set_db_write_buffer_size(2 * WRITE_BUFFER_BYTES);
    options.set_max_total_wal_size(2 * WRITE_BUFFER_BYTES as u64);
    options.set_manifest_preallocation_size(64 << 10);
    options.set_max_open_files(256);
    options.set_log_level(LogLevel::Warn);
    options.set_keep_log_file_num(2);
    Ok(options)
}

fn append_postings(_: &[u8], stored: Option<&[u8]>, added: &MergeOperands) -> Option<Vec<u8>> {
    let mut all = stored.unwrap_or_default().to_vec();
    added.iter().for_each(|postings| all.extend_from_slice(postings));
    Some(all)
}

fn synced() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.set_sync(true);
    options
}

impl Database {
    /// Opens or creates the database in `folder`. A corrupt one is renamed and replaced by an empty one.
    pub(crate) fn open(folder: &Path) -> Result<Self> {
        let options = options()?;
        let open = || {
            let names = Db::list_cf(&options, folder).unwrap_or_default();
            let families = names.iter().map(|name| (name, options.clone()));
            Db::open_cf_with_opts(&options, folder, families).map(|db| (db, names))
        };
        let (db, names) = match open() {
            Err(error) if error.kind() == ErrorKind::Corruption => {
                let aside = folder.with_extension("damaged");
                tracing::error!(%error, "history: the CDR database is damaged; moving it to {} and refilling it", aside.display());
                // An earlier damaged database, if there is one, gives way.
                let _ = std::fs::remove_dir_all(&aside);
                std::fs::rename(folder, aside).map_err(failed)?;
                open()
            }
            opened => opened,
        }
        .map_err(failed)?;
        let database =
            Self { db, options, writing: Mutex::default(), days: RwLock::default(), erasures: RwLock::default() };
        match database.setting::<u32>("format")? {
            Some(format) if format > FORMAT => return Err(failed("a later release of Tandem wrote it")),
            Some(_) => {}
            None => database.set("format", &FORMAT)?,
        }
        for day in names.iter().filter_map(|name| name.parse().ok()) {
            let state = database.day(day)?.map(|view| view.state);
            database.days.write().extend(state.map(|state| (day, state)));
        }
        let (all, pending): (Vec<Erasure>, Vec<Erasure>) = database.setting("erasures")?.unwrap_or_default();
        *database.erasures.write() = (Arc::new(all.into_iter().collect()), Arc::new(pending.into_iter().collect()));
        Ok(database)
    }

    /// Reads a value that belongs to no day.
    pub(crate) fn setting<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        self.db.get(name).map_err(failed)?.map(|bytes| serde_json::from_slice(&bytes).map_err(failed)).transpose()
    }

    pub(crate) fn set(&self, name: &str, value: &impl Serialize) -> Result<()> {
        self.db.put_opt(name, serde_json::to_vec(value).map_err(failed)?, &synced()).map_err(failed)
    }

    pub(crate) fn days(&self) -> BTreeMap<u64, State> {
        self.days.read().clone()
    }

    fn day(&self, day: u64) -> Result<Option<Day<'_>>> {
        Day::open(&self.db, day)
    }

    /// The days with rows between two times, oldest first.
    fn days_between(&self, first: Wall, last: Wall) -> Vec<u64> {
        self.days.read().range(day_of(first)..).map(|(day, _)| *day).take_while(|day| day * DAY_MS <= last.0).collect()
    }

    pub(crate) fn search(&self, search: &Search) -> Result<Page> {
        self.search_within(search, SEARCHED_BLOCKS)
    }

    /// Searches until the page is full or about `blocks` blocks are read.
    pub(crate) fn search_within(&self, search: &Search, blocks: usize) -> Result<Page> {
        let pending = Arc::clone(&self.erasures.read().1);
        let mut finder = Finder::new(search, &pending, blocks);
        let (first, last) = finder.times().into_inner();
        let mut days = self.days_between(first, last);
        if search.order == Order::Newest {
            days.reverse();
        }
        for day in days {
            if let Some(day) = self.day(day)?
                && !finder.search(&day)?
            {
                break;
            }
        }
        Ok(finder.finish())
    }

    pub(crate) fn totals(&self, query: &TotalsQuery) -> Result<Totals> {
        let (mut grouper, deadline) = (Grouper::new(query)?, Instant::now() + TOTALS_TIME);
        for day in self.days_between(query.since, Wall(query.until.0.saturating_sub(1))) {
            if let Some(day) = self.day(day)? {
                rollup::sum(&day, query, &mut grouper, deadline)?;
            }
        }
        Ok(grouper.finish())
    }

    /// The next rows of a copy of a day, and the number after them.
    pub(crate) fn rows_from(&self, day: u64, copy: u64, from: u64) -> Result<(Vec<Cdr>, u64)> {
        let day = self.day(day)?.filter(|day| day.state.copy == copy);
        day.ok_or_else(|| failed("the day has been deleted"))?.rows_from(from)
    }

    /// How many rows of another node's copy of a day are stored here.
    pub(crate) fn copied(&self, day: u64, copy: u64) -> Result<u64> {
        let Some(family) = self.db.cf_handle(&day.to_string()) else { return Ok(0) };
        let bytes = self.db.get_cf(&family, key(b'c', copy)).map_err(failed)?;
        Ok(bytes.and_then(|bytes| bytes.try_into().ok()).map_or(0, u64::from_be_bytes))
    }

    pub(crate) fn set_copied(&self, day: u64, copy: u64, rows: u64) -> Result<()> {
        self.db.put_cf(&self.family(day)?, key(b'c', copy), rows.to_be_bytes()).map_err(failed)
    }

    /// The bytes of all table files.
    pub(crate) fn bytes(&self) -> u64 {
        self.db.live_files().unwrap_or_default().iter().map(|file| file.size as u64).sum()
    }
}
