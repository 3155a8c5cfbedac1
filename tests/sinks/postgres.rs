//! PostgreSQL as operators set it up: partitioned tables and private certificates.

use crate::delivery::{assert_unavailable, rows};
use crate::servers::{Postgres, SERVER_HOST};
use cdr::{Column, Error};
use cdr_sinks::SinkConfig;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use tests::{Lab, Tool};

#[test]
fn partitioned_table_stores_each_row_once_and_a_missing_partition_is_an_outage() {
    if !tests::has(Tool::Postgres) {
        return;
    }
    let lab = Lab::shared();
    let server = Postgres::new(&lab);
    let run = |statement: &str| server.psql(statement).expect(statement);
    let (mut sink, mut batch) = (server.config().open().expect("valid"), rows(0..4));
    assert_eq!(sink.write(&batch[..2]), Ok(Vec::new()));
    let manual = include_str!("../../docs/integrate/cdr-sinks.md");
    run(manual.split("```sql").nth(1).and_then(|rest| rest.split("```").next()).expect("the manual partitions it"));
    batch[0] = batch[0].with(&[(Column::Ended, "2026-03-28T00:00:09.000Z")]);
    batch[3] = batch[3].with(&[(Column::Ended, "2040-01-01T00:00:00.000Z")]);
    assert!(matches!(sink.write(&batch), Err(Error::Unavailable(reason)) if reason.contains("no partition")));
    run("CREATE TABLE cdr_rest PARTITION OF cdr DEFAULT");
    assert_eq!(sink.write(&batch), Ok(Vec::new()));
    assert_eq!(run("SELECT count(*), (SELECT sum(attempts) FROM cdr_totals) FROM cdr"), "4|4");
    run("ALTER TABLE cdr DROP CONSTRAINT cdr_pkey");
    assert_unavailable(&server.config(), "needs the primary key");
}

fn subject(common_name: &str, hosts: Vec<String>) -> (CertificateParams, KeyPair) {
    let mut params = CertificateParams::new(hosts).expect("valid");
    params.distinguished_name.push(DnType::CommonName, common_name);
    (params, KeyPair::generate().expect("a key"))
}

#[test]
fn tls_options_mean_what_they_do_in_libpq() {
    if !tests::has(Tool::Postgres) {
        return;
    }
    let lab = Lab::shared();
    let (mut server, host) = (Postgres::new(&lab), lab.host(SERVER_HOST).to_string());
    server.psql("CREATE USER certified SUPERUSER").expect("created");
    server.psql("ALTER SYSTEM SET ssl_ca_file = '../ca'").expect("set");
    let (base, folder) = (server.config(), lab.dir().display().to_string());
    let with = |user: &str, options: &str| {
        let url = format!("{}?{}", base.url.replace("tandem", user), options.replace('~', &folder));
        SinkConfig { url, ..base.clone() }
    };
    let assert_written = |config: SinkConfig| assert_eq!(config.open().expect("valid").write(&rows(0..1)), Ok(vec![]));

    // As `openssl req -x509` makes it: marked as a CA, and without alternative names.
    let (mut ca, key) = subject(&host, Vec::new());
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let pem = ca.self_signed(&key).expect("signed").pem();
    lab.write("ca", &pem);
    assert_unavailable(&with("tandem", "sslmode=verify-ca&sslrootcert=~/ca"), "certificate");
    let access = "hostssl all certified all cert\nhost all all all scram-sha-256\n";
    server.restart_with(&[("cert", &pem), ("key", &key.serialize_pem()), ("ca", &pem), ("data/pg_hba.conf", access)]);
    assert_written(with("tandem", "sslmode=verify-full&sslrootcert=~/ca&target_session_attrs=primary"));

    let issuer = Issuer::new(ca, key);
    let issue = |name: &str| {
        let (params, key) = subject(name, vec!["instance.example".to_owned()]);
        (params.signed_by(&key, &issuer).expect("signed").pem(), key.serialize_pem())
    };
    let (certificate, key) = issue("certified");
    lab.write("cert", &certificate);
    lab.write("key", &key);
    assert_unavailable(&with("certified", "sslrootcert=~/ca"), "client certificate");
    assert_written(with("certified", "sslrootcert=~/ca&sslcert=~/cert&sslkey=~/key"));

    let (certificate, key) = issue(&host);
    server.restart_with(&[("cert", &certificate), ("key", &key)]);
    assert_unavailable(&with("tandem", "sslmode=verify-full&sslrootcert=~/ca"), "not valid for name");
    assert_written(with("tandem", "sslmode=verify-ca&sslrootcert=~/ca"));
}
