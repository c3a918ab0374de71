//! `weir kv restore`: a snapshot and the log behind it are put together first, then the rows that they leave are written.
//!
//! Invariant: it writes to no table that has had a record.

use std::sync::Arc;

use clap::{Args, ValueHint};
use client::Cluster;
use client::admin::OffsetSpec;
use files::{Destination, FileImport, Format, ImportOptions, Layout, Origin, Settings, Spool, has_schemas, snapshots};
use objects::Location;

use super::snapshot;
use super::transfer::log::{self, Log};
use super::transfer::{self, and, beside, counted, memory, now_ms, source, table_writer};
use crate::cluster_args::ClusterArgs;
use crate::confirm::warn;
use crate::error::ToolError;
use crate::time::{parse_time, show_time};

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
    let place = args.snapshot().await?;
    let cluster = args.cluster.connect().await?;
    let existing = Log::find(&cluster, name).await?;
    let destination = match &existing {
        Some(log) if log.offsets(OffsetSpec::Latest).await?.iter().any(|end| *end > 0) => {
            return Err(ToolError::Failed(format!(
                "{name} already exists and has records: restore into a new table, or overwrite its rows with `weir kv import {name} {place}`"
            )));
        }
        Some(log) => Destination::Existing(log.settings.clone()),
        None => Destination::New(Settings::new()),
    };
    let reading = ImportOptions {
        format: Some(Format::Parquet),
        keys: Vec::new(),
        texts: Vec::new(),
        separator: None,
        destination,
        folder: std::env::temp_dir(),
        now_ms: now_ms(),
    };
    let file = source::open(&place, &FileImport::new(reading.clone())).await?;
    let unread =
        |problem: &dyn std::fmt::Display| ToolError::Failed(format!("{place}: {problem}\n  nothing was written"));
    let mut read = beside(move || files::read(file, &reading))
        .await
        .map_err(|problem| unread(&problem))?;
    let origin = read
        .origin
        .ok_or_else(|| unread(&"the file is not a snapshot; use `weir kv import` for other Parquet files"))?;
    if args.until.is_some_and(|until| until < origin.taken_ms) {
        return Err(unread(&format!(
            "the snapshot was taken at {}, after --until",
            show_time(origin.taken_ms)
        )));
    }
    if existing.as_ref().is_some_and(|log| has_schemas(&log.settings)) && !has_schemas(&origin.settings) {
        return Err(unread(&format!(
            "{name} has kv.value=schema, but these rows have no schema id; `weir kv import {name} {place}` encodes them"
        )));
    }
    if !is_alike(&read.settings, &origin)? {
        return Err(unread(&format!(
            "{name} has a different kv.key or kv.value: restore into a new table"
        )));
    }
    let (time, offsets) = (show_time(origin.taken_ms), log::shown(&origin.offsets));
    eprintln!(
        "{place} contains {} as of {time}, up to offsets {offsets}",
        origin.table.escape_debug()
    );
    if !args.snapshot_only {
        let added = args.add_log(&cluster, &origin, &mut read.spool).await;
        added.map_err(|problem| and(problem, "nothing was written; --snapshot-only restores without the log"))?;
    }
    let rows = read.spool.finish()?;
    let topic = match existing {
        Some(log) => log.topic,
        None => table_writer::make(&cluster, name, &read.settings, origin.partitions()).await?,
    };
    let written = memory::fill(&args.cluster, cluster, &topic, &read.settings, rows).await;
    let again = format!("{name} is incomplete: delete it with `weir topic delete {name}` and restore it again");
    eprintln!(
        "restored {} as {name}",
        counted(written.map_err(|problem| and(problem, again))?, "row")
    );
    match transfer::incomplete(&place, read.missing) {
        Some(problem) if !args.allow_skipped => Err(ToolError::Failed(format!(
            "{problem}\n  {name} is usable as it is; --allow-skipped turns this error into a warning"
        ))),
        problem => {
            problem.iter().for_each(|problem| warn(problem));
            Ok(())
        }
    }
}

impl RestoreArgs {
    async fn snapshot(&self) -> Result<Location, ToolError> {
        let place = transfer::place(&self.place)?;
        let is_file = match &place.local {
            Some(path) => path.is_file(),
            None => Format::of_name(&self.place) == Some(Format::Parquet),
        };
        if is_file {
            return Ok(place);
        }
        let (all, until_ms) = (snapshot::all(&place).await?, self.until.unwrap_or(i64::MAX));
        let newest = snapshots::newest(all, self.of.as_deref(), &self.table, until_ms);
        snapshot::file_of(
            &self.place,
            &newest.map_err(|why| ToolError::Failed(format!("{place}: {why}")))?,
        )
    }

    /// Adds what the table's log has behind its snapshot, and tells what that may lack.
    async fn add_log(&self, cluster: &Arc<Cluster>, origin: &Origin, spool: &mut Spool) -> Result<(), ToolError> {
        let (name, from) = (origin.table.escape_debug(), origin.offsets.clone());
        let log = Log::find(cluster, &origin.table).await?;
        let Some(log) = log.filter(|log| log.topic.has_log_id(&origin.topic_id)) else {
            eprintln!(
                "weir: the original topic {name} is not in this cluster, so writes after the snapshot are not restored"
            );
            return Ok(());
        };
        if let Some(lost) = cluster.lost_records(&log.topic, &origin.topic_id, &from).await? {
            eprintln!("weir: {lost}, so writes after the snapshot are not restored");
            return Ok(());
        }
        let (begins, ends) = (
            log.offsets(OffsetSpec::Earliest).await?,
            log.offsets(OffsetSpec::Latest).await?,
        );
        let has_offsets =
            from.len() == ends.len() && (0..from.len()).all(|at| (begins[at]..=ends[at]).contains(&from[at]));
        if !has_offsets || !is_alike(&log.settings, origin)? {
            return Err(ToolError::Failed(format!(
                "the log of {name} does not continue the snapshot: its key or value type has changed, or it lacks those offsets (it \
                 has {} to {})",
                log::shown(&begins),
                log::shown(&ends)
            )));
        }
        let reached = match self.until {
            Some(until) => log.read(from, OffsetSpec::Time(until.saturating_add(1)), spool).await?,
            None => log.read_to_end(from, spool).await?,
        };
        eprintln!(
            "replayed {} from the log, up to offsets {}",
            counted(reached.records, "record"),
            log::shown(&reached.offsets)
        );
        if let Some(warning) = log.lost_deletions(&reached, origin.taken_ms) {
            eprintln!("weir: {warning}\n  `weir kv export {name}` exports its current rows");
        }
        if self.until.is_some() && reached.has_gaps {
            eprintln!(
                "weir: the log may have been compacted: a row that was overwritten after --until may be stale or missing"
            );
        }
        Ok(())
    }
}

/// Whether a table with these settings has keys and values as that of a snapshot had.
fn is_alike(settings: &Settings, origin: &Origin) -> Result<bool, ToolError> {
    let (one, other) = (Layout::of(settings, 1)?, Layout::of(&origin.settings, 1)?);
    Ok(one.keys == other.keys && one.values == other.values)
}
