//! Captures the REGISTER transactions of a SIP user, trunk or address on all nodes.

use super::Control;
use super::explain::message_step;
use super::local::LocalResponder;
use super::node_query::{NodeQuery, NodeReply};
use routing::View;
use std::net::IpAddr;
use switch::trace::register::RegisterFilter;

impl Control {
    pub(super) async fn read_register_captures(&self, name: String) -> api::RegistrationTrace {
        let read = |reply| if let NodeReply::TraceRegistration { steps } = reply { Some(steps) } else { None };
        let mut steps = self.local.read_register_capture(&name);
        let others = self.peers.ask(&NodeQuery::TraceRegistration { name }, read).await;
        steps.extend(others.replies.into_iter().flat_map(|(_, steps)| steps));
        steps.sort_by_key(|step| step.unix_us);
        api::RegistrationTrace { steps, missing: others.missing }
    }
}

impl LocalResponder {
    pub(super) fn answer_register_trace(&self, name: &str) -> NodeReply {
        NodeReply::TraceRegistration { steps: self.read_register_capture(name) }
    }

    fn read_register_capture(&self, name: &str) -> Vec<api::TraceStep> {
        let filter = to_filter(&self.parts.tables.view(), name);
        let messages = self.parts.register_tracer().read_capture(filter, supervise::now().mono);
        let mut steps = Vec::new();
        for message in messages {
            let endpoints = Some(message.endpoints);
            steps.push(message_step(&self.name, message.unix_us, message.direction, endpoints, &message.bytes));
        }
        steps
    }
}

/// A name that the tables lack is captured too, because a phone with a mistyped name uses one.
fn to_filter(view: &View, name: &str) -> RegisterFilter {
    if let Ok(address) = name.parse::<IpAddr>() {
        return RegisterFilter::Peer(address.to_canonical());
    }
    let mut users = vec![name.to_owned()];
    if let Some(trunk) = view.trunk(name) {
        let inbound = trunk.ingress.as_ref().and_then(|ingress| ingress.username.as_deref());
        let outbound = trunk.egress.as_ref().and_then(|egress| egress.register.as_ref());
        users.extend(inbound.map(str::to_owned));
        users.extend(outbound.map(|registration| registration.user().replace('@', "%40")));
    }
    RegisterFilter::Users(users)
}
