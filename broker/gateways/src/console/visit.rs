//! One request of somebody: what they may see, and what it costs them.
//!
//! Invariant: the client has a node's rights, so each name that it tells of is held against the rules here before it is shown. Nothing
//! is remembered of that: a tail is many requests, and each is judged by the rules of its moment.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use client::Cluster;
use node::metadata::image::{ResourceType as Configured, Topic};
use security::quota::Kind;
use serde_json::Value;
use weir_network::authentication::Visitor;
use weir_network::authorization::{CLUSTER, Operation, ResourceType};
use weir_network::quotas::Client;

use super::Console;
use super::refusal::Refusal;

/// What the audit log calls this door.
const DOOR: &str = "Console";
/// Quotas are those of the other door for HTTP.
const CLIENT_ID: &str = "http";

/// A request that is being answered.
pub(super) struct Visit {
    pub(super) console: Arc<Console>,
    pub(super) client: Arc<Cluster>,
    pub(super) visitor: Visitor,
    /// Where the visitor has quotas.
    payer: Option<Client>,
}

impl Visit {
    pub(super) async fn begin(console: Arc<Console>, visitor: Visitor) -> Result<Self, Refusal> {
        Ok(Visit {
            client: console.client().await?,
            payer: console.context.quotas().of(visitor.info().identity(), CLIENT_ID),
            console,
            visitor,
        })
    }

    /// The text of an answer.
    pub(super) fn end(self, answer: Result<Value, Refusal>) -> Result<String, Refusal> {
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
            .may(self.visitor.info(), operation, kind, name)
    }

    pub(super) fn sees_topic(&self, name: &str) -> bool {
        self.may(Operation::Describe, ResourceType::Topic, name)
    }

    pub(super) fn sees_cluster(&self) -> bool {
        self.may(Operation::Describe, ResourceType::Cluster, CLUSTER)
    }

    /// Refuses what the visitor has asked for and may not do, and tells the audit log.
    pub(super) fn needs(&self, operation: Operation, kind: ResourceType, name: &str) -> Result<(), Refusal> {
        let info = self.visitor.info();
        if (self.console.context.access()).allows_in(Some(DOOR), info, (operation, kind), name) {
            return Ok(());
        }
        let what = format!("{} the {kind}", operation.name()).to_lowercase();
        Err(Refusal::forbidden(format!(
            "{} is not allowed to {what} '{name}': `weir acl check` says which rule decides",
            info.identity().principal
        )))
    }

    /// A topic that the visitor has named. Whether it exists is only told to who may do this with it.
    pub(super) async fn topic(&self, operation: Operation, name: &str) -> Result<Arc<Topic>, Refusal> {
        self.needs(operation, ResourceType::Topic, name)?;
        let context = &self.console.context;
        if context.node().image().topic(name).is_none()
            && let Some(tables) = context.tables()
        {
            // It may have been created through another node.
            let confirmed = tables.know_newest().await;
            confirmed.map_err(|error| Refusal::unavailable(error.to_string()))?;
        }
        let topic = context.node().image().topic(name).cloned();
        topic.ok_or_else(|| Refusal::missing(format!("there is no topic '{name}'")))
    }

    /// How many bytes the visitor may read now at once, unless they have read too much lately.
    pub(super) fn allowance(&self) -> Result<usize, Refusal> {
        let Some(payer) = &self.payer else {
            return Ok(usize::MAX);
        };
        match payer.charge(Kind::Consume, 0.0) {
            0 => Ok(usize::try_from(payer.most_read()).unwrap_or(usize::MAX)),
            pause_ms => Err(Refusal::over_quota(Duration::from_millis(pause_ms))),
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
