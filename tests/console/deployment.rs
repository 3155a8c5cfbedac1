//! The console as it is deployed: behind the nginx of `deploy/nginx`, and with the identity provider `oidc-provider`.

use crate::browser::Browser;
use crate::demo::PASSWORD;
use crate::devtools::STEP_TIMEOUT;
use serde_json::{Value, json};
use std::fs;
use std::net::TcpStream;
use std::process::Command;
use tests::browser::npm_package;
use tests::process::{Process, wait_until};
use tests::tables::Tables;
use tests::{Cluster, Lab, Node, Tool};

/// It needs escaping in both kinds of client authentication.
const SECRET: &str = "s3cret+/=:% &";
/// The last bytes of addresses in the lab.
const PROVIDER: u8 = 200;
const CONSOLE: u8 = 201;
const PORTAL: u8 = 202;

fn issuer(lab: &Lab) -> String {
    format!("http://{}:9000", lab.host(PROVIDER))
}

fn oidc_section(lab: &Lab) -> String {
    format!(
        "[http.oidc]\nissuer = '{}'\nclient_id = 'tandem'\nclient_secret = '{SECRET}'\n\
         roles = {{ admin = ['bosses'], viewer = ['staff'] }}\n",
        issuer(lab)
    )
}

fn start_provider(lab: &Lab, algorithm: &str, authentication: &str, console: &str) -> Process {
    let mut command = Command::new("node");
    command.arg(lab.write("provider.mjs", include_str!("provider.mjs"))).arg(npm_package("oidc-provider"));
    command.arg(issuer(lab)).args([algorithm, authentication, SECRET]).arg(format!("{console}/login/oidc/callback"));
    let process = Process::start(&mut command, lab.dir(), "provider");
    wait_until("the provider listens", STEP_TIMEOUT, || TcpStream::connect((lab.host(PROVIDER), 9000)).is_ok());
    process
}

/// The last of a chain of responses.
#[derive(Debug)]
struct Fetched {
    status: u16,
    url: String,
    /// The headers of all responses, and the last body.
    text: String,
}

impl Fetched {
    #[track_caller]
    fn expect(&self, status: u16, text: &str) {
        assert!(self.status == status && self.text.contains(text), "expected {status} with `{text}`: {self:?}");
    }

