//! Produce requests on a node whose rounds run only when the test says so.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::{ApiKey, ProduceRequest, ProduceResponse};
use node::{Clock, RingSettings, SystemClock};
use security::{Identity, Principal, Proof};
use storage::compression::Codec;
use storage::disk::simulated::SimulatedDisk;
use storage::record_batch::BatchBuilder;
use weir_network::connection::{ConnectionInfo, Outcome, Service};

use crate::api::produce::tests::request;
use crate::api::test_node::{self, TestNode, decode};

const VERSION: i16 = 9;
const NOW_MS: i64 = 1_700_000_000_000;
const TOPICS: [(&str, &[(&str, &str)]); 6] = [
    ("plain", &[]),
    ("other", &[]),
    ("stamped", &[("message.timestamp.type", "LogAppendTime")]),
    ("limited", &[("max.message.bytes", "200")]),
    ("compacted", &[("cleanup.policy", "compact")]),
    ("cached", &[("write.caching", "true")]),
];

#[derive(Default)]
struct FixedWallClock(SystemClock);

impl Clock for FixedWallClock {
    fn wall_ms(&self) -> i64 {
        NOW_MS
    }

    fn monotonic_ms(&self) -> u64 {
        self.0.monotonic_ms()
    }
}

/// A node whose topics have one batch in their first partition, because a round declines the first of a segment. It stages only if it has a ring.
async fn start(has_ring: bool, properties: &[(&str, &str)]) -> TestNode {
    let mut node = TestNode::open_at(
        SimulatedDisk::new(1),
        properties,
        0,
        Arc::new(FixedWallClock::default()),
    );
    for (topic, configs) in TOPICS {
        node.create_topic(topic, 2, configs).await;
        let response = node.call(VERSION, &to(&[(topic, 0, small())])).await;
        assert_eq!(results(&response), [(0, 0)]);
    }
    if has_ring {
        node.context.node.use_rings(RingSettings {
            bytes: 256 << 10,
            seed: uuid::Uuid::from_u128(7),
            tail_bytes: 1 << 20,
            is_eager: true,
        });
        node.context.node.flusher().maintain_rings();
    }
    node.stop_flusher();
    node
}

fn batch(mut builder: BatchBuilder, value_bytes: usize) -> Bytes {
    builder.push(0, Some(b"k"), Some(&vec![0; value_bytes]), &[]).build()
}

fn small() -> Bytes {
    batch(BatchBuilder::new(Codec::None), 1)
}

/// A request with acks=all.
fn to(batches: &[(&str, i32, Bytes)]) -> ProduceRequest {
    let topics = batches
        .iter()
        .flat_map(|(topic, index, records)| request(&[(*topic, &[(*index, records.clone())])]).topic_data);
    request(&[]).with_topic_data(topics.collect())
}

/// The error code and base offset of each partition.
fn results(response: &ProduceResponse) -> Vec<(i16, i64)> {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    partitions.map(|it| (it.error_code, it.base_offset)).collect()
}

fn end_of(node: &TestNode, topic: &str) -> i64 {
    let partition = node.context.node.topics().partition(topic, 0).unwrap();
    partition.reader().end_offset()
}

/// One connection, which dispatches and polls its requests in order.
struct Client<'a> {
    node: &'a TestNode,
    connection: Arc<ConnectionInfo>,
    pending: VecDeque<(i16, Outcome)>,
    responses: Vec<ProduceResponse>,
}

impl<'a> Client<'a> {
    fn new(node: &'a TestNode) -> Self {
        Client::of(node, Identity::anonymous())
    }

    fn of(node: &'a TestNode, identity: Identity) -> Self {
        let address = "127.0.0.1:1".parse().unwrap();
        Client {
            node,
            connection: Arc::new(ConnectionInfo::new(1, address, address, "PLAINTEXT".into()).of(identity)),
            pending: VecDeque::new(),
            responses: Vec::new(),
        }
    }

    async fn send(&mut self, version: i16, body: &ProduceRequest) {
        while self.connection.sequence.lane.is_held() {
            self.complete_oldest().await;
        }
        let mut request = test_node::request(ApiKey::Produce as i16, version, body);
        request.connection = self.connection.clone();
        self.pending.push_back((version, self.node.api().call(request)));
    }

    /// Runs flush passes until the oldest request is complete.
    async fn complete_oldest(&mut self) {
        let (version, mut outcome) = self.pending.pop_front().expect("a request is pending");
        while let Outcome::Later(mut later) = outcome {
            outcome = loop {
                tokio::select! {
                    biased;
                    next = &mut later => break next,
                    () = tokio::task::yield_now() => {}
                }
                self.node.context.node.flusher().pass();
            };
        }
        match outcome {
            Outcome::Ready(response) => self.responses.push(decode(response, version)),
            Outcome::Silent => {}
            other => panic!("expected a response, got {other:?}"),
        }
    }

    async fn responses(mut self) -> Vec<ProduceResponse> {
        while !self.pending.is_empty() {
            self.complete_oldest().await;
        }
        self.responses
    }
}

