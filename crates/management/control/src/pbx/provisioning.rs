//! Phones that download their configuration from a secret URL.
//!
//! Phones need their password, and the tables hold only its hashes. The password is therefore derived from the URL's
//! secret, and the hashes verify both. Nothing else is stored, every node can serve the file, and a new password
//! revokes the URL.

mod servers;

use crate::ControlPlane;
use crate::logins::random_secret;
use access::tokens::hash;
use api::{Problem, Resynced, SetupLink, SetupLinks};
use primitives::secret::Ha1;
use raft_store::{Authorship, EditRequest, Handle};
use schema::resource::{Audience, EditAction, EditError, RowEdit, RowEdits};
use schema::{CustomerRight, Placeholder, Row, RowKey, Tables, Template, Trunk, User};
use serde_json::json;
use servers::PhoneRegistrationServers;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The route of the files. Phones add query parameters, which routes below `/api` would reject.
pub const PROVISION_PATH: &str = "/provision/{user}/{secret}/{template}";

const BUILT_IN_PROVISIONING_TEMPLATES: [(&str, &str); 3] = [
    ("linphone.xml", include_str!("provisioning/linphone.xml")),
    ("yealink.cfg", include_str!("provisioning/yealink.cfg")),
    ("settings.json", include_str!("provisioning/settings.json")),
];

/// The content of each template, by its name.
fn templates(tables: &Tables) -> BTreeMap<&str, &str> {
    BUILT_IN_PROVISIONING_TEMPLATES
        .into_iter()
        .chain(tables.templates().values().map(|row| (&*row.name, &*row.content)))
        .collect()
}

fn password_of(secret: &str) -> String {
    hash(secret.as_bytes()).to_string()[..schema::Device::PASSWORD_CHARS].to_owned()
}

/// The user whose phones `audience` wants to set up, if it may.
fn user_for(tables: &Tables, audience: &Audience, name: &str) -> Result<Arc<User>, Problem> {
    let user = tables.users().get(name).filter(|user| audience.sees(tables, &Row::User(Arc::clone(user))));
    let user = user.ok_or_else(|| Problem::of_refusals(&[EditError::not_found(&RowKey::User(name.into()))]))?;
    if !audience.has(tables, CustomerRight::Passwords) {
        return Err(Problem::new(403, "your account may not set up phones").hint("ask your provider"));
    }
    Ok(Arc::clone(user))
}

/// The patch that gives a user's `device` this `password`, or removes it without one.
fn device_patch(user: &User, device: &str, password: Option<&str>) -> serde_json::Value {
    let others = user.devices.iter().filter(|other| *other.name != *device).map(|other| json!({ "name": other.name }));
    json!({ "device": Vec::from_iter(others.chain(password.map(|it| json!({ "name": device, "password": it })))) })
}

/// Applies `patch` to the user, unless that has changed since `tables`.
async fn edit(
    handle: &Handle,
    tables: &Tables,
    (audience, by): (Audience, Authorship),
    name: &str,
    patch: serde_json::Value,
) -> Result<(), Problem> {
    let key = RowKey::User(name.into());
    let if_match = patch.get("device").and_then(|_| tables.show(&key, &audience)).map(|shown| shown.etag);
    let edits = RowEdits {
        edits: vec![RowEdit { action: EditAction::Patch(key, patch), if_match }],
        audience,
        ..RowEdits::default()
    };
    handle.edit(EditRequest { edits, dry_run: false, by }, None).await?;
    Ok(())
}

/// Revokes the password, the links and the registration of one of a user's devices.
///
/// # Errors
/// As [`create_links`], or the user has no such device.
pub async fn remove_device(
    handle: &Handle,
    by: (Audience, Authorship),
    name: &str,
    device: &str,
) -> Result<(), Problem> {
    let view = handle.view();
    let user = user_for(view.tables(), &by.0, name)?;
    if user.devices.iter().all(|known| *known.name != *device) {
        return Err(
            Problem::new(404, format!("user {name} has no device {device:?}")).hint("see the user's `device` list")
        );
    }
    edit(handle, view.tables(), by, name, device_patch(&user, device, None)).await
}

