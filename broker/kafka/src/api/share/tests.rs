mod tiered;

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use kafka_protocol::messages::share_fetch_response::PartitionData;
use kafka_protocol::messages::{
    ApiKey, IncrementalAlterConfigsRequest, ReadShareGroupStateSummaryRequest, ShareFetchRequest, ShareFetchResponse,
};
use node::{Commit, Committed};
use storage::disk::simulated::{CrashOptions, Keep};
use storage::record_batch::{ProducedBatch, Record, Records, skipping};
use weir_coordinator::service::share::{manager, persister};
use weir_coordinator::share::Key;
use weir_coordinator::share::state::{StateRequest, Stored};
use weir_network::connection::{ConnectionInfo, Outcome};

use crate::api::test_node::{TestNode, batch, decode, request, text};

const GROUP: &str = "workers";
const ONE_PARTITION: [(&str, &str); 1] = [("share.coordinator.state.topic.num.partitions", "1")];
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;

struct Scene {
    node: TestNode,
    key: Key,
}

/// A member with its connection.
struct Consumer {
    id: &'static str,
    epoch: i32,
    connection: Option<Arc<ConnectionInfo>>,
}

fn consumer(id: &'static str) -> Consumer {
    Consumer {
        id,
        epoch: 0,
        connection: None,
    }
}

impl Scene {
    /// The topic `jobs` with so many records, of which the group has read none.
    async fn new(records: usize, start_offset: i64) -> Self {
        Scene::with(&[], records, start_offset).await
    }

    async fn with(properties: &[(&str, &str)], records: usize, start_offset: i64) -> Self {
        let node = TestNode::start(&[&ONE_PARTITION, properties].concat());
        node.create_topic("jobs", 1, &[]).await;
        let key = Key {
            group: GROUP.into(),
            topic_id: node.context.node.image().topic("jobs").unwrap().id,
            partition: 0,
        };
        persister::initialize(&node.context, &key, None, 1, start_offset)
            .await
            .unwrap();
        let scene = Scene { node, key };
        for index in 0..records {
            scene.produce(&format!("job {index}")).await;
        }
        scene
    }

    async fn produce(&self, value: &str) {
        let node = &self.node.context.node;
        let partition = node.topics().partition("jobs", 0).unwrap();
        let end = node.append(&partition, &batch(value.as_bytes())).unwrap().end();
        assert_eq!(Commit::new(partition, end).done().await, Committed::Yes);
    }

    /// The error code.
    async fn configure(&self, name: &str, value: &str) -> i16 {
        let config = AlterableConfig::default()
            .with_name(text(name))
            .with_value(Some(text(value)));
        let resource = AlterConfigsResource::default()
            .with_resource_type(32)
            .with_resource_name(text(GROUP))
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        self.node.call(1, &request).await.responses[0].error_code
    }

    fn after_power_cut(self) -> Self {
        let Scene { node, key } = self;
        let disk = node.disk.clone();
        disk.crash(CrashOptions {
            data: Keep::Nothing,
            names: Keep::Nothing,
        });
        drop(node);
        let node = TestNode::restart(disk, &ONE_PARTITION);
        Scene { node, key }
    }

    /// Says something of offsets from 0 on, and waits for so many records.
    async fn ask(&self, by: &mut Consumer, verdicts: &[i8], max_records: i32, max_wait_ms: i32) -> ShareFetchResponse {
        let said = AcknowledgementBatch::default()
            .with_last_offset(verdicts.len() as i64 - 1)
            .with_acknowledge_types(verdicts.to_vec());
        let said = Vec::from_iter(Some(said).filter(|_| !verdicts.is_empty()));
        let topic = FetchTopic::default()
            .with_topic_id(self.key.topic_id)
            .with_partitions(vec![FetchPartition::default().with_acknowledgement_batches(said)]);
        let body = ShareFetchRequest::default()
            .with_group_id(Some(text(GROUP).into()))
            .with_member_id(Some(text(by.id)))
            .with_share_session_epoch(by.epoch)
            .with_min_bytes(1)
            .with_max_wait_ms(max_wait_ms)
            .with_max_records(max_records)
            .with_batch_size(500)
            .with_topics(vec![topic]);
        let mut request = request(ApiKey::ShareFetch as i16, 1, &body);
        request.connection = by.connection.get_or_insert(request.connection).clone();
        by.epoch += 1;
        match self.node.settled(request).await {
            Outcome::Ready(response) => decode(response, 1),
            other => panic!("{other:?}"),
        }
    }

