use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use proptest::prelude::*;

use super::*;

fn queue(rules: &Rules) -> Queue {
    Queue::new(&Stored::initialized(1, 0), 1, 0, rules)
}

/// Batches of ten from offset 0 to 1,000.
fn tens() -> Vec<Batch> {
    let batch = |tenth: i64| Batch {
        offsets: 10 * tenth..10 * tenth + 10,
        is_aborted: false,
    };
    (0..100).map(batch).collect()
}

fn wish(member: &str, max_records: i64, is_exact: bool) -> AcquireRequest {
    AcquireRequest {
        member: member.into(),
        max_records,
        is_exact,
        lot_size: 500,
    }
}

/// As the broker does it. First offset, end and deliveries of each lot.
fn fetch(queue: &mut Queue, log: &[Batch], wish: &AcquireRequest, rules: &Rules, now_ms: u64) -> Vec<(i64, i64, i16)> {
    let Some(wanted) = queue.wanted(wish.max_records, rules) else {
        return Vec::new();
    };
    let first = log.partition_point(|batch| batch.offsets.end <= wanted.start);
    let end = log.partition_point(|batch| batch.offsets.end < wanted.end) + 1;
    let acquired = queue.acquire(wish, wanted.start, &log[first..end.min(log.len())], rules, now_ms);
    let lots = acquired.into_iter();
    lots.map(|it| (it.offsets.start, it.offsets.end, it.deliveries))
        .collect()
}

fn say(
    queue: &mut Queue,
    member: &str,
    all: &[(Range<i64>, AcknowledgeType)],
    rules: &Rules,
) -> Result<(), ResponseError> {
    let all = all
        .iter()
        .cloned()
        .map(|(offsets, verdict)| Acknowledgement { offsets, verdict });
    let said = queue.acknowledge(member, &all.collect::<Vec<_>>(), rules, 1_000);
    said.map_err(|refused| refused.error)
}

#[test]
fn whole_batches_go_out_unless_the_number_is_to_be_exact() {
    let (rules, log) = (Rules::default(), tens());
    let mut queue = queue(&rules);
    assert_eq!(fetch(&mut queue, &log, &wish("a", 12, false), &rules, 0), [(0, 20, 1)]);
    assert_eq!(fetch(&mut queue, &log, &wish("b", 3, true), &rules, 0), [(20, 23, 1)]);
    let small_lots = AcquireRequest {
        lot_size: 15,
        ..wish("c", 40, false)
    };
    assert_eq!(
        fetch(&mut queue, &log, &small_lots, &rules, 0),
        [(23, 40, 1), (40, 60, 1), (60, 70, 1)]
    );
}

#[test]
fn the_first_unsettled_record_bounds_new_deliveries_but_not_repeated_ones() {
    let rules = Rules {
        max_locks: 100,
        ..Rules::default()
    };
    let (mut queue, log, all) = (queue(&rules), tens(), wish("a", 500, false));
    assert_eq!(fetch(&mut queue, &log, &all, &rules, 0), [(0, 100, 1)]);
    assert_eq!(
        say(
            &mut queue,
            "a",
            &[(1..99, AcknowledgeType::Accept), (99..100, AcknowledgeType::Release)],
            &rules
        ),
        Ok(())
    );
    assert_eq!(fetch(&mut queue, &log, &all, &rules, 0), [(99, 100, 2)]);
    assert_eq!(queue.wanted(1, &rules), None);
    assert_eq!(say(&mut queue, "a", &[(0..1, AcknowledgeType::Reject)], &rules), Ok(()));
    assert_eq!(fetch(&mut queue, &log, &all, &rules, 0), [(100, 200, 1)]);
}

