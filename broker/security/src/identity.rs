//! Who somebody is, and how they have shown it.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Whom rules name, as Kafka writes it: `User:alice`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Principal {
    /// What stands before the colon; `User` for everybody who connects.
    pub kind: String,
    /// What stands behind it.
    pub name: String,
}

impl Principal {
    /// The kind of everybody who connects.
    pub const USER: &str = "User";

    /// The user of this name.
    pub fn user(name: impl Into<String>) -> Self {
        Principal {
            kind: Self::USER.to_owned(),
            name: name.into(),
        }
    }

    /// Who was not asked for a name.
    pub fn anonymous() -> Self {
        Self::user("ANONYMOUS")
    }

    /// Reads `KIND:NAME`.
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

/// How somebody has shown who they are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Proof {
    /// Not at all.
    Nothing,
    /// By a client's certificate.
    Certificate,
    /// By PLAIN or SCRAM.
    Password,
    /// By a signed token of an identity provider.
    Bearer,
    /// By a delegation token, whose owner is the principal.
    DelegationToken,
    /// It is a node of this cluster, or this broker itself: no rule and no quota is for it.
    Node,
}

/// Who is at the other end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// Whom rules name.
    pub principal: Principal,
    /// How that is known.
    pub proof: Proof,
}

impl Identity {
    /// Who was not asked for a name.
    pub fn anonymous() -> Self {
        Identity {
            principal: Principal::anonymous(),
            proof: Proof::Nothing,
        }
    }

    /// A node of this cluster.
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
