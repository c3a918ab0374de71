//! Three nodes on simulated disks, driven by one thread, with a network that loses nothing.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::{Buf, BytesMut};
use consensus::{CommitStatus, FOUNDER, RemoteState};
use parking_lot::Mutex;
use storage::compression::Codec;
use storage::journal::GroupId;
use storage::leader_epochs::FIRST_RECOVERY_EPOCH;
use storage::planted::Bug;
use storage::record_batch::{Admitted, BatchBuilder, BatchHeader, Marker, ProducedBatch};
use tiered_storage::simulated::{SimulatedRuntime, SimulatedStore};
use uuid::Uuid;

use super::tiered::RuntimeClock;
use crate::fixture::{TestNode, assert_detects, batch, cluster_disk};
use crate::metadata::decide::{move_replicas, renew};
use crate::metadata::image::{self, Broker, ResourceType};
use crate::metadata::record::{Directory, Record, RemoveTopicRecord, Renewal, TopicRecord};
use crate::tiering::{RemoteSettings, RemoteStorage};
use crate::transport::{Frame, Outbox, remote_states};
use crate::{Commit, Isolation, Node, Partition, PartitionSettings, TopicObserver};

const GROUP: GroupId = GroupId::new(Uuid::from_u128(7), 0);
const NODES: [i32; 3] = [1, 2, 3];

struct Cluster {
    runtime: Arc<SimulatedRuntime>,
    nodes: BTreeMap<i32, Arc<Node>>,
    /// By sender and receiver.
    links: BTreeMap<(i32, i32), Arc<Outbox>>,
}

impl Cluster {
    /// A cluster with one partition, which node 1 leads.
    fn with_replicas(replicas: &[i32]) -> Self {
        Self::in_racks(replicas, |_| None)
    }

    fn in_racks(replicas: &[i32], rack_of: impl Fn(i32) -> Option<String>) -> Self {
        let runtime = SimulatedRuntime::new(1);
        let nodes = BTreeMap::from(NODES.map(|id| {
            let mut options = TestNode::open_options(&cluster_disk(id), 0, Arc::new(RuntimeClock(runtime.clone())));
            options.node_id = id;
            (id, options.run().unwrap())
        }));
        let pairs = NODES.into_iter().flat_map(|from| NODES.map(|to| (from, to)));
        let pairs = pairs.filter(|(from, to)| from != to);
        let links = pairs
            .map(|(from, to)| ((from, to), nodes[&from].connect_peer(to)))
            .collect();
        let cluster = Cluster { runtime, nodes, links };
        let brokers = NODES.map(|id| Broker {
            id,
            epoch: 0,
            incarnation_id: Uuid::max(),
            endpoints: Vec::new(),
            rack: rack_of(id),
            fenced: false,
            directory: Some(Directory {
                id: Uuid::from_u128(id as u128),
                epoch: FOUNDER,
            }),
            secondary_dirs: 0,
        });
        cluster.commit(brokers.iter().map(Broker::record));
        cluster.run_until(|| cluster.nodes[&1].has_metadata_voters());
        let topic = TopicRecord {
            name: "t".to_owned(),
            topic_id: GROUP.topic_id,
        };
        let partition = image::Partition::created(replicas, replicas).record(GROUP.topic_id, 0);
        cluster.commit([Record::Topic(topic), Record::Partition(partition)]);
        cluster.run_until(|| cluster.partition(1).full_followers(cluster.now_ms()).len() == replicas.len() - 1);
        cluster
    }

    /// Node 3 is the tie-breaker.
    fn with_tie_breaker() -> Self {
        let cluster = Self::with_replicas(&NODES);
        cluster.commit(move_replicas(&cluster.nodes[&1].image(), GROUP, &NODES, Some(3)));
        assert_eq!(cluster.partition(1).tie_breaker(), Some(3));
        cluster
    }

    fn commit(&self, records: impl IntoIterator<Item = Record>) {
        self.run_until(|| self.nodes[&1].metadata_partition().is_writable());
        let end = self.nodes[&1]
            .propose(|_| records.into_iter().collect())
            .unwrap()
            .end
            .unwrap();
        self.run_until(|| self.nodes.values().all(|it| *it.applied().borrow() >= end.offset));
    }

