//! A node with an authorizer, and clients of any name.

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

/// An operation on the resource of this name.
type Right = (Operation, ResourceType, &'static str);

/// The node's own calls are those of a super user. It has the topics `t` and `u`.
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

/// Has the coordinators of groups (0) or transactions (1) serve.
async fn coordinate(node: &TestNode, key_type: i8) {
    let find = FindCoordinatorRequest::default()
        .with_key_type(key_type)
        .with_key(text("any"));
    assert_eq!(node.call(3, &find).await.error_code, 0);
}

fn id_of(node: &TestNode, topic: &str) -> Uuid {
    node.context.node.image().topic(topic).unwrap().id
}

fn creation(user: &str, permission: Permission, (operation, resource, name): Right) -> AclCreation {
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
    async fn with(node: &'a TestNode, user: &str, rights: &[Right]) -> Self {
        let address = "10.1.2.3:4".parse().unwrap();
        let identity = Identity {
            principal: Principal::user(user),
            proof: Proof::Password,
        };
        let connection = Arc::new(ConnectionInfo::new(1, address, address, "PLAINTEXT".into()).of(identity));
        let client = Client { node, connection };
        client.is(Permission::Allow, rights).await;
        client
    }

    /// Makes rules for it.
    async fn is(&self, permission: Permission, rights: &[Right]) {
        let user = &self.connection.identity().principal.name;
        let creations = rights.iter().map(|right| creation(user, permission, *right)).collect();
        let answer = self
            .node
            .call(3, &CreateAclsRequest::default().with_creations(creations))
            .await;
        assert!(answer.results.iter().all(|result| result.error_code == 0), "{answer:?}");
    }

    async fn call<R: CodecRequest>(&self, version: i16, body: &R) -> R::Response {
        self.call_as(R::KEY, version, body).await
    }

    /// Sends a body under another API key, whose messages have the same layout.
    async fn call_as<R: CodecRequest>(&self, key: i16, version: i16, body: &R) -> R::Response {
        let mut request = request(key, version, body);
        request.connection = self.connection.clone();
        match self.node.settled(request).await {
            Outcome::Ready(response) => decode(response, version),
            other => panic!("API {key} has no answer in version {version}, but {other:?}"),
        }
    }
}

/// A message of the codec with these fields, and the defaults of the others.
macro_rules! message {
    ($kind:ty { $($field:ident: $value:expr),* $(,)? }) => {{
        let mut message = <$kind>::default();
        $(message.$field = $value;)*
        message
    }};
}
use message;
