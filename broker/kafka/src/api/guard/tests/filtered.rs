//! ACL filtering of responses, absence of side effects after a denial, and session ownership.

use kafka_protocol::messages::*;
use security::acl::Operation::*;
use security::acl::Permission;
use security::acl::ResourceType::{Cluster, Group, Topic, TransactionalId as Txn};

use super::{Client, id_of, message, start, start_coordinators};
use crate::api::test_node::{TestNode, name, text};

fn metadata(names: &[&str]) -> MetadataRequest {
    let topic = |it: &&str| message!(metadata_request::MetadataRequestTopic { name: Some(name(it)) });
    message!(MetadataRequest {
        topics: Some(names.iter().map(topic).collect())
    })
}

/// Creates a group by committing an offset for both topics.
async fn commit(node: &TestNode, group: &str) {
    let topic = |it| {
        message!(offset_commit_request::OffsetCommitRequestTopic {
            name: name(it),
            partitions: vec![Default::default()]
        })
    };
    let commit = message!(OffsetCommitRequest {
        group_id: text(group).into(),
        topics: vec![topic("t"), topic("u")]
    });
    assert_eq!(node.call(8, &commit).await.topics[0].partitions[0].error_code, 0);
}

#[tokio::test]
async fn topic_visibility_and_creation_follow_acls() {
    let node = start(&[]).await;
    let rights = [(Read, Topic, "u"), (Write, Topic, "seen"), (All, Topic, "made")];
    let client = Client::new(&node, "alice", &rights).await;
    let all = message!(MetadataRequest {
        topics: None,
        include_topic_authorized_operations: true,
        include_cluster_authorized_operations: true
    });
    let response = client.call(10, &all).await;
    let shown: Vec<_> = response
        .topics
        .iter()
        .map(|it| (it.name.clone(), it.topic_authorized_operations))
        .collect();
    assert_eq!(
        (shown, response.cluster_authorized_operations),
        (vec![(Some(name("u")), 1 << 3 | 1 << 8)], 0)
    );

    let response = client.call(12, &metadata(&["t", "unseen", "seen", "made"])).await;
    let results: Vec<_> = response
        .topics
        .iter()
        .map(|it| (it.error_code, it.topic_id.is_nil()))
        .collect();
    assert_eq!(results, [(29, true), (29, true), (29, true), (0, false)]);
    assert_eq!(node.context.node.image().topics().count(), 3);
    let only_look = metadata(&["seen"]).with_allow_auto_topic_creation(false);
    assert_eq!(client.call(12, &only_look).await.topics[0].error_code, 3);

    let by_id = message!(metadata_request::MetadataRequestTopic {
        name: None,
        topic_id: id_of(&node, "t")
    });
    let topic = client
        .call(
            12,
            &message!(MetadataRequest {
                topics: Some(vec![by_id])
            }),
        )
        .await
        .topics
        .remove(0);
    assert_eq!((topic.error_code, topic.name, topic.partitions.len()), (29, None, 0));

    let page = client
        .call(
            0,
            &message!(DescribeTopicPartitionsRequest {
                response_partition_limit: 1
            }),
        )
        .await;
    assert_eq!(
        page.next_cursor.unwrap().topic_name,
        name("u"),
        "the cursor skips the denied topic"
    );

    let state = |it| {
        message!(delete_topics_request::DeleteTopicState {
            name: None,
            topic_id: id_of(&node, it)
        })
    };
    let response = client
        .call(
            6,
            &message!(DeleteTopicsRequest {
                topics: vec![state("t"), state("u")]
            }),
        )
        .await;
    let mut results: Vec<_> = response
        .responses
        .into_iter()
        .map(|it| (it.error_code, it.name))
        .collect();
    results.sort();
    assert_eq!(results, [(29, None), (29, Some(name("u")))]);

    let maker = Client::new(&node, "bob", &[(Create, Topic, "blind"), (Alter, Cluster, "")]).await;
    let topic = message!(create_topics_request::CreatableTopic {
        name: name("blind"),
        num_partitions: 1,
        replication_factor: 1
    });
    let made = maker
        .call(
            7,
            &message!(CreateTopicsRequest {
                topics: vec![topic],
                timeout_ms: 10_000
            }),
        )
        .await
        .topics
        .remove(0);
    assert_eq!(
        (made.error_code, made.topic_config_error_code, made.configs),
        (0, 29, Some(Vec::new()))
    );
    let described = maker
        .call(
            1,
            &message!(DescribeClusterRequest {
                include_cluster_authorized_operations: true
            }),
        )
        .await;
    assert_eq!(described.cluster_authorized_operations, 1 << 7 | 1 << 8);
}

