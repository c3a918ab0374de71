//! The leader's repair of a remote log.

use tiered_storage::Manifest;

use super::*;
use crate::metadata::remote_repair::{Options, Reply, Report, Request};

impl Fixture {
    pub(super) fn request(&self, request: &Request) -> Report {
        for _ in 0..100 {
            match self.node.repair_remote(request) {
                Reply::Running | Reply::NotLeader => self.run_for(STEP_MS),
                Reply::Ended(report) => return report,
                other => panic!("{other:?}"),
            }
        }
        panic!("the repair does not end");
    }

    fn repair(&self, accepts_loss: bool) -> Report {
        let mut options = Options::default();
        (options.accepts_loss, options.is_deep) = (accepts_loss, true);
        self.request(&Request::Partition("t".to_owned(), 0, options))
    }

    /// Removes the objects whose names contain `part`.
    fn remove_objects(&self, part: &str) {
        let mut names = self.store.names("");
        names.retain(|it| it.contains(part));
        assert!(!names.is_empty());
        names.iter().for_each(|name| self.store.set_object(name, None));
    }

    /// Restarts the node, which empties its cache.
    fn restart(self) -> Self {
        let store = self.store.clone();
        let fixture = self.restart_with(store);
        fixture.run_for(500);
        fixture
    }
}

fn segment_at(offset: i64) -> String {
    format!("-{offset:020}-")
}

#[test]
fn lost_manifests_and_pages_are_rebuilt_as_they_were() {
    for parts in [&["/manifest/"][..], &[".page"], &["/manifest/", ".page"]] {
        let fixture = Fixture::with(STREAM, &HISTORY[..1]).restart();
        HISTORY[1..].iter().for_each(|entry| fixture.append(*entry));
        assert_eq!(fixture.repair(false), Report::default());
        let before = fixture.inspect();
        parts.iter().for_each(|part| fixture.remove_objects(part));
        assert!(!fixture.inspect().faults.is_empty());
        let fixture = fixture.restart();
        let report = fixture.repair(false);
        assert!(report.repaired && report.losses.is_empty(), "{report:?}");
        let after = fixture.inspect();
        assert_eq!(after.segments, before.segments);
        let end = |it: Manifest| (it.log_start, it.end, it.last_batch, it.epochs, it.open_transactions);
        assert_eq!(after.manifest.map(end), before.manifest.map(end));
        fixture.assert_continues(&HISTORY);
    }
}

#[test]
fn a_segment_that_the_leader_still_has_is_uploaded_again() {
    for configs in [&[][..], TABLE] {
        let fixture = Fixture::with(configs, &HISTORY);
        let name = fixture.inspect().segments[2].id.name(GROUP);
        let mut bytes = fixture.store.object(&name).unwrap().to_vec();
        bytes[100] ^= 1;
        fixture.store.set_object(&name, Some(bytes.into()));
        let report = fixture.repair(false);
        assert_eq!(
            report.problems,
            [format!(
                "{name} in the remote store is corrupt: block 0 fails its checksum"
            )]
        );
        assert!(report.repaired && report.losses.is_empty());
        assert_eq!(fixture.inspect().manifest.unwrap().open_transactions.len(), 2);
        fixture.assert_continues(&HISTORY);
    }
}

#[test]
fn repair_reports_gap_and_skips_it_only_if_loss_is_accepted() {
    let fixture = Fixture::with(STREAM, &HISTORY);
    fixture.remove_objects(&segment_at(1));
    let (names, report) = (fixture.store.names(""), fixture.repair(false));
    assert_eq!(
        report.problems.last().unwrap(),
        "neither the store nor the leader has offsets 1 to 1"
    );
    assert_eq!(report.losses, ["offsets 0 to 1: the log will start at offset 2"]);
    assert_eq!((report.repaired, fixture.store.names("")), (false, names));
    assert!(fixture.repair(true).repaired);
    fixture.restart().assert_continues(&HISTORY[2..]);
}

