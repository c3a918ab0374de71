use proptest::collection::vec;
use proptest::prelude::*;
use storage::compression::Codec;
use storage::record_batch::BatchBuilder;
use uuid::Uuid;

use super::*;
use crate::image::{MAX_DELETED_TOPICS, Partition, ResourceType, topic_section};
use crate::record::tests::any_record;
use crate::record::{
    Directory, PartitionChangeRecord, RegisterBrokerRecord, RemoveTopicRecord, Renewal, SnapshotPart, TopicRecord,
};

const LAG: &str = "min.compaction.lag.ms";

/// Applies timestamped records, skipping any that fail.
fn replay(records: impl IntoIterator<Item = (Record, i64)>) -> (Image, History) {
    let (mut builder, mut history) = (ImageBuilder::after(&Image::empty("cluster")), History::default());
    for (record, timestamp_ms) in records {
        history.apply(builder.image(), &record, timestamp_ms);
        _ = builder.apply(&record);
    }
    (builder.finish(41, 3), history)
}

fn untimed(records: impl IntoIterator<Item = Record>) -> (Image, History) {
    replay(records.into_iter().map(|record| (record, 0)))
}

fn round_trip(state: &(Image, History)) -> (Image, History) {
    decode(&encode(&state.0, &state.1).unwrap(), "cluster", 41, 3).unwrap()
}

fn create(name: &str, id: u128) -> Record {
    Record::Topic(TopicRecord {
        name: name.to_owned(),
        topic_id: Uuid::from_u128(id),
    })
}

fn delete(id: u128) -> Record {
    let topic_id = Uuid::from_u128(id);
    Record::RemoveTopic(RemoveTopicRecord { topic_id })
}

fn broker(broker_id: i32, directory: Option<u128>) -> Record {
    Record::RegisterBroker(RegisterBrokerRecord {
        broker_id,
        incarnation_id: Uuid::max(),
        broker_epoch: 5,
        endpoints: Vec::new(),
        rack: Some("a".to_owned()),
        fenced: false,
        directory: directory.map(|id| Directory {
            id: Uuid::from_u128(id),
            epoch: id as u32,
        }),
        secondary_dirs: 2,
    })
}

/// Random records, biased towards those that depend on each other: reassignments, replaced disks, unclean recoveries,
/// controller state.
fn related_record() -> impl Strategy<Value = Record> {
    let (topic, node) = (|| 1..3u128, || 1..4i32);
    let nodes = move || prop::sample::subsequence(vec![1, 2, 3], 1..=3);
    let renewal = prop_oneof![
        Just(None),
        node().prop_map(|node| Some(Renewal::Replica { node })),
        (node(), any::<u64>()).prop_map(|(node, term)| Some(Renewal::Group { node, term })),
    ];
    let change = (topic(), prop::option::of(nodes()), renewal).prop_map(|(id, replicas, renewal)| {
        Record::PartitionChange(PartitionChangeRecord {
            topic_id: Uuid::from_u128(id),
            replicas,
            renewal,
            ..PartitionChangeRecord::default()
        })
    });
    let first_partition = |(id, nodes): (u128, Vec<i32>)| {
        Record::Partition(Partition::created(&nodes, &nodes).record(Uuid::from_u128(id), 0))
    };
    let state = |id| Record::state(&topic_section(Uuid::from_u128(id)), "tie-breaker/0", Some("3"));
    prop_oneof![
        3 => topic().prop_map(|id| create(&format!("t.{id}"), id)),
        1 => topic().prop_map(delete),
        3 => (topic(), nodes()).prop_map(first_partition),
        6 => change,
        3 => (node(), 0..4u128).prop_map(|(node, directory)| broker(node, Some(directory))),
        1 => topic().prop_map(state),
        1 => topic().prop_map(|id| Record::config(ResourceType::Topic, &format!("t.{id}"), LAG, Some(&"7".to_owned()))),
        3 => any_record(),
    ]
}

