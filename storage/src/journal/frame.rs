//! The header of a journal file and the frame around each write (layout: see the journal's module page).

use bytes::Buf;

pub(super) const FILE_HEADER_LEN: usize = 24;
pub(super) const FRAME_HEADER_LEN: usize = 24;
/// The length and CRC fields, which a frame's length excludes.
const PREFIX_LEN: usize = 8;
/// Maximum size of a frame's records.
const MAX_BODY: usize = super::MAX_APPEND;

pub(super) const VERSION: u32 = 1;
const MAGIC: &[u8; 8] = b"weirjrnl";

/// The result of validating a file header.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum HeaderStatus {
    /// Valid for the expected generation.
    Valid,
    /// Valid, but with an unsupported version.
    Version(u32),
    /// Missing, torn, or from another generation.
    Invalid,
}

pub(super) fn encode_file_header(generation: u64) -> [u8; FILE_HEADER_LEN] {
    let mut header = [0; FILE_HEADER_LEN];
    header[..8].copy_from_slice(MAGIC);
    header[8..12].copy_from_slice(&VERSION.to_be_bytes());
    header[12..20].copy_from_slice(&generation.to_be_bytes());
    let crc = crc32c::crc32c(&header[..20]);
    header[20..].copy_from_slice(&crc.to_be_bytes());
    header
}

/// Validates the file header.
pub(super) fn read_header(file: &[u8], generation: u64) -> HeaderStatus {
    let Some(header) = file.first_chunk::<FILE_HEADER_LEN>() else {
        return HeaderStatus::Invalid;
    };
    let crc = crc32c::crc32c(&header[..20]);
    if header[..8] != *MAGIC || header[12..20] != generation.to_be_bytes() || header[20..] != crc.to_be_bytes() {
        return HeaderStatus::Invalid;
    }
    match (&header[8..]).get_u32() {
        VERSION => HeaderStatus::Valid,
        other => HeaderStatus::Version(other),
    }
}

/// Encodes the frame header for the records in `body`.
pub(super) fn encode_frame_header(
    generation: u64,
    position: u64,
    synced_end: u64,
    body: &[u8],
) -> [u8; FRAME_HEADER_LEN] {
    let mut head = [0; FRAME_HEADER_LEN];
    let length = u32::try_from(FRAME_HEADER_LEN - PREFIX_LEN + body.len()).expect("the body is bounded");
    head[..4].copy_from_slice(&length.to_be_bytes());
    head[8..16].copy_from_slice(&position.to_be_bytes());
    head[16..].copy_from_slice(&synced_end.to_be_bytes());
    let crc = crc(generation, &[&head[PREFIX_LEN..], body]);
    head[4..8].copy_from_slice(&crc.to_be_bytes());
    head
}

/// A validated frame.
#[derive(Debug)]
pub(super) struct Frame<'a> {
    /// How far the file was known to be synced.
    pub(super) synced_end: u64,
    /// The records.
    pub(super) body: &'a [u8],
    /// Position of the next frame.
    pub(super) end: usize,
}

/// Returns the frame at byte `at`, if it is valid.
pub(super) fn read(file: &[u8], at: usize, generation: u64) -> Option<Frame<'_>> {
    let bytes = file.get(at..)?;
    let mut head = bytes.get(..FRAME_HEADER_LEN)?;
    let (length, stored_crc) = (head.get_u32() as usize, head.get_u32());
    let (position, synced_end) = (head.get_u64(), head.get_u64());
    if position != at as u64 || synced_end > position {
        return None;
    }
    if !(FRAME_HEADER_LEN - PREFIX_LEN..=FRAME_HEADER_LEN - PREFIX_LEN + MAX_BODY).contains(&length) {
        return None;
    }
    let counted = bytes.get(PREFIX_LEN..PREFIX_LEN + length)?;
    if stored_crc != crc(generation, &[counted]) {
        return None;
    }
    Some(Frame {
        synced_end,
        body: &counted[FRAME_HEADER_LEN - PREFIX_LEN..],
        end: at + PREFIX_LEN + length,
    })
}

fn crc(generation: u64, parts: &[&[u8]]) -> u32 {
    let start = crc32c::crc32c(&generation.to_be_bytes());
    parts.iter().fold(start, |crc, part| crc32c::crc32c_append(crc, part))
}
