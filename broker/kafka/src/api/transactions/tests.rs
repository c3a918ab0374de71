//! Transactions on a whole node, through its requests. What Kafka answers to each is compared in `compat-tests`.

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

struct Scene(TestNode);

impl Scene {
    /// A node whose markers nobody writes before [`Scene::let_markers_go`].
    async fn on(disk: SimulatedDisk, properties: &[(&str, &str)]) -> Self {
        let node = TestNode::restart(disk, &[&FEW_PARTITIONS, properties].concat());
        for (key_type, key) in [(0, GROUP), (1, ID)] {
            let find = FindCoordinatorRequest::default()
                .with_key(text(key))
                .with_key_type(key_type);
            assert_eq!(node.call(3, &find).await.error_code, 0);
        }
        Scene(node)
    }

    async fn new(properties: &[(&str, &str)], configs: &[(&str, &str)]) -> Self {
        let scene = Scene::on(SimulatedDisk::new(1), properties).await;
        scene.0.create_topic(TOPIC, 1, configs).await;
        scene.let_markers_go();
        scene
    }

    fn let_markers_go(&self) {
        tokio::spawn(self.0.context.carry_out_orders());
    }

    /// The same after a power cut.
    async fn after_power_cut(self) -> Self {
        let lose_all = CrashOptions {
            data: Keep::Nothing,
            names: Keep::Nothing,
        };
        let disk = self.0.disk.clone();
        disk.crash(lose_all);
        drop(self);
        Scene::on(disk, &[]).await
    }

    async fn init(&self, id: &str) -> Result<Producer, i16> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(text(id).into()))
            .with_transaction_timeout_ms(600_000);
        let answer = self.0.call(5, &request).await;
        let (id, epoch) = (answer.producer_id.0, answer.producer_epoch);
        (answer.error_code == 0)
            .then_some(Producer { id, epoch })
            .ok_or(answer.error_code)
    }

    /// The error code and the offset.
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
        let answer = &self.0.call(version, &request).await.responses[0].partition_responses[0];
        (answer.error_code, answer.base_offset)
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
        let answer = self.0.call(5, &request).await;
        assert_eq!(answer.error_code, 0);
        Producer {
            id: answer.producer_id.0,
            epoch: answer.producer_epoch,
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

    /// The error code and the offset.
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
        let answer = &self.0.call(9, &request).await.groups[0].topics[0].partitions[0];
        (answer.error_code, answer.committed_offset)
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
    let scene = Scene::new(&[], &[]).await;
    let producer = scene.init(ID).await.unwrap();
    let sent = (0..5).map(|sequence| scene.produce(12, producer, sequence));
    let answers = futures_util::future::join_all(sent).await;
    assert_eq!(answers, [(0, 0), (0, 1), (0, 2), (0, 3), (0, 4)]);
    assert_eq!(scene.visible(), (0, 5));
    scene.end(producer, true).await;
    scene.completed().await;
    assert_eq!(scene.visible(), (6, 6));
}

#[tokio::test]
async fn the_next_transaction_may_overtake_the_markers_of_the_last() {
    let scene = Scene::new(&[], &[]).await;
    let first = scene.init(ID).await.unwrap();
    scene.produce(12, first, 0).await;
    let scene = scene.after_power_cut().await;
    let second = scene.end(first, true).await;
    let markers = async {
        tokio::task::yield_now().await;
        scene.let_markers_go();
    };
    // On a machine that is too busy for the markers, a producer is told to send again.
    let produced = async {
        loop {
            match scene.produce(12, second, 0).await {
                (code, _) if code == ResponseError::NotEnoughReplicas.code() => {}
                answer => return answer,
            }
        }
    };
    assert_eq!(tokio::join!(produced, markers).0, (0, 2));
    assert_eq!(scene.visible(), (2, 3));
}

