//! `tandem node`: the composition root. Everything is checked first, then bound, then started.

use crate::allocator;
use crate::cluster_runtime::{self, ClusterRuntime};
use crate::config::{Config, ConfigFileError};
use crate::fast_path;
use crate::host_checks::{self, is_here};
use crate::limits;
use crate::logging;
use crate::reload::{ReloadSignal, Reloader};
use crate::watchdog;
use anyhow::Context as _;
use clap::Args;
use cli::output::print_line;
use control::{Control, HostMonitor, ServiceOptions, Services};
use http_server::{Listener, MetricsRecorder, PendingServer};
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use supervise::{ServiceSpec, Tree};
use switch::{Node, transport};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// `tandem node`
#[derive(Args)]
pub(crate) struct NodeArguments {
    /// The node's configuration file.
    #[arg(short, long, default_value = "/etc/tandem/node.toml", value_name = "FILE")]
    config: PathBuf,
    /// Validate the configuration and exit.
    #[arg(long)]
    check: bool,
    /// Log format.
    #[arg(long, value_enum, default_value = "text", value_name = "FORMAT")]
    log: logging::LogFormat,
}

/// The descriptors that a node needs besides those for media.
const NON_MEDIA_DESCRIPTORS: u64 = 1_000;
/// How long calls may take to clear at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a starting node listens for stray RTP sent to the previous process's ports: three typical packet intervals.
const STRAY_RTP_WINDOW: Duration = Duration::from_millis(60);

/// Runs until SIGTERM or Ctrl-C, then until its calls have moved or ended, for at most `[node] drain_seconds`. Exits
/// with 1 if the node itself failed.
///
/// # Errors
/// Fails if the file is invalid, a port is in use, a store is damaged, or the cluster rejects the node.
pub(crate) fn run(arguments: NodeArguments) -> anyhow::Result<ExitCode> {
    let mut config = Config::load(&arguments.config)?;
    let _trial = if arguments.check { config.with_trial_certificate()? } else { None };
    // A full disk must not keep a node with a valid certificate from starting; the reload service reports the error.
    if let Some(certificate) = config.own_certificate()
        && let Err(error) = certificate.renew(api::now())
        && !certificate.files.cert.exists()
    {
        return Err(error).context("cannot issue the certificate of [cluster.tls]");
    }
    config.find_files(&arguments.config)?;
    let http = http_options(&config);
    http.check().map_err(|error| ConfigFileError::found(&arguments.config, "http.tokens", error.to_string()))?;
    let warnings = warnings(&arguments.config, &config);
    if arguments.check {
        return check(&arguments.config, &config, &warnings);
    }
    if let Some(file) = config.node.ca_file() {
        net::certificates::trust::add_private(file.certificates()?);
    }
    allocator::configure();
    kv_store::budget::set_budget(config.node.store_megabytes);
    let mut relay = media(&config);
    let unshared = fast_path::share_sockets(config.media.shared_sockets, &mut relay).map_err(|error| {
        let text = format!("[media] shared_sockets is set, but is unavailable: {error}");
        ConfigFileError::found(&arguments.config, "media.shared_sockets", text)
    })?;
    let fast_path = fast_path::FastPathStatus::load(config.media.kernel, &relay).map_err(|error| {
        let text = format!("[media] kernel is \"required\", but the kernel fast path is unavailable: {error}");
        ConfigFileError::found(&arguments.config, "media.kernel", text)
    })?;
    // Dropped last, so that all shutdown messages are written.
    let log = logging::start(arguments.log);
    warnings.iter().for_each(|line| tracing::warn!("{line}"));
    check_files(&relay);
    let runtime = allocator::runtime().enable_all().thread_name("tandem").build()?;
    let ended = runtime.block_on(serve(&arguments.config, &config, http, fast_path, relay.shared_sockets, unshared));
    // A thread blocked on disk or network must not delay the exit.
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    drop(log);
    limits::leave(ended.unwrap_or_else(|error| crate::failed(&error)))
}

/// Warnings about settings that are valid but probably unintended.
fn warnings(path: &Path, config: &Config) -> Vec<String> {
    let mut all: Vec<String> = config.not_yet().iter().map(|line| format!("{}: {line}", path.display())).collect();
    all.extend(config.doubts(path).iter().map(ToString::to_string));
    all.extend(config.stir.warnings());
    all.extend(host_checks::read_only_directories(config).iter().map(|found| format!("{}; {}", found.what, found.fix)));
    // Only one local address can be used behind one public address; see [`relay::Options::advertise`].
    let unused = media(config).unused().iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    if !unused.is_empty() {
        let why = "the same address would be advertised for all; give `advertise` one public address per media address";
        all.push(format!("{}: [media] address: {unused} cannot be used, since {why}", path.display()));
    }
    all
}

