//! Writes a new node's keys, client.toml and node.toml.
//!
//! A cluster's key is never overwritten, and node.toml comes last, so an interrupted command can be repeated.

use super::host::{HTTP_PORT, InstallHost, MESH_PORT, SIP_PORT};
use crate::config::Config;
use anyhow::{Context as _, anyhow, ensure};
use api::Enrolment;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use enrolment::SigningCa;
use rand::{Rng as _, SeedableRng as _};
use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::os::unix::fs::{PermissionsExt as _, chown, fchown};
use std::path::{Path, PathBuf};
use toml::Value;

pub(super) const CLIENT_CONFIG_FILE: &str = "client.toml";
pub(super) const SECRETS_KEY_FILE: &str = "secrets.key";
const CA_FILE: &str = "ca.pem";
const CA_KEY_FILE: &str = "ca.key";
const NODE_KEY_FILE: &str = "node.key";

/// The keys of a new cluster. Those that are already there are kept, because restoring a backup needs its key.
///
/// # Errors
/// An existing file is unusable.
pub(super) fn founding_keys(host: &InstallHost) -> anyhow::Result<Enrolment> {
    let [ca, ca_key, secrets] = [CA_FILE, CA_KEY_FILE, SECRETS_KEY_FILE].map(|name| host.path(name));
    let authority = if ca_key.exists() { SigningCa::load(&ca, &ca_key)? } else { SigningCa::generate()? };
    let random = || BASE64_STANDARD.encode(rand::rngs::StdRng::from_os_rng().random::<[u8; 32]>()) + "\n";
    let secrets_key = existing(&secrets)?.unwrap_or_else(random);
    raft_store::Keyring::parse(&secrets_key).map_err(|what| anyhow!("{} {what}", secrets.display()))?;
    let ca_key = existing(&ca_key)?.unwrap_or_else(|| authority.key_pem());
    Ok(Enrolment { ca: authority.trusted, ca_key, secrets_key: Some(secrets_key), members: Vec::new() })
}

/// Writes all files. `token` becomes the node's admin token.
///
/// # Errors
/// An option is invalid, the directory has another cluster's keys, or a file cannot be written.
pub(super) fn write(host: &InstallHost, keys: &Enrolment, token: &str) -> anyhow::Result<()> {
    let (config, text) = (&host.options.config, node_toml(host, keys, token));
    Config::parse(config, &text).map_err(|problem| anyhow!("an option is invalid: {}", problem.what))?;
    let mut files = vec![(host.path(CA_FILE), keys.ca.clone()), (host.path(CA_KEY_FILE), keys.ca_key.clone())];
    files.extend(keys.secrets_key.clone().map(|key| (host.path(SECRETS_KEY_FILE), key)));
    for (path, content) in &files {
        let is_same = existing(path)?.is_none_or(|old| old.trim() == content.trim());
        ensure!(is_same, "{} belongs to another cluster; move it away", path.display());
    }
    let ca = Some(host.path(CA_FILE).display().to_string());
    let client = cli::ClientConfig { node: host.local_url(), token: Some(token.to_owned()), ca };
    files.push((host.path(NODE_KEY_FILE), enrolment::generate_key()?));
    files.push((host.path(CLIENT_CONFIG_FILE), toml::to_string(&client)?));
    files.extend(existing(config)?.map(|example| (config.with_extension("toml.orig"), example)));
    files.push((config.clone(), text));

    let (folder, (user, group)) = (host.path(""), host.owner.unzip());
    for (path, user) in [(&folder, None), (&host.options.data_dir, user)] {
        create_folder(path, user, group).with_context(|| path.display().to_string())?;
    }
    for (path, content) in files {
        replace(&folder, &path, &content, group).with_context(|| path.display().to_string())?;
    }
    Ok(File::open(folder)?.sync_all()?)
}

fn existing(path: &Path) -> anyhow::Result<Option<String>> {
    path.exists().then(|| fs::read_to_string(path)).transpose().with_context(|| path.display().to_string())
}

fn create_folder(path: &Path, user: Option<u32>, group: Option<u32>) -> io::Result<()> {
    if !path.is_dir() {
        fs::create_dir_all(path)?;
        fs::set_permissions(path, Permissions::from_mode(0o750))?;
    }
    chown(path, user, group)
}

/// Only the owner and `group` can read the file.
fn replace(folder: &Path, path: &Path, content: &str, group: Option<u32>) -> io::Result<()> {
    let mut file = tempfile::NamedTempFile::new_in(folder)?;
    file.write_all(content.as_bytes())?;
    if group.is_some() {
        fchown(&file, None, group)?;
        file.as_file().set_permissions(Permissions::from_mode(0o640))?;
    }
    file.as_file().sync_all()?;
    file.persist(path)?;
    Ok(())
}

fn node_toml(host: &InstallHost, keys: &Enrolment, token: &str) -> String {
    let quoted = |path: PathBuf| Value::from(path.display().to_string());
    let [ca, ca_key, key, secrets] =
        [CA_FILE, CA_KEY_FILE, NODE_KEY_FILE, SECRETS_KEY_FILE].map(|name| quoted(host.path(name)));
    let [data_dir, cert] = [host.options.data_dir.clone(), host.options.data_dir.join("node.pem")].map(quoted);
    let [sip, mesh, http] = [SIP_PORT, MESH_PORT, HTTP_PORT].map(|port| SocketAddr::new(host.address, port));
    let [name, site] = [&host.name, &host.site].map(|text| Value::from(text.as_str()));
    let [public, advertised] = [host.options.public_address.map(|ip| ip.to_string()), host.advertised()]
        .map(|value| value.map(|value| format!("advertise = \"{value}\"\n")).unwrap_or_default());
    let key_file = if keys.secrets_key.is_some() { format!("key_file = {secrets}\n") } else { String::new() };
    let (address, join) = (host.address, Value::from(keys.members.clone()));
    let role = match host.is_witness {
        true => "witness = true\n".to_owned(),
        false => format!(
            "\n[sip]\nudp = [\"{sip}\"]\ntcp = [\"{sip}\"]\n{public}\n[media]\naddress = \"{address}\"\nshared_sockets = \"auto\"\n{public}"
        ),
    };
    format!(
        r#"# Settings of this node. Trunks and routes are in the tables, which all nodes share.

[node]
name = {name}
site = {site}
data_dir = {data_dir}
{key_file}{role}
[cluster]
listen = "{mesh}"
{advertised}join = {join}

# The node writes and renews `cert` itself.
[cluster.tls]
ca = {ca}
ca_key = {ca_key}
cert = {cert}
key = {key}

# Commands on this host read the same address and token from client.toml.
[http]
listen = "{http}"
tokens = [{{ token = "{token}", scopes = ["admin"] }}]

[http.tls]
cert = {cert}
key = {key}
"#
    )
}
