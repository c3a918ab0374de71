use uuid::Uuid;

use super::distribute_partitions;
use crate::group::topics::TopicPartition;

fn pool(partitions: usize) -> Vec<TopicPartition> {
    (0..partitions as i32).map(|index| (Uuid::nil(), index)).collect()
}

/// Assigns a pool and checks the assignor's invariants.
fn assign_checked(partitions: usize, before: &[Vec<TopicPartition>]) -> Vec<Vec<TopicPartition>> {
    let previous: Vec<&[TopicPartition]> = before.iter().map(Vec::as_slice).collect();
    let mut shares = distribute_partitions(&pool(partitions), &previous);
    let context = format!("{partitions} partitions, {before:?} became {shares:?}");
    let sizes = || shares.iter().map(Vec::len);
    let (min, max) = (sizes().min().unwrap(), sizes().max().unwrap());
    assert!(min >= 1 && max <= min + 1, "{context}");
    let sharing = before.len().div_ceil(partitions);
    assert_eq!(sizes().sum::<usize>(), sharing * partitions, "{context}");
    for partition in pool(partitions) {
        let readers = shares.iter().filter(|share| share.contains(&partition));
        assert_eq!(readers.count(), sharing, "{context}");
    }
    shares.iter_mut().for_each(|share| share.sort_unstable());
    shares
}

#[test]
fn assignment_is_balanced_from_any_previous_assignment() {
    for (partitions, members) in (1..9).flat_map(|partitions| (1..14).map(move |members| (partitions, members))) {
        let first = assign_checked(partitions, &vec![Vec::new(); members]);
        assert_eq!(
            assign_checked(partitions, &first),
            first,
            "nothing moves without a reason"
        );
        for (partitions, members) in (1..9).flat_map(|partitions| (1..14).map(move |members| (partitions, members))) {
            let mut before: Vec<_> = first.iter().rev().cloned().collect();
            before.resize(members, Vec::new());
            assign_checked(partitions, &before);
        }
    }
}

#[test]
fn join_moves_partitions_only_to_new_member() {
    let mut before = assign_checked(12, &vec![Vec::new(); 3]);
    before.push(Vec::new());
    let after = assign_checked(12, &before);
    for member in 0..3 {
        assert!(after[member].iter().all(|partition| before[member].contains(partition)));
    }
}
