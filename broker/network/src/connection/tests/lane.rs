//! Produce requests that wait for a round, or behind one that does.

use super::*;

#[tokio::test]
async fn held_lane_delays_later_requests_until_it_is_appended_but_not_committed() {
    let fixture = start_default().await;
    // The lane is at the front of the queue, or behind a long poll.
    for first in [1, 0] {
        let (mut client, before) = (fixture.connect().await, fixture.called());
        let frames = [
            frame(0, b"L"),
            frame_of(0, 3, 1, b"R"),
            frame_of(0, 3, 2, b"T"),
            frame_of(0, 3, 3, b"now"),
        ];
        let frames = &frames[first..];
        let all = before + frames.len();
        client.send(&frames.concat()).await;
        fixture.wait_until(|fixture| fixture.called() >= all - 1).await;
        client.assert_no_response().await;
        assert_eq!(fixture.called(), all - 1);
        fixture.service.rounds.add_permits(1);
        fixture.wait_until(|fixture| fixture.called() == all).await;
        fixture.service.gate.add_permits(frames.len() - 1);
        for id in first..=3 {
            assert_eq!(client.receive().await.0, id as i32);
        }
    }
}
