//! The `range` and `roundrobin` partition assignors, which nearly all consumers support.

use std::collections::BTreeMap;

use crate::admin::TopicPartition;

/// In order of preference.
pub(super) const ASSIGNORS: [&str; 2] = ["range", "roundrobin"];

/// Assigns each partition to one subscriber of its topic. `partitions` has the partition count of each topic. The
/// result has an entry for every member.
pub(super) fn assign(
    assignor: &str,
    subscriptions: &BTreeMap<String, Vec<String>>,
    partitions: &BTreeMap<String, i32>,
) -> BTreeMap<String, Vec<TopicPartition>> {
    let mut assigned: BTreeMap<String, Vec<TopicPartition>> = subscriptions
        .keys()
        .map(|member| (member.clone(), Vec::new()))
        .collect();
    let mut give = |member: &str, partition| {
        if let Some(mine) = assigned.get_mut(member) {
            mine.push(partition);
        }
    };
    let mut next = 0;
    for (topic, count) in partitions {
        let members: Vec<&str> = subscriptions
            .iter()
            .filter(|(_, topics)| topics.contains(topic))
            .map(|(member, _)| member.as_str())
            .collect();
        let (Ok(count), Some(_)) = (usize::try_from(*count), members.first()) else {
            continue;
        };
        for (index, partition) in (0..).zip(0..count) {
            let owner = match assignor {
                "roundrobin" => {
                    next += 1;
                    (next - 1) % members.len()
                }
                // If the division is uneven, the first members get one extra partition.
                _ => {
                    let (share, rest) = (count / members.len(), count % members.len());
                    let large = rest * (share + 1);
                    match partition < large {
                        true => partition / (share + 1),
                        false => rest + (partition - large) / share.max(1),
                    }
                }
            };
            give(members[owner], (topic.clone(), index));
        }
    }
    assigned
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assignments(assignor: &str, wanted: &[(&str, &[&str])], partitions: &[(&str, i32)]) -> Vec<String> {
        let wanted = wanted.iter().map(|(member, topics)| {
            let topics = topics.iter().map(|topic| (*topic).to_owned());
            ((*member).to_owned(), topics.collect())
        });
        let partitions = partitions.iter().map(|(topic, count)| ((*topic).to_owned(), *count));
        let assigned = assign(assignor, &wanted.collect(), &partitions.collect());
        let line = |(member, mine): (String, Vec<TopicPartition>)| {
            let mine: Vec<String> = mine.iter().map(|(topic, index)| format!("{topic}{index}")).collect();
            format!("{member}: {}", mine.join(" "))
        };
        assigned.into_iter().map(line).collect()
    }

    #[test]
    fn range_assignment_matches_java() {
        let both: &[&str] = &["t", "u"];
        assert_eq!(
            assignments("range", &[("a", both), ("b", both)], &[("t", 3), ("u", 3)]),
            ["a: t0 t1 u0 u1", "b: t2 u2"]
        );
        assert_eq!(
            assignments(
                "range",
                &[("a", both), ("b", &["u"]), ("c", &["x"])],
                &[("t", 1), ("u", 5), ("x", 0)]
            ),
            ["a: t0 u0 u1 u2", "b: u3 u4", "c: "]
        );
        assert_eq!(
            assignments("range", &[("a", both), ("b", both)], &[("t", 1)]),
            ["a: t0", "b: "]
        );
    }

    #[test]
    fn round_robin_alternates_across_topics() {
        let both: &[&str] = &["t", "u"];
        assert_eq!(
            assignments("roundrobin", &[("a", both), ("b", both)], &[("t", 3), ("u", 3)]),
            ["a: t0 t2 u1", "b: t1 u0 u2"]
        );
    }
}
