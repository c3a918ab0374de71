//! Calls every API version with no ACLs, unrelated ACLs, read-only ACLs, all required ACLs but one, and all of them.
//! The requirements are restated here, independently of the permissions table.

use std::collections::BTreeSet;
use std::fmt::Debug;

use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request as CodecRequest;
use security::acl::Operation::*;
use security::acl::Permission;
use security::acl::ResourceType::{Cluster, Group, Topic, TransactionalId as Txn};
use storage::compression::Codec;
use storage::record_batch::BatchBuilder;

use super::{Client, Grant, acls, creation, id_of, message, start};
use crate::api::guard::permissions::{POLICIES, policy};
use crate::api::served_apis;
use crate::api::test_node::{TestNode, name, text};

const UNRELATED: &[Grant] = &[(All, Topic, "u"), (All, Group, "h"), (All, Txn, "y")];
const READ_ONLY: &[Grant] = &[
    (Read, Topic, "*"),
    (Read, Group, "*"),
    (Describe, Txn, "*"),
    (Describe, Cluster, ""),
];
const READ_GROUP: Grant = (Read, Group, "g");
const DESCRIBE_GROUP: Grant = (Describe, Group, "g");
const READ_TOPIC: Grant = (Read, Topic, "t");
const DESCRIBE_TOPIC: Grant = (Describe, Topic, "t");
const WRITE_TXN: Grant = (Write, Txn, "x");
const BROKER: Grant = (ClusterAction, Cluster, "");
const ADMIN: Grant = (Alter, Cluster, "");
const DESCRIBE_CLUSTER: Grant = (Describe, Cluster, "");
/// APIs that the matrix skips: they are open to all, filter their response, or are authorized per token.
const NEVER_DENIED: [ApiKey; 12] = [
    ApiKey::SaslHandshake,
    ApiKey::SaslAuthenticate,
    ApiKey::ApiVersions,
    ApiKey::GetTelemetrySubscriptions,
    ApiKey::PushTelemetry,
    ApiKey::ListGroups,
    ApiKey::ListTransactions,
    ApiKey::DescribeCluster,
    ApiKey::CreateDelegationToken,
    ApiKey::RenewDelegationToken,
    ApiKey::ExpireDelegationToken,
    ApiKey::DescribeDelegationToken,
];

struct Matrix<'a> {
    node: &'a TestNode,
    covered: BTreeSet<i16>,
    failures: Vec<String>,
}

impl Matrix<'_> {
    async fn check<R: CodecRequest<Response: Debug>>(&mut self, needs: &[Grant], request: impl Fn(i16) -> R) {
        self.check_versions(needs, |version| Some(request(version))).await;
    }

    /// `needs` must be in the order in which they are checked. `request` returns `None` to skip a version.
    async fn check_versions<R: CodecRequest<Response: Debug>>(
        &mut self,
        needs: &[Grant],
        request: impl Fn(i16) -> Option<R>,
    ) {
        let Some(api) = served_apis().find(|api| api.key == R::KEY) else {
            return;
        };
        self.covered.insert(R::KEY);
        let but_one = (0..needs.len()).map(|lacking| [&needs[..lacking], &needs[lacking + 1..]].concat());
        let others = [UNRELATED.to_vec(), READ_ONLY.to_vec(), needs.to_vec()];
        for rights in [Vec::new()].into_iter().chain(but_one).chain(others) {
            let has = |(needed, resource, name): &Grant| {
                let fits = |(_, on, of): &&Grant| on == resource && (of == name || *of == "*");
                rights
                    .iter()
                    .filter(fits)
                    .any(|(given, ..)| given == needed || given.implies(*needed))
            };
            let expected = needs
                .iter()
                .find(|need| !has(need))
                .map(|(_, resource, _)| match resource {
                    // As in Kafka, a denied replica fetch gets TOPIC_AUTHORIZATION_FAILED.
                    Cluster if api.is(ApiKey::Fetch) => 29,
                    Topic => 29,
                    Group => 30,
                    Cluster => 31,
                    _ => 53,
                });
            let client = Client::new(self.node, &format!("{rights:?}"), &rights).await;
            for version in api.min..=api.max {
                let Some(request) = request(version) else { continue };
                let answer = format!("{:?}", client.call(version, &request).await);
                let has_code = |code: &i16| {
                    answer
                        .replace("config_error_code", "")
                        .contains(&format!("error_code: {code},"))
                };
                let codes: Vec<i16> = [29, 30, 31, 53].into_iter().filter(has_code).collect();
                if codes != Vec::from_iter(expected) {
                    self.failures.push(format!(
                        "{} {version} with {rights:?}: {codes:?}, not {expected:?}",
                        api.name
                    ));
                }
            }
        }
    }
}

