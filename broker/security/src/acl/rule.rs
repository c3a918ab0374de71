//! A single ACL and its validation.

use std::fmt;

use super::{Hosts, Operation, Pattern, Permission, ResourceType};

/// The wildcard for a literal resource name, a host or a user name.
pub const ALL: &str = "*";
/// The fixed name of the cluster resource.
pub const CLUSTER: &str = "kafka-cluster";

/// An ACL: allows or denies an operation on a resource pattern for a principal and host.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Rule {
    pub resource: ResourceType,
    /// The resource name or prefix, depending on `pattern`.
    pub name: String,
    pub pattern: Pattern,
    /// Such as `User:alice`; `User:*` matches every principal.
    pub principal: String,
    /// See [`Hosts`].
    pub host: String,
    pub operation: Operation,
    pub permission: Permission,
}

/// Why an ACL is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RuleError {
    #[error("The only valid name for the CLUSTER resource is {CLUSTER}.")]
    ClusterName,
    #[error("The resource name must not be empty: use a name, or * for all resources.")]
    NoName,
    #[error("The principal must have the form TYPE:NAME, as in User:NAME.")]
    Principal,
    /// The host contains a slash but is not a valid CIDR range.
    #[error("The host is not a valid CIDR range, such as 10.0.0.0/8 or 2001:db8::/32.")]
    Range,
}

impl Rule {
    /// Validates the ACL before it is stored.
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

    /// Whether the ACL's pattern matches this resource name.
    pub fn covers(&self, name: &str) -> bool {
        match self.pattern {
            Pattern::Literal => self.name == name || self.name == ALL,
            Pattern::Prefixed => name.starts_with(&self.name),
        }
    }

    /// Whether the ACL applies to the operation, directly or by implication.
    pub fn covers_operation(&self, operation: Operation) -> bool {
        self.operation == operation
            || self.operation == Operation::All
            || (self.permission == Permission::Allow && self.operation.implies(operation))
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
