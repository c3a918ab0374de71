//! Automatic topic creation, by a Metadata request (`auto.create.topics.enable`) or, for internal topics, by
//! FindCoordinator (Kafka's `AutoTopicCreationManager`).
//!
//! The caller checks whether auto-creation is allowed. For internal topics it always is.

use std::collections::BTreeSet;

use uuid::Uuid;

use super::assignment::limited_partitions;
use super::{
    ConfigBudget, Context, InternalTopicSettings, MAX_RECORDS_PER_OPERATION, NewTopic, Refusal, TopicIds,
    counted_records, create_topic, too_many_records,
};
use crate::Decision;
use crate::image::Overrides;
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
    let mut seen = BTreeSet::new();
    let mut topics = Vec::new();
    for name in names {
        if !seen.insert(name) {
            continue;
        }
        let result = match context.image.topic(name) {
            Some(_) => Ok(()),
            None => create_topic(
                context,
                &default_topic(context, name),
                partitions,
                &mut budget,
                &mut ids,
            )
            .and_then(|created| {
                let added = counted_records(&created.records);
                if counted + added > MAX_RECORDS_PER_OPERATION {
                    return Err(too_many_records());
                }
                counted += added;
                partitions += created.limited_partitions;
                records.extend(created.records);
                Ok(())
            }),
        };
        topics.push(CreatedTopic {
            name: name.to_owned(),
            result,
        });
    }
    Decision::new(records, topics)
}

fn default_topic(context: &Context<'_>, name: &str) -> NewTopic {
    let settings = context.settings;
    // Count fenced brokers too, so that a topic created during an outage survives the next failure.
    let registered = context.image.replica_hosts().filter(|broker| broker.has_registered());
    let brokers = i16::try_from(registered.count()).unwrap_or(i16::MAX);
    let cap_replicas = |wanted: i16| match brokers {
        brokers if wanted <= brokers => wanted,
        // Two replicas tolerate no failure either, and are more likely to have one.
        0..=2 => 1,
        brokers => brokers,
    };
    let internal = |wanted: &InternalTopicSettings, configs: &[(&str, String)]| {
        // Sizes below the minimum are for tests, and use a separate property.
        let property = match wanted.segment_bytes {
            MIN_SEGMENT_BYTES.. => "segment.bytes",
            _ => "internal.segment.bytes",
        };
        let segment_bytes = (property, wanted.segment_bytes.to_string());
        let all = configs.iter().chain([&segment_bytes]);
        NewTopic {
            name: name.to_owned(),
            partitions: Some(wanted.num_partitions),
            replicas: Some(cap_replicas(wanted.replication_factor)),
            assignments: Vec::new(),
            configs: Overrides::from_iter(all.map(|(name, value)| ((*name).to_owned(), value.clone()))),
        }
    };
    match name {
        CONSUMER_OFFSETS_TOPIC => {
            let configs = [
                ("cleanup.policy", "compact".to_owned()),
                ("compression.type", "producer".to_owned()),
            ];
            internal(&settings.offsets_topic, &configs)
        }
        TRANSACTION_STATE_TOPIC => {
            let replicas = cap_replicas(settings.transaction_topic.replication_factor);
            let min_isr = settings.transaction_topic_min_isr.min(i32::from(replicas));
            let configs = [
                ("cleanup.policy", "compact".to_owned()),
                ("compression.type", "uncompressed".to_owned()),
                ("min.insync.replicas", min_isr.to_string()),
                ("unclean.leader.election.enable", "false".to_owned()),
            ];
            internal(&settings.transaction_topic, &configs)
        }
        SHARE_GROUP_STATE_TOPIC => {
            let replicas = cap_replicas(settings.share_topic.replication_factor);
            let min_isr = settings.share_topic_min_isr.min(i32::from(replicas));
            let configs = [
                ("cleanup.policy", "compact".to_owned()),
                ("compression.type", "producer".to_owned()),
                ("min.insync.replicas", min_isr.to_string()),
            ];
            internal(&settings.share_topic, &configs)
        }
        _ => NewTopic {
            name: name.to_owned(),
            ..NewTopic::default()
        },
    }
}
