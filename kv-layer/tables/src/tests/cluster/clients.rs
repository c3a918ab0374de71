//! Simulated clients, each connected to one node.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join;
use model::{Commit, Condition, End, Error, Find, KvRow, Precondition, PredicateRead, Result, RowWrite, Values};
use node::Committed;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use storage::compression::Codec;
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch};

use crate::tests::history::{Observed, RowId};
use crate::tests::recorder::{KEYS, Recorder};
use crate::{Tables, Topic, commit_all};

/// The tables that transactions use, each with one partition. The last has one replica.
pub(super) const TABLES: [&str; 4] = ["a", "b", "c", "lone"];
/// A table whose rows expire.
pub(super) const LEASES: &str = "leases";

/// The observations of all clients.
#[derive(Default)]
pub(super) struct Observations {
    pub(super) recorder: Recorder,
    /// The values of writes that were rejected.
    pub(super) refused: RefCell<BTreeSet<u64>>,
    /// The rows of acknowledged transactions, with the returned offsets and the values.
    pub(super) acked: RefCell<Vec<(RowId, i64, u64)>>,
    /// The last acknowledged lease, and the leases that a client has seen expired.
    lease: Cell<u64>,
    expired: RefCell<BTreeSet<u64>>,
}

pub(super) struct Client {
    pub(super) tables: Arc<Tables>,
    pub(super) observed: Rc<Observations>,
    pub(super) random: StdRng,
}

pub(super) fn number(value: &[u8]) -> u64 {
    u64::from_be_bytes(value.try_into().expect("eight bytes"))
}

fn bytes(value: u64) -> Bytes {
    Bytes::copy_from_slice(&value.to_be_bytes())
}

fn seen(row: Option<&KvRow>) -> Observed {
    Observed::Value(row.map_or(0, |row| number(&row.value)))
}

impl Client {
    pub(super) async fn act(mut self) -> Result<()> {
        match self.random.random_range(0..100) {
            0..15 => self.transact().await,
            15..18 => self.try_write_skew().await,
            18..26 => self.lease().await,
            _ => self.act_on_one_row().await,
        }
    }

    pub(super) async fn act_on_one_row(mut self) -> Result<()> {
        let id = self.row_ids()[0];
        match self.random.random_range(0..10) {
            0 => self.put(id).await,
            1 => self.produce(id).await,
            _ => self.get(id, self.topic(TABLES[id.0]).get(&[id.1])).await.map(drop),
        }
    }

    fn topic(&self, name: &str) -> Topic {
        Topic::new(self.tables.clone(), name, Values::Bytes, Vec::new())
    }

    /// All rows, in random order.
    fn row_ids(&mut self) -> Vec<RowId> {
        let mut row_ids: Vec<_> = (0..TABLES.len())
            .flat_map(|table| (0..KEYS).map(move |key| (table, key)))
            .collect();
        row_ids.shuffle(&mut self.random);
        row_ids
    }

    async fn get(&self, id: RowId, reading: impl Future<Output = Result<Option<KvRow>>>) -> Result<Option<KvRow>> {
        let recorder = &self.observed.recorder;
        let operation = recorder.begin("get", Vec::new());
        let row = reading.await?;
        recorder.set_reads(operation, vec![(id, seen(row.as_ref()))]);
        recorder.complete(operation);
        Ok(row)
    }

    async fn put(&self, id: RowId) -> Result<()> {
        let (recorder, value) = (&self.observed.recorder, self.observed.recorder.new_value());
        let operation = recorder.begin("put", vec![(id, value)]);
        self.topic(TABLES[id.0])
            .put(&[id.1], bytes(value), Precondition::None)
            .await?;
        recorder.complete(operation);
        Ok(())
    }

    /// Writes as a Kafka producer, for which the table need not be open.
    async fn produce(&self, id: RowId) -> Result<()> {
        let (node, recorder, value) = (
            &self.tables.node,
            &self.observed.recorder,
            self.observed.recorder.new_value(),
        );
        let Some(partition) = node.topics().partition(TABLES[id.0], 0) else {
            return Ok(());
        };
        let mut batch = BatchBuilder::new(Codec::None);
        batch.push(node.clock().wall_ms(), Some(&[id.1]), Some(&bytes(value)), &[]);
        let bytes = batch.build();
        let header = BatchHeader::parse(&bytes).unwrap();
        let operation = recorder.begin("produce", vec![(id, value)]);
        if let Ok(appended) = node.append_awaited(&partition, &ProducedBatch::new(header, bytes))
            && partition.committed(appended.end()).await == Ok(Committed::Yes)
        {
            recorder.complete(operation);
        }
        Ok(())
    }

