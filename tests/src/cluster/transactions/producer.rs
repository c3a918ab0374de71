//! Transactional producers of both protocols. They commit and abort; while things go wrong they also stall, lose patience, crash, and
//! go on as zombies beside their successors.

use std::collections::BTreeMap;
use std::rc::Rc;

use kafka_protocol::ResponseError;
use storage::compression::Codec;
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch};
use weir_coordinator::transaction::{Partitions, Producer, TransactionRequest};

use super::Stage;
use super::consumer::ask_for_offset;
use super::ledger::Number;
use super::wire::{Answer, Identity, Reply, Request, offsets_place};
use super::{ID_EXPIRATION_MS, data_places};
use crate::cluster::stage::Place;

/// Few, so that the cleaner has something to do.
const KEYS: u64 = 6;

/// One process of an application.
pub(super) struct Client {
    stage: Rc<Stage>,
    me: Identity,
    timeout_ms: u64,
    /// When it was told who it is.
    since: u64,
    sequences: BTreeMap<Place, i32>,
    /// The partitions of its last transaction.
    last_added: Partitions,
    /// So many transactions it begins yet, if it has a successor or needs none.
    left: Option<u64>,
}

/// Why a transaction is not followed by the next.
enum Upset {
    /// The producer needs a new epoch.
    Failed,
    Crashed,
}

impl From<ResponseError> for Upset {
    fn from(_: ResponseError) -> Self {
        Upset::Failed
    }
}

impl Client {
    /// Starts one after a while. Unless its transactions are counted it is followed by others, for ever.
    pub(super) fn start(stage: &Rc<Stage>, id: Rc<str>, bumps_epoch: bool, left: Option<u64>, after_ms: u64) {
        let client = Client {
            stage: stage.clone(),
            me: Identity {
                id,
                producer: Producer::first(-1),
                bumps_epoch,
            },
            timeout_ms: stage.between(300, 1_000),
            since: 0,
            sequences: BTreeMap::new(),
            last_added: Partitions::new(),
            left,
        };
        stage.spawn(None, client.live(after_ms));
    }

    async fn live(mut self, after_ms: u64) {
        let stage = self.stage.clone();
        stage.sleep(after_ms).await;
        let (mut known, mut is_ready) = (None, false);
        while !stage.is_closing.get() && self.left != Some(0) {
            if !is_ready && self.init(known.take()).await.is_err() {
                if self.left.is_some() {
                    return;
                }
                continue;
            }
            self.left = self.left.map(|left| left - 1);
            match self.transact().await {
                Ok(()) => is_ready = true,
                Err(Upset::Failed) => (known, is_ready) = (Some(self.me.producer), false),
                Err(Upset::Crashed) => return,
            }
            let longest_ms = if stage.mishap(2) { 2 * ID_EXPIRATION_MS } else { 60 };
            stage.sleep(stage.between(0, longest_ms)).await;
        }
    }

    async fn init(&mut self, known: Option<Producer>) -> Result<(), ResponseError> {
        let (timeout_ms, asked) = (self.timeout_ms as i32, self.stage.now.get());
        let producer = self.coordinate(TransactionRequest::Init { timeout_ms, known }).await?;
        if known.is_none() {
            self.stage.ledger.borrow_mut().fence(&self.me.id, asked);
        }
        self.take_over(producer);
        Ok(())
    }

    fn take_over(&mut self, producer: Producer) {
        let before = std::mem::replace(&mut self.me.producer, producer);
        if before.id >= 0 && before.id != producer.id {
            self.stage.count(match before.epoch >= Producer::LAST_EPOCH - 1 {
                true => "producer ids whose epochs were used up",
                false => "transactional ids that had expired",
            });
        }
        self.since = self.stage.now.get();
        self.sequences.clear();
    }

    async fn transact(&mut self) -> Result<(), Upset> {
        let stage = self.stage.clone();
        let number = stage.ledger.borrow_mut().begin(&self.me.id);
        stage.say(format!("transaction {number} begins: {:?}", self.me));
        if stage.percent(30) {
            // As one does that goes on from where its group was.
            ask_for_offset(&stage, self.me.id.clone(), true).await;
        }
        let is_whole = match self.fill(number).await {
            Err(Upset::Crashed) => return Err(Upset::Crashed),
            filled => filled.is_ok(),
        };
        if is_whole && stage.percent(70) {
            stage.check(|ledger| ledger.ask_to_commit(number, self.since));
            match self.end(number, true).await {
                // Version 2 has to tell the truth to who tries the other end.
                Err(_) if self.me.bumps_epoch && stage.percent(50) => {}
                ended => return Ok(ended?),
            }
        }
        self.end(number, false).await?;
        // Before version 2 a batch that is still on its way would pass for one of the next transaction.
        match is_whole || self.me.bumps_epoch {
            true => Ok(()),
            false => Err(Upset::Failed),
        }
    }

    /// Writes records, and perhaps an offset.
    async fn fill(&mut self, number: Number) -> Result<(), Upset> {
        let stage = self.stage.clone();
        let mut added = Partitions::new();
        for _ in 0..stage.between(1, 3) {
            let place = stage.pick(&data_places()).expect("there are some");
            self.add(&mut added, &place).await?;
            self.write(number, place).await?;
            self.stumble().await?;
        }
        if stage.percent(50) {
            self.add(&mut added, &offsets_place()).await?;
            stage.ledger.borrow_mut().send_offset(number);
            self.send(&Request::CommitOffset(self.me.clone(), number as i64))
                .await?;
            if stage.mishap(8) {
                stage.wants_strike.set(true);
            }
            self.stumble().await?;
        }
        self.last_added = added;
        Ok(())
    }

