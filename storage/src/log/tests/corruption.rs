//! Corruption is detected, the data below it stays readable, and a repair reopens the partition.

use super::super::*;
use super::model::check;
use super::scenario::{Batch, Entry, GROUP, Opened, Scenario, dir, files, open};
use crate::disk::simulated::Keep;
use crate::disk::{Disk, write_all_at};
use crate::journal::Record;

/// A cleanly stopped log of two segments, with a bit flipped at byte `at` of the batch with Raft index `index`.
fn with_flipped_bit(index: u64, at: u64) -> Scenario {
    let config = LogConfig {
        index_interval_bytes: 0,
        ..LogConfig::default()
    };
    let mut scenario = Scenario::with_two_segments(config);
    scenario.commit(7);
    scenario.stop().unwrap();
    scenario.disk.kill(false);
    let start = scenario.entries[index as usize - 1].batch.as_ref().unwrap().start;
    let path = scenario.path(start.segment_base, LOG);
    scenario.disk.flip_bit(&path, start.position + at, 3).unwrap();
    scenario.disk.drop_cache();
    scenario
}

/// Repairs and reopens the log, and updates the model.
pub(super) fn repair(scenario: &mut Scenario, damage: Option<&Corruption>) -> repair::RepairPlan {
    let plan = plan(scenario, damage);
    let opened = apply_repair(scenario, &plan);
    let last_index = opened.recovered.last_index;
    let cut = Record::Cut {
        from_index: last_index + 1 - plan.filler.len() as u64,
    };
    let is_reset = plan.records.contains(&Record::GroupRemoved);
    assert!(plan.lost_before.is_some() || is_reset || plan.records.contains(&cut));
    match plan.lost_before {
        Some(_) => scenario.committed = scenario.committed.min(last_index),
        None => repair_model(scenario, &plan, last_index),
    }
    scenario.reopen(opened);
    plan
}

fn plan(scenario: &Scenario, damage: Option<&Corruption>) -> repair::RepairPlan {
    let files = files(&scenario.disk);
    let journal = crate::journal::Journal::inspect(&*files.disk, &super::scenario::data_dir());
    let group = journal
        .unwrap()
        .unwrap()
        .groups
        .get(&GROUP)
        .cloned()
        .unwrap_or_default();
    repair::plan(&files, &group, damage, &Default::default())
        .unwrap()
        .expect("the log is corrupt")
}

fn apply_repair(scenario: &Scenario, plan: &repair::RepairPlan) -> Opened {
    let files = files(&scenario.disk);
    plan.apply(&files).unwrap();
    let (journal, _) = crate::journal::Journal::open(files.disk.clone(), &super::scenario::data_dir()).unwrap();
    let records: Vec<_> = plan.records.iter().map(|record| (GROUP, record.clone())).collect();
    journal.append(&records).unwrap();
    journal.sync().unwrap();
    let opened = open(&scenario.disk, &scenario.config, scenario.now_ms).unwrap();
    assert_eq!(opened.recovered.damage, None);
    assert_eq!(opened.recovered.log.end(), plan.end);
    opened
}

/// Applies a repair to the model: lost entries are replaced by the filler batches, if any.
fn repair_model(scenario: &mut Scenario, plan: &repair::RepairPlan, last_index: u64) {
    scenario.entries.truncate(last_index as usize - plan.filler.len());
    let mut end = plan.from;
    for bytes in &plan.filler {
        let (header, start) = (BatchHeader::parse(bytes).unwrap(), end);
        (end.offset, end.position) = (header.next_offset(), start.position + bytes.len() as u64);
        scenario.entries.push(Entry {
            term: header.leader_epoch as u64,
            end,
            is_certain: true,
            batch: Some(Batch {
                header,
                start,
                bytes: bytes.clone(),
                timestamps: vec![header.max_timestamp; header.record_count as usize],
            }),
        });
    }
    if let Some(last) = scenario.entries.iter_mut().rfind(|entry| entry.batch.is_some()) {
        last.end = plan.end;
    }
    scenario.committed = last_index;
}

#[test]
fn verify_finds_a_flipped_bit_anywhere_in_a_batch() {
    for index in [2, 4, 5, 7] {
        for at in [8, 11, 16, 18, 22, 60, 100] {
            let scenario = with_flipped_bit(index, at);
            let damage = verify::verify(&files(&scenario.disk)).unwrap().damage.unwrap();
            assert_eq!(damage.offset, index as i64 - 2, "byte {at} of entry {index}");
        }
    }
    // The CRC does not cover offset and epoch, so they are checked against neighbouring batches.
    for at in [0, 7, 12, 15] {
        let scenario = with_flipped_bit(3, at);
        let damage = verify::verify(&files(&scenario.disk)).unwrap().damage.unwrap();
        assert!([1, 2].contains(&damage.offset) || at < 8, "byte {at}");
    }
}

