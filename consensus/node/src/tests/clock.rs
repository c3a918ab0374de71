//! The system clock jumps while the node is running.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use storage::disk::simulated::SimulatedDisk;

use super::append;
use crate::Clock;
use crate::fixture::TestNode;

const DAY_MS: i64 = 86_400_000;
/// Longer than a test node's retention check interval.
const INTERVAL_MS: u64 = 301_000;

#[derive(Debug)]
struct TestClock {
    wall_ms: AtomicI64,
    monotonic_ms: AtomicU64,
}

impl Clock for TestClock {
    fn wall_ms(&self) -> i64 {
        self.wall_ms.load(Ordering::Relaxed)
    }

    fn monotonic_ms(&self) -> u64 {
        self.monotonic_ms.load(Ordering::Relaxed)
    }
}

fn clock() -> Arc<TestClock> {
    Arc::new(TestClock {
        wall_ms: AtomicI64::new(1_700_000_000_000),
        monotonic_ms: AtomicU64::new(1_000),
    })
}

impl TestClock {
    fn advance(&self, ms: u64) {
        self.monotonic_ms.fetch_add(ms, Ordering::Relaxed);
        self.wall_ms.fetch_add(ms as i64, Ordering::Relaxed);
    }
}

#[tokio::test]
async fn retention_continues_after_backward_clock_jump() {
    let clock = clock();
    let node = TestNode::open_with_clock(SimulatedDisk::new(1), 0, clock.clone());
    // The records have timestamp 0.
    node.create_topic("t", 1, &[("retention.ms", "1000")]).await;
    append(&node, b"old").await;
    clock.wall_ms.fetch_sub(10 * DAY_MS, Ordering::Relaxed);
    let partition = node.node.topics().partition("t", 0).expect("the partition is open");
    let began = std::time::Instant::now();
    while partition.reader().start_offset() == 0 {
        assert!(began.elapsed().as_secs() < 60, "nothing expires");
        clock.monotonic_ms.fetch_add(INTERVAL_MS, Ordering::Relaxed);
        node.node.housekeep();
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    assert_eq!(partition.reader().start_offset(), 1);
}

#[tokio::test]
async fn expiry_clock_follows_forward_jump_only_after_delay() {
    let clock = clock();
    let node = TestNode::open_with_clock(SimulatedDisk::new(1), 0, clock.clone());
    let node = &node.node;
    let now = clock.wall_ms();
    clock.wall_ms.fetch_add(10 * DAY_MS, Ordering::Relaxed);
    assert_eq!(node.segments.stable_wall_ms(), now, "the jump may be temporary");
    clock.advance(INTERVAL_MS / 2);
    assert_eq!(node.segments.stable_wall_ms(), now + INTERVAL_MS as i64 / 2);
    clock.advance(INTERVAL_MS);
    assert_eq!(node.segments.stable_wall_ms(), clock.wall_ms());
}
