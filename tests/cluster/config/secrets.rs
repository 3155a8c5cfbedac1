//! Secrets at rest: existing data is encrypted node by node, keys are replaced, and backups need the key.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tests::cluster::Member;
use tests::tables::Tables;
use tests::{Cluster, Lab, Node, Page};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// Passwords without repeated parts, which compression would hide from a search.
const PASSWORDS: [&str; 3] = ["Qz7vKp2xWm9dRt4L", "Hb8nYc3fJs6gUe5A", "Vo1iXk0wZq7TyD2P"];
/// The path of the key file in the documentation.
const KEY_FILE: &str = "/etc/tandem/secrets.key";

fn set_password(cluster: &Cluster<'_>, lab: &Lab, password: &str) {
    let carrier = format!("{}:5080", lab.host(150));
    let trunk = format!(
        "[[trunk]]\nname = 'gamma'\n[trunk.egress]\ngateways = ['{carrier}']\n\
         register = {{ registrar = '{carrier}', username = 'us', password = '{password}' }}\n"
    );
    cluster.wait_revision(cluster.apply("fra-1", &trunk), WAIT_TIMEOUT);
}

/// Whether a file, or any file below a directory, contains one of the passwords.
fn leaks(path: &Path) -> bool {
    if let Ok(entries) = fs::read_dir(path) {
        return entries.flatten().any(|entry| leaks(&entry.path()));
    }
    let bytes = fs::read(path).unwrap_or_default();
    PASSWORDS.iter().any(|password| bytes.windows(password.len()).any(|part| part == password.as_bytes()))
}

fn data(member: &Member) -> PathBuf {
    PathBuf::from(&member.node().data_dir)
}

fn has_password(member: &Member, password: &str) -> bool {
    member.cli(&["export"]).1.contains(password)
}

fn restart(cluster: &mut Cluster<'_>, name: &str) {
    cluster.stop(name);
    cluster.restart(name);
    cluster.wait_formed();
}

fn use_key_file(config: &Path, keys: &str) {
    let text = fs::read_to_string(config).expect("a node.toml");
    fs::write(config, text.replacen("[node]\n", &format!("[node]\nkey_file = '{keys}'\n"), 1)).expect("written");
}

#[test]
fn existing_secrets_are_encrypted_node_by_node_and_backups_need_the_key() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let [keys, plain, encrypted] =
        ["secrets.key", "plain", "encrypted"].map(|name| lab.path(name).display().to_string());
    set_password(&cluster, &lab, PASSWORDS[0]);
    cluster.member("lon-1").json(&["backup", &plain]);
    assert!(leaks(Path::new(&plain)) && leaks(&data(cluster.member("lon-1"))), "the search finds plain text");
    // The first password is now only in the history and the Raft log.
    set_password(&cluster, &lab, PASSWORDS[1]);

    let page = Page::read("operate/secrets.md");
    let type_section = |cluster: &mut Cluster<'_>, heading: &str| {
        for command in page.blocks(heading) {
            cluster.type_at("lon-1", &command, &[(KEY_FILE, &keys), ("chgrp tandem", "ls")]);
        }
    };
    type_section(&mut cluster, "Switch encryption on");
    use_key_file(&cluster.member("lon-1").file(), &keys);
    restart(&mut cluster, "lon-1");
    // This node starts empty, and gets the secrets in a snapshot.
    cluster.stop("ams-1");
    fs::remove_dir_all(data(cluster.member("ams-1"))).expect("its data");
    use_key_file(&cluster.member("ams-1").file(), &keys);
    cluster.restart("ams-1");
    cluster.wait_formed();
    set_password(&cluster, &lab, PASSWORDS[2]);
    for member in cluster.members() {
        assert!(has_password(member, PASSWORDS[2]), "{}", member.name());
        assert_eq!(leaks(&data(member)), member.name() == "fra-1", "{}", member.name());
    }
    assert_eq!(cluster.member("lon-1").json(&["backup", &encrypted])["encrypted"], true);
    assert!(!leaks(Path::new(&encrypted)));
    let (status, output) = cluster.member("fra-1").cli(&["restore", &encrypted, "--yes"]);
    assert!(status != Some(0) && output.contains("encrypted with key"), "{output}");

    type_section(&mut cluster, "Replace the key");
    restart(&mut cluster, "lon-1");
    for (backup, password) in [(&plain, PASSWORDS[0]), (&encrypted, PASSWORDS[2])] {
        cluster.member("lon-1").json(&["restore", backup, "--yes"]);
        assert!(has_password(cluster.member("lon-1"), password), "{backup}");
    }
    assert!(!leaks(&data(cluster.member("lon-1"))));
}

#[test]
fn passwords_of_lookups_and_streams_are_encrypted_in_the_change_history() {
    let lab = Lab::shared();
    let mut node = Node::start(&lab, &Tables::default());
    node.kill();
    let keys = lab.write("secrets.key", "c2l4dGVlbiBieXRlcywgYW5kIHNpeHRlZW4gbW9yZS4=\n");
    fs::set_permissions(&keys, fs::Permissions::from_mode(0o600)).expect("its own file");
    use_key_file(&lab.path("node.toml"), &keys.to_string_lossy());
    node.restart();
    let server = lab.host(150);
    let rows = [
        format!("[[lookup]]\nurl = 'http://{server}/{{called}}'\nprovides = ['lrn']"),
        format!("[[stream]]\nurl = 'ws://{server}/calls'"),
    ];
    // Each row is a change of its own, because one known secret has a whole change encrypted.
    for (row, password) in rows.iter().zip(PASSWORDS) {
        node.apply(&Tables::default().with(&format!("{row}\nname = 'service'\npassword = '{password}'")));
        assert!(node.cli(&["export"]).1.contains(password), "{row}");
        assert!(lab.path("data/tables").is_dir() && !leaks(&lab.path("data")), "{row}");
    }
}
