//! `weir kv export` to a database.
//!
//! Invariant: database rows are deleted only by `--replace`, or by a tombstone in the log with `--follow`.

use clap::Args;
use databases::{Extent, Position, Sink, TableAddress, WriteOptions};
use files::{Layout, Origin, Rows, has_schemas};
use model::SkipReason;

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
        let for_db = self.replace || self.follow || !self.key.is_empty();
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
            let snapshot = read_rows(&log, cluster).await?;
            // `--replace` with an incomplete export could delete rows that only the database has.
            export::check_no_skipped_rows(&log, allow_skipped || !self.replace)?;
            self.write_snapshot(&mut sink, db_table, &log, snapshot, before).await?;
            Ok(log)
        };
        let log = once.await.map_err(|error| {
            let outcome = match error {
                AttemptError::Database(databases::Error::Away(_)) => {
                    "either all rows or none were written: it is safe to retry"
                }
                _ => "no row was written",
            };
            with_hint(error.into_tool_error(db_table), outcome)
        })?;
        export::check_no_skipped_rows(&log, allow_skipped)
    }

    /// Writes all rows to the database, and the log position if the database table tracks one. `before` is the position
    /// stored in the database, and must have been read before the rows.
    pub(super) async fn write_snapshot(
        &self,
        sink: &mut Sink,
        db_table: &TableAddress,
        log: &Log,
        (rows, origin): (Rows, Origin),
        before: Option<Position>,
    ) -> Result<Option<Position>, AttemptError> {
        let extent = if self.replace { Extent::Whole } else { Extent::Rows };
        let written = sink.write(rows, self.write_options(&origin, extent, before)?).await?;
        for note in &written.notes {
            print_stderr(format_args!("weir: {db_table}: {note}"));
        }
        log.note_skipped([(SkipReason::InvalidValue, written.gone)]);
        let skipped = match written.gone {
            0 => String::new(),
            count => format!("; skipped {} whose value is not a JSON object", plural(count, "key")),
        };
        let how = match has_schemas(&log.settings) {
            true => "decoded with their schemas".to_owned(),
            false => format!("up to offsets {}", log::format_offsets(&origin.offsets)),
        };
        let rows = plural(written.rows, "row");
        print_stderr(format_args!(
            "exported {rows} of {} to {db_table}, {how}{skipped}",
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
            after: (self.follow || before.is_some()).then_some(after),
            before,
        })
    }
}

/// Reads a table's current rows. Schema-encoded values are decoded to JSON.
pub(super) async fn read_rows(log: &Log, cluster: &ClusterArgs) -> Result<(Rows, Origin), ToolError> {
    let TableCopy { spool, origin } = TableCopy::read_decoded(log, cluster, &std::env::temp_dir()).await?;
    Ok((run_blocking(move || spool.finish()).await?, origin))
}
