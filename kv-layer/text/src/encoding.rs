//! The serialized form of a segment. The caller is responsible for detecting corruption.
//!
//! ```text
//! tokenizer version (4)
//! row count (4), then per row: key hash (11), offset (8), word count (4)
//! per tantivy file: name length (4), name, data length (4), data
//! ```
//!
//! Integers are little-endian.

use std::path::{Path, PathBuf};

use model::{Result, WORDS_VERSION};
use tantivy::Directory;
use tantivy::directory::RamDirectory;

use crate::{Mark, Segment, index_error};

/// Tantivy's manifest, which lists the other files.
const MANIFEST_FILE: &str = "meta.json";

impl Segment {
    /// Serializes the segment.
    pub fn to_bytes(&self) -> Result<Vec<u8>> {
        let mut bytes = WORDS_VERSION.to_le_bytes().to_vec();
        bytes.extend((self.rows.len() as u32).to_le_bytes());
        for (mark, length) in &self.rows {
            bytes.extend(mark.key);
            bytes.extend(mark.offset.to_le_bytes());
            bytes.extend(length.to_le_bytes());
        }
        let listed = self.index.load_metas().map_err(index_error)?.list_segment_files();
        for name in listed.into_iter().chain([PathBuf::from(MANIFEST_FILE)]) {
            // The list includes optional files that may not exist.
            if self.files.exists(&name).map_err(index_error)? {
                let file = self.files.atomic_read(&name).map_err(index_error)?;
                for part in [name.to_string_lossy().as_bytes(), &file[..]] {
                    bytes.extend(u32::try_from(part.len()).map_err(index_error)?.to_le_bytes());
                    bytes.extend_from_slice(part);
                }
            }
        }
        Ok(bytes)
    }

    /// The inverse of [`Segment::to_bytes`].
    pub fn from_bytes(mut bytes: &[u8]) -> Result<Self> {
        let rest = &mut bytes;
        if read_u32(rest)? != WORDS_VERSION {
            return Err(index_error("it was tokenized by another release"));
        }
        let mut rows = Vec::new();
        for _ in 0..read_u32(rest)? {
            let (key, offset) = (read_array(rest)?, i64::from_le_bytes(read_array(rest)?));
            rows.push((Mark { key, offset }, read_u32(rest)?));
        }
        let files = RamDirectory::create();
        while !rest.is_empty() {
            let name = str::from_utf8(read_bytes(rest)?).map_err(index_error)?;
            files
                .atomic_write(Path::new(name), read_bytes(rest)?)
                .map_err(index_error)?;
        }
        Segment::open(files, rows)
    }
}

fn read_array<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N]> {
    let (taken, tail) = rest.split_first_chunk().ok_or_else(|| index_error("truncated data"))?;
    *rest = tail;
    Ok(*taken)
}

fn read_u32(rest: &mut &[u8]) -> Result<u32> {
    read_array(rest).map(u32::from_le_bytes)
}

fn read_bytes<'b>(rest: &mut &'b [u8]) -> Result<&'b [u8]> {
    let len = read_u32(rest)? as usize;
    rest.split_off(..len).ok_or_else(|| index_error("truncated data"))
}
