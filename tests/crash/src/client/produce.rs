//! Produce requests, which may be pipelined.

use bytes::Bytes;
use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use storage::compression::Codec;

use super::error::{check, omitted};
use super::{ClientError, Connection, topic_name};

const TIMEOUT_MS: i32 = 30_000;

/// The workload's codecs and their weights. Most batches are uncompressed, so that segments fill and roll.
pub const BATCH_CODECS: [(Codec, u32); 3] = [(Codec::None, 8), (Codec::Lz4, 1), (Codec::Zstd, 1)];

/// The `acks` setting of a Produce request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Acks {
    /// acks=1: acknowledged after the leader has written the batch.
    Leader,
    /// acks=all: acknowledged after the batch is as durable as the topic guarantees.
    All,
}

impl Acks {
    fn to_wire(self) -> i16 {
        match self {
            Acks::Leader => 1,
            Acks::All => -1,
        }
    }
}

impl Connection {
    /// Sends a batch. Read the response with [`Connection::receive_produced`].
    pub fn send_produce(&mut self, topic: &str, partition: i32, batch: Bytes, acks: Acks) -> Result<(), ClientError> {
        let partition = PartitionProduceData::default()
            .with_index(partition)
            .with_records(Some(batch));
        let topic = TopicProduceData::default()
            .with_name(topic_name(topic))
            .with_partition_data(vec![partition]);
        let request = ProduceRequest::default()
            .with_acks(acks.to_wire())
            .with_timeout_ms(TIMEOUT_MS)
            .with_topic_data(vec![topic]);
        self.send(&request)
    }

    /// Waits for the response to the oldest in-flight Produce and returns the base offset.
    pub fn receive_produced(&mut self, topic: &str, partition: i32) -> Result<i64, ClientError> {
        let response = self.receive::<ProduceRequest>()?;
        let subject = format!("{topic}-{partition}");
        let result = (response.responses.iter())
            .filter(|result| result.name.as_str() == topic)
            .flat_map(|result| &result.partition_responses)
            .find(|result| result.index == partition)
            .ok_or_else(|| omitted("Produce", &subject))?;
        check("Produce", &subject, result.error_code, result.error_message.as_deref())?;
        Ok(result.base_offset)
    }

    /// Sends a batch and waits for its base offset.
    pub fn produce(&mut self, topic: &str, partition: i32, batch: Bytes, acks: Acks) -> Result<i64, ClientError> {
        self.send_produce(topic, partition, batch, acks)?;
        self.receive_produced(topic, partition)
    }
}
