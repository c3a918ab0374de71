use proptest::prelude::*;
use proptest::sample::subsequence;

use super::*;
use crate::decide::assignment::place;
use crate::decide::{Registration, cancel_move, grow_internal_topics, register_broker, renew, set_fenced, settle};
use crate::image::{CORDONED, ListedChange, Placement, ResourceType, Roles};
use crate::record::{BrokerEndpoint, RemoveTopicRecord, Renewal, TopicRecord};

const ID: Uuid = Uuid::from_u128(7);
const GROUP: GroupId = GroupId::new(ID, 0);

/// An image with broker ids from 1. Every record is encoded and decoded before it is applied.
struct Cluster(Image);

impl Cluster {
    fn with_racks(racks: &[Option<u8>]) -> Self {
        let mut cluster = Cluster(Image::empty("cluster"));
        for (rack, node_id) in racks.iter().zip(1..) {
            let registration = Registration {
                node_id,
                incarnation_id: Uuid::from_u128(1),
                endpoints: vec![BrokerEndpoint {
                    name: "PLAINTEXT".into(),
                    host: "test".into(),
                    port: 9092,
                    security_protocol: 0,
                }],
                rack: rack.map(|rack| rack.to_string()),
            };
            cluster.apply(register_broker(&cluster.0, &registration).records);
        }
        cluster
    }

    /// A cluster with one partition. The third of `nodes`, if any, is its tie-breaker.
    fn with_partition(brokers: usize, nodes: &[i32]) -> Self {
        let mut cluster = Cluster::with_racks(&vec![None; brokers]);
        let placer = &mut TieBreakerPlacer::new(&cluster.0, false);
        cluster.add_topic(ID, placer.create(ID, 0, &[Partition::created(nodes, nodes)]));
        cluster.apply(move_replicas(&cluster.0, GROUP, nodes, nodes.get(2).copied()));
        cluster
    }

    fn apply(&mut self, records: Vec<Record>) {
        let decode = |record: &Record| Record::decode(&record.encode().unwrap()).unwrap();
        let records: Vec<Record> = records.iter().map(decode).collect();
        let offset = self.0.offset() + records.len() as i64;
        self.0 = self.0.after(&records, offset, 1).unwrap();
    }

    fn add_topic(&mut self, topic_id: Uuid, partitions: Vec<Record>) {
        let name = "t".to_owned();
        self.apply(vec![Record::Topic(TopicRecord { name, topic_id })]);
        self.apply(partitions);
    }

    fn placer(&self) -> TieBreakerPlacer<'_> {
        TieBreakerPlacer::new(&self.0, true)
    }

    /// Creates a topic with replication factor 2, and returns its placements.
    fn create(&mut self, id: Uuid, count: usize) -> Vec<Placement> {
        let partitions = place(&self.0, start_of(id), 0, count, 2).unwrap();
        self.add_topic(id, self.placer().create(id, 0, &partitions));
        let placement = |index| self.0.placement(GroupId::new(id, index)).unwrap();
        (0..count as i32).map(placement).collect()
    }

    fn reassign(&mut self, listed: &[i32]) {
        self.apply(self.placer().reassign(GROUP, listed));
    }

    fn complete_move(&mut self) {
        self.apply(settle(&self.0, GROUP, self.partition().partition_epoch).records);
    }

    fn maintain(&mut self, internal: &[&str]) {
        self.apply(maintain_tie_breakers(&self.0, internal).records);
    }

    fn cordon(&mut self, node: i32) {
        let name = node.to_string();
        self.apply(vec![Record::config(
            ResourceType::Broker,
            &name,
            CORDONED,
            Some(&"*".to_owned()),
        )]);
    }

    fn fence(&mut self, node: i32, is_fenced: bool) {
        self.apply(set_fenced(&self.0, node, is_fenced).records);
    }

    fn partition(&self) -> &Partition {
        self.0.partition(GROUP).unwrap()
    }

    fn listed(&self) -> Vec<i32> {
        self.0.listed_replicas(GROUP, self.partition()).to_vec()
    }

    fn tie_breaker(&self) -> Option<i32> {
        self.0.tie_breaker(GROUP)
    }
}

