//! Fixtures: a node with an authorizer, and clients with arbitrary principals.

mod acls;
mod audited;
mod filtered;
mod matrix;

use std::sync::Arc;

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::{CreateAclsRequest, FindCoordinatorRequest};
use kafka_protocol::protocol::Request as CodecRequest;
use security::acl::{CLUSTER, Operation, Pattern, Permission, ResourceType};
use security::{Identity, Principal, Proof};
use uuid::Uuid;
use weir_network::connection::{ConnectionInfo, Outcome};

use crate::api::test_node::{TestNode, decode, request, text};

/// An operation on a named resource.
type Grant = (Operation, ResourceType, &'static str);

/// Starts a node with topics `t` and `u`. Calls made directly on it run as a super user.
async fn start(more: &[(&str, &str)]) -> TestNode {
    let own = [
        (
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ),
        ("super.users", "User:ANONYMOUS"),
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
        ("share.coordinator.state.topic.num.partitions", "1"),
        ("group.consumer.assignment.interval.ms", "0"),
    ];
    let node = TestNode::start(&[&own, more].concat());
    node.create_topic("t", 1, &[]).await;
    node.create_topic("u", 1, &[]).await;
    node
}

/// Starts the group (0) or transaction (1) coordinators.
async fn start_coordinators(node: &TestNode, key_type: i8) {
    let find = FindCoordinatorRequest::default()
        .with_key_type(key_type)
        .with_key(text("any"));
    assert_eq!(node.call(3, &find).await.error_code, 0);
}

fn id_of(node: &TestNode, topic: &str) -> Uuid {
    node.context.node.image().topic(topic).unwrap().id
}

fn creation(user: &str, permission: Permission, (operation, resource, name): Grant) -> AclCreation {
    AclCreation::default()
        .with_resource_type(resource.code())
        .with_resource_name(text(if resource == ResourceType::Cluster {
            CLUSTER
        } else {
            name
        }))
        .with_resource_pattern_type(Pattern::Literal.code())
        .with_principal(text(&format!("User:{user}")))
        .with_host(text("*"))
        .with_operation(operation.code())
        .with_permission_type(permission.code())
}

/// One connection of a user.
struct Client<'a> {
    node: &'a TestNode,
    connection: Arc<ConnectionInfo>,
}

impl<'a> Client<'a> {
    async fn new(node: &'a TestNode, user: &str, grants: &[Grant]) -> Self {
        let address = "10.1.2.3:4".parse().unwrap();
        let identity = Identity {
            principal: Principal::user(user),
            proof: Proof::Password,
        };
        let connection = Arc::new(ConnectionInfo::new(1, address, address, "PLAINTEXT".into()).of(identity));
        let client = Client { node, connection };
        client.add_acls(Permission::Allow, grants).await;
        client
    }

    async fn add_acls(&self, permission: Permission, grants: &[Grant]) {
        let user = &self.connection.identity().principal.name;
        let creations = grants.iter().map(|right| creation(user, permission, *right)).collect();
        let response = self
            .node
            .call(3, &CreateAclsRequest::default().with_creations(creations))
            .await;
        assert!(
            response.results.iter().all(|result| result.error_code == 0),
            "{response:?}"
        );
    }

    async fn call<R: CodecRequest>(&self, version: i16, body: &R) -> R::Response {
        let key = R::KEY;
        let mut request = request(key, version, body);
        request.connection = self.connection.clone();
        match self.node.settled(request).await {
            Outcome::Ready(response) => decode(response, version),
            other => panic!("API {key} version {version}: expected a response, got {other:?}"),
        }
    }
}

/// Builds a codec message with these fields and defaults for the rest.
macro_rules! message {
    ($kind:ty { $($field:ident: $value:expr),* $(,)? }) => {{
        let mut message = <$kind>::default();
        $(message.$field = $value;)*
        message
    }};
}
use message;