#[test]
fn repair_truncates_at_batch_with_corrupt_offset() {
    for index in 2..=7 {
        for at in 0..8 {
            let mut scenario = with_flipped_bit(index, at);
            let offset = index as i64 - 2;
            let damage = verify::verify(&files(&scenario.disk)).unwrap().damage.unwrap();
            assert_eq!(damage.offset, offset, "byte {at} of entry {index}");
            let plan = repair(&mut scenario, None);
            assert_eq!(
                (plan.from.offset, plan.end.offset, plan.is_end_certain),
                (offset, 6, true),
                "byte {at} of entry {index}"
            );
            check::content(&scenario, 6);
            scenario.begin_epoch().unwrap();
            scenario.append_some(2);
            scenario.flush().unwrap();
            scenario.disk.kill(false);
            assert_eq!(scenario.restart().damage, None);
            check::content(&scenario, 8);
        }
    }
}

#[test]
fn repair_truncates_before_missing_segment() {
    let mut scenario = Scenario::with_two_segments(LogConfig::default());
    scenario.roll();
    scenario.append_some(3);
    scenario.flush().unwrap();
    scenario.commit(10);
    scenario.stop().unwrap();
    scenario.disk.kill(false);
    scenario.disk.remove_file(&scenario.path(3, LOG)).unwrap();
    let verified = verify::verify(&files(&scenario.disk)).unwrap();
    assert_eq!(verified.gap, Some((3, 6)));
    let damage = verified.damage.unwrap();
    assert_eq!((damage.offset, damage.position), (3, 0));
    assert!(
        damage.reason.contains("the offsets from 3 to 5 are missing"),
        "{damage}"
    );
    let plan = repair(&mut scenario, None);
    assert_eq!((plan.from.offset, plan.end.offset, plan.is_end_certain), (3, 9, true));
    check::content(&scenario, 9);
}

/// Verifies the log against the journal, read-only.
fn journaled(scenario: &Scenario, stop: StopKind) -> verify::Verified {
    let files = files(&scenario.disk);
    let journal = crate::journal::Journal::inspect(&*files.disk, &super::scenario::data_dir());
    let group = journal.unwrap().unwrap().groups.get(&GROUP).cloned().unwrap();
    verify::verify_journaled(&files, &group, stop).unwrap()
}

#[test]
fn missing_synced_data_is_reported_as_corruption() {
    let stopped = || {
        let mut scenario = Scenario::with_two_segments(LogConfig::default());
        scenario.stop().unwrap();
        scenario.disk.kill(false);
        scenario
    };
    assert_eq!(journaled(&stopped(), StopKind::Clean).damage, None);
    // Truncated at a batch boundary.
    let scenario = stopped();
    let start = scenario.entries[6].batch.as_ref().unwrap().start;
    let file = scenario.disk.open(&scenario.path(3, LOG)).unwrap();
    file.set_len(start.position).unwrap();
    assert_eq!(verify::verify(&files(&scenario.disk)).unwrap().damage, None);
    for stop in [StopKind::Clean, StopKind::Killed, StopKind::Rebooted] {
        let damage = journaled(&scenario, stop).damage.unwrap();
        assert_eq!((damage.offset, damage.position), (start.offset, start.position));
        assert!(damage.reason.contains("synced up to offset 6"), "{damage}");
    }
    // Remove the last segment, the first, or both.
    for (bases, offset) in [(&[3][..], 3), (&[0], 0), (&[0, 3], 0)] {
        let scenario = stopped();
        for &base in bases {
            scenario.disk.remove_file(&scenario.path(base, LOG)).unwrap();
        }
        let verified = journaled(&scenario, StopKind::Clean);
        assert_eq!(verified.damage.unwrap().offset, offset);
        assert_eq!(verified.gap, (bases == [0]).then_some((0, 3)));
    }
    let scenario = stopped();
    scenario.disk.remove_dir_all(&dir()).unwrap();
    assert_eq!(journaled(&scenario, StopKind::Clean).damage.unwrap().offset, 0);
}

