//! Who may sign in where: clients of a proxy, the portal's own listener, and a required second factor.

use tests::node::HOST;
use tests::tables::Tables;
use tests::{Lab, Node, Page};
use ureq::http::{Request, Response};

const PASSWORD: &str = "twelve-and-more";

/// Posts `form`, or else gets the URL.
pub(crate) fn send(url: &str, headers: &[(&str, &str)], form: &str) -> Response<String> {
    let client: ureq::Agent = ureq::Agent::config_builder().http_status_as_error(false).max_redirects(0).build().into();
    let request = if form.is_empty() { Request::get(url) } else { Request::post(url) };
    let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
    let response = match form {
        "" => client.run(request.body(()).expect("a request")),
        _ => client.run(request.body(form).expect("a request")),
    };
    response.expect("the node responds").map(|mut body| body.read_to_string().expect("text"))
}

fn invite(node: &Node<'_>, arguments: &[&str]) -> String {
    node.cli(&[&["logins", "create"], arguments].concat()).1.lines().next().expect("a link").to_owned()
}

/// Returns the session's cookie.
pub(crate) fn accept(link: &str) -> String {
    let form = format!("new_password={PASSWORD}&repeated={PASSWORD}");
    let response = send(link, &[("x-forwarded-proto", "https, http")], &form);
    let mut lines = response.headers().get_all("set-cookie").iter().filter_map(|line| line.to_str().ok());
    let line = lines.find(|line| line.starts_with("tandem_session=")).expect("a session");
    assert!(line.ends_with("; Secure"), "{line}");
    line.split(';').next().unwrap_or_default().to_owned()
}

fn sign_in(base: &str, client: &str, password: &str) -> u16 {
    send(&format!("{base}/login"), &[("x-forwarded-for", client)], &format!("name=anna&password={password}"))
        .status()
        .as_u16()
}

#[test]
fn portal_listener_serves_nothing_to_staff() {
    let lab = Lab::shared();
    let (listen, portal) = (format!("{}:8061", lab.host(HOST)), format!("http://{}:8061", lab.host(HOST)));
    let node =
        Node::start_with(&lab, &Tables::usual(&lab), &format!("[http.portal]\nlisten = '{listen}'\nurl = '{portal}'"));
    let get = |path: &str, headers: &[(&str, &str)]| send(&format!("{portal}{path}"), headers, "").status().as_u16();
    // On the other port, a local client is an admin at this point.
    let paths = ["/search", "/logins", "/api/v1/calls", "/api/v1/login-policy", "/metrics", "/readyz"];
    assert_eq!(paths.map(|path| get(path, &[])), [303, 404, 401, 404, 404, 200]);
    assert_eq!(get("/api/v1/accounts/acme/margin", &[]), 401, "resellers use this listener too");

    let [admin, customer] = [&["admin"][..], &["customer", "--account", "acme"]].map(|role| {
        let created = node.json(&[&["tokens", "create", role[0], "--role"], role].concat());
        let bearer = format!("Bearer {}", created["token"].as_str().expect("a secret"));
        get("/api/v1/calls", &[("authorization", &bearer), ("tandem-account", "acme")])
    });
    assert_eq!((admin, customer), (401, 200));

    let links = [
        invite(&node, &["anna", "--role", "admin"]),
        invite(&node, &["carl", "--role", "customer", "--account", "acme"]),
    ];
    assert!(links[1].starts_with(&portal), "{links:?}");
    assert_eq!(get(links[0].strip_prefix(&node.url()).expect("the console"), &[]), 404);
    let seen = links
        .map(|link| accept(&link))
        .map(|cookie| ["/profile", "/portal", "/config"].map(|path| get(path, &[("cookie", &cookie)])));
    assert_eq!(seen, [[303, 303, 404], [200, 200, 404]]);

    // Without trusted proxies, these are one client.
    let statuses = [1, 2, 3, 4, 5, 6].map(|last| sign_in(&portal, &format!("192.0.2.{last}"), PASSWORD));
    assert_eq!((statuses, sign_in(&node.url(), "192.0.2.1", PASSWORD)), ([403, 403, 403, 403, 403, 429], 303));
}

#[test]
fn clients_of_a_trusted_proxy_are_distinct_and_the_login_policy_survives_a_crash() {
    let lab = Lab::shared();
    let mut node = Node::start_empty(&lab, "");
    let commands = Page::read("console/console.md").commands("Second factor");
    assert_eq!(node.cli(&commands[0].split_whitespace().skip(1).collect::<Vec<_>>()).0, Some(0));
    let config = std::fs::read_to_string(lab.path("node.toml")).expect("it was written");
    lab.write("node.toml", &config.replace("[http]\n", "[http]\ntrusted_proxies = ['127.0.0.0/8']\n"));
    node.kill();
    node.restart();
    let base = node.url();
    assert_eq!(send(&format!("{base}/api/v1/logins"), &[("x-forwarded-for", "192.0.2.1")], "").status(), 401);

    let cookie = accept(&invite(&node, &["anna", "--role", "admin"]));
    let statuses = ["a", "b", "c", "d", "e", PASSWORD].map(|password| sign_in(&base, "192.0.2.1", password));
    assert_eq!((statuses, sign_in(&base, "192.0.2.2", PASSWORD)), ([403, 403, 403, 403, 403, 429], 303));

    let open = |path: &str, form: &str| send(&format!("{base}{path}"), &[("cookie", &cookie)], form);
    for (path, form) in [("/audit", ""), ("/search", ""), ("/login-policy", "viewer=true")] {
        assert_eq!(open(path, form).headers()["location"], "/profile/totp", "{path}");
    }
    assert!(open("/profile/totp", "").body().contains("requires a second factor"));
    assert_eq!(node.cli(&["logins", "policy", "--no-second-factor"]).0, Some(0));
    assert!(open("/audit", "").body().contains("192.0.2.2"));
}
