//! One open file of an [`EncryptedDisk`](super::EncryptedDisk).
//!
//! Invariant: the header accompanies every write and every uncached read of byte 0, so if byte 0 is on the device, the
//! header is too. A valid header never changes, even on truncation, and is a handle's only cached state, so handles to
//! the same file stay consistent.
//!
//! A file without a valid header reads as zeroes, like a file whose length survived a crash but whose data did not.
//! Recovery decides whether that is an unsynced tail or corruption.

use std::io::{self, IoSlice};
use std::os::fd::OwnedFd;
use std::sync::{Arc, OnceLock};

use super::cipher::{BLOCK, Cipher};
use super::header::{HEADER_LEN, Header};
use super::{KEYRING, Keys};
use crate::disk::{DiskFile, write_all_at};
use crate::planted::Bug;

/// Maximum size of one read and of one write, which bounds their temporary buffers.
const MAX_READ: usize = 256 << 10;
const MAX_WRITE: usize = 1 << 20;

/// A cached or uncached read of the underlying file.
type ReadFn = fn(&dyn DiskFile, &mut [u8], u64) -> io::Result<usize>;
const READ_CACHED: ReadFn = |file, buf, position| file.read_at(buf, position);
const READ_UNCACHED: ReadFn = |file, buf, position| file.read_uncached_at(buf, position);

#[derive(Debug)]
pub(super) struct EncryptedFile {
    inner: Arc<dyn DiskFile>,
    keys: Arc<Keys>,
    /// Set once a valid header has been read or written.
    cached: OnceLock<Box<(Header, Cipher)>>,
}

/// Locates the preceding ciphertext that CFB needs to start at a given position.
struct ChainPrefix {
    /// Bytes in the chain before the data.
    prefix_len: usize,
    /// Leading bytes that come from the IV instead of the file.
    iv_len: usize,
    /// Position of the remaining bytes in the underlying file.
    from: u64,
}

impl ChainPrefix {
    fn before(position: u64) -> ChainPrefix {
        let prefix_len = BLOCK + (position % BLOCK as u64) as usize;
        let iv_len = if position < BLOCK as u64 { BLOCK } else { 0 };
        let from = position.saturating_add(HEADER_LEN) - (prefix_len - iv_len) as u64;
        ChainPrefix {
            prefix_len,
            iv_len,
            from,
        }
    }

    /// Allocates a chain buffer for the prefix and `len` bytes of data.
    fn new_chain_buffer(&self, cipher: &Cipher, len: usize) -> Vec<u8> {
        let mut chain = vec![0; self.prefix_len + len];
        chain[..self.iv_len].copy_from_slice(&cipher.iv[..self.iv_len]);
        chain
    }
}

impl EncryptedFile {
    pub(super) fn new(inner: Arc<dyn DiskFile>, keys: Arc<Keys>) -> Self {
        EncryptedFile {
            inner,
            keys,
            cached: OnceLock::new(),
        }
    }

    /// Reads the header through the page cache. `None` if it is missing or corrupt.
    pub(super) fn header(&self) -> io::Result<Option<Header>> {
        match self.cached.get() {
            Some(cached) => Ok(Some(cached.0)),
            None => self.read_header(READ_CACHED),
        }
    }

    fn read_header(&self, read: ReadFn) -> io::Result<Option<Header>> {
        let mut bytes = [0; HEADER_LEN as usize];
        let n = self.read_at_least(read, &mut bytes, 0, HEADER_LEN as usize)?;
        Ok(Header::decode(&bytes[..n]))
    }

    /// Reads fewer than `min_len` bytes only at the end of the underlying file.
    fn read_at_least(&self, read: ReadFn, buf: &mut [u8], from: u64, min_len: usize) -> io::Result<usize> {
        let mut done = 0;
        while done < min_len {
            match read(&*self.inner, &mut buf[done..], from.saturating_add(done as u64))? {
                0 => break,
                n => done += n,
            }
        }
        Ok(done)
    }

