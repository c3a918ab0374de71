use std::time::{Duration, Instant};

use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, FindCoordinatorRequest};

use super::{REVOCATION_RESPONSE_DELAY, changes_subscription};
use crate::api::test_node::{TestNode, name, text};

fn heartbeat(epoch: i32, topics: Option<&[&str]>) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text("g").into())
        .with_member_id(text("m"))
        .with_member_epoch(epoch)
        .with_subscribed_topic_names(topics.map(|topics| topics.iter().copied().map(name).collect()))
}

fn full_heartbeat(request: ConsumerGroupHeartbeatRequest) -> ConsumerGroupHeartbeatRequest {
    request
        .with_rebalance_timeout_ms(60_000)
        .with_topic_partitions(Some(Vec::new()))
}

#[tokio::test]
async fn delays_revocation_after_subscription_change() {
    let node = TestNode::start(&[("offsets.topic.num.partitions", "1")]);
    for topic in ["a", "b"] {
        node.create_topic(topic, 1, &[]).await;
    }
    node.call(1, &FindCoordinatorRequest::default().with_key(text("g")))
        .await;
    let limit = Instant::now() + Duration::from_secs(60);
    let joined = loop {
        let response = node.call(1, &full_heartbeat(heartbeat(0, Some(&["a", "b"])))).await;
        if response.error_code == 0 {
            break response;
        }
        assert!(Instant::now() < limit, "{response:?}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    };
    assert_eq!(joined.assignment.unwrap().topic_partitions.len(), 2);

    let sent = Instant::now();
    let response = node.call(1, &heartbeat(joined.member_epoch, Some(&["a"]))).await;
    assert_eq!(response.assignment.unwrap().topic_partitions.len(), 1);
    // A lower bound holds however slow the machine is.
    assert!(sent.elapsed() >= REVOCATION_RESPONSE_DELAY);
}

#[test]
fn only_subscription_changes_qualify_for_revocation_delay() {
    assert!(changes_subscription(&heartbeat(3, Some(&["a"]))));
    assert!(changes_subscription(
        &heartbeat(3, None).with_subscribed_topic_regex(Some(text("a.*")))
    ));
    let joining = full_heartbeat(heartbeat(0, Some(&["a"])));
    let recovering = full_heartbeat(heartbeat(3, Some(&["a"])));
    let acknowledging = heartbeat(3, None).with_topic_partitions(Some(Vec::new()));
    for request in [
        joining,
        recovering,
        acknowledging,
        heartbeat(3, None),
        heartbeat(-1, None),
    ] {
        assert!(!changes_subscription(&request), "{request:?}");
    }
}