/// Performs the startup checks with the same exit code, without binding or writing anything.
fn check(path: &Path, config: &Config, warnings: &[String]) -> anyhow::Result<ExitCode> {
    check_options(path, config)?;
    warnings.iter().for_each(|line| print_line(&format!("warning: {line}")));
    for ip in config.own_addresses().into_iter().filter(|ip| !is_here(*ip)) {
        print_line(&format!(
            "{}: {ip} is not an address of this machine; the node waits at startup until it is",
            path.display()
        ));
    }
    print_line(&format!("{}: valid", path.display()));
    Ok(ExitCode::SUCCESS)
}

/// Loads the certificates, and checks the cluster's settings.
///
/// # Errors
/// The node would not start.
pub(crate) fn check_options(path: &Path, config: &Config) -> anyhow::Result<()> {
    let mesh = options(config).with_context(|| path.display().to_string())?.mesh;
    mesh.map_or(Ok(()), |mesh| mesh.check()).with_context(|| format!("{}: [cluster]", path.display()))
}

fn http_options(config: &Config) -> http_server::Options {
    let cluster = config.own_certificate().map(|own| http_server::ClusterCertificate {
        server_name: mesh::certs::dns_name(&config.node.name),
        cert: own.files.cert,
        key: own.files.key,
    });
    let tls = config.http.tls.clone().map(|tls| http_server::TlsOptions { cert: tls.cert, key: tls.key, cluster });
    let portal = config.http.portal.clone().map(|portal| http_server::PortalOptions {
        listen: portal.listen,
        url: portal.url,
        tls: portal.tls.map(|tls| http_server::TlsOptions { cert: tls.cert, key: tls.key, cluster: None }),
    });
    http_server::Options {
        listen: config.http.listen,
        tokens: tokens(config),
        tls,
        trusted_proxies: config.trusted_proxies(),
        portal,
    }
}

/// The API tokens configured in `[http] tokens`.
pub(crate) fn tokens(config: &Config) -> Vec<http_server::Token> {
    let token = |token: &crate::config::ApiTokenConfig| http_server::Token {
        name: token.name.clone(),
        token: token.token.clone(),
        scopes: token.scopes.clone(),
    };
    config.http.tokens.iter().map(token).collect()
}

/// Warns at startup about a low descriptor limit, which would otherwise show only later as rejected calls.
fn check_files(relay: &relay::Options) {
    let allowed = limits::raise_open_files();
    let needed = relay.descriptors() + NON_MEDIA_DESCRIPTORS;
    if allowed < needed {
        tracing::warn!(
            allowed,
            needed,
            "the limit of open files is below what the media ports need; raise it (LimitNOFILE=) or narrow [media] ports"
        );
    }
}

fn media(config: &Config) -> relay::Options {
    let [first, last] = config.media.ports;
    if config.media.addresses().is_empty() {
        // A witness without `[media]`: this relay opens no socket and starts no thread.
        let unused = relay::Options::new(vec![Ipv4Addr::LOCALHOST.into()], first..=first + 3);
        return relay::Options { still: true, ..unused };
    }
    let mut options = relay::Options::new(config.media.addresses(), first..=last);
    options.advertise = config.media.advertised();
    options.latch_from = config.latch_from();
    (options.dscp, options.video_dscp) = (config.media.dscp.0, config.media.video_dscp.0);
    options.local = config.local_networks();
    let since_1970 = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    options.start = usize::try_from(since_1970.subsec_nanos()).unwrap_or(0);
    options.listens = STRAY_RTP_WINDOW;
    if let Some(workers) = config.media.workers {
        options.workers = workers;
    }
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let engine_cores = config.media.engine_cores.unwrap_or(cores as f64 / 2.0);
    // With the budget spent, each thread is then busy at most two thirds of the time and packets do not queue up.
    options.engine_workers = ((engine_cores * 1.5).ceil() as usize).max(1);
    options.budget = transcoder::CpuBudget::of_cores(engine_cores).into();
    if !transcoder::Codec::Opus.is_available() {
        tracing::info!("media: libopus.so.0 is not installed, so this node cannot transcode Opus");
    }
    options
}

