//! Connections that share a thread.

use super::*;

#[tokio::test]
async fn busy_connection_lets_a_waiting_one_run_after_each_time_slice() {
    for workers in [Workers::start(1), Workers::start_replaceable(1)] {
        let fixture = start_on(workers.unwrap(), Limits::default(), ConnectionQuotas::default()).await;
        let (mut busy, mut other) = (fixture.connect().await, fixture.connect().await);
        fixture.wait_until(|fixture| fixture.server.connections() == 2).await;
        busy.send(&frame(1, b"Z").repeat(200)).await;
        fixture.wait_until(|fixture| fixture.called() > 0).await;
        for _ in 0..5 {
            other.send(&frame(2, b"N")).await;
            let sent_at = fixture.called();
            let served_at = usize::from_be_bytes(other.receive().await.1.try_into().unwrap());
            assert!(
                served_at <= sent_at + 10,
                "sent at call {sent_at}, served at {served_at}"
            );
        }
    }
}
