//! Authorises requests from other nodes by checking their claimed identity against their certificate and the tables.

use crate::connections::LocalIdentity;
use crate::core::count_refused;
use crate::proto::{Identity, OLDEST_PROTOCOL, PROTOCOL_VERSION};
use ::proto::GrpcMethod;
use placement::{Cluster, Liveness};
use std::sync::Arc;
use tonic::{Request, Status};

/// The client's identity, as far as the connection proves it.
#[derive(Clone, Debug)]
pub(crate) struct ClientIdentity {
    /// The node named in the client's certificate; `None` without TLS.
    pub(crate) certificate: Option<Arc<str>>,
}

/// The kind of request that another node makes. Later kinds require more trust in the sender.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RequestKind {
    /// Discovering this node's identity.
    Hello,
    /// Raft messages. A sender with a valid certificate is accepted even if this node's tables do not list it as a
    /// member yet, because Raft must be able to reach nodes whose tables are behind. Raft itself stays correct across
    /// node restarts.
    Raft,
    /// Heartbeats and lease renewals.
    Control,
    /// Messages to this node's actors. A node that was declared failed (fenced) may not send them, because other nodes
    /// have taken over its work.
    Messages,
}

/// Checks whether another node may make a request of this kind, and returns the reason if not. The status is
/// `Unavailable` for a temporary condition, and `NotFound` for an unknown sender, which may be temporary too.
pub(crate) fn admit(
    me: &LocalIdentity,
    cluster: &Cluster,
    from: &Identity,
    certificate: Option<&str>,
    purpose: RequestKind,
) -> Result<(), Status> {
    check_protocol(from)?;
    check_certificate(from, certificate)?;
    if !me.cluster.is_empty() && !from.cluster.is_empty() && me.cluster != from.cluster {
        let text = format!("node {} belongs to cluster {}, this is {}", from.name, from.cluster, me.cluster);
        return Err(Status::failed_precondition(text));
    }
    if purpose == RequestKind::Hello {
        return Ok(());
    }
    if me.cluster.is_empty() {
        return Err(Status::unavailable("this node has not joined a cluster yet"));
    }
    if from.cluster.is_empty() {
        return Err(Status::failed_precondition(format!(
            "node {} belongs to no cluster; let it join first",
            from.name
        )));
    }
    let Some(member) = cluster.member(from.node) else {
        return match purpose {
            RequestKind::Raft => Ok(()),
            RequestKind::Hello | RequestKind::Control | RequestKind::Messages => Err(Status::not_found(format!(
                "node {} ({}) is not known here; it is new, or was removed",
                from.node, from.name
            ))),
        };
    };
    if *member.name != *from.name {
        let text = format!("node {} is {}, not {}", from.node, member.name, from.name);
        return Err(Status::permission_denied(text));
    }
    match purpose {
        RequestKind::Hello | RequestKind::Raft => Ok(()),
        RequestKind::Control => check_incarnation(from, cluster, false),
        RequestKind::Messages => check_incarnation(from, cluster, true),
    }
}

/// Checks the request of a client that is not a node, such as `grpcurl`. It may only read, and its certificate must be
/// a current member's, because that of a removed node is still valid. Without TLS, the node listens only on loopback.
pub(crate) fn admit_tool(cluster: &Cluster, certificate: Option<&str>, method: GrpcMethod) -> Result<(), Status> {
    if let Some(name) = certificate
        && !cluster.members().values().any(|member| *member.name == *name)
    {
        let text = format!("the certificate is for {name}, which is not in this cluster; use a member's certificate");
        return Err(Status::permission_denied(text));
    }
    if !method.is_read_only() {
        let text = format!("only a node may call {method:?}, because it has side effects; use the HTTP API");
        return Err(Status::permission_denied(text));
    }
    Ok(())
}

/// Checks that the sender and this node have a protocol version in common.
pub(crate) fn check_protocol(from: &Identity) -> Result<(), Status> {
    let (theirs, ours) = (from.oldest_protocol..=from.protocol, OLDEST_PROTOCOL..=PROTOCOL_VERSION);
    if theirs.start() <= ours.end() && ours.start() <= theirs.end() {
        return Ok(());
    }
    let age = if theirs.start() > ours.end() { "new" } else { "old" };
    Err(Status::failed_precondition(format!(
        "node {} is too {age}: it speaks protocols {} to {}, this node {} to {}",
        from.name,
        theirs.start(),
        theirs.end(),
        ours.start(),
        ours.end()
    )))
}

/// Checks that the certificate matches the claimed node name. Without TLS there is no certificate, and all nodes are on
/// loopback.
pub(crate) fn check_certificate(from: &Identity, certificate: Option<&str>) -> Result<(), Status> {
    match certificate {
        Some(certified) if certified != from.name => Err(Status::unauthenticated(format!(
            "it claims to be node {}, but its certificate is for {certified}",
            from.name
        ))),
        Some(_) | None => Ok(()),
    }
}

fn check_incarnation(from: &Identity, cluster: &Cluster, carrying: bool) -> Result<(), Status> {
    let Some(member) = cluster.member(from.node) else { return Ok(()) };
    if from.incarnation < member.incarnation {
        let text =
            format!("node {} is now in incarnation {}, newer than {}", from.name, member.incarnation, from.incarnation);
        return Err(Status::failed_precondition(text));
    }
    if carrying && member.liveness == Liveness::Fenced && from.incarnation == member.incarnation {
        return Err(Status::failed_precondition(format!(
            "node {} is fenced in incarnation {}",
            from.name, from.incarnation
        )));
    }
    Ok(())
}

