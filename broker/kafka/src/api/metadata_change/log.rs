//! Logs each change to topics and settings, with the client that requested it.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::messages::incremental_alter_configs_request::AlterableConfig;
use node::metadata::image::{ConfigResource, Image, ResourceType};
use node::metadata::record::{ConfigRecord, Record, RegisterBrokerRecord, UnregisterBrokerRecord};
use uuid::Uuid;
use weir_config::is_secret;
use weir_network::connection::Request;

/// The placeholder for a sensitive value.
const REDACTED_PLACEHOLDER: &str = "(hidden)";
/// Client-supplied text is truncated to this length.
const MAX_CHARACTERS: usize = 300;

/// A metadata change, summarized for operators.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::api) enum Event {
    Created {
        topic: String,
        partitions: usize,
        /// Excludes the tie-breaker.
        replicas: usize,
        has_tie_breakers: bool,
        /// The overrides given at creation.
        settings: String,
    },
    Deleted {
        topic: Arc<str>,
    },
    PartitionsAdded {
        topic: Arc<str>,
        before: usize,
        partitions: usize,
    },
    Set {
        of: String,
        name: String,
        value: String,
    },
    Unset {
        of: String,
        name: String,
    },
    Feature {
        name: String,
        level: i16,
    },
    /// A broker's data directory was abandoned.
    Unregistered {
        broker: i32,
    },
}

/// Summarizes the changes that `records` make to `image`.
pub(super) fn events_from_records(image: &Image, records: &[Record]) -> Vec<Event> {
    let mut events = Vec::new();
    // Partition and config records come after their topic's record.
    let mut created: BTreeMap<&str, usize> = BTreeMap::new();
    let mut slots: BTreeMap<Uuid, usize> = BTreeMap::new();
    for record in records {
        match record {
            Record::Topic(topic) => {
                created.insert(&topic.name, events.len());
                slots.insert(topic.topic_id, events.len());
                events.push(Event::Created {
                    topic: topic.name.clone(),
                    partitions: 0,
                    replicas: 0,
                    has_tie_breakers: false,
                    settings: String::new(),
                });
            }
            Record::Partition(partition) => {
                if !slots.contains_key(&partition.topic_id)
                    && let Some(topic) = image.topic_by_id(partition.topic_id)
                {
                    let before = topic.partitions.len();
                    slots.insert(topic.id, events.len());
                    events.push(Event::PartitionsAdded {
                        topic: topic.name.clone(),
                        before,
                        partitions: before,
                    });
                }
                match slots.get(&partition.topic_id).map(|slot| &mut events[*slot]) {
                    Some(Event::Created {
                        partitions, replicas, ..
                    }) => {
                        *partitions += 1;
                        *replicas = partition.replicas.len();
                    }
                    Some(Event::PartitionsAdded { partitions, .. }) => *partitions += 1,
                    _ => {}
                }
            }
            Record::RemoveTopic(removed) => {
                let topic = image.topic_by_id(removed.topic_id);
                events.extend(topic.map(|topic| Event::Deleted {
                    topic: topic.name.clone(),
                }));
            }
            Record::Config(_) if record.marks_tie_breaker() => {
                if let Some(Event::Created {
                    replicas,
                    has_tie_breakers,
                    ..
                }) = events.last_mut()
                {
                    (*replicas, *has_tie_breakers) = (2, true);
                }
            }
            Record::Config(_) if record.is_state() => {}
            Record::Config(config) => {
                let slot = created
                    .get(&*config.resource_name)
                    .filter(|_| config.resource_type == ResourceType::Topic.code());
                match slot.and_then(|slot| events.get_mut(*slot)) {
                    Some(Event::Created { settings, .. }) => {
                        let separator = if settings.is_empty() { "" } else { "," };
                        let value = redacted_value(config).unwrap_or_default();
                        settings.push_str(&format!("{separator}{}={value}", config.name));
                    }
                    _ => events.push(config_event(config)),
                }
            }
            Record::FeatureLevel(feature) => events.push(Event::Feature {
                name: feature.name.clone(),
                level: feature.feature_level,
            }),
            Record::RegisterBroker(RegisterBrokerRecord { broker_id, .. })
            | Record::UnregisterBroker(UnregisterBrokerRecord { broker_id, .. }) => {
                events.push(Event::Unregistered { broker: *broker_id });
            }
            Record::PartitionChange(_) | Record::ProducerIds(_) | Record::NoOp => {}
            // The audit log covers these.
            Record::DelegationToken(_)
            | Record::UserScramCredential(_)
            | Record::ClientQuota(_)
            | Record::AccessControlEntry(_)
            | Record::RemoveAccessControlEntry(_)
            | Record::RemoveUserScramCredential(_)
            | Record::RemoveDelegationToken(_) => {}
        }
    }
    events
}

/// The events for log level changes.
pub(in crate::api) fn log_level_events(configs: &[AlterableConfig]) -> Vec<Event> {
    let event = |config: &AlterableConfig| {
        let (of, name) = ("loggers".to_owned(), config.name.to_string());
        match &config.value {
            Some(level) => Event::Set {
                of,
                name,
                value: level.to_string(),
            },
            None => Event::Unset { of, name },
        }
    };
    configs.iter().map(event).collect()
}

fn config_event(config: &ConfigRecord) -> Event {
    let of = match ResourceType::from_code(config.resource_type) {
        Some(kind) => ConfigResource {
            kind,
            name: config.resource_name.clone(),
        }
        .to_string(),
        None => config.resource_name.clone(),
    };
    let name = config.name.clone();
    match redacted_value(config) {
        Some(value) => Event::Set { of, name, value },
        None => Event::Unset { of, name },
    }
}