    fn headers<'f>(&'f self, name: &'f str) -> impl Iterator<Item = &'f str> {
        let headers = self.text.lines().filter_map(|line| line.split_once(": "));
        headers.filter(move |(own, _)| own.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }
}

/// Follows redirects, and keeps cookies in the file `jar`.
fn curl(lab: &Lab, jar: &str, url: &str, arguments: &[&str]) -> Fetched {
    let mut command = Command::new("curl");
    command.args([
        "-qsikL",
        "--noproxy",
        "*",
        "-m",
        "60",
        "-w",
        "\n%{http_code} %{url_effective}",
        "-b",
        jar,
        "-c",
        jar,
    ]);
    let output = command.args(arguments).arg(url).current_dir(lab.dir()).output().expect("curl starts");
    let output = String::from_utf8_lossy(&output.stdout);
    let (text, last) = output.rsplit_once('\n').expect("a last line");
    let (status, url) = last.split_once(' ').expect("a status and a URL");
    Fetched { status: status.parse().expect("a number"), url: url.to_owned(), text: text.to_owned() }
}

#[test]
#[ignore = "needs oidc-provider"]
fn single_sign_on_works_across_nodes() {
    if !tests::has(Tool::WebPeers) {
        return;
    }
    let lab = &Lab::shared();
    let mut cluster = Cluster::new(lab, local_cluster::bundled::three_sites().unwrap());
    cluster.members().iter().for_each(|member| member.configure(&oidc_section(lab)));
    cluster.start_all();
    cluster.wait_formed();
    let [first, second, third] = [0, 1, 2].map(|at| cluster.members()[at].node().http);
    assert_eq!(cluster.members()[0].cli(&["logins", "create", "root@example.com", "--role", "admin"]).0, Some(0));
    let (console, start) = (format!("http://{first}"), format!("http://{first}/login/oidc?next=/profile"));
    let at = |node, jar: &str, url: &str| curl(lab, jar, url, &["--connect-to", &format!("{first}:{node}")]);
    let begin = |node, jar: &str, user: &str| format!("{}?{user}", at(node, jar, &start).url);
    let sign_in = |jar: &str, user: &str| at(second, jar, &begin(first, jar, user));
    let anna = |groups: &str| format!("user=1&email=anna@example.com&groups={groups}");

    at(first, "outage", &start).expect(503, "Single sign-on has failed");
    for algorithm in ["RS384", "RS512", "PS256", "ES256", "ES384", "EdDSA"] {
        let _provider = start_provider(lab, algorithm, "client_secret_basic", &console);
        sign_in(algorithm, &anna("staff")).expect(200, "<dd>viewer");
    }
    let _provider = start_provider(lab, "RS256", "client_secret_basic", &console);
    sign_in("anna", &anna("staff,bosses")).expect(200, "<dd>admin");
    at(third, "anna", &format!("{console}/audit")).expect(200, "Signed in by single sign-on as admin");
    sign_in("renamed", "user=1&email=new@example.com&groups=staff").expect(200, "anna@example.com");
    at(second, "anna", &format!("{console}/audit")).expect(403, "role");
    assert!(cluster.members()[1].cli(&["logins", "reset", "anna@example.com"]).1.contains("uses single sign-on"));

    sign_in("namesake", "user=2&email=anna@example.com&groups=bosses").expect(409, "already exists");
    sign_in("root", "user=3&email=root@example.com&groups=bosses").expect(409, "already exists");
    sign_in("cancelled", "user=").expect(403, "access_denied");

    // A code is useless in another browser, even with that browser's state.
    let stopped = curl(lab, "own", &begin(first, "own", &anna("staff")), &["--max-redirs", "1"]);
    let (callback, other) = (stopped.headers("location").last().unwrap(), at(first, "other", &start));
    let state = |url: &str| url.split('&').find(|pair| pair.starts_with("state=")).unwrap().to_owned();
    at(first, "other", callback).expect(403, "started elsewhere");
    let injected = callback.replace(&state(callback), &state(other.headers("location").next().unwrap()));
    at(first, "other", &injected).expect(503, "Single sign-on has failed");
    wait_until("the reason is logged", STEP_TIMEOUT, || cluster.members()[0].log().contains("invalid_grant"));

    sign_in("removed", &anna("others")).expect(403, "no role");
    at(second, "anna", &format!("{console}/profile")).expect(200, "Continue with single sign-on");

    sign_in("back", &anna("staff")).expect(200, "<dd>viewer");
    for name in [0, 2].map(|index| cluster.members()[index].name().to_owned()) {
        cluster.kill(&name);
    }
    at(second, "alone", &begin(second, "alone", &anna("staff"))).expect(200, "signed in on this node only");
}

/// Restarts the node with HTTPS, and starts nginx with the example's files.
fn start_nginx(lab: &Lab, node: &mut Node<'_>) -> Process {
    let (dir, host) = (lab.dir().display(), lab.host(tests::node::HOST));
    let certified = rcgen::generate_simple_self_signed(["fra-1.tandem".to_owned()]).expect("a valid name");
    let (cert, key) =
        (lab.write("cert.pem", &certified.cert.pem()), lab.write("key.pem", &certified.signing_key.serialize_pem()));
    let tls = format!("tls = {{ cert = {cert:?}, key = {key:?} }}");
    let http = format!("[http]\n{tls}\ntrusted_proxies = ['{}/32']\n", lab.host(CONSOLE));
    let config = fs::read_to_string(lab.path("node.toml")).expect("it was written").replace("[http]\n", &http);
    let portal = format!("[http.portal]\nlisten = '{host}:8061'\nurl = 'https://{}:8443'\n{tls}", lab.host(PORTAL));
    lab.write("node.toml", &format!("{config}\n{portal}\n{}", oidc_section(lab)));
    node.kill();
    node.restart();

    let servers = include_str!("../../deploy/nginx/tandem.conf")
        .replace("include /etc/nginx/snippets/tandem-proxy.conf;", include_str!("../../deploy/nginx/tandem-proxy.conf"))
        .replacen("listen 443", &format!("listen {}:8443", lab.host(CONSOLE)), 1)
        .replacen("listen 443", &format!("listen {}:8443", lab.host(PORTAL)), 1)
        .replace("192.0.2.11", &host.to_string())
        .replace("198.51.100.0/24", "127.0.0.0/8")
        .replace("/etc/ssl/example.com.pem", "cert.pem")
        .replace("/etc/nginx/tandem-ca.pem", "cert.pem")
        .replace("/etc/ssl/private/example.com.key", "key.pem")
        .replace("/var/log/nginx/", "")
        // Many operators compress anyway, which weakens ETags.
        .replace("gzip off;", "gzip on; gzip_types application/json;");
    let temporary =
        ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|kind| format!("{kind}_temp_path {kind};"));
    let config = format!(
        "daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}\n\
         http {{ access_log off; proxy_bind {}; {}\n{servers} }}",
        lab.host(CONSOLE),
        temporary.concat()
    );
    let mut command = Command::new("/usr/sbin/nginx");
    command.args(["-e", "stderr", "-p", &format!("{dir}/"), "-c"]).arg(lab.write("nginx.conf", &config));
    let process = Process::start(&mut command, lab.dir(), "nginx");
    wait_until("nginx listens", STEP_TIMEOUT, || TcpStream::connect((lab.host(PORTAL), 8443)).is_ok());
    process
}