#[tokio::test]
async fn staged_requests_get_the_responses_of_direct_ones() {
    let (staging, direct) = (start(true, &[]).await, start(false, &[]).await);
    let idempotent = |sequence| batch(BatchBuilder::new(Codec::None).producer(7, 0, sequence), 1);
    let of = |codec, value_bytes| batch(BatchBuilder::new(codec), value_bytes);
    let mut bad_crc = small().to_vec();
    *bad_crc.last_mut().unwrap() ^= 1;
    for (what, version, tested, is_staged, error) in [
        ("plain", VERSION, ("other", 0, small()), true, 0),
        ("LogAppendTime", VERSION, ("stamped", 0, small()), true, 0),
        ("zstd", VERSION, ("other", 0, of(Codec::Zstd, 1)), true, 0),
        ("large", VERSION, ("other", 0, of(Codec::None, 300 << 10)), false, 0),
        ("idempotent", VERSION, ("stamped", 0, idempotent(0)), true, 0),
        ("duplicate", VERSION, ("stamped", 0, idempotent(0)), true, 0),
        ("gap", VERSION, ("stamped", 0, idempotent(5)), true, 45),
        ("unknown partition", VERSION, ("other", 9, small()), false, 3),
        ("unknown topic", VERSION, ("none", 0, small()), false, 3),
        ("corrupt", VERSION, ("other", 0, bad_crc.into()), false, 2),
        ("too large", VERSION, ("limited", 0, of(Codec::None, 200)), false, 10),
        ("zstd too early", 6, ("other", 0, of(Codec::Zstd, 1)), false, 76),
        ("compacted", VERSION, ("compacted", 0, small()), false, 0),
        ("write caching", VERSION, ("cached", 0, small()), false, 0),
    ] {
        let body = to(&[tested, ("plain", 0, small())]);
        let mut responses = Vec::new();
        for (node, is_staged) in [(&staging, is_staged), (&direct, false)] {
            let (mut client, end) = (Client::new(node), end_of(node, "plain"));
            client.send(version, &body).await;
            assert_eq!(end_of(node, "plain") == end, is_staged, "{what}");
            node.context.node.flusher().pass();
            assert_eq!(end_of(node, "plain"), end + 1, "{what}");
            responses.extend(client.responses().await);
            assert_eq!(results(responses.last().unwrap())[1], (0, end), "{what}");
        }
        assert_eq!(responses[0], responses[1], "{what}");
        let response = &responses[0].responses[0];
        let result = &response.partition_responses[0];
        let is_stamped = response.name.as_str() == "stamped" && error == 0;
        let append_time = if is_stamped { NOW_MS } else { -1 };
        assert_eq!(
            (result.error_code, result.log_append_time_ms),
            (error, append_time),
            "{what}"
        );
    }
    assert_eq!(
        staging.context.node.traffic().sums(),
        direct.context.node.traffic().sums()
    );
}

/// In a cluster, another partition of the topic may be a follower.
#[tokio::test]
async fn only_a_partition_of_the_request_decides_whether_it_is_staged() {
    let node = start(true, &[]).await;
    let [other, written] = [0, 1].map(|index| node.context.node.topics().partition("other", index).unwrap());
    other.set_settings(Arc::new(node::PartitionSettings {
        checks_schemas: true,
        ..node::PartitionSettings::clone(&other.settings())
    }));
    let mut client = Client::new(&node);
    client.send(VERSION, &to(&[("other", 1, small())])).await;
    assert_eq!(written.reader().end_offset(), 0);
    assert_eq!(results(&client.responses().await[0]), [(0, 0)]);
}

#[tokio::test]
async fn pipelined_requests_keep_their_order_around_one_that_no_round_takes() {
    let node = start(true, &[]).await;
    let plain = to(&[("plain", 0, small())]);
    let sized = |codec, value_bytes| to(&[("plain", 0, batch(BatchBuilder::new(codec), value_bytes))]);
    for (what, middle) in [
        ("acks=1", plain.clone().with_acks(1)),
        ("acks=0", plain.clone().with_acks(0)),
        ("compacted", to(&[("plain", 0, small()), ("compacted", 0, small())])),
        ("large", sized(Codec::None, 300 << 10)),
        ("validated in the pool", sized(Codec::Zstd, 1_100 << 10)),
    ] {
        let (mut client, first) = (Client::new(&node), end_of(&node, "plain"));
        let bodies = [&plain, &plain, &middle, &plain, &plain];
        for body in &bodies[..3] {
            client.send(VERSION, body).await;
        }
        assert_eq!(end_of(&node, "plain"), first, "{what} waits for the round");
        for body in &bodies[3..] {
            client.send(VERSION, body).await;
        }
        let found: Vec<_> = client.responses().await.iter().map(|it| results(it)[0]).collect();
        let answered = bodies.iter().zip(first..).filter(|(body, _)| body.acks != 0);
        let expected: Vec<(i16, i64)> = answered.map(|(_, offset)| (0, offset)).collect();
        assert_eq!((found, end_of(&node, "plain")), (expected, first + 5), "{what}");
    }
}

#[tokio::test]
async fn request_that_times_out_before_its_round_is_appended_once_and_not_acknowledged() {
    let node = start(true, &[]).await;
    let response = node
        .call(VERSION, &to(&[("plain", 0, small())]).with_timeout_ms(1))
        .await;
    assert_eq!(results(&response), [(7, 1)]);
    assert!(node.context.node.flusher().pass());
    assert_eq!(end_of(&node, "plain"), 2);
}

#[tokio::test]
async fn unauthorized_request_is_not_staged() {
    let properties = [
        (
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ),
        ("super.users", "User:ANONYMOUS"),
    ];
    let node = start(true, &properties).await;
    let identity = Identity {
        principal: Principal::user("alice"),
        proof: Proof::Password,
    };
    let mut client = Client::of(&node, identity);
    client.send(VERSION, &to(&[("plain", 0, small())])).await;
    assert_eq!(results(&client.responses().await[0]), [(29, -1)]);
    assert_eq!(end_of(&node, "plain"), 1);
}