    fn partition(&self, node: i32) -> Arc<Partition> {
        self.nodes[&node].topics().partition("t", 0).unwrap()
    }

    fn set_min_isr(&self, node: i32, count: usize) {
        let partition = self.partition(node);
        let mut settings = PartitionSettings::clone(&partition.settings());
        settings.in_sync.min_replicas = count;
        partition.set_settings(Arc::new(settings));
    }

    /// Appends a batch on node 1, and transfers the leadership to node 2 before the batch is committed.
    fn append_and_transfer_leadership(&self) -> Commit {
        let leader = self.partition(1);
        let end = self.nodes[&1].append(&leader, &batch(b"v")).unwrap().end();
        let commit = Commit::new(leader.clone(), end);
        assert!(leader.transfer_leader(Some(2), self.now_ms()));
        self.run_until(|| self.partition(2).is_writable() && !leader.has_reported_leadership());
        self.run_until(|| leader.commit_status(end) == CommitStatus::Committed && leader.is_synced_to(end.offset));
        commit
    }

    fn now_ms(&self) -> u64 {
        self.nodes[&1].clock().monotonic_ms()
    }

    fn take_frames(&self, from: i32, to: i32) -> Vec<Frame> {
        let (mut bytes, mut frames) = (BytesMut::new(), Vec::new());
        self.links[&(from, to)].take(&mut bytes);
        while let Ok(len) = bytes.try_get_u32() {
            frames.push(Frame::decode(bytes.split_to(len as usize).freeze()).unwrap());
        }
        frames
    }

