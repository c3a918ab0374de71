//! Simulates groups with server-side assignment under all cluster faults.
//!
//! The coordinators, their records and the log cleaner are the real code. A [`member`] sends its [`protocol`]'s
//! heartbeats over a simulated [`wire`]. [`ownership`] checks partition ownership, and [`commits`] checks offsets. After the
//! faults end, every partition must be assigned. After the members disappear, their groups must become empty.
//!
//! A run has a [`consumer`] group, a [`streams`] group, and a [`share`] group, whose members also acquire and
//! acknowledge records.

mod commits;
mod consumer;
mod member;
mod ownership;
mod protocol;
mod share;
mod streams;
mod wire;

use std::collections::BTreeMap;
use std::rc::Rc;

use node::metadata::topic_name::{CONSUMER_OFFSETS_TOPIC, SHARE_GROUP_STATE_TOPIC};
use uuid::Uuid;
use weir_coordinator::group::{Bounded, GroupConfig};

use super::admin::FIRST_TOPIC_ID;
use super::executor::{Host, POLL_INTERVAL_MS, Tasks};
use super::world::{Event, World};
use crate::simulation::Broken;
use commits::Commits;
use member::Member;
use ownership::Roster;
use protocol::Protocol;

type Stage = super::executor::Stage<Ledger>;
type Handler<'a> = super::handler::Handler<'a, Ledger>;

/// The permanent topics that members subscribe to. Only the first has records.
const SUBSCRIBED: [&str; 2] = ["a", "quiet"];
/// The topics of a run with groups, and their partition counts.
pub(super) const TOPICS: [(&str, i32); 4] = [
    (SUBSCRIBED[0], 2),
    (SUBSCRIBED[1], 1),
    (CONSUMER_OFFSETS_TOPIC, 1),
    (SHARE_GROUP_STATE_TOPIC, 1),
];
/// There is one group per protocol.
const PROTOCOLS: [&dyn Protocol; 3] = [&consumer::Consumer, &share::Share, &streams::Streams];
/// Members per group, not counting short-lived members.
const MEMBERS: usize = 3;
const SESSION_MS: u64 = 1_200;
const HEARTBEAT_MS: u64 = 120;
/// The rebalance timeout: how long a member may take to revoke a partition.
const REBALANCE_MS: u64 = 1_000;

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

/// The id of a permanent topic.
fn topic_id(name: &str) -> Uuid {
    let index = TOPICS.iter().position(|(topic, _)| *topic == name);
    Uuid::from_u128(FIRST_TOPIC_ID + index.expect("a permanent topic") as u128)
}

/// The history of the clients' requests and responses.
#[derive(Default)]
struct Ledger {
    /// Keyed by group id.
    rosters: BTreeMap<&'static str, Roster>,
    commits: Commits,
    queues: share::Queues,
    /// The highest leader epoch observed for the coordinator's partition.
    newest_epoch: i32,
    /// Sequence counter for members and requests.
    last_number: u64,
}

impl Ledger {
    fn roster(&mut self, protocol: &dyn Protocol) -> &mut Roster {
        self.rosters.entry(protocol.group()).or_default()
    }

    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }
}

/// The state and tasks of the group clients.
pub(super) struct GroupWorkload {
    stage: Rc<Stage>,
    tasks: Tasks,
}

impl GroupWorkload {
    pub(super) fn new(seed: u64) -> Self {
        let stage = Stage::new(seed, Ledger::default());
        for protocol in PROTOCOLS {
            for slot in 0..MEMBERS {
                Member::start(&stage, protocol, Some(slot), stage.between(0, 1_500));
            }
            stage.spawn(None, member::spawn_short_lived(stage.clone(), protocol));
        }
        stage.spawn(None, commits::poll_offsets(stage.clone()));
        share::start(&stage);
        GroupWorkload {
            stage,
            tasks: Tasks::default(),
        }
    }

    /// Describes the groups, for debugging liveness failures.
    pub(super) fn state(&self) -> String {
        let ledger = self.stage.ledger.borrow();
        let rosters = ledger.rosters.iter().map(|(group, roll)| format!("{group}: {roll}"));
        rosters.chain([ledger.queues.state()]).collect::<Vec<_>>().join("\n")
    }

    pub(super) fn end_process(&mut self, id: i32) {
        self.tasks.end_process(&self.stage, id);
    }

    fn tick(&mut self, hosts: &[Host]) {
        let stage = &self.stage;
        for host in hosts {
            let epoch = host
                .partition(&wire::offsets_partition())
                .and_then(|it| it.leader_epoch());
            let newest = &mut stage.ledger.borrow_mut().newest_epoch;
            *newest = epoch.unwrap_or(0).max(*newest);
            if !host.is_paused && stage.now.get().is_multiple_of(5 * POLL_INTERVAL_MS) {
                host.coordinators.tick();
            }
        }
        self.tasks.poll_all(stage, hosts);
        share::collect_dead_letters(stage);
    }
}

impl World {
    /// Handles [`Event::TickGroups`].
    pub(super) fn tick_groups(&mut self) -> Result<(), Broken> {
        let Some(stage) = self.group_workload.as_ref().map(|it| it.stage.clone()) else {
            return Ok(());
        };
        let hosts = self.prepare_poll(&stage);
        self.group_workload.as_mut().expect("just seen").tick(&hosts);
        drop(hosts);
        self.finish_poll(&stage, Event::TickGroups)
    }

    /// Waits until all partitions are assigned and consumed. The members then vanish without leaving, and the
    /// coordinator must expire them.
    pub(super) fn close_groups(&mut self) -> Result<(), Broken> {
        let Some(stage) = self.group_workload.as_ref().map(|it| it.stage.clone()) else {
            return Ok(());
        };
        self.wait_until("the assignment is incomplete", |world| {
            let ledger = stage.ledger.borrow();
            let image = world.controller().map(|controller| controller.image());
            let is_served =
                |image: &_, it: &dyn Protocol| ledger.rosters[it.group()].is_all_assigned(image, it.shares());
            image.is_some_and(|image| PROTOCOLS.iter().all(|it| is_served(&image, *it)))
        })?;
        let before = stage.ledger.borrow().last_number;
        self.wait_until("a member's offsets are refused", |_| {
            let ledger = stage.ledger.borrow();
            PROTOCOLS
                .iter()
                .all(|it| it.shares() || ledger.commits.has_commit_after(*it, before))
        })?;
        self.drain_queues(&stage)?;
        stage.is_closing.set(true);
        self.wait_until("a dead member stays in its group", |world| {
            world.group_workload.as_ref().is_some_and(|it| it.tasks.is_empty()) && world.are_groups_empty()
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
