//! Each sink by itself: repeated batches, rejected rows, migration and outages.

use crate::receiver::{REFUSED_CODEC, Receiver};
use crate::rows::row;
use crate::servers::{ClickHouse, Kafka, Postgres};
use cdr::{Cdr, Column, Error, RejectedRow};
use cdr_sinks::SinkConfig;
use std::time::Duration;
use tests::process::wait_until;
use tests::{Lab, Tool};

pub(crate) fn rows(numbers: std::ops::Range<u64>) -> Vec<Cdr> {
    numbers.map(|number| row(number, 20)).collect()
}

fn indexes(rejected: &[RejectedRow]) -> Vec<usize> {
    rejected.iter().map(|row| row.index).collect()
}

#[track_caller]
pub(crate) fn assert_unavailable(config: &SinkConfig, expected: &str) {
    let result = config.open().expect("valid").write(&rows(0..1));
    let Err(Error::Unavailable(reason)) = result else { panic!("{result:?}") };
    assert!(reason.contains(expected) && !reason.contains("p@ss") && !reason.contains("p%40ss"), "{reason}");
}

/// The checks that both databases share. `sql` runs a statement in the database.
fn check_database(config: &SinkConfig, sql: impl Fn(&str) -> Result<String, String>) {
    let run = |statement: &str| sql(statement).expect(statement);
    assert_unavailable(&SinkConfig { url: config.url.replace("p%40ss", "p%40ss2"), ..config.clone() }, "uthentication");
    for batch in [0..8, 0..8, 4..12] {
        assert_eq!(config.open().expect("valid").write(&rows(batch)), Ok(Vec::new()));
    }
    assert_eq!(run("SELECT count(*), sum(duration_ms), count(answered) FROM cdr"), "12|549009|9");
    assert_eq!(run("SELECT count(*) FROM cdr WHERE sell_amount * 10000 = 124"), "9");

    // The table of an earlier release, with a constraint that the operator has added.
    run("ALTER TABLE cdr DROP COLUMN buy_connect_fee");
    run("ALTER TABLE cdr ADD CONSTRAINT known_codec CHECK (codec <> 'refused')");
    let mut batch = rows(12..20);
    batch[1] = batch[1].with(&[(Column::Codec, "refused")]);
    batch[6] = batch[6].with(&[(Column::Attempt, "many")]);
    let rejected = config.open().expect("valid").write(&batch).expect("written");
    assert_eq!(indexes(&rejected), [1, 6]);
    assert!(rejected[0].reason.contains("known_codec"), "{rejected:?}");
    assert_eq!(run("SELECT count(*), count(buy_connect_fee) FROM cdr"), "18|0");
    assert_eq!(run("SELECT sum(attempts) FROM cdr_totals"), "18");

    // A constraint that refuses every row is an outage.
    run("DELETE FROM cdr WHERE id <> ''");
    run("ALTER TABLE cdr ADD CONSTRAINT broken CHECK (id = '')");
    assert!(matches!(config.open().expect("valid").write(&rows(20..24)), Err(Error::Unavailable(_))));
    run("ALTER TABLE cdr DROP CONSTRAINT broken");

    // The totals still count the deleted rows.
    for batch in [0..5, 5..20, 0..20] {
        assert_eq!(config.replay(&rows(batch), true).expect("written").rejected, []);
    }
    assert_eq!(run("SELECT count(*), (SELECT sum(attempts) FROM cdr_totals) FROM cdr"), "20|20");

    run("ALTER TABLE cdr DROP COLUMN call_id");
    assert_unavailable(config, "not Tandem's");
}

#[test]
fn postgres_stores_each_row_once_migrates_its_table_and_verifies_tls() {
    if !tests::has(Tool::Postgres) {
        return;
    }
    let lab = Lab::shared();
    let mut server = Postgres::new(&lab);
    let untrusted = SinkConfig { url: server.config().url + "?sslmode=require", ..server.config() };
    assert_unavailable(&untrusted, "certificate");
    let trusted = SinkConfig { ca: Some(server.certificate()), ..untrusted };
    let mut sink = trusted.open().expect("valid");
    assert_eq!(sink.write(&rows(0..2)), Ok(Vec::new()));
    server.stop();
    assert!(matches!(sink.write(&rows(2..4)), Err(Error::Unavailable(_))));
    server.start();
    assert_eq!(sink.write(&rows(2..4)), Ok(Vec::new()));
    check_database(&trusted, |sql| server.psql(sql));
}

