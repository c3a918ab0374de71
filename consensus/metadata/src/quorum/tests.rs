use uuid::Uuid;

use super::*;
use crate::decide::{Decommission, Registration, admit, decommission_dir, register_broker};
use crate::image::{CORDONED, ResourceType};
use crate::record::{BrokerEndpoint, Record};

/// A cluster whose controller applies every voter change immediately.
struct Cluster {
    image: Image,
    voters: Vec<u64>,
    unhealthy: BTreeMap<i32, Health>,
}

impl Cluster {
    /// One combined node per letter of `racks`, with ids from 1, all with the voter list `list`.
    fn new(racks: &str, list: &[i32]) -> Self {
        let mut cluster = Cluster {
            image: Image::empty("cluster"),
            voters: Vec::new(),
            unhealthy: BTreeMap::new(),
        };
        for (rack, node) in racks.chars().zip(1..) {
            cluster.join(node, rack);
            cluster.declare(node, Roles::Combined, list);
        }
        cluster.voters = vec![cluster.member(1)];
        cluster
    }

    fn apply(&mut self, records: &[Record]) {
        let end = self.image.offset() + records.len() as i64;
        self.image = self.image.after(records, end, 1).unwrap();
    }

    fn join(&mut self, node_id: i32, rack: char) {
        let directory = Uuid::from_u128((self.image.offset() + 2) as u128);
        self.apply(&admit(&self.image, node_id, directory).records);
        let registration = Registration {
            node_id,
            incarnation_id: directory,
            endpoints: vec![BrokerEndpoint {
                name: PEER_LISTENER.to_owned(),
                host: format!("node-{node_id}"),
                port: 9093,
                security_protocol: 0,
            }],
            rack: Some(rack.to_string()),
        };
        self.apply(&register_broker(&self.image, &registration).records);
    }

    fn declare(&mut self, node: i32, roles: Roles, list: &[i32]) {
        let mut declaration = Declaration::new(roles);
        list.iter().for_each(|listed| declaration.list_node(*listed));
        self.apply(&declaration.records(&self.image, node));
        assert_eq!(declaration.records(&self.image, node), []);
    }

    fn cordon(&mut self, node: i32) {
        let all = "*".to_owned();
        self.apply(&[Record::config(
            ResourceType::Broker,
            &node.to_string(),
            CORDONED,
            Some(&all),
        )]);
    }

    fn decommission(&mut self, node: i32) -> Decommission {
        let decision = decommission_dir(&self.image, node);
        self.apply(&decision.records);
        decision.response
    }

    fn member(&self, node: i32) -> u64 {
        member_of(node, self.image.broker(node).unwrap().directory.unwrap().epoch)
    }

    fn state(&self) -> QuorumState {
        let health = |node| self.unhealthy.get(&node).copied().unwrap_or(Health::InSync);
        let health = self.image.brokers().map(|it| (self.member(it.id), health(it.id)));
        QuorumState {
            voters: self.voters.clone(),
            leader: self.voters[0],
            health: health.collect(),
        }
    }

    /// The nodes that vote after the next change.
    fn next(&mut self) -> Vec<i32> {
        self.voters = Quorum::of(&self.image).unwrap().next_voters(&self.state());
        let nodes: BTreeSet<i32> = self.voters.iter().filter_map(|member| node_of(*member)).collect();
        nodes.into_iter().collect()
    }

    fn change(&mut self, node_id: i32, votes: bool) -> Result<(), VoterChangeError> {
        let directory = self.image.broker(node_id).and_then(|broker| broker.directory);
        let change = VoterChange {
            node_id,
            directory: directory.map_or(Uuid::max(), |directory| directory.id),
            votes,
        };
        let decision = change_voters(&self.image, &self.state(), change);
        self.apply(&decision.records);
        decision.response
    }
}

#[test]
fn quorum_does_not_wait_for_added_voter_that_is_drained() {
    let mut cluster = Cluster::new("abcaa", &[1, 2, 3]);
    assert_eq!(cluster.next(), [1, 2, 3]);
    assert_eq!(cluster.change(4, true), Ok(()));
    let has_enough = |cluster: &Cluster| Quorum::of(&cluster.image).unwrap().has_enough(&cluster.voters);
    assert!(!has_enough(&cluster));
    cluster.cordon(4);
    assert_eq!(cluster.next(), [1, 2, 3]);
    assert!(has_enough(&cluster));
}

