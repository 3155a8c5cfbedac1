//! Generates `docs/reference/node-toml.md` from the doc comments of the sections' fields, and checks their keys and
//! defaults against the parser. Each comment ends with `Type: TYPE. Default: DEFAULT.`

use super::Config;
use std::collections::BTreeSet;
use std::path::Path;
use testenv::reference::{generate, table};

/// Each section with the file, below `crates/`, and the name of its struct.
const DOCUMENTED_CONFIG_SECTIONS: &[(&str, &str, &str)] = &[
    ("[node]", "node/tandem/src/config/node.rs", "NodeIdentityConfig"),
    ("[sip]", "node/tandem/src/config/sip_section.rs", "SipConfig"),
    ("[sip.tls]", "node/tandem/src/config/sip_section.rs", "SipTlsConfig"),
    ("[media]", "node/tandem/src/config/media.rs", "MediaConfig"),
    ("[cluster]", "node/tandem/src/config/cluster.rs", "ClusterConfig"),
    ("[cluster.tls]", "node/tandem/src/config/cluster.rs", "ClusterTlsConfig"),
    ("[http]", "node/tandem/src/config/http.rs", "HttpConfig"),
    ("[http.tls]", "node/tandem/src/config/http.rs", "HttpTlsConfig"),
    ("[http.portal]", "node/tandem/src/config/http.rs", "PortalConfig"),
    ("[http.portal.tls]", "node/tandem/src/config/http.rs", "HttpTlsConfig"),
    ("[http.oidc]", "management/console/src/oidc/options.rs", "OidcOptions"),
    ("[ladder]", "node/tandem/src/config/ladder.rs", "SipTraceConfig"),
    ("[records]", "node/tandem/src/config/records.rs", "CdrConfig"),
    ("[[records.sink]]", "cdr/cdr-sinks/src/config.rs", "SinkConfig"),
    ("[recording]", "media/recordings/src/config.rs", "Config"),
    ("[recording.s3]", "media/recordings/src/config.rs", "S3Config"),
    ("[backup]", "management/backups/src/config.rs", "Config"),
    ("[backup.s3]", "media/recordings/src/config.rs", "S3Config"),
    ("[stir]", "node/tandem/src/config/stir.rs", "StirConfig"),
    ("[hep]", "node/tandem/src/config/hep.rs", "HepConfig"),
    ("[otlp]", "node/tandem/src/config/otlp.rs", "OtlpConfig"),
];

/// A minimal node.toml that has every section with its required keys.
const MINIMAL_CONFIG: &str = "[node]\nname = 'a'\nsite = 'a'\ndata_dir = '/a'\n[sip]\nudp = ['127.0.0.1:5060']\n[sip.tls]\ncert = '/a'\nkey = '/a'\n[media]\naddress = '127.0.0.1'\n\
                     [cluster]\n[cluster.tls]\nca = '/a'\ncert = '/a'\nkey = '/a'\n[http]\n[http.tls]\ncert = '/a'\nkey = '/a'\n[ladder]\n[hep]\ncollector = 'a:1'\n[otlp]\n\
                     endpoint = 'http://a:1'\n[stir]\n[recording]\n[recording.s3]\nurl = 'http://a/b'\naccess_key = 'a'\nsecret_key = 'a'\n\
                     [http.portal]\nlisten = '127.0.0.1:8061'\n[http.portal.tls]\ncert = '/a'\nkey = '/a'\n\
                     [http.oidc]\nissuer = 'https://a'\nclient_id = 'a'\nroles = { admin = ['a'] }\n\
                     [records]\n[[records.sink]]\nkind = 'postgres'\nurl = 'postgres://a@a/a'\n\
                     [backup]\n[backup.s3]\nurl = 'http://a/b'\naccess_key = 'a'\nsecret_key = 'a'\n";

fn read(text: &str) -> Result<String, String> {
    Config::parse(Path::new("node.toml"), text).map(|config| format!("{config:?}")).map_err(|problem| problem.what)
}

/// The name, type, default and meaning of each field of a struct.
fn keys(file: &str, name: &str) -> Vec<[String; 4]> {
    let source = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(file)).expect(file);
    let (_, body) = source.split_once(&format!(" struct {name} {{\n")).expect(name);
    let (mut comment, mut rows) = (String::new(), Vec::new());
    for line in body.lines().take_while(|line| *line != "}").map(str::trim) {
        if let Some(text) = line.strip_prefix("///") {
            comment.push_str(text);
        } else if let Some((field, _)) = line.split_once(": ").filter(|_| !line.starts_with(['#', '/'])) {
            let key = field.rsplit(' ').next().unwrap_or(field);
            let hint = format!("end the comment of `{key}` in {file} with `Type: TYPE. Default: DEFAULT.`");
            let (meaning, rest) = comment.trim_matches([' ', '.']).split_once(". Type: ").expect(&hint);
            let (kind, default) = rest.split_once(". Default: ").expect(&hint);
            rows.push([format!("`{key}`"), kind.to_owned(), default.to_owned(), meaning.to_owned()]);
            comment.clear();
        }
    }
    rows
}

#[test]
fn reference_page_has_every_key() {
    let sections = DOCUMENTED_CONFIG_SECTIONS.iter().map(|(section, file, name)| {
        (format!("`{section}`"), table(["key", "type", "default", "meaning"], keys(file, name)))
    });
    generate("node-toml.md", &sections.collect::<Vec<_>>());
}

#[test]
fn documented_keys_and_defaults_are_those_of_the_parser() {
    let usual = read(MINIMAL_CONFIG).expect("valid");
    for (section, file, name) in DOCUMENTED_CONFIG_SECTIONS {
        let with = |line: &str| read(&MINIMAL_CONFIG.replace(&format!("{section}\n"), &format!("{section}\n{line}\n")));
        let rows = keys(file, name);
        let documented: BTreeSet<&str> = rows.iter().map(|[key, ..]| key.trim_matches('`')).collect();
        let refused = with("unheard_of = 1").expect_err("no such key");
        let known = refused.split_once("; it has ").unwrap_or_else(|| panic!("{refused}")).1;
        assert_eq!(documented, known.split(", ").collect::<BTreeSet<_>>(), "below {section}");
        for [key, _, default, _] in &rows {
            let key = key.trim_matches('`');
            let Some(default) = default.strip_prefix('`').and_then(|cell| cell.strip_suffix('`')) else { continue };
            if !MINIMAL_CONFIG.contains(&format!("\n{key} = ")) {
                let is_default = with(&format!("{key} = {default}")).as_ref() == Ok(&usual);
                assert!(is_default, "{section}: {default} is not the default of {key}");
            }
        }
    }
}