#[test]
fn repair_advances_log_start_if_first_segment_is_missing() {
    let mut scenario = Scenario::with_two_segments(LogConfig::default());
    scenario.commit(7);
    scenario.stop().unwrap();
    scenario.disk.kill(false);
    scenario.disk.remove_file(&scenario.path(0, LOG)).unwrap();
    assert_eq!(journaled(&scenario, StopKind::Clean).gap, Some((0, 3)));
    scenario.starts.push(3);
    let plan = repair(&mut scenario, None);
    assert_eq!(plan.end.offset, 6);
    assert_eq!(plan.lost_before, Some(3));
    assert_eq!(scenario.log.reader().start_offset(), 3);
    check::content(&scenario, 6);
    let verified = journaled(&scenario, StopKind::Clean);
    assert_eq!((verified.damage, verified.gap, verified.batches), (None, None, 3));
    scenario.begin_epoch().unwrap();
    scenario.append_some(2);
    scenario.flush().unwrap();
    scenario.disk.kill(false);
    assert_eq!(scenario.restart().damage, None);
    check::content(&scenario, 8);
}

#[test]
fn repair_truncates_at_batch_with_corrupt_epoch() {
    for index in 2..=7 {
        for at in 12..16 {
            let mut scenario = with_flipped_bit(index, at);
            let offset = index as i64 - 2;
            let damage = journaled(&scenario, StopKind::Clean).damage.unwrap();
            assert_eq!(damage.offset, offset, "byte {at} of entry {index}");
            assert_eq!(repair(&mut scenario, None).from.offset, offset);
            check::content(&scenario, 6);
        }
    }
}

#[test]
fn verify_distinguishes_torn_tail_from_corruption() {
    let mut scenario = Scenario::with_two_segments(LogConfig::default());
    scenario.append_some(2);
    scenario.disk.kill(false);
    let last = scenario.entries[8].batch.as_ref().unwrap().clone();
    let file = scenario.disk.open(&scenario.path(3, LOG)).unwrap();
    file.set_len(last.start.position + 80).unwrap();
    for stop in [StopKind::Killed, StopKind::Rebooted] {
        let verified = journaled(&scenario, stop);
        assert_eq!((verified.damage, verified.next_offset), (None, 7));
        assert_eq!(verified.torn_tail.unwrap().offset, 7);
    }
    assert_eq!(journaled(&scenario, StopKind::Clean).damage.unwrap().offset, 7);
    // A kill cannot tear a batch in the middle of the tail.
    file.sync_data().unwrap();
    let before = scenario.entries[7].batch.as_ref().unwrap().start;
    scenario
        .disk
        .flip_bit(&scenario.path(3, LOG), before.position + 100, 1)
        .unwrap();
    scenario.disk.drop_cache();
    assert_eq!(journaled(&scenario, StopKind::Killed).damage.unwrap().offset, 6);
    assert_eq!(journaled(&scenario, StopKind::Rebooted).torn_tail.unwrap().offset, 6);
}

#[test]
fn verify_reports_bad_indexes_and_snapshots_as_findings() {
    let scenario = with_flipped_bit(5, 0);
    scenario.disk.flip_bit(&scenario.path(3, LOG), 0, 3).unwrap();
    scenario.disk.drop_cache();
    let files = files(&scenario.disk);
    let verified = verify::verify(&files).unwrap();
    assert_eq!((verified.damage, verified.findings.len()), (None, 0));
    for (offset, suffix, at) in [(0, INDEX, 7), (0, TIME_INDEX, 7), (6, SNAPSHOT, 3)] {
        scenario.disk.flip_bit(&scenario.path(offset, suffix), at, 0).unwrap();
        scenario.disk.drop_cache();
        let verified = verify::verify(&files).unwrap();
        assert_eq!(verified.damage, None);
        assert!(!verified.findings.is_empty(), "{suffix}");
        scenario.disk.flip_bit(&scenario.path(offset, suffix), at, 0).unwrap();
    }
}

#[test]
fn repair_keeps_valid_prefix_and_allows_appends() {
    for index in 2..=7 {
        let mut scenario = with_flipped_bit(index, 100);
        let plan = repair(&mut scenario, None);
        let offset = index as i64 - 2;
        assert_eq!((plan.from.offset, plan.end.offset), (offset, 6));
        // If the first batch is corrupt, the log restarts after the highest known Raft index.
        let last = if offset == 0 { 7 } else { index };
        assert_eq!(scenario.last(), last);
        check::content(&scenario, 6);
        check::state(&scenario, true);
        scenario.begin_epoch().unwrap();
        scenario.append_some(3);
        scenario.flush().unwrap();
        scenario.power_cut(Keep::Nothing);
        let restart = scenario.restart();
        assert_eq!((restart.damage, restart.last_index), (None, last + 4));
        check::content(&scenario, 9);
        let verified = verify::verify(&files(&scenario.disk)).unwrap();
        assert_eq!((verified.damage, verified.findings), (None, vec![]));
    }
}

