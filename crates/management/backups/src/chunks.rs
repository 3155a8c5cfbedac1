//! Files as lists of chunks. A chunk is a gzip member (RFC 1952), named by the SHA-256 of its uncompressed content.

use crate::destination::Destination;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use std::io::{self, BufReader, Cursor, Read, Write};

/// The most uncompressed bytes of a chunk.
const MAX_CHUNK_BYTES: usize = 1 << 20;

/// The names of a file's chunks, in order.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ChunkedFile(pub(crate) Vec<String>);

pub(crate) fn checksum(bytes: &[u8]) -> String {
    format!("{:x}", Sha256::digest(bytes))
}

/// Whether a name in a folder is that of a chunk.
pub(crate) fn is_chunk(name: &str) -> bool {
    name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// A folder of chunks that is being written. Flushing it ends a chunk.
pub(crate) struct ChunkWriter<'d> {
    destination: &'d Destination,
    folder: String,
    present: BTreeSet<String>,
    file: ChunkedFile,
    buffer: Vec<u8>,
    /// The compressed bytes of the new chunks.
    pub(crate) added_bytes: u64,
}

impl<'d> ChunkWriter<'d> {
    pub(crate) fn open(destination: &'d Destination, folder: String) -> io::Result<Self> {
        let present = destination.list(&folder)?.into_iter().collect();
        Ok(Self { destination, folder, present, file: ChunkedFile::default(), buffer: Vec::new(), added_bytes: 0 })
    }

    /// Whether all chunks of a file exist.
    pub(crate) fn has(&self, file: &ChunkedFile) -> bool {
        file.0.iter().all(|chunk| self.present.contains(chunk))
    }

    /// Ends the current file.
    pub(crate) fn finish_file(&mut self) -> io::Result<ChunkedFile> {
        self.flush()?;
        Ok(std::mem::take(&mut self.file))
    }
}

impl Write for ChunkWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.buffer.len() == MAX_CHUNK_BYTES {
            self.flush()?;
        }
        let count = bytes.len().min(MAX_CHUNK_BYTES - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let name = checksum(&self.buffer);
        if !self.present.contains(&name) {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::new(3));
            encoder.write_all(&self.buffer)?;
            let compressed = encoder.finish()?;
            self.destination.write(&format!("{}/{name}", self.folder), &compressed)?;
            self.added_bytes += compressed.len() as u64;
            self.present.insert(name.clone());
        }
        self.file.0.push(name);
        self.buffer.clear();
        Ok(())
    }
}

/// Reads a file, and verifies each chunk before it returns any of its bytes.
pub(crate) struct ChunkReader<'d> {
    destination: &'d Destination,
    folder: String,
    rest: std::vec::IntoIter<String>,
    chunk: Cursor<Vec<u8>>,
}

impl ChunkedFile {
    pub(crate) fn open<'d>(&self, destination: &'d Destination, folder: &str) -> BufReader<ChunkReader<'d>> {
        let (folder, rest) = (folder.to_owned(), self.0.clone().into_iter());
        BufReader::new(ChunkReader { destination, folder, rest, chunk: Cursor::default() })
    }
}

impl Read for ChunkReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.position() == self.chunk.get_ref().len() as u64 {
            let Some(name) = self.rest.next() else { return Ok(0) };
            if !is_chunk(&name) {
                return Err(self.destination.error(&self.folder, "an index is damaged"));
            }
            let (key, mut content) = (format!("{}/{name}", self.folder), Vec::new());
            let compressed = self.destination.read(&key)?;
            let read = GzDecoder::new(&compressed[..]).take(MAX_CHUNK_BYTES as u64 + 1).read_to_end(&mut content);
            if read.is_err() || checksum(&content) != name {
                return Err(self.destination.error(&key, "is damaged; delete it, and make a new backup"));
            }
            self.chunk = Cursor::new(content);
        }
        self.chunk.read(buffer)
    }
}
