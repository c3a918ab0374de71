//! Runs with a configured metadata quorum across three racks: five voters if there are six or more nodes, otherwise
//! three.
//!
//! One node is configured with a different voter list. If there are two spare nodes, the last is broker-only. In half
//! of the runs an operator adds and removes voters during the faults. Afterwards the quorum must match the
//! configuration, despite controller changes, the loss of a rack, a long outage and a disk replacement.

use node::metadata::Decision;
use node::metadata::features::{SUPPORTED, WEIR};
use node::metadata::image::{CORDONED, Image, ResourceType, Roles};
use node::metadata::quorum::{Declaration, Quorum, VoterChange, change_voters};
use node::metadata::record::Record;

use super::admin::has_stored_level;
use super::world::{Event, World};
use crate::simulation::{Broken, Random};

const RACKS: i32 = 3;
/// The minimum session timeout. A voter is replaced after three session timeouts.
const SESSION_MS: u64 = 2_500;
/// Longer than any wait of the simulation.
const PAUSE_MS: u64 = 60_000;
const VALID_VOTERS: &str = "the metadata quorum has no broker-only voter, and keeps at least three voters";
const STABLE: &str = "a new controller leaves the metadata quorum unchanged";

/// The nodes' quorum configuration, and the observed state of the quorum.
pub(super) struct Voters {
    nodes: i32,
    /// The configured voters are nodes `1..=listed`.
    listed: i32,
    /// The node whose voter list replaces one voter with the spare node.
    misconfigured: i32,
    has_operator: bool,
    /// Whether the quorum has had three voters.
    has_grown: bool,
    random: Random,
}

impl Voters {
    pub(super) fn new(nodes: i32, seed: u64) -> Self {
        let mut random = Random::new(seed);
        let listed = if nodes > 5 { 5 } else { 3 };
        Voters {
            nodes,
            listed,
            misconfigured: random.between(1, listed as u64) as i32,
            has_operator: random.percent(50),
            has_grown: false,
            random,
        }
    }

    pub(super) fn rack(&self, id: i32) -> String {
        format!("rack-{}", id % RACKS)
    }

    fn substitute(&self) -> Option<i32> {
        (self.nodes > self.listed).then_some(self.listed + 1)
    }

    fn is_broker_only(&self, id: i32) -> bool {
        id == self.nodes && self.nodes > self.listed + 1
    }

    /// The records of a node's roles and voter list, appended with its registration.
    pub(super) fn declare(&self, image: &Image, id: i32) -> Vec<Record> {
        let roles = match self.is_broker_only(id) {
            true => Roles::Broker,
            false => Roles::Combined,
        };
        let mut declaration = Declaration::new(roles);
        for listed in 1..=self.listed {
            let is_swapped = id == self.misconfigured && listed == id % self.listed + 1;
            declaration.list_node(self.substitute().filter(|_| is_swapped).unwrap_or(listed));
        }
        declaration.records(image, id)
    }
}

impl World {
    /// As in the broker, a new cluster gets its features before the first node registers.
    pub(super) fn prepare_registrations(&self) {
        let Some(controller) = self.controller().filter(|_| self.voters.is_some()) else {
            return;
        };
        let features = |image: &Image| {
            let missing = SUPPORTED.iter().chain([&WEIR]).filter(|_| !has_stored_level(image));
            missing.map(|feature| feature.at_max()).collect::<Decision<()>>()
        };
        _ = controller.propose(features);
    }

    /// The controller admits other nodes only after the bootstrap node has registered.
    pub(super) fn admits_nodes(&self, image: &Image) -> bool {
        self.voters.is_none() || Quorum::of(image).is_some()
    }

    /// Checks the voter set, and occasionally adds or removes a voter.
    pub(super) fn watch_quorum(&mut self) -> Result<(), Broken> {
        let controller = self.controller();
        let Some(voters) = &mut self.voters else { return Ok(()) };
        for node in self.members.iter().filter_map(|member| member.node.as_ref()) {
            node.sessions().set_timeout(SESSION_MS);
        }
        let Some(controller) = controller else { return Ok(()) };
        let (nodes, count) = (
            controller.metadata_voters(),
            controller.metadata_partition().members().voters.len(),
        );
        if nodes.iter().any(|id| voters.is_broker_only(*id)) || (voters.has_grown && count < 3 && voters.nodes > 3) {
            return Err(Broken::new(VALID_VOTERS, format!("the voters are {nodes:?}")));
        }
        voters.has_grown |= count >= 3;
        if !(self.is_faulty && voters.has_operator && voters.random.percent(8)) {
            return Ok(());
        }
        let node_id = voters.random.between(1, voters.nodes as u64) as i32;
        let votes = !nodes.contains(&node_id);
        // Fewer than three voters would not survive the next lost disk.
        let is_safe = nodes.len() >= 3 + usize::from(!votes) && self.are_disks_registered(&controller.image());
        let Some(state) = controller.quorum_state().filter(|_| is_safe) else {
            return Ok(());
        };
        let change = VoterChange {
            node_id,
            directory: self.member(node_id).directory(),
            votes,
        };
        let proposal = controller.propose(|image| change_voters(image, &state, change));
        if proposal.is_ok_and(|proposal| proposal.response.is_ok()) {
            self.trace(|| format!("the voters {nodes:?} are changed: {change:?}"));
            self.report
                .fault(if votes { "a voter added" } else { "a voter removed" });
        }
        Ok(())
    }

