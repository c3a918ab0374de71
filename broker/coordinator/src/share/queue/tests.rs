use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use proptest::prelude::*;

use super::*;

fn queue(rules: &Rules) -> Queue {
    Queue::new(&Stored::initialized(1, 0), 1, 0, rules)
}

/// Batches of ten from offset 0 to 1,000.
fn batches_of_ten() -> Vec<Batch> {
    let batch = |tenth: i64| Batch {
        offsets: 10 * tenth..10 * tenth + 10,
        is_aborted: false,
    };
    (0..100).map(batch).collect()
}

fn request(member: &str, max_records: i64, is_exact: bool) -> AcquireRequest {
    AcquireRequest {
        member: member.into(),
        max_records,
        is_exact,
        batch_size: 500,
    }
}

/// Acquires records as the broker does. Returns the start, end and delivery count of each range.
fn fetch(
    queue: &mut Queue,
    log: &[Batch],
    request: &AcquireRequest,
    rules: &Rules,
    now_ms: u64,
) -> Vec<(i64, i64, i16)> {
    let Some(wanted) = queue.wanted(request.max_records, rules) else {
        return Vec::new();
    };
    let first = log.partition_point(|batch| batch.offsets.end <= wanted.start);
    let end = log.partition_point(|batch| batch.offsets.end < wanted.end) + 1;
    let acquired = queue.acquire(request, wanted.start, &log[first..end.min(log.len())], rules, now_ms);
    let ranges = acquired.into_iter();
    ranges
        .map(|it| (it.offsets.start, it.offsets.end, it.deliveries))
        .collect()
}

fn ack(
    queue: &mut Queue,
    member: &str,
    all: &[(Range<i64>, AcknowledgeType)],
    rules: &Rules,
) -> Result<(), ResponseError> {
    let all = all
        .iter()
        .cloned()
        .map(|(offsets, verdict)| Acknowledgement { offsets, verdict });
    let result = queue.acknowledge(member, &all.collect::<Vec<_>>(), rules, 1_000);
    result.map_err(|refused| refused.error)
}

#[test]
fn acquires_whole_batches_unless_exact_count_is_requested() {
    let (rules, log) = (Rules::default(), batches_of_ten());
    let mut queue = queue(&rules);
    assert_eq!(
        fetch(&mut queue, &log, &request("a", 12, false), &rules, 0),
        [(0, 20, 1)]
    );
    assert_eq!(
        fetch(&mut queue, &log, &request("b", 3, true), &rules, 0),
        [(20, 23, 1)]
    );
    let small_lots = AcquireRequest {
        batch_size: 15,
        ..request("c", 40, false)
    };
    assert_eq!(
        fetch(&mut queue, &log, &small_lots, &rules, 0),
        [(23, 40, 1), (40, 60, 1), (60, 70, 1)]
    );
}

#[test]
fn lock_limit_blocks_new_deliveries_but_not_redeliveries() {
    let rules = Rules {
        max_locks: 100,
        ..Rules::default()
    };
    let (mut queue, log, all) = (queue(&rules), batches_of_ten(), request("a", 500, false));
    assert_eq!(fetch(&mut queue, &log, &all, &rules, 0), [(0, 100, 1)]);
    assert_eq!(
        ack(
            &mut queue,
            "a",
            &[(1..99, AcknowledgeType::Accept), (99..100, AcknowledgeType::Release)],
            &rules
        ),
        Ok(())
    );
    assert_eq!(fetch(&mut queue, &log, &all, &rules, 0), [(99, 100, 2)]);
    assert_eq!(queue.wanted(1, &rules), None);
    assert_eq!(ack(&mut queue, "a", &[(0..1, AcknowledgeType::Reject)], &rules), Ok(()));
    assert_eq!(fetch(&mut queue, &log, &all, &rules, 0), [(100, 200, 1)]);
}

#[test]
fn acknowledgements_are_atomic() {
    let (rules, log) = (Rules::default(), batches_of_ten());
    let mut queue = queue(&rules);
    fetch(&mut queue, &log, &request("a", 10, false), &rules, 0);
    fetch(&mut queue, &log, &request("b", 10, false), &rules, 0);
    let wrong = [
        (10..11, ResponseError::InvalidRecordState),
        (4..6, ResponseError::InvalidRecordState),
        (19..21, ResponseError::InvalidRequest),
    ];
    for (offsets, error) in wrong {
        assert_eq!(
            ack(
                &mut queue,
                "a",
                &[(0..5, AcknowledgeType::Accept), (offsets, AcknowledgeType::Accept)],
                &rules
            ),
            Err(error)
        );
        assert_eq!((queue.start(), queue.unsaved()), (0, None));
    }
}

