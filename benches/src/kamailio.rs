//! Kamailio as the peer: a stateful proxy with dialogs, one worker, its fast allocators, and optionally rtpengine.

use anyhow::Result;
use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::time::Duration;

use crate::process::{Process, installed};
use crate::rtpengine;

/// Where the proxy listens.
pub(crate) const ADDRESS: &str = "127.77.2.1:5060";
/// The name of [`start_as_switch`] in reports.
pub(crate) const SWITCH_LABEL: &str = "kamailio, same job";
/// The name of [`start_cluster`] in reports.
pub(crate) const CLUSTER_LABEL: &str = "kamailio + DMQ + rtpengine";
/// The name of [`start_with_relay`] in reports.
pub(crate) const RELAY_LABEL: &str = "kamailio + rtpengine";

/// `None` where it is not installed.
pub(crate) fn start(core: usize, callee: SocketAddr, folder: &Path) -> Result<Option<Process>> {
    start_at(core, ADDRESS.parse()?, callee, folder, &[])
}

/// The proxy that also routes, limits, hides the topology and writes CDRs; `None` where it is not installed.
pub(crate) fn start_as_switch(core: usize, callee: SocketAddr, folder: &Path) -> Result<Option<Process>> {
    start_at(core, ADDRESS.parse()?, callee, folder, &switch_defines(folder)?)
}

fn switch_defines(folder: &Path) -> Result<Vec<String>> {
    std::fs::write(folder.join("routes"), "prefix(string) vendor(string)\n44:out\n")?;
    let path = folder.display();
    Ok(vec![format!("-ACDR_URL=\"flatstore:{path}\""), format!("-ATABLE_URL=\"text://{path}\"")])
}

/// Three switches that copy their dialogs to each other, and an rtpengine. The first listens at [`ADDRESS`], and posts
/// each ended call to `webhook`. `None` unless both programs are installed.
pub(crate) fn start_cluster(
    core: usize,
    callee: SocketAddr,
    webhook: SocketAddr,
    folder: &Path,
) -> Result<Option<Vec<Process>>> {
    let first: SocketAddr = ADDRESS.parse()?;
    let Some(relay) = rtpengine::start_at(core, folder, first.ip())? else { return Ok(None) };
    let mut processes = vec![relay];
    for port in first.port()..first.port() + 3 {
        let (address, folder) = (SocketAddr::new(first.ip(), port), folder.join(port.to_string()));
        std::fs::create_dir(&folder)?;
        let mut defines = switch_defines(&folder)?;
        defines.extend([
            format!("-ARTPENGINE=\"udp:{}\"", rtpengine::CONTROL_ADDRESS),
            format!("-ADMQ_ADDRESS=\"sip:{address}\""),
            format!("-ADMQ_FIRST_NODE=\"sip:{first}\""),
            format!("-AWEBHOOK=\"crm=>http://{webhook}\""),
        ]);
        let Some(node) = start_at(core, address, callee, &folder, &defines)? else { return Ok(None) };
        processes.push(node);
    }
    Ok(Some(processes))
}

/// The proxy at `address`, with rtpengine relaying its calls' media at the same host. `None` unless both are installed.
pub(crate) fn start_with_relay(
    core: usize,
    address: SocketAddr,
    callee: SocketAddr,
    folder: &Path,
) -> Result<Option<Process>> {
    let Some(relay) = rtpengine::start_at(core, folder, address.ip())? else { return Ok(None) };
    let define = ["-A".into(), format!("RTPENGINE=\"udp:{}\"", rtpengine::CONTROL_ADDRESS)];
    Ok(start_at(core, address, callee, folder, &define)?.map(|proxy| proxy.with(relay)))
}

fn start_at(
    core: usize,
    address: SocketAddr,
    callee: SocketAddr,
    folder: &Path,
    more: &[String],
) -> Result<Option<Process>> {
    let Some(program) = installed("kamailio") else { return Ok(None) };
    let config = folder.join("proxy.cfg");
    std::fs::write(&config, include_str!("../kamailio/proxy.cfg"))?;
    let run = folder.display().to_string();
    let arguments = [
        "-DD".into(),
        "-E".into(),
        "-x".into(),
        "fm".into(),
        "-X".into(),
        "fm".into(),
        "-m".into(),
        "1024".into(),
        "-M".into(),
        "64".into(),
        "-b".into(),
        "4194304".into(),
        "-l".into(),
        format!("udp:{address}"),
        "-Y".into(),
        run,
        "-A".into(),
        format!("CALLEE_IP=\"{}\"", callee.ip()),
        "-A".into(),
        format!("CALLEE_PORT=\"{}\"", callee.port()),
        "-f".into(),
        config.display().to_string(),
    ];
    let mut process = Process::start(core, &program, &[&arguments, more].concat(), &folder.join("kamailio.log"))?;
    process.wait_until(Duration::from_secs(20), || taken(&address.to_string()))?;
    // The port is bound before the worker reads it.
    std::thread::sleep(Duration::from_millis(500));
    Ok(Some(process))
}

/// Whether a UDP address is in use.
pub(crate) fn taken(address: &str) -> bool {
    UdpSocket::bind(address).is_err_and(|error| error.kind() == std::io::ErrorKind::AddrInUse)
}
