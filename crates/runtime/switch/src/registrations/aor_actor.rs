//! The actor of one active address of record.

use super::reader::{self, RegisterAuth};
use super::supervisor::QueuedRegister;
use super::{Registrar, distributed, push};
use crate::{counters, random};
use ::registrar::{Aor, Limits, RegisterResponse, Reject};
use bytes::Bytes;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use sip::{Message, MessageBuilder, Name, status};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

/// The idle time after which an AoR's actor stops. The actor lives from a digest challenge to its response, but not
/// until a refresh an hour later.
const AOR_ACTOR_IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// The most by which a registration's expiry is shortened, in thousandths. It is small because some phones ignore the
/// granted expiry, and refresh shortly before the one that they requested.
const REGISTER_EXPIRY_JITTER_PERMILLE: u64 = 100;

pub(super) struct AorActor;

pub(super) enum AorMessage {
    Register(Box<QueuedRegister>),
    /// A connection has closed. Holds the node that had it and the connection's ID.
    Closed(placement::NodeId, u64),
    /// Remove all bindings, and report whether there were any.
    Unregister(oneshot::Sender<bool>),
    /// The idle timeout expired, so the actor stops.
    Sleep,
}

pub(super) struct AorArguments {
    pub(super) registrar: Arc<Registrar>,
    pub(super) name: Arc<str>,
}

pub(super) struct AorActorState {
    registrar: Arc<Registrar>,
    aor: Aor,
    idle_timer: Option<JoinHandle<()>>,
}

impl Actor for AorActor {
    type Msg = AorMessage;
    type State = AorActorState;
    type Arguments = AorArguments;

    async fn pre_start(
        &self,
        _: ActorRef<AorMessage>,
        arguments: AorArguments,
    ) -> Result<AorActorState, ActorProcessingErr> {
        let aor = arguments.registrar.contacts.load_bindings(&arguments.name, supervise::now());
        Ok(AorActorState { registrar: arguments.registrar, aor, idle_timer: None })
    }

    async fn handle(
        &self,
        myself: ActorRef<AorMessage>,
        act: AorMessage,
        state: &mut AorActorState,
    ) -> Result<(), ActorProcessingErr> {
        match act {
            AorMessage::Register(registering) => {
                state.handle_register(&registering).await;
                state.restart_idle_timer(&myself);
            }
            AorMessage::Closed(edge, connection) => {
                state.on_connection_closed(edge, connection);
                state.restart_idle_timer(&myself);
            }
            AorMessage::Unregister(reply) => {
                // The requester may have timed out.
                let _ = reply.send(state.remove_all_bindings().await);
                state.restart_idle_timer(&myself);
            }
            AorMessage::Sleep => {
                // Messages that arrived meanwhile are handled first.
                let _ = myself.drain();
            }
        }
        Ok(())
    }
}

impl AorActorState {
    async fn handle_register(&mut self, registering: &QueuedRegister) {
        let QueuedRegister { request, flow, .. } = registering;
        let source = flow.remote.ip();
        if self.registrar.contexts.auth.is_blocked(supervise::now().mono, source) {
            return counters::count_rejection("banned");
        }
        let response = match reader::authenticate(&self.registrar, request, flow) {
            RegisterAuth::Challenge(value) => {
                MessageBuilder::response(request, status::UNAUTHORIZED, None, &self.random_to_tag())
                    .header(Name::WwwAuthenticate, value)
                    .finish()
            }
            RegisterAuth::Refuse(status::FORBIDDEN, _) if self.registrar.contexts.auth.is_throttled(source) => return,
            RegisterAuth::Refuse(code, reason) => {
                MessageBuilder::response(request, code, Some(reason), &self.random_to_tag()).finish()
            }
            RegisterAuth::User { name, grant } => {
                // The AoR's other phones may have registered with the shard's previous owner.
                distributed::fetch_from_all_nodes(&self.registrar, self.aor.name()).await;
                let now = supervise::now();
                // Another node may have written the row since.
                self.aor = self.registrar.contacts.load_bindings(self.aor.name(), now);
                let before = distributed::edge_nodes(&self.aor);
                self.aor.retain_grants(&super::grant::valid_credential_hashes(
                    &self.registrar.contexts.tables.view(),
                    self.aor.name(),
                ));
                let flow = distributed::with_edge_node(&self.registrar.cluster, *flow);
                let mut services = Vec::new();
                let outcome = reader::with_register(request, flow, (&name, grant), |register| {
                    let shorten_permille = (random::seed() % (REGISTER_EXPIRY_JITTER_PERMILLE + 1)) as u16;
                    services = push::services_to_confirm(&self.registrar, self.aor.name(), request)?;
                    let max_expires = if services.is_empty() {
                        Limits::default().max_expires
                    } else {
                        push::MAX_PUSH_REGISTRATION_SECONDS
                    };
                    self.aor.register(now, register, &Limits { shorten_permille, max_expires, ..Limits::default() })
                });
                let turn = distributed::write_epoch(&self.registrar.cluster, self.aor.name());
                let stored = self.registrar.contacts.store_bindings(&self.aor, turn, now);
                match (outcome, stored) {
                    (Ok(accepted), Ok(())) => {
                        distributed::notify_edges(&self.registrar, &self.aor, &before);
                        tokio::join!(
                            distributed::replicate_to_standby(&self.registrar, self.aor.name()),
                            self.registrar.contacts.wait_until_written()
                        );
                        self.build_200(request, &accepted, &services)
                    }
                    (Ok(_), Err(_)) => MessageBuilder::response(
                        request,
                        status::SERVICE_UNAVAILABLE,
                        Some("Too many registrations"),
                        &self.random_to_tag(),
                    )
                    .finish(),
                    (Err(reject), _) => self.build_rejection(request, reject),
                }
            }
        };
        let is_accepted = counters::status_code(&response) == Some(status::OK);
        self.registrar.sip_sender.send_response(response, request, flow);
        if is_accepted && self.aor.name().ends_with("@user.invalid") {
            let user = ::registrar::owner_of(self.aor.name());
            self.registrar.updates.add_user_if_pending(
                &self.registrar.contexts.tables,
                user,
                super::MwiRecipients::At(flow.remote),
            );
        }
    }

