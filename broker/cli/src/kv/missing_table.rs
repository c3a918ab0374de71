//! Distinguishes a missing table from a missing row. The HTTP API reports both as a missing row, so the topic is looked
//! up afterwards.

use std::time::Duration;

use client::ErrorCode;

use crate::cluster_args::ClusterArgs;
use crate::error::{ToolError, failed};

/// After this long without metadata, the broker's own error is shown.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Replaces the error for a missing row if the whole table is missing.
pub(crate) async fn refine_not_found<T>(
    result: Result<T, ToolError>,
    cluster: &ClusterArgs,
    table: &str,
    key: &str,
) -> Result<T, ToolError> {
    let is_missing = async {
        let lookup = async { cluster.connect().await.ok()?.topic(table).await.err()?.code() };
        tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await == Ok(Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION))
    };
    match result {
        Err(error) => Err(explain_missing_row(error, table, key, is_missing).await),
        done => done,
    }
}

/// Replaces a missing-row error if `is_missing` finds that the table does not exist. It is not awaited for other
/// errors, which therefore need no second connection.
async fn explain_missing_row(
    error: ToolError,
    table: &str,
    key: &str,
    is_missing: impl Future<Output = bool>,
) -> ToolError {
    let no_row = model::Error::NotFound { key: key.to_owned() }.to_string();
    if !matches!(&error, ToolError::Failed(message) if *message == no_row) || !is_missing.await {
        return error;
    }
    failed!(
        "table {table} does not exist\n  create it by writing a row with `weir kv put {table} KEY VALUE`, or with `weir kv create {table}`"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn message(broker_message: &str, is_missing: impl Future<Output = bool>) -> String {
        match explain_missing_row(ToolError::Failed(broker_message.to_owned()), "users", "ana", is_missing).await {
            ToolError::Failed(message) => message,
            other => panic!("the exit status has changed: {other:?}"),
        }
    }

    #[tokio::test]
    async fn a_missing_table_is_not_reported_as_a_missing_row() {
        let no_row = model::Error::NotFound { key: "ana".to_owned() }.to_string();
        let text = message(&no_row, async { true }).await;
        assert!(text.starts_with("table users does not exist\n"), "{text}");
        assert!(text.contains("`weir kv create users`"));
        assert_eq!(message(&no_row, async { false }).await, no_row);
    }

    #[tokio::test]
    async fn other_failures_cause_no_lookup() {
        let lookup = async { panic!("the topic was looked up") };
        assert_eq!(message("timed out", lookup).await, "timed out");
    }
}
