//! Test harness: a transaction shard with a simulated log, partitions and clock.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use kafka_protocol::ResponseError;

use crate::machine::{AppendId, Effect, Machine, Now, Token};
use crate::transaction::{
    Order, Partitions, Producer, Reply, Shard, Status, Transaction, TransactionConfig, TransactionRequest, record,
};

pub(super) const ID: &str = "orders";
pub(super) const TIMEOUT_MS: u64 = 60_000;
/// The initial wall-clock time.
pub(super) const BEGIN_MS: i64 = 1_700_000_000_000;
/// The first producer id to be allocated.
pub(super) const FIRST_ID: i64 = 100;

type Record = (Bytes, Option<Bytes>);

pub(super) struct Rig {
    pub(super) shard: Shard,
    pub(super) now: Now,
    pub(super) appends: VecDeque<(AppendId, Record)>,
    pub(super) orders: VecDeque<Order>,
    pub(super) replies: BTreeMap<Token, Reply>,
    /// The written markers, as (producer, is commit, partition).
    pub(super) markers: Vec<(Producer, bool, i32)>,
    log: Vec<Record>,
    next_id: i64,
    last_token: u64,
}

impl Rig {
    pub(super) fn new() -> Self {
        Rig {
            shard: Shard::new(TransactionConfig::default()),
            now: Now {
                monotonic_ms: 0,
                wall_ms: BEGIN_MS,
            },
            appends: VecDeque::new(),
            orders: VecDeque::new(),
            replies: BTreeMap::new(),
            markers: Vec::new(),
            log: Vec::new(),
            next_id: FIRST_ID,
            last_token: 0,
        }
    }

    /// Creates a rig whose log contains this state for [`ID`].
    pub(super) fn with(stored: &Transaction) -> Self {
        let mut rig = Rig::new();
        rig.log
            .push((record::encode_key(ID), Some(record::encode_value(stored))));
        rig.reload(false);
        rig
    }

    pub(super) fn submit(&mut self, ask: TransactionRequest) -> Token {
        self.last_token += 1;
        self.shard.submit(Token(self.last_token), ID, ask, self.now);
        self.poll();
        Token(self.last_token)
    }

    /// Sends a request and completes all resulting appends and markers.
    pub(super) fn call(&mut self, request: TransactionRequest) -> Result<Producer, ResponseError> {
        let token = self.submit(request);
        self.run_until_idle();
        self.reply(token).expect("a response was sent")
    }

    pub(super) fn reply(&mut self, token: Token) -> Option<Result<Producer, ResponseError>> {
        Some(self.replies.remove(&token)?.result.map(|granted| granted.producer))
    }

    pub(super) fn status(&self) -> Status {
        self.shard.get(ID).expect("the id is known").status
    }

    /// Commits the first append, if there is one.
    pub(super) fn commit(&mut self) {
        if let Some((id, record)) = self.appends.pop_front() {
            self.log.push(record);
            self.shard.appended(id, Ok(self.log.len() as i64 - 1), self.now);
            self.poll();
        }
    }

    /// Fails the most recent append.
    pub(super) fn fail(&mut self, error: ResponseError) {
        if let Some((id, _)) = self.appends.pop_back() {
            self.shard.appended(id, Err(error), self.now);
            self.poll();
        }
    }

    /// Executes the oldest `Order`. Markers are written only to the partitions that pass `accepts`.
    pub(super) fn execute_order(&mut self, mut accepts: impl FnMut(i32) -> bool) {
        match self.orders.pop_front() {
            None => {}
            Some(Order::ProducerId { id }) => {
                self.shard.on_producer_id(&id, Ok(self.next_id), self.now);
                self.next_id += 1;
            }
            Some(Order::Markers {
                id,
                producer,
                commits,
                mut partitions,
                ..
            }) => {
                partitions.retain(|(_, index)| accepts(*index));
                self.markers
                    .extend(partitions.iter().map(|(_, index)| (producer, commits, *index)));
                self.shard.markers_written(&id, &partitions, self.now);
            }
        }
        self.poll();
    }

    pub(super) fn run_until_idle(&mut self) {
        while !(self.appends.is_empty() && self.orders.is_empty()) {
            self.commit();
            self.execute_order(|_| true);
        }
    }

    pub(super) fn advance(&mut self, ms: u64) {
        self.now.monotonic_ms += ms;
        self.now.wall_ms += ms as i64;
        self.shard.tick(self.now);
        assert!(self.shard.next_deadline().is_none_or(|at| at > self.now.monotonic_ms));
        self.poll();
    }

    /// Another coordinator takes over; what was not committed is lost.
    pub(super) fn reload(&mut self, by_checkpoint: bool) {
        let checkpoint = self.shard.checkpoint();
        self.shard.unload(self.now);
        self.poll();
        self.appends.clear();
        self.orders.clear();
        self.shard = Shard::new(TransactionConfig::default());
        if by_checkpoint {
            self.shard.restore(&checkpoint).unwrap();
        }
        for (offset, (key, value)) in (0..).zip(&self.log) {
            self.shard.load_record(key, value.as_deref(), offset, None).unwrap();
        }
        self.shard.load_finished(self.now);
        self.poll();
    }

    fn poll(&mut self) {
        while let Some(effect) = self.shard.poll_effect() {
            match effect {
                Effect::Respond { token, response } => {
                    assert!(
                        self.replies.insert(token, response).is_none(),
                        "{token:?} is answered twice"
                    );
                }
                Effect::Append { id, records } => self.appends.extend(records.into_iter().map(|it| (id, it))),
                other => panic!("{other:?}"),
            }
        }
        self.orders.extend(std::iter::from_fn(|| self.shard.poll_order()));
    }
}

pub(super) fn partitions(indexes: &[i32]) -> Partitions {
    indexes.iter().map(|index| ("t".into(), *index)).collect()
}

pub(super) fn init(known: Option<Producer>) -> TransactionRequest {
    let timeout_ms = TIMEOUT_MS as i32;
    TransactionRequest::Init { timeout_ms, known }
}

pub(super) fn add(producer: Producer, indexes: &[i32], bumps_epoch: bool) -> TransactionRequest {
    TransactionRequest::Add {
        producer,
        partitions: partitions(indexes),
        bumps_epoch,
    }
}

pub(super) fn end(producer: Producer, commits: bool, bumps_epoch: bool) -> TransactionRequest {
    TransactionRequest::End {
        producer,
        commits,
        bumps_epoch,
    }
}
