//! What Kafka's clients and tools expect of several brokers, asked of real processes: who leads, who is in sync, and what is answered
//! while some are away.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::{Duration, Instant};

use crash_tests::client::{Acks, ClientError, Connection, EARLIEST, LATEST};
use crash_tests::cluster::{Cluster, Setting};
use crash_tests::payload;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    ApiKey, CreateTopicsRequest, DescribeQuorumRequest, ElectLeadersRequest, FetchRequest,
    IncrementalAlterConfigsRequest, MetadataRequest, ProduceRequest, TopicName, describe_quorum_request,
    fetch_response, produce_response,
};
use kafka_protocol::protocol::StrBytes;
use storage::compression::Codec;

const TOPIC: &str = "t";
const TIMESTAMP: i64 = 1_790_000_000_000;

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn name(name: &str) -> TopicName {
    TopicName(text(name))
}

/// The lead is only moved by who asks for it.
fn plain(_: i32) -> Vec<Setting> {
    vec![("auto.leader.rebalance.enable", "false".to_owned())]
}

fn create(cluster: &Cluster, topic: &str, partitions: i32, replicas: i16, configs: &[(&str, &str)]) {
    let configs = configs.iter().map(|(name, value)| {
        CreatableTopicConfig::default()
            .with_name(text(name))
            .with_value(Some(text(value)))
    });
    let topic = CreatableTopic::default()
        .with_name(name(topic))
        .with_num_partitions(partitions)
        .with_replication_factor(replicas)
        .with_configs(configs.collect());
    let request = CreateTopicsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(30_000);
    let answer = cluster.connect(1).call(&request).expect("an answer");
    assert_eq!(answer.topics[0].error_code, 0, "{answer:?}");
}

/// The first partition of the topic, once it has a leader and so many replicas in sync.
fn await_in_sync(cluster: &Cluster, at: i32, count: usize) -> MetadataResponsePartition {
    let is_so = |partition: &MetadataResponsePartition| partition.leader_id.0 > 0 && partition.isr_nodes.len() == count;
    let what = format!("{count} replicas in sync");
    let topic = cluster.await_topic(at, TOPIC, &what, |topic| topic.partitions.first().is_some_and(is_so));
    topic.partitions[0].clone()
}

/// The leader of the topic's partition, once that says so itself, all replicas are in sync, and a majority confirms it.
fn await_leader(cluster: &Cluster) -> i32 {
    let begun = Instant::now();
    loop {
        let leader = await_in_sync(cluster, 1, 3).leader_id;
        let own = cluster.describe(leader.0, TOPIC).partitions[0].clone();
        // Only then is an offset beyond the end said to be out of range.
        let is_confirmed = || fetch(cluster, leader.0, 1 << 40, "").0.error_code == 1;
        if own.leader_id == leader && own.isr_nodes.len() == 3 && is_confirmed() {
            return leader.0;
        }
        assert!(
            begun.elapsed() < Duration::from_secs(60),
            "the brokers do not agree on a leader"
        );
        sleep(Duration::from_millis(50));
    }
}

fn batch(first: u64) -> bytes::Bytes {
    payload::batch(0, first, 1, None, Codec::None, TIMESTAMP)
}

/// Produces with acks=all and without a second try.
fn produce(connection: &mut Connection, partition: i32, timeout_ms: i32) -> produce_response::ProduceResponse {
    let data = PartitionProduceData::default()
        .with_index(partition)
        .with_records(Some(batch(0)));
    let topic = TopicProduceData::default()
        .with_name(name(TOPIC))
        .with_partition_data(vec![data]);
    let request = ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(timeout_ms)
        .with_topic_data(vec![topic]);
    connection.call(&request).expect("an answer")
}

fn code_of(answer: &produce_response::ProduceResponse) -> i16 {
    answer.responses[0].partition_responses[0].error_code
}

