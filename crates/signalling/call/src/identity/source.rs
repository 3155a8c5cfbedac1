//! A party that places or receives a call: a trunk or a SIP user.

use crate::note::SourceOrDestination;
use protection::rejections::CustomerMetricLabels;
use routing::{AttemptTarget, CallOrigin, View};
use schema::{CallerPolicy, Destination, Egress, Ingress, Srtp, Transport, Trunk, User};
use std::sync::Arc;

/// The origin of a call.
#[derive(Clone, Debug)]
pub(crate) enum TrunkOrUser {
    /// A trunk.
    Trunk(Arc<Trunk>),
    /// A SIP user.
    User(Arc<User>),
}

impl TrunkOrUser {
    /// The SIP user or trunk that a checkpoint names.
    pub(crate) fn from_stored_name(view: &View, name: &str, is_user: bool) -> Self {
        if is_user && let Some(user) = view.user(name) {
            return Self::User(user.clone());
        }
        Self::Trunk(trunk_named(view, name))
    }

    /// The trunk or SIP user, as identified in the SIP trace.
    pub(crate) fn to_trace_party(&self) -> SourceOrDestination {
        self.user_name().map_or_else(|| SourceOrDestination::Trunk(self.name().clone()), SourceOrDestination::Line)
    }

    /// The party as a routing origin.
    pub(crate) fn to_routing_origin(&self) -> CallOrigin<'_> {
        match self {
            Self::Trunk(trunk) => CallOrigin::Trunk(trunk),
            Self::User(user) => CallOrigin::User(user),
        }
    }

    /// The party as the destination of a DID.
    pub(crate) fn to_did_destination(&self) -> Destination {
        match self {
            Self::Trunk(trunk) => Destination::Trunk(trunk.name.clone()),
            Self::User(user) => Destination::User(user.name.clone()),
        }
    }

    /// The name of the SIP user; `None` for a trunk.
    pub(crate) fn user_name(&self) -> Option<Arc<str>> {
        self.trunk().is_none().then(|| self.name().clone())
    }

    /// The name of the trunk or SIP user.
    pub(crate) fn name(&self) -> &Arc<str> {
        match self {
            Self::Trunk(trunk) => &trunk.name,
            Self::User(user) => &user.name,
        }
    }

    /// Creates the `TrunkOrUser` for the trunk or SIP user of an attempt's `target`.
    pub(crate) fn from_attempt_target(target: &AttemptTarget) -> Self {
        match target {
            AttemptTarget::Trunk(trunk) | AttemptTarget::Registered(trunk) => Self::Trunk(trunk.clone()),
            AttemptTarget::User(user) => Self::User(user.clone()),
        }
    }

    /// The party's trunk; `None` for a SIP user.
    pub(crate) fn trunk(&self) -> Option<&Arc<Trunk>> {
        match self {
            Self::Trunk(trunk) => Some(trunk),
            Self::User(_) => None,
        }
    }

    /// The trunk or SIP user against which the party's channels are counted. `None` for a SIP user that has no channel
    /// limit of its own and shares none with its account, and for the origin of a test call.
    pub(crate) fn channel_limit_target(&self, view: &View) -> Option<AttemptTarget> {
        let has_pool = |user: &User| {
            user.account.as_ref().is_some_and(|account| view.pool(account).is_some())
                || view.find_pool(routing::view::PoolKind::Line, &user.name).is_some()
        };
        match self {
            Self::Trunk(trunk) => trunk.tested().is_none().then(|| AttemptTarget::Trunk(trunk.clone())),
            Self::User(user) => (user.channels > 0 || has_pool(user)).then(|| AttemptTarget::User(user.clone())),
        }
    }

    /// The trunk's name for the CDR; empty for a SIP user.
    pub(crate) fn trunk_name(&self) -> Arc<str> {
        self.trunk().map_or_else(|| Arc::from(""), |trunk| trunk.name.clone())
    }

    /// The party's `trunk` label in metrics.
    pub(crate) fn trunk_metric_label(&self) -> Arc<str> {
        self.trunk().map_or_else(|| Arc::from("user"), |trunk| trunk.name.clone())
    }

    /// The party in the metrics per customer.
    pub(crate) fn customer_metric_labels(&self) -> CustomerMetricLabels {
        CustomerMetricLabels {
            account: self.to_routing_origin().account().cloned(),
            trunk: self.trunk().map(|trunk| trunk.name.clone()),
        }
    }

    /// Whether the party is authenticated by digest, from any address.
    pub(crate) fn may_use_any_address(&self) -> bool {
        self.trunk().is_none_or(|trunk| trunk.ingress.as_ref().is_some_and(|ingress| ingress.from.is_empty()))
    }

    /// Whether the party registers with us, and therefore reconnects by itself after losing its connection.
    pub(crate) fn registers_with_us(&self) -> bool {
        self.trunk().is_none_or(|trunk| trunk.registers())
    }

    /// Whether the party is a trunk with a known TLS certificate name (configured, or that of a TLS gateway), so that
    /// any node can open a TLS connection to it.
    pub(crate) fn has_certificate_name(&self) -> bool {
        let Some(trunk) = self.trunk() else { return false };
        let is_secure = |egress: &Egress| egress.gateways.iter().any(|gateway| gateway.transport == Transport::Tls);
        trunk.ingress.as_ref().is_some_and(|ingress| ingress.certificate.is_some())
            || trunk.egress.as_ref().is_some_and(is_secure)
    }

    /// Whether the party's customer has merely listed this address, so that another account may use it too.
    pub(crate) fn is_unverified_at(&self, address: std::net::IpAddr) -> bool {
        self.trunk().is_some_and(|trunk| trunk.is_unverified_at(address))
    }

    /// Whether the party is a trunk that needs nothing but this source address to authenticate.
    pub(crate) fn is_identified_by(&self, address: std::net::IpAddr) -> bool {
        let trunk = if self.is_unverified_at(address) { None } else { self.trunk() };
        let Some(ingress) = trunk.and_then(|trunk| trunk.ingress.as_ref()) else { return false };
        ingress.ha1.is_none() && !self.has_certificate_name() && ingress.from.iter().any(|block| block.holds(address))
    }

    /// Whether it is one of our customers, so that any call that it places is routed through this switch.
    pub(crate) fn is_customer(&self) -> bool {
        self.trunk().is_none_or(|trunk| {
            trunk.ingress.as_ref().is_some_and(|ingress| ingress.plan.is_some())
                && trunk.egress.as_ref().is_none_or(|egress| egress.buy_deck.is_none())
        })
    }

    /// The party's SRTP policy.
    pub(crate) fn srtp_policy(&self) -> Srtp {
        match self {
            Self::Trunk(trunk) => trunk.srtp,
            Self::User(user) => user.srtp,
        }
    }

    /// The name of the party's account; empty if it has none.
    pub(crate) fn account_name(&self) -> Arc<str> {
        self.to_routing_origin().account().cloned().unwrap_or_default()
    }
}

/// The trunk with this name or, if it has since been deleted, a placeholder with only the name, which the CDR needs.
pub(crate) fn trunk_named(view: &View, name: &str) -> Arc<Trunk> {
    view.trunk(name).cloned().unwrap_or_else(|| {
        Arc::new(Trunk {
            session_expires: 0,
            redirect: schema::Redirect::Pass,
            refer: schema::Referral::Pass,
            ingress: Some(Ingress { caller_policy: CallerPolicy::Pass, ..Ingress::default() }),
            ..Trunk::named(name)
        })
    })
}
