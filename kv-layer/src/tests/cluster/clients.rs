//! What clients do, each at one node.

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

use crate::tests::diary::{Diary, KEYS};
use crate::tests::history::{Place, Seen};
use crate::{Tables, Topic, commit_all};

/// The tables of transactions, each of one partition. The last has one replica.
pub(super) const TABLES: [&str; 4] = ["a", "b", "c", "lone"];
/// One whose rows end.
pub(super) const LEASES: &str = "leases";

/// What all clients know.
#[derive(Default)]
pub(super) struct Known {
    pub(super) diary: Diary,
    /// Values of which it was said that they were not written.
    pub(super) refused: RefCell<BTreeSet<u64>>,
    /// Rows of transactions, with the offsets that were answered.
    pub(super) told: RefCell<Vec<(Place, i64, u64)>>,
    /// The last lease that was answered, and those that somebody has found gone since.
    lease: Cell<u64>,
    gone: RefCell<BTreeSet<u64>>,
}

pub(super) struct Client {
    pub(super) tables: Arc<Tables>,
    pub(super) known: Rc<Known>,
    pub(super) random: StdRng,
}

pub(super) fn number(value: &[u8]) -> u64 {
    u64::from_be_bytes(value.try_into().expect("eight bytes"))
}

fn bytes(value: u64) -> Bytes {
    Bytes::copy_from_slice(&value.to_be_bytes())
}

fn seen(row: Option<&KvRow>) -> Seen {
    Seen::Value(row.map_or(0, |row| number(&row.value)))
}

impl Client {
    pub(super) async fn act(mut self) -> Result<()> {
        match self.random.random_range(0..100) {
            0..15 => self.transact().await,
            15..18 => self.add_to_either().await,
            18..26 => self.lease().await,
            _ => self.act_on_one_row().await,
        }
    }

    pub(super) async fn act_on_one_row(mut self) -> Result<()> {
        let place = self.places()[0];
        match self.random.random_range(0..10) {
            0 => self.put(place).await,
            1 => self.produce(place).await,
            _ => self
                .get(place, self.topic(TABLES[place.0]).get(&[place.1]))
                .await
                .map(drop),
        }
    }

    fn topic(&self, name: &str) -> Topic {
        Topic::new(self.tables.clone(), name, Values::Bytes, Vec::new())
    }

    /// All rows, in any order.
    fn places(&mut self) -> Vec<Place> {
        let mut places: Vec<_> = (0..TABLES.len())
            .flat_map(|table| (0..KEYS).map(move |key| (table, key)))
            .collect();
        places.shuffle(&mut self.random);
        places
    }

    async fn get(&self, place: Place, reading: impl Future<Output = Result<Option<KvRow>>>) -> Result<Option<KvRow>> {
        let diary = &self.known.diary;
        let operation = diary.begin("get", Vec::new());
        let row = reading.await?;
        diary.reads(operation, vec![(place, seen(row.as_ref()))]);
        diary.ends(operation);
        Ok(row)
    }

    async fn put(&self, place: Place) -> Result<()> {
        let (diary, value) = (&self.known.diary, self.known.diary.value());
        let operation = diary.begin("put", vec![(place, value)]);
        self.topic(TABLES[place.0])
            .put(&[place.1], bytes(value), Precondition::None)
            .await?;
        diary.ends(operation);
        Ok(())
    }

    /// As Kafka's producers write: the table need not be open.
    async fn produce(&self, place: Place) -> Result<()> {
        let (node, diary, value) = (&self.tables.node, &self.known.diary, self.known.diary.value());
        let Some(partition) = node.topics().partition(TABLES[place.0], 0) else {
            return Ok(());
        };
        let mut batch = BatchBuilder::new(Codec::None);
        batch.push(node.clock().wall_ms(), Some(&[place.1]), Some(&bytes(value)), &[]);
        let bytes = batch.build();
        let header = BatchHeader::parse(&bytes).unwrap();
        let operation = diary.begin("produce", vec![(place, value)]);
        if let Ok(appended) = node.append(&partition, &ProducedBatch::new(header, bytes))
            && partition.committed(appended.end()).await == Ok(Committed::Yes)
        {
            diary.ends(operation);
        }
        Ok(())
    }

