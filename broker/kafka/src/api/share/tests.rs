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
use storage::compression::Codec;
use storage::disk::simulated::{CrashOptions, Keep};
use storage::record_batch::{Admitted, BatchBuilder, BatchHeader, ProducedBatch, Record, Records, skipping};
use weir_coordinator::service::share::{manager, persister};
use weir_coordinator::share::Key;
use weir_coordinator::share::queue::{AcknowledgeType, Acknowledgement};
use weir_coordinator::share::state::{StateRequest, Stored};
use weir_network::connection::{ConnectionInfo, Outcome};

use crate::api::test_node::{TestNode, batch, decode, request, text};

const GROUP: &str = "workers";
const ONE_PARTITION: [(&str, &str); 1] = [("share.coordinator.state.topic.num.partitions", "1")];
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;

struct Fixture {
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

impl Fixture {
    /// Creates the topic `jobs` with `records` unread records.
    async fn new(records: usize, start_offset: i64) -> Self {
        Fixture::with(&[], records, start_offset).await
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
        let env = Fixture { node, key };
        for index in 0..records {
            env.produce(&format!("job {index}")).await;
        }
        env
    }

    async fn produce(&self, value: &str) {
        self.append(batch(value.as_bytes())).await;
    }

    /// The records of the topic `dead`.
    fn dead_letters(&self) -> Vec<Record> {
        let dead = self.node.context.node.topics().partition("dead", 0).unwrap();
        let slice = dead.reader().read(0, dead.reader().high_watermark(), 1 << 20);
        records(slice.unwrap().unwrap().read().unwrap().into())
    }

    async fn append(&self, batch: ProducedBatch) {
        let node = &self.node.context.node;
        let partition = node.topics().partition("jobs", 0).unwrap();
        let end = node.append(&partition, &batch).unwrap().end();
        assert_eq!(Commit::new(partition, end).done().await, Committed::Yes);
    }

    /// Sets a group config, and returns the error code.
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
        let Fixture { node, key } = self;
        let disk = node.disk.clone();
        disk.crash(CrashOptions {
            data: Keep::Nothing,
            names: Keep::Nothing,
        });
        drop(node);
        let node = TestNode::restart(disk, &ONE_PARTITION);
        Fixture { node, key }
    }