/// Counts and logs a rejection.
pub(crate) fn refused(from: &Identity, status: &Status) {
    count_refused("admission");
    tracing::debug!(node = from.node, name = %from.name, reason = status.message(), "cluster: rejected a request from another node");
}

/// The node that the client's certificate names.
pub(crate) fn certificate<T>(request: &Request<T>) -> Option<Arc<str>> {
    request.extensions().get::<ClientIdentity>().and_then(|caller| caller.certificate.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use placement::ClusterChange;
    use tonic::Code;

    fn cluster() -> Cluster {
        let mut cluster = Cluster::default();
        let founder = raft_store::member("fra-1", "fra", "127.0.0.1:7060");
        cluster.apply(&ClusterChange::Found { id: "blue".to_owned(), secret: [1; 32], founder });
        cluster.apply(&ClusterChange::Join(raft_store::member("lon-1", "lon", "127.0.0.2:7060")));
        let again = placement::Member { id: 2, ..raft_store::member("lon-1", "lon", "127.0.0.2:7060") };
        cluster.apply(&ClusterChange::Start(again));
        cluster
    }

    fn lon(incarnation: u64) -> Identity {
        Identity {
            protocol: PROTOCOL_VERSION,
            oldest_protocol: OLDEST_PROTOCOL,
            cluster: "blue".to_owned(),
            node: 2,
            name: "lon-1".to_owned(),
            incarnation,
        }
    }

    fn rejection(from: &Identity, certificate: Option<&str>, purpose: RequestKind) -> Result<(), Code> {
        let me = LocalIdentity { cluster: "blue".to_owned(), node: 1, incarnation: 1 };
        admit(&me, &cluster(), from, certificate, purpose).map_err(|status| status.code())
    }

    #[test]
    fn an_older_incarnation_may_only_speak_raft() {
        assert_eq!(rejection(&lon(2), None, RequestKind::Messages), Ok(()));
        assert_eq!(rejection(&lon(3), None, RequestKind::Messages), Ok(()), "the tables may be behind");
        for purpose in [RequestKind::Control, RequestKind::Messages] {
            assert_eq!(rejection(&lon(1), None, purpose), Err(Code::FailedPrecondition));
        }
        assert_eq!(rejection(&lon(1), None, RequestKind::Raft), Ok(()));
    }

    #[test]
    fn a_tool_may_only_read_and_needs_the_certificate_of_a_member() {
        let code = |name, method| admit_tool(&cluster(), Some(name), method).map_err(|status| status.code());
        assert_eq!(code("lon-1", GrpcMethod::ListCalls), Ok(()));
        assert_eq!(code("lon-1", GrpcMethod::HangUp), Err(Code::PermissionDenied));
        assert_eq!(code("ams-1", GrpcMethod::ListCalls), Err(Code::PermissionDenied));
    }

    #[test]
    fn a_fenced_incarnation_sends_no_messages() {
        let mut cluster = cluster();
        cluster.apply(&ClusterChange::Fence { node: 2, incarnation: 2, ends_drain: false });
        let me = LocalIdentity { cluster: "blue".to_owned(), node: 1, incarnation: 1 };
        admit(&me, &cluster, &lon(2), None, RequestKind::Messages).expect_err("fenced");
        admit(&me, &cluster, &lon(2), None, RequestKind::Control).expect("still heard");
        admit(&me, &cluster, &lon(3), None, RequestKind::Messages).expect("its next life is not fenced");
    }

    #[test]
    fn name_certificate_cluster_and_protocol_must_fit() {
        assert_eq!(rejection(&lon(2), Some("lon-1"), RequestKind::Raft), Ok(()));
        assert_eq!(rejection(&lon(2), Some("fra-1"), RequestKind::Hello), Err(Code::Unauthenticated));
        let other = Identity { cluster: "red".to_owned(), ..lon(2) };
        assert_eq!(rejection(&other, None, RequestKind::Raft), Err(Code::FailedPrecondition));
        let renamed = Identity { name: "lon-9".to_owned(), ..lon(2) };
        assert_eq!(rejection(&renamed, None, RequestKind::Raft), Err(Code::PermissionDenied));
        let newer = Identity { protocol: PROTOCOL_VERSION + 9, oldest_protocol: PROTOCOL_VERSION + 1, ..lon(2) };
        assert_eq!(rejection(&newer, None, RequestKind::Hello), Err(Code::FailedPrecondition));
        let bridging = Identity { protocol: PROTOCOL_VERSION + 9, ..lon(2) };
        assert_eq!(rejection(&bridging, None, RequestKind::Hello), Ok(()));
    }

    #[test]
    fn unknown_node_may_only_send_raft_requests() {
        let stranger = Identity { node: 9, name: "new-1".to_owned(), ..lon(1) };
        assert_eq!(rejection(&stranger, None, RequestKind::Raft), Ok(()));
        assert_eq!(rejection(&stranger, None, RequestKind::Control), Err(Code::NotFound));
    }
}
