//! OffsetDelete, version 0 (KIP-496; Kafka: `OffsetMetadataManager.deleteOffsets`), and removal of deleted topics'
//! offsets.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use kafka_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};
use uuid::Uuid;

use super::appends::{Appends, Change};
use super::consumer_protocol::CONSUMER_PROTOCOL_TYPE;
use super::deletion::append_tombstones;
use super::group_entry::{Group, Kind};
use super::records::OffsetKey;
use super::runtime::{Now, Response, Token};
use super::shard::Shard;
use super::streams::STREAMS_GROUP_TYPE;

impl Shard {
    /// Handles an OffsetDelete. Rejects subscribed topics, and non-empty groups whose protocol type is neither consumer
    /// nor streams.
    pub fn offset_delete(&mut self, token: Token, request: &OffsetDeleteRequest, now: Now) {
        self.runtime.now = now;
        let group_id: &str = &request.group_id;
        let group = match validate(self.groups.get(group_id), &self.runtime.appends, group_id) {
            Ok(group) => group,
            Err(error) => {
                let response = OffsetDeleteResponse::default().with_error_code(error.code());
                return self.runtime.respond(token, Response::OffsetDelete(response));
            }
        };
        let live = live_offsets(group, &self.runtime.appends, |_, _| true);
        let mut tombstones = Vec::new();
        let mut topics = Vec::with_capacity(request.topics.len());
        for topic in &request.topics {
            let is_subscribed = group.kind.is_subscribed_to(&topic.name);
            let error_code = if is_subscribed {
                ResponseError::GroupSubscribedToTopic.code()
            } else {
                0
            };
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for partition in &topic.partitions {
                let key = (Arc::<str>::from(topic.name.as_str()), partition.partition_index);
                if !is_subscribed && live.contains(&key) {
                    tombstones.push(tombstone(&group.id, &key.0, key.1));
                }
                partitions.push(
                    OffsetDeleteResponsePartition::default()
                        .with_partition_index(partition.partition_index)
                        .with_error_code(error_code),
                );
            }
            topics.push(
                OffsetDeleteResponseTopic::default()
                    .with_name(topic.name.clone())
                    .with_partitions(partitions),
            );
        }
        self.runtime.counters.events.offset_deletions.add(tombstones.len());
        let response = Response::OffsetDelete(OffsetDeleteResponse::default().with_topics(topics));
        let last = append_tombstones(&mut self.runtime, tombstones, Some((token, response)));
        if let (Some(group), Some(last)) = (self.groups.get_mut(group_id), last) {
            group.offsets_append = Some(last);
        }
    }

    /// Removes a deleted topic's offsets from every group, including pending commits, regardless of subscriptions.
    pub fn topic_deleted(&mut self, topic: &str, now: Now) {
        self.remove_offsets(|name, _| name == topic, now);
    }

    /// Removes the offsets whose topic name and id are obsolete. A tombstone has no topic id, so it is not written for
    /// a partition that also has a committed or pending offset of a recreated topic.
    pub(crate) fn remove_offsets(&mut self, is_obsolete: impl Fn(&str, Uuid) -> bool, now: Now) {
        self.runtime.now = now;
        let mut tombstones = Vec::new();
        let mut touched = Vec::new();
        for group in self.groups.values() {
            let obsolete = live_offsets(group, &self.runtime.appends, &is_obsolete);
            if obsolete.is_empty() {
                continue;
            }
            let current = live_offsets(group, &self.runtime.appends, |name, id| !is_obsolete(name, id));
            let before = tombstones.len();
            for (topic, partition) in obsolete.difference(&current) {
                tombstones.push(tombstone(&group.id, topic, *partition));
            }
            if tombstones.len() > before {
                touched.push(Arc::clone(&group.id));
            }
        }
        let last = append_tombstones(&mut self.runtime, tombstones, None);
        for group_id in touched {
            if let Some(group) = self.groups.get_mut(&group_id) {
                group.offsets_append = last;
            }
        }
    }
}

fn validate<'a>(group: Option<&'a Group>, appends: &Appends, group_id: &str) -> Result<&'a Group, ResponseError> {
    if group_id.is_empty() {
        return Err(ResponseError::InvalidGroupId);
    }
    let group = group.ok_or(ResponseError::GroupIdNotFound)?;
    if group.is_being_deleted(appends) {
        Err(ResponseError::CoordinatorLoadInProgress)
    } else if let Kind::Share(_) = group.kind {
        Err(ResponseError::GroupIdNotFound)
    } else if !group.kind.is_empty()
        && group.kind.protocol_type() != CONSUMER_PROTOCOL_TYPE
        && group.kind.name() != STREAMS_GROUP_TYPE
    {
        Err(ResponseError::NonEmptyGroup)
    } else {
        Ok(group)
    }
}

/// Returns the partitions that need a tombstone: those with a committed or pending offset.
pub(crate) fn live_offsets(
    group: &Group,
    appends: &Appends,
    is_wanted: impl Fn(&str, Uuid) -> bool,
) -> BTreeSet<(Arc<str>, i32)> {
    let mut live: BTreeSet<(Arc<str>, i32)> = group
        .offsets
        .iter()
        .chain(group.pending.iter())
        .filter(|(topic, _, offset)| is_wanted(topic, offset.topic_id))
        .map(|(topic, partition, _)| (Arc::clone(topic), partition))
        .collect();
    if appends.is_pending(group.offsets_append) {
        for change in appends.changes() {
            if let Change::Offset(key, Some(offset)) = change
                && key.group == group.id
                && is_wanted(&key.topic, offset.topic_id)
            {
                live.insert((Arc::clone(&key.topic), key.partition));
            }
        }
    }
    live
}

/// Removes a committed offset.
pub(crate) fn tombstone(group: &Arc<str>, topic: &Arc<str>, partition: i32) -> Change {
    Change::Offset(OffsetKey::new(group, topic, partition), None)
}
