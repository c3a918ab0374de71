//! `weir produce`: sends records from standard input.

mod input;
mod key_fields;
mod placement;
mod summary;

use std::io::IsTerminal;
use std::ops::RangeInclusive;
use std::time::Duration;

use clap::{Args, ValueEnum};
use clap_complete::ArgValueCompleter;
use model::{FieldPath, KeyPartitioner};
use storage::compression::Codec;
use tokio::sync::mpsc;

use super::cluster_args::{ClusterArgs, block_on, existing_topic, setting_in, unknown_topic_error};
use super::dynamic_completion;
use super::error::{ToolError, explain, failed};
use super::escapes::{Delimiter, parse_delimiter};
use super::output::{Format, OutputArgs, print_stderr};
use super::progress::Progress;
use crate::partitions::check_partition;
use client::admin::{Resource, Topic};
use client::produce::{Acks, Producer, ProducerOptions, partition_of};
use client::{Cluster, ErrorCode};
use input::{Input, InputFormat, InputOptions};
use key_fields::KeyFields;
pub(crate) use placement::Origin;
use placement::Placement;
use summary::Report;

const MAX_QUEUED_CHUNKS: usize = 4;
/// Bounds the wait for an auto-created topic to get leaders.
const CREATE_ATTEMPTS: u32 = 50;
const CREATE_BACKOFF: Duration = Duration::from_millis(100);

/// Arguments of `weir produce`.
#[derive(Debug, Args)]
pub struct ProduceArgs {
    /// Topic name
    #[arg(value_name = "TOPIC", add = ArgValueCompleter::new(dynamic_completion::topics))]
    topic: String,
    /// Input format
    #[arg(long, value_enum, default_value = "text", value_name = "FORMAT")]
    input: InputFormat,
    /// Record delimiter; records are then sent byte for byte. Accepts \n, \t, \0 and \xNN [default: lines of text, which may have CRLF
    /// endings or a byte-order mark, or be UTF-16]
    #[arg(short = 'D', long, value_name = "TEXT", value_parser = parse_delimiter)]
    delimiter: Option<Delimiter>,
    /// Delimiter between key and value; without it, records have no key
    #[arg(short = 'K', long, value_name = "TEXT", value_parser = parse_delimiter)]
    key_delimiter: Option<Delimiter>,
    /// Key for all records
    #[arg(short = 'k', long, value_name = "KEY", conflicts_with = "key_delimiter")]
    key: Option<String>,
    /// Take the key from this field of each JSON value, such as id or customer.id, and encode it as a table's kv.key requires; repeat
    /// it for a composite key
    #[arg(long = "key-field", value_name = "PATH", conflicts_with_all = ["key", "key_delimiter"])]
    key_fields: Vec<FieldPath>,
    /// Header for all records; without `=`, its value is null. May be repeated
    #[arg(short = 'H', long = "header", value_name = "NAME[=VALUE]")]
    headers: Vec<String>,
    /// Send an empty key or value as null; a null value is a tombstone
    #[arg(short = 'Z', long)]
    null: bool,
    /// Partition for all records [default: that of a JSON record; else by key, using the Java client's or the table's partitioner]
    #[arg(short = 'p', long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// With --input json, ignore the records' partitions and place them by key
    #[arg(long, conflicts_with = "partition")]
    repartition: bool,
    /// Compression codec
    #[arg(short = 'z', long, value_enum, default_value = "none", value_name = "CODEC")]
    compression: CodecName,
    /// Compression level
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    compression_level: Option<i32>,
    /// When the broker acknowledges a write
    #[arg(
        long,
        value_enum,
        default_value = "all",
        value_name = "ACKS",
        allow_negative_numbers = true
    )]
    acks: AcksName,
    /// Send a batch when it reaches this size
    #[arg(long, default_value = "262144", value_name = "BYTES", value_parser = clap::value_parser!(u32).range(1..=64 << 20))]
    batch_bytes: u32,
    /// Send a batch after at most this many milliseconds
    #[arg(long, default_value = "5", value_name = "MS", value_parser = clap::value_parser!(u64).range(..=60_000))]
    linger_ms: u64,
    /// Disable idempotence; a retry after a lost response can then duplicate records
    #[arg(long)]
    no_idempotence: bool,
    /// Create the topic, if the broker allows automatic creation
    #[arg(long)]
    create: bool,
    /// Do not show progress or the summary
    #[arg(short, long)]
    quiet: bool,
    /// Print the partitions and offsets written to standard output [default: a summary on standard error]
    #[arg(long, value_enum, value_name = "FORMAT", help_heading = "Output")]
    output: Option<Format>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// How batches are compressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum CodecName {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum AcksName {
    /// When the write is as durable as the topic guarantees
    #[value(alias = "-1")]
    All,
    /// When the leader has the write
    #[value(name = "1", alias = "leader")]
    Leader,
    /// Never
    #[value(name = "0", alias = "none")]
    None,
}

