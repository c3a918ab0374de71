//! Parses partition arguments, and fetches partition offsets.

use std::collections::{BTreeMap, BTreeSet};

use super::cluster_args::existing_topic;
use super::error::{ToolError, explain, failed};
use super::output::OutputArgs;
use client::admin::{Disks, IfDeleted, OffsetSpec, Topic, TopicPartition};
use client::{ClientError, Cluster, ErrorCode};

/// Resolves `TOPIC` and `TOPIC:0,2` arguments to a sorted list of distinct partitions.
pub(super) async fn resolve_partitions(cluster: &Cluster, topics: &[String]) -> Result<Vec<TopicPartition>, ToolError> {
    let mut partitions = Vec::new();
    for text in topics {
        let name = text.split_once(':').map_or(text.as_str(), |(name, _)| name);
        let topic = existing_topic(cluster, name).await?;
        let Some((_, numbers)) = text.split_once(':') else {
            partitions.extend(topic.partitions.iter().map(|it| (name.to_owned(), it.index)));
            continue;
        };
        for number in numbers.split(',') {
            let index: i32 = number
                .trim()
                .parse()
                .map_err(|_| ToolError::Usage(format!("{text}: {number:?} is not a partition number")))?;
            check_partition(&topic, index)?;
            partitions.push((name.to_owned(), index));
        }
    }
    partitions.sort_unstable();
    partitions.dedup();
    Ok(partitions)
}

/// Fetches offsets without retrying. Partitions that fail are reported on stderr and omitted, because partial output is
/// better than none.
pub(super) async fn available_offsets(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
    if_deleted: IfDeleted,
    output: &OutputArgs,
) -> Result<BTreeMap<TopicPartition, i64>, ToolError> {
    let mut offsets = BTreeMap::new();
    let mut problems = BTreeSet::new();
    let mut faults = None;
    let queries = offset_queries(partitions, spec);
    for (partition, offset) in cluster.offsets_by_partition(&queries, if_deleted).await? {
        let problem = match offset {
            Ok(offset) => {
                offsets.extend(offset.map(|offset| (partition, offset)));
                continue;
            }
            Err(problem) => problem,
        };
        if problem.code() == Some(ErrorCode::KAFKA_STORAGE_ERROR) && faults.is_none() {
            // If no details are available, report the original error.
            faults = Some(cluster.disks().await.unwrap_or_default().faults);
        }
        let trouble = faults.as_ref().and_then(|faults| faults.get(&partition));
        let problem = match trouble {
            Some(trouble) => ClientError::OutOfService {
                subject: format!("{}-{}", partition.0, partition.1),
                trouble: trouble.clone(),
            },
            None => problem,
        };
        problems.insert(explain(&problem));
    }
    for problem in problems {
        output.note(&format!("weir: {problem}"));
    }
    Ok(offsets)
}

/// Warns about brokers that did not describe their log directories, so that sizes are missing.
pub(super) fn warn_missing_sizes(disks: &Disks, output: &OutputArgs) {
    let problems: BTreeSet<String> = disks.silent.iter().map(|(_, problem)| explain(problem)).collect();
    for problem in problems {
        output.note(&format!("weir: {problem}"));
    }
}

/// Fails unless the topic has this partition.
pub(super) fn check_partition(topic: &Topic, index: i32) -> Result<(), ToolError> {
    let (name, count) = (&topic.name, topic.partitions.len());
    if topic.partitions.iter().any(|it| it.index == index) {
        return Ok(());
    }
    Err(failed!(
        "topic {name} has no partition {index}: it has {count}, numbered from 0"
    ))
}

pub(super) fn partitions_of(topic: &Topic) -> Vec<TopicPartition> {
    let indexes = topic.partitions.iter().map(|it| it.index);
    indexes.map(|index| (topic.name.clone(), index)).collect()
}

/// Asks for the same offset of each partition.
pub(super) fn offset_queries(partitions: &[TopicPartition], spec: OffsetSpec) -> Vec<(TopicPartition, OffsetSpec)> {
    partitions.iter().map(|partition| (partition.clone(), spec)).collect()
}
