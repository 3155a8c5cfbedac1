//! Every store must answer like [`MemoryStore`].

use crate::rows::{INJECTION_TEXT, START_TIME_MS, row};
use crate::servers::{ClickHouse, Postgres};
use cdr::{
    Cdr, Column, Dimension, Filter, MemoryStore, OutcomeFilter, Period, Search, Sink, SortOrder, Store, TotalsQuery,
};
use cdr_sinks::SinkConfig;
use primitives::clock::Wall;
use std::time::Duration;
use tests::{Lab, Tool};

const HOUR_MS: u64 = 3_600_000;
/// 600 rows then span four days and the end of a month.
const STEP_MS: u64 = 1_234_567;

fn filters() -> Vec<Filter> {
    let (text, all) = (|text: &str| Some(text.to_owned()), Filter::default);
    let (since, until) = (Some(Wall(START_TIME_MS + 10 * STEP_MS)), Some(Wall(START_TIME_MS + 90 * STEP_MS)));
    let mut filters = vec![
        all(),
        Filter { since, until, ..all() },
        Filter {
            since,
            until: Some(Wall(u64::MAX)),
            payer: text("acme"),
            outcome: Some(OutcomeFilter::Answered),
            ..all()
        },
        Filter { user: text("alice"), ..all() },
        Filter { sip_code: Some(503), ..all() },
        Filter { ingress_trunk: text("acme-pbx"), egress_trunk: text("beta-1"), ..all() },
        Filter { ingress_trunk: text("beta-1"), ..all() },
    ];
    let numbers =
        ["+493012345678", "030 12345678", "45678", "101", "anonymous", "+3314007919", "007919", INJECTION_TEXT];
    filters.extend(numbers.map(|it| Filter { number: text(it), ..all() }));
    filters.extend(["44", "+447", "0033", "9", ".*"].map(|it| Filter { prefix: text(it), ..all() }));
    filters.extend(
        ["B.1", "7@pbx.example", "8@tandem", INJECTION_TEXT, "\0"].map(|it| Filter { call_id: text(it), ..all() }),
    );
    filters.extend(["Côte d'Ivoire", "Toll-free"].map(|it| Filter { destination: text(it), ..all() }));
    filters.extend(["alpha-1", "globex-pbx"].map(|it| Filter { trunk: text(it), ..all() }));
    filters.extend([OutcomeFilter::Failed, OutcomeFilter::Final].map(|it| Filter { outcome: Some(it), ..all() }));
    for name in ["globex", "gamma", "alpha"].map(text) {
        filters.push(Filter { payer: name.clone(), ..all() });
        filters.push(Filter { vendor: name.clone(), ..all() });
        filters.push(Filter { account: name, ..all() });
    }
    filters
}

fn totals_queries() -> Vec<TotalsQuery> {
    use Dimension::{Currency, Destination, EgressTrunk, IngressTrunk, Payer, Vendor};
    let ranges = [
        (0, u64::MAX),
        (START_TIME_MS + 10 * STEP_MS, START_TIME_MS + 250 * STEP_MS),
        (START_TIME_MS + 5, START_TIME_MS + HOUR_MS / 2),
        (5, 5),
    ];
    let periods = [
        (None, None),
        (Some(Period::Hour), Some("Asia/Kathmandu")),
        (Some(Period::Day), Some("Europe/Berlin")),
        (Some(Period::Month), None),
    ];
    let groupings = [
        (vec![], vec![]),
        (vec![], vec![Payer, IngressTrunk, Vendor, EgressTrunk, Destination, Currency]),
        (vec![(Destination, "Côte d'Ivoire".to_owned())], vec![Currency]),
        (vec![(Payer, INJECTION_TEXT.to_owned())], vec![]),
    ];
    let mut queries = Vec::new();
    for (since, until) in ranges.map(|(since, until)| (Wall(since), Wall(until))) {
        for (period, zone) in periods {
            let query = |(only, by)| TotalsQuery { since, until, only, by, period, timezone: zone.map(str::to_owned) };
            queries.extend(groupings.clone().map(query));
        }
    }
    queries
}

/// All rows of a search, read in pages.
fn pages(store: &dyn Store, mut search: Search) -> Vec<Cdr> {
    let mut rows = Vec::new();
    loop {
        let page = store.search(&search).expect("a page");
        assert!(page.rows.len() <= search.limit);
        rows.extend(page.rows);
        let Some(next) = page.next else { return rows };
        search.after = Some(next);
    }
}

