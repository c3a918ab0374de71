//! Writes rows to a table with an idempotent producer.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::admin::{NewTopic, Topic};
use client::produce::{Acks, NewRecord, Producer, ProducerOptions, partition_of};
use client::{Cluster, ErrorCode};
use files::{Layout, Row, Rows, Settings};
use storage::compression::Codec;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::log::EXPIRES;
use super::redis_order::OrderedRows;
use super::{MANY, and, beside, counted, now_ms};
use crate::error::ToolError;
use crate::progress::Progress;

/// The most bytes of a batch, where the topic takes so many.
const BATCH_BYTES: usize = 512 << 10;
/// Bytes of a batch beside its records, at most.
const HEADER_BYTES: usize = 128;
/// Records are handed to the producer when they have so many bytes, and so many such pieces wait.
const PIECE_BYTES: usize = 256 << 10;
const WAITING: usize = 4;
const LINGER: Duration = Duration::from_millis(50);
/// Between two questions for a topic that was just made.
const PAUSE: Duration = Duration::from_millis(20);

/// Makes a table, and waits until it has leaders.
pub(in crate::kv) async fn make(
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
    let end = Instant::now() + cluster.timeout();
    loop {
        let is_late = Instant::now() >= end;
        match cluster.topic(name).await {
            Ok(topic) if is_late || topic.partitions.iter().all(|it| it.leader.is_some()) => return Ok(topic),
            Err(problem) if is_late || problem.code() != Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
                return Err(problem.into());
            }
            _ => tokio::time::sleep(PAUSE).await,
        }
    }
}

/// Writes rows, and says how many they were. An error says how far it came.
pub(in crate::kv) async fn fill(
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
            .min(layout.most_bytes.saturating_sub(HEADER_BYTES)),
        linger: LINGER,
        idempotent: true,
        place: partition_of,
    };
    let (total, of_table) = (rows.count(), layout.clone());
    let mut rows = beside(move || OrderedRows::of(rows, &of_table)).await?;
    let added = rows.added();
    let producer = Producer::new(cluster, topic, options).await;
    let mut producer = producer.map_err(|problem| and(problem.into(), "no row was written"))?;
    let (sender, mut records) = mpsc::channel(WAITING);
    let progress = Progress::records(Some(total), total >= MANY);
    let send = async {
        let sent = producer
            .run(&mut records, |sent| {
                progress.set(sent.records.saturating_sub(added), sent.bytes)
            })
            .await;
        records.close();
        sent
    };
    let (sent, read) = tokio::join!(send, beside(move || hand_over(&mut rows, &layout, &sender)));
    progress.finish();
    let written = producer.sent().records.saturating_sub(added);
    let so_far = format!("at least {written} of {} were written", counted(total, "row"));
    let done = sent.map_err(ToolError::from).and_then(|_| Ok(read?));
    done.map(|()| written).map_err(|problem| and(problem, so_far))
}

fn hand_over(rows: &mut OrderedRows, layout: &Layout, sender: &mpsc::Sender<Vec<NewRecord>>) -> files::Result<()> {
    let send = |piece| {
        sender
            .blocking_send(piece)
            .map_err(|_| files::Error::File("the producer has stopped".to_owned()))
    };
    let (mut piece, mut bytes, timestamp) = (Vec::new(), 0, now_ms());
    rows.each(|row| {
        let record = record(row, layout, timestamp);
        bytes += record.as_ref().map_or(0, NewRecord::size);
        piece.extend(record);
        if bytes >= PIECE_BYTES {
            bytes = 0;
            send(std::mem::take(&mut piece))?;
        }
        Ok(())
    })?;
    send(piece)
}

/// Nothing for what a log had that is no row.
fn record(row: Row<'_>, layout: &Layout, timestamp: i64) -> Option<NewRecord> {
    let key = layout
        .keys
        .stored(row.key)
        .ok()
        .filter(|_| layout.is_value(row.value))?;
    let end = row
        .expires
        .map(|end| (EXPIRES.to_owned(), Some(Bytes::from(end.to_string()))));
    Some(NewRecord {
        partition: Some(layout.partition(&key)),
        key: Some(Bytes::from(key.into_owned())),
        value: Some(Bytes::copy_from_slice(row.value)),
        headers: end.into_iter().collect(),
        timestamp,
    })
}
