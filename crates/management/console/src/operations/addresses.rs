//! Approves or rejects the source addresses that a customer has added to its trunk.

use super::snippets::trunk_url;
use crate::change::Change;
use crate::ui::{self, StatusColour};
use crate::{Cx, Reply, url};
use api::{Problem, Scope};
use maud::{Markup, html};
use schema::Trunk;
use schema::resource::SourceAddressApproval;

pub(super) fn card(cx: &Cx, trunk: &Trunk) -> Markup {
    let addresses = control::changes::operations::customer_addresses(trunk);
    let to = |verb: &str, address: &str| url(&format!("{}/{verb}", trunk_url(&trunk.name)), &[("address", address)]);
    let body = html! {
        p.muted { "A requested address does not work yet. An unverified one yields to all other accounts." }
        @for one in &addresses {
            div.row {
                code { (one.address) }
                (ui::badge(StatusColour::Neutral, one.state.as_str()))
                @if cx.may(Scope::Tables) {
                    (ui::action(cx, to("approve", &one.address), "Approve", StatusColour::Info))
                    (ui::action(cx, to("reject", &one.address), "Reject", StatusColour::Bad))
                }
            }
        }
    };
    html! { @if !addresses.is_empty() { (ui::card("Addresses added by the customer", body)) } }
}

pub(super) async fn approve(cx: Cx) -> Reply {
    decide(cx, SourceAddressApproval::Approve, ("Approve", "approved")).await
}

pub(super) async fn reject(cx: Cx) -> Reply {
    decide(cx, SourceAddressApproval::Reject, ("Reject", "rejected")).await
}

async fn decide(cx: Cx, decision: SourceAddressApproval, (verb, done): (&str, &str)) -> Reply {
    let (name, address, view) = (cx.param("name"), cx.required("address")?, cx.view());
    let edit = view.tables().decide_sources(name, &[address], decision).map_err(|all| Problem::of_refusals(&all))?;
    let other = address.parse().ok().and_then(|block| view.tables().other_trunk_at(view.trunk(name)?, &block));
    let effect = html! {
        @if let Some(other) = other { (ui::notice(StatusColour::Warn, format!("Trunk {} also uses this address.", other.name))) }
        @if decision == SourceAddressApproval::Approve { p { "Calls from this address will count as the trunk's, also from unknown devices." } }
    };
    Change::new(format!("{verb} {address} for {name}")).edit(edit).effect(effect).commit(&cx).await?;
    cx.redirect(trunk_url(name), &format!("{address} is {done}."))
}
