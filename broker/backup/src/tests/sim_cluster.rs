//! A simulated cluster that changes between any two requests and keeps its full history.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use client::admin::OffsetSpec;
use node::metadata::topic_name::TABLE_COMMITS_TOPIC;
use storage::compression::Codec;
use storage::journal::GroupId;
use storage::record_batch::{BatchBuilder, Marker, Records, prefix};
use tables::{COMMIT_HEADER, Decision, DecisionPart};
use uuid::Uuid;

use crate::batches::Batch;
use crate::manifest::ClusterState;
use crate::source::{Fetched, ListedTopic, Offsets, TopicSettings};
use crate::{Error, Source};

/// Single-partition topics: two for Kafka transactions, two tables, and the tables' commit decisions.
pub(super) const TOPICS: [&str; 5] = ["a", "b", "left", "right", TABLE_COMMITS_TOPIC];
pub(super) const STREAMS: [usize; 2] = [0, 1];
pub(super) const TABLES: [usize; 2] = [2, 3];
const DECISIONS: usize = 4;
/// Tombstones outlive a backup, but not the interval between two backups.
pub(super) const TOMBSTONE_MS: i64 = 100_000;
const PRODUCER: i64 = 7;

/// An event in the simulated cluster.
#[derive(Debug, Clone, Copy)]
pub(super) enum Step {
    /// A key of a table gets a value, or is deleted.
    Write(usize, u8, bool),
    /// Advances the Kafka transaction by one phase: two records, the commit decision, two markers.
    Produce,
    /// Advances the table transaction by one phase: the decision, two rows, the decision's deletion.
    Transact,
    /// Appends a non-transactional record between the transactional ones.
    PlainRecord(usize),
    Clean(usize),
    Elect,
    /// Removes the first topic from topic listings.
    Hide,
}

#[derive(Default)]
pub(super) struct Log {
    /// Every batch ever written, with one record each.
    pub(super) history: Vec<Batch>,
    /// The offsets that compaction has kept, with the time at which the cleaner first saw a tombstone.
    kept: BTreeMap<i64, Option<i64>>,
    pub(super) start: i64,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) now_ms: i64,
    pub(super) logs: [Log; 5],
    /// For each upcoming request, the steps that run just before it.
    pub(super) interleaved: VecDeque<Vec<Step>>,
    /// The number of requests after which the backup fails as if killed.
    pub(super) kill_after: Option<usize>,
    /// The number of offset lookups that omit the first topic, as if a broker's metadata were stale.
    pub(super) stale_lookups: usize,
    hides_first_topic: bool,
    epoch: i32,
    produced: u64,
    /// When each of the producer's transactions was decided.
    pub(super) committed_ms: Vec<i64>,
    transacted: u64,
    pending_decision: Option<Decision>,
}

#[derive(Default)]
pub(super) struct SimCluster(pub(super) RefCell<State>);

pub(super) fn id_of(topic: usize) -> Uuid {
    Uuid::from_u128(1_000 + topic as u128)
}

impl State {
    pub(super) fn step(&mut self, step: Step) {
        self.now_ms += 1;
        match step {
            Step::Write(table, key, has_value) => {
                let value = self.now_ms.to_string();
                self.put(TABLES[table], &[key], has_value.then_some(value.as_bytes()));
            }
            Step::PlainRecord(stream) => self.put(STREAMS[stream], b"note", None),
            Step::Produce => self.produce(),
            Step::Transact => self.transact(),
            Step::Clean(table) => self.compact(TABLES[table]),
            Step::Elect => self.epoch += 1,
            Step::Hide => self.hides_first_topic = true,
        }
    }

    pub(super) fn put(&mut self, topic: usize, key: &[u8], value: Option<&[u8]>) {
        let batch = BatchBuilder::new(Codec::None)
            .push(self.now_ms, Some(key), value, &[])
            .build();
        self.append(topic, batch);
    }

