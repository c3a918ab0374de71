//! The groups that the coordinator assigns for, under all faults of the cluster.
//!
//! Coordinators, their records and the cleaner are the broker's own. A [`member`] sends heartbeats over a simulated [`wire`], in the words
//! of its [`protocol`], and tells its group's [`roll`] what it holds. That, and [`commits`] for offsets, know what cannot be. When the
//! faults are over everything has to be assigned; when the members are gone their groups have to become empty.
//!
//! A run has a [`consumer`] group, a [`streams`] group, and a [`share`] group, whose members also take records and acknowledge them.

mod commits;
mod consumer;
mod member;
mod protocol;
mod roll;
mod share;
mod streams;
mod wire;

use std::collections::BTreeMap;
use std::rc::Rc;

use node::metadata::topic_name::{CONSUMER_OFFSETS_TOPIC, SHARE_GROUP_STATE_TOPIC};
use uuid::Uuid;
use weir_coordinator::group::{Bounded, GroupConfig};

use super::admin::FIRST_TOPIC_ID;
use super::stage::{Host, TURN_MS, Tasks};
use super::world::{Event, World};
use crate::simulation::Broken;
use commits::Commits;
use member::Member;
use protocol::Protocol;
use roll::Roll;

type Stage = super::stage::Stage<Ledger>;
type Handler<'a> = super::handler::Handler<'a, Ledger>;

/// The topics that members read, beside the one that comes and goes. Only the first has records.
const READ: [&str; 2] = ["a", "quiet"];
/// The topics of such a run, and how many partitions each has.
pub(super) const TOPICS: [(&str, i32); 4] = [
    (READ[0], 2),
    (READ[1], 1),
    (CONSUMER_OFFSETS_TOPIC, 1),
    (SHARE_GROUP_STATE_TOPIC, 1),
];
/// There is one group of each.
const PROTOCOLS: [&dyn Protocol; 3] = [&consumer::Consumer, &share::Share, &streams::Streams];
/// So many members a group has, beside those that come for a while.
const MEMBERS: usize = 3;
const SESSION_MS: u64 = 1_200;
const HEARTBEAT_MS: u64 = 120;
/// So long a member may take to give something up.
const REBALANCE_MS: u64 = 1_000;

/// What the coordinators obey.
pub(super) fn config() -> GroupConfig {
    let fixed = |ms: u64| Bounded {
        default_ms: ms as i32,
        min_ms: ms as i32,
        max_ms: ms as i32,
    };
    let mut config = GroupConfig::default();
    let GroupConfig {
        consumer,
        share,
        streams,
        ..
    } = &mut config;
    let (session, beat) = (fixed(SESSION_MS), fixed(HEARTBEAT_MS));
    for timing in [&mut consumer.timing, &mut share.timing, &mut streams.timing] {
        timing.session_timeout = session;
        (timing.heartbeat_interval, timing.assignment_interval) = (beat, beat);
        timing.settling_heartbeat_interval_ms = beat.default_ms / 2;
    }
    share.max_retry_pause_ms = 500;
    (streams.initial_rebalance_delay_ms, streams.standby_replicas) = (beat.default_ms, 1);
    config
}

/// The id of a topic that stays.
fn topic_id(name: &str) -> Uuid {
    let place = TOPICS.iter().position(|(topic, _)| *topic == name);
    Uuid::from_u128(FIRST_TOPIC_ID + place.expect("it stays") as u128)
}

/// What clients have done and been told.
#[derive(Default)]
struct Ledger {
    /// By the names of the groups.
    rolls: BTreeMap<&'static str, Roll>,
    commits: Commits,
    queues: share::Queues,
    /// The newest epoch in which a node has led the coordinators' partition.
    newest_epoch: i32,
    /// Counts members and requests.
    last_number: u64,
}

impl Ledger {
    fn roll(&mut self, protocol: &dyn Protocol) -> &mut Roll {
        self.rolls.entry(protocol.group()).or_default()
    }

    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }
}

