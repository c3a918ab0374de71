//! The order of a leader's rounds.

use super::*;
use crate::fixture::batch;

#[test]
fn no_round_starts_while_a_pointer_is_uncommitted() {
    let fixture = Fixture::with(&[], &[Entry::Record(0)]);
    let (partition, bucket) = (fixture.partition(), Bucket::new(Arc::new(fixture.store.direct())));
    let (pointer, manifests) = (partition.remote_pointer(), ready(bucket.list_manifests(GROUP)).unwrap());
    fixture.node.append(&partition, &batch(&[0; 300])).unwrap();
    while fixture.node.run_once() {}
    // Without flush passes, the pointer is never committed.
    for _ in 0..10_000 / STEP_MS {
        fixture.node.housekeep();
        fixture.runtime.run_for(STEP_MS);
    }
    assert_eq!(partition.remote_pointer(), pointer);
    assert_eq!(ready(bucket.list_manifests(GROUP)).unwrap().len(), manifests.len() + 1);
}
