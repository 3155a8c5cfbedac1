//! A phone's setup links and QR code.

use super::owner::PbxOwnerAccount;
use crate::change::ConfirmationPage;
use crate::ui::{self, StatusColour};
use crate::{Cx, Reply};
use control::logins::portal_url;
use control::pbx::provisioning;
use maud::{Markup, html};
use schema::{CustomerRight, Kind, RowKey};

/// The card on a phone's page.
pub(super) fn card(cx: &Cx, owner: &PbxOwnerAccount, key: &RowKey) -> Markup {
    let url = owner.row_url(key);
    let devices = cx.view().user(&key.id()).map(|user| user.devices.clone()).unwrap_or_default();
    let unused = (1..=devices.len() + 1)
        .map(|number| format!("device-{number}"))
        .find(|name| devices.iter().all(|it| *it.name != **name));
    let name = ui::Field::text(cx, "device", "Device name")
        .value(unused.unwrap_or_default())
        .hint("Each device gets its own password.")
        .required();
    let body = html! {
        p { "An app or desk phone can fetch all its settings from a link or QR code." }
        (ui::form(cx, format!("{url}/setup"), "Create setup links", name))
        div.row {
            @for device in &devices {
                @let target = format!("{url}/remove-device?device={}", device.name);
                (ui::action(cx, target, format!("Remove {}", device.name), StatusColour::Neutral))
            }
            (ui::action(cx, format!("{url}/resync"), "Reload settings on the phone", StatusColour::Neutral))
        }
    };
    html! { @if cx.has(CustomerRight::Passwords) { (ui::card("Automatic setup", body)) } }
}

pub(super) fn phone_settings(cx: &Cx, name: &str, password: &str) -> Markup {
    let (login, domain) = schema::split_user(name);
    let servers = cx.control().sip_addresses().addresses;
    let mut lines = vec![format!("User name   {login}"), format!("Password    {password}")];
    lines.extend(domain.map(|domain| format!("Domain      {domain}")));
    lines.extend(servers.iter().map(|it| format!("SIP server  {} ({})", it.address, it.transport.to_uppercase())));
    ui::card("Enter this in the phone", ui::code(lines.join("\n")))
}

pub(super) async fn create(cx: Cx) -> Reply {
    let owner = PbxOwnerAccount::requested(&cx)?;
    let key = owner.row(&cx, Kind::User, cx.param("id"))?.key();
    let name = key.id();
    let device = cx.required("device")?;
    let effect =
        format!("Device {device} gets a new password, which replaces any earlier one. Other devices keep working.");
    let review =
        ConfirmationPage::new(format!("Create setup links for {name}")).effect(ui::notice(StatusColour::Warn, effect));
    let by = review.button("Create links").without_comment().confirm(&cx)?;
    let own = cx.headers.get("origin").and_then(|origin| origin.to_str().ok()).unwrap_or_default();
    let account = cx.view().user(&name).and_then(|user| user.account.clone());
    let origin = portal_url(cx.tables(), cx.app.options.portal_url.as_deref(), account.as_deref())
        .unwrap_or_else(|| own.to_owned());
    let created =
        provisioning::create_links((cx.tables(), cx.control()), (cx.audience(), by), (&name, Some(device)), &origin)
            .await?;
    let body = html! {
        (ui::notice(StatusColour::Good, "Use or copy a link now: it is not shown again. Keep it as secret as a password."))
        @for warning in &created.warnings { (ui::warning(warning)) }
        @for link in &created.links {
            @let (title, hint, is_scanned) = described(&link.template);
            (ui::card(title, html! { p { (hint) } @if is_scanned { (ui::qr_code(&link.url)) } (ui::code(&link.url)) }))
        }
        (phone_settings(&cx, &name, &created.password))
    };
    cx.page_with(format!("Set up phone {name}"), ui::primary_link(owner.row_url(&key), "Done"), body)
}

pub(super) async fn remove(cx: Cx) -> Reply {
    let owner = PbxOwnerAccount::requested(&cx)?;
    let (key, device) = (owner.row(&cx, Kind::User, cx.param("id"))?.key(), cx.required("device")?);
    let effect = ui::notice(StatusColour::Warn, "The device is disconnected, and its setup links stop working.");
    let review = ConfirmationPage::new(format!("Remove device {device} of {}", key.id())).effect(effect);
    let by = review.button("Remove device").without_comment().confirm(&cx)?;
    provisioning::remove_device(cx.tables(), (cx.audience(), by), &key.id(), device).await?;
    cx.redirect(owner.row_url(&key), "The device is removed.")
}

/// A template's title and instructions, and whether its phones may have a camera.
fn described(template: &str) -> (&str, &'static str, bool) {
    match template {
        "linphone.xml" => {
            ("Linphone", "Scan the code or enter the link in the app's assistant, then restart the app once.", true)
        }
        "yealink.cfg" => ("Yealink", "Enter this as the server URL under Settings, Auto Provision.", false),
        "settings.json" => ("Other apps", "For an app that reads these settings as JSON.", true),
        other => (other, "Enter this as the phone's provisioning URL.", true),
    }
}

pub(super) async fn resync(cx: Cx) -> Reply {
    let owner = PbxOwnerAccount::requested(&cx)?;
    let key = owner.row(&cx, Kind::User, cx.param("id"))?.key();
    let resynced = provisioning::resync((cx.tables(), cx.control()), &cx.audience(), &key.id()).await?;
    cx.audit(format!("Reload the settings of phone {}", key.id()));
    let notice = match resynced.phones {
        0 => "No device accepted the request. Restart the phone to reload its settings.",
        _ => "The phone has accepted the request to reload its settings.",
    };
    cx.redirect(owner.row_url(&key), notice)
}