    /// Runs a transaction whose reads and writes may overlap.
    async fn transact(mut self) -> Result<()> {
        let (row_ids, read) = (self.row_ids(), self.random.random_range(0..3));
        let (mut commits, mut reads) = (vec![Commit::default(); TABLES.len()], Vec::new());
        for &id in &row_ids[..read] {
            let row = self.get(id, self.topic(TABLES[id.0]).apart().newest(&[id.1])).await?;
            reads.push((id, seen(row.as_ref())));
            commits[id.0]
                .reads
                .push((vec![id.1].into(), row.map(|row| row.revision)));
        }
        let written = self.random.random_range(0..=read)..self.random.random_range(2..5);
        self.commit(commits, reads, &row_ids[written]).await
    }

    /// Provokes write skew: two transactions each insert a key into one table if a query does not find it in the other.
    async fn try_write_skew(self) -> Result<()> {
        let Some(key) = self.observed.recorder.new_key() else {
            return Ok(());
        };
        let (one, other) = join(self.add_unless_in(0, key), self.add_unless_in(1, key)).await;
        one.and(other)
    }

    async fn add_unless_in(&self, table: usize, key: u8) -> Result<()> {
        let topic = self.topic(TABLES[table]);
        let ends = topic.stable_offsets().await?;
        // A real query would build the key index on another thread.
        if topic.has(&[key]).await? {
            return Ok(());
        }
        let mut commits = vec![Commit::default(); TABLES.len()];
        commits[table].searches.push(PredicateRead {
            find: Find {
                prefix: vec![key],
                ..Find::all(Condition::All)
            },
            until: None,
            ends,
            found: Vec::new(),
        });
        self.commit(commits, vec![((table, key), seen(None))], &[(1 - table, key)])
            .await
    }

    /// Writes every row in one transaction.
    pub(super) async fn write_all(mut self) -> Result<()> {
        let row_ids = self.row_ids();
        self.commit(vec![Commit::default(); TABLES.len()], Vec::new(), &row_ids)
            .await
    }

    async fn commit(&self, mut commits: Vec<Commit>, reads: Vec<(RowId, Observed)>, written: &[RowId]) -> Result<()> {
        let recorder = &self.observed.recorder;
        let mut writes: Vec<_> = written.iter().map(|id| (*id, recorder.new_value())).collect();
        writes.sort_unstable();
        for &((table, key), value) in &writes {
            let read = commits[table].reads.extract_if(.., |(read, _)| read[0] == key).next();
            commits[table].writes.push(RowWrite {
                key: vec![key].into(),
                value: Some(bytes(value)),
                only_if: read.map_or(Precondition::None, |(_, at)| {
                    at.map_or(Precondition::Absent, Precondition::At)
                }),
                end: End::Never,
            });
        }
        let operation = recorder.begin("transaction", writes.clone());
        recorder.set_reads(operation, reads);
        let topics = TABLES.iter().map(|name| self.topic(name).apart());
        let done = commit_all(topics.zip(commits).collect(), ()).await;
        match &done {
            Ok(revisions) => {
                recorder.complete(operation);
                let acked = writes.iter().zip(revisions.iter().flatten());
                let acked = acked.map(|((id, value), at)| (*id, at.expect("the write has a revision").offset, *value));
                self.observed.acked.borrow_mut().extend(acked);
            }
            Err(Error::Unavailable(why)) if why.contains("may have been done") || why.contains("has happened") => {}
            Err(_) => self
                .observed
                .refused
                .borrow_mut()
                .extend(writes.iter().map(|(_, value)| *value)),
        }
        done.map(drop)
    }

    /// Creates a lease, or checks the last one with a read or a conditional write.
    async fn lease(mut self) -> Result<()> {
        let (topic, observed) = (self.topic(LEASES), &self.observed);
        let (lease, how) = (observed.lease.get(), self.random.random_range(0..10));
        if lease == 0 || how < 2 {
            let (lease, end) = (observed.recorder.new_value(), End::After(Duration::from_millis(200)));
            topic
                .put_until(&bytes(lease), Bytes::new(), Precondition::None, end)
                .await?;
            observed.lease.set(lease);
            return Ok(());
        }
        let was_gone = observed.expired.borrow().contains(&lease);
        let is_there = match how {
            2..4 => match topic.delete(&bytes(lease), Precondition::Absent).await {
                Err(Error::Exists { .. }) => true,
                deleted => deleted?,
            },
            _ => topic.has(&bytes(lease)).await?,
        };
        assert!(!(was_gone && is_there), "expired lease {lease} is back");
        observed.expired.borrow_mut().extend((!is_there).then_some(lease));
        Ok(())
    }
}
