//! Weir's tie-breakers, the third replicas of partitions with replication factor 2. Brokers show them only to requests with
//! [`TIE_BREAKER_TAG`], which Kafka ignores.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes};
use kafka_protocol::messages::MetadataRequest;

use super::configs::Resource;
use super::offsets::TopicPartition;
use crate::cluster::{Cluster, Effect};
use crate::error::ClientError;

/// A tagged field of Weir's own.
///
/// | In | Meaning |
/// |---|---|
/// | A Metadata request, empty | Requests the tie-breaker states |
/// | A partition of a Metadata response | Its [`TieBreakerState`] |
/// | A DescribeLogDirs request, empty | Lists tie-breakers too |
/// | An AlterPartitionReassignments request | A [`TieBreakerChange`] |
pub const TIE_BREAKER_TAG: i32 = 10_030;

const NO_NODE: i32 = -1;

/// A partition that has a tie-breaker, or is losing one.
///
/// Encoded as the broker (i32, −1 for none), the three flags (a byte each), and the listed replicas (i32 each).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TieBreakerState {
    /// The broker that hosts the tie-breaker; during a reassignment, the target broker.
    pub broker: Option<i32>,
    /// Whether the tie-breaker is in sync.
    pub is_in_sync: bool,
    /// Whether the tie-breaker counts towards `min.insync.replicas`.
    pub counts: bool,
    /// Whether any replica of the partition is being added or removed.
    pub is_moving: bool,
    /// The regular replicas; during a reassignment, the target replicas.
    pub listed: Vec<i32>,
}

impl TieBreakerState {
    /// Creates a state with all flags unset.
    pub fn new(broker: Option<i32>, listed: Vec<i32>) -> Self {
        TieBreakerState {
            broker,
            is_in_sync: false,
            counts: false,
            is_moving: false,
            listed,
        }
    }

    /// The value of the tagged field.
    pub fn encode(&self) -> Bytes {
        let mut bytes = Vec::new();
        bytes.put_i32(self.broker.unwrap_or(NO_NODE));
        bytes.extend([self.is_in_sync, self.counts, self.is_moving].map(u8::from));
        self.listed.iter().for_each(|node| bytes.put_i32(*node));
        bytes.into()
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        Some(TieBreakerState {
            broker: Some(bytes.try_get_i32().ok()?).filter(|node| *node != NO_NODE),
            is_in_sync: bytes.try_get_u8().ok()? != 0,
            counts: bytes.try_get_u8().ok()? != 0,
            is_moving: bytes.try_get_u8().ok()? != 0,
            listed: std::iter::from_fn(|| bytes.try_get_i32().ok()).collect(),
        })
    }
}

/// How a reassignment changes tie-breakers. It also applies to partitions whose regular replicas are unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TieBreakerChange {
    /// Adds a tie-breaker to every partition, or fails. Encoded as an empty value.
    Add,
    /// Moves tie-breakers off this broker, or removes them if no other broker is eligible. Encoded as an i32.
    Leave(i32),
}

impl TieBreakerChange {
    /// The value of the tagged field.
    pub fn encode(self) -> Bytes {
        match self {
            TieBreakerChange::Add => Bytes::new(),
            TieBreakerChange::Leave(broker) => broker.to_be_bytes().to_vec().into(),
        }
    }

    /// Reads the tagged field; `None` if it is malformed.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        match bytes {
            [] => Some(TieBreakerChange::Add),
            broker => Some(TieBreakerChange::Leave(i32::from_be_bytes(broker.try_into().ok()?))),
        }
    }
}

impl Cluster {
    /// The tie-breakers of all topics. Empty for Kafka.
    pub async fn tie_breakers(&self) -> Result<BTreeMap<TopicPartition, TieBreakerState>, ClientError> {
        const FIRST_FLEXIBLE_VERSION: i16 = 9;
        let request = MetadataRequest::default()
            .with_topics(None)
            .with_unknown_tagged_field(TIE_BREAKER_TAG, Bytes::new());
        self.retry(Effect::None, async || {
            let (connection, mut all) = (self.any().await?, BTreeMap::new());
            if connection.version::<MetadataRequest>()? < FIRST_FLEXIBLE_VERSION {
                return Ok(all);
            }
            for topic in connection.call(&request).await?.topics {
                let name = topic.name.map(|name| name.to_string()).unwrap_or_default();
                for partition in topic.partitions {
                    let tagged = partition.unknown_tagged_fields.get(&TIE_BREAKER_TAG);
                    let state = tagged.and_then(|bytes| TieBreakerState::decode(bytes));
                    all.extend(state.map(|state| ((name.clone(), partition.partition_index), state)));
                }
            }
            Ok(all)
        })
        .await
    }

    /// Whether a broker has `weir.tie.breakers.enable=true`. False for Kafka.
    pub async fn enables_tie_breakers(&self, broker: i32) -> Result<bool, ClientError> {
        let settings = self.configs(&Resource::broker(broker), false).await?;
        let setting = settings.iter().find(|it| it.name == "weir.tie.breakers.enable");
        let value = setting.and_then(|it| it.value.as_deref());
        Ok(value.is_some_and(|value| value.eq_ignore_ascii_case("true")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tagged_fields_round_trip_and_short_ones_are_rejected() {
        let mut state = TieBreakerState::new(Some(0), vec![2, 1]);
        state.counts = true;
        assert_eq!(TieBreakerState::decode(&state.encode()[..6]), None);
        assert_eq!(TieBreakerState::decode(&state.encode()), Some(state));
        for change in [TieBreakerChange::Add, TieBreakerChange::Leave(3)] {
            assert_eq!(TieBreakerChange::decode(&change.encode()), Some(change));
        }
        assert_eq!(TieBreakerChange::decode(&[1]), None);
    }
}
