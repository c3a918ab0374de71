//! `weir kv restore`: merges a snapshot with the log written after it, then writes the resulting rows.
//!
//! Invariant: it never writes to a table that has ever had a record.

use std::collections::BTreeMap;
use std::sync::Arc;

use clap::{Args, ValueHint};
use client::Cluster;
use client::admin::{ConfigChange, OffsetSpec, Resource};
use files::{Destination, FieldTypes, Format, ImportOptions, Layout, Origin, Settings, Spool, has_schemas, snapshots};
use model::columns::{Columns, SETTING};
use object_storage::Location;
use storage::record_batch::Record;

use super::snapshot;
use super::transfer::log::{self, Log};
use super::transfer::{
    self, declaration, memory, now_ms, plural, run_blocking, schema_rows, source, table_writer, with_hint,
};
use crate::cluster_args::ClusterArgs;
use crate::config::ACCEPT_LOSS;
use crate::confirm::warn;
use crate::error::{ToolError, bail, failed};
use crate::time::{format_time, parse_time};

/// Concurrent producers' timestamps may be out of order by this much.
const MAX_CLOCK_SKEW_MS: i64 = 5_000;

#[derive(Debug, Args)]
pub(super) struct RestoreArgs {
    /// Directory or s3://, gs:// or az:// URL with the snapshots, or one Parquet file written by `snapshot` or `export`
    #[arg(value_name = "LOCATION", value_hint = ValueHint::AnyPath)]
    place: String,
    /// Table to create; an existing table must have no records
    table: String,
    /// Table whose snapshots to use, if the location has several [default: TABLE]
    #[arg(long, value_name = "TABLE")]
    of: Option<String>,
    /// Restore to this point in time, such as -10m or "2026-01-31 08:00"
    #[arg(long, value_name = "TIME", value_parser = parse_time, allow_hyphen_values = true)]
    until: Option<i64>,
    /// Do not replay the log written after the snapshot
    #[arg(long)]
    snapshot_only: bool,
    /// Succeed even if the snapshot is missing keys that its table skipped
    #[arg(long)]
    allow_skipped: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(super) async fn run(args: &RestoreArgs) -> Result<(), ToolError> {
    let name = &args.table;
    let location = args.find_snapshot().await?;
    let cluster = args.cluster.connect().await?;
    let existing = Log::find(&cluster, name).await?;
    let destination = match &existing {
        Some(log) if log.offsets(OffsetSpec::Latest).await?.iter().any(|end| *end > 0) => {
            bail!(
                "{name} already exists and has records: restore into a new table, or overwrite its rows with `weir kv import {name} {location}`"
            );
        }
        Some(log) => Destination::Existing(log.settings.clone()),
        None => Destination::New(Settings::new()),
    };
    let options = ImportOptions {
        format: Some(Format::Parquet),
        ..ImportOptions::new(destination, now_ms())
    };
    let file = source::open(&location, &options).await?;
    let read_error = |problem: &dyn std::fmt::Display| failed!("{location}: {problem}\n  nothing was written");
    let mut read = run_blocking(move || options.read(file, FieldTypes::default()))
        .await
        .map_err(|problem| read_error(&problem))?;
    let origin = read
        .origin
        .ok_or_else(|| read_error(&"the file is not a snapshot; use `weir kv import` for other Parquet files"))?;
    if args.until.is_some_and(|until| until < origin.taken_ms) {
        return Err(read_error(&format!(
            "the snapshot was taken at {}, after --until",
            format_time(origin.taken_ms)
        )));
    }
    if read.has_encoded_values {
        return Err(read_error(&format!(
            "the file is an export of a table with kv.value=schema, not a snapshot: use `weir kv import {name} {location}`"
        )));
    }
    if existing.as_ref().is_some_and(|log| has_schemas(&log.settings)) && !has_schemas(&origin.settings) {
        return Err(read_error(&format!(
            "{name} has kv.value=schema, but these rows have no schema id; `weir kv import {name} {location}` encodes them"
        )));
    }
    if !formats_match(&read.settings, &origin)? {
        return Err(read_error(&format!(
            "{name} has a different kv.key or kv.value: restore into a new table"
        )));
    }
    let (time, offsets) = (format_time(origin.taken_ms), log::format_offsets(&origin.offsets));
    eprintln!(
        "{location} contains {} as of {time}, up to offsets {offsets}",
        origin.table.escape_debug()
    );
    if !args.snapshot_only {
        let added = args.replay_log(&cluster, &origin, &mut read.spool).await;
        added.map_err(|problem| with_hint(problem, "nothing was written; --snapshot-only restores without the log"))?;
    }
    let rows = schema_rows::check_reader_schema(&cluster, &origin, name, read.spool.finish()?).await?;
    // A new table enforces its columns only after it has its rows, which may predate the declaration.
    let declared = read.settings.get(SETTING).and_then(|it| it.parse::<Columns>().ok());
    let lenient = declared
        .filter(|it| !it.is_empty() && it.is_enforced())
        .map(|it| Columns {
            is_strict: false,
            is_lenient: true,
            ..it
        });
    let is_new = existing.is_none();
    let topic = match existing {
        Some(log) => log.topic,
        None => {
            let mut settings = table_writer::inherited_settings(&cluster, name, &read.settings).await;
            settings.extend(lenient.iter().map(|it| (SETTING.to_owned(), it.to_string())));
            declaration::create(&cluster, name, settings, origin.partitions(), false).await?
        }
    };
    let written = memory::write_rows(&args.cluster, cluster.clone(), &topic, &read.settings, rows).await;
    let hint = format!("{name} is incomplete: delete it with `weir topic delete {name}` and restore it again");
    eprintln!(
        "restored {} as {name}",
        plural(written.map_err(|problem| with_hint(problem, hint))?, "row")
    );
    if lenient.is_some() && is_new {
        let set = |name: &str, value: &str| ConfigChange::Set(name.to_owned(), value.to_owned());
        let enforce = [set(SETTING, &read.settings[SETTING]), set(ACCEPT_LOSS, "true")];
        cluster.alter_configs(&Resource::topic(name), &enforce, false).await?;
    } else if lenient.is_some()
        && let Some(log) = Log::find(&cluster, name).await?
    {
        declaration::extend(&log, &read.settings, false).await?;
    }
    match transfer::incomplete_warning(&location, read.missing) {
        Some(problem) if !args.allow_skipped => Err(failed!(
            "{problem}\n  {name} is usable as it is; --allow-skipped turns this error into a warning"
        )),
        problem => {
            problem.iter().for_each(|problem| warn(problem));
            Ok(())
        }
    }
}

impl RestoreArgs {
    async fn find_snapshot(&self) -> Result<Location, ToolError> {
        let location = transfer::parse_location(&self.place)?;
        let is_file = match &location.local {
            Some(path) => path.is_file(),
            None => Format::of_name(&self.place) == Some(Format::Parquet),
        };
        if is_file {
            return Ok(location);
        }
        let (all, until_ms) = (snapshot::list(&location).await?, self.until.unwrap_or(i64::MAX));
        let newest = snapshots::newest(all, self.of.as_deref(), &self.table, until_ms);
        snapshot::file_location(&self.place, &newest.map_err(|why| failed!("{location}: {why}"))?)
    }