#[test]
fn every_served_api_has_one_policy() {
    let lacking: Vec<_> = served_apis()
        .filter(|api| policy(api.key).is_none())
        .map(|api| api.name)
        .collect();
    assert_eq!(lacking, [""; 0]);
    assert!(POLICIES.windows(2).all(|pair| pair[0].key < pair[1].key));
    assert!(
        POLICIES
            .iter()
            .all(|row| row.deny.is_none() || row.required_operation(Cluster).is_some())
    );
}

#[tokio::test]
async fn api_without_a_policy_is_not_served() {
    let node = TestNode::start(&[]);
    let handler = crate::api::api_versions::handle;
    assert!(crate::api::guard::guarded_handler(&node.context, ApiKey::Vote as i16, handler).is_none());
}

#[tokio::test]
async fn each_api_requires_exactly_its_permissions() {
    let node = start(&[]).await;
    let mut matrix = Matrix {
        node: &node,
        covered: BTreeSet::new(),
        failures: Vec::new(),
    };
    Box::pin(records(&mut matrix)).await;
    Box::pin(groups(&mut matrix)).await;
    Box::pin(share_groups(&mut matrix)).await;
    Box::pin(transactions(&mut matrix)).await;
    Box::pin(settings(&mut matrix)).await;
    Box::pin(cluster(&mut matrix)).await;
    Box::pin(creation_and_deletion(&mut matrix)).await;
    assert!(matrix.failures.is_empty(), "{}", matrix.failures.join("\n"));
    let is_left = |key: i16| !matrix.covered.contains(&key) && !NEVER_DENIED.iter().any(|it| *it as i16 == key);
    let left: Vec<_> = served_apis()
        .filter(|api| is_left(api.key))
        .map(|api| api.name)
        .collect();
    assert_eq!(left, [""; 0], "these are not in the matrix");
}

fn group() -> GroupId {
    text("g").into()
}

fn transaction() -> TransactionalId {
    text("x").into()
}

async fn records(m: &mut Matrix<'_>) {
    let id = id_of(m.node, "t");
    let produce = |is_transactional: bool| {
        let mut batch = BatchBuilder::new(Codec::None);
        batch.push(0, None, Some(b"v"), &[]);
        let mut bytes = batch.build().to_vec();
        // Patch the attributes. The CRC is then wrong, but authorization comes first.
        bytes[22] |= u8::from(is_transactional) << 4;
        let data = message!(produce_request::PartitionProduceData {
            records: Some(bytes.into())
        });
        let topic = message!(produce_request::TopicProduceData {
            name: name("t"),
            topic_id: id,
            partition_data: vec![data]
        });
        message!(ProduceRequest {
            acks: 1,
            topic_data: vec![topic],
            transactional_id: Some(transaction())
        })
    };
    m.check(&[(Write, Topic, "t")], |_| produce(false)).await;
    m.check(&[WRITE_TXN, (Write, Topic, "t")], |_| produce(true)).await;
    let topic = message!(fetch_request::FetchTopic {
        topic: name("t"),
        topic_id: id,
        partitions: vec![Default::default()]
    });
    let fetch = message!(FetchRequest { topics: vec![topic] });
    m.check(&[READ_TOPIC], |_| fetch.clone()).await;
    m.check(&[BROKER], |version| match version {
        15.. => fetch
            .clone()
            .with_replica_state(message!(fetch_request::ReplicaState { replica_id: 2.into() })),
        _ => fetch.clone().with_replica_id(2.into()),
    })
    .await;
    let topic = message!(list_offsets_request::ListOffsetsTopic {
        name: name("t"),
        partitions: vec![Default::default()]
    });
    m.check(&[DESCRIBE_TOPIC], |_| {
        message!(ListOffsetsRequest {
            topics: vec![topic.clone()]
        })
    })
    .await;
    let topic = message!(offset_for_leader_epoch_request::OffsetForLeaderTopic {
        topic: name("t"),
        partitions: vec![Default::default()]
    });
    m.check(&[DESCRIBE_TOPIC], |_| {
        message!(OffsetForLeaderEpochRequest {
            topics: vec![topic.clone()]
        })
    })
    .await;
    let topic = message!(delete_records_request::DeleteRecordsTopic {
        name: name("t"),
        partitions: vec![Default::default()]
    });
    m.check(&[(Delete, Topic, "t")], |_| {
        message!(DeleteRecordsRequest {
            topics: vec![topic.clone()]
        })
    })
    .await;
    let topic = message!(describe_producers_request::TopicRequest {
        name: name("t"),
        partition_indexes: vec![0]
    });
    m.check(&[READ_TOPIC], |_| {
        message!(DescribeProducersRequest {
            topics: vec![topic.clone()]
        })
    })
    .await;
    let topic = message!(metadata_request::MetadataRequestTopic { name: Some(name("t")) });
    m.check(&[DESCRIBE_TOPIC], |_| {
        message!(MetadataRequest {
            topics: Some(vec![topic.clone()])
        })
    })
    .await;
    let topic = message!(describe_topic_partitions_request::TopicRequest { name: name("t") });
    m.check(&[DESCRIBE_TOPIC], |_| {
        message!(DescribeTopicPartitionsRequest {
            topics: vec![topic.clone()]
        })
    })
    .await;
}

