//! The assignor `simple`: who is to read what.
//!
//! Where all members subscribe to the same topics their partitions are one pool; else each topic is one, for its subscribers.
//! Invariants of a pool: each partition has as many members as any other, the fewest that leave no member idle; no member has two
//! partitions more than another; members keep what they had as far as these allow.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use node::metadata::image::Image;
use storage::planted::{Bug, is_planted};

use super::group::ShareGroup;
use super::member::Member;
use crate::group::topics::TopicPartition;

/// As ShareGroupDescribe says it.
pub(super) const NAME: &str = "simple";

/// The partitions of a topic that can be assigned, in order: it is there, and they have a state.
pub(super) fn assignable(group: &ShareGroup, topic: &str, image: &Image) -> impl Iterator<Item = TopicPartition> {
    let id = image.topic(topic).map(|topic| topic.id);
    let states = group.states();
    let too_early = |id| {
        states
            .initializing
            .get(&id)
            .filter(|_| is_planted(Bug::ShareAssignedWithoutState))
    };
    let listed = id.and_then(|id| Some((id, states.initialized.get(&id).or_else(|| too_early(id))?)));
    listed
        .into_iter()
        .flat_map(|(id, listed)| listed.partitions.iter().map(move |&index| (id, index)))
}

/// Those of all subscribed topics, in order.
pub(super) fn all_assignable(group: &ShareGroup, image: &Image) -> Vec<TopicPartition> {
    let all = group.topics().flat_map(|topic| assignable(group, topic, image));
    let mut all: Vec<_> = all.collect();
    all.sort_unstable();
    all
}

/// Assigns the group: the members whose targets change, and their new ones.
pub(super) fn changed_targets(group: &ShareGroup, image: &Image) -> Vec<(Arc<str>, Vec<TopicPartition>)> {
    let members: Vec<&Member> = group.members().collect();
    let mut targets = vec![Vec::new(); members.len()];
    if group.is_homogeneous() {
        let before: Vec<&[TopicPartition]> = members.iter().map(|member| &member.target[..]).collect();
        targets = spread(&all_assignable(group, image), &before);
    } else {
        for topic in group.topics() {
            let pool: Vec<_> = assignable(group, topic, image).collect();
            let Some(&(id, _)) = pool.first() else { continue };
            let mut subscribers: Vec<usize> = (0..members.len())
                .filter(|&place| members[place].profile.subscribes_to(topic))
                .collect();
            // What does not come out even goes to those who have least of other topics.
            subscribers.sort_by_key(|&place| targets[place].len());
            let of_topic = |&place: &usize| {
                let target = &members[place].target;
                &target[target.partition_point(|it| it.0 < id)..target.partition_point(|it| it.0 <= id)]
            };
            let before: Vec<_> = subscribers.iter().map(of_topic).collect();
            for (place, share) in subscribers.into_iter().zip(spread(&pool, &before)) {
                targets[place].extend(share);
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

/// Shares an ordered pool among members who had these partitions. Those who come first get what does not come out even.
fn spread(pool: &[TopicPartition], before: &[&[TopicPartition]]) -> Vec<Vec<TopicPartition>> {
    let mut shares: Vec<Vec<TopicPartition>> = vec![Vec::new(); before.len()];
    if pool.is_empty() || before.is_empty() {
        return shares;
    }
    let sharing = before.len().div_ceil(pool.len());
    let (least, mut extras) = (sharing * pool.len() / before.len(), sharing * pool.len() % before.len());
    // How many more members each partition needs.
    let mut open = vec![sharing; pool.len()];
    let mut unseen: Vec<_> = before.iter().map(|had| had.iter()).collect();
    let mut keep_one = |member: usize| {
        let mut places = unseen[member].by_ref().filter_map(|had| pool.binary_search(had).ok());
        let place = places.find(|&place| open[place] > 0)?;
        open[place] -= 1;
        Some(pool[place])
    };
    for (member, share) in shares.iter_mut().enumerate() {
        share.extend(std::iter::from_fn(|| keep_one(member)).take(least));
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
    // Where partitions are shared `least` is 1, so nobody gets one twice here.
    for share in &mut shares {
        share.extend(free.by_ref().take(least.saturating_sub(share.len())));
    }
    for partition in free {
        let may_take = |share: &&mut Vec<_>| share.len() == least && (sharing == 1 || !share.contains(&partition));
        let taker = shares.iter_mut().find(may_take);
        let taker = taker.expect("more members are without an extra than share a partition");
        taker.push(partition);
    }
    shares
}
