//! Imports: many rows, one revision, nothing of it seen before.

use crate::fixture::{account, document};
use crate::fleet::{Fleet, size_of, until};
use raft_store::{
    Authorship, CHUNK_COMPRESSION_MIN_PROTOCOL, DocumentApplyOptions, ImportOptions, ImportProgress,
    ImportRebaseConditions, Proposal, RpcKind, TableStoreError,
};
use schema::resource::EditErrorCode;
use schema::{Row, RowKey};
use std::time::{Duration, Instant};

const DECK: &str = "[[deck]]\nname = \"buy\"\ncurrency = \"EUR\"\n";

pub(crate) fn deck() -> Row {
    document(DECK).rows().next().unwrap().clone()
}

/// Rates with prefixes that differ.
pub(crate) fn rates(count: u32, price: &str) -> impl Iterator<Item = Vec<Row>> + Send {
    let text = format!("{DECK}[[deck.rate]]\nprefix = \"1\"\nrate = \"{price}\"\n");
    let document = document(&text);
    let rate = document.rows().find_map(|row| if let Row::Rate(rate) = row { Some(rate.clone()) } else { None });
    let rate = rate.unwrap();
    let row = move |number: u32| {
        let prefix = (1_000_000_000 + u64::from(number)).to_string().parse().unwrap();
        Row::Rate(std::sync::Arc::new(schema::Rate { prefix, ..(*rate).clone() }))
    };
    let row = std::sync::Arc::new(row);
    (0..count.div_ceil(5000)).map(move |batch| {
        let row = row.clone();
        let first = batch * 5000;
        (first..(first + 5000).min(count)).map(move |number| row(number)).collect()
    })
}

