use std::collections::BTreeSet;

use proptest::collection::{btree_set, vec};
use proptest::prelude::*;

use super::*;

type Targets = Vec<Vec<TopicPartition>>;

/// Runs an assignor, and checks that each partition goes to exactly one subscriber.
fn assign(assignor: Assignor, counts: &[usize], subscriptions: &[BTreeSet<usize>], before: &Targets) -> Targets {
    let read: Vec<usize> = (0..counts.len())
        .filter(|topic| subscriptions.iter().any(|it| it.contains(topic)))
        .collect();
    let indexes = |topics: &BTreeSet<usize>| (0..read.len()).filter(|&at| topics.contains(&read[at])).collect();
    let candidate = |member| MemberSpec {
        instance_id: None,
        subscription: member,
        target: before.get(member).map_or(&[], Vec::as_slice),
    };
    let spec = GroupSpec {
        topics: read
            .iter()
            .map(|&topic| (Uuid::from_u128(topic as u128), counts[topic]))
            .collect(),
        subscriptions: subscriptions.iter().map(indexes).collect(),
        members: (0..subscriptions.len()).map(candidate).collect(),
    };
    let targets = run_assignor(assignor, &spec);
    let mut assigned = targets.concat();
    assigned.sort_unstable();
    let all = spec
        .topics
        .iter()
        .flat_map(|&(id, count)| (0..count as i32).map(move |index| (id, index)));
    assert_eq!(assigned, all.collect::<Vec<_>>(), "each partition is given once");
    for (target, subscription) in targets.iter().zip(subscriptions) {
        assert!(
            target
                .iter()
                .all(|(topic, _)| subscription.contains(&(topic.as_u128() as usize)))
        );
    }
    targets
}

proptest! {
    #[test]
    fn uniform_assignor_is_balanced_and_stable(
        counts in vec(1..20_usize, 4),
        rounds in vec(vec(btree_set(0..4_usize, 0..=4), 1..8), 1..4),
    ) {
        let mut targets = Targets::new();
        for subscriptions in &rounds {
            targets = assign(Assignor::Uniform, &counts, subscriptions, &targets);
            for (share, subscription) in targets.iter().zip(subscriptions) {
                let mut larger = targets.iter().filter(|other| other.len() >= share.len() + 2).flatten();
                prop_assert!(!larger.any(|(topic, _)| subscription.contains(&(topic.as_u128() as usize))));
            }
            prop_assert_eq!(&assign(Assignor::Uniform, &counts, subscriptions, &targets), &targets);
        }
    }

    #[test]
    fn uniform_assignor_moves_minimum_on_join_and_leave(counts in vec(1..40_usize, 3), members in 1..12_usize) {
        let all = vec![BTreeSet::from([0, 1, 2]); members + 1];
        let keeps = |more: &Targets, less: &Targets| more.iter().zip(less).all(|(more, less)| less.iter().all(|it| more.contains(it)));
        let before = assign(Assignor::Uniform, &counts, &all[1..], &Targets::new());
        let joined = assign(Assignor::Uniform, &counts, &all, &before);
        prop_assert!(keeps(&before, &joined));
        prop_assert_eq!(joined[members].len(), counts.iter().sum::<usize>() / all.len());
        prop_assert!(keeps(&assign(Assignor::Uniform, &counts, &all[1..], &joined[1..].to_vec()), &joined[1..].to_vec()));
    }

    #[test]
    fn range_assignor_colocates_copartitioned_topics(count in 1..20_usize, members in 1..8_usize) {
        let all = vec![BTreeSet::from([0, 1]); members];
        for target in assign(Assignor::Range, &[count, count], &all, &Targets::new()) {
            let (one, other) = target.split_at(target.len() / 2);
            prop_assert!(one.iter().map(|it| it.1).eq(other.iter().map(|it| it.1)));
            prop_assert!((count / members..=count.div_ceil(members)).contains(&one.len()));
        }
    }
}
