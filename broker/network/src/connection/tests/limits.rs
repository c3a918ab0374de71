//! Behaviour at each connection limit.

use std::time::Duration;

use super::*;

fn limits() -> Limits {
    Limits::default()
}

#[tokio::test]
async fn pipelining_is_bounded() {
    let limits = Limits {
        max_pipelined: 3,
        ..limits()
    };
    let fixture = start(limits, ConnectionQuotas::default()).await;
    let mut client = fixture.connect().await;
    for i in 0..5 {
        client.send(&frame(i, b"L")).await;
    }
    fixture.wait_until(|fixture| fixture.called() == 3).await;
    client.assert_no_response().await;
    assert_eq!(fixture.called(), 3);
    assert_eq!(fixture.metrics.limits.get(Limit::MaxPipelinedRequests), 1);
    fixture.service.gate.add_permits(5);
    for i in 0..5 {
        assert_eq!(client.receive().await.0, i);
    }
}

#[tokio::test]
async fn slow_reader_gets_backpressure() {
    let limits = Limits {
        max_connection_response_bytes: 4 << 20,
        ..limits()
    };
    let fixture = start(limits, ConnectionQuotas::default()).await;
    let mut client = fixture.connect().await;
    let count = 200;
    let all: Vec<u8> = (0..count).flat_map(|i| frame(i, b"B")).collect();
    client.send(&all).await;
    fixture.wait_until(|fixture| fixture.called() > 0).await;
    tokio::time::sleep(QUIET_PERIOD).await;
    // The socket buffers plus the limit hold far less than 200 MB.
    assert!(
        fixture.called() < 40,
        "{} responses of a megabyte each were made",
        fixture.called()
    );
    for i in 0..count {
        let (correlation_id, body) = client.receive().await;
        assert_eq!((correlation_id, body.len()), (i, 1 << 20));
    }
}

#[tokio::test]
async fn detects_disconnect_while_reading_is_paused() {
    let limits = Limits {
        max_pipelined: 3,
        frame_timeout: Duration::from_millis(300),
        ..limits()
    };
    let fixture = start(limits, ConnectionQuotas::default()).await;
    let mut client = fixture.connect().await;
    for i in 0..5 {
        client.send(&frame(i, b"L")).await;
    }
    fixture.wait_until(|fixture| fixture.called() == 3).await;
    drop(client);
    fixture.wait_until(|fixture| fixture.server.connections() == 0).await;
    // Produces sent before a half-close are still dispatched.
    let mut producer = fixture.connect().await;
    for i in 0..5 {
        producer.send(&frame_of(0, 3, i, b"L")).await;
    }
    fixture.wait_until(|fixture| fixture.called() == 6).await;
    producer.stream.shutdown().await.unwrap();
    tokio::time::sleep(QUIET_PERIOD).await;
    fixture.service.gate.add_permits(5);
    fixture.wait_until(|fixture| fixture.called() == 8).await;
}

#[tokio::test]
async fn frame_times_out_if_client_does_not_read_responses() {
    let limits = Limits {
        max_connection_response_bytes: 1 << 20,
        frame_timeout: Duration::from_millis(300),
        ..limits()
    };
    let fixture = start(limits, ConnectionQuotas::default()).await;
    let mut client = fixture.connect().await;
    let mut sent = 0;
    for i in 0..30 {
        let large = frame_of(0, 3, i, &[&b"L"[..], &vec![0; 1 << 20]].concat());
        client.send(&large).await;
        sent += large.len();
    }
    client.send(&frame_of(0, 3, 99, &vec![b'x'; 300_000])[..100_000]).await;
    sent += 100_000;
    // Wait until the last frame has started, because unsent responses will pause reading.
    let bytes_in = |fixture: &Fixture| fixture.metrics.network.count("weir_network_received_bytes_total");
    fixture
        .wait_until(|fixture| fixture.called() == 30 && bytes_in(fixture) == sent as u64)
        .await;
    // Complete the responses, which the client never reads.
    fixture.service.gate.add_permits(30);
    fixture.wait_until(|fixture| fixture.server.connections() == 0).await;
    assert_eq!(fixture.metrics.limits.get(Limit::MaxConnectionResponseBytes), 1);
    assert_eq!(fixture.metrics.limits.get(Limit::FrameTimeoutMs), 1);
    fixture.until_request_memory_is_released().await;
}

