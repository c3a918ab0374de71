//! Transactional producers for both protocol versions. They commit and abort. In the fault phase they also stall, time
//! out, crash, and keep running as zombies.

use std::collections::BTreeMap;
use std::rc::Rc;

use kafka_protocol::ResponseError;
use storage::compression::Codec;
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch};
use weir_coordinator::transaction::{Partitions, Producer, TransactionRequest};

use super::Stage;
use super::consumer::fetch_committed_offset;
use super::ledger::TxnNumber;
use super::wire::{Identity, Reply, ReplyResult, Request, offsets_partition};
use super::{ID_EXPIRATION_MS, data_partitions};
use crate::cluster::executor::TopicPartition;

/// Few keys, so that compaction has records to remove.
const KEYS: u64 = 6;

/// One producer process.
pub(super) struct Client {
    stage: Rc<Stage>,
    me: Identity,
    timeout_ms: u64,
    /// When the producer received its current id and epoch.
    epoch_since: u64,
    sequences: BTreeMap<TopicPartition, i32>,
    /// The partitions of the previous transaction.
    last_added: Partitions,
    /// The number of transactions left for a zombie or short-lived producer. `None` means unlimited.
    remaining: Option<u64>,
}

/// Why the producer cannot continue with the next transaction.
enum Interruption {
    /// The producer needs a new epoch.
    Failed,
    Crashed,
}

impl From<ResponseError> for Interruption {
    fn from(_: ResponseError) -> Self {
        Interruption::Failed
    }
}

impl Client {
    /// Starts a producer after a delay. If `remaining` is `None`, a successor replaces it whenever it fails.
    pub(super) fn start(stage: &Rc<Stage>, id: Rc<str>, bumps_epoch: bool, remaining: Option<u64>, after_ms: u64) {
        let client = Client {
            stage: stage.clone(),
            me: Identity {
                id,
                producer: Producer::first(-1),
                bumps_epoch,
            },
            timeout_ms: stage.between(300, 1_000),
            epoch_since: 0,
            sequences: BTreeMap::new(),
            last_added: Partitions::new(),
            remaining,
        };
        stage.spawn(None, client.run(after_ms));
    }

    async fn run(mut self, after_ms: u64) {
        let stage = self.stage.clone();
        stage.sleep(after_ms).await;
        let (mut known, mut is_ready) = (None, false);
        while !stage.is_closing.get() && self.remaining != Some(0) {
            if !is_ready && self.init(known.take()).await.is_err() {
                if self.remaining.is_some() {
                    return;
                }
                continue;
            }
            self.remaining = self.remaining.map(|remaining| remaining - 1);
            match self.transact().await {
                Ok(()) => is_ready = true,
                Err(Interruption::Failed) => (known, is_ready) = (Some(self.me.producer), false),
                Err(Interruption::Crashed) => return,
            }
            let longest_ms = if stage.fault_chance(2) {
                2 * ID_EXPIRATION_MS
            } else {
                60
            };
            stage.sleep(stage.between(0, longest_ms)).await;
        }
    }

    async fn init(&mut self, known: Option<Producer>) -> Result<(), ResponseError> {
        let (timeout_ms, requested_at) = (self.timeout_ms as i32, self.stage.now.get());
        let producer = self.coordinate(TransactionRequest::Init { timeout_ms, known }).await?;
        if known.is_none() {
            self.stage.ledger.borrow_mut().fence(&self.me.id, requested_at);
        }
        self.adopt_epoch(producer);
        Ok(())
    }

    fn adopt_epoch(&mut self, producer: Producer) {
        let before = std::mem::replace(&mut self.me.producer, producer);
        if before.id >= 0 && before.id != producer.id {
            self.stage.count(match before.epoch >= Producer::LAST_EPOCH - 1 {
                true => "producer IDs with exhausted epochs",
                false => "transactional IDs expired",
            });
        }
        self.epoch_since = self.stage.now.get();
        self.sequences.clear();
    }

