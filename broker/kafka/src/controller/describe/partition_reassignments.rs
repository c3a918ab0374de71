//! ListPartitionReassignments (api key 46), version 0.

use kafka_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kafka_protocol::messages::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse};

use super::{broker_ids, topic_name};
use node::metadata::image::{Image, Topic};
use storage::journal::GroupId;

/// Lists the ongoing reassignments of the named partitions, or of all. Omits unknown partitions and tie-breakers.
pub fn list_partition_reassignments(
    image: &Image,
    request: &ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let topics: Vec<_> = match &request.topics {
        Some(topics) => topics
            .iter()
            .filter_map(|requested| {
                reassignments(
                    image,
                    image.topic(&requested.name)?,
                    requested.partition_indexes.iter().copied(),
                )
            })
            .collect(),
        None => image
            .topics()
            .filter_map(|topic| reassignments(image, topic, (0i32..).take(topic.partitions.len())))
            .collect(),
    };
    ListPartitionReassignmentsResponse::default()
        .with_error_message(None)
        .with_topics(topics)
}

fn reassignments(image: &Image, topic: &Topic, indexes: impl Iterator<Item = i32>) -> Option<OngoingTopicReassignment> {
    let ongoing = |index: i32| {
        let change = image.listed_change(GroupId::new(topic.id, index))?;
        Some(
            OngoingPartitionReassignment::default()
                .with_partition_index(index)
                .with_replicas(broker_ids(&change.replicas))
                .with_adding_replicas(broker_ids(&change.adding))
                .with_removing_replicas(broker_ids(&change.removing)),
        )
    };
    let partitions: Vec<_> = indexes.filter_map(ongoing).collect();
    (!partitions.is_empty()).then(|| {
        OngoingTopicReassignment::default()
            .with_name(topic_name(&topic.name))
            .with_partitions(partitions)
    })
}
