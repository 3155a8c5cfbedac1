//! The temporary file of a Raft snapshot. On a node that encrypts its secrets, the file is encrypted with AES-CTR under
//! a key that exists only in memory, so that its deleted blocks reveal nothing.

use aes::Aes256;
use ctr::Ctr128BE;
use ctr::cipher::{KeyIvInit as _, StreamCipher as _, StreamCipherSeek as _};
use std::fs::File;
use std::io::{self, Read, Seek as _, SeekFrom, Write};
use std::path::PathBuf;

/// A snapshot's file, and its key.
pub(crate) struct SnapshotTempFile {
    pub(crate) path: PathBuf,
    key: Option<[u8; 32]>,
}

/// Omits the key.
impl std::fmt::Debug for SnapshotTempFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Spool").field(&self.path).finish()
    }
}

/// A [`SnapshotTempFile`] that is open for sequential reading or writing.
pub(crate) struct OpenSnapshotTempFile {
    file: File,
    cipher: Option<Box<Ctr128BE<Aes256>>>,
}

impl SnapshotTempFile {
    /// Creates the file, and opens it for writing.
    pub(crate) fn create(path: PathBuf, is_encrypted: bool) -> io::Result<(Self, OpenSnapshotTempFile)> {
        let spool = Self { path, key: is_encrypted.then(rand::random) };
        let file = spool.at(File::create(&spool.path)?, 0)?;
        Ok((spool, file))
    }

    /// Opens the file for reading from `offset`.
    pub(crate) fn open(&self, offset: u64) -> io::Result<OpenSnapshotTempFile> {
        self.at(File::open(&self.path)?, offset)
    }

    fn at(&self, mut file: File, offset: u64) -> io::Result<OpenSnapshotTempFile> {
        file.seek(SeekFrom::Start(offset))?;
        // Each file has its own key, so the counter may start at zero.
        let mut cipher = self.key.map(|key| Box::new(Ctr128BE::<Aes256>::new(&key.into(), &[0; 16].into())));
        cipher.iter_mut().for_each(|cipher| cipher.seek(offset));
        Ok(OpenSnapshotTempFile { file, cipher })
    }
}

impl Read for OpenSnapshotTempFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.file.read(buffer)?;
        self.cipher.iter_mut().for_each(|cipher| cipher.apply_keystream(&mut buffer[..length]));
        Ok(length)
    }
}

impl Write for OpenSnapshotTempFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(cipher) = &mut self.cipher else { return self.file.write(bytes) };
        let mut encrypted = bytes.to_vec();
        cipher.apply_keystream(&mut encrypted);
        self.file.write_all(&encrypted).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_encrypted_file_reads_back_from_any_offset() {
        let folder = tempfile::tempdir().expect("a folder");
        let (spool, mut file) = SnapshotTempFile::create(folder.path().join("to-2"), true).expect("a file");
        let plain = b"a snapshot with a carrier's password in it";
        plain.chunks(5).for_each(|chunk| file.write_all(chunk).expect("written"));
        assert!(memchr::memmem::find(&std::fs::read(&spool.path).expect("a file"), b"password").is_none());
        for offset in [0, 3, 16, 21] {
            let mut read = Vec::new();
            spool.open(offset as u64).and_then(|mut file| file.read_to_end(&mut read)).expect("read");
            assert_eq!(read, plain[offset..]);
        }
    }
}
