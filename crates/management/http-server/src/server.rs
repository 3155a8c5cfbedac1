//! The HTTP server's lifecycle: bind, serve and shut down.

use crate::Error;
use crate::auth::{Authenticator, Token};
use crate::connection::{
    ActivityGuard, BoundedListener, ClientActivity, Connection, EventStreamMarker, HEADER_TIMEOUT, MAX_CONNECTIONS,
    MAX_EVENT_STREAMS,
};
use crate::https::{ReloadableTlsConfig, TlsOptions};
use crate::peer::{Peer, client_address, is_forwarded_https};
use crate::quotas::{AccountQuotas, MAX_CONCURRENT_CUSTOMER_REQUESTS, QuotaPermit};
use crate::recorder::MetricsRecorder;
use crate::routes::{AppState, EventStreamSlots, IMPORT_TIMEOUT, LIVENESS_BODY, router};
use api::Problem;
use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::http::{HeaderMap, Method, Request, header};
use axum::response::{IntoResponse, Redirect, Response};
use control::ControlPlane;
use control::Imports;
use futures_util::future::join_all;
use http_body::{Frame, SizeHint};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::graceful::{GracefulShutdown, Watcher};
use primitives::ip::IpNetwork;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tower::ServiceExt as _;

/// How often pending metric samples are aggregated.
const METRICS_UPKEEP_INTERVAL: Duration = Duration::from_secs(5);
/// How long in-flight responses may take after shutdown starts.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(2);
/// The TLS handshake timeout.
const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The most concurrent requests, excluding health checks. The remaining connections can be evicted for new ones, so
/// health checks always get through.
const MAX_CONCURRENT_REQUESTS: usize = 192;
const _: () =
    assert!(MAX_CONCURRENT_REQUESTS + MAX_EVENT_STREAMS < MAX_CONNECTIONS, "there must be some that can be given up");
const _: () = assert!(MAX_CONCURRENT_CUSTOMER_REQUESTS < MAX_CONCURRENT_REQUESTS, "some must be left for the provider");
/// The idle timeout of a connection. It is longer than the slowest response may take.
const IDLE_TIMEOUT: Duration = Duration::from_secs(IMPORT_TIMEOUT.as_secs() + 30);

/// `[http]` of node.toml.
#[derive(Clone, Debug)]
pub struct Options {
    /// Where to listen.
    pub listen: SocketAddr,
    /// The API tokens. Without any, the listener must be on loopback and every local client has full access.
    pub tokens: Vec<Token>,
    /// The certificate, if the server uses HTTPS.
    pub tls: Option<TlsOptions>,
    /// The reverse proxies whose `X-Forwarded-For` names the client.
    pub trusted_proxies: Vec<IpNetwork>,
    /// A second listener, for customers only.
    pub portal: Option<PortalOptions>,
}

/// `[http.portal]` of node.toml.
#[derive(Clone, Debug)]
pub struct PortalOptions {
    /// Where to listen.
    pub listen: SocketAddr,
    /// The address that customers open, for their invitations.
    pub url: Option<String>,
    /// The certificate, if this listener uses HTTPS.
    pub tls: Option<TlsOptions>,
}

impl Options {
    /// Plain HTTP without tokens, proxies or a second listener.
    #[must_use]
    pub const fn new(listen: SocketAddr) -> Self {
        Self { listen, tokens: Vec::new(), tls: None, trusted_proxies: Vec::new(), portal: None }
    }

    /// Validates everything that can be checked before binding.
    ///
    /// # Errors
    /// Fails for a non-loopback listener without a token, a token that is too short or has invalid scopes, or an
    /// unusable certificate.
    pub fn check(&self) -> Result<(), Error> {
        self.access().map(drop)
    }

    fn access(&self) -> Result<ReloadHandle, Error> {
        let load = |section, tls: Option<&TlsOptions>| {
            tls.map(|tls| ReloadableTlsConfig::load(section, tls).map(Arc::new)).transpose()
        };
        Ok(ReloadHandle {
            https: load("http.tls", self.tls.as_ref())?,
            portal_https: load("http.portal.tls", self.portal.as_ref().and_then(|portal| portal.tls.as_ref()))?,
            guard: Arc::new(
                Authenticator::new(self.listen, &self.tokens)?.behind_proxies(!self.trusted_proxies.is_empty()),
            ),
        })
    }
}

/// The bound port. It is bound before the rest of the node starts, so a port conflict is reported early.
pub struct Listener {
    listener: TcpListener,
    listen: SocketAddr,
    access: ReloadHandle,
    portal: Option<TcpListener>,
    portal_url: Option<Arc<str>>,
    proxies: Arc<[IpNetwork]>,
}

