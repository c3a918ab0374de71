use super::*;
use proptest::prelude::*;

fn epochs(entries: &[(i32, i64)]) -> LeaderEpochs {
    let mut epochs = LeaderEpochs::default();
    for (epoch, start) in entries {
        assert!(epochs.assign(*epoch, *start));
    }
    epochs
}

fn pairs(epochs: &LeaderEpochs) -> Vec<(i32, i64)> {
    epochs
        .entries()
        .iter()
        .map(|entry| (entry.epoch, entry.start_offset))
        .collect()
}

#[test]
fn checkpoint_matches_kafka_format() {
    let epochs = epochs(&[(3, 0), (7, 1042)]);
    assert_eq!(epochs.encode(), b"0\n2\n3 0\n7 1042\n");
    assert_eq!(LeaderEpochs::decode(b"0\n2\n3 0\n7 1042\n"), Ok(epochs));
    assert_eq!(LeaderEpochs::decode(b""), Ok(LeaderEpochs::default()));
    assert_eq!(LeaderEpochs::decode(b"0\n"), Ok(LeaderEpochs::default()));
    assert_eq!(LeaderEpochs::default().encode(), b"0\n0\n");
}

#[test]
fn rejects_malformed_checkpoints() {
    for bad in [
        "1\n0\n",
        "0\nx\n",
        "0\n1\n",
        "0\n1\n3 0\n4 5\n",
        "0\n1\n3\n",
        "0\n1\n3 0 1\n",
        "0\n1\n-3 0\n",
        "0\n2\n3 0\n3 5\n",
        "0\n2\n3 5\n4 5\n",
        "0\n1\n99999999999 0\n",
        "0\n18446744073709551615\n",
    ] {
        assert!(LeaderEpochs::decode(bad.as_bytes()).is_err(), "{bad:?}");
    }
    assert_eq!(LeaderEpochs::decode(&[0xff, 0xfe]), Err(LeaderEpochsError::NotText));
}

#[test]
fn assign_drops_conflicting_epochs() {
    let mut list = epochs(&[(1, 0), (2, 10), (4, 20)]);
    assert!(!list.assign(4, 25), "the epoch continues");
    assert!(list.assign(5, 20), "epoch 4 wrote nothing");
    assert_eq!(pairs(&list), [(1, 0), (2, 10), (5, 20)]);
    assert!(list.assign(6, 5));
    assert_eq!(pairs(&list), [(1, 0), (6, 5)]);
    assert!(list.assign(6, 3), "an earlier start counts");
    assert!(list.assign(2, 30), "a lower epoch replaces the higher");
    assert_eq!(pairs(&list), [(1, 0), (2, 30)]);
}

#[test]
fn end_offset_for_epoch_matches_kafka() {
    let list = epochs(&[(2, 10), (3, 20), (6, 30)]);
    for (epoch, answer) in [
        (-1, UNDEFINED),
        (7, UNDEFINED),
        (6, (6, 99)),
        (5, (3, 30)),
        (3, (3, 30)),
        (2, (2, 20)),
        (1, (1, 10)),
        (0, (0, 10)),
    ] {
        assert_eq!(list.end_offset_for(epoch, 99), answer, "{epoch}");
    }
    assert_eq!(LeaderEpochs::default().end_offset_for(0, 5), UNDEFINED);
}

#[test]
fn finds_epoch_for_offset() {
    let list = epochs(&[(2, 10), (3, 20)]);
    for (offset, epoch) in [(9, None), (10, Some(2)), (19, Some(2)), (20, Some(3)), (500, Some(3))] {
        assert_eq!(list.epoch_for_offset(offset), epoch, "{offset}");
    }
}

#[test]
fn truncates_epochs_from_start_and_end() {
    let full = epochs(&[(2, 10), (3, 20), (6, 30)]);
    for (end, left) in [(31, 3), (30, 2), (21, 2), (20, 1), (10, 0)] {
        let mut list = full.clone();
        assert_eq!(list.truncate_from_end(end), left < 3);
        assert_eq!(list.entries().len(), left, "{end}");
    }
    for (start, left) in [
        (5, vec![(2, 10), (3, 20), (6, 30)]),
        (10, vec![(2, 10), (3, 20), (6, 30)]),
        (15, vec![(2, 15), (3, 20), (6, 30)]),
        (20, vec![(3, 20), (6, 30)]),
        (29, vec![(3, 29), (6, 30)]),
        (40, vec![(6, 40)]),
    ] {
        let mut list = full.clone();
        assert_eq!(list.truncate_from_start(start), left != pairs(&full), "{start}");
        assert_eq!(pairs(&list), left, "{start}");
    }
    assert!(!LeaderEpochs::default().truncate_from_start(5));
}

proptest! {
    #[test]
    fn epochs_stay_sorted_and_round_trip(steps in prop::collection::vec((0u8..3, 0i32..20, 0i64..50), 0..40)) {
        let mut list = LeaderEpochs::default();
        for (what, epoch, offset) in steps {
            match what {
                0 => { list.assign(epoch, offset); }
                1 => { list.truncate_from_end(offset); }
                _ => { list.truncate_from_start(offset); }
            }
            prop_assert!(list.entries().is_sorted_by(|a, b| a.epoch < b.epoch && a.start_offset < b.start_offset));
            prop_assert_eq!(LeaderEpochs::decode(&list.encode()), Ok(list.clone()));
        }
    }

    #[test]
    fn decoding_arbitrary_text_does_not_panic(text in "0\n[0-3]\n([0-9 \n-]{0,20})") {
        let _ = LeaderEpochs::decode(text.as_bytes());
    }
}

#[test]
fn recovery_epoch_exceeds_epochs_of_lost_replicas() {
    const NOW_MS: i64 = 1_800_000_000_000;
    const DAY: u64 = 86_400;
    let first = recovery_epoch(7, NOW_MS);
    assert!(first > 7 + 1_000_000);
    // The lost replicas then hold an election every two seconds for a day.
    assert!(recovery_epoch(first, NOW_MS + DAY as i64 * 1_000) > first + DAY / 2);
    // A wrong clock neither moves the epoch back nor exhausts the range.
    assert_eq!(recovery_epoch(first, 0), first + RECOVERY_GAP as u64);
    assert_eq!(recovery_epoch(7, 0), FIRST_RECOVERY_EPOCH as u64);
    assert!(recovery_epoch(7, i64::MAX) < i32::MAX as u64 / 2);
}
