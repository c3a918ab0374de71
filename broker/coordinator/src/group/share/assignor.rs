//! The `simple` assignor of share groups.
//!
//! With homogeneous subscriptions all partitions form one pool; otherwise each topic is a pool for its subscribers.
//! Within a pool: all partitions have the same number of members, the minimum that leaves no member idle; members'
//! partition counts differ by at most one; and members keep their previous partitions as far as possible.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use node::metadata::image::Image;

use super::group::ShareGroup;
use super::member::Member;
use crate::group::topics::TopicPartition;

/// The assignor name in ShareGroupDescribe.
pub(super) const NAME: &str = "simple";

/// Returns the partitions of an existing topic whose share state is initialized, sorted.
pub(super) fn assignable_partitions(
    group: &ShareGroup,
    topic: &str,
    image: &Image,
) -> impl Iterator<Item = TopicPartition> {
    let id = image.topic(topic).map(|topic| topic.id);
    let states = group.state_partitions();
    let listed = id.and_then(|id| Some((id, states.initialized.get(&id)?)));
    listed
        .into_iter()
        .flat_map(|(id, listed)| listed.partitions.iter().map(move |&index| (id, index)))
}

/// Returns the assignable partitions of all subscribed topics, sorted.
pub(super) fn all_assignable_partitions(group: &ShareGroup, image: &Image) -> Vec<TopicPartition> {
    let all = group
        .topics()
        .flat_map(|topic| assignable_partitions(group, topic, image));
    let mut all: Vec<_> = all.collect();
    all.sort_unstable();
    all
}

/// Runs the assignor and returns the target assignments that changed, by member id.
pub(super) fn changed_targets(group: &ShareGroup, image: &Image) -> Vec<(Arc<str>, Vec<TopicPartition>)> {
    let members: Vec<&Member> = group.members().collect();
    let mut targets = vec![Vec::new(); members.len()];
    if group.is_homogeneous() {
        let before: Vec<&[TopicPartition]> = members.iter().map(|member| &member.target[..]).collect();
        targets = distribute_partitions(&all_assignable_partitions(group, image), &before);
    } else {
        for topic in group.topics() {
            let pool: Vec<_> = assignable_partitions(group, topic, image).collect();
            let Some(&(id, _)) = pool.first() else { continue };
            let mut subscribers: Vec<usize> = (0..members.len())
                .filter(|&index| members[index].profile.subscribes_to(topic))
                .collect();
            // The remainder goes to the members with the fewest partitions of other topics.
            subscribers.sort_by_key(|&index| targets[index].len());
            let of_topic = |&index: &usize| {
                let target = &members[index].target;
                &target[target.partition_point(|it| it.0 < id)..target.partition_point(|it| it.0 <= id)]
            };
            let before: Vec<_> = subscribers.iter().map(of_topic).collect();
            for (index, share) in subscribers.into_iter().zip(distribute_partitions(&pool, &before)) {
                targets[index].extend(share);
            }
        }
    }
    targets.iter_mut().for_each(|target| target.sort_unstable());
    let changed = members.into_iter().zip(targets);
    changed
        .filter(|(member, target)| member.target != *target)
        .map(|(member, target)| (Arc::clone(&member.id), target))
        .collect()
}

/// Distributes a sorted pool among members with these `previous` assignments. Earlier members get the remainder.
fn distribute_partitions(pool: &[TopicPartition], previous: &[&[TopicPartition]]) -> Vec<Vec<TopicPartition>> {
    let mut shares: Vec<Vec<TopicPartition>> = vec![Vec::new(); previous.len()];
    if pool.is_empty() || previous.is_empty() {
        return shares;
    }
    let sharing = previous.len().div_ceil(pool.len());
    let (min, mut extras) = (
        sharing * pool.len() / previous.len(),
        sharing * pool.len() % previous.len(),
    );
    // How many more members each partition needs.
    let mut open = vec![sharing; pool.len()];
    let mut unseen: Vec<_> = previous.iter().map(|old| old.iter()).collect();
    let mut keep_one = |member: usize| {
        let mut indexes = unseen[member].by_ref().filter_map(|old| pool.binary_search(old).ok());
        let index = indexes.find(|&index| open[index] > 0)?;
        open[index] -= 1;
        Some(pool[index])
    };
    for (member, share) in shares.iter_mut().enumerate() {
        share.extend(std::iter::from_fn(|| keep_one(member)).take(min));
    }
    for (member, share) in shares.iter_mut().enumerate() {
        if extras > 0
            && let Some(kept) = keep_one(member)
        {
            share.push(kept);
            extras -= 1;
        }
    }
    let free = pool.iter().zip(open);
    let mut free = free.flat_map(|(&partition, open)| std::iter::repeat_n(partition, open));
    // If partitions are shared, `min` is 1, so no member gets a partition twice here.
    for share in &mut shares {
        share.extend(free.by_ref().take(min.saturating_sub(share.len())));
    }
    for partition in free {
        let may_take = |share: &&mut Vec<_>| share.len() == min && (sharing == 1 || !share.contains(&partition));
        let taker = shares.iter_mut().find(may_take);
        let taker = taker.expect("a member with the minimum count lacks this partition");
        taker.push(partition);
    }
    shares
}
