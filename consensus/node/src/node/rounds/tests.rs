//! Rounds on a node without threads, whose clients use their lanes as a connection does.

mod random;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Wake, Waker};

use consensus::Durability;
use storage::compression::Codec;
use storage::disk::simulated::SimulatedDisk;
use storage::journal::GroupId;
use storage::planted::Bug;
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch};
use uuid::Uuid;

use super::{EARLY_ROUND_BYTES, Lane, MAX_STAGED_BYTES, RoundOutcome, STALLED_CHECKS, Staged, StagedBatch};
use crate::fixture::{NODE_ID, TestNode, assert_detects, batch};
use crate::metadata::Decision;
use crate::metadata::image::{Partition as Assigned, ResourceType};
use crate::metadata::record::{ConfigRecord, Record, TopicRecord};
use crate::{Clock, Committed, Node, Partition, PartitionSettings, RingSettings};

const TOPIC_ID: Uuid = Uuid::from_u128(1_001);
const PARTITIONS: i32 = 3;
/// No tail takes a batch of this size.
const LARGE: usize = 300 << 10;

struct StoppedClock;

impl Clock for StoppedClock {
    fn wall_ms(&self) -> i64 {
        1_700_000_000_000
    }

    fn monotonic_ms(&self) -> u64 {
        0
    }
}

/// A node with a ring, and a topic `t` that has one batch in each partition, because the first of a segment is always declined.
struct Fixture {
    node: Arc<Node>,
}

impl Fixture {
    fn new() -> Self {
        Fixture::with(1 << 20, 4 << 20)
    }

    fn with(tail_bytes: usize, segment_bytes: u64) -> Self {
        let options = TestNode::open_options(&SimulatedDisk::new(1), 0, Arc::new(StoppedClock));
        let node = options.run().unwrap();
        node.use_rings(RingSettings {
            bytes: 256 << 10,
            seed: Uuid::from_u128(7),
            tail_bytes,
            is_eager: true,
        });
        node.flusher().maintain_rings();
        let mut records = vec![
            Record::Topic(TopicRecord {
                name: "t".to_owned(),
                topic_id: TOPIC_ID,
            }),
            Record::Config(ConfigRecord {
                resource_type: ResourceType::Topic.code(),
                resource_name: "t".to_owned(),
                name: "segment.bytes".to_owned(),
                value: Some(segment_bytes.to_string()),
            }),
        ];
        let assigned = Assigned::created(&[NODE_ID], &[NODE_ID]);
        records.extend((0..PARTITIONS).map(|index| Record::Partition(assigned.record(TOPIC_ID, index))));
        let fixture = Fixture { node };
        fixture.run_until_idle();
        fixture.node.propose(|_| Decision { records, response: () }).unwrap();
        fixture.run_until_idle();
        for index in 0..PARTITIONS {
            let partition = fixture.partition(index);
            fixture.node.append(&partition, &batch(b"first")).unwrap();
        }
        fixture.run_until_idle();
        fixture
    }

    fn run_until_idle(&self) {
        assert!((0..1_000).any(|_| !self.node.run_once()), "the flusher loops");
    }

    fn partition(&self, index: i32) -> Arc<Partition> {
        self.node.topics().partition("t", index).unwrap()
    }

    fn ends(&self) -> [i64; 3] {
        [0, 1, 2].map(|index| self.partition(index).reader().end_offset())
    }

    /// Stages the only request of a new client.
    fn stage(&self, batches: Vec<StagedBatch>) -> Staged {
        self.node.stage(&Arc::default(), batches)
    }

    /// Stages a request, runs its round, and returns the base offsets.
    fn round(&self, batches: Vec<StagedBatch>) -> Vec<Option<i64>> {
        let staged = self.stage(batches);
        self.run_until_idle();
        offsets(&outcome_of(staged))
    }
}

fn to(index: i32, batch: ProducedBatch) -> StagedBatch {
    StagedBatch {
        partition: GroupId::new(TOPIC_ID, index),
        batch,
        placed: None,
    }
}

/// A request with a small batch for each of these partitions.
fn small(indexes: &[i32]) -> Vec<StagedBatch> {
    indexes.iter().map(|index| to(*index, batch(b"v"))).collect()
}

fn idempotent(sequence: i32) -> ProducedBatch {
    let mut builder = BatchBuilder::new(Codec::None).producer(7, 0, sequence);
    builder.push(0, None, Some(b"v"), &[]);
    let bytes = builder.build();
    ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes)
}

fn is_ready(future: impl Future, waker: &Waker) -> bool {
    pin!(future).poll(&mut Context::from_waker(waker)).is_ready()
}

fn is_finished(staged: &Staged) -> bool {
    is_ready(staged.finished(), Waker::noop())
}

#[track_caller]
fn outcome_of(staged: Staged) -> RoundOutcome {
    assert!(is_finished(&staged));
    staged.into_outcome().0
}

