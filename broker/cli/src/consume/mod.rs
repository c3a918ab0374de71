//! `weir consume`: prints records to standard output.

mod format;
mod group;
mod offsets;
mod writer;

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::time::Duration;

use clap::{Args, ValueEnum};
use clap_complete::ArgValueCompleter;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::cluster_args::{ClusterArgs, block_on};
use super::dynamic_completion;
use super::error::ToolError;
use super::escapes::{Delimiter, parse_delimiter};
use super::partitions::resolve_partitions;
use super::progress::Progress;
use super::time::parse_time;
use client::Cluster;
use client::admin::TopicPartition;
use client::consume::{Chunk, Consumer, FetchOptions, Position};
use format::Format;
use group::GroupConsumer;
use offsets::{End, OffsetArg, Start};
use writer::{RecordWriter, Style};

const STDOUT_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Arguments of `weir consume`.
#[derive(Debug, Args)]
pub struct ConsumeArgs {
    /// Topics, optionally with partitions: orders or orders:0,2
    #[arg(required = true, value_name = "TOPIC[:PARTITION,…]", add = ArgValueCompleter::new(dynamic_completion::topics))]
    topics: Vec<String>,
    /// Join this consumer group: resume from its committed offsets, share the partitions with its other members, and commit what was
    /// printed. --offset applies to partitions without a committed offset
    #[arg(short = 'g', long, value_name = "NAME", add = ArgValueCompleter::new(dynamic_completion::groups))]
    group: Option<String>,
    /// Start position: beginning, end, an offset, -N for the last N records of each partition, or s@TIME for the first record at or
    /// after TIME. End position: e@TIME. TIME is -1h, 2026-01-31, "2026-01-31 08:00" (local time), 2026-01-31T08:00:00Z or ms since
    /// 1970 [default: beginning]
    #[arg(short = 'o', long = "offset", value_name = "OFFSET", allow_hyphen_values = true)]
    offsets: Vec<OffsetArg>,
    /// Start at the first record at or after this time; same as -o s@TIME
    #[arg(long, value_name = "TIME", value_parser = parse_time, allow_hyphen_values = true)]
    from_time: Option<i64>,
    /// Stop before the first record at or after this time; same as -o e@TIME
    #[arg(long, value_name = "TIME", value_parser = parse_time, allow_hyphen_values = true)]
    to_time: Option<i64>,
    /// Stop after this many records
    #[arg(short = 'c', long, value_name = "N")]
    count: Option<u64>,
    /// Stop at the current end of each partition
    #[arg(short = 'e', long)]
    exit: bool,
    /// Keep waiting for new records; the default unless an end is given
    #[arg(long, conflicts_with_all = ["exit", "to_time"])]
    follow: bool,
    /// Format string: %t topic, %p partition, %o offset, %k key, %s value, %h headers, %T timestamp in ms, %K and %S key and value
    /// size (-1 for null), %R value size as 4 bytes, %% a percent sign; escapes \n, \r, \t, \0 and \xNN
    #[arg(short = 'f', long, value_name = "FORMAT", conflicts_with_all = ["key_delimiter", "delimiter"])]
    format: Option<Format>,
    /// Record delimiter
    #[arg(short = 'D', long, default_value = "\\n", value_name = "TEXT", value_parser = parse_delimiter)]
    delimiter: Delimiter,
    /// Print the key, followed by this delimiter, before the value
    #[arg(short = 'K', long, value_name = "TEXT", value_parser = parse_delimiter)]
    key_delimiter: Option<Delimiter>,
    /// Print NULL for a null key or value
    #[arg(short = 'Z', long)]
    null: bool,
    /// Output format
    #[arg(long, value_enum, default_value = "text", value_name = "FORMAT")]
    output: RecordFormat,
    /// Include records of open and aborted transactions
    #[arg(long)]
    read_uncommitted: bool,
    /// Do not show progress
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum RecordFormat {
    /// Values, or as set by --format and --key-delimiter
    #[value(alias = "table")]
    Text,
    /// One object per line
    Json,
    /// One document per record
    Yaml,
}

impl ConsumeArgs {
    fn start(&self) -> Result<Start, ToolError> {
        let mut starts = self.offsets.iter().filter_map(|offset| match offset {
            OffsetArg::Start(start) => Some(*start),
            OffsetArg::End(_) => None,
        });
        match (starts.next(), starts.next(), self.from_time) {
            (Some(_), Some(_), _) | (Some(_), _, Some(_)) => Err(ToolError::usage(
                "more than one start position: pass only one --offset or --from-time",
            )),
            (Some(start), None, None) => Ok(start),
            (None, _, Some(time)) => Ok(Start::Time(time)),
            (None, _, None) => Ok(Start::Beginning),
        }
    }

    fn end(&self) -> Result<End, ToolError> {
        let mut ends = self.offsets.iter().filter_map(|offset| match offset {
            OffsetArg::End(time) => Some(*time),
            OffsetArg::Start(_) => None,
        });
        match (ends.next().or(self.to_time), self.exit) {
            (Some(_), _) if self.follow => Err(ToolError::usage("--follow cannot be used with an end position")),
            (Some(time), _) => Ok(End::Time(time)),
            (None, true) => Ok(End::Now),
            (None, false) => Ok(End::Never),
        }
    }

