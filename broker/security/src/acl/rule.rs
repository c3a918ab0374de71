//! One rule.

use std::fmt;

use super::{Hosts, Operation, Pattern, Permission, ResourceType};

/// As a literal name each resource, as a host each address, as the name of a user everybody.
pub const ALL: &str = "*";
/// The name of the one cluster.
pub const CLUSTER: &str = "kafka-cluster";

/// Allows or denies an operation on some resources to a principal at some hosts.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Rule {
    /// The type of the resources.
    pub resource: ResourceType,
    /// Their name, or its beginning.
    pub name: String,
    /// Which of the two.
    pub pattern: Pattern,
    /// `User:alice`; `User:*` is everybody.
    pub principal: String,
    /// See [`Hosts`].
    pub host: String,
    /// What is done.
    pub operation: Operation,
    /// Yes or no.
    pub permission: Permission,
}

/// Why there can be no such rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RuleError {
    /// The cluster has another name.
    #[error("The only valid name for the CLUSTER resource is {CLUSTER}.")]
    ClusterName,
    /// It has no name.
    #[error("The resource name must not be empty: use a name, or * for all resources.")]
    NoName,
    /// The principal has no kind.
    #[error("The principal must have the form TYPE:NAME, as in User:NAME.")]
    Principal,
    /// The host has a slash, and is no range.
    #[error("The host is not a valid CIDR range, such as 10.0.0.0/8 or 2001:db8::/32.")]
    Range,
}

impl Rule {
    /// Whether it may be stored.
    ///
    /// # Errors
    /// The first thing that is wrong with it.
    pub fn check(&self) -> Result<(), RuleError> {
        if self.resource == ResourceType::Cluster && self.name != CLUSTER {
            Err(RuleError::ClusterName)
        } else if self.name.is_empty() {
            Err(RuleError::NoName)
        } else if !self.principal.contains(':') {
            Err(RuleError::Principal)
        } else if self.host.contains('/') && Hosts::of(&self.host) == Hosts::None {
            Err(RuleError::Range)
        } else {
            Ok(())
        }
    }

    /// Whether it is about the resource of its type that has this name.
    pub fn covers(&self, name: &str) -> bool {
        match self.pattern {
            Pattern::Literal => self.name == name || self.name == ALL,
            Pattern::Prefixed => name.starts_with(&self.name),
        }
    }

    /// Whether it says something on this operation.
    pub fn speaks_of(&self, asked: Operation) -> bool {
        self.operation == asked
            || self.operation == Operation::All
            || (self.permission == Permission::Allow && self.operation.implies(asked))
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Rule {
            permission,
            principal,
            operation,
            resource,
            name,
            host,
            pattern,
        } = self;
        write!(f, "{permission} {principal} {operation} on {resource}:{name}")?;
        if *pattern == Pattern::Prefixed {
            f.write_str(" (prefixed)")?;
        }
        if host != ALL {
            write!(f, " from {host}")?;
        }
        Ok(())
    }
}
