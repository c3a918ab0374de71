//! Controlled shutdown: a broker transfers its leaderships and waits until its replicas in two-voter groups are demoted
//! to learners. Any fault may interrupt a shutdown. After the faults, the cluster must stay available during a rolling
//! restart.

use std::collections::BTreeMap;
use std::sync::Arc;

use node::Node;
use node::metadata::Decision;
use node::metadata::features::WEIR;
use node::peers::{Demotions, LeaderTransfer};

use super::admin::{has_stored_level, partitions_of};
use super::world::{Event, World};
use super::{Clients, Options};
use crate::simulation::{Broken, Random};

/// Polling interval of a controlled shutdown.
const STEP_MS: u64 = 20;
const STOP_TIMEOUT_MS: u64 = 4_000;
/// In a rolling restart, a node stays down until its peers notice, and then for a few more batches.
const DOWN_MS: u64 = 3_500;
/// How long a node has to be safe to stop, as for `weir cluster status --spare`.
const SAFE_FOR_MS: u64 = 4_000;

/// Two nodes, or three nodes with reassignments.
pub(super) fn options(seed: u64) -> Options {
    let moves = seed % 3 == 2;
    Options {
        nodes: if moves { 3 } else { 2 },
        replicas: 2,
        moves,
        has_rings: seed % 2 == 1,
        restarts: true,
        clients: match seed % 7 {
            3 => Clients::Transactions,
            4 => Clients::Groups,
            _ => Clients::Plain,
        },
        ..Options::default()
    }
}

/// The controlled shutdowns in progress.
#[derive(Default)]
pub(super) struct Restarts {
    stops: BTreeMap<i32, Shutdown>,
}

struct Shutdown {
    incarnation: u64,
    deadline: u64,
    transfer: LeaderTransfer,
    demotions: Demotions,
}

impl World {
    /// Advances the shutdowns in progress, and occasionally starts another.
    pub(super) fn restart_nodes(&mut self) {
        self.at(self.now + STEP_MS, Event::Restart);
        if let Some(controller) = self.controller().filter(|it| !has_stored_level(&it.image())) {
            _ = controller.propose(|image| {
                let level = (!has_stored_level(image)).then(|| WEIR.at_max());
                Decision {
                    records: level.into_iter().collect(),
                    response: (),
                }
            });
        }
        if self.is_faulty && self.random.percent(2) {
            let id = self.random.between(1, self.options.nodes as u64) as i32;
            self.begin_stop(id);
        }
        for (id, mut stop) in std::mem::take(&mut self.restarts.stops) {
            let member = self.member(id);
            let Some(node) = member.node.clone().filter(|_| member.incarnation == stop.incarnation) else {
                self.report.outcome("shutdowns interrupted");
                continue;
            };
            let is_paused = member.paused_until > self.now;
            let mut waits = || node.hand_over(&mut stop.transfer) || node.awaits_demotions(&mut stop.demotions);
            if is_paused || (waits() && self.now < stop.deadline) {
                self.restarts.stops.insert(id, stop);
            } else {
                self.stop(id, "stopped after its transfers and demotions", |member, _| {
                    member.stop()
                });
            }
        }
        self.send_all();
    }

    fn begin_stop(&mut self, id: i32) {
        let member = self.member(id);
        let is_free = member.paused_until <= self.now && !self.restarts.stops.contains_key(&id);
        let Some(node) = member.node.as_ref().filter(|_| is_free) else {
            return;
        };
        let stop = Shutdown {
            incarnation: member.incarnation,
            deadline: self.now + STOP_TIMEOUT_MS,
            demotions: node.begin_demotions(),
            transfer: node.begin_leader_transfers(),
        };
        self.trace(|| format!("node {id} begins a controlled shutdown"));
        self.restarts.stops.insert(id, stop);
    }

    /// Restarts the nodes one at a time. All clients must make progress while each is down.
    pub(super) fn rolling_restart(&mut self) -> Result<(), Broken> {
        self.wait_until("reassignments or shutdowns do not finish", |world| {
            let is_settled = |it: Arc<Node>| !partitions_of(&it.image()).any(|it| it.2.is_changing());
            world.restarts.stops.is_empty() && world.controller().is_some_and(is_settled)
        })?;
        let has_single = |it: Arc<Node>| partitions_of(&it.image()).any(|it| it.2.replicas.len() < 2);
        if self.dead_node.is_some() || self.controller().is_none_or(has_single) {
            return Ok(());
        }
        for id in 1..=self.options.nodes {
            for pause_ms in [SAFE_FOR_MS, 0] {
                self.wait_until("a node does not become safe to stop", |world| world.is_safe_to_stop(id))?;
                self.run_until(self.now + pause_ms)?;
            }
            self.held_down = Some(id);
            self.begin_stop(id);
            self.wait_until("a node does not stop", |world| !world.member(id).is_up())?;
            self.run_until(self.now + DOWN_MS)?;
            self.await_progress("a rolling restart does not keep serving")?;
            self.report.outcome("rolling restarts of a node");
            // With two nodes, node 1 is the only metadata voter.
            if self.options.nodes == 2 && id == 2 && self.random.percent(30) {
                self.report.fault("a learner lost its disk");
                let mut random = Random::new(self.random.next());
                self.member_mut(id).lose_disk(&mut random);
            }
            self.held_down = None;
            self.at(self.now + 1, Event::Start(id));
        }
        self.wait_until("a learner is not promoted", |world| {
            (1..=world.options.nodes).all(|id| world.is_safe_to_stop(id))
        })
    }

    fn is_safe_to_stop(&self, id: i32) -> bool {
        let Some(node) = &self.member(id).node else {
            return false;
        };
        let status = node.standing();
        let impact = node.stop_impacts(&status).remove(&id).unwrap_or_default();
        let is_whole = status.lacking.is_empty() && status.nodes.iter().all(|it| it.lives && it.needed_by.is_empty());
        is_whole && impact.last_in_sync.is_empty()
    }
}