    fn writer(&self) -> RecordWriter {
        let simple = || Format::from_delimiters(self.key_delimiter.as_ref(), &self.delimiter);
        RecordWriter::stdout(match self.output {
            RecordFormat::Json => Style::Json,
            RecordFormat::Yaml => Style::Yaml,
            RecordFormat::Text => Style::Text(self.format.clone().unwrap_or_else(simple), self.null),
        })
    }
}

pub(super) fn run(args: &ConsumeArgs) -> Result<(), ToolError> {
    if args.output != RecordFormat::Text && (args.format.is_some() || args.key_delimiter.is_some()) {
        return Err(ToolError::usage("--format and --key-delimiter require --output text"));
    }
    let (start, end) = (args.start()?, args.end()?);
    block_on(async {
        let cluster = args.cluster.connect().await?;
        let committed = !args.read_uncommitted;
        let options = FetchOptions {
            committed,
            finish_others: end != End::Never,
            ..FetchOptions::default()
        };
        if let Some(name) = &args.group {
            let group = GroupConsumer::new(cluster, name, &args.topics, start, end, options).await?;
            return group.read(args).await;
        }
        let partitions = resolve_partitions(&cluster, &args.topics).await?;
        let positions = offsets::resolve_positions(&cluster, &partitions, start, end, committed).await?;
        let mut output = Output::new(args, &cluster, &positions).await?;
        let options = FetchOptions {
            growing: match end {
                End::Never => topics_without_partition_list(&args.topics),
                _ => Vec::new(),
            },
            ..options
        };
        let mut consumer = Consumer::start(cluster, positions, options);
        let copying = output.print_records(&mut consumer);
        let copied = tokio::select! {
            copied = copying => copied,
            // Ctrl-C is the normal way to stop. All fetched records have been written.
            _ = tokio::signal::ctrl_c() => return Ok(()),
            () = stdout_closed() => return Err(ToolError::Unread),
        };
        output.progress.finish();
        copied
    })
}

/// Returns the topics that were given without a partition list.
fn topics_without_partition_list(specs: &[String]) -> Vec<String> {
    specs.iter().filter(|topic| !topic.contains(':')).cloned().collect()
}

/// Completes when the reader closes the stdout pipe. Polls, because on an idle topic no write would detect it.
async fn stdout_closed() {
    let stdout = std::io::stdout();
    // macOS watches a descriptor only if an event is requested, and reports a closed pipe as a hang-up.
    let (requested, closed) = match storage::host::IS_LINUX {
        true => (PollFlags::empty(), PollFlags::ERR),
        false => (PollFlags::OUT, PollFlags::ERR | PollFlags::HUP),
    };
    loop {
        tokio::time::sleep(STDOUT_POLL_INTERVAL).await;
        let mut polled = [PollFd::new(&stdout, requested)];
        let now = Timespec { tv_sec: 0, tv_nsec: 0 };
        if poll(&mut polled, Some(&now)).is_ok() && polled[0].revents().intersects(closed) {
            return;
        }
    }
}

/// Prints records, and tracks progress and the offsets to commit.
struct Output {
    writer: RecordWriter,
    progress: Progress,
    /// How many more records `--count` allows.
    remaining: u64,
    /// For each partition, the offset after the last printed record.
    next_offsets: BTreeMap<TopicPartition, i64>,
}

impl Output {
    async fn new(
        args: &ConsumeArgs,
        cluster: &Cluster,
        positions: &BTreeMap<TopicPartition, Position>,
    ) -> Result<Self, ToolError> {
        let mut writer = args.writer();
        for (name, _) in positions.keys().filter(|_| args.output != RecordFormat::Text) {
            if !writer.partition_counts.contains_key(name) {
                let count = cluster.topic(name).await?.partitions.len() as i32;
                writer.partition_counts.insert(name.clone(), count);
            }
        }
        let total = positions
            .values()
            .map(|it| Some(it.end?.saturating_sub(it.next).max(0).unsigned_abs()))
            .sum();
        let is_piped = !std::io::stdout().is_terminal();
        Ok(Output {
            writer,
            progress: Progress::for_records(args.count.or(total), is_piped && !args.quiet),
            remaining: args.count.unwrap_or(u64::MAX),
            next_offsets: BTreeMap::new(),
        })
    }

    /// Prints records until the end position or `--count` is reached. Cancel safe.
    async fn print_records(&mut self, consumer: &mut Consumer) -> Result<(), ToolError> {
        while self.remaining > 0 {
            let next = tokio::select! {
                biased;
                next = consumer.next() => next,
                // Flush before waiting for more records.
                flushed = async { self.writer.flush() } => {
                    flushed?;
                    consumer.next().await
                }
            };
            if next.is_err() {
                self.writer.flush()?;
            }
            let Some(chunk) = next? else { break };
            self.write(chunk)?;
        }
        self.writer.flush()
    }

    fn write(&mut self, chunk: Chunk) -> Result<(), ToolError> {
        let mut next = None;
        for (record, kind) in chunk.decoded.records {
            self.writer.write(&chunk.partition, &record, kind)?;
            next = Some(record.offset + 1);
            self.remaining -= 1;
            if self.remaining == 0 {
                break;
            }
        }
        self.next_offsets.extend(next.map(|next| (chunk.partition, next)));
        self.progress.set(self.writer.records, self.writer.bytes);
        Ok(())
    }
}
