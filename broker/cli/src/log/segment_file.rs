//! Reads a Weir or Apache Kafka segment batch by batch. Legacy messages (formats v0 and v1) are reported, but not
//! decoded.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use storage::disk::{Disk, DiskFile, RealDisk, encrypted, read_exact_at};
use storage::record_batch::{BatchHeader, HEADER_LEN, LOG_OVERHEAD};

/// The magic byte has the same position in every message format.
const MAGIC_AT: usize = 16;
/// A message of formats v0 and v1 has at least offset, length, CRC, magic, attributes and two lengths.
const MIN_LEGACY_BYTES: u64 = 26;
/// No broker writes a larger batch.
const MAX_BATCH_BYTES: usize = 1 << 30;

pub(super) struct SegmentFile {
    file: Arc<dyn DiskFile>,
    size: u64,
    position: u64,
}

pub(super) enum Entry {
    Batch {
        position: u64,
        header: BatchHeader,
        bytes: Bytes,
    },
    /// A message, or a compressed set of messages, of format v0 or v1.
    Legacy {
        position: u64,
        offset: i64,
        magic: i8,
        size: u64,
    },
    /// Invalid data. Reading stops here.
    Invalid {
        position: u64,
        reason: String,
        /// The file ends before the batch does.
        is_torn: bool,
    },
}

impl SegmentFile {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        Self::open_on(&RealDisk::to_read(1), path)
    }

    pub(super) fn open_on(disk: &dyn Disk, path: &Path) -> io::Result<Self> {
        let file = disk.open(path)?;
        let size = file.len()?;
        let mut first = vec![0; size.min(encrypted::HEADER_LEN) as usize];
        read_exact_at(&*file, &mut first, 0)?;
        if encrypted::has_header(&first) {
            return Err(io::Error::other(
                "the file is encrypted: pass its partition directory, inside its data directory, and the key with --key-file or --key-command",
            ));
        }
        Ok(SegmentFile {
            file,
            size,
            position: 0,
        })
    }

    pub(super) fn size(&self) -> u64 {
        self.size
    }

    /// Returns the next entry, or `None` at the end of the file or after an invalid entry.
    pub(super) fn next(&mut self) -> io::Result<Option<Entry>> {
        let (position, left) = (self.position, self.size - self.position);
        if left == 0 {
            return Ok(None);
        }
        let mut head = [0; HEADER_LEN];
        let length = left.min(HEADER_LEN as u64) as usize;
        read_exact_at(&*self.file, &mut head[..length], position)?;
        if length > MAGIC_AT && matches!(head[MAGIC_AT], 0 | 1) && head[..MAGIC_AT].iter().any(|byte| *byte != 0) {
            return Ok(Some(self.legacy_entry(position, left, &head)));
        }
        if length < HEADER_LEN {
            let reason = format!("only {left} bytes remain, but a batch header has {HEADER_LEN}");
            return Ok(Some(self.invalid_entry(position, reason, true)));
        }
        let header = match BatchHeader::parse(&head) {
            Ok(header) => header,
            Err(problem) => return Ok(Some(self.invalid_entry(position, problem.to_string(), false))),
        };
        let size = header.size();
        if size as u64 > left {
            let reason = format!("a batch has {size} bytes, but only {left} remain");
            return Ok(Some(self.invalid_entry(position, reason, true)));
        }
        if size > MAX_BATCH_BYTES {
            let reason = format!("a batch has the invalid size {size}");
            return Ok(Some(self.invalid_entry(position, reason, false)));
        }
        let mut bytes = vec![0; size];
        read_exact_at(&*self.file, &mut bytes, position)?;
        self.position += size as u64;
        Ok(Some(Entry::Batch {
            position,
            header,
            bytes: bytes.into(),
        }))
    }

    fn legacy_entry(&mut self, position: u64, left: u64, head: &[u8; HEADER_LEN]) -> Entry {
        let field = |from: usize, length: usize| {
            head[from..from + length]
                .iter()
                .fold(0u64, |all, byte| all << 8 | u64::from(*byte))
        };
        let size = field(8, 4) + LOG_OVERHEAD as u64;
        let magic = head[MAGIC_AT] as i8;
        if size > left || size < MIN_LEGACY_BYTES {
            let reason = format!("a message of format v{magic} has the invalid size {size}; {left} bytes remain");
            return self.invalid_entry(position, reason, size > left);
        }
        self.position += size;
        Entry::Legacy {
            position,
            offset: field(0, 8) as i64,
            magic,
            size,
        }
    }

    fn invalid_entry(&mut self, position: u64, reason: String, is_torn: bool) -> Entry {
        self.position = self.size;
        Entry::Invalid {
            position,
            reason,
            is_torn,
        }
    }
}

/// Strips the zero padding that Kafka preallocates at the end of an active index.
pub(super) fn trim_padding(bytes: &[u8], entry: usize) -> &[u8] {
    let mut end = bytes.len();
    while end >= entry && bytes.len().is_multiple_of(entry) && bytes[end - entry..end].iter().all(|byte| *byte == 0) {
        end -= entry;
    }
    &bytes[..end]
}

#[cfg(test)]
mod tests {
    use super::{Entry, SegmentFile, trim_padding};
    use storage::compression::Codec;
    use storage::record_batch::BatchBuilder;

    fn entries(bytes: &[u8]) -> Vec<Entry> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), bytes).unwrap();
        let mut segment = SegmentFile::open(file.path()).unwrap();
        std::iter::from_fn(|| segment.next().unwrap()).collect()
    }

    #[test]
    fn reads_batches_legacy_messages_and_torn_tails() {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.push(1, None, Some(b"v"), &[]);
        let batch = builder.build();
        // Offset 7, length 22, CRC, magic 1, attributes, then zeros for the remaining fields.
        let mut old = [&7i64.to_be_bytes()[..], &22i32.to_be_bytes(), &[9; 4], &[1, 0]].concat();
        old.resize(34, 0);
        let found = entries(&[&batch[..], &old, &batch[..70.min(batch.len() - 1)]].concat());
        assert!(matches!(&found[0], Entry::Batch { position: 0, header, .. } if header.record_count == 1));
        assert!(matches!(
            found[1],
            Entry::Legacy {
                offset: 7,
                magic: 1,
                size: 34,
                ..
            }
        ));
        assert!(matches!(&found[2], Entry::Invalid { is_torn: true, .. }) && found.len() == 3);
        assert!(matches!(
            &entries(&[0; 100])[..],
            [Entry::Invalid { is_torn: false, .. }]
        ));
        assert!(matches!(&entries(&[5; 10])[..], [Entry::Invalid { is_torn: true, .. }]));
        assert!(entries(&[]).is_empty());
    }

    #[test]
    fn trims_zero_padding_from_index() {
        assert_eq!(trim_padding(&[0, 0, 0, 1, 0, 0, 0, 0], 4), [0, 0, 0, 1]);
        assert!(trim_padding(&[0, 0, 0, 0], 4).is_empty());
        assert_eq!(trim_padding(&[1, 0, 0, 0, 0], 4), [1, 0, 0, 0, 0]);
    }
}
