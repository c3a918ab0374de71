//! The ACL APIs, and the authorizer's consistency with the metadata.

use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::*;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use security::acl::Operation::{Read, Write};
use security::acl::Permission::Allow;
use security::acl::ResourceType::Topic;
use weir_metrics::Limit;

use super::{Client, creation, message, start};
use crate::api::test_node::{TestNode, text};

pub(super) fn name_filter(name: Option<&str>) -> DeleteAclsFilter {
    message!(DeleteAclsFilter {
        resource_type_filter: 1,
        resource_name_filter: name.map(text),
        pattern_type_filter: 1,
        principal_filter: None,
        host_filter: None,
        operation: 1,
        permission_type: 1,
    })
}

pub(super) fn describe_all() -> DescribeAclsRequest {
    message!(DescribeAclsRequest {
        resource_type_filter: 1,
        resource_name_filter: None,
        pattern_type_filter: 1,
        principal_filter: None,
        host_filter: None,
        operation: 1,
        permission_type: 1,
    })
}

async fn count(node: &TestNode, version: i16) -> usize {
    node.call(version, &describe_all())
        .await
        .resources
        .iter()
        .map(|it| it.acls.len())
        .sum()
}

#[tokio::test]
async fn acls_are_deduplicated_limited_and_deleted() {
    let node = start(&[("weir.max.acls", "2")]).await;
    for version in 1..=3 {
        let rule = |name| creation("alice", Allow, (Read, Topic, name));
        let wrong = [
            rule(""),
            rule("a").with_operation(99),
            rule("a").with_host(text("10.0.0.0/33")),
        ];
        let creations = [&[rule("a"), rule("a"), rule("b"), rule("c")], &wrong[..]].concat();
        let resp = node
            .call(version, &message!(CreateAclsRequest { creations: creations }))
            .await;
        assert_eq!(
            resp.results.iter().map(|it| it.error_code).collect::<Vec<_>>(),
            [0, 0, 0, 44, 42, 42, 42]
        );
        assert_eq!(count(&node, version).await, 2);
        let filters = vec![
            name_filter(Some("a")),
            name_filter(None),
            name_filter(None).with_operation(99),
        ];
        let resp = node
            .call(version, &message!(DeleteAclsRequest { filters: filters }))
            .await;
        let results: Vec<_> = resp
            .filter_results
            .iter()
            .map(|it| (it.error_code, it.matching_acls.len()))
            .collect();
        assert_eq!(
            (results, count(&node, version).await),
            (vec![(0, 1), (0, 2), (42, 0)], 0)
        );
    }
    assert_eq!(node.context.limits.get(Limit::MaxAcls), 3);
}

#[tokio::test]
async fn authorizer_follows_acl_changes_and_survives_restart() {
    const NAMES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
    let seed = std::env::var("WEIR_SEED").map_or_else(|_| rand::random(), |seed| seed.parse().unwrap());
    println!("WEIR_SEED={seed}");
    let (node, mut random) = (start(&[]).await, StdRng::seed_from_u64(seed));
    let client = Client::new(&node, "alice", &[]).await;
    let connection = client.connection.clone();
    let allowed = |node: &TestNode| NAMES.map(|name| node.context.access.may(&connection, Write, Topic, name));
    let mut model = [false; NAMES.len()];
    for _ in 0..100 {
        let index = random.random_range(0..NAMES.len());
        model[index] = random.random();
        match model[index] {
            true => client.add_acls(Allow, &[(Write, Topic, NAMES[index])]).await,
            false => {
                _ = node
                    .call(
                        3,
                        &message!(DeleteAclsRequest {
                            filters: vec![name_filter(Some(NAMES[index]))]
                        }),
                    )
                    .await
            }
        }
        // Check only sometimes, so that the authorizer often applies several changes at once.
        if random.random_range(0..4) == 0 {
            assert_eq!(allowed(&node), model);
        }
    }
    let disk = node.disk.clone();
    drop(node);
    let older = [("authorizer.class.name", "kafka.security.authorizer.AclAuthorizer")];
    assert_eq!(allowed(&TestNode::restart(disk, &older)), model);
}

#[tokio::test]
async fn acl_apis_return_security_disabled_without_authorizer() {
    let node = TestNode::start(&[]);
    for version in 1..=3 {
        let described = node.call(version, &DescribeAclsRequest::default()).await;
        let created = node
            .call(
                version,
                &message!(CreateAclsRequest {
                    creations: vec![Default::default(); 2]
                }),
            )
            .await;
        let deleted = node
            .call(
                version,
                &message!(DeleteAclsRequest {
                    filters: vec![Default::default()]
                }),
            )
            .await;
        let codes: Vec<i16> = created.results.iter().map(|result| result.error_code).collect();
        assert_eq!(
            (described.error_code, codes, deleted.filter_results[0].error_code),
            (54, vec![54, 54], 54)
        );
        // Scripts match this text.
        assert!(described.error_message.unwrap().contains("No Authorizer is configured"));
    }
}