fn options(config: &Config) -> anyhow::Result<switch::NodeOptions> {
    let workers = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    Ok(switch::NodeOptions {
        name: config.node.name.clone(),
        site: config.node.site.clone(),
        data_dir: config.node.data_dir.clone(),
        keys: config.node.keys().map_err(anyhow::Error::msg)?,
        sip: sip_options(config, workers)?,
        media: media(config),
        clear_keys: config.media.clear_keys,
        destinations: config.destinations(),
        name_servers: Vec::new(),
        mesh: config.cluster.listen.map(|listen| mesh_options(config, listen)).transpose()?,
        ladder: config.ladder.options(),
        file_every: config.records.file_every(),
        hep: config.hep.as_ref().map(crate::config::HepConfig::options),
        otlp: config.otlp.as_ref().map(crate::config::OtlpConfig::options),
        stir: config.stir.options(),
        environment: switch::Environment::default(),
    })
}

/// Builds the SIP transport options, loading the certificates.
fn sip_options(config: &Config, workers: usize) -> Result<transport::ListenerOptions, transport::Error> {
    let (sip, tls) = (&config.sip, config.sip.tls.table());
    let files = |tls: &crate::config::SipTls| transport::tls::TlsFiles {
        cert: tls.cert.clone(),
        key: tls.key.clone(),
        client_ca: tls.client_ca.clone(),
        gateway_ca: tls.gateway_ca.clone(),
        pinned: tls.pinned.clone(),
        request_certificate: tls.request_certificate.clone(),
        name: tls.name.clone(),
    };
    Ok(transport::ListenerOptions {
        udp: sip.udp.clone(),
        tcp: sip.tcp.clone(),
        tls: tls.map(|tls| tls.listen.clone()).unwrap_or_default(),
        ws: sip.ws.clone(),
        wss: sip.wss.clone(),
        certificates: tls.map(|tls| transport::tls::Certificates::load(files(tls))).transpose()?,
        advertise: sip.advertise.addresses().to_vec(),
        balancers: config.balancers(),
        dscp: sip.dscp.0,
        workers,
    })
}

/// Builds the mesh options, loading the certificates.
fn mesh_options(config: &Config, listen: SocketAddr) -> Result<mesh::Options, mesh::Error> {
    let read = |tls: &crate::config::ClusterTls| {
        let files = mesh::TlsFiles { ca: tls.ca.clone(), cert: tls.cert.clone(), key: tls.key.clone() };
        mesh::Certificates::load(files, &config.node.name)
    };
    Ok(mesh::Options {
        join: config.cluster.seeds(),
        tls: config.cluster.tls.as_ref().map(read).transpose()?,
        witness: config.node.witness,
        mesh: config.cluster.advertised().unwrap_or_else(|| listen.to_string()),
        http: config.http.listen.to_string(),
        ..mesh::Options::new(&config.node.name, &config.node.site, listen)
    })
}

/// The metrics recorder; a no-op one if `TANDEM_METRICS` is `off`, as in the benchmark.
fn recorder(node: &str, site: &str) -> anyhow::Result<MetricsRecorder> {
    if std::env::var("TANDEM_METRICS").is_ok_and(|wanted| wanted == "off") {
        tracing::warn!("TANDEM_METRICS=off: this node records no metrics, so its alerts do not work");
        return Ok(MetricsRecorder::aside(node, site)?);
    }
    Ok(MetricsRecorder::install(node, site)?)
}

