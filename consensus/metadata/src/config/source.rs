//! The places that a value can come from.

/// Where a value comes from, numbered as in a DescribeConfigs response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i8)]
pub enum ConfigSource {
    /// Set on the topic.
    DynamicTopic = 1,
    /// Set by request on the broker.
    DynamicBroker = 2,
    /// Set by request on all brokers.
    DynamicDefaultBroker = 3,
    /// Set in the broker's file or on its command line.
    StaticBroker = 4,
    /// Set nowhere.
    Default = 5,
    /// Set on the subscription to client metrics.
    ClientMetrics = 7,
    /// Set on the group.
    Group = 8,
}

impl ConfigSource {
    /// The sources of a broker's values, the strongest first.
    pub const OF_BROKERS: [ConfigSource; 4] = [
        ConfigSource::DynamicBroker,
        ConfigSource::DynamicDefaultBroker,
        ConfigSource::StaticBroker,
        ConfigSource::Default,
    ];

    /// The number of the source in a DescribeConfigs response.
    pub fn id(self) -> i8 {
        self as i8
    }
}
