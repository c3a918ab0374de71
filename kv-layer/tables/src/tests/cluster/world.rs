//! The cluster simulation's scheduler, network and fault injection.

mod expired;
mod kafka_transactions;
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

use super::clients::{Client, LEASES, Observations, TABLES, number};
use super::member::{Member, Process, ReplySender};
use crate::RpcError;
use crate::store::for_each_batch;
use crate::table::DECISION_LOG_PARTITION;
use crate::tests::history::{Logs, check};

const NODES: i32 = 3;
/// The simulated duration of a step.
const STEP_MS: u64 = 4;
/// The number of steps with fault injection.
const STEPS: u64 = 2_000;
/// The timeout for an awaited condition, in steps.
const MAX_STEPS: u64 = 30_000;
/// The maximum number of concurrent clients per node.
const MAX_CLIENTS: usize = 6;

/// A message between nodes.
enum Message {
    Frames(Bytes),
    Request(Bytes, ReplySender),
    Response(Bytes, ReplySender),
}

pub(super) struct World {
    random: StdRng,
    verbose: bool,
    step: u64,
    members: Vec<Member>,
    /// Messages by arrival step, each with its sender and receiver.
    in_flight: BTreeMap<u64, Vec<(i32, i32, Message)>>,
    requests: u64,
    is_faulty: bool,
    /// A node that is down or cut off, and until when.
    outage: Option<(i32, u64)>,
    observed: Rc<Observations>,
    /// Counts each node's running clients, which each hold a clone.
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
    pub(super) fn new(seed: u64, verbose: bool) -> Self {
        crate::runtime::yielding::CALLS.set(0);
        let mut world = World {
            random: StdRng::seed_from_u64(seed),
            verbose,
            step: 0,
            members: Vec::new(),
            in_flight: BTreeMap::new(),
            requests: 0,
            is_faulty: false,
            outage: None,
            observed: Rc::default(),
            waiting: Default::default(),
            logs: vec![BTreeMap::new(); TABLES.len()],
        };
        (1..=NODES).for_each(|id| world.add_member(id));
        world.run_until("the metadata has its voters", |world| {
            world.node(1).has_metadata_voters()
        });
        world.await_controller();
        world.make_tables();
        world
    }

    /// Returns the number of acknowledged transactions, and the clients' history.
    pub(super) fn run(mut self) -> (u64, String) {
        // Run it on the controller, which can create the decision log.
        self.start_client(1, Client::write_all);
        self.run_with_faults(Client::act);
        self.run_until("all clients are answered", |world| {
            world.waiting.iter().all(|it| Rc::strong_count(it) == 1)
        });
        let is_written = self.start_client(1, Client::write_all);
        self.run_until("the last transaction is answered", |_| is_written.get().is_some());
        self.check_history();
        assert_eq!(is_written.get(), Some(true), "rows are still locked");
        self.run_until("no decision blocks compaction", |world| {
            let mut replicas = world
                .processes()
                .flat_map(|it| TABLES.map(|name| it.node.topics().partition(name, 0)));
            replicas.all(|it| it.is_none_or(|it| it.uncleaned_from() == it.reader().end_offset()))
        });
        let operations = self.observed.recorder.operations.borrow();
        let answered = operations.iter().filter(|it| it.writes.len() > 1 && it.ended.is_some());
        (answered.count() as u64, format!("{operations:?}"))
    }

    pub(super) fn run_without_transactions(mut self) {
        self.run_with_faults(Client::act_on_one_row);
        self.check_history();
        assert!(self.logs.iter().all(|log| !log.is_empty()));
        assert_eq!(self.requests, 0);
    }

