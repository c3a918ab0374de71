//! `weir kv export` to a database.
//!
//! Invariant: rows of theirs are deleted only for `--replace`, or for a deletion in the log that is followed.

use clap::Args;
use databases::{Extent, Position, Sink, TableAddress, WriteOptions};
use files::{Layout, Origin, Rows, has_schemas};
use model::SkipReason;

use super::follow::Follower;
use super::retry::{self, AttemptError};
use super::{DatabaseTableArgs, GivenOptions, HEADING, tell};
use crate::cluster_args::ClusterArgs;
use crate::error::ToolError;
use crate::kv::export::{self, TableCopy};
use crate::kv::transfer::log::{self, Log};
use crate::kv::transfer::{and, beside, counted};

/// What an export to a database takes.
#[derive(Debug, Args)]
pub(in crate::kv) struct ToDatabase {
    #[command(flatten)]
    which: DatabaseTableArgs,
    /// Comma-separated database columns that receive the key [default: the primary key; _key in a new table]
    #[arg(long, value_name = "COLUMN", value_delimiter = ',', help_heading = HEADING)]
    key: Vec<String>,
    /// Delete the database table's existing rows in the same transaction; with --follow, only if the export cannot resume
    #[arg(long, help_heading = HEADING)]
    pub(super) replace: bool,
    /// Replicate changes exactly once until stopped; the offsets are stored in the database table weir_offsets
    #[arg(long, help_heading = HEADING)]
    follow: bool,
}

impl ToDatabase {
    /// The table that is meant; nothing if the place is no database.
    pub(in crate::kv) fn theirs(
        &self,
        table: &str,
        place: &str,
        of_files: bool,
    ) -> Result<Option<TableAddress>, ToolError> {
        let of_databases = self.replace || self.follow || !self.key.is_empty();
        self.which.find(table, place, GivenOptions { of_files, of_databases })
    }

    pub(in crate::kv) async fn run(
        &self,
        cluster: &ClusterArgs,
        name: &str,
        theirs: &TableAddress,
        allow_skipped: bool,
    ) -> Result<(), ToolError> {
        if self.follow {
            return retry::until_stopped(&mut Follower::new(self, cluster, name, theirs), theirs).await;
        }
        let once = async {
            let log = export::table(&cluster.connect().await?, name).await?;
            let mut sink = Sink::open(theirs).await?;
            let before = sink.position().await?;
            if before.is_some() && !self.replace && sink.has_rows().await? == Some(true) {
                return Err(AttemptError::wrong(
                    "this table has offsets from an export with --follow: resume it with --follow, or reload the table with --replace",
                ));
            }
            let taken = take(&log, cluster).await?;
            // Their table may have the rows that the export lacks.
            export::check_complete(&log, allow_skipped || !self.replace)?;
            self.fill(&mut sink, theirs, &log, taken, before).await?;
            Ok(log)
        };
        let log = once.await.map_err(|error| {
            let outcome = match error {
                AttemptError::Database(databases::Error::Away(_)) => {
                    "either all rows or none were written: it is safe to retry"
                }
                _ => "no row was written",
            };
            and(error.ending(theirs), outcome)
        })?;
        export::check_complete(&log, allow_skipped)
    }

    /// Writes a whole table, and its position where one is kept. That from before has to be read before the rows are.
    pub(super) async fn fill(
        &self,
        sink: &mut Sink,
        theirs: &TableAddress,
        log: &Log,
        (rows, origin): (Rows, Origin),
        before: Option<Position>,
    ) -> Result<Option<Position>, AttemptError> {
        let extent = if self.replace { Extent::Whole } else { Extent::Rows };
        let written = sink.write(rows, self.writing(&origin, extent, before)?).await?;
        for note in &written.notes {
            tell(format_args!("weir: {theirs}: {note}"));
        }
        log.note_skipped([(SkipReason::InvalidValue, written.gone)]);
        let left_out = match written.gone {
            0 => String::new(),
            count => format!("; skipped {} whose value is not a JSON object", counted(count, "key")),
        };
        let how = match has_schemas(&log.settings) {
            true => "decoded with their schemas".to_owned(),
            false => format!("up to offsets {}", log::shown(&origin.offsets)),
        };
        let rows = counted(written.rows, "row");
        tell(format_args!(
            "exported {rows} of {} to {theirs}, {how}{left_out}",
            origin.table
        ));
        Ok(written.position)
    }

    pub(super) fn writing(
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

/// The rows of a table as it is now; values that have schemas as JSON.
pub(super) async fn take(log: &Log, cluster: &ClusterArgs) -> Result<(Rows, Origin), ToolError> {
    let TableCopy { spool, origin } = TableCopy::of_rows(log, cluster, &std::env::temp_dir()).await?;
    Ok((beside(move || spool.finish()).await?, origin))
}
