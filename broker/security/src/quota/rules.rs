//! Resolves the quota that applies to a client.
//!
//! Each kind is resolved separately. Precedence is the named user, the default user, then no user; within each, the
//! named client id, the default client id, then no client id. Clients that the matching entity does not distinguish
//! share its quota.

use std::collections::HashMap;
use std::net::IpAddr;

/// A quota entity type, as named in the Kafka protocol.
pub const USER: &str = "user";
pub const CLIENT_ID: &str = "client-id";
pub const IP: &str = "ip";

/// A quota type. Limits are per second and per broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Kind {
    /// Bytes produced.
    Produce,
    /// Bytes fetched.
    Consume,
    /// Percent of one thread's time.
    Request,
    /// Partitions created or deleted.
    Mutation,
    /// New connections per IP address.
    Connection,
}

impl Kind {
    /// All kinds, in discriminant order.
    pub const ALL: [Kind; 5] = [
        Kind::Produce,
        Kind::Consume,
        Kind::Request,
        Kind::Mutation,
        Kind::Connection,
    ];

    /// Kafka's configuration key.
    pub fn key(self) -> &'static str {
        match self {
            Kind::Produce => "producer_byte_rate",
            Kind::Consume => "consumer_byte_rate",
            Kind::Request => "request_percentage",
            Kind::Mutation => "controller_mutation_rate",
            Kind::Connection => "connection_creation_rate",
        }
    }

    /// Parses Kafka's configuration key.
    pub fn of_key(key: &str) -> Option<Kind> {
        Kind::ALL.into_iter().find(|kind| kind.key() == key)
    }

    /// Validates a quota value.
    pub fn check(self, value: f64) -> Result<(), String> {
        let key = self.key();
        let max_integer = match self {
            Kind::Produce | Kind::Consume => Some(i64::MAX as f64),
            Kind::Connection => Some(i32::MAX.into()),
            Kind::Request | Kind::Mutation => None,
        };
        match max_integer {
            _ if value.is_nan() || value <= 0.0 => {
                Err(format!("{key} must be greater than 0: to disable a quota, remove it."))
            }
            _ if value > max_integer.unwrap_or(f64::MAX) => Err(format!("{key} is too large.")),
            Some(_) if value.fract() > 1e-6 || value < 1.0 => Err(format!("{key} must be an integer.")),
            _ => Ok(()),
        }
    }
}

/// The user or client-id component of a quota entity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Name<'a> {
    /// A specific name.
    Is(&'a str),
    /// The default for names without their own quota.
    Default,
    /// The entity has no such component.
    Absent,
}

/// A quota entity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Entity<'a> {
    /// Clients, by user and client id.
    Client(Name<'a>, Name<'a>),
    /// An IP address; `None` is the default for all addresses.
    Address(Option<IpAddr>),
}

impl<'a> Entity<'a> {
    /// Parses the protocol's (type, name) pairs. A null name means the default.
    pub fn new(parts: impl IntoIterator<Item = (&'a str, Option<&'a str>)>) -> Result<Self, String> {
        let (mut user, mut client_id, mut ip) = (Name::Absent, Name::Absent, Name::Absent);
        for (kind, name) in parts {
            let part = match kind {
                USER => &mut user,
                CLIENT_ID => &mut client_id,
                IP => &mut ip,
                _ => {
                    return Err(format!(
                        "Unknown quota entity type '{kind}': use user, client-id or ip."
                    ));
                }
            };
            if name == Some("") {
                return Err(format!(
                    "The {kind} name is empty: omit the name to set the default quota."
                ));
            }
            *part = name.map_or(Name::Default, Name::Is);
        }
        match (user, client_id, ip) {
            (Name::Absent, Name::Absent, Name::Absent) => Err("Specify a user, a client-id or an ip.".to_owned()),
            (_, _, Name::Absent) => Ok(Entity::Client(user, client_id)),
            (Name::Absent, Name::Absent, Name::Default) => Ok(Entity::Address(None)),
            (Name::Absent, Name::Absent, Name::Is(text)) => match text.parse::<IpAddr>() {
                Ok(address) => Ok(Entity::Address(Some(address.to_canonical()))),
                Err(_) => Err(format!(
                    "'{text}' is not a valid IP address; host names are not resolved."
                )),
            },
            _ => Err("An ip quota cannot be combined with a user or client-id.".to_owned()),
        }
    }

