//! Finds the trunks that are out of service for the whole cluster, and the customers that are left without a carrier.

use crate::ControlPlane as _;
use crate::live::Control;
use crate::live::events::reports_for_cluster;
use availability::{ServiceCondition, Span, Subject};
use primitives::clock::Instant;
use schema::{Name, Prefix, Tables, Trunk};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use switch::trunks::TrunkStatus;
use trunk::gateway::GatewayState;

/// The interval at which the other nodes are queried while a trunk is down here.
const DOWN_TRUNK_RECHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The most routes that are read of a plan without a default route.
const MAX_OUTAGE_CHECK_ROUTES: usize = 10_000;

type OutageConditions = BTreeMap<Subject, ServiceCondition>;

/// The last query of all nodes. A trunk that works here is in service, so queries are rare.
#[derive(Default)]
pub(super) struct TrunkStates {
    /// The trunks that did not work here, each with whether its gateways were down.
    suspects: Vec<(Name, bool)>,
    queried: Instant,
}

impl TrunkStates {
    /// The outages that have begun or ended. They are compared with the replicated log, so any node can continue.
    pub(super) async fn changes(&mut self, control: &Control) -> Vec<Span> {
        let tables = &control.parts.tables;
        if !reports_for_cluster(&control.parts) || !tables.is_whole() || !tables.records_availability() {
            return Vec::new();
        }
        let mut current = self.faults(control).await;
        let (view, now) = (tables.view(), control.corrected_now());
        for trunk in view.trunks().filter(|trunk| trunk.is_disabled(now)) {
            current.entry(Subject::Trunk(trunk.name.clone())).or_insert(ServiceCondition::Disabled);
        }
        let stranded = without_carrier(view.tables(), &current);
        current.extend(stranded.into_iter().map(|account| (Subject::Account(account), ServiceCondition::NoCarrier)));
        tables.availability().transitions(current, now)
    }

    async fn faults(&mut self, control: &Control) -> OutageConditions {
        let is_fault =
            |span: &Span| matches!(span.condition, ServiceCondition::GatewaysDown | ServiceCondition::NotRegistered);
        let recorded: OutageConditions =
            control.parts.tables.availability().open().filter(is_fault).map(|it| (it.subject, it.condition)).collect();
        let (suspects, now) = (suspects(control), supervise::now().mono);
        let is_fresh = suspects == self.suspects && now.since(self.queried) < DOWN_TRUNK_RECHECK_INTERVAL;
        self.suspects = suspects;
        if is_fresh || self.suspects.is_empty() && recorded.is_empty() {
            return recorded;
        }
        self.queried = now;
        let Ok(all) = control.trunks().await else { return recorded };
        let fault = |trunk: &api::Trunk| {
            let subject = Subject::Trunk(trunk.name.as_str().into());
            condition(trunk, recorded.get(&subject).copied()).map(|condition| (subject, condition))
        };
        all.trunks.iter().filter_map(fault).collect()
    }
}

fn suspects(control: &Control) -> Vec<(Name, bool)> {
    let is_monitored = |trunk: &&Arc<Trunk>| {
        let egress = trunk.egress.as_ref();
        egress.is_some_and(|it| it.register.is_some() || it.gateways.iter().any(|gateway| gateway.ping_seconds > 0))
    };
    let suspect = |trunk: TrunkStatus| {
        let is_down =
            !trunk.gateways.is_empty() && trunk.gateways.iter().all(|(_, state)| *state == GatewayState::Down);
        (is_down || trunk.registered == Some(false)).then_some((trunk.name, is_down))
    };
    let view = control.parts.tables.view();
    control.parts.trunks.statuses_of(view.trunks().filter(is_monitored)).into_iter().filter_map(suspect).collect()
}

/// Why a trunk is out of service. After a restart, its `recorded` outage lasts until the trunk is known to work.
fn condition(trunk: &api::Trunk, recorded: Option<ServiceCondition>) -> Option<ServiceCondition> {
    let is_down =
        |it: &api::Gateway| it.state == "down" || it.state != "up" && recorded == Some(ServiceCondition::GatewaysDown);
    if !trunk.gateways.is_empty() && trunk.gateways.iter().all(is_down) {
        return Some(ServiceCondition::GatewaysDown);
    }
    let has_failed = recorded.is_some() || trunk.nodes.iter().any(|node| node.why.is_some());
    (trunk.registered == Some(false) && has_failed).then_some(ServiceCondition::NotRegistered)
}

/// The accounts with a plan whose default route, or else every route, has only trunks that are `out` of service.
fn without_carrier(tables: &Tables, out: &OutageConditions) -> Vec<Name> {
    let mut dead = BTreeSet::new();
    for (name, plan) in tables.plans().iter().take_while(|_| !out.is_empty()) {
        let default = plan.routes().get(&Prefix::leading(""));
        let routes = default.into_iter().chain(plan.routes().values().take(if default.is_some() {
            0
        } else {
            MAX_OUTAGE_CHECK_ROUTES
        }));
        let mut trunks = routes.flat_map(|route| route.iter()).flat_map(|it| it.trunks.iter()).peekable();
        if trunks.peek().is_some() && trunks.all(|it| out.contains_key(&Subject::Trunk(it.trunk.clone()))) {
            dead.insert(name);
        }
    }
    if dead.is_empty() {
        return Vec::new();
    }
    let of_accounts = tables.accounts().values().filter_map(|it| Some((&it.name, it.plan.as_ref()?)));
    let of_trunks =
        tables.trunks().values().filter_map(|it| Some((it.account.as_ref()?, it.ingress.as_ref()?.plan.as_ref()?)));
    of_accounts.chain(of_trunks).filter(|(_, plan)| dead.contains(plan)).map(|(account, _)| account.clone()).collect()
}
