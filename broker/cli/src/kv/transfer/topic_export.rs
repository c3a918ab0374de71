//! Exports a topic that is not a table: every record that was committed when the export started.

use client::admin::OffsetSpec;
use files::{Format, RecordSpool, TopicRecord};
use storage::record_batch::Record;

use super::log::{self, Log};
use super::target::Target;
use super::{open_transactions, plural};
use crate::confirm::warn;
use crate::error::{ToolError, bail};
use crate::output::human_bytes;

/// The offsets in the exported range that had no record, except for transaction markers and aborted records.
struct OffsetGaps {
    offsets: u64,
    /// Whether a gap lies below its partition's log start offset, so that retention or DeleteRecords may have caused it
    /// during the export.
    maybe_deleted: bool,
}

/// Writes the file, and fails afterwards if records were deleted before they could be read.
pub(in crate::kv) async fn run(
    log: &Log,
    format: Format,
    target: Target,
    allow_skipped: bool,
) -> Result<(), ToolError> {
    let name = &log.topic.name;
    open_transactions::wait_for_end(log).await?;
    let starts = log.offsets(OffsetSpec::Earliest).await?;
    let ends = log.offsets(OffsetSpec::Latest).await?;

    let mut spool = RecordSpool::new(&target.spool_dir())?;
    spool.declare(&log.settings);
    let gaps = spool_records(log, &starts, &ends, &mut spool).await?;
    let (records, bytes) = target.write_with(move |out| spool.write(format, out)).await?;
    let (records, size, offsets) = (
        plural(records, "record"),
        human_bytes(bytes),
        log::format_offsets(&ends),
    );
    eprintln!("exported {records} of {name} ({size}), up to offsets {offsets}");

    let (removed, offsets) = (plural(gaps.offsets, "record"), plural(gaps.offsets, "offset"));
    match (gaps.offsets, gaps.maybe_deleted) {
        (0, _) => {}
        (_, false) => eprintln!("weir: {name} has no record at {offsets}, as after compaction"),
        (_, true) if allow_skipped => warn(&format!("up to {removed} of {name} were deleted during the export")),
        (_, true) => {
            bail!(
                "the export of {name} is incomplete: up to {removed} were deleted before they could be read\n  raise retention.ms \
                 or retention.bytes and retry; to accept that, add --allow-skipped"
            );
        }
    }
    Ok(())
}

async fn spool_records(
    log: &Log,
    starts: &[i64],
    ends: &[i64],
    spool: &mut RecordSpool,
) -> Result<OffsetGaps, ToolError> {
    let ranges = || starts.iter().copied().zip(ends.iter().copied());
    let expected: u64 = ranges().map(|(start, end)| (end - start).max(0) as u64).sum();
    let mut first_gaps = starts.to_vec();
    let visit = |partition, record: &Record| {
        let headers = record.headers.iter();
        let headers: Vec<_> = headers.map(|it| (&it.key[..], it.value.as_deref())).collect();
        spool.push(TopicRecord {
            partition,
            offset: record.offset,
            timestamp: record.timestamp,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers,
        })?;
        let first_gap = &mut first_gaps[partition as usize];
        *first_gap += i64::from(*first_gap == record.offset);
        Ok(record.value.as_ref().map_or(0, |value| value.len()))
    };
    let (records, hidden) = log.for_each_record(ranges(), expected, visit).await?;
    log.check_same_topic().await?;
    let new_starts = log.offsets(OffsetSpec::Earliest).await?;
    let mut partitions = first_gaps.iter().zip(ends).zip(&new_starts);
    Ok(OffsetGaps {
        offsets: expected.saturating_sub(records + hidden),
        maybe_deleted: partitions.any(|((gap, end), start)| gap < end.min(start)),
    })
}