/// All that a run has for them.
pub(super) struct Assigned {
    stage: Rc<Stage>,
    tasks: Tasks,
}

impl Assigned {
    pub(super) fn new(seed: u64) -> Self {
        let stage = Stage::new(seed, Ledger::default());
        for protocol in PROTOCOLS {
            for place in 0..MEMBERS {
                Member::start(&stage, protocol, Some(place), stage.between(0, 1_500));
            }
            stage.spawn(None, member::start_passers_by(stage.clone(), protocol));
        }
        stage.spawn(None, commits::watch(stage.clone()));
        share::start(&stage);
        Assigned {
            stage,
            tasks: Tasks::default(),
        }
    }

    /// For who has to find out why something hangs.
    pub(super) fn state(&self) -> String {
        let ledger = self.stage.ledger.borrow();
        let rolls = ledger.rolls.iter().map(|(group, roll)| format!("{group}: {roll}"));
        rolls.chain([ledger.queues.state()]).collect::<Vec<_>>().join("\n")
    }

    pub(super) fn end_process(&mut self, id: i32) {
        self.tasks.end_process(&self.stage, id);
    }

    fn turn(&mut self, hosts: &[Host]) {
        let stage = &self.stage;
        for host in hosts {
            let epoch = host.partition(&wire::coordinators()).and_then(|it| it.leader_epoch());
            let newest = &mut stage.ledger.borrow_mut().newest_epoch;
            *newest = epoch.unwrap_or(0).max(*newest);
            if !host.is_paused && stage.now.get().is_multiple_of(5 * TURN_MS) {
                host.coordinators.tick();
            }
        }
        self.tasks.turn(stage, hosts);
        share::note_dead_letters(stage);
    }
}

impl World {
    /// See [`Event::Consume`].
    pub(super) fn consume(&mut self) -> Result<(), Broken> {
        let Some(stage) = self.assigned.as_ref().map(|it| it.stage.clone()) else {
            return Ok(());
        };
        let hosts = self.set_stage(&stage);
        self.assigned.as_mut().expect("just seen").turn(&hosts);
        drop(hosts);
        self.clear_stage(&stage, Event::Consume)
    }

    /// All has to be assigned and used. Then the members go without a word, and the coordinator has to find that out.
    pub(super) fn close_groups(&mut self) -> Result<(), Broken> {
        let Some(stage) = self.assigned.as_ref().map(|it| it.stage.clone()) else {
            return Ok(());
        };
        self.wait_until("not all is assigned", |world| {
            let ledger = stage.ledger.borrow();
            let image = world.controller().map(|controller| controller.image());
            let is_served = |image: &_, it: &dyn Protocol| ledger.rolls[it.group()].is_all_assigned(image, it.shares());
            image.is_some_and(|image| PROTOCOLS.iter().all(|it| is_served(&image, *it)))
        })?;
        let before = stage.ledger.borrow().last_number;
        self.wait_until("a member's offsets are refused", |_| {
            let ledger = stage.ledger.borrow();
            PROTOCOLS
                .iter()
                .all(|it| it.shares() || ledger.commits.has_one_after(*it, before))
        })?;
        self.drain_queues(&stage)?;
        stage.is_closing.set(true);
        self.wait_until("a member that is gone stays in its group", |world| {
            world.assigned.as_ref().is_some_and(|it| it.tasks.is_empty()) && world.are_groups_empty()
        })
    }

    fn are_groups_empty(&self) -> bool {
        let nodes = self.members.iter().filter_map(|member| member.coordinators.as_ref());
        let coordinators = nodes.filter_map(|it| it.groups.of_partition(0));
        let serving = coordinators.filter_map(|coordinator| {
            let are_empty = coordinator.read(|shard| PROTOCOLS.iter().all(|it| it.members(shard).is_empty()));
            are_empty.ok()
        });
        serving.eq([true])
    }
}
