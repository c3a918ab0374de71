//! An in-memory node for handler tests, with a simulated disk and a flusher thread.
//!
//! After `TestNode::start(&[("num.partitions", "3")])`, `node.call(version, &request).await` encodes the request,
//! passes it to the service as a connection would, and decodes the response.

use std::sync::Arc;
use std::time::Instant;

use bytes::{Buf, BytesMut};
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::{CreateTopicsRequest, RequestHeader as CodecHeader, TopicName};
use kafka_protocol::protocol::{Decodable, Encodable, Request as CodecRequest, StrBytes};
use node::metadata::decide::{Registration, register_broker};
use node::metadata::record::BrokerEndpoint;
use node::{Clock, Node, NodeThreads, OpenNode, SystemClock};
use storage::compression::Codec;
use storage::disk::simulated::SimulatedDisk;
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch};
use uuid::Uuid;
use weir_config::{Assignment, BrokerConfig, Listener, Origin, Settings};
use weir_network::connection::{ConnectionInfo, Outcome, Request, Service};
use weir_settings::{ConfiguredTopics, metadata_partition};
use weir_wire::{Part, RequestHeader};

use super::{Api, Context};
use crate::live_config::{LiveConfig, Observers};

/// `node.id` of a test node, unless its properties say otherwise.
pub const NODE_ID: i32 = 1;

/// A running node with its handlers. Stops when dropped.
pub struct TestNode {
    pub context: Arc<Context>,
    /// For injecting disk faults.
    pub disk: SimulatedDisk,
    api: Api,
    threads: Option<NodeThreads>,
}

impl TestNode {
    /// Starts a node with these properties, registered as a broker that listens at `test:9092`.
    pub fn start(properties: &[(&str, &str)]) -> Self {
        Self::restart(SimulatedDisk::new(1), properties)
    }

    /// Starts a node on the disk of a previous node.
    pub fn restart(disk: SimulatedDisk, properties: &[(&str, &str)]) -> Self {
        Self::open(disk, properties, 0)
    }

    /// Starts a node that keeps some bytes of the disk in reserve.
    pub fn open(disk: SimulatedDisk, properties: &[(&str, &str)], reserve_bytes: u64) -> Self {
        Self::open_at(disk, properties, reserve_bytes, Arc::new(SystemClock::default()))
    }

    /// Like [`Self::open`], with a custom clock.
    pub fn open_at(
        disk: SimulatedDisk,
        properties: &[(&str, &str)],
        reserve_bytes: u64,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let config = Arc::new(config(properties));
        let node = OpenNode {
            disk: Arc::new(disk.clone()),
            data_dir: "/data".into(),
            clock,
            node_id: config.node_id,
            new_cluster_id: "test-cluster".into(),
            settings: Arc::new(ConfiguredTopics::new(config.node.clone())),
            metadata_settings: metadata_partition(),
            reserve_bytes,
            retention_interval_ms: 300_000,
            max_cached_bytes: 64 << 20,
        };
        let node = node.run().unwrap();
        let context = Arc::new(Context::new(node.clone(), config.clone()));
        let live_config = Arc::new(LiveConfig::new(context.config.clone()));
        node.set_observer(Arc::new(Observers::new(vec![
            live_config,
            context.coordinators.clone(),
            context.telemetry.clone(),
        ])));
        register(&node, &config);
        while node.run_once() {}
        let threads = NodeThreads::start(&node).unwrap();
        TestNode {
            api: Api::new(context.clone()),
            context,
            disk,
            threads: Some(threads),
        }
    }

    /// Sends a request and decodes its response.
    pub async fn call<R: CodecRequest>(&self, version: i16, request: &R) -> R::Response {
        match self.outcome(R::KEY, version, request).await {
            Outcome::Ready(response) => decode(response, version),
            other => panic!("expected a response, got {other:?}"),
        }
    }

    /// Sends a request and returns its final outcome.
    pub async fn outcome(&self, key: i16, version: i16, body: &impl Encodable) -> Outcome {
        self.settled(request(key, version, body)).await
    }

    /// Like [`Self::call`], on the given listener.
    pub async fn call_by<R: CodecRequest>(&self, listener: &str, version: i16, body: &R) -> R::Response {
        let mut request = request(R::KEY, version, body);
        request.connection = connection(listener);
        match self.settled(request).await {
            Outcome::Ready(response) => decode(response, version),
            other => panic!("expected a response, got {other:?}"),
        }
    }

    /// Dispatches a prebuilt request and returns its final outcome.
    pub async fn settled(&self, request: Request) -> Outcome {
        let mut outcome = self.api.call(request);
        loop {
            outcome = match outcome {
                Outcome::Later(later) | Outcome::Detached(later) => later.await,
                Outcome::Large(build) => build(),
                known => return known,
            };
        }
    }

