//! Recomputes lengths and checksums, so that mutations get past those checks.

use std::path::Path;

use storage::record_batch::BatchHeader;

/// The size of a journal file's header.
const JOURNAL_HEADER: usize = 24;
const JOURNAL_WRITE_HEADER: usize = 24;

/// Fixes a file's checksums according to its extension.
pub(super) fn fix_checksums(path: &Path, bytes: &mut [u8]) {
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("log") => batches(bytes),
        Some("snapshot") => snapshot(bytes),
        Some("journal") => journal(bytes),
        _ => {}
    }
}

fn batches(bytes: &mut [u8]) {
    let mut at = 0;
    while let Some(rest) = bytes.get_mut(at..)
        && let Ok(header) = BatchHeader::parse(rest)
        && let Some(batch) = rest.get_mut(..header.size())
    {
        crate::batches::mend(batch);
        at += header.size();
    }
}

/// A producer snapshot starts with a version and the CRC of the remaining bytes.
pub(super) fn snapshot(bytes: &mut [u8]) {
    if let Some((head, covered)) = bytes.split_at_mut_checked(6) {
        head[2..].copy_from_slice(&crc32c::crc32c(covered).to_be_bytes());
    }
}

/// The format is documented in `storage::journal`.
pub(super) fn journal(bytes: &mut [u8]) {
    if bytes.len() < JOURNAL_HEADER {
        return;
    }
    let crc = crc32c::crc32c(&bytes[..20]);
    bytes[20..24].copy_from_slice(&crc.to_be_bytes());
    let generation = crc32c::crc32c(&bytes[12..20]);
    let mut at = JOURNAL_HEADER;
    while at + JOURNAL_WRITE_HEADER <= bytes.len() {
        let position = (at as u64).to_be_bytes();
        let rest = &mut bytes[at..];
        let length = u32::from_be_bytes([rest[0], rest[1], rest[2], rest[3]]) as usize;
        rest[8..16].copy_from_slice(&position);
        let Some(counted) = rest.get(8..8 + length).filter(|_| length > 0) else {
            return;
        };
        let crc = crc32c::crc32c_append(generation, counted);
        rest[4..8].copy_from_slice(&crc.to_be_bytes());
        at += 8 + length;
    }
}
