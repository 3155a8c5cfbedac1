//! Reports trunks that go down or come back, by the cluster-wide state that `tandem trunks` shows.

use super::reports_for_cluster;
use crate::ControlPlane as _;
use crate::live::Control;
use api::show_time;
use events::Event;
use schema::EventType;
use serde_json::json;
use std::time::Duration;
use switch::trunks::TrunkStatus;
use trunk::gateway::GatewayState;

/// The interval for checking whether a trunk has gone down or come back.
const TRUNK_STATE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn watch(control: &Control) {
    loop {
        tokio::time::sleep(supervise::until_tick(TRUNK_STATE_CHECK_INTERVAL)).await;
        if !control.events().is_recording() || !reports_for_cluster(&control.parts) {
            continue;
        }
        let found = changes(control).await;
        if !found.is_empty()
            && let Err(error) = control.events().blocking(move |events| events.publish(&found)).await
        {
            tracing::error!(%error, "events: failed to store a `trunk.down` or `trunk.up` event; retrying");
        }
    }
}

/// The events for trunks that have gone down or come back. The previous state is read from the event log rather than
/// from memory, so that another node can continue the reporting.
async fn changes(control: &Control) -> Vec<Event> {
    let reported = control.events().trunks_down();
    let is_down_here = |trunk: &TrunkStatus| {
        !trunk.gateways.is_empty() && trunk.gateways.iter().all(|(_, state)| matches!(state, GatewayState::Down))
    };
    let standings = control.parts.trunks.list_statuses(&control.parts.tables.view());
    // A trunk is down only if it is down here too, so the other nodes rarely need to be queried.
    if !standings.iter().any(|trunk| is_down_here(trunk) || reported.contains(&*trunk.name)) {
        return Vec::new();
    }
    let trunks = control.trunks().await.map(|all| all.trunks).unwrap_or_default();
    let change = |trunk: &api::Trunk| {
        let count = |state: &str| trunk.gateways.iter().filter(|gateway| gateway.state == state).count();
        let kind = match reported.contains(&trunk.name) {
            true if count("up") > 0 => EventType::TrunkUp,
            false if count("down") == trunk.gateways.len().max(1) => EventType::TrunkDown,
            true | false => return None,
        };
        let (at, account) = (show_time(supervise::now().wall), trunk.account.as_deref().unwrap_or_default());
        let own = json!({ "trunk": trunk.name, "account": account });
        let all = json!({ "trunk": trunk.name, "account": account, "gateways": trunk.gateways });
        Some(Event::new(kind, (&trunk.name, &at), at.clone(), &all).visible_to(account, &own))
    };
    trunks.iter().filter_map(change).collect()
}