async fn groups(m: &mut Matrix<'_>) {
    m.check(&[READ_GROUP], |_| message!(JoinGroupRequest { group_id: group() }))
        .await;
    m.check(&[READ_GROUP], |_| message!(HeartbeatRequest { group_id: group() }))
        .await;
    m.check(&[READ_GROUP], |_| message!(LeaveGroupRequest { group_id: group() }))
        .await;
    let protocol = || Some(text("p"));
    m.check(&[READ_GROUP], |_| {
        message!(SyncGroupRequest {
            group_id: group(),
            protocol_type: protocol(),
            protocol_name: protocol()
        })
    })
    .await;
    m.check(&[DESCRIBE_GROUP], |_| {
        message!(DescribeGroupsRequest { groups: vec![group()] })
    })
    .await;
    m.check(&[DESCRIBE_GROUP], |_| {
        message!(ConsumerGroupDescribeRequest {
            group_ids: vec![group()]
        })
    })
    .await;
    m.check(&[(Delete, Group, "g")], |_| {
        message!(DeleteGroupsRequest {
            groups_names: vec![group()]
        })
    })
    .await;
    let topic = message!(offset_commit_request::OffsetCommitRequestTopic {
        name: name("t"),
        topic_id: id_of(m.node, "t"),
        partitions: vec![Default::default()]
    });
    m.check(&[READ_GROUP, READ_TOPIC], |_| {
        message!(OffsetCommitRequest {
            group_id: group(),
            topics: vec![topic.clone()]
        })
    })
    .await;
    let topics = || Some(vec![name("t")]);
    m.check(&[READ_GROUP, DESCRIBE_TOPIC], |_| {
        message!(ConsumerGroupHeartbeatRequest {
            group_id: group(),
            subscribed_topic_names: topics()
        })
    })
    .await;
    let describe = StreamsGroupDescribeRequest::default().with_group_ids(vec![group()]);
    m.check(&[DESCRIBE_GROUP], |_| describe.clone()).await;
    use streams_group_heartbeat_request::{Subtopology, Topology};
    let part = Subtopology::default()
        .with_subtopology_id("0".into())
        .with_source_topics(vec![name("t")]);
    let heartbeat = StreamsGroupHeartbeatRequest::default()
        .with_group_id(group())
        .with_member_id("m".into())
        .with_process_id(Some("p".into()))
        .with_rebalance_timeout_ms(1_000)
        .with_topology(Some(Topology::default().with_epoch(0).with_subtopologies(vec![part])))
        .with_active_tasks(Some(Vec::new()))
        .with_standby_tasks(Some(Vec::new()))
        .with_warmup_tasks(Some(Vec::new()));
    m.check(&[READ_GROUP, DESCRIBE_TOPIC], |_| heartbeat.clone()).await;
    let update = StreamsGroupTopologyDescriptionUpdateRequest::default().with_group_id(group());
    m.check(&[READ_GROUP], |_| update.clone()).await;
}

