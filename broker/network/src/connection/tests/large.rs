//! Responses that are large or slow to build.

use super::*;

#[tokio::test]
async fn large_responses_are_built_serially_and_block_later_requests() {
    let fixture = start_default().await;
    let mut clients = [fixture.connect().await, fixture.connect_from("127.0.0.2").await];
    for client in &mut clients {
        client.send(&frame(1, b"H")).await;
        client.send(&frame(2, b"behind")).await;
        client.send(&frame_of(0, 3, 3, b"a produce")).await;
    }
    let building = fixture.service.building.clone();
    fixture.wait_until(|_| building.0.load(SeqCst) == 1).await;
    tokio::time::sleep(QUIET_PERIOD).await;
    assert_eq!(fixture.called(), 2);
    // Small requests on other connections are still served.
    let mut other = fixture.connect().await;
    other.send(&frame(4, b"x")).await;
    assert_eq!(other.receive().await.0, 4);
    fixture.service.gate.add_permits(2);
    for client in &mut clients {
        for id in 1..=3 {
            assert_eq!(client.receive().await.0, id);
        }
    }
    assert_eq!(building.1.load(SeqCst), 1);
}

#[tokio::test]
async fn large_request_waits_only_if_its_response_may_be_large() {
    let fixture = start_default().await;
    let (metadata, offset_commit) = (3, 8);
    let large = vec![b'x'; 20_000];
    let mut first = fixture.connect().await;
    first.send(&frame(1, b"H")).await;
    fixture
        .wait_until(|fixture| fixture.service.building.0.load(SeqCst) == 1)
        .await;
    let mut second = fixture.connect().await;
    second.send(&frame_of(metadata, 1, 2, &large)).await;
    second.assert_no_response().await;
    assert_eq!(fixture.called(), 1);
    // An OffsetCommit response is no larger than its request, so it need not wait.
    let mut third = fixture.connect().await;
    third.send(&frame_of(offset_commit, 2, 3, &large)).await;
    assert_eq!(third.receive().await, (3, large.clone()));
    fixture.service.gate.add_permits(1);
    assert_eq!(second.receive().await, (2, large));
    assert_eq!(first.receive().await.0, 1);
}

#[tokio::test]
async fn disconnected_waiter_does_not_block_large_responses() {
    let fixture = start_default().await;
    let mut first = fixture.connect().await;
    first.send(&frame(1, b"H")).await;
    fixture
        .wait_until(|fixture| fixture.service.building.0.load(SeqCst) == 1)
        .await;
    for _ in 0..3 {
        let mut gone = fixture.connect().await;
        gone.send(&frame(1, b"H")).await;
    }
    let mut last = fixture.connect().await;
    last.send(&frame(1, b"H")).await;
    fixture.wait_until(|fixture| fixture.called() >= 2).await;
    fixture.service.gate.add_permits(5);
    assert_eq!(first.receive().await.0, 1);
    assert_eq!(last.receive().await.0, 1);
}