/// The Complete record gets no sync of its own. If a power cut takes it, the markers are written again.
#[tokio::test]
async fn a_lost_complete_record_repeats_the_markers_but_never_ends_the_next_transaction() {
    let scene = Scene::new(&[], &[]).await;
    let first = scene.init(ID).await.unwrap();
    scene.produce(12, first, 0).await;
    // The restart holds the markers back, so that the test decides which flushes run.
    let mut scene = scene.after_power_cut().await;
    let second = scene.end(first, true).await;
    scene.0.stop_flusher();
    scene.let_markers_go();
    while scene.status() != Ok(Status::CompleteCommit) {
        scene.0.context.node.flusher().pass();
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let scene = scene.after_power_cut().await;
    assert_eq!((scene.status(), scene.visible()), (Ok(Status::PrepareCommit), (2, 2)));
    scene.let_markers_go();
    scene.completed().await;
    // The sync that opens this transaction covers the Complete record.
    let (code, offset) = scene.produce(12, second, 0).await;
    assert_eq!(code, 0);
    let scene = scene.after_power_cut().await;
    assert_eq!(
        (scene.status(), scene.visible()),
        (Ok(Status::Ongoing), (offset, offset + 1))
    );
}

#[tokio::test]
async fn a_partition_that_was_not_added_is_refused_unless_nothing_is_verified() {
    let scene = Scene::new(&[], &[]).await;
    let producer = scene.init(ID).await.unwrap();
    assert_eq!(
        scene.produce(10, producer, 0).await.0,
        ResponseError::InvalidTxnState.code()
    );
    assert_eq!(
        scene.produce(11, producer, 0).await.0,
        ResponseError::TransactionAbortable.code()
    );
    assert_eq!(scene.visible(), (0, 0));
    let scene = Scene::new(&[("transaction.partition.verification.enable", "false")], &[]).await;
    assert_eq!(scene.produce(11, producer, 0).await, (0, 0));
}

#[tokio::test]
async fn pending_offsets_outlast_a_stop_and_a_power_cut_and_end_with_their_transaction() {
    let unstable = (ResponseError::UnstableOffsetCommit.code(), -1);
    let scene = Scene::new(&[], &[]).await;
    let mut producer = scene.init(ID).await.unwrap();
    scene.send_offset(producer, 5).await;
    // In checkpoints.
    scene.0.context.coordinators.stop();
    let disk = scene.0.disk.clone();
    drop(scene);
    let scene = Scene::on(disk, &[]).await;
    assert_eq!(
        (scene.committed(false).await, scene.committed(true).await),
        ((0, -1), unstable)
    );
    producer = scene.end(producer, true).await;
    // Decided, and without a marker.
    let scene = scene.after_power_cut().await;
    assert_eq!(scene.committed(true).await, unstable);
    scene.let_markers_go();
    scene.completed().await;
    assert_eq!(scene.committed(true).await, (0, 5));
    scene.send_offset(producer, 6).await;
    scene.end(producer, false).await;
    scene.completed().await;
    assert_eq!(scene.after_power_cut().await.committed(true).await, (0, 5));
}

#[tokio::test]
async fn a_marker_is_synced_also_where_records_are_cached() {
    let scene = Scene::new(&[("write.caching.flush.ms", "3600000")], &[("write.caching", "true")]).await;
    let producer = scene.init(ID).await.unwrap();
    scene.produce(12, producer, 0).await;
    scene.end(producer, true).await;
    scene.completed().await;
    let scene = scene.after_power_cut().await;
    let reader = scene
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
    let scene = Scene::new(&[], &[]).await;
    let producer = scene.init(ID).await.unwrap();
    assert_eq!(scene.produce(12, producer, 0).await, (0, 0));
    let delete = DeleteTopicsRequest::default()
        .with_topic_names(vec![name(TOPIC)])
        .with_timeout_ms(60_000);
    assert_eq!(scene.0.call(4, &delete).await.responses[0].error_code, 0);
    let table = [("cleanup.policy", "compact"), ("kv.enable", "true")];
    scene.0.create_topic(TOPIC, 1, &table).await;
    // The next producer aborts what is open.
    _ = scene.init(ID).await;
    let partition = scene.0.context.node.topics().partition(TOPIC, 0).unwrap();
    let written = async {
        while partition.reader().end_offset() == 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), written).await.unwrap();
    assert!(partition.reader().end_offset() >= 1_000_000);
}

#[tokio::test]
async fn at_the_limit_a_new_id_is_refused_and_the_others_go_on() {
    let scene = Scene::new(&[("weir.max.transaction.memory.bytes", "400")], &[]).await;
    scene.init(ID).await.unwrap();
    assert_eq!(scene.init("another").await, Err(ResponseError::PolicyViolation.code()));
    let producer = scene.init(ID).await.unwrap();
    assert_eq!(scene.produce(12, producer, 0).await, (0, 0));
}

#[tokio::test]
async fn older_releases_can_open_the_directory_until_a_transaction_coordinator_is_asked_for() {
    let format =
        |scene: &Scene| storage::disk::read_file(&scene.0.disk, "/data/weir.meta".as_ref()).unwrap()[..8].to_vec();
    assert_eq!(format(&Scene(TestNode::start(&[]))), b"format=1");
    let scene = Scene::new(&[], &[]).await;
    assert_eq!(format(&scene.after_power_cut().await), b"format=3");
}
