//! A node's components, listed for startup, status reporting and shutdown. They reference each other directly.

use crate::calls::Calls;
use crate::cluster::Cluster;
use crate::counters::SipMessageCounters;
use crate::credit::CreditAllocations;
use crate::feed::EventFeed;
use crate::fraud_feed::FraudFeed;
use crate::registrations::{RegisteredContacts, Registrations};
use crate::subscriptions::Subscriptions;
use crate::transport::Transports;
use crate::transport::stall::ProcessStallDetector;
use crate::trunks::Trunks;
use schema::User;
use std::sync::Arc;
use trace::NodeTracer;

/// Handles to all of a node's components.
#[derive(Clone)]
pub struct Components {
    /// The calls.
    pub calls: Arc<Calls>,
    /// The authentication monitor, which tracks banned sources and the digest responses already used.
    pub auth: Arc<protection::auth::AuthMonitor>,
    /// Capacity and gateways of trunks.
    pub trunks: Arc<Trunks>,
    /// Account credit.
    pub credit: Arc<CreditAllocations>,
    /// The registered contacts.
    pub contacts: RegisteredContacts,
    /// The registrar, which updates the registered contacts.
    pub registrations: Registrations,
    /// BLF, MWI and presence.
    pub(crate) subscriptions: Arc<Subscriptions>,
    /// The CDR storage.
    pub cdr: cdr_log::Handle,
    /// Reports for the event log.
    pub feed: Arc<EventFeed>,
    /// Events of the legs that fraud control counts.
    pub fraud: Arc<FraudFeed>,
    /// The test calls that this node is placing.
    pub test_calls: Arc<::call::TestCalls>,
    /// The SIP listeners.
    pub locals: Arc<::call::LocalListeners>,
    /// SIP traces.
    pub traces: Arc<NodeTracer>,
    /// The media relay.
    pub relay: relay::Handle,
    /// The tables.
    pub tables: raft_store::Handle,
    /// The view of the cluster.
    pub cluster: Arc<Cluster>,
    /// Sockets and connections.
    pub transports: Arc<Transports>,
    /// Counters of SIP messages, by method and status code.
    pub messages: Arc<SipMessageCounters>,
    /// Detects whether the process has just stalled.
    pub stall: Arc<ProcessStallDetector>,
}

impl Components {
    /// The captures of REGISTER transactions.
    #[must_use]
    pub fn register_tracer(&self) -> &trace::register::RegisterTracer {
        &self.calls.effects.sip_sender.register_tracer
    }

    /// Queries a lookup server as a call does, through its cache and circuit breaker.
    pub async fn query_lookup_server(&self, request: ::lookup::Request) -> ::lookup::Outcome {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let reply = move |outcome| drop(sender.send(outcome));
        match self.calls.effects.lookups.start_lookup(request, reply) {
            Some(outcome) => outcome,
            None => receiver.await.unwrap_or(::lookup::Outcome::Failed(::lookup::Failure::Unreachable)),
        }
    }

    /// Sends a NOTIFY outside any dialog to all of a user's phones, and returns how many have accepted it. `body` has
    /// its content type first.
    pub async fn notify_phones(&self, user: &User, event: &str, body: Option<(&str, &[u8])>) -> usize {
        self.subscriptions.send_unsolicited_notify(user, event, body).await
    }

    /// The presence and the voice messages of each of these users, from the nodes that respond within a second.
    pub async fn query_presence(&self, users: &[Arc<User>]) -> Vec<(messaging::Presence, messaging::MwiSummary)> {
        self.subscriptions.query_presence(users).await
    }
}
