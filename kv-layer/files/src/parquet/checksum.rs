//! A checksum over a whole export. The Parquet library writes none, so a flipped byte would silently change a row.
//!
//! It is stored as the build number in `created_by`, which no program copies when it rewrites the rows. Its own digits are hashed as zeros.

use std::fs::File;
use std::hash::Hasher;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;

use twox_hash::XxHash32;

use crate::{Error, Result};

/// The `created_by` value with a placeholder checksum. The version is that of the checksum format.
pub(super) const CREATED_BY: &str = "weir version 1.0.0 (build 00000000)";
/// The position of the checksum in [`CREATED_BY`].
const CHECKSUM_RANGE: std::ops::Range<usize> = CREATED_BY.len() - 9..CREATED_BY.len() - 1;
/// `created_by` is within this many bytes of the end of the file, since only a few bytes per column follow it.
const FOOTER_SEARCH_BYTES: u64 = 1 << 20;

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

    /// Buffers all further writes as the footer.
    pub(super) fn begin_footer(&mut self) {
        self.footer = Some(Vec::new());
    }

    pub(super) fn finish(mut self) -> Result<()> {
        let mut footer = self.footer.unwrap_or_default();
        let nameless = || Error::File("the Parquet footer has no created_by field".to_owned());
        let slot = find_checksum(&mut footer).ok_or_else(nameless)?;
        slot.copy_from_slice(hex_digest(&self.hasher).as_bytes());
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

/// Verifies an export's checksum before the Parquet library reads the file. Files from other writers are accepted.
pub(super) fn check(file: &File) -> Result<()> {
    let (length, mut footer_bytes) = (file.metadata()?.len(), [0; 4]);
    file.read_exact_at(&mut footer_bytes, length.saturating_sub(8))?;
    let footer_bytes = u32::from_le_bytes(footer_bytes);
    let mut tail = vec![0; (u64::from(footer_bytes) + 8).min(FOOTER_SEARCH_BYTES).min(length) as usize];
    let before = length - tail.len() as u64;
    file.read_exact_at(&mut tail, before)?;
    let Some(slot) = find_checksum(&mut tail) else {
        return Ok(());
    };
    let expected = slot.to_vec();
    slot.fill(b'0');
    let (mut hasher, mut piece) = (XxHash32::with_seed(0), Vec::new());
    for at in (0..before).step_by(FOOTER_SEARCH_BYTES as usize) {
        piece.resize((before - at).min(FOOTER_SEARCH_BYTES) as usize, 0);
        file.read_exact_at(&mut piece, at)?;
        hasher.write(&piece);
    }
    hasher.write(&tail);
    if expected != hex_digest(&hasher).as_bytes() {
        bail!("the file is corrupt (checksum mismatch): use another copy, or an older snapshot");
    }
    Ok(())
}

fn hex_digest(hasher: &XxHash32) -> String {
    format!("{:08x}", hasher.finish_32())
}

/// Finds the checksum in a footer. The Thrift list marker after `created_by` distinguishes it from a column's min or
/// max statistic.
fn find_checksum(footer: &mut [u8]) -> Option<&mut [u8]> {
    const THRIFT_LIST_MARKER: u8 = 0x19;
    let is_name = |some: &[u8]| {
        some.starts_with(&CREATED_BY.as_bytes()[..CHECKSUM_RANGE.start]) && some.ends_with(&[b')', THRIFT_LIST_MARKER])
    };
    let at = footer.windows(CREATED_BY.len() + 1).rposition(is_name)?;
    Some(&mut footer[at..][CHECKSUM_RANGE])
}