/// Fetches as a consumer of this rack.
fn fetch(
    cluster: &Cluster,
    at: i32,
    offset: i64,
    rack: &str,
) -> (fetch_response::PartitionData, fetch_response::FetchResponse) {
    fetch_by(
        &mut cluster.connect(at),
        cluster.describe(at, TOPIC).topic_id,
        offset,
        rack,
    )
}

fn fetch_by(
    connection: &mut Connection,
    topic_id: uuid::Uuid,
    offset: i64,
    rack: &str,
) -> (fetch_response::PartitionData, fetch_response::FetchResponse) {
    let partition = FetchPartition::default()
        .with_current_leader_epoch(-1)
        .with_fetch_offset(offset)
        .with_log_start_offset(-1)
        .with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default()
        .with_topic_id(topic_id)
        .with_partitions(vec![partition]);
    let request = FetchRequest::default()
        .with_max_wait_ms(300)
        .with_min_bytes(1)
        .with_max_bytes(1 << 20)
        .with_session_epoch(-1)
        .with_rack_id(text(rack))
        .with_topics(vec![topic]);
    connection.use_version(ApiKey::Fetch, 17);
    let answer = connection.call(&request).expect("an answer");
    (answer.responses[0].partitions[0].clone(), answer)
}

#[test]
fn who_asks_the_wrong_broker_is_told_the_leader() {
    let cluster = Cluster::start(3, plain);
    // Of the first partition's replicas each broker has one; of a topic without other replicas two have none.
    for replicas in [3, 1] {
        create(&cluster, TOPIC, 1, replicas, &[]);
        let partition = await_in_sync(&cluster, 1, replicas as usize);
        let (leader, id) = (partition.leader_id.0, cluster.describe(1, TOPIC).topic_id);
        for other in (1..=3).filter(|id| *id != leader) {
            cluster.await_topic(other, TOPIC, "all know the leader", |topic| {
                let first = topic.partitions.first();
                topic.topic_id == id && first.is_some_and(|known| known.leader_id.0 == leader)
            });
            let answer = produce(&mut cluster.connect(other), 0, 1_000);
            let hint = &answer.responses[0].partition_responses[0].current_leader;
            assert_eq!(code_of(&answer), 6, "{answer:?}");
            assert_eq!((hint.leader_id.0, hint.leader_epoch), (leader, partition.leader_epoch));
            let endpoint = &answer.node_endpoints[0];
            let port = i32::from(cluster.address(leader).port());
            assert_eq!((endpoint.node_id.0, endpoint.port), (leader, port));

            let (data, answer) = fetch(&cluster, other, 0, "");
            if replicas == 1 {
                assert_eq!(data.error_code, 6, "{answer:?}");
                assert_eq!(data.current_leader.leader_id.0, leader);
                assert_eq!(
                    (answer.node_endpoints[0].node_id.0, answer.node_endpoints[0].port),
                    (leader, port)
                );
            }
            let missing = produce(&mut cluster.connect(other), 9, 1_000);
            assert_eq!(code_of(&missing), 3, "there is no such partition: {missing:?}");
        }
        cluster.connect(1).delete_topic(TOPIC).expect("it is there");
        cluster.await_topic(1, TOPIC, "it is gone", |topic| topic.error_code == 3);
    }
    cluster.stop();
}

/// librdkafka leaves a wrong broker only when it is told of another leader than the last time.
#[test]
fn who_keeps_asking_the_wrong_broker_is_told_once_that_nobody_leads() {
    let cluster = Cluster::start(3, plain);
    create(&cluster, TOPIC, 1, 1, &[]);
    let leader = await_in_sync(&cluster, 1, 1).leader_id.0;
    let id = cluster.describe(1, TOPIC).topic_id;
    let producing = |connection: &mut Connection| code_of(&produce(connection, 0, 1_000));
    let fetching = |connection: &mut Connection| fetch_by(connection, id, 0, "").0.error_code;
    for ask in [&producing as &dyn Fn(&mut Connection) -> i16, &fetching] {
        let mut connection = cluster.connect(leader % 3 + 1);
        for named in [leader, -1, leader] {
            cluster.await_that("the answer changes", || {
                assert_ne!(ask(&mut connection), 0);
                let all = MetadataRequest::default().with_topics(None);
                let topics = connection.call(&all).expect("an answer").topics;
                let mut partitions = topics.iter().flat_map(|it| &it.partitions);
                let is_named = partitions.any(|it| it.leader_id.0 == named);
                is_named.then_some(()).ok_or(format!("{topics:?}"))
            });
        }
    }
    cluster.stop();
}

