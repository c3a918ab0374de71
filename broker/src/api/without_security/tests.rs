use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;

use super::*;
use crate::api::test_node::{TestNode, text};

#[tokio::test]
async fn tokens_are_refused_at_every_version() {
    let node = TestNode::start(&[]);
    for version in 1..=3 {
        let answer = node.call(version, &CreateDelegationTokenRequest::default()).await;
        assert_eq!((answer.error_code, &*answer.principal_name), (64, "ANONYMOUS"));
        let answer = node.call(version, &DescribeDelegationTokenRequest::default()).await;
        assert_eq!(answer.error_code, 64);
    }
    for version in 1..=2 {
        let renewed = node.call(version, &RenewDelegationTokenRequest::default()).await;
        let expired = node.call(version, &ExpireDelegationTokenRequest::default()).await;
        assert_eq!((renewed.error_code, expired.error_code), (64, 64));
    }
}

#[tokio::test]
async fn no_user_has_credentials() {
    let node = TestNode::start(&[]);
    let named = |names: &[&str]| {
        let users = names.iter().map(|name| UserName::default().with_name(text(name)));
        DescribeUserScramCredentialsRequest::default().with_users(Some(users.collect()))
    };
    let answer = node
        .call(0, &DescribeUserScramCredentialsRequest::default().with_users(None))
        .await;
    assert_eq!((answer.error_code, answer.results.len()), (0, 0));
    let answer = node.call(0, &named(&["b", "a", "b"])).await;
    let results = answer.results.iter().map(|it| (&*it.user, it.error_code));
    assert_eq!(results.collect::<Vec<_>>(), [("a", 91), ("b", 92)]);
}
