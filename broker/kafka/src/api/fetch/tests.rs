use std::path::Path;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{DeleteTopicsRequest, FetchRequest, FetchResponse, ListOffsetsRequest};
use node::metadata::Decision;
use node::metadata::image::Partition;
use node::metadata::record::{BrokerEndpoint, Record, RegisterBrokerRecord, TopicRecord};
use node::traffic::Counter;
use storage::compression::Codec;
use storage::disk::simulated::Fault;
use storage::record_batch::{Admitted, BatchBuilder, BatchHeader, Marker, ProducedBatch};
use tokio::time::timeout;
use uuid::Uuid;

use crate::api::test_node::{TestNode, batch, name};

/// A generous bound for a response that does not wait, for busy machines.
const PROMPTLY: Duration = Duration::from_secs(60);

/// A partition and the offset from which it is fetched.
type PartitionRequest<'a> = (&'a str, i32, i64);

fn fetch(asked: &[PartitionRequest<'_>]) -> FetchRequest {
    let topics = asked.iter().map(|(topic, partition, offset)| {
        let partition = FetchPartition::default()
            .with_partition(*partition)
            .with_fetch_offset(*offset)
            .with_partition_max_bytes(1 << 20);
        FetchTopic::default()
            .with_topic(name(topic))
            .with_partitions(vec![partition])
    });
    FetchRequest::default()
        .with_min_bytes(1)
        .with_max_bytes(1 << 20)
        .with_session_epoch(-1)
        .with_topics(topics.collect())
}

/// Topic `a` with two partitions, the first with one record.
async fn node() -> TestNode {
    let node = TestNode::start(&[]);
    node.create_topic("a", 2, &[]).await;
    append(&node).await;
    node
}

async fn append(node: &TestNode) {
    let partition = node.context.node.topics().partition("a", 0).unwrap();
    node.context.node.append(&partition, &batch(b"v")).unwrap();
    partition.committed(partition.end()).await.unwrap();
}

fn partitions(response: &FetchResponse) -> Vec<(String, &PartitionData)> {
    let topics = response.responses.iter();
    topics
        .flat_map(|topic| topic.partitions.iter().map(|data| (topic.topic.to_string(), data)))
        .collect()
}

fn errors(response: &FetchResponse) -> Vec<i16> {
    let partitions = partitions(response).into_iter();
    partitions.map(|(_, data)| data.error_code).collect()
}

#[tokio::test]
async fn unknown_partition_does_not_end_the_wait() {
    let node = node().await;
    let elapsed = async |asked: &[PartitionRequest<'_>], errors_wanted: &[i16], max_wait_ms: i32| {
        let began = Instant::now();
        let response = node.call(12, &fetch(asked).with_max_wait_ms(max_wait_ms)).await;
        assert_eq!(errors(&response), errors_wanted, "{asked:?}");
        began.elapsed()
    };
    for waits in [[("none", 0, 0), ("a", 0, 1)], [("a", 7, 0), ("a", 0, 1)]] {
        assert!(elapsed(&waits, &[0, 3], 300).await >= Duration::from_millis(300));
    }
    let none = ("none", 0, 0);
    for (asked, errors_wanted, why) in [
        (&[none][..], &[3][..], "nothing to wait for"),
        (&[], &[], "nothing asked"),
        (&[none, ("a", 0, 0)], &[0, 3], "there is data"),
        (&[("a", 0, 99), ("a", 1, 0)], &[1, 0], "the log has no such offset"),
    ] {
        // A generous bound, for busy machines.
        assert!(
            elapsed(asked, errors_wanted, 120_000).await < Duration::from_secs(60),
            "{why}"
        );
    }
}

/// Simulates acks=1 writes, which are acknowledged before they are synced.
#[tokio::test]
async fn fetch_above_high_watermark_waits_for_commit() {
    let mut node = node().await;
    node.stop_flusher();
    let partition = node.context.node.topics().partition("a", 0).unwrap();
    for _ in 0..3 {
        node.context.node.append(&partition, &batch(b"later")).unwrap();
    }
    let asked = [("a", 0, 3)];
    assert_eq!(errors(&node.call(12, &fetch(&asked).with_max_wait_ms(0)).await), [0]);
    assert_eq!(
        errors(&node.call(12, &fetch(&[("a", 0, 5)]).with_max_wait_ms(0)).await),
        [1]
    );
    let synced = async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        assert!(node.context.node.flusher().pass());
    };
    let request = fetch(&asked).with_max_wait_ms(30_000);
    let (response, ()) = tokio::join!(node.call(12, &request), synced);
    let (_, data) = partitions(&response)[0];
    assert_eq!((data.error_code, data.high_watermark), (0, 4));
    assert!(data.records.as_ref().is_some_and(|records| !records.is_empty()));
    // If the sync fails, the partition goes offline and the record is never committed.
    node.disk
        .fail_next(Fault::SyncDataError, Path::new("/data/a-0"), u32::MAX);
    node.context.node.append(&partition, &batch(b"never")).unwrap();
    assert!(node.context.node.flusher().pass());
    assert_eq!(
        errors(&node.call(12, &fetch(&[("a", 0, 5)]).with_max_wait_ms(0)).await),
        [56]
    );
}