/// Writes overlapping batches, and compares the answers.
fn check(sink: &mut dyn Sink, store: &dyn Store) {
    let rows: Vec<Cdr> = (0..600).map(|number| row(number, STEP_MS)).collect();
    let (mut reference, repeated) = (MemoryStore::default(), [rows[0].clone(), rows[0].clone()]);
    for batch in [&rows[300..], &repeated, &rows[..400], &rows[..400]] {
        assert_eq!(sink.write(batch), reference.write(batch));
    }
    for filter in filters() {
        for (order, limit) in [(SortOrder::Newest, 151), (SortOrder::Oldest, 1_000)] {
            let search = Search { filter: filter.clone(), order, after: None, limit };
            let (found, expected) = (pages(store, search.clone()), pages(&reference, search.clone()));
            assert_eq!(found.iter().zip(&expected).find(|(found, expected)| found != expected), None, "{search:?}");
            assert_eq!(found.len(), expected.len(), "{search:?}");
        }
    }
    for query in totals_queries() {
        assert_eq!(store.totals(&query), reference.totals(&query), "{query:?}");
    }
    check_erasure(store, &reference);
}

/// Erases a frequent caller, and the called party of a row with further charges.
fn check_erasure(store: &dyn Store, reference: &MemoryStore) {
    let everything = Search { limit: 1_000, ..Search::default() };
    let (before, called) = (reference.search(&everything).expect("rows").rows, crate::rows::row(13, 1));
    let numbers = ["3012345678", &called.get(Column::CalledE164)[1..]];
    assert!(matches!(store.erase("101"), Err(cdr::Error::Invalid(_))));
    numbers.iter().for_each(|number| store.erase(number).expect("erased"));
    let after = store.search(&everything).expect("rows").rows;
    assert!(after.len() == before.len() && numbers.iter().all(|it| !format!("{after:?}").contains(it)));
    for (before, after) in before.iter().zip(&after) {
        let erased = before.erased(|number| numbers.iter().any(|it| number.ends_with(it)));
        assert_eq!(after, erased.as_ref().unwrap_or(before));
    }
    // The other party is still found, and the totals stay.
    let filter = Filter { number: Some(crate::rows::row(5, 1).get(Column::CalledIn).to_owned()), ..Filter::default() };
    assert_eq!(store.search(&Search { filter, ..everything }).expect("rows").rows[0].get(Column::CallerIn), "erased");
    let query = &totals_queries()[0];
    assert_eq!(store.totals(query), reference.totals(query));
}

fn check_database(config: &SinkConfig) {
    let store = config.open_store(Box::new(|| vec!["fra-1".to_owned(), "lon-1".to_owned()])).expect("valid");
    check(&mut *config.open().expect("valid"), &store);
    for (node, until, complete) in
        [("fra-1", 7, 0), ("removed", 1, 0), ("lon-1", 3, START_TIME_MS + 3), ("lon-1", 9, START_TIME_MS + 7)]
    {
        store.report_progress(node, Wall(START_TIME_MS + until)).expect("reported");
        assert_eq!(store.complete_until(), Ok(Wall(complete)));
    }
}

/// The cluster of a standalone node.
struct Alone;

impl cdr_store::ClusterAccess for Alone {
    fn me(&self) -> u64 {
        1
    }

    fn members(&self) -> Vec<cdr_store::ClusterMember> {
        vec![cdr_store::ClusterMember { id: 1, site: "fra".to_owned(), has_history: true, is_down: false }]
    }

    fn now(&self) -> Wall {
        Wall(START_TIME_MS + 200 * HOUR_MS)
    }

    fn ask(&self, node: u64, _: proto::AccessHistoryRequest, _: Duration) -> Result<proto::AccessHistoryReply, String> {
        Err(format!("there is no node {node}"))
    }
}

#[test]
fn the_embedded_store_conforms() {
    let lab = Lab::shared();
    let options = cdr_store::Options { folder: lab.path("history"), memory: None, is_on: true };
    let store = cdr_store::History::new(options, Box::new(Alone));
    let files = cdr_store::CsvFiles {
        node: String::new(),
        merge: Box::new(|rows| panic!("no file is added: {rows:?}")),
        folder: lab.dir().to_owned(),
        escape: cdr_log::csv_cell,
    };
    for (_, mut job) in store.jobs(files, || Some(Wall(START_TIME_MS))) {
        job();
    }
    check(&mut store.clone(), &store);
}

#[test]
fn postgres_conforms() {
    if tests::has(Tool::Postgres) {
        let lab = Lab::shared();
        check_database(&Postgres::new(&lab).config());
    }
}

#[test]
#[ignore = "needs the ClickHouse engine"]
fn clickhouse_conforms() {
    if tests::has(Tool::SinkPeers) {
        let lab = Lab::shared();
        check_database(&ClickHouse::start(&lab).config());
    }
}