/// A handle for reloading the tokens and the certificate while the server runs.
#[derive(Clone)]
pub struct ReloadHandle {
    guard: Arc<Authenticator>,
    https: Option<Arc<ReloadableTlsConfig>>,
    portal_https: Option<Arc<ReloadableTlsConfig>>,
}

impl ReloadHandle {
    /// Replaces all tokens.
    ///
    /// # Errors
    /// As [`Options::check`]. The old tokens then remain in use.
    pub fn renew_tokens(&self, tokens: &[Token]) -> Result<(), Error> {
        self.guard.renew(tokens)
    }

    /// Reloads the certificate files, if any. Open connections are unaffected.
    ///
    /// # Errors
    /// As [`Options::check`]. The old certificate then remains in use.
    pub fn renew_certificate(&self) -> Result<(), Error> {
        self.https.as_ref().map_or(Ok(()), |https| https.renew())
    }

    /// The same for the portal's listener.
    ///
    /// # Errors
    /// As [`ReloadHandle::renew_certificate`].
    pub fn renew_portal_certificate(&self) -> Result<(), Error> {
        self.portal_https.as_ref().map_or(Ok(()), |https| https.renew())
    }
}

/// Also returns the address, with the assigned port if 0 was requested.
async fn bind(section: &'static str, listen: SocketAddr) -> Result<(TcpListener, SocketAddr), Error> {
    let bound = TcpListener::bind(listen).await.and_then(|listener| listener.local_addr().map(|at| (listener, at)));
    bound.map_err(|source| Error::Bind { section, listen, source })
}

impl Listener {
    /// Binds the port. Clients that connect wait until [`Server::serve`].
    ///
    /// # Errors
    /// As [`Options::check`], or if the port is in use.
    pub async fn bind(options: &Options) -> Result<Self, Error> {
        let access = options.access()?;
        let (listener, listen) = bind("http", options.listen).await?;
        let (portal, portal_url) = match &options.portal {
            Some(portal) => (Some(bind("http.portal", portal.listen).await?.0), portal.url.as_deref().map(Arc::from)),
            None => (None, None),
        };
        Ok(Self { listener, listen, access, portal, portal_url, proxies: options.trusted_proxies.as_slice().into() })
    }

    /// The handle for later reloads.
    #[must_use]
    pub fn access(&self) -> ReloadHandle {
        self.access.clone()
    }

    /// Creates a server that serves all routes on this port.
    #[must_use]
    pub fn server(
        self,
        control: Arc<dyn ControlPlane>,
        tables: raft_store::Handle,
        recorder: MetricsRecorder,
    ) -> Server {
        let (server, opening) = self.early(recorder);
        opening.open(control, tables, Imports::default(), None);
        server
    }

    /// Creates a server that answers liveness checks at once, while API requests wait until the node is up. The node
    /// may have to wait for its cluster, and must not be killed meanwhile.
    #[must_use]
    pub fn early(self, recorder: MetricsRecorder) -> (Server, PendingServer) {
        let Self { listener, listen, access: ReloadHandle { guard, https, portal_https }, portal, portal_url, proxies } =
            self;
        if guard.is_open() {
            tracing::warn!(%listen, "http: no token is set, so every local user has full access to the API");
        }
        let (opened, open) = watch::channel(None);
        let portal_guard = portal.as_ref().map(|_| Arc::new(Authenticator::portal(listen)));
        let opening = PendingServer {
            opened,
            portal_guard: portal_guard.clone(),
            portal_url,
            recorder: recorder.clone(),
            guard: Arc::clone(&guard),
        };
        let front = ConnectionContext {
            open,
            guard,
            https,
            proxies,
            requests: Arc::new(Semaphore::new(MAX_CONCURRENT_REQUESTS)),
            shares: Arc::default(),
        };
        // Its own connections and request slots keep a flood of customers from locking staff out.
        let portal = portal.zip(portal_guard).map(|(listener, guard)| {
            let requests = Arc::new(Semaphore::new(MAX_CONCURRENT_REQUESTS));
            ListenerWithConnections::new(
                listener,
                ConnectionContext { guard, https: portal_https, requests, ..front.clone() },
            )
        });
        let ports = std::iter::once(ListenerWithConnections::new(listener, front)).chain(portal).collect();
        (Server { listening: Some(ListenerSet { ports, ending: GracefulShutdown::new() }), listen, recorder }, opening)
    }
}

/// The handle that enables the full API on a server that so far answers only liveness checks.
pub struct PendingServer {
    opened: watch::Sender<Option<Routers>>,
    recorder: MetricsRecorder,
    guard: Arc<Authenticator>,
    portal_guard: Option<Arc<Authenticator>>,
    portal_url: Option<Arc<str>>,
}

impl PendingServer {
    /// Recognises the names of the tokens in node.toml, also after a reload.
    #[must_use]
    pub fn reserved_names(&self) -> Box<dyn Fn(&str) -> bool + Send + Sync> {
        let guard = Arc::clone(&self.guard);
        Box::new(move |name| guard.has_name(name))
    }

