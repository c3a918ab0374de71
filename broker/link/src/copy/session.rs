//! A fetch session with one broker of the source (KIP-227): a request names only what has changed. Pure.

use std::collections::BTreeMap;

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::{FetchRequest, TopicName};

use super::Key;

/// The fetch parameters of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PartitionFetch {
    pub(crate) offset: i64,
    /// Of the source's leader: another one refuses.
    pub(crate) leader_epoch: i32,
    /// Which cursor asks. A new one needs an answer, which in a session comes only if there is news.
    pub(crate) cursor: u64,
}

/// What the broker remembers.
#[derive(Debug, Default)]
pub(crate) struct Session {
    /// 0 where there is none.
    id: i32,
    /// 0 before a request that names all.
    epoch: i32,
    told: BTreeMap<Key, PartitionFetch>,
    requests: usize,
}

impl Session {
    /// The next request, for so many bytes of each of these.
    pub(crate) fn request(&mut self, wanted: BTreeMap<Key, PartitionFetch>, bytes: i32) -> FetchRequest {
        let has_new_cursor =
            |(key, asked): (&Key, &PartitionFetch)| self.told.get(key).is_some_and(|it| it.cursor != asked.cursor);
        if wanted.iter().any(has_new_cursor) {
            self.epoch = 0;
        }
        if self.epoch == 0 {
            self.told.clear();
        }
        let is_news = |(key, asked): &(&Key, &PartitionFetch)| self.told.get(*key) != Some(*asked);
        let mut named: Vec<_> = wanted.iter().filter(is_news).collect();
        // Without a session the first ones would get all bytes, each time.
        self.requests += 1;
        let first = self.requests.checked_rem(named.len()).unwrap_or(0);
        named.rotate_left(first);
        let topics = named.chunk_by(|a, b| a.0.0 == b.0.0).map(|of_topic| {
            let partition = |((_, index), asked): &(&Key, &PartitionFetch)| {
                FetchPartition::default()
                    .with_partition(*index)
                    .with_fetch_offset(asked.offset)
                    .with_current_leader_epoch(asked.leader_epoch)
                    .with_partition_max_bytes(bytes)
            };
            FetchTopic::default()
                .with_topic(name_of(of_topic[0].0))
                .with_partitions(of_topic.iter().map(partition).collect())
        });
        let forgotten = self.told.keys().filter(|key| !wanted.contains_key(*key)).map(|key| {
            ForgottenTopic::default()
                .with_topic(name_of(key))
                .with_partitions(vec![key.1])
        });
        let request = FetchRequest::default()
            .with_session_id(self.id)
            .with_session_epoch(self.epoch)
            .with_topics(topics.collect())
            .with_forgotten_topics_data(forgotten.collect());
        self.told = wanted;
        request
    }

    /// The broker has answered in this session; 0 if in none.
    pub(crate) fn answered(&mut self, id: i32) {
        self.id = id;
        self.epoch = if id == 0 { 0 } else { self.epoch % i32::MAX + 1 };
    }

    /// What the last request has asked of a partition.
    pub(crate) fn asked(&self, key: &Key) -> Option<PartitionFetch> {
        self.told.get(key).copied()
    }
}

fn name_of((topic, _): &Key) -> TopicName {
    TopicName(topic.to_string().into())
}