#[tokio::test]
async fn group_and_offset_visibility_follows_acls() {
    let node = start(&[]).await;
    start_coordinators(&node, 0).await;
    commit(&node, "g").await;
    commit(&node, "h").await;
    let client = Client::new(&node, "alice", &[(Delete, Group, "g"), (Read, Topic, "u")]).await;
    let listed = async || client.call(4, &ListGroupsRequest::default()).await.groups.len();
    assert_eq!(listed().await, 1);
    client.add_acls(Permission::Allow, &[(Describe, Cluster, "")]).await;
    assert_eq!(listed().await, 2);

    let describe = message!(DescribeGroupsRequest {
        groups: vec![text("g").into()],
        include_authorized_operations: true
    });
    assert_eq!(
        client.call(5, &describe).await.groups[0].authorized_operations,
        1 << 6 | 1 << 8
    );
    let all = message!(OffsetFetchRequest {
        group_id: text("g").into(),
        topics: None
    });
    let topics = |response: OffsetFetchResponse| response.topics.into_iter().map(|it| it.name).collect::<Vec<_>>();
    assert_eq!(topics(client.call(7, &all).await), [name("u")]);

    let topic = |it| {
        message!(offset_delete_request::OffsetDeleteRequestTopic {
            name: name(it),
            partitions: vec![Default::default()]
        })
    };
    let response = client
        .call(
            0,
            &message!(OffsetDeleteRequest {
                group_id: text("g").into(),
                topics: vec![topic("t"), topic("u")]
            }),
        )
        .await;
    assert_eq!(
        response
            .topics
            .iter()
            .map(|it| it.partitions[0].error_code)
            .collect::<Vec<_>>(),
        [29, 0]
    );
    assert_eq!(topics(node.call(7, &all).await), [name("t")]);
}

#[tokio::test]
async fn changing_share_offsets_requires_read_on_the_topic() {
    let node = start(&[]).await;
    tokio::spawn(node.context.carry_out_share_orders());
    start_coordinators(&node, 0).await;
    let client = Client::new(&node, "alice", &[(All, Group, "g"), (Read, Topic, "u")]).await;
    use alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic;
    let topic = |it| {
        message!(AlterShareGroupOffsetsRequestTopic {
            topic_name: name(it),
            partitions: vec![Default::default()]
        })
    };
    let alter = message!(AlterShareGroupOffsetsRequest {
        group_id: text("g").into(),
        topics: vec![topic("u"), topic("t")]
    });
    let response = client.call(0, &alter).await;
    assert_eq!(
        response
            .responses
            .iter()
            .map(|it| it.partitions[0].error_code)
            .collect::<Vec<_>>(),
        [0, 29]
    );
    let asked = message!(
        describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup {
            group_id: text("g").into(),
            topics: None
        }
    );
    let all = message!(DescribeShareGroupOffsetsRequest { groups: vec![asked] });
    assert_eq!(node.call(0, &all).await.groups[0].topics.len(), 1);
    node.call(0, &alter).await;
    assert_eq!(client.call(0, &all).await.groups[0].topics.len(), 1);
    let topic =
        message!(delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic { topic_name: name("t") });
    let delete = message!(DeleteShareGroupOffsetsRequest {
        group_id: text("g").into(),
        topics: vec![topic]
    });
    assert_eq!(client.call(0, &delete).await.responses[0].error_code, 29);
    assert_eq!(node.call(0, &all).await.groups[0].topics.len(), 2);
}

#[tokio::test]
async fn subscription_regex_matches_only_authorized_topics() {
    let node = start(&[]).await;
    start_coordinators(&node, 0).await;
    let client = Client::new(&node, "alice", &[(Read, Group, "g"), (Read, Topic, "u")]).await;
    let mut heartbeat = message!(ConsumerGroupHeartbeatRequest {
        group_id: text("g").into(),
        member_id: text("m"),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_regex: Some(text(".")),
        topic_partitions: Some(Vec::new()),
    });
    let assigned = loop {
        let response = client.call(1, &heartbeat).await;
        assert_eq!(response.error_code, 0, "{response:?}");
        heartbeat.member_epoch = response.member_epoch;
        match response.assignment.filter(|it| !it.topic_partitions.is_empty()) {
            Some(assignment) => break assignment.topic_partitions,
            None => tokio::time::sleep(std::time::Duration::from_millis(5)).await,
        }
    };
    assert_eq!(
        assigned.iter().map(|it| it.topic_id).collect::<Vec<_>>(),
        [id_of(&node, "u")]
    );
    let describe = message!(ConsumerGroupDescribeRequest {
        group_ids: vec![text("g").into()]
    });
    assert_eq!(client.call(1, &describe).await.groups[0].members.len(), 1);
    let other = Client::new(&node, "bob", &[(Describe, Group, "g")]).await;
    let group = other.call(1, &describe).await.groups.remove(0);
    assert_eq!((group.error_code, group.members.len()), (29, 0));
}

