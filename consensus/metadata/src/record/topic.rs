//! `TopicRecord` (api key 2, version 0) and `RemoveTopicRecord` (api key 9, version 0).

use uuid::Uuid;

use super::wire::impl_v0_body;

/// A topic was created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicRecord {
    /// Name, unique among the topics that exist.
    pub name: String,
    /// Never reused.
    pub topic_id: Uuid,
}

impl_v0_body!(TopicRecord, api_key = 2: name, topic_id);

/// A topic was removed, with its partitions and its configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoveTopicRecord {
    pub topic_id: Uuid,
}

impl_v0_body!(RemoveTopicRecord, api_key = 9: topic_id);
