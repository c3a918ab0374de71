//! `weir kv skipped`: the keys whose latest committed record is not a row, found by reading the table's log.
//!
//! A [`Spool`] finds the latest record of each key in temporary files, so only the listed records are held in memory.

use std::collections::BTreeMap;
use std::io;

use clap::Args;
use client::admin::OffsetSpec;
use files::{Row, Rows, Spool};
use model::{KeyPartitioner, SkipReason};
use serde::{Deserialize, Serialize};
use storage::record_batch::Record;

use super::TableArgs;
use super::row_rules::RowRules;
use super::transfer::log::Log;
use crate::cluster_args::{ClientArgs, unknown_topic_error};
use crate::error::ToolError;
use crate::output::{Cell, Page, Report, Table, plural};
use crate::record_json::Text;

/// The skip reason reported for a record without a key. The broker counts keys, so its statistics do not include these
/// records.
const MISSING_KEY: &str = "missing_key";
/// Longer keys are truncated in the text output.
const MAX_KEY_CHARS: usize = 60;

#[derive(Debug, Args)]
pub(super) struct SkippedArgs {
    #[command(flatten)]
    table: TableArgs,
    /// List at most this many records; the totals always cover the whole table
    #[arg(long, short = 'n', default_value = "100", value_name = "N")]
    limit: usize,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Default, Serialize)]
struct SkippedReport {
    /// The first `--limit` records, ordered by partition and offset.
    records: Vec<SkippedRecord>,
    /// Keys by reason, as in `weir kv stats`.
    skipped: BTreeMap<String, u64>,
    /// Records that have no key.
    without_key: u64,
    /// The suggested fix for each reason.
    fixes: BTreeMap<String, String>,
}

#[derive(Debug, Serialize, Deserialize)]
struct SkippedRecord {
    partition: i32,
    offset: i64,
    key: Option<Text>,
    reason: String,
    cause: String,
}

pub(super) async fn run(args: &SkippedArgs) -> Result<(), ToolError> {
    let (name, cluster) = (&args.table.table, args.client.connect().await?);
    let Some(log) = Log::find(&cluster, name).await? else {
        return Err(unknown_topic_error(&cluster, name).await);
    };
    let rules = RowRules::of(&log.settings, log.topic.partitions.len() as i32)?;
    let mut found = scan(&log, &rules).await?;
    let report = SkippedReport::of(&mut found, args.limit, rules.layout.partitioner)?;
    args.client.show(&report)?;
    match (report.records.len() as u64, found.count()) {
        (_, 0) => args.client.note(&format!("{name} has no skipped records")),
        (listed, all) if listed < all => {
            let records = plural(all, "record");
            args.client
                .note(&format!("listed {listed} of {records}; raise --limit for more"));
        }
        _ => {}
    }
    Ok(())
}

/// Reads the committed records. Each value of the result is a [`SkippedRecord`] as JSON.
async fn scan(log: &Log, rules: &RowRules) -> Result<Rows, ToolError> {
    let starts = log.offsets(OffsetSpec::Earliest).await?;
    let spans: Vec<_> = starts.into_iter().zip(log.offsets(OffsetSpec::Latest).await?).collect();
    let total: u64 = spans.iter().map(|(start, end)| end.abs_diff(*start)).sum();
    let mut spool = Spool::new(&std::env::temp_dir(), 0)?;
    let (mut has_skipped, mut id) = (false, Vec::new());
    let visit = |partition, record: &Record| {
        dedup_key(partition, record, &mut id);
        match SkippedRecord::of(partition, record, rules) {
            Some(skipped) => {
                let value = serde_json::to_vec(&skipped).map_err(ToolError::failed)?;
                spool.put(Row::new(&id, &value))?;
                has_skipped = true;
            }
            None if has_skipped => spool.delete(&id)?,
            // Spool nothing before the first skipped record, so that a table without any needs no disk space.
            None => {}
        }
        Ok(record.value.as_ref().map_or(0, |value| value.len()))
    };
    log.for_each_record(spans, total, visit).await?;
    Ok(spool.finish()?)
}

/// Sets `id` to the record's deduplication key: its partition and key, or its partition and offset if it has no key.
fn dedup_key(partition: i32, record: &Record, id: &mut Vec<u8>) {
    id.clear();
    id.extend(partition.to_le_bytes());
    id.push(u8::from(record.key.is_some()));
    match &record.key {
        Some(key) => id.extend_from_slice(key),
        None => id.extend(record.offset.to_le_bytes()),
    }
}

impl SkippedRecord {
    /// `None` for a row or a tombstone.
    fn of(partition: i32, record: &Record, rules: &RowRules) -> Option<Self> {
        let value = record.value.as_deref()?;
        let (key, reason, cause) = match &record.key {
            Some(key) => {
                let (reason, cause) = rules.skip_reason(partition, key, value)?;
                let shown = rules.layout.keys.shown(key.clone());
                (Some(Text::of(&shown)), reason.name(), cause)
            }
            None => (None, MISSING_KEY, "the record has no key".to_owned()),
        };
        Some(SkippedRecord {
            partition,
            offset: record.offset,
            key,
            reason: reason.to_owned(),
            cause,
        })
    }

    fn key_text(&self) -> Option<String> {
        let mut text = match self.key.as_ref()? {
            Text::Plain(text) => text.clone(),
            Text::Encoded { base64 } => format!("base64:{base64}"),
        };
        if let Some((end, _)) = text.char_indices().nth(MAX_KEY_CHARS) {
            text.replace_range(end.., "…");
        }
        Some(text)
    }
}

impl SkippedReport {
    fn of(found: &mut Rows, limit: usize, partitioner: KeyPartitioner) -> Result<Self, ToolError> {
        let (mut report, mut first) = (SkippedReport::default(), BTreeMap::new());
        found.each(|row| {
            let record: SkippedRecord = serde_json::from_slice(row.value).map_err(io::Error::from)?;
            match record.key {
                Some(_) => *report.skipped.entry(record.reason.clone()).or_default() += 1,
                None => report.without_key += 1,
            }
            first.insert((record.partition, record.offset), record);
            if first.len() > limit {
                first.pop_last();
            }
            Ok(())
        })?;
        report.records = first.into_values().collect();
        for reason in report.skipped.keys() {
            let fix = SkipReason::named(reason).fix(partitioner);
            report.fixes.insert(reason.clone(), fix);
        }
        if report.without_key > 0 {
            let fix = "compaction deletes these records: write them again with a key, for example with `weir produce --key-field`";
            report.fixes.insert(MISSING_KEY.to_owned(), fix.to_owned());
        }
        Ok(report)
    }
}

impl Report for SkippedReport {
    fn draw(&self, page: &mut Page) {
        Table::of(&self.records)
            .column(">partition", |it| Cell::plain(it.partition))
            .column(">offset", |it| Cell::plain(it.offset))
            .column("key", |it| Cell::or_dash(it.key_text()))
            .column("reason", |it| Cell::bad(&it.reason))
            .column("cause", |it| Cell::plain(&it.cause))
            .draw(page);
        for (reason, fix) in &self.fixes {
            let count = match self.skipped.get(reason) {
                Some(keys) => plural(*keys, "key"),
                None => plural(self.without_key, "record") + ", which `weir kv stats` does not count",
            };
            page.heading(&format!("{reason}: {count}"));
            page.line(Cell::plain(format!("  {fix}")));
        }
    }
}
