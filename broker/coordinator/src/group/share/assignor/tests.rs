use uuid::Uuid;

use super::spread;
use crate::group::topics::TopicPartition;

fn pool(partitions: usize) -> Vec<TopicPartition> {
    (0..partitions as i32).map(|index| (Uuid::nil(), index)).collect()
}

/// Shares a pool, and checks what holds for every assignment.
fn checked(partitions: usize, before: &[Vec<TopicPartition>]) -> Vec<Vec<TopicPartition>> {
    let had: Vec<&[TopicPartition]> = before.iter().map(Vec::as_slice).collect();
    let mut shares = spread(&pool(partitions), &had);
    let story = format!("{partitions} partitions, {before:?} became {shares:?}");
    let sizes = || shares.iter().map(Vec::len);
    let (least, most) = (sizes().min().unwrap(), sizes().max().unwrap());
    assert!(least >= 1 && most <= least + 1, "{story}");
    let sharing = before.len().div_ceil(partitions);
    assert_eq!(sizes().sum::<usize>(), sharing * partitions, "{story}");
    for partition in pool(partitions) {
        let readers = shares.iter().filter(|share| share.contains(&partition));
        assert_eq!(readers.count(), sharing, "{story}");
    }
    shares.iter_mut().for_each(|share| share.sort_unstable());
    shares
}

#[test]
fn any_pool_is_shared_evenly_whatever_it_was_before() {
    for (partitions, members) in (1..9).flat_map(|partitions| (1..14).map(move |members| (partitions, members))) {
        let first = checked(partitions, &vec![Vec::new(); members]);
        assert_eq!(checked(partitions, &first), first, "nothing moves without a reason");
        for (partitions, members) in (1..9).flat_map(|partitions| (1..14).map(move |members| (partitions, members))) {
            let mut before: Vec<_> = first.iter().rev().cloned().collect();
            before.resize(members, Vec::new());
            checked(partitions, &before);
        }
    }
}

#[test]
fn a_new_member_takes_its_share_and_nothing_else_moves() {
    let mut before = checked(12, &vec![Vec::new(); 3]);
    before.push(Vec::new());
    let after = checked(12, &before);
    for member in 0..3 {
        assert!(after[member].iter().all(|partition| before[member].contains(partition)));
    }
}
