//! The APIs that Weir serves, and at which versions.
//!
//! Invariant: every advertised version is fully supported, with one exception: as in Kafka, Produce is advertised from
//! version 0 but supported from 3. Otherwise librdkafka before 2.11.1 stops compressing (KAFKA-18659).
//!
//! Floors are Apache Kafka 4's (KIP-896); ceilings the newest stable versions of Kafka 4.4 (schemas in
//! `clients/src/main/resources/common/message`).

use client::streams::{STREAMS_GROUP_DESCRIBE, STREAMS_GROUP_HEARTBEAT, STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE};
use kafka_protocol::messages::ApiKey;

/// One API: its key, versions, and from which version on its messages are flexible (KIP-482).
#[derive(Debug, Clone, Copy)]
pub struct ApiSpec {
    /// A plain number, because the codec's `ApiKey` lacks some APIs.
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

/// The API key of UnregisterController, which the codec lacks. Its messages have the layout of UnregisterBroker's.
pub const UNREGISTER_CONTROLLER: i16 = 94;

/// For [`ApiSpec::flexible_from`]: no version is flexible.
const NEVER_FLEXIBLE: i16 = i16::MAX;

const fn api(key: ApiKey, name: &'static str, min: i16, max: i16, flexible_from: i16) -> ApiSpec {
    api_with_key(key as i16, name, min, max, flexible_from)
}

const fn api_with_key(key: i16, name: &'static str, min: i16, max: i16, flexible_from: i16) -> ApiSpec {
    ApiSpec {
        key,
        name,
        advertised_min: min,
        min,
        max,
        flexible_from,
    }
}

/// The length of [`APIS`]. A separate constant, because `APIS.len()` in a type makes rustc 1.95 report a cycle in
/// optimized builds.
pub const API_COUNT: usize = 79;

/// Every API of this release, ordered by key.
pub const APIS: [ApiSpec; API_COUNT] = [
    ApiSpec {
        advertised_min: 0,
        ..api(ApiKey::Produce, "Produce", 3, 13, 9)
    },
    api(ApiKey::Fetch, "Fetch", 4, 18, 12),
    api(ApiKey::ListOffsets, "ListOffsets", 1, 11, 6),
    api(ApiKey::Metadata, "Metadata", 0, 13, 9),
    api(ApiKey::OffsetCommit, "OffsetCommit", 2, 10, 8),
    api(ApiKey::OffsetFetch, "OffsetFetch", 1, 10, 6),
    api(ApiKey::FindCoordinator, "FindCoordinator", 0, 6, 3),
    api(ApiKey::JoinGroup, "JoinGroup", 0, 9, 6),
    api(ApiKey::Heartbeat, "Heartbeat", 0, 4, 4),
    api(ApiKey::LeaveGroup, "LeaveGroup", 0, 5, 4),
    api(ApiKey::SyncGroup, "SyncGroup", 0, 5, 4),
    api(ApiKey::DescribeGroups, "DescribeGroups", 0, 6, 5),
    api(ApiKey::ListGroups, "ListGroups", 0, 5, 3),
    api(ApiKey::SaslHandshake, "SaslHandshake", 0, 1, NEVER_FLEXIBLE),
    api(ApiKey::ApiVersions, "ApiVersions", 0, 5, 3),
    api(ApiKey::CreateTopics, "CreateTopics", 2, 7, 5),
    api(ApiKey::DeleteTopics, "DeleteTopics", 1, 6, 4),
    api(ApiKey::DeleteRecords, "DeleteRecords", 0, 2, 2),
    // Version 6 is unstable in Kafka 4.4 (two-phase commit).
    api(ApiKey::InitProducerId, "InitProducerId", 0, 5, 2),
    api(ApiKey::OffsetForLeaderEpoch, "OffsetForLeaderEpoch", 2, 4, 4),
    api(ApiKey::AddPartitionsToTxn, "AddPartitionsToTxn", 0, 5, 3),
    api(ApiKey::AddOffsetsToTxn, "AddOffsetsToTxn", 0, 4, 3),
    api(ApiKey::EndTxn, "EndTxn", 0, 5, 3),
    api(ApiKey::WriteTxnMarkers, "WriteTxnMarkers", 1, 2, 1),
    api(ApiKey::TxnOffsetCommit, "TxnOffsetCommit", 0, 6, 3),
    api(ApiKey::DescribeAcls, "DescribeAcls", 1, 3, 2),
    api(ApiKey::CreateAcls, "CreateAcls", 1, 3, 2),
    api(ApiKey::DeleteAcls, "DeleteAcls", 1, 3, 2),
    api(ApiKey::DescribeConfigs, "DescribeConfigs", 1, 4, 4),
    api(ApiKey::AlterConfigs, "AlterConfigs", 0, 2, 2),
    api(ApiKey::AlterReplicaLogDirs, "AlterReplicaLogDirs", 1, 2, 2),
    api(ApiKey::DescribeLogDirs, "DescribeLogDirs", 1, 5, 2),
    api(ApiKey::SaslAuthenticate, "SaslAuthenticate", 0, 2, 2),
    api(ApiKey::CreatePartitions, "CreatePartitions", 0, 3, 2),
    api(ApiKey::CreateDelegationToken, "CreateDelegationToken", 1, 3, 2),
    api(ApiKey::RenewDelegationToken, "RenewDelegationToken", 1, 2, 2),
    api(ApiKey::ExpireDelegationToken, "ExpireDelegationToken", 1, 2, 2),
    api(ApiKey::DescribeDelegationToken, "DescribeDelegationToken", 1, 3, 2),
    api(ApiKey::DeleteGroups, "DeleteGroups", 0, 3, 2),
    api(ApiKey::ElectLeaders, "ElectLeaders", 0, 2, 2),
    api(ApiKey::IncrementalAlterConfigs, "IncrementalAlterConfigs", 0, 1, 1),
    api(
        ApiKey::AlterPartitionReassignments,
        "AlterPartitionReassignments",
        0,
        1,
        0,
    ),
    api(
        ApiKey::ListPartitionReassignments,
        "ListPartitionReassignments",
        0,
        0,
        0,
    ),
    api(ApiKey::OffsetDelete, "OffsetDelete", 0, 0, NEVER_FLEXIBLE),
    api(ApiKey::DescribeClientQuotas, "DescribeClientQuotas", 0, 1, 1),
    api(ApiKey::AlterClientQuotas, "AlterClientQuotas", 0, 1, 1),
    api(
        ApiKey::DescribeUserScramCredentials,
        "DescribeUserScramCredentials",
        0,
        0,
        0,
    ),
    api(ApiKey::AlterUserScramCredentials, "AlterUserScramCredentials", 0, 0, 0),
    api(ApiKey::DescribeQuorum, "DescribeQuorum", 0, 2, 0),
    api(ApiKey::UpdateFeatures, "UpdateFeatures", 0, 2, 0),
    api(ApiKey::DescribeCluster, "DescribeCluster", 0, 2, 0),
    api(ApiKey::DescribeProducers, "DescribeProducers", 0, 0, 0),
    api(ApiKey::UnregisterBroker, "UnregisterBroker", 0, 0, 0),
    api(ApiKey::DescribeTransactions, "DescribeTransactions", 0, 0, 0),
    api(ApiKey::ListTransactions, "ListTransactions", 0, 2, 0),
    api(ApiKey::ConsumerGroupHeartbeat, "ConsumerGroupHeartbeat", 0, 1, 0),
    api(ApiKey::ConsumerGroupDescribe, "ConsumerGroupDescribe", 0, 1, 0),
    api(ApiKey::GetTelemetrySubscriptions, "GetTelemetrySubscriptions", 0, 0, 0),
    api(ApiKey::PushTelemetry, "PushTelemetry", 0, 0, 0),
    api(ApiKey::ListConfigResources, "ListConfigResources", 0, 1, 0),
    api(ApiKey::DescribeTopicPartitions, "DescribeTopicPartitions", 0, 0, 0),
    api(ApiKey::ShareGroupHeartbeat, "ShareGroupHeartbeat", 1, 1, 0),
    api(ApiKey::ShareGroupDescribe, "ShareGroupDescribe", 1, 1, 0),
    api(ApiKey::ShareFetch, "ShareFetch", 1, 2, 0),
    api(ApiKey::ShareAcknowledge, "ShareAcknowledge", 1, 2, 0),
    // Version 1 is for controllers that add themselves (`controller.quorum.auto.join.enable`).
    api(ApiKey::AddRaftVoter, "AddRaftVoter", 0, 0, 0),
    api(ApiKey::RemoveRaftVoter, "RemoveRaftVoter", 0, 0, 0),
    api(ApiKey::InitializeShareGroupState, "InitializeShareGroupState", 0, 0, 0),
    api(ApiKey::ReadShareGroupState, "ReadShareGroupState", 0, 0, 0),
    api(ApiKey::WriteShareGroupState, "WriteShareGroupState", 0, 1, 0),
    api(ApiKey::DeleteShareGroupState, "DeleteShareGroupState", 0, 0, 0),
    api(
        ApiKey::ReadShareGroupStateSummary,
        "ReadShareGroupStateSummary",
        0,
        1,
        0,
    ),
    api_with_key(STREAMS_GROUP_HEARTBEAT, "StreamsGroupHeartbeat", 0, 1, 0),
    api_with_key(STREAMS_GROUP_DESCRIBE, "StreamsGroupDescribe", 0, 1, 0),
    api(ApiKey::DescribeShareGroupOffsets, "DescribeShareGroupOffsets", 0, 1, 0),
    api(ApiKey::AlterShareGroupOffsets, "AlterShareGroupOffsets", 0, 0, 0),
    api(ApiKey::DeleteShareGroupOffsets, "DeleteShareGroupOffsets", 0, 0, 0),
    api_with_key(
        STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE,
        "StreamsGroupTopologyDescriptionUpdate",
        0,
        0,
        0,
    ),
    api_with_key(UNREGISTER_CONTROLLER, "UnregisterController", 0, 0, 0),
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
            if let Ok(key) = ApiKey::try_from(spec.key) {
                assert_eq!(spec.name, format!("{key:?}"));
            }
        }
        assert_eq!(position(-1), None);
        assert_eq!(position(4), None);
        assert_eq!(position(i16::MAX), None);
    }

    #[test]
    fn flexible_versions_agree_with_the_codec() {
        for spec in &APIS {
            let Ok(key) = ApiKey::try_from(spec.key) else { continue };
            for version in spec.min..=spec.max {
                let expected = if spec.is_flexible(version) { 2 } else { 1 };
                assert_eq!(key.request_header_version(version), expected, "{} {version}", spec.name);
            }
        }
    }
}