    /// Starts serving all routes. `pages` gets the requests outside the API, each with a [`Peer`] as an extension, and
    /// authenticates them itself.
    pub fn open(
        self,
        control: Arc<dyn ControlPlane>,
        tables: raft_store::Handle,
        imports: Imports,
        pages: Option<Router>,
    ) {
        let Self { opened, recorder, guard, portal_guard, portal_url } = self;
        let state =
            AppState { control, tables, recorder, guard, imports, streams: EventStreamSlots::default(), portal_url };
        let portal_api = portal_guard.map(|guard| router(AppState { guard, ..state.clone() })).unwrap_or_default();
        // Sending fails only if the server has already stopped.
        let _ = opened.send(Some(Routers { api: router(state), portal_api, pages }));
    }
}

#[derive(Clone)]
struct Routers {
    api: Router,
    portal_api: Router,
    pages: Option<Router>,
}

/// An HTTP server that is ready to serve.
pub struct Server {
    /// `None` once the server has stopped.
    listening: Option<ListenerSet>,
    listen: SocketAddr,
    recorder: MetricsRecorder,
}

struct ListenerSet {
    ports: Vec<ListenerWithConnections>,
    ending: GracefulShutdown,
}

/// One listener and its open connections.
struct ListenerWithConnections {
    listener: BoundedListener,
    connections: JoinSet<()>,
    front: ConnectionContext,
}

impl ListenerWithConnections {
    fn new(listener: TcpListener, front: ConnectionContext) -> Self {
        Self { listener: BoundedListener::new(listener, IDLE_TIMEOUT), connections: JoinSet::new(), front }
    }
}

impl Server {
    /// The listening address, with the assigned port if 0 was requested.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.listen
    }

    /// Serves until `stop` completes, then allows in-flight responses up to two seconds.
    ///
    /// After a panic it can be called again: the port stays bound, and open connections are served meanwhile.
    pub async fn serve(&mut self, stop: impl Future<Output = ()> + Send + 'static) {
        let Some(ListenerSet { ports, ending }) = &mut self.listening else { return };
        tokio::select! {
            _ = join_all(ports.iter_mut().map(|port| welcome(port, ending))) => {}
            () = upkeep(self.recorder.clone()) => {}
            () = stop => {}
        }
        let Some(ListenerSet { ports, ending }) = self.listening.take() else { return };
        // Closes the listeners.
        let connections: Vec<_> = ports.into_iter().map(|port| port.connections).collect();
        if timeout(SHUTDOWN_GRACE, ending.shutdown()).await.is_err() {
            tracing::debug!("http: the node is shutting down; aborting the responses that are still in progress");
        }
        drop(connections);
    }
}

/// The accept loop.
async fn welcome(
    ListenerWithConnections { listener, connections, front }: &mut ListenerWithConnections,
    ending: &GracefulShutdown,
) {
    loop {
        let connection = listener.accept().await;
        while connections.try_join_next().is_some() {}
        connections.spawn(front.clone().answer(connection, ending.watcher()));
    }
}

/// The state shared by all connections.
#[derive(Clone)]
struct ConnectionContext {
    open: watch::Receiver<Option<Routers>>,
    guard: Arc<Authenticator>,
    https: Option<Arc<ReloadableTlsConfig>>,
    proxies: Arc<[IpNetwork]>,
    requests: Arc<Semaphore>,
    shares: Arc<AccountQuotas>,
}

impl ConnectionContext {
    /// Serves one connection until it ends or is evicted.
    async fn answer(self, connection: Connection, ending: Watcher) {
        let guest = Arc::clone(connection.guest());
        let answering = async {
            let Some(https) = self.https.clone() else { return self.serve(connection, &guest, true, ending).await };
            match timeout(HEADER_TIMEOUT, connection.begins_tls()).await {
                Ok(Ok(true)) => match timeout(TLS_HANDSHAKE_TIMEOUT, https.accept(connection)).await {
                    Ok(Ok(private)) => self.serve(private, &guest, true, ending).await,
                    Ok(Err(error)) => tracing::debug!(%error, "http: TLS handshake failed"),
                    Err(_) => {}
                },
                Ok(Ok(false)) => self.serve(connection, &guest, false, ending).await,
                Ok(Err(_)) | Err(_) => {}
            }
        };
        tokio::select! {
            () = answering => {}
            () = guest.has_to_leave() => {}
        }
    }