#[test]
fn poison_record_is_redelivered_in_shrinking_ranges() {
    let (rules, log) = (Rules::default(), &batches_of_ten()[..1]);
    let mut queue = queue(&rules);
    let mut ranges = Vec::new();
    while queue.start() == 0 {
        ranges.extend(fetch(&mut queue, log, &request("a", 500, false), &rules, 0));
        assert!(queue.release_all("a", &rules));
    }
    assert_eq!(ranges, [(0, 10, 1), (0, 10, 2), (0, 10, 3), (0, 5, 4), (0, 1, 5)]);
    assert_eq!(queue.start(), 1);
}

#[test]
fn renewed_lock_expires_later() {
    let (rules, log) = (Rules::default(), &batches_of_ten()[..1]);
    let mut queue = queue(&rules);
    fetch(&mut queue, log, &request("a", 10, false), &rules, 0);
    assert_eq!(ack(&mut queue, "a", &[(0..2, AcknowledgeType::Renew)], &rules), Ok(()));
    assert!(!queue.expire(&rules, 29_999) && queue.expire(&rules, 30_000));
    assert_eq!(
        fetch(&mut queue, log, &request("b", 10, false), &rules, 30_000),
        [(2, 10, 2)]
    );
    assert_eq!(queue.next_expiry_ms(), 31_000);
}

#[test]
fn new_leader_redelivers_acquired_records_but_not_accepted_ones() {
    let (rules, log) = (Rules::default(), &batches_of_ten()[..1]);
    let mut queue = queue(&rules);
    fetch(&mut queue, log, &request("a", 10, false), &rules, 0);
    ack(&mut queue, "a", &[(4..10, AcknowledgeType::Accept)], &rules).unwrap();
    let mut next = Queue::new(&queue.unsaved().unwrap().1, 2, 0, &rules);
    assert_eq!(fetch(&mut next, log, &request("b", 10, false), &rules, 0), [(0, 4, 1)]);
}

#[test]
fn no_delivery_before_start_offset_is_saved() {
    let rules = Rules::default();
    let mut queue = Queue::new(&Stored::initialized(1, -1), 1, 40, &rules);
    assert_eq!(queue.wanted(1, &rules), None);
    let (version, write) = queue.unsaved().unwrap();
    assert_eq!(write.summary.start_offset, 40);
    queue.saved(version);
    assert_eq!(queue.wanted(1, &rules), Some(40..41));
}

#[test]
fn forced_save_pauses_delivery_until_that_version_is_saved() {
    let rules = Rules::default();
    let mut queue = queue(&rules);
    fetch(&mut queue, &batches_of_ten(), &request("one", 1, true), &rules, 0);
    ack(&mut queue, "one", &[(0..1, AcknowledgeType::Accept)], &rules).unwrap();
    let (earlier, _) = queue.unsaved().unwrap();
    queue.touch();
    queue.saved(earlier);
    assert_eq!(queue.wanted(1, &rules), None);
    let (later, _) = queue.unsaved().unwrap();
    queue.touch();
    queue.saved(later);
    assert_eq!(queue.wanted(1, &rules), Some(1..2));
}

#[test]
fn a_batch_of_a_million_records_is_delivered_in_parts() {
    let rules = Rules::default();
    let log = [Batch {
        offsets: 0..1_000_000,
        is_aborted: false,
    }];
    assert_eq!(
        fetch(&mut queue(&rules), &log, &request("a", 1, false), &rules, 0),
        [(0, 20_000, 1)]
    );
}

#[derive(Debug, Clone)]
enum Step {
    Fetch(u8, i64, bool),
    /// The member, how many of its locks to skip, and how many to acknowledge.
    Ack(u8, usize, usize, AcknowledgeType),
    Leave(u8),
    Wait(u64),
    Save,
    DeadLetter,
    NewLeader,
}

fn step() -> impl Strategy<Value = Step> {
    let verdicts = vec![
        AcknowledgeType::Accept,
        AcknowledgeType::Release,
        AcknowledgeType::Reject,
        AcknowledgeType::Renew,
    ];
    let acks = (0..3u8, 0..8usize, 1..12usize, prop::sample::select(verdicts));
    prop_oneof![
        6 => (0..3u8, 1..25i64, any::<bool>()).prop_map(|(member, max, is_exact)| Step::Fetch(member, max, is_exact)),
        8 => acks.prop_map(|(member, skipped, count, verdict)| Step::Ack(member, skipped, count, verdict)),
        1 => (0..3u8).prop_map(Step::Leave),
        2 => (0..20_000u64).prop_map(Step::Wait),
        3 => Just(Step::Save),
        1 => Just(Step::DeadLetter),
        1 => Just(Step::NewLeader),
    ]
}

/// A queue, its stored state, and a per-offset model of its consumers.
struct World {
    log: Vec<Batch>,
    rules: Rules,
    queue: Queue,
    stored: Stored,
    now_ms: u64,
    locks: BTreeMap<i64, (u8, u64)>,
    /// The accepted or rejected offsets, and whether each outcome is saved.
    completed: BTreeMap<i64, bool>,
    accepted: Vec<i64>,
    dead_letters: Vec<i64>,
}

