//! The APIs that Weir serves, and at which versions.
//!
//! Invariant: every advertised version is fully supported, with one exception: as in Kafka, Produce is advertised from
//! version 0 but supported from 3. Otherwise librdkafka before 2.11.1 stops compressing (KAFKA-18659).
//!
//! Floors are Apache Kafka 4's (KIP-896); ceilings the newest stable versions of Kafka 4.4 (schemas in
//! `clients/src/main/resources/common/message`).

use kafka_protocol::messages::ApiKey;

/// One API: its key, versions, and from which version on its messages are flexible (KIP-482).
#[derive(Debug, Clone, Copy)]
pub struct ApiSpec {
    pub key: i16,
    /// Kafka's name for the API, used as a metric label.
    pub name: &'static str,
    /// Lowest version in ApiVersions responses.
    pub advertised_min: i16,
    /// Lowest version that is served.
    pub min: i16,
    /// Highest version.
    pub max: i16,
    /// First version with compact types and tagged fields, in body and header.
    pub flexible_from: i16,
}

/// For [`ApiSpec::flexible_from`]: no version is flexible.
const NEVER_FLEXIBLE: i16 = i16::MAX;

/// An API, named like its [`ApiKey`]: the lowest, highest and first flexible version.
macro_rules! api {
    ($key:ident, $min:expr, $max:expr, $flexible_from:expr) => {
        ApiSpec {
            key: ApiKey::$key as i16,
            name: stringify!($key),
            advertised_min: $min,
            min: $min,
            max: $max,
            flexible_from: $flexible_from,
        }
    };
}

/// The length of [`APIS`]. A separate constant, because `APIS.len()` in a type makes rustc 1.95 report a cycle in
/// optimized builds.
pub const API_COUNT: usize = 79;

/// Every API of this release, ordered by key.
pub const APIS: [ApiSpec; API_COUNT] = [
    ApiSpec {
        advertised_min: 0,
        ..api!(Produce, 3, 13, 9)
    },
    api!(Fetch, 4, 18, 12),
    api!(ListOffsets, 1, 11, 6),
    api!(Metadata, 0, 13, 9),
    api!(OffsetCommit, 2, 10, 8),
    api!(OffsetFetch, 1, 10, 6),
    api!(FindCoordinator, 0, 6, 3),
    api!(JoinGroup, 0, 9, 6),
    api!(Heartbeat, 0, 4, 4),
    api!(LeaveGroup, 0, 5, 4),
    api!(SyncGroup, 0, 5, 4),
    api!(DescribeGroups, 0, 6, 5),
    api!(ListGroups, 0, 5, 3),
    api!(SaslHandshake, 0, 1, NEVER_FLEXIBLE),
    api!(ApiVersions, 0, 5, 3),
    api!(CreateTopics, 2, 7, 5),
    api!(DeleteTopics, 1, 6, 4),
    api!(DeleteRecords, 0, 2, 2),
    // Version 6 is unstable in Kafka 4.4 (two-phase commit).
    api!(InitProducerId, 0, 5, 2),
    api!(OffsetForLeaderEpoch, 2, 4, 4),
    api!(AddPartitionsToTxn, 0, 5, 3),
    api!(AddOffsetsToTxn, 0, 4, 3),
    api!(EndTxn, 0, 5, 3),
    api!(WriteTxnMarkers, 1, 2, 1),
    api!(TxnOffsetCommit, 0, 6, 3),
    api!(DescribeAcls, 1, 3, 2),
    api!(CreateAcls, 1, 3, 2),
    api!(DeleteAcls, 1, 3, 2),
    api!(DescribeConfigs, 1, 4, 4),
    api!(AlterConfigs, 0, 2, 2),
    api!(AlterReplicaLogDirs, 1, 2, 2),
    api!(DescribeLogDirs, 1, 5, 2),
    api!(SaslAuthenticate, 0, 2, 2),
    api!(CreatePartitions, 0, 3, 2),
    api!(CreateDelegationToken, 1, 3, 2),
    api!(RenewDelegationToken, 1, 2, 2),
    api!(ExpireDelegationToken, 1, 2, 2),
    api!(DescribeDelegationToken, 1, 3, 2),
    api!(DeleteGroups, 0, 3, 2),
    api!(ElectLeaders, 0, 2, 2),
    api!(IncrementalAlterConfigs, 0, 1, 1),
    api!(AlterPartitionReassignments, 0, 1, 0),
    api!(ListPartitionReassignments, 0, 0, 0),
    api!(OffsetDelete, 0, 0, NEVER_FLEXIBLE),
    api!(DescribeClientQuotas, 0, 1, 1),
    api!(AlterClientQuotas, 0, 1, 1),
    api!(DescribeUserScramCredentials, 0, 0, 0),
    api!(AlterUserScramCredentials, 0, 0, 0),
    api!(DescribeQuorum, 0, 2, 0),
    api!(UpdateFeatures, 0, 2, 0),
    api!(DescribeCluster, 0, 2, 0),
    api!(DescribeProducers, 0, 0, 0),
    api!(UnregisterBroker, 0, 0, 0),
    api!(DescribeTransactions, 0, 0, 0),
    api!(ListTransactions, 0, 2, 0),
    api!(ConsumerGroupHeartbeat, 0, 1, 0),
    api!(ConsumerGroupDescribe, 0, 1, 0),
    api!(GetTelemetrySubscriptions, 0, 0, 0),
    api!(PushTelemetry, 0, 0, 0),
    api!(ListConfigResources, 0, 1, 0),
    api!(DescribeTopicPartitions, 0, 0, 0),
    api!(ShareGroupHeartbeat, 1, 1, 0),
    api!(ShareGroupDescribe, 1, 1, 0),
    api!(ShareFetch, 1, 2, 0),
    api!(ShareAcknowledge, 1, 2, 0),
    // Version 1 is for controllers that add themselves (`controller.quorum.auto.join.enable`).
    api!(AddRaftVoter, 0, 0, 0),
    api!(RemoveRaftVoter, 0, 0, 0),
    api!(InitializeShareGroupState, 0, 0, 0),
    api!(ReadShareGroupState, 0, 0, 0),
    api!(WriteShareGroupState, 0, 1, 0),
    api!(DeleteShareGroupState, 0, 0, 0),
    api!(ReadShareGroupStateSummary, 0, 1, 0),
    api!(StreamsGroupHeartbeat, 0, 1, 0),
    api!(StreamsGroupDescribe, 0, 1, 0),
    api!(DescribeShareGroupOffsets, 0, 1, 0),
    api!(AlterShareGroupOffsets, 0, 0, 0),
    api!(DeleteShareGroupOffsets, 0, 0, 0),
    api!(StreamsGroupTopologyDescriptionUpdate, 0, 0, 0),
    api!(UnregisterController, 0, 0, 0),
];

