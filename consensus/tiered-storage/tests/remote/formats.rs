//! Round trips and corruption detection of the remote formats.

use bytes::Bytes;
use proptest::prelude::*;
use storage::journal::GroupId;
use storage::planted::{Bug, plant};
use storage::txn_index::Aborted;
use tiered_storage::{Kind, LastBatch, ObjectId, OpenTransaction, Owner, Pointer, Round};
use uuid::Uuid;

use crate::fixture::{GROUP, Log, at_offset, batch};

const ABORTED: Aborted = Aborted {
    producer_id: 9,
    first_offset: 1,
    last_offset: 40,
    last_stable_offset: 0,
};

/// A log with a page, a tail, and a two-block segment.
fn small_log() -> Log {
    let (mut log, batch) = (Log::new(1, 2, None), batch(&[5], b"v"));
    log.append([&batch, &batch], vec![ABORTED]);
    log.append([&batch], Vec::new());
    log.append([&batch], Vec::new());
    log.manifest.epochs.assign(2, 0);
    log.manifest.has_uploaded = true;
    log.manifest.last_batch = LastBatch { epoch: 2, crc: Some(0) };
    log.manifest.open_transactions.push(OpenTransaction {
        producer_id: 9,
        producer_epoch: 4,
        commits: false,
    });
    log.commit();
    log
}

#[test]
fn manifests_pages_footers_and_blocks_round_trip() {
    let log = small_log();
    let (bucket, runtime) = (&log.writer.bucket, &log.runtime);
    let manifest = runtime.block_on(bucket.get_manifest(GROUP, log.manifest.id)).unwrap();
    assert_eq!(manifest, log.manifest);
    let segments = runtime.block_on(bucket.get_page(GROUP, &manifest.pages[0])).unwrap();
    let offsets: Vec<_> = segments.iter().map(|it| (it.extent.start, it.extent.end)).collect();
    assert_eq!(offsets, [(0, 2), (2, 3)]);
    let footer = runtime.block_on(bucket.get_footer(GROUP, &segments[0])).unwrap();
    assert_eq!((footer.extent, footer.aborted), (segments[0].extent, vec![ABORTED]));
    let written = (0..4).flat_map(|offset| at_offset(&batch(&[5], b"v"), offset));
    assert_eq!(log.read_all().unwrap(), Vec::from_iter(written));
}

#[test]
fn any_corrupt_byte_fails_with_object_name() {
    small_log().assert_every_byte_is_checked();
}

#[test]
#[should_panic(expected = "byte 0 of")]
fn planted_ignored_checksum_is_caught() {
    plant(Some(Bug::RemoteChecksumIgnored));
    small_log().assert_every_byte_is_checked();
}

#[test]
fn renamed_index_fails_checksum() {
    let log = small_log();
    let other = log.writer.new_id(Kind::Manifest, 0);
    let copy: Option<Bytes> = log.store.object(&log.manifest.id.name(GROUP));
    log.store.set_object(&other.name(GROUP), copy);
    let error = log.runtime.block_on(log.writer.bucket.get_manifest(GROUP, other));
    assert!(error.unwrap_err().to_string().ends_with("its index fails its checksum"));
}

#[test]
fn pointer_round_trips_and_rejects_truncation() {
    let pointer = small_log().manifest.pointer();
    let bytes = pointer.encode();
    assert_eq!((bytes.len(), Pointer::decode(&bytes)), (165, Some(pointer)));
    assert!((0..bytes.len()).all(|len| Pointer::decode(&bytes[..len]).is_none()));
}

#[test]
fn owner_round_trips_and_detects_wrong_store() {
    let owner = |id, cluster: &str| Owner {
        store_id: Uuid::from_u128(id),
        cluster_id: cluster.to_owned(),
        sealed_key: Some(vec![0, 255, 10]),
    };
    let own = owner(1, "ours");
    assert_eq!(Owner::decode(&own.encode()), Ok(own.clone()));
    assert!(Owner::decode(&own.encode().replace("format=1", "format=2")).is_err());
    assert_eq!(own.check(Some(&own)), Ok(()));
    let refusal = |found: Option<Owner>| own.check(found.as_ref()).unwrap_err().to_string();
    assert!(refusal(None).contains("has no `owner` object"));
    assert!(refusal(Some(owner(2, "ours"))).contains("restored"));
    assert!(refusal(Some(owner(2, "theirs"))).contains("belongs to cluster theirs"));
}

fn any_id() -> impl Strategy<Value = ObjectId> {
    let kind = prop::sample::select(vec![Kind::Manifest, Kind::Page, Kind::Segment]);
    let epoch = prop_oneof![0..3, 0..i32::MAX];
    (epoch, 0..1_000_000_000_000u64, kind, 0..i64::MAX, any::<u64>()).prop_map(
        |(epoch, counter, kind, offset, nonce)| ObjectId {
            round: Round { epoch, counter },
            kind,
            offset: if kind == Kind::Manifest { 0 } else { offset },
            nonce,
        },
    )
}

proptest! {
    #[test]
    fn object_id_parses_only_from_exact_name(id in any_id()) {
        let name = id.name(GROUP);
        prop_assert_eq!(ObjectId::parse(GROUP, &name), Some(id));
        prop_assert_eq!(ObjectId::parse(GroupId::new(GROUP.topic_id, 30), &name), None);
        prop_assert_eq!(ObjectId::parse(GROUP, &format!("{name}#1")), None);
    }

    #[test]
    fn names_and_pointers_sort_by_their_round(ids in [any_id(), any_id()]) {
        let [a, b] = ids.map(|id| ObjectId { kind: Kind::Manifest, offset: 0, ..id });
        let pointer = |id| tiered_storage::Manifest::empty(id, "t", 0).pointer().encode();
        prop_assert_eq!(a.name(GROUP).cmp(&b.name(GROUP)), a.cmp(&b));
        prop_assert_eq!(pointer(a).cmp(&pointer(b)), a.cmp(&b));
    }
}
