//! `weir kv import` from a database: its rows are read and checked to their end, then they are written.

use std::time::Duration;

use clap::Args;
use client::Cluster;
use client::admin::Topic;
use databases::{Source, TableAddress};
use files::{Destination, ImportOptions, Rows, Settings, has_schemas};

use super::poll::Poller;
use super::retry::{self, AttemptError};
use super::{DatabaseTableArgs, GivenOptions, HEADING, tell};
use crate::cluster_args::ClusterArgs;
use crate::error::ToolError;
use crate::http_client::HttpClient;
use crate::kv::row;
use crate::kv::transfer::log::Log;
use crate::kv::transfer::{and, counted, memory, schema_rows, table_writer};

/// Where nothing else is said.
const EVERY: Duration = Duration::from_secs(5);
const OVERLAP: Duration = Duration::from_secs(60);
const LONGEST: Duration = Duration::from_secs(86_400);

/// What an import from a database takes.
#[derive(Debug, Args)]
pub(in crate::kv) struct FromDatabase {
    #[command(flatten)]
    which: DatabaseTableArgs,
    /// Keep importing changed rows until stopped; deletions are not detected
    #[arg(long, requires = "changed", conflicts_with = "dry_run", help_heading = HEADING)]
    follow: bool,
    /// Timestamp or counter column that increases on every write of a row
    #[arg(long, value_name = "COLUMN", requires = "follow", help_heading = HEADING)]
    changed: Option<String>,
    /// Poll interval: seconds, or 500ms, 5m [default: 5]
    #[arg(long, value_name = "TIME", value_parser = period, requires = "follow", help_heading = HEADING)]
    every: Option<Duration>,
    /// Longest transaction in the database; rows committed later than this can be missed [default: 1m]
    #[arg(long, value_name = "TIME", value_parser = period, requires = "follow", help_heading = HEADING)]
    overlap: Option<Duration>,
}

/// What every import is told.
pub(in crate::kv) struct Import<'i> {
    pub(in crate::kv) cluster: &'i ClusterArgs,
    pub(in crate::kv) name: &'i str,
    pub(in crate::kv) theirs: &'i TableAddress,
    /// Of a table that is made.
    pub(in crate::kv) partitions: i32,
    pub(in crate::kv) is_dry: bool,
    pub(in crate::kv) reading: &'i ReadingFor<'i>,
}

/// How rows are read for a table that is there, or is not.
type ReadingFor<'r> = dyn Fn(Option<&Log>) -> Result<ImportOptions, ToolError> + 'r;

impl FromDatabase {
    /// The table that is meant; nothing if the place is no database.
    pub(in crate::kv) fn theirs(
        &self,
        table: &str,
        place: &str,
        of_files: bool,
    ) -> Result<Option<TableAddress>, ToolError> {
        let of_databases = self.follow;
        self.which.find(table, place, GivenOptions { of_files, of_databases })
    }

    pub(in crate::kv) async fn run(&self, import: &Import<'_>) -> Result<(), ToolError> {
        let Some(column) = &self.changed else {
            return import.once().await.map_err(|error| error.ending(import.theirs));
        };
        let mut poller = Poller::new(
            import,
            column,
            self.every.unwrap_or(EVERY),
            self.overlap.unwrap_or(OVERLAP),
        );
        retry::until_stopped(&mut poller, import.theirs).await
    }
}

impl Import<'_> {
    async fn once(&self) -> Result<(), AttemptError> {
        let (cluster, name) = (self.cluster.connect().await?, self.name);
        let existing = Log::find(&cluster, name).await?;
        let reading = (self.reading)(existing.as_ref())?;
        let wanted = wanted(&reading).clone();
        let read = Source::open(self.theirs).await?.read(reading).await?;
        let rows = read.spool.finish()?;
        self.tell_of_repeats(read.count, &rows);
        if self.is_dry {
            tell(format_args!(
                "would import {} into {name}",
                counted(rows.count(), "row")
            ));
            return Ok(());
        }
        // Rows for a table with schemas were read as JSON, which a broker has to encode.
        let mut settings = read.settings;
        settings.extend(wanted);
        let topic = self.topic(&cluster, existing.as_ref(), &settings).await?;
        let written = match has_schemas(&settings) {
            true => schema_rows::fill(&HttpClient::new(self.cluster)?, name, rows).await,
            false => memory::fill(self.cluster, cluster, &topic, &settings, rows).await,
        };
        let again = "it is safe to retry the import: it overwrites the rows that it has written";
        let written = written.map_err(|problem| and(problem, again))?;
        tell(format_args!("imported {} into {name}", counted(written, "row")));
        Ok(())
    }

    pub(super) async fn topic(
        &self,
        cluster: &Cluster,
        existing: Option<&Log>,
        settings: &Settings,
    ) -> Result<Topic, ToolError> {
        match existing {
            Some(log) => Ok(log.topic.clone()),
            None => table_writer::make(cluster, self.name, settings, self.partitions).await,
        }
    }

    pub(super) fn tell_of_repeats(&self, count: u64, rows: &Rows) {
        if count > rows.count() {
            let repeats = counted(count - rows.count(), "row");
            tell(format_args!(
                "weir: {}: skipped {repeats} with a duplicate key",
                self.theirs
            ));
        }
    }
}

/// The settings that the table has, or that were given for it.
pub(super) fn wanted(reading: &ImportOptions) -> &Settings {
    let (Destination::Existing(settings) | Destination::New(settings)) = &reading.destination;
    settings
}

fn period(text: &str) -> Result<Duration, String> {
    let period = match text.strip_suffix("ms").and_then(|ms| ms.parse().ok()) {
        Some(ms) => Duration::from_millis(ms),
        None => Duration::from_secs(row::seconds(text)?),
    };
    match period.is_zero() || period > LONGEST {
        true => Err("expected a duration greater than 0 and at most one day".to_owned()),
        false => Ok(period),
    }
}
