//! Parsers for the users, operations, resources and hosts of ACLs.

use security::Principal;
use security::acl::{ALL, CLUSTER, Hosts, Operation, Pattern, ResourceType};

/// The resources that an ACL applies to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ResourcePattern {
    pub(super) kind: ResourceType,
    pub(super) name: String,
    pub(super) pattern: Pattern,
}

/// Parses `alice` or `User:alice`. The name may contain colons.
pub(super) fn user(text: &str) -> Result<Principal, String> {
    match text.strip_prefix("User:").unwrap_or(text) {
        "" => Err("expected a user name, or * for all users".to_owned()),
        name => Ok(Principal::user(name)),
    }
}

pub(super) fn operation(text: &str) -> Result<Operation, String> {
    let names: Vec<_> = Operation::EACH.iter().map(|it| it.name()).collect();
    Operation::named(text).ok_or_else(|| format!("expected one of {}", names.join(", ")))
}

/// A comma-separated list of operations.
#[derive(Debug, Clone)]
pub(super) struct Operations(pub(super) Vec<Operation>);

pub(super) fn operations(text: &str) -> Result<Operations, String> {
    text.split(',').map(operation).collect::<Result<_, _>>().map(Operations)
}

/// Parses `cluster`, `TYPE:NAME`, `TYPE:PREFIX*` or `TYPE:*`.
pub(super) fn resources(text: &str) -> Result<ResourcePattern, String> {
    let (kind, name) = text.split_once(':').unwrap_or((text, ""));
    let (kind, name) = match (ResourceType::named(kind), name) {
        (Some(kind @ ResourceType::Cluster), "" | CLUSTER) => (kind, CLUSTER),
        (Some(kind), name) if kind != ResourceType::Cluster && !name.is_empty() => (kind, name),
        _ => {
            return Err(
                "expected cluster, or TYPE:NAME where TYPE is topic, group, transactional-id, delegation-token or user"
                    .to_owned(),
            );
        }
    };
    let (name, pattern) = match name.strip_suffix(ALL).filter(|prefix| !prefix.is_empty()) {
        Some(prefix) => (prefix, Pattern::Prefixed),
        None => (name, Pattern::Literal),
    };
    // Kafka names a User resource (the owner of delegation tokens) by its principal.
    let is_bare = kind == ResourceType::User && name != ALL && !name.starts_with("User:");
    let name = if is_bare {
        format!("User:{name}")
    } else {
        name.to_owned()
    };
    if kind == ResourceType::Topic && name != ALL && name.contains(ALL) {
        return Err("* must be the whole name or its last character".to_owned());
    }
    Ok(ResourcePattern { kind, name, pattern })
}

/// Accepts an IP address, a range or `*`. An ACL with any other host would never match.
pub(super) fn host(text: &str) -> Result<String, String> {
    match Hosts::of(text) {
        Hosts::None => {
            Err("expected an IP address, a range such as 10.0.0.0/8, or *; host names are not resolved".to_owned())
        }
        _ => Ok(text.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trailing_star_parses_as_prefix_pattern() {
        let read = |text| {
            resources(text)
                .map(|it| format!("{} {} {}", it.kind, it.pattern, it.name))
                .ok()
        };
        for (text, expected) in [
            ("topic:a", Some("Topic Literal a")),
            ("Topic:a-*", Some("Topic Prefixed a-")),
            ("transactional-id:*", Some("TransactionalId Literal *")),
            ("group:a:b", Some("Group Literal a:b")),
            ("user:bob", Some("User Literal User:bob")),
            ("cluster", Some("Cluster Literal kafka-cluster")),
            ("cluster:mine", None),
            ("topic", None),
            ("topic:*-eu", None),
            ("orders", None),
        ] {
            assert_eq!(read(text).as_deref(), expected, "{text}");
        }
        assert_eq!(user("system:app"), user("User:system:app"));
    }
}