    /// Whether this kind of quota is valid for the entity.
    pub fn can_have(self, kind: Kind) -> bool {
        matches!(self, Entity::Address(_)) == (kind == Kind::Connection)
    }
}

/// A resolved quota, with the fields that identify its usage account.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Allowance<'a> {
    pub kind: Kind,
    /// In units per second.
    pub limit: f64,
    /// Set if usage is tracked per user.
    pub user: Option<&'a str>,
    /// Set if usage is tracked per client id.
    pub client_id: Option<&'a str>,
    /// Set if usage is tracked per address.
    pub address: Option<IpAddr>,
    /// Whether this is a default quota, which any number of clients may match.
    pub is_default: bool,
}

/// Indexed by [`Kind`].
type Limits = [Option<f64>; Kind::ALL.len()];

/// A map keyed by [`Name`].
#[derive(Debug, Default)]
struct ByName<T> {
    named: HashMap<Box<str>, T>,
    default: T,
    absent: T,
}

impl<T: Default> ByName<T> {
    fn entry(&mut self, name: Name<'_>) -> &mut T {
        match name {
            Name::Is(name) => self.named.entry(name.into()).or_default(),
            Name::Default => &mut self.default,
            Name::Absent => &mut self.absent,
        }
    }

    /// The entries that match `name`, in order of precedence.
    fn matching<'a>(&self, name: &'a str) -> impl Iterator<Item = (Name<'a>, &T)> {
        let own = self.named.get(name).map(|it| (Name::Is(name), it));
        own.into_iter()
            .chain([(Name::Default, &self.default), (Name::Absent, &self.absent)])
    }
}

/// All quotas that are set.
#[derive(Debug, Default)]
pub struct Rules {
    /// By user, then by client id.
    clients: ByName<ByName<Limits>>,
    addresses: HashMap<Option<IpAddr>, f64>,
}

impl Rules {
    /// Sets a quota. Panics if it is invalid for the entity.
    pub fn set(&mut self, entity: Entity<'_>, kind: Kind, limit: f64) {
        assert!(entity.can_have(kind) && limit > 0.0, "quotas are checked before");
        match entity {
            Entity::Client(user, client_id) => self.clients.entry(user).entry(client_id)[kind as usize] = Some(limit),
            Entity::Address(address) => _ = self.addresses.insert(address, limit),
        }
    }

    /// Resolves a client's quota. A missing client id is the empty string, to which defaults apply.
    pub fn of_client<'a>(&self, kind: Kind, user: &'a str, client_id: &'a str) -> Option<Allowance<'a>> {
        self.clients.matching(user).find_map(|(by_user, clients)| {
            clients.matching(client_id).find_map(|(by_client, limits)| {
                Some(Allowance {
                    kind,
                    limit: limits[kind as usize]?,
                    user: (by_user != Name::Absent).then_some(user),
                    client_id: (by_client != Name::Absent).then_some(client_id),
                    address: None,
                    is_default: by_user == Name::Default || by_client == Name::Default,
                })
            })
        })
    }

    /// Resolves an address's connection rate quota.
    pub fn of_address(&self, address: IpAddr) -> Option<Allowance<'static>> {
        let address = Some(address.to_canonical());
        let own = self.addresses.get(&address);
        Some(Allowance {
            kind: Kind::Connection,
            limit: *own.or(self.addresses.get(&None))?,
            user: None,
            client_id: None,
            address,
            is_default: own.is_none(),
        })
    }
}
