//! Kafka ACLs, with the semantics of its `StandardAuthorizer`.
//!
//! A [`Rule`] is one ACL: it allows or denies an [`Operation`] on a resource pattern for a principal and host. An
//! [`Authorizer`] holds all ACLs and returns the one that decides a request. Invariant: a deny overrides any allow,
//! regardless of order; only super users bypass it.

mod authorizer;
mod filter;
mod hosts;
mod index;
mod rule;
mod types;

#[cfg(test)]
mod tests;

pub use authorizer::{Authorizer, Caller, Policy, PolicyError, Verdict};
pub use filter::{Filter, Names};
pub use hosts::Hosts;
pub use rule::{ALL, CLUSTER, Rule, RuleError};
pub use types::{Operation, Pattern, Permission, ResourceType};
