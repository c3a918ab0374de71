//! The part of a broker's configuration that decisions depend on.

/// The broker properties that decisions read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// `node.id` of the broker that got the request.
    pub node_id: i32,
    /// `num.partitions`.
    pub num_partitions: i32,
    /// `default.replication.factor`.
    pub default_replication_factor: i16,
    /// `delete.topic.enable`.
    pub delete_topic_enable: bool,
    /// `weir.max.partitions`: creating more fails with INVALID_PARTITIONS.
    pub max_partitions: usize,
    /// `weir.max.config.bytes`: the memory limit for the configuration of all resources.
    pub max_config_bytes: usize,
    /// `weir.max.client.metrics.subscriptions`.
    pub max_client_metrics_subscriptions: usize,
    /// `offsets.topic.num.partitions`, `.replication.factor`, `.segment.bytes`.
    pub offsets_topic: InternalTopicSettings,
    /// `transaction.state.log.num.partitions`, `.replication.factor`, `.segment.bytes`.
    pub transaction_topic: InternalTopicSettings,
    /// `transaction.state.log.min.isr`.
    pub transaction_topic_min_isr: i32,
    /// `share.coordinator.state.topic.num.partitions`, `.replication.factor`, `.segment.bytes`.
    pub share_topic: InternalTopicSettings,
    /// `share.coordinator.state.topic.min.isr`.
    pub share_topic_min_isr: i32,
}

/// The settings with which an internal topic is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InternalTopicSettings {
    pub num_partitions: i32,
    /// The desired replication factor. It is reduced while there are too few brokers.
    pub replication_factor: i16,
    pub segment_bytes: i32,
}
