//! `weir backup`: takes, lists, verifies and prunes backups. Also contains `weir restore`.

mod from_remote;
mod report;
mod restore;

use std::cell::Cell;
use std::num::NonZeroUsize;

use backup::{ClusterSource, Error, Store};
use clap::{Args, Subcommand};
use object_storage::Location;

use super::cluster_args::{ClientArgs, block_on};
use super::error::{ToolError, failed};
use super::output::OutputArgs;
use super::progress::Progress;
use report::BackupReport;
pub use restore::RestoreArgs;
pub(super) use restore::run as restore;

/// Arguments of `weir backup`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct BackupArgs {
    #[command(subcommand)]
    command: Option<BackupCommand>,
    /// Backup location: a directory, or an s3://, gs:// or az:// URL with credentials in the environment
    #[arg(value_name = "LOCATION", required = true)]
    place: Option<String>,
    /// After the backup, remove all but the newest N backups
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroUsize>,
    /// Take a full backup that reuses no file of an earlier one
    #[arg(long)]
    full: bool,
    /// Include SCRAM users, which the brokers encrypt with their weir.backup.users.key.file
    #[arg(long)]
    users: bool,
    /// Succeed even if the backup is incomplete, for example because ACLs hide topics
    #[arg(long)]
    allow_skipped: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// List the backups in a location, oldest first
    #[command(after_help = super::EXIT_STATUS_HELP)]
    List(LocationArgs),
    /// Read the newest backup and report missing or corrupt files
    #[command(after_help = super::EXIT_STATUS_HELP)]
    Verify {
        #[command(flatten)]
        at: LocationArgs,
        /// Verify this backup instead
        #[arg(long, value_name = "ID")]
        backup: Option<String>,
        /// Verify all backups
        #[arg(long, conflicts_with = "backup")]
        all: bool,
    },
    /// Remove old backups and the files that only they use
    #[command(after_help = super::EXIT_STATUS_HELP)]
    Prune {
        #[command(flatten)]
        at: LocationArgs,
        /// Number of backups to keep
        #[arg(long, value_name = "N")]
        keep: NonZeroUsize,
    },
}

#[derive(Debug, Args)]
struct LocationArgs {
    /// Backup location: a directory, or an s3://, gs:// or az:// URL with credentials in the environment
    #[arg(value_name = "LOCATION")]
    place: String,
    #[command(flatten)]
    output: OutputArgs,
}

pub(super) fn run(args: &BackupArgs) -> Result<(), ToolError> {
    match &args.command {
        None => block_on(take_backup(args)),
        Some(BackupCommand::List(at)) => block_on(list(at)),
        Some(BackupCommand::Verify { at, backup, all }) => block_on(verify(at, backup.as_deref(), *all)),
        Some(BackupCommand::Prune { at, keep }) => {
            block_on(async { at.output.show(&backup::prune(&open_store(&at.place)?, *keep).await?) })
        }
    }
}

async fn take_backup(args: &BackupArgs) -> Result<(), ToolError> {
    let store = open_store(args.place.as_deref().unwrap_or_default())?;
    let source = ClusterSource::new(args.client.connect().await?)
        .with_users(args.users)
        .allowing_skipped(args.allow_skipped);
    let taken = with_progress(async |progress| backup::take(&source, &store, args.full, progress).await).await?;
    let pruned = match args.keep {
        Some(keep) => backup::prune(&store, keep).await.map(Some),
        None => Ok(None),
    };
    let (pruned, failure) = pruned.map_or_else(|error| (None, Some(error)), |pruned| (pruned, None));
    args.client.show(&BackupReport { taken, pruned })?;
    match failure {
        Some(error) => Err(failed!(
            "the backup succeeded, but old backups were not removed: {error}"
        )),
        None => Ok(()),
    }
}

/// An unreadable manifest does not prevent listing the other backups.
async fn list(at: &LocationArgs) -> Result<(), ToolError> {
    let store = open_store(&at.place)?;
    let (mut listed, mut errors) = (Vec::new(), Vec::new());
    for id in store.ids().await? {
        match store.manifest(&id).await {
            Ok(manifest) => listed.push(manifest.summary()),
            // Pruned since it was listed.
            Err(Error::Missing(_)) => {}
            Err(error) => errors.push(error.to_string()),
        }
    }
    at.output.show(&listed)?;
    match errors.is_empty() {
        true => Ok(()),
        false => Err(ToolError::Failed(errors.join("\n"))),
    }
}

async fn verify(at: &LocationArgs, id: Option<&str>, all: bool) -> Result<(), ToolError> {
    let store = open_store(&at.place)?;
    let chosen = store.choose(id).await?;
    let ids = if all { store.ids().await? } else { vec![chosen] };
    let verified = with_progress(async |progress| backup::verify(&store, ids, progress).await).await?;
    at.output.show(&verified)?;
    ToolError::fail_silently_if(!verified.problems.is_empty())
}

fn open_store(location: &str) -> Result<Store, ToolError> {
    let location = Location::named_reporting(location, crate::confirm::warn).map_err(ToolError::usage)?;
    Ok(Store::at(location))
}

async fn with_progress<T>(work: impl AsyncFnOnce(backup::Progress<'_>) -> T) -> T {
    let (bar, done) = (Progress::for_records(None, true), Cell::new((0, 0)));
    let add = |records: u64, bytes: u64| {
        done.update(|done| (done.0 + records, done.1 + bytes));
        bar.set(done.get().0, done.get().1);
    };
    let outcome = work(&add).await;
    bar.finish();
    outcome
}

impl From<Error> for ToolError {
    fn from(error: Error) -> Self {
        match error {
            Error::Cluster(problem) => problem.into(),
            Error::Missing(_) | Error::Damaged { .. } => failed!(
                "{error}\n  `weir backup verify --all` lists all such files; an earlier backup (--backup) or other topics (--topic) \
                 may be intact"
            ),
            error => ToolError::failed(error),
        }
    }
}
