use std::collections::BTreeMap;

use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use proptest::prelude::*;
use security::Properties;
use security::sasl::Server;

use super::*;
use crate::api::test_node::{TestNode, text};
use crate::users::credentials;

fn set(user: &str, mechanism: i8, iterations: i32) -> ScramCredentialUpsertion {
    ScramCredentialUpsertion::default()
        .with_name(text(user))
        .with_mechanism(mechanism)
        .with_iterations(iterations)
        .with_salt("salt".into())
        .with_salted_password("salted".into())
}

async fn alter(node: &TestNode, deleted: &[(&str, i8)], set: &[ScramCredentialUpsertion]) -> Vec<i16> {
    let deletion = |(user, mechanism): &(&str, i8)| {
        ScramCredentialDeletion::default()
            .with_name(text(user))
            .with_mechanism(*mechanism)
    };
    let request = AlterUserScramCredentialsRequest::default()
        .with_deletions(deleted.iter().map(deletion).collect())
        .with_upsertions(set.to_vec());
    node.call(0, &request)
        .await
        .results
        .iter()
        .map(|it| it.error_code)
        .collect()
}

/// Each user's name, error code, and mechanisms with their iterations.
async fn described(node: &TestNode, users: &[&str]) -> Vec<(String, i16, Vec<(i8, i32)>)> {
    let users = users.iter().map(|name| UserName::default().with_name(text(name)));
    let request = DescribeUserScramCredentialsRequest::default().with_users(Some(users.collect()));
    let results = node.call(0, &request).await.results.into_iter().map(|result| {
        let infos = result.credential_infos.iter().map(|it| (it.mechanism, it.iterations));
        (result.user.to_string(), result.error_code, infos.collect())
    });
    results.collect()
}

fn can_log_in(node: &TestNode, user: &str, password: &str) -> bool {
    let stored = credentials(&node.context.node, &node.context.config.load());
    let server = Server::new(&Properties::default(), stored).unwrap();
    server.check_password(user, password, 0).is_ok()
}

#[tokio::test]
async fn per_user_results_match_kafka() {
    let node = TestNode::start(&[]);
    assert_eq!(described(&node, &[]).await, []);
    let upsertions = [
        set("", 1, 4096),
        set("a", 1, 4096),
        set("b", 2, 16384),
        set("c", 3, 4096),
        set("d", 1, 4095),
        set("e", 1, 16385),
        set("f", 1, 4096),
        set("f", 2, 4096),
        set("g", 1, 4096).with_salted_password("".into()),
        set("h", 1, 4096).with_salt(vec![0; 1025].into()),
    ];
    assert_eq!(alter(&node, &[], &upsertions).await, [93, 0, 0, 33, 93, 93, 92, 93, 93]);
    assert_eq!(
        alter(&node, &[("a", 1), ("b", 1)], &[set("a", 2, 4096)]).await,
        [92, 91]
    );
    let (a, b) = (("a".into(), 0, vec![(1, 4096)]), ("b".into(), 0, vec![(2, 16384)]));
    assert_eq!(described(&node, &[]).await, [a.clone(), b]);
    let named = [a, ("b".into(), 92, vec![]), ("f".into(), 91, vec![])];
    assert_eq!(described(&node, &["f", "b", "a", "b"]).await, named);
}

#[tokio::test]
async fn setting_and_deleting_a_password_take_effect_immediately() {
    let node = TestNode::start(&[]);
    assert_eq!(
        alter(&node, &[], &[credential_of("a", "secret", Hash::Sha512, 4096)]).await,
        [0]
    );
    assert!(can_log_in(&node, "a", "secret") && !can_log_in(&node, "a", "other"));
    assert_eq!(alter(&node, &[("a", 2)], &[]).await, [0]);
    assert!(!can_log_in(&node, "a", "secret"));
}

