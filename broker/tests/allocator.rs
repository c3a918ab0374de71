//! The binary's allocator. The tests measure the whole process, so they have their own, and run one at a time.

#![cfg(target_os = "linux")]

#[path = "../src/allocator.rs"]
mod allocator;

use std::hint::black_box;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use allocator::Allocator;

const INTERVAL: Duration = Duration::from_millis(100);

#[global_allocator]
static ALLOCATOR: Allocator = Allocator {
    collection_interval: INTERVAL,
};

fn anonymous_mib() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").expect("Linux has this file");
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<usize>().ok());
    kib.expect("the file has this field") >> 10
}

/// Configures the process like a broker's. The other tests wait until the result is dropped.
fn set_up() -> MutexGuard<'static, ()> {
    static RUNNING: Mutex<()> = Mutex::new(());
    let guard = RUNNING.lock().unwrap_or_else(PoisonError::into_inner);
    Allocator::configure();
    rustix::thread::disable_transparent_huge_pages(true).expect("Linux has this option");
    guard
}

fn allocate_later() {
    std::thread::sleep(INTERVAL);
    black_box(vec![1_u8; 8 << 10]);
}

#[test]
fn thread_returns_the_memory_of_block_sizes_that_it_no_longer_uses() {
    let _running = set_up();
    let before = anonymous_mib();
    // About 3 MiB of each size, which leaves its page partly empty.
    let sizes = [96, 112, 128, 160, 192, 224, 256, 320, 384, 448].map(|kib: usize| kib << 10);
    let blocks = sizes.map(|size| vec![vec![1_u8; size]; (3 << 20) / size]);
    assert!(anonymous_mib() >= before + 20);
    std::thread::spawn(move || drop(black_box(blocks))).join().unwrap();

    allocate_later();
    let after = anonymous_mib();
    assert!(after <= before + 10, "{before} MiB grew to {after} MiB");
}

/// A thread's first allocation does not collect its heap.
fn allocate_later_without_collection() {
    std::thread::spawn(allocate_later).join().unwrap();
}

#[test]
fn freed_blocks_between_live_ones_return_to_the_os_when_the_heap_grows() {
    let _running = set_up();
    let mut blocks = vec![vec![1_u8; 1 << 20]; 64];
    let before = anonymous_mib();
    blocks.iter_mut().step_by(2).for_each(|block| *block = Vec::new());
    let grow = || [(); 12].map(|()| Vec::<u8>::with_capacity(8 << 20));
    let untouched = std::thread::spawn(grow).join().unwrap();
    allocate_later_without_collection();
    let after = anonymous_mib();
    drop(black_box((blocks, untouched)));
    allocate_later();
    assert!(after + 24 <= before, "freeing 32 of {before} MiB left {after} MiB");
}

#[test]
fn freed_request_buffers_stay_resident_until_a_collection() {
    let _running = set_up();
    let stay_resident = || {
        let buffers = black_box(vec![vec![1_u8; 1 << 20]; 32]);
        let before = anonymous_mib();
        drop(buffers);
        allocate_later_without_collection();
        let kept = anonymous_mib();
        allocate_later();
        kept + 8 >= before && anonymous_mib() + 24 <= before
    };
    // The threads of the test harness collect too.
    assert!((0..10).any(|_| stay_resident()));
}
