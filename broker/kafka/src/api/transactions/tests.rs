//! End-to-end transaction tests on one node. `compat-tests` compares the individual responses with Kafka's.

use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    DeleteTopicsRequest, EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest, OffsetFetchRequest,
    ProduceRequest, TxnOffsetCommitRequest,
};
use node::{TopicKey, Visible};
use storage::compression::Codec;
use storage::disk::simulated::{CrashOptions, Keep, SimulatedDisk};
use storage::record_batch::BatchBuilder;
use weir_coordinator::transaction::{Producer, Status};

use crate::api::test_node::{TestNode, name, text};

const ID: &str = "copy";
const GROUP: &str = "g";
const TOPIC: &str = "t";
const FEW_PARTITIONS: [(&str, &str); 2] = [
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
];

struct Fixture(TestNode);

impl Fixture {
    /// Opens a node that writes no markers until [`Fixture::start_marker_writer`].
    async fn open(disk: SimulatedDisk, properties: &[(&str, &str)]) -> Self {
        let node = TestNode::restart(disk, &[&FEW_PARTITIONS, properties].concat());
        for (key_type, key) in [(0, GROUP), (1, ID)] {
            let find = FindCoordinatorRequest::default()
                .with_key(text(key))
                .with_key_type(key_type);
            assert_eq!(node.call(3, &find).await.error_code, 0);
        }
        Fixture(node)
    }

    async fn new(properties: &[(&str, &str)], configs: &[(&str, &str)]) -> Self {
        let env = Fixture::open(SimulatedDisk::new(1), properties).await;
        env.0.create_topic(TOPIC, 1, configs).await;
        env.start_marker_writer();
        env
    }

    fn start_marker_writer(&self) {
        tokio::spawn(self.0.context.carry_out_orders());
    }

    /// Crashes the disk and reopens the node, without the marker writer.
    async fn after_power_cut(self) -> Self {
        let lose_all = CrashOptions {
            data: Keep::Nothing,
            names: Keep::Nothing,
        };
        let disk = self.0.disk.clone();
        disk.crash(lose_all);
        drop(self);
        Fixture::open(disk, &[]).await
    }