async fn share_groups(m: &mut Matrix<'_>) {
    let (id, member) = (id_of(m.node, "t"), || Some(text("m")));
    let topics = || Some(vec![name("t")]);
    m.check(&[READ_GROUP, DESCRIBE_TOPIC], |_| {
        message!(ShareGroupHeartbeatRequest {
            group_id: group(),
            subscribed_topic_names: topics()
        })
    })
    .await;
    m.check(&[DESCRIBE_GROUP], |_| {
        message!(ShareGroupDescribeRequest {
            group_ids: vec![group()]
        })
    })
    .await;
    // Use an unknown partition, so that the fetch does not wait.
    let partition = message!(share_fetch_request::FetchPartition { partition_index: 7 });
    let topic = message!(share_fetch_request::FetchTopic {
        topic_id: id,
        partitions: vec![partition]
    });
    let fetch = message!(ShareFetchRequest {
        group_id: Some(group()),
        member_id: member(),
        max_records: 1,
        topics: vec![topic]
    });
    m.check(&[READ_GROUP, READ_TOPIC], |_| fetch.clone()).await;
    m.check(&[READ_GROUP], |_| {
        message!(ShareAcknowledgeRequest {
            group_id: Some(group()),
            member_id: member()
        })
    })
    .await;
    use describe_share_group_offsets_request::*;
    let topic = message!(DescribeShareGroupOffsetsRequestTopic {
        topic_name: name("none"),
        partitions: vec![0]
    });
    let asked = message!(DescribeShareGroupOffsetsRequestGroup {
        group_id: group(),
        topics: Some(vec![topic])
    });
    m.check(&[DESCRIBE_GROUP, (Describe, Topic, "none")], |_| {
        message!(DescribeShareGroupOffsetsRequest {
            groups: vec![asked.clone()]
        })
    })
    .await;
    macro_rules! of_brokers {
        ($($request:ident $topic:ty),*) => {$(
            let topic = message!($topic { topic_id: id, partitions: vec![Default::default()] });
            m.check(&[BROKER], |_| message!($request { group_id: text("g"), topics: vec![topic.clone()] })).await;
        )*};
    }
    of_brokers!(
        InitializeShareGroupStateRequest initialize_share_group_state_request::InitializeStateData,
        ReadShareGroupStateRequest read_share_group_state_request::ReadStateData,
        WriteShareGroupStateRequest write_share_group_state_request::WriteStateData,
        DeleteShareGroupStateRequest delete_share_group_state_request::DeleteStateData,
        ReadShareGroupStateSummaryRequest read_share_group_state_summary_request::ReadStateSummaryData
    );
}

async fn transactions(m: &mut Matrix<'_>) {
    m.check(&[WRITE_TXN], |_| {
        message!(InitProducerIdRequest {
            transactional_id: Some(transaction())
        })
    })
    .await;
    m.check(&[WRITE_TXN], |_| {
        message!(EndTxnRequest {
            transactional_id: transaction()
        })
    })
    .await;
    m.check(&[WRITE_TXN, READ_GROUP], |_| {
        message!(AddOffsetsToTxnRequest {
            transactional_id: transaction(),
            group_id: group()
        })
    })
    .await;
    m.check(&[(Describe, Txn, "x")], |_| {
        message!(DescribeTransactionsRequest {
            transactional_ids: vec![transaction()]
        })
    })
    .await;
    let topic = message!(add_partitions_to_txn_request::AddPartitionsToTxnTopic {
        name: name("t"),
        partitions: vec![0]
    });
    let add = message!(AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: transaction(),
        v3_and_below_topics: vec![topic]
    });
    m.check_versions(&[WRITE_TXN, (Write, Topic, "t")], |version| {
        (version < 4).then(|| add.clone())
    })
    .await;
    m.check_versions(&[BROKER], |version| {
        (version >= 4).then(AddPartitionsToTxnRequest::default)
    })
    .await;
    let topic = message!(txn_offset_commit_request::TxnOffsetCommitRequestTopic {
        name: name("t"),
        topic_id: id_of(m.node, "t"),
        partitions: vec![Default::default()]
    });
    let commit = message!(TxnOffsetCommitRequest {
        transactional_id: transaction(),
        group_id: group(),
        topics: vec![topic]
    });
    m.check(&[WRITE_TXN, READ_GROUP, READ_TOPIC], |_| commit.clone()).await;
    let topic = message!(write_txn_markers_request::WritableTxnMarkerTopic {
        name: name("t"),
        partition_indexes: vec![7]
    });
    let marker = message!(write_txn_markers_request::WritableTxnMarker { topics: vec![topic] });
    for need in [BROKER, ADMIN] {
        m.check(&[need], |_| {
            message!(WriteTxnMarkersRequest {
                markers: vec![marker.clone()]
            })
        })
        .await;
    }
}