fn set(cluster: &Cluster, at: i32, setting: &str, value: &str) {
    let config = AlterableConfig::default()
        .with_name(text(setting))
        .with_value(Some(text(value)));
    let topic = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text(TOPIC))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![topic]);
    let answer = cluster.connect(at).call(&request).expect("an answer");
    assert_eq!(answer.responses[0].error_code, 0, "{answer:?}");
}

#[test]
fn acks_all_needs_as_many_replicas_as_are_asked_for() {
    let mut cluster = Cluster::start(3, plain);
    create(&cluster, TOPIC, 1, 3, &[("min.insync.replicas", "3")]);
    let leader = await_leader(&cluster);
    let mut connection = cluster.connect(leader);
    assert_eq!(code_of(&produce(&mut connection, 0, 10_000)), 0);

    // One that is only just away still counts: the batch is there, and nobody says that three have it.
    let away = leader % 3 + 1;
    cluster.pause(away);
    let answer = produce(&mut connection, 0, 30_000);
    assert_eq!(code_of(&answer), 20, "{answer:?}");
    assert_eq!(connection.list_offset(TOPIC, 0, LATEST).expect("it is led"), 2);
    cluster.resume(away);
    await_in_sync(&cluster, leader, 3);
    assert_eq!(code_of(&produce(&mut connection, 0, 10_000)), 0);

    cluster.kill(away);
    await_in_sync(&cluster, leader, 2);
    assert_eq!(code_of(&produce(&mut connection, 0, 10_000)), 19);
    assert_eq!(
        connection.list_offset(TOPIC, 0, LATEST).expect("it is led"),
        3,
        "nothing was appended"
    );
    connection
        .produce(TOPIC, 0, batch(1), Acks::Leader)
        .expect("who asks for less is served");
    set(&cluster, leader, "min.insync.replicas", "2");
    assert_eq!(code_of(&produce(&mut connection, 0, 10_000)), 0, "it acts at once");
    cluster.restart(away);
    await_in_sync(&cluster, leader, 3);
    cluster.stop();
}

/// The code with which the topic's partition is answered.
fn elect(cluster: &Cluster, at: i32, election_type: i8) -> i16 {
    let topic = TopicPartitions::default()
        .with_topic(name(TOPIC))
        .with_partitions(vec![0]);
    let request = ElectLeadersRequest::default()
        .with_election_type(election_type)
        .with_topic_partitions(Some(vec![topic]))
        .with_timeout_ms(30_000);
    let answer = cluster.connect(at).call(&request).expect("an answer");
    answer.replica_election_results[0].partition_result[0].error_code
}

#[test]
fn the_lead_goes_to_the_preferred_replica_when_somebody_asks() {
    const PREFERRED: i8 = 0;
    const UNCLEAN: i8 = 1;
    let mut cluster = Cluster::start(3, plain);
    create(&cluster, TOPIC, 1, 3, &[]);
    cluster.await_whole();
    let first = await_in_sync(&cluster, 1, 3).replica_nodes[0].0;
    let others: Vec<i32> = (1..=3).filter(|id| *id != first).collect();
    cluster.kill(first);
    cluster.await_topic(others[0], TOPIC, "another leads", |topic| {
        others.contains(&topic.partitions[0].leader_id.0)
    });
    await_in_sync(&cluster, others[0], 2);
    assert_eq!(elect(&cluster, others[0], PREFERRED), 80, "it is away");
    assert_eq!(elect(&cluster, others[0], UNCLEAN), 84, "there is a leader");
    cluster.restart(first);
    for at in 1..=3 {
        await_in_sync(&cluster, at, 3);
    }
    // Neither the leader nor the preferred one need be asked.
    let led_by = cluster.describe(1, TOPIC).partitions[0].leader_id.0;
    let asked = others.into_iter().find(|id| *id != led_by).expect("three brokers");
    assert_ne!(led_by, first);
    assert_eq!(elect(&cluster, asked, PREFERRED), 0);
    assert_eq!(cluster.describe(asked, TOPIC).partitions[0].leader_id.0, first);
    assert_eq!(elect(&cluster, asked, PREFERRED), 84);
    cluster.stop();
}