    async fn serve(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        guest: &Arc<ClientActivity>,
        is_private: bool,
        ending: Watcher,
    ) {
        let service = service_fn(|request: Request<Incoming>| {
            let (front, guest) = (self.clone(), Arc::clone(guest));
            async move {
                let (response, held) = front.respond(request.map(Body::new), &guest, is_private).await;
                Ok::<_, Infallible>(response.map(|body| Body::new(GuardedBody { body, held })))
            }
        });
        let mut http = http1::Builder::new();
        // hyper's header timeout would start while a slow client is still reading the previous response, so
        // `Connection` has its own.
        http.timer(TokioTimer::new()).header_read_timeout(None);
        if let Err(error) = ending.watch(http.serve_connection(TokioIo::new(stream), service)).await {
            tracing::debug!(%error, "http: a connection ended");
        }
    }

    fn peer(&self, guest: &ClientActivity, headers: &HeaderMap) -> Peer {
        Peer {
            address: client_address(guest.address(), headers, &self.proxies),
            is_https: self.https.is_some() || is_forwarded_https(headers),
            is_trusted: self.guard.trusts(headers),
            is_portal: self.guard.is_portal(),
        }
    }

    /// Returns the response and the guard to hold until it is sent. Health checks need no request slot, and a
    /// connection that sends only those is evicted like an idle one.
    async fn respond(
        mut self,
        mut request: Request<Body>,
        guest: &Arc<ClientActivity>,
        is_private: bool,
    ) -> (Response, Option<RequestGuard>) {
        let path = request.uri().path();
        let is_health = matches!(path, "/healthz" | "/readyz");
        if !is_private && !is_health {
            return (insist_on_https(&request), None);
        }
        let place = Arc::clone(&self.requests).try_acquire_owned().ok().filter(|_| !is_health);
        if place.is_none() && !is_health {
            let many = Problem::new(503, format!("{MAX_CONCURRENT_REQUESTS} requests are already in progress"))
                .hint("try again soon");
            return (many.into_response(), None);
        }
        let share = QuotaPermit::new(Arc::clone(&self.shares));
        let mut held = place.map(|place| RequestGuard { asking: guest.asks(), place: Some((place, share.clone())) });
        guest.rests();
        let router = self.open.borrow_and_update().clone();
        let router = match (router, path) {
            (Some(router), _) => Some(router),
            (None, "/healthz") => return (LIVENESS_BODY.into_response(), held),
            (None, "/readyz") => None,
            (None, _) => self.open.wait_for(Option::is_some).await.ok().and_then(|router| router.clone()),
        };
        let is_api = is_health
            || matches!(path, "/metrics" | "/api")
            || ["/api/", "/provision/"].iter().any(|it| path.starts_with(it));
        let peer = self.peer(guest, request.headers());
        request.extensions_mut().insert(peer);
        let router = router.map(|Routers { api, portal_api, pages }| {
            pages.filter(|_| !is_api).unwrap_or(if peer.is_portal { portal_api } else { api })
        });
        request.extensions_mut().insert(share);
        let response = match router {
            Some(router) => match supervise::catch_panic("http", router.oneshot(request)).await {
                Some(Ok(response)) => response,
                None => Problem::new(500, "internal error").hint("see the node's log").into_response(),
            },
            None => Problem::new(503, "the node is starting").into_response(),
        };
        if let Some(held) = held.as_mut().filter(|_| response.extensions().get::<EventStreamMarker>().is_some()) {
            held.place = None;
        }
        (response, held)
    }
}

/// A request slot, and the connection's protection from eviction.
struct RequestGuard {
    #[allow(dead_code, reason = "held as long as there is something to send")]
    asking: ActivityGuard,
    #[allow(dead_code, reason = "as above")]
    place: Option<(OwnedSemaphorePermit, QuotaPermit)>,
}

/// A response body that holds its guard until it is sent.
struct GuardedBody {
    body: Body,
    #[allow(dead_code, reason = "held as long as there is something to send")]
    held: Option<RequestGuard>,
}

impl HttpBody for GuardedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Self::Data>, Self::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

async fn upkeep(recorder: MetricsRecorder) {
    let mut clock = tokio::time::interval(METRICS_UPKEEP_INTERVAL);
    loop {
        clock.tick().await;
        recorder.upkeep();
    }
}

/// Redirects a browser. A program gets an error, so that it does not keep sending its token in the clear.
fn insist_on_https(request: &Request<Body>) -> Response {
    let text = |name: header::HeaderName| request.headers().get(name)?.to_str().ok();
    let is_browser =
        request.method() == Method::GET && text(header::ACCEPT).is_some_and(|it| it.starts_with("text/html"));
    // Behind a proxy that ends TLS, the redirect would loop.
    let host = text(header::HOST).filter(|_| is_browser && !is_forwarded_https(request.headers()));
    match host {
        Some(host) => Redirect::temporary(&format!("https://{host}/")).into_response(),
        None => Problem::new(400, "this port requires HTTPS").hint("begin the address with https://").into_response(),
    }
}
