//! Authorizes operations on a subject by the ACLs of the topic that it is named after.

use std::sync::Arc;

use schemas::registry::{ApiError, Change, Code, Need, Permissions};
use weir_network::audit::{AdminOperation, Audit, Ending, Kind};
use weir_network::authentication::Caller;
use weir_network::authorization::{Access, CLUSTER, Operation, ResourceType, STALE_ACLS};

use super::TOPIC;

/// ACL checks and audit events for one request.
pub(super) struct RequestAuthorizer {
    access: Access,
    audit: Arc<Audit>,
    /// `None` on an unauthenticated port, which serves the registry only if ACLs are disabled.
    caller: Option<Caller>,
}

impl RequestAuthorizer {
    pub(super) fn new(access: &Access, audit: Arc<Audit>, caller: Option<Caller>) -> Self {
        let access = access.for_admitted_requests();
        RequestAuthorizer { access, audit, caller }
    }

    /// Admits the request. A node with stale ACLs serves nothing, but the client should retry instead of giving up.
    pub(super) fn check_acls_current(&self) -> Result<(), ApiError> {
        let is_stale = |caller: &Caller| self.access.is_on() && self.access.is_stale_for(caller.info());
        match self.caller.as_ref().is_some_and(is_stale) {
            true => Err(Code::StoreFailed.because(STALE_ACLS)),
            false => Ok(()),
        }
    }

    /// Records a change in the audit log.
    pub(super) fn audit_change(&self, change: &Change, ending: Ending<'_>) {
        let Some(caller) = self.caller.as_ref().filter(|_| self.audit.target().is_some()) else {
            return;
        };
        let resource = change.subject.as_ref().map(|subject| format!("Subject:{subject}"));
        let act = AdminOperation {
            what: change.what,
            resource: resource.as_deref().unwrap_or("Registry"),
            detail: None,
            client_id: None,
            ending,
        };
        self.audit.record_operation(Kind::AdminOperation, caller.info(), act);
    }

    fn is_allowed(&self, operation: Operation, topic: &str) -> bool {
        let may = |caller: &Caller| self.access.may(caller.info(), operation, ResourceType::Topic, topic);
        self.caller.as_ref().is_none_or(may)
    }
}

impl Permissions for RequestAuthorizer {
    fn sees(&self, subject: &str) -> bool {
        self.is_allowed(Operation::Describe, topic_of(subject)) || self.is_allowed(Operation::Read, TOPIC)
    }

    fn demand(&self, need: Need, subject: Option<&str>) -> Result<(), ApiError> {
        let (operation, verb) = match need {
            Need::Read if subject.is_none_or(|subject| self.sees(subject)) => return Ok(()),
            Need::Read => (Operation::Describe, "describe"),
            Need::Register => (Operation::Write, "write"),
            Need::Delete => (Operation::Delete, "delete"),
            Need::Configure => (Operation::AlterConfigs, "alter the settings of"),
        };
        // Read and Write on the registry's topic grant every registry operation.
        let has_topic = self.is_allowed(Operation::Read, TOPIC) && self.is_allowed(Operation::Write, TOPIC);
        let Some(caller) = self.caller.as_ref().filter(|_| !has_topic) else {
            return Ok(());
        };
        let (kind, name, resource) = match subject.map(topic_of) {
            Some(topic) => (ResourceType::Topic, topic, format!("the topic '{topic}'")),
            None => (ResourceType::Cluster, CLUSTER, "the cluster".to_owned()),
        };
        if self.access.allows(caller.info(), operation, kind, name) {
            return Ok(());
        }
        let principal = &caller.info().identity().principal;
        Err(Code::Denied.because(format!(
            "{principal} is not allowed to {verb} {resource}: `weir acl check` shows which ACL applies"
        )))
    }
}

/// The topic whose ACLs apply to `subject`: its name without any `-key` or `-value` suffix. The topic need not exist.
fn topic_of(subject: &str) -> &str {
    subject
        .strip_suffix("-value")
        .or(subject.strip_suffix("-key"))
        .unwrap_or(subject)
}
