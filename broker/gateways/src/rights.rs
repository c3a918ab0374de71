//! What somebody may do with a table: what Kafka's clients may do with its topic.
//!
//! Invariant: it is decided by the node that the client is connected to. What that passes on comes as a node's, and is not asked about again.

use std::sync::Arc;

use node::Node;
use weir_network::audit::{Act, Audit, Ending, Kind};
use weir_network::authentication::Visitor;
use weir_network::authorization::{Access, CLUSTER, Operation, ResourceType};
use weir_network::broker_context::BrokerContext;

/// What is to be done with a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    /// To know whether it exists.
    Describe,
    /// To see rows, or anything that depends on what they have.
    Read,
    /// To write and delete rows.
    Write,
    /// To make it, if it does not exist.
    Create,
    /// To make it, also if somebody else has done so meanwhile.
    Make,
    /// To change its settings or indexes.
    Configure,
}

/// What a write needs that does not depend on the row.
pub(super) const TO_PUT: &[Need] = &[Need::Write, Need::Create];
/// What any other needs.
pub(super) const TO_CHANGE: &[Need] = &[Need::Read, Need::Write, Need::Create];

/// What the audit log calls the making of a table.
pub(super) const CREATE_TABLE: &str = "CreateTable";
/// What a client is told that makes tables too fast.
pub(super) const TOO_MANY_MADE: &str = "topic creation exceeds the quota controller_mutation_rate: try again later";

/// No rule allows it.
#[derive(Debug, thiserror::Error)]
#[error("{principal} is not allowed to {operation} {resource}: `weir acl check` shows which ACL applies")]
pub struct Denied {
    principal: String,
    operation: &'static str,
    resource: String,
}

/// The rules, as doors ask them.
pub struct Rights {
    access: Arc<Access>,
    audit: Arc<Audit>,
    pub(super) node: Arc<Node>,
}

impl Rights {
    /// Those of Kafka's clients.
    pub fn new(context: &impl BrokerContext) -> Self {
        Rights {
            access: context.access().clone(),
            audit: context.audit().clone(),
            node: context.node().clone(),
        }
    }

    /// Whether anything may be refused to somebody.
    pub(super) fn restrict(&self, visitor: &Visitor) -> bool {
        self.access.is_on() && !visitor.info().identity().is_node()
    }

    /// See [`Access::is_stale_for`].
    pub(super) fn are_stale_for(&self, visitor: &Visitor) -> bool {
        self.access.is_stale_for(visitor.info())
    }

    /// Whether somebody may describe the cluster; `audits`: a refusal is noted.
    pub fn of_cluster(&self, visitor: &Visitor, audits: bool) -> Result<(), Denied> {
        match self.decide(visitor, Operation::Describe, (ResourceType::Cluster, CLUSTER), audits) {
            true => Ok(()),
            false => Err(denied(visitor, "describe", "the cluster".to_owned())),
        }
    }

    /// Whether somebody may do something with a table; `audits`: a refusal is noted.
    pub(super) fn of_table(&self, visitor: &Visitor, need: Need, topic: &str, audits: bool) -> Result<(), Denied> {
        let makes_any = || self.decide(visitor, Operation::Create, (ResourceType::Cluster, CLUSTER), false);
        let (operation, word) = match need {
            Need::Describe => (Operation::Describe, "describe"),
            Need::Read => (Operation::Read, "read"),
            Need::Write => (Operation::Write, "write"),
            Need::Create if self.exists(topic) => return Ok(()),
            Need::Create | Need::Make if makes_any() => return Ok(()),
            Need::Create | Need::Make => (Operation::Create, "create"),
            Need::Configure => (Operation::AlterConfigs, "alter the settings or indexes of"),
        };
        match self.decide(visitor, operation, (ResourceType::Topic, topic), audits) {
            true => Ok(()),
            false => Err(denied(visitor, word, format!("the topic '{topic}'"))),
        }
    }

    /// Whether somebody may watch in a group: what a consumer needs to be in it. A refusal is noted.
    pub(super) fn of_group(&self, visitor: &Visitor, group: &str) -> Result<(), Denied> {
        match self.decide(visitor, Operation::Read, (ResourceType::Group, group), true) {
            true => Ok(()),
            false => Err(denied(visitor, "read", format!("the group '{group}'"))),
        }
    }

    /// Whether what somebody does with tables beyond their rows is noted.
    pub(super) fn witness(&self, visitor: &Visitor) -> bool {
        self.audit.target().is_some() && !visitor.info().identity().is_node()
    }

    /// Notes that in the audit log.
    pub(super) fn note(&self, visitor: &Visitor, what: &str, topic: &str, detail: Option<&str>, ending: Ending<'_>) {
        if self.witness(visitor) {
            let act = Act {
                what,
                resource: &format!("Topic:{topic}"),
                detail,
                client_id: None,
                ending,
            };
            self.audit.act_as(Kind::Act, visitor.info(), act);
        }
    }

    pub(super) fn exists(&self, topic: &str) -> bool {
        self.node.image().topic(topic).is_some()
    }

    fn decide(
        &self,
        visitor: &Visitor,
        operation: Operation,
        (kind, name): (ResourceType, &str),
        audits: bool,
    ) -> bool {
        match audits {
            true => self.access.allows(visitor.info(), operation, kind, name),
            false => self.access.may(visitor.info(), operation, kind, name),
        }
    }
}

fn denied(visitor: &Visitor, operation: &'static str, resource: String) -> Denied {
    Denied {
        principal: visitor.info().identity().principal.to_string(),
        operation,
        resource,
    }
}
