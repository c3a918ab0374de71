//! Asks another node of the cluster in Kafka's own requests.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use node::TopicKey;
use weir_network::peers::Lane;
use weir_wire::reader::Reader;
use weir_wire::{RequestHeader, schema, versions};

use crate::api::{Api, Context};

const LOG_TARGET: &str = "broker::api::transactions::remote";

/// So long an answer may take: longer than the other node waits for a commit.
const ANSWERED_WITHIN: Duration = Duration::from_secs(8);
/// So often it is looked at meanwhile whether that node leads still.
const LOOK_EACH: Duration = Duration::from_millis(100);

/// A request of a flexible version.
pub(in crate::api) struct Question {
    key: ApiKey,
    version: i16,
    /// Without its size.
    pub(in crate::api) frame: Bytes,
}

impl Question {
    /// Of a message of the codec.
    pub(in crate::api) fn of(key: ApiKey, version: i16, body: &impl Encodable) -> Self {
        Self::new(key, version, |frame| {
            body.encode(frame, version).expect("it has the fields of its version");
        })
    }

    pub(in crate::api) fn new(key: ApiKey, version: i16, write_body: impl FnOnce(&mut BytesMut)) -> Self {
        let header = RequestHeader {
            api: versions::by_key(key as i16).expect("nodes ask what they serve"),
            api_version: version,
            correlation_id: 0,
            client_id: Some(StrBytes::from_static_str("weir-broker")),
        };
        assert!(header.is_flexible());
        let mut frame = BytesMut::new();
        header.encode(&mut frame);
        write_body(&mut frame);
        Question {
            key,
            version,
            frame: frame.freeze(),
        }
    }

    /// Reads the answer's frame, without its size. `layout` is the version of the codec that has its fields.
    pub(in crate::api) fn read<R: Decodable>(&self, frame: Bytes, layout: i16) -> Option<R> {
        R::decode(&mut self.body(frame)?, layout).ok()
    }

    /// The body of such a frame, if it has the fields of its version.
    pub(in crate::api) fn body(&self, mut frame: Bytes) -> Option<Bytes> {
        let mut header = Reader::new(&mut frame, true);
        header.i32().and_then(|_| header.skip_tagged_fields()).ok()?;
        schema::check_response(self.key as i16, self.version, &frame).ok()?;
        Some(frame)
    }
}

/// The node that leads a partition, as far as this one knows.
pub(in crate::api) fn leader_of(context: &Context, topic: &str, index: i32) -> Option<i32> {
    let leader = context.node.locator().find(TopicKey::Name(topic), index).leader();
    leader.map(|leader| leader.node_id)
}

/// Asks a node as the leader of a partition. `None`: no answer came in time, or before another node took the lead.
pub(in crate::api) async fn ask_leader(
    context: &Context,
    (node_id, lane): (i32, Lane),
    (topic, index): (&str, i32),
    question: &Question,
) -> Option<Bytes> {
    let cluster = context.cluster.as_ref()?;
    let deposed = async {
        loop {
            tokio::time::sleep(LOOK_EACH).await;
            if leader_of(context, topic, index).is_some_and(|leader| leader != node_id) {
                return;
            }
        }
    };
    tokio::select! {
        answer = cluster.ask_broker(node_id, lane, &question.frame) => {
            answer.inspect_err(|error| tracing::debug!(target: LOG_TARGET, node_id, %error, "a broker cannot be asked")).ok()
        }
        _ = tokio::time::timeout(ANSWERED_WITHIN, deposed) => None,
    }
}

/// Asks the leader of a partition, which may be this node.
pub(in crate::api) async fn ask_any_leader(
    context: &Arc<Context>,
    lane: Lane,
    (topic, index): (&str, i32),
    question: &Question,
) -> Option<Bytes> {
    match leader_of(context, topic, index)? {
        leader if leader == context.config.load().node_id => ask_here(context, question).await,
        leader => ask_leader(context, (leader, lane), (topic, index), question).await,
    }
}

/// Asks this node as a client on no listener would.
pub(in crate::api) async fn ask_here(context: &Arc<Context>, question: &Question) -> Option<Bytes> {
    let api = Api::new(context.clone());
    let frame = api
        .answer_forwarded(&weir_network::peers::Asker::default(), question.frame.clone())
        .await
        .ok()?;
    Some(frame.slice(size_of::<i32>()..))
}