    async fn transact(&mut self) -> Result<(), Interruption> {
        let stage = self.stage.clone();
        let number = stage.ledger.borrow_mut().begin(&self.me.id);
        stage.trace(format!("transaction {number} begins: {:?}", self.me));
        if stage.percent(30) {
            // Like an application that resumes from its group's committed offset.
            fetch_committed_offset(&stage, self.me.id.clone(), true).await;
        }
        let is_whole = match self.write_records(number).await {
            Err(Interruption::Crashed) => return Err(Interruption::Crashed),
            filled => filled.is_ok(),
        };
        if is_whole && stage.percent(70) {
            stage.check(|ledger| ledger.request_commit(number, self.epoch_since));
            match self.end(number, true).await {
                // With transaction version 2, an abort after a failed commit must report the true outcome.
                Err(_) if self.me.bumps_epoch && stage.percent(50) => {}
                ended => return Ok(ended?),
            }
        }
        self.end(number, false).await?;
        // Before transaction version 2, an in-flight batch could be mistaken for part of the next transaction.
        match is_whole || self.me.bumps_epoch {
            true => Ok(()),
            false => Err(Interruption::Failed),
        }
    }

    /// Writes records, and perhaps an offset.
    async fn write_records(&mut self, number: TxnNumber) -> Result<(), Interruption> {
        let stage = self.stage.clone();
        let mut added = Partitions::new();
        for _ in 0..stage.between(1, 3) {
            let tp = stage.pick(&data_partitions()).expect("the list is not empty");
            self.add_partition(&mut added, &tp).await?;
            self.write(number, tp).await?;
            self.inject_client_fault().await?;
        }
        if stage.percent(50) {
            self.add_partition(&mut added, &offsets_partition()).await?;
            stage.ledger.borrow_mut().send_offset(number);
            self.send(&Request::CommitOffset(self.me.clone(), number as i64))
                .await?;
            if stage.fault_chance(8) {
                stage.wants_coordinator_restart.set(true);
            }
            self.inject_client_fault().await?;
        }
        self.last_added = added;
        Ok(())
    }

    async fn add_partition(&self, added: &mut Partitions, tp: &TopicPartition) -> Result<(), ResponseError> {
        // Sometimes skip AddPartitionsToTxn, to exercise verification. Not for a partition that may still lack the
        // previous transaction's marker: as in Kafka, verification is skipped there and the batch would join that
        // transaction.
        let forgets = || self.stage.fault_chance(4) && !self.last_added.contains(tp);
        if !self.me.bumps_epoch && added.insert(tp.clone()) && !forgets() {
            let add = TransactionRequest::Add {
                producer: self.me.producer,
                partitions: Partitions::from([tp.clone()]),
                bumps_epoch: false,
            };
            self.coordinate(add).await?;
        }
        Ok(())
    }

    async fn write(&mut self, number: TxnNumber, tp: TopicPartition) -> Result<(), ResponseError> {
        let (stage, Producer { id, epoch }) = (self.stage.clone(), self.me.producer);
        let key = stage.between(1, KEYS) as u8;
        let write = stage.ledger.borrow_mut().send_record(number, &tp, key);
        let sequence = self.sequences.entry(tp.clone()).or_default();
        let builder = BatchBuilder::new(Codec::None).producer(id, epoch, *sequence);
        *sequence += 1;
        let value = format!("{write} {}", "x".repeat(stage.between(0, 120) as usize));
        let now_ms = stage.hosts.borrow().first().map_or(0, |it| it.node.clock().wall_ms());
        let mut builder = builder.transactional();
        let bytes = builder.push(now_ms, Some(&[key]), Some(value.as_bytes()), &[]).build();
        let batch = ProducedBatch::new(BatchHeader::parse(&bytes).expect("a batch"), bytes);
        if let Reply::Offset(offset) = self.send(&Request::Produce(self.me.clone(), tp, batch)).await? {
            stage.trace(format!("record {write} of transaction {number} is at {offset}"));
            stage.ledger.borrow_mut().acknowledge_record(write, offset);
        }
        Ok(())
    }

    /// Sometimes times out early, while the request is still in flight.
    async fn send(&self, request: &Request) -> ReplyResult {
        match self.stage.fault_chance(15) {
            true => self.stage.call(request, self.stage.between(0, 30)).await,
            false => self.stage.call_with_retries(request).await,
        }
    }

