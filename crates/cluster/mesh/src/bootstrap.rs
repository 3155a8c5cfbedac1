//! How this node becomes an active member: it founds a cluster, joins one, or restarts with its data.
//!
//! Temporary failures are retried indefinitely. A permanent one ends the attempt with its reason.

use crate::Error;
use crate::backoff::RECONNECT_BACKOFF;
use crate::connections::LocalIdentity;
use crate::core::SharedState;
use crate::options::is_loopback;
use crate::proto::join_reply::Answer;
use crate::proto::{HelloRequest, Identity, JoinRequest, Joined, Leader, Reason, Refused};
use placement::{Liveness, Member, NodeId};
use rand::rngs::SmallRng;
use rand::{RngCore as _, SeedableRng as _};
use std::time::Duration;
use tokio::time::Instant;

/// The timeout for one join request, which includes committing the join.
const JOIN_TIMEOUT: Duration = Duration::from_secs(6);
/// How long a node that already has a cluster waits for the `join` nodes to report their cluster ID.
const STARTUP_HELLO_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a node listens for an existing cluster that counts it as a member before founding a new one. Peers time out
/// a connection attempt after two seconds and back off for at most two more (`links/session.rs`), and a network link
/// that has just come up needs extra time.
const FOUNDING_DELAY: Duration = Duration::from_secs(6);
/// Like [`FOUNDING_DELAY`], but used if only nodes on this machine can connect, as when trying Tandem out.
const LOOPBACK_FOUNDING_DELAY: Duration = Duration::from_secs(1);
/// How often a joining node logs again what it is waiting for.
const JOIN_WAIT_LOG_INTERVAL: Duration = Duration::from_secs(30);
/// The most redirects to the leader that a joining node follows per round.
const MAX_JOIN_REDIRECTS: usize = 4;

/// This node's identity after joining.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct JoinedIdentity {
    pub(crate) node: NodeId,
    /// This node's incarnation (membership period), if this process obtained one by founding or joining the cluster.
    pub(crate) incarnation: Option<u64>,
}

/// Determines this node's identity, founding or joining a cluster if it has none. Waits indefinitely.
pub(crate) async fn enter(core: &SharedState) -> Result<JoinedIdentity, Error> {
    match core.tables.identity() {
        Some(identity) if identity.name != core.options.name => Err(Error::NotTaken {
            by: "the data directory".to_owned(),
            why: format!("it belongs to node {}, not to {}", identity.name, core.options.name),
        }),
        Some(raft_store::DataDirIdentity { cluster, node, .. }) => {
            // If only the mesh restarted within this process, the incarnation is still valid.
            let incarnation = Some(core.connections.incarnation()).filter(|incarnation| *incarnation > 0);
            if incarnation.is_none() {
                let foreign = tokio::time::timeout(STARTUP_HELLO_TIMEOUT, foreign(core, &cluster)).await.ok().flatten();
                foreign.map_or(Ok(()), Err)?;
            }
            core.connections.become_node(LocalIdentity { cluster, node, incarnation: incarnation.unwrap_or(0) });
            Ok(JoinedIdentity { node, incarnation })
        }
        None if core.options.join.is_empty() => found(core).await,
        None => join(core).await,
    }
}

/// An error if a `join` node belongs to a different cluster than the data directory. The directory or the address is
/// then wrong, and the node would otherwise run alone silently. Nodes that do not respond are skipped.
async fn foreign(core: &SharedState, own: &str) -> Option<Error> {
    for address in &core.options.join {
        let Ok(mut connection) = core.connections.dial(address, None) else { continue };
        let from = Identity { cluster: String::new(), node: 0, ..core.connections.identity() };
        let Ok(reply) = connection.client.hello(HelloRequest { from: Some(from), ..HelloRequest::default() }).await
        else {
            continue;
        };
        let theirs = reply.into_inner().from.unwrap_or_default().cluster;
        if !theirs.is_empty() && theirs != own {
            let why = format!(
                "it belongs to cluster {theirs}, but the data directory belongs to cluster {own}; join with an empty data directory, or name nodes of that cluster"
            );
            return Some(Error::NotTaken { by: address.clone(), why });
        }
    }
    None
}