/// Racks `a`, `a`, `b`, `b`.
fn in_racks(id: i32) -> Vec<Setting> {
    let selector = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
    vec![
        ("broker.rack", if id <= 2 { "a" } else { "b" }.to_owned()),
        ("replica.selector.class", selector.to_owned()),
    ]
}

#[test]
fn replicas_are_spread_over_racks_and_read_in_their_own() {
    let cluster = Cluster::start(4, in_racks);
    create(&cluster, TOPIC, 8, 2, &[]);
    let topic = cluster.await_topic(1, TOPIC, "all are led", |topic| {
        let partitions = &topic.partitions;
        partitions.len() == 8 && partitions.iter().all(|it| it.isr_nodes.len() == 2)
    });
    for partition in &topic.partitions {
        let racks: Vec<bool> = partition.replica_nodes.iter().map(|id| id.0 <= 2).collect();
        assert_ne!(racks[0], racks[1], "{partition:?}");
    }

    let leader = topic.partitions[0].leader_id.0;
    let replicas = &topic.partitions[0].replica_nodes;
    let follower = replicas.iter().find(|id| id.0 != leader).expect("there are two").0;
    let rack = |id: i32| if id <= 2 { "a" } else { "b" };
    let mut connection = cluster.connect(leader);
    cluster.await_that("it takes batches", || {
        let produced = connection.produce(TOPIC, 0, batch(0), Acks::All);
        produced.map_err(|error| error.to_string())
    });
    // Who is in the leader's rack, or in none, stays there.
    for near in [rack(leader), "", "c"] {
        let (data, _) = fetch(&cluster, leader, 0, near);
        assert_eq!((data.error_code, data.preferred_read_replica.0), (0, -1), "{near}");
        assert!(data.records.is_some_and(|records| !records.is_empty()));
    }
    // A new topic's replicas count as in sync before its leader has heard them.
    let data = cluster.await_that("the leader names its follower", || {
        let (data, answer) = fetch(&cluster, leader, 0, rack(follower));
        assert_eq!(data.error_code, 0, "{answer:?}");
        let is_named = data.preferred_read_replica.0 == follower;
        is_named.then_some(data).ok_or(format!("{answer:?}"))
    });
    assert!(data.records.is_none_or(|records| records.is_empty()));
    let begun = Instant::now();
    loop {
        let (data, answer) = fetch(&cluster, follower, 0, rack(follower));
        assert_eq!(data.error_code, 0, "{answer:?}");
        if data.records.is_some_and(|records| !records.is_empty()) {
            break;
        }
        assert!(begun.elapsed() < Duration::from_secs(10), "the follower has nothing");
    }
    // At its end it waits for more; what lies beyond is for the leader to judge.
    assert_eq!(fetch(&cluster, follower, 1, rack(follower)).0.error_code, 0);
    assert_eq!(fetch(&cluster, follower, 50, rack(follower)).0.error_code, 78);
    assert_eq!(fetch(&cluster, leader, 50, rack(follower)).0.error_code, 1);

    // Of four nodes three vote on the metadata.
    let asked = describe_quorum_request::TopicData::default()
        .with_topic_name(name("__cluster_metadata"))
        .with_partitions(vec![describe_quorum_request::PartitionData::default()]);
    let request = DescribeQuorumRequest::default().with_topics(vec![asked]);
    let begun = Instant::now();
    loop {
        let answer = cluster.connect(2).call(&request).expect("an answer");
        let quorum = &answer.topics[0].partitions[0];
        let members = quorum.current_voters.iter().chain(&quorum.observers);
        let has_all = members
            .clone()
            .all(|member| member.log_end_offset >= quorum.high_watermark && member.last_caught_up_timestamp > 0);
        if (quorum.current_voters.len(), quorum.observers.len()) == (3, 1) && has_all {
            assert!(members.clone().all(|it| !it.replica_directory_id.is_nil()));
            assert_eq!(answer.nodes.len(), 3);
            break;
        }
        assert!(begun.elapsed() < Duration::from_secs(60), "{answer:?}");
        sleep(Duration::from_millis(100));
    }
    cluster.stop();
}