impl CodecName {
    pub(super) fn codec(self) -> Codec {
        match self {
            CodecName::None => Codec::None,
            CodecName::Gzip => Codec::Gzip,
            CodecName::Snappy => Codec::Snappy,
            CodecName::Lz4 => Codec::Lz4,
            CodecName::Zstd => Codec::Zstd,
        }
    }

    /// The valid compression levels, as in Kafka.
    fn levels(self) -> Option<RangeInclusive<i32>> {
        match self {
            CodecName::None | CodecName::Snappy => None,
            CodecName::Gzip => Some(1..=9),
            CodecName::Lz4 => Some(1..=17),
            CodecName::Zstd => Some(-131_072..=22),
        }
    }
}

impl ProduceArgs {
    /// Rejects a compression level that the codec would ignore or clamp.
    fn check_compression_level(&self) -> Result<(), ToolError> {
        let Some(level) = self.compression_level else {
            return Ok(());
        };
        let name = self.compression.to_possible_value();
        let name = name.as_ref().map_or("", |value| value.get_name());
        match self.compression.levels() {
            Some(levels) if levels.contains(&level) => Ok(()),
            Some(levels) => Err(ToolError::Usage(format!(
                "--compression-level {level}: {name} supports levels {} to {}",
                levels.start(),
                levels.end()
            ))),
            None => Err(ToolError::Usage(format!(
                "--compression-level has no effect with --compression {name}: use gzip, lz4 or zstd, or omit it"
            ))),
        }
    }

    fn producer_options(&self, partitioner: Partitioner) -> ProducerOptions {
        ProducerOptions {
            acks: match self.acks {
                AcksName::All => Acks::All,
                AcksName::Leader => Acks::Leader,
                AcksName::None => Acks::None,
            },
            codec: self.compression.codec(),
            level: self.compression_level,
            batch_bytes: self.batch_bytes as usize,
            linger: Duration::from_millis(self.linger_ms),
            // Idempotence requires acks=all.
            idempotent: self.acks == AcksName::All && !self.no_idempotence,
            place: partitioner,
        }
    }

    fn input_options(&self, key_fields: Option<KeyFields>, placement: Placement) -> InputOptions {
        let header = |text: &String| match text.split_once('=') {
            Some((name, value)) => (name.to_owned(), Some(value.to_owned().into())),
            None => (text.clone(), None),
        };
        InputOptions {
            format: self.input,
            delimiter: self.delimiter.clone(),
            key_delimiter: self.key_delimiter.clone(),
            key: self.key.clone().map(Into::into),
            key_fields,
            headers: self.headers.iter().map(header).collect(),
            null: self.null,
            placement,
        }
    }
}