    /// After the fault phase, checks that the configured quorum is restored after further failures.
    pub(super) fn exercise_quorum(&mut self) -> Result<(), Broken> {
        let Some(voters) = &mut self.voters else { return Ok(()) };
        let (listed, substitute, has_operator) = (voters.listed, voters.substitute(), voters.has_operator);
        let (id, failure) = (voters.random.between(1, listed as u64) as i32, voters.random.below(3));
        self.revive_all_nodes();
        self.commit("the brokers stay cordoned", |image| {
            let cordoned = image.brokers().filter(|it| image.is_cordoned(it.id));
            let uncordon = |id: i32| Record::config(ResourceType::Broker, &id.to_string(), CORDONED, None);
            cordoned.map(|it| uncordon(it.id)).collect()
        })?;
        let wanted: Vec<i32> = match self.controller().filter(|_| has_operator) {
            Some(controller) => {
                Quorum::of(&controller.image()).map_or(Vec::new(), |it| it.listed().iter().copied().collect())
            }
            None => (1..=listed).collect(),
        };
        let is_as_listed = wanted.iter().copied().eq(1..=listed);
        self.await_voters("the configured nodes are not voters", &wanted)?;
        match (failure, substitute.filter(|_| is_as_listed && !has_operator)) {
            (0, Some(substitute)) => {
                self.report.fault("a long voter outage");
                self.pause(id, PAUSE_MS);
                let others: Vec<i32> = (1..=substitute).filter(|other| *other != id).collect();
                self.await_voters("no substitute becomes a voter", &others)?;
            }
            (0 | 1, _) => self.lose_disk(id),
            _ => self.change_controllers(&wanted)?,
        }
        self.revive_all_nodes();
        self.await_voters("the configured nodes do not become voters again", &wanted)?;
        if is_as_listed {
            self.report.fault("a rack lost");
            for lost in (1..=self.options.nodes).filter(|lost| lost % RACKS == id % RACKS) {
                self.pause(lost, PAUSE_MS);
            }
            self.commit("no controller after the loss of a rack", |_| Vec::new())?;
        }
        Ok(())
    }

    fn revive_all_nodes(&mut self) {
        if let Some(gone) = self.dead_node.take() {
            self.at(self.now, Event::Start(gone));
        }
        for member in &mut self.members {
            member.paused_until = member.paused_until.min(self.now);
        }
    }

    /// Waits until exactly these nodes are voters, with their current disks.
    fn await_voters(&mut self, what: &str, wanted: &[i32]) -> Result<(), Broken> {
        let now = |world: &World| world.controller().map(|it| it.metadata_voters());
        let waited = self.wait_until(what, |world| {
            world.controller().is_some_and(|controller| {
                let is_complete = controller.has_metadata_voters() && world.are_disks_registered(&controller.image());
                is_complete && controller.metadata_voters() == wanted
            })
        });
        waited.map_err(|Broken { invariant, detail }| {
            Broken::new(
                invariant,
                format!("the voters are {:?}, expected {wanted:?}: {detail}", now(self)),
            )
        })
    }

    /// Deposes three controllers in a row, each with a pause too short to get it replaced as a voter.
    fn change_controllers(&mut self, wanted: &[i32]) -> Result<(), Broken> {
        for _ in 0..3 {
            if let Some(controller) = self.controller() {
                self.pause(controller.meta().node_id, SESSION_MS);
            }
            self.run_until(self.now + SESSION_MS + 1_000)?;
            self.report.outcome("controllers deposed after the faults");
            let now = self.controller().map(|controller| controller.metadata_voters());
            if now.as_ref().is_some_and(|now| now != wanted) {
                return Err(Broken::new(
                    STABLE,
                    format!("the voters are {now:?}, expected {wanted:?}"),
                ));
            }
        }
        Ok(())
    }

    /// Waits until some controller has committed these records.
    fn commit(&mut self, what: &str, records: impl Fn(&Image) -> Vec<Record>) -> Result<(), Broken> {
        let mark = self.now.to_string();
        self.wait_until(what, |world| {
            let Some(controller) = world.controller() else {
                return false;
            };
            let is_marked = |image: &Image| image.state("simulation", "mark") == Some(mark.as_str());
            _ = controller.propose(|image| {
                let marked = records(image)
                    .into_iter()
                    .chain([Record::state("simulation", "mark", Some(&mark))]);
                marked.filter(|_| !is_marked(image)).collect::<Decision<()>>()
            });
            is_marked(&controller.image())
        })
    }
}
