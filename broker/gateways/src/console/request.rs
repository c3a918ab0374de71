//! One request: what its caller may see, and the caller's quota.
//!
//! Invariant: the Kafka client has a node's permissions, so every name that it returns is checked against the ACLs here before it is
//! shown. Decisions are not cached: a tail is many requests, each checked against the current ACLs.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use client::Cluster;
use node::metadata::image::{ResourceType as Configured, Topic};
use security::quota::Kind;
use serde_json::Value;
use weir_network::authentication::Caller;
use weir_network::authorization::{CLUSTER, Operation, ResourceType};
use weir_network::quotas::Client;

use super::Console;
use super::error::ConsoleError;

/// What the audit log calls the console.
const AUDIT_NAME: &str = "Console";
/// Quotas are those of the HTTP gateway.
const CLIENT_ID: &str = "http";

/// A request in progress.
pub(super) struct ConsoleRequest {
    pub(super) console: Arc<Console>,
    pub(super) client: Arc<Cluster>,
    pub(super) caller: Caller,
    /// Where the visitor has quotas.
    payer: Option<Client>,
}

impl ConsoleRequest {
    pub(super) async fn begin(console: Arc<Console>, caller: Caller) -> Result<Self, ConsoleError> {
        Ok(ConsoleRequest {
            client: console.client().await?,
            payer: console.context.quotas().of(caller.info().identity(), CLIENT_ID),
            console,
            caller,
        })
    }

    /// The text of an answer.
    pub(super) fn end(self, answer: Result<Value, ConsoleError>) -> Result<String, ConsoleError> {
        if !answer
            .as_ref()
            .is_err_and(|it| it.status == StatusCode::SERVICE_UNAVAILABLE)
        {
            self.console.keep(self.client);
        }
        answer.map(|answer| answer.to_string())
    }

    /// Whether the visitor may do so with what they have not named: it is just not shown otherwise.
    pub(super) fn may(&self, operation: Operation, kind: ResourceType, name: &str) -> bool {
        self.console
            .context
            .access()
            .may(self.caller.info(), operation, kind, name)
    }

    pub(super) fn sees_topic(&self, name: &str) -> bool {
        self.may(Operation::Describe, ResourceType::Topic, name)
    }

    pub(super) fn sees_cluster(&self) -> bool {
        self.may(Operation::Describe, ResourceType::Cluster, CLUSTER)
    }

    /// Refuses what the visitor has asked for and may not do, and tells the audit log.
    pub(super) fn needs(&self, operation: Operation, kind: ResourceType, name: &str) -> Result<(), ConsoleError> {
        let info = self.caller.info();
        if (self.console.context.access()).allows_in(Some(AUDIT_NAME), info, (operation, kind), name) {
            return Ok(());
        }
        let what = format!("{} the {kind}", operation.name()).to_lowercase();
        Err(ConsoleError::forbidden(format!(
            "{} is not allowed to {what} '{name}': `weir acl check` shows which ACL applies",
            info.identity().principal
        )))
    }

    /// A topic that the visitor has named. Whether it exists is only told to who may do this with it.
    pub(super) async fn topic(&self, operation: Operation, name: &str) -> Result<Arc<Topic>, ConsoleError> {
        self.needs(operation, ResourceType::Topic, name)?;
        let context = &self.console.context;
        if context.node().image().topic(name).is_none()
            && let Some(tables) = context.tables()
        {
            // It may have been created through another node.
            let confirmed = tables.know_newest().await;
            confirmed.map_err(|error| ConsoleError::unavailable(error.to_string()))?;
        }
        let topic = context.node().image().topic(name).cloned();
        topic.ok_or_else(|| ConsoleError::missing(format!("topic '{name}' does not exist")))
    }

    /// How many bytes the visitor may read now at once, unless they have read too much lately.
    pub(super) fn allowance(&self) -> Result<usize, ConsoleError> {
        let Some(payer) = &self.payer else {
            return Ok(usize::MAX);
        };
        match payer.charge(Kind::Consume, 0.0) {
            0 => Ok(usize::try_from(payer.most_read()).unwrap_or(usize::MAX)),
            pause_ms => Err(ConsoleError::over_quota(Duration::from_millis(pause_ms))),
        }
    }

    /// Counts bytes that were read for the visitor, shown or not.
    pub(super) fn has_read(&self, bytes: usize) {
        if let Some(payer) = &self.payer {
            payer.charge(Kind::Consume, bytes as f64);
        }
    }

    /// What was set for a topic itself.
    pub(super) fn setting(&self, topic: &str, name: &str) -> Option<String> {
        let image = self.console.context.node().image();
        image.overrides(Configured::Topic, topic).get(name).cloned()
    }

    pub(super) fn is_table(&self, topic: &str) -> bool {
        let enabled = self.setting(topic, "kv.enable");
        enabled.is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
    }
}
