//! Rebalancing requests from tools and the controller's responses, encoded as JSON.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use storage::journal::GroupId;
use weir_balance::{BrokerState, Goal, Load};

use super::brokers::Brokers;
use super::disks::Disks;
use super::moves::{self, Progress};
use super::planning::plan;
use super::{Amount, Facts, Job, Settings, UsageSource};
use crate::image::Image;

/// The minimum change in a broker's replicas or leaders, or in its bytes, that triggers the imbalance warning.
const IMBALANCE_WARNING_COUNT: u64 = 10;
const IMBALANCE_WARNING_BYTES: u64 = 1 << 30;

/// The level of detail of a [`Report`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Query {
    /// Only the job's status, without planning.
    Status,
    /// A plan without its list of moves.
    Summary,
    /// A plan including its moves.
    Plan,
}

/// An operator's rebalancing command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Command {
    /// Starts a job, or adopts the running one.
    Start {
        /// Overrides `weir.rebalance.bytes.per.second` for this job.
        bytes_per_second: Option<u64>,
    },
    /// Cancels the running job.
    Cancel,
}

/// The state of rebalancing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The running rebalance, or else the last one.
    pub job: Option<Job>,
    /// The number of partitions being moved.
    pub moving: u64,
    /// `weir.rebalance.enable`.
    pub continuous: bool,
    /// `weir.rebalance.bytes.per.second`.
    pub bytes_per_second: u64,
    /// The dry-run result, if it was requested.
    pub preview: Option<Preview>,
}

/// The result of a dry run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preview {
    /// The brokers, ordered by id.
    pub brokers: Vec<BrokerChange>,
    /// The replicas and bytes that would be copied.
    pub copies: Amount,
    /// The number of partitions that would get another leader.
    pub leader_changes: u64,
    /// The partitions that would get other replicas, or the same in another order.
    pub moves: Vec<PreviewMove>,
    /// The partitions that would keep a replica on a cordoned or dead broker.
    pub stuck: Vec<String>,
    /// See [`Job::waiting_for`].
    pub waiting_for: Vec<i32>,
    /// The brokers that get no data, because their free disk space is below `weir.rebalance.disk.reserve.percent`.
    pub without_room: Vec<i32>,
    /// Whether the cluster is uneven enough for a warning.
    pub lopsided: bool,
}

/// A broker before and after a rebalance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerChange {
    pub id: i32,
    pub rack: Option<String>,
    /// `active`, `cordoned`, `dead`, `down` or `unavailable`.
    pub state: String,
    /// The current load, counting reassignments in progress as complete and using the actual leaders.
    pub before: Share,
    /// The planned load, using the preferred leaders.
    pub after: Share,
}

/// A broker's load, including tie-breakers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share {
    pub replicas: u64,
    /// The number of partitions that the broker leads.
    pub leaders: u64,
    /// The size of its replicas.
    pub bytes: u64,
}

/// A partition's replicas before and after, the preferred leader first and a tie-breaker last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreviewMove {
    pub topic: String,
    pub partition: i32,
    pub from: Vec<i32>,
    pub to: Vec<i32>,
    /// The bytes to copy.
    pub bytes: u64,
}

impl Report {
    pub fn new(image: &Image, settings: &Settings, preview: Option<Preview>) -> Self {
        let moves = moves::load_all(image).into_iter();
        Report {
            job: Job::of(image),
            moving: moves.filter(|(.., progress)| *progress == Progress::Copying).count() as u64,
            continuous: settings.is_continuous,
            bytes_per_second: settings.bytes_per_second,
            preview,
        }
    }
}

/// Plans a rebalance without starting it.
pub fn preview(image: &Image, facts: &Facts<'_>, source: UsageSource<'_>, lists_moves: bool) -> Preview {
    let brokers = Brokers::of(image, facts);
    let disks = Disks::collect(image, facts.settings, source);
    let planned = plan(image, facts, &brokers, &disks, Goal::Balance);
    let moves = || planned.steps.iter();
    let name = |group: GroupId| image.topic_by_id(group.topic_id).map_or("", |topic| &topic.name);

    let preferred: BTreeMap<GroupId, i32> = moves().map(|it| (it.group, it.change.to.nodes[0])).collect();
    let (mut leads, mut leader_changes) = (BTreeMap::<i32, u64>::new(), 0);
    for (group, partition) in image.groups() {
        if let Some((leader, _)) = (facts.leader_of)(group) {
            *leads.entry(leader).or_default() += 1;
            let next = preferred.get(&group).or(partition.replicas.first());
            leader_changes += u64::from(next.is_some_and(|id| *id != leader && !brokers.down.contains(id)));
        }
    }

    let loads = planned.plan.before.iter().zip(&planned.plan.after);
    let hosts = loads.filter(|(before, _)| before.replicas > 0 || image.hosts_replicas(before.broker));
    let change = |(before, after): (&Load, &Load)| BrokerChange {
        id: before.broker,
        rack: image.broker(before.broker).and_then(|it| it.rack.clone()),
        state: state_name(image, before).to_owned(),
        before: broker_share(before, leads.get(&before.broker).copied().unwrap_or(0)),
        after: broker_share(after, after.leaders),
    };
    let listed = moves().filter(|_| lists_moves).map(|it| PreviewMove {
        topic: name(it.group).to_owned(),
        partition: it.group.partition,
        from: it.change.from.nodes.clone(),
        to: it.change.to.nodes.clone(),
        bytes: it.change.amount_to_copy().bytes,
    });
    let stuck = planned.stuck.iter().map(|it| format!("{}-{}", name(*it), it.partition));
    let is_full = |id: &i32| brokers.has_state(*id, BrokerState::Active) && !disks.has_space(*id, 1);
    Preview {
        without_room: disks.available.keys().copied().filter(is_full).collect(),
        brokers: hosts.map(change).collect(),
        copies: moves().fold(Amount::default(), |sum, it| sum.plus(it.change.amount_to_copy())),
        leader_changes,
        moves: listed.collect(),
        stuck: stuck.collect(),
        waiting_for: planned.awaited.clone(),
        lopsided: !planned.plan.evacuates()
            && planned
                .plan
                .is_significant(IMBALANCE_WARNING_COUNT, IMBALANCE_WARNING_BYTES),
    }
}

fn broker_share(load: &Load, leaders: u64) -> Share {
    Share {
        replicas: load.replicas,
        leaders,
        bytes: load.bytes,
    }
}

fn state_name(image: &Image, load: &Load) -> &'static str {
    let is_fenced = image.broker(load.broker).is_none_or(|it| it.fenced);
    match (load.state, is_fenced) {
        (BrokerState::Active, _) => "active",
        (BrokerState::Leaving, false) => "cordoned",
        (BrokerState::Leaving, true) => "dead",
        (BrokerState::Unavailable, true) => "down",
        (BrokerState::Unavailable, false) => "unavailable",
    }
}

/// A query, command, report or disk usage as JSON.
pub fn encode(message: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(message).expect("these types have no maps")
}

/// Returns `None` if the JSON is malformed.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    serde_json::from_slice(bytes).ok()
}
