//! Connections that are muted, that come too fast, or are too many for their listener.

use std::time::Instant;

use security::quota::Windows;
use weir_config::quotas::{ListenerLimits, QuotaConfig};

use super::*;

#[tokio::test]
async fn a_muted_connection_is_answered_and_not_read_and_its_frame_is_not_late() {
    let limits = Limits {
        frame_timeout: Duration::from_millis(500),
        ..Limits::default()
    };
    let fixture = start(limits, ConnectionQuotas::default()).await;
    let (mut client, begun) = (fixture.connect().await, Instant::now());
    client.send(&[frame(1, b"M"), frame(2, b"x")].concat()).await;
    assert_eq!(client.receive().await.0, 1);
    assert_eq!(client.receive().await.0, 2);
    assert!(begun.elapsed() >= Duration::from_secs(1));
}

fn of_listener(limits: ListenerLimits) -> ConnectionQuotas {
    let arrivals = QuotaConfig {
        windows: Windows { count: 2, millis: 300 },
        listeners: [("plaintext".to_owned(), limits)].into(),
        ..QuotaConfig::default()
    };
    ConnectionQuotas {
        arrivals,
        ..ConnectionQuotas::default()
    }
}

#[tokio::test]
async fn a_listener_that_is_full_lets_the_next_one_wait() {
    let quotas = of_listener(ListenerLimits {
        max_connections: Some(1),
        max_creation_rate: None,
    });
    let fixture = start(Limits::default(), quotas).await;
    let mut first = fixture.connect().await;
    first.send(&frame(1, b"x")).await;
    first.receive().await;
    let mut second = fixture.connect().await;
    second.send(&frame(2, b"x")).await;
    second.nothing_comes().await;
    drop(first);
    assert_eq!(second.receive().await.0, 2);
}

#[tokio::test]
async fn connections_that_come_too_fast_wait_and_are_served() {
    let quotas = of_listener(ListenerLimits {
        max_connections: None,
        max_creation_rate: Some(1),
    });
    let fixture = start(Limits::default(), quotas).await;
    let begun = Instant::now();
    for id in 0..2 {
        let mut client = fixture.connect().await;
        client.send(&frame(id, b"x")).await;
        assert_eq!(client.receive().await.0, id);
    }
    assert!(begun.elapsed() >= Duration::from_millis(600));
    assert_eq!(fixture.metrics.limits.get(Limit::MaxConnectionCreationRate), 2);
}
