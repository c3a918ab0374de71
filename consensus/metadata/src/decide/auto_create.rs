//! Topics that are created because somebody asked for them: by a Metadata request (`auto.create.topics.enable`), or,
//! for the brokers' own topics, by FindCoordinator (Kafka's `AutoTopicCreationManager`).
//!
//! Whether they may be created at all is the caller's question: the brokers' own always may.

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

/// The least `segment.bytes` that a topic can be given.
const LEAST_SEGMENT_BYTES: i32 = 1 << 20;

/// One topic that was asked for: created now or before, or why it cannot be.
#[derive(Clone, Debug, PartialEq)]
pub struct CreatedTopic {
    /// Its name.
    pub name: String,
    /// Whether it exists, once the records have committed.
    pub result: Result<(), Refusal>,
}

/// Creates those of the topics that do not exist, with the broker's defaults. One answer for each name, in the order
/// in which they were first named. Topics beyond what one batch can hold are refused with 44; a client asks again.
pub fn auto_create_topics<'n>(
    context: &Context<'_>,
    names: impl IntoIterator<Item = &'n str>,
    new_topic_id: &mut dyn FnMut() -> Uuid,
) -> Decision<Vec<CreatedTopic>> {
    let mut ids = TopicIds::new(context.image, new_topic_id);
    let (mut records, mut counted) = (Vec::new(), 0);
    let mut room = ConfigBudget::new(context);
    let mut partitions = limited_partitions(context.image);
    let mut seen = BTreeSet::new();
    let mut topics = Vec::new();
    for name in names {
        if !seen.insert(name) {
            continue;
        }
        let result = match context.image.topic(name) {
            Some(_) => Ok(()),
            None => create_topic(context, &topic(context, name), partitions, &mut room, &mut ids).and_then(|created| {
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

fn topic(context: &Context<'_>, name: &str) -> NewTopic {
    let settings = context.settings;
    // Those that are away count, too: a topic that is made meanwhile is to survive the next loss.
    let registered = context.image.replica_hosts().filter(|broker| broker.has_registered());
    let brokers = i16::try_from(registered.count()).unwrap_or(i16::MAX);
    let possible = |wanted: i16| match brokers {
        brokers if wanted <= brokers => wanted,
        // Two survive no loss either, and meet one sooner.
        0..=2 => 1,
        brokers => brokers,
    };
    let internal = |wanted: &InternalTopicSettings, configs: &[(&str, String)]| {
        // Smaller segments than a topic's are for tests, and have a name of their own.
        let property = match wanted.segment_bytes {
            LEAST_SEGMENT_BYTES.. => "segment.bytes",
            _ => "internal.segment.bytes",
        };
        let segment_bytes = (property, wanted.segment_bytes.to_string());
        let all = configs.iter().chain([&segment_bytes]);
        NewTopic {
            name: name.to_owned(),
            partitions: Some(wanted.num_partitions),
            replicas: Some(possible(wanted.replication_factor)),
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
            let replicas = possible(settings.transaction_topic.replication_factor);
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
            let replicas = possible(settings.share_topic.replication_factor);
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
