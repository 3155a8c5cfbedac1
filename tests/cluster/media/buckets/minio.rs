//! A MinIO server in a network namespace of its own, and its administration.

use std::process::Command;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use md5::{Digest as _, Md5};
use net::certificates::trust::CaCertificates;
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};
use tests::network::Host;
use tests::process::{Process, wait_until};
use tests::{Lab, Tool};

const USER: &str = "tandem";
const PASSWORD: &str = "tandem-secret";
const REGION: &str = "us-east-1";
/// The server, and its bucket `acme` in virtual-hosted style.
const HOST_NAMES: [&str; 2] = ["s3.test", "acme.s3.test"];
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// The administrator of the server's only bucket.
pub(super) struct Minio<'lab> {
    pub(super) lab: &'lab Lab,
    agent: ureq::Agent,
    bucket: Bucket,
    keys: Credentials,
}

/// Runs `test` beside the server `SCHEME://s3.test:9000`. Nothing in there can reach another machine.
pub(super) fn with_minio(scheme: &str, test: impl FnOnce(&Minio<'_>) + Send) {
    if !tests::has(Tool::Minio) || !tests::has(Tool::World) {
        return;
    }
    let lab = Lab::shared();
    let identity = rcgen::generate_simple_self_signed(HOST_NAMES.map(String::from)).expect("a certificate");
    std::fs::create_dir(lab.path("https")).expect("a folder");
    lab.write("https/public.crt", &identity.cert.pem());
    lab.write("https/private.key", &identity.signing_key.serialize_pem());
    let ca = CaCertificates::from_pem(identity.cert.pem().as_bytes()).expect("a certificate");
    let url = format!("{scheme}://s3.test:9000");
    let minio = Minio {
        lab: &lab,
        agent: net::http::client(net::http::config(WAIT_TIMEOUT), Some(&ca)),
        bucket: Bucket::new(url.parse().expect("a URL"), UrlStyle::Path, "acme", REGION).expect("a bucket"),
        keys: Credentials::new(USER, PASSWORD),
    };
    let mut command = Command::new(tests::prerequisites::minio().expect("installed"));
    command.args(["server", "--address", "127.0.0.1:9000", "--certs-dir"]).args([lab.path(scheme), lab.path("minio")]);
    command.env_clear().env("HOME", lab.dir()).envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")]);
    command.envs([("MINIO_DOMAIN", HOST_NAMES[0]), ("MINIO_ROOT_USER", USER), ("MINIO_ROOT_PASSWORD", PASSWORD)]);
    Host::isolated(&lab.write("hosts", &format!("127.0.0.1 localhost {}\n", HOST_NAMES.join(" "))), || {
        let _server = Process::start(&mut command, lab.dir(), "minio");
        let health = || minio.agent.get(format!("{url}/minio/health/cluster")).call();
        wait_until("MinIO is ready", WAIT_TIMEOUT, || health().is_ok_and(|response| response.status() == 200));
        test(&minio);
    });
}

impl Minio<'_> {
    /// The keys of `[recording.s3]` or `[backup.s3]`.
    pub(super) fn settings(&self, url: &str) -> String {
        let ca = self.lab.path("https/public.crt");
        format!("url = '{url}'\naccess_key = '{USER}'\nsecret_key = '{PASSWORD}'\nca = '{}'\n", ca.display())
    }

    /// Creates the bucket. With Object Lock, it keeps versions, and protects each for a day.
    pub(super) fn create_bucket(&self, is_locked: bool) {
        self.put("", &[], is_locked.then_some("x-amz-bucket-object-lock-enabled"), "");
        if is_locked {
            self.set_lock("<Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule>");
        }
    }

    /// Ends the protection of all present and future versions.
    pub(super) fn unlock(&self) {
        self.set_lock("");
        for version in texts(&self.listing(""), "Version") {
            let query = [("retention", ""), ("versionId", texts(version, "VersionId")[0])];
            let bypass = Some("x-amz-bypass-governance-retention");
            self.put(texts(version, "Key")[0], &query, bypass, "<Retention></Retention>");
        }
    }

    /// How many versions and delete markers the keys with this start have, up to 1,000.
    pub(super) fn count(&self, start: &str) -> [usize; 2] {
        let listing = self.listing(start);
        ["Version", "DeleteMarker"].map(|name| texts(&listing, name).len())
    }

    /// A temporary access key, secret and session token from a server without TLS.
    pub(super) fn assume_role(&self) -> [String; 3] {
        let mut curl = Command::new("curl");
        curl.args(["-sf", "--noproxy", "*", "--aws-sigv4", &format!("aws:amz:{REGION}:sts")]);
        curl.args(["-u", &format!("{USER}:{PASSWORD}"), "-d", "Action=AssumeRole&Version=2011-06-15"]);
        let xml =
            String::from_utf8(curl.arg("http://s3.test:9000/").output().expect("curl starts").stdout).expect("XML");
        ["AccessKeyId", "SecretAccessKey", "SessionToken"].map(|name| texts(&xml, name)[0].to_owned())
    }

    fn set_lock(&self, rule: &str) {
        let enabled = "<ObjectLockEnabled>Enabled</ObjectLockEnabled>";
        let body = format!("<ObjectLockConfiguration>{enabled}{rule}</ObjectLockConfiguration>");
        self.put("", &[("object-lock", "")], None, &body);
    }

    fn listing(&self, start: &str) -> String {
        self.send(self.bucket.get_object(Some(&self.keys), ""), &[("versions", ""), ("prefix", start)], None, "")
    }

    fn put(&self, key: &str, query: &[(&str, &str)], flag: Option<&str>, body: &str) {
        self.send(self.bucket.put_object(Some(&self.keys), key), query, flag, body);
    }

    /// Sends a request that must succeed. The header `flag` is set to `true`.
    fn send<'a, A: S3Action<'a>>(
        &self,
        mut action: A,
        query: &[(&'a str, &'a str)],
        flag: Option<&'a str>,
        body: &str,
    ) -> String {
        let mut request = ureq::http::Request::builder().method(A::METHOD.to_str());
        query.iter().for_each(|(name, value)| action.query_mut().insert(*name, *value));
        if let Some(flag) = flag {
            action.headers_mut().insert(flag, "true");
            request = request.header(flag, "true");
        }
        let request = request.header("content-md5", BASE64_STANDARD.encode(Md5::digest(body)));
        let request = request.uri(action.sign(WAIT_TIMEOUT).as_str()).body(body).expect("a request");
        let mut response = self.agent.run(request).expect("MinIO responds");
        let text = response.body_mut().read_to_string().expect("a body");
        assert!(response.status().is_success(), "{text}");
        text
    }
}

/// The contents of the XML elements with this name.
fn texts<'x>(xml: &'x str, name: &str) -> Vec<&'x str> {
    let (open, close) = (format!("<{name}>"), format!("</{name}>"));
    xml.split(&open).skip(1).filter_map(|rest| rest.split(&close).next()).collect()
}
