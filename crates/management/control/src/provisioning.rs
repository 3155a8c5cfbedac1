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
use raft_store::{EditRequest, Handle, Signature};
use schema::resource::{Action, Audience, Edit, Edits, Refusal};
use schema::{Placeholder, Right, Row, RowKey, Tables, Template, Trunk, User};
use serde_json::json;
use servers::Servers;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The route of the files. Phones add query parameters, which routes below `/api` would reject.
pub const PATH: &str = "/provision/{user}/{secret}/{template}";

const BUILT_IN: [(&str, &str); 3] = [
    ("linphone.xml", include_str!("provisioning/linphone.xml")),
    ("yealink.cfg", include_str!("provisioning/yealink.cfg")),
    ("settings.json", include_str!("provisioning/settings.json")),
];

/// The content of each template, by its name.
fn templates(tables: &Tables) -> BTreeMap<&str, &str> {
    BUILT_IN.into_iter().chain(tables.templates().values().map(|row| (&*row.name, &*row.content))).collect()
}

/// Some phones store no more than 20 characters.
fn password_of(secret: &str) -> String {
    format!("{:.20}", hash(secret.as_bytes()))
}

/// The user whose phones `audience` wants to set up, if it may.
fn user_for(tables: &Tables, audience: &Audience, name: &str) -> Result<Arc<User>, Problem> {
    let user = tables.users().get(name).filter(|user| audience.sees(tables, &Row::User(Arc::clone(user))));
    let user = user.ok_or_else(|| Problem::of_refusals(&[Refusal::not_found(&RowKey::User(name.into()))]))?;
    if !audience.has(tables, Right::Passwords) {
        return Err(Problem::new(403, "your account may not set up phones").hint("ask your provider"));
    }
    Ok(Arc::clone(user))
}

/// Gives a user a new password, and returns the links below the URL `origin` that contain it.
///
/// # Errors
/// The user is unknown, `audience` may not change its password, or the cluster has no quorum.
pub async fn create_links(
    (handle, plane): (&Handle, &dyn ControlPlane),
    (audience, by): (Audience, Signature),
    name: &str,
    origin: &str,
) -> Result<SetupLinks, Problem> {
    let view = handle.view();
    let user = user_for(view.tables(), &audience, name)?;
    let secret = format!("{:.32}", random_secret());
    let password = password_of(&secret);
    let action = Action::Patch(RowKey::User(user.name.clone()), json!({ "password": password }));
    let edits = Edits { edits: vec![Edit { action, if_match: None }], audience, ..Edits::default() };
    let is_provider = !matches!(edits.audience, Audience::Customer(_));
    handle.edit(EditRequest { edits, dry_run: false, by }, None).await?;

    let path = PATH.replace("{user}", &user.name).replace("{secret}", &secret);
    let link = |template: &str| SetupLink {
        template: template.to_owned(),
        url: format!("{origin}{}", path.replace("{template}", template)),
    };
    let exposed = (!origin.starts_with("https://")).then_some("the links use HTTP, which exposes the password");
    let slow = Servers::of(view.tables(), plane).weaknesses().filter(|_| is_provider);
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
        let realm = account.and_then(|account| account.realm.as_deref()).or(user.domain()).unwrap_or(schema::REALM);
        // Hashed again, so that the time of the comparison reveals nothing of the stored value.
        hash(Ha1::of_password(user.login(), realm, &password).md5.as_bytes()) == hash(user.ha1.md5.as_bytes())
    };
    let user = tables.users().get(name).filter(is_valid).ok_or_else(|| {
        Problem::new(404, "this setup link is not valid").hint("create a new one; a link ends with its password")
    })?;
    let templates = templates(tables);
    let content = templates.get(template).ok_or_else(|| {
        let hint = format!("end the link in one of {}", Vec::from_iter(templates.keys().copied()).join(", "));
        Problem::new(404, "there is no such template").hint(hint)
    })?;
    let servers = Servers::of(tables, plane);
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
fn value(placeholder: Placeholder, user: &User, password: &str, servers: &Servers) -> String {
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
