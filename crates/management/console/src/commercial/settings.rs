//! The settings that a customer needs to connect its PBX and phones, as text to paste into an email.

use super::customer_url;
use crate::ui::{self, StatusColour};
use crate::{Cx, Reply};
use maud::html;
use schema::tables::IndexTerm;
use schema::{Account, Tables};

/// The most trunks, phones and numbers that are named.
const MAX_NAMES_IN_CONNECTION_SETTINGS: usize = 20;

/// What is known only at the moment when a customer is added.
pub(super) struct AddedCustomer<'p> {
    pub(super) revision: u64,
    pub(super) password: Option<&'p str>,
}

pub(super) async fn page(cx: Cx) -> Reply {
    render(&cx, cx.param("name"), None)
}

pub(super) fn render(cx: &Cx, name: &str, added: Option<AddedCustomer<'_>>) -> Reply {
    let view = cx.view();
    let account = view.account(name).ok_or_else(|| control::billing::accounts::unknown(view.tables(), name))?;
    let password = added.as_ref().and_then(|added| added.password);
    let text = text(view.tables(), account, &cx.control().sip_addresses().addresses, password);
    let body = html! {
        @if let Some(AddedCustomer { revision, .. }) = added {
            (ui::notice(StatusColour::Good, html! {
                "Customer " (name) " was added as " a href={ "/history/" (revision) } { "revision " (revision) } "."
                @if password.is_some() { " Copy the password now: it is not shown again." }
            }))
        }
        (ui::card("Send this to the customer", ui::code(&text)))
    };
    let invitation = crate::url("/logins", &[("role", "customer"), ("account", name)]);
    let actions = html! {
        @if cx.may(api::Scope::Tokens) { (ui::link_button(invitation, "Invite to the portal")) }
        (ui::link_button(customer_url(name), "Open the account"))
        @if cx.value("setup").is_some() { (ui::primary_link("/setup/next", "Continue the set-up")) }
    };
    cx.page_with(format!("Settings for {name}"), actions, body)
}

/// `password` is that of the account's only trunk or phone, if it has just been set.
pub(crate) fn text(tables: &Tables, account: &Account, servers: &[api::SipAddress], password: Option<&str>) -> String {
    let (mut lines, own) = (Vec::new(), IndexTerm::Account(&account.name));
    let mut section = |title: &str, entries: Vec<(&str, String)>| {
        let entries: Vec<_> = entries.into_iter().filter(|(_, value)| !value.is_empty()).collect();
        if !entries.is_empty() {
            lines.push(title.to_owned());
            lines.extend(entries.iter().map(|(label, value)| format!("  {label:18} {value}")));
            lines.push(String::new());
        }
    };
    let password = password.unwrap_or("(as agreed; it cannot be shown)");
    let limit = |limit: u32| if limit == 0 { String::new() } else { limit.to_string() };
    let server = |it: &api::SipAddress| format!("{} ({})", it.address, it.transport.to_uppercase());
    section("SIP servers", servers.iter().map(|it| (&*it.site, server(it))).collect());
    for trunk in tables.trunks().find(own).take(MAX_NAMES_IN_CONNECTION_SETTINGS) {
        let Some(ingress) = &trunk.ingress else { continue };
        let sources: Vec<_> = ingress.from.iter().map(ToString::to_string).collect();
        let gateways: Vec<_> = trunk.egress.iter().flat_map(|it| &it.gateways).map(|it| &*it.address).collect();
        let for_digest = |value: &str| ingress.username.as_ref().map(|_| value.to_owned()).unwrap_or_default();
        section(
            &format!("Trunk {}", trunk.name),
            vec![
                ("User name", for_digest(ingress.username.as_deref().unwrap_or_default())),
                ("Password", for_digest(password)),
                ("Realm", for_digest(schema::DEFAULT_REALM)),
                ("Registration", if ingress.registers { "required" } else { "not needed" }.to_owned()),
                ("Send calls from", sources.join(", ")),
                ("Calls arrive at", gateways.join(", ")),
                ("Tech prefix", ingress.tech_prefix.clone()),
                ("Codecs", trunk.codecs.join(", ")),
                ("Channels", limit(trunk.channels)),
            ],
        );
    }
    for user in tables.users().find(own).take(MAX_NAMES_IN_CONNECTION_SETTINGS) {
        let (name, domain) = user.name.split_once('@').unwrap_or((&*user.name, ""));
        section(
            &format!("Phone {}", user.name),
            vec![
                ("User name", name.to_owned()),
                ("Domain", domain.to_owned()),
                ("Password", password.to_owned()),
                ("Registration", "required".to_owned()),
                ("Extension", user.extension.as_ref().map(ToString::to_string).unwrap_or_default()),
            ],
        );
    }
    let country = account.numbering.as_ref().filter(|it| it.dials.is_empty()).and_then(|it| it.country);
    let national = country.map(|it| format!(", or as usual in your country ({})", it.name())).unwrap_or_default();
    let mut numbers: Vec<_> =
        tables.numbers().find(own).take(MAX_NAMES_IN_CONNECTION_SETTINGS + 1).map(|it| it.number.to_string()).collect();
    if let Some(last) = numbers.get_mut(MAX_NAMES_IN_CONNECTION_SETTINGS) {
        "and others".clone_into(last);
    }
    section(
        &format!("Account {}", account.name),
        vec![
            ("Your numbers", numbers.join(", ")),
            ("SIP domain", account.domain.as_deref().unwrap_or_default().to_owned()),
            ("Channels", limit(account.channels)),
            ("Calls per second", limit(account.cps)),
            ("Dial numbers as", format!("+442071230000 (E.164){national}")),
        ],
    );
    lines.push("Allow SIP and RTP from all servers in your firewall, even if you send calls to only one.".to_owned());
    lines.join("\n")
}