/// The error for a node that must not found a cluster because another cluster counts it as a member.
pub(crate) fn claimed(by: &Identity) -> Error {
    let why = format!(
        "this node has no tables and no `join`, but {} of cluster {} treats it as a member; if its disk is not mounted, mount it; otherwise save the files in `data_dir/cdr`, empty `data_dir` and name nodes of that cluster in `join`",
        by.name, by.cluster
    );
    Error::NotTaken { by: "another cluster".to_owned(), why }
}

/// Founds a cluster, after listening for an existing one. Otherwise a node whose disk is lost or not yet mounted would
/// found a second cluster next to its own.
async fn found(core: &SharedState) -> Result<JoinedIdentity, Error> {
    let mut claim = core.claim.subscribe();
    let listening = if is_loopback(&core.options.mesh) { LOOPBACK_FOUNDING_DELAY } else { FOUNDING_DELAY };
    if let Ok(Ok(claim)) = tokio::time::timeout(listening, claim.wait_for(Option::is_some)).await
        && let Some(by) = &*claim
    {
        return Err(claimed(by));
    }
    let founded = core.tables.found(core.options.member()).await;
    let (node, incarnation) = founded.map_err(|error| Error::Tables(error.to_string()))?;
    let cluster = core.tables.cluster().id.clone();
    tracing::info!(%cluster, node, "founded a cluster");
    core.connections.become_node(LocalIdentity { cluster, node, incarnation });
    Ok(JoinedIdentity { node, incarnation: Some(incarnation) })
}

/// The result of starting a new incarnation (membership period) of a known node, after its process started or it was
/// fenced.
pub(crate) enum IncarnationStartOutcome {
    /// The node is an active member again, with this incarnation number.
    Begun(u64),
    /// A temporary failure.
    Failed(String),
    /// A permanent rejection.
    Refused(Error),
}

/// Tries once to rejoin the cluster with a new incarnation (membership period).
pub(crate) async fn start(core: &SharedState) -> IncarnationStartOutcome {
    // A process that has been a member was only interrupted, and resumes any drain. A new process does not.
    let liveness = if core.connections.incarnation() > 0 { Liveness::Draining } else { Liveness::Up };
    let member = Member { id: core.connections.node(), liveness, ..core.options.member() };
    match core.tables.start(member).await {
        Ok((_, incarnation)) => IncarnationStartOutcome::Begun(incarnation),
        Err(error @ (raft_store::TableStoreError::Membership(_) | raft_store::TableStoreError::Identity { .. })) => {
            IncarnationStartOutcome::Refused(Error::NotTaken { by: "the cluster".to_owned(), why: error.to_string() })
        }
        Err(error) => IncarnationStartOutcome::Failed(error.to_string()),
    }
}

async fn join(core: &SharedState) -> Result<JoinedIdentity, Error> {
    let mut backoff = RECONNECT_BACKOFF.with_jitter(core.options.seed.rotate_left(16));
    let mut request = [0; 16];
    SmallRng::seed_from_u64(core.options.seed).fill_bytes(&mut request);
    let mut logged = (String::new(), Instant::now());
    loop {
        match round(core, &request).await {
            Ok(joined) => return settle(core, joined).await,
            Err(JoinAttemptError::Final(error)) => return Err(error),
            Err(JoinAttemptError::Again(why)) => {
                if logged.0 != why || logged.1.elapsed() > JOIN_WAIT_LOG_INTERVAL {
                    tracing::warn!(reason = %why, "cannot join the cluster yet; retrying");
                    logged = (why, Instant::now());
                }
                tokio::time::sleep(backoff.next_delay()).await;
            }
        }
    }
}

/// How an attempt to join the cluster failed.
enum JoinAttemptError {
    Final(Error),
    Again(String),
}

/// Tries each `join` address once. A certificate error is final only if no other address failed temporarily.
async fn round(core: &SharedState, request: &[u8]) -> Result<Joined, JoinAttemptError> {
    let mut again: Vec<String> = Vec::new();
    let mut certificates = None;
    for address in &core.options.join {
        match follow(core, address, request).await {
            Ok(joined) => return Ok(joined),
            Err(JoinRequestError::Refused(error)) => return Err(JoinAttemptError::Final(error)),
            Err(JoinRequestError::Certificate(error)) => certificates = Some(error),
            Err(JoinRequestError::Now(why)) => again.push(why),
        }
    }
    match certificates {
        Some(error) if again.is_empty() => Err(JoinAttemptError::Final(error)),
        Some(_) | None => Err(JoinAttemptError::Again(again.join("; "))),
    }
}