#[test]
fn verdicts_count_together_or_not_at_all() {
    let (rules, log) = (Rules::default(), tens());
    let mut queue = queue(&rules);
    fetch(&mut queue, &log, &wish("a", 10, false), &rules, 0);
    fetch(&mut queue, &log, &wish("b", 10, false), &rules, 0);
    let wrong = [
        (10..11, ResponseError::InvalidRecordState),
        (4..6, ResponseError::InvalidRecordState),
        (19..21, ResponseError::InvalidRequest),
    ];
    for (offsets, error) in wrong {
        assert_eq!(
            say(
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
fn a_record_that_ends_its_consumers_takes_few_others_along() {
    let (rules, log) = (Rules::default(), &tens()[..1]);
    let mut queue = queue(&rules);
    let mut lots = Vec::new();
    while queue.start() == 0 {
        lots.extend(fetch(&mut queue, log, &wish("a", 500, false), &rules, 0));
        assert!(queue.release_all("a", &rules));
    }
    assert_eq!(lots, [(0, 10, 1), (0, 10, 2), (0, 10, 3), (0, 5, 4), (0, 1, 5)]);
    assert_eq!(queue.start(), 1);
}

#[test]
fn a_renewed_lock_outlasts_the_others() {
    let (rules, log) = (Rules::default(), &tens()[..1]);
    let mut queue = queue(&rules);
    fetch(&mut queue, log, &wish("a", 10, false), &rules, 0);
    assert_eq!(say(&mut queue, "a", &[(0..2, AcknowledgeType::Renew)], &rules), Ok(()));
    assert!(!queue.expire(&rules, 29_999) && queue.expire(&rules, 30_000));
    assert_eq!(
        fetch(&mut queue, log, &wish("b", 10, false), &rules, 30_000),
        [(2, 10, 2)]
    );
    assert_eq!(queue.next_expiry_ms(), 31_000);
}

#[test]
fn nothing_is_delivered_before_the_beginning_is_saved() {
    let rules = Rules::default();
    let mut queue = Queue::new(&Stored::initialized(1, -1), 1, 40, &rules);
    assert_eq!(queue.wanted(1, &rules), None);
    let (version, write) = queue.unsaved().unwrap();
    assert_eq!(write.summary.start_offset, 40);
    queue.saved(version);
    assert_eq!(queue.wanted(1, &rules), Some(40..41));
}

#[test]
fn only_a_save_that_began_after_a_touch_lets_deliveries_go_on() {
    let rules = Rules::default();
    let mut queue = queue(&rules);
    fetch(&mut queue, &tens(), &wish("one", 1, true), &rules, 0);
    say(&mut queue, "one", &[(0..1, AcknowledgeType::Accept)], &rules).unwrap();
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
        fetch(&mut queue(&rules), &log, &wish("a", 1, false), &rules, 0),
        [(0, 20_000, 1)]
    );
}

#[derive(Debug, Clone)]
enum Step {
    Fetch(u8, i64, bool),
    /// Of the member's locks: how many are left out first, how many are meant.
    Say(u8, usize, usize, AcknowledgeType),
    Leave(u8),
    Wait(u64),
    Save,
    Bury,
    NewLeader,
}

fn step() -> impl Strategy<Value = Step> {
    let verdicts = vec![
        AcknowledgeType::Accept,
        AcknowledgeType::Release,
        AcknowledgeType::Reject,
        AcknowledgeType::Renew,
    ];
    let say = (0..3u8, 0..8usize, 1..12usize, prop::sample::select(verdicts));
    prop_oneof![
        6 => (0..3u8, 1..25i64, any::<bool>()).prop_map(|(member, most, is_exact)| Step::Fetch(member, most, is_exact)),
        8 => say.prop_map(|(member, skipped, count, verdict)| Step::Say(member, skipped, count, verdict)),
        1 => (0..3u8).prop_map(Step::Leave),
        2 => (0..20_000u64).prop_map(Step::Wait),
        3 => Just(Step::Save),
        1 => Just(Step::Bury),
        1 => Just(Step::NewLeader),
    ]
}

/// A queue, its coordinator's state, and what its consumers know, offset by offset.
struct World {
    log: Vec<Batch>,
    rules: Rules,
    queue: Queue,
    stored: Stored,
    now_ms: u64,
    locks: BTreeMap<i64, (u8, u64)>,
    /// Accepted or rejected, and whether that is saved.
    settled: BTreeMap<i64, bool>,
    accepted: Vec<i64>,
    letters: Vec<i64>,
}

impl World {
    fn take(&mut self, step: Step) {
        let World { queue, rules, .. } = self;
        let until_ms = self.now_ms + rules.lock_ms as u64;
        match step {
            Step::Fetch(member, most, is_exact) => {
                let lots = fetch(
                    queue,
                    &self.log,
                    &wish(&member.to_string(), most, is_exact),
                    rules,
                    self.now_ms,
                );
                assert!(lots.iter().all(|lot| lot.2 <= rules.delivery_limit));
                assert!(!is_exact || lots.iter().map(|lot| lot.1 - lot.0).sum::<i64>() <= most);
                for offset in lots.into_iter().flat_map(|(first, end, _)| first..end) {
                    assert_eq!(
                        self.locks.insert(offset, (member, until_ms)),
                        None,
                        "{offset} has two holders"
                    );
                    assert!(!self.settled.contains_key(&offset), "{offset} comes again");
                    assert!(!self.log.iter().any(|it| it.is_aborted && it.offsets.contains(&offset)));
                }
            }
            Step::Say(member, skipped, count, verdict) => {
                let held = self.locks.iter().filter(|(_, (holder, _))| *holder == member);
                let meant: Vec<i64> = held.map(|(offset, _)| *offset).skip(skipped).take(count).collect();
                let one = |&offset: &i64| Acknowledgement {
                    offsets: offset..offset + 1,
                    verdict,
                };
                let all: Vec<_> = meant.iter().map(one).collect();
                assert!(all.is_empty() || queue.acknowledge("stranger", &all, rules, self.now_ms).is_err());
                queue
                    .acknowledge(&member.to_string(), &all, rules, self.now_ms)
                    .unwrap();
                for offset in meant {
                    self.locks.remove(&offset);
                    match verdict {
                        AcknowledgeType::Renew => _ = self.locks.insert(offset, (member, until_ms)),
                        AcknowledgeType::Release => {}
                        _ => _ = self.settled.insert(offset, false),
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
                self.settled.values_mut().for_each(|is_saved| *is_saved = true);
            }
            Step::Bury => {
                let dead = queue.dying();
                self.letters.extend(dead.iter().flat_map(|dead| dead.offsets.clone()));
                queue.buried(&dead, i64::MAX);
            }
            Step::NewLeader => {
                *queue = Queue::new(&self.stored, 2, 0, rules);
                self.locks.clear();
                self.settled.retain(|_, is_saved| *is_saved);
            }
        }
    }
}

proptest! {
    #[test]
    fn each_record_has_one_holder_and_is_accepted_or_gets_a_letter(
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
            settled: BTreeMap::new(),
            accepted: Vec::new(),
            letters: Vec::new(),
        };
        steps.into_iter().for_each(|step| world.take(step));
        world.take(Step::Wait(30_000));
        for _ in 0..end {
            let round = [Step::Fetch(0, 20, false), Step::Say(0, 0, 99, AcknowledgeType::Accept), Step::Bury, Step::Save];
            round.into_iter().for_each(|step| world.take(step));
        }
        prop_assert_eq!((world.stored.summary.start_offset, world.stored.spans.len()), (end, 0));
        for offset in world.log.iter().filter(|it| !it.is_aborted).flat_map(|it| it.offsets.clone()) {
            prop_assert!(world.accepted.contains(&offset) || world.letters.contains(&offset), "{} is lost", offset);
        }
    }
}