    /// Brings `spool` from the snapshot to the table's state at `--until`, or now. Fails if the log no longer determines that state.
    async fn replay_log(&self, cluster: &Arc<Cluster>, origin: &Origin, spool: &mut Spool) -> Result<(), ToolError> {
        let (name, from) = (origin.table.escape_debug(), origin.offsets.clone());
        let log = Log::find(cluster, &origin.table).await?;
        let Some(log) = log.filter(|log| log.topic.has_log_id(&origin.topic_id)) else {
            let absent = format!(
                "the original topic {name} is not in this cluster, so writes after the snapshot are not restored"
            );
            if self.until.is_some_and(|until| until > origin.taken_ms) {
                bail!("{absent}, and its state at --until is unknown");
            }
            eprintln!("weir: {absent}");
            return Ok(());
        };
        if let Some(lost) = cluster.lost_records(&log.topic, &origin.topic_id, &from).await? {
            bail!("{lost}, so the log does not continue the snapshot");
        }
        let (starts, ends) = (
            log.offsets(OffsetSpec::Earliest).await?,
            log.offsets(OffsetSpec::Latest).await?,
        );
        let has_offsets =
            from.len() == ends.len() && (0..from.len()).all(|at| (starts[at]..=ends[at]).contains(&from[at]));
        if !has_offsets || !formats_match(&log.settings, origin)? {
            bail!(
                "the log of {name} does not continue the snapshot: its key or value type has changed, or it lacks those offsets (it \
                 has {} to {})",
                log::format_offsets(&starts),
                log::format_offsets(&ends)
            );
        }
        let mut reached = match self.until {
            Some(until) => log.read(from, OffsetSpec::Time(until.saturating_add(1)), spool).await?,
            None => log.read_to_end(from, spool).await?,
        };
        if let Some(until) = self
            .until
            .filter(|_| reached.offsets.iter().zip(&ends).any(|(at, end)| at < end))
        {
            if reached.has_gaps {
                bail!(
                    "the log of {name} has been compacted since the snapshot, so its state at --until is unknown\n  to keep history for \
                     later restores, set min.compaction.lag.ms above the interval between snapshots"
                );
            }
            check_time_order(&log, reached.offsets.iter().copied().zip(ends), until).await?;
        } else if reached.has_gaps {
            // A compacted tombstone would leave its row in the snapshot. The whole log has exactly the current rows.
            if starts.iter().any(|start| *start > 0) {
                bail!(
                    "the log of {name} has been compacted since the snapshot, and trimmed, so it is unknown which rows were deleted"
                );
            }
            *spool = Spool::new(&std::env::temp_dir(), now_ms())?;
            reached = log.read_to_end(starts, spool).await?;
            eprintln!("the log has been compacted since the snapshot, so all rows are read from the log");
        }
        eprintln!(
            "replayed {} from the log, up to offsets {}",
            plural(reached.records, "record"),
            log::format_offsets(&reached.offsets)
        );
        Ok(())
    }
}

/// The replay ends at each partition's first record after `until`. Fails if that record was dated ahead, and so hides earlier writes.
async fn check_time_order(log: &Log, rest: impl Iterator<Item = (i64, i64)>, until: i64) -> Result<(), ToolError> {
    let mut first_times = BTreeMap::new();
    let visit = |partition: i32, record: &Record| {
        let (offset, first_ms) = *first_times
            .entry(partition)
            .or_insert((record.offset, record.timestamp));
        if record.timestamp <= until && first_ms.saturating_sub(record.timestamp) > MAX_CLOCK_SKEW_MS {
            bail!(
                "the timestamps of {}-{partition} are out of order around --until: offset {offset} is dated {}, but offset {} is dated {}\n  \
                 choose a time before or after both; message.timestamp.type=LogAppendTime keeps timestamps in order",
                log.topic.name,
                format_time(first_ms),
                record.offset,
                format_time(record.timestamp)
            );
        }
        Ok(0)
    };
    log.for_each_record(rest, 0, visit).await.map(drop)
}

/// Whether these settings have the same key and value formats as the snapshot.
fn formats_match(settings: &Settings, origin: &Origin) -> Result<bool, ToolError> {
    let (one, other) = (Layout::of(settings, 1)?, Layout::of(&origin.settings, 1)?);
    Ok(one.keys == other.keys && one.values == other.values)
}