#[tokio::test]
async fn new_data_ends_the_wait_despite_unknown_partition() {
    let node = node().await;
    let began = Instant::now();
    let request = fetch(&[("none", 0, 0), ("a", 0, 1)]).with_max_wait_ms(20_000);
    let waiting = node.call(12, &request);
    let produce = async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        append(&node).await;
    };
    let (response, ()) = tokio::join!(waiting, produce);
    assert_eq!(errors(&response), [0, 3], "missing partitions come last");
    assert!(began.elapsed() < Duration::from_secs(10));
}

#[tokio::test]
async fn caught_up_fetch_waits_without_reading_and_until_it_has_min_bytes() {
    let node = node().await;
    let size = batch(b"v").bytes.len();
    let request = fetch(&[("a", 1, 0), ("a", 0, 1)]).with_min_bytes(2 * size as i32);
    let request = request.with_max_wait_ms(600_000);
    let mut waiting = std::pin::pin!(node.call(12, &request));
    assert!(waiting.as_mut().now_or_never().is_none());
    assert_eq!(
        node.context.node.traffic().sums().0.get(Counter::Fetches),
        0,
        "it has not read"
    );
    append(&node).await;
    assert!(waiting.as_mut().now_or_never().is_none());
    let (response, ()) = tokio::join!(timeout(PROMPTLY, waiting), append(&node));
    let response = response.expect("the fetch is woken");
    let sizes = partitions(&response)
        .into_iter()
        .map(|(_, data)| data.records.as_ref().unwrap().len());
    assert_eq!(sizes.collect::<Vec<_>>(), [0, 2 * size]);
}

#[tokio::test]
async fn caught_up_fetch_reports_errors_at_once_and_offsets_after_its_wait() {
    let node = node().await;
    let epoch = node
        .context
        .node
        .topics()
        .partition("a", 0)
        .unwrap()
        .leader_epoch()
        .unwrap();
    for (current, last_fetched, max_wait_ms, error, high_watermark) in [
        (epoch, epoch, 1, 0, 1),
        (epoch + 1, epoch, 600_000, 75, -1),
        (epoch, epoch + 1, 600_000, 1, -1),
    ] {
        let mut request = fetch(&[("a", 1, 0), ("a", 0, 1)]).with_max_wait_ms(max_wait_ms);
        let asked = &mut request.topics[1].partitions[0];
        (asked.current_leader_epoch, asked.last_fetched_epoch) = (current, last_fetched);
        let response = timeout(PROMPTLY, node.call(12, &request)).await.expect("a response");
        let data = partitions(&response)[1].1;
        assert_eq!((data.error_code, data.high_watermark), (error, high_watermark));
    }
}

#[tokio::test]
async fn bytes_beyond_max_bytes_count_toward_min_bytes() {
    let node = node().await;
    append(&node).await;
    append(&node).await;
    let partition = node.context.node.topics().partition("a", 0).unwrap();
    let size = partition.reader().size() as i32;
    let began = Instant::now();
    for (in_all, each) in [(1, 1 << 20), (size - 1, size)] {
        let mut request = fetch(&[("a", 0, 0)]).with_min_bytes(size).with_max_wait_ms(20_000);
        request.max_bytes = in_all;
        request.topics[0].partitions[0].partition_max_bytes = each;
        let response = node.call(12, &request).await;
        let read = partitions(&response)[0]
            .1
            .records
            .as_ref()
            .map_or(0, |records| records.len());
        assert!(0 < read && read < size as usize, "{read} of {size}");
    }
    assert!(began.elapsed() < Duration::from_secs(10));
}

