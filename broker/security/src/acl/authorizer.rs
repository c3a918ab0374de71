//! Evaluates ACLs.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

use super::index::{Entries, Index};
use super::{ALL, Operation, Pattern, Permission, ResourceType, Rule};
use crate::Principal;

/// Authorizer settings.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Policy {
    /// `super.users`: principals that bypass ACLs.
    pub super_users: BTreeSet<Principal>,
    /// `allow.everyone.if.no.acl.found`: a resource without ACLs for any principal is open to everyone.
    pub is_open_without_rules: bool,
}

/// An invalid principal in `super.users`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid principal {0:?} in super.users: use User:NAME, and separate entries with ;")]
pub struct PolicyError(String);

impl Policy {
    /// Parses `super.users`. The separator is a semicolon, because certificate names contain commas.
    ///
    /// # Errors
    /// If an entry lacks a principal type such as `User:`.
    pub fn read_super_users(text: &str) -> Result<BTreeSet<Principal>, PolicyError> {
        let each = text.split(';').map(str::trim).filter(|it| !it.is_empty());
        each.map(|it| Principal::parse(it).ok_or_else(|| PolicyError(it.to_owned())))
            .collect()
    }
}

/// The client to authorize.
#[derive(Debug, Clone, Copy)]
pub struct Caller<'a> {
    pub principal: &'a Principal,
    pub address: IpAddr,
}

/// An authorization decision and its reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict<'a> {
    /// Allowed for a super user.
    SuperUser,
    /// Allowed or denied by this ACL.
    By(&'a Rule),
    /// Allowed by `allow.everyone.if.no.acl.found`.
    Open,
    /// Denied, because no ACL allows the operation.
    NotAllowed,
}

impl Verdict<'_> {
    /// Whether the operation is allowed.
    pub fn allows(self) -> bool {
        match self {
            Verdict::SuperUser | Verdict::Open => true,
            Verdict::By(rule) => rule.permission == Permission::Allow,
            Verdict::NotAllowed => false,
        }
    }
}

impl fmt::Display for Verdict<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Verdict::SuperUser => f.write_str("super users are allowed every operation"),
            Verdict::By(rule) => rule.fmt(f),
            Verdict::Open => f.write_str("the resource has no ACLs, and allow.everyone.if.no.acl.found is true"),
            Verdict::NotAllowed => f.write_str("no ACL allows it"),
        }
    }
}

/// The indexed ACLs and the authorizer settings.
#[derive(Debug, Default)]
pub struct Authorizer {
    policy: Policy,
    /// Indexed by [`ResourceType`].
    indexes: [Index; ResourceType::User as usize + 1],
}

impl Authorizer {
    /// Creates an authorizer without ACLs.
    pub fn new(policy: Policy) -> Self {
        Authorizer {
            policy,
            ..Self::default()
        }
    }

    /// Adds an ACL. One that is added twice must be removed twice.
    pub fn insert(&mut self, rule: Rule) {
        self.indexes[rule.resource as usize].insert(rule);
    }

    /// Removes an ACL if present.
    pub fn remove(&mut self, rule: &Rule) {
        self.indexes[rule.resource as usize].remove(rule);
    }

    /// Authorizes an operation on the named resource.
    pub fn decide(&self, caller: Caller<'_>, operation: Operation, resource: ResourceType, name: &str) -> Verdict<'_> {
        if self.policy.super_users.contains(caller.principal) {
            return Verdict::SuperUser;
        }
        let (mut allowing, mut has_rules) = (None, false);
        for entries in self.indexes[resource as usize].entries_for_resource(name) {
            has_rules = true;
            for rule in matching_rules(entries, caller, operation) {
                match rule.permission {
                    Permission::Deny => return Verdict::By(rule),
                    Permission::Allow => allowing = allowing.or(Some(rule)),
                }
            }
        }
        match allowing {
            Some(rule) => Verdict::By(rule),
            None if !has_rules && self.policy.is_open_without_rules => Verdict::Open,
            None => Verdict::NotAllowed,
        }
    }

    /// Whether the operation could be allowed on some resource of this type: there is an allow ACL that no deny ACL
    /// fully covers.
    pub fn allows_some(&self, caller: Caller<'_>, operation: Operation, resource: ResourceType) -> bool {
        let index = &self.indexes[resource as usize];
        let denies =
            |entries: &Entries| matching_rules(entries, caller, operation).any(|it| it.permission == Permission::Deny);
        // Only wildcard ACLs match the empty name.
        if self.decide(caller, operation, resource, "").allows() {
            return true;
        }
        if index.by_literal(ALL).is_some_and(denies) {
            return false;
        }
        matching_rules(&index.all, caller, operation).any(|rule| {
            let same = index
                .by_literal(&rule.name)
                .filter(|_| rule.pattern == Pattern::Literal);
            rule.permission == Permission::Allow && !index.by_prefix(&rule.name).chain(same).any(denies)
        })
    }
}

/// The ACLs in `entries` that match the caller and operation.
fn matching_rules<'a>(
    entries: &'a Entries,
    caller: Caller<'_>,
    operation: Operation,
) -> impl Iterator<Item = &'a Rule> + use<'a> {
    let (candidates, address) = (entries.for_principal(caller.principal), caller.address);
    let matching =
        candidates.filter(move |entry| entry.rule.covers_operation(operation) && entry.hosts.contain(address));
    matching.map(|entry| &entry.rule)
}
