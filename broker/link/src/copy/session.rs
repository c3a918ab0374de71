//! An incremental fetch session (KIP-227) with one source broker. No I/O.

use std::collections::BTreeMap;

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::{FetchRequest, TopicName};

use super::PartitionKey;

/// The fetch parameters of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PartitionFetch {
    pub(crate) offset: i64,
    /// The source leader's epoch, so that the fetch is rejected after a leader change.
    pub(crate) leader_epoch: i32,
    /// A new cursor needs a full fetch, because incremental responses omit unchanged partitions.
    pub(crate) cursor_id: u64,
}

/// The client's copy of the broker's fetch session state.
#[derive(Debug, Default)]
pub(crate) struct Session {
    /// 0 if there is no session.
    id: i32,
    /// 0 if the next request is a full fetch.
    epoch: i32,
    partitions: BTreeMap<PartitionKey, PartitionFetch>,
    requests: usize,
}

impl Session {
    /// Builds the next request, with a limit of `bytes` per partition.
    pub(crate) fn request(&mut self, wanted: BTreeMap<PartitionKey, PartitionFetch>, bytes: i32) -> FetchRequest {
        let has_new_cursor = |(key, fetch): (&PartitionKey, &PartitionFetch)| {
            self.partitions
                .get(key)
                .is_some_and(|it| it.cursor_id != fetch.cursor_id)
        };
        if wanted.iter().any(has_new_cursor) {
            self.epoch = 0;
        }
        if self.epoch == 0 {
            self.partitions.clear();
        }
        let is_changed = |(key, fetch): &(&PartitionKey, &PartitionFetch)| self.partitions.get(*key) != Some(*fetch);
        let mut changed: Vec<_> = wanted.iter().filter(is_changed).collect();
        // Rotate, because without a session the first partitions would always use up the byte limit.
        self.requests += 1;
        let first = self.requests.checked_rem(changed.len()).unwrap_or(0);
        changed.rotate_left(first);
        let topics = changed.chunk_by(|a, b| a.0.0 == b.0.0).map(|of_topic| {
            let partition = |((_, index), fetch): &(&PartitionKey, &PartitionFetch)| {
                FetchPartition::default()
                    .with_partition(*index)
                    .with_fetch_offset(fetch.offset)
                    .with_current_leader_epoch(fetch.leader_epoch)
                    .with_partition_max_bytes(bytes)
            };
            FetchTopic::default()
                .with_topic(topic_name(of_topic[0].0))
                .with_partitions(of_topic.iter().map(partition).collect())
        });
        let forgotten = self
            .partitions
            .keys()
            .filter(|key| !wanted.contains_key(*key))
            .map(|key| {
                ForgottenTopic::default()
                    .with_topic(topic_name(key))
                    .with_partitions(vec![key.1])
            });
        let request = FetchRequest::default()
            .with_session_id(self.id)
            .with_session_epoch(self.epoch)
            .with_topics(topics.collect())
            .with_forgotten_topics_data(forgotten.collect());
        self.partitions = wanted;
        request
    }

    /// Advances the epoch. `id` is the response's session id, or 0 if there is no session.
    pub(crate) fn on_response(&mut self, id: i32) {
        self.id = id;
        self.epoch = if id == 0 { 0 } else { self.epoch % i32::MAX + 1 };
    }

    /// A partition's fetch parameters as of the last request.
    pub(crate) fn last_params(&self, key: &PartitionKey) -> Option<PartitionFetch> {
        self.partitions.get(key).copied()
    }
}

fn topic_name((topic, _): &PartitionKey) -> TopicName {
    TopicName(topic.to_string().into())
}
