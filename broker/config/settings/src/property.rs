//! The definition of a property: its type, scope, validation, and whether Weir supports it.
//!
//! Invariant: every property without effect has a [`Reason`], which warnings, errors and documentation all share.

use std::borrow::Cow;

/// A property's type, numbered as in DescribeConfigs v3+ (KIP-569).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i8)]
pub enum ConfigType {
    /// `true` or `false`.
    Boolean = 1,
    String = 2,
    /// A 32-bit number.
    Int = 3,
    /// A 16-bit number.
    Short = 4,
    /// A 64-bit number.
    Long = 5,
    /// A floating-point number.
    Double = 6,
    /// Comma-separated strings.
    List = 7,
    /// The name of a Java class.
    Class = 8,
    /// A string that is never displayed.
    Password = 9,
}

impl ConfigType {
    /// The number of the type in a DescribeConfigs response.
    pub fn id(self) -> i8 {
        self as i8
    }

    /// Kafka's name for the type.
    pub fn word(self) -> &'static str {
        match self {
            ConfigType::Boolean => "BOOLEAN",
            ConfigType::String => "STRING",
            ConfigType::Int => "INT",
            ConfigType::Short => "SHORT",
            ConfigType::Long => "LONG",
            ConfigType::Double => "DOUBLE",
            ConfigType::List => "LIST",
            ConfigType::Class => "CLASS",
            ConfigType::Password => "PASSWORD",
        }
    }

    fn from_word(word: &str) -> Option<Self> {
        use ConfigType::*;
        let all = [Boolean, String, Int, Short, Long, Double, List, Class, Password];
        all.into_iter().find(|kind| kind.word() == word)
    }
}

/// The resource type that a property applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// A broker property, as in `server.properties`.
    Broker,
    /// A broker property that DescribeConfigs lists only if it is set.
    BrokerInternal,
    Topic,
    /// A topic property that DescribeConfigs lists only if it is set.
    TopicInternal,
    /// A property of consumer, share or streams groups.
    Group,
    ClientMetrics,
    /// A broker property that Kafka 4.0 no longer has.
    Retired,
}

/// How a property can be changed at runtime.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Update {
    /// Only by a restart.
    ReadOnly,
    /// For one broker at a time.
    PerBroker,
    /// For one broker or for all.
    ClusterWide,
    /// On the topic, group or subscription it belongs to.
    Dynamic,
}

/// Whether Weir implements a property.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Class {
    /// Implemented.
    Served,
    /// Accepted without effect. A non-default value causes a warning.
    Ignored(Reason),
    /// A non-default value is an error, because ignoring it would give a false sense of safety.
    Refused(Reason),
}

macro_rules! reasons {
    ($($name:ident = $word:literal, $text:literal;)*) => {
        /// Why a property has no effect.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Reason { $(#[doc = $text] $name,)* }

        impl Reason {
            /// The reason in words, to follow "has no effect:".
            pub fn text(self) -> &'static str {
                match self { $(Reason::$name => $text,)* }
            }

            fn from_word(word: &str) -> Option<Self> {
                match word { $($word => Some(Reason::$name),)* _ => None }
            }
        }
    };
}

reasons! {
    Checkpoints = "checkpoints", "checkpoints are triggered by size and count";
    Compaction = "compaction", "background log maintenance is scheduled automatically";
    ConfigProvider = "config-provider", "only the providers that config.providers lists at startup are used";
    Coordinator = "coordinator", "the group coordinator has no such setting";
    GroupProtocol = "group-protocol", "it tunes Kafka's own implementation of share groups";
    JavaTls = "java-tls", "TLS is built in and does not use Java providers, factories or algorithms";
    Jitter = "jitter", "segments roll without jitter";
    Kerberos = "kerberos", "listeners need no Kerberos tickets, and links get theirs when they connect";
    Logging = "logging", "logging is configured with --log and --log-format";
    MetadataQuorum = "metadata-quorum", "the metadata quorum is built into the node and has no settings";
    Metrics = "metrics", "metrics are served at /metrics on the admin listener";
    NodeLogin = "node-login", "brokers authenticate each other with the cluster secret, not with a login";
    OldAddress = "old-address", "it was removed in Kafka 3 in favor of listeners and advertised.listeners";
    LogDirMoves = "log-dir-moves", "each log directory receives one partition at a time, and its rate limit uses no windows";
    Policy = "policy", "Java classes cannot be loaded, so the policy would not be enforced";
    Preallocate = "preallocate", "segments are never preallocated";
    Purgatory = "purgatory", "delayed requests are purged as soon as they complete";
    Quota = "quota", "quotas are set at run time with `weir quota set`";
    Replication = "replication", "replication uses Raft, which needs no such setting";
    RemoteStorage = "remote-storage", "tiered storage is built in, needs no plugin, and is configured with weir.remote.store";
    Retired = "retired", "it was removed in Kafka 4 or earlier";
    Scopes = "scopes", "permissions come from ACLs, not from token scopes";
    Startup = "startup", "startup has no time limit";
    Threads = "threads", "thread pools are sized by the number of CPUs";
    TlsVersions = "tls-versions", "only ssl.enabled.protocols selects the TLS versions";
    Transactions = "transactions", "the transaction coordinator keeps a timer per transactional id and needs no tuning";
    Unknown = "unknown", "unknown to Weir and to Kafka 4";
    Unstable = "unstable", "only stable versions are supported";
    ZooKeeper = "zookeeper", "Weir does not use ZooKeeper and stores the metadata itself";
}