#[tokio::test]
async fn idle_connections_are_closed() {
    let limits = Limits {
        idle_timeout: Some(Duration::from_secs(1)),
        ..limits()
    };
    let fixture = start(limits, ConnectionQuotas::default()).await;
    let mut idle = fixture.connect().await;
    let mut waiting = fixture.connect().await;
    idle.send(&frame(1, b"x")).await;
    idle.receive().await;
    waiting.send(&frame(1, b"L")).await;
    idle.assert_closed().await;
    tokio::time::sleep(Duration::from_millis(1500)).await;
    fixture.service.gate.add_permits(1);
    assert_eq!(waiting.receive().await.0, 1);
    assert_eq!(fixture.metrics.network.count("weir_connections_closed_idle_total"), 1);
    assert_eq!(fixture.metrics.limits.get(Limit::ConnectionsMaxIdleMs), 1);
}

#[tokio::test]
async fn incomplete_frame_times_out() {
    let limits = Limits {
        frame_timeout: Duration::from_millis(300),
        ..limits()
    };
    let fixture = start(limits, ConnectionQuotas::default()).await;
    let mut silent = fixture.connect().await;
    let mut partial = fixture.connect().await;
    let mut trailing_byte = fixture.connect().await;
    let mut fine = fixture.connect().await;
    fine.send(&frame(1, b"x")).await;
    fine.receive().await;
    partial.send(&frame(1, b"abc")[..5]).await;
    trailing_byte.send(&[&frame(1, b"abc")[..], b"\0"].concat()).await;
    trailing_byte.receive().await;
    partial.assert_closed().await;
    trailing_byte.assert_closed().await;
    // Only the idle timeout applies between frames and before the first.
    tokio::time::sleep(Duration::from_millis(400)).await;
    fine.send(&frame(2, b"x")).await;
    assert_eq!(fine.receive().await.0, 2);
    silent.send(&frame(3, b"x")).await;
    assert_eq!(silent.receive().await.0, 3);
    assert_eq!(fixture.metrics.network.count("weir_connections_closed_idle_total"), 2);
    assert_eq!(fixture.metrics.limits.get(Limit::FrameTimeoutMs), 2);
}

#[tokio::test]
async fn trickling_bytes_does_not_extend_frame_timeout() {
    let limits = Limits {
        frame_timeout: Duration::from_millis(300),
        ..limits()
    };
    let fixture = start(limits, ConnectionQuotas::default()).await;
    for len in [1000, 50_000, 10_000_000] {
        let mut client = fixture.connect().await;
        client.send(&frame_of(0, 3, 1, &vec![b'x'; len])[..500]).await;
        let started = std::time::Instant::now();
        // Each byte arrives well within the frame timeout.
        while started.elapsed() < TIMEOUT && client.stream.write_all(b"x").await.is_ok() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        assert!(started.elapsed() < TIMEOUT / 2, "{:?}", started.elapsed());
    }
}

#[tokio::test]
async fn connections_stay_open_without_idle_timeout() {
    let limits = Limits {
        idle_timeout: None,
        frame_timeout: Duration::from_millis(20),
        ..limits()
    };
    let fixture = start(limits, ConnectionQuotas::default()).await;
    let mut client = fixture.connect().await;
    tokio::time::sleep(QUIET_PERIOD).await;
    client.send(&frame(1, b"x")).await;
    client.receive().await;
    tokio::time::sleep(QUIET_PERIOD).await;
    client.send(&frame(2, b"x")).await;
    assert_eq!(client.receive().await.0, 2);
}

#[tokio::test]
async fn pending_small_requests_are_bounded_per_connection() {
    let fixture = start_default().await;
    let mut client = fixture.connect().await;
    let body = [&b"L"[..], &[0; 30_000]].concat();
    let (offset_commit, version) = (8, 2);
    for i in 0..10 {
        client.send(&frame_of(offset_commit, version, i, &body)).await;
    }
    fixture.wait_until(|fixture| fixture.called() == 3).await;
    client.assert_no_response().await;
    assert_eq!(fixture.called(), 3);
    fixture.service.gate.add_permits(10);
    for i in 0..10 {
        assert_eq!(client.receive().await.0, i);
    }
}

