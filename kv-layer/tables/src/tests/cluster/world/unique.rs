//! Writers, producers and transactions compete for a few unique values in a table with three partitions.
//!
//! Two committed rows may share a value only while a transaction that moves it has written one row and not yet the
//! other. After the faults stop, every value must be available again. In half of the runs the values have a declared type and two
//! spellings.

use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use consensus::AppendError;
use futures_util::FutureExt;
use model::{Commit, End, Error, Precondition, Result, RowWrite, Values};
use node::metadata::Decision;
use node::metadata::image::{Partition as Assignment, ResourceType};
use node::metadata::record::{ConfigRecord, Record, TopicRecord};
use rand::RngExt;
use storage::compression::Codec;
use storage::journal::GroupId;
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch, Records};
use uuid::Uuid;

use super::{Message, NODES, STEP_MS, World};
use crate::store::for_each_batch;
use crate::tests::cluster::clients::{Client, LEASES};
use crate::{COMMIT_HEADER, Layout, Route, Topic, UniqueState, commit_all};

const USERS: &str = "users";
const USERS_ID: Uuid = Uuid::from_u128(2_000);
const PARTITIONS: i32 = 3;
const KEYS: u8 = 9;
const EMAILS: u8 = 4;
/// The number of steps with fault injection.
const STEPS: u64 = 1_200;
/// The maximum number of concurrent clients per node.
const MAX_CLIENTS: usize = 3;

/// The committed state of a row.
#[derive(Clone, Default)]
struct Row {
    value: Option<Bytes>,
    /// The transaction that wrote the value.
    written_by: Option<Bytes>,
    /// The transactions that gave this row's value to other rows. The row's next record must come from them.
    moved_by: Vec<Bytes>,
}

/// The table's committed state, across all nodes.
#[derive(Default)]
struct Committed {
    ends: [i64; PARTITIONS as usize],
    rows: BTreeMap<Bytes, Row>,
    /// How often a row was assigned a new value.
    assigned: u64,
}

impl Committed {
    fn apply(&mut self, key: Bytes, value: Option<Bytes>, txn_id: Option<Bytes>) {
        let row = self.rows.entry(key.clone()).or_default();
        for owed in row.moved_by.drain(..) {
            assert!(
                Some(owed) == txn_id && value != row.value,
                "{key:?} and another row share the value {:?}",
                row.value
            );
        }
        if row.value != value {
            self.assigned += u64::from(value.is_some());
            (row.value, row.written_by) = (value, txn_id);
        }
    }

    /// Checks the rows that got new values in the last step for duplicates.
    fn check(&mut self, new: &[Bytes]) {
        for key in new {
            let row = self.rows[key].clone();
            let others = self.rows.iter_mut().filter(|(other, _)| *other != key);
            for (other, same) in others.filter(|(_, other)| row.value.is_some() && other.value == row.value) {
                let txn_id = row.written_by.clone();
                let txn_id = txn_id.unwrap_or_else(|| panic!("{key:?} and {other:?} share the value {:?}", row.value));
                same.moved_by.push(txn_id);
            }
        }
    }
}

impl World {
    /// Returns the number of assignments or of rejections, whichever is lower.
    pub(in crate::tests::cluster) fn run_unique(mut self) -> u64 {
        let mut committed = Committed::default();
        self.make_users();
        // Run it on the controller, which can create the decision log.
        self.run_checked_client(&mut committed, Client::delete_users);
        self.is_faulty = true;
        let mut muted = (1, 0);
        for _ in 0..STEPS {
            let id = self.random.random_range(1..=NODES);
            if Rc::strong_count(&self.waiting[id as usize - 1]) <= MAX_CLIENTS {
                self.start_client(id, Client::act_on_users);
            }
            if self.random.random_bool(0.01) {
                let group = GroupId {
                    topic_id: USERS_ID,
                    partition: self.random.random_range(0..PARTITIONS),
                };
                self.processes()
                    .for_each(|it| it.node.request_leader_transfer(group, id));
            }
            if self.random.random_bool(0.02) {
                muted = (id, self.step + self.random.random_range(5..40));
            }
            self.inject_fault();
            self.advance();
            if self.step < muted.1 {
                // Drop only Raft frames: the node still responds to table requests, but cannot commit.
                let is_lost =
                    |(from, _, parcel): &(i32, i32, Message)| *from == muted.0 && matches!(parcel, Message::Frames(_));
                self.in_flight
                    .values_mut()
                    .for_each(|parcels| parcels.retain(|it| !is_lost(it)));
            }
            self.read_users(&mut committed);
        }
        self.is_faulty = false;
        self.run_checked_until(
            &mut committed,
            "all nodes serve and all clients have finished",
            |world| {
                let serve = world.outage.is_none() && world.processes().all(|it| it.tables().is_some());
                serve && world.waiting.iter().all(|it| Rc::strong_count(it) == 1)
            },
        );
        self.run_checked_client(&mut committed, Client::delete_users);
        self.run_checked_client(&mut committed, Client::assign_all_emails);
        for (key, row) in &committed.rows {
            assert!(
                row.moved_by.is_empty(),
                "{key:?} and another row share the value {:?}",
                row.value
            );
        }
        let is_ready = self.start_on_all_nodes(Client::await_index_ready);
        self.run_checked_until(&mut committed, "the index is ready", |_| is_ready());
        committed.assigned.min(self.observed.refused.borrow().len() as u64)
    }