#[tokio::test]
async fn unknown_last_fetched_epoch_is_out_of_range() {
    let node = node().await;
    let epoch = node
        .context
        .node
        .topics()
        .partition("a", 0)
        .unwrap()
        .leader_epoch()
        .unwrap();
    let ask = async |offset: i64, last_fetched: i32| {
        let mut request = fetch(&[("a", 0, offset)]);
        request.topics[0].partitions[0].last_fetched_epoch = last_fetched;
        let response = node.call(12, &request).await;
        let data = partitions(&response)[0].1.clone();
        (data.error_code, data.high_watermark, data.diverging_epoch)
    };
    for newer in [epoch + 1, epoch + 50] {
        let (error, high_watermark, diverging) = ask(1, newer).await;
        assert_eq!((error, high_watermark, diverging.end_offset), (1, -1, -1));
    }
    let (error, _, diverging) = ask(1, epoch).await;
    assert_eq!((error, diverging.epoch), (0, -1));
    let (error, _, diverging) = ask(9, epoch).await;
    assert_eq!((error, diverging.epoch, diverging.end_offset), (0, epoch, 1));
}

#[tokio::test]
async fn aborted_transactions_is_null_or_empty_as_in_kafka() {
    let node = node().await;
    let aborted = async |asked: PartitionRequest<'_>, level: i8, epoch: i32| {
        let mut request = fetch(&[asked]).with_isolation_level(level);
        request.topics[0].partitions[0].current_leader_epoch = epoch;
        let response = node.call(12, &request).await;
        let data = partitions(&response)[0].1;
        (data.error_code, data.aborted_transactions.as_ref().map(Vec::len))
    };
    assert_eq!(aborted(("a", 0, 0), 0, -1).await, (0, None));
    assert_eq!(aborted(("a", 0, 0), 1, -1).await, (0, Some(0)));
    assert_eq!(
        aborted(("a", 0, 0), 0, -7).await,
        (0, None),
        "a negative epoch skips the check"
    );
    assert_eq!(aborted(("a", 0, 0), 1, 1_000).await, (75, None));
    assert_eq!(aborted(("a", 0, 99), 1, -1).await, (1, None));
    assert_eq!(aborted(("a", 9, 0), 0, -1).await, (3, Some(0)));
}

#[tokio::test]
async fn read_committed_waits_for_marker_and_reports_abort() {
    let node = node().await;
    let partition = node.context.node.topics().partition("a", 0).unwrap();
    let mut open = BatchBuilder::new(Codec::None).producer(7, 0, 0).transactional();
    let bytes = open.push(5, None, Some(b"v"), &[]).build();
    let mut open = ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes);
    open.admitted = Admitted::Unchecked;
    node.context.node.append(&partition, &open).unwrap();
    append(&node).await;

    let offset = async |level: i8, timestamp: i64| {
        let asked = ListOffsetsPartition::default().with_timestamp(timestamp);
        let topic = ListOffsetsTopic::default()
            .with_name(name("a"))
            .with_partitions(vec![asked]);
        let request = ListOffsetsRequest::default()
            .with_isolation_level(level)
            .with_topics(vec![topic]);
        node.call(7, &request).await.topics[0].partitions[0].offset
    };
    assert_eq!([offset(0, -1).await, offset(1, -1).await], [3, 1]);
    assert_eq!([offset(0, 5).await, offset(1, 5).await], [1, -1]);
    let committed = |from: i64| fetch(&[("a", 0, from)]).with_isolation_level(1);
    let response = node.call(12, &committed(0)).await;
    let data = partitions(&response)[0].1;
    assert_eq!((data.high_watermark, data.last_stable_offset), (3, 1));
    assert_eq!(data.records.as_ref().unwrap().len(), batch(b"v").bytes.len());

    let marker = Marker {
        producer_id: 7,
        producer_epoch: 1,
        coordinator_epoch: 4,
        commits: false,
    };
    let abort = async {
        tokio::task::yield_now().await;
        let end = node.context.node.append_marker(&partition, marker, true).unwrap().end();
        partition.committed(end).await.unwrap();
    };
    let waiting = committed(1).with_max_wait_ms(600_000);
    let (response, ()) = tokio::join!(node.call(12, &waiting), abort);
    let data = partitions(&response)[0].1;
    let aborted = data.aborted_transactions.iter().flatten();
    let aborted: Vec<_> = aborted.map(|it| (it.producer_id.0, it.first_offset)).collect();
    assert_eq!((data.last_stable_offset, aborted), (4, vec![(7, 1)]));
    let described = partition.with_producers(|all| all.get(7).map(|it| (it.epoch(), it.coordinator_epoch())));
    assert_eq!(described, Some(Some((1, 4))));
}