    fn run_with_faults<F: Future<Output = Result<()>> + 'static>(&mut self, act: fn(Client) -> F) {
        self.is_faulty = true;
        for step in 0..STEPS {
            let id = self.random.random_range(1..=NODES);
            if Rc::strong_count(&self.waiting[id as usize - 1]) <= MAX_CLIENTS {
                self.start_client(id, act);
            }
            if step > 30 {
                self.inject_fault();
            }
            self.advance();
        }
        self.is_faulty = false;
        self.run_until("all nodes serve", |world| {
            world.outage.is_none() && world.processes().all(|it| it.tables().is_some())
        });
    }

    fn check_history(&self) {
        check(&self.observed.recorder.operations.borrow(), &self.logs);
        for (_, value) in self.logs.iter().flat_map(|log| log.values()) {
            assert!(
                !self.observed.refused.borrow().contains(value),
                "{value} was refused, and is written"
            );
        }
        for ((table, key), offset, value) in self.observed.acked.borrow().iter() {
            assert_eq!(self.logs[*table].get(offset), Some(&(*key, *value)), "a wrong revision");
        }
    }

    /// Starts a client on a node, if that is serving. The returned cell later says whether it succeeded.
    fn start_client<F: Future<Output = Result<()>> + 'static>(
        &mut self,
        id: i32,
        act: fn(Client) -> F,
    ) -> Rc<Cell<Option<bool>>> {
        let (observed, random) = (self.observed.clone(), StdRng::seed_from_u64(self.random.random()));
        let (is_done, waits, verbose) = (
            Rc::new(Cell::new(None)),
            self.waiting[id as usize - 1].clone(),
            self.verbose,
        );
        if let Some(process) = self.process(id)
            && let Some(tables) = process.tables()
        {
            let is_done = is_done.clone();
            process.spawn(async move {
                let done = act(Client {
                    tables,
                    observed,
                    random,
                })
                .await;
                if verbose && let Err(error) = &done {
                    println!("at node {id}: {error}");
                }
                is_done.set(Some(done.is_ok()));
                drop(waits);
            });
        }
        is_done
    }

    fn inject_fault(&mut self) {
        let (id, kind) = (self.random.random_range(1..=NODES), self.random.random_range(0..1_000));
        let what = match kind {
            0..25 => {
                let table = self.random.random_range(0..=TABLES.len());
                // The last table has only one replica, so move the decision log instead.
                let group = if table == TABLES.len() - 1 {
                    DECISION_LOG_PARTITION
                } else {
                    group(table)
                };
                self.processes()
                    .for_each(|it| it.node.request_leader_transfer(group, id));
                format!("is to lead {group:?}")
            }
            25..30 => {
                self.process(id)
                    .filter(|it| it.tables().is_some())
                    .inspect(|it| it.begin_cleaning());
                "cleans".to_owned()
            }
            30 if self.outage.is_none() => {
                self.outage = Some((id, self.step + self.random.random_range(50..700)));
                "is cut off".to_owned()
            }
            31..34 if self.outage.is_none() => {
                self.outage = Some((id, self.step + self.random.random_range(1..150)));
                let member = &mut self.members[id as usize - 1];
                member.process = None;
                match kind {
                    31 => member.disk.kill(false),
                    _ => member.disk.crash(CrashOptions {
                        data: Keep::Random,
                        names: Keep::Random,
                    }),
                }
                self.processes().for_each(|it| it.node.on_peer_exit(id));
                "dies".to_owned()
            }
            _ => return,
        };
        if self.verbose {
            println!("step {}: node {id} {what}", self.step);
        }
    }

    fn run_until(&mut self, what: &str, is_done: impl Fn(&World) -> bool) {
        let last = self.step + MAX_STEPS;
        while !is_done(self) {
            assert!(self.step < last, "timed out waiting until {what}");
            self.advance();
        }
    }

    /// Advances the simulation by one step.
    fn advance(&mut self) {
        self.step += 1;
        if let Some((id, _)) = self.outage.take_if(|(_, until)| *until <= self.step)
            && self.process(id).is_none()
        {
            self.members[id as usize - 1].start();
        }
        for (from, to, message) in self.in_flight.remove(&self.step).unwrap_or_default() {
            self.deliver(from, to, message);
        }
        for member in &mut self.members {
            member.clock.advance(STEP_MS as i64);
            let Some(process) = &mut member.process else { continue };
            if self.step.is_multiple_of(5) {
                process.node.tick();
                process.node.housekeep();
            }
            if let Some(tables) = process.tables().filter(|_| self.step.is_multiple_of(50)) {
                tables.maintain_unique_indexes();
            }
            process.poll();
            if self.random.random_bool(0.8) {
                process.node.run_once();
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
        let mut messages = Vec::new();
        for (to, is_reached) in reached.into_iter().filter(|(to, _)| *to != from) {
            if is_reached {
                let outbox = process
                    .outboxes
                    .entry(to)
                    .or_insert_with(|| process.node.connect_peer(to));
                let mut bytes = BytesMut::new();
                while outbox.take(&mut bytes) {}
                messages.extend((!bytes.is_empty()).then(|| (to, Message::Frames(bytes.freeze()))));
            } else if let Some(outbox) = process.outboxes.remove(&to) {
                process.node.disconnect_peer(to, &outbox);
            }
        }
        for (to, bytes, reply) in process.network.requests.lock().drain(..) {
            messages.push((to, Message::Request(bytes, reply)));
        }
        for (to, bytes, reply) in process.network.responses.lock().drain(..) {
            messages.push((to, Message::Response(bytes, reply)));
        }
        for (to, message) in messages {
            let is_late = self.is_faulty && !matches!(message, Message::Frames(_)) && self.random.random_bool(0.08);
            let steps = if is_late { self.random.random_range(2..40) } else { 1 };
            self.in_flight
                .entry(self.step + steps)
                .or_default()
                .push((from, to, message));
        }
    }

    fn deliver(&mut self, from: i32, to: i32, message: Message) {
        let (is_reached, is_lost) = (self.reaches(from, to), self.is_faulty && self.random.random_bool(0.02));
        self.requests += u64::from(matches!(message, Message::Request(..)));
        match (message, self.process(to)) {
            (Message::Frames(mut bytes), Some(process)) if is_reached => {
                while !bytes.is_empty() {
                    let len = bytes.get_u32() as usize;
                    process.node.receive(from, Frame::decode(bytes.split_to(len)).unwrap());
                }
            }
            (Message::Frames(_), _) => {}
            (Message::Request(_, reply), None) => _ = reply.send(Err(RpcError::NotDelivered)),
            (Message::Request(_, reply) | Message::Response(_, reply), _) if is_lost || !is_reached => {
                _ = reply.send(Err(RpcError::NotAnswered));
            }
            (Message::Response(bytes, reply), _) => _ = reply.send(Ok(bytes)),
            (Message::Request(bytes, reply), Some(process)) => {
                let (Some(tables), wires) = (process.tables(), process.network.clone()) else {
                    return;
                };
                process.spawn(async move {
                    let answer = tables.answer(bytes).await;
                    wires.responses.lock().push((from, answer, reply));
                });
            }
        }
    }

    /// Installs the leader's files on a replica that lacks records which compaction has removed.
    fn install(&mut self, id: i32) {
        if let Some(node) = self.process(id).map(|process| process.node.clone())
            && let Some((group, leader)) = node.next_install(|_, _| true)
            && self.reaches(id, leader)
            && let Some(mut offer) = self.node(leader).offer(group)
        {
            node.take_over(group, &Manifest::of(&offer), &mut offer).unwrap();
        }
    }

    /// Copies newly committed records into the model, before compaction can remove them.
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
        to as usize <= self.members.len() && self.outage.is_none_or(|(id, _)| id != from && id != to)
    }

    fn process(&mut self, id: i32) -> Option<&mut Process> {
        self.members.get_mut(id as usize - 1)?.process.as_mut()
    }

    fn processes(&self) -> impl Iterator<Item = &Process> {
        self.members.iter().filter_map(|member| member.process.as_ref())
    }

    fn node(&self, id: i32) -> &Arc<Node> {
        &self.members[id as usize - 1]
            .process
            .as_ref()
            .expect("the node is running")
            .node
    }

    fn await_controller(&mut self) {
        let decides = |node: &Node| node.is_controller() && node.metadata_partition().is_writable();
        self.run_until("the controller takes changes", |world| decides(world.node(1)));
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
        self.run_until("all nodes have the tables", |world| {
            let is_led = |node: &Node| {
                node.topics()
                    .partition(LEASES, 0)
                    .is_some_and(|it| it.known_leader().is_some())
            };
            world.processes().all(|it| it.tables().is_some() && is_led(&it.node))
        });
    }
}
