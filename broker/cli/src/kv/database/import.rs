//! `weir kv import` from a database. All rows are read and validated before any is written.

use std::time::Duration;

use clap::Args;
use client::Cluster;
use client::admin::Topic;
use databases::{Source, TableAddress};
use files::{ImportOptions, Rows, Settings};

use super::poll::Poller;
use super::retry::{self, AttemptError};
use super::{DatabaseTableArgs, HELP_HEADING};
use crate::cluster_args::ClusterArgs;
use crate::error::ToolError;
use crate::kv::transfer::key_matcher::KeyMatcher;
use crate::kv::transfer::log::Log;
use crate::kv::transfer::schema_rows::ImportTable;
use crate::kv::transfer::{declaration, memory, plural};
use crate::output::print_stderr;
use crate::time::parse_seconds;

const DEFAULT_INTERVAL: Duration = Duration::from_secs(5);
const DEFAULT_POLL_OVERLAP: Duration = Duration::from_secs(60);
const MAX_PERIOD: Duration = Duration::from_secs(86_400);

/// Options of an import from a database.
#[derive(Debug, Args)]
pub(in crate::kv) struct DatabaseImportArgs {
    #[command(flatten)]
    which: DatabaseTableArgs,
    /// Keep importing changed rows until stopped; deletions are not detected
    #[arg(long, requires = "changed", conflicts_with = "dry_run", help_heading = HELP_HEADING)]
    follow: bool,
    /// Timestamp or counter column that increases on every write of a row
    #[arg(long, value_name = "COLUMN", requires = "follow", help_heading = HELP_HEADING)]
    changed: Option<String>,
    /// Poll interval: seconds, or 500ms, 5m [default: 5]
    #[arg(long, value_name = "TIME", value_parser = parse_period, requires = "follow", help_heading = HELP_HEADING)]
    every: Option<Duration>,
    /// Longest transaction in the database; rows committed later than this can be missed [default: 1m]
    #[arg(long, value_name = "TIME", value_parser = parse_period, requires = "follow", help_heading = HELP_HEADING)]
    overlap: Option<Duration>,
}

/// The parameters of a one-time or continuous import.
pub(in crate::kv) struct Import<'i> {
    pub(in crate::kv) cluster: &'i ClusterArgs,
    pub(in crate::kv) name: &'i str,
    pub(in crate::kv) db_table: &'i TableAddress,
    /// The partition count, if the table has to be created.
    pub(in crate::kv) partitions: i32,
    pub(in crate::kv) dry_run: bool,
    pub(in crate::kv) allow_duplicates: bool,
    pub(in crate::kv) is_strict: bool,
    /// Whether the user has asked for a declaration.
    pub(in crate::kv) needs_columns: bool,
    pub(in crate::kv) options: &'i OptionsFn<'i>,
}

/// Builds the import options from the destination table, if it exists.
type OptionsFn<'r> = dyn Fn(Option<&Log>) -> Result<ImportOptions, ToolError> + 'r;

impl DatabaseImportArgs {
    /// Returns the source table, or `None` if `url` is not a database URL.
    pub(in crate::kv) fn database_table(
        &self,
        table: &str,
        url: &str,
        for_file: bool,
    ) -> Result<Option<TableAddress>, ToolError> {
        let for_db = self.follow;
        self.which.resolve(table, url, for_file, for_db)
    }

    pub(in crate::kv) async fn run(&self, import: &Import<'_>) -> Result<(), ToolError> {
        let Some(column) = &self.changed else {
            return import
                .run_once()
                .await
                .map_err(|error| error.into_tool_error(import.db_table));
        };
        let mut poller = Poller::new(
            import,
            column,
            self.every.unwrap_or(DEFAULT_INTERVAL),
            self.overlap.unwrap_or(DEFAULT_POLL_OVERLAP),
        );
        retry::until_stopped(&mut poller, import.db_table).await
    }
}

impl Import<'_> {
    async fn run_once(&self) -> Result<(), AttemptError> {
        let (cluster, name) = (self.cluster.connect().await?, self.name);
        let existing = Log::find(&cluster, name).await?;
        let options = (self.options)(existing.as_ref())?;
        let table = ImportTable::new(name, &options.destination);
        let mut read = Source::open(self.db_table).await?.read(options).await?;
        let positions = (!self.allow_duplicates).then_some(&read.positions);
        let rows = KeyMatcher::default()
            .distinct_rows(read.spool.finish()?, positions, self.cluster, existing.as_ref())
            .await??;
        let rows = table
            .encode(&cluster, rows, &mut read.settings, read.has_encoded_values)
            .await?;
        self.warn_duplicates(read.count, &rows);
        if self.dry_run {
            print_stderr(format_args!("would import {} into {name}", plural(rows.count(), "row")));
            return Ok(());
        }
        let topic = self.ensure_topic(&cluster, existing.as_ref(), &read.settings).await?;
        Ok(memory::import_rows(self.cluster, cluster, &topic, &read.settings, rows).await?)
    }

    pub(super) async fn ensure_topic(
        &self,
        cluster: &Cluster,
        existing: Option<&Log>,
        settings: &Settings,
    ) -> Result<Topic, ToolError> {
        match existing {
            Some(log) => {
                declaration::extend(log, settings, self.is_strict).await?;
                Ok(log.topic.clone())
            }
            None => {
                declaration::create(
                    cluster,
                    self.name,
                    settings.clone(),
                    self.partitions,
                    self.needs_columns,
                )
                .await
            }
        }
    }

    pub(super) fn warn_duplicates(&self, count: u64, rows: &Rows) {
        if count > rows.count() {
            let duplicates = plural(count - rows.count(), "row");
            print_stderr(format_args!(
                "weir: {}: skipped {duplicates} with a duplicate key",
                self.db_table
            ));
        }
    }
}

fn parse_period(text: &str) -> Result<Duration, String> {
    let period = match text.strip_suffix("ms").and_then(|ms| ms.parse().ok()) {
        Some(ms) => Duration::from_millis(ms),
        None => Duration::from_secs(parse_seconds(text)?),
    };
    match period.is_zero() || period > MAX_PERIOD {
        true => Err("expected a duration greater than 0 and at most one day".to_owned()),
        false => Ok(period),
    }
}
