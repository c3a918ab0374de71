//! Automatic topic creation, by a Metadata request (`auto.create.topics.enable`) or, for internal topics, by
//! FindCoordinator (Kafka's `AutoTopicCreationManager`).
//!
//! The caller checks whether auto-creation is allowed. For internal topics it always is.

use std::collections::BTreeSet;

use uuid::Uuid;

use super::assignment::limited_partitions;
use super::{
    ConfigBudget, Context, MAX_RECORDS_PER_OPERATION, NewTopic, Refusal, TopicIds, counted_records, create_topic,
    too_many_records,
};
use crate::Decision;
use crate::topic_name::{CONSUMER_OFFSETS_TOPIC, SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC};

/// The minimum of the topic property `segment.bytes`.
const MIN_SEGMENT_BYTES: i32 = 1 << 20;

/// The result of auto-creating one topic.
#[derive(Clone, Debug, PartialEq)]
pub struct CreatedTopic {
    pub name: String,
    /// `Ok` if the topic will exist after the records commit.
    pub result: Result<(), Refusal>,
}

/// Creates the missing topics with the broker's defaults. Returns one result per distinct name, in request order.
/// Topics that do not fit in one batch fail with POLICY_VIOLATION, and the client retries.
pub fn auto_create_topics<'n>(
    context: &Context<'_>,
    names: impl IntoIterator<Item = &'n str>,
    new_topic_id: &mut dyn FnMut() -> Uuid,
) -> Decision<Vec<CreatedTopic>> {
    let mut ids = TopicIds::new(context.image, new_topic_id);
    let (mut records, mut counted) = (Vec::new(), 0);
    let mut budget = ConfigBudget::new(context);
    let mut partitions = limited_partitions(context.image);
    let mut create = |name: &str| {
        if context.image.topic(name).is_some() {
            return Ok(());
        }
        let topic = default_topic(context, name);
        let created = create_topic(context, &topic, partitions, &mut budget, &mut ids)?;
        let added = counted_records(&created.records);
        if counted + added > MAX_RECORDS_PER_OPERATION {
            return Err(too_many_records());
        }
        counted += added;
        partitions += created.limited_partitions;
        records.extend(created.records);
        Ok(())
    };
    let mut seen = BTreeSet::new();
    let distinct = names.into_iter().filter(|name| seen.insert(*name));
    let topics = Vec::from_iter(distinct.map(|name| CreatedTopic {
        name: name.to_owned(),
        result: create(name),
    }));
    Decision::new(records, topics)
}

fn default_topic(context: &Context<'_>, name: &str) -> NewTopic {
    let settings = context.settings;
    // Count fenced brokers too, so that a topic created during an outage survives the next failure.
    let registered = context.image.replica_hosts().filter(|broker| broker.has_registered());
    let brokers = i16::try_from(registered.count()).unwrap_or(i16::MAX);
    let cap_replicas = |wanted: i16| match brokers {
        brokers if wanted <= brokers => wanted,
        // Two replicas tolerate no more failures than one, because Raft needs both, and a failure is more likely.
        0..=2 => 1,
        brokers => brokers,
    };
    let mut topic = NewTopic {
        name: name.to_owned(),
        ..NewTopic::default()
    };
    let (wanted, min_isr) = match name {
        CONSUMER_OFFSETS_TOPIC => (settings.offsets_topic, None),
        TRANSACTION_STATE_TOPIC => (settings.transaction_topic, Some(settings.transaction_topic_min_isr)),
        SHARE_GROUP_STATE_TOPIC => (settings.share_topic, Some(settings.share_topic_min_isr)),
        _ => return topic,
    };
    let replicas = cap_replicas(wanted.replication_factor);
    (topic.partitions, topic.replicas) = (Some(wanted.num_partitions), Some(replicas));
    let mut set = |name: &str, value: &str| topic.configs.insert(name.to_owned(), value.to_owned());
    set("cleanup.policy", "compact");
    if name == TRANSACTION_STATE_TOPIC {
        set("compression.type", "uncompressed");
        set("unclean.leader.election.enable", "false");
    } else {
        set("compression.type", "producer");
    }
    if let Some(min_isr) = min_isr {
        set("min.insync.replicas", &min_isr.min(replicas.into()).to_string());
    }
    // Sizes below the minimum are for tests, and use a separate property.
    let property = match wanted.segment_bytes {
        MIN_SEGMENT_BYTES.. => "segment.bytes",
        _ => "internal.segment.bytes",
    };
    set(property, &wanted.segment_bytes.to_string());
    topic
}