#[test]
fn repair_does_not_reuse_offsets_of_missing_files() {
    for is_all in [false, true] {
        let mut scenario = Scenario::with_two_segments(LogConfig::default());
        scenario.disk.kill(false);
        match is_all {
            true => scenario.disk.remove_dir_all(&dir()).unwrap(),
            false => scenario.disk.remove_file(&scenario.path(3, LOG)).unwrap(),
        }
        let damage = scenario.restart().damage.unwrap();
        let files = files(&scenario.disk);
        let group = scenario.journal.group(GROUP).unwrap();
        let plan = repair::plan(&files, &group, Some(&damage), &Default::default())
            .unwrap()
            .unwrap();
        assert_eq!(
            (plan.from.offset, plan.end.offset, plan.is_end_certain),
            (if is_all { 0 } else { 3 }, 6, false)
        );
        plan.apply(&files).unwrap();
        let (journal, _) = crate::journal::Journal::open(files.disk.clone(), &super::scenario::data_dir()).unwrap();
        let records: Vec<_> = plan.records.iter().map(|record| (GROUP, record.clone())).collect();
        journal.append(&records).unwrap();
        journal.sync().unwrap();
        let opened = open(&scenario.disk, &scenario.config, 0).unwrap();
        assert_eq!(opened.recovered.damage, None);
        assert_eq!(opened.recovered.log.end().offset, 6);
        assert_eq!(opened.recovered.last_index, if is_all { 7 } else { 5 });
    }
}

/// After a kill or power loss at any step of a repair, the next repair gives the same result.
#[test]
fn interrupted_repair_can_be_rerun() {
    for index in 2..=7 {
        let mut is_done = false;
        for step in 1.. {
            for is_kill in [true, false] {
                let scenario = with_flipped_bit(index, 100);
                let first = plan(&scenario, None);
                scenario.disk.halt_at(scenario.disk.operations() + step);
                is_done = first.apply(&files(&scenario.disk)).is_ok();
                match is_kill {
                    true => scenario.disk.kill(true),
                    false => scenario.power_cut(Keep::Random),
                }
                let again = plan(&scenario, None);
                assert_eq!(again.end, first.end, "entry {index}, step {step}, kill {is_kill}");
                let last_index = apply_repair(&scenario, &again).recovered.last_index;
                assert_eq!(last_index, if index == 2 { 7 } else { index });
                assert_eq!(journaled(&scenario, StopKind::Killed).damage, None);
            }
            if is_done {
                break;
            }
        }
    }
}

/// Corrupts a byte on disk while the log is open.
fn corrupt_byte(scenario: &Scenario, path: &std::path::Path, at: u64) {
    let file = scenario.disk.open(path).unwrap();
    let mut byte = [0];
    file.read_at(&mut byte, at).unwrap();
    write_all_at(&*file, &[&[byte[0] ^ 8]], at).unwrap();
}

/// Reads fail from the batch with the wrong offset on, and never silently skip records.
#[test]
fn read_reports_corrupt_base_offset() {
    for at in 0..8 {
        for from in 0..6 {
            let mut scenario = Scenario::with_two_segments(LogConfig::default());
            scenario.commit(7);
            let wrong = scenario.entries[5].batch.as_ref().unwrap().start;
            corrupt_byte(&scenario, &scenario.path(3, LOG), wrong.position + at);
            let reader = scenario.log.reader();
            let found = reader.read(from, reader.end(), 1);
            if from < wrong.offset {
                assert!(found.unwrap().is_some(), "offset {from}, byte {at}");
                continue;
            }
            let Err(LogError::Damaged(damage)) = found else {
                panic!("offset {from}, byte {at}: {found:?}")
            };
            assert_eq!(damage.offset, wrong.offset, "offset {from}, byte {at}");
            let suspected = reader.suspected().unwrap();
            assert_eq!((&suspected.damage, reader.damage()), (&damage, None));
            assert!(reader.read(wrong.offset - 1, reader.end(), 1).unwrap().is_some());
        }
    }
}

