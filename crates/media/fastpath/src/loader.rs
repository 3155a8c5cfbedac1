//! Loads and attaches the program, and keeps its maps.

use crate::crash_guard::CrashGuardProcess;
use crate::layout::{self, BpfAddressTuple};
use crate::{Error, ForwardedPacket, ForwardingRule, Settings, capabilities, interfaces};
use aya::maps::{Array, ArrayOfMaps, HashMap, IterableMap, Map, MapData, MapError, RingBuf};
use aya::programs::{SchedClassifier, TcAttachType};
use aya::util::KernelVersion;
use aya::{Ebpf, EbpfLoader, VerifierLogLevel};
use aya_obj::generated::bpf_attach_type::{self, BPF_TCX_EGRESS, BPF_TCX_INGRESS};
use aya_obj::generated::bpf_map_type::BPF_MAP_TYPE_RINGBUF;
use aya_obj::generated::{BPF_F_BEFORE, bpf_cmd};
use nix::net::if_::if_nametoindex;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// The size of each worker's ring, for 29,000 records.
const RING_BYTES: u32 = 2 << 20;
/// The most records per call of [`FastPath::drain`], so that a flood cannot keep a worker from its other work.
const MAX_RING_RECORDS_PER_DRAIN: usize = RING_BYTES as usize / 64;

/// The attached program. Dropping it detaches the program.
pub struct FastPath {
    programs: Mutex<LoadedBpfPrograms>,
    interfaces: Vec<String>,
    ports: [u32; 2],
    settings: Mutex<Array<MapData, layout::BpfSettings>>,
    tables: Mutex<BpfMaps>,
    workers: Vec<WorkerRingState>,
}

/// The programs' names and hooks.
const BPF_PROGRAM_HOOKS: [(&str, bpf_attach_type); 2] = [("learn", BPF_TCX_EGRESS), ("forward", BPF_TCX_INGRESS)];

struct LoadedBpfPrograms {
    ebpf: Ebpf,
    /// By interface name: its index, and the links that keep the programs attached.
    attached: BTreeMap<String, (u32, Vec<OwnedFd>)>,
    keeper: Option<CrashGuardProcess>,
}

struct BpfMaps {
    flows: HashMap<MapData, BpfAddressTuple, layout::BpfFlow>,
    exits: HashMap<MapData, BpfAddressTuple, BpfAddressTuple>,
}

struct WorkerRingState {
    ring: Mutex<RingBuf<MapData>>,
    flows: AtomicU32,
}

/// An installed [`ForwardingRule`]. Dropping it removes the rule.
pub struct InstalledFlow {
    path: Arc<FastPath>,
    from: BpfAddressTuple,
    to: BpfAddressTuple,
    worker: usize,
}

impl FastPath {
    /// Loads the program and attaches it. It forwards nothing before [`Self::set_deadline`].
    ///
    /// # Errors
    ///
    /// Any [`Error`]. Nothing stays attached.
    pub fn load(settings: &Settings<'_>) -> Result<Self, Error> {
        capabilities::raise();
        check_support()?;
        if is_clock_shifted() {
            return Err(Error::ShiftedClock);
        }
        let interfaces = interfaces::select(settings.addresses).map_err(explain)?;
        if interfaces.is_empty() {
            return Err(Error::NoInterface);
        }
        let mut programs = EbpfLoader::new()
            .btf(None)
            // The reason for a rejection, without the trace of every instruction.
            .verifier_log_level(VerifierLogLevel::STATS)
            .map_max_entries("flows", settings.flows)
            .map_max_entries("exits", settings.flows)
            .map_max_entries("rings", settings.workers)
            .load(aya::include_bytes_aligned!(concat!(env!("OUT_DIR"), "/forward.o")))
            .map_err(explain)?;
        for (name, _) in BPF_PROGRAM_HOOKS {
            let loaded = classifier(&mut programs, name)?.load();
            loaded.map_err(|error| if capabilities::has_perfmon() { explain(error) } else { Error::Denied })?;
        }
        let mut rings = take(&mut programs, "rings")?;
        let workers =
            (0..settings.workers).map(|index| WorkerRingState::new(&mut rings, index)).collect::<Result<_, _>>();
        let tables = BpfMaps { flows: take(&mut programs, "flows")?, exits: take(&mut programs, "exits")? };
        let path = Self {
            interfaces,
            ports: [*settings.ports.start(), *settings.ports.end()].map(u32::from),
            settings: Mutex::new(take(&mut programs, "settings")?),
            tables: Mutex::new(tables),
            workers: workers.map_err(explain)?,
            programs: Mutex::new(LoadedBpfPrograms { ebpf: programs, attached: BTreeMap::new(), keeper: None }),
        };
        path.attach()?;
        Ok(path)
    }

