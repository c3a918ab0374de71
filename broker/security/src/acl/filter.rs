//! Filters for DescribeAcls and DeleteAcls.

use super::{Operation, Pattern, Permission, ResourceType, Rule};

/// Selects ACLs by their fields. `None` matches anything, so the default selects all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Filter {
    pub resource: Option<ResourceType>,
    /// The resource name, matched according to `names`.
    pub name: Option<String>,
    pub names: Names,
    /// Compared literally: `User:*` selects only wildcard ACLs.
    pub principal: Option<String>,
    /// Compared literally.
    pub host: Option<String>,
    /// Compared literally: `All` selects only ACLs for `All`.
    pub operation: Option<Operation>,
    pub permission: Option<Permission>,
}

/// A filter's pattern type.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Names {
    /// ACLs with this exact name, literal or prefixed.
    #[default]
    Any,
    /// ACLs that apply to the named resource (Kafka's `MATCH`).
    Covering,
    /// ACLs with this exact name and pattern type.
    Only(Pattern),
}

impl Names {
    /// The code in the Kafka protocol.
    pub fn code(self) -> i8 {
        match self {
            Names::Any => 1,
            Names::Covering => 2,
            Names::Only(pattern) => pattern.code(),
        }
    }

    /// Decodes a Kafka protocol code.
    pub fn from_code(code: i8) -> Option<Self> {
        let own = [Names::Any, Names::Covering].into_iter().find(|it| it.code() == code);
        own.or(Pattern::from_code(code).map(Names::Only))
    }
}

impl Filter {
    /// Whether the filter matches an ACL.
    pub fn chooses(&self, rule: &Rule) -> bool {
        let has_name = || self.name.as_ref().is_none_or(|name| *name == rule.name);
        self.resource.is_none_or(|it| it == rule.resource)
            && self.operation.is_none_or(|it| it == rule.operation)
            && self.permission.is_none_or(|it| it == rule.permission)
            && self.principal.as_ref().is_none_or(|it| *it == rule.principal)
            && self.host.as_ref().is_none_or(|it| *it == rule.host)
            && match self.names {
                Names::Any => has_name(),
                Names::Covering => self.name.as_ref().is_none_or(|name| rule.covers(name)),
                Names::Only(pattern) => pattern == rule.pattern && has_name(),
            }
    }
}
