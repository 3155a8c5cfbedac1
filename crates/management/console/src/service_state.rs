//! Says that an account is suspended or diverted.

use crate::context::Cx;
use crate::ui::{self, StatusColour};
use maud::{Markup, html};
use schema::resource::MASKED_DESTINATION;
use schema::{Account, RowKey};

/// Where the calls to all the account's DIDs go instead, as far as the user may know.
pub(crate) fn diversion(cx: &Cx, account: &Account) -> Option<String> {
    account.divert.as_ref()?;
    let shown = cx.view().tables().show(&RowKey::Account(account.name.clone()), &cx.audience())?;
    let to = shown.row["divert"].as_str()?;
    Some(if to == MASKED_DESTINATION {
        "a destination that your provider has set".to_owned()
    } else {
        ui::destination(to)
    })
}

/// Nothing for an account in normal service.
pub(crate) fn notices(cx: &Cx, account: &Account) -> Markup {
    let advice = if cx.principal().account.is_some() { " Contact your provider to end this." } else { "" };
    html! {
        @if account.suspended {
            (ui::notice(StatusColour::Bad, html! {
                p { strong { "This account is suspended." } " It can make only emergency calls." (advice) }
            }))
        }
        @if let Some(to) = diversion(cx, account) {
            (ui::notice(StatusColour::Warn, html! {
                p { strong { "Calls to all numbers are diverted" } " to " (to) "."
                    @if cx.principal().account.is_some() && cx.has(schema::CustomerRight::Diversion) {
                        " " a href="/portal/diversion" { "End the diversion" }
                    } @else {
                        (advice)
                    }
                 }
            }))
        }
    }
}