/// The base offset of each batch; `None` if it was declined.
fn offsets(outcome: &RoundOutcome) -> Vec<Option<i64>> {
    let batches = outcome.batches.iter();
    batches.map(|it| it.placed.map(|placed| placed.base_offset)).collect()
}

#[derive(Default)]
struct WakeCount(AtomicUsize);

impl Wake for WakeCount {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Relaxed);
    }
}

impl WakeCount {
    /// Counts the wake-ups of a request that is not finished.
    #[track_caller]
    fn of(staged: &Staged) -> Arc<Self> {
        let count = Arc::<Self>::default();
        assert!(!is_ready(staged.finished(), &Waker::from(count.clone())));
        count
    }

    fn get(&self) -> usize {
        self.0.load(Relaxed)
    }
}

#[test]
fn round_appends_in_order_of_arrival_and_wakes_each_request_once_after_its_commit() {
    let fixture = Fixture::new();
    let flusher = fixture.node.flusher();
    let ring_writes = || fixture.node.log_dirs()[0].ring_counters().writes.load(Relaxed);
    let writes_before = ring_writes();
    let requests: [&[i32]; 3] = [&[1, 0], &[0, 2, 1], &[0]];
    let staged = requests.map(|indexes| fixture.stage(small(indexes)));
    let wakeups = staged.each_ref().map(WakeCount::of);
    assert_eq!(fixture.ends(), [1, 1, 1]);
    let mut pass = flusher.begin().expect("staging requests a pass");
    flusher.sync(&mut pass);
    assert_eq!(fixture.ends(), [4, 3, 2]);
    assert_eq!(wakeups.each_ref().map(|it| it.get()), [0; 3]);
    flusher.end(pass);
    assert_eq!(wakeups.each_ref().map(|it| it.get()), [1; 3]);
    assert_eq!(ring_writes(), writes_before + 1);
    let outcomes = staged.map(outcome_of);
    assert!(outcomes.iter().all(|it| it.is_committed));
    let all: Vec<_> = outcomes.iter().flat_map(offsets).collect();
    assert_eq!(all, [1, 1, 2, 1, 2, 3].map(Some));
}

#[test]
fn request_waits_for_a_partition_that_is_in_an_earlier_pass() {
    let fixture = Fixture::new();
    let flusher = fixture.node.flusher();
    let first = fixture.stage(small(&[0]));
    let slow = flusher.begin().unwrap();
    let second = fixture.stage(small(&[0, 1]));
    assert!(flusher.pass());
    assert!(!is_finished(&first) && !is_finished(&second));
    flusher.finish_pass(slow);
    assert!(outcome_of(first).is_committed && !is_finished(&second));
    assert!(flusher.pass());
    assert!(outcome_of(second).is_committed);
}

#[test]
fn declined_batch_declines_the_rest_of_its_group_only() {
    let fixture = Fixture::new();
    let large = vec![to(0, batch(&vec![7; LARGE])), to(1, batch(b"v"))];
    let staged = [small(&[0]), large, small(&[0, 1, PARTITIONS])].map(|it| fixture.stage(it));
    fixture.run_until_idle();
    let outcomes = staged.map(outcome_of);
    assert_eq!(outcomes.each_ref().map(|it| it.is_committed), [true, false, false]);
    assert_eq!(
        outcomes.each_ref().map(offsets),
        [vec![Some(1)], vec![None, Some(1)], vec![None, Some(2), None]]
    );
    assert_eq!(fixture.ends(), [2, 3, 1]);
}

#[test]
fn round_takes_only_the_next_batch_of_an_idempotent_producer() {
    let fixture = Fixture::new();
    for (sequence, offset, why) in [
        (1, None, "the first batch may have been rejected"),
        (0, Some(1), "a first batch"),
        (0, None, "a duplicate"),
        (2, None, "a gap"),
        (1, Some(2), "the next batch"),
    ] {
        let batches = vec![to(0, idempotent(sequence))];
        assert_eq!(fixture.round(batches), [offset], "{why}");
    }
    assert_eq!(fixture.ends(), [3, 1, 1]);
}

#[test]
fn round_declines_a_partition_that_changed_after_staging() {
    fn configure(partition: &Partition, change: fn(&mut PartitionSettings)) {
        let mut settings = PartitionSettings::clone(&partition.settings());
        change(&mut settings);
        partition.set_settings(Arc::new(settings));
    }
    let changes: [fn(&Partition); 5] = [
        |it| configure(it, |settings| settings.durability = Durability::Written),
        |it| configure(it, |settings| settings.checks_schemas = true),
        |it| it.peer_disks.is_quorum_full.store(true, Relaxed),
        |it| assert!(it.begin_move()),
        |it| it.close(),
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let fixture = Fixture::new();
        let staged = fixture.stage(small(&[0, 1]));
        change(&fixture.partition(0));
        assert!(fixture.node.flusher().pass());
        assert_eq!(offsets(&outcome_of(staged)), [None, Some(1)], "change {number}");
    }
}