/// A constraint on a value, in addition to its type. Syntax in the table: `MIN..MAX` with either end open,
/// `N|MIN..MAX`, `one-of A B`, `one-of-any-case A B`, `any-of A B` (for each list element), `any-of! A B` (also not
/// empty), `non-empty`, and keywords for the rest.
#[derive(Debug, Clone, PartialEq)]
pub enum Check {
    Any,
    /// A number in an inclusive range, or equal to `exception`.
    Range {
        /// A special value that is allowed outside the range.
        exception: Option<i64>,
        /// The minimum.
        least: f64,
        /// The maximum.
        most: f64,
    },
    /// One of the `allowed` strings.
    OneOf {
        allowed: Vec<&'static str>,
        /// Whether the comparison ignores case.
        any_case: bool,
    },
    /// A list of `allowed` strings.
    AnyOf {
        allowed: Vec<&'static str>,
        /// Whether the list may be empty.
        may_be_empty: bool,
    },
    /// A non-empty string or list.
    NonEmpty,
    /// A list of `HOST:PORT`.
    HostPorts,
    /// A list of `ID@HOST:PORT`.
    Voters,
    /// `*`, or a list of `PARTITION:BROKER`.
    ThrottledReplicas,
    /// `earliest`, `latest` or `by_duration:` and an ISO 8601 duration.
    OffsetReset,
}

/// A row of the property table.
#[derive(Debug, Clone, PartialEq)]
pub struct Property {
    pub name: &'static str,
    pub scope: Scope,
    pub kind: ConfigType,
    /// The default value as text, if there is one.
    pub default: Option<&'static str>,
    pub update: Update,
    pub check: Check,
    pub class: Class,
    text: &'static str,
}

impl Property {
    /// A one-sentence description, or the reason why the property has no effect.
    pub fn documentation(&self) -> Cow<'static, str> {
        match self.class {
            Class::Served => Cow::Borrowed(self.text),
            Class::Ignored(reason) => Cow::Owned(format!("Accepted without effect: {}.", reason.text())),
            Class::Refused(reason) => Cow::Owned(format!("Only the default is accepted: {}.", reason.text())),
        }
    }

    /// Whether DescribeConfigs lists the property even if it is not set.
    pub fn is_reported(&self) -> bool {
        !matches!(
            self.scope,
            Scope::BrokerInternal | Scope::TopicInternal | Scope::Retired
        )
    }

    /// Whether the property cannot be changed dynamically. Unlike Kafka, Weir opens its listeners only at startup.
    pub fn needs_restart(&self) -> bool {
        self.update == Update::ReadOnly || (self.scope == Scope::Broker && self.name.starts_with("listener"))
    }

    /// Whether the value must never be displayed.
    pub fn is_sensitive(&self) -> bool {
        self.kind == ConfigType::Password
    }

    /// Reads a row of `definitions.tsv`.
    pub(super) fn from_row(row: &'static str) -> Option<Self> {
        let mut columns = row.split('\t');
        let scope = match columns.next()? {
            "broker" => Scope::Broker,
            "broker-internal" => Scope::BrokerInternal,
            "topic" => Scope::Topic,
            "topic-internal" => Scope::TopicInternal,
            "group" => Scope::Group,
            "client-metrics" => Scope::ClientMetrics,
            "retired" => Scope::Retired,
            _ => return None,
        };
        let name = columns.next()?;
        let kind = ConfigType::from_word(columns.next()?)?;
        let default = Some(columns.next()?).filter(|default| *default != "null");
        let update = match columns.next()? {
            "read-only" => Update::ReadOnly,
            "per-broker" => Update::PerBroker,
            "cluster-wide" => Update::ClusterWide,
            "dynamic" => Update::Dynamic,
            _ => return None,
        };
        let check = Check::from_text(columns.next()?)?;
        let class = match columns.next()?.split_once(' ') {
            None => Class::Served,
            Some(("ignored", reason)) => Class::Ignored(Reason::from_word(reason)?),
            Some(("refused", reason)) => Class::Refused(Reason::from_word(reason)?),
            Some(_) => return None,
        };
        let text = columns.next().unwrap_or_default();
        Some(Property {
            name,
            scope,
            kind,
            default,
            update,
            check,
            class,
            text,
        })
    }
}

impl Check {
    fn from_text(text: &'static str) -> Option<Self> {
        let words = |rest: &'static str| rest.split(' ').collect::<Vec<_>>();
        if let Some((word, rest)) = text.split_once(' ') {
            return match word {
                "one-of" | "one-of-any-case" => Some(Check::OneOf {
                    allowed: words(rest),
                    any_case: word == "one-of-any-case",
                }),
                "any-of" | "any-of!" => Some(Check::AnyOf {
                    allowed: words(rest),
                    may_be_empty: word == "any-of",
                }),
                _ => None,
            };
        }
        match text {
            "" => Some(Check::Any),
            "non-empty" => Some(Check::NonEmpty),
            "host-ports" => Some(Check::HostPorts),
            "voters" => Some(Check::Voters),
            "throttled-replicas" => Some(Check::ThrottledReplicas),
            "offset-reset" => Some(Check::OffsetReset),
            range => {
                let (exception, bounds) = match range.split_once('|') {
                    Some((exception, bounds)) => (Some(exception.parse().ok()?), bounds),
                    None => (None, range),
                };
                let (least, most) = bounds.split_once("..")?;
                let bound = |text: &str, open: f64| if text.is_empty() { Some(open) } else { text.parse().ok() };
                let (least, most) = (bound(least, f64::NEG_INFINITY)?, bound(most, f64::INFINITY)?);
                Some(Check::Range { exception, least, most })
            }
        }
    }
}
