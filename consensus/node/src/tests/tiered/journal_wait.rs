//! Appends and removals that depend on a sync of the journal.

use consensus::AppendError;
use storage::disk::simulated::Fault;

use super::*;
use crate::metadata::record::{PartitionChangeRecord, RegisterBrokerRecord};

#[test]
fn an_append_waits_for_the_sync_of_a_new_log_start_offset() {
    let fixture = Fixture::with(STREAM, &HISTORY[..2]);
    let (node, partition) = (&fixture.node, fixture.partition());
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
        node.run_once();
        assert_eq!(waiting.join().unwrap().unwrap().end().offset, 3);
    });
    partition.expedite_writes();
    fixture.run_for(200);
    assert_eq!(fixture.read().0, [1, 2].map(Entry::Record));
}

#[test]
fn not_ready_append_is_retried_only_once_if_journal_is_synced() {
    let (fixture, mut attempts) = (Fixture::with(STREAM, &[]), 0);
    let appended = fixture.node.append_after_journal_sync(&fixture.partition(), || {
        attempts += 1;
        Err(AppendError::NotReady)
    });
    assert!(matches!((appended, attempts), (Err(AppendError::NotReady), 1)));
}

#[test]
fn a_reassigned_replica_keeps_its_files_until_the_journal_has_its_removal() {
    for fault in [None, Some(Fault::SyncDataError), Some(Fault::NoSpace)] {
        let fixture = Fixture::with(STREAM, &HISTORY[..1]);
        let broker = |broker_id| {
            Record::RegisterBroker(RegisterBrokerRecord {
                broker_id,
                incarnation_id: Uuid::nil(),
                broker_epoch: 1,
                endpoints: Vec::new(),
                rack: None,
                fenced: false,
                directory: None,
                secondary_dirs: 0,
            })
        };
        let moved = Record::PartitionChange(PartitionChangeRecord {
            topic_id: GROUP.topic_id,
            replicas: Some(vec![8]),
            ..PartitionChangeRecord::default()
        });
        let image = fixture
            .node
            .image()
            .after(&[broker(8), broker(9), moved], 1_000, 1)
            .unwrap();
        if let Some(fault) = fault {
            fixture.disk.fail_next(fault, Path::new("/data/journal"), 10);
        }
        fixture.node.reconciler.remove_reassigned_replicas(&image);
        assert_eq!(
            fixture.disk.list(Path::new("/data/t-0")).is_ok(),
            fault.is_some(),
            "{fault:?}"
        );
    }
}