    /// Sends a ShareFetch that acknowledges the offsets from 0 with `verdicts`.
    async fn fetch(
        &self,
        by: &mut Consumer,
        verdicts: &[i8],
        max_records: i32,
        max_wait_ms: i32,
    ) -> ShareFetchResponse {
        let acks = AcknowledgementBatch::default()
            .with_last_offset(verdicts.len() as i64 - 1)
            .with_acknowledge_types(verdicts.to_vec());
        let acks = Vec::from_iter((!verdicts.is_empty()).then_some(acks));
        let topic = FetchTopic::default()
            .with_topic_id(self.key.topic_id)
            .with_partitions(vec![FetchPartition::default().with_acknowledgement_batches(acks)]);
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

    /// Acquires records, and returns their offsets and delivery counts.
    async fn acquire(&self, by: &mut Consumer, max_records: i32) -> Vec<(i64, i16)> {
        let answer = sole_partition(self.fetch(by, &[], max_records, 60_000).await);
        let ranges = answer.acquired_records.iter();
        let taken = ranges.flat_map(|it| (it.first_offset..=it.last_offset).map(|offset| (offset, it.delivery_count)));
        let taken: Vec<_> = taken.collect();
        let sent = records(answer.records.unwrap()).into_iter().map(|record| record.offset);
        assert!(sent.eq(taken.iter().map(|(offset, _)| *offset)));
        taken
    }

    async fn ack(&self, by: &mut Consumer, verdicts: &[i8]) -> i16 {
        sole_partition(self.fetch(by, verdicts, 0, 0).await).acknowledge_error_code
    }

    async fn await_start_offset(&self, offset: i64) {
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

fn sole_partition(mut answer: ShareFetchResponse) -> PartitionData {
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
    let env = Fixture::with(&[("quota.window.size.seconds", "3600")], 0, 0).await;
    env.produce(&"x".repeat(40_000)).await;
    env.produce("next").await;
    let mut one = consumer("one");
    env.node.set_quota(&[("user", None)], "consumer_byte_rate", 1.0).await;
    let first = env.fetch(&mut one, &[], 10, 60_000).await;
    assert!(first.throttle_time_ms > 0);
    assert_eq!(sole_partition(first).acquired_records[0].last_offset, 0);
    let second = env.fetch(&mut one, &[ACCEPT], 10, 60_000).await;
    assert!(second.throttle_time_ms > 0 && sole_partition(second).acquired_records.is_empty());
    env.node.set_quota(&[("user", None)], "consumer_byte_rate", 9.0).await;
    assert_eq!(env.acquire(&mut one, 10).await, [(1, 1)]);
}

#[tokio::test]
async fn power_loss_keeps_acknowledgements_and_redelivers_acquired_records() {
    let env = Fixture::new(6, 0).await;
    let (mut one, mut other) = (consumer("one"), consumer("other"));
    assert_eq!(env.acquire(&mut one, 4).await, [(0, 1), (1, 1), (2, 1), (3, 1)]);
    assert_eq!(env.acquire(&mut other, 4).await, [(4, 1), (5, 1)]);
    assert_eq!(
        env.ack(&mut other, &[ACCEPT]).await,
        ResponseError::InvalidRecordState.code()
    );
    assert_eq!(env.ack(&mut one, &[ACCEPT, RELEASE, ACCEPT, REJECT]).await, 0);
    let env = env.after_power_cut();
    let lost = env.fetch(&mut one, &[], 9, 0).await;
    assert_eq!(lost.error_code, ResponseError::ShareSessionNotFound.code());
    assert_eq!(env.acquire(&mut consumer("one"), 9).await, [(1, 2), (4, 1), (5, 1)]);
}

#[tokio::test]
async fn offsets_skipped_by_a_table_are_not_delivered() {
    let env = Fixture::new(0, 0).await;
    let node = &env.node.context.node;
    let partition = node.topics().partition("jobs", 0).unwrap();
    let (header, bytes) = skipping(5_000_000, node.clock().wall_ms());
    node.append(&partition, &ProducedBatch::new(header, bytes)).unwrap();
    env.produce("first").await;
    assert_eq!(env.acquire(&mut consumer("one"), 10).await, [(5_000_000, 1)]);
}

#[tokio::test]
async fn read_committed_stops_at_an_open_transaction() {
    let env = Fixture::new(1, 0).await;
    assert_eq!(env.configure("share.isolation.level", "read_committed").await, 0);
    let node = &env.node.context.node;
    let mut builder = BatchBuilder::new(Codec::None).producer(7, 0, 0).transactional();
    let bytes = builder.push(node.clock().wall_ms(), None, Some(b"open"), &[]).build();
    let mut open = ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes);
    open.admitted = Admitted::Unchecked;
    node.append(&node.topics().partition("jobs", 0).unwrap(), &open)
        .unwrap();
    env.produce("later").await;
    assert_eq!(env.acquire(&mut consumer("one"), 9).await, [(0, 1)]);
}

#[tokio::test]
async fn acknowledgement_is_not_confirmed_while_saves_fail() {
    let (env, mut one) = (Fixture::new(1, 0).await, consumer("one"));
    env.acquire(&mut one, 9).await;
    let context = &*env.node.context;
    context.coordinators.stop();
    let accept = Acknowledgement {
        offsets: 0..1,
        verdict: AcknowledgeType::Accept,
    };
    let pending = manager::acknowledge(context, &env.key, one.id, &[accept], &Default::default());
    let (share, version) = pending.unwrap().unwrap();
    let saved = tokio::time::timeout(Duration::from_millis(50), share.until_saved(version)).await;
    assert!(saved.is_err(), "{saved:?}");
}

#[tokio::test]
async fn record_is_not_archived_while_its_dead_letter_fails() {
    let (env, mut one) = (Fixture::new(1, 0).await, consumer("one"));
    assert_eq!(env.configure("errors.deadletterqueue.topic.name", "missing").await, 0);
    env.acquire(&mut one, 9).await;
    assert_eq!(env.ack(&mut one, &[REJECT]).await, 0);
    let archived = tokio::time::timeout(Duration::from_millis(100), env.await_start_offset(1)).await;
    assert!(archived.is_err());
}

#[tokio::test]
async fn latest_start_offset_survives_power_loss() {
    let env = Fixture::new(2, -1).await;
    assert!(
        sole_partition(env.fetch(&mut consumer("one"), &[], 9, 0).await)
            .acquired_records
            .is_empty()
    );
    env.await_start_offset(2).await;
    env.produce("later").await;
    assert_eq!(env.after_power_cut().acquire(&mut consumer("one"), 9).await, [(2, 1)]);
}

#[tokio::test]
async fn waiting_fetch_wakes_for_new_and_released_records() {
    let env = Fixture::new(0, 0).await;
    let (mut one, mut other) = (consumer("one"), consumer("other"));
    let (taken, ()) = tokio::join!(env.acquire(&mut one, 9), env.produce("first"));
    assert_eq!(taken, [(0, 1)]);
    let (taken, ()) = tokio::join!(env.acquire(&mut other, 9), async move { drop(one) });
    assert_eq!(taken, [(0, 2)]);
}

#[tokio::test]
async fn leader_that_missed_an_offset_reset_is_fenced_and_reloads() {
    let env = Fixture::new(3, 0).await;
    let mut one = consumer("one");
    assert_eq!(env.acquire(&mut one, 1).await, [(0, 1)]);
    persister::initialize(&env.node.context, &env.key, None, 2, 2)
        .await
        .unwrap();
    assert_eq!(
        env.ack(&mut one, &[ACCEPT]).await,
        ResponseError::NotLeaderOrFollower.code()
    );
    assert_eq!(env.acquire(&mut one, 9).await, [(2, 1)]);
}

#[tokio::test]
async fn new_member_sees_offset_reset_despite_old_session() {
    let env = Fixture::new(1, 0).await;
    let mut old = consumer("old");
    assert_eq!(env.acquire(&mut old, 9).await, [(0, 1)]);
    assert_eq!(env.ack(&mut old, &[ACCEPT]).await, 0);
    persister::delete(&env.node.context, &env.key, None).await.unwrap();
    persister::initialize(&env.node.context, &env.key, None, 1, 0)
        .await
        .unwrap();
    let mut new = consumer("new");
    env.fetch(&mut new, &[], 0, 0).await;
    assert_eq!(env.acquire(&mut new, 9).await, [(0, 1)]);
}

#[tokio::test]
async fn new_member_sees_offset_reset_despite_old_lock() {
    let env = Fixture::new(3, 0).await;
    let (mut old, mut new) = (consumer("old"), consumer("new"));
    assert_eq!(env.acquire(&mut old, 1).await, [(0, 1)]);
    persister::initialize(&env.node.context, &env.key, None, 2, 2)
        .await
        .unwrap();
    let first = &env.fetch(&mut new, &[], 9, 60_000).await.responses[0].partitions[0];
    assert_eq!(first.acquired_records, []);
    assert_eq!(env.acquire(&mut new, 9).await, [(2, 1)]);
}

#[tokio::test]
async fn reconnected_member_gets_its_acquired_records_again() {
    let env = Fixture::new(2, 0).await;
    assert_eq!(env.acquire(&mut consumer("one"), 1).await, [(0, 1)]);
    assert_eq!(env.acquire(&mut consumer("one"), 1).await, [(0, 2)]);
}

#[tokio::test]
async fn acknowledged_records_survive_power_loss_with_write_caching() {
    let caching = [("write.caching", "true"), ("write.caching.flush.ms", "60000")];
    let env = Fixture::with(&caching, 2, 0).await;
    let mut one = consumer("one");
    assert_eq!(env.acquire(&mut one, 9).await, [(0, 1), (1, 1)]);
    assert_eq!(env.ack(&mut one, &[ACCEPT, ACCEPT]).await, 0);
    let env = env.after_power_cut();
    let partition = env.node.context.node.topics().partition("jobs", 0).unwrap();
    assert_eq!(partition.reader().end_offset(), 2);
}

#[tokio::test]
async fn share_state_ahead_of_the_log_skips_no_new_records() {
    // Simulates `weir cluster recover`: the group has acknowledged five records, but the log has only three.
    let env = Fixture::new(3, 0).await;
    let mut one = consumer("one");
    assert_eq!(env.acquire(&mut one, 9).await.len(), 3);
    let mut ahead = Stored::initialized(1, 5);
    let summary = persister::summary(&env.node.context, &env.key).await.unwrap();
    ahead.summary.leader_epoch = summary.leader_epoch;
    let write = StateRequest::Write(ahead).strict(None);
    persister::call(&env.node.context, &env.key, write).await.unwrap();
    let env = env.after_power_cut();
    for _ in 0..4 {
        env.produce("new").await;
    }
    let taken = env.acquire(&mut consumer("one"), 9).await;
    assert_eq!(taken, [(3, 1), (4, 1), (5, 1), (6, 1)]);
}

#[tokio::test]
async fn oversized_group_id_closes_the_connection() {
    let node = TestNode::start(&ONE_PARTITION);
    let fetch = |bytes: usize| {
        ShareFetchRequest::default()
            .with_group_id(Some(text(&"g".repeat(bytes)).into()))
            .with_member_id(Some(text("one")))
    };
    assert_eq!(node.call(1, &fetch(32_767)).await.error_code, 0);
    let outcome = node.outcome(ApiKey::ShareFetch as i16, 1, &fetch(32_768)).await;
    assert!(matches!(outcome, Outcome::Close(_)), "{outcome:?}");
}

#[tokio::test]
async fn long_group_id_with_many_partitions_closes_the_connection() {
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
async fn dead_letters_wait_for_their_topic_and_carry_origin_and_cause() {
    let env = Fixture::new(3, 0).await;
    let name = "errors.deadletterqueue.topic.name";
    assert_eq!(
        env.configure(name, "__consumer_offsets").await,
        ResponseError::InvalidConfig.code()
    );
    for (name, value) in [
        (name, "dead"),
        ("errors.deadletterqueue.copy.record.enable", "true"),
        ("share.delivery.count.limit", "2"),
    ] {
        assert_eq!(env.configure(name, value).await, 0);
    }
    let mut one = consumer("one");
    env.acquire(&mut one, 9).await;
    assert_eq!(env.ack(&mut one, &[RELEASE, ACCEPT, REJECT]).await, 0);
    assert_eq!(env.acquire(&mut one, 9).await, [(0, 2)]);
    assert_eq!(env.ack(&mut one, &[RELEASE]).await, 0);
    let env = env.after_power_cut();
    env.node.create_topic("dead", 1, &[]).await;
    env.fetch(&mut consumer("one"), &[], 9, 0).await;
    env.await_start_offset(3).await;
    let summarize = |record: Record| {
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
    let letters: Vec<_> = env.dead_letters().into_iter().map(summarize).collect();
    let expected = [
        "jobs|0|0|workers|2|Offset delivery count exceeded the threshold.|job 0",
        "jobs|0|2|workers|1|Offset rejected by client.|job 2",
    ];
    assert_eq!(letters, expected);
}

#[tokio::test]
async fn dead_letter_keeps_the_headers_of_its_record_except_an_earlier_origin() {
    let env = Fixture::new(0, 0).await;
    env.node.create_topic("dead", 1, &[]).await;
    assert_eq!(env.configure("errors.deadletterqueue.topic.name", "dead").await, 0);
    assert_eq!(
        env.configure("errors.deadletterqueue.copy.record.enable", "true").await,
        0
    );
    type Header<'a> = (&'a [u8], Option<&'a [u8]>);
    let kept: [Header; 3] = [(b"trace", Some(b"1")), (b"trace", None), (b"\xff", Some(b"\xfe"))];
    let earlier: Header = (b"__dlq.errors.topic", Some(b"older"));
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push_raw(0, None, None, [kept[0], earlier, kept[1], kept[2]].into_iter());
    let bytes = builder.build();
    env.append(ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes))
        .await;

    let mut one = consumer("one");
    env.acquire(&mut one, 9).await;
    assert_eq!(env.ack(&mut one, &[REJECT]).await, 0);
    env.await_start_offset(1).await;
    let letter = env.dead_letters().remove(0);
    let headers: Vec<Header> = letter
        .headers
        .iter()
        .map(|it| (&it.key[..], it.value.as_deref()))
        .collect();
    assert_eq!((&headers[..3], headers.len()), (&kept[..], 9));
    assert_eq!(headers[3], (earlier.0, Some(&b"jobs"[..])));
}

#[tokio::test]
async fn a_dead_letter_topic_is_created_and_restricted_as_configured() {
    let properties = [
        ("errors.deadletterqueue.auto.create.topics.enable", "true"),
        ("errors.deadletterqueue.topic.name.prefix", "dlq."),
    ];
    let env = Fixture::with(&properties, 1, 0).await;
    let closed = [("errors.deadletterqueue.group.enable", "false")];
    env.node.create_topic("dlq.closed", 1, &closed).await;
    for topic in ["dead", "dlq.closed"] {
        let prepared = crate::api::dead_letter_topic::ensure_topic(&env.node.context, topic).await;
        assert_eq!(prepared.unwrap_err().error, ResponseError::InvalidConfig, "{topic}");
    }
    assert_eq!(env.configure("errors.deadletterqueue.topic.name", "dlq.jobs").await, 0);
    let mut one = consumer("one");
    env.acquire(&mut one, 9).await;
    assert_eq!(env.ack(&mut one, &[REJECT]).await, 0);
    env.await_start_offset(1).await;
    let dead = env.node.context.node.topics().partition("dlq.jobs", 0).unwrap();
    assert_eq!(dead.reader().high_watermark().offset, 1);
    assert!(env.node.context.node.image().topic("dead").is_none());
}

#[tokio::test]
async fn locked_shard_does_not_block_other_members_or_partitions() {
    let node = TestNode::start(&[]);
    node.create_topic("jobs", 1, &[]).await;
    let topic_id = node.context.node.image().topic("jobs").unwrap().id;
    manager::test_support::use_while_shards_locked(&node.context, topic_id);
}
