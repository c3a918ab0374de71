//! Appends that arrive before an entry in the journal is synced.

use consensus::AppendError;

use super::*;

#[test]
fn an_append_waits_for_the_sync_of_a_new_log_start_offset() {
    let rig = Rig::with(STREAM, &HISTORY[..2]);
    let (node, partition) = (&rig.node, rig.partition());
    let bytes = BatchBuilder::new(Codec::None)
        .push(NOW_MS, Some(&[2]), None, &[])
        .build();
    let batch = ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes);
    let append = || node.append(&partition, &batch);
    node.delete_records(&[(partition.clone(), 1)]);
    assert!(matches!(append(), Err(AppendError::NotReady)));
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| node.append_after_journal_sync(&partition, append));
        std::thread::sleep(std::time::Duration::from_millis(20));
        assert!(!waiting.is_finished());
        node.go_on();
        assert_eq!(waiting.join().unwrap().unwrap().end().offset, 3);
    });
    partition.hurry();
    rig.run_for(200);
    assert_eq!(rig.read().0, [1, 2].map(Entry::Record));
}

#[test]
fn an_append_that_is_not_ready_for_another_reason_is_retried_once() {
    let (rig, mut attempts) = (Rig::with(STREAM, &[]), 0);
    let appended = rig.node.append_after_journal_sync(&rig.partition(), || {
        attempts += 1;
        Err(AppendError::NotReady)
    });
    assert!(matches!((appended, attempts), (Err(AppendError::NotReady), 1)));
}
