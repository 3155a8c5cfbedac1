//! Wakes sleeping apps through a webhook, for a call or before their registration expires (RFC 8599).

use super::{Registrar, contacts, distributed, user_aor};
use crate::random;
use ::call::input::NextHop;
use ::call::inquiry::PushRequest;
use ::registrar::{Binding, Reject, owner_of};
use primitives::clock::Instant;
use schema::User;
use serde_json::{Value, json};
use sip::addr::NameAddr;
use sip::push::{PushAddress, without_token};
use sip::uri::unescape;
use sip::{Message, Name, status};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The longest registration of an app that can be woken, in seconds. Phones drop many pushes that announce no call.
pub(super) const MAX_PUSH_REGISTRATION_SECONDS: u32 = 30 * 86_400;
/// How many seconds before its registration expires an app is woken at the latest (§5.5).
const PUSH_BEFORE_EXPIRY_SECONDS: u32 = 120;
/// How long a gateway may take to accept a push.
const PUSH_GATEWAY_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval at which a call asks the registrar for the app, which may register at any node.
const PUSH_REGISTRATION_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The push services to confirm to a REGISTER for `aor` (§5.6.1); empty if it asks for none.
///
/// Fails with 555 if the user has gateways, but none for the app's service. Without any, the parameters are ignored.
pub(super) fn services_to_confirm(
    registrar: &Registrar,
    aor: &str,
    request: &Message,
) -> Result<Vec<schema::Name>, Reject> {
    let mut params =
        request.values(Name::Contact).filter_map(|value| Some(NameAddr::parse(value)?.parsed_uri()?.params));
    let Some(params) = params.find(|params| params.has("pn-provider")) else { return Ok(Vec::new()) };
    let view = registrar.contexts.tables.view();
    let Some(user) = view.user(owner_of(aor)).filter(|user| user_aor(user) == aor) else { return Ok(Vec::new()) };
    let mut services: Vec<_> = view.tables().push_gateways(user).flat_map(|row| &row.push).cloned().collect();
    services.sort();
    services.dedup();
    // Without a value, the app asks which services there are (§4.1.5).
    let Some(wanted) = params.get("pn-provider").filter(|it| !it.is_empty() && !services.is_empty()) else {
        return Ok(services);
    };
    let unsupported = Reject {
        code: status::PUSH_SERVICE_NOT_SUPPORTED,
        reason: "Push Notification Service Not Supported",
        min_expires: None,
    };
    services.into_iter().find(|it| it.eq_ignore_ascii_case(wanted)).map(|it| vec![it]).ok_or(unsupported)
}

/// Wakes an app and returns the hop at which it has registered; `None` if it has not in time. If the gateway fails,
/// the former hop is returned, because the app may be awake.
pub(crate) async fn wake_app(registrar: &Arc<Registrar>, push: &PushRequest) -> Option<NextHop> {
    let address = PushAddress::of(push.hop.uri.as_deref()?)?;
    let aor = user_aor(&push.user);
    let began = supervise::now().mono;
    // The app may return with another push token.
    let known = distributed::find_bindings(registrar, &aor)
        .await
        .into_iter()
        .find(|(it, _)| it.push_address() == Some(address));
    let instance = known.and_then(|(binding, _)| binding.instance);
    let registered = async {
        loop {
            sleep(PUSH_REGISTRATION_POLL_INTERVAL).await;
            for (mut binding, flow) in distributed::find_bindings(registrar, &aor).await {
                if let Some(flow) = flow
                    && binding.refreshed_at >= began
                    && (binding.push_address() == Some(address) || instance.is_some() && binding.instance == instance)
                {
                    binding.flow = flow;
                    return contacts::hop_for_binding(&binding);
                }
            }
        }
    };
    let call_id = &*push.call_id;
    let caller = push.caller.as_deref();
    let data = json!({ "call_id": call_id, "caller": caller, "ttl_seconds": PushRequest::WAKE_TIMEOUT.as_secs() });
    let (hop, result) = tokio::select! {
        biased;
        false = send_push(registrar, &push.user, address, "push.call", data) => (Some(push.hop.clone()), "gateway_failed"),
        hop = registered => (hop, "woken"),
        () = sleep(PushRequest::WAKE_TIMEOUT) => (None, "timeout"),
    };
    metrics::counter!("tandem_push_calls_total", "result" => result).increment(1);
    // Without its token, the call neither wakes the app again nor writes the token into its SIP trace.
    hop.map(|hop| NextHop { uri: hop.uri.as_deref().map(|uri| without_token(uri).into()), ..hop })
}

/// Whether an app must be woken to keep its registration. One with a short expiry refreshes by itself.
///
/// A caller that asks every `interval` seconds gets `true` twice.
pub(super) fn is_refresh_due(binding: &Binding, now: Instant, interval: u32) -> bool {
    (PUSH_BEFORE_EXPIRY_SECONDS..PUSH_BEFORE_EXPIRY_SECONDS + 2 * interval).contains(&binding.seconds_left(now))
        && now.since(binding.refreshed_at) > Duration::from_secs(PUSH_BEFORE_EXPIRY_SECONDS.into())
        && binding.push_address().is_some()
}

/// Asks the app with this contact to register again.
pub(super) async fn request_reregistration(registrar: Arc<Registrar>, aor: Arc<str>, contact: Box<str>) {
    let user = registrar.contexts.tables.view().user(owner_of(&aor)).cloned();
    if let Some((user, address)) = user.filter(|user| *user_aor(user) == *aor).zip(PushAddress::of(&contact)) {
        send_push(&registrar, &user, address, "push.refresh", json!({ "ttl_seconds": PUSH_BEFORE_EXPIRY_SECONDS }))
            .await;
    }
}

/// Returns whether a gateway has accepted the push.
async fn send_push(registrar: &Registrar, user: &User, address: PushAddress<'_>, kind: &str, mut data: Value) -> bool {
    let gateway = registrar.contexts.tables.view().tables().push_gateway(user, address.provider).cloned();
    let Some(gateway) = gateway else { return false };
    for (key, value) in [("provider", Some(address.provider)), ("param", address.param), ("prid", Some(address.prid))] {
        data[key] = json!(value.and_then(unescape));
    }
    data["user"] = json!(&*user.name);
    data["account"] = json!(user.account.as_deref());
    let sent = timeout(PUSH_GATEWAY_TIMEOUT, registrar.push.send(&gateway, kind, &data, random::seed())).await;
    let sent = sent.unwrap_or_else(|_| Err("no response in time".to_owned()));
    if let Err(error) = &sent {
        tracing::warn!(webhook = &*gateway.name, %error, "push: the gateway failed; a sleeping app is not woken");
    }
    sent.is_ok()
}