    fn cipher(&self) -> io::Result<Option<&Cipher>> {
        if let Some(cached) = self.cached.get() {
            return Ok(Some(&cached.1));
        }
        self.header()?.map(|header| self.init_cipher(header)).transpose()
    }

    /// Derives and caches the file's cipher. An unknown data key is not reported as data loss, so recovery does not
    /// truncate the file.
    fn init_cipher(&self, header: Header) -> io::Result<&Cipher> {
        let data_key = self.keys.keyring.find(header.key).ok_or_else(|| {
            io::Error::other(format!(
                "the file is encrypted with a key that is not in {KEYRING}: it belongs to another data directory, or the keyring \
                 is outdated"
            ))
        })?;
        let cipher = Cipher::for_file(data_key, &header.salt)?;
        Ok(&self.cached.get_or_init(|| Box::new((header, cipher))).1)
    }

    fn read(&self, read: ReadFn, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let Some(cipher) = self.cipher()? else {
            return self.read_zeroes(buf, position);
        };
        if buf.is_empty() {
            return Ok(0);
        }
        let span = ChainPrefix::before(position);
        let mut chain = span.new_chain_buffer(cipher, buf.len().min(MAX_READ));
        let min_len = span.prefix_len - span.iv_len + 1;
        let end = span.iv_len + self.read_at_least(read, &mut chain[span.iv_len..], span.from, min_len)?;
        let n = end.saturating_sub(span.prefix_len);
        if n > 0 {
            cipher.decrypt(&chain[..end], &mut buf[..n])?;
        }
        Ok(n)
    }

    fn read_zeroes(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let n = self.len()?.saturating_sub(position).min(buf.len() as u64) as usize;
        buf[..n].fill(0);
        Ok(n)
    }

    /// Writes the header, existing or new, followed by data at position 0.
    fn write_with_header(&self, parts: &[IoSlice<'_>], total: usize) -> io::Result<usize> {
        self.reject_mid_file_write(total as u64)?;
        let found = self.header()?.filter(|h| self.keys.keyring.find(h.key).is_some());
        let header = match found {
            Some(header) => header,
            None => {
                let (key, mut salt) = (self.keys.keyring.newest_key_id(), [0; 16]);
                self.keys.entropy.fill(&mut salt)?;
                Header { key, salt }
            }
        };
        let data_key = self.keys.keyring.find(header.key).expect("the keyring has the key");
        let cipher = Cipher::for_file(data_key, &header.salt)?;
        let span = ChainPrefix::before(0);
        let mut chain = span.new_chain_buffer(&cipher, total.min(MAX_WRITE));
        gather(parts, &mut chain[span.prefix_len..]);
        cipher.encrypt(&mut chain, span.prefix_len)?;
        let header_bytes = header.encode();
        // Rewrite even a cached header: after a failed sync it may be missing from the device.
        let mut done = 0;
        if found.is_some() && Bug::HeaderWrittenOnce.is_planted() {
            done = header_bytes.len();
        }
        while done <= header_bytes.len() {
            let slices = [&header_bytes[done..], &chain[span.prefix_len..]].map(IoSlice::new);
            match self.inner.write_at(&slices, done as u64)? {
                0 => return Ok(0),
                n => done += n,
            }
        }
        self.cached.get_or_init(|| Box::new((header, cipher)));
        Ok(done - header_bytes.len())
    }

    /// Writes at a nonzero position. Returns `None` without writing if the position is past the end of the file.
    fn write_chained(&self, parts: &[IoSlice<'_>], total: usize, position: u64) -> io::Result<Option<usize>> {
        let Some(cipher) = self.cipher()? else {
            return match self.len()? {
                0 => Ok(None),
                _ => Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    "the file's header is corrupt",
                )),
            };
        };
        let span = ChainPrefix::before(position);
        let mut chain = span.new_chain_buffer(cipher, total.min(MAX_WRITE));
        // Reading one extra byte detects an overwrite without another system call.
        let needed = span.prefix_len - span.iv_len;
        let found = self.read_at_least(
            READ_CACHED,
            &mut chain[span.iv_len..=span.prefix_len],
            span.from,
            needed,
        )?;
        if found < needed {
            return Ok(None);
        }
        if found > needed {
            self.reject_mid_file_write(position.saturating_add(total as u64))?;
        }
        gather(parts, &mut chain[span.prefix_len..]);
        cipher.encrypt(&mut chain, span.prefix_len)?;
        let stored = [IoSlice::new(&chain[span.prefix_len..])];
        self.inner.write_at(&stored, position + HEADER_LEN).map(Some)
    }

