//! Unclean recovery of a tiered partition, and of the metadata.

use consensus::{FOUNDER, member_of};
use storage::leader_epochs::FIRST_RECOVERY_EPOCH;
use storage::planted::Bug;
use tiered_storage::simulated::SimulatedStore;

use super::*;
use crate::RecoverMetadata;
use crate::fixture::assert_detects;
use crate::metadata::decide::renew;
use crate::metadata::record::Renewal;
use crate::metadata::remote_repair::{Options, Request};

/// A survivor that has only these entries, with the store of the whole history.
fn survivor(configs: &[(&str, &str)], entries: &[Entry]) -> Fixture {
    let store = Fixture::with(configs, &HISTORY).store.clone();
    Fixture::with(configs, entries).restart_with(store)
}

/// Runs an unclean recovery, unless the metadata already records one.
fn recover(fixture: &Fixture) {
    let renewal = Renewal::Group {
        node: NODE_ID,
        term: FIRST_RECOVERY_EPOCH as u64,
    };
    fixture.commit_metadata(|image| Vec::from_iter(renew(image, GROUP, member_of(NODE_ID, FOUNDER), renewal)));
    fixture.run_for(4_000);
}

fn is_recovered(configs: &[(&str, &str)], entries: &[Entry]) -> bool {
    let fixture = survivor(configs, entries);
    recover(&fixture);
    assert_eq!(fixture.read().1, [2], "the first offset of the aborted transaction");
    fixture.assert_continues(&HISTORY);
    configs != TABLE || fixture.partition().start_offset() == 0
}

#[test]
fn recovery_resumes_at_remote_end_and_completes_open_transactions() {
    let deposed = [0, 1, 20, 21, 22, 23, 24, 25].map(Entry::Record);
    for configs in [STREAM, TABLE] {
        assert!((0..=HISTORY.len()).all(|len| is_recovered(configs, &HISTORY[..len])));
    }
    // A leader that was cut off has records which were never committed, so never uploaded.
    let (fixture, store) = (
        Fixture::with(&[("remote.log.copy.disable", "true")], &deposed),
        Fixture::with(STREAM, &HISTORY).store.clone(),
    );
    let fixture = fixture.restart_with(store);
    recover(&fixture);
    assert_eq!(fixture.read().0, HISTORY);
    let names = fixture.disk.list(Path::new("/data")).unwrap();
    assert!(names.iter().any(|it| it.name.ends_with("-stray")), "{names:?}");
}

#[test]
fn detects_injected_recovery_defects() {
    assert_detects(Bug::RemoteRecoveryKeepsPointer, || is_recovered(STREAM, &HISTORY[..2]));
    for len in [2, 5] {
        assert_detects(Bug::RemoteRecoveryLeavesTransactions, || {
            is_recovered(STREAM, &HISTORY[..len])
        });
    }
}

#[test]
fn a_power_cut_at_any_step_of_a_recovery_loses_nothing() {
    let is_full_size = std::env::var("WEIR_TEST_SIZE").is_ok_and(|size| size == "full");
    let stride = if is_full_size { 1 } else { 7 };
    for (configs, len) in [(STREAM, 2), (STREAM, 5), (TABLE, 2)] {
        let whole = Fixture::with(configs, &HISTORY).store.clone();
        let begin = || Fixture::with(configs, &HISTORY[..len]).restart_with(copy_of(&whole));
        let fixture = begin();
        let before = fixture.disk.operations();
        recover(&fixture);
        for operation in (before + 1..=fixture.disk.operations()).step_by(stride) {
            let fixture = begin();
            fixture.disk.halt_at(operation);
            recover(&fixture);
            let store = fixture.store.clone();
            let fixture = fixture.restart_with(store);
            recover(&fixture);
            assert_eq!(
                fixture.read(),
                (HISTORY.to_vec(), vec![2]),
                "{configs:?}, {len}, at {operation}"
            );
            assert_eq!(fixture.inspect().faults, []);
        }
    }
}

fn copy_of(store: &SimulatedStore) -> SimulatedStore {
    let copy = SimulatedStore::new(SimulatedRuntime::new(0)).direct();
    store
        .names("")
        .iter()
        .for_each(|name| copy.set_object(name, store.object(name)));
    copy
}

#[test]
fn recovering_partition_rejects_writes_until_store_responds() {
    let fixture = survivor(STREAM, &HISTORY[..2]);
    let owner = fixture.store.object("owner");
    fixture.store.set_object("owner", None);
    recover(&fixture);
    let reason = fixture.partition().fault().unwrap().reason;
    assert!(
        reason.starts_with("its recovery waits for the remote store: the remote store has no `owner`"),
        "{reason}"
    );
    assert!(!fixture.partition().is_writable());
    fixture.store.set_object("owner", owner);
    fixture.run_for(20_000);
    fixture.assert_continues(&HISTORY);
}

#[test]
fn recovered_metadata_expires_nothing_until_its_settings_are_confirmed() {
    let fixture = Fixture::with(STREAM, &HISTORY);
    let (disk, store, meta) = (fixture.disk.clone(), fixture.store.clone(), fixture.node.meta().clone());
    drop(fixture);
    disk.kill(false);
    RecoverMetadata {
        disk: Arc::new(disk.clone()),
        data_dir: "/data".into(),
        meta,
    }
    .run(true)
    .unwrap();
    let fixture = Fixture::start(disk, store, 2);
    fixture.commit_metadata(|_| {
        vec![Record::config(
            ResourceType::Topic,
            "t",
            "retention.ms",
            Some(&"1".to_owned()),
        )]
    });
    fixture.run_for(10_000);
    assert_eq!(fixture.read().0, HISTORY);
    assert!(
        fixture
            .node
            .store_status()
            .unwrap()
            .error
            .unwrap()
            .contains("--confirm-recovery")
    );

    let mut options = Options::default();
    assert!(!fixture.request(&Request::Store(options)).repaired);
    options.confirms_recovery = true;
    assert!(fixture.request(&Request::Store(options)).repaired);
    fixture.run_for(5_000);
    assert_eq!(fixture.node.store_status().unwrap().error, None);
    assert_eq!(fixture.partition().log_start_offset(), 7);
}
