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
use weir_network::authorization::{Access, CLUSTER, Operation, ResourceType, STALE_ACLS};
use weir_network::quotas::Client;

use super::Console;
use super::error::ConsoleError;

/// The console's name in the audit log.
const AUDIT_NAME: &str = "Console";
/// The console shares the HTTP gateway's quotas.
const CLIENT_ID: &str = "http";

/// A request in progress.
pub(super) struct ConsoleRequest {
    pub(super) console: Arc<Console>,
    pub(super) client: Arc<Cluster>,
    pub(super) caller: Caller,
    access: Access,
    /// Set if quotas apply to the caller.
    quota: Option<Client>,
}

impl ConsoleRequest {
    pub(super) async fn begin(console: Arc<Console>, caller: Caller) -> Result<Self, ConsoleError> {
        let access = console.context.access();
        if access.is_on() && access.is_stale_for(caller.info()) {
            return Err(ConsoleError::unavailable(STALE_ACLS));
        }
        Ok(ConsoleRequest {
            access: access.for_admitted_requests(),
            client: console.acquire_client().await?,
            quota: console.context.quotas().of(caller.info().identity(), CLIENT_ID),
            console,
            caller,
        })
    }

    /// Serializes the response, and keeps the Kafka client for reuse unless the cluster was unavailable.
    pub(super) fn finish(self, result: Result<Value, ConsoleError>) -> Result<String, ConsoleError> {
        if !result
            .as_ref()
            .is_err_and(|it| it.status == StatusCode::SERVICE_UNAVAILABLE)
        {
            self.console.release_client(self.client);
        }
        result.map(|result| result.to_string())
    }

    /// Checks an ACL without auditing. Used to hide resources that the caller did not request by name.
    pub(super) fn is_allowed(&self, operation: Operation, kind: ResourceType, name: &str) -> bool {
        self.access.may(self.caller.info(), operation, kind, name)
    }

    pub(super) fn can_see_topic(&self, name: &str) -> bool {
        self.is_allowed(Operation::Describe, ResourceType::Topic, name)
    }

    pub(super) fn can_see_cluster(&self) -> bool {
        self.is_allowed(Operation::Describe, ResourceType::Cluster, CLUSTER)
    }

    /// Checks an ACL for a resource that the caller requested, and audits a denial.
    pub(super) fn authorize(&self, operation: Operation, kind: ResourceType, name: &str) -> Result<(), ConsoleError> {
        let info = self.caller.info();
        if self.access.allows_in(Some(AUDIT_NAME), info, (operation, kind), name) {
            return Ok(());
        }
        let what = format!("{} the {kind}", operation.name()).to_lowercase();
        Err(ConsoleError::forbidden(format!(
            "{} is not allowed to {what} '{name}': `weir acl check` shows which ACL applies",
            info.identity().principal
        )))
    }

    /// Looks up a topic. Authorizes `operation` first, so that unauthorized callers cannot learn whether the topic
    /// exists.
    pub(super) async fn authorized_topic(&self, operation: Operation, name: &str) -> Result<Arc<Topic>, ConsoleError> {
        self.authorize(operation, ResourceType::Topic, name)?;
        let context = &self.console.context;
        if context.node().image().topic(name).is_none()
            && let Some(tables) = context.tables()
        {
            // It may have been created through another node.
            let confirmed = tables.await_latest_metadata().await;
            confirmed.map_err(|error| ConsoleError::unavailable(error.to_string()))?;
        }
        let topic = context.node().image().topic(name).cloned();
        topic.ok_or_else(|| ConsoleError::not_found(format!("topic '{name}' does not exist")))
    }

    /// Returns the bytes that the caller's quota allows in one read, or an error if the caller is throttled.
    pub(super) fn check_quota(&self) -> Result<usize, ConsoleError> {
        let Some(quota) = &self.quota else {
            return Ok(usize::MAX);
        };
        match quota.charge(Kind::Consume, 0.0) {
            0 => Ok(usize::try_from(quota.max_fetch_bytes()).unwrap_or(usize::MAX)),
            pause_ms => Err(ConsoleError::over_quota(Duration::from_millis(pause_ms))),
        }
    }

    /// Charges bytes read to the caller's quota, whether or not they are shown.
    pub(super) fn charge_read(&self, bytes: usize) {
        if let Some(quota) = &self.quota {
            quota.charge(Kind::Consume, bytes as f64);
        }
    }

    /// Returns a topic-level config override.
    pub(super) fn setting(&self, topic: &str, name: &str) -> Option<String> {
        let image = self.console.context.node().image();
        image.overrides(Configured::Topic, topic).get(name).cloned()
    }

    pub(super) fn is_table(&self, topic: &str) -> bool {
        let enabled = self.setting(topic, "kv.enable");
        enabled.is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
    }
}
