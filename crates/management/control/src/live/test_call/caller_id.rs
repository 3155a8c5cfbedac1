//! Checks the caller ID of a test call. Only a call that comes back to one of our DIDs shows what a carrier delivers.

use crate::ControlPlane;
use api::TestVerdict::{Failed, Passed, Unconfirmed};
use api::{Call, CallFilter, CallQuery, TestCheck};
use call::CallId;
use routing::View;
use schema::{E164, Trunk};
use test_call::checks::check;

/// Examines the call `id` while it is live.
pub(super) async fn examine(
    control: &dyn ControlPlane,
    view: &View,
    id: Option<CallId>,
    caller: Option<E164>,
    called: E164,
) -> TestCheck {
    let Some((id, caller)) = id.zip(caller) else { return check("caller ID", Unconfirmed, "the call was anonymous") };
    let own = control.call(CallQuery { id: id.to_string(), messages: false }).await.ok().flatten().unwrap_or_default();
    let mut returned = Vec::new();
    if let Some(did) = view.number(called) {
        let account = did.account.as_deref().map(str::to_owned);
        let page =
            control.calls(CallFilter { account, limit: Some(api::MAX_LISTING_ROWS), ..CallFilter::default() }).await;
        // The age does not depend on another node's clock.
        let is_ours = |call: &Call| {
            !call.ingress_trunk.starts_with(Trunk::TEST_PREFIX)
                && call.answered.is_some()
                && call.seconds <= own.seconds + 1
                && is_same(&call.called, called)
        };
        returned.extend(page.into_iter().flat_map(|page| page.calls).filter(is_ours).map(|call| call.caller));
    }
    judge(caller, own.caller_out.as_deref(), &returned)
}

/// Whether `written` is `number` in some trunk's format.
fn is_same(written: &str, number: E164) -> bool {
    let (written, number) = (cdr::digits(written), cdr::digits(&number.to_string()));
    // At most a country code is missing.
    written.ends_with(&number) || (number.ends_with(&written) && number.len() - written.len() <= 3)
}

/// `returned` has the callers of the calls that have just reached the called DID.
fn judge(caller: E164, sent: Option<&str>, returned: &[String]) -> TestCheck {
    let (verdict, detail) = match (returned.iter().max_by_key(|it| is_same(it, caller)), sent) {
        (Some(arrived), _) if is_same(arrived, caller) => (Passed, format!("arrived as {arrived}")),
        (Some(arrived), _) => (Failed, format!("{caller} arrived as \"{arrived}\"")),
        (None, Some(sent)) if is_same(sent, caller) => {
            (Unconfirmed, format!("sent as {sent}; call one of your own DIDs to see what arrives"))
        }
        (None, Some(sent)) => (Unconfirmed, format!("the trunk's settings changed {caller} to {sent}")),
        (None, None) => (Unconfirmed, "it was withheld, or the call ended at once".to_owned()),
    };
    check("caller ID", verdict, detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn caller_id_check_uses_only_the_delivered_number() {
        let verdict =
            |returned: &[String]| judge("+442071230000".parse().unwrap(), Some("442071230000"), returned).verdict;
        assert_eq!(verdict(&[]), Unconfirmed);
        let arrived = ["02071230000", "00442071230000", "+442071239999", "1230000", "anonymous"];
        assert_eq!(arrived.map(|it| verdict(&[it.to_owned()])), [Passed, Passed, Failed, Failed, Failed]);
    }
}