    /// Randomly crashes, becomes a zombie or stalls in the middle of a transaction.
    async fn inject_client_fault(&mut self) -> Result<(), Interruption> {
        let stage = self.stage.clone();
        if stage.is_closing.get() || stage.fault_chance(if self.remaining.is_some() { 20 } else { 2 }) {
            stage.count("producers that crashed in a transaction");
            self.start_successor(stage.between(0, 1_000));
            return Err(Interruption::Crashed);
        }
        if stage.fault_chance(3) {
            stage.count("zombie producers");
            self.start_successor(0);
            stage.sleep(stage.between(0, 100)).await;
        }
        if stage.fault_chance(4) {
            stage
                .sleep(stage.between(self.timeout_ms - 100, self.timeout_ms + 300))
                .await;
        }
        Ok(())
    }

    fn start_successor(&mut self, after_ms: u64) {
        if self.remaining.is_none() {
            self.remaining = Some(2);
            Client::start(&self.stage, self.me.id.clone(), self.me.bumps_epoch, None, after_ms);
        }
    }

    async fn end(&mut self, number: TxnNumber, commits: bool) -> Result<(), ResponseError> {
        let (producer, bumps_epoch) = (self.me.producer, self.me.bumps_epoch);
        let end = TransactionRequest::End {
            producer,
            commits,
            bumps_epoch,
        };
        let next = self.coordinate(end).await?;
        self.stage.count(match commits {
            true => "transactions committed",
            false => "transactions aborted",
        });
        self.stage.check(|ledger| ledger.acknowledge_end(number, commits));
        if bumps_epoch {
            self.adopt_epoch(next);
        }
        Ok(())
    }

    async fn coordinate(&self, ask: TransactionRequest) -> Result<Producer, ResponseError> {
        let asked = format!("{}: {ask:?}", self.me.id);
        let answer = self
            .stage
            .call_with_retries(&Request::Coordinate(self.me.id.clone(), ask))
            .await;
        self.stage.trace(format!("{asked} returns {answer:?}"));
        if matches!(answer, Err(ResponseError::ProducerFenced)) {
            self.stage.count("producers fenced");
        }
        match answer? {
            Reply::TransactionResponse(granted) => Ok(granted.producer),
            other => unreachable!("unexpected coordinator response {other:?}"),
        }
    }
}

/// Starts producers whose epochs are nearly exhausted.
pub(super) async fn start_aged(stage: Rc<Stage>, ids: [(Rc<str>, bool); 2]) {
    while !stage.is_closing.get() {
        stage.sleep(50).await;
        let now_ms = stage.hosts.borrow().first().map_or(0, |it| it.node.clock().wall_ms());
        let mut builder = BatchBuilder::new(Codec::None);
        for (id, _) in &ids {
            let epoch = Producer::LAST_EPOCH - stage.between(0, 4) as i16;
            // `TransactionLogKey` and `TransactionLogValue`, version 0: producer id, epoch, timeout, state Empty, no
            // partitions, two timestamps.
            let key = [&[0, 0, 0, id.len() as u8], id.as_bytes()].concat();
            let value: [&[u8]; 8] = [
                &0_i16.to_be_bytes(),
                &stage.new_producer_id().to_be_bytes(),
                &epoch.to_be_bytes(),
                &1_000_i32.to_be_bytes(),
                &[0],
                &(-1_i32).to_be_bytes(),
                &now_ms.to_be_bytes(),
                &(-1_i64).to_be_bytes(),
            ];
            builder.push(now_ms, Some(&key), Some(&value.concat()), &[]);
        }
        let bytes = builder.build();
        let batch = ProducedBatch::new(BatchHeader::parse(&bytes).expect("a batch"), bytes);
        if stage.call(&Request::InjectState(batch), 3_000).await.is_ok() {
            for (id, bumps_epoch) in ids {
                Client::start(&stage, id, bumps_epoch, None, 10);
            }
            return;
        }
    }
}

/// Starts producers that have no successor, so only the transaction timeout can end their open transactions.
pub(super) async fn spawn_short_lived(stage: Rc<Stage>) {
    while stage.is_faulty.get() {
        let id = format!("passing-{}", stage.now.get());
        Client::start(&stage, id.into(), stage.percent(50), Some(2), 0);
        stage.sleep(stage.between(200, 1_200)).await;
    }
}
