//! The serialized form of a segment. Who keeps them sees to it that they come back as they were.
//!
//! ```text
//! the version of what a word is (4)
//! the number of rows (4), and of each: its key's hash (11), its offset (8), its words (4)
//! tantivy's files, each: the length of its name (4), the name, its length (4), its bytes
//! ```
//!
//! Numbers have their lowest byte first.

use std::path::{Path, PathBuf};

use model::{Result, WORDS_VERSION};
use tantivy::Directory;
use tantivy::directory::RamDirectory;

use crate::{Mark, Segment, broken};

/// The file that names the others.
const META: &str = "meta.json";

impl Segment {
    /// All that it is made of.
    pub fn to_bytes(&self) -> Result<Vec<u8>> {
        let mut bytes = WORDS_VERSION.to_le_bytes().to_vec();
        bytes.extend((self.rows.len() as u32).to_le_bytes());
        for (mark, length) in &self.rows {
            bytes.extend(mark.key);
            bytes.extend(mark.offset.to_le_bytes());
            bytes.extend(length.to_le_bytes());
        }
        let named = self.index.load_metas().map_err(broken)?.list_segment_files();
        for name in named.into_iter().chain([PathBuf::from(META)]) {
            // Some are named that a segment only can have.
            if self.files.exists(&name).map_err(broken)? {
                let file = self.files.atomic_read(&name).map_err(broken)?;
                for part in [name.to_string_lossy().as_bytes(), &file[..]] {
                    bytes.extend(u32::try_from(part.len()).map_err(broken)?.to_le_bytes());
                    bytes.extend_from_slice(part);
                }
            }
        }
        Ok(bytes)
    }

    /// The segment of such bytes.
    pub fn from_bytes(mut bytes: &[u8]) -> Result<Self> {
        let rest = &mut bytes;
        if number(rest)? != WORDS_VERSION {
            return Err(broken("it was tokenized by another release"));
        }
        let mut rows = Vec::new();
        for _ in 0..number(rest)? {
            let (key, offset) = (take(rest)?, i64::from_le_bytes(take(rest)?));
            rows.push((Mark { key, offset }, number(rest)?));
        }
        let files = RamDirectory::create();
        while !rest.is_empty() {
            let name = str::from_utf8(part(rest)?).map_err(broken)?;
            files.atomic_write(Path::new(name), part(rest)?).map_err(broken)?;
        }
        Segment::open(files, rows)
    }
}

fn take<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N]> {
    let (taken, behind) = rest.split_first_chunk().ok_or_else(|| broken("truncated data"))?;
    *rest = behind;
    Ok(*taken)
}

fn number(rest: &mut &[u8]) -> Result<u32> {
    take(rest).map(u32::from_le_bytes)
}

fn part<'b>(rest: &mut &'b [u8]) -> Result<&'b [u8]> {
    let len = number(rest)? as usize;
    rest.split_off(..len).ok_or_else(|| broken("truncated data"))
}
