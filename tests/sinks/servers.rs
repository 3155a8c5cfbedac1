//! PostgreSQL, the ClickHouse engine and a mock Kafka cluster as child processes.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use cdr_sinks::{SinkConfig, SinkType};
use std::fs;
use std::net::{IpAddr, TcpStream};
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;
use tests::process::{Process, holds_within, wait_until};
use tests::{Lab, prerequisites};

/// The lab's host number of all servers.
pub(crate) const SERVER_HOST: u8 = 200;
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// The user ID under which PostgreSQL runs if the tests run as root, which it refuses.
const NOBODY_UID: u32 = 65_534;
const POSTGRES_PORT: &str = "15432";

pub(crate) fn config(kind: SinkType, url: String) -> SinkConfig {
    SinkConfig { kind, url, name: None, secret: None, ca: None }
}

/// A PostgreSQL server that requires SCRAM and offers TLS.
pub(crate) struct Postgres {
    host: IpAddr,
    dir: TempDir,
    process: Option<Process>,
}

impl Postgres {
    pub(crate) fn new(lab: &Lab) -> Self {
        // Not in the lab's directory, which another user may be unable to reach.
        let dir = tempfile::Builder::new().prefix("tandem-postgres-").tempdir_in("/tmp").expect("a directory");
        let mut server = Self { host: lab.host(SERVER_HOST), dir, process: None };
        let identity = rcgen::generate_simple_self_signed([server.host.to_string()]).expect("a certificate");
        let files = [
            ("password", "p@ss".to_owned()),
            ("cert", identity.cert.pem()),
            ("key", identity.signing_key.serialize_pem()),
        ];
        let owner = prerequisites::is_root().then_some(NOBODY_UID);
        chown(server.dir.path(), owner, owner).expect("owned");
        for (name, text) in files {
            let path = server.dir.path().join(name);
            fs::write(&path, text).expect("written");
            fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).expect("private");
            chown(&path, owner, owner).expect("owned");
        }
        let arguments = "-D data -U tandem --pwfile password -A scram-sha-256 -E UTF8 --no-locale --no-sync";
        let output = server.command("initdb").args(arguments.split(' ')).output().expect("initdb starts");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        server.start();
        server
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(prerequisites::postgres_programs().expect("installed").join(program));
        if prerequisites::is_root() {
            command.uid(NOBODY_UID).gid(NOBODY_UID);
        }
        command.current_dir(self.dir.path());
        command
    }

    pub(crate) fn start(&mut self) {
        let (mut command, host) = (self.command("postgres"), self.host.to_string());
        command.args(["-D", "data", "-h", &host, "-p", POSTGRES_PORT, "-k", "", "-l"]);
        command.args(["--ssl_cert_file=../cert", "--ssl_key_file=../key", "--TimeZone=Asia/Tokyo"]);
        let process = Process::start(&mut command, self.dir.path(), "postgres");
        assert!(holds_within(START_TIMEOUT, || self.psql("SELECT 1").is_ok()), "{}", process.output());
        self.process = Some(process);
    }

    /// Stops the server without a checkpoint, as in a crash.
    pub(crate) fn stop(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.signal("QUIT");
            process.wait(START_TIMEOUT);
        }
    }

    pub(crate) fn config(&self) -> SinkConfig {
        config(SinkType::Postgres, format!("postgres://tandem:p%40ss@{}:{POSTGRES_PORT}/postgres", self.host))
    }

    pub(crate) fn certificate(&self) -> PathBuf {
        self.dir.path().join("cert")
    }

    pub(crate) fn process_id(&self) -> u32 {
        self.process.as_ref().expect("it runs").id()
    }

    /// Replaces files in the server's directory, and restarts it.
    pub(crate) fn restart_with(&mut self, files: &[(&str, &str)]) {
        self.stop();
        files.iter().for_each(|(name, text)| fs::write(self.dir.path().join(name), text).expect("written"));
        self.start();
    }

    /// Runs SQL with PostgreSQL's own client, and returns one line per row with `|` between the values.
    pub(crate) fn psql(&self, sql: &str) -> Result<String, String> {
        let output = self.command("psql").args(["-XAt", "-d", &self.config().url, "-c", sql]).output().expect("starts");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        self.stop();
    }
}

