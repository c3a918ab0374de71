//! The decision.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

use super::index::{Entries, Index};
use super::{ALL, Operation, Pattern, Permission, ResourceType, Rule};
use crate::Principal;

/// What holds beside the rules.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Policy {
    /// `super.users`: no rule is for them.
    pub super_users: BTreeSet<Principal>,
    /// `allow.everyone.if.no.acl.found`: a resource that no rule is about, for whomever, is open to all.
    pub is_open_without_rules: bool,
}

/// An element of `super.users` that is no principal.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid principal {0:?} in super.users: use User:NAME, and separate entries with ;")]
pub struct PolicyError(String);

impl Policy {
    /// Reads the value of `super.users`. Semicolons part them, for the names of certificates have commas.
    ///
    /// # Errors
    /// One has no kind.
    pub fn read_super_users(text: &str) -> Result<BTreeSet<Principal>, PolicyError> {
        let each = text.split(';').map(str::trim).filter(|it| !it.is_empty());
        each.map(|it| Principal::parse(it).ok_or_else(|| PolicyError(it.to_owned())))
            .collect()
    }
}

/// Who asks.
#[derive(Debug, Clone, Copy)]
pub struct Caller<'a> {
    /// Who it is.
    pub principal: &'a Principal,
    /// Where it is.
    pub address: IpAddr,
}

/// An answer, with its reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict<'a> {
    /// Yes, as all that a super user asks.
    SuperUser,
    /// As this rule says.
    By(&'a Rule),
    /// Yes: no rule is about the resource, and such ones are open.
    Open,
    /// No: no rule allows it.
    NotAllowed,
}

impl Verdict<'_> {
    /// Whether it is yes.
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

/// All rules, and what holds beside them.
#[derive(Debug, Default)]
pub struct Authorizer {
    policy: Policy,
    /// By the number of their type.
    indexes: [Index; ResourceType::User as usize + 1],
}

impl Authorizer {
    /// One without rules.
    pub fn new(policy: Policy) -> Self {
        Authorizer {
            policy,
            ..Self::default()
        }
    }

    /// Adds a rule. One that is added twice holds until it is removed twice.
    pub fn insert(&mut self, rule: Rule) {
        self.indexes[rule.resource as usize].insert(rule);
    }

    /// Takes a rule away, if it is there.
    pub fn remove(&mut self, rule: &Rule) {
        self.indexes[rule.resource as usize].remove(rule);
    }

    /// Whether somebody may do this with the resource of this name, and why.
    pub fn decide(&self, caller: Caller<'_>, operation: Operation, resource: ResourceType, name: &str) -> Verdict<'_> {
        if self.policy.super_users.contains(caller.principal) {
            return Verdict::SuperUser;
        }
        let (mut allowing, mut has_rules) = (None, false);
        for entries in self.indexes[resource as usize].covering(name) {
            has_rules = true;
            for rule in applying(entries, caller, operation) {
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

    /// Whether there can be a resource of this type with which somebody may do this: a rule allows it, and none denies all that that
    /// one is about.
    pub fn allows_some(&self, caller: Caller<'_>, operation: Operation, resource: ResourceType) -> bool {
        let index = &self.indexes[resource as usize];
        let denies =
            |entries: &Entries| applying(entries, caller, operation).any(|it| it.permission == Permission::Deny);
        // Only the rules for all resources are about the empty name.
        if self.decide(caller, operation, resource, "").allows() {
            return true;
        }
        if index.literally(ALL).is_some_and(denies) {
            return false;
        }
        applying(&index.all, caller, operation).any(|rule| {
            let same = index.literally(&rule.name).filter(|_| rule.pattern == Pattern::Literal);
            rule.permission == Permission::Allow && !index.beginning(&rule.name).chain(same).any(denies)
        })
    }
}

/// Those of these rules that say something to this question.
fn applying<'a>(
    entries: &'a Entries,
    caller: Caller<'_>,
    asked: Operation,
) -> impl Iterator<Item = &'a Rule> + use<'a> {
    let (own, address) = (entries.of(caller.principal), caller.address);
    let fitting = own.filter(move |entry| entry.rule.speaks_of(asked) && entry.hosts.contain(address));
    fitting.map(|entry| &entry.rule)
}
