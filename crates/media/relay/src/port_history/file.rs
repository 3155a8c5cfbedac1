//! Keeps the port history in a file, because parties go on sending when the process crashes.
//!
//! The file is a header and a list of fixed-size records, which are replayed in order. Changes are appended without a
//! sync, since the page cache survives the process.

use super::{PARTY_MEMORY_S, PortHistory, PortUse};
use crate::former_parties::{CompactAddress, PartyTrace, host_key};
use crate::port_pool::PortPair;
use parking_lot::Mutex;
use std::fs::File;
use std::io::{self, Write as _};
use std::net::IpAddr;
use std::path::PathBuf;

const HEADER: &[u8] = b"tandem ports 1\n";
/// The local, SDP and source addresses, the SSRC, the time, and two flags.
const RECORD_BYTES: usize = 3 * 6 + 4 + 4 + 2;
/// The file is rewritten when it has grown by this many records, and by as many as it began with.
const MIN_APPENDED_RECORDS: usize = 100_000;

pub(crate) struct HistoryFile {
    path: PathBuf,
    /// The keys of the local media addresses. The next process may list them in another order.
    hosts: Vec<u32>,
    /// `None` until the file has been rewritten, and after a failure.
    file: Option<File>,
    /// How many further records may be appended.
    room: usize,
    has_failed: bool,
}

impl HistoryFile {
    pub(crate) fn new(path: PathBuf, addresses: &[IpAddr]) -> Self {
        let hosts = addresses.iter().copied().map(host_key).collect();
        Self { path, hosts, file: None, room: 0, has_failed: false }
    }

    /// Reads the history of the previous process. It is empty if the file is missing or has another format.
    pub(crate) fn load(&self) -> PortHistory {
        let bytes = std::fs::read(&self.path).unwrap_or_default();
        let (records, _incomplete) = bytes.strip_prefix(HEADER).unwrap_or_default().as_chunks();
        let mut history = PortHistory::default();
        for port_use in records.iter().filter_map(|record| self.decode(record)) {
            history.insert(port_use);
        }
        history
    }

    /// Writes the changes since the last call. `history` is not locked while the disk is in use.
    pub(crate) fn save(&mut self, now_s: u32, history: &Mutex<PortHistory>) {
        let changes = history.lock().unsaved.replace(Vec::new());
        let result = match changes {
            Some(changes) if changes.is_empty() => return,
            Some(changes) if self.file.is_some() && changes.len() <= self.room => self.append(&changes),
            Some(_) | None => self.rewrite(now_s, history),
        };
        if let Err(error) = &result {
            self.file = None;
            if !self.has_failed {
                tracing::warn!(
                    %error,
                    path = %self.path.display(),
                    "relay: failed to save the port history; after a crash, the parties of former calls may be unknown"
                );
            }
        }
        self.has_failed = result.is_err();
    }

    fn append(&mut self, changes: &[PortUse]) -> io::Result<()> {
        self.room -= changes.len();
        let bytes = self.encode(changes);
        self.file.as_mut().ok_or(io::ErrorKind::NotFound)?.write_all(&bytes)
    }

    fn rewrite(&mut self, now_s: u32, history: &Mutex<PortHistory>) -> io::Result<()> {
        let mut uses: Vec<PortUse> = {
            let mut history = history.lock();
            history.unsaved = Some(Vec::new());
            history.ports.values().flatten().copied().collect()
        };
        uses.retain(|port_use| port_use.is_within(PARTY_MEMORY_S, now_s));
        let temporary = self.path.with_extension("new");
        let mut file = File::create(&temporary)?;
        file.write_all(&[HEADER, &self.encode(&uses)].concat())?;
        std::fs::rename(&temporary, &self.path)?;
        self.file = Some(file);
        self.room = uses.len().max(MIN_APPENDED_RECORDS);
        Ok(())
    }

    fn encode(&self, uses: &[PortUse]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(uses.len() * RECORD_BYTES);
        for PortUse { pair, trace, is_in_call, changed_s } in uses {
            let local = CompactAddress { host: self.hosts[usize::from(pair.address)], port: pair.port };
            for address in [Some(local), trace.sdp, trace.source] {
                let address = address.unwrap_or(CompactAddress { host: 0, port: 0 });
                bytes.extend(address.host.to_be_bytes());
                bytes.extend(address.port.to_be_bytes());
            }
            bytes.extend(trace.ssrc.to_be_bytes());
            bytes.extend(changed_s.to_be_bytes());
            bytes.extend([u8::from(trace.has_sent), u8::from(*is_in_call)]);
        }
        bytes
    }

    /// `None` if the record is for an address that the node no longer has.
    fn decode(&self, record: &[u8; RECORD_BYTES]) -> Option<PortUse> {
        let number = |at: usize| u32::from_be_bytes([record[at], record[at + 1], record[at + 2], record[at + 3]]);
        let address = |at: usize| {
            let port = u16::from_be_bytes([record[at + 4], record[at + 5]]);
            (port != 0).then(|| CompactAddress { host: number(at), port })
        };
        let local = address(0)?;
        let index = self.hosts.iter().position(|host| *host == local.host)?;
        Some(PortUse {
            pair: PortPair { address: u8::try_from(index).ok()?, port: local.port },
            trace: PartyTrace { sdp: address(6), source: address(12), has_sent: record[26] != 0, ssrc: number(18) },
            is_in_call: record[27] != 0,
            changed_s: number(22),
        })
    }
}