proptest! {
    #[test]
    fn snapshot_plus_later_records_equals_full_replay(
        records in vec((related_record(), 0..1_000i64), 0..60),
        cut in any::<prop::sample::Index>(),
    ) {
        let (before, after) = records.split_at(cut.index(records.len() + 1));
        let (image, mut history) = round_trip(&replay(before.to_vec()));
        let mut builder = ImageBuilder::after(&image);
        for (record, timestamp_ms) in after {
            history.apply(builder.image(), record, *timestamp_ms);
            _ = builder.apply(record);
        }
        prop_assert_eq!((builder.finish(41, 3), history), replay(records));
    }

    #[test]
    fn truncated_payload_fails_and_corrupt_payload_never_panics(
        records in vec(related_record(), 0..20),
        (at, byte) in (any::<prop::sample::Index>(), any::<u8>()),
    ) {
        let (image, history) = untimed(records);
        let mut payload = encode(&image, &history).unwrap().to_vec();
        let at = at.index(payload.len());
        prop_assert!(decode(&payload[..at], "cluster", 41, 3).is_err());
        payload[at] = byte;
        _ = decode(&payload, "cluster", 41, 3);
    }
}

#[test]
fn encode_rejects_lossy_snapshot() {
    // `secondary_dirs` is not encoded if the broker has no directory.
    let (image, history) = untimed([broker(1, None)]);
    assert_eq!(encode(&image, &history), Err(SnapshotError::Lossy));
}

#[test]
fn payload_has_expected_encoding() {
    let lag = Record::config(ResourceType::Topic, "b", LAG, None);
    let (image, history) = replay([(create("a", 7), 0), (delete(7), 0), (create("b", 8), 0), (lag, 9)]);
    let expected = [
        &[1, 0, 0, 0, 22, 1, 2, 0, 2, b'b'][..],
        &8u128.to_be_bytes(),
        &[0, 0, 0, 0, 0],
        &1u64.to_be_bytes(),
        &7u128.to_be_bytes(),
        &[0, 0, 0, 1],
        &FILTER_OF_A,
        &[0, 0, 0, 1],
        &8u128.to_be_bytes(),
        &9i64.to_be_bytes(),
    ];
    assert_eq!(encode(&image, &history).unwrap(), expected.concat());
}

/// The Bloom filter word and bits for the name `a`.
const FILTER_OF_A: [u8; 10] = [0x02, 0xc0, 0x21, 0x00, 0x00, 0x00, 0x00, 0x00, 0x01, 0x2c];

#[test]
fn snapshot_parts_decode_as_no_op_records() {
    assert_eq!(SnapshotPart::Header.encode(), [1, 20, 0, 1, 0x90, 0x4e, 0][..]);
    let data = SnapshotPart::Data(vec![7; 100_000].into());
    for part in [SnapshotPart::Header, data, SnapshotPart::footer(9, b"payload")] {
        let value = part.encode();
        assert_eq!(Record::decode(&value), Ok(Record::NoOp));
        let batch = BatchBuilder::new(Codec::None).push(0, None, Some(&value), &[]).build();
        assert_eq!(SnapshotPart::is_header_batch(&batch), part == SnapshotPart::Header);
        assert_eq!(SnapshotPart::decode(&value), Some(part));
    }
    assert_eq!(SnapshotPart::decode(&Record::NoOp.encode().unwrap()), None);
}

#[test]
fn deletion_history_is_bounded_without_false_negatives() {
    let count = u128::from(MAX_DELETED_TOPICS) + 10;
    let churn = (0..count).flat_map(|id| [create(&format!("t{id}"), id), delete(id)]);
    let (_, history) = round_trip(&untimed(churn));
    assert!(history.deleted_after(0).eq((10..count).map(Uuid::from_u128)));
    let last = history.deleted_after(history.deletions() - 1);
    assert!(last.eq([Uuid::from_u128(count - 1)]));
    assert!((0..count).all(|id| history.was_name_deleted(&format!("t{id}"))));
    let false_positives = (0..100_000).filter(|id| history.was_name_deleted(&format!("u{id}")));
    assert!(false_positives.count() < 30);
}

#[test]
fn history_tracks_earlier_compaction_lags() {
    let lag = |ms: i64, at_ms| {
        (
            Record::config(ResourceType::Topic, "t", LAG, Some(&ms.to_string())),
            at_ms,
        )
    };
    let records = [
        (create("t", 1), 0),
        lag(500, 100),
        lag(9_000, 1_000),
        lag(1, 2_000),
        (delete(1), 3_000),
    ];
    let until = |count: usize| {
        replay(records[..count].to_vec())
            .1
            .compactable_until_ms(Uuid::from_u128(1))
    };
    assert_eq!([1, 2, 3, 4, 5].map(until), [0, 100, 500, 500, 0]);
}
