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
    /// The key of the API whose permissions apply.
    key: i16,
    is_audited: bool,
}

impl Context {
    #[inline]
    pub(in crate::api) fn authorizer<'a>(&'a self, request: &'a Request) -> Authorizer<'a> {
        self.authorizer_for(&request.connection, request.header.api)
    }

    /// An authorizer for work that outlives its request.
    #[inline]
    pub(in crate::api) fn authorizer_for<'a>(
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
    #[inline]
    pub(in crate::api) fn is_enabled(self) -> bool {
        self.context.access.is_on()
    }

    /// Disables audit logging of denials, for repeated checks and for resources that the client did not name.
    pub(in crate::api) fn unaudited(self) -> Self {
        Authorizer {
            is_audited: false,
            ..self
        }
    }

    /// Applies another API's permissions, for a part of the request that does that API's work.
    pub(in crate::api) fn with_permissions_of(self, api: ApiKey) -> Self {
        Authorizer {
            key: api as i16,
            ..self
        }
    }

    #[inline]
    pub(in crate::api) fn check_topic(self, name: &str) -> Result<(), ResponseError> {
        self.check(ResourceType::Topic, name)?;
        let reads_log = self.is_enabled() && [ApiKey::Fetch as i16, ApiKey::ShareFetch as i16].contains(&self.key);
        let source = reads_log.then(|| weir_config::view::source_in_view_log(&self.context.node.image(), name));
        source
            .flatten()
            .map_or(Ok(()), |source| self.check(ResourceType::Topic, &source))
    }

    /// An id that is not in the metadata gets UNKNOWN_TOPIC_ID, even if its partitions are open.
    #[inline]
    pub(in crate::api) fn check_topic_by_key(self, key: TopicKey<'_>) -> Result<(), ResponseError> {
        match key {
            _ if !self.is_enabled() => Ok(()),
            TopicKey::Name(name) => self.check_topic(name),
            TopicKey::Id(id) => {
                let image = self.context.node.image();
                self.check_topic(&image.topic_by_id(id).ok_or(ResponseError::UnknownTopicId)?.name)
            }
        }
    }

    /// Whether [`Self::check_topic`] passes. A denial is not audited, because the topic is only omitted from a result.
    pub(in crate::api) fn allows_topic(self, name: &str) -> bool {
        self.unaudited().check_topic(name).is_ok()
    }

    /// Checks each topic, and stops at the first denial.
    pub(in crate::api) fn check_topics<'n>(
        self,
        names: impl IntoIterator<Item = &'n str>,
    ) -> Result<(), ResponseError> {
        names
            .into_iter()
            .take_while(|_| self.is_enabled())
            .try_for_each(|name| self.check_topic(name))
    }

    /// Removes the denied items from `items`, and returns them with their errors.
    pub(in crate::api) fn take_denied<T>(
        self,
        items: &mut Vec<T>,
        check: impl Fn(Self, &T) -> Result<(), ResponseError>,
    ) -> Vec<(T, ResponseError)> {
        let mut denied = Vec::new();
        if self.is_enabled() {
            for item in std::mem::take(items) {
                match check(self, &item) {
                    Ok(()) => items.push(item),
                    Err(error) => denied.push((item, error)),
                }
            }
        }
        denied
    }

    /// Whether the client has the required permission on at least one topic.
    pub(in crate::api) fn allows_any_topic(self) -> bool {
        let needed = permissions::policy(self.key).and_then(|policy| policy.required_operation(ResourceType::Topic));
        needed.is_some_and(|it| self.context.access.may_some(self.connection, it, ResourceType::Topic))
    }

    pub(in crate::api) fn check_group(self, id: &str) -> Result<(), ResponseError> {
        self.check(ResourceType::Group, id)
    }

    pub(in crate::api) fn check_transactional_id(self, id: &str) -> Result<(), ResponseError> {
        self.check(ResourceType::TransactionalId, id)
    }

    /// Checks access to a delegation token owner, such as `User:alice`.
    pub(in crate::api) fn check_user(self, principal: &str) -> Result<(), ResponseError> {
        self.check(ResourceType::User, principal)
    }

    pub(in crate::api) fn check_delegation_token(self, id: &str) -> Result<(), ResponseError> {
        self.check(ResourceType::DelegationToken, id)
    }

    pub(in crate::api) fn check_cluster(self) -> Result<(), ResponseError> {
        self.check(ResourceType::Cluster, CLUSTER)
    }

    /// Checks a resource of the config APIs. Unknown resource types pass, because the handlers reject them.
    pub(in crate::api) fn check_config_resource(self, kind: i8, name: &str) -> Result<(), ResponseError> {
        match Configured::from_code(kind) {
            Some(Configured::Topic) => self.check_topic(name),
            Some(Configured::Group) => self.check_group(name),
            None if kind != BROKER_LOGGER => Ok(()),
            _ => self.check_cluster(),
        }
    }

    /// Checks a change to a resource's settings. The broker writes dead letters with its own privileges, so a client
    /// that sets a group's dead-letter topic needs Write on that topic.
    pub(in crate::api) fn check_config_change<'n>(
        self,
        (kind, name): (i8, &str),
        settings: impl Iterator<Item = (&'n str, Option<&'n str>)>,
    ) -> Result<(), ResponseError> {
        self.check_config_resource(kind, name)?;
        if kind == Configured::Link.code() {
            // A link copies topics, offsets and ACLs from its source with the broker's privileges.
            self.with_permissions_of(ApiKey::CreateAcls).check_cluster()?;
        }
        let dead_letters = settings.filter(|(name, _)| kind == Configured::Group.code() && *name == DEAD_LETTER_TOPIC);
        let topics = dead_letters.filter_map(|(_, topic)| Some(topic?.trim()).filter(|topic| !topic.is_empty()));
        self.with_permissions_of(ApiKey::Produce).check_topics(topics)
    }

    /// The `authorized_operations` bit mask for a resource.
    pub(in crate::api) fn authorized_operations(self, resource: ResourceType, name: &str) -> i32 {
        self.context.access.operations(self.connection, resource, name)
    }

    /// The authorized operations on the cluster; none without Describe.
    pub(in crate::api) fn cluster_operations(self) -> i32 {
        let described = self.with_permissions_of(ApiKey::DescribeCluster).check_cluster();
        described.map_or(0, |()| self.authorized_operations(ResourceType::Cluster, CLUSTER))
    }

    #[inline]
    fn check(self, resource: ResourceType, name: &str) -> Result<(), ResponseError> {
        if !self.is_enabled() || self.allows(resource, name) {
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
        let Some((policy, needed)) =
            permissions::policy(self.key).and_then(|policy| Some((policy, policy.required_operation(resource)?)))
        else {
            return false;
        };
        let on_cluster = |operation: Operation| access.may(connection, operation, ResourceType::Cluster, CLUSTER);
        policy.or_on_cluster.is_some_and(on_cluster)
            || match self.is_audited {
                true => access.allows_in(Some(self.api.name), connection, (needed, resource), name),
                false => access.may(connection, needed, resource, name),
            }
    }
}

/// The message for an [`Authorizer`] error, for responses that carry one.
pub(in crate::api) fn denial_message(error: ResponseError) -> StrBytes {
    StrBytes::from_static_str(match error {
        ResponseError::TopicAuthorizationFailed => "Topic authorization failed.",
        ResponseError::GroupAuthorizationFailed => "Group authorization failed.",
        ResponseError::ClusterAuthorizationFailed => "Cluster authorization failed.",
        _ => "Authorization failed.",
    })
}
