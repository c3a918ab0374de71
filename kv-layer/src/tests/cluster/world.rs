//! What happens when.

mod expired;
mod unique;
mod wrong_clock;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use consensus::{FOUNDER, member_of};
use model::Result;
use node::metadata::Decision;
use node::metadata::decide::{Registration, admit, register_broker};
use node::metadata::image::{Partition as Assignment, ResourceType};
use node::metadata::record::{BrokerEndpoint, ConfigRecord, Record, TopicRecord};
use node::peers::{Frame, Manifest};
use node::{ClusterIdentity, Node};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::disk::simulated::{CrashOptions, Keep};
use storage::journal::GroupId;
use storage::record_batch::Records;
use uuid::Uuid;

use super::clients::{Client, Known, LEASES, TABLES, number};
use super::member::{Member, Process, Tell};
use crate::RpcError;
use crate::store::for_each_batch;
use crate::table::DECISIONS;
use crate::tests::history::{Logs, check};

const NODES: i32 = 3;
/// Milliseconds of a step.
const STEP_MS: u64 = 4;
/// Steps in which things go wrong.
const STEPS: u64 = 2_000;
/// Steps within which comes about what is waited for.
const MAX_STEPS: u64 = 30_000;
/// So many clients wait at a node at most.
const AT_ONCE: usize = 6;

/// What is under way.
enum Parcel {
    Frames(Bytes),
    Question(Bytes, Tell),
    Answer(Bytes, Tell),
}

pub(super) struct World {
    random: StdRng,
    speaks: bool,
    step: u64,
    members: Vec<Member>,
    /// By the step of its arrival, with who has sent it and who gets it.
    under_way: BTreeMap<u64, Vec<(i32, i32, Parcel)>>,
    questions: u64,
    is_faulty: bool,
    /// A node that is down or cut off, and until when.
    away: Option<(i32, u64)>,
    known: Rc<Known>,
    /// For each node: each client that waits there has a clone.
    waiting: [Rc<()>; NODES as usize],
    logs: Logs,
}

fn group(table: usize) -> GroupId {
    GroupId {
        topic_id: Uuid::from_u128(1_000 + table as u128),
        partition: 0,
    }
}

impl World {
    pub(super) fn new(seed: u64, speaks: bool) -> Self {
        crate::runtime::yielding::CALLS.set(0);
        let mut world = World {
            random: StdRng::seed_from_u64(seed),
            speaks,
            step: 0,
            members: Vec::new(),
            under_way: BTreeMap::new(),
            questions: 0,
            is_faulty: false,
            away: None,
            known: Rc::default(),
            waiting: Default::default(),
            logs: vec![BTreeMap::new(); TABLES.len()],
        };
        (1..=NODES).for_each(|id| world.add_member(id));
        world.until("the metadata has its voters", |world| {
            world.node(1).has_metadata_voters()
        });
        world.await_controller();
        world.make_tables();
        world
    }

    /// Answers how many transactions were answered, and all that clients have seen.
    pub(super) fn run(mut self) -> (u64, String) {
        // At the controller, where the topic for decisions can be made.
        self.begin(1, Client::write_all);
        self.live(Client::act);
        self.until("all clients are answered", |world| {
            world.waiting.iter().all(|it| Rc::strong_count(it) == 1)
        });
        let is_written = self.begin(1, Client::write_all);
        self.until("the last transaction is answered", |_| is_written.get().is_some());
        self.check_history();
        assert_eq!(is_written.get(), Some(true), "rows stay held");
        self.until("no decision keeps the cleaner off", |world| {
            let mut replicas = world
                .processes()
                .flat_map(|it| TABLES.map(|name| it.node.topics().partition(name, 0)));
            replicas.all(|it| it.is_none_or(|it| it.uncleaned_from() == it.reader().end_offset()))
        });
        let operations = self.known.diary.operations.borrow();
        let answered = operations.iter().filter(|it| it.writes.len() > 1 && it.ended.is_some());
        (answered.count() as u64, format!("{operations:?}"))
    }

