use std::net::IpAddr;

use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::Operation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
use super::ResourceType::{Cluster, Group, Topic};
use super::*;
use crate::Principal;

const NAMES: &[&str] = &["a", "ab", "abc", "aö", "b", "*", "*a"];
const USERS: &[&str] = &["User:alice", "User:bob", "User:*", "Team:alice", "Team:*", "User:root"];
const ADDRESSES: &[&str] = &["10.0.0.1", "10.0.1.1", "::ffff:10.0.0.1", "::1"];
/// Host patterns, each with the indexes of the [`ADDRESSES`] that it matches.
const HOSTS: &[(&str, &[usize])] = &[
    ("*", &[0, 1, 2, 3]),
    ("10.0.0.1", &[0, 2]),
    ("10.0.0.7/24", &[0, 2]),
    ("10.0.0.0/8", &[0, 1, 2]),
    ("0:0:0:0:0:0:0:1", &[3]),
    ("::/0", &[3]),
    ("localhost", &[]),
];
const OPERATIONS: &[Operation] = &[Read, Write, Describe, DescribeConfigs, AlterConfigs, All];

fn rule(permission: Permission, principal: &str, operation: Operation, name: &str, pattern: Pattern) -> Rule {
    Rule {
        resource: Topic,
        name: name.to_owned(),
        pattern,
        principal: principal.to_owned(),
        host: ALL.to_owned(),
        operation,
        permission,
    }
}

fn any_rule() -> impl Strategy<Value = Rule> {
    let what = (
        select(&[Topic, Topic, Group][..]),
        select(NAMES),
        select(Pattern::EACH),
        select(OPERATIONS),
    );
    let whom = (
        select(USERS),
        select(HOSTS),
        select(&[Permission::Allow, Permission::Allow, Permission::Deny][..]),
    );
    (what, whom).prop_map(
        |((resource, name, pattern, operation), (user, (host, _), permission))| Rule {
            resource,
            host: host.to_owned(),
            ..rule(permission, user, operation, name, pattern)
        },
    )
}

/// A reference implementation that scans every ACL and shares no code with the authorizer.
fn naive(rules: &[Rule], is_open: bool, (user, address): (&str, usize), operation: Operation, name: &str) -> bool {
    let covers = |rule: &&Rule| match rule.pattern {
        Pattern::Literal => rule.resource == Topic && (rule.name == "*" || rule.name == name),
        Pattern::Prefixed => rule.resource == Topic && name.starts_with(&rule.name),
    };
    let has_acl = |permission, operations: &[Operation]| {
        rules.iter().filter(covers).any(|rule| {
            rule.permission == permission
                && [user, "User:*"].contains(&rule.principal.as_str())
                && HOSTS
                    .iter()
                    .any(|(host, at)| *host == rule.host && at.contains(&address))
                && operations.contains(&rule.operation)
        })
    };
    let allowing = match operation {
        Describe => vec![All, Describe, Read, Write, Delete, Alter],
        DescribeConfigs => vec![All, DescribeConfigs, AlterConfigs],
        _ => vec![All, operation],
    };
    let is_allowed = has_acl(Permission::Allow, &allowing) || (is_open && !rules.iter().any(|rule| covers(&rule)));
    user == "User:root" || (is_allowed && !has_acl(Permission::Deny, &[All, operation]))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn index_agrees_with_linear_scan(
        mut rules in prop::collection::vec(any_rule(), 0..24),
        removed in prop::collection::vec(any::<Index>(), 0..12),
        is_open: bool,
    ) {
        let super_users = Policy::read_super_users(" User:root ;;").unwrap();
        let mut authorizer = Authorizer::new(Policy { super_users, is_open_without_rules: is_open });
        rules.iter().for_each(|rule| authorizer.insert(rule.clone()));
        for at in removed.iter().take(rules.len()) {
            authorizer.remove(&rules.remove(at.index(rules.len())));
        }
        // Every name used in ACLs, plus a longer one that no ACL names exactly.
        let names: Vec<String> = NAMES.iter().chain(&[""]).flat_map(|it| [it.to_string(), format!("{it}z")]).collect();
        for user in ["User:alice", "Team:alice", "User:root"] {
            let principal = Principal::parse(user).unwrap();
            for (at, address) in ADDRESSES.iter().enumerate() {
                let caller = Caller { principal: &principal, address: address.parse().unwrap() };
                for &op in &OPERATIONS[..5] {
                    let expected = |name: &String| naive(&rules, is_open, (user, at), op, name);
                    for name in &names {
                        let verdict = authorizer.decide(caller, op, Topic, name);
                        prop_assert_eq!(verdict.allows(), expected(name), "{} {} {} {}", user, address, op, name);
                        if let Verdict::By(rule) = verdict {
                            prop_assert!(rules.contains(rule) && rule.covers(name) && rule.covers_operation(op));
                        }
                    }
                    prop_assert_eq!(authorizer.allows_some(caller, op, Topic), names.iter().any(expected));
                }
            }
        }
    }
}

