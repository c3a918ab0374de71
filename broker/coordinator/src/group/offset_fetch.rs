//! OffsetFetch, versions 1–10, one group at a time (Kafka: `OffsetMetadataManager.fetchOffsets`, `fetchAllOffsets`).
//!
//! Returns committed offsets. With `require_stable`, the response waits for pending commits, so that it reflects all
//! earlier ones, and a partition with a pending transactional offset gets UNSTABLE_OFFSET_COMMIT. A missing group or
//! offset is not an error and returns offset −1.
//!
//! Member id and epoch (version 9) apply only to consumer and streams groups. An offset committed for a deleted topic,
//! or for a different topic id than the requested one, is not returned.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use kafka_protocol::protocol::StrBytes;

use super::appends::Waiter;
use super::group_entry::Kind;
use super::offsets::{CommittedOffset, PartitionOffsets};
use super::runtime::{Now, Response, Token, str_bytes};
use super::shard::Shard;

/// Approximate encoded size of a partition, or of a topic excluding its name, in a response.
const ENCODED_ENTRY_BYTES: usize = 24;
const NO_OFFSET: i64 = -1;
const NO_LEADER_EPOCH: i32 = -1;

impl Shard {
    /// Handles one group of an OffsetFetch. If `topics` is `None`, returns all of the group's offsets.
    pub fn offset_fetch(&mut self, token: Token, request: &OffsetFetchRequestGroup, require_stable: bool, now: Now) {
        self.runtime.now = now;
        let group = self.groups.get(&*request.group_id.0);
        let checked = match group.map(|group| &group.kind) {
            Some(Kind::Consumer(consumer)) => consumer.check_fetch(request),
            Some(Kind::Streams(streams)) => streams.check_fetch(request),
            _ => Ok(()),
        };
        if let Err(error) = checked {
            return self
                .runtime
                .respond(token, Response::OffsetFetch(error_response(request, error)));
        }
        if let Some(append) = group.and_then(|group| group.offsets_append).filter(|_| require_stable)
            && let Some(append) = self.runtime.appends.get_mut(append)
            && append.timer.is_some()
        {
            append.waiters.push(Waiter::OffsetFetch {
                token,
                request: request.clone(),
            });
            return;
        }
        let is_pending =
            require_stable && group.is_some_and(|group| self.runtime.appends.is_pending(group.offsets_append));
        let response = if is_pending {
            // The pending commit has already timed out, and its outcome is unknown.
            error_response(request, ResponseError::NotCoordinator)
        } else {
            self.fetch_offsets(request, require_stable)
        };
        self.runtime.respond(token, Response::OffsetFetch(response));
    }

    /// Estimates the memory needed to build and encode one group's response.
    pub fn offset_fetch_bytes(&self, request: &OffsetFetchRequestGroup) -> usize {
        const BYTES_PER_PARTITION: usize = size_of::<OffsetFetchResponsePartitions>() + ENCODED_ENTRY_BYTES;
        const BYTES_PER_TOPIC: usize = size_of::<OffsetFetchResponseTopics>() + ENCODED_ENTRY_BYTES;
        let offsets = self.groups.get(&*request.group_id.0).map(|group| &group.offsets);
        // The metadata exists twice: in the response struct and in its encoding.
        let metadata = |offset: &CommittedOffset| 2 * offset.metadata.len();
        let named_topic_bytes = |topic: &OffsetFetchRequestTopics| {
            let partitions = topic.partition_indexes.iter().map(|&partition| {
                let offset = offsets.and_then(|offsets| offsets.get(&topic.name, partition));
                BYTES_PER_PARTITION + offset.map_or(0, metadata)
            });
            BYTES_PER_TOPIC + topic.name.len() + partitions.sum::<usize>()
        };
        let whole_topic_bytes = |(name, partitions): (&Arc<str>, &PartitionOffsets)| {
            let metadata: usize = partitions.iter().map(|(_, offset)| metadata(offset)).sum();
            BYTES_PER_TOPIC + 2 * name.len() + partitions.len() * BYTES_PER_PARTITION + metadata
        };
        let topics: usize = match &request.topics {
            Some(topics) => topics.iter().map(named_topic_bytes).sum(),
            None => offsets
                .into_iter()
                .flat_map(|it| it.topics())
                .map(whole_topic_bytes)
                .sum(),
        };
        size_of::<OffsetFetchResponseGroup>() + request.group_id.len() + topics
    }

