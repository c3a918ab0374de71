//! What a view must contain, computed from the source's whole history without any of the code under test.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::source::{Content, Entry, SourceLog};
use crate::Checkpoint;

/// The simulated views have `--where "n >= MIN_NUMBER"`.
pub(super) const MIN_NUMBER: i64 = 20;
pub(super) const WINDOW_MS: i64 = 1_000;

pub(super) fn consumed_records<'a>(
    sources: &'a [SourceLog],
    checkpoint: &'a Checkpoint,
) -> impl Iterator<Item = (i32, &'a Entry)> {
    (0..).zip(sources).flat_map(|(partition, log)| {
        let visible = log.visible(checkpoint.next_offset(partition) as usize);
        visible.map(move |(_, entry)| (partition, entry))
    })
}

/// A key's expected row: its last record in the partition that has its highest timestamp.
pub(super) fn latest(sources: &[SourceLog], checkpoint: &Checkpoint, key: u8) -> Option<Value> {
    let records = || {
        consumed_records(sources, checkpoint).filter(|(_, entry)| entry.key == key && entry.content != Content::Invalid)
    };
    let (_, winner) = records().map(|(partition, entry)| (entry.timestamp, partition)).max()?;
    match records()
        .filter(|(partition, _)| *partition == winner)
        .last()?
        .1
        .content
    {
        Content::Number(n) if n >= MIN_NUMBER => Some(json!({"k": format!("k{key}"), "n": n})),
        _ => None,
    }
}

/// The count and sum of each window that has not expired, by row key.
pub(super) fn windows(sources: &[SourceLog], checkpoint: &Checkpoint) -> BTreeMap<String, (i64, i64)> {
    let mut windows = BTreeMap::<String, (i64, i64)>::new();
    for (_, entry) in consumed_records(sources, checkpoint) {
        let start_ms = entry.timestamp / WINDOW_MS * WINDOW_MS;
        if let Content::Number(n @ MIN_NUMBER..) = entry.content
            && Some(start_ms + WINDOW_MS) > checkpoint.horizon_ms
        {
            let start = jiff::Timestamp::from_millisecond(start_ms).unwrap();
            let (count, sum) = windows.entry(format!("k{}/{start}", entry.key)).or_default();
            (*count, *sum) = (*count + 1, *sum + n);
        }
    }
    windows
}

pub(super) fn count(sources: &[SourceLog], checkpoint: &Checkpoint, is_counted: impl Fn(&Entry) -> bool) -> u64 {
    consumed_records(sources, checkpoint)
        .filter(|(_, entry)| is_counted(entry))
        .count() as u64
}