    /// Reads some rows, and writes others, or the same.
    async fn transact(mut self) -> Result<()> {
        let (places, read) = (self.places(), self.random.random_range(0..3));
        let (mut commits, mut reads) = (vec![Commit::default(); TABLES.len()], Vec::new());
        for &place in &places[..read] {
            let row = self
                .get(place, self.topic(TABLES[place.0]).apart().newest(&[place.1]))
                .await?;
            reads.push((place, seen(row.as_ref())));
            commits[place.0]
                .reads
                .push((vec![place.1].into(), row.map(|row| row.revision)));
        }
        let written = self.random.random_range(0..=read)..self.random.random_range(2..5);
        self.commit(commits, reads, &places[written]).await
    }

    /// Two at once add a row, each to one table if a search finds none such in the other one.
    async fn add_to_either(self) -> Result<()> {
        let Some(key) = self.known.diary.new_key() else {
            return Ok(());
        };
        let (one, other) = join(self.add_unless_in(0, key), self.add_unless_in(1, key)).await;
        one.and(other)
    }

    async fn add_unless_in(&self, table: usize, key: u8) -> Result<()> {
        let topic = self.topic(TABLES[table]);
        let ends = topic.ends().await?;
        // The order of keys, which a search would use, is made on another thread.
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
        let places = self.places();
        self.commit(vec![Commit::default(); TABLES.len()], Vec::new(), &places)
            .await
    }

    async fn commit(&self, mut commits: Vec<Commit>, reads: Vec<(Place, Seen)>, written: &[Place]) -> Result<()> {
        let diary = &self.known.diary;
        let mut writes: Vec<_> = written.iter().map(|place| (*place, diary.value())).collect();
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
        let operation = diary.begin("transaction", writes.clone());
        diary.reads(operation, reads);
        let topics = TABLES.iter().map(|name| self.topic(name).apart());
        let done = commit_all(topics.zip(commits).collect(), ()).await;
        match &done {
            Ok(revisions) => {
                diary.ends(operation);
                let told = writes.iter().zip(revisions.iter().flatten());
                let told = told.map(|((place, value), at)| (*place, at.expect("it is written").offset, *value));
                self.known.told.borrow_mut().extend(told);
            }
            Err(Error::Unavailable(why)) if why.contains("may have been done") || why.contains("has happened") => {}
            Err(_) => self
                .known
                .refused
                .borrow_mut()
                .extend(writes.iter().map(|(_, value)| *value)),
        }
        done.map(drop)
    }

    /// Takes a lease, or looks at the last one: by reading it, or by a write that needs it and is refused.
    async fn lease(mut self) -> Result<()> {
        let (topic, known) = (self.topic(LEASES), &self.known);
        let (lease, how) = (known.lease.get(), self.random.random_range(0..10));
        if lease == 0 || how < 2 {
            let (lease, end) = (known.diary.value(), End::After(Duration::from_millis(200)));
            topic
                .put_until(&bytes(lease), Bytes::new(), Precondition::None, end)
                .await?;
            known.lease.set(lease);
            return Ok(());
        }
        let was_gone = known.gone.borrow().contains(&lease);
        let is_there = match how {
            2..4 => match topic.delete(&bytes(lease), Precondition::Absent).await {
                Err(Error::Exists { .. }) => true,
                deleted => deleted?,
            },
            _ => topic.has(&bytes(lease)).await?,
        };
        assert!(!(was_gone && is_there), "lease {lease} had ended, and is back");
        known.gone.borrow_mut().extend((!is_there).then_some(lease));
        Ok(())
    }
}
