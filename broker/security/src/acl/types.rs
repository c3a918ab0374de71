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
            /// All, in the order of their numbers.
            pub const EACH: &[Self] = &[$(Self::$variant),*];

            /// Its number in messages and in the metadata.
            pub fn code(self) -> i8 {
                self as i8
            }

            /// The one of this number.
            pub fn from_code(code: i8) -> Option<Self> {
                Self::EACH.iter().copied().find(|it| it.code() == code)
            }

            /// As people write it.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => stringify!($variant),)*
                }
            }

            /// The one of this name, in any case, with or without `-` or `_` between its words.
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
    /// What is done with a resource.
    Operation {
        /// In a rule: each of the others.
        All = 2,
        /// Fetch records, be a member of a group.
        Read = 3,
        /// Produce records, use a transactional id.
        Write = 4,
        /// Make topics.
        Create = 5,
        /// Delete topics, records, groups.
        Delete = 6,
        /// Add partitions; on the cluster, change rules, users, features and replicas.
        Alter = 7,
        /// See that it is there.
        Describe = 8,
        /// What brokers ask each other.
        ClusterAction = 9,
        /// See its settings.
        DescribeConfigs = 10,
        /// Change its settings.
        AlterConfigs = 11,
        /// Get a producer id.
        IdempotentWrite = 12,
        /// Make delegation tokens for another user.
        CreateTokens = 13,
        /// See another user's delegation tokens.
        DescribeTokens = 14,
        /// Keep a transaction prepared.
        TwoPhaseCommit = 15,
    }
}

acl_enum! {
    /// What rules are about.
    ResourceType {
        /// A topic, or a table.
        Topic = 2,
        /// A group of any protocol.
        Group = 3,
        /// The cluster, whose name is [`CLUSTER`](super::CLUSTER).
        Cluster = 4,
        /// A transactional id.
        TransactionalId = 5,
        /// A delegation token, by its id.
        DelegationToken = 6,
        /// The owner of delegation tokens, as `User:NAME`.
        User = 7,
    }
}

acl_enum! {
    /// How a rule names its resources.
    Pattern {
        /// By the whole name; [`ALL`](super::ALL) is each.
        Literal = 3,
        /// By how their names begin.
        Prefixed = 4,
    }
}

acl_enum! {
    /// What a rule says.
    Permission {
        /// No, whatever others say.
        Deny = 2,
        /// Yes, unless another denies it.
        Allow = 3,
    }
}

impl Operation {
    /// Whether who is allowed this is allowed that with it. A denial implies nothing.
    pub fn implies(self, asked: Operation) -> bool {
        match asked {
            Self::Describe => matches!(self, Self::Read | Self::Write | Self::Delete | Self::Alter),
            Self::DescribeConfigs => self == Self::AlterConfigs,
            _ => false,
        }
    }
}

impl ResourceType {
    /// The operations that are told as possible on it.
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