impl World {
    fn apply(&mut self, step: Step) {
        let World { queue, rules, .. } = self;
        let until_ms = self.now_ms + rules.lock_ms as u64;
        match step {
            Step::Fetch(member, max, is_exact) => {
                let ranges = fetch(
                    queue,
                    &self.log,
                    &request(&member.to_string(), max, is_exact),
                    rules,
                    self.now_ms,
                );
                assert!(ranges.iter().all(|range| range.2 <= rules.delivery_limit));
                assert!(!is_exact || ranges.iter().map(|range| range.1 - range.0).sum::<i64>() <= max);
                for offset in ranges.into_iter().flat_map(|(first, end, _)| first..end) {
                    assert_eq!(
                        self.locks.insert(offset, (member, until_ms)),
                        None,
                        "{offset} has two holders"
                    );
                    assert!(!self.completed.contains_key(&offset), "{offset} is redelivered");
                    assert!(!self.log.iter().any(|it| it.is_aborted && it.offsets.contains(&offset)));
                }
            }
            Step::Ack(member, skipped, count, verdict) => {
                let held = self.locks.iter().filter(|(_, (holder, _))| *holder == member);
                let chosen: Vec<i64> = held.map(|(offset, _)| *offset).skip(skipped).take(count).collect();
                let one = |&offset: &i64| Acknowledgement {
                    offsets: offset..offset + 1,
                    verdict,
                };
                let all: Vec<_> = chosen.iter().map(one).collect();
                assert!(all.is_empty() || queue.acknowledge("stranger", &all, rules, self.now_ms).is_err());
                queue
                    .acknowledge(&member.to_string(), &all, rules, self.now_ms)
                    .unwrap();
                for offset in chosen {
                    self.locks.remove(&offset);
                    match verdict {
                        AcknowledgeType::Renew => _ = self.locks.insert(offset, (member, until_ms)),
                        AcknowledgeType::Release => {}
                        _ => _ = self.completed.insert(offset, false),
                    }
                    self.accepted
                        .extend((verdict == AcknowledgeType::Accept).then_some(offset));
                }
            }
            Step::Leave(member) => {
                queue.release_all(&member.to_string(), rules);
                self.locks.retain(|_, (holder, _)| *holder != member);
            }
            Step::Wait(ms) => {
                self.now_ms += ms;
                queue.expire(rules, self.now_ms);
                self.locks.retain(|_, (_, until_ms)| *until_ms > self.now_ms);
            }
            Step::Save => {
                if let Some((version, write)) = queue.unsaved() {
                    self.stored = self.stored.overlaid(&write);
                    queue.saved(version);
                }
                self.completed.values_mut().for_each(|is_saved| *is_saved = true);
            }
            Step::DeadLetter => {
                let dead = queue.pending_dead_letters();
                self.dead_letters
                    .extend(dead.iter().flat_map(|dead| dead.offsets.clone()));
                queue.archive_dead(&dead, i64::MAX);
            }
            Step::NewLeader => {
                *queue = Queue::new(&self.stored, 2, 0, rules);
                self.locks.clear();
                self.completed.retain(|_, is_saved| *is_saved);
            }
        }
    }
}

proptest! {
    #[test]
    fn each_record_is_locked_exclusively_and_accepted_or_dead_lettered(
        batches in prop::collection::vec((0..3i64, 1..12i64, prop::bool::weighted(0.2)), 1..20),
        steps in prop::collection::vec(step(), 0..120),
    ) {
        let mut end = 0;
        let log = batches.into_iter().map(|(gap, count, is_aborted)| {
            end += gap * gap * gap + count;
            Batch { offsets: end - count..end, is_aborted }
        });
        let rules = Rules { max_locks: 40, dead_letter_topic: Some("dead".into()), ..Rules::default() };
        let mut world = World {
            log: log.collect(),
            queue: queue(&rules),
            rules,
            stored: Stored::initialized(1, 0),
            now_ms: 0,
            locks: BTreeMap::new(),
            completed: BTreeMap::new(),
            accepted: Vec::new(),
            dead_letters: Vec::new(),
        };
        steps.into_iter().for_each(|step| world.apply(step));
        world.apply(Step::Wait(30_000));
        for _ in 0..end {
            let round = [Step::Fetch(0, 20, false), Step::Ack(0, 0, 99, AcknowledgeType::Accept), Step::DeadLetter, Step::Save];
            round.into_iter().for_each(|step| world.apply(step));
        }
        prop_assert_eq!((world.stored.summary.start_offset, world.stored.spans.len()), (end, 0));
        for offset in world.log.iter().filter(|it| !it.is_aborted).flat_map(|it| it.offsets.clone()) {
            prop_assert!(world.accepted.contains(&offset) || world.dead_letters.contains(&offset), "{} is lost", offset);
        }
    }
}