#[tokio::test]
async fn first_user_is_created_only_if_none_exists() {
    let node = TestNode::start(&[]);
    for (user, password) in [("admin", "first"), ("admin", "second"), ("other", "third")] {
        node.context.add_first_users(&[(user, password)]).await.unwrap();
    }
    assert_eq!(
        described(&node, &[]).await,
        [("admin".into(), 0, vec![(1, 4096), (2, 4096)])]
    );
    assert!(can_log_in(&node, "admin", "first") && !can_log_in(&node, "admin", "second"));
}

#[tokio::test]
async fn the_initial_users_are_created_together_and_once() {
    let node = TestNode::start(&[("weir.initial.users", r#"a="1" b="2""#)]);
    crate::users::first::make(&node.context).await.unwrap();
    assert!(can_log_in(&node, "a", "1") && can_log_in(&node, "b", "2") && !can_log_in(&node, "a", "2"));
    assert_eq!(alter(&node, &[("a", 1)], &[]).await, [0]);
    assert_eq!(alter(&node, &[("a", 2)], &[]).await, [0]);
    assert_eq!(alter(&node, &[("b", 1)], &[]).await, [44]);
    crate::users::first::make(&node.context).await.unwrap();
    let left = [("b".into(), 0, vec![(1, 4096), (2, 4096)])];
    assert_eq!(described(&node, &[]).await, left);
}

#[tokio::test]
async fn last_user_cannot_be_deleted_while_admin_user_is_configured() {
    let node = TestNode::start(&[("weir.admin.user", "admin")]);
    node.context.add_first_users(&[("admin", "first")]).await.unwrap();
    assert_eq!(alter(&node, &[("admin", 1)], &[]).await, [44]);
    assert_eq!(alter(&node, &[], &[set("other", 1, 4096)]).await, [0]);
    assert_eq!(alter(&node, &[("admin", 1)], &[]).await, [0]);
    assert_eq!(alter(&node, &[("admin", 2), ("other", 1)], &[]).await, [0, 44]);
    assert_eq!(described(&node, &[]).await, [("other".into(), 0, vec![(1, 4096)])]);
}

#[tokio::test]
async fn rejects_password_of_a_disabled_mechanism() {
    let node = TestNode::start(&[]);
    node.context.add_first_users(&[("a", "old")]).await.unwrap();
    assert_eq!(
        alter(&node, &[], &[credential_of("a", "new", Hash::Sha512, 4096)]).await,
        [0]
    );
    let stored = credentials(&node.context.node, &node.context.config.load());
    let mechanisms = Properties::from_iter([("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-512")]);
    let server = Server::new(&mechanisms, stored).unwrap();
    assert_eq!(
        ["old", "new"].map(|it| server.check_password("a", it, 0).is_ok()),
        [false, true]
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]

    /// Each step deletes a credential, or sets it with these iterations.
    #[test]
    fn random_changes_match_a_model_with_user_limit(
        steps in prop::collection::vec(("[abc]", 1..=2_i8, prop::option::of(4096..5000)), 30),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let node = TestNode::start(&[("weir.max.users", "2")]);
            let mut model: BTreeMap<String, BTreeMap<i8, i32>> = BTreeMap::new();
            for (user, mechanism, iterations) in steps {
                let is_over = model.len() == 2 && !model.contains_key(&user);
                let own = model.entry(user.clone()).or_default();
                let (codes, expected) = match iterations {
                    Some(count) => {
                        own.extend((!is_over).then_some((mechanism, count)));
                        (alter(&node, &[], &[set(&user, mechanism, count)]).await, if is_over { 44 } else { 0 })
                    }
                    None => (alter(&node, &[(&user, mechanism)], &[]).await, own.remove(&mechanism).map_or(91, |_| 0)),
                };
                assert_eq!(codes, [expected]);
                model.retain(|_, own| !own.is_empty());
                let all = model.clone().into_iter().map(|(user, own)| (user, 0, own.into_iter().collect()));
                assert_eq!(described(&node, &[]).await, all.collect::<Vec<_>>());
            }
        });
    }
}