#[tokio::test]
async fn transactions_are_filtered_by_acls_and_exclude_denied_topics() {
    let node = start(&[]).await;
    tokio::spawn(node.context.carry_out_orders());
    start_coordinators(&node, 1).await;
    let client = Client::new(&node, "alice", &[(Write, Txn, "x"), (Write, Topic, "t")]).await;
    let init = |id| {
        message!(InitProducerIdRequest {
            transactional_id: Some(text(id).into()),
            transaction_timeout_ms: 60_000
        })
    };
    node.call(4, &init("y")).await;
    let producer = client.call(4, &init("x")).await;
    let mut batch = storage::record_batch::BatchBuilder::new(storage::compression::Codec::None)
        .producer(producer.producer_id.0, producer.producer_epoch, 0)
        .transactional();
    batch.push(0, None, Some(b"v"), &[]);
    let data = message!(produce_request::PartitionProduceData {
        records: Some(batch.build())
    });
    let topic = |it| {
        message!(produce_request::TopicProduceData {
            name: name(it),
            partition_data: vec![data.clone()]
        })
    };
    let produce = message!(ProduceRequest {
        acks: 1,
        transactional_id: Some(text("x").into()),
        topic_data: vec![topic("t"), topic("u")]
    });
    let response = client.call(12, &produce).await;
    assert_eq!(
        response
            .responses
            .iter()
            .map(|it| it.partition_responses[0].error_code)
            .collect::<Vec<_>>(),
        [0, 29]
    );
    let describe = message!(DescribeTransactionsRequest {
        transactional_ids: vec![text("x").into()]
    });
    assert_eq!(node.call(0, &describe).await.transaction_states[0].topics.len(), 1);
    let other = Client::new(&node, "bob", &[(Describe, Txn, "x")]).await;
    assert_eq!(other.call(0, &describe).await.transaction_states[0].topics.len(), 0);
    assert_eq!(
        other
            .call(0, &ListTransactionsRequest::default())
            .await
            .transaction_states
            .len(),
        1
    );

    let idempotent = message!(InitProducerIdRequest { transactional_id: None });
    assert_eq!(
        (
            client.call(4, &idempotent).await.error_code,
            other.call(4, &idempotent).await.error_code
        ),
        (0, 31)
    );
    other
        .add_acls(Permission::Allow, &[(IdempotentWrite, Cluster, "")])
        .await;
    assert_eq!(other.call(4, &idempotent).await.error_code, 0);
}

#[tokio::test]
async fn fetch_session_is_bound_to_principal_and_reauthorized() {
    let node = start(&[]).await;
    let alice = Client::new(&node, "alice", &[(Read, Topic, "t")]).await;
    let bob = Client::new(&node, "bob", &[(Read, Topic, "t")]).await;
    let topic = message!(fetch_request::FetchTopic {
        topic_id: id_of(&node, "t"),
        partitions: vec![Default::default()]
    });
    let id = alice
        .call(
            13,
            &message!(FetchRequest {
                session_epoch: 0,
                topics: vec![topic]
            }),
        )
        .await
        .session_id;
    let next = |epoch| {
        message!(FetchRequest {
            session_id: id,
            session_epoch: epoch
        })
    };
    assert_eq!(bob.call(13, &next(1)).await.error_code, 70);
    bob.call(13, &next(-1)).await;
    let response = alice.call(13, &next(1)).await;
    assert_eq!(
        (response.error_code, response.session_id, response.responses.len()),
        (0, id, 0)
    );
    alice.add_acls(Permission::Deny, &[(Read, Topic, "t")]).await;
    assert_eq!(alice.call(13, &next(2)).await.responses[0].partitions[0].error_code, 29);
}

#[tokio::test]
async fn share_session_is_bound_to_principal_and_reauthorized() {
    let node = start(&[]).await;
    let rights = [(Read, Group, "g"), (Read, Topic, "t")];
    let (alice, bob) = (
        Client::new(&node, "alice", &rights).await,
        Client::new(&node, "bob", &rights).await,
    );
    let (id, group, member) = (id_of(&node, "t"), Some(GroupId(text("g"))), Some(text("m")));
    let fetch = |epoch| {
        message!(ShareFetchRequest {
            group_id: group.clone(),
            member_id: member.clone(),
            share_session_epoch: epoch,
            max_records: 1
        })
    };
    let partition = message!(share_fetch_request::FetchPartition { partition_index: 7 });
    let topic = message!(share_fetch_request::FetchTopic {
        topic_id: id,
        partitions: vec![partition]
    });
    assert_eq!(
        alice.call(1, &fetch(0).with_topics(vec![topic])).await.responses[0].partitions[0].error_code,
        3
    );
    for (epoch, code) in [(0, 30), (1, 122), (-1, 122)] {
        assert_eq!(bob.call(1, &fetch(epoch)).await.error_code, code);
    }
    alice.add_acls(Permission::Deny, &[(Read, Topic, "t")]).await;
    assert_eq!(alice.call(1, &fetch(1)).await.responses[0].partitions[0].error_code, 29);
    use share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
    let verdict = message!(AcknowledgementBatch {
        acknowledge_types: vec![1]
    });
    let partition = message!(AcknowledgePartition {
        acknowledgement_batches: vec![verdict]
    });
    let topics = vec![message!(AcknowledgeTopic {
        topic_id: id,
        partitions: vec![partition]
    })];
    let acknowledge = message!(ShareAcknowledgeRequest {
        group_id: group,
        member_id: member,
        share_session_epoch: 2,
        topics: topics
    });
    assert_eq!(
        alice.call(1, &acknowledge).await.responses[0].partitions[0].error_code,
        29
    );
}
