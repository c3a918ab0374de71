//! Kafka requests that one broker sends to another, or to itself.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use node::TopicKey;
use weir_wire::{Reader, RequestHeader, validation, versions};

use super::{Broker, timeout};

/// How long to wait for a response. Longer than the remote node's commit timeout.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(8);
/// How often a pending request checks that its node is still the leader.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// An encoded request of a flexible version.
#[derive(Debug, Clone)]
pub struct PeerRequest {
    pub key: ApiKey,
    version: i16,
    /// The header and the body, without the size.
    pub frame: Bytes,
}

impl PeerRequest {
    /// Encodes a message of the `kafka-protocol` crate.
    pub fn of(key: ApiKey, version: i16, body: &impl Encodable) -> Self {
        Self::new(key, version, |frame| {
            body.encode(frame, version)
                .expect("the request is valid in its version");
        })
    }

    pub(super) fn new(key: ApiKey, version: i16, write_body: impl FnOnce(&mut BytesMut)) -> Self {
        let header = RequestHeader {
            api: versions::by_key(key as i16).expect("brokers send only supported APIs"),
            api_version: version,
            correlation_id: 0,
            client_id: Some(StrBytes::from_static_str("weir-broker")),
        };
        assert!(header.is_flexible());
        let mut frame = BytesMut::new();
        header.encode(&mut frame);
        write_body(&mut frame);
        PeerRequest {
            key,
            version,
            frame: frame.freeze(),
        }
    }

    /// Decodes a response frame without its size prefix.
    pub fn read<R: Decodable>(&self, frame: Bytes) -> Option<R> {
        R::decode(&mut self.response_body(frame)?, self.version).ok()
    }

    /// Returns the body of a response frame, if it matches the version's schema.
    pub(super) fn response_body(&self, frame: Bytes) -> Option<Bytes> {
        let mut header = Reader::new(&frame, true);
        header.i32().and_then(|_| header.skip_tagged_fields()).ok()?;
        validation::check_response(self.key as i16, self.version, header.rest()).ok()?;
        Some(frame.slice_ref(header.rest()))
    }
}

/// The leader of a partition, as far as this node knows.
pub(super) fn leader_of(broker: &impl Broker, topic: &str, index: i32) -> Option<i32> {
    let leader = broker.node().locator().find(TopicKey::Name(topic), index).leader();
    leader.map(|leader| leader.node_id)
}

/// Calls another node that leads a partition. Returns `None` if the call fails or times out, or if the leader changes first.
pub(super) async fn call_remote_leader(
    broker: &impl Broker,
    node_id: i32,
    (topic, index): (&str, i32),
    request: &PeerRequest,
) -> Option<Bytes> {
    let deposed = async {
        loop {
            broker.sleep(LEADER_CHECK_INTERVAL).await;
            if leader_of(broker, topic, index).is_some_and(|leader| leader != node_id) {
                return;
            }
        }
    };
    let expiry = async { _ = timeout(broker.sleep(RESPONSE_TIMEOUT), deposed).await };
    timeout(expiry, broker.call(node_id, request)).await?
}

/// Calls the leader of a partition, which may be this node.
pub(super) async fn call_leader(
    broker: &Arc<impl Broker>,
    (topic, index): (&str, i32),
    request: &PeerRequest,
) -> Option<Bytes> {
    match leader_of(&**broker, topic, index)? {
        leader if leader == broker.node().meta().node_id => broker.call_self(request).await,
        leader => call_remote_leader(&**broker, leader, (topic, index), request).await,
    }
}