    /// Appends a record to a producer's transaction.
    pub(super) fn put_in_txn(&mut self, topic: usize, (producer, sequence): (i64, i32), key: &[u8]) {
        let mut batch = BatchBuilder::new(Codec::Lz4)
            .producer(producer, 0, sequence)
            .transactional();
        batch.push(self.now_ms, Some(key), Some(b"v"), &[]);
        self.append(topic, batch.build());
    }

    /// Appends the marker of a transaction that was decided at `decided_ms`.
    pub(super) fn append_marker(&mut self, topic: usize, producer_id: i64, commits: bool, decided_ms: i64) {
        let marker = Marker {
            producer_id,
            producer_epoch: 0,
            coordinator_epoch: 0,
            commits,
        };
        self.append(topic, marker.batch(decided_ms).bytes);
    }

    /// Truncates a log to `end`, as a repair does.
    pub(super) fn truncate(&mut self, topic: usize, end: i64) {
        self.logs[topic].history.truncate(end as usize);
        self.logs[topic].kept.split_off(&end);
    }

    pub(super) fn end(&self, topic: usize) -> i64 {
        self.logs[topic].history.len() as i64
    }

    fn append(&mut self, topic: usize, batch: Bytes) {
        let (offset, mut bytes) = (self.end(topic), batch.to_vec());
        bytes[..16].copy_from_slice(&prefix(offset, batch.len() as i32 - 12, self.epoch));
        self.logs[topic].history.push(Batch::parse(bytes.into()).unwrap());
        self.logs[topic].kept.insert(offset, None);
    }

    fn produce(&mut self) {
        let (number, phase) = (self.produced / 5, self.produced % 5);
        self.produced += 1;
        // Alternate which partition is written first.
        let stream = STREAMS[((number + phase) % 2) as usize];
        match phase {
            0 | 1 => self.put_in_txn(stream, (PRODUCER, number as i32), number.to_string().as_bytes()),
            2 => self.committed_ms.push(self.now_ms),
            _ => self.append_marker(stream, PRODUCER, true, self.committed_ms[number as usize]),
        }
    }

    fn transact(&mut self) {
        let (mark, phase) = (self.transacted / 4, self.transacted % 4);
        self.transacted += 1;
        match phase {
            0 => {
                let (value, header) = (mark.to_string(), format!("{mark:016x}"));
                let headers = [(COMMIT_HEADER, Some(header.as_bytes()))];
                let mut rows = BatchBuilder::new(Codec::None);
                rows.push(self.now_ms, Some(b"both"), Some(value.as_bytes()), &headers);
                let part = |table| DecisionPart {
                    partition: GroupId {
                        topic_id: id_of(table),
                        partition: 0,
                    },
                    from: self.end(table),
                    rows: rows.build(),
                };
                let parts = TABLES.map(part).to_vec();
                let decision = Decision { mark, parts };
                self.put(DECISIONS, &mark.to_be_bytes(), Some(&decision.encode()));
                self.pending_decision = Some(decision);
            }
            1 | 2 => {
                let index = ((mark + phase) % 2) as usize;
                let rows = self.pending_decision.as_ref().unwrap().parts[index].rows.clone();
                self.append(TABLES[index], rows);
            }
            _ => {
                self.put(DECISIONS, &mark.to_be_bytes(), None);
                self.pending_decision = None;
            }
        }
    }

    /// Compacts a table, except for its last batch and the offsets that a pending decision may need.
    fn compact(&mut self, table: usize) {
        let held = self.pending_decision.iter().flat_map(|it| &it.parts);
        let held = held
            .filter(|it| it.partition.topic_id == id_of(table))
            .map(|it| it.from);
        let end = held.fold(self.end(table) - 1, i64::min);
        let (now_ms, Log { history, kept, .. }) = (self.now_ms, &mut self.logs[table]);
        let record = |offset: i64| {
            Records::new(&history[offset as usize].bytes, 1 << 20)
                .unwrap()
                .next()
                .unwrap()
                .unwrap()
        };
        let latest: BTreeMap<_, _> = kept
            .range(..end)
            .map(|(offset, _)| (record(*offset).key, *offset))
            .collect();
        kept.retain(|offset, seen_ms| {
            let record = record(*offset);
            *offset >= end
                || latest[&record.key] == *offset
                    && (record.value.is_some() || now_ms - *seen_ms.get_or_insert(now_ms) < TOMBSTONE_MS)
        });
    }
}

