//! `weir kv snapshot`: exports to Parquet that are named by their table and time.
//!
//! Invariant: an old snapshot is deleted only after a new one is whole and durable, and lacks no rows.

use std::io::Write;
use std::num::NonZeroUsize;
use std::time::Duration;

use clap::{Args, ValueHint};
use files::Format;
use files::snapshots::Snapshot;
use objects::Location;
use objects::object_store::ObjectStoreExt;
use tokio::time::MissedTickBehavior;

use super::export::{self, TableCopy};
use super::transfer::log::Log;
use super::transfer::target::Target;
use super::transfer::{self, cannot};
use super::{TableArgs, row};
use crate::cluster_args::ClusterArgs;
use crate::confirm::warn;
use crate::error::ToolError;
use crate::signals;

/// The longest time between two.
const LONGEST: Duration = Duration::from_secs(366 * 86_400);

#[derive(Debug, Args)]
pub(super) struct SnapshotArgs {
    #[command(flatten)]
    table: TableArgs,
    /// Snapshot location: a directory, or an s3://, gs:// or az:// URL
    #[arg(value_name = "LOCATION", value_hint = ValueHint::DirPath)]
    place: String,
    /// Take a snapshot at this interval until stopped: seconds, or 30m, 1h, 1d
    #[arg(long, value_name = "TIME", value_parser = period)]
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
        () = signals::stopped() => match args.every {
            Some(_) => Ok(()),
            None => Err(ToolError::Failed("interrupted".to_owned())),
        },
        ended = on_schedule(args) => ended,
    }
}

/// A first one that fails ends it, for then something was said wrongly. After that, what fails is told and tried again in its time.
async fn on_schedule(args: &SnapshotArgs) -> Result<(), ToolError> {
    let once = async || {
        let log = write(
            &args.cluster,
            &args.table.table,
            &args.place,
            args.keep,
            args.allow_skipped,
        )
        .await?;
        // A schedule goes on, with a warning each time.
        export::check_complete(&log, args.allow_skipped || args.every.is_some())
    };
    let Some(every) = args.every else {
        return once().await;
    };
    let mut times = tokio::time::interval(every);
    times.set_missed_tick_behavior(MissedTickBehavior::Skip);
    times.tick().await;
    once().await?;
    loop {
        times.tick().await;
        if let Err(ToolError::Failed(problem) | ToolError::Usage(problem)) = once().await {
            // Nobody may be reading.
            let _ = writeln!(
                std::io::stderr(),
                "weir: {problem}\n  retrying within {} s",
                every.as_secs()
            );
        }
    }
}

/// Takes one, prints its name, and deletes those that are too many then.
pub(crate) async fn take(
    cluster: &ClusterArgs,
    table: &str,
    folder: &str,
    keep: Option<NonZeroUsize>,
) -> Result<(), ToolError> {
    export::check_complete(&write(cluster, table, folder, keep, false).await?, false)
}

async fn write(
    cluster: &ClusterArgs,
    table: &str,
    folder: &str,
    keep: Option<NonZeroUsize>,
    allow_skipped: bool,
) -> Result<Log, ToolError> {
    let place = transfer::place(folder)?;
    let log = export::table(&cluster.connect().await?, table).await?;
    if let Some(path) = &place.local {
        make_folder(path).map_err(|problem| cannot("create the directory", &place, problem))?;
    }
    let room = place.local.clone().filter(|_| std::env::var_os("TMPDIR").is_none());
    let taken = TableCopy::of(&log, cluster, &room.unwrap_or_else(std::env::temp_dir)).await?;
    let snapshot = Snapshot {
        taken_ms: taken.origin.taken_ms,
        table: table.to_owned(),
    };
    let file = file_of(folder, &snapshot)?;
    let exported = taken.write(&log, Format::Parquet, Target::open(&file).await?).await?;
    // It is done, whether anybody reads of it or not.
    let _ = writeln!(std::io::stdout(), "{file}");
    let _ = writeln!(std::io::stderr(), "saved {exported}");
    if let Some(keep) = keep {
        if !allow_skipped && log.incomplete().is_some() {
            warn("this snapshot is incomplete, so older ones are not deleted; --allow-skipped deletes them");
            return Ok(log);
        }
        for old in snapshot.replaces(all(&place).await?, keep.get()) {
            let deleted = place.store.delete(&place.below(&old.name())).await;
            deleted.map_err(|problem| cannot("delete the old snapshot", old.name(), objects::describe(&problem)))?;
        }
    }
    Ok(log)
}

/// Those in a folder.
pub(super) async fn all(folder: &Location) -> Result<Vec<Snapshot>, ToolError> {
    let listed = folder.store.list_with_delimiter(Some(&folder.path)).await;
    let objects = listed
        .map_err(|problem| cannot("list", folder, objects::describe(&problem)))?
        .objects;
    Ok(objects
        .iter()
        .filter_map(|object| Snapshot::of_name(object.location.filename()?))
        .collect())
}

pub(super) fn file_of(folder: &str, snapshot: &Snapshot) -> Result<Location, ToolError> {
    transfer::place(&format!("{}/{}", folder.trim_end_matches('/'), snapshot.name()))
}

/// Each new folder's name is synced in the one above it.
fn make_folder(path: &std::path::Path) -> std::io::Result<()> {
    let new = path.ancestors().take_while(|folder| !folder.exists()).count();
    std::fs::create_dir_all(path)?;
    path.ancestors()
        .skip(1)
        .take(new)
        .try_for_each(|above| std::fs::File::open(above)?.sync_all())
}

pub(crate) fn period(text: &str) -> Result<Duration, String> {
    let period = Duration::from_secs(row::seconds(text)?);
    match period.is_zero() || period > LONGEST {
        true => Err("expected a duration between one second and one year".to_owned()),
        false => Ok(period),
    }
}
