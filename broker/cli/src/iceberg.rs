//! `weir iceberg …`: a topic's records as an Apache Iceberg table.

use std::fmt::Display;
use std::io::Write;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::RangedU64ValueParser;
use clap::{Args, Subcommand, ValueEnum, ValueHint};
use clap_complete::ArgValueCompleter;
use iceberg::{Appended, Appender, Catalog, Declared, Error, Event, Options, Values};
use objects::Location;
use tokio::time::MissedTickBehavior;

use super::cluster_args::{ClusterArgs, block_on, existing_topic};
use super::error::{ToolError, explain};
use super::kv::snapshot::period;
use super::{dynamic_completion, signals};

/// The most bytes of the records of one commit, which are all in memory.
const MAX_COMMIT_BYTES: u64 = 1 << 30;
/// So many new columns of a commit are named.
const MAX_NAMED: usize = 20;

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
    #[arg(long, value_name = "TIME", value_parser = period, default_value = "5m", requires = "follow")]
    every: Duration,
    /// Which values are split into columns
    #[arg(long, value_enum, default_value = "any", value_name = "KIND")]
    values: ValuesName,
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
enum ValuesName {
    /// JSON objects, and values with a schema registry id
    Any,
    /// JSON objects
    Json,
    /// None
    Bytes,
}

/// Runs `weir iceberg …`.
pub(super) fn run(args: &IcebergArgs) -> Result<(), ToolError> {
    let IcebergCommand::Append(args) = &args.command;
    block_on(async {
        tokio::select! {
            biased;
            () = signals::stopped() => match args.follow {
                true => Ok(()),
                false => Err(ToolError::failed("interrupted\n  run the same command to resume")),
            },
            ended = append(args) => ended,
        }
    })
}

/// A first round that fails ends it, for then something was said wrongly. After that, what may pass is told and tried again.
async fn append(args: &AppendArgs) -> Result<(), ToolError> {
    let place = Location::named_reporting(&args.place, crate::confirm::warn).map_err(ToolError::usage)?;
    let options = args.options().map_err(ToolError::usage)?;
    let cluster = args.cluster.connect().await?;
    existing_topic(&cluster, &args.topic).await?;
    let mut appender = Appender::new(cluster, &args.topic, place, options);
    let mut times = tokio::time::interval(args.every);
    times.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut newest = None;
    loop {
        times.tick().await;
        match appender.catch_up(|event| tell(args, event)).await {
            Ok(address) if newest.as_ref() == Some(&address) => {}
            Ok(address) => {
                // It is done, whether anybody reads of it or not.
                let _ = writeln!(std::io::stdout(), "{address}");
                newest = Some(address);
            }
            Err(problem) if newest.is_some() && problem.may_pass() => {
                let seconds = args.every.as_secs();
                say(format!("weir: {}\n  retrying within {seconds} s", told(&problem)));
            }
            Err(problem) => return Err(ToolError::Failed(told(&problem))),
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
                ValuesName::Any => Values::Any,
                ValuesName::Json => Values::Json,
                ValuesName::Bytes => Values::Bytes,
            },
            columns: self.column.clone(),
            keep: self.keep,
            commit_bytes: self.commit_bytes,
            accepts_gaps: self.accept_gaps,
            catalog,
        })
    }
}

fn tell(args: &AppendArgs, event: Event) {
    let Appended {
        version,
        records,
        misfits,
        opaque,
        mut columns,
    } = match event {
        Event::Gap(gap) => {
            return say(format!(
                "weir: {gap} were deleted from the log: THEY ARE MISSING FROM THE TABLE"
            ));
        }
        Event::Appended(appended) => appended,
    };
    let plural = if records == 1 { "" } else { "s" };
    say(format!("appended {records} record{plural} as version {version}"));
    if columns.len() > MAX_NAMED {
        let more = columns.split_off(MAX_NAMED).len();
        columns.push(format!("and {more} more"));
    }
    if !columns.is_empty() {
        say(format!("  new columns: {}", columns.join(", ")));
    }
    if misfits > 0 {
        say(format!("  {misfits} with fields that fit no column: see _rest"));
    }
    if opaque > 0 && !matches!(args.values, ValuesName::Bytes) {
        say(format!("  {opaque} whose value has no fields: see _kafka_value"));
    }
}

fn told(problem: &Error) -> String {
    match problem {
        Error::Cluster(problem) => explain(problem),
        _ => problem.to_string(),
    }
}

fn say(line: impl Display) {
    // Nobody may be reading.
    let _ = writeln!(std::io::stderr(), "{line}");
}
