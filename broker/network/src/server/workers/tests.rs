use std::collections::HashSet;
use std::sync::Barrier;
use std::thread;

use super::*;

#[test]
fn occasional_calls_do_not_keep_the_threads_of_a_burst() {
    const BURST: usize = 32;
    let runtime = new_runtime().unwrap();
    let barrier = Arc::new(Barrier::new(BURST));
    let burst: Vec<_> = std::iter::repeat_n(barrier, BURST)
        .map(|it| runtime.spawn_blocking(move || (it.wait(), thread::current().id()).1))
        .collect();
    let burst: HashSet<_> = burst.into_iter().map(|call| runtime.block_on(call).unwrap()).collect();

    let call_later = |_| {
        thread::sleep(Duration::from_millis(40));
        runtime
            .block_on(runtime.spawn_blocking(|| thread::current().id()))
            .unwrap()
    };
    let later: HashSet<_> = (0..BURST).map(call_later).collect();
    let kept = later.intersection(&burst).count();
    assert!(kept < BURST / 2, "{kept} of {BURST} threads are still in use");
}
