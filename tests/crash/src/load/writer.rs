//! A pipelining producer that records its batches and acknowledgements in the ledger.
//!
//! An idempotent writer retries unacknowledged batches unchanged on its next connection, and the broker must
//! deduplicate them. Sometimes it drops them and gets a new producer id instead, like a restarted application. A
//! non-idempotent writer never retries.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::compression::Codec;

use super::{Run, now_ms};
use crate::client::{Acks, BATCH_CODECS, Connection, ProducerIdentity};
use crate::ledger::{Outcome, PartitionId, SentBatch};
use crate::payload::{self, WriterId};

/// The broker remembers a producer's last five batches for deduplication.
const MAX_IN_FLIGHT: usize = 5;
const MAX_BATCH_RECORDS: u32 = 12;
/// Maximum delay between two batches.
const MAX_PAUSE_MS: u64 = 4;
/// Probability that an idempotent writer drops its unacknowledged batches after a disconnect.
const RESET_PROBABILITY: f64 = 0.15;

#[derive(Debug)]
pub(super) struct Writer {
    id: WriterId,
    name: String,
    idempotent: bool,
    acks: Acks,
    identity: Option<ProducerIdentity>,
    partitions: Vec<PartitionState>,
    in_flight: VecDeque<InFlight>,
    session: u32,
    random: StdRng,
}

/// The writer's next sequence numbers in one partition.
#[derive(Debug)]
struct PartitionState {
    partition: PartitionId,
    next_record: u64,
    producer_sequence: i32,
}

#[derive(Debug)]
struct InFlight {
    /// Index into `Writer::partitions`.
    slot: usize,
    /// The batch's index in the ledger.
    number: usize,
    batch: Bytes,
}

impl Writer {
    pub(super) fn new(id: WriterId, idempotent: bool, acks: Acks, partitions: Vec<PartitionId>, seed: u64) -> Self {
        let kind = if idempotent { "idempotent" } else { "plain" };
        let progress = |partition| PartitionState {
            partition,
            next_record: 0,
            producer_sequence: 0,
        };
        Writer {
            id,
            name: format!("{kind} writer {id}, acks {acks:?}"),
            idempotent,
            acks,
            identity: None,
            partitions: partitions.into_iter().map(progress).collect(),
            in_flight: VecDeque::new(),
            session: 0,
            random: StdRng::seed_from_u64(seed),
        }
    }

    /// Produces until the connection fails.
    pub(super) fn run(&mut self, run: &Run) {
        if let Some(mut broker) = run.connect(&self.name) {
            self.session += 1;
            let _ = self.write(run, &mut broker);
        }
        if !self.idempotent || self.random.random_bool(RESET_PROBABILITY) {
            self.reset();
        }
    }

    fn reset(&mut self) {
        self.in_flight.clear();
        self.identity = None;
        self.partitions
            .iter_mut()
            .for_each(|progress| progress.producer_sequence = 0);
    }

    /// Returns `None` after a disconnect or an error response.
    fn write(&mut self, run: &Run, broker: &mut Connection) -> Option<()> {
        if self.idempotent && self.identity.is_none() {
            let identity = run.check(&self.name, broker.init_producer_id())?;
            if !run.ledger.record_producer(identity) {
                run.report_error(&self.name, &format!("{identity:?} was already allocated"));
            }
            self.identity = Some(identity);
        }
        for waiting in &self.in_flight {
            let partition = &self.partitions[waiting.slot].partition;
            run.ledger.resend(partition, waiting.number, self.session);
            let sent = broker.send_produce(&partition.topic, partition.index, waiting.batch.clone(), self.acks);
            run.check(&self.name, sent)?;
        }
        // No pipelining in a cluster: a node that becomes leader between two batches correctly rejects the first and
        // accepts the second.
        let max = if run.is_in_cluster() { 1 } else { MAX_IN_FLIGHT };
        let in_flight = self.random.random_range(1..=max);
        loop {
            while self.in_flight.len() < in_flight {
                self.send(run, broker)?;
            }
            self.receive(run, broker)?;
            std::thread::sleep(Duration::from_millis(self.random.random_range(0..=MAX_PAUSE_MS)));
        }
    }

    fn send(&mut self, run: &Run, broker: &mut Connection) -> Option<()> {
        let count = self.random.random_range(1..=MAX_BATCH_RECORDS);
        let codec = self.random_codec();
        let slot = self.random.random_range(0..self.partitions.len());
        let progress = &mut self.partitions[slot];
        let producer = self.identity.map(|identity| (identity, progress.producer_sequence));
        let first_seq = progress.next_record;
        progress.next_record += u64::from(count);
        progress.producer_sequence += count.cast_signed();
        let batch = payload::batch(self.id, first_seq, count, producer, codec, now_ms());
        let number = run.ledger.send(
            &progress.partition,
            SentBatch {
                writer: self.id,
                session: self.session,
                first_seq,
                count,
                acks: self.acks,
                producer,
                outcome: Outcome::Unknown,
            },
        );
        let PartitionId { topic, index } = &progress.partition;
        let sent = broker.send_produce(topic, *index, batch.clone(), self.acks);
        self.in_flight.push_back(InFlight { slot, number, batch });
        run.check(&self.name, sent)
    }

    fn receive(&mut self, run: &Run, broker: &mut Connection) -> Option<()> {
        let oldest = self.in_flight.front()?;
        let partition = &self.partitions[oldest.slot].partition;
        let response = broker.receive_produced(&partition.topic, partition.index);
        let base_offset = run.check(&self.name, response)?;
        run.ledger.acknowledge(partition, oldest.number, base_offset);
        self.in_flight.pop_front();
        Some(())
    }

    fn random_codec(&mut self) -> Codec {
        let all: u32 = BATCH_CODECS.iter().map(|(_, weight)| weight).sum();
        let mut ticket = self.random.random_range(0..all);
        for (codec, weight) in BATCH_CODECS {
            if ticket < weight {
                return codec;
            }
            ticket -= weight;
        }
        Codec::None
    }
}