#[test]
fn who_may_have_been_deposed_answers_nothing_that_could_be_old() {
    let cluster = Cluster::start(3, plain);
    create(&cluster, TOPIC, 1, 3, &[]);
    await_in_sync(&cluster, 1, 3);
    let group = "g";
    let committed = crash_tests::client::Committed {
        offset: 7,
        metadata: String::new(),
    };
    let begun = Instant::now();
    let coordinator = loop {
        let found = cluster.connect(1).find_coordinator(group);
        let found = found.ok().and_then(|(_, port)| {
            let id = (1..=3).find(|id| i32::from(cluster.address(*id).port()) == port)?;
            cluster.connect(id).commit(group, TOPIC, &[0], &committed).ok()?;
            Some(id)
        });
        match found {
            Some(id) => break id,
            None => sleep(Duration::from_millis(50)),
        }
        assert!(
            begun.elapsed() < Duration::from_secs(60),
            "nobody coordinates the group"
        );
    };
    let mut connection = cluster.connect(coordinator);
    assert_eq!(
        connection.committed(group, TOPIC, &[0]).expect("it coordinates"),
        std::slice::from_ref(&committed)
    );
    let others = |id: i32| (1..=3).filter(move |other| *other != id);
    others(coordinator).for_each(|id| cluster.pause(id));
    match connection.committed(group, TOPIC, &[0]) {
        Err(ClientError::Refused { code: 16, .. }) => {}
        other => panic!("{other:?}"),
    }
    others(coordinator).for_each(|id| cluster.resume(id));

    // Nor does a leader that nobody confirms send a consumer back, who may have been further at the next one.
    let leader = await_leader(&cluster);
    others(leader).for_each(|id| cluster.pause(id));
    assert_eq!(fetch(&cluster, leader, 50, "").0.error_code, 6);
    others(leader).for_each(|id| cluster.resume(id));

    // A producer is told soon that nobody knows what becomes of its batch.
    let leader = await_leader(&cluster);
    let mut connection = cluster.connect(leader);
    others(leader).for_each(|id| cluster.pause(id));
    let begun = Instant::now();
    assert_eq!(code_of(&produce(&mut connection, 0, 60_000)), 7);
    assert!(begun.elapsed() < Duration::from_secs(30), "{:?}", begun.elapsed());
    others(leader).for_each(|id| cluster.resume(id));
    // All goes on, and nothing was forgotten.
    let begun = Instant::now();
    loop {
        let of_any = |id: i32| {
            let mut connection = cluster.connect(id);
            (
                connection.committed(group, TOPIC, &[0]).ok(),
                connection.list_offset(TOPIC, 0, EARLIEST).ok(),
            )
        };
        let (found, starts): (Vec<_>, Vec<_>) = (1..=3).map(of_any).unzip();
        if found.contains(&Some(vec![committed.clone()])) && starts.contains(&Some(0)) {
            break;
        }
        assert!(begun.elapsed() < Duration::from_secs(60), "{found:?} {starts:?}");
        sleep(Duration::from_millis(50));
    }
    cluster.stop();
}

