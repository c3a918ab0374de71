use base64::prelude::{BASE64_STANDARD, Engine};
use kafka_protocol::messages::CreateAclsRequest;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_delegation_token_request::CreatableRenewers;
use kafka_protocol::messages::describe_delegation_token_request::DescribeDelegationTokenOwner;
use kafka_protocol::protocol::Request as CodecRequest;
use security::acl::{Operation, Pattern, Permission, ResourceType};
use security::sasl::Server;
use security::{Identity, Properties};
use weir_network::connection::ConnectionInfo;

use super::*;
use crate::api::test_node::{TestNode, decode, request, text};
use crate::controller::decide::remove_expired_tokens;
use crate::users::credentials;

const KEY: (&str, &str) = ("delegation.token.secret.key", "key");
const DAY: i64 = 86_400_000;

struct Client<'a>(&'a TestNode, &'static str, Proof);

fn user<'a>(node: &'a TestNode, name: &'static str) -> Client<'a> {
    Client(node, name, Proof::Password)
}

impl Client<'_> {
    async fn call<R: CodecRequest>(&self, version: i16, body: &R) -> R::Response {
        let identity = Identity {
            principal: Principal::user(self.1),
            proof: self.2,
        };
        let (mut request, address) = (request(R::KEY, version, body), "127.0.0.1:1".parse().unwrap());
        request.connection = Arc::new(ConnectionInfo::new(1, address, address, "PLAINTEXT".into()).of(identity));
        match self.0.settled(request).await {
            Outcome::Ready(response) => decode(response, version),
            other => panic!("{other:?}"),
        }
    }

    /// `owner` is a user's name, or empty; `renewers` are principals.
    async fn create(&self, owner: &str, renewers: &[&str]) -> CreateDelegationTokenResponse {
        let renewer = |principal: &&str| {
            let (kind, name) = principal.split_once(':').unwrap();
            CreatableRenewers::default()
                .with_principal_type(text(kind))
                .with_principal_name(text(name))
        };
        let body = CreateDelegationTokenRequest::default()
            .with_owner_principal_type(Some(text("User")))
            .with_owner_principal_name(Some(text(owner)))
            .with_renewers(renewers.iter().map(renewer).collect());
        self.call(3, &body).await
    }

    async fn renew(&self, hmac: &Bytes, period_ms: i64) -> (i16, i64) {
        let body = RenewDelegationTokenRequest::default().with_hmac(hmac.clone());
        let answer = self.call(2, &body.with_renew_period_ms(period_ms)).await;
        (answer.error_code, answer.expiry_timestamp_ms)
    }

    async fn expire(&self, hmac: &Bytes, period_ms: i64) -> (i16, i64) {
        let body = ExpireDelegationTokenRequest::default().with_hmac(hmac.clone());
        let answer = self.call(2, &body.with_expiry_time_period_ms(period_ms)).await;
        (answer.error_code, answer.expiry_timestamp_ms)
    }

    /// The sorted owners of the tokens that this client can describe.
    async fn visible(&self, owners: Option<&[&str]>) -> Vec<String> {
        let owner = |name: &&str| {
            DescribeDelegationTokenOwner::default()
                .with_principal_type(text("User"))
                .with_principal_name(text(name))
        };
        let body =
            DescribeDelegationTokenRequest::default().with_owners(owners.map(|it| it.iter().map(owner).collect()));
        let tokens = self.call(3, &body).await.tokens;
        let mut owners: Vec<_> = tokens.iter().map(|it| it.principal_name.to_string()).collect();
        owners.sort();
        owners
    }
}

/// The user that the token authenticates at `now_ms`, if any.
fn login(node: &TestNode, token: &CreateDelegationTokenResponse, now_ms: i64) -> Option<String> {
    let stored = credentials(&node.context.node, &node.context.config.load());
    let server = Server::new(&Properties::default(), stored).unwrap();
    let login = server.check_password(&token.token_id, &BASE64_STANDARD.encode(&token.hmac), now_ms);
    login.ok().map(|it| it.identity.principal.name)
}

#[tokio::test]
async fn token_apis_require_non_token_authentication() {
    let (with_key, without) = (TestNode::start(&[KEY]), TestNode::start(&[]));
    for (client, code, unknown) in [
        (Client(&with_key, "ANONYMOUS", Proof::Nothing), 64, 64),
        (Client(&with_key, "alice", Proof::DelegationToken), 64, 64),
        (Client(&without, "alice", Proof::Password), 61, 61),
        (Client(&with_key, "alice", Proof::Certificate), 0, 62),
        (Client(&with_key, "alice", Proof::Bearer), 0, 62),
    ] {
        for version in 1..=3 {
            let created = client.call(version, &CreateDelegationTokenRequest::default()).await;
            assert_eq!((created.error_code, &*created.principal_name), (code, client.1));
            let all = DescribeDelegationTokenRequest::default().with_owners(None);
            let described = client.call(version, &all).await;
            assert_eq!(described.error_code, code);
            assert_eq!(described.tokens.iter().any(|it| it.hmac == created.hmac), code == 0);
        }
        for version in 1..=2 {
            let renewed = client.call(version, &RenewDelegationTokenRequest::default()).await;
            let expired = client.call(version, &ExpireDelegationTokenRequest::default()).await;
            assert_eq!((renewed.error_code, expired.error_code), (unknown, unknown));
        }
    }
}

