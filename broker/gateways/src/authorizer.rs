//! Table permissions, which are those of a Kafka client on the table's topic.
//!
//! Invariant: the node that the client is connected to decides. A forwarded request arrives as a node's and is not checked again.

use std::sync::Arc;

use node::Node;
use weir_network::audit::{Act, Audit, Ending, Kind};
use weir_network::authentication::Caller;
use weir_network::authorization::{Access, CLUSTER, Operation, ResourceType};
use weir_network::broker_context::BrokerContext;

/// What a request needs on a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Permission {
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
    /// To delete all its rows at once.
    Delete,
}

/// What a write needs that does not depend on the row.
pub(super) const TO_PUT: &[Permission] = &[Permission::Write, Permission::Create];
/// What any other needs.
pub(super) const TO_CHANGE: &[Permission] = &[Permission::Read, Permission::Write, Permission::Create];

/// What the audit log calls the making of a table.
pub(super) const CREATE_TABLE: &str = "CreateTable";
/// What a client is told that makes tables too fast.
pub(super) const MUTATION_QUOTA_EXCEEDED: &str =
    "topic creation exceeds the quota controller_mutation_rate: try again later";

/// No rule allows it.
#[derive(Debug, thiserror::Error)]
#[error("{principal} is not allowed to {operation} {resource}: `weir acl check` shows which ACL applies")]
pub struct Denied {
    principal: String,
    operation: &'static str,
    resource: String,
}

/// Checks Kafka's ACLs for the gateways, and writes their audit events.
pub struct TableAuthorizer {
    access: Arc<Access>,
    audit: Arc<Audit>,
    pub(super) node: Arc<Node>,
}

impl TableAuthorizer {
    /// Those of Kafka's clients.
    pub fn new(context: &impl BrokerContext) -> Self {
        TableAuthorizer {
            access: context.access().clone(),
            audit: context.audit().clone(),
            node: context.node().clone(),
        }
    }

    /// Whether anything may be refused to somebody.
    pub(super) fn restricts(&self, caller: &Caller) -> bool {
        self.access.is_on() && !caller.info().identity().is_node()
    }

    /// See [`Access::is_stale_for`].
    pub(super) fn are_stale_for(&self, caller: &Caller) -> bool {
        self.access.is_stale_for(caller.info())
    }

    /// Whether somebody may describe the cluster; `audits`: a refusal is noted.
    pub fn of_cluster(&self, caller: &Caller, audits: bool) -> Result<(), Denied> {
        match self.decide(caller, Operation::Describe, (ResourceType::Cluster, CLUSTER), audits) {
            true => Ok(()),
            false => Err(denied(caller, "describe", "the cluster".to_owned())),
        }
    }

    /// Whether somebody may do something with a table; `audits`: a refusal is noted.
    pub(super) fn of_table(&self, caller: &Caller, need: Permission, topic: &str, audits: bool) -> Result<(), Denied> {
        let makes_any = || self.decide(caller, Operation::Create, (ResourceType::Cluster, CLUSTER), false);
        let (operation, word) = match need {
            Permission::Describe => (Operation::Describe, "describe"),
            Permission::Read => (Operation::Read, "read"),
            Permission::Write => (Operation::Write, "write"),
            Permission::Create if self.exists(topic) => return Ok(()),
            Permission::Create | Permission::Make if makes_any() => return Ok(()),
            Permission::Create | Permission::Make => (Operation::Create, "create"),
            Permission::Configure => (Operation::AlterConfigs, "alter the settings or indexes of"),
            Permission::Delete => (Operation::Delete, "delete"),
        };
        match self.decide(caller, operation, (ResourceType::Topic, topic), audits) {
            true => Ok(()),
            false => Err(denied(caller, word, format!("the topic '{topic}'"))),
        }
    }

    /// Whether somebody may watch in a group: what a consumer needs to be in it. A refusal is noted.
    pub(super) fn of_group(&self, caller: &Caller, group: &str) -> Result<(), Denied> {
        match self.decide(caller, Operation::Read, (ResourceType::Group, group), true) {
            true => Ok(()),
            false => Err(denied(caller, "read", format!("the group '{group}'"))),
        }
    }

    /// Whether what somebody does with tables beyond their rows is noted.
    pub(super) fn is_audited(&self, caller: &Caller) -> bool {
        self.audit.target().is_some() && !caller.info().identity().is_node()
    }

    /// Notes that in the audit log.
    pub(super) fn audit_event(
        &self,
        caller: &Caller,
        what: &str,
        topic: &str,
        detail: Option<&str>,
        ending: Ending<'_>,
    ) {
        if self.is_audited(caller) {
            let act = Act {
                what,
                resource: &format!("Topic:{topic}"),
                detail,
                client_id: None,
                ending,
            };
            self.audit.act_as(Kind::Act, caller.info(), act);
        }
    }

    pub(super) fn exists(&self, topic: &str) -> bool {
        self.node.image().topic(topic).is_some()
    }

    fn decide(&self, caller: &Caller, operation: Operation, (kind, name): (ResourceType, &str), audits: bool) -> bool {
        match audits {
            true => self.access.allows(caller.info(), operation, kind, name),
            false => self.access.may(caller.info(), operation, kind, name),
        }
    }
}

fn denied(caller: &Caller, operation: &'static str, resource: String) -> Denied {
    Denied {
        principal: caller.info().identity().principal.to_string(),
        operation,
        resource,
    }
}