pub(super) fn run(args: &ProduceArgs) -> Result<(), ToolError> {
    args.check_compression_level()?;
    if args.input == InputFormat::Json && (args.key.is_some() || args.key_delimiter.is_some() || args.null) {
        return Err(ToolError::usage(
            "--input json has its own keys and nulls: omit --key, --key-delimiter and --null",
        ));
    }
    if args.input == InputFormat::Csv && !args.key_fields.is_empty() {
        return Err(ToolError::usage("--input csv has its own keys: omit --key-field"));
    }
    let is_one_byte = |delimiter: &Delimiter| delimiter.0.len() == 1;
    if args.input == InputFormat::Csv
        && (args.key.is_some() || args.delimiter.is_some() || !args.key_delimiter.iter().all(is_one_byte))
    {
        return Err(ToolError::usage(
            "--input csv has its own keys and line endings: omit --key and --delimiter, and use a single character for --key-delimiter",
        ));
    }
    block_on(async {
        let cluster = args.cluster.connect().await?;
        let topic = find_or_create_topic(&cluster, &args.topic, args.create).await?;
        if let Some(partition) = args.partition {
            check_partition(&topic, partition)?;
        }
        let partitioner = match args.partition {
            None if topic.partitions.len() > 1 => table_partitioner(&cluster, &args.topic).await,
            _ => None,
        };
        let placement = match args.partition {
            Some(partition) => Placement::Fixed(partition),
            None if args.repartition || partitioner.is_some() || !args.key_fields.is_empty() => Placement::ByKey,
            None => Placement::Copied(topic.partitions.len() as u32, Default::default()),
        };
        let partitioner = partitioner.unwrap_or(partition_of);
        let key_fields = KeyFields::for_topic(&cluster, &args.topic, &args.key_fields).await?;
        let mut producer = Producer::new(cluster, &topic, args.producer_options(partitioner)).await?;
        let (sender, mut records) = mpsc::channel(MAX_QUEUED_CHUNKS);
        let reader = Input::start(args.input_options(key_fields, placement), sender);
        let progress = Progress::for_records(None, !args.quiet && !std::io::stdin().is_terminal());
        let sent = producer
            .run(&mut records, |sent| progress.set(sent.records, sent.bytes))
            .await;
        progress.finish();
        let written = Report::new(&args.topic, producer.written());
        let with_count = |message: String| failed!("{message}\n  written before the error: {}", written.summary_line());
        // Records read before an input error have been sent.
        let result = match sent {
            Ok(_) => reader.await.unwrap_or(Ok(Vec::new())).map_err(with_count),
            Err(problem) => Err(with_count(explain(&problem))),
        };
        match args.output {
            Some(format) => OutputArgs::of(format).show(&written)?,
            None if !args.quiet && result.is_ok() => print_stderr(written.summary_line()),
            None => {}
        }
        for note in result? {
            eprintln!("weir: {note}");
        }
        Ok(())
    })
}

/// Maps a key and a partition count to a partition.
type Partitioner = fn(&[u8], usize) -> usize;

/// Returns the partitioner of a table, or the one that `kv.partitioner` selects for a topic that is to become one.
async fn table_partitioner(cluster: &Cluster, topic: &str) -> Option<Partitioner> {
    // Producing must work without permission to read the settings, and must not cause an audited refusal. A table rejects misplaced keys.
    if cluster.denies_topic_configs(topic).await.unwrap_or(false) {
        return None;
    }
    let settings = cluster.configs(&Resource::topic(topic), false).await.ok()?;
    match setting_in(&settings, "kv.partitioner").and_then(|name| name.parse().ok()) {
        Some(KeyPartitioner::Crc32) => Some(|key, count| KeyPartitioner::Crc32.partition(key, count as i32) as usize),
        Some(KeyPartitioner::Fnv1a) => Some(|key, count| KeyPartitioner::Fnv1a.partition(key, count as i32) as usize),
        _ if setting_in(&settings, "kv.enable") == Some("true") => Some(partition_of),
        _ => None,
    }
}

async fn find_or_create_topic(cluster: &Cluster, name: &str, create: bool) -> Result<Topic, ToolError> {
    if !create {
        return existing_topic(cluster, name).await;
    }
    for _ in 0..CREATE_ATTEMPTS {
        match cluster.topic_or_create(name).await {
            Ok(topic) if topic.partitions.iter().all(|partition| partition.leader.is_some()) => return Ok(topic),
            Ok(_) => {}
            Err(problem) if problem.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {}
            Err(problem) => return Err(problem.into()),
        }
        tokio::time::sleep(CREATE_BACKOFF).await;
    }
    Err(unknown_topic_error(cluster, name).await)
}
