//! Tie-breakers: the third replica that lets a partition with replication factor 2 survive the loss of a broker.
//!
//! A tie-breaker is an ordinary replica in [`Partition::replicas`], so Raft and recovery treat it like any other. An entry of the
//! controller state marks it, and Kafka clients see only the other replicas, the *listed* ones.
//!
//! The entry is in the topic's section, with the key `tie-breaker/<partition>`. Its value is the node, such as `3`.
//! During a reassignment the original placement follows, which a cancellation restores: `4 3 1,2` moves the tie-breaker
//! to node 4, from node 3 with the listed replicas 1 and 2. `-` stands for no tie-breaker.

use std::borrow::Cow;

use storage::journal::GroupId;
use uuid::Uuid;

use super::shared_map::SharedMap;
use super::{Image, Partition, topic_section};
use crate::record::{ConfigRecord, Record};

const KEY_PREFIX: &str = "tie-breaker/";

/// The nodes that hold a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    /// The replicas that clients see, the preferred leader first.
    pub listed: Vec<i32>,
    /// The third replica, if two are listed and the partition has one.
    pub tie_breaker: Option<i32>,
}

impl Placement {
    /// All replicas, the tie-breaker last.
    pub fn nodes(&self) -> impl Iterator<Item = i32> {
        self.listed.iter().copied().chain(self.tie_breaker)
    }
}

/// A reassignment as Kafka clients see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedChange {
    /// The target, followed by the replicas that are being removed.
    pub replicas: Vec<i32>,
    /// The replicas that are being added.
    pub adding: Vec<i32>,
    /// The replicas that are being removed.
    pub removing: Vec<i32>,
}

/// A partition's tie-breaker entry in the controller state. The default means no entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TieBreakerEntry {
    /// The tie-breaker in the target placement.
    pub(crate) tie_breaker: Option<i32>,
    /// The placement before the current reassignment.
    pub(crate) origin: Option<Placement>,
}

impl TieBreakerEntry {
    /// The record that stores this entry.
    pub(crate) fn record(&self, group: GroupId) -> Record {
        let node = |node: Option<i32>| node.map_or("-".to_owned(), |node| node.to_string());
        let value = match &self.origin {
            None => self.tie_breaker.map(|node| node.to_string()),
            Some(origin) => {
                let listed: Vec<String> = origin.listed.iter().map(i32::to_string).collect();
                let (now, before) = (node(self.tie_breaker), node(origin.tie_breaker));
                Some(format!("{now} {before} {}", listed.join(",")))
            }
        };
        let key = format!("{KEY_PREFIX}{}", group.partition);
        Record::state(&topic_section(group.topic_id), &key, value.as_deref())
    }

    fn parse(value: &str) -> Option<Self> {
        let node = |text: &str| match text {
            "-" => Some(None),
            text => text.parse().ok().map(Some),
        };
        let mut fields = value.split(' ');
        let tie_breaker = node(fields.next()?)?;
        let origin = match fields.next().zip(fields.next()) {
            None => None,
            Some((before, listed)) => Some(Placement {
                listed: listed.split(',').map(|id| id.parse().ok()).collect::<Option<_>>()?,
                tie_breaker: node(before)?,
            }),
        };
        Some(TieBreakerEntry { tie_breaker, origin })
    }
}

/// The parsed entries by topic and partition, so that a lookup allocates nothing. No topic's map is empty.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct TieBreakerIndex(SharedMap<Uuid, SharedMap<i32, TieBreakerEntry>>);

impl TieBreakerIndex {
    /// Updates the index after a change of the controller state.
    pub(super) fn apply(&mut self, entry: &ConfigRecord) {
        let Some(GroupId { topic_id, partition }) = group_of(entry) else {
            return;
        };
        if let Some(marking) = entry.value.as_deref().and_then(TieBreakerEntry::parse) {
            let of_topic = self.0.or_insert_with(topic_id, SharedMap::default);
            of_topic.insert(partition, marking);
        } else if let Some(of_topic) = self.0.get_mut(&topic_id) {
            of_topic.remove(&partition);
            if of_topic.is_empty() {
                self.0.remove(&topic_id);
            }
        }
    }

    pub(super) fn remove_topic(&mut self, topic_id: Uuid) {
        self.0.remove(&topic_id);
    }
}

fn group_of(entry: &ConfigRecord) -> Option<GroupId> {
    let partition = entry.name.strip_prefix(KEY_PREFIX)?.parse().ok()?;
    let topic_id = Uuid::try_parse(entry.resource_name.rsplit_once('/')?.1).ok()?;
    Some(GroupId::new(topic_id, partition))
}

impl Record {
    /// Whether the record sets or removes a tie-breaker entry.
    pub fn marks_tie_breaker(&self) -> bool {
        self.is_state() && matches!(self, Record::Config(entry) if entry.name.starts_with(KEY_PREFIX))
    }
}

impl Image {
    /// The tie-breaker of a partition; during a reassignment, that of the target.
    pub fn tie_breaker(&self, group: GroupId) -> Option<i32> {
        let node = self.tie_breaker_entry(group)?.tie_breaker?;
        let partition = self.partition(group)?;
        // The entry may be stale: `decide::reassign` changes the replicas without updating it.
        (partition.target().count() == 3 && partition.target().any(|it| it == node)).then_some(node)
    }