    /// The offsets that a consumer gets next, with their deliveries.
    async fn take(&self, by: &mut Consumer, max_records: i32) -> Vec<(i64, i16)> {
        let answer = only(self.ask(by, &[], max_records, 60_000).await);
        let lots = answer.acquired_records.iter();
        let taken = lots.flat_map(|it| (it.first_offset..=it.last_offset).map(|offset| (offset, it.delivery_count)));
        let taken: Vec<_> = taken.collect();
        let sent = records(answer.records.unwrap()).into_iter().map(|record| record.offset);
        assert!(sent.eq(taken.iter().map(|(offset, _)| *offset)));
        taken
    }

    async fn say(&self, by: &mut Consumer, verdicts: &[i8]) -> i16 {
        only(self.ask(by, verdicts, 0, 0).await).acknowledge_error_code
    }

    async fn until_start_is(&self, offset: i64) {
        while persister::summary(&self.node.context, &self.key)
            .await
            .unwrap()
            .start_offset
            != offset
        {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

fn only(mut answer: ShareFetchResponse) -> PartitionData {
    assert_eq!(answer.error_code, 0, "{answer:?}");
    let partition = answer.responses.remove(0).partitions.remove(0);
    assert_eq!(partition.error_code, 0, "{partition:?}");
    partition
}

fn records(mut bytes: bytes::Bytes) -> Vec<Record> {
    let mut all = Vec::new();
    while !bytes.is_empty() {
        let batch = Records::new(&bytes, 1 << 20).unwrap();
        bytes = bytes.slice(batch.header().size()..);
        all.extend(batch.map(Result::unwrap));
    }
    all
}

#[tokio::test]
async fn nothing_is_acquired_for_a_consumer_above_its_quota() {
    let scene = Scene::with(&[("quota.window.size.seconds", "3600")], 0, 0).await;
    scene.produce(&"x".repeat(40_000)).await;
    scene.produce("next").await;
    let mut one = consumer("one");
    scene.node.set_quota(&[("user", None)], "consumer_byte_rate", 1.0).await;
    let first = scene.ask(&mut one, &[], 10, 60_000).await;
    assert!(first.throttle_time_ms > 0);
    assert_eq!(only(first).acquired_records[0].last_offset, 0);
    let second = scene.ask(&mut one, &[ACCEPT], 10, 60_000).await;
    assert!(second.throttle_time_ms > 0 && only(second).acquired_records.is_empty());
    scene.node.set_quota(&[("user", None)], "consumer_byte_rate", 9.0).await;
    assert_eq!(scene.take(&mut one, 10).await, [(1, 1)]);
}

#[tokio::test]
async fn what_was_answered_outlasts_a_power_cut_and_what_was_held_comes_again() {
    let scene = Scene::new(6, 0).await;
    let (mut one, mut other) = (consumer("one"), consumer("other"));
    assert_eq!(scene.take(&mut one, 4).await, [(0, 1), (1, 1), (2, 1), (3, 1)]);
    assert_eq!(scene.take(&mut other, 4).await, [(4, 1), (5, 1)]);
    assert_eq!(
        scene.say(&mut other, &[ACCEPT]).await,
        ResponseError::InvalidRecordState.code()
    );
    assert_eq!(scene.say(&mut one, &[ACCEPT, RELEASE, ACCEPT, REJECT]).await, 0);
    let scene = scene.after_power_cut();
    let lost = scene.ask(&mut one, &[], 9, 0).await;
    assert_eq!(lost.error_code, ResponseError::ShareSessionNotFound.code());
    assert_eq!(scene.take(&mut consumer("one"), 9).await, [(1, 2), (4, 1), (5, 1)]);
}

#[tokio::test]
async fn offsets_that_a_table_has_skipped_are_not_handed_out() {
    let scene = Scene::new(0, 0).await;
    let node = &scene.node.context.node;
    let partition = node.topics().partition("jobs", 0).unwrap();
    let (header, bytes) = skipping(5_000_000, node.clock().wall_ms());
    node.append(&partition, &ProducedBatch::new(header, bytes)).unwrap();
    scene.produce("first").await;
    assert_eq!(scene.take(&mut consumer("one"), 10).await, [(5_000_000, 1)]);
}

#[tokio::test]
async fn a_group_that_began_at_the_end_misses_nothing_that_came_later() {
    let scene = Scene::new(2, -1).await;
    assert!(
        only(scene.ask(&mut consumer("one"), &[], 9, 0).await)
            .acquired_records
            .is_empty()
    );
    scene.until_start_is(2).await;
    scene.produce("later").await;
    assert_eq!(scene.after_power_cut().take(&mut consumer("one"), 9).await, [(2, 1)]);
}

#[tokio::test]
async fn a_waiting_fetch_gets_new_records_and_those_of_a_closed_connection() {
    let scene = Scene::new(0, 0).await;
    let (mut one, mut other) = (consumer("one"), consumer("other"));
    let (taken, ()) = tokio::join!(scene.take(&mut one, 9), scene.produce("first"));
    assert_eq!(taken, [(0, 1)]);
    let (taken, ()) = tokio::join!(scene.take(&mut other, 9), async move { drop(one) });
    assert_eq!(taken, [(0, 2)]);
}

#[tokio::test]
async fn a_leader_that_missed_a_reset_is_fenced_and_begins_anew() {
    let scene = Scene::new(3, 0).await;
    let mut one = consumer("one");
    assert_eq!(scene.take(&mut one, 1).await, [(0, 1)]);
    persister::initialize(&scene.node.context, &scene.key, None, 2, 2)
        .await
        .unwrap();
    assert_eq!(
        scene.say(&mut one, &[ACCEPT]).await,
        ResponseError::NotLeaderOrFollower.code()
    );
    assert_eq!(scene.take(&mut one, 9).await, [(2, 1)]);
}

#[tokio::test]
async fn a_new_member_finds_a_reset_while_an_old_session_lingers() {
    let scene = Scene::new(1, 0).await;
    let mut old = consumer("old");
    assert_eq!(scene.take(&mut old, 9).await, [(0, 1)]);
    assert_eq!(scene.say(&mut old, &[ACCEPT]).await, 0);
    persister::delete(&scene.node.context, &scene.key, None).await.unwrap();
    persister::initialize(&scene.node.context, &scene.key, None, 1, 0)
        .await
        .unwrap();
    let mut new = consumer("new");
    scene.ask(&mut new, &[], 0, 0).await;
    assert_eq!(scene.take(&mut new, 9).await, [(0, 1)]);
}

#[tokio::test]
async fn a_new_member_gets_nothing_from_before_a_reset_while_an_old_one_holds_a_lock() {
    let scene = Scene::new(3, 0).await;
    let (mut old, mut new) = (consumer("old"), consumer("new"));
    assert_eq!(scene.take(&mut old, 1).await, [(0, 1)]);
    persister::initialize(&scene.node.context, &scene.key, None, 2, 2)
        .await
        .unwrap();
    let first = &scene.ask(&mut new, &[], 9, 60_000).await.responses[0].partitions[0];
    assert_eq!(first.acquired_records, []);
    assert_eq!(scene.take(&mut new, 9).await, [(2, 1)]);
}

#[tokio::test]
async fn a_member_that_is_back_at_once_gets_what_its_lost_connection_held() {
    let scene = Scene::new(2, 0).await;
    assert_eq!(scene.take(&mut consumer("one"), 1).await, [(0, 1)]);
    assert_eq!(scene.take(&mut consumer("one"), 1).await, [(0, 2)]);
}

#[tokio::test]
async fn what_is_settled_of_a_caching_topic_settles_no_record_after_a_power_cut() {
    let caching = [("write.caching", "true"), ("write.caching.flush.ms", "60000")];
    let scene = Scene::with(&caching, 2, 0).await;
    let mut one = consumer("one");
    assert_eq!(scene.take(&mut one, 9).await, [(0, 1), (1, 1)]);
    assert_eq!(scene.say(&mut one, &[ACCEPT, ACCEPT]).await, 0);
    let scene = scene.after_power_cut();
    let partition = scene.node.context.node.topics().partition("jobs", 0).unwrap();
    assert_eq!(partition.reader().end_offset(), 2);
}

#[tokio::test]
async fn a_state_that_is_ahead_of_its_log_skips_no_new_record() {
    // As after `weir cluster recover`: the group has settled five records, of which the log has three.
    let scene = Scene::new(3, 0).await;
    let mut one = consumer("one");
    assert_eq!(scene.take(&mut one, 9).await.len(), 3);
    let mut ahead = Stored::initialized(1, 5);
    let summary = persister::summary(&scene.node.context, &scene.key).await.unwrap();
    ahead.summary.leader_epoch = summary.leader_epoch;
    let write = StateRequest::Write(ahead).strict(None);
    persister::call(&scene.node.context, &scene.key, write).await.unwrap();
    let scene = scene.after_power_cut();
    for _ in 0..4 {
        scene.produce("new").await;
    }
    let taken = scene.take(&mut consumer("one"), 9).await;
    assert_eq!(taken, [(3, 1), (4, 1), (5, 1), (6, 1)]);
}

#[tokio::test]
async fn a_name_that_no_group_can_have_opens_no_session() {
    let node = TestNode::start(&ONE_PARTITION);
    for (bytes, error) in [(32_767, 0), (32_768, ResponseError::InvalidRequest.code())] {
        let fetch = ShareFetchRequest::default()
            .with_group_id(Some(text(&"g".repeat(bytes)).into()))
            .with_member_id(Some(text("one")));
        assert_eq!(node.call(1, &fetch).await.error_code, error);
    }
}

#[tokio::test]
async fn a_long_name_is_not_repeated_for_very_many_partitions() {
    use kafka_protocol::messages::read_share_group_state_summary_request::{PartitionData, ReadStateSummaryData};
    let node = TestNode::start(&ONE_PARTITION);
    let topic = ReadStateSummaryData::default().with_partitions(vec![PartitionData::default(); 1_000]);
    let read = ReadShareGroupStateSummaryRequest::default()
        .with_group_id(text(&"g".repeat(1 << 20)))
        .with_topics(vec![topic]);
    let outcome = node.outcome(ApiKey::ReadShareGroupStateSummary as i16, 0, &read).await;
    assert!(matches!(outcome, Outcome::Close(_)), "{outcome:?}");
}

#[tokio::test]
async fn dead_letters_wait_for_their_topic_and_say_where_from_and_why() {
    let scene = Scene::new(3, 0).await;
    let name = "errors.deadletterqueue.topic.name";
    assert_eq!(
        scene.configure(name, "__consumer_offsets").await,
        ResponseError::InvalidConfig.code()
    );
    for (name, value) in [
        (name, "dead"),
        ("errors.deadletterqueue.copy.record.enable", "true"),
        ("share.delivery.count.limit", "2"),
    ] {
        assert_eq!(scene.configure(name, value).await, 0);
    }
    let mut one = consumer("one");
    scene.take(&mut one, 9).await;
    assert_eq!(scene.say(&mut one, &[RELEASE, ACCEPT, REJECT]).await, 0);
    assert_eq!(scene.take(&mut one, 9).await, [(0, 2)]);
    assert_eq!(scene.say(&mut one, &[RELEASE]).await, 0);
    let scene = scene.after_power_cut();
    scene.node.create_topic("dead", 1, &[]).await;
    scene.ask(&mut consumer("one"), &[], 9, 0).await;
    scene.until_start_is(3).await;
    let dead = scene.node.context.node.topics().partition("dead", 0).unwrap();
    let slice = dead
        .reader()
        .read(0, dead.reader().high_watermark(), 1 << 20)
        .unwrap()
        .unwrap();
    let in_words = |record: Record| {
        let texts = record
            .headers
            .into_iter()
            .filter_map(|header| header.value)
            .chain(record.value);
        texts
            .map(|it| String::from_utf8_lossy(&it).into_owned())
            .collect::<Vec<_>>()
            .join("|")
    };
    let letters: Vec<_> = records(slice.read().unwrap().into())
        .into_iter()
        .map(in_words)
        .collect();
    let expected = [
        "jobs|0|0|workers|2|Offset delivery count exceeded the threshold.|job 0",
        "jobs|0|2|workers|1|Offset rejected by client.|job 2",
    ];
    assert_eq!(letters, expected);
}

#[tokio::test]
async fn a_dead_letter_topic_is_created_and_restricted_as_configured() {
    let properties = [
        ("errors.deadletterqueue.auto.create.topics.enable", "true"),
        ("errors.deadletterqueue.topic.name.prefix", "dlq."),
    ];
    let scene = Scene::with(&properties, 1, 0).await;
    let closed = [("errors.deadletterqueue.group.enable", "false")];
    scene.node.create_topic("dlq.closed", 1, &closed).await;
    for topic in ["dead", "dlq.closed"] {
        let prepared = crate::api::dead_letter_topic::prepare(&scene.node.context, topic).await;
        assert_eq!(prepared.unwrap_err().error, ResponseError::InvalidConfig, "{topic}");
    }
    assert_eq!(
        scene.configure("errors.deadletterqueue.topic.name", "dlq.jobs").await,
        0
    );
    let mut one = consumer("one");
    scene.take(&mut one, 9).await;
    assert_eq!(scene.say(&mut one, &[REJECT]).await, 0);
    scene.until_start_is(1).await;
    let dead = scene.node.context.node.topics().partition("dlq.jobs", 0).unwrap();
    assert_eq!(dead.reader().high_watermark().offset, 1);
    assert!(scene.node.context.node.image().topic("dead").is_none());
}

#[tokio::test]
async fn a_locked_shard_blocks_no_other_member_and_no_other_share_partition() {
    let node = TestNode::start(&[]);
    node.create_topic("jobs", 1, &[]).await;
    let topic_id = node.context.node.image().topic("jobs").unwrap().id;
    manager::test_support::use_beside_locked_shards(&node.context, topic_id);
}
