//! AlterReplicaLogDirs, versions 1 and 2 (KIP-113): moves replicas between a broker's log directories. Responds after
//! the requested move is recorded durably; DescribeLogDirs reports its progress. Naming a replica's current directory
//! cancels its move, even if that directory is cordoned.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, TopicName};
use node::Node;
use node::dirs::MoveError;
use storage::journal::GroupId;
use weir_network::connection::{Outcome, Request};

use super::response_budget::check_count;
use super::{Context, reply};

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: AlterReplicaLogDirsRequest = or_close!(request.decode());
    let topics = || body.dirs.iter().flat_map(|dir| &dir.topics);
    or_close!(check_count(
        &context.limits,
        topics().map(|topic| 1 + topic.partitions.len()).sum()
    ));
    if context.node.log_dirs().len() == 1 {
        return alter(&context.node, &request, &body);
    }
    let node = context.node.clone();
    // `alter` blocks on a journal write.
    Outcome::later(async move {
        let altered = tokio::task::spawn_blocking(move || alter(&node, &request, &body)).await;
        altered.unwrap_or_else(|error| Outcome::Close(error.to_string().into()))
    })
}

fn alter(node: &Node, request: &Request, body: &AlterReplicaLogDirsRequest) -> Outcome {
    // If a partition is named more than once, the last directory wins, as in Kafka.
    let mut requested = BTreeMap::new();
    // Paths must match those of DescribeLogDirs exactly, as in Kafka.
    let log_dirs: Vec<_> = node.log_dirs().iter().map(|dir| (dir.whole_path(), dir)).collect();
    for dir in &body.dirs {
        let named = log_dirs.iter().find(|(path, _)| path.as_os_str() == &*dir.path);
        let to = named.map(|(_, dir)| *dir);
        for topic in &dir.topics {
            requested.extend(topic.partitions.iter().map(|&index| ((&topic.name, index), to)));
        }
    }
    let mut results: BTreeMap<&TopicName, BTreeMap<i32, i16>> = BTreeMap::new();
    let mut record = |(name, index), error: Option<ResponseError>| {
        let code = error.map_or(0, |error| error.code());
        results.entry(name).or_default().insert(index, code);
    };
    let (mut names, mut moves) = (Vec::new(), Vec::new());
    let (image, single_dir) = (node.image().clone(), node.log_dirs().len() == 1);
    for ((name, partition), to) in requested {
        let group = image.topic(name).map(|topic| GroupId::new(topic.id, partition));
        let unknown = ResponseError::UnknownTopicOrPartition;
        match (to, group.filter(|group| image.partition(*group).is_some())) {
            (None, _) => record((name, partition), Some(ResponseError::LogDirNotFound)),
            _ if single_dir => record(
                (name, partition),
                node.topics().partition(name, partition).is_none().then_some(unknown),
            ),
            (_, None) => record((name, partition), Some(unknown)),
            (Some(to), Some(group)) => {
                names.push((name, partition));
                moves.push((group, to.clone()));
            }
        }
    }
    if !moves.is_empty() {
        for (name, moved) in names.into_iter().zip(node.move_partitions(&moves)) {
            record(name, moved.err().map(error_of));
        }
    }
    let failed = results.values().flat_map(BTreeMap::values).any(|error| *error != 0);
    let results = results.into_iter().map(|(name, partitions)| {
        let partitions = partitions.into_iter().map(|(index, error)| {
            AlterReplicaLogDirPartitionResult::default()
                .with_partition_index(index)
                .with_error_code(error)
        });
        AlterReplicaLogDirTopicResult::default()
            .with_topic_name(name.clone())
            .with_partitions(partitions.collect())
    });
    let response = AlterReplicaLogDirsResponse::default().with_results(results.collect());
    reply(request, &response, failed)
}

fn error_of(error: MoveError) -> ResponseError {
    match error {
        // Kafka's tool retries until the reassignment has created the replica on this broker.
        MoveError::NotHere => ResponseError::ReplicaNotAvailable,
        MoveError::Cordoned => ResponseError::InvalidReplicaAssignment,
        MoveError::Storage => ResponseError::KafkaStorageError,
    }
}

#[cfg(test)]
mod tests;
