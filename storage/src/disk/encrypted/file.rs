//! One open file of an [`EncryptedDisk`](super::EncryptedDisk).
//!
//! Invariant: the header goes with byte 0. It is written whenever that is, and read past the page cache whenever that is; so where
//! byte 0 is durable, or is found on the device, the header is too. A sound header never changes, not by a cut either, and it is all
//! that a handle remembers: several handles of one file agree.
//!
//! A file without a sound header reads as zeroes, as one whose length a crash has kept and whose bytes it has lost. Whether that is
//! an unsynced tail or damage is for recovery to say, as for any other bytes.

use std::io::{self, IoSlice};
use std::os::fd::OwnedFd;
use std::sync::{Arc, OnceLock};

use super::cipher::{BLOCK, Cipher};
use super::header::{HEADER_LEN, Header};
use super::{KEYRING, Keys};
use crate::disk::{DiskFile, write_all_at};
use crate::planted::{Bug, is_planted};

/// The most bytes that one read gives, and that one write takes: each needs a buffer of that size.
const MAX_READ: usize = 256 << 10;
const MAX_WRITE: usize = 1 << 20;

/// One of the two ways to read the file below.
type Read = fn(&dyn DiskFile, &mut [u8], u64) -> io::Result<usize>;
const CACHED: Read = |file, buf, position| file.read_at(buf, position);
const UNCACHED: Read = |file, buf, position| file.read_uncached_at(buf, position);

#[derive(Debug)]
pub(super) struct EncryptedFile {
    below: Arc<dyn DiskFile>,
    keys: Arc<Keys>,
    /// Once a sound header was read or written.
    known: OnceLock<Box<(Header, Cipher)>>,
}

/// Where the chain for the bytes from some position on comes from.
struct Span {
    /// Bytes of the chain before these.
    lead: usize,
    /// Bytes at its beginning that are the IV, and are not read.
    unread: usize,
    /// Where the rest begins in the file below.
    from: u64,
}

impl Span {
    fn before(position: u64) -> Span {
        let lead = BLOCK + (position % BLOCK as u64) as usize;
        let unread = if position < BLOCK as u64 { BLOCK } else { 0 };
        let from = position.saturating_add(HEADER_LEN) - (lead - unread) as u64;
        Span { lead, unread, from }
    }

    /// A chain with room for so many bytes behind the lead.
    fn chain(&self, cipher: &Cipher, len: usize) -> Vec<u8> {
        let mut chain = vec![0; self.lead + len];
        chain[..self.unread].copy_from_slice(&cipher.iv[..self.unread]);
        chain
    }
}

impl EncryptedFile {
    pub(super) fn new(below: Arc<dyn DiskFile>, keys: Arc<Keys>) -> Self {
        EncryptedFile {
            below,
            keys,
            known: OnceLock::new(),
        }
    }

    /// The header as the page cache has it; `None` where it is not sound.
    pub(super) fn header(&self) -> io::Result<Option<Header>> {
        match self.known.get() {
            Some(known) => Ok(Some(known.0)),
            None => self.read_header(CACHED),
        }
    }

    fn read_header(&self, read: Read) -> io::Result<Option<Header>> {
        let mut bytes = [0; HEADER_LEN as usize];
        let n = self.read_at_least(read, &mut bytes, 0, HEADER_LEN as usize)?;
        Ok(Header::decode(&bytes[..n]))
    }

    /// Fewer only where the file below ends.
    fn read_at_least(&self, read: Read, buf: &mut [u8], from: u64, least: usize) -> io::Result<usize> {
        let mut done = 0;
        while done < least {
            match read(&*self.below, &mut buf[done..], from.saturating_add(done as u64))? {
                0 => break,
                n => done += n,
            }
        }
        Ok(done)
    }

    fn cipher(&self) -> io::Result<Option<&Cipher>> {
        if let Some(known) = self.known.get() {
            return Ok(Some(&known.1));
        }
        self.header()?.map(|header| self.learn(header)).transpose()
    }

    /// A data key that the keyring lacks is an error, and none that says that bytes are lost: nothing is cut for it.
    fn learn(&self, header: Header) -> io::Result<&Cipher> {
        let data_key = self.keys.ring.find(header.key).ok_or_else(|| {
            io::Error::other(format!(
                "the file is encrypted with a key that is not in {KEYRING}: it belongs to another data directory, or the keyring \
                 is outdated"
            ))
        })?;
        let cipher = Cipher::of_file(data_key, &header.salt)?;
        Ok(&self.known.get_or_init(|| Box::new((header, cipher))).1)
    }