    /// Rejects writes that end mid-file, because decrypting the following bytes depends on the overwritten ciphertext.
    fn reject_mid_file_write(&self, end: u64) -> io::Result<()> {
        match end >= self.len()? {
            true => Ok(()),
            false => Err(io::Error::new(
                io::ErrorKind::Unsupported,
                "a write to an encrypted file must extend to the end of the file",
            )),
        }
    }

    fn add_zeroes(&self, mut from: u64, to: u64) -> io::Result<()> {
        let zeroes = vec![0; to.saturating_sub(from).min(MAX_WRITE as u64) as usize];
        while from < to {
            let n = (to - from).min(zeroes.len() as u64);
            write_all_at(self, &[&zeroes[..n as usize]], from)?;
            from += n;
        }
        Ok(())
    }
}

impl DiskFile for EncryptedFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.inner.len()?.saturating_sub(HEADER_LEN))
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.read(READ_CACHED, buf, position)
    }

    fn copy_resident(&self, buf: &mut [u8], position: u64) -> bool {
        let Some((_, cipher)) = self.cached.get().map(|cached| &**cached) else {
            return false;
        };
        let span = ChainPrefix::before(position);
        let mut chain = span.new_chain_buffer(cipher, buf.len());
        self.inner.copy_resident(&mut chain[span.iv_len..], span.from) && cipher.decrypt(&chain, buf).is_ok()
    }

    fn start_writeback(&self, end: u64) {
        self.inner.start_writeback(end);
    }

    fn prefetch(&self, position: u64, len: usize) {
        let span = ChainPrefix::before(position);
        self.inner.prefetch(span.from, span.prefix_len - span.iv_len + len);
    }

    fn read_uncached_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        if Bug::HeaderOfTheCacheTrusted.is_planted() {
            return self.read(READ_UNCACHED, buf, position);
        }
        if position == 0 && self.read_header(READ_UNCACHED)? != self.header()? {
            return self.read_zeroes(buf, position);
        }
        self.read(READ_UNCACHED, buf, position)
    }

    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        let total = parts.iter().map(|part| part.len()).sum();
        if total == 0 {
            return Ok(0);
        }
        if position == 0 {
            return self.write_with_header(parts, total);
        }
        if let Some(n) = self.write_chained(parts, total, position)? {
            return Ok(n);
        }
        self.add_zeroes(self.len()?, position)?;
        let written = self.write_chained(parts, total, position)?;
        written.ok_or_else(|| io::Error::other("the file was truncated during a write"))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let stored = self.inner.len()?;
        match stored.saturating_sub(HEADER_LEN) {
            now if now < len => self.add_zeroes(now, len),
            _ => self.inner.set_len(stored.min(len + HEADER_LEN)),
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        self.inner.sync_data()
    }

    fn keep_open(&self) {
        self.inner.keep_open();
    }

    fn is_resident(&self, position: u64, len: usize) -> io::Result<bool> {
        if self.cached.get().is_none() && !self.inner.is_resident(0, HEADER_LEN as usize)? {
            return Ok(false);
        }
        let span = ChainPrefix::before(position);
        self.inner.is_resident(span.from, span.prefix_len - span.iv_len + len)
    }

    /// Always `None`, because `sendfile` would send ciphertext.
    fn descriptor(&self) -> io::Result<Option<Arc<OwnedFd>>> {
        Ok(None)
    }
}

/// Fills `into` with the first bytes of the parts.
fn gather(parts: &[IoSlice<'_>], into: &mut [u8]) {
    let mut done = 0;
    for part in parts {
        let n = part.len().min(into.len() - done);
        into[done..done + n].copy_from_slice(&part[..n]);
        done += n;
    }
}