    pub(super) fn run_without_transactions(mut self) {
        self.live(Client::act_on_one_row);
        self.check_history();
        assert!(self.logs.iter().all(|log| !log.is_empty()));
        assert_eq!(self.questions, 0);
    }

    fn live<F: Future<Output = Result<()>> + 'static>(&mut self, act: fn(Client) -> F) {
        self.is_faulty = true;
        for step in 0..STEPS {
            let id = self.random.random_range(1..=NODES);
            if Rc::strong_count(&self.waiting[id as usize - 1]) <= AT_ONCE {
                self.begin(id, act);
            }
            if step > 30 {
                self.fault();
            }
            self.go_on();
        }
        self.is_faulty = false;
        self.until("all nodes serve", |world| {
            world.away.is_none() && world.processes().all(|it| it.tables().is_some())
        });
    }

    fn check_history(&self) {
        check(&self.known.diary.operations.borrow(), &self.logs);
        for (_, value) in self.logs.iter().flat_map(|log| log.values()) {
            assert!(
                !self.known.refused.borrow().contains(value),
                "{value} was refused, and is written"
            );
        }
        for ((table, key), offset, value) in self.known.told.borrow().iter() {
            assert_eq!(self.logs[*table].get(offset), Some(&(*key, *value)), "a wrong revision");
        }
    }

    /// Has a client do something at a node, if that serves. What is answered says later whether it was done.
    fn begin<F: Future<Output = Result<()>> + 'static>(
        &mut self,
        id: i32,
        act: fn(Client) -> F,
    ) -> Rc<Cell<Option<bool>>> {
        let (known, random) = (self.known.clone(), StdRng::seed_from_u64(self.random.random()));
        let (is_done, waits, speaks) = (
            Rc::new(Cell::new(None)),
            self.waiting[id as usize - 1].clone(),
            self.speaks,
        );
        if let Some(process) = self.process(id)
            && let Some(tables) = process.tables()
        {
            let is_done = is_done.clone();
            process.begin(async move {
                let done = act(Client { tables, known, random }).await;
                if speaks && let Err(error) = &done {
                    println!("at node {id}: {error}");
                }
                is_done.set(Some(done.is_ok()));
                drop(waits);
            });
        }
        is_done
    }

    fn fault(&mut self) {
        let (id, kind) = (self.random.random_range(1..=NODES), self.random.random_range(0..1_000));
        let what = match kind {
            0..25 => {
                let table = self.random.random_range(0..=TABLES.len());
                // That table has nobody to hand over to.
                let group = if table == TABLES.len() - 1 {
                    DECISIONS
                } else {
                    group(table)
                };
                self.processes().for_each(|it| it.node.ask_hand_over(group, id));
                format!("is to lead {group:?}")
            }
            25..30 => {
                self.process(id)
                    .filter(|it| it.tables().is_some())
                    .inspect(|it| it.begin_cleaning());
                "cleans".to_owned()
            }
            30 if self.away.is_none() => {
                self.away = Some((id, self.step + self.random.random_range(50..700)));
                "is cut off".to_owned()
            }
            31..34 if self.away.is_none() => {
                self.away = Some((id, self.step + self.random.random_range(1..150)));
                let member = &mut self.members[id as usize - 1];
                member.process = None;
                match kind {
                    31 => member.disk.kill(false),
                    _ => member.disk.crash(CrashOptions {
                        data: Keep::Random,
                        names: Keep::Random,
                    }),
                }
                self.processes().for_each(|it| it.node.peer_died(id));
                "dies".to_owned()
            }
            _ => return,
        };
        if self.speaks {
            println!("step {}: node {id} {what}", self.step);
        }
    }

    fn until(&mut self, what: &str, is_so: impl Fn(&World) -> bool) {
        let last = self.step + MAX_STEPS;
        while !is_so(self) {
            assert!(self.step < last, "it never comes about that {what}");
            self.go_on();
        }
    }

    /// One step.
    fn go_on(&mut self) {
        self.step += 1;
        if let Some((id, _)) = self.away.take_if(|(_, until)| *until <= self.step)
            && self.process(id).is_none()
        {
            self.members[id as usize - 1].start();
        }
        for (from, to, parcel) in self.under_way.remove(&self.step).unwrap_or_default() {
            self.deliver(from, to, parcel);
        }
        for member in &mut self.members {
            member.clock.pass(STEP_MS as i64);
            let Some(process) = &mut member.process else { continue };
            if self.step.is_multiple_of(5) {
                process.node.tick();
                process.node.housekeep();
            }
            if let Some(tables) = process.tables().filter(|_| self.step.is_multiple_of(50)) {
                tables.maintain_unique();
            }
            process.poll();
            if self.random.random_bool(0.8) {
                process.node.go_on();
                process.poll();
            }
        }
        (1..=NODES).for_each(|id| self.send(id));
        self.read_logs();
        (1..=self.members.len() as i32).for_each(|id| self.install(id));
    }

    fn send(&mut self, from: i32) {
        let reached: Vec<_> = (1..=NODES).map(|to| (to, self.reaches(from, to))).collect();
        let Some(process) = self.process(from) else { return };
        let mut parcels = Vec::new();
        for (to, is_reached) in reached.into_iter().filter(|(to, _)| *to != from) {
            if is_reached {
                let outbox = process
                    .outboxes
                    .entry(to)
                    .or_insert_with(|| process.node.connect_peer(to));
                let mut bytes = BytesMut::new();
                while outbox.take(&mut bytes) {}
                parcels.extend((!bytes.is_empty()).then(|| (to, Parcel::Frames(bytes.freeze()))));
            } else if let Some(outbox) = process.outboxes.remove(&to) {
                process.node.disconnect_peer(to, &outbox);
            }
        }
        for (to, bytes, tell) in process.wires.questions.lock().drain(..) {
            parcels.push((to, Parcel::Question(bytes, tell)));
        }
        for (to, bytes, tell) in process.wires.answers.lock().drain(..) {
            parcels.push((to, Parcel::Answer(bytes, tell)));
        }
        for (to, parcel) in parcels {
            let is_late = self.is_faulty && !matches!(parcel, Parcel::Frames(_)) && self.random.random_bool(0.08);
            let steps = if is_late { self.random.random_range(2..40) } else { 1 };
            self.under_way
                .entry(self.step + steps)
                .or_default()
                .push((from, to, parcel));
        }
    }

    fn deliver(&mut self, from: i32, to: i32, parcel: Parcel) {
        let (is_reached, is_lost) = (self.reaches(from, to), self.is_faulty && self.random.random_bool(0.02));
        self.questions += u64::from(matches!(parcel, Parcel::Question(..)));
        match (parcel, self.process(to)) {
            (Parcel::Frames(mut bytes), Some(process)) if is_reached => {
                while !bytes.is_empty() {
                    let len = bytes.get_u32() as usize;
                    process.node.receive(from, Frame::decode(bytes.split_to(len)).unwrap());
                }
            }
            (Parcel::Frames(_), _) => {}
            (Parcel::Question(_, tell), None) => _ = tell.send(Err(RpcError::NotAsked)),
            (Parcel::Question(_, tell) | Parcel::Answer(_, tell), _) if is_lost || !is_reached => {
                _ = tell.send(Err(RpcError::NotAnswered));
            }
            (Parcel::Answer(bytes, tell), _) => _ = tell.send(Ok(bytes)),
            (Parcel::Question(bytes, tell), Some(process)) => {
                let (Some(tables), wires) = (process.tables(), process.wires.clone()) else {
                    return;
                };
                process.begin(async move {
                    let answer = tables.answer(bytes).await;
                    wires.answers.lock().push((from, answer, tell));
                });
            }
        }
    }

    /// Gives a replica its leader's files, where the cleaner has removed what it lacks.
    fn install(&mut self, id: i32) {
        if let Some(node) = self.process(id).map(|process| process.node.clone())
            && let Some((group, leader)) = node.next_install(|_, _| true)
            && self.reaches(id, leader)
            && let Some(mut offer) = self.node(leader).offer(group)
        {
            node.take_over(group, &Manifest::of(&offer), &mut offer).unwrap();
        }
    }

    /// Notes what is committed, before any cleaner has it.
    fn read_logs(&mut self) {
        for process in self.members.iter().filter_map(|member| member.process.as_ref()) {
            for (name, log) in TABLES.iter().zip(&mut self.logs) {
                let Some(partition) = process.node.topics().partition(name, 0) else {
                    continue;
                };
                let end = partition.reader().high_watermark();
                while (log.len() as i64) < end.offset {
                    let slice = partition
                        .reader()
                        .read(log.len() as i64, end, 1 << 20)
                        .unwrap()
                        .unwrap();
                    let read = for_each_batch(&slice.read().unwrap().into(), |_, _, batch| {
                        for record in Records::new(batch, 1 << 20).unwrap().map(|record| record.unwrap()) {
                            log.insert(record.offset, (record.key.unwrap()[0], number(&record.value.unwrap())));
                        }
                        Ok(())
                    });
                    read.unwrap();
                }
            }
        }
    }

    fn reaches(&self, from: i32, to: i32) -> bool {
        to as usize <= self.members.len() && self.away.is_none_or(|(id, _)| id != from && id != to)
    }

    fn process(&mut self, id: i32) -> Option<&mut Process> {
        self.members.get_mut(id as usize - 1)?.process.as_mut()
    }

    fn processes(&self) -> impl Iterator<Item = &Process> {
        self.members.iter().filter_map(|member| member.process.as_ref())
    }

    fn node(&self, id: i32) -> &Arc<Node> {
        &self.members[id as usize - 1].process.as_ref().expect("it runs").node
    }

    fn await_controller(&mut self) {
        let decides = |node: &Node| node.is_controller() && node.metadata_partition().is_writable();
        self.until("the controller takes changes", |world| decides(world.node(1)));
    }

    fn add_member(&mut self, id: i32) {
        let (directory, first) = (Uuid::from_u128(0xd0 + id as u128), member_of(1, FOUNDER));
        let admitted = (id > 1).then(|| self.node(1).propose(|image| admit(image, id, directory)).unwrap());
        let own = admitted.map_or(first, |it| member_of(id, it.response.unwrap().epoch));
        let (seed, ahead_ms) = (self.random.random(), self.random.random_range(0..2_000));
        self.members.push(Member::new(
            id,
            ClusterIdentity { directory, first, own },
            seed,
            ahead_ms,
        ));
        self.await_controller();
        let registration = Registration {
            node_id: id,
            incarnation_id: directory,
            endpoints: vec![BrokerEndpoint {
                name: "PLAINTEXT".to_owned(),
                host: format!("node-{id}"),
                port: 9092,
                security_protocol: 0,
            }],
            rack: None,
        };
        self.node(1)
            .propose(|image| register_broker(image, &registration))
            .unwrap();
    }

    fn make_tables(&mut self) {
        let mut records = Vec::new();
        for (table, name) in TABLES.into_iter().chain([LEASES]).enumerate() {
            let topic_id = group(table).topic_id;
            records.push(Record::Topic(TopicRecord {
                name: name.to_owned(),
                topic_id,
            }));
            for (setting, value) in [
                ("cleanup.policy", "compact"),
                ("kv.enable", "true"),
                ("kv.value", "bytes"),
            ] {
                records.push(Record::Config(ConfigRecord {
                    resource_type: ResourceType::Topic.code(),
                    resource_name: name.to_owned(),
                    name: setting.to_owned(),
                    value: Some(value.to_owned()),
                }));
            }
            let count = if table == TABLES.len() - 1 { 1 } else { NODES };
            let replicas: Vec<_> = (1..=NODES).cycle().skip(table).take(count as usize).collect();
            records.push(Record::Partition(
                Assignment::created(&replicas, &replicas).record(topic_id, 0),
            ));
        }
        self.node(1).propose(|_| Decision { records, response: () }).unwrap();
        self.until("all nodes have the tables", |world| {
            let is_led = |node: &Node| {
                node.topics()
                    .partition(LEASES, 0)
                    .is_some_and(|it| it.known_leader().is_some())
            };
            world.processes().all(|it| it.tables().is_some() && is_led(&it.node))
        });
    }
}