#[derive(Clone, Debug)]
enum Step {
    Reassign(Vec<i32>),
    Cancel,
    Complete,
    Maintain,
    Drain(i32),
    Cordon(i32),
    Fence(i32, bool),
    Rebuild(i32),
    Recover(i32),
}

fn step() -> impl Strategy<Value = Step> {
    let listed = |counts| subsequence(vec![1, 2, 3, 4, 5], counts).prop_shuffle();
    prop_oneof![
        4 => listed(2..=2).prop_map(Step::Reassign),
        2 => listed(1..=4).prop_map(Step::Reassign),
        2 => Just(Step::Cancel),
        4 => Just(Step::Complete),
        2 => Just(Step::Maintain),
        1 => (1..=5).prop_map(Step::Drain),
        1 => (1..=5).prop_map(Step::Cordon),
        1 => (1..=5, any::<bool>()).prop_map(|(node, is_fenced)| Step::Fence(node, is_fenced)),
        1 => (1..=5).prop_map(Step::Rebuild),
        1 => (1..=5).prop_map(Step::Recover),
    ]
}

fn sorted(nodes: &[i32]) -> BTreeSet<i32> {
    nodes.iter().copied().collect()
}

proptest! {
    #[test]
    fn tie_breaker_goes_to_best_eligible_broker(
        racks in prop::collection::vec(prop::option::of(0..4u8), 5..9),
        (cordoned, fenced, controller) in (1..12, 1..12, 1..12),
        id in 1..u128::MAX,
    ) {
        let mut cluster = Cluster::with_racks(&racks);
        cluster.cordon(cordoned);
        cluster.fence(fenced, true);
        cluster.apply(vec![Roles::Controller.record(controller)]);
        for Placement { listed, tie_breaker } in cluster.create(Uuid::from_u128(id), 12) {
            let is_eligible = |id: &i32| !listed.contains(id) && ![cordoned, controller].contains(id);
            let rank = |id: i32| {
                let is_beside = |other: &&i32| racks[**other as usize - 1] == racks[id as usize - 1];
                (id == fenced, listed.iter().filter(is_beside).count())
            };
            prop_assert_eq!(listed.len(), 2);
            prop_assert!(tie_breaker.iter().all(is_eligible));
            prop_assert_eq!(tie_breaker.map(rank), (1..=racks.len() as i32).filter(is_eligible).map(rank).min());
        }
    }

    #[test]
    fn tie_breakers_are_spread_evenly(per_rack in 1..4usize, racks in 3..5u8, has_racks: bool, rounds in 1..4usize, id in 1..u128::MAX) {
        let racks: Vec<_> = (0..racks).flat_map(|rack| vec![has_racks.then_some(rack); per_rack]).collect();
        let placements = Cluster::with_racks(&racks).create(Uuid::from_u128(id), rounds * racks.len());
        for node in 1..=racks.len() as i32 {
            prop_assert_eq!(placements.iter().filter(|it| it.tie_breaker == Some(node)).count(), rounds);
        }
    }

    #[test]
    fn listed_replicas_always_match_requested_replicas(steps in prop::collection::vec(step(), 1..30)) {
        let mut cluster = Cluster::with_partition(5, &[1, 2, 3]);
        let (mut asked, mut settled) = (vec![1, 2], cluster.0.placement(GROUP).unwrap());
        for step in steps {
            let (before, had) = (cluster.partition().clone(), cluster.tie_breaker());
            let renewal = |node, renewal| before.member(node).and_then(|it| renew(&cluster.0, GROUP, it, renewal));
            match step.clone() {
                Step::Reassign(listed) => {
                    cluster.reassign(&listed);
                    let is_reorder = sorted(&listed) == sorted(&asked);
                    let is_open = |id: i32| !cluster.0.is_cordoned(id) && !cluster.0.broker(id).unwrap().fenced;
                    if listed.len() == 2 && !is_reorder && (1..=5).any(|id| is_open(id) && !listed.contains(&id)) {
                        prop_assert!(cluster.tie_breaker().is_some());
                    }
                    asked = listed;
                }
                // Without a tie-breaker on either side, a cancellation keeps the replicas of abandoned targets, as in Kafka.
                Step::Cancel if cluster.0.original_placement(GROUP, &before).is_some() => {
                    let has_origin = settled.tie_breaker.is_some();
                    cluster.apply(cancel_move(&cluster.0, GROUP).unwrap());
                    let placement = cluster.0.placement(GROUP).unwrap();
                    prop_assert!(!has_origin || placement == settled, "{:?}, not {:?}", placement, settled);
                    asked = placement.listed;
                }
                Step::Cancel => {}
                Step::Complete => cluster.complete_move(),
                Step::Maintain => cluster.maintain(&[]),
                Step::Drain(node) => {
                    cluster.apply(cluster.placer().excluding(Some(node)).reassign(GROUP, &asked));
                    prop_assert_ne!(cluster.tie_breaker(), Some(node));
                }
                Step::Cordon(node) => cluster.cordon(node),
                Step::Fence(node, is_fenced) => cluster.fence(node, is_fenced),
                Step::Rebuild(node) => cluster.apply(Vec::from_iter(renewal(node, Renewal::Replica { node }))),
                Step::Recover(node) => cluster.apply(Vec::from_iter(renewal(node, Renewal::Group { node, term: 9 }))),
            }

            let (partition, placement) = (cluster.partition(), cluster.0.placement(GROUP).unwrap());
            prop_assert_eq!(&placement.listed, &asked);
            prop_assert!(placement.nodes().eq(partition.target()), "the tie-breaker is last");
            if !matches!(step, Step::Complete) {
                prop_assert!(sorted(&before.replicas).is_subset(&sorted(&partition.replicas)), "a replica is dropped early");
            }
            if let Some(node) = placement.tie_breaker.filter(|it| Some(*it) != had && !matches!(step, Step::Cancel)) {
                prop_assert!(!cluster.0.is_cordoned(node));
            }
            let removing = cluster.0.listed_change(GROUP).map_or(Vec::new(), |it| it.removing);
            prop_assert_eq!(cluster.listed(), [&asked[..], &removing].concat());
            if let Some(node) = settled.tie_breaker.filter(|node| partition.is_changing() && !asked.contains(node)) {
                prop_assert!(cluster.0.is_unlisted(GROUP, node), "a former tie-breaker is visible to clients");
            }
            if !partition.is_changing() {
                prop_assert_eq!(cluster.0.has_tie_breakers(ID), placement.tie_breaker.is_some());
                settled = placement;
            }
            let records: Vec<Record> = cluster.0.snapshot().collect();
            let restored = Image::empty("cluster").after(&records, cluster.0.offset(), 1).unwrap();
            prop_assert_eq!(&restored, &cluster.0);
        }
    }
}