#[test]
#[ignore = "needs the ClickHouse engine"]
fn clickhouse_stores_each_row_once_and_migrates_its_table() {
    if tests::has(Tool::SinkPeers) {
        let lab = Lab::shared();
        let server = ClickHouse::start(&lab);
        check_database(&server.config(), |sql| server.sql(sql));
    }
}

#[test]
#[ignore = "needs the ClickHouse engine"]
fn clickhouse_gets_the_settings_of_its_url_and_keeps_its_totals_despite_a_failing_view() {
    if !tests::has(Tool::SinkPeers) {
        return;
    }
    let lab = Lab::shared();
    let server = ClickHouse::start(&lab);
    let with = |settings: &str| SinkConfig { url: server.config().url + settings, ..server.config() };
    assert_unavailable(&with("?no_such_setting=1"), "no_such_setting");
    let mut sink = with("?select_sequential_consistency=1&max_execution_time=30").open().expect("valid");
    assert_eq!(sink.write(&rows(0..1)), Ok(Vec::new()));
    server
        .sql("CREATE MATERIALIZED VIEW broken ENGINE = Memory AS SELECT toInt32(node) AS n FROM cdr")
        .expect("created");
    assert!(matches!(sink.write(&rows(1..2)), Err(Error::Unavailable(_))));
    server.sql("DROP VIEW broken").expect("dropped");
    assert_eq!(sink.write(&rows(1..2)), Ok(Vec::new()));
    assert_eq!(server.sql("SELECT count(*), (SELECT sum(attempts) FROM cdr_totals) FROM cdr").as_deref(), Ok("2|2"));
}

#[test]
fn http_batches_are_signed_and_only_refused_rows_are_rejected() {
    let lab = Lab::shared();
    let receiver = Receiver::start(&lab);
    let secret = Some(format!("whsec_{}", "A".repeat(32)));
    assert_unavailable(&SinkConfig { secret, ..receiver.config() }, "401");
    let mut batch = rows(0..10);
    batch[7] = batch[7].with(&[(Column::Codec, REFUSED_CODEC)]);
    let rejected = receiver.config().open().expect("valid").write(&batch).expect("written");
    assert_eq!(indexes(&rejected), [7]);
    batch.remove(7);
    assert_eq!(receiver.rows(), batch);
}

#[test]
#[ignore = "needs librdkafka and the feature `kafka`"]
fn kafka_consumers_read_every_row() {
    if !tests::has(Tool::SinkPeers) {
        return;
    }
    let lab = Lab::shared();
    let (server, batch) = (Kafka::start(&lab), rows(0..2_000));
    let config = server.config();
    assert_unavailable(&SinkConfig { url: format!("{}-other", config.url), ..config.clone() }, "does not exist");
    assert_eq!(config.open().expect("valid").write(&batch), Ok(Vec::new()));
    wait_until("all rows are consumed", Duration::from_secs(30), || server.rows().len() == batch.len());
    let consumed = server.rows();
    assert!(batch.iter().all(|row| consumed.contains(row)));
}

#[test]
fn postgres_user_that_may_not_add_the_newest_columns_writes_without_them() {
    if !tests::has(Tool::Postgres) {
        return;
    }
    let lab = Lab::shared();
    let server = Postgres::new(&lab);
    let run = |statement: &str| server.psql(statement).expect(statement);
    assert_eq!(server.config().open().expect("valid").write(&rows(0..1)), Ok(Vec::new()));
    // The owner of an older release's table adds the column itself.
    run("ALTER TABLE cdr DROP identity");
    assert_eq!(server.config().open().expect("valid").write(&rows(0..1)), Ok(Vec::new()));
    run("ALTER TABLE cdr DROP identity, DROP sell_deck, DROP buy_deck, DROP sell_terms, DROP buy_terms");
    run("CREATE USER writer PASSWORD 'p@ss'; GRANT SELECT, INSERT, UPDATE ON cdr, cdr_totals, cdr_progress TO writer");
    let limited = SinkConfig { url: server.config().url.replace("tandem:", "writer:"), ..server.config() };
    let mut sink = limited.open().expect("valid");
    assert_eq!(sink.write(&rows(1..3)), Ok(Vec::new()));
    run("ALTER TABLE cdr ADD sell_deck text, ADD buy_deck text, ADD sell_terms json, ADD buy_terms json");
    assert_eq!(sink.write(&rows(3..4)), Ok(Vec::new()));
    assert_eq!(run("SELECT count(*), count(sell_deck) FROM cdr"), "4|1");
}
