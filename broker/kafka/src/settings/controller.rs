//! The part of the configuration that the controller decides by.

use node::metadata::decide::{InternalTopicSettings, Settings};
use node::metadata::image::Image;
use node::metadata::quorum::topic_default;
use weir_config::{BrokerConfig, Origin, Value};

/// From so many brokers on new topics get as many replicas, where nobody has said how many: any one broker may be lost then.
const REPLICAS: usize = 3;

/// What decisions on this image depend on.
pub fn controller_settings(config: &BrokerConfig, image: &Image) -> Settings {
    // A controller-only node takes the brokers' value for each of these settings that it does not set itself.
    let of_brokers = |name: &str| {
        let inherits = config.is_controller_only() && config.settings().origin(name) == Origin::Default;
        i32::try_from(inherits.then(|| topic_default(image, name))??).ok()
    };
    let int = |name: &str| of_brokers(name).unwrap_or_else(|| int(config, name));
    let name = "default.replication.factor";
    let brokers = image.replica_hosts().filter(|broker| broker.has_registered());
    let default_replication_factor = match config.settings().origin(name) {
        Origin::Default if of_brokers(name).is_none() && brokers.count() >= REPLICAS => REPLICAS as i16,
        _ => short(int(name)),
    };
    Settings {
        node_id: config.node_id,
        num_partitions: int("num.partitions"),
        default_replication_factor,
        delete_topic_enable: config.topics.delete_topic_enable,
        max_partitions: config.topics.max_partitions,
        max_config_bytes: config.topics.max_config_bytes,
        max_client_metrics_subscriptions: config.topics.max_client_metrics_subscriptions,
        offsets_topic: InternalTopicSettings {
            num_partitions: int("offsets.topic.num.partitions"),
            replication_factor: short(int("offsets.topic.replication.factor")),
            segment_bytes: int("offsets.topic.segment.bytes"),
        },
        transaction_topic: InternalTopicSettings {
            num_partitions: int("transaction.state.log.num.partitions"),
            replication_factor: short(int("transaction.state.log.replication.factor")),
            segment_bytes: int("transaction.state.log.segment.bytes"),
        },
        transaction_topic_min_isr: int("transaction.state.log.min.isr"),
        share_topic: InternalTopicSettings {
            num_partitions: int("share.coordinator.state.topic.num.partitions"),
            replication_factor: short(int("share.coordinator.state.topic.replication.factor")),
            segment_bytes: int("share.coordinator.state.topic.segment.bytes"),
        },
        share_topic_min_isr: int("share.coordinator.state.topic.min.isr"),
    }
}

/// An INT of the table that has a default.
fn int(config: &BrokerConfig, name: &str) -> i32 {
    match config.settings().value(name) {
        Value::Int(value) => i32::try_from(value).unwrap_or(i32::MAX),
        value => unreachable!("{name} is a number with a default, not {value:?}: a test reads it"),
    }
}

fn short(value: i32) -> i16 {
    i16::try_from(value).unwrap_or(i16::MAX)
}