impl SimCluster {
    fn begin_request(&self) -> Result<std::cell::RefMut<'_, State>, Error> {
        let mut state = self.0.borrow_mut();
        for step in state.interleaved.pop_front().unwrap_or_default() {
            state.step(step);
        }
        match &mut state.kill_after {
            Some(0) => return Err(Error::Abandoned),
            Some(left) => *left -= 1,
            None => {}
        }
        Ok(state)
    }
}

fn topic_index(topic: &ListedTopic) -> usize {
    TOPICS.iter().position(|name| *name == topic.name).unwrap()
}

impl Source for SimCluster {
    fn now_ms(&self) -> i64 {
        let mut state = self.0.borrow_mut();
        state.now_ms += 1;
        state.now_ms
    }

    async fn cluster_id(&self) -> Result<String, Error> {
        Ok("world".to_owned())
    }

    async fn topics(&self) -> Result<Vec<ListedTopic>, Error> {
        let epoch = self.begin_request()?.epoch;
        let listed = TOPICS.iter().enumerate().map(|(index, name)| ListedTopic {
            name: (*name).to_owned(),
            id: id_of(index),
            replicas: 1,
            leader_epochs: vec![epoch],
            assignment: vec![vec![1]],
        });
        Ok(listed.skip(self.0.borrow().hides_first_topic.into()).collect())
    }

    async fn describe(&self, topic: &ListedTopic) -> Result<Option<TopicSettings>, Error> {
        let is_compacted = !STREAMS.contains(&topic_index(topic));
        Ok(Some(TopicSettings {
            settings: [
                ("kv.enable".to_owned(), is_compacted.to_string()),
                ("retention.ms".to_owned(), "-1".to_owned()),
            ]
            .into(),
            inherited: BTreeMap::new(),
            is_compacted,
            tombstone_ms: TOMBSTONE_MS,
        }))
    }

    async fn offsets(&self, topics: &[ListedTopic], which: OffsetSpec) -> Result<Offsets, Error> {
        let mut offsets = Offsets::new();
        for topic in topics {
            let mut state = self.begin_request()?;
            if topic_index(topic) == 0 && state.stale_lookups > 0 {
                state.stale_lookups -= 1;
                continue;
            }
            let offset = match which {
                OffsetSpec::Earliest => state.logs[topic_index(topic)].start,
                _ => state.end(topic_index(topic)),
            };
            offsets.insert((topic.name.clone(), 0), offset);
        }
        Ok(offsets)
    }

    async fn await_markers(&self) -> Result<(), Error> {
        let mut state = self.begin_request()?;
        while state.produced % 5 > 2 {
            state.step(Step::Produce);
        }
        Ok(())
    }

    async fn fetch(&self, (topic, _): (&ListedTopic, i32), offset: i64, _: i32) -> Result<Fetched, Error> {
        let state = self.begin_request()?;
        let log = &state.logs[topic_index(topic)];
        let kept = log.kept.range(offset..).take(3);
        let bytes: Vec<u8> = kept
            .flat_map(|(offset, _)| log.history[*offset as usize].bytes.clone())
            .collect();
        Ok(match offset < log.start || bytes.is_empty() {
            true => Fetched::Nothing,
            false => Fetched::Batches(bytes.into(), 1),
        })
    }

    async fn others(&self) -> Result<ClusterState, Error> {
        Ok(ClusterState::default())
    }
}