#[tokio::test]
async fn response_memory_is_bounded_across_slow_readers() {
    let limits = Limits {
        max_response_bytes: 6 << 20,
        ..limits()
    };
    let fixture = start(limits, ConnectionQuotas::default()).await;
    let all: Vec<u8> = (0..40).flat_map(|i| frame(i, b"B")).collect();
    let mut clients = Vec::new();
    for _ in 0..10 {
        let mut client = fixture.connect().await;
        client.send(&all).await;
        clients.push(client);
    }
    fixture.until_limit_is_reached(Limit::MaxResponseBytes).await;
    tokio::time::sleep(QUIET_PERIOD).await;
    // Each connection may exceed the limit by one response. Socket buffers may since have taken some bytes.
    let held = gauge(&fixture, "weir_responses_in_memory_bytes ");
    assert!((1..17 << 20).contains(&held), "{held} bytes are held");
    let mut other = fixture.connect_from("127.0.0.2").await;
    other.send(&frame(1, b"x")).await;
    assert_eq!(other.receive().await.0, 1);
    let read = clients.into_iter().map(|mut client| {
        tokio::spawn(async move {
            for i in 0..40 {
                assert_eq!(client.receive().await.0, i);
            }
        })
    });
    for read in read.collect::<Vec<_>>() {
        read.await.unwrap();
    }
    fixture
        .wait_until(|fixture| gauge(fixture, "weir_responses_in_memory_bytes ") == 0)
        .await;
}

#[tokio::test]
async fn closes_slow_reader_when_response_memory_is_full() {
    let limits = Limits {
        max_response_bytes: 2 << 20,
        frame_timeout: Duration::from_secs(3),
        ..limits()
    };
    let fixture = start(limits, ConnectionQuotas::default()).await;
    let all: Vec<u8> = (0..40).flat_map(|i| frame(i, b"B")).collect();
    let mut client = fixture.connect().await;
    client.send(&all).await;
    fixture
        .wait_until(|fixture| fixture.metrics.network.count("weir_connections_closed_idle_total") == 1)
        .await;
    fixture.wait_until(|fixture| fixture.server.connections() == 0).await;
}

#[tokio::test]
async fn enforces_per_ip_and_total_connection_limits() {
    let quotas = ConnectionQuotas {
        max_per_ip: 2,
        ..ConnectionQuotas::default()
    };
    let fixture = start(limits(), quotas).await;
    let (first, _second) = (fixture.connect().await, fixture.connect().await);
    fixture.connect().await.assert_closed().await;
    assert_eq!(
        fixture.metrics.network.count("weir_connections_refused_per_ip_total"),
        1
    );
    assert_eq!(fixture.metrics.limits.get(Limit::MaxConnectionsPerIp), 1);
    drop(first);
    fixture.wait_until(|fixture| fixture.server.connections() == 1).await;
    let mut third = fixture.connect().await;
    third.send(&frame(1, b"x")).await;
    third.receive().await;

    let overrides = [("127.0.0.1".parse().unwrap(), 1)].into();
    let quotas = ConnectionQuotas {
        per_ip_overrides: overrides,
        ..ConnectionQuotas::default()
    };
    let fixture = start(limits(), quotas).await;
    let _first = fixture.connect().await;
    fixture.connect().await.assert_closed().await;

    let quotas = ConnectionQuotas {
        max_connections: 1,
        ..ConnectionQuotas::default()
    };
    let fixture = start(limits(), quotas).await;
    let mut first = fixture.connect().await;
    first.send(&frame(1, b"x")).await;
    first.receive().await;
    let mut second = fixture.connect().await;
    second.send(&frame(2, b"x")).await;
    fixture.until_limit_is_reached(Limit::MaxConnections).await;
    second.assert_no_response().await;
    assert_eq!(fixture.metrics.limits.get(Limit::MaxConnections), 1);
    drop(first);
    assert_eq!(second.receive().await.0, 2);
    // Change the limits at runtime.
    let mut third = fixture.connect().await;
    third.send(&frame(3, b"x")).await;
    third.assert_no_response().await;
    fixture.server.set_quotas(ConnectionQuotas {
        max_per_ip: 2,
        ..ConnectionQuotas::default()
    });
    assert_eq!(third.receive().await.0, 3);
    fixture.connect().await.assert_closed().await;
}