    pub(super) fn fetch_offsets(
        &self,
        request: &OffsetFetchRequestGroup,
        require_stable: bool,
    ) -> OffsetFetchResponseGroup {
        let offsets = self.groups.get(&*request.group_id.0).map(|group| &group.offsets);
        let mut topics: Vec<OffsetFetchResponseTopics> = match &request.topics {
            Some(topics) => topics
                .iter()
                .map(|topic| {
                    let fetch = |partition: &i32| {
                        let offset = offsets.and_then(|offsets| offsets.get(&topic.name, *partition));
                        let is_other = |offset: &&CommittedOffset| {
                            !offset.topic_id.is_nil() && !topic.topic_id.is_nil() && offset.topic_id != topic.topic_id
                        };
                        partition_response(
                            *partition,
                            offset.filter(|offset| !is_other(offset) && self.is_visible(offset)),
                        )
                    };
                    OffsetFetchResponseTopics::default()
                        .with_name(topic.name.clone())
                        .with_topic_id(topic.topic_id)
                        .with_partitions(topic.partition_indexes.iter().map(fetch).collect())
                })
                .collect(),
            None => offsets
                .into_iter()
                .flat_map(|offsets| offsets.topics())
                .map(|(name, all)| self.topic_response(name, all))
                .filter(|topic| !topic.partitions.is_empty())
                .collect(),
        };
        let pending = self.groups.get(&*request.group_id.0).map(|group| &group.pending);
        if let Some(pending) = pending.filter(|pending| require_stable && !pending.is_empty()) {
            for topic in &mut topics {
                let partitions = topic.partitions.iter_mut();
                for unstable in partitions.filter(|it| pending.contains(&topic.name, it.partition_index)) {
                    let error = ResponseError::UnstableOffsetCommit;
                    *unstable = partition_response(unstable.partition_index, None).with_error_code(error.code());
                }
            }
        }
        OffsetFetchResponseGroup::default()
            .with_group_id(request.group_id.clone())
            .with_topics(topics)
    }

    fn is_visible(&self, offset: &CommittedOffset) -> bool {
        !(self.runtime.is_deleted)(offset.topic_id)
    }

    fn topic_response(&self, topic: &str, partitions: &PartitionOffsets) -> OffsetFetchResponseTopics {
        let partitions = partitions
            .iter()
            .filter(|(_, offset)| self.is_visible(offset))
            .map(|(partition, offset)| partition_response(*partition, Some(offset)));
        OffsetFetchResponseTopics::default()
            .with_name(str_bytes(topic).into())
            .with_partitions(partitions.collect())
    }
}

fn partition_response(partition: i32, offset: Option<&CommittedOffset>) -> OffsetFetchResponsePartitions {
    let metadata = offset.map_or_else(StrBytes::new, |offset| str_bytes(&offset.metadata));
    OffsetFetchResponsePartitions::default()
        .with_partition_index(partition)
        .with_committed_offset(offset.map_or(NO_OFFSET, |offset| offset.offset))
        .with_committed_leader_epoch(offset.map_or(NO_LEADER_EPOCH, |offset| offset.leader_epoch))
        .with_metadata(Some(metadata))
}

/// Builds a response with a group-level error.
pub(crate) fn error_response(request: &OffsetFetchRequestGroup, error: ResponseError) -> OffsetFetchResponseGroup {
    OffsetFetchResponseGroup::default()
        .with_group_id(request.group_id.clone())
        .with_error_code(error.code())
}
