//! The broker settings that the controller's decisions use.

use node::metadata::decide::{InternalTopicSettings, Settings};
use node::metadata::image::Image;
use node::metadata::quorum::topic_default;
use weir_config::{BrokerConfig, Origin};

/// The replication factor if none is configured and there are at least this many brokers. It tolerates one broker
/// failure.
const AUTO_REPLICATION_FACTOR: usize = 3;

/// The controller settings that apply to this image.
pub fn controller_settings(config: &BrokerConfig, image: &Image) -> Settings {
    // A controller-only node takes the brokers' value for each of these settings that it does not set itself.
    let inherited = |name: &str| {
        let inherits = config.is_controller_only() && config.settings().origin(name) == Origin::Default;
        i32::try_from(inherits.then(|| topic_default(image, name))??).ok()
    };
    let int = |name: &str| inherited(name).unwrap_or_else(|| config.settings().int(name));
    let name = "default.replication.factor";
    let brokers = image.replica_hosts().filter(|broker| broker.has_registered());
    let default_replication_factor = match config.settings().origin(name) {
        Origin::Default if inherited(name).is_none() && brokers.count() >= AUTO_REPLICATION_FACTOR => {
            AUTO_REPLICATION_FACTOR as i16
        }
        _ => saturating_i16(int(name)),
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
            replication_factor: saturating_i16(int("offsets.topic.replication.factor")),
            segment_bytes: int("offsets.topic.segment.bytes"),
        },
        transaction_topic: InternalTopicSettings {
            num_partitions: int("transaction.state.log.num.partitions"),
            replication_factor: saturating_i16(int("transaction.state.log.replication.factor")),
            segment_bytes: int("transaction.state.log.segment.bytes"),
        },
        transaction_topic_min_isr: int("transaction.state.log.min.isr"),
        share_topic: InternalTopicSettings {
            num_partitions: int("share.coordinator.state.topic.num.partitions"),
            replication_factor: saturating_i16(int("share.coordinator.state.topic.replication.factor")),
            segment_bytes: int("share.coordinator.state.topic.segment.bytes"),
        },
        share_topic_min_isr: int("share.coordinator.state.topic.min.isr"),
    }
}

fn saturating_i16(value: i32) -> i16 {
    i16::try_from(value).unwrap_or(i16::MAX)
}