    async fn init(&self, id: &str) -> Result<Producer, i16> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(text(id).into()))
            .with_transaction_timeout_ms(600_000);
        let response = self.0.call(5, &request).await;
        let (id, epoch) = (response.producer_id.0, response.producer_epoch);
        (response.error_code == 0)
            .then_some(Producer { id, epoch })
            .ok_or(response.error_code)
    }

    /// Returns the error code and the base offset.
    async fn produce(&self, version: i16, producer: Producer, sequence: i32) -> (i16, i64) {
        let mut batch = BatchBuilder::new(Codec::None)
            .producer(producer.id, producer.epoch, sequence)
            .transactional();
        let records = batch.push(0, None, Some(b"value"), &[]).build();
        let topic = TopicProduceData::default()
            .with_name(name(TOPIC))
            .with_partition_data(vec![PartitionProduceData::default().with_records(Some(records))]);
        let request = ProduceRequest::default()
            .with_transactional_id(Some(text(ID).into()))
            .with_acks(-1)
            .with_timeout_ms(60_000)
            .with_topic_data(vec![topic]);
        let response = &self.0.call(version, &request).await.responses[0].partition_responses[0];
        (response.error_code, response.base_offset)
    }

    async fn send_offset(&self, producer: Producer, offset: i64) {
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(name(TOPIC))
            .with_partitions(vec![
                TxnOffsetCommitRequestPartition::default().with_committed_offset(offset),
            ]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(text(ID).into())
            .with_group_id(text(GROUP).into())
            .with_producer_id(producer.id.into())
            .with_producer_epoch(producer.epoch)
            .with_topics(vec![topic]);
        assert_eq!(self.0.call(5, &request).await.topics[0].partitions[0].error_code, 0);
    }

    async fn end(&self, producer: Producer, commits: bool) -> Producer {
        let request = EndTxnRequest::default()
            .with_transactional_id(text(ID).into())
            .with_producer_id(producer.id.into())
            .with_producer_epoch(producer.epoch)
            .with_committed(commits);
        let response = self.0.call(5, &request).await;
        assert_eq!(response.error_code, 0);
        Producer {
            id: response.producer_id.0,
            epoch: response.producer_epoch,
        }
    }

    fn status(&self) -> Result<Status, ResponseError> {
        let coordinator = self.0.context.coordinators.transactions.find(ID).unwrap();
        coordinator.read(|shard| shard.get(ID).unwrap().status)
    }

    async fn completed(&self) {
        while !matches!(self.status(), Ok(Status::CompleteCommit | Status::CompleteAbort)) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    /// Returns the error code and the group's committed offset.
    async fn committed(&self, is_stable: bool) -> (i16, i64) {
        let topic = OffsetFetchRequestTopics::default()
            .with_name(name(TOPIC))
            .with_partition_indexes(vec![0]);
        let group = OffsetFetchRequestGroup::default()
            .with_group_id(text(GROUP).into())
            .with_topics(Some(vec![topic]));
        let request = OffsetFetchRequest::default()
            .with_groups(vec![group])
            .with_require_stable(is_stable);
        let response = &self.0.call(9, &request).await.groups[0].topics[0].partitions[0];
        (response.error_code, response.committed_offset)
    }

    /// The last stable offset and the high watermark.
    fn visible(&self) -> (i64, i64) {
        let locator = self.0.context.node.locator();
        let visible = Visible::of(locator.find(TopicKey::Name(TOPIC), 0).here().unwrap().reader());
        (visible.stable.offset, visible.committed.offset)
    }
}

#[tokio::test]
async fn batches_that_wait_for_the_coordinator_keep_their_order() {
    let env = Fixture::new(&[], &[]).await;
    let producer = env.init(ID).await.unwrap();
    let sent = (0..5).map(|sequence| env.produce(12, producer, sequence));
    let answers = futures_util::future::join_all(sent).await;
    assert_eq!(answers, [(0, 0), (0, 1), (0, 2), (0, 3), (0, 4)]);
    assert_eq!(env.visible(), (0, 5));
    env.end(producer, true).await;
    env.completed().await;
    assert_eq!(env.visible(), (6, 6));
}

#[tokio::test]
async fn next_transaction_can_start_before_previous_markers_are_written() {
    let env = Fixture::new(&[], &[]).await;
    let first = env.init(ID).await.unwrap();
    env.produce(12, first, 0).await;
    let env = env.after_power_cut().await;
    let second = env.end(first, true).await;
    let markers = async {
        tokio::task::yield_now().await;
        env.start_marker_writer();
    };
    // If the markers are slow, as on a busy machine, the producer gets a retriable error.
    let produced = async {
        loop {
            match env.produce(12, second, 0).await {
                (code, _) if code == ResponseError::NotEnoughReplicas.code() => {}
                response => return response,
            }
        }
    };
    assert_eq!(tokio::join!(produced, markers).0, (0, 2));
    assert_eq!(env.visible(), (2, 3));
}

/// The Complete record is not synced separately. If a power loss drops it, the markers are written again.
#[tokio::test]
async fn lost_complete_record_rewrites_markers_without_ending_next_transaction() {
    let env = Fixture::new(&[], &[]).await;
    let first = env.init(ID).await.unwrap();
    env.produce(12, first, 0).await;
    // The restart holds the markers back, so that the test decides which flushes run.
    let mut env = env.after_power_cut().await;
    let second = env.end(first, true).await;
    env.0.stop_flusher();
    env.start_marker_writer();
    while env.status() != Ok(Status::CompleteCommit) {
        env.0.context.node.flusher().pass();
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let env = env.after_power_cut().await;
    assert_eq!((env.status(), env.visible()), (Ok(Status::PrepareCommit), (2, 2)));
    env.start_marker_writer();
    env.completed().await;
    // The sync that opens this transaction covers the Complete record.
    let (code, offset) = env.produce(12, second, 0).await;
    assert_eq!(code, 0);
    let env = env.after_power_cut().await;
    assert_eq!(
        (env.status(), env.visible()),
        (Ok(Status::Ongoing), (offset, offset + 1))
    );
}

#[tokio::test]
async fn rejects_unadded_partition_unless_verification_is_disabled() {
    let env = Fixture::new(&[], &[]).await;
    let producer = env.init(ID).await.unwrap();
    assert_eq!(
        env.produce(10, producer, 0).await.0,
        ResponseError::InvalidTxnState.code()
    );
    assert_eq!(
        env.produce(11, producer, 0).await.0,
        ResponseError::TransactionAbortable.code()
    );
    assert_eq!(env.visible(), (0, 0));
    let env = Fixture::new(&[("transaction.partition.verification.enable", "false")], &[]).await;
    assert_eq!(env.produce(11, producer, 0).await, (0, 0));
}

#[tokio::test]
async fn pending_offsets_survive_restarts_until_their_transaction_ends() {
    let unstable = (ResponseError::UnstableOffsetCommit.code(), -1);
    let env = Fixture::new(&[], &[]).await;
    let mut producer = env.init(ID).await.unwrap();
    env.send_offset(producer, 5).await;
    // A clean shutdown stores the pending offsets in a checkpoint.
    env.0.context.coordinators.stop();
    let disk = env.0.disk.clone();
    drop(env);
    let env = Fixture::open(disk, &[]).await;
    assert_eq!(
        (env.committed(false).await, env.committed(true).await),
        ((0, -1), unstable)
    );
    producer = env.end(producer, true).await;
    // Crash after the commit decision, before the markers.
    let env = env.after_power_cut().await;
    assert_eq!(env.committed(true).await, unstable);
    env.start_marker_writer();
    env.completed().await;
    assert_eq!(env.committed(true).await, (0, 5));
    env.send_offset(producer, 6).await;
    env.end(producer, false).await;
    env.completed().await;
    assert_eq!(env.after_power_cut().await.committed(true).await, (0, 5));
}

#[tokio::test]
async fn markers_are_synced_despite_write_caching() {
    let env = Fixture::new(&[("write.caching.flush.ms", "3600000")], &[("write.caching", "true")]).await;
    let producer = env.init(ID).await.unwrap();
    env.produce(12, producer, 0).await;
    env.end(producer, true).await;
    env.completed().await;
    let env = env.after_power_cut().await;
    let reader = env
        .0
        .context
        .node
        .topics()
        .partition(TOPIC, 0)
        .unwrap()
        .reader()
        .clone();
    assert_eq!(reader.end_offset(), 2);
}

#[tokio::test]
async fn a_recreated_table_skips_offsets_before_the_marker_of_an_older_transaction() {
    let env = Fixture::new(&[], &[]).await;
    let producer = env.init(ID).await.unwrap();
    assert_eq!(env.produce(12, producer, 0).await, (0, 0));
    let delete = DeleteTopicsRequest::default()
        .with_topic_names(vec![name(TOPIC)])
        .with_timeout_ms(60_000);
    assert_eq!(env.0.call(4, &delete).await.responses[0].error_code, 0);
    let table = [("cleanup.policy", "compact"), ("kv.enable", "true")];
    env.0.create_topic(TOPIC, 1, &table).await;
    // Reinitializing the producer aborts its open transaction.
    _ = env.init(ID).await;
    let partition = env.0.context.node.topics().partition(TOPIC, 0).unwrap();
    let written = async {
        while partition.reader().end_offset() == 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), written).await.unwrap();
    assert!(partition.reader().end_offset() >= 1_000_000);
}

#[tokio::test]
async fn memory_limit_rejects_only_new_transactional_ids() {
    let env = Fixture::new(&[("weir.max.transaction.memory.bytes", "400")], &[]).await;
    env.init(ID).await.unwrap();
    assert_eq!(env.init("another").await, Err(ResponseError::PolicyViolation.code()));
    let producer = env.init(ID).await.unwrap();
    assert_eq!(env.produce(12, producer, 0).await, (0, 0));
}
