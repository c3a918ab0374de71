//! The schema check accepts what the codec encodes, for each API and version that the broker serves.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages;
use kafka_protocol::protocol::Request;

use super::APIS;

/// Returns the API's key.
fn check<R: Request>() -> i16 {
    for api in APIS.iter().filter(|api| api.key == R::KEY) {
        assert!(R::VERSIONS.min <= api.min && api.max <= R::VERSIONS.max, "{}", api.name);
        for version in api.min..=api.max {
            let mut bytes = BytesMut::new();
            let request = R::decode(&mut Bytes::from(vec![0; 200]), version);
            if request.is_ok_and(|request| request.encode(&mut bytes, version).is_ok()) {
                let result = validation::check_request(api.key, version, &bytes, 1000);
                assert_eq!(result, Ok(()), "{} {version}", api.name);
            }
        }
    }
    R::KEY
}

/// The codec's `RequestKind` has the same list, but its feature would rebuild all crates that use the codec.
macro_rules! check_each {
    ($($request:ident)+) => { [$(check::<messages::$request>()),+] };
}

#[test]
fn accepts_every_request_that_the_codec_encodes() {
    let checked = check_each! {
        ProduceRequest FetchRequest ListOffsetsRequest MetadataRequest OffsetCommitRequest OffsetFetchRequest
        FindCoordinatorRequest JoinGroupRequest HeartbeatRequest LeaveGroupRequest SyncGroupRequest
        DescribeGroupsRequest ListGroupsRequest SaslHandshakeRequest ApiVersionsRequest CreateTopicsRequest
        DeleteTopicsRequest DeleteRecordsRequest InitProducerIdRequest OffsetForLeaderEpochRequest
        AddPartitionsToTxnRequest AddOffsetsToTxnRequest EndTxnRequest WriteTxnMarkersRequest TxnOffsetCommitRequest
        DescribeAclsRequest CreateAclsRequest DeleteAclsRequest DescribeConfigsRequest AlterConfigsRequest
        AlterReplicaLogDirsRequest DescribeLogDirsRequest SaslAuthenticateRequest CreatePartitionsRequest
        CreateDelegationTokenRequest RenewDelegationTokenRequest ExpireDelegationTokenRequest
        DescribeDelegationTokenRequest DeleteGroupsRequest ElectLeadersRequest IncrementalAlterConfigsRequest
        AlterPartitionReassignmentsRequest ListPartitionReassignmentsRequest OffsetDeleteRequest
        DescribeClientQuotasRequest AlterClientQuotasRequest DescribeUserScramCredentialsRequest
        AlterUserScramCredentialsRequest VoteRequest BeginQuorumEpochRequest EndQuorumEpochRequest DescribeQuorumRequest
        AlterPartitionRequest UpdateFeaturesRequest EnvelopeRequest FetchSnapshotRequest DescribeClusterRequest
        DescribeProducersRequest BrokerRegistrationRequest BrokerHeartbeatRequest UnregisterBrokerRequest
        DescribeTransactionsRequest ListTransactionsRequest AllocateProducerIdsRequest ConsumerGroupHeartbeatRequest
        ConsumerGroupDescribeRequest ControllerRegistrationRequest GetTelemetrySubscriptionsRequest PushTelemetryRequest
        AssignReplicasToDirsRequest ListConfigResourcesRequest DescribeTopicPartitionsRequest ShareGroupHeartbeatRequest
        ShareGroupDescribeRequest ShareFetchRequest ShareAcknowledgeRequest AddRaftVoterRequest RemoveRaftVoterRequest
        UpdateRaftVoterRequest InitializeShareGroupStateRequest ReadShareGroupStateRequest WriteShareGroupStateRequest
        DeleteShareGroupStateRequest ReadShareGroupStateSummaryRequest DescribeShareGroupOffsetsRequest
        AlterShareGroupOffsetsRequest DeleteShareGroupOffsetsRequest StreamsGroupHeartbeatRequest
        StreamsGroupDescribeRequest StreamsGroupTopologyDescriptionUpdateRequest UnregisterControllerRequest
    };
    for api in &APIS {
        assert!(checked.contains(&api.key), "{} is not checked", api.name);
    }
}