/// Offsets written after the synced mark were assigned too, and must not be reused.
#[test]
fn repair_does_not_reuse_unsynced_offsets() {
    for (index, at) in [(2, 100), (3, 100), (5, 2), (7, 100), (8, 100), (9, 100)] {
        let mut scenario = Scenario::with_two_segments(LogConfig::default());
        scenario.append_some(3);
        scenario.disk.kill(false);
        let start = scenario.entries[index - 1].batch.as_ref().unwrap().start;
        let path = scenario.path(start.segment_base, LOG);
        corrupt_byte(&scenario, &path, start.position + at);
        let plan = repair(&mut scenario, None);
        assert_eq!((plan.end.offset, plan.is_end_certain), (9, true), "entry {index}");
        check::content(&scenario, 9);
    }
}

#[test]
fn intact_partition_needs_no_repair() {
    let scenario = Scenario::with_two_segments(LogConfig::default());
    let group = scenario.journal.group(GROUP).unwrap();
    assert_eq!(
        repair::plan(&files(&scenario.disk), &group, None, &Default::default()).unwrap(),
        None
    );
}

/// Scrubs the log in steps, and returns the bytes verified and the final result.
fn scrub(reader: &LogReader, limit: LogPosition, budget: u64) -> (u64, Scrubbed) {
    let (mut scrub, mut bytes) = (Scrub::default(), 0);
    loop {
        match scrub.step(reader, limit, budget).unwrap() {
            Scrubbed::More(more) => bytes += more,
            seen => return (bytes, seen),
        }
    }
}

#[test]
fn the_scrub_reads_all_below_its_limit_and_finds_a_flipped_bit() {
    let mut found = 0;
    for index in [2, 4, 5, 7] {
        for at in [8, 11, 16, 18, 22, 60, 100] {
            let mut scenario = with_flipped_bit(index, at);
            let opened = open(&scenario.disk, &scenario.config, scenario.now_ms).unwrap();
            if opened.recovered.damage.is_some() {
                continue;
            }
            found += 1;
            scenario.reopen(opened);
            let start = scenario.entries[index as usize - 1].batch.as_ref().unwrap().start;
            let reader = scenario.log.reader().clone();
            for budget in [1, 150, u64::MAX] {
                let (bytes, Scrubbed::Damaged(damage, end)) = scrub(&reader, reader.end(), budget) else {
                    panic!("byte {at} of entry {index} is not found");
                };
                assert_eq!((damage.position, damage.offset), (start.position, start.offset));
                assert_eq!((end.segment_base, end.position), (start.segment_base, start.position));
                assert!(bytes <= start.position + 10_000);
                // The range below the corruption is valid.
                assert!(matches!(scrub(&reader, start, budget).1, Scrubbed::End(_)));
            }
            // After quarantine, only offsets below the corruption are readable.
            let (_, Scrubbed::Damaged(damage, end)) = scrub(&reader, reader.end(), 1) else {
                unreachable!()
            };
            let consumed = reader.end();
            scenario.log.quarantine_noted(damage.clone(), end);
            for offset in [start.offset, consumed.offset, consumed.offset + 1] {
                assert!(
                    matches!(reader.read(offset, end, 100), Err(LogError::Damaged(_))),
                    "{offset}"
                );
            }
            if start.offset > 0 {
                assert!(reader.read(0, end, u64::MAX).unwrap().is_some());
            }
        }
    }
    assert!(found >= 10, "recovery detects most corruption: {found}");
}

#[test]
fn corruption_marker_persists_until_data_is_valid_again() {
    let mut scenario = with_flipped_bit(2, 60);
    let opened = open(&scenario.disk, &scenario.config, scenario.now_ms).unwrap();
    assert_eq!(opened.recovered.damage, None, "recovery does not read that range");
    scenario.reopen(opened);
    let reader = scenario.log.reader().clone();
    let (_, Scrubbed::Damaged(damage, end)) = scrub(&reader, reader.end(), 100) else {
        panic!("the scrub does not find it")
    };
    scenario.log.quarantine_noted(damage.clone(), end);
    let path = scenario.path(end.segment_base, LOG);
    let again = open(&scenario.disk, &scenario.config, scenario.now_ms)
        .unwrap()
        .recovered;
    assert_eq!(again.damage, Some(damage.clone()));
    assert_eq!(again.log.end(), end);
    // Restore the bit.
    scenario.disk.flip_bit(&path, end.position + 60, 3).unwrap();
    scenario.disk.drop_cache();
    let mended = open(&scenario.disk, &scenario.config, scenario.now_ms)
        .unwrap()
        .recovered;
    assert_eq!(mended.damage, None);
    assert!(scenario.disk.open(&dir().join(DAMAGE)).is_err());
}