    /// Starts a client on every node. The returned function says whether any has succeeded.
    fn start_on_all_nodes<F: Future<Output = Result<()>> + 'static>(
        &mut self,
        act: fn(Client) -> F,
    ) -> Box<dyn Fn() -> bool> {
        let done: Vec<_> = (1..=NODES).map(|id| self.start_client(id, act)).collect();
        Box::new(move || done.iter().any(|it| it.get() == Some(true)))
    }

    fn run_checked_client<F: Future<Output = Result<()>> + 'static>(
        &mut self,
        committed: &mut Committed,
        act: fn(Client) -> F,
    ) {
        let is_done = self.start_client(1, act);
        self.run_checked_until(committed, "a transaction is answered", |_| is_done.get().is_some());
        assert_eq!(is_done.get(), Some(true), "rows or values are still locked");
    }

    fn run_checked_until(&mut self, committed: &mut Committed, what: &str, is_done: impl Fn(&World) -> bool) {
        let last = self.step + super::MAX_STEPS;
        while !is_done(self) {
            assert!(self.step < last, "timed out waiting until {what}");
            self.advance();
            self.read_users(committed);
        }
    }

    /// Copies newly committed records into the model, before compaction can remove them.
    fn read_users(&self, committed: &mut Committed) {
        let mut new = Vec::new();
        for index in 0..PARTITIONS {
            for partition in self
                .processes()
                .filter_map(|it| it.node.topics().partition(USERS, index))
            {
                let (reader, place) = (partition.reader(), index as usize);
                let end = reader.high_watermark();
                while committed.ends[place] < end.offset {
                    let slice = reader.read(committed.ends[place], end, 1 << 20).unwrap().unwrap();
                    let read = for_each_batch(&slice.read().unwrap().into(), |_, header, batch| {
                        for record in Records::new(batch, 1 << 20).unwrap().map(|record| record.unwrap()) {
                            let txn_id = record.headers.iter().find(|header| header.key == COMMIT_HEADER);
                            let (key, txn_id) = (record.key.unwrap(), txn_id.and_then(|header| header.value.clone()));
                            if self.verbose {
                                println!(
                                    "step {}: {key:?} in {index} is {:?} by {txn_id:?}",
                                    self.step, record.value
                                );
                            }
                            let value = record
                                .value
                                .map(|row| email(row.iter().find(|it| it.is_ascii_digit()).unwrap() - b'0'));
                            if committed.rows.get(&key).is_none_or(|row| row.value != value) {
                                new.push(key.clone());
                            }
                            committed.apply(key, value, txn_id);
                        }
                        committed.ends[place] = header.next_offset();
                        Ok(())
                    });
                    read.unwrap();
                }
            }
        }
        committed.check(&new);
    }

    fn make_users(&mut self) {
        let mut records = vec![Record::Topic(TopicRecord {
            name: USERS.to_owned(),
            topic_id: USERS_ID,
        })];
        for (setting, value) in [
            ("cleanup.policy", "compact"),
            ("kv.enable", "true"),
            ("kv.indexes", "email:unique"),
            ("kv.columns", if self.random.random() { "email numeric" } else { "" }),
        ] {
            records.push(Record::Config(ConfigRecord {
                resource_type: ResourceType::Topic.code(),
                resource_name: USERS.to_owned(),
                name: setting.to_owned(),
                value: Some(value.to_owned()),
            }));
        }
        for index in 0..PARTITIONS {
            let replicas: Vec<_> = (1..=NODES).cycle().skip(index as usize).take(NODES as usize).collect();
            let assignment = Assignment::created(&replicas, &replicas);
            records.push(Record::Partition(assignment.record(USERS_ID, index)));
        }
        self.node(1).propose(|_| Decision { records, response: () }).unwrap();
        self.run_until("all nodes have the table", |world| {
            world.processes().all(|it| it.node.image().topic(USERS).is_some())
        });
    }
}

fn key(number: u8) -> Bytes {
    format!("user-{number}").into()
}