#[test]
fn stale_node_overwrites_diverged_remote_log_only_if_loss_is_accepted() {
    // The other history has had more elections than the copy.
    let other = Fixture::with(STREAM, &HISTORY[..2]).restart().restart().restart();
    HISTORY[2..].iter().for_each(|entry| other.append(*entry));
    let fixture = Fixture::with(STREAM, &HISTORY[..2]).restart_with(other.store.clone());
    let verify = || fixture.node.repair_remote(&Request::Pointer("t".to_owned(), 0));
    assert!(matches!(verify(), Reply::Running | Reply::NotLeader));
    fixture.run_for(500);
    fixture.append(Entry::Record(20));
    let error = fixture
        .node
        .remote_status(&fixture.partition())
        .unwrap()
        .upload_error
        .unwrap();
    assert!(error.contains("does not match"), "{error}");
    assert_eq!(verify(), Reply::Failed(error));
    let (names, report) = (fixture.store.names(""), fixture.repair(false));
    assert!(
        report.losses[0].starts_with("the store's records at offsets 2 to 4,"),
        "{report:?}"
    );
    assert_eq!((report.repaired, fixture.store.names("")), (false, names));
    assert!(fixture.repair(true).repaired);
    assert!(matches!(verify(), Reply::Pointer(Some(_))));
    fixture.restart().assert_continues(&[0, 1, 20].map(Entry::Record));
}

#[test]
fn repair_from_stale_node_with_all_records_is_lossless() {
    let other = Fixture::with(STREAM, &HISTORY).restart().restart().restart();
    other.remove_objects("/manifest/");
    assert!(other.repair(false).repaired);
    let fixture = Fixture::with(STREAM, &HISTORY).restart_with(other.store.clone());
    let report = fixture.repair(false);
    assert!(report.repaired && report.losses.is_empty(), "{report:?}");
    fixture.restart().assert_continues(&HISTORY);
}

#[test]
fn repair_claims_empty_store_only_if_loss_is_accepted() {
    let (fixture, mut options) = (Fixture::with(STREAM, &HISTORY), Options::default());
    let owner = fixture.store.object("owner");
    fixture.remove_objects("");
    assert!(!fixture.request(&Request::Store(options)).repaired);
    assert!(fixture.store.names("").is_empty());
    options.accepts_loss = true;
    assert!(fixture.request(&Request::Store(options)).repaired);
    assert_eq!(fixture.store.object("owner"), owner);
    assert_eq!(
        fixture.repair(true).losses,
        ["offsets 0 to 4: the log will start at offset 5"]
    );
    fixture.assert_continues(&HISTORY[5..]);
}

#[test]
fn repair_does_not_claim_store_with_only_uncommitted_objects() {
    let fixture = Fixture::with(STREAM, &HISTORY);
    let mut id = fixture.partition().remote_pointer().unwrap().manifest;
    fixture.remove_objects("");
    id.round.counter += 1;
    for kind in [tiered_storage::Kind::Segment, tiered_storage::Kind::Manifest] {
        id.kind = kind;
        fixture.store.set_object(&id.name(GROUP), Some(Bytes::new()));
    }
    assert!(!fixture.request(&Request::Store(Options::default())).repaired);
    assert_eq!(fixture.store.object("owner"), None);
}

#[test]
fn verify_ignores_missing_objects_that_a_newer_manifest_dropped() {
    let fixture = Fixture::with(STREAM, &HISTORY);
    let old = fixture.inspect().manifest.unwrap().id;
    fixture.remove_objects(&segment_at(1));
    let bucket = Bucket::new(Arc::new(fixture.store.direct()));
    let verify = |ids: [tiered_storage::ObjectId; 2]| {
        let ids = std::cell::RefCell::new(ids.into_iter());
        let current = async || Ok::<_, tiered_storage::RemoteError>(ids.borrow_mut().next());
        ready(Inspector::new(&bucket, GROUP, false).verify(current))
            .unwrap()
            .faults
            .len()
    };
    assert_eq!(verify([old, old]), 1);
    fixture.repair(true);
    assert_eq!(verify([old, fixture.inspect().manifest.unwrap().id]), 0);
}