    /// Afterwards, only `node.flusher().pass()` syncs and commits.
    pub fn stop_flusher(&mut self) {
        if let Some(threads) = &mut self.threads {
            threads.stop_flushers();
        }
    }

    /// Creates a topic, which must succeed.
    pub async fn create_topic(&self, topic: &str, partitions: i32, configs: &[(&str, &str)]) {
        let configs = configs.iter().map(|(name, value)| {
            CreatableTopicConfig::default()
                .with_name(text(name))
                .with_value(Some(text(value)))
        });
        let topic = CreatableTopic::default()
            .with_name(name(topic))
            .with_num_partitions(partitions)
            .with_replication_factor(1)
            .with_configs(configs.collect());
        let request = CreateTopicsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(10_000);
        let response = self.call(7, &request).await;
        assert_eq!(response.topics[0].error_code, 0, "{response:?}");
    }

    /// The service, for requests that the codec cannot encode.
    pub fn api(&self) -> &Api {
        &self.api
    }
}

impl Drop for TestNode {
    fn drop(&mut self) {
        if let Some(threads) = self.threads.take() {
            threads.stop();
        }
        self.context.node.stop();
    }
}

/// A batch of one record without a key, as a producer sends it.
pub fn batch(value: &[u8]) -> ProducedBatch {
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push(0, None, Some(value), &[]);
    let bytes = batch.build();
    ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes)
}

/// Converts to the codec's topic name type.
pub fn name(name: &str) -> TopicName {
    TopicName(text(name))
}

/// Converts to the codec's string type.
pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// A broker's configuration with these properties.
pub fn config(properties: &[(&str, &str)]) -> BrokerConfig {
    let node_id = NODE_ID.to_string();
    let all = [("node.id", node_id.as_str())]
        .into_iter()
        .chain(properties.iter().copied());
    let assignments = all.map(|(name, value)| Assignment {
        name: name.into(),
        value: value.into(),
        origin: Origin::Set,
    });
    BrokerConfig::new(Settings::new(assignments).unwrap(), "test").unwrap()
}

/// Puts the broker's addresses into the metadata: `test:9092` for the first listener, then `test:9093` and so on.
pub fn register(node: &Node, config: &BrokerConfig) {
    let endpoint = |(listener, port): (&Listener, u16)| BrokerEndpoint {
        name: listener.name.clone(),
        host: "test".into(),
        port,
        security_protocol: 0,
    };
    let registration = Registration {
        node_id: config.node_id,
        incarnation_id: Uuid::from_u128(7),
        endpoints: config.listeners.clients.iter().zip(9092..).map(endpoint).collect(),
        rack: None,
    };
    node.propose(|image| register_broker(image, &registration)).unwrap();
}

/// Builds a request as a connection would deliver it.
pub fn request(key: i16, version: i16, body: &impl Encodable) -> Request {
    let api = weir_wire::versions::by_key(key).unwrap();
    let header = CodecHeader::default()
        .with_request_api_key(key)
        .with_request_api_version(version)
        .with_correlation_id(77);
    let mut frame = BytesMut::new();
    header
        .encode(&mut frame, 1 + i16::from(api.is_flexible(version)))
        .unwrap();
    body.encode(&mut frame, version).unwrap();
    let mut frame = frame.freeze();
    let header = RequestHeader::decode(&mut frame).unwrap();
    Request {
        header,
        body: frame,
        connection: connection("PLAINTEXT"),
        received_at: Instant::now(),
    }
}

fn connection(listener: &str) -> Arc<ConnectionInfo> {
    let address = "127.0.0.1:1".parse().unwrap();
    Arc::new(ConnectionInfo {
        id: 0,
        peer: address,
        local: address,
        listener: listener.into(),
        software: Default::default(),
        shown: Default::default(),
        sequence: Default::default(),
        misdirected_requests: Default::default(),
        mute_request: Default::default(),
    })
}

/// Decodes the response to a request built by [`request`].
pub fn decode<R: Decodable + kafka_protocol::protocol::HeaderVersion>(
    response: weir_wire::Response,
    version: i16,
) -> R {
    let mut bytes = BytesMut::new();
    for part in response.into_parts() {
        match part {
            Part::Bytes(part) => bytes.extend_from_slice(&part),
            Part::File { file, position, len } => {
                let mut part = vec![0; len as usize];
                storage::disk::read_exact_at(&*file, &mut part, position).unwrap();
                bytes.extend_from_slice(&part);
            }
        }
    }
    let mut bytes = bytes.freeze();
    assert_eq!(bytes.get_i32() as usize, bytes.len());
    assert_eq!(bytes.get_i32(), 77);
    if R::header_version(version) >= 1 {
        assert_eq!(bytes.get_u8(), 0);
    }
    let response = R::decode(&mut bytes, version).unwrap();
    assert!(bytes.is_empty());
    response
}