    async fn add(&self, added: &mut Partitions, place: &Place) -> Result<(), ResponseError> {
        // Some forget it, which is what verification is for. Where the last transaction may still lack its marker nobody is asked,
        // here as in Kafka, and the batch would pass for one of that.
        let forgets = || self.stage.mishap(4) && !self.last_added.contains(place);
        if !self.me.bumps_epoch && added.insert(place.clone()) && !forgets() {
            let add = TransactionRequest::Add {
                producer: self.me.producer,
                partitions: Partitions::from([place.clone()]),
                bumps_epoch: false,
            };
            self.coordinate(add).await?;
        }
        Ok(())
    }

    async fn write(&mut self, number: Number, place: Place) -> Result<(), ResponseError> {
        let (stage, Producer { id, epoch }) = (self.stage.clone(), self.me.producer);
        let key = stage.between(1, KEYS) as u8;
        let write = stage.ledger.borrow_mut().send_record(number, &place, key);
        let sequence = self.sequences.entry(place.clone()).or_default();
        let builder = BatchBuilder::new(Codec::None).producer(id, epoch, *sequence);
        *sequence += 1;
        let value = format!("{write} {}", "x".repeat(stage.between(0, 120) as usize));
        let now_ms = stage.hosts.borrow().first().map_or(0, |it| it.node.clock().wall_ms());
        let mut builder = builder.transactional();
        let bytes = builder.push(now_ms, Some(&[key]), Some(value.as_bytes()), &[]).build();
        let batch = ProducedBatch::new(BatchHeader::parse(&bytes).expect("a batch"), bytes);
        if let Reply::Offset(offset) = self.send(&Request::Produce(self.me.clone(), place, batch)).await? {
            stage.say(format!("record {write} of transaction {number} is at {offset}"));
            stage.ledger.borrow_mut().acknowledge_record(write, offset);
        }
        Ok(())
    }

    /// Some give up while their request is on its way.
    async fn send(&self, request: &Request) -> Answer {
        match self.stage.mishap(15) {
            true => self.stage.call(request, self.stage.between(0, 30)).await,
            false => self.stage.insist(request).await,
        }
    }

    /// What may happen to a process in the middle of a transaction.
    async fn stumble(&mut self) -> Result<(), Upset> {
        let stage = self.stage.clone();
        if stage.is_closing.get() || stage.mishap(if self.left.is_some() { 20 } else { 2 }) {
            stage.count("producers that crashed in a transaction");
            self.be_followed(stage.between(0, 1_000));
            return Err(Upset::Crashed);
        }
        if stage.mishap(3) {
            stage.count("producers that went on beside their successors");
            self.be_followed(0);
            stage.sleep(stage.between(0, 100)).await;
        }
        if stage.mishap(4) {
            stage
                .sleep(stage.between(self.timeout_ms - 100, self.timeout_ms + 300))
                .await;
        }
        Ok(())
    }

    fn be_followed(&mut self, after_ms: u64) {
        if self.left.is_none() {
            self.left = Some(2);
            Client::start(&self.stage, self.me.id.clone(), self.me.bumps_epoch, None, after_ms);
        }
    }

    async fn end(&mut self, number: Number, commits: bool) -> Result<(), ResponseError> {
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
            self.take_over(next);
        }
        Ok(())
    }

    async fn coordinate(&self, ask: TransactionRequest) -> Result<Producer, ResponseError> {
        let asked = format!("{}: {ask:?}", self.me.id);
        let answer = self.stage.insist(&Request::Coordinate(self.me.id.clone(), ask)).await;
        self.stage.say(format!("{asked} is answered {answer:?}"));
        if matches!(answer, Err(ResponseError::ProducerFenced)) {
            self.stage.count("producers that were told that they are fenced");
        }
        match answer? {
            Reply::TransactionResponse(granted) => Ok(granted.producer),
            other => unreachable!("a coordinator does not answer {other:?}"),
        }
    }
}

/// Starts producers whose ids have been through nearly all epochs.
pub(super) async fn start_aged(stage: Rc<Stage>, ids: [(Rc<str>, bool); 2]) {
    while !stage.is_closing.get() {
        stage.sleep(50).await;
        let now_ms = stage.hosts.borrow().first().map_or(0, |it| it.node.clock().wall_ms());
        let mut builder = BatchBuilder::new(Codec::None);
        for (id, _) in &ids {
            let epoch = Producer::LAST_EPOCH - stage.between(0, 4) as i16;
            // `TransactionLogKey` and `TransactionLogValue` in version 0: a time-out, Empty, no partitions, two times.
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
        if stage.call(&Request::Inherit(batch), 3_000).await.is_ok() {
            for (id, bumps_epoch) in ids {
                Client::start(&stage, id, bumps_epoch, None, 10);
            }
            return;
        }
    }
}

/// Starts producers that come once: what they leave open only a time-out ends.
pub(super) async fn start_passers_by(stage: Rc<Stage>) {
    while stage.is_faulty.get() {
        let id = format!("passing-{}", stage.now.get());
        Client::start(&stage, id.into(), stage.percent(50), Some(2), 0);
        stage.sleep(stage.between(200, 1_200)).await;
    }
}