#[test]
fn a_broker_that_hears_no_other_sends_clients_to_them() {
    let cluster = Cluster::start(3, |_| Vec::new());
    crash_tests::cluster::create_topic(cluster.any(), "apart", (3, 3), &[]);
    // Metadata has the leaders before they have told all nodes; the status goes by what they have told.
    let mut status = std::process::Command::new(crash_tests::binary::weir().unwrap());
    status
        .args(["cluster", "status"])
        .env("WEIR_BOOTSTRAP", cluster.address(1).to_string());
    let begun = std::time::Instant::now();
    while String::from_utf8_lossy(&status.output().unwrap().stdout).contains("apart-") {
        assert!(
            begun.elapsed() < crash_tests::cluster::PATIENCE,
            "the leaders tell nothing"
        );
        std::thread::sleep(Duration::from_millis(50));
    }
    cluster.pause(2);
    cluster.pause(3);
    // By then no replica follows anybody.
    std::thread::sleep(Duration::from_secs(3));
    cluster.await_topic(1, "apart", "others may lead", |topic| {
        topic.partitions.iter().all(|it| it.leader_id.0 > 1)
    });
    cluster.resume(2);
    cluster.resume(3);
    cluster.stop();
}

#[test]
fn the_next_leader_knows_a_repeat_of_a_batch_before_the_last_five() {
    let mut cluster = Cluster::start(3, plain);
    create(&cluster, TOPIC, 1, 3, &[]);
    let identity = cluster.identity();
    // The offset that it gets, or the error.
    let send = |cluster: &Cluster, sequence: i32| {
        let batch = payload::batch(
            0,
            sequence as u64,
            1,
            Some((identity, sequence)),
            Codec::None,
            TIMESTAMP,
        );
        cluster.await_that("a leader answers", || {
            let mut told = cluster.running().into_iter().map(|id| {
                match cluster.connect(id).produce(TOPIC, 0, batch.clone(), Acks::All) {
                    Ok(offset) => Some(Ok(offset)),
                    Err(ClientError::Refused {
                        code: code @ 45..=46, ..
                    }) => Some(Err(code)),
                    Err(_) => None,
                }
            });
            told.find_map(|told| told).ok_or_else(|| "none leads".to_owned())
        })
    };
    // It begins with 1, as where its first batch was lost on the way.
    for sequence in 1..=8 {
        assert_eq!(send(&cluster, sequence), Ok(i64::from(sequence) - 1));
    }
    cluster.kill(await_leader(&cluster));
    let told = [0, 1, 3, 4, 10, 9].map(|sequence| send(&cluster, sequence));
    assert_eq!(told, [Err(45), Err(46), Err(46), Ok(3), Err(45), Ok(8)]);
}

/// Clients that always ask the same broker would stay with a node that has long been succeeded.
#[test]
fn who_hears_nobody_names_in_turns_all_that_may_lead() {
    let cluster = Cluster::start(3, plain);
    create(&cluster, TOPIC, 1, 3, &[]);
    let coordinator = |at: i32| {
        let found = cluster.connect(at).find_coordinator("readers");
        let (_, port) = found.map_err(|error| error.to_string())?;
        let is_there = |id: &i32| i32::from(cluster.address(*id).port()) == port;
        Ok((1..=3).find(is_there).expect("it is one of them"))
    };
    cluster.await_that("there is a coordinator", || coordinator(1));
    cluster.await_whole();
    let busy = [
        await_leader(&cluster),
        cluster.await_that("it stays", || coordinator(1)),
    ];
    let (alone, others): (Vec<i32>, Vec<i32>) = {
        let idle = (1..=3).find(|id| !busy.contains(id));
        (1..=3).partition(|id| Some(*id) == idle)
    };
    others.iter().for_each(|id| cluster.pause(*id));
    let mut named = BTreeSet::new();
    cluster.await_that("each is named as leader and as coordinator", || {
        named.insert(("leader", cluster.describe(alone[0], TOPIC).partitions[0].leader_id.0));
        named.insert(("coordinator", coordinator(alone[0])?));
        let is_named = |id: &i32| named.contains(&("leader", *id)) && named.contains(&("coordinator", *id));
        others.iter().all(is_named).then_some(()).ok_or(format!("{named:?}"))
    });
    others.iter().for_each(|id| cluster.resume(*id));
}

