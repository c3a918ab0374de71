//! Operations, resource types, pattern types and permissions, with Kafka's codes.

use std::fmt;

macro_rules! acl_enum {
    ($(#[$about:meta])* $kind:ident { $($(#[$variant_docs:meta])* $variant:ident = $code:literal,)* }) => {
        $(#[$about])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $kind {
            $($(#[$variant_docs])* $variant = $code,)*
        }

        impl $kind {
            /// All variants, ordered by code.
            pub const EACH: &[Self] = &[$(Self::$variant),*];

            /// The code in the Kafka protocol and in metadata records.
            pub fn code(self) -> i8 {
                self as i8
            }

            /// Returns the variant with this code.
            pub fn from_code(code: i8) -> Option<Self> {
                Self::EACH.iter().copied().find(|it| it.code() == code)
            }

            /// The variant's name in CamelCase.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => stringify!($variant),)*
                }
            }

            /// Parses a name, ignoring case, `-` and `_`.
            pub fn named(name: &str) -> Option<Self> {
                let name = name.replace(['-', '_'], "");
                Self::EACH.iter().copied().find(|it| it.name().eq_ignore_ascii_case(&name))
            }
        }

        impl fmt::Display for $kind {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }
    };
}

acl_enum! {
    /// An ACL operation.
    Operation {
        /// Matches every operation.
        All = 2,
        /// Fetch records, be a member of a group.
        Read = 3,
        /// Produce records, use a transactional id.
        Write = 4,
        /// Create topics.
        Create = 5,
        /// Delete topics, records, groups.
        Delete = 6,
        /// Add partitions; on the cluster, change ACLs, users, features and replica assignments.
        Alter = 7,
        /// List the resource and read its metadata.
        Describe = 8,
        /// Inter-broker requests.
        ClusterAction = 9,
        /// Read the resource's configuration.
        DescribeConfigs = 10,
        /// Change the resource's configuration.
        AlterConfigs = 11,
        /// Get a producer id.
        IdempotentWrite = 12,
        /// Create delegation tokens for another user.
        CreateTokens = 13,
        /// See another user's delegation tokens.
        DescribeTokens = 14,
        /// Keep a transaction prepared.
        TwoPhaseCommit = 15,
    }
}

acl_enum! {
    /// The type of resource that an ACL applies to.
    ResourceType {
        /// A topic, or a table.
        Topic = 2,
        /// A group of any protocol.
        Group = 3,
        /// The cluster, whose name is [`CLUSTER`](super::CLUSTER).
        Cluster = 4,
        TransactionalId = 5,
        /// A delegation token, by its id.
        DelegationToken = 6,
        /// The owner of delegation tokens, as `User:NAME`.
        User = 7,
    }
}

acl_enum! {
    /// How an ACL's resource name is matched.
    Pattern {
        /// The exact name, or the wildcard [`ALL`](super::ALL).
        Literal = 3,
        /// A name prefix.
        Prefixed = 4,
    }
}

acl_enum! {
    /// Whether an ACL allows or denies.
    Permission {
        /// Overrides any `Allow`.
        Deny = 2,
        /// Applies unless a `Deny` also matches.
        Allow = 3,
    }
}

impl Operation {
    /// Whether allowing `self` also allows `other`. A denial implies nothing.
    pub fn implies(self, other: Operation) -> bool {
        match other {
            Self::Describe => matches!(self, Self::Read | Self::Write | Self::Delete | Self::Alter),
            Self::DescribeConfigs => self == Self::AlterConfigs,
            _ => false,
        }
    }
}

impl ResourceType {
    /// The operations that can be reported as authorized for this resource type.
    pub fn operations(self) -> &'static [Operation] {
        use Operation::*;
        match self {
            Self::Topic => &[
                Read,
                Write,
                Create,
                Delete,
                Alter,
                Describe,
                DescribeConfigs,
                AlterConfigs,
            ],
            Self::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            Self::Cluster => &[
                Create,
                Alter,
                Describe,
                ClusterAction,
                DescribeConfigs,
                AlterConfigs,
                IdempotentWrite,
            ],
            Self::TransactionalId => &[Write, Describe, TwoPhaseCommit],
            Self::DelegationToken => &[Describe],
            Self::User => &[CreateTokens, DescribeTokens],
        }
    }
}
