//! Creates join tokens, and gives the cluster's keys to a host that presents one.
//!
//! A join token is stored as an API token whose role has no scope, so it expires, is listed and is revoked like one.

use crate::logins::{AuditedLoginEditor, random_secret};
use access::tokens::{ChangeStamp, Token, TokenChange, TokenChangeOutcome};
use api::{CreatedJoinToken, Enrolment, EnrolmentRequest, NewJoinToken, Problem, now, show_time};
use enrolment::{JoinToken, SigningCa};
use placement::{Cluster, Liveness};
use primitives::clock::Wall;
use raft_store::Handle;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;
use tokio::net::TcpStream;

const JOIN_TOKEN_ROLE: &str = "join";
/// The longest life of a join token: a week.
const MAX_JOIN_TOKEN_LIFETIME_MS: u64 = 7 * 86_400_000;
/// The timeout for resolving a new host's name and connecting to it.
const JOINING_HOST_CONNECT_TIMEOUT: Duration = Duration::from_secs(4);

/// What a node needs to admit others.
#[derive(Clone, Debug)]
pub struct NodeAdmissionSettings {
    /// This node's name.
    pub node: String,
    /// The host and port at which a new host reaches this node's API, which must use HTTPS.
    pub address: String,
    /// `[cluster.tls] ca`.
    pub ca: PathBuf,
    /// `[cluster.tls] ca_key`.
    pub ca_key: PathBuf,
    /// `[node] key_file`.
    pub key_file: Option<PathBuf>,
}

impl NodeAdmissionSettings {
    /// Creates a join token on behalf of the API token `by`.
    ///
    /// # Errors
    /// The lifetime is invalid, the CA cannot be read, or the cluster has no quorum.
    pub async fn create_token(
        &self,
        tables: &Handle,
        request: NewJoinToken,
        by: String,
    ) -> Result<CreatedJoinToken, Problem> {
        let lifetime = api::span_ms(request.expires.as_deref().unwrap_or("1h"));
        let lifetime = lifetime.filter(|ms| (1..=MAX_JOIN_TOKEN_LIFETIME_MS).contains(ms)).ok_or_else(|| {
            Problem::new(422, "this is not a lifetime of up to a week").field("expires").hint("write 30m, 12h or 7d")
        })?;
        let ((authority, _), secret, at) = (self.keys().await?, random_secret(), now());
        let hash = access::tokens::hash(secret.as_bytes());
        let (name, expires) = (format!("{JOIN_TOKEN_ROLE}-{}", &hash[..8]), Wall(at.0 + lifetime));
        let stored = Token {
            name: name.clone(),
            role: JOIN_TOKEN_ROLE.to_owned(),
            account: None,
            hash,
            created: ChangeStamp { at, by },
            expires: Some(expires),
            revoked: None,
        };
        if tables.submit(TokenChange::Create(stored)).await? != TokenChangeOutcome::Done {
            return Err(Problem::new(409, "the token cannot be stored").hint("revoke tokens that are no longer used"));
        }
        // The host will present it to this node, perhaps at once.
        tables.read_index().await?;
        let token =
            JoinToken { node: self.node.clone(), address: self.address.clone(), secret, ca: authority.certificate };
        Ok(CreatedJoinToken { token: token.encode(), name, expires: show_time(expires) })
    }

    /// Returns the cluster's keys to the host at `from`, and records that in the audit log.
    ///
    /// # Errors
    /// The token is not active, the name or address is in use, the host is unreachable, or the cluster has no quorum.
    pub async fn enrol(
        &self,
        tables: &Handle,
        request: EnrolmentRequest,
        from: Option<IpAddr>,
    ) -> Result<Enrolment, Problem> {
        // The first check spares the leader strangers' requests, and the second sees every revocation.
        token_name(tables, &request.secret)?;
        tables.read_index().await?;
        let (by, cluster) = (token_name(tables, &request.secret)?, tables.cluster());
        check_vacant(&cluster, &request)?;
        if request.is_listening {
            self.check_reachable(&request.address).await?;
        }
        let (authority, secrets_key) = self.keys().await?;
        let action = format!("Gave the cluster's keys to the new node {} at {}", request.name, request.address);
        AuditedLoginEditor { tables: tables.clone(), by, address: from }.record(&action).await;
        let others = cluster.members().values().filter(|member| *member.name != *request.name);
        let members = others.map(|member| member.mesh.to_string()).collect();
        Ok(Enrolment { ca_key: authority.key_pem(), ca: authority.trusted, secrets_key, members })
    }

    /// A node that the others cannot reach would become a member that never gets the tables.
    async fn check_reachable(&self, address: &str) -> Result<(), Problem> {
        let why = match tokio::time::timeout(JOINING_HOST_CONNECT_TIMEOUT, TcpStream::connect(address)).await {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "timed out".to_owned(),
        };
        let hint = "check --host-name and its DNS record, --public-address, and the firewall; nothing was installed";
        Err(Problem::new(422, format!("{} cannot reach this host at {address}: {why}", self.node)).hint(hint))
    }

    /// The CA and the key file as they are now, since an operator may have replaced either.
    async fn keys(&self) -> Result<(SigningCa, Option<String>), Problem> {
        let Self { ca, ca_key, key_file, .. } = self.clone();
        let read = move || -> Result<_, String> {
            let secrets = key_file.map(std::fs::read_to_string).transpose().map_err(|error| error.to_string())?;
            Ok((SigningCa::load(&ca, &ca_key).map_err(|error| error.to_string())?, secrets))
        };
        supervise::blocking(read)
            .await
            .map_err(|why| Problem::new(503, format!("the node cannot read its keys: {why}")))
    }
}

fn token_name(tables: &Handle, secret: &str) -> Result<String, Problem> {
    let tokens = tables.tokens();
    let state = match tokens.find(secret.as_bytes()).filter(|token| token.role == JOIN_TOKEN_ROLE) {
        Some(token) if token.is_active(now()) => return Ok(token.name.clone()),
        Some(token) if token.revoked.is_some() => "was revoked",
        Some(_) => "has expired",
        None => "is unknown",
    };
    Err(Problem::new(403, format!("the join token {state}")).hint("run `tandem cluster token` on a node for a new one"))
}

/// Refuses the name or address of a member, unless that failed member itself is being installed again.
fn check_vacant(cluster: &Cluster, request: &EnrolmentRequest) -> Result<(), Problem> {
    for member in cluster.members().values() {
        let (has_name, has_address) = (*member.name == *request.name, *member.mesh == *request.address);
        let is_reinstalled = has_name && has_address && member.liveness == Liveness::Fenced;
        if (has_name || has_address) && !is_reinstalled {
            let what = format!("the cluster already has the node {} at {}", member.name, member.mesh);
            return Err(Problem::new(409, what).hint("choose another name and address, or remove that node first"));
        }
    }
    Ok(())
}