async fn settings(m: &mut Matrix<'_>) {
    for (kind, resource, of) in [
        (2, Topic, "t"),
        (32, Group, "g"),
        (4, Cluster, ""),
        (8, Cluster, ""),
        (16, Cluster, ""),
    ] {
        let asked = message!(describe_configs_request::DescribeConfigsResource {
            resource_type: kind,
            resource_name: text(of)
        });
        m.check(&[(DescribeConfigs, resource, of)], |_| {
            message!(DescribeConfigsRequest {
                resources: vec![asked.clone()]
            })
        })
        .await;
        let asked = message!(alter_configs_request::AlterConfigsResource {
            resource_type: kind,
            resource_name: text(of)
        });
        m.check(&[(AlterConfigs, resource, of)], |_| {
            message!(AlterConfigsRequest {
                resources: vec![asked.clone()]
            })
        })
        .await;
        let asked = message!(incremental_alter_configs_request::AlterConfigsResource {
            resource_type: kind,
            resource_name: text(of)
        });
        m.check(&[(AlterConfigs, resource, of)], |_| {
            message!(IncrementalAlterConfigsRequest {
                resources: vec![asked.clone()]
            })
        })
        .await;
    }
    let (letters, topic) = (text(weir_coordinator::share::DEAD_LETTER_TOPIC), Some(text(" t")));
    let needs = [(AlterConfigs, Group, "g"), (Write, Topic, "t")];
    let set = message!(alter_configs_request::AlterableConfig {
        name: letters.clone(),
        value: topic.clone()
    });
    let asked = message!(alter_configs_request::AlterConfigsResource {
        resource_type: 32,
        resource_name: text("g"),
        configs: vec![set]
    });
    m.check(&needs, |_| {
        message!(AlterConfigsRequest {
            resources: vec![asked.clone()]
        })
    })
    .await;
    use incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let set = message!(AlterableConfig {
        name: letters,
        value: topic
    });
    let asked = message!(AlterConfigsResource {
        resource_type: 32,
        resource_name: text("g"),
        configs: vec![set]
    });
    m.check(&needs, |_| {
        message!(IncrementalAlterConfigsRequest {
            resources: vec![asked.clone()]
        })
    })
    .await;
    m.check(&[(DescribeConfigs, Cluster, "")], |_| {
        ListConfigResourcesRequest::default()
    })
    .await;
    m.check(&[(DescribeConfigs, Cluster, "")], |_| {
        DescribeClientQuotasRequest::default()
    })
    .await;
    m.check(&[(AlterConfigs, Cluster, "")], |_| {
        message!(AlterClientQuotasRequest {
            entries: vec![Default::default()]
        })
    })
    .await;
}

async fn cluster(m: &mut Matrix<'_>) {
    m.check(&[DESCRIBE_CLUSTER], |_| acls::describe_all()).await;
    m.check(&[ADMIN], |_| {
        message!(CreateAclsRequest {
            creations: vec![creation("nobody", Permission::Deny, READ_TOPIC)]
        })
    })
    .await;
    m.check(&[ADMIN], |_| {
        message!(DeleteAclsRequest {
            filters: vec![acls::name_filter(Some("unnamed"))]
        })
    })
    .await;
    m.check(&[DESCRIBE_CLUSTER], |_| DescribeUserScramCredentialsRequest::default())
        .await;
    m.check(&[ADMIN], |_| {
        message!(AlterUserScramCredentialsRequest {
            deletions: vec![Default::default()]
        })
    })
    .await;
    m.check_versions(&[DESCRIBE_CLUSTER], |version| {
        (version >= 3).then(DescribeLogDirsRequest::default)
    })
    .await;
    let topic = message!(alter_replica_log_dirs_request::AlterReplicaLogDirTopic {
        name: name("t"),
        partitions: vec![0]
    });
    let dir = message!(alter_replica_log_dirs_request::AlterReplicaLogDir { topics: vec![topic] });
    m.check(&[ADMIN], |_| {
        message!(AlterReplicaLogDirsRequest {
            dirs: vec![dir.clone()]
        })
    })
    .await;
    let topic = message!(elect_leaders_request::TopicPartitions {
        topic: name("t"),
        partitions: vec![0]
    });
    m.check(&[ADMIN], |_| {
        message!(ElectLeadersRequest {
            topic_partitions: Some(vec![topic.clone()])
        })
    })
    .await;
    m.check(&[ADMIN], |_| AlterPartitionReassignmentsRequest::default())
        .await;
    m.check(&[DESCRIBE_CLUSTER], |_| ListPartitionReassignmentsRequest::default())
        .await;
    m.check(&[DESCRIBE_CLUSTER], |_| DescribeQuorumRequest::default()).await;
    m.check(&[ADMIN], |_| UpdateFeaturesRequest::default()).await;
    m.check(&[ADMIN], |_| AddRaftVoterRequest::default()).await;
    m.check(&[ADMIN], |_| RemoveRaftVoterRequest::default()).await;
    m.check(&[ADMIN], |_| message!(UnregisterBrokerRequest { broker_id: 9.into() }))
        .await;
    m.check(&[ADMIN], |_| message!(UnregisterControllerRequest { controller_id: 9 }))
        .await;
}

