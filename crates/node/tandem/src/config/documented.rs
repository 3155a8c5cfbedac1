//! Checks that the reference lists every key of node.toml with its default.

use super::Config;
use std::collections::BTreeSet;
use std::path::Path;

/// A minimal node.toml that has every section with its required keys.
const LEAST: &str = "[node]\nname = 'a'\nsite = 'a'\ndata_dir = '/a'\n[sip]\nudp = ['127.0.0.1:5060']\n[sip.tls]\ncert = '/a'\nkey = '/a'\n[media]\naddress = '127.0.0.1'\n\
                     [cluster]\n[cluster.tls]\nca = '/a'\ncert = '/a'\nkey = '/a'\n[http]\n[http.tls]\ncert = '/a'\nkey = '/a'\n[ladder]\n[hep]\ncollector = 'a:1'\n[otlp]\n\
                     endpoint = 'http://a:1'\n[stir]\n[recording]\n[recording.s3]\nurl = 'http://a/b'\naccess_key = 'a'\nsecret_key = 'a'\n\
                     [http.portal]\nlisten = '127.0.0.1:8061'\n[http.portal.tls]\ncert = '/a'\nkey = '/a'\n\
                     [http.oidc]\nissuer = 'https://a'\nclient_id = 'a'\nroles = { admin = ['a'] }\n\
                     [backup]\n[backup.s3]\nurl = 'http://a/b'\naccess_key = 'a'\nsecret_key = 'a'\n";

fn read(text: &str) -> Result<String, String> {
    Config::parse(Path::new("node.toml"), text).map(|config| format!("{config:?}")).map_err(|problem| problem.what)
}

#[test]
fn every_key_is_in_the_reference_with_its_default() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference/node-toml.md");
    let page = std::fs::read_to_string(page).expect("the page is there");
    let usual = read(LEAST).expect("valid");
    for section in LEAST.lines().filter(|line| line.starts_with('[')) {
        let with = |line: &str| read(&LEAST.replace(&format!("{section}\n"), &format!("{section}\n{line}\n")));
        let (_, below) =
            page.split_once(&format!("\n## `{section}`\n")).unwrap_or_else(|| panic!("no heading {section}"));
        let table = below.split("\n## ").next().unwrap_or_default();
        let rows: Vec<Vec<&str>> =
            table.lines().filter(|line| line.starts_with("| `")).map(|line| line.split(" | ").collect()).collect();
        let documented: BTreeSet<&str> = rows.iter().map(|cells| cells[0].trim_matches(['|', ' ', '`'])).collect();
        let refused = with("unheard_of = 1").expect_err("no such key");
        let known = refused.split_once("; it has ").unwrap_or_else(|| panic!("{refused}")).1;
        let known: BTreeSet<&str> = known.split(", ").collect();
        assert_eq!(documented, known, "below {section}");
        for cells in rows {
            let key = cells[0].trim_matches(['|', ' ', '`']);
            let Some(default) = cells[2].strip_prefix('`').and_then(|cell| cell.strip_suffix('`')) else { continue };
            if !LEAST.contains(&format!("\n{key} = ")) {
                let is_default = with(&format!("{key} = {default}")).as_ref() == Ok(&usual);
                assert!(is_default, "{section}: {default} is not the default of {key}");
            }
        }
    }
}
