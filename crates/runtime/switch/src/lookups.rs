//! Queries lookup servers for calls. The `lookup` crate decides whether a server is queried, and reads its answers.

mod http;
mod invite;

use crate::clients::ClientTransactions;
use ::lookup::{Answer, BreakerTransition, CacheAndBreaker, CacheOrQueryDecision, Failure, Outcome, Request, naptr};
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use schema::{Gateway, Lookup, LookupServer, Name};
use std::sync::Arc;
use tokio::time::Instant;
use transport::resolver::Resolver;

/// This node's clients of the lookup servers.
pub(crate) struct LookupClients {
    tables: raft_store::Handle,
    clients: Arc<ClientTransactions>,
    resolver: Resolver,
    servers: Mutex<FxHashMap<Name, Arc<LookupServerState>>>,
}

/// The state for one version of a lookup's row. Changing the row empties its cache and closes its circuit breaker.
struct LookupServerState {
    row: Arc<Lookup>,
    client: Mutex<CacheAndBreaker>,
    /// `None` for a URL that this release cannot read.
    protocol: Option<LookupProtocol>,
}

enum LookupProtocol {
    Sip { gateway: Gateway, clients: Arc<ClientTransactions>, resolver: Resolver },
    Http(http::HttpLookupPool),
    Enum { resolver: Resolver, zone: Name },
}

impl LookupClients {
    pub(crate) fn new(tables: raft_store::Handle, clients: Arc<ClientTransactions>, resolver: Resolver) -> Self {
        Self { tables, clients, resolver, servers: Mutex::default() }
    }

    /// Returns the outcome of a request if it is known at once. Otherwise `reply` gets it, within the lookup's timeout.
    pub(crate) fn start_lookup(
        &self,
        request: Request,
        reply: impl FnOnce(Outcome) + Send + 'static,
    ) -> Option<Outcome> {
        let server = self.server_state(&request.lookup);
        let decision = server.client.lock().decide(supervise::now().mono, &request);
        let outcome = match decision {
            CacheOrQueryDecision::Query => {
                supervise::spawn(async move {
                    let outcome = server.query_server(&request).await.map_or_else(Outcome::Failed, Outcome::Answered);
                    reply(server.count_outcome(outcome));
                });
                return None;
            }
            CacheOrQueryDecision::Probe => {
                let server = Arc::clone(&server);
                supervise::spawn(async move { server.query_server(&request).await });
                Outcome::Failed(Failure::BreakerOpen)
            }
            CacheOrQueryDecision::Skip => Outcome::Failed(Failure::BreakerOpen),
            CacheOrQueryDecision::Cached(answer) => Outcome::Cached(answer),
        };
        Some(server.count_outcome(outcome))
    }

    fn server_state(&self, row: &Arc<Lookup>) -> Arc<LookupServerState> {
        let mut servers = self.servers.lock();
        if let Some(server) = servers.get(&row.name).filter(|server| server.row == *row) {
            return Arc::clone(server);
        }
        let protocol = LookupServer::of_url(&row.url).map(|server| match server {
            LookupServer::Sip(gateway) => {
                LookupProtocol::Sip { gateway, clients: Arc::clone(&self.clients), resolver: self.resolver.clone() }
            }
            LookupServer::Http => LookupProtocol::Http(http::HttpLookupPool::new(row)),
            LookupServer::Enum { server: None, zone } => LookupProtocol::Enum { resolver: self.resolver.clone(), zone },
            LookupServer::Enum { server: Some(at), zone } => {
                LookupProtocol::Enum { resolver: Resolver::new(&[at], []), zone }
            }
        });
        let server = Arc::new(LookupServerState { row: Arc::clone(row), client: Mutex::default(), protocol });
        // A call that began before the row changed must not replace the state for the current row.
        let view = self.tables.load();
        servers.retain(|name, _| view.tables().lookups().contains_key(name));
        if view.tables().lookups().get(&row.name) == Some(row) {
            servers.insert(row.name.clone(), Arc::clone(&server));
        }
        server
    }
}

impl LookupServerState {
    /// Queries the server, and reports the result to the cache and the circuit breaker.
    async fn query_server(&self, request: &Request) -> Result<Answer, Failure> {
        let started = Instant::now();
        let until = started + request.timeout();
        let result =
            tokio::time::timeout_at(until, self.send_request(request, until)).await.unwrap_or(Err(Failure::Timeout));
        let lookup = &*self.row.name;
        metrics::histogram!("tandem_lookup_seconds", "lookup" => lookup.to_owned()).record(started.elapsed());
        let transition = self.client.lock().record(supervise::now().mono, request, &result);
        match (transition, &result) {
            (Some(BreakerTransition::Opened), Err(error)) => {
                let fallback = self.row.on_failure;
                tracing::warn!(lookup, %error, %fallback, "lookup: the server is failing; calls no longer wait for it");
            }
            (Some(BreakerTransition::Closed), _) => tracing::info!(lookup, "lookup: the server responds again"),
            (Some(BreakerTransition::Opened) | None, _) => {}
        }
        result
    }

    async fn send_request(&self, request: &Request, until: Instant) -> Result<Answer, Failure> {
        match self.protocol.as_ref().ok_or(Failure::Unreachable)? {
            LookupProtocol::Sip { gateway, clients, resolver } => {
                invite::query_redirect_server(clients, resolver, gateway, request, until).await
            }
            LookupProtocol::Http(pool) => pool.send_query(request).await,
            LookupProtocol::Enum { resolver, zone } => {
                let records = resolver.enum_records(&naptr::domain(request.called, zone)).await;
                naptr::answer(request, &records.ok_or(Failure::Unreachable)?)
            }
        }
    }

    fn count_outcome(&self, outcome: Outcome) -> Outcome {
        let lookup = self.row.name.to_string();
        metrics::counter!("tandem_lookups_total", "lookup" => lookup, "outcome" => outcome.name()).increment(1);
        outcome
    }
}