/// Gives a user or its `device` a new password, and returns the links below the URL `origin` that contain it.
///
/// # Errors
/// The user is unknown, `audience` may not change its password, or the cluster has no quorum.
pub async fn create_links(
    (handle, plane): (&Handle, &dyn ControlPlane),
    (audience, by): (Audience, Authorship),
    (name, device): (&str, Option<&str>),
    origin: &str,
) -> Result<SetupLinks, Problem> {
    let view = handle.view();
    let user = user_for(view.tables(), &audience, name)?;
    let secret = format!("{:.32}", random_secret());
    let password = password_of(&secret);
    let patch = device.map_or_else(|| json!({ "password": password }), |it| device_patch(&user, it, Some(&password)));
    let is_provider = !matches!(audience, Audience::Customer(_));
    edit(handle, view.tables(), (audience, by), name, patch).await?;

    let path = PROVISION_PATH.replace("{user}", &user.name).replace("{secret}", &secret);
    let link = |template: &str| SetupLink {
        template: template.to_owned(),
        url: format!("{origin}{}", path.replace("{template}", template)),
    };
    let exposed = (!origin.starts_with("https://")).then_some("the links use HTTP, which exposes the password");
    let slow = PhoneRegistrationServers::of(view.tables(), plane).weaknesses().filter(|_| is_provider);
    let warnings = exposed.into_iter().chain(slow).map(str::to_owned).collect();
    Ok(SetupLinks { password, links: templates(view.tables()).into_keys().map(link).collect(), warnings })
}

/// The media type and text of a phone's configuration.
///
/// # Errors
/// 404, the same for an unknown user as for a wrong secret.
pub fn file(
    tables: &Tables,
    plane: &dyn ControlPlane,
    [name, secret, template]: [&str; 3],
) -> Result<(&'static str, String), Problem> {
    let password = password_of(secret);
    let is_valid = |user: &&Arc<User>| {
        let account = user.domain().and(user.account.as_ref()).and_then(|account| tables.accounts().get(account));
        let realm =
            account.and_then(|account| account.realm.as_deref()).or(user.domain()).unwrap_or(schema::DEFAULT_REALM);
        // Hashed again, so that the time of the comparison reveals nothing of the stored value.
        let given = hash(Ha1::of_password(user.login(), realm, &password).md5.as_bytes());
        user.secrets().any(|secret| hash(secret.md5.as_bytes()) == given)
    };
    let user = tables.users().get(name).filter(is_valid).ok_or_else(|| {
        Problem::new(404, "this setup link is not valid").hint("create a new one; a link ends with its password")
    })?;
    let templates = templates(tables);
    let content = templates.get(template).ok_or_else(|| {
        let hint = format!("end the link in one of {}", Vec::from_iter(templates.keys().copied()).join(", "));
        Problem::new(404, "there is no such template").hint(hint)
    })?;
    let servers = PhoneRegistrationServers::of(tables, plane);
    let text = Template::fill(content, |placeholder| value(placeholder, user, &password, &servers));
    let text = text.map_err(|line| Problem::new(500, format!("line {line} of the template is invalid")))?;
    let media_type = match template.rsplit('.').next() {
        Some("xml") => "application/xml",
        Some("json") => "application/json",
        Some(_) | None => "text/plain; charset=utf-8",
    };
    Ok((media_type, text))
}

/// All values are validated names, hosts, numbers or keywords, so no file format needs them escaped.
fn value(placeholder: Placeholder, user: &User, password: &str, servers: &PhoneRegistrationServers) -> String {
    match placeholder {
        Placeholder::User => user.login().into(),
        Placeholder::Password => password.into(),
        Placeholder::Domain => user.domain().unwrap_or(servers.host_and_port(0).0).into(),
        Placeholder::Label => user.extension.as_ref().map_or(user.login(), |extension| extension.as_str()).into(),
        Placeholder::Server => servers.addresses.first().cloned().unwrap_or_default(),
        Placeholder::Host => servers.host_and_port(0).0.into(),
        Placeholder::Port => servers.host_and_port(0).1.to_string(),
        Placeholder::BackupHost => servers.host_and_port(1).0.into(),
        Placeholder::BackupPort => servers.host_and_port(1).1.to_string(),
        Placeholder::Transport => servers.transport.to_string(),
        Placeholder::Srtp => user.srtp.to_string(),
        Placeholder::Voicemail => user.voicemail.as_ref().map_or("", |_| Trunk::VOICEMAIL_NUMBER).into(),
    }
}

/// Asks a user's registered phones to download their configuration again.
///
/// # Errors
/// The user is unknown, or `audience` may not set up its phones.
pub async fn resync(
    (handle, plane): (&Handle, &dyn ControlPlane),
    audience: &Audience,
    name: &str,
) -> Result<Resynced, Problem> {
    let user = user_for(handle.view().tables(), audience, name)?;
    Ok(Resynced { phones: plane.check_sync(user).await? })
}