#[tokio::test]
async fn only_owner_and_renewers_can_renew_or_expire() {
    let node = TestNode::start(&[KEY]);
    let (alice, bob, eve) = (user(&node, "alice"), user(&node, "bob"), user(&node, "eve"));
    assert_eq!(alice.create("", &["Group:bob"]).await.error_code, 67);
    let token = alice.create("", &["User:bob"]).await;
    let (issued, hmac) = (token.issue_timestamp_ms, &token.hmac);
    assert_eq!(
        (token.expiry_timestamp_ms, token.max_timestamp_ms),
        (issued + DAY, issued + 7 * DAY)
    );
    assert_eq!(login(&node, &token, issued + DAY).as_deref(), Some("alice"));
    assert_eq!(login(&node, &token, issued + DAY + 1), None);

    assert_eq!((eve.renew(hmac, 1).await.0, eve.expire(hmac, -1).await.0), (63, 63));
    let (code, until) = bob.renew(hmac, i64::MAX).await;
    assert!(code == 0 && (issued + DAY..issued + 2 * DAY).contains(&until));
    assert_eq!(bob.expire(hmac, i64::MAX).await, (0, issued + 7 * DAY));
    assert!(login(&node, &token, issued + 7 * DAY).is_some());

    let (code, ended) = alice.expire(hmac, -1).await;
    assert!(code == 0 && (issued..issued + DAY).contains(&ended));
    assert_eq!(login(&node, &token, issued), None);
    assert_eq!(alice.renew(hmac, 1).await.0, 62);
}

#[tokio::test]
async fn expired_token_cannot_be_renewed_and_is_removed() {
    let node = TestNode::start(&[KEY]);
    let token = user(&node, "alice").create("", &[]).await;
    let (image, config) = (node.context.node.image().clone(), token_config(&node.context).unwrap());
    let (end, alice) = (token.expiry_timestamp_ms, Principal::user("alice"));
    for change in [TokenChange::Renew(DAY), TokenChange::Expire(DAY)] {
        let at = |now_ms| change_token(&image, &config, (&token.token_id, &alice), change, now_ms).response;
        assert_eq!(
            (at(end), at(end + 1)),
            (Ok(end + DAY), Err(ResponseError::DelegationTokenExpired))
        );
    }
    let removed = |now_ms| remove_expired_tokens(&image, now_ms).records.len();
    assert_eq!((removed(end), removed(end + 1)), (0, 1));
}

#[tokio::test]
async fn acls_control_creating_and_describing_other_users_tokens() {
    let authorizer = (
        "authorizer.class.name",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    );
    let node = TestNode::start(&[KEY, authorizer, ("super.users", "User:ANONYMOUS")]);
    let allow = async |user: &str, operation: Operation, resource: ResourceType, name: &str| {
        let rule = AclCreation::default()
            .with_resource_type(resource.code())
            .with_resource_name(text(name))
            .with_resource_pattern_type(Pattern::Literal.code())
            .with_principal(text(&format!("User:{user}")))
            .with_host(text("*"))
            .with_operation(operation.code())
            .with_permission_type(Permission::Allow.code());
        let answer = node
            .call(3, &CreateAclsRequest::default().with_creations(vec![rule]))
            .await;
        assert_eq!(answer.results[0].error_code, 0);
    };
    let (scheduler, eve) = (user(&node, "scheduler"), user(&node, "eve"));
    let own = user(&node, "bob").create("bob", &["User:carol"]).await;
    assert_eq!(scheduler.create("alice", &[]).await.error_code, 65);
    allow("scheduler", Operation::CreateTokens, ResourceType::User, "User:alice").await;
    let token = scheduler.create("alice", &[]).await;
    assert_eq!(login(&node, &token, token.issue_timestamp_ms).as_deref(), Some("alice"));
    assert_eq!(scheduler.create("bob", &[]).await.error_code, 65);

    for (name, sees) in [
        ("scheduler", "alice"),
        ("alice", "alice"),
        ("bob", "bob"),
        ("carol", "bob"),
    ] {
        assert_eq!(user(&node, name).visible(None).await, [sees]);
    }
    assert!(eve.visible(None).await.is_empty() && eve.visible(Some(&["bob"])).await.is_empty());
    allow("eve", Operation::Describe, ResourceType::DelegationToken, &own.token_id).await;
    assert_eq!(eve.visible(None).await, ["bob"]);
    allow("eve", Operation::DescribeTokens, ResourceType::User, "User:alice").await;
    assert_eq!(eve.visible(None).await, ["alice", "bob"]);
    assert_eq!(eve.visible(Some(&["carol"])).await, ["bob"]);
    assert!(eve.visible(Some(&[])).await.is_empty());
}

#[tokio::test]
async fn enforces_token_size_total_and_per_user_limits() {
    let node = TestNode::start(&[KEY, ("weir.max.delegation.tokens", "3")]);
    let long = format!("User:{}", "x".repeat(2048));
    assert_eq!(user(&node, "a").create("", &[&long]).await.error_code, 44);
    for (name, code) in [("a", 0), ("a", 0), ("a", 44), ("b", 0), ("c", 44)] {
        assert_eq!(user(&node, name).create("", &[]).await.error_code, code);
    }
}