/// One more than the largest key of [`APIS`].
pub const KEY_SLOTS: usize = 95;

/// Position in [`APIS`] of each key, or `u8::MAX`.
const API_INDEX_BY_KEY: [u8; KEY_SLOTS] = {
    let mut positions = [u8::MAX; KEY_SLOTS];
    let mut i = 0;
    while i < APIS.len() {
        positions[APIS[i].key as usize] = i as u8;
        i += 1;
    }
    positions
};

/// The index of an API key in [`APIS`], or `None` if it is unsupported.
pub fn position(key: i16) -> Option<usize> {
    let position = *API_INDEX_BY_KEY.get(usize::try_from(key).ok()?)?;
    (position != u8::MAX).then_some(usize::from(position))
}

/// The API with this key.
pub fn by_key(key: i16) -> Option<&'static ApiSpec> {
    position(key).map(|position| &APIS[position])
}

impl ApiSpec {
    pub fn is(&self, key: ApiKey) -> bool {
        self.key == key as i16
    }

    /// Whether a request of this version is served.
    pub fn serves(&self, version: i16) -> bool {
        (self.min..=self.max).contains(&version)
    }

    /// Whether messages of this version have compact types and tagged fields.
    pub fn is_flexible(&self, version: i16) -> bool {
        version >= self.flexible_from
    }
}

#[cfg(test)]
mod codec_tests;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn apis_are_sorted_and_found_by_key() {
        assert!(APIS.windows(2).all(|pair| pair[0].key < pair[1].key));
        for (i, spec) in APIS.iter().enumerate() {
            assert_eq!(position(spec.key), Some(i));
        }
        assert_eq!(position(-1), None);
        assert_eq!(position(4), None);
        assert_eq!(position(i16::MAX), None);
    }

    #[test]
    fn flexible_versions_agree_with_the_codec() {
        for spec in &APIS {
            let key = ApiKey::try_from(spec.key).unwrap();
            for version in spec.min..=spec.max {
                let expected = if spec.is_flexible(version) { 2 } else { 1 };
                assert_eq!(key.request_header_version(version), expected, "{} {version}", spec.name);
            }
        }
    }
}
