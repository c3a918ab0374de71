//! Compares the memory that a view's state reports with what it allocates.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

use weir_view::{State, ViewRecord};

const KEYS: usize = 20_000;
/// What a group may take in all, less the most that the table's index takes for it.
const MAX_GROUP_BYTES: usize = 150 - 55;

struct CountingAllocator;

thread_local!(static HEAP: Cell<isize> = const { Cell::new(0) });

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

// SAFETY: both methods pass their arguments to the system's allocator, and the counter does not allocate.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        HEAP.set(HEAP.get() + layout.size() as isize);
        // SAFETY: the caller's contract is the same.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        HEAP.set(HEAP.get() - layout.size() as isize);
        // SAFETY: the caller's contract is the same.
        unsafe { System.dealloc(pointer, layout) }
    }
}

/// Adds and then deletes rows with this header, comparing reported and allocated memory. Returns the bytes per row.
fn check(is_aggregate: bool, header: &[u8]) -> usize {
    let mut state = State::new(is_aggregate, 7);
    let (empty, mut previous) = (HEAP.get(), usize::MAX);
    let apply = |state: &mut State, number: usize, value| {
        let key = format!("customer-{number:06}/2026-05-01T09:30:00Z");
        let (key, header) = (key.as_bytes(), Some(header));
        state.apply(ViewRecord { key, value, header }, 0).unwrap();
    };
    for number in 1..=KEYS {
        apply(&mut state, number, Some(&b"{}"[..]));
        if number >= KEYS / 2 && number.is_multiple_of(1_000) {
            let (real, reported) = ((HEAP.get() - empty) as usize, state.bytes());
            assert!(
                (98..=125).contains(&(reported * 100 / real)),
                "{number} keys: {reported} bytes reported, {real} allocated"
            );
            // The limit is checked between batches, so the memory must not jump.
            assert!(
                real * 100 / previous <= 120,
                "{number} keys: from {previous} to {real} bytes"
            );
            previous = real;
        }
    }
    let bytes_per_row = state.bytes() / KEYS;
    (1..=KEYS).for_each(|number| apply(&mut state, number, None));
    state.forget_tombstones(i64::MAX);
    assert_eq!(state.bytes(), 0);
    assert!(HEAP.get() - empty < 1_000);
    bytes_per_row
}

#[test]
fn reports_memory_of_latest_value_view() {
    check(false, &[0; 12]);
}

#[test]
fn reports_memory_of_aggregate_view() {
    for (window, max_bytes) in [("", 35), (r#""window_end_ms":1800000000000,"#, MAX_GROUP_BYTES)] {
        let header = format!(r#"{{{window}"count":1,"measures":[{{"n":1,"integers":450}}]}}"#);
        let bytes = check(true, header.as_bytes());
        assert!(bytes <= max_bytes, "{bytes} bytes for {header}");
    }
}

#[test]
fn reports_memory_of_windowed_view() {
    let measures = [r#"{"n":1,"floats":[4.5,0.0]}"#; 5].join(",");
    check(
        true,
        format!(r#"{{"window_end_ms":60000,"count":1,"measures":[{measures}]}}"#).as_bytes(),
    );
}