#[test]
fn scrub_detects_missing_segment() {
    let mut scenario = Scenario::with_two_segments(LogConfig::default());
    scenario.commit(7);
    scenario.log.roll(0).unwrap();
    let reader = scenario.log.reader().clone();
    let end = reader.end();
    assert!(matches!(scrub(&reader, end, 1).1, Scrubbed::End(_)));
    let mut kept = reader.segments().to_vec();
    assert_eq!(kept.len(), 3);
    let gone = kept.remove(1);
    scenario.log.swap_segments(kept);
    let (_, Scrubbed::Damaged(damage, at)) = scrub(&reader, end, 1) else {
        panic!("it is not missed")
    };
    assert_eq!((damage.offset, at.offset), (gone.base_offset(), gone.base_offset()));
}

/// The CRC does not cover the epoch, so startup must not take a valid CRC as proof that the corruption is gone.
#[test]
fn corrupt_epoch_stays_quarantined_after_restart() {
    let mut forgotten = Vec::new();
    for at in 12..16 {
        for index in [2, 3, 4, 5] {
            let mut scenario = with_flipped_bit(index, at);
            let opened = open(&scenario.disk, &scenario.config, scenario.now_ms).unwrap();
            if opened.recovered.damage.is_some() {
                continue;
            }
            scenario.reopen(opened);
            let reader = scenario.log.reader().clone();
            let (_, Scrubbed::Damaged(damage, end)) = scrub(&reader, reader.end(), 100) else {
                forgotten.push((at, index, "the scrub misses the corruption".to_string()));
                continue;
            };
            scenario.log.quarantine_noted(damage.clone(), end);
            let again = open(&scenario.disk, &scenario.config, scenario.now_ms)
                .unwrap()
                .recovered;
            if again.damage.is_none() {
                forgotten.push((at, index, damage.to_string()));
            }
        }
    }
    assert!(forgotten.is_empty(), "forgotten: {forgotten:#?}");
}

/// A missing segment was recorded, and the operator restores the file.
#[test]
fn quarantine_ends_when_missing_segment_is_restored() {
    let mut scenario = Scenario::with_two_segments(LogConfig::default());
    scenario.roll();
    scenario.append_some(3);
    scenario.flush().unwrap();
    scenario.commit(10);
    let reader = scenario.log.reader().clone();
    let end = reader.end();
    let all = reader.segments().to_vec();
    let mut kept = all.clone();
    kept.remove(1);
    scenario.log.swap_segments(kept);
    let (_, Scrubbed::Damaged(damage, at)) = scrub(&reader, end, 1) else {
        panic!("it is not missed")
    };
    scenario.log.swap_segments(all);
    scenario.log.quarantine_noted(damage, at);
    scenario.disk.kill(false);
    // Both verify and repair find the log intact.
    let group = scenario.journal.group(GROUP).unwrap();
    assert_eq!(journaled(&scenario, StopKind::Killed).damage, None);
    assert_eq!(
        repair::plan(&files(&scenario.disk), &group, None, &Default::default()).unwrap(),
        None
    );
    let again = open(&scenario.disk, &scenario.config, scenario.now_ms)
        .unwrap()
        .recovered;
    assert_eq!(again.damage, None, "still quarantined, and repair does nothing");
}

/// The segment was restored from a shorter copy, or lost its end.
#[test]
fn corruption_marker_past_segment_end_does_not_panic() {
    let mut scenario = with_flipped_bit(7, 60);
    let opened = open(&scenario.disk, &scenario.config, scenario.now_ms).unwrap();
    if opened.recovered.damage.is_none() {
        scenario.reopen(opened);
    }
    let start = scenario.entries[6].batch.as_ref().unwrap().start;
    let damage = Corruption {
        file: "x".into(),
        position: start.position,
        offset: start.offset,
        reason: "flipped".into(),
    };
    scenario.log.quarantine_noted(damage, start);
    let file = scenario.disk.open(&scenario.path(3, LOG)).unwrap();
    file.set_len(start.position - 10).unwrap();
    file.sync_data().unwrap();
    scenario.disk.drop_cache();
    let again = open(&scenario.disk, &scenario.config, scenario.now_ms)
        .unwrap()
        .recovered;
    assert!(again.damage.is_some());
}