#[test]
fn finds_deciding_acl_among_100k() {
    let mut authorizer = Authorizer::default();
    for number in 0..100_000 {
        let (user, pattern) = (format!("User:u{}", number % 1000), Pattern::EACH[number % 2]);
        authorizer.insert(rule(Permission::Allow, &user, Read, &format!("t{number}."), pattern));
    }
    let denial = rule(Permission::Deny, "User:*", All, "t7.secret", Pattern::Literal);
    authorizer.insert(denial.clone());
    let (principal, address) = (&Principal::user("u7"), IpAddr::from([10, 0, 0, 1]));
    let decide = |name: &str| authorizer.decide(Caller { principal, address }, Describe, Topic, name);
    // A linear scan would take hours here.
    let allowed = (0..100_000).filter(|number| decide(&format!("t{number}.x")).allows());
    assert_eq!(allowed.count(), 100);
    assert_eq!(decide("t7.x").to_string(), "Allow User:u7 Read on Topic:t7. (prefixed)");
    assert_eq!(
        (decide("t7.secret"), decide("t9.x")),
        (Verdict::By(&denial), Verdict::NotAllowed)
    );
}

#[test]
fn filters_compare_acl_fields_literally() {
    let names = [
        ("ab", Pattern::Literal),
        ("ab", Pattern::Prefixed),
        ("a", Pattern::Prefixed),
        ("*", Pattern::Literal),
    ];
    let rules = names.map(|(name, pattern)| rule(Permission::Allow, "User:*", All, name, pattern));
    let chosen = |filter: Filter| rules.each_ref().map(|rule| u8::from(filter.chooses(rule)));
    let named = |name: Option<&str>, names| {
        chosen(Filter {
            name: name.map(str::to_owned),
            names,
            ..Filter::default()
        })
    };
    assert_eq!(named(None, Names::Any), [1, 1, 1, 1]);
    assert_eq!(named(Some("ab"), Names::Any), [1, 1, 0, 0]);
    assert_eq!(named(Some("ab"), Names::Only(Pattern::Literal)), [1, 0, 0, 0]);
    assert_eq!(named(None, Names::Only(Pattern::Prefixed)), [0, 1, 1, 0]);
    assert_eq!(named(Some("abc"), Names::Covering), [0, 1, 1, 1]);
    assert_eq!(
        chosen(Filter {
            principal: Some("User:alice".to_owned()),
            ..Filter::default()
        }),
        [0; 4]
    );
    assert_eq!(
        chosen(Filter {
            operation: Some(Read),
            ..Filter::default()
        }),
        [0; 4]
    );
    assert_eq!(
        chosen(Filter {
            resource: Some(Group),
            ..Filter::default()
        }),
        [0; 4]
    );
}

#[test]
fn rejects_invalid_acls() {
    let valid = || rule(Permission::Allow, "User:alice", Read, "t", Pattern::Literal);
    let at = |host: &str| {
        Rule {
            host: host.to_owned(),
            ..valid()
        }
        .check()
    };
    assert_eq!([at("10.0.0.0/8"), at("2001:db8::/32"), at("a-name")], [Ok(()); 3]);
    assert_eq!(
        [at("10.0.0.0/33"), at("name/8"), at("::ffff:10.0.0.0/104")],
        [Err(RuleError::Range); 3]
    );
    assert_eq!(
        Rule {
            resource: Cluster,
            ..valid()
        }
        .check(),
        Err(RuleError::ClusterName)
    );
    assert_eq!(
        Rule {
            name: String::new(),
            ..valid()
        }
        .check(),
        Err(RuleError::NoName)
    );
    assert_eq!(
        Rule {
            principal: "alice".to_owned(),
            ..valid()
        }
        .check(),
        Err(RuleError::Principal)
    );
    assert!(Policy::read_super_users("User:a;b").is_err());
    assert_eq!(Operation::named("describe-configs"), Some(DescribeConfigs));
}
