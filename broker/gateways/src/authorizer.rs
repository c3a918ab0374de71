//! Table authorization. A caller needs the same ACLs as a Kafka client would on the table's topic.
//!
//! Invariant: the node that the client is connected to authorizes the request. A forwarded request has a node identity
//! and is not checked again.
//!
//! Invariant: each request, and each chunk of a stream, checks for stale metadata before it is authorized. The checks of
//! permissions ignore staleness, because a client would take a denial or a shortened listing as final.

use std::sync::Arc;

use node::Node;
use weir_network::audit::{AdminOperation, Audit, Ending, Kind};
use weir_network::authentication::Caller;
use weir_network::authorization::{Access, CLUSTER, Operation, ResourceType};
use weir_network::broker_context::BrokerContext;

/// A permission that a request requires on a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Permission {
    /// Check whether the table exists.
    Describe,
    /// Read rows, or any result that depends on their contents.
    Read,
    /// Write and delete rows.
    Write,
    /// Create the table. Always granted if the table exists.
    CreateIfMissing,
    /// Create the table. Checked even if another client has created it in the meantime.
    CreateStrict,
    /// Alter the table's settings or indexes.
    Configure,
    /// Delete all rows at once.
    Delete,
}

/// Required for a write that does not depend on the existing row.
pub(super) const BLIND_WRITE: &[Permission] = &[Permission::Write, Permission::CreateIfMissing];
/// Required for a write that reads the existing row.
pub(super) const READ_WRITE: &[Permission] = &[Permission::Read, Permission::Write, Permission::CreateIfMissing];

/// The audit log action for table creation.
pub(super) const CREATE_TABLE: &str = "CreateTable";
/// Error message for a client that creates tables too fast.
pub(super) const MUTATION_QUOTA_EXCEEDED: &str =
    "topic creation exceeds the quota controller_mutation_rate: try again later";

/// No ACL allows the operation.
#[derive(Debug, thiserror::Error)]
#[error("{principal} is not allowed to {operation} {resource}: `weir acl check` shows which ACL applies")]
pub struct Denied {
    principal: String,
    operation: &'static str,
    resource: String,
}

/// Checks Kafka's ACLs for the gateways, and writes their audit events.
pub struct TableAuthorizer {
    access: Access,
    audit: Arc<Audit>,
    pub(super) node: Arc<Node>,
}

impl TableAuthorizer {
    /// Creates an authorizer that shares the ACLs and audit log of the Kafka API.
    pub fn new(context: &impl BrokerContext) -> Self {
        TableAuthorizer {
            access: context.access().for_admitted_requests(),
            audit: context.audit().clone(),
            node: context.node().clone(),
        }
    }

    /// Whether ACLs apply to `caller`.
    pub(super) fn acls_apply_to(&self, caller: &Caller) -> bool {
        self.access.is_on() && !caller.info().identity().is_node()
    }

    /// Whether this node's metadata is too stale to authorize `caller`. See [`Access::is_stale_for`].
    pub(super) fn has_stale_acls_for(&self, caller: &Caller) -> bool {
        self.access.is_stale_for(caller.info())
    }

    /// Like [`Self::has_stale_acls_for`], but false for an anonymous caller without ACLs.
    pub(super) fn cannot_authorize(&self, caller: &Caller) -> bool {
        (self.acls_apply_to(caller) || caller.has_logged_in()) && self.has_stale_acls_for(caller)
    }

    /// Checks that the ACLs are current, and that `caller` may describe the cluster. If `audit` is set, a denial goes to
    /// the audit log.
    pub fn of_cluster(&self, caller: &Caller, audit: bool) -> Result<(), Denied> {
        match self.acls_apply_to(caller) && self.has_stale_acls_for(caller) {
            true => Err(denied(caller, "describe", "the cluster".to_owned())),
            false => self.check_cluster(caller, audit),
        }
    }

    /// Checks that `caller` may describe the cluster. If `audit` is set, a denial goes to the audit log.
    pub(super) fn check_cluster(&self, caller: &Caller, audit: bool) -> Result<(), Denied> {
        match self.is_allowed(caller, Operation::Describe, (ResourceType::Cluster, CLUSTER), audit) {
            true => Ok(()),
            false => Err(denied(caller, "describe", "the cluster".to_owned())),
        }
    }

    /// Checks that `caller` has `permission` on a table. If `audit` is set, a denial goes to the audit log.
    pub(super) fn check_table(
        &self,
        caller: &Caller,
        permission: Permission,
        topic: &str,
        audit: bool,
    ) -> Result<(), Denied> {
        let may_create_any = || self.is_allowed(caller, Operation::Create, (ResourceType::Cluster, CLUSTER), false);
        let (operation, verb) = match permission {
            Permission::Describe => (Operation::Describe, "describe"),
            Permission::Read => (Operation::Read, "read"),
            Permission::Write => (Operation::Write, "write"),
            Permission::CreateIfMissing if self.topic_exists(topic) => return Ok(()),
            Permission::CreateIfMissing | Permission::CreateStrict if may_create_any() => return Ok(()),
            Permission::CreateIfMissing | Permission::CreateStrict => (Operation::Create, "create"),
            Permission::Configure => (Operation::AlterConfigs, "alter the settings or indexes of"),
            Permission::Delete => (Operation::Delete, "delete"),
        };
        match self.is_allowed(caller, operation, (ResourceType::Topic, topic), audit) {
            true => Ok(()),
            false => Err(denied(caller, verb, format!("the topic '{topic}'"))),
        }
    }

    /// Checks that `caller` may watch as a member of `group`, which takes the same ACL as for a consumer. Audits a
    /// denial.
    pub(super) fn check_group(&self, caller: &Caller, group: &str) -> Result<(), Denied> {
        match self.is_allowed(caller, Operation::Read, (ResourceType::Group, group), true) {
            true => Ok(()),
            false => Err(denied(caller, "read", format!("the group '{group}'"))),
        }
    }

    /// Whether the caller's administrative table operations go to the audit log.
    pub(super) fn is_audited(&self, caller: &Caller) -> bool {
        self.audit.target().is_some() && !caller.info().identity().is_node()
    }

    /// Records an administrative table operation in the audit log.
    pub(super) fn audit_event(
        &self,
        caller: &Caller,
        what: &str,
        topic: &str,
        detail: Option<&str>,
        ending: Ending<'_>,
    ) {
        if self.is_audited(caller) {
            let act = AdminOperation {
                what,
                resource: &format!("Topic:{topic}"),
                detail,
                client_id: None,
                ending,
            };
            self.audit.record_operation(Kind::AdminOperation, caller.info(), act);
        }
    }

    /// Checks a permission on a table without auditing a denial.
    pub(super) fn allows(&self, caller: &Caller, permission: Permission, topic: &str) -> bool {
        self.check_table(caller, permission, topic, false).is_ok()
    }

    pub(super) fn topic_exists(&self, topic: &str) -> bool {
        self.node.image().topic(topic).is_some()
    }

    fn is_allowed(
        &self,
        caller: &Caller,
        operation: Operation,
        (kind, name): (ResourceType, &str),
        audit: bool,
    ) -> bool {
        match audit {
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