#[tokio::test]
async fn rejects_replica_fetches() {
    let node = node().await;
    let by = async |version: i16, id: i32| {
        let mut request = fetch(&[("a", 0, 0)]);
        if version < 15 {
            request.replica_id = id.into();
        } else {
            request.replica_state.replica_id = id.into();
        }
        if version >= 13 {
            let topics = node.context.node.topics();
            request.topics[0].topic = name("");
            request.topics[0].topic_id = topics.load().by_name("a").unwrap().id;
        }
        let response = node.call(version, &request).await;
        let data = partitions(&response)[0].1.clone();
        (data.error_code, data.high_watermark)
    };
    for version in [4, 12, 14, 15, 17] {
        assert_eq!(by(version, 1).await, (6, -1), "{version}");
        assert_eq!(by(version, 7).await, (6, -1), "{version}");
        assert_eq!(by(version, -2).await, (0, 1), "{version}: the debugging replica id");
    }
}

#[tokio::test]
async fn rejects_unknown_isolation_level() {
    let node = node().await;
    for level in [-1, 2, 7] {
        let response = node.call(12, &fetch(&[("a", 0, 0)]).with_isolation_level(level)).await;
        assert_eq!((response.error_code, errors(&response)), (-1, vec![-1]));
        let mut by_id = fetch(&[("", 0, 0)]).with_isolation_level(level);
        by_id.topics[0].topic_id = Uuid::from_u128(7);
        let response = node.call(13, &by_id).await;
        assert_eq!((response.error_code, errors(&response)), (-1, vec![]));
    }
}

#[tokio::test]
async fn duplicate_partition_gets_one_result() {
    let node = node().await;
    let response = node.call(12, &fetch(&[("a", 0, 0), ("a", 1, 0), ("a", 0, 1)])).await;
    let answered: Vec<_> = partitions(&response)
        .into_iter()
        .map(|(_, data)| {
            (
                data.partition_index,
                data.records.as_ref().map_or(0, |records| records.len()),
            )
        })
        .collect();
    assert_eq!(answered, [(0, 0), (1, 0)]);
}

#[tokio::test]
async fn empty_initial_fetch_creates_a_session() {
    let node = node().await;
    let response = node.call(12, &fetch(&[]).with_session_epoch(0)).await;
    assert_ne!(response.session_id, 0);
    let next = fetch(&[("a", 0, 0)])
        .with_session_id(response.session_id)
        .with_session_epoch(1);
    let response = node.call(12, &next).await;
    assert_eq!((response.error_code, errors(&response)), (0, vec![0]));
}

#[tokio::test]
async fn topic_deletion_ends_the_wait() {
    let node = node().await;
    let began = Instant::now();
    let request = fetch(&[("a", 0, 1)]).with_max_wait_ms(20_000);
    let delete = async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        let request = DeleteTopicsRequest::default()
            .with_topic_names(vec![name("a")])
            .with_timeout_ms(10_000);
        assert_eq!(node.call(5, &request).await.responses[0].error_code, 0);
    };
    let (response, ()) = tokio::join!(node.call(12, &request), delete);
    assert_eq!(errors(&response), [3]);
    assert!(began.elapsed() < Duration::from_secs(10));
}

