//! A minimal blocking Kafka client without retries, batching or reconnects, so the caller sees every error and can tell
//! whether a request's outcome is known. Only [`Brokers`] retries.

mod admin;
mod brokers;
mod connection;
mod consume;
mod error;
mod group;
mod produce;

pub use admin::{NewTopic, ProducerIdentity, TopicDescription};
pub use brokers::Brokers;
pub use connection::Connection;
pub use consume::{EARLIEST, Fetched, LATEST};
pub use error::ClientError;
pub use group::Committed;
pub use produce::{Acks, BATCH_CODECS};

use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::StrBytes;

fn str_bytes(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn topic_name(name: &str) -> TopicName {
    TopicName(str_bytes(name))
}