async fn serve(
    file: &Path,
    config: &Config,
    http: http_server::Options,
    fast_path: fast_path::FastPathStatus,
    shared_sockets: Option<Arc<relay::SharedSockets>>,
    unshared: Option<api::Finding>,
) -> anyhow::Result<u8> {
    // Install handlers first: as PID 1 in a container, the process gets no signal that it has no handler for
    // (pid_namespaces(7)).
    let (mut signals, hangup) = (ShutdownSignals::new()?, ReloadSignal::new()?);
    let recorder = recorder(&config.node.name, &config.node.site)?;
    let (listener, mut options) = (Listener::bind(&http).await?, options(config)?);
    (options.media.kernel, options.media.shared_sockets) = (fast_path.report(), shared_sockets);
    let cluster =
        options.mesh.as_ref().map(|_| ClusterRuntime::start(cluster_runtime::MAIN_RUNTIME_HANG_TIMEOUT)).transpose()?;
    if let Some((mesh, cluster)) = options.mesh.as_mut().zip(cluster.as_ref()) {
        mesh.runtime = cluster.handle();
    }
    let machine = machine(file, config, &options, fast_path, unshared);
    let machine = Arc::new(machine.with_diagnostic_sources(ProcessDiagnostics(recorder.clone())));
    let lists = crate::stir_lists::StirTrustLists::open(config, Arc::clone(&options.stir.service))?;
    // Reload certificates even while the node waits for its cluster, since an expired one may be the cause.
    let renewal = Reloader::new(file, config, listener.access(), &options, Arc::clone(&lists), Arc::clone(&machine))?;
    let drain_seconds = renewal.drain_seconds();
    let (server, opening) = listener.early(recorder);
    let address = server.address();
    let http = ServiceSpec::graceful("http", SHUTDOWN_TIMEOUT, server, |mut server, shutdown| async move {
        server.serve(shutdown.requested()).await;
    });
    let tree = Tree::default();
    let mut process = vec![http, renewal.service(hangup), ServiceSpec::new("log", (), |_| logging::watch())];
    process.extend(options.media.kernel.clone().map(fast_path::service));
    process.extend(lists.service());
    let process = tree.start(process).await;
    #[cfg(debug_assertions)]
    tree.start(vec![panic_injection(&tree)?]).await;
    let starting =
        Services::start_node::<anyhow::Error>(tree, options, service_options(config, machine), signals.next());
    let Some((mut node, services)) = starting.await? else {
        tracing::info!("shutdown: signal received before joining the cluster; exiting");
        return Ok(0);
    };
    open_http(opening, config, services.control(), &node.components().tables);
    watchdog::start()?;
    tracing::info!(node = %config.node.name, site = %config.node.site, http = %address, "takes calls");
    if let Some(ended) = until_signalled(&mut node, &mut signals, &drain_seconds).await {
        services.stop(async {}).await;
        return ended;
    }
    services.stop(node.stop(SHUTDOWN_TIMEOUT)).await;
    process.stop().await;
    Ok(0)
}

/// This process's part of `tandem doctor --bundle`.
struct ProcessDiagnostics(MetricsRecorder);

impl control::DiagnosticSources for ProcessDiagnostics {
    fn recent_log(&self) -> String {
        logging::recent_lines()
    }

    fn render_metrics(&self, samples: Vec<control::MetricSample>) -> String {
        self.0.render(samples)
    }
}

fn machine(
    file: &Path,
    config: &Config,
    options: &switch::NodeOptions,
    fast_path: fast_path::FastPathStatus,
    unshared: Option<api::Finding>,
) -> HostMonitor {
    let (file, config) = (file.to_owned(), config.clone());
    let (key, files) = (options.keys.fingerprint(), options.media.descriptors() + NON_MEDIA_DESCRIPTORS);
    HostMonitor::new(&config.node.data_dir).with_checks(move || {
        let mut diagnosis = host_checks::run(&file, &config, key.as_deref());
        diagnosis
            .findings
            .extend(host_checks::open_files(files).into_iter().chain(fast_path.finding()).chain(unshared.clone()));
        diagnosis
    })
}

fn node_settings(config: &Config) -> control::NodeStorageSettings {
    control::NodeStorageSettings {
        cdr_keep_days: config.records.keep_days,
        cdr_mask_days: config.records.mask_days,
        recording_keep_days: config.recording.keep_days,
        sinks: config.records.sink.iter().map(|sink| sink.name().to_owned()).collect(),
        bucket: config.recording.s3.clone(),
    }
}

fn service_options(config: &Config, machine: Arc<HostMonitor>) -> ServiceOptions<'_> {
    ServiceOptions {
        machine,
        history: config.records.history_options(&config.node.data_dir),
        events: control::EventStorage::Disk(config.node.data_dir.join("events")),
        settings: node_settings(config),
        admission: config.admission(),
        recording: &config.recording,
        backup: config.backup.as_ref(),
        sinks: &config.records.sink,
        search_sink: config.records.search_sink.as_deref(),
        traces: config.ladder.disk_options(&config.node.data_dir),
    }
}

/// Makes every service panic on SIGUSR1, for tests. Release builds do not have it.
#[cfg(debug_assertions)]
fn panic_injection(tree: &Tree) -> std::io::Result<ServiceSpec> {
    let state = (tree.clone(), signal(SignalKind::user_defined1())?);
    Ok(ServiceSpec::new("panic_injection", state, |mut state| async move {
        let (tree, signal) = &mut *state;
        while signal.recv().await.is_some() {
            tree.inject_panics();
        }
    }))
}

