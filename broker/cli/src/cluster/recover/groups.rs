//! Rewinds consumer groups whose committed offsets are past the log end after a recovery. They would otherwise skip new
//! records.

use std::collections::BTreeMap;

use client::admin::{Committed, TopicPartition};
use client::{ClientError, Cluster};
use model::WatchPlace;

/// Resets those groups to the recovered `ends`. Returns one message per offset that cannot be reset.
pub(super) async fn rewind_offsets(
    cluster: &Cluster,
    ends: &BTreeMap<TopicPartition, i64>,
) -> Result<Vec<String>, ClientError> {
    let mut lines = Vec::new();
    for group in cluster.groups().await? {
        if group.kind.is_some_and(|kind| kind.eq_ignore_ascii_case("share")) {
            continue;
        }
        let name = group.name;
        let targets = rewind_targets(&cluster.committed(&name).await?, ends);
        if targets.is_empty() {
            continue;
        }
        let outcomes = cluster.commit(&name, &targets).await?;
        for (at @ (topic, index), end) in &targets {
            match outcomes.get(at) {
                Some(Ok(())) => eprintln!("weir: reset group {name} to offset {end} of {topic}-{index}"),
                _ => lines.push(format!(
                    "group {name} may skip records of {topic}-{index}: stop its members, then reset it to offset {end} with `weir \
                     group reset`"
                )),
            }
        }
    }
    Ok(lines)
}

/// Returns the new offset of each partition whose committed offset is past its end. Skips table watchers, which detect
/// the loss and restart.
fn rewind_targets(
    committed: &BTreeMap<TopicPartition, Committed>,
    ends: &BTreeMap<TopicPartition, i64>,
) -> BTreeMap<TopicPartition, i64> {
    let is_beyond = |at: &TopicPartition, end: i64| {
        let committed = committed.get(at);
        committed.is_some_and(|it| it.offset > end && WatchPlace::noted([(0, it.metadata.as_str())]).is_none())
    };
    let beyond = ends.iter().filter(|(at, end)| is_beyond(at, **end));
    beyond.map(|(at, end)| (at.clone(), *end)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rewinds_only_consumers_past_recovered_end() {
        let at = |index: i32| ("t".to_owned(), index);
        let committed = [(11, ""), (10, ""), (11, "weir-watch 002f-5"), (11, "")]
            .into_iter()
            .zip(0..);
        let committed = committed.map(|((offset, metadata), index)| {
            let metadata = metadata.to_owned();
            (at(index), Committed { offset, metadata })
        });
        let ends = [0, 1, 2, 4].map(|index| (at(index), 10)).into();
        assert_eq!(rewind_targets(&committed.collect(), &ends), [(at(0), 10)].into());
    }
}
