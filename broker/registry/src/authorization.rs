//! Authorizes operations on a subject by the ACLs of the topic that it is named after.

use std::sync::Arc;

use schemas::registry::{Change, Code, Need, Refusal, Rights};
use weir_network::audit::{Act, Audit, Ending, Kind};
use weir_network::authentication::Caller;
use weir_network::authorization::{Access, CLUSTER, Operation, ResourceType};

use super::TOPIC;

/// The rules, for one request.
pub(super) struct Permit {
    access: Arc<Access>,
    audit: Arc<Audit>,
    /// `None` at a port that asks nobody, which serves only where there are no rules.
    visitor: Option<Caller>,
}

impl Permit {
    pub(super) fn new(access: Arc<Access>, audit: Arc<Audit>, visitor: Option<Caller>) -> Self {
        Permit { access, audit, visitor }
    }

    /// Tells the audit log of a change.
    pub(super) fn note(&self, change: &Change, ending: Ending<'_>) {
        let Some(visitor) = self.visitor.as_ref().filter(|_| self.audit.target().is_some()) else {
            return;
        };
        let resource = change.subject.as_ref().map(|subject| format!("Subject:{subject}"));
        let act = Act {
            what: change.what,
            resource: resource.as_deref().unwrap_or("Registry"),
            detail: None,
            client_id: None,
            ending,
        };
        self.audit.act_as(Kind::Act, visitor.info(), act);
    }

    fn may(&self, operation: Operation, topic: &str) -> bool {
        let may = |visitor: &Caller| self.access.may(visitor.info(), operation, ResourceType::Topic, topic);
        self.visitor.as_ref().is_none_or(may)
    }
}

impl Rights for Permit {
    fn sees(&self, subject: &str) -> bool {
        self.may(Operation::Describe, topic_of(subject)) || self.may(Operation::Read, TOPIC)
    }

    fn demand(&self, need: Need, subject: Option<&str>) -> Result<(), Refusal> {
        let (operation, word) = match need {
            Need::Read if subject.is_none_or(|subject| self.sees(subject)) => return Ok(()),
            Need::Read => (Operation::Describe, "describe"),
            Need::Register => (Operation::Write, "write"),
            Need::Delete => (Operation::Delete, "delete"),
            Need::Configure => (Operation::AlterConfigs, "alter the settings of"),
        };
        // Who may read and write the registry's topic can do anything there.
        let has_topic = self.may(Operation::Read, TOPIC) && self.may(Operation::Write, TOPIC);
        let Some(visitor) = self.visitor.as_ref().filter(|_| !has_topic) else {
            return Ok(());
        };
        let (kind, name, resource) = match subject.map(topic_of) {
            Some(topic) => (ResourceType::Topic, topic, format!("the topic '{topic}'")),
            None => (ResourceType::Cluster, CLUSTER, "the cluster".to_owned()),
        };
        if self.access.allows(visitor.info(), operation, kind, name) {
            return Ok(());
        }
        let principal = &visitor.info().identity().principal;
        Err(Code::Denied.because(format!(
            "{principal} is not allowed to {word} {resource}: `weir acl check` shows which ACL applies"
        )))
    }
}

/// Any other subject goes by the rules of a topic with its whole name, whether there is one or not.
fn topic_of(subject: &str) -> &str {
    subject
        .strip_suffix("-value")
        .or(subject.strip_suffix("-key"))
        .unwrap_or(subject)
}
