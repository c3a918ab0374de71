//! Weir's rebalancing, which travels in a tagged field of the reassignment APIs. Kafka ignores that field.

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, ListPartitionReassignmentsRequest};
use weir_metadata::rebalance::{Command, Query, Report, decode, encode};

use crate::cluster::{Cluster, Effect};
use crate::error::{ClientError, check_error_code};

/// The tagged field with a [`Query`] in ListPartitionReassignments, a [`Command`] in AlterPartitionReassignments, and a
/// [`Report`] in their responses.
pub const REBALANCE_TAG: i32 = 10_040;

impl Cluster {
    /// Queries the controller's rebalancing state. Returns `None` for Kafka.
    pub async fn query_rebalance(&self, query: Query) -> Result<Option<Report>, ClientError> {
        let request = ListPartitionReassignmentsRequest::default()
            .with_timeout_ms(self.timeout_ms())
            .with_topics(Some(Vec::new()))
            .with_unknown_tagged_field(REBALANCE_TAG, encode(&query).into());
        self.retry(Effect::None, async || {
            let response = self.controller().await?.call(&request).await?;
            check_error_code(response.error_code, &response.error_message, "the rebalance")?;
            Ok(decode_report(&response.unknown_tagged_fields))
        })
        .await
    }

    /// Starts or cancels a rebalance. Returns `None` for Kafka.
    pub async fn command_rebalance(&self, command: Command) -> Result<Option<Report>, ClientError> {
        let request = AlterPartitionReassignmentsRequest::default()
            .with_timeout_ms(self.timeout_ms())
            .with_unknown_tagged_field(REBALANCE_TAG, encode(&command).into());
        // Both commands are idempotent.
        self.retry(Effect::None, async || {
            let response = self.controller().await?.call(&request).await?;
            check_error_code(response.error_code, &response.error_message, "the rebalance")?;
            Ok(decode_report(&response.unknown_tagged_fields))
        })
        .await
    }
}

fn decode_report(fields: &BTreeMap<i32, Bytes>) -> Option<Report> {
    decode(fields.get(&REBALANCE_TAG)?)
}