#[test]
#[ignore = "needs nginx and oidc-provider"]
fn console_portal_and_api_work_behind_nginx() {
    if !tests::has(Tool::WebPeers) || !tests::has(Tool::Chromium) {
        return;
    }
    let lab = &Lab::shared();
    let mut node = Node::start(lab, &Tables::usual(lab));
    let token: Value = node.json(&["tokens", "create", "staff", "--role", "admin"]);
    let bearer = format!("Authorization: Bearer {}", token["token"].as_str().unwrap());
    let [console, portal] = [CONSOLE, PORTAL].map(|last| format!("https://{}:8443", lab.host(last)));
    let _peers = (start_nginx(lab, &mut node), start_provider(lab, "RS256", "client_secret_post", &console));

    let account = |base: &str, arguments: &[&str]| curl(lab, "api", &format!("{base}/api/v1/accounts/acme"), arguments);
    let read = account(&console, &["-H", &bearer, "--compressed"]);
    read.expect(200, "W/\"");
    let condition = format!("If-Match: {}", read.headers("etag").next().unwrap());
    account(&console, &["-H", &bearer, "-H", &condition, "-XPATCH", "--json", r#"{"channels":7}"#]).expect(200, "");
    account(&console, &[]).expect(401, "no token");
    account(&portal, &["-H", &bearer]).expect(401, "unknown token");

    let browser = Browser::start(lab, console);
    browser.tab.call("Security.setIgnoreCertificateErrors", json!({ "ignore": true }));
    browser.wide();
    let invitation = admin_signs_on_and_invites(&browser);
    assert!(invitation.starts_with(&portal), "{invitation}");
    customer_sets_up_a_second_factor(&browser, &invitation);

    // A client cannot escape its limit by naming other addresses, nor use up that of another client.
    let guess = |client: u8, claimed: u8| {
        let (source, claim) = (lab.host(client).to_string(), format!("X-Forwarded-For: {}", lab.host(claimed)));
        curl(
            lab,
            "guess",
            &format!("{portal}/login"),
            &["--interface", &source, "-H", &claim, "-d", "name=carl&password=x"],
        )
        .status
    };
    assert_eq!([1, 2, 3, 4, 5, 6].map(|claimed| guess(210, claimed)), [403, 403, 403, 403, 403, 429]);
    assert_eq!(guess(211, 210), 403);
    browser.open_until("/audit", &format!("Too many failed attempts to sign in {}", lab.host(210)));
    assert!(!fs::read_to_string(lab.path("tandem.log")).unwrap().contains("code="));
    assert_eq!(browser.take_faults().concat(), "");
}

/// Returns a customer's invitation.
fn admin_signs_on_and_invites(browser: &Browser) -> String {
    browser.open("/login/oidc/callback");
    browser.check("single-sign-on-expired");
    browser.open("/profile");
    browser.check("single-sign-on");
    browser.click("Continue with single sign-on");
    for (label, value) in [("user", "1"), ("email", "anna@example.com"), ("groups", "bosses")] {
        browser.fill(label, value);
    }
    browser.click("Continue");
    browser.expect("Managed by the identity provider");
    browser.check("single-sign-on-profile");
    browser.open("/logins/anna@example.com");
    browser.check("single-sign-on-login");
    browser.click("Logins");
    browser.fill("customer", "true");
    browser.fill("admin", "true");
    browser.click("Save requirement");
    browser.check("login-policy");
    for (label, value) in [("Name", "carl"), ("Role", "customer"), ("Account", "acme")] {
        browser.fill(label, value);
    }
    browser.click("Create login");
    browser.read("document.querySelector('pre').innerText")
}

fn customer_sets_up_a_second_factor(browser: &Browser, invitation: &str) {
    browser.open(invitation);
    browser.fill("New password", PASSWORD);
    browser.fill("New password again", PASSWORD);
    browser.click("Save and sign in");
    browser.expect("Your role requires a second factor");
    browser.check("second-factor-required");
    browser
        .fill("Code from the app", &crate::logins::code(&browser.read("document.querySelector('pre').innerText"), 0));
    browser.fill("Current password", PASSWORD);
    browser.click("Turn on");
    browser.expect("Required for your role");
    assert_eq!(["/portal", "/profile/totp", "/login/oidc"].map(|path| browser.fetch(path).0), [200, 403, 404]);
    browser.click("Sign out");
    browser.expect_no("single sign-on");
}
