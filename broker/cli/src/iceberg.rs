//! `weir iceberg`: exports a topic to an Apache Iceberg table.

use std::io::Write;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::RangedU64ValueParser;
use clap::{Args, Subcommand, ValueEnum, ValueHint};
use clap_complete::ArgValueCompleter;
use iceberg::{Appended, Appender, Catalog, Declared, Error, Event, Options, Values};
use object_storage::Location;
use tokio::time::MissedTickBehavior;

use super::cluster_args::{ClusterArgs, block_on, existing_topic};
use super::error::{ToolError, explain};
use super::output::print_stderr;
use super::time::parse_interval;
use super::{dynamic_completion, signals};

/// The upper bound for `--commit-bytes`. A commit's records are all held in memory.
const MAX_COMMIT_BYTES: u64 = 1 << 30;
const MAX_COLUMNS_SHOWN: usize = 20;

/// Arguments of `weir iceberg`.
#[derive(Debug, Args)]
pub struct IcebergArgs {
    #[command(subcommand)]
    command: IcebergCommand,
}

#[derive(Debug, Subcommand)]
enum IcebergCommand {
    /// Append a topic's new records to an Iceberg table, exactly once; creates the table if needed
    Append(AppendArgs),
}

#[derive(Debug, Args)]
struct AppendArgs {
    /// Topic name
    #[arg(add = ArgValueCompleter::new(dynamic_completion::topics))]
    topic: String,
    /// Table location: a directory, or an s3://, gs:// or az:// URL
    #[arg(value_name = "LOCATION", value_hint = ValueHint::DirPath)]
    place: String,
    /// Keep appending until stopped
    #[arg(long)]
    follow: bool,
    /// Commit interval for --follow: seconds, or 30m, 1h, 1d
    #[arg(long, value_name = "TIME", value_parser = parse_interval, default_value = "5m", requires = "follow")]
    every: Duration,
    /// Which values are split into columns
    #[arg(long, value_enum, default_value = "any", value_name = "KIND")]
    values: ValueFormatArg,
    /// Set the type of a field's column: boolean, int, long, double, string, timestamptz or json
    #[arg(long, value_name = "FIELD=TYPE")]
    column: Vec<Declared>,
    /// Number of snapshots to keep for time travel; rows are never removed
    #[arg(long, value_name = "N", default_value = "100")]
    keep: NonZeroUsize,
    /// Commit a file as soon as its records use this much memory
    #[arg(long, value_name = "BYTES", default_value_t = 128 << 20)]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(1..=MAX_COMMIT_BYTES))]
    commit_bytes: usize,
    /// Continue if records were deleted from the log before they were appended
    #[arg(long)]
    accept_gaps: bool,
    /// Continue if a value does not fit its field's column, or cannot be decoded; that column is then null
    #[arg(long)]
    accept_misfits: bool,
    /// Register the table in this REST catalog and update the catalog after each commit
    #[arg(long, value_name = "URL", requires = "name", help_heading = "Catalog")]
    catalog: Option<String>,
    /// Table name in the catalog
    #[arg(long, value_name = "NAMESPACE.TABLE", requires = "catalog", help_heading = "Catalog")]
    name: Option<String>,
    /// Warehouse in the catalog
    #[arg(long, value_name = "NAME", requires = "catalog", help_heading = "Catalog")]
    warehouse: Option<String>,
    /// File with the catalog's bearer token; read for each request
    #[arg(long, value_name = "FILE", requires = "catalog", help_heading = "Catalog")]
    catalog_token_file: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum ValueFormatArg {
    /// JSON objects, and values with a schema registry id
    Any,
    /// JSON objects
    Json,
    /// None
    Bytes,
}

pub(super) fn run(args: &IcebergArgs) -> Result<(), ToolError> {
    let IcebergCommand::Append(args) = &args.command;
    block_on(async {
        tokio::select! {
            biased;
            () = signals::shutdown_signal() => match args.follow {
                true => Ok(()),
                false => Err(ToolError::failed("interrupted\n  run the same command to resume")),
            },
            ended = append(args) => ended,
        }
    })
}

/// A failure in the first round is fatal, because it points to a wrong argument. Later transient errors are printed and
/// retried.
async fn append(args: &AppendArgs) -> Result<(), ToolError> {
    let location = Location::named_reporting(&args.place, crate::confirm::warn).map_err(ToolError::usage)?;
    let options = args.options().map_err(ToolError::usage)?;
    let cluster = args.cluster.connect().await?;
    existing_topic(&cluster, &args.topic).await?;
    let mut appender = Appender::new(cluster, &args.topic, location, options);
    let mut ticks = tokio::time::interval(args.every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut newest = None;
    loop {
        ticks.tick().await;
        match appender.catch_up(|event| report_event(args, event)).await {
            Ok(address) if newest.as_ref() == Some(&address) => {}
            Ok(address) => {
                // The commit has succeeded, even if stdout is closed.
                let _ = writeln!(std::io::stdout(), "{address}");
                newest = Some(address);
            }
            Err(problem) if newest.is_some() && problem.may_pass() => {
                let seconds = args.every.as_secs();
                print_stderr(format!(
                    "weir: {}\n  retrying within {seconds} s",
                    error_message(&problem)
                ));
            }
            Err(problem) => return Err(ToolError::Failed(error_message(&problem))),
        }
        if !args.follow {
            return Ok(());
        }
    }
}

impl AppendArgs {
    fn options(&self) -> Result<Options, Error> {
        let mut catalog = None;
        if let (Some(url), Some(name)) = (&self.catalog, &self.name) {
            let catalog = catalog.insert(Catalog::new(url, name)?);
            (catalog.warehouse, catalog.token_file) = (self.warehouse.clone(), self.catalog_token_file.clone());
        }
        Ok(Options {
            values: match self.values {
                ValueFormatArg::Any => Values::Any,
                ValueFormatArg::Json => Values::Json,
                ValueFormatArg::Bytes => Values::Bytes,
            },
            columns: self.column.clone(),
            keep: self.keep,
            commit_bytes: self.commit_bytes,
            accepts_gaps: self.accept_gaps,
            accepts_mismatches: self.accept_misfits,
            catalog,
        })
    }
}

fn report_event(args: &AppendArgs, event: Event) {
    let Appended {
        version,
        records,
        mismatches,
        opaque,
        mut columns,
    } = match event {
        Event::Gap(gap) => {
            return print_stderr(format!(
                "weir: {gap} were deleted from the log: THEY ARE MISSING FROM THE TABLE"
            ));
        }
        Event::Appended(appended) => appended,
    };
    let suffix = if records == 1 { "" } else { "s" };
    print_stderr(format!("appended {records} record{suffix} as version {version}"));
    if columns.len() > MAX_COLUMNS_SHOWN {
        let more = columns.split_off(MAX_COLUMNS_SHOWN).len();
        columns.push(format!("and {more} more"));
    }
    if !columns.is_empty() {
        print_stderr(format!("  new columns: {}", columns.join(", ")));
    }
    if mismatches > 0 {
        print_stderr(format!("  {mismatches} with fields that fit no column: see _rest"));
    }
    if opaque > 0 && !matches!(args.values, ValueFormatArg::Bytes) {
        print_stderr(format!("  {opaque} whose value has no fields: see _kafka_value"));
    }
}

fn error_message(problem: &Error) -> String {
    match problem {
        Error::Cluster(problem) => explain(problem),
        _ => problem.to_string(),
    }
}