#[test]
fn later_request_does_not_overtake_one_that_was_returned() {
    assert_detects(Bug::RoundOvertakesDeclined, || {
        let (fixture, lane) = (Fixture::new(), Arc::<Lane>::default());
        assert!(lane.begin_request());
        let first = fixture.node.stage(&lane, vec![to(0, batch(&vec![7; LARGE]))]);
        // The round runs while the client validates its next request.
        assert!(lane.begin_request());
        fixture.run_until_idle();
        let second = fixture.node.stage(&lane, small(&[0]));
        fixture.run_until_idle();
        assert!(lane.is_held() && !is_finished(&second), "it is not its turn");
        let found = [first, second].map(|it| offsets(&outcome_of(it)));
        assert!(!lane.is_held());
        found == [[None], [None]]
    });
}

#[test]
fn lane_returns_to_rounds_some_requests_after_a_direct_one() {
    let (fixture, lane) = (Fixture::new(), Arc::<Lane>::default());
    assert!(lane.begin_request() && lane.defer_if_busy().is_none());
    let staged = fixture.node.stage(&lane, small(&[0]));
    assert!(!lane.is_held());
    let deferred = lane.defer_if_busy().expect("a request is staged");
    fixture.run_until_idle();
    assert!(!is_ready(deferred.turn(), Waker::noop()));
    assert!(outcome_of(staged).is_committed);
    assert!(is_ready(deferred.turn(), Waker::noop()) && lane.is_held());
    drop(deferred);
    assert!(!lane.is_held() && !lane.begin_request());
    assert!((0..1_000).any(|_| lane.begin_request()));
}

#[test]
fn stalled_flusher_returns_requests_until_its_next_round() {
    let fixture = Fixture::new();
    let check = || fixture.node.stage.return_if_stalled();
    (0..STALLED_CHECKS).for_each(|_| check());
    let staged = fixture.stage(small(&[0]));
    let wakeups = WakeCount::of(&staged);
    (1..STALLED_CHECKS).for_each(|_| check());
    assert_eq!(wakeups.get(), 0, "an idle flusher is not stalled");
    check();
    assert_eq!(wakeups.get(), 1);
    for returned in [staged, fixture.stage(small(&[0]))].map(outcome_of) {
        assert_eq!((offsets(&returned), returned.is_committed), (vec![None], false));
    }
    fixture.run_until_idle();
    assert_eq!(fixture.round(small(&[0])), [Some(1)]);
}

#[test]
fn full_stage_returns_further_requests() {
    let (fixture, large) = (Fixture::new(), batch(&vec![7; 1 << 20]));
    let running_round = fixture.node.stage.round.lock();
    let staged = fixture.stage((0..MAX_STAGED_BYTES >> 20).map(|_| to(0, large.clone())).collect());
    assert!(!is_finished(&staged));
    assert_eq!(offsets(&outcome_of(fixture.stage(small(&[1])))), [None]);
    drop(running_round);
    fixture.run_until_idle();
    assert_eq!(fixture.round(small(&[1])), [Some(1)]);
}

#[test]
fn early_round_during_a_pass_is_committed_by_the_next_pass() {
    let (fixture, quarter) = (Fixture::new(), batch(&vec![7; EARLY_ROUND_BYTES / 4]));
    let first = fixture.stage(small(&[0]));
    let flusher = fixture.node.flusher();
    let mut pass = flusher.begin().unwrap();
    let mut later = Vec::from([0, 1, 0].map(|index| fixture.stage(vec![to(index, quarter.clone())])));
    assert_eq!(fixture.ends(), [2, 1, 1]);
    later.push(fixture.stage(vec![to(1, quarter)]));
    assert_eq!(fixture.ends(), [4, 3, 1]);
    flusher.sync(&mut pass);
    flusher.end(pass);
    assert!(outcome_of(first).is_committed && !later.iter().any(is_finished));
    fixture.run_until_idle();
    for (staged, offset) in later.into_iter().zip([2, 1, 3, 2]) {
        let outcome = outcome_of(staged);
        assert!(outcome.is_committed && offsets(&outcome) == [Some(offset)]);
    }
}

#[test]
fn failure_before_the_commit_wakes_the_request_without_acknowledging_it() {
    let fixture = Fixture::new();
    let (failing, healthy) = (fixture.stage(small(&[0, 1])), fixture.stage(small(&[1])));
    let wakeups = WakeCount::of(&failing);
    let pass = fixture.node.flusher().begin().unwrap();
    fixture.partition(0).poison("a test".to_owned());
    assert_eq!(wakeups.get(), 1);
    fixture.node.flusher().finish_pass(pass);
    assert!(outcome_of(healthy).is_committed);
    let outcome = outcome_of(failing);
    assert!(!outcome.is_committed);
    let commits = outcome.batches.iter().map(|it| {
        let placed = it.placed.unwrap();
        let mut commit = outcome.partitions[placed.partition].committed(placed.end);
        commit.try_recv().unwrap()
    });
    assert_eq!(commits.collect::<Vec<_>>(), [Committed::Never, Committed::Yes]);
}
