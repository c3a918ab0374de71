//! A configured metadata quorum: five voters of six or more nodes, otherwise three, in three racks.
//!
//! One listed node has a different list, and the last node is broker-only if there is another one to substitute. During the faults an
//! operator adds and removes voters in half of the runs. Afterwards the configured nodes have to vote, through changes of the controller,
//! the loss of a rack, a long outage and a replaced disk.

use node::metadata::Decision;
use node::metadata::features::{SUPPORTED, WEIR, has_level_2};
use node::metadata::image::{CORDONED, Image, ResourceType, Roles};
use node::metadata::quorum::{Declaration, Quorum, VoterChange, change_voters};
use node::metadata::record::Record;

use super::world::{Event, World};
use crate::simulation::{Broken, Random};

const RACKS: i32 = 3;
/// The shortest that nodes accept. A voter is replaced after three of them.
const SESSION_MS: u64 = 2_500;
/// Longer than any wait of the simulation.
const PAUSE_MS: u64 = 60_000;
const SAFE: &str = "the metadata quorum has no broker-only voter, and keeps at least three voters";
const STEADY: &str = "a new controller keeps the metadata quorum as it is";

/// How the nodes are configured, and what has become of the quorum.
pub(super) struct Voters {
    nodes: i32,
    /// The nodes from 1 to this one are listed.
    listed: i32,
    /// The node whose list has the substitute in place of another node.
    dissenter: i32,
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
            dissenter: random.between(1, listed as u64) as i32,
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

    /// The records that a node's registration adds.
    pub(super) fn declare(&self, image: &Image, id: i32) -> Vec<Record> {
        let roles = match self.is_broker_only(id) {
            true => Roles::Broker,
            false => Roles::Combined,
        };
        let mut declaration = Declaration::new(roles);
        for listed in 1..=self.listed {
            let is_swapped = id == self.dissenter && listed == id % self.listed + 1;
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
            let missing = SUPPORTED.iter().chain([&WEIR]).filter(|_| !has_level_2(image));
            missing.map(|feature| feature.at_max()).collect::<Decision<()>>()
        };
        _ = controller.propose(features);
    }

    /// Whether the controller admits nodes: not before the founder has registered.
    pub(super) fn admits_nodes(&self, image: &Image) -> bool {
        self.voters.is_none() || Quorum::of(image).is_some()
    }

    /// Checks the voters, and has the operator change them now and then.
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
            return Err(Broken::new(SAFE, format!("the voters are {nodes:?}")));
        }
        voters.has_grown |= count >= 3;
        if !(self.is_faulty && voters.has_operator && voters.random.percent(8)) {
            return Ok(());
        }
        let node_id = voters.random.between(1, voters.nodes as u64) as i32;
        let votes = !nodes.contains(&node_id);
        // Fewer than three voters would not survive the next lost disk.
        let is_prudent = nodes.len() >= 3 + usize::from(!votes) && self.have_all_disks(&controller.image());
        let Some(state) = controller.quorum_state().filter(|_| is_prudent) else {
            return Ok(());
        };
        let change = VoterChange {
            node_id,
            directory: self.member(node_id).directory(),
            votes,
        };
        let proposal = controller.propose(|image| change_voters(image, &state, change));
        if proposal.is_ok_and(|proposal| proposal.response.is_ok()) {
            self.say(|| format!("the voters {nodes:?} are changed: {change:?}"));
            self.report
                .fault(if votes { "a voter added" } else { "a voter removed" });
        }
        Ok(())
    }

    /// After the faults.
    pub(super) fn exercise_quorum(&mut self) -> Result<(), Broken> {
        let Some(voters) = &mut self.voters else { return Ok(()) };
        let (listed, substitute, has_operator) = (voters.listed, voters.substitute(), voters.has_operator);
        let (id, ordeal) = (voters.random.between(1, listed as u64) as i32, voters.random.below(3));
        self.bring_back();
        self.commit("the cordons stay", |image| {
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
        self.await_voters("the configured nodes do not vote", &wanted)?;
        match (ordeal, substitute.filter(|_| is_as_listed && !has_operator)) {
            (0, Some(substitute)) => {
                self.report.fault("a voter down for long");
                self.pause(id, PAUSE_MS);
                let others: Vec<i32> = (1..=substitute).filter(|other| *other != id).collect();
                self.await_voters("no substitute votes", &others)?;
            }
            (0 | 1, _) => self.lose_disk(id),
            _ => self.change_controllers(&wanted)?,
        }
        self.bring_back();
        self.await_voters("the configured nodes do not vote again", &wanted)?;
        if is_as_listed {
            self.report.fault("a rack lost");
            for lost in (1..=self.options.nodes).filter(|lost| lost % RACKS == id % RACKS) {
                self.pause(lost, PAUSE_MS);
            }
            self.commit("the loss of a rack loses the controller", |_| Vec::new())?;
        }
        Ok(())
    }

    fn bring_back(&mut self) {
        if let Some(gone) = self.gone.take() {
            self.at(self.now, Event::Start(gone));
        }
        for member in &mut self.members {
            member.paused_until = member.paused_until.min(self.now);
        }
    }

    /// Waits until exactly these nodes vote, with the disks that they have now.
    fn await_voters(&mut self, what: &str, wanted: &[i32]) -> Result<(), Broken> {
        let now = |world: &World| world.controller().map(|it| it.metadata_voters());
        let waited = self.wait_until(what, |world| {
            world.controller().is_some_and(|controller| {
                let is_complete = controller.has_metadata_voters() && world.have_all_disks(&controller.image());
                is_complete && controller.metadata_voters() == wanted
            })
        });
        waited.map_err(|Broken { invariant, detail }| {
            Broken::new(invariant, format!("{:?} vote, not {wanted:?}: {detail}", now(self)))
        })
    }

    /// Deposes three controllers in a row, each by a pause that is too short to cost it its vote.
    fn change_controllers(&mut self, wanted: &[i32]) -> Result<(), Broken> {
        for _ in 0..3 {
            if let Some(controller) = self.controller() {
                self.pause(controller.meta().node_id, SESSION_MS);
            }
            self.run_until(self.now + SESSION_MS + 1_000)?;
            self.report.outcome("controllers deposed after the faults");
            let now = self.controller().map(|controller| controller.metadata_voters());
            if now.as_ref().is_some_and(|now| now != wanted) {
                return Err(Broken::new(STEADY, format!("{now:?} vote in place of {wanted:?}")));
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
