//! Producers: one batch at a time each, sent again to whoever leads until it is acknowledged.

use consensus::{Append, AppendError, Fate};
use storage::compression::Codec;
use storage::log::LogError;
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch};
use uuid::Uuid;

use super::answers::{Asked, Waiting};
use super::fragile::FRAGILE;
use super::world::World;
use crate::simulation::{Broken, Random};

/// Who writes to one partition of one topic.
pub(super) struct Producer {
    /// Idempotent, unless negative.
    id: i64,
    pub(super) topic: &'static str,
    pub(super) index: i32,
    /// The topic's id: one that is made anew is another.
    topic_id: Uuid,
    sequence: i32,
    batch: Option<ProducedBatch>,
    waiting: Option<Waiting>,
    made: u64,
    pub(super) acknowledged: u64,
}

impl Producer {
    pub(super) fn new(id: i64, topic: &'static str, index: i32) -> Self {
        Producer {
            id,
            topic,
            index,
            topic_id: Uuid::nil(),
            sequence: 0,
            batch: None,
            waiting: None,
            made: 0,
            acknowledged: 0,
        }
    }

    fn make(&mut self, now_ms: i64, random: &mut Random) -> ProducedBatch {
        let mut builder = BatchBuilder::new(Codec::None);
        if self.id >= 0 {
            builder = builder.producer(self.id, 0, self.sequence);
        }
        self.made += 1;
        for record in 0..random.between(1, 4) {
            let pad = "x".repeat(random.between(0, 120) as usize);
            let value = format!("{} {} {record} {pad}", self.id, self.made);
            builder.push(now_ms, None, Some(value.as_bytes()), &[]);
        }
        let bytes = builder.build();
        let header = BatchHeader::parse(&bytes).expect("a batch");
        ProducedBatch::new(header, bytes)
    }
}

impl World {
    /// Takes an acknowledgement that is there, gives up one that will not come, or sends.
    pub(super) fn produce(&mut self, place: usize) -> Result<&'static str, Broken> {
        let mut producer = self.producers.remove(place);
        let result = self.step_producer(&mut producer);
        self.producers.insert(place, producer);
        result
    }

    fn step_producer(&mut self, producer: &mut Producer) -> Result<&'static str, Broken> {
        if let Some(waiting) = producer.waiting.take() {
            let fate = self.fate(&waiting);
            if fate == Some(Fate::Committed) {
                let batch = producer.batch.take().expect("one is waiting");
                producer.sequence += batch.header.record_count;
                producer.acknowledged += 1;
                self.answer(&waiting)?;
                return Ok("acknowledged");
            }
            let leads = waiting.partition.leader_epoch() == Some(waiting.end.epoch);
            if fate == Some(Fate::Open) && (leads || self.random.percent(95)) {
                producer.waiting = Some(waiting);
                return Ok("waits");
            }
            // It goes on elsewhere, and the answer may still come.
            if producer.topic != FRAGILE {
                self.answers.waiting.push(waiting);
            }
            if producer.id < 0 {
                // Nobody knows what became of it.
                producer.batch = None;
            }
        }
        let leaders = self.leaders_of(producer.topic, producer.index);
        let Some((id, partition)) = self.random.pick(&leaders).cloned() else {
            return Ok("no leader");
        };
        if partition.id.topic_id < producer.topic_id {
            return Ok("deleted");
        }
        if partition.id.topic_id > producer.topic_id {
            (producer.topic_id, producer.batch, producer.sequence) = (partition.id.topic_id, None, 0);
        }
        if producer.topic == FRAGILE {
            // Where its epoch has begun is seen before anything is written in it.
            self.with_node(id, |_| ())?;
        }
        let (node, life) = (self.member(id).node.clone().expect("it leads"), self.member(id).life);
        let now_ms = node.clock().wall_ms();
        let batch = match producer.batch.take() {
            Some(batch) => batch,
            None => producer.make(now_ms, &mut self.random),
        };
        producer.batch = Some(batch.clone());
        let appended = match node.append(&partition, &batch) {
            Ok(appended) => appended,
            // One that was deposed and does not know it yet may not have what the others have acknowledged.
            Err(AppendError::Log(LogError::Sequence(error))) => {
                let epoch = partition.leader_epoch().unwrap_or(0);
                return match epoch < self.history.newest_epoch(&partition) {
                    true => Ok("deposed"),
                    false => Err(Broken::new(
                        "an idempotent producer's batches follow each other",
                        format!("producer {} at {partition} of node {id}: {error}", producer.id),
                    )),
                };
            }
            Err(_) => return Ok("refused"),
        };
        let (answer, base_offset) = match &appended {
            Append::Written(written) => ("written", written.header.base_offset),
            Append::Duplicate { base_offset, .. } => ("found there", *base_offset),
        };
        producer.waiting = Some(Waiting {
            node: id,
            life,
            partition,
            end: appended.end(),
            asked: Asked::Batch {
                base_offset,
                crc: batch.header.crc,
            },
        });
        Ok(answer)
    }
}