    #[track_caller]
    fn run_until(&self, condition: impl Fn() -> bool) {
        let deadline_ms = self.now_ms() + 20_000;
        while !condition() {
            assert!(self.now_ms() < deadline_ms, "timed out");
            self.runtime.run_for(20);
            for node in self.nodes.values() {
                node.tick();
                node.housekeep();
                (0..8).take_while(|_| node.run_once()).for_each(drop);
            }
            for &(from, to) in self.links.keys() {
                self.nodes[&to].receive_all(from, self.take_frames(from, to).into_iter());
            }
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // The runtime's tasks keep the nodes alive.
        self.runtime.stop();
    }
}

#[test]
fn stopping_node_gives_up_its_vote_in_a_group_of_two() {
    let cluster = Cluster::with_replicas(&[1, 2]);
    cluster.nodes[&2].begin_demotions();
    let leader = cluster.partition(1);
    cluster.run_until(|| leader.members().voters == [leader.member()]);
}

#[test]
fn tie_breaker_transfers_leadership_to_a_listed_replica() {
    let cluster = Cluster::with_tie_breaker();
    assert!(cluster.partition(1).transfer_leader(Some(3), cluster.now_ms()));
    cluster.run_until(|| cluster.partition(3).leader_epoch().is_some());
    cluster.run_until(|| cluster.partition(2).leader_epoch().is_some());
}

#[test]
fn min_isr_of_three_does_not_require_the_tie_breaker() {
    let mut cluster = Cluster::with_tie_breaker();
    cluster.links.retain(|(from, to), _| *from != 3 && *to != 3);
    let leader = cluster.partition(1);
    cluster.set_min_isr(1, 3);
    let end = cluster.nodes[&1].append(&leader, &batch(b"v")).unwrap().end();
    let commit = Commit::new(leader, end);
    cluster.run_until(|| commit.is_done());
}

#[test]
fn deposed_leader_acknowledges_a_committed_batch_if_a_majority_meets_min_isr() {
    for (replicas, min_isr, is_acknowledged) in [(&NODES[..], 2, true), (&NODES[..2], 2, true), (&NODES[..], 3, false)]
    {
        let cluster = Cluster::with_replicas(replicas);
        cluster.set_min_isr(1, min_isr);
        let commit = cluster.append_and_transfer_leadership();
        assert_eq!(commit.is_done(), is_acknowledged, "{min_isr} of {replicas:?}");
    }
}

#[test]
fn deposed_leader_acknowledges_a_committed_batch_that_is_in_both_racks() {
    let cluster = Cluster::in_racks(&NODES, |node| Some(format!("rack-{}", node % 2)));
    cluster.commit(move_replicas(&cluster.nodes[&1].image(), GROUP, &NODES, Some(3)));
    assert!(cluster.nodes[&1].image().tie_breaker_shares_rack(GROUP));
    cluster.set_min_isr(1, 2);
    assert!(cluster.append_and_transfer_leadership().is_done());
}

#[test]
fn tie_breaker_that_is_being_replaced_does_not_count_as_the_second_rack() {
    let mut cluster = Cluster::in_racks(&NODES, |node| Some(format!("rack-{}", node % 2)));
    let image = || cluster.nodes[&1].image();
    cluster.commit(move_replicas(&image(), GROUP, &NODES, Some(3)));
    // The new tie-breaker does not run, so the reassignment stays in progress.
    let mut absent = image().broker(3).unwrap().clone();
    (absent.id, absent.directory) = (5, None);
    cluster.commit([absent.record()]);
    cluster.commit(move_replicas(&image(), GROUP, &[1, 2, 5], Some(5)));
    cluster.set_min_isr(1, 2);
    cluster.links.retain(|(from, to), _| *from != 2 && *to != 2);
    let leader = cluster.partition(1);
    let end = cluster.nodes[&1].append(&leader, &batch(b"v")).unwrap().end();
    let commit = Commit::new(leader.clone(), end);
    cluster.run_until(|| leader.commit_status(end) == CommitStatus::Committed && leader.is_synced_to(end.offset));
    cluster.run_until(|| leader.lacks_replicas());
    assert!(!commit.is_done());
}

#[test]
fn leader_sends_its_remote_pointer_to_a_follower_with_a_full_disk() {
    let cluster = Cluster::with_replicas(&NODES);
    cluster.nodes[&1].start_tiering(RemoteStorage {
        store: Arc::new(SimulatedStore::new(cluster.runtime.clone()).direct()),
        runtime: cluster.runtime.clone(),
        keys: None,
        settings: RemoteSettings {
            interval_ms: 50,
            ..RemoteSettings::default()
        },
    });
    cluster.commit([Record::config(
        ResourceType::Topic,
        "t",
        "remote.storage.enable",
        Some(&"true".to_owned()),
    )]);
    cluster.run_until(|| cluster.partition(1).remote_pointer().is_some());
    cluster.nodes[&1].receive(3, Frame::Full);
    let sent = cluster.take_frames(1, 3).into_iter().find_map(|frame| match frame {
        Frame::Raft(remote_states::REMOTE_STATES_GROUP, message) => remote_states::decode(&message).next(),
        _ => None,
    });
    let (group, member, state) = sent.expect("a remote state was sent");
    assert_eq!((group, member), (GROUP, cluster.partition(3).member()));
    assert_eq!(RemoteState::decode(&state), cluster.partition(1).remote_state());
}

#[test]
fn node_without_a_replica_forgets_a_deleted_topic() {
    #[derive(Default)]
    struct Deletions(Mutex<Vec<Uuid>>);

    impl TopicObserver for Deletions {
        fn opened(&self, _: &Arc<Partition>) {}

        fn removed(&self, _: &str, id: Uuid) {
            self.0.lock().push(id);
        }

        fn configured(&self, _: &image::Image) {}
    }

    let cluster = Cluster::with_replicas(&[1, 2]);
    let (node, deletions) = (&cluster.nodes[&3], Arc::new(Deletions::default()));
    node.set_observer(deletions.clone());
    cluster.run_until(|| node.peers().leaders().of(GROUP).is_some());
    let topic_id = GROUP.topic_id;
    cluster.commit([Record::RemoveTopic(RemoveTopicRecord { topic_id })]);
    assert_eq!(*deletions.0.lock(), [topic_id]);
    assert_eq!(node.peers().leaders().of(GROUP), None);
}

#[test]
fn observer_releases_a_superseded_replica() {
    #[derive(Default)]
    struct Released(Mutex<Vec<u64>>);

    impl TopicObserver for Released {
        fn opened(&self, _: &Arc<Partition>) {}

        fn removed(&self, _: &str, _: Uuid) {}

        fn reassigned(&self, partition: &Partition) {
            self.0.lock().push(partition.member());
        }

        fn configured(&self, _: &image::Image) {}
    }

    let (cluster, released) = (Cluster::with_replicas(&NODES), Arc::new(Released::default()));
    cluster.nodes[&3].set_observer(released.clone());
    let member = cluster.partition(3).member();
    let record = renew(&cluster.nodes[&1].image(), GROUP, member, Renewal::Replica { node: 3 });
    cluster.commit(record);
    cluster.run_until(|| !released.0.lock().is_empty());
    assert_eq!(*released.0.lock(), [member]);
}

#[test]
fn replica_that_moves_away_is_not_reported_as_faulty() {
    /// Asks for the problems after the replica is closed, while the published image still assigns it.
    struct Problems(Weak<Node>, Mutex<Option<Vec<(String, String)>>>);

    impl TopicObserver for Problems {
        fn opened(&self, _: &Arc<Partition>) {}

        fn removed(&self, _: &str, _: Uuid) {}

        fn reassigned(&self, _: &Partition) {
            *self.1.lock() = Some(self.0.upgrade().unwrap().faults());
        }

        fn configured(&self, _: &image::Image) {}
    }

    let cluster = Cluster::with_replicas(&NODES);
    let problems = Arc::new(Problems(Arc::downgrade(&cluster.nodes[&3]), Mutex::default()));
    cluster.nodes[&3].set_observer(problems.clone());
    cluster.commit(move_replicas(&cluster.nodes[&1].image(), GROUP, &[1, 2], None));
    cluster.run_until(|| problems.1.lock().is_some());
    assert_eq!(*problems.1.lock(), Some(Vec::new()));
}

/// Recovers the partition from node 2 while producer 7 has a transaction open at offset 0, and then writes a commit marker of
/// that producer. Returns the first offsets of the aborted transactions.
fn aborted_after_unclean_recovery(replicas: &[i32]) -> Vec<i64> {
    let cluster = Cluster::with_replicas(replicas);
    let mut builder = BatchBuilder::new(Codec::None).producer(7, 0, 0).transactional();
    let bytes = builder.push(0, None, Some(b"v"), &[]).build();
    let mut open = ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes);
    open.admitted = Admitted::Unchecked;
    cluster.nodes[&1].append(&cluster.partition(1), &open).unwrap();
    cluster.run_until(|| cluster.partition(2).reader().high_watermark().offset == 1);

