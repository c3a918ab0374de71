//! Writes markers into the partitions that this node leads.
//!
//! Invariant: a marker is said to be written when it is committed and, whatever `write.caching` says, synced here. Its coordinator
//! forgets the transaction then: were the marker lost, nobody would write it again.

use std::sync::Arc;
use std::time::Duration;

use consensus::{AppendError, BatchEnd};
use futures_util::future::join_all;
use kafka_protocol::ResponseError;
use node::metadata::topic_name::{CONSUMER_OFFSETS_TOPIC, is_internal_topic};
use node::{Commit, Committed, Located, RowCheck, TopicKey};
use weir_coordinator::codec::write_txn_markers::Markers;
use weir_coordinator::coordinator::Answer;
use weir_coordinator::error_codes::{of_append, unless_deleted};
use weir_coordinator::group::Response;

use crate::api::Context;
use crate::api::synced::until_synced;

/// So long a marker may take.
const WRITTEN_WITHIN: Duration = Duration::from_secs(5);

/// A marker that is appended.
enum UnderWay {
    Records(Commit, BatchEnd),
    /// The groups' coordinator has pending offsets to end with it.
    Offsets(Answer),
    /// The partition is a link's copy, and has taken no batch of the transaction. A marker would take an offset of the source's.
    Needless,
}

/// Appends a marker to each partition at once; their results come later, in the same order.
pub(super) fn write(
    context: &Context,
    markers: &Markers,
) -> impl Future<Output = Vec<Result<(), ResponseError>>> + use<> {
    let append = |(topic, index): &(Arc<str>, i32)| append(context, markers, topic, *index);
    let appended: Vec<_> = markers.partitions.iter().map(append).collect();
    join_all(appended.into_iter().map(|appended| async move {
        let written = tokio::time::timeout(WRITTEN_WITHIN, written(appended?)).await;
        written.unwrap_or(Err(ResponseError::RequestTimedOut))
    }))
}

fn append(context: &Context, markers: &Markers, topic: &str, index: i32) -> Result<UnderWay, ResponseError> {
    let (marker, bumps_epoch) = (markers.marker, markers.bumps_epoch);
    let decided_ms = markers.decided_ms.unwrap_or_else(|| context.node.clock().wall_ms());
    let locator = context.node.locator();
    let Located::Here(partition) = locator.find(TopicKey::Name(topic), index) else {
        return Err(ResponseError::UnknownTopicOrPartition);
    };
    if topic == CONSUMER_OFFSETS_TOPIC {
        let coordinator = context.coordinators.groups.of_partition(index);
        let answer = coordinator.and_then(|coordinator| {
            let written =
                coordinator.call(|shard, token, now| shard.write_marker(token, marker, bumps_epoch, decided_ms, now));
            written.ok()
        });
        return answer.map(UnderWay::Offsets).ok_or(ResponseError::NotLeaderOrFollower);
    }
    if is_internal_topic(topic) {
        return Err(ResponseError::InvalidTopicException);
    }
    if partition.leader_epoch().is_some() && partition.lacks_replicas() {
        return Err(ResponseError::NotEnoughReplicas);
    }
    // The marker may be the first batch of a table that was recreated or recovered while its transaction was open.
    let skipped = match partition.settings().row_check {
        RowCheck::None => Ok(()),
        _ => tables::skip_reused_offsets(&context.node, partition),
    };
    match skipped.and_then(|()| {
        context
            .node
            .append_marker_of(partition, marker, bumps_epoch, decided_ms)
    }) {
        Ok(appended) => Ok(UnderWay::Records(
            Commit::new(partition.clone(), appended.end()),
            appended.end(),
        )),
        Err(AppendError::Linked(_)) if partition.leader_epoch().is_some() => Ok(UnderWay::Needless),
        Err(AppendError::Linked(_)) => Err(ResponseError::NotLeaderOrFollower),
        Err(error) => Err(unless_deleted(of_append(&error), &context.node, partition.id.topic_id)),
    }
}

async fn written(marker: UnderWay) -> Result<(), ResponseError> {
    match marker {
        UnderWay::Records(commit, end) => {
            let partition = commit.partition().clone();
            match commit.done().await {
                Committed::Yes => until_synced(&partition, end).await,
                Committed::Never => Err(ResponseError::KafkaStorageError),
                Committed::Overruled => Err(ResponseError::NotLeaderOrFollower),
                Committed::Unknown => Err(ResponseError::RequestTimedOut),
            }
        }
        UnderWay::Needless => Ok(()),
        UnderWay::Offsets(answer) => match answer.await {
            Ok(Response::Marker(Err(ResponseError::NotCoordinator | ResponseError::CoordinatorLoadInProgress)))
            | Err(_) => Err(ResponseError::NotLeaderOrFollower),
            Ok(Response::Marker(result)) => result,
            Ok(other) => unreachable!("a marker is not answered by {other:?}"),
        },
    }
}