fn by() -> Authorship {
    Authorship { who: "import".into(), token: String::new(), comment: "list".into() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_is_one_revision_and_can_be_rolled_back() {
    let mut fleet = Fleet::new(3, true).await;
    let importer = fleet.follower().await;
    let rows = std::iter::once(vec![deck()]).chain(rates(30_000, "0.0100"));
    let mut seen = Vec::new();
    let import = ImportOptions { by: by(), ..ImportOptions::default() };
    let revision = importer
        .handle
        .import(rows, import, |progress: ImportProgress| {
            assert_eq!(importer.handle.revision(), 0, "nothing is seen before it is whole");
            seen.push(progress);
        })
        .await
        .unwrap();
    assert_eq!(revision, 1);
    assert!(seen.len() > 3 && seen.last().unwrap().committing && seen.last().unwrap().staged == 30_001);
    let info = importer.handle.history()[0].clone();
    assert_eq!((info.added, info.who.as_str()), (30_001, "import"));
    let count = |fleet: &Fleet| fleet.node(1).handle.view().tables().decks()["buy"].rates().count();
    fleet.agree().await;
    assert_eq!(count(&fleet), 30_000);

    // The deck becomes what is imported; its head stays.
    let import = ImportOptions {
        replace: vec![RowKey::Deck("buy".into())],
        by: by(),
        expect: Some(1),
        ..ImportOptions::default()
    };
    let revision = fleet.node(2).handle.import(rates(4_000, "0.0200"), import.clone(), |_| ()).await.unwrap();
    assert_eq!(revision, 2);
    fleet.agree().await;
    assert_eq!(count(&fleet), 4_000);
    let info = fleet.node(3).handle.history()[1].clone();
    assert_eq!((info.added, info.changed, info.deleted), (0, 4_000, 26_000));
    let error = fleet.node(3).handle.import(rates(10, "0.0300"), import, |_| ()).await.unwrap_err();
    assert!(matches!(error, TableStoreError::Moved { expected: 1, found: 2 }), "{error}");

    fleet.node(3).handle.rollback(1, Authorship::default(), false).await.unwrap();
    fleet.agree().await;
    assert_eq!(count(&fleet), 30_000);
    fleet.stop(2).await;
    fleet.start(2).await;
    fleet.agree().await;
}

/// An encoding that one member's release cannot read is sent to no member.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn chunks_are_compressed_if_every_member_supports_it() {
    let mut sent = Vec::new();
    for protocol in [CHUNK_COMPRESSION_MIN_PROTOCOL - 1, CHUNK_COMPRESSION_MIN_PROTOCOL] {
        let fleet = Fleet::speaking(protocol, 2).await;
        let import = || ImportOptions { by: by(), ..ImportOptions::default() };
        let rows = std::iter::once(vec![deck()]).chain(rates(6_000, "0.0100"));
        let before = fleet.net.entries();
        fleet.node(2).handle.import(rows, import(), |_| ()).await.unwrap();
        fleet.agree().await;
        sent.push(fleet.net.entries() - before);
        // The same applies to chunks that the leader stages itself.
        fleet.node(1).handle.rollback(0, Authorship::default(), false).await.unwrap();
        let before = fleet.net.entries();
        fleet.node(1).handle.rollback(1, Authorship::default(), false).await.unwrap();
        let count = fleet.agree().await.decks()["buy"].rates().count();
        assert_eq!(count, 6_000);
        sent.push(fleet.net.entries() - before);
    }
    let [plain, plain_again, packed, packed_again] = sent[..] else { panic!("two of each") };
    assert!(packed * 4 < plain, "{packed} of {plain}");
    assert!(packed_again * 4 < plain_again, "{packed_again} of {plain_again}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_summary_of_a_large_change_always_fits_into_a_message() {
    const RATES: u32 = 10_100;
    // On a disk: in memory the leader works where it should answer.
    let fleet = Fleet::new(3, true).await;
    let asker = fleet.follower().await;
    let rows = std::iter::once(vec![deck()]).chain(rates(RATES, "0.0100"));
    asker.handle.import(rows, ImportOptions::default(), |_| ()).await.unwrap();
    let (net, id) = (fleet.net.clone(), asker.id);
    let last = move |progress: ImportProgress| {
        if progress.committing {
            net.lose_answers(id, RpcKind::Forward, 1);
        }
    };
    let revision = asker.handle.import(rates(RATES, "0.0200"), ImportOptions::default(), last).await.unwrap();
    assert_eq!(revision, 2);
    fleet.net.lose_answers(id, RpcKind::Forward, 1);
    let applied = asker.handle.rollback(1, Authorship::default(), false).await.unwrap();
    assert_eq!((applied.revision, applied.lines.len()), (3, 10_001));
    let last = applied.lines.last().map(String::as_str);
    assert_eq!(last, Some(format!("and {} more", RATES - 10_000).as_str()));
    assert_eq!(applied.lines[0], "~ rate buy \"1000000000\": rate \"0.0200\" -> \"0.0100\"");
    assert_eq!(asker.handle.show(3).await.unwrap().len(), RATES as usize, "all of it is there to be looked at");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_import_is_rejected_whole_and_leaves_nothing_behind() {
    let fleet = Fleet::new(3, false).await;
    let user =
        "[[account]]\nname = \"a\"\ncurrency = \"EUR\"\n[[user]]\nname = \"u\"\naccount = \"a\"\npassword = \"x\"\n";
    let rows: Vec<Row> = document(user).rows().filter(|row| matches!(row, Row::User(_))).cloned().collect();
    for _ in 0..12 {
        let error = fleet.node(2).handle.import(std::iter::once(rows.clone()), ImportOptions::default(), |_| ()).await;
        assert!(matches!(error, Err(TableStoreError::Refused(_))), "{error:?}");
    }
    assert_eq!(fleet.node(1).handle.revision(), 0);
    // More would be open than may be if those had stayed.
    fleet.node(2).handle.import(std::iter::once(vec![deck()]), ImportOptions::default(), |_| ()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_outlives_its_leader() {
    let fleet = Fleet::new(3, true).await;
    let leader = fleet.leader().await.id;
    let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
    let importer = fleet.node(others[0]).handle.clone();
    let (net, mut parted) = (fleet.net.clone(), false);
    let rows = std::iter::once(vec![deck()]).chain(rates(30_000, "0.0100"));
    let revision = importer
        .import(rows, ImportOptions::default(), |progress| {
            if progress.staged > 0 && !parted {
                parted = true;
                net.part(&[leader], &others);
            }
        })
        .await
        .unwrap();
    assert_eq!(revision, 1);
    fleet.net.heal();
    until("all have it", || fleet.up().all(|node| node.handle.revision() == 1)).await;
    fleet.agree().await;
    assert_eq!(fleet.node(leader).handle.view().tables().decks()["buy"].rates().count(), 30_000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes a minute: cargo nextest run -p raft-store --release --run-ignored all -E 'test(million)' --no-capture"]
async fn figure_a_million_rates_on_three_nodes() {
    let fleet = Fleet::new(3, true).await;
    let rows = std::iter::once(vec![deck()]).chain(rates(1_000_000, "0.0100"));
    let importer = fleet.follower().await;
    let began = Instant::now();
    let mut staged = None;
    let revision = importer
        .handle
        .import(rows, ImportOptions::default(), |progress| {
            if progress.committing {
                staged = Some(began.elapsed());
            }
        })
        .await
        .unwrap();
    let took = began.elapsed();
    until("all have it", || fleet.up().all(|node| node.handle.revision() == revision)).await;
    let everywhere = began.elapsed();
    println!("staged {:?}, committed {took:?}, everywhere {everywhere:?}, {} MB a node", staged.unwrap(), {
        size_of(&fleet.folder(1)) >> 20
    });
    assert!(everywhere < Duration::from_secs(60), "{everywhere:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_of_every_kind_may_be_imported_in_any_order() {
    let fleet = Fleet::new(3, false).await;
    let document = document(crate::fixture::EVERY_KIND);
    let mut rows: Vec<Row> = document.rows().cloned().collect();
    let kinds: std::collections::BTreeSet<String> = rows.iter().map(|row| row.key().kind().to_string()).collect();
    assert_eq!(kinds.len(), schema::Kind::WORDS.len(), "{kinds:?}");
    let mut expected = schema::Tables::default();
    expected.apply_unchecked(&schema::Change { put: rows.clone(), delete: Vec::new() });
    rows.reverse();
    fleet.node(2).handle.import(rows.into_iter().map(|row| vec![row]), ImportOptions::default(), |_| ()).await.unwrap();
    assert_eq!(fleet.agree().await, expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn import_conflicts_only_with_changes_to_its_own_rows() {
    let fleet = Fleet::new(3, true).await;
    let tables = &fleet.follower().await.handle;
    let apply =
        async |text: &str| tables.apply(document(text), DocumentApplyOptions::default()).await.unwrap().revision;
    let key = || vec![RowKey::Deck("buy".into())];
    let rebase = || Some(ImportRebaseConditions { depends_on: key(), ..ImportRebaseConditions::default() });
    let import = async |seen, replace| {
        let import =
            ImportOptions { replace, by: by(), expect: Some(seen), rebase: rebase(), ..ImportOptions::default() };
        tables.import(rates(3, "0.01"), import, |_| ()).await
    };
    let rate = |prefix: &str| format!("{DECK}rate = [{{ prefix = \"{prefix}\", rate = \"0.5\" }}]\n");
    let is_conflict = |result: Result<u64, TableStoreError>| matches!(result, Err(TableStoreError::Edit(why)) if why[0].code == EditErrorCode::Stale);

    let seen = apply(DECK).await;
    apply(&(account("other") + &rate("49"))).await;
    assert!(is_conflict(import(seen, key()).await), "a replacement would delete the new rate");
    let derived = ImportOptions {
        expect: Some(seen),
        rebase: Some(ImportRebaseConditions { sources: key(), ..ImportRebaseConditions::default() }),
        ..ImportOptions::default()
    };
    assert!(is_conflict(tables.import(rates(3, "0.01"), derived, |_| ()).await), "its source has a new rate");
    let seen = import(seen, Vec::new()).await.unwrap();
    assert_eq!(tables.view().tables().decks()["buy"].len(), 4);

    let edited = apply(&rate("1000000001")).await;
    assert!(is_conflict(import(seen, Vec::new()).await), "its rows were edited");
    apply(&account("another")).await;
    let propose = async |seen| {
        let change = schema::Change { put: rates(3, "0.02").flatten().collect(), delete: Vec::new() };
        tables.propose_rebased(Proposal { change, by: by(), expect: Some(seen) }, rebase()).await
    };
    assert!(is_conflict(propose(seen).await));
    let seen = propose(edited).await.unwrap();

    apply(&DECK.replace("EUR", "USD")).await;
    assert!(is_conflict(import(seen, Vec::new()).await), "the rates would change their currency");

    let user = |owner: &str| format!("[[user]]\nname = \"u\"\npassword = \"p\"\naccount = \"{owner}\"\n");
    let seen = apply(&user("other")).await;
    apply(&user("another")).await;
    let did = document("[[number]]\nnumber = \"+442079460000\"\naccount = \"other\"\nto = \"user:u\"\n");
    let owned = ImportRebaseConditions {
        permits: Some(schema::resource::RiskyEditOptIns::default()),
        ..ImportRebaseConditions::default()
    };
    let options = ImportOptions { expect: Some(seen), rebase: Some(owned), ..ImportOptions::default() };
    let refused = tables.import(std::iter::once(did.rows().cloned().collect()), options, |_| ()).await;
    assert!(
        matches!(&refused, Err(TableStoreError::Edit(why)) if why[0].code == EditErrorCode::Foreign),
        "the DID would ring another account's user: {refused:?}"
    );
    fleet.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn import_deletes_single_rows_and_is_validated_against_the_latest_tables() {
    let fleet = Fleet::new(3, true).await;
    let tables = &fleet.follower().await.handle;
    let apply =
        async |text: &str| tables.apply(document(text), DocumentApplyOptions::default()).await.unwrap().revision;
    let since = |seen| ImportOptions {
        expect: Some(seen),
        rebase: Some(ImportRebaseConditions::default()),
        ..ImportOptions::default()
    };
    let owner = "[[account]]\nname = 'a'\ncurrency = 'EUR'\ndomain = 'a.example'\n";
    apply(&format!("{DECK}{owner}")).await;
    let seen = tables.import(rates(2, "0.01"), ImportOptions::default(), |_| ()).await.unwrap();
    tables.import(rates(3, "0.01"), ImportOptions::default(), |_| ()).await.unwrap();
    let delete = rates(2, "0.01").flatten().skip(1).map(|row| row.key()).collect();
    let seen = tables.import(rates(1, "0.02"), ImportOptions { delete, ..since(seen) }, |_| ()).await.unwrap();
    let left: Vec<_> = fleet.agree().await.decks()["buy"].prices().map(|price| price.rate.to_string()).collect();
    assert_eq!(left, ["0.02", "0.01"], "the rate that was added meanwhile stays");

    let user = document("[[user]]\nname = 'u@a.example'\npassword = 'p'\naccount = 'a'\n");
    apply(&format!("{owner}realm = 'other'\n")).await;
    let refused = tables.import(std::iter::once(user.rows().cloned().collect()), since(seen), |_| ()).await;
    assert!(refused.unwrap_err().to_string().contains("hashed for realm `a.example`"));
}