/// The value to log. Sensitive settings and unknown broker settings are hidden.
pub(in crate::api) fn redacted_value(config: &ConfigRecord) -> Option<String> {
    let value = config.value.as_ref()?;
    Some(if is_secret(config) {
        REDACTED_PLACEHOLDER.to_owned()
    } else {
        truncate(value).into_owned()
    })
}

fn truncate(text: &str) -> Cow<'_, str> {
    match text.char_indices().nth(MAX_CHARACTERS) {
        Some((end, _)) => Cow::Owned(format!("{}…", &text[..end])),
        None => Cow::Borrowed(text),
    }
}

/// Logs the events with the client that caused them.
pub(in crate::api) fn log(events: &[Event], request: &Request) {
    let peer = request.connection.peer;
    let client = &*truncate(request.header.client_id.as_deref().unwrap_or_default());
    for event in events {
        match event {
            Event::Created {
                topic,
                partitions,
                replicas,
                has_tie_breakers,
                settings,
            } => {
                tracing::info!(topic, partitions, replicas, settings, client, %peer, "topic created");
                if *replicas == 2 && !has_tie_breakers {
                    tracing::warn!(
                        topic,
                        "replication factor 2 without a tie-breaker tolerates no failure: writes stop if either replica is down"
                    );
                }
            }
            Event::Deleted { topic } => {
                tracing::info!(topic = &**topic, client, %peer, "topic deleted")
            }
            Event::PartitionsAdded {
                topic,
                before,
                partitions,
            } => {
                tracing::info!(topic = &**topic, before, partitions, client, %peer, "partitions added")
            }
            Event::Set { of, name, value } => {
                tracing::info!(of, name, value, client, %peer, "setting changed")
            }
            Event::Unset { of, name } => tracing::info!(of, name, client, %peer, "setting removed"),
            Event::Feature { name, level } => {
                tracing::info!(name, level, client, %peer, "feature level changed")
            }
            Event::Unregistered { broker } => {
                tracing::warn!(broker, client, %peer, "broker unregistered; its data directory is abandoned")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use node::metadata::record::{PartitionRecord, RemoveTopicRecord, TopicRecord};

    const ID: Uuid = Uuid::from_u128(7);

    fn partition(partition_id: i32) -> Record {
        Record::Partition(PartitionRecord {
            partition_id,
            topic_id: ID,
            replicas: vec![1],
            isr: vec![1],
            removing_replicas: Vec::new(),
            adding_replicas: Vec::new(),
            leader: 1,
            leader_epoch: 0,
            partition_epoch: 0,
            moved: None,
        })
    }

    fn config(kind: ResourceType, of: &str, name: &str, value: Option<&str>) -> Record {
        Record::Config(ConfigRecord {
            resource_type: kind.code(),
            resource_name: of.to_owned(),
            name: name.to_owned(),
            value: value.map(str::to_owned),
        })
    }

    #[test]
    fn topic_creation_is_one_event_with_partitions_and_settings() {
        let topic = Record::Topic(TopicRecord {
            name: "orders".to_owned(),
            topic_id: ID,
        });
        let settings = [("cleanup.policy", "compact"), ("retention.ms", "5")];
        let [policy, retention] =
            settings.map(|(name, value)| config(ResourceType::Topic, "orders", name, Some(value)));
        let records = [topic, partition(0), partition(1), policy, retention];
        let empty = Image::empty("cluster");
        let created = Event::Created {
            topic: "orders".to_owned(),
            partitions: 2,
            replicas: 1,
            has_tie_breakers: false,
            settings: "cleanup.policy=compact,retention.ms=5".to_owned(),
        };
        assert_eq!(events_from_records(&empty, &records), [created]);

        let image = empty.after(&records, 4, 1).unwrap();
        let grown = Event::PartitionsAdded {
            topic: "orders".into(),
            before: 2,
            partitions: 4,
        };
        assert_eq!(events_from_records(&image, &[partition(2), partition(3)]), [grown]);
        let deleted = Event::Deleted { topic: "orders".into() };
        let remove = Record::RemoveTopic(RemoveTopicRecord { topic_id: ID });
        assert_eq!(events_from_records(&image, &[remove]), [deleted]);
    }

    #[test]
    fn config_events_hide_secrets_and_truncate_values() {
        let image = Image::empty("cluster");
        let event =
            |kind, of: &str, name: &str, value| events_from_records(&image, &[config(kind, of, name, value)]).remove(0);
        let set = |of: &str, name: &str, value: &str| Event::Set {
            of: of.to_owned(),
            name: name.to_owned(),
            value: value.to_owned(),
        };
        use ResourceType::{Broker, Topic};
        let retention = "retention.ms";
        assert_eq!(
            event(Topic, "t", retention, Some("5")),
            set("topic 't'", retention, "5")
        );
        let unset = Event::Unset {
            of: "topic 't'".to_owned(),
            name: retention.to_owned(),
        };
        assert_eq!(event(Topic, "t", retention, None), unset);
        let threads = "log.cleaner.threads";
        assert_eq!(event(Broker, "1", threads, Some("2")), set("broker '1'", threads, "2"));
        for secret in [
            "ssl.key.password",
            "listener.name.tls.ssl.key.password",
            "nobody.knows.it",
        ] {
            assert_eq!(
                event(Broker, "1", secret, Some("x")),
                set("broker '1'", secret, REDACTED_PLACEHOLDER)
            );
        }
        let long = "ö".repeat(5000);
        let Event::Set { value, .. } = event(Topic, "t", retention, Some(&long)) else {
            panic!("expected Event::Set")
        };
        assert_eq!(value.chars().count(), MAX_CHARACTERS + 1);
    }
}
