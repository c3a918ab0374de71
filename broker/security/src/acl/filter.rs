//! Which rules are listed or removed.

use super::{Operation, Pattern, Permission, ResourceType, Rule};

/// Chooses rules by what is written in them. What is `None` does not choose, so the default takes all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Filter {
    /// The type of their resources.
    pub resource: Option<ResourceType>,
    /// A name, which is read as `names` says.
    pub name: Option<String>,
    /// See [`Names`].
    pub names: Names,
    /// As it is written: `User:*` chooses the rules for everybody, and no others.
    pub principal: Option<String>,
    /// As it is written.
    pub host: Option<String>,
    /// As it is written: `All` chooses the rules that say so.
    pub operation: Option<Operation>,
    /// Those that allow, or those that deny.
    pub permission: Option<Permission>,
}

/// How a filter's name is read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Names {
    /// Rules that have this name, with either pattern.
    #[default]
    Any,
    /// Rules that are about the resource of this name.
    Covering,
    /// Rules that have this name, and this pattern.
    Only(Pattern),
}

impl Names {
    /// Its number in messages.
    pub fn code(self) -> i8 {
        match self {
            Names::Any => 1,
            Names::Covering => 2,
            Names::Only(pattern) => pattern.code(),
        }
    }

    /// The one of this number.
    pub fn from_code(code: i8) -> Option<Self> {
        let own = [Names::Any, Names::Covering].into_iter().find(|it| it.code() == code);
        own.or(Pattern::from_code(code).map(Names::Only))
    }
}

impl Filter {
    /// Whether it chooses this rule.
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