/// Starts serving the API and the console.
fn open_http(opening: PendingServer, config: &Config, control: &Arc<Control>, tables: &raft_store::Handle) {
    let imports = control::Imports::default();
    let pages = console::router(console::NodeDependencies {
        node: config.node.name.clone(),
        site: config.node.site.clone(),
        control: Arc::clone(control) as _,
        tables: tables.clone(),
        imports: imports.clone(),
        oidc: config.http.oidc.clone(),
        portal_url: config.http.portal_url().map(str::to_owned),
        is_reserved_token: opening.reserved_names(),
        demo: std::env::var_os("TANDEM_DEMO_DIR").map(PathBuf::from),
    });
    opening.open(Arc::clone(control) as _, tables.clone(), imports, Some(pages));
}

/// Waits for a signal, then for the drain to finish or time out. Returns `Some` if the node itself failed.
async fn until_signalled(
    node: &mut Node,
    signals: &mut ShutdownSignals,
    drain_seconds: &AtomicU32,
) -> Option<anyhow::Result<u8>> {
    tokio::select! {
        why = node.wait_for_failure() => return Some(gave_up(why)),
        () = signals.next() => {}
    }
    let timeout = Duration::from_secs(drain_seconds.load(Ordering::Relaxed).into());
    tracing::info!(
        calls = node.active_call_count(),
        patience_s = timeout.as_secs(),
        "shutdown: waiting for calls to move to other nodes or end; a second signal hangs them up"
    );
    let emptied = node.drain(timeout);
    tokio::select! {
        why = node.wait_for_failure() => return Some(gave_up(why)),
        left = emptied => tracing::info!(left, "shutdown: hanging up the remaining calls and exiting"),
        () = signals.next() => tracing::warn!("shutdown: second signal received; hanging up all calls and exiting"),
    }
    None
}

/// Whether a startup error may be transient: another process still holds the port or directory, an address or disk is
/// not there yet, the clock is not set, or a certificate is about to be replaced.
pub(crate) fn may_pass(error: &anyhow::Error) -> bool {
    let of_node = |cause: &(dyn std::error::Error + 'static)| {
        cause.is::<enrolment::Error>()
            || cause.is::<switch::Error>()
            || cause.is::<mesh::Error>()
            || cause.is::<http_server::Error>()
    };
    error.chain().any(of_node)
        && error.chain().any(|cause| {
            cause.downcast_ref().is_some_and(|error: &std::io::Error| passes(error))
                || matches!(cause.downcast_ref(), Some(switch::Error::DataDirTaken { .. } | switch::Error::Records(_)))
                || matches!(
                    cause.downcast_ref(),
                    Some(raft_store::TableStoreError::Locked { .. } | raft_store::TableStoreError::Database { .. })
                )
                || matches!(cause.downcast_ref(), Some(raft_store::TableStoreError::Write(_)))
                || matches!(cause.downcast_ref(), Some(mesh::Error::Listen { taken: true, .. }))
                || matches!(cause.downcast_ref(), Some(mesh::Error::NotInDate(_)))
        })
}

fn passes(error: &std::io::Error) -> bool {
    let busy =
        matches!(error.kind(), ErrorKind::AddrInUse | ErrorKind::ResourceBusy | ErrorKind::StaleNetworkFileHandle);
    let away = matches!(error.kind(), ErrorKind::AddrNotAvailable | ErrorKind::NetworkDown | ErrorKind::TimedOut);
    let full = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::OutOfMemory);
    busy || away || full || error.raw_os_error().is_some_and(|code| code == libc::EMFILE || code == libc::ENFILE)
}

/// The exit code after the node stopped by itself. If it gave a specific error as the reason, the code is that for
/// invalid input, since a restart would not help.
fn gave_up(why: Option<switch::Error>) -> anyhow::Result<u8> {
    if let Some(error) = why {
        return Err(error).context("the node cannot become an active member of the cluster");
    }
    tracing::error!("exiting: the node's actors kept failing and exceeded the restart limit");
    Ok(1)
}

/// The shutdown signals: SIGTERM and Ctrl-C.
struct ShutdownSignals {
    terminate: Signal,
    interrupt: Signal,
}

impl ShutdownSignals {
    fn new() -> std::io::Result<Self> {
        Ok(Self { terminate: signal(SignalKind::terminate())?, interrupt: signal(SignalKind::interrupt())? })
    }

    async fn next(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }
}