    fn read(&self, read: Read, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let Some(cipher) = self.cipher()? else {
            return self.read_zeroes(buf, position);
        };
        if buf.is_empty() {
            return Ok(0);
        }
        let span = Span::before(position);
        let mut chain = span.chain(cipher, buf.len().min(MAX_READ));
        let least = span.lead - span.unread + 1;
        let end = span.unread + self.read_at_least(read, &mut chain[span.unread..], span.from, least)?;
        let n = end.saturating_sub(span.lead);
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

    /// Writes at position 0, behind the header: the one that the file has, or a new one.
    fn write_first(&self, parts: &[IoSlice<'_>], total: usize) -> io::Result<usize> {
        self.check_reaches_end(total as u64)?;
        let found = self.header()?.filter(|it| self.keys.ring.find(it.key).is_some());
        let header = match found {
            Some(header) => header,
            None => {
                let (key, mut salt) = (self.keys.ring.newest(), [0; 16]);
                self.keys.entropy.fill(&mut salt)?;
                Header { key, salt }
            }
        };
        let data_key = self.keys.ring.find(header.key).expect("the keyring has it");
        let cipher = Cipher::of_file(data_key, &header.salt)?;
        let span = Span::before(0);
        let mut chain = span.chain(&cipher, total.min(MAX_WRITE));
        gather(parts, &mut chain[span.lead..]);
        cipher.encrypt(&mut chain, span.lead)?;
        let header_bytes = header.encode();
        // Also one that the page cache has: after a sync that failed the device may lack it.
        let mut done = match found.is_some() && is_planted(Bug::HeaderWrittenOnce) {
            true => header_bytes.len(),
            false => 0,
        };
        while done <= header_bytes.len() {
            let slices = [&header_bytes[done..], &chain[span.lead..]].map(IoSlice::new);
            match self.below.write_at(&slices, done as u64)? {
                0 => return Ok(0),
                n => done += n,
            }
        }
        self.known.get_or_init(|| Box::new((header, cipher)));
        Ok(done - header_bytes.len())
    }

    /// Writes behind position 0; `None`, and nothing, where the file ends before the position.
    fn write_on(&self, parts: &[IoSlice<'_>], total: usize, position: u64) -> io::Result<Option<usize>> {
        let Some(cipher) = self.cipher()? else {
            return match self.len()? {
                0 => Ok(None),
                _ => Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    "the file's header is corrupt",
                )),
            };
        };
        let span = Span::before(position);
        let mut chain = span.chain(cipher, total.min(MAX_WRITE));
        // One byte more than is needed shows, at no cost, a write that is no append.
        let needed = span.lead - span.unread;
        let found = self.read_at_least(CACHED, &mut chain[span.unread..=span.lead], span.from, needed)?;
        if found < needed {
            return Ok(None);
        }
        if found > needed {
            self.check_reaches_end(position.saturating_add(total as u64))?;
        }
        gather(parts, &mut chain[span.lead..]);
        cipher.encrypt(&mut chain, span.lead)?;
        let stored = [IoSlice::new(&chain[span.lead..])];
        self.below.write_at(&stored, position + HEADER_LEN).map(Some)
    }

    /// The bytes behind a write are hidden by those that it replaces.
    fn check_reaches_end(&self, end: u64) -> io::Result<()> {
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
        Ok(self.below.len()?.saturating_sub(HEADER_LEN))
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.read(CACHED, buf, position)
    }

    fn copy_resident(&self, buf: &mut [u8], position: u64) -> bool {
        let Some((_, cipher)) = self.known.get().map(|known| &**known) else {
            return false;
        };
        let span = Span::before(position);
        let mut chain = span.chain(cipher, buf.len());
        self.below.copy_resident(&mut chain[span.unread..], span.from) && cipher.decrypt(&chain, buf).is_ok()
    }

    fn start_writeback(&self, end: u64) {
        self.below.start_writeback(end);
    }

    fn prefetch(&self, position: u64, len: usize) {
        let span = Span::before(position);
        self.below.prefetch(span.from, span.lead - span.unread + len);
    }

    fn read_uncached_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        if position == 0 && !is_planted(Bug::HeaderOfTheCacheTrusted) && self.read_header(UNCACHED)? != self.header()? {
            return self.read_zeroes(buf, position);
        }
        self.read(UNCACHED, buf, position)
    }

    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        let total = parts.iter().map(|part| part.len()).sum();
        if total == 0 {
            return Ok(0);
        }
        if position == 0 {
            return self.write_first(parts, total);
        }
        if let Some(n) = self.write_on(parts, total, position)? {
            return Ok(n);
        }
        self.add_zeroes(self.len()?, position)?;
        let written = self.write_on(parts, total, position)?;
        written.ok_or_else(|| io::Error::other("the file was truncated during a write"))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let stored = self.below.len()?;
        match stored.saturating_sub(HEADER_LEN) {
            now if now < len => self.add_zeroes(now, len),
            _ => self.below.set_len(stored.min(len + HEADER_LEN)),
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        self.below.sync_data()
    }

    fn keep_open(&self) {
        self.below.keep_open();
    }

    fn is_resident(&self, position: u64, len: usize) -> io::Result<bool> {
        if self.known.get().is_none() && !self.below.is_resident(0, HEADER_LEN as usize)? {
            return Ok(false);
        }
        let span = Span::before(position);
        self.below.is_resident(span.from, span.lead - span.unread + len)
    }

    /// None: `sendfile` would send what is stored.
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