#[test]
fn switching_between_two_and_three_replicas_copies_no_data() {
    let mut cluster = Cluster::with_partition(4, &[1, 2, 3]);
    cluster.reassign(&[1, 2, 3]);
    assert_eq!((cluster.listed(), cluster.tie_breaker()), (vec![1, 2, 3], None));
    cluster.reassign(&[3, 1]);
    assert_eq!((cluster.listed(), cluster.tie_breaker()), (vec![3, 1], Some(2)));
    assert!(!cluster.partition().is_changing());
}

#[test]
fn a_reassignment_shows_only_listed_replicas() {
    let mut cluster = Cluster::with_partition(4, &[1, 2, 3]);
    cluster.reassign(&[3, 4]);
    let change = ListedChange {
        replicas: vec![3, 4, 1, 2],
        adding: vec![3, 4],
        removing: vec![1, 2],
    };
    assert_eq!(cluster.0.listed_change(GROUP), Some(change));
    cluster.apply(cancel_move(&cluster.0, GROUP).unwrap());
    cluster.complete_move();
    assert_eq!((cluster.listed(), cluster.tie_breaker()), (vec![1, 2], Some(3)));

    cluster.apply(move_replicas(&cluster.0, GROUP, &[1, 2, 4], Some(4)));
    assert_eq!(*cluster.partition().replicas, [1, 2, 4, 3]);
    assert_eq!((cluster.listed(), cluster.0.listed_change(GROUP)), (vec![1, 2], None));
}

