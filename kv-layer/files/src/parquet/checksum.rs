//! A checksum over a whole export. The Parquet library writes none, so a flipped byte would silently change a row.
//!
//! It is stored as the build number in `created_by`, which no program copies when it rewrites the rows. Its own digits are hashed as zeros.

use std::fs::File;
use std::hash::Hasher;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;

use twox_hash::XxHash32;

use crate::{Error, Result};

/// The name of the writer, before the checksum is known. The version is that of this way to write it.
pub(super) const WRITER: &str = "weir version 1.0.0 (build 00000000)";
/// Where the checksum stands in it.
const DIGITS: std::ops::Range<usize> = WRITER.len() - 9..WRITER.len() - 1;
/// The name stands within so many bytes of a file's end: behind it each column has a few.
const TAIL_BYTES: u64 = 1 << 20;

/// Hashes and forwards bytes, but holds back the footer until the checksum is known.
pub(super) struct ChecksumWriter<W> {
    out: W,
    hasher: XxHash32,
    footer: Option<Vec<u8>>,
}

impl<W: Write> ChecksumWriter<W> {
    pub(super) fn new(out: W) -> Self {
        let (hasher, footer) = (XxHash32::with_seed(0), None);
        ChecksumWriter { out, hasher, footer }
    }

    /// What comes from now on is the footer.
    pub(super) fn hold(&mut self) {
        self.footer = Some(Vec::new());
    }

    pub(super) fn finish(mut self) -> Result<()> {
        let mut footer = self.footer.unwrap_or_default();
        let nameless = || Error::File("the Parquet footer has no created_by field".to_owned());
        let place = digits_in(&mut footer).ok_or_else(nameless)?;
        place.copy_from_slice(digits(&self.hasher).as_bytes());
        self.out.write_all(&footer)?;
        Ok(self.out.flush()?)
    }
}

impl<W: Write> Write for ChecksumWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.hasher.write(bytes);
        match &mut self.footer {
            Some(footer) => footer.extend_from_slice(bytes),
            None => self.out.write_all(bytes)?,
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// Refuses an export that is not as it was written, before the library reads any of it. Files of other writers pass.
pub(super) fn check(file: &File) -> Result<()> {
    let (length, mut footer_bytes) = (file.metadata()?.len(), [0; 4]);
    file.read_exact_at(&mut footer_bytes, length.saturating_sub(8))?;
    let footer_bytes = u32::from_le_bytes(footer_bytes);
    let mut tail = vec![0; (u64::from(footer_bytes) + 8).min(TAIL_BYTES).min(length) as usize];
    let before = length - tail.len() as u64;
    file.read_exact_at(&mut tail, before)?;
    let Some(place) = digits_in(&mut tail) else {
        return Ok(());
    };
    let said = place.to_vec();
    place.fill(b'0');
    let (mut hasher, mut piece) = (XxHash32::with_seed(0), Vec::new());
    for at in (0..before).step_by(TAIL_BYTES as usize) {
        piece.resize((before - at).min(TAIL_BYTES) as usize, 0);
        file.read_exact_at(&mut piece, at)?;
        hasher.write(&piece);
    }
    hasher.write(&tail);
    if said != digits(&hasher).as_bytes() {
        let problem = "the file is corrupt (checksum mismatch): use another copy, or an older snapshot";
        return Err(Error::File(problem.to_owned()));
    }
    Ok(())
}

fn digits(hasher: &XxHash32) -> String {
    format!("{:08x}", hasher.finish_32())
}

/// Where the checksum stands in a footer. The name is told from a column's least or greatest value by the list that follows it.
fn digits_in(footer: &mut [u8]) -> Option<&mut [u8]> {
    const LIST: u8 = 0x19;
    let is_name = |some: &[u8]| some.starts_with(&WRITER.as_bytes()[..DIGITS.start]) && some.ends_with(&[b')', LIST]);
    let at = footer.windows(WRITER.len() + 1).rposition(is_name)?;
    Some(&mut footer[at..][DIGITS])
}
