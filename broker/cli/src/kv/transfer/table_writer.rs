//! Writes rows to a table with an idempotent producer.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::admin::{NewTopic, Topic};
use client::produce::{Acks, NewRecord, Producer, ProducerOptions, partition_of};
use client::{Cluster, ErrorCode};
use files::{Details, Layout, Row, Rows, Settings};
use storage::compression::Codec;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::log::EXPIRES_HEADER;
use super::redis_order::OrderedRows;
use super::{MIN_ROWS_FOR_PROGRESS, now_ms, plural, run_blocking, with_hint};
use crate::error::ToolError;
use crate::progress::Progress;

/// The maximum batch size, unless the topic's limit is lower.
const BATCH_BYTES: usize = 512 << 10;
/// An upper bound on a batch's overhead.
const HEADER_BYTES: usize = 128;
/// Records are passed to the producer in chunks of this size.
const CHUNK_BYTES: usize = 256 << 10;
const MAX_QUEUED_CHUNKS: usize = 4;
const LINGER: Duration = Duration::from_millis(50);
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Creates a table, and waits until its partitions have leaders.
pub(in crate::kv) async fn create(
    cluster: &Cluster,
    name: &str,
    settings: &Settings,
    partitions: i32,
) -> Result<Topic, ToolError> {
    let topic = NewTopic {
        name: name.to_owned(),
        partitions: Some(partitions),
        replication_factor: None,
        configs: settings.clone().into_iter().collect(),
    };
    cluster.create_topic(&topic, false).await?;
    let deadline = Instant::now() + cluster.timeout();
    loop {
        let timed_out = Instant::now() >= deadline;
        match cluster.topic(name).await {
            Ok(topic) if timed_out || topic.partitions.iter().all(|it| it.leader.is_some()) => return Ok(topic),
            Err(problem) if timed_out || problem.code() != Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
                return Err(problem.into());
            }
            _ => tokio::time::sleep(LEADER_POLL_INTERVAL).await,
        }
    }
}

/// The settings that a new table takes from an export: all of them, but those of tiered storage only if this cluster has it.
pub(in crate::kv) async fn inherited_settings(cluster: &Cluster, name: &str, exported: &Settings) -> Settings {
    const TIERING: &str = "remote.storage.enable";
    let mut settings = exported.clone();
    if let Some(value) = exported.get(TIERING) {
        let probe = NewTopic {
            name: name.to_owned(),
            partitions: Some(1),
            replication_factor: None,
            configs: [(TIERING.to_owned(), value.clone())].into(),
        };
        // This only validates. The real creation reports any other error.
        let validated = cluster.create_topic(&probe, true).await;
        if validated.is_err_and(|error| error.code() == Some(ErrorCode::INVALID_CONFIG)) {
            eprintln!(
                "the exported table was tiered, but this cluster rejects tiering; {name} keeps all rows on local disks"
            );
            settings.retain(|setting, _| !setting.starts_with("remote.") && !setting.starts_with("local.retention."));
        }
    }
    settings
}

/// Writes the rows and returns their count. An error includes how many were written.
pub(in crate::kv) async fn write_rows(
    cluster: Arc<Cluster>,
    topic: &Topic,
    settings: &Settings,
    rows: Rows,
    max_batch_bytes: usize,
) -> Result<u64, ToolError> {
    let layout = Layout::of(settings, topic.partitions.len() as i32)?;
    let options = ProducerOptions {
        acks: Acks::All,
        codec: Codec::None,
        level: None,
        batch_bytes: BATCH_BYTES
            .min(max_batch_bytes)
            .min(layout.max_batch_bytes().saturating_sub(HEADER_BYTES)),
        linger: LINGER,
        idempotent: true,
        place: partition_of,
    };
    let (total, row_layout) = (rows.count(), layout.clone());
    let mut rows = run_blocking(move || OrderedRows::of(rows, &row_layout)).await?;
    let extra = rows.extra_records();
    let producer = Producer::new(cluster, topic, options).await;
    let mut producer = producer.map_err(|problem| with_hint(problem.into(), "no row was written"))?;
    let (sender, mut records) = mpsc::channel(MAX_QUEUED_CHUNKS);
    let progress = Progress::for_records(Some(total), total >= MIN_ROWS_FOR_PROGRESS);
    let send = async {
        let sent = producer
            .run(&mut records, |sent| {
                progress.set(sent.records.saturating_sub(extra), sent.bytes)
            })
            .await;
        records.close();
        sent
    };
    let (sent, read) = tokio::join!(send, run_blocking(move || send_chunks(&mut rows, &layout, &sender)));
    progress.finish();
    let written = producer.sent().records.saturating_sub(extra);
    let so_far = format!("at least {written} of {} were written", plural(total, "row"));
    let done = sent.map_err(ToolError::from).and_then(|_| Ok(read?));
    done.map(|()| written).map_err(|problem| with_hint(problem, so_far))
}

fn send_chunks(rows: &mut OrderedRows, layout: &Layout, sender: &mpsc::Sender<Vec<NewRecord>>) -> files::Result<()> {
    let send = |chunk| {
        sender
            .blocking_send(chunk)
            .map_err(|_| files::Error::File("the producer has stopped".to_owned()))
    };
    let (mut chunk, mut bytes, timestamp) = (Vec::new(), 0, now_ms());
    rows.for_each(|row| {
        let details = Details::parse(row.details).map_err(files::Error::File)?;
        let record = to_record(row, &details, layout, timestamp);
        bytes += record.as_ref().map_or(0, NewRecord::size);
        chunk.extend(record);
        if bytes >= CHUNK_BYTES {
            bytes = 0;
            send(std::mem::take(&mut chunk))?;
        }
        Ok(())
    })?;
    send(chunk)
}

/// Returns `None` if the key or value is invalid for the table.
fn to_record(row: Row<'_>, details: &Details, layout: &Layout, now_ms: i64) -> Option<NewRecord> {
    let key = layout
        .keys
        .stored(row.key)
        .ok()
        .filter(|_| layout.is_value(row.value))?;
    let expiry = row
        .expires
        .map(|expiry| (EXPIRES_HEADER.to_owned(), Some(Bytes::from(expiry.to_string()))));
    let header = |it: &files::Header| (it.key.clone(), it.value().map(Bytes::copy_from_slice));
    Some(NewRecord {
        partition: Some(layout.partition(&key)),
        key: Some(Bytes::from(key.into_owned())),
        value: Some(Bytes::copy_from_slice(row.value)),
        headers: details.headers.iter().map(header).chain(expiry).collect(),
        timestamp: details.timestamp.unwrap_or(now_ms),
    })
}