#[test]
fn a_missing_tie_breaker_is_added_only_on_request_or_to_an_internal_topic() {
    let mut cluster = Cluster::with_partition(3, &[1, 2]);
    cluster.reassign(&[2, 1]);
    cluster.maintain(&["other"]);
    assert_eq!(cluster.tie_breaker(), None);
    let added = cluster.placer().place(GROUP, &[2, 1]);
    assert_eq!(maintain_tie_breakers(&cluster.0, &["t"]).records, added);
    cluster.apply(added);
    assert_eq!((cluster.listed(), cluster.tie_breaker()), (vec![2, 1], Some(3)));
    assert_eq!(maintain_tie_breakers(&cluster.0, &["t"]).records, []);
}

#[test]
fn no_tie_breakers_if_disabled() {
    let mut cluster = Cluster::with_partition(3, &[1, 2, 3]);
    cluster.apply(TieBreakerPlacer::new(&cluster.0, false).reassign(GROUP, &[1, 2]));
    assert_eq!((cluster.listed(), cluster.0.listed_change(GROUP)), (vec![1, 2], None));
    cluster.complete_move();
    assert_eq!(*cluster.partition().replicas, [1, 2]);
    assert!(!cluster.0.has_any_tie_breakers());
}

#[test]
fn tie_breaker_moves_off_drained_broker_and_failed_target() {
    let mut cluster = Cluster::with_partition(5, &[1, 2, 3]);
    cluster.fence(3, true);
    cluster.maintain(&[]);
    assert_eq!(cluster.tie_breaker(), Some(3), "it may return");
    cluster.cordon(3);
    cluster.maintain(&[]);
    let second = cluster.tie_breaker().unwrap();
    assert!(second > 3);
    cluster.fence(second, true);
    cluster.maintain(&[]);
    assert_eq!(
        (cluster.listed(), cluster.tie_breaker()),
        (vec![1, 2], Some(9 - second))
    );
}

#[test]
fn tie_breakers_are_removed_with_their_topic() {
    let mut cluster = Cluster::with_racks(&[None; 6]);
    let partitions = place(&cluster.0, 0, 0, 8, 2).unwrap();
    cluster.add_topic(ID, cluster.placer().create(ID, 0, &partitions));
    assert!(cluster.tie_breaker().is_some());
    cluster.apply(vec![Record::RemoveTopic(RemoveTopicRecord { topic_id: ID })]);
    assert!(!cluster.0.has_any_tie_breakers());
}

#[test]
fn growing_internal_topic_promotes_its_tie_breaker() {
    let mut cluster = Cluster::with_partition(3, &[1, 2, 3]);
    assert_eq!(grow_internal_topics(&cluster.0, &["t"], 2).records, []);
    cluster.apply(grow_internal_topics(&cluster.0, &["t"], 3).records);
    assert_eq!((cluster.listed(), cluster.tie_breaker()), (vec![1, 2, 3], None));
}

#[test]
fn tie_breaker_in_a_listed_rack_does_not_count_while_it_is_moved() {
    for (racks, uncounted) in [([0, 1, 0, 1], &[3, 4][..]), ([0, 1, 0, 2], &[3]), ([0, 1, 2, 0], &[4])] {
        let mut cluster = Cluster::with_racks(&racks.map(Some));
        cluster.add_topic(
            ID,
            vec![Record::Partition(
                Partition::created(&[1, 2, 3], &[1, 2, 3]).record(ID, 0),
            )],
        );
        cluster.apply(move_replicas(&cluster.0, GROUP, &[1, 2, 3], Some(3)));
        cluster.apply(move_replicas(&cluster.0, GROUP, &[1, 2, 4], Some(4)));
        let mut found = cluster.0.uncounted_replicas(GROUP);
        found.sort_unstable();
        assert_eq!(found, uncounted, "{racks:?}");
    }
}

#[test]
fn tie_breaker_shares_rack_only_if_listed_replicas_span_two_racks() {
    for (racks, shares) in [([0, 1, 2], false), ([0, 1, 0], true), ([0, 0, 0], false)] {
        let mut cluster = Cluster::with_racks(&racks.map(Some));
        let partition = Partition::created(&[1, 2], &[1, 2]);
        cluster.add_topic(ID, cluster.placer().create(ID, 0, &[partition]));
        assert_eq!(cluster.0.tie_breaker_shares_rack(GROUP), shares, "{racks:?}");
    }
}