    /// Attaches the program to those of [`Self::interfaces`] that were deleted and created again, and returns their
    /// names. Attaching a loaded program needs no capability.
    ///
    /// # Errors
    ///
    /// The kernel refuses. Packets on that interface go to the sockets.
    pub fn attach(&self) -> Result<Vec<String>, Error> {
        let (mut programs, mut added) = (self.programs.lock(), Vec::new());
        let LoadedBpfPrograms { ebpf, attached, keeper } = &mut *programs;
        for interface in &self.interfaces {
            let Ok(index) = if_nametoindex(interface.as_str()) else { continue };
            if attached.get(interface).is_none_or(|(known, _)| *known != index) {
                let links =
                    BPF_PROGRAM_HOOKS.into_iter().map(|(name, hook)| link(classifier(ebpf, name)?, hook, index));
                attached.insert(interface.clone(), (index, links.collect::<Result<_, Error>>()?));
                added.push(interface.clone());
                // It lacks the new links.
                *keeper = None;
            }
        }
        Ok(added)
    }

    /// Starts the process that lets the flows outlive this one by [`crate::CRASH_FORWARDING_PERIOD`], unless it is
    /// running. Call this again after [`Self::attach`]. The executable must call [`crate::run_if_keeper`].
    ///
    /// # Errors
    ///
    /// The process cannot be started. Forwarding then ends with this one.
    pub fn ensure_keeper(&self) -> io::Result<()> {
        let mut programs = self.programs.lock();
        let LoadedBpfPrograms { attached, keeper, .. } = &mut *programs;
        if !keeper.as_mut().is_some_and(CrashGuardProcess::is_running) {
            // Copies, so that no worker waits for a lock while the process starts.
            let settings = self.settings.lock().map().fd().as_fd().try_clone_to_owned()?;
            let flows = self.tables.lock().flows.map().fd().as_fd().try_clone_to_owned()?;
            let links = attached.values().flat_map(|(_, links)| links);
            *keeper = Some(CrashGuardProcess::start([&settings, &flows].into_iter().chain(links).map(AsFd::as_fd))?);
        }
        Ok(())
    }

    /// The names of the interfaces that the program is attached to.
    #[must_use]
    pub fn interfaces(&self) -> &[String] {
        &self.interfaces
    }

    /// Lets all flows forward until `deadline`, by [`crate::now`]. Later packets go to the sockets.
    pub fn set_deadline(&self, deadline: Duration) {
        let settings =
            layout::BpfSettings { deadline_ns: layout::nanos(deadline), died_ns: 0, has_exited: 0, ports: self.ports };
        // Writing an existing array element cannot fail.
        let _ = self.settings.lock().set(0, settings, 0);
    }

    /// Installs a rule, whose records `worker` gets with `cookie`. No other flow may have the same `from` or `to`.
    /// Returns `None` if the kernel has no room for it.
    #[must_use]
    pub fn insert(self: &Arc<Self>, rule: &ForwardingRule, worker: usize, cookie: [u64; 2]) -> Option<InstalledFlow> {
        self.workers[worker].flows.fetch_add(1, Ordering::Relaxed);
        let flow = InstalledFlow { path: Arc::clone(self), from: rule.from.into(), to: rule.to.into(), worker };
        let mut tables = self.tables.lock();
        let is_in = tables.flows.insert(flow.from, layout::BpfFlow::new(rule, worker as u16, cookie), 0).is_ok()
            && tables.exits.insert(flow.to, flow.from, 0).is_ok();
        drop(tables);
        is_in.then_some(flow)
    }

    /// The number of flows of a worker.
    #[must_use]
    pub fn flows(&self, worker: usize) -> u32 {
        self.workers[worker].flows.load(Ordering::Relaxed)
    }

    /// Passes a worker's pending records to `each`, oldest first.
    pub fn drain(&self, worker: usize, mut each: impl FnMut(&ForwardedPacket)) {
        let mut ring = self.workers[worker].ring.lock();
        for _ in 0..MAX_RING_RECORDS_PER_DRAIN {
            let Some(bytes) = ring.next() else { break };
            layout::record(&bytes).iter().for_each(&mut each);
        }
    }
}

