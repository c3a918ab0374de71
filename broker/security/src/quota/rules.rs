//! Which quota holds for whom.
//!
//! The first of these that has one decides, for each kind by itself: the user, the default user, no user; and within each of them the
//! client id, the default client id, no client id. Who is not told apart by the rule that decides shares its quota.

use std::collections::HashMap;
use std::net::IpAddr;

/// The types of entities, as the protocol names them.
pub const USER: &str = "user";
/// See [`USER`].
pub const CLIENT_ID: &str = "client-id";
/// See [`USER`].
pub const IP: &str = "ip";

/// What a quota limits. Each is per second and broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Kind {
    /// Bytes written.
    Produce,
    /// Bytes read.
    Consume,
    /// Hundredths of a second that a thread works.
    Request,
    /// Partitions made or deleted.
    Mutation,
    /// New connections of an address.
    Connection,
}

impl Kind {
    /// All, in the order of their numbers.
    pub const ALL: [Kind; 5] = [
        Kind::Produce,
        Kind::Consume,
        Kind::Request,
        Kind::Mutation,
        Kind::Connection,
    ];

    /// Kafka's name.
    pub fn key(self) -> &'static str {
        match self {
            Kind::Produce => "producer_byte_rate",
            Kind::Consume => "consumer_byte_rate",
            Kind::Request => "request_percentage",
            Kind::Mutation => "controller_mutation_rate",
            Kind::Connection => "connection_creation_rate",
        }
    }

    /// The one of this name.
    pub fn of_key(key: &str) -> Option<Kind> {
        Kind::ALL.into_iter().find(|kind| kind.key() == key)
    }

    /// Why a value cannot be such a quota.
    pub fn check(self, value: f64) -> Result<(), String> {
        let key = self.key();
        let most_whole = match self {
            Kind::Produce | Kind::Consume => Some(i64::MAX as f64),
            Kind::Connection => Some(i32::MAX.into()),
            Kind::Request | Kind::Mutation => None,
        };
        match most_whole {
            _ if value.is_nan() || value <= 0.0 => {
                Err(format!("{key} must be greater than 0: to disable a quota, remove it."))
            }
            _ if value > most_whole.unwrap_or(f64::MAX) => Err(format!("{key} is too large.")),
            Some(_) if value.fract() > 1e-6 || value < 1.0 => Err(format!("{key} must be an integer.")),
            _ => Ok(()),
        }
    }
}

/// How an entity speaks of users, or of client ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Name<'a> {
    /// Of this one.
    Is(&'a str),
    /// Of each that has no quota of its own.
    Default,
    /// Not at all.
    Absent,
}

/// Whom a quota is set for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Entity<'a> {
    /// Clients, by user and client id.
    Client(Name<'a>, Name<'a>),
    /// An address; `None` is each that has no quota of its own.
    Address(Option<IpAddr>),
}

impl<'a> Entity<'a> {
    /// Of the protocol's pairs of type and name, where no name is the default; or why they make none.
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

    /// Whether it can have a quota of this kind.
    pub fn can_have(self, kind: Kind) -> bool {
        matches!(self, Entity::Address(_)) == (kind == Kind::Connection)
    }
}

/// The quota that holds for somebody, and what tells them from others who have the same.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Allowance<'a> {
    /// What it limits.
    pub kind: Kind,
    /// So much a second.
    pub limit: f64,
    /// The user, where each has it by itself.
    pub user: Option<&'a str>,
    /// The same of the client id.
    pub client_id: Option<&'a str>,
    /// The same of the address.
    pub address: Option<IpAddr>,
    /// Whether it is a default, which any number of clients may have.
    pub is_default: bool,
}

/// Limits by the number of their kind.
type Limits = [Option<f64>; Kind::ALL.len()];

/// Something for each way to speak of a name.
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

    /// What is for this name, the strongest first.
    fn of<'a>(&self, name: &'a str) -> impl Iterator<Item = (Name<'a>, &T)> {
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
    /// Sets a quota that the entity can have.
    pub fn set(&mut self, entity: Entity<'_>, kind: Kind, limit: f64) {
        assert!(entity.can_have(kind) && limit > 0.0, "quotas are checked before");
        match entity {
            Entity::Client(user, client_id) => self.clients.entry(user).entry(client_id)[kind as usize] = Some(limit),
            Entity::Address(address) => _ = self.addresses.insert(address, limit),
        }
    }

    /// The quota of a client. One without an id has the empty one, for which the defaults hold.
    pub fn of_client<'a>(&self, kind: Kind, user: &'a str, client_id: &'a str) -> Option<Allowance<'a>> {
        self.clients.of(user).find_map(|(by_user, clients)| {
            clients.of(client_id).find_map(|(by_client, limits)| {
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

    /// The quota of an address.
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
