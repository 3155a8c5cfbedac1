//! The other side of STIR/SHAKEN: a CA made with `openssl`, its certificate repository, and `secsipidx`.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::{Arc, Mutex};
use tests::Lab;

const OPENSSL_CONFIG: &str = "[ca]\ndefault_ca = lists\n[lists]\ndatabase = index\ndefault_md = sha256\ndefault_crl_days = 2\n\
                       [shaken]\nbasicConstraints = critical,CA:false\nkeyUsage = critical,digitalSignature\n\
                       1.3.6.1.5.5.7.1.26 = DER:30:08:a0:06:16:04:31:32:33:34\n";

/// The CA `sti-ca`, which has issued the certificates `stir` (the node's) and `peer`, and a repository for them.
pub(super) struct Provider<'lab> {
    lab: &'lab Lab,
    pub(super) repository: Repository,
}

impl<'lab> Provider<'lab> {
    pub(super) fn new(lab: &'lab Lab) -> Self {
        lab.write("openssl.cnf", OPENSSL_CONFIG);
        lab.write("index", "");
        let provider = Self { lab, repository: Repository::start(lab, 30) };
        provider.authority("sti-ca");
        provider.issue("stir", "sti-ca");
        provider.issue("peer", "sti-ca");
        provider.lists("-gencrl -out sti.crl");
        provider
    }

    /// Runs a command line without quotes; whether it succeeded, and its output.
    fn run(&self, line: &str) -> (bool, String) {
        let mut words = line.split(' ');
        let mut command = Command::new(words.next().expect("a program"));
        let output = command.args(words).current_dir(self.lab.dir()).output().expect("it is installed");
        (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).trim().to_owned())
    }

    fn must(&self, line: &str) -> String {
        let (is_done, output) = self.run(line);
        assert!(is_done, "{line}: {output}");
        output
    }

    fn key(&self, name: &str) {
        self.must(&format!("openssl ecparam -name prime256v1 -genkey -noout -out {name}.key"));
    }

    pub(super) fn authority(&self, name: &str) {
        self.key(name);
        self.must(&format!("openssl req -x509 -key {name}.key -subj /CN={name} -days 2 -out {name}.pem"));
    }

    pub(super) fn issue(&self, name: &str, ca: &str) {
        self.key(name);
        self.must(&format!("openssl req -new -key {name}.key -subj /CN={name} -out {name}.csr"));
        self.must(&format!(
            "openssl x509 -req -in {name}.csr -CA {ca}.pem -CAkey {ca}.key -CAcreateserial -days 2 \
             -extfile openssl.cnf -extensions shaken -out {name}.pem"
        ));
    }

    pub(super) fn revoke(&self, name: &str) {
        self.lists(&format!("-revoke {name}.pem"));
        self.lists("-gencrl -out sti.crl");
    }

    /// Makes the policy administrator's root `sti-pa`, and `list-signer` under it.
    pub(super) fn administrator(&self) {
        self.authority("sti-pa");
        self.key("list-signer");
        self.must("openssl req -x509 -key list-signer.key -subj /CN=lists -CA sti-pa.pem -CAkey sti-pa.key -out list-signer.pem");
    }

    /// Publishes `sti-ca` in the list `cas`, signed with the key `name`.
    pub(super) fn publish_cas(&self, name: &str, x5u: &str, sequence: u32) {
        let ca = std::fs::read_to_string(self.lab.path("sti-ca.pem")).expect("made");
        let header = serde_json::json!({ "alg": "ES256", "typ": "JWT", "x5u": x5u });
        let claims = serde_json::json!({ "sequence": sequence, "exp": u32::MAX, "trustList": [ca] });
        self.lab.write("claims.json", &claims.to_string());
        let token = self.must(&format!("secsipidx -sign -k {name}.key -header {header} -fpayload claims.json"));
        let list = self.lab.write("cas.new", &serde_json::json!({ "caList": token }).to_string());
        std::fs::rename(list, self.lab.path("cas.pem")).expect("renamed");
    }

    fn lists(&self, action: &str) {
        self.must(&format!("openssl ca -config openssl.cnf -cert sti-ca.pem -keyfile sti-ca.key {action}"));
    }

    /// An Identity header from `secsipidx`, signed with the key `name`. `more` are further options.
    pub(super) fn sign(&self, name: &str, url: &str, caller: &str, called: &str, more: &str) -> String {
        self.must(&format!("secsipidx -sign-full -k {name}.key -x5u {url} -o {caller} -d {called} -a B{more}"))
    }

    /// The same with claims of our choice, which `-sign-full` does not allow.
    pub(super) fn sign_claims(&self, url: &str, ppt: &str, claims: &serde_json::Value) -> String {
        let header = serde_json::json!({ "alg": "ES256", "ppt": ppt, "typ": "passport", "x5u": url });
        let token = self.must(&format!("secsipidx -sign -k peer.key -header {header} -payload {claims}"));
        format!("{token};info=<{url}>;alg=ES256;ppt={ppt}")
    }

    /// Whether `secsipidx` accepts an Identity header as the node's, with its certificate chain and its age.
    pub(super) fn accepts(&self, identity: &str) -> bool {
        self.run(&format!(
            "secsipidx -check -identity {identity} -p stir.pem -expire 60 -cert-verify 5 -ca-file sti-ca.pem"
        ))
        .0
    }
}

/// Serves the lab's files by HTTP. It never answers for `silent.pem`, and redirects `moved.pem`.
pub(super) struct Repository {
    address: SocketAddr,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Repository {
    pub(super) fn start(lab: &Lab, host: u8) -> Self {
        let listener = TcpListener::bind((lab.host(host), 0)).expect("the lab's addresses are free");
        let this = Self { address: listener.local_addr().expect("bound"), requests: Arc::default() };
        let (dir, requests) = (lab.dir().to_owned(), Arc::clone(&this.requests));
        std::thread::spawn(move || {
            let mut unanswered = Vec::new();
            for mut stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
                let Some(name) = head.first().and_then(|line| line.split([' ', '/']).nth(2)) else { return };
                requests.lock().expect("not poisoned").push(name.to_owned());
                let (status, body) = match (name, std::fs::read_to_string(dir.join(name))) {
                    ("silent.pem", _) => {
                        unanswered.push(stream);
                        continue;
                    }
                    ("moved.pem", _) => ("302 Found\r\nlocation: /peer.pem", String::new()),
                    (_, Ok(body)) => ("200 OK", body),
                    (_, Err(_)) => ("404 Not Found", String::new()),
                };
                let _ = write!(stream, "HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            }
        });
        this
    }

    pub(super) fn url(&self, name: &str) -> String {
        format!("http://{}/{name}.pem", self.address)
    }

    /// How often a certificate was requested.
    pub(super) fn requests(&self, name: &str) -> usize {
        self.requests.lock().expect("not poisoned").iter().filter(|asked| **asked == format!("{name}.pem")).count()
    }
}

/// A connection without a request ends the server.
impl Drop for Repository {
    fn drop(&mut self) {
        let _ = TcpStream::connect(self.address);
    }
}
