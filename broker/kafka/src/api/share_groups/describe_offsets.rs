//! DescribeShareGroupOffsets, versions 0 and 1: each share-partition's start offset and, from version 1, its lag.
//!
//! Any broker can describe explicitly named partitions; only a request for all partitions needs the group's
//! coordinator. As in Kafka, a partition whose state is missing or unreadable has offset −1 and no error.

use std::sync::Arc;

use futures_util::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup as Asked;
use kafka_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as Group, DescribeShareGroupOffsetsResponsePartition as Partition,
    DescribeShareGroupOffsetsResponseTopic as Topic,
};
use kafka_protocol::messages::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;
use weir_coordinator::service::share::{MAX_CONCURRENT_STATES, persister};
use weir_coordinator::share::Key;
use weir_metrics::Limit;
use weir_network::connection::{Outcome, Request};

use super::check_feature;
use crate::api::Context;
use crate::api::group_response::{encode, without_client_id};
use crate::api::guard::{Authorizer, denial_message};
use crate::api::response_budget::{MAX_ITEMS, TOO_LARGE, check_count, weighted_count};

/// The first version with the lag.
const LAG_VERSION: i16 = 1;

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: DescribeShareGroupOffsetsRequest = or_close!(request.decode());
    let keys_of = |group: &Asked| {
        let topics = group.topics.iter().flatten();
        weighted_count(&group.group_id, topics.map(|topic| topic.partitions.len().max(1)).sum())
    };
    let count = body.groups.iter().map(keys_of).fold(0, usize::saturating_add);
    or_close!(check_count(&context.limits, count.max(body.groups.len())));
    let (context, header) = (Arc::clone(context), without_client_id(&request.header));
    let connection = request.connection;
    Outcome::later(async move {
        let mut budget = MAX_ITEMS;
        let mut groups = Vec::with_capacity(body.groups.len());
        for query in &body.groups {
            let mut topics = list_partitions(
                &context,
                context.authorizer_for(&connection, header.api),
                query,
                &mut budget,
            );
            if let Ok(topics) = &mut topics {
                load_offsets(
                    &context,
                    query.group_id.as_str(),
                    topics,
                    header.api_version >= LAG_VERSION,
                )
                .await;
            }
            let group = Group::default().with_group_id(query.group_id.clone());
            groups.push(match topics {
                Ok(topics) => group.with_topics(topics),
                // Kafka sends no message with this error.
                Err(error @ ResponseError::GroupAuthorizationFailed) => group.with_error_code(error.code()),
                Err(error) => group
                    .with_error_code(error.code())
                    .with_error_message(Some(error.to_string().into())),
            });
        }
        let failed = groups.iter().any(has_error);
        encode(
            &header,
            &DescribeShareGroupOffsetsResponse::default().with_groups(groups),
            failed,
        )
    })
}

fn has_error(group: &Group) -> bool {
    let mut partitions = group.topics.iter().flat_map(|topic| &topic.partitions);
    group.error_code != 0 || partitions.any(|partition| partition.error_code != 0)
}

/// Lists the partitions to describe, without offsets, and with unknown topics last. A request for all partitions is
/// charged to `budget`.
fn list_partitions(
    context: &Context,
    authorizer: Authorizer<'_>,
    query: &Asked,
    budget: &mut usize,
) -> Result<Vec<Topic>, ResponseError> {
    check_feature(context)?;
    authorizer.check_group(&query.group_id)?;
    let image = context.node.image();
    let topic = |name: TopicName, id: Uuid, indexes: &[i32]| {
        let unknown = |index: &i32| Partition::default().with_partition_index(*index).with_start_offset(-1);
        let topic = Topic::default().with_topic_name(name).with_topic_id(id);
        topic.with_partitions(indexes.iter().map(unknown).collect())
    };
    let mut topics = Vec::new();
    if let Some(named) = &query.topics {
        for it in named {
            let denied = authorizer.check_topic(&it.topic_name).err();
            let known = image.topic(&it.topic_name).filter(|_| denied.is_none());
            let mut topic = topic(
                it.topic_name.clone(),
                known.map_or(Uuid::nil(), |it| it.id),
                &it.partitions,
            );
            for partition in &mut topic.partitions {
                partition.error_code = denied.map_or(0, |error| error.code());
                partition.error_message = denied.map(|error| denial_message(error).to_string().into());
            }
            topics.push(topic);
        }
        topics.sort_by_key(|topic| topic.topic_id.is_nil());
    } else if *budget > 0 {
        let coordinator = context.coordinators.find(&query.group_id)?;
        for (id, indexes) in coordinator.read(|shard| shard.share_partitions(&query.group_id))? {
            if let Some(known) = image
                .topic_by_id(id)
                .filter(|known| authorizer.allows_topic(&known.name))
            {
                *budget = budget.saturating_sub(indexes.len());
                topics.push(topic(
                    StrBytes::from_string(known.name.to_string()).into(),
                    id,
                    &indexes,
                ));
            }
        }
    } else {
        context.limits.reached(Limit::Answer);
        return Err(TOO_LARGE);
    }
    Ok(topics)
}

async fn load_offsets(context: &Arc<Context>, group_id: &str, topics: &mut [Topic], with_lag: bool) {
    let group: Arc<str> = group_id.into();
    let mut wanted = Vec::new();
    for topic in topics.iter_mut().filter(|topic| !topic.topic_id.is_nil()) {
        wanted.extend(topic.partitions.iter_mut().map(|partition| (topic.topic_id, partition)));
    }
    for chunk in wanted.chunks_mut(MAX_CONCURRENT_STATES) {
        let mut pending = Vec::with_capacity(chunk.len());
        for (topic_id, partition) in chunk {
            let key = Key {
                group: Arc::clone(&group),
                topic_id: *topic_id,
                partition: partition.partition_index,
            };
            pending.push(describe(context, key, partition, with_lag));
        }
        join_all(pending).await;
    }
}

async fn describe(context: &Arc<Context>, key: Key, partition: &mut Partition, with_lag: bool) {
    let Ok(summary) = persister::summary(context, &key).await else {
        return;
    };
    // Kafka reports leader epoch 0 for a state that no leader has read.
    (partition.start_offset, partition.leader_epoch) = (summary.start_offset, summary.leader_epoch.max(0));
    if !with_lag || summary.start_offset == -1 || summary.delivery_complete_count == -1 {
        return;
    }
    match persister::end_offset(context, key.topic_id, key.partition).await {
        Ok(end) => {
            let behind = end.saturating_sub(summary.start_offset);
            partition.lag = behind.saturating_sub(summary.delivery_complete_count.into());
        }
        Err(refused) => {
            (partition.error_code, partition.error_message) = (refused.error.code(), Some(refused.message.into()))
        }
    }
}