impl WorkerRingState {
    fn new(rings: &mut ArrayOfMaps<MapData, MapData>, index: u32) -> Result<Self, MapError> {
        let shape = aya_obj::Map::new_from_params(BPF_MAP_TYPE_RINGBUF as u32, 0, 0, RING_BYTES, 0);
        let ring = MapData::create(shape, "records", None)?;
        rings.set(index, &ring, 0)?;
        Ok(Self { ring: Mutex::new(Map::RingBuf(ring).try_into()?), flows: AtomicU32::new(0) })
    }
}

impl Drop for InstalledFlow {
    fn drop(&mut self) {
        let mut tables = self.path.tables.lock();
        // These fail only if the insertion did.
        let _ = (tables.flows.remove(&self.from), tables.exits.remove(&self.to));
        self.path.workers[self.worker].flows.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Fails at once where loading would fail slowly, or with an obscure message from the verifier.
pub(crate) fn check_support() -> Result<(), Error> {
    let is_before = |major, minor| KernelVersion::current().is_ok_and(|it| it < KernelVersion::new(major, minor, 0));
    // The version alone does not decide, because distributions backport tcx.
    if is_before(6, 6) && SchedClassifier::query_tcx("lo", TcAttachType::Ingress).is_err() {
        return Err(Error::OldKernel);
    }
    // The loader parses the kernel's BTF first, which would cost every unprivileged node a tenth of a second.
    Array::<MapData, u32>::create(1, 0).map_err(explain)?;
    // Without CAP_PERFMON the verifier also follows speculative paths, on which Linux 6.12 stalls. Since 6.17 it can
    // end such a path with a barrier.
    if is_before(6, 17) && !capabilities::has_perfmon() {
        return Err(Error::Denied);
    }
    Ok(())
}

/// Attaches a program to the interface with this index, for as long as any process has the returned link open.
#[allow(unsafe_code, reason = "aya does not expose a link's descriptor, which the keeper needs")]
fn link(program: &SchedClassifier, hook: bpf_attach_type, interface: u32) -> Result<OwnedFd, Error> {
    let program = program.fd().map_err(explain)?.as_fd().as_raw_fd();
    // First, because a container network's own programs may give a final verdict.
    let request = [program as u32, interface, hook as u32, BPF_F_BEFORE];
    let command = bpf_cmd::BPF_LINK_CREATE as libc::c_long;
    // SAFETY: the kernel only reads the request, which is the start of `bpf_attr.link_create`.
    let link = unsafe { libc::syscall(libc::SYS_bpf, command, request.as_ptr(), size_of_val(&request)) };
    if link < 0 {
        return Err(explain(io::Error::last_os_error()));
    }
    // SAFETY: the descriptor is new, so nothing else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(link as RawFd) })
}

fn classifier<'e>(programs: &'e mut Ebpf, name: &str) -> Result<&'e mut SchedClassifier, Error> {
    let program = programs.program_mut(name).ok_or_else(|| Error::Other(format!("no program `{name}`")))?;
    program.try_into().map_err(explain)
}

pub(crate) fn take<T: TryFrom<Map, Error = MapError>>(programs: &mut Ebpf, name: &str) -> Result<T, Error> {
    programs.take_map(name).ok_or_else(|| Error::Other(format!("no map `{name}`")))?.try_into().map_err(explain)
}

fn is_clock_shifted() -> bool {
    let offsets = std::fs::read_to_string("/proc/self/timens_offsets").unwrap_or_default();
    let monotonic = offsets.lines().find_map(|line| line.strip_prefix("monotonic"));
    monotonic.is_some_and(|offset| offset.split_whitespace().any(|part| part != "0"))
}

fn causes<'e>(
    error: &'e (dyn std::error::Error + 'static),
) -> impl Iterator<Item = &'e (dyn std::error::Error + 'static)> {
    std::iter::successors(Some(error), |error| error.source())
}

fn errno(error: &(dyn std::error::Error + 'static)) -> Option<i32> {
    causes(error).find_map(|cause| cause.downcast_ref::<io::Error>()?.raw_os_error())
}

pub(crate) fn explain(error: impl std::error::Error + 'static) -> Error {
    if errno(&error) == Some(libc::EPERM) {
        return Error::Denied;
    }
    let text = causes(&error).map(ToString::to_string).collect::<Vec<_>>().join(": ");
    // The verifier gives its reason near the end of its log.
    let lines: Vec<_> = text.lines().collect();
    Error::Other(lines[lines.len().saturating_sub(8)..].join("; "))
}