/// How the join request to one address failed.
enum JoinRequestError {
    Refused(Error),
    Certificate(Error),
    Now(String),
}

/// Sends a join request to an address, following redirects to the leader.
async fn follow(core: &SharedState, address: &str, request: &[u8]) -> Result<Joined, JoinRequestError> {
    let mut address = address.to_owned();
    for _ in 0..MAX_JOIN_REDIRECTS {
        match ask(core, &address, request).await? {
            Answer::Joined(joined) => return Ok(joined),
            Answer::Leader(Leader { mesh, .. }) => address = mesh,
            Answer::Refused(Refused { reason, text }) => {
                let transient = reason == i32::from(Reason::NotNow) || Reason::try_from(reason).is_err();
                return Err(if transient {
                    JoinRequestError::Now(format!("{address}: {text}"))
                } else {
                    JoinRequestError::Refused(Error::NotTaken { by: address, why: text })
                });
            }
        }
    }
    Err(JoinRequestError::Now("the contacted nodes each redirect to another one as the Raft leader".to_owned()))
}

async fn ask(core: &SharedState, address: &str, request: &[u8]) -> Result<Answer, JoinRequestError> {
    let never = |why: String| JoinRequestError::Refused(Error::NotTaken { by: address.to_owned(), why });
    if core.options.tls.is_none() && !is_loopback(address) {
        return Err(never("its address is not loopback, and this node has no [cluster.tls]".to_owned()));
    }
    let mut connection = core.connections.dial(address, None).map_err(never)?;
    let request = application(core, request);
    match tokio::time::timeout(JOIN_TIMEOUT, connection.client.join(request)).await {
        Ok(Ok(reply)) => {
            reply.into_inner().answer.ok_or_else(|| JoinRequestError::Now(format!("{address} says nothing")))
        }
        Ok(Err(status)) => Err(match connection.certificate_fault() {
            Some(why) => JoinRequestError::Certificate(Error::NotTaken { by: address.to_owned(), why }),
            None => JoinRequestError::Now(format!("{address}: {}", status.message())),
        }),
        Err(_) => Err(JoinRequestError::Now(format!("{address} does not answer"))),
    }
}

fn application(core: &SharedState, request: &[u8]) -> JoinRequest {
    let options = &core.options;
    JoinRequest {
        from: Some(Identity { node: 0, ..core.connections.identity() }),
        request: request.to_vec().into(),
        site: options.site.clone(),
        mesh: options.mesh.clone(),
        http: options.http.clone(),
        sip: options.sip.clone(),
        witness: options.witness,
    }
}

/// Stores the new identity in the tables, and waits until the cluster's tables have arrived.
async fn settle(core: &SharedState, joined: Joined) -> Result<JoinedIdentity, Error> {
    let Joined { cluster, node, incarnation, members } = joined;
    core.connections.learn_neighbours(members);
    // Set the cluster ID before the leader starts replicating, because a node without a cluster rejects Raft messages.
    core.connections.become_node(LocalIdentity { cluster: cluster.clone(), node, incarnation: 0 });
    let identity = raft_store::DataDirIdentity { cluster: cluster.clone(), node, name: core.options.name.clone() };
    core.tables.join_as(identity).await.map_err(|error| Error::Tables(error.to_string()))?;
    let mut versions = core.tables.cluster_watch();
    while core.tables.cluster().member(node).is_none() {
        match tokio::time::timeout(JOIN_WAIT_LOG_INTERVAL, versions.changed()).await {
            Ok(changed) => changed.map_err(|_| Error::Stopped)?,
            Err(_) => tracing::warn!("cluster: joined; waiting for the leader to send the tables"),
        }
    }
    tracing::info!(%cluster, node, incarnation, "joined the cluster");
    core.connections.become_node(LocalIdentity { cluster, node, incarnation });
    Ok(JoinedIdentity { node, incarnation: Some(incarnation) })
}