    fn on_connection_closed(&mut self, edge: placement::NodeId, connection: u64) {
        let registrar = &self.registrar;
        let now = supervise::now();
        self.aor = registrar.contacts.load_bindings(self.aor.name(), now);
        let before = distributed::edge_nodes(&self.aor);
        if self.aor.handle_closed(edge, connection) {
            // Storing fails only for a new row.
            let _ = registrar.contacts.store_bindings(
                &self.aor,
                distributed::write_epoch(&registrar.cluster, self.aor.name()),
                now,
            );
            registrar.contacts.queue_aor_for_replication(self.aor.name());
            distributed::notify_edges(registrar, &self.aor, &before);
        }
    }

    async fn remove_all_bindings(&mut self) -> bool {
        let registrar = &self.registrar;
        distributed::fetch_from_all_nodes(registrar, self.aor.name()).await;
        let now = supervise::now();
        self.aor = registrar.contacts.load_bindings(self.aor.name(), now);
        if self.aor.contacts(now.mono).is_empty() {
            return false;
        }
        let before = distributed::edge_nodes(&self.aor);
        self.aor.revoke();
        // Storing an empty AoR cannot fail.
        let _ = registrar.contacts.store_bindings(
            &self.aor,
            distributed::write_epoch(&registrar.cluster, self.aor.name()),
            now,
        );
        distributed::notify_edges(registrar, &self.aor, &before);
        tokio::join!(
            distributed::replicate_to_standby(registrar, self.aor.name()),
            registrar.contacts.wait_until_written()
        );
        true
    }

    /// Restarts the [`AOR_ACTOR_IDLE_TIMEOUT`] timer, after which the actor stops.
    fn restart_idle_timer(&mut self, myself: &ActorRef<AorMessage>) {
        if let Some(idle) = self.idle_timer.take() {
            idle.abort();
        }
        let myself = myself.clone();
        self.idle_timer = Some(supervise::spawn(async move {
            tokio::time::sleep(AOR_ACTOR_IDLE_TIMEOUT).await;
            let _ = myself.cast(AorMessage::Sleep);
        }));
    }

    fn build_rejection(&self, request: &Message, reject: Reject) -> Bytes {
        let mut builder = MessageBuilder::response(request, reject.code, Some(reject.reason), &self.random_to_tag());
        if let Some(seconds) = reject.min_expires {
            builder.add(Name::MinExpires, seconds);
        }
        builder.finish()
    }

    fn build_200(&self, request: &Message, accepted: &RegisterResponse, push_services: &[schema::Name]) -> Bytes {
        let mut builder = MessageBuilder::response(request, status::OK, None, &self.random_to_tag());
        builder.copy_ref(request, &[Name::Path]);
        if reader::uses_outbound(request) {
            builder.add(Name::Require, "outbound");
        }
        for service in push_services {
            builder.add_as("Feature-Caps", format_args!("*;+sip.pns=\"{service}\""));
        }
        for binding in &accepted.bindings {
            // The user's other phones must not learn an app's token.
            let is_own = request.values(Name::Contact).any(|contact| contact.contains(&*binding.uri));
            let uri = if is_own { (&*binding.uri).into() } else { sip::push::without_token(&binding.uri) };
            let mut value = format!("<{uri}>;expires={}", binding.expires);
            if binding.q < 1000 {
                value.push_str(&format!(";q=0.{:03}", binding.q));
            }
            if let Some(instance) = &binding.instance {
                value.push_str(&format!(";+sip.instance={instance}"));
            }
            if let Some(reg_id) = binding.reg_id {
                value.push_str(&format!(";reg-id={reg_id}"));
            }
            builder.add(Name::Contact, value);
        }
        builder.finish()
    }

    fn random_to_tag(&self) -> String {
        format!("s{:x}", random::seed())
    }
}
