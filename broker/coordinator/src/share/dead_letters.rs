//! Builds dead letters (KIP-1191): one for each record that was rejected or reached the delivery limit, with headers
//! for its origin and the cause.

use std::task::Waker;

use bytes::Bytes;
use storage::compression::Codec;
use storage::record_batch::{BatchBuilder, BatchError, Record, Records, verify_crc};

use super::queue::{Cause, DeadRecords};
use super::read::{self, ReadError};
use node::tiering::TieredRead;
use node::{Isolation, Node, Partition};

/// How dead letters are built.
#[derive(Debug, Clone, Copy)]
pub struct DeadLetterOptions<'a> {
    pub group: &'a str,
    /// Whether to copy the original key, value and headers.
    pub copies: bool,
    /// No more dead letters are added after the batch exceeds this size.
    pub max_bytes: usize,
    /// `weir.max.decompressed.batch.bytes`.
    pub max_decompressed_bytes: usize,
    /// The timestamp of the dead letters.
    pub now_ms: i64,
}

/// One batch of dead letters.
#[derive(Debug)]
pub struct DeadLetterBatch {
    /// `None` if the offsets had no records, or only markers.
    pub batch: Option<Bytes>,
    /// The batch covers all dead records below this offset.
    pub end: i64,
}

/// Builds a batch of dead letters for a prefix of `dead`, which must be sorted. A deleted record gets headers only.
/// Returns `None` while the first record is being downloaded, and wakes `waker` afterwards.
///
/// # Errors
/// The log cannot be read.
pub fn write(
    (node, partition): (&Node, &Partition),
    dead: &[DeadRecords],
    options: DeadLetterOptions<'_>,
    waker: &Waker,
) -> Result<Option<DeadLetterBatch>, ReadError> {
    let mut batch = BatchBuilder::new(Codec::None);
    let (mut records, mut read_to) = (Vec::new().into_iter().peekable(), i64::MIN);
    let mut end = i64::MIN;
    let offsets = dead
        .iter()
        .flat_map(|dead| dead.offsets.clone().map(move |offset| (offset, dead)));
    for (offset, dead) in offsets.take(MAX_OFFSETS_PER_BATCH) {
        if batch.size() > options.max_bytes {
            break;
        }
        let is_deleted = offset < partition.log_start_offset();
        if offset >= read_to && !is_deleted {
            let Some((read, next)) = read_batch((node, partition), offset, options, waker)? else {
                if end == i64::MIN {
                    return Ok(None);
                }
                break;
            };
            (records, read_to) = (read.into_iter().peekable(), next);
        }
        while records.next_if(|record: &Record| record.offset < offset).is_some() {}
        let record = records.next_if(|record| record.offset == offset);
        if record.is_some() || is_deleted {
            push_dead_letter(
                &mut batch,
                partition,
                (offset, dead),
                record.filter(|_| options.copies),
                options,
            );
        }
        end = offset + 1;
    }
    let batch = batch.try_build().ok();
    Ok(Some(DeadLetterBatch { batch, end }))
}

/// Maximum number of offsets examined for one batch.
const MAX_OFFSETS_PER_BATCH: usize = 20_000;

/// Returns the data records and the end offset of the first batch that ends after `offset`; `None` while it is being
/// downloaded.
fn read_batch(
    (node, partition): (&Node, &Partition),
    offset: i64,
    options: DeadLetterOptions<'_>,
    waker: &Waker,
) -> Result<Option<(Vec<Record>, i64)>, ReadError> {
    let limit = (partition.reader().high_watermark(), Isolation::Uncommitted);
    let bytes = match read::fetch((node, partition), offset, limit, 0, waker)? {
        TieredRead::Pending => return Ok(None),
        TieredRead::Local(None) => return Ok(Some((Vec::new(), i64::MAX))),
        TieredRead::Local(Some(fetched)) => Bytes::from(fetched.slice.read()?),
        TieredRead::Remote(batches) => batches.parts.into_iter().next().unwrap_or_default(),
    };
    let parse = || -> Result<_, BatchError> {
        let records = Records::new(&bytes, options.max_decompressed_bytes)?;
        let header = *records.header();
        verify_crc(&bytes, &header)?;
        let records = records.filter(|_| !header.attributes.is_control());
        Ok((records.collect::<Result<_, _>>()?, header.next_offset()))
    };
    parse().map(Some).map_err(|_| ReadError::Damaged(offset))
}

fn push_dead_letter(
    batch: &mut BatchBuilder,
    from: &Partition,
    (offset, dead): (i64, &DeadRecords),
    copy: Option<Record>,
    options: DeadLetterOptions<'_>,
) {
    let [partition, offset, count] =
        [from.id.partition.into(), offset, dead.deliveries.into()].map(|it: i64| it.to_string());
    // Must match Kafka's text exactly, because applications compare it.
    let message = match dead.cause {
        Cause::Rejected => "Offset rejected by client.",
        Cause::Exhausted => "Offset delivery count exceeded the threshold.",
    };
    let headers = [
        ("__dlq.errors.topic", &*from.topic),
        ("__dlq.errors.partition", &partition),
        ("__dlq.errors.offset", &offset),
        ("__dlq.errors.group", options.group),
        ("__dlq.errors.delivery.count", &count),
        ("__dlq.errors.message", message),
    ];
    let (key, value, original) = copy.map(|it| (it.key, it.value, it.headers)).unwrap_or_default();
    let own = headers.map(|(name, text)| (name.as_bytes(), Some(text.as_bytes())));
    let copied = original.iter().map(|it| (&it.key[..], it.value.as_deref()));
    let copied = copied.filter(|(name, _)| own.iter().all(|(own, _)| own != name));
    let all: Vec<_> = copied.chain(own).collect();
    batch.push_raw(options.now_ms, key.as_deref(), value.as_deref(), all.into_iter());
}