#[test]
fn cordon_does_not_move_a_vote_into_a_rack_that_has_one() {
    for list in [&[1, 2, 3][..], &[1, 2, 3, 4]] {
        let mut cluster = Cluster::new("abca", list);
        assert_eq!(cluster.next(), [1, 2, 3]);
        cluster.cordon(3);
        assert_eq!(cluster.next(), [1, 2, 3]);
        cluster.unhealthy.insert(3, Health::Lagging);
        assert_eq!(cluster.next(), [1, 2, 3]);
        cluster.unhealthy.insert(3, Health::Down);
        assert_eq!(cluster.next(), [1, 2, 4]);
    }
    for (racks, expected) in [("abcac", [1, 2, 5]), ("abcad", [1, 2, 5]), ("aaaa", [1, 2, 4])] {
        let mut cluster = Cluster::new(racks, &[1, 2, 3]);
        cluster.next();
        cluster.cordon(3);
        assert_eq!(cluster.next(), expected, "{racks}");
    }
}

#[test]
fn a_replaced_node_gets_its_vote_back_from_the_substitute() {
    let mut cluster = Cluster::new("abca", &[1, 2, 3]);
    assert_eq!(cluster.next(), [1, 2, 3]);
    cluster.decommission(3);
    assert_eq!(cluster.next(), [1, 2, 4]);
    cluster.join(3, 'c');
    assert_eq!(cluster.next(), [1, 2, 4], "its roles are not known yet");
    cluster.declare(3, Roles::Combined, &[1, 2, 3]);
    assert_eq!(cluster.next(), [1, 2, 3]);
}

#[test]
fn voter_is_replaced_from_same_rack_only_after_long_outage() {
    let mut cluster = Cluster::new("abcabc", &[1, 2, 3]);
    cluster.next();
    cluster.unhealthy.insert(3, Health::Lagging);
    assert_eq!(cluster.next(), [1, 2, 3]);
    cluster.unhealthy.insert(3, Health::Down);
    assert_eq!(cluster.next(), [1, 2, 6]);
    cluster.unhealthy.clear();
    assert_eq!(cluster.next(), [1, 2, 3]);
}

#[test]
fn voter_lists_of_any_length_give_one_three_or_five_voters() {
    let voters = |racks, list: &[i32]| Cluster::new(racks, list).next();
    assert_eq!(voters("ab", &[1, 2]), [1]);
    assert_eq!(voters("aabc", &[1]), [1, 3, 4]);
    assert_eq!(voters("abac", &[1, 2]), [1, 2, 4]);
    assert_eq!(voters("aabcd", &[1, 2, 3, 4]), [1, 3, 4]);
    assert_eq!(voters("abcabc", &[2, 3, 4, 5, 6]), [2, 3, 4, 5, 6]);
    assert_eq!(voters("aaabbcc", &[1, 2, 3, 4, 5, 6, 7]), [1, 2, 4, 5, 6]);
    assert_eq!(voters("abca", &[1, 2, 3, 4, 5]), [1, 2, 3]);
}

#[test]
fn voter_list_addresses_resolve_to_node_ids() {
    let mut cluster = Cluster::new("aaaaa", &[]);
    let mut declaration = Declaration::new(Roles::Combined);
    for host in ["NODE-3", "node-4", "node-5"] {
        declaration.list_address(host, 9093);
    }
    for node in 1..=5 {
        cluster.apply(&declaration.records(&cluster.image, node));
    }
    assert_eq!(cluster.next(), [3, 4, 5]);
}

#[test]
fn new_voter_list_applies_once_most_listed_nodes_declare_it() {
    let (three, five) = ([1, 2, 3], [1, 2, 3, 4, 5]);
    let mut cluster = Cluster::new("abcababc", &three);
    for (node, expected) in [(4, &three[..]), (5, &three), (1, &five), (2, &five), (3, &five)] {
        cluster.declare(node, Roles::Combined, &five);
        assert_eq!(cluster.next(), expected, "node {node}");
    }
    for (node, expected) in [(1, &five[..]), (2, &five), (3, &three)] {
        cluster.declare(node, Roles::Combined, &three);
        assert_eq!(cluster.next(), expected, "node {node}");
    }
}

