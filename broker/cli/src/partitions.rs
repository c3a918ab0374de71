//! Partitions as they are named on the command line, and their offsets.

use std::collections::{BTreeMap, BTreeSet};

use super::cluster_args::existing_topic;
use super::error::{ToolError, explain};
use super::output::OutputArgs;
use client::admin::{Disks, OffsetSpec, TopicPartition};
use client::{ClientError, Cluster, ErrorCode};

/// The partitions of `TOPIC` or `TOPIC:0,2`, of each topic given; each once, in order.
pub(super) async fn named_partitions(cluster: &Cluster, topics: &[String]) -> Result<Vec<TopicPartition>, ToolError> {
    let mut partitions = Vec::new();
    for text in topics {
        let (name, numbers) = match text.split_once(':') {
            Some((name, numbers)) => (name, Some(numbers)),
            None => (text.as_str(), None),
        };
        let topic = existing_topic(cluster, name).await?;
        let Some(numbers) = numbers else {
            partitions.extend(topic.partitions.iter().map(|it| (name.to_owned(), it.index)));
            continue;
        };
        for number in numbers.split(',') {
            let index: i32 = number
                .trim()
                .parse()
                .map_err(|_| ToolError::Usage(format!("{text}: {number:?} is not a partition number")))?;
            if !topic.partitions.iter().any(|it| it.index == index) {
                let count = topic.partitions.len();
                return Err(ToolError::Failed(format!(
                    "topic {name} has no partition {index}: it has {count}, numbered from 0"
                )));
            }
            partitions.push((name.to_owned(), index));
        }
    }
    partitions.sort_unstable();
    partitions.dedup();
    Ok(partitions)
}

/// The offsets of those partitions that tell them now. Why others do not is told on the side: a description without some
/// offsets is better than none.
pub(super) async fn offsets_at_hand(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
    output: &OutputArgs,
) -> Result<BTreeMap<TopicPartition, i64>, ToolError> {
    let asked: Vec<_> = partitions.iter().map(|partition| (partition.clone(), spec)).collect();
    let mut offsets = BTreeMap::new();
    let mut problems = BTreeSet::new();
    let mut troubles = None;
    for (partition, offset) in cluster.offsets_at_hand(&asked).await? {
        let problem = match offset {
            Ok(offset) => {
                offsets.extend(offset.map(|offset| (partition, offset)));
                continue;
            }
            Err(problem) => problem,
        };
        if problem.code() == Some(ErrorCode::KAFKA_STORAGE_ERROR) && troubles.is_none() {
            // Who cannot say more leaves it at the error.
            troubles = Some(cluster.disks().await.unwrap_or_default().troubles);
        }
        let trouble = troubles.as_ref().and_then(|troubles| troubles.get(&partition));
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
        output.tell(&format!("weir: {problem}"));
    }
    Ok(offsets)
}

/// Tells of brokers that say nothing of their disks, for which sizes are missing.
pub(super) fn tell_silent(disks: &Disks, output: &OutputArgs) {
    let problems: BTreeSet<String> = disks.silent.iter().map(|(_, problem)| explain(problem)).collect();
    for problem in problems {
        output.tell(&format!("weir: {problem}"));
    }
}
