//! The per-resource ACL checks that handlers make. If authorization is disabled, each check is a single branch.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::StrBytes;
use node::TopicKey;
use node::metadata::image::ResourceType as Configured;
use security::acl::{CLUSTER, Operation, ResourceType};
use weir_coordinator::share::DEAD_LETTER_TOPIC;
use weir_network::connection::{ConnectionInfo, Request};
use weir_wire::ApiSpec;

use super::permissions;
use crate::api::Context;
use crate::controller::describe::BROKER_LOGGER;

/// Checks that a request's client has the permission that its API requires on a resource.
#[derive(Clone, Copy)]
pub(in crate::api) struct Authorizer<'a> {
    context: &'a Context,
    connection: &'a ConnectionInfo,
    api: &'static ApiSpec,
    /// Whose row counts.
    key: i16,
    is_audited: bool,
}

impl Context {
    pub(in crate::api) fn gate<'a>(&'a self, request: &'a Request) -> Authorizer<'a> {
        self.authorizer(request)
    }

    pub(in crate::api) fn gate_on<'a>(&'a self, on: &'a ConnectionInfo, api: &'static ApiSpec) -> Authorizer<'a> {
        self.authorizer_on(on, api)
    }

    /// The authorizer for a request.
    #[inline]
    pub(in crate::api) fn authorizer<'a>(&'a self, request: &'a Request) -> Authorizer<'a> {
        self.authorizer_on(&request.connection, request.header.api)
    }

    /// The same, where the request is not kept.
    #[inline]
    pub(in crate::api) fn authorizer_on<'a>(
        &'a self,
        connection: &'a ConnectionInfo,
        api: &'static ApiSpec,
    ) -> Authorizer<'a> {
        Authorizer {
            context: self,
            connection,
            api,
            key: api.key,
            is_audited: true,
        }
    }
}