#[test]
fn broker_only_node_is_never_promoted_but_votes_until_replaced() {
    let mut cluster = Cluster::new("abc", &[1]);
    cluster.declare(1, Roles::Controller, &[1]);
    (2..=3).for_each(|node| cluster.declare(node, Roles::Broker, &[1]));
    assert_eq!(cluster.next(), [1]);

    let mut cluster = Cluster::new("abc", &[1, 2]);
    cluster.next();
    cluster.declare(3, Roles::Broker, &[1, 2]);
    assert_eq!(cluster.next(), [1, 2, 3]);
    cluster.join(4, 'a');
    cluster.declare(4, Roles::Controller, &[1, 2]);
    assert_eq!(cluster.next(), [1, 2, 4]);
}

#[test]
fn listed_controller_with_lost_disk_stays_voter() {
    let mut cluster = Cluster::new("abca", &[1, 2, 3]);
    (1..=3).for_each(|node| cluster.declare(node, Roles::Controller, &[1, 2, 3]));
    cluster.declare(4, Roles::Broker, &[1, 2, 3]);
    cluster.next();
    assert_eq!(cluster.decommission(3), Decommission::ToBeReplaced);
    assert_eq!(cluster.next(), [1, 2, 3]);
    cluster.join(3, 'c');
    cluster.next();
    assert!(cluster.voters.contains(&cluster.member(3)) && cluster.voters.len() == 3);

    assert_eq!(cluster.decommission(4), Decommission::Left);
    assert_eq!(forget(&cluster.image, 4), []);
}

#[test]
fn the_operator_adds_and_removes_one_voter_at_a_time() {
    use VoterChangeError::*;

    let mut cluster = Cluster::new("abcabc", &[1, 2, 3]);
    cluster.declare(6, Roles::Broker, &[1, 2, 3]);
    cluster.next();
    assert_eq!(cluster.change(2, true), Err(Duplicate(2)));
    assert_eq!(cluster.change(6, true), Err(Ineligible(6)));
    assert_eq!(cluster.change(9, true), Err(NotReady(9)));
    assert_eq!(cluster.change(4, false), Err(NotFound(4)));
    assert_eq!(cluster.change(4, true), Ok(()));
    assert_eq!(cluster.change(5, true), Err(InProgress));
    assert_eq!(cluster.next(), [1, 2, 3, 4]);

    // Node 5 could otherwise stand in until node 3 is back.
    cluster.unhealthy = BTreeMap::from([(3, Health::Lagging), (5, Health::Lagging)]);
    assert_eq!(cluster.change(2, false), Err(Unsafe(2)));
    assert_eq!(cluster.change(3, false), Ok(()));
    assert_eq!(cluster.next(), [1, 2, 4]);

    cluster.unhealthy = BTreeMap::from([(2, Health::Down)]);
    assert_eq!(cluster.next(), [1, 4, 5], "a removed node is no substitute");
    assert_eq!(cluster.change(2, false), Ok(()));
    cluster.unhealthy.clear();
    assert_eq!(cluster.next(), [1, 4, 5]);
    for (node, left) in [(1, &[4, 5][..]), (4, &[5])] {
        assert_eq!(cluster.change(node, false), Ok(()));
        assert_eq!(cluster.next(), left);
    }
    assert_eq!(cluster.change(5, false), Err(LastVoter(5)));
    assert_eq!(cluster.change(1, true), Ok(()));
    assert_eq!(cluster.next(), [1, 5]);
}

#[test]
fn topic_defaults_come_from_the_first_broker_that_sets_them() {
    let mut cluster = Cluster::new("ab", &[1, 2]);
    let mut declaration = Declaration::new(Roles::Broker);
    declaration.topic_defaults = vec![("num.partitions.x".to_owned(), 1), ("num.partitions".to_owned(), 6)];
    cluster.apply(&declaration.records(&cluster.image, 2));
    assert_eq!(topic_default(&cluster.image, "num.partitions"), Some(6));
    assert_eq!(topic_default(&cluster.image, "default.replication.factor"), None);
}
