//! `weir kv export`.

use std::fmt;
use std::io::IsTerminal;
use std::path::Path;
use std::sync::Arc;

use clap::{Args, ValueHint};
use client::Cluster;
use client::admin::OffsetSpec;
use files::{Format, Origin, Spool, has_schemas};
use model::SkipReason;

use super::transfer::log::{self, Log};
use super::transfer::target::Target;
use super::transfer::{self, FormatName, STDIO_NAME, now_ms, open_transactions, plural, schema_rows, topic_export};
use super::{TableArgs, database};
use crate::cluster_args::ClusterArgs;
use crate::error::{ToolError, did_you_mean, failed};
use crate::http_client::{HttpClient, table_query};
use crate::output::human_bytes;
use crate::signals;

/// How often a table is read if compaction keeps removing records that were already read.
const MAX_READS: usize = 3;

#[derive(Debug, Args)]
pub(super) struct ExportArgs {
    #[command(flatten)]
    table: TableArgs,
    /// Destination: a file, an s3://, gs:// or az:// URL, or - for standard output; an existing file is replaced. Or a database: postgres://…,
    /// mysql://…, sqlite:FILE
    #[arg(value_hint = ValueHint::FilePath)]
    file: String,
    /// File format [default: by file extension; jsonl for standard output]
    #[arg(long, value_enum)]
    format: Option<FormatName>,
    /// Succeed even if records are skipped because they are not valid rows, cannot be decoded, or are deleted during the export
    #[arg(long)]
    allow_skipped: bool,
    #[command(flatten)]
    database: database::export::DatabaseExportArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// A table's rows at one point in time.
pub(super) struct TableCopy {
    pub(super) spool: Spool,
    pub(super) origin: Origin,
}

pub(super) struct ExportReport {
    origin: Origin,
    rows: u64,
    /// Keys whose latest record is not a valid row.
    invalid: u64,
    bytes: u64,
}

pub(super) async fn run(args: &ExportArgs) -> Result<(), ToolError> {
    let file_only = args.format.is_some();
    if let Some(db_table) = args.database.database_table(&args.table.table, &args.file, file_only)? {
        return args
            .database
            .run(&args.cluster, &args.table.table, &db_table, args.allow_skipped)
            .await;
    }
    let format = args.format()?;
    let location = (args.file != STDIO_NAME)
        .then(|| transfer::parse_location(&args.file))
        .transpose()?;
    let (cluster, name) = (args.cluster.connect().await?, &args.table.table);
    let Some(log) = Log::find_topic(&cluster, name).await? else {
        return Err(unknown_table_error(&cluster, name).await);
    };
    let target = match &location {
        Some(location) => Target::open(location).await?,
        None => Target::standard_output(),
    };
    let is_stream = target.is_stream();
    let export = async {
        match log.is_table {
            true => export_table(args, &log, format, target).await,
            false => topic_export::run(&log, format, target, args.allow_skipped).await,
        }
    };
    tokio::select! {
        biased;
        // A write blocked on a stream would never notice the signal, so streams keep the default handler.
        () = signals::shutdown_signal(), if !is_stream => Err(failed!("interrupted: {} was not written", args.file)),
        exported = export => exported,
    }
}

async fn export_table(args: &ExportArgs, log: &Log, format: Format, target: Target) -> Result<(), ToolError> {
    let copy = TableCopy::read_decoded(log, &args.cluster, &target.spool_dir(), args.allow_skipped).await?;
    let exported = copy.write(log, format, target).await?;
    eprintln!("exported {exported}");
    check_no_skipped_rows(log, args.allow_skipped)
}

/// Fails if the export skipped any rows, unless that is allowed.
pub(super) fn check_no_skipped_rows(log: &Log, allow_skipped: bool) -> Result<(), ToolError> {
    let problem = log.incomplete_export_error().filter(|_| !allow_skipped);
    problem.map_or(Ok(()), |problem| Err(ToolError::Failed(problem)))
}

impl ExportArgs {
    fn format(&self) -> Result<Format, ToolError> {
        let is_stdout = self.file == STDIO_NAME;
        match self.format.map(Format::from).or_else(|| Format::of_name(&self.file)) {
            Some(Format::Parquet) if is_stdout && std::io::stdout().is_terminal() => Err(ToolError::Usage(
                "cannot write Parquet to a terminal: pass a file name, or use a pipe".to_owned(),
            )),
            Some(format) => Ok(format),
            None if is_stdout => Ok(Format::JsonLines),
            None => Err(ToolError::Usage(format!(
                "cannot infer the format of {}: use the extension .parquet, .csv or .jsonl, or add --format; for SQLite, use sqlite:FILE",
                self.file
            ))),
        }
    }
}

/// Returns a table's log, or an error if the table does not exist.
pub(super) async fn open_table(cluster: &Arc<Cluster>, name: &str) -> Result<Log, ToolError> {
    match Log::find(cluster, name).await? {
        Some(log) => Ok(log),
        None => Err(unknown_table_error(cluster, name).await),
    }
}

async fn unknown_table_error(cluster: &Cluster, name: &str) -> ToolError {
    let topics = cluster.topics().await.unwrap_or_default();
    let near = did_you_mean(name, topics.iter().map(|topic| topic.name.as_str()));
    failed!("table {name} does not exist{near}\n  list the topics with `weir topic list`")
}

impl TableCopy {
    /// Reads a table's current rows into a spool in `folder`.
    pub(super) async fn read_raw(log: &Log, cluster: &ClusterArgs, folder: &Path) -> Result<Self, ToolError> {
        if log.is_view {
            // Send a count query, which fails unless the view is running. The log alone does not show the view's state.
            let count = table_query(&log.topic.name, "count");
            HttpClient::new(cluster)?.get(&count).await?;
        }
        open_transactions::wait_for_end(log).await?;
        for _ in 0..MAX_READS {
            let (started_ms, starts) = (now_ms(), log.offsets(OffsetSpec::Earliest).await?);
            let mut spool = Spool::new(folder, started_ms)?;
            let reached = log.read_to_end(starts.clone(), &mut spool).await?;
            // Compaction removes a tombstone only after the records that it deletes. So if all records that were read
            // are still there, none of them has lost its tombstone.
            if log.may_have_lost_tombstones(&reached, started_ms) {
                let ranges = starts.into_iter().zip(reached.offsets.clone());
                if log.for_each_record(ranges, reached.records, |_, _| Ok(0)).await?.0 != reached.records {
                    continue;
                }
            }
            let origin = Origin {
                table: log.topic.name.clone(),
                topic_id: log.topic.log_id(),
                taken_ms: reached.taken_ms,
                offsets: reached.offsets,
                settings: log.current_settings().await?,
            };
            return Ok(TableCopy { spool, origin });
        }
        let name = &log.topic.name;
        Err(failed!(
            "{name} drops its tombstones faster than it can be read, so deleted rows could reappear\n  keep them longer with `weir \
             topic alter {name} --set delete.retention.ms=86400000`"
        ))
    }