#[test]
fn a_leader_that_is_not_heard_is_known_through_a_third_node() {
    let mut cluster = Cluster::start(3, plain);
    create(&cluster, TOPIC, 3, 1, &[]);
    let metadata = cluster.connect(1).call(&MetadataRequest::default());
    let witness = metadata.expect("an answer").controller_id.0;
    let (leader, deaf) = (witness % 3 + 1, (witness + 1) % 3 + 1);
    // It comes back in a new epoch, and looks for one node where that is not.
    cluster.kill(leader);
    let right = cluster.peer_address(deaf);
    let wrong = format!("{}:{}", right.ip(), right.port() + 1);
    for (_, value) in &mut cluster.options(leader).settings {
        *value = value.replace(&right.to_string(), &wrong);
    }
    cluster.restart(leader);
    let epoch_at = |at: i32| {
        let partitions = cluster.describe(at, TOPIC).partitions;
        let led = partitions.iter().find(|it| it.leader_id.0 == leader);
        led.map(|it| it.leader_epoch).ok_or(format!("{partitions:?}"))
    };
    cluster.await_that("both say the same", || {
        let epochs = (epoch_at(leader)?, epoch_at(deaf)?);
        (epochs.0 == epochs.1).then_some(()).ok_or(format!("{epochs:?}"))
    });
}

/// Told of a gap, librdkafka sends anew, under other numbers, what other partitions have not answered yet and may have written.
#[test]
fn a_batch_behind_one_that_went_with_an_earlier_lead_is_told_to_come_again() {
    let mut cluster = Cluster::start(3, plain);
    create(&cluster, TOPIC, 1, 3, &[]);
    let identity = cluster.identity();
    let leader = await_in_sync(&cluster, 1, 3).replica_nodes[0].0;
    let give_lead = |cluster: &Cluster| {
        cluster.await_that("the preferred replica leads", || {
            let code = elect(cluster, leader, 0);
            (await_leader(cluster) == leader).then_some(()).ok_or(format!("{code}"))
        });
    };
    give_lead(&cluster);
    let mut connection = cluster.connect(leader);
    let mut send = |sequence: i32| {
        let numbered = Some((identity, sequence));
        let batch = payload::batch(0, sequence as u64, 1, numbered, Codec::None, TIMESTAMP);
        match connection.produce(TOPIC, 0, batch, Acks::All) {
            Ok(offset) => Ok(offset),
            Err(ClientError::Refused { code, .. }) => Err(code),
            Err(other) => panic!("{other}"),
        }
    };
    cluster.await_that("it takes batches", || send(0).map_err(|code| code.to_string()));

    // The leader alone gets the next one, and the others go on without it.
    let others: Vec<i32> = (1..=3).filter(|id| *id != leader).collect();
    others.iter().for_each(|id| cluster.pause(*id));
    assert!(send(1).is_err());
    others.iter().for_each(|id| cluster.kill(*id));
    cluster.pause(leader);
    cluster.start_together(&others);
    cluster.await_that("another takes batches", || {
        let take = |id: &i32| cluster.connect(*id).produce(TOPIC, 0, batch(9), Acks::All).ok();
        others.iter().find_map(take).ok_or("none leads".to_owned())
    });
    cluster.resume(leader);
    give_lead(&cluster);

    assert!(matches!(send(2), Err(6 | 19)));
    let mut offset = |it| cluster.await_that("it is taken", || send(it).map_err(|code| code.to_string()));
    assert_eq!(offset(1) + 1, offset(2));
    cluster.stop();
}
