//! Principals and authentication methods.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A Kafka principal, such as `User:alice`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Principal {
    /// The principal type; `User` for all clients.
    pub kind: String,
    pub name: String,
}

impl Principal {
    /// The principal type of all clients.
    pub const USER: &str = "User";

    /// The principal `User:name`.
    pub fn user(name: impl Into<String>) -> Self {
        Principal {
            kind: Self::USER.to_owned(),
            name: name.into(),
        }
    }

    /// The principal of unauthenticated clients.
    pub fn anonymous() -> Self {
        Self::user("ANONYMOUS")
    }

    /// Parses `TYPE:NAME`.
    pub fn parse(text: &str) -> Option<Self> {
        let (kind, name) = text.split_once(':')?;
        Some(Principal {
            kind: kind.to_owned(),
            name: name.to_owned(),
        })
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}

/// The authentication method.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Proof {
    /// Not authenticated.
    Nothing,
    /// A TLS client certificate.
    Certificate,
    /// The user's own long-term secret: PLAIN, SCRAM or Kerberos.
    Password,
    /// A token signed by an identity provider.
    Bearer,
    /// A delegation token, whose owner is the principal.
    DelegationToken,
    /// A peer node or this broker itself; exempt from ACLs and quotas.
    Node,
}

/// A connection's principal and how it authenticated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    pub principal: Principal,
    pub proof: Proof,
}

impl Identity {
    /// The identity of unauthenticated clients.
    pub fn anonymous() -> Self {
        Identity {
            principal: Principal::anonymous(),
            proof: Proof::Nothing,
        }
    }

    /// The identity of cluster nodes.
    pub fn node() -> Self {
        Identity {
            principal: Principal {
                kind: "Node".to_owned(),
                name: "weir".to_owned(),
            },
            proof: Proof::Node,
        }
    }

    /// Whether it is a node of this cluster.
    pub fn is_node(&self) -> bool {
        self.proof == Proof::Node
    }
}
