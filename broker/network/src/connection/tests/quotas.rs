//! Muting, connection creation rates and per-listener connection limits.

use std::time::Instant;

use security::quota::Windows;
use weir_config::quotas::{ListenerLimits, QuotaConfig};

use super::*;

#[tokio::test]
async fn muting_delays_next_request_without_frame_timeout() {
    let limits = Limits {
        frame_timeout: Duration::from_millis(500),
        ..Limits::default()
    };
    let fixture = start(limits, ConnectionQuotas::default()).await;
    let (mut client, started) = (fixture.connect().await, Instant::now());
    client.send(&[frame(1, b"M"), frame(2, b"x")].concat()).await;
    assert_eq!(client.receive().await.0, 1);
    assert_eq!(client.receive().await.0, 2);
    assert!(started.elapsed() >= Duration::from_secs(1));
}

fn listener_quotas(limits: ListenerLimits) -> ConnectionQuotas {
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
async fn full_listener_delays_next_connection() {
    let quotas = listener_quotas(ListenerLimits {
        max_connections: Some(1),
        max_creation_rate: None,
    });
    let fixture = start(Limits::default(), quotas).await;
    let mut first = fixture.connect().await;
    first.send(&frame(1, b"x")).await;
    first.receive().await;
    let mut second = fixture.connect().await;
    second.send(&frame(2, b"x")).await;
    second.assert_no_response().await;
    drop(first);
    assert_eq!(second.receive().await.0, 2);
}

#[tokio::test]
async fn connections_above_creation_rate_are_delayed() {
    let quotas = listener_quotas(ListenerLimits {
        max_connections: None,
        max_creation_rate: Some(1),
    });
    let fixture = start(Limits::default(), quotas).await;
    let started = Instant::now();
    for id in 0..2 {
        let mut client = fixture.connect().await;
        client.send(&frame(id, b"x")).await;
        assert_eq!(client.receive().await.0, id);
    }
    assert!(started.elapsed() >= Duration::from_millis(600));
    assert_eq!(fixture.metrics.limits.get(Limit::MaxConnectionCreationRate), 2);
}
