//! Who may do what: Kafka's access control lists, as its `StandardAuthorizer` reads them.
//!
//! A [`Rule`] allows or denies one [`Operation`] on some resources to a principal at some hosts. An [`Authorizer`] has all rules and
//! says of a question which of them decides. Invariant: a rule that denies wins over all that allow, in whatever order they came; only
//! super users are above it.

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
