//! `weir kv snapshot`: Parquet exports, named by table and time.
//!
//! Invariant: an old snapshot is deleted only after a new one is fully written, durable, and missing no rows.

use std::io::Write;
use std::num::NonZeroUsize;
use std::time::Duration;

use clap::{Args, ValueHint};
use files::Format;
use files::snapshots::Snapshot;
use object_storage::Location;
use object_storage::object_store::ObjectStoreExt;
use tokio::time::MissedTickBehavior;

use super::TableArgs;
use super::export::{self, TableCopy};
use super::transfer::log::Log;
use super::transfer::target::Target;
use super::transfer::{self, file_error};
use crate::cluster_args::ClusterArgs;
use crate::confirm::warn;
use crate::error::ToolError;
use crate::output::print_stderr;
use crate::signals;
use crate::time::parse_interval;

#[derive(Debug, Args)]
pub(super) struct SnapshotArgs {
    #[command(flatten)]
    table: TableArgs,
    /// Snapshot location: a directory, or an s3://, gs:// or az:// URL
    #[arg(value_name = "LOCATION", value_hint = ValueHint::DirPath)]
    place: String,
    /// Take a snapshot at this interval until stopped: seconds, or 30m, 1h, 1d
    #[arg(long, value_name = "TIME", value_parser = parse_interval)]
    every: Option<Duration>,
    /// Keep only the table's newest N snapshots [default: keep all]
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroUsize>,
    /// Succeed, and delete old snapshots, even if records are skipped because they are not valid rows
    #[arg(long)]
    allow_skipped: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(super) async fn run(args: &SnapshotArgs) -> Result<(), ToolError> {
    tokio::select! {
        biased;
        () = signals::shutdown_signal() => match args.every {
            Some(_) => Ok(()),
            None => Err(ToolError::Failed("interrupted".to_owned())),
        },
        ended = run_schedule(args) => ended,
    }
}

/// A failure of the first snapshot is fatal, because it points to a wrong argument. Later failures are printed, and
/// retried at the next interval.
async fn run_schedule(args: &SnapshotArgs) -> Result<(), ToolError> {
    let once = async || {
        let log = write(
            &args.cluster,
            &args.table.table,
            &args.place,
            args.keep,
            args.allow_skipped,
        )
        .await?;
        // With `--every`, an incomplete snapshot is only a warning.
        export::check_no_skipped_rows(&log, args.allow_skipped || args.every.is_some())
    };
    let Some(every) = args.every else {
        return once().await;
    };
    let mut ticks = tokio::time::interval(every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    ticks.tick().await;
    once().await?;
    loop {
        ticks.tick().await;
        if let Err(ToolError::Failed(problem) | ToolError::Usage(problem)) = once().await {
            print_stderr(format_args!("weir: {problem}\n  retrying within {} s", every.as_secs()));
        }
    }
}

/// Takes a snapshot, prints its name, and deletes all but the newest `keep`.
pub(crate) async fn take(
    cluster: &ClusterArgs,
    table: &str,
    folder: &str,
    keep: Option<NonZeroUsize>,
) -> Result<(), ToolError> {
    export::check_no_skipped_rows(&write(cluster, table, folder, keep, false).await?, false)
}

async fn write(
    cluster: &ClusterArgs,
    table: &str,
    folder: &str,
    keep: Option<NonZeroUsize>,
    allow_skipped: bool,
) -> Result<Log, ToolError> {
    let location = transfer::parse_location(folder)?;
    let log = export::open_table(&cluster.connect().await?, table).await?;
    if let Some(path) = &location.local {
        create_dir_durably(path).map_err(|problem| file_error("create the directory", &location, problem))?;
    }
    let spool_dir = location.local.clone().filter(|_| std::env::var_os("TMPDIR").is_none());
    let copy = TableCopy::read_raw(&log, cluster, &spool_dir.unwrap_or_else(std::env::temp_dir)).await?;
    let snapshot = Snapshot {
        taken_ms: copy.origin.taken_ms,
        table: table.to_owned(),
    };
    let file = file_location(folder, &snapshot)?;
    let exported = copy.write(&log, Format::Parquet, Target::open(&file).await?).await?;
    // The snapshot is saved, even if the output is closed.
    let _ = writeln!(std::io::stdout(), "{file}");
    let _ = writeln!(std::io::stderr(), "saved {exported}");
    if let Some(keep) = keep {
        if !allow_skipped && log.incomplete_export_error().is_some() {
            warn("this snapshot is incomplete, so older ones are not deleted; --allow-skipped deletes them");
            return Ok(log);
        }
        for old in snapshot.replaces(list(&location).await?, keep.get()) {
            let deleted = location.store.delete(&location.below(&old.name())).await;
            deleted.map_err(|problem| {
                file_error(
                    "delete the old snapshot",
                    old.name(),
                    object_storage::describe(&problem),
                )
            })?;
        }
    }
    Ok(log)
}

pub(super) async fn list(folder: &Location) -> Result<Vec<Snapshot>, ToolError> {
    let listed = folder.store.list_with_delimiter(Some(&folder.path)).await;
    let objects = listed
        .map_err(|problem| file_error("list", folder, object_storage::describe(&problem)))?
        .objects;
    Ok(objects
        .iter()
        .filter_map(|object| Snapshot::of_name(object.location.filename()?))
        .collect())
}

pub(super) fn file_location(folder: &str, snapshot: &Snapshot) -> Result<Location, ToolError> {
    transfer::parse_location(&format!("{}/{}", folder.trim_end_matches('/'), snapshot.name()))
}

/// Creates a directory and its ancestors, and syncs the parent of each new one.
fn create_dir_durably(path: &std::path::Path) -> std::io::Result<()> {
    let new = path.ancestors().take_while(|folder| !folder.exists()).count();
    std::fs::create_dir_all(path)?;
    path.ancestors()
        .skip(1)
        .take(new)
        .try_for_each(|parent| std::fs::File::open(parent)?.sync_all())
}