#[tokio::test]
async fn memory_pressure_interrupts_large_fetches_and_shutdown_interrupts_all() {
    let node = node().await;
    let small = fetch(&[("a", 0, 1)]).with_max_wait_ms(20_000);
    let mut large = small.clone();
    large.rack_id = name(&"r".repeat(30_000)).0;
    large.topics = vec![large.topics[0].clone(), fetch(&[("a", 1, 0)]).topics[0].clone()];
    large.forgotten_topics_data = (0..5)
        .map(|_| ForgottenTopic::default().with_topic(name(&"f".repeat(10_000))))
        .collect();
    let began = Instant::now();
    let press = async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        node.context.fetch_interrupter.signal_memory_pressure();
    };
    let (response, ()) = tokio::join!(node.call(12, &large), press);
    assert_eq!(errors(&response), [0, 0]);
    assert!(began.elapsed() < Duration::from_secs(10));

    let end = async {
        node.context.fetch_interrupter.signal_memory_pressure();
        tokio::time::sleep(Duration::from_millis(100)).await;
        let pressed = Instant::now();
        node.context.fetch_interrupter.interrupt_all();
        pressed
    };
    let answered = async { (node.call(12, &small).await, Instant::now()) };
    let ((response, answered), drained) = tokio::join!(answered, end);
    assert_eq!(errors(&response), [0]);
    assert!(answered >= drained, "a small fetch keeps waiting");
    assert!(began.elapsed() < Duration::from_secs(10));
    // After the drain, new fetches do not wait either.
    node.call(12, &small).await;
    assert!(began.elapsed() < Duration::from_secs(10));
}

#[tokio::test]
async fn fetch_from_wrong_broker_returns_leader_hint() {
    let node = node().await;
    let topic_id = Uuid::from_u128(77);
    let endpoint = BrokerEndpoint {
        name: "PLAINTEXT".to_owned(),
        host: "other".to_owned(),
        port: 9_999,
        security_protocol: 0,
    };
    let broker = RegisterBrokerRecord {
        secondary_dirs: 0,
        broker_id: 9,
        incarnation_id: Uuid::from_u128(1),
        broker_epoch: 0,
        endpoints: vec![endpoint],
        rack: None,
        fenced: false,
        directory: None,
    };
    let topic = TopicRecord {
        name: "elsewhere".to_owned(),
        topic_id,
    };
    let partition = Partition::created(&[9], &[9]).record(topic_id, 0);
    let records = vec![
        Record::RegisterBroker(broker),
        Record::Topic(topic),
        Record::Partition(partition),
    ];
    let proposal = node.context.node.propose(|_| Decision { records, response: () });
    let end = proposal.unwrap().end.unwrap().offset;
    let mut applied = node.context.node.applied();
    applied.wait_for(|applied| *applied >= end).await.unwrap();
    let mut request = fetch(&[("elsewhere", 0, 0)]);
    assert_eq!(errors(&node.call(12, &request).await), [6]);
    request.topics[0].topic = name("");
    request.topics[0].topic_id = topic_id;
    let response = node.call(16, &request).await;
    assert_eq!(errors(&response), [6]);
    assert_eq!(partitions(&response)[0].1.current_leader.leader_id, 9);
    let endpoint = &response.node_endpoints[0];
    assert_eq!(
        (endpoint.node_id.0, &*endpoint.host, endpoint.port),
        (9, "other", 9_999)
    );
}

#[tokio::test]
async fn a_fetch_that_reads_twice_counts_once_and_only_for_known_topics() {
    let node = node().await;
    let request = fetch(&[("a", 0, 0), ("a", 1, 0), ("none", 0, 0)]);
    node.call(12, &request.with_min_bytes(1 << 20).with_max_wait_ms(1))
        .await;
    let (total, by_topic) = node.context.node.traffic().sums();
    assert_eq!(by_topic, [("a".into(), total)].into());
    let size = batch(b"v").header.size() as u64;
    assert_eq!(
        [Counter::BytesIn, Counter::BytesOut].map(|it| total.get(it)),
        [size, size]
    );
    assert_eq!(
        [Counter::RecordsIn, Counter::RecordsOut, Counter::Fetches].map(|it| total.get(it)),
        [1, 1, 2]
    );
}

#[tokio::test]
async fn only_a_consumer_that_is_a_large_fetch_behind_is_read_ahead_for() {
    let node = node().await;
    let partition = node.context.node.topics().partition("a", 1).unwrap();
    for _ in 0..8 {
        node.context.node.append(&partition, &batch(&[7; 100_000])).unwrap();
    }
    partition.committed(partition.end()).await.unwrap();
    for (from, max_bytes, is_read_ahead) in [(0, 300_000, true), (4, 300_000, false), (0, 200_000, false)] {
        let fetched = partition
            .fetch(from, partition.reader().end(), max_bytes)
            .unwrap()
            .unwrap();
        let next = super::NextFetch::after(&fetched, &partition, max_bytes);
        assert_eq!(next.is_some(), is_read_ahead, "{from}, {max_bytes}");
    }
}