    let (before, term) = (cluster.partition(2).member(), FIRST_RECOVERY_EPOCH as u64);
    let renewal = Renewal::Group { node: 2, term };
    cluster.commit(renew(&cluster.nodes[&1].image(), GROUP, before, renewal));
    let survivor = || cluster.nodes[&2].topics().partition("t", 0);
    cluster.run_until(|| survivor().is_some_and(|it| it.member() != before && it.is_writable()));
    let commit = Marker {
        producer_id: 7,
        producer_epoch: 0,
        coordinator_epoch: 0,
        commits: true,
    };
    let partition = cluster.partition(2);
    let end = cluster.nodes[&2].append(&partition, &commit.batch(0)).unwrap().end();
    let stable = || partition.reader().watermarks().stable;
    cluster.run_until(|| stable().offset == end.offset);
    let fetched = partition.fetch_isolated(0, (stable(), Isolation::Committed), 1 << 20);
    let aborted = fetched.unwrap().unwrap().aborted;
    aborted.iter().map(|it| it.first_offset).collect()
}

#[test]
fn unclean_recovery_aborts_a_transaction_whose_marker_may_be_lost() {
    assert_detects(Bug::RecoveryLeavesTransactionsOpen, || {
        aborted_after_unclean_recovery(&NODES) == [0]
    });
}

#[test]
fn unclean_recovery_from_one_of_two_voters_leaves_a_transaction_to_its_coordinator() {
    assert!(aborted_after_unclean_recovery(&[1, 2]).is_empty());
}