    /// Whether any partition of a topic has a replica that clients do not see.
    pub fn has_tie_breakers(&self, topic_id: Uuid) -> bool {
        self.state.tie_breakers.0.get(&topic_id).is_some()
    }

    /// Whether any partition has a replica that clients do not see.
    pub fn has_any_tie_breakers(&self) -> bool {
        !self.state.tie_breakers.0.is_empty()
    }

    /// Whether a partition's listed replicas are in two racks, and its tie-breaker is in one of them. A majority can then be in a single
    /// rack, so the tie-breaker's copy does not make up for a listed one.
    pub fn tie_breaker_shares_rack(&self, group: GroupId) -> bool {
        let tie_breaker = self.tie_breaker(group);
        tie_breaker.is_some_and(|node| self.shares_rack(group, node))
    }

    /// The replicas whose copies do not count towards `min.insync.replicas`: the tie-breaker, and a former one that is being removed,
    /// if they [share a rack](Image::tie_breaker_shares_rack).
    pub fn uncounted_replicas(&self, group: GroupId) -> Vec<i32> {
        let tie_breaker = self.tie_breaker(group);
        let partition = tie_breaker.and_then(|_| self.partition(group));
        let replicas = partition.into_iter().flat_map(|it| it.replicas.iter().copied());
        let unlisted = replicas.filter(|node| Some(*node) == tie_breaker || self.is_unlisted(group, *node));
        unlisted.filter(|node| self.shares_rack(group, *node)).collect()
    }

    /// Whether the first two replicas of the target are in different racks, and `node` is in one of them.
    fn shares_rack(&self, group: GroupId, node: i32) -> bool {
        let rack_of = |node| self.broker(node)?.rack.as_deref();
        let mut listed = self.partition(group).into_iter().flat_map(Partition::target);
        match [listed.next(), listed.next(), Some(node)].map(|node| rack_of(node?)) {
            [Some(first), Some(second), Some(rack)] => first != second && (rack == first || rack == second),
            _ => false,
        }
    }

    /// A partition's placement; during a reassignment, its target.
    pub fn placement(&self, group: GroupId) -> Option<Placement> {
        let tie_breaker = self.tie_breaker(group);
        let listed = self.partition(group)?.target().filter(|it| Some(*it) != tie_breaker);
        Some(Placement {
            listed: listed.collect(),
            tie_breaker,
        })
    }

    /// The replicas that clients see. `partition` must be this image's partition for `group`.
    pub fn listed_replicas<'p>(&self, group: GroupId, partition: &'p Partition) -> Cow<'p, [i32]> {
        let Some(marking) = self.tie_breaker_entry(group) else {
            return Cow::Borrowed(&partition.replicas);
        };
        match (&*partition.replicas, partition.is_changing()) {
            ([listed @ .., last], false) if listed.len() == 2 && marking.tie_breaker == Some(*last) => listed.into(),
            _ => self.client_view(group, partition).replicas.into(),
        }
    }

    /// Whether a node holds a replica that clients do not see: a tie-breaker, or a former one that is being removed.
    pub fn is_unlisted(&self, group: GroupId, node: i32) -> bool {
        let partition = self.tie_breaker_entry(group).and_then(|_| self.partition(group));
        partition.is_some_and(|it| it.replicas.contains(&node) && !self.listed_replicas(group, it).contains(&node))
    }

    /// The reassignment of a partition that clients see; `None` if there is none, or if only the tie-breaker changes.
    pub fn listed_change(&self, group: GroupId) -> Option<ListedChange> {
        let partition = self.partition(group).filter(|it| it.is_changing())?;
        Some(self.client_view(group, partition)).filter(|it| !it.adding.is_empty() || !it.removing.is_empty())
    }

    fn client_view(&self, group: GroupId, partition: &Partition) -> ListedChange {
        let tie_breaker = self.tie_breaker(group);
        let origin = self.original_placement(group, partition);
        let mut replicas: Vec<i32> = partition.target().filter(|it| Some(*it) != tie_breaker).collect();
        let is_new = |node: &&i32| {
            partition.adding_replicas.contains(node) || origin.is_some_and(|it| !it.listed.contains(node))
        };
        let adding = replicas.iter().filter(is_new).copied().collect();
        let leaving = origin.map_or(&*partition.removing_replicas, |it| &it.listed);
        let removing: Vec<i32> = leaving.iter().filter(|it| !replicas.contains(it)).copied().collect();
        replicas.extend(&removing);
        ListedChange {
            replicas,
            adding,
            removing,
        }
    }

    /// The placement before the current reassignment. Stored only if it or the target has a tie-breaker.
    pub(crate) fn original_placement(&self, group: GroupId, partition: &Partition) -> Option<&Placement> {
        let origin = self.tie_breaker_entry(group)?.origin.as_ref();
        origin.filter(|it| partition.is_changing() && it.nodes().all(|node| partition.replicas.contains(&node)))
    }

    pub(crate) fn tie_breaker_entry(&self, group: GroupId) -> Option<&TieBreakerEntry> {
        self.state.tie_breakers.0.get(&group.topic_id)?.get(&group.partition)
    }
}