fn email(number: u8) -> Bytes {
    format!(r#"{{"email":{number}}}"#).into()
}

fn write(key: Bytes, value: Option<Bytes>) -> RowWrite {
    RowWrite {
        key,
        value,
        only_if: Precondition::None,
        end: End::Never,
    }
}

impl Client {
    async fn act_on_users(mut self) -> Result<()> {
        let number = self.random.random_range(0..KEYS);
        let other = key((number + self.random.random_range(1..KEYS)) % KEYS);
        let is_typed = self.users().columns().is_some();
        let [one, two] = [(); 2].map(|()| match self.random.random_range(0..EMAILS) {
            number if is_typed && self.random.random() => format!(r#"{{"email":"{number}.00"}}"#).into(),
            number => email(number),
        });
        let (users, key, soon) = (self.users(), key(number), End::After(Duration::from_millis(100)));
        let done = match self.random.random_range(0..100) {
            0..4 => {
                self.commit_writes(vec![write(key, Some(one)), write(other, None)])
                    .await
            }
            4..6 => {
                self.commit_writes(vec![write(key, Some(one)), write(other, Some(two))])
                    .await
            }
            _ if self.tables.written_at(USERS, &key)? != Route::Here => Ok(()),
            6..16 => users.put(&key, one, Precondition::None).await.map(drop),
            16..20 => users.put_until(&key, one, Precondition::None, soon).await.map(drop),
            20..24 => users.update(&key, |row| Ok(row.value.clone())).await.map(drop),
            24..32 => self.produce_user(&key, &one).await,
            _ => users.delete(&key, Precondition::None).await.map(drop),
        };
        if matches!(done, Err(Error::Exists { .. })) {
            self.observed
                .refused
                .borrow_mut()
                .insert(self.observed.recorder.new_value());
        }
        done
    }

    /// Produces like the broker, which retries while the batch is held. Occasionally gives up.
    async fn produce_user(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        let node = self.tables.node.clone();
        let index = Layout::of(&node.image(), USERS).partition(key);
        let Some(partition) = node.topics().partition(USERS, index) else {
            return Ok(());
        };
        let mut batch = BatchBuilder::new(Codec::None);
        batch.push(node.clock().wall_ms(), Some(key), Some(value), &[]);
        let bytes = batch.build();
        let batch = ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes);
        while matches!(node.append(&partition, &batch), Err(AppendError::Held)) && !self.random.random_bool(0.001) {
            let pause = self.tables.cluster()?.network.pause(STEP_MS);
            pause.await;
        }
        Ok(())
    }

    async fn delete_users(self) -> Result<()> {
        self.commit_writes((0..KEYS).map(|number| write(key(number), None)).collect())
            .await
    }

    async fn assign_all_emails(self) -> Result<()> {
        let writes = (0..EMAILS).map(|number| write(key(number), Some(email(number))));
        self.commit_writes(writes.collect()).await
    }

    /// Completes on the leader of partition 0, once the unique index is ready.
    async fn await_index_ready(self) -> Result<()> {
        let users = self.users();
        users.len().await?;
        let is_ready = || matches!(users.unique_states()[..], [(_, UniqueState::Ready)]);
        while self.tables.led_at_first(USERS) != Route::Here || !is_ready() {
            let pause = self.tables.cluster()?.network.pause(100);
            pause.await;
        }
        Ok(())
    }

    async fn commit_writes(&self, writes: Vec<RowWrite>) -> Result<()> {
        let commit = Commit {
            writes,
            ..Commit::default()
        };
        commit_all(vec![(self.users().apart(), commit)], ()).await.map(drop)
    }

    fn users(&self) -> Topic {
        Topic::new(self.tables.clone(), USERS, Values::Json, Vec::new())
    }
}

#[test]
fn wait_for_unique_index_ends_when_leadership_is_lost() {
    assert_wait_ends_after(|world, table| {
        world.make_leader(2, LEASES);
        table.wake_waiters_if_follower();
    });
}

#[test]
fn wait_for_unique_index_ends_when_table_is_closed() {
    assert_wait_ends_after(|_, table| table.retire());
}

fn assert_wait_ends_after(event: impl FnOnce(&mut World, &crate::Table)) {
    let mut world = World::new(0, false);
    world.make_leader(1, LEASES);
    world.run_client(1, |client| async move { client.tables.find(LEASES).await.map(drop) });
    let tables = world.process(1).unwrap().tables().unwrap();
    let table = tables.find(LEASES).now_or_never().unwrap().unwrap().unwrap().remove(0);
    world.wait_ms(100);
    // The index is not in the metadata, so maintenance never builds it.
    let indexes = ["email:unique".parse().unwrap()];
    table.set_unique_constraints(&indexes);
    let mut waiting = pin!(table.await_unique_indexes(&indexes));
    assert!(waiting.as_mut().now_or_never().is_none());

    event(&mut world, &table);
    assert!(waiting.now_or_never().is_some());
    assert!(!table.unique_states()[0].1.is_finished());
}
