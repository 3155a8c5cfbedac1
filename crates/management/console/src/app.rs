//! The state that all requests share.

use crate::access::MenuEntry;
use crate::form::UploadCache;
use crate::oidc::{IdentityProvider, OidcOptions};
use crate::throttle::SignInThrottle;
use control::{ControlPlane, Imports};
use parking_lot::Mutex;
use std::path::PathBuf;
use std::sync::Arc;

/// The parts of a node that the console uses.
pub struct NodeDependencies {
    /// The name of this node.
    pub node: String,
    /// The site of this node.
    pub site: String,
    /// The cluster's live state.
    pub control: Arc<dyn ControlPlane>,
    /// The replicated tables.
    pub tables: raft_store::Handle,
    /// The node's imports, whose limit is shared with the API.
    pub imports: Imports,
    /// Single sign-on for staff.
    pub oidc: Option<OidcOptions>,
    /// The address that customers open, if it differs from the console's.
    pub portal_url: Option<String>,
    /// Whether a token of node.toml has this name.
    pub is_reserved_token: Box<dyn Fn(&str) -> bool + Send + Sync>,
    /// The directory of the `tandem demo` that runs this node, if one does.
    pub demo: Option<PathBuf>,
}

pub(crate) struct App {
    pub(crate) options: NodeDependencies,
    pub(crate) menu: Vec<MenuEntry>,
    pub(crate) uploads: UploadCache,
    pub(crate) customer_uploads: UploadCache,
    /// What pages keep between requests, by type.
    pub(crate) page_state: Mutex<axum::http::Extensions>,
    /// The CSRF token of local users who need no login.
    pub(crate) local_csrf: String,
    /// The sessions that were started without a quorum.
    pub(crate) local_logins: Mutex<access::logins::LoginStore>,
    pub(crate) throttle: Mutex<SignInThrottle>,
    /// For the portal's own listener, whose clients must not be able to lock staff out.
    pub(crate) portal_throttle: Mutex<SignInThrottle>,
    /// Counts the requests for a new password, which must not keep anybody from signing in.
    pub(crate) reset_throttle: Mutex<SignInThrottle>,
    pub(crate) provider: Option<IdentityProvider>,
}
