//! `weir kv export` to a database.
//!
//! Invariant: database rows are deleted only by `--replace`, or by a tombstone in the log with `--follow`. Other
//! rows are kept only with `--merge`.

use clap::Args;
use databases::{Extent, Position, Sink, TableAddress, WriteOptions};
use files::{Layout, Origin, Rows, Spool};
use model::{SkipReason, Values};

use super::follow::Follower;
use super::retry::{self, AttemptError};
use super::{DatabaseTableArgs, HELP_HEADING};
use crate::cluster_args::ClusterArgs;
use crate::error::ToolError;
use crate::kv::export::{self, TableCopy};
use crate::kv::transfer::log::{self, Log};
use crate::kv::transfer::{plural, run_blocking, with_hint};
use crate::output::print_stderr;

/// Options of an export to a database.
#[derive(Debug, Args)]
pub(in crate::kv) struct DatabaseExportArgs {
    #[command(flatten)]
    which: DatabaseTableArgs,
    /// Comma-separated database columns that receive the key [default: the primary key; in a new table, _key or a strict table's key]
    #[arg(long, value_name = "COLUMN", value_delimiter = ',', help_heading = HELP_HEADING)]
    key: Vec<String>,
    /// Delete the database table's existing rows in the same transaction; with --follow, only if the export cannot resume
    #[arg(long, help_heading = HELP_HEADING)]
    pub(super) replace: bool,
    /// Keep the database table's other rows, and its columns that no row has a field for [default: they are an error]
    #[arg(long, conflicts_with = "replace", help_heading = HELP_HEADING)]
    merge: bool,
    /// Omit fields that an existing database table has no column for, and let its columns round values
    #[arg(long, help_heading = HELP_HEADING)]
    allow_loss: bool,
    /// Replicate changes exactly once until stopped; the offsets are stored in the database table weir_offsets
    #[arg(long, help_heading = HELP_HEADING)]
    follow: bool,
}

impl DatabaseExportArgs {
    /// Returns the target table, or `None` if `url` is not a database URL.
    pub(in crate::kv) fn database_table(
        &self,
        table: &str,
        url: &str,
        for_file: bool,
    ) -> Result<Option<TableAddress>, ToolError> {
        let for_db = self.replace || self.merge || self.allow_loss || self.follow || !self.key.is_empty();
        self.which.resolve(table, url, for_file, for_db)
    }

    pub(in crate::kv) async fn run(
        &self,
        cluster: &ClusterArgs,
        name: &str,
        db_table: &TableAddress,
        allow_skipped: bool,
    ) -> Result<(), ToolError> {
        if self.follow {
            let mut follower = Follower {
                args: self,
                cluster,
                name,
                target: db_table,
                allow_skipped,
                printed: Default::default(),
            };
            return retry::until_stopped(&mut follower, db_table).await;
        }
        let once = async {
            let log = export::open_table(&cluster.connect().await?, name).await?;
            let mut sink = Sink::open(db_table).await?;
            let before = sink.position().await?;
            if before.is_some() && !self.replace && sink.has_rows().await? == Some(true) {
                return Err(AttemptError::fatal(
                    "this table has offsets from an export with --follow: resume it with --follow, or reload the table with --replace",
                ));
            }
            let snapshot = read_rows(&log, cluster, allow_skipped).await?;
            self.write_snapshot(&mut sink, db_table, snapshot, before)
                .await
                .map(drop)
        };
        once.await.map_err(|error| {
            let outcome = match error {
                AttemptError::Database(databases::Error::Unreachable(_)) => {
                    "either all rows or none were written: it is safe to retry"
                }
                _ => "no row was written",
            };
            with_hint(error.into_tool_error(db_table), outcome)
        })
    }

    /// Writes all rows to the database, and the log position if the database table tracks one. `before` is the position
    /// stored in the database, and must have been read before the rows.
    pub(super) async fn write_snapshot(
        &self,
        sink: &mut Sink,
        db_table: &TableAddress,
        (rows, origin): (Rows, Origin),
        before: Option<Position>,
    ) -> Result<Option<Position>, AttemptError> {
        let extent = match (self.replace, self.merge) {
            (true, _) => Extent::Whole,
            (false, true) => Extent::Rows,
            (false, false) => Extent::Exact,
        };
        let written = sink.write(rows, self.write_options(&origin, extent, before)?).await?;
        for note in &written.notes {
            print_stderr(format_args!("weir: {db_table}: {note}"));
        }
        let skipped = match written.gone {
            0 => String::new(),
            count => format!("; skipped {} whose value is not a JSON object", plural(count, "key")),
        };
        let offsets = log::format_offsets(&origin.offsets);
        let rows = plural(written.rows, "row");
        print_stderr(format_args!(
            "exported {rows} of {} to {db_table}, up to offsets {offsets}{skipped}",
            origin.table
        ));
        Ok(written.position)
    }

    pub(super) fn write_options(
        &self,
        origin: &Origin,
        extent: Extent,
        before: Option<Position>,
    ) -> files::Result<WriteOptions> {
        let (topic, id) = (origin.table.clone(), origin.topic_id.clone());
        let after = Position::new(topic, id, origin.offsets.clone(), origin.taken_ms);
        Ok(WriteOptions {
            layout: Layout::of(&origin.settings, origin.partitions())?,
            keys: self.key.clone(),
            extent,
            allows_loss: self.allow_loss,
            after: (self.follow || before.is_some()).then_some(after),
            before,
        })
    }
}

/// Reads a table's current rows. Schema-encoded values are decoded to JSON.
pub(super) async fn read_rows(
    log: &Log,
    cluster: &ClusterArgs,
    allow_skipped: bool,
) -> Result<(Rows, Origin), AttemptError> {
    let TableCopy { spool, origin } =
        TableCopy::read_decoded(log, cluster, &std::env::temp_dir(), allow_skipped).await?;
    Ok((complete_rows(log, spool, allow_skipped).await?, origin))
}

/// Finishes the spool. Fails if the table has skipped keys, unless that is allowed.
pub(super) async fn complete_rows(log: &Log, spool: Spool, allow_skipped: bool) -> Result<Rows, AttemptError> {
    let is_json = Layout::of(&log.settings, 1)?.values == Values::Json;
    let counted = run_blocking(move || {
        let (mut rows, mut invalid) = (spool.finish()?, 0);
        rows.each(|row| {
            invalid += u64::from(is_json && !row.is_deletion() && !model::json::is_object(row.value));
            Ok(())
        })?;
        Ok::<_, files::Error>((rows, invalid))
    });
    let (rows, invalid) = counted.await?;
    log.note_skipped([(SkipReason::InvalidValue, invalid)]);
    match log.incomplete_export_error().filter(|_| !allow_skipped) {
        Some(problem) => Err(AttemptError::fatal(problem)),
        None => Ok(rows),
    }
}