impl Authorizer<'_> {
    /// Whether anything can be refused.
    #[inline]
    pub(in crate::api) fn is_on(self) -> bool {
        self.context.access.is_on()
    }

    /// For what the client has not named, or what is asked again: a refusal is not for the audit log.
    pub(in crate::api) fn quiet(self) -> Self {
        Authorizer {
            is_audited: false,
            ..self
        }
    }

    /// For a part of the request that does what another API does.
    pub(in crate::api) fn as_for(self, api: ApiKey) -> Self {
        Authorizer {
            key: api as i16,
            ..self
        }
    }

    #[inline]
    pub(in crate::api) fn topic(self, name: &str) -> Result<(), ResponseError> {
        self.check(ResourceType::Topic, name)
    }

    /// An id that the metadata lacks is refused as unknown, even where its partitions are open already, or still.
    #[inline]
    pub(in crate::api) fn topic_by(self, key: TopicKey<'_>) -> Result<(), ResponseError> {
        match key {
            _ if !self.is_on() => Ok(()),
            TopicKey::Name(name) => self.topic(name),
            TopicKey::Id(id) => {
                let image = self.context.node.image();
                self.topic(&image.topic_by_id(id).ok_or(ResponseError::UnknownTopicId)?.name)
            }
        }
    }

    /// All of them, up to the first that is refused.
    pub(in crate::api) fn topics<'n>(self, names: impl IntoIterator<Item = &'n str>) -> Result<(), ResponseError> {
        names
            .into_iter()
            .take_while(|_| self.is_on())
            .try_for_each(|name| self.topic(name))
    }

    /// Takes out of a request's list what is refused, with the error of each.
    pub(in crate::api) fn take_refused<T>(
        self,
        items: &mut Vec<T>,
        check: impl Fn(Self, &T) -> Result<(), ResponseError>,
    ) -> Vec<(T, ResponseError)> {
        let mut refused = Vec::new();
        if self.is_on() {
            for item in std::mem::take(items) {
                match check(self, &item) {
                    Ok(()) => items.push(item),
                    Err(error) => refused.push((item, error)),
                }
            }
        }
        refused
    }

    /// Whether it has what is needed of any one topic.
    pub(in crate::api) fn has_some_topic(self) -> bool {
        let needed = permissions::row(self.key).and_then(|row| row.on(ResourceType::Topic));
        needed.is_some_and(|it| self.context.access.may_some(self.connection, it, ResourceType::Topic))
    }

    pub(in crate::api) fn group(self, id: &str) -> Result<(), ResponseError> {
        self.check(ResourceType::Group, id)
    }

    pub(in crate::api) fn transactional_id(self, id: &str) -> Result<(), ResponseError> {
        self.check(ResourceType::TransactionalId, id)
    }

    /// A user, as the owner of delegation tokens: `User:alice`.
    pub(in crate::api) fn user(self, principal: &str) -> Result<(), ResponseError> {
        self.check(ResourceType::User, principal)
    }

    pub(in crate::api) fn delegation_token(self, id: &str) -> Result<(), ResponseError> {
        self.check(ResourceType::DelegationToken, id)
    }

    pub(in crate::api) fn cluster(self) -> Result<(), ResponseError> {
        self.check(ResourceType::Cluster, CLUSTER)
    }

    /// A resource as the APIs of settings name it. One of an unknown type passes: they refuse it.
    pub(in crate::api) fn configured(self, kind: i8, name: &str) -> Result<(), ResponseError> {
        match Configured::from_code(kind) {
            Some(Configured::Topic) => self.topic(name),
            Some(Configured::Group) => self.group(name),
            None if kind != BROKER_LOGGER => Ok(()),
            _ => self.cluster(),
        }
    }

    /// The same, where it is to get these settings. The broker writes a group's dead letters by its own right: who says where has to
    /// have that right, too.
    pub(in crate::api) fn reconfigured<'n>(
        self,
        (kind, name): (i8, &str),
        settings: impl Iterator<Item = (&'n str, Option<&'n str>)>,
    ) -> Result<(), ResponseError> {
        self.configured(kind, name)?;
        if kind == Configured::Link.code() {
            // A link makes topics, commits offsets and makes access rules by the broker's right, as its source says.
            self.as_for(ApiKey::CreateAcls).cluster()?;
        }
        let of_letters = settings.filter(|(name, _)| kind == Configured::Group.code() && *name == DEAD_LETTER_TOPIC);
        let topics = of_letters.filter_map(|(_, topic)| Some(topic?.trim()).filter(|topic| !topic.is_empty()));
        self.as_for(ApiKey::Produce).topics(topics)
    }

    /// All that the client may do with a resource, for `authorized_operations`.
    pub(in crate::api) fn operations(self, resource: ResourceType, name: &str) -> i32 {
        self.context.access.operations(self.connection, resource, name)
    }

    /// The same of the cluster: nothing, for who may not describe it.
    pub(in crate::api) fn cluster_operations(self) -> i32 {
        let described = self.as_for(ApiKey::DescribeCluster).cluster();
        described.map_or(0, |()| self.operations(ResourceType::Cluster, CLUSTER))
    }

    #[inline]
    fn check(self, resource: ResourceType, name: &str) -> Result<(), ResponseError> {
        if !self.is_on() || self.allows(resource, name) {
            return Ok(());
        }
        Err(match resource {
            ResourceType::Topic => ResponseError::TopicAuthorizationFailed,
            ResourceType::Group => ResponseError::GroupAuthorizationFailed,
            ResourceType::Cluster => ResponseError::ClusterAuthorizationFailed,
            ResourceType::TransactionalId => ResponseError::TransactionalIdAuthorizationFailed,
            ResourceType::DelegationToken | ResourceType::User => ResponseError::DelegationTokenAuthorizationFailed,
        })
    }

    fn allows(self, resource: ResourceType, name: &str) -> bool {
        let (access, connection) = (&self.context.access, self.connection);
        let Some((row, needed)) = permissions::row(self.key).and_then(|row| Some((row, row.on(resource)?))) else {
            return false;
        };
        let on_cluster = |operation: Operation| access.may(connection, operation, ResourceType::Cluster, CLUSTER);
        row.or_on_cluster.is_some_and(on_cluster)
            || match self.is_audited {
                true => access.allows_in(Some(self.api.name), connection, (needed, resource), name),
                false => access.may(connection, needed, resource, name),
            }
    }
}

/// The message for an [`Authorizer`] error, for responses that carry one.
pub(in crate::api) fn words(error: ResponseError) -> StrBytes {
    StrBytes::from_static_str(match error {
        ResponseError::TopicAuthorizationFailed => "Topic authorization failed.",
        ResponseError::GroupAuthorizationFailed => "Group authorization failed.",
        ResponseError::ClusterAuthorizationFailed => "Cluster authorization failed.",
        _ => "Authorization failed.",
    })
}
