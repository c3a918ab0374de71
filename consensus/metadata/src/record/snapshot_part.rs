//! The records that carry a snapshot in the metadata log.
//!
//! Each is a `NoOpRecord` with one tagged field, alone in its batch, so a reader that knows no snapshots skips it:
//!
//! ```text
//! 01 14 00   frame version 1, api key 20, version 0
//! 01         one tagged field
//! tag        unsigned varint
//! size       unsigned varint
//!
//! tag 10000  header   empty. The snapshot has the effect of all records before this one
//! tag 10001  data     the next bytes of the payload (see `crate::snapshot`)
//! tag 10002  footer   offset of the header i64, length of the payload i64, CRC32C of the payload u32; big-endian
//! ```
//!
//! One leader writes a header, the data and a footer in this order. Other batches may lie between them. A snapshot without a footer
//! was abandoned, and is ignored.

use std::fmt;

use bytes::Bytes;
use storage::kafka_encoding::Reader;

use super::wire::{encoded, write_tagged_fields};
use super::{Body, FRAME_VERSION, NoOp, RecordError};

const TAG_HEADER: u32 = 10_000;
const TAG_DATA: u32 = 10_001;
const TAG_FOOTER: u32 = 10_002;

/// One record of a snapshot.
#[derive(Clone, PartialEq, Eq)]
pub enum SnapshotPart {
    /// Marks the offset at which the snapshot is taken.
    Header,
    /// A piece of the payload.
    Data(Bytes),
    /// Completes the snapshot.
    Footer {
        /// The offset of its header.
        offset: i64,
        /// The length of its payload.
        len: u64,
        /// The CRC32C of its payload.
        crc: u32,
    },
}

impl SnapshotPart {
    /// The footer of a snapshot whose header is at `offset`.
    pub fn footer(offset: i64, payload: &[u8]) -> Self {
        SnapshotPart::Footer {
            offset,
            len: payload.len() as u64,
            crc: crc32c::crc32c(payload),
        }
    }

    /// The value of the log record.
    pub fn encode(&self) -> Bytes {
        let field = match self {
            SnapshotPart::Header => (TAG_HEADER, Bytes::new()),
            SnapshotPart::Data(data) => (TAG_DATA, data.clone()),
            SnapshotPart::Footer { offset, len, crc } => {
                let footer = encoded(|out| {
                    out.i64(*offset);
                    out.i64(*len as i64);
                    out.i32(*crc as i32);
                });
                (TAG_FOOTER, footer)
            }
        };
        encoded(|out| {
            for number in [FRAME_VERSION, NoOp::API_KEY, NoOp::WRITE_VERSION] {
                out.unsigned_varint(number);
            }
            write_tagged_fields(out, &[field]);
        })
    }

    /// Reads the value of a log record; `None` if it is anything else.
    pub fn decode(value: &[u8]) -> Option<Self> {
        Self::read(value).ok().flatten()
    }

    /// Whether an uncompressed batch is the header of a snapshot.
    pub fn is_header_batch(batch: &[u8]) -> bool {
        // A batch ends with its last record's value, followed by that record's header count, which is 0 here.
        let up_to_value = batch.strip_suffix(&[0]);
        up_to_value.is_some_and(|bytes| bytes.ends_with(&SnapshotPart::Header.encode()))
    }

    fn read(value: &[u8]) -> Result<Option<Self>, RecordError> {
        let mut input = Reader::new(value, true);
        for expected in [FRAME_VERSION, NoOp::API_KEY, NoOp::WRITE_VERSION, 1] {
            if input.unsigned_varint()? != expected {
                return Ok(None);
            }
        }
        let tag = input.unsigned_varint()?;
        let size = input.unsigned_varint()? as usize;
        Ok(match tag {
            _ if size != input.remaining() => None,
            TAG_HEADER => Some(SnapshotPart::Header),
            TAG_DATA => Some(SnapshotPart::Data(Bytes::copy_from_slice(&value[value.len() - size..]))),
            TAG_FOOTER => Some(SnapshotPart::Footer {
                offset: input.i64()?,
                len: input.i64()? as u64,
                crc: input.i32()? as u32,
            }),
            _ => None,
        })
    }
}

/// Omits the data, which may contain credentials.
impl fmt::Debug for SnapshotPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SnapshotPart::Header => f.write_str("SnapshotHeader"),
            SnapshotPart::Data(data) => write!(f, "SnapshotData {{ bytes: {} }}", data.len()),
            SnapshotPart::Footer { offset, len, crc } => {
                write!(f, "SnapshotFooter {{ offset: {offset}, bytes: {len}, crc: {crc} }}")
            }
        }
    }
}