fn python(script: &str) -> Command {
    let mut command = Command::new(prerequisites::python());
    command.arg(format!("{}/sinks/{script}", env!("CARGO_MANIFEST_DIR")));
    command
}

/// The ClickHouse engine behind `clickhouse.py`. Its data survives in the lab when it is dropped.
pub(crate) struct ClickHouse {
    address: String,
    process: Process,
}

impl ClickHouse {
    pub(crate) fn start(lab: &Lab) -> Self {
        let (host, mut command) = (lab.host(SERVER_HOST).to_string(), python("clickhouse.py"));
        let process =
            Process::start(command.args([&host, "18123"]).arg(lab.path("clickhouse")), lab.dir(), "clickhouse");
        let address = format!("{host}:18123");
        assert!(holds_within(START_TIMEOUT, || TcpStream::connect(&address).is_ok()), "{}", process.output());
        Self { address, process }
    }

    pub(crate) fn config(&self) -> SinkConfig {
        config(SinkType::ClickHouse, format!("http://tandem:p%40ss@{}/records", self.address))
    }

    pub(crate) fn process_id(&self) -> u32 {
        self.process.id()
    }

    /// Like [`Postgres::psql`].
    pub(crate) fn sql(&self, sql: &str) -> Result<String, String> {
        let agent: ureq::Agent = ureq::Agent::config_builder().proxy(None).build().into();
        let request = agent.post(format!("http://{}/?database=records", self.address));
        let response =
            request.header("authorization", format!("Basic {}", BASE64_STANDARD.encode("tandem:p@ss"))).send(sql);
        let text = response.and_then(|mut response| response.body_mut().read_to_string());
        text.map(|text| text.trim().replace('\t', "|")).map_err(|error| error.to_string())
    }
}

/// The mock cluster of `kafka.py`.
pub(crate) struct Kafka {
    brokers: String,
    messages: PathBuf,
    process: Process,
}

impl Kafka {
    pub(crate) fn start(lab: &Lab) -> Self {
        let process = Process::start(python("kafka.py").arg(lab.dir()), lab.dir(), "kafka");
        let read = || fs::read_to_string(lab.path("brokers")).unwrap_or_default();
        wait_until("the brokers listen", START_TIMEOUT, || read().ends_with('\n'));
        Self { brokers: read().trim().to_owned(), messages: lab.path("messages"), process }
    }

    pub(crate) fn config(&self) -> SinkConfig {
        config(SinkType::Kafka, format!("kafka://{}/cdr", self.brokers))
    }

    pub(crate) fn process_id(&self) -> u32 {
        self.process.id()
    }

    /// Starts `kafka_sasl.py` in front of the brokers, with the certificate `cert` of the lab. Returns its addresses
    /// too.
    pub(crate) fn with_sasl(lab: &Lab) -> (Self, Process, String) {
        let (kafka, identity) = (Self::start(lab), rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]));
        let identity = identity.expect("a certificate");
        lab.write("cert", &identity.cert.pem());
        lab.write("key", &identity.signing_key.serialize_pem());
        let proxy = Process::start(python("kafka_sasl.py").arg(lab.dir()), lab.dir(), "kafka-sasl");
        let read = || fs::read_to_string(lab.path("sasl-brokers")).unwrap_or_default();
        assert!(holds_within(START_TIMEOUT, || read().ends_with('\n')), "{}", proxy.output());
        (kafka, proxy, read().trim().to_owned())
    }

    /// Freezes the brokers, or lets them continue. The mock keeps nothing over a restart.
    pub(crate) fn set_hung(&self, is_hung: bool) {
        self.process.signal(if is_hung { "STOP" } else { "CONT" });
    }

    /// The rows that librdkafka has consumed so far.
    pub(crate) fn rows(&self) -> Vec<cdr::Cdr> {
        let row = |line: &str| {
            let (key, value) = line.strip_suffix('\n')?.split_once(' ')?;
            let row = cdr::Cdr::from_map(&serde_json::from_str(value).expect("JSON"));
            assert_eq!(key, row.id());
            Some(row)
        };
        fs::read_to_string(&self.messages).expect("readable").split_inclusive('\n').filter_map(row).collect()
    }
}