    /// Like `read_raw`, but decodes schema-encoded values to JSON. The copy then has the settings of a JSON table.
    pub(super) async fn read_decoded(
        log: &Log,
        cluster: &ClusterArgs,
        folder: &Path,
        allow_skipped: bool,
    ) -> Result<Self, ToolError> {
        let mut copy = TableCopy::read_raw(log, cluster, folder).await?;
        if has_schemas(&log.settings) {
            copy.spool = schema_rows::decode(log, copy.spool, folder, allow_skipped).await?;
            let settings = &mut copy.origin.settings;
            settings.retain(|name, _| !["kv.value", "weir.schema.validation"].contains(&name.as_str()));
        }
        Ok(copy)
    }

    pub(super) async fn write(self, log: &Log, format: Format, target: Target) -> Result<ExportReport, ToolError> {
        let (spool, origin) = (self.spool, self.origin.clone());
        let filled = target.write_with(move |out| {
            let mut rows = spool.finish()?;
            Ok((rows.count(), files::write(&mut rows, &origin, format, out)?))
        });
        let ((keys, rows), bytes) = filled.await?;
        log.note_skipped([(SkipReason::InvalidValue, keys - rows)]);
        Ok(ExportReport {
            origin: self.origin,
            rows,
            invalid: keys - rows,
            bytes,
        })
    }
}

impl fmt::Display for ExportReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (rows, size, offsets) = (
            plural(self.rows, "row"),
            human_bytes(self.bytes),
            log::format_offsets(&self.origin.offsets),
        );
        write!(f, "{rows} of {} ({size}), up to offsets {offsets}", self.origin.table)?;
        match self.invalid {
            0 => Ok(()),
            count => write!(f, "; skipped {} whose value is not a JSON object", plural(count, "key")),
        }
    }
}