/// Must run last, because it starts the coordinators and deletes topic `t`.
async fn creation_and_deletion(m: &mut Matrix<'_>) {
    for (key_type, since, need) in [(0, 0, DESCRIBE_GROUP), (1, 1, (Describe, Txn, "x")), (2, 6, BROKER)] {
        let find = message!(FindCoordinatorRequest { key_type: key_type });
        m.check_versions(&[need], |version| match version {
            _ if version < since => None,
            4.. => Some(find.clone().with_coordinator_keys(vec![text(need.2)])),
            _ => Some(find.clone().with_key(text(need.2))),
        })
        .await;
    }
    use offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics};
    let topic = message!(OffsetFetchRequestTopics {
        name: name("t"),
        topic_id: id_of(m.node, "t"),
        partition_indexes: vec![0]
    });
    let asked = message!(OffsetFetchRequestGroup {
        group_id: group(),
        topics: Some(vec![topic])
    });
    let topic = message!(OffsetFetchRequestTopic {
        name: name("t"),
        partition_indexes: vec![0]
    });
    m.check(&[DESCRIBE_GROUP, DESCRIBE_TOPIC], |version| match version {
        8.. => message!(OffsetFetchRequest {
            groups: vec![asked.clone()]
        }),
        _ => message!(OffsetFetchRequest {
            group_id: group(),
            topics: Some(vec![topic.clone()])
        }),
    })
    .await;
    // Per-topic errors require an existing group, and are tested separately.
    m.check(&[(Delete, Group, "g")], |_| {
        message!(OffsetDeleteRequest { group_id: group() })
    })
    .await;
    m.check(&[(Delete, Group, "g")], |_| {
        message!(DeleteShareGroupOffsetsRequest { group_id: group() })
    })
    .await;
    m.check(&[READ_GROUP], |_| {
        message!(AlterShareGroupOffsetsRequest { group_id: group() })
    })
    .await;
    let topic = message!(create_partitions_request::CreatePartitionsTopic { name: name("t") });
    m.check(&[(Alter, Topic, "t")], |_| {
        message!(CreatePartitionsRequest {
            topics: vec![topic.clone()]
        })
    })
    .await;
    for (need, new) in [((Create, Topic, "new"), "new"), ((Create, Cluster, ""), "other")] {
        let topic = message!(create_topics_request::CreatableTopic {
            name: name(new),
            num_partitions: 1,
            replication_factor: 1
        });
        let create = message!(CreateTopicsRequest {
            topics: vec![topic],
            timeout_ms: 10_000
        });
        match need.1 {
            Topic => m.check(&[need], |_| create.clone()).await,
            _ => assert_eq!(
                Client::new(m.node, "maker", &[need])
                    .await
                    .call(7, &create)
                    .await
                    .topics[0]
                    .error_code,
                0
            ),
        }
    }
    let topic = message!(delete_topics_request::DeleteTopicState {
        name: None,
        topic_id: id_of(m.node, "t")
    });
    m.check(&[(Delete, Topic, "t")], |version| match version {
        6.. => message!(DeleteTopicsRequest {
            topics: vec![topic.clone()],
            timeout_ms: 10_000
        }),
        _ => message!(DeleteTopicsRequest {
            topic_names: vec![name("t")],
            timeout_ms: 10_000
        }),
    })
    .await;
}
