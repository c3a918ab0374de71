//! A paged manifest behaves like a flat list of segments, and its garbage is exactly the objects that it no longer
//! references.

use std::collections::BTreeSet;

use proptest::prelude::*;
use storage::planted::{Bug, plant};
use tiered_storage::simulated::Faults;
use tiered_storage::{Extent, Garbage, Kind, ObjectId, Page, Runtime, Segment, Writer};

use crate::fixture::{GROUP, Log, batch, read};

#[derive(Debug, Clone)]
enum Edit {
    /// Appends this many segments.
    Append(usize),
    /// Advances the log start by this many offsets.
    Trim(i64),
    /// Merges, or replaces with themselves, up to `count` segments starting at `percent` of the list.
    Replace { percent: usize, count: usize, merges: bool },
}

fn any_edit() -> impl Strategy<Value = Edit> {
    let replace = (0..100usize, 1..7usize, any::<bool>());
    prop_oneof![
        (1..9usize).prop_map(Edit::Append),
        (0..25i64).prop_map(Edit::Trim),
        replace.prop_map(|(percent, count, merges)| Edit::Replace { percent, count, merges }),
    ]
}

/// A segment with an empty object.
fn segment(log: &Log, start: i64, end: i64) -> Segment {
    let id = log.writer.new_id(Kind::Segment, start);
    log.store.set_object(&id.name(GROUP), Some(Default::default()));
    let extent = Extent {
        end,
        bytes: 10,
        max_timestamp: start * 7 % 11,
        ..Extent::empty_at(start)
    };
    Segment {
        id,
        extent,
        footer_position: 10,
        footer_len: 0,
    }
}

fn append(log: &mut Log, count: usize) -> Vec<Segment> {
    let starts = (log.manifest.end..).step_by(3).take(count);
    let new: Vec<_> = starts.map(|start| segment(log, start, start + 3)).collect();
    log.manifest.tail.extend(&new);
    log.manifest.end += 3 * count as i64;
    new
}

fn apply(log: &mut Log, flat: &mut Vec<Segment>, edit: Edit, garbage: &mut Garbage) {
    match edit {
        Edit::Append(count) => flat.extend(append(log, count)),
        Edit::Trim(offsets) => {
            let start = log.manifest.log_start + offsets;
            let trim = log.manifest.trim(&log.writer, start, garbage);
            log.runtime.block_on(trim).unwrap();
            flat.retain(|it| it.extent.end > start);
            assert_eq!(log.manifest.log_start, start);
        }
        Edit::Replace { .. } if flat.is_empty() => {}
        Edit::Replace { percent, count, merges } => {
            let first = flat.len() * percent / 100;
            let indexes = first..flat.len().min(first + count);
            let offsets = flat[first].extent.start..flat[indexes.end - 1].extent.end;
            let new = match merges {
                true => vec![segment(log, offsets.start, offsets.end)],
                false => flat[indexes.clone()].to_vec(),
            };
            flat.splice(indexes, new.clone());
            let replace = log.manifest.replace(&log.writer, offsets, new, garbage);
            log.runtime.block_on(replace).unwrap();
        }
    }
}

fn segments_of(log: &Log) -> Vec<Segment> {
    let get = |page| log.runtime.block_on(log.writer.bucket.get_page(GROUP, page)).unwrap();
    let paged = log.manifest.pages.iter().flat_map(get);
    paged.chain(log.manifest.tail.iter().copied()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn paged_manifest_edits_match_flat_list(page_segments in 1..5usize, edits in prop::collection::vec(any_edit(), 1..20)) {
        let (mut log, mut flat) = (Log::new(1, page_segments, None), Vec::new());
        log.commit();
        for edit in edits {
            let mut garbage = Garbage { objects: vec![log.manifest.id], needs_sweep: false };
            apply(&mut log, &mut flat, edit, &mut garbage);
            let pointer = log.commit();
            prop_assert_eq!(&segments_of(&log), &flat);
            prop_assert!(log.manifest.tail.len() < page_segments);
            let empty = Extent::empty_at(log.manifest.end);
            prop_assert_eq!(pointer.all, flat.iter().map(|it| it.extent).reduce(Extent::and).unwrap_or(empty));
            prop_assert_eq!(pointer.first, flat.first().map_or(empty, |it| it.extent));

            let found = log.runtime.block_on(Garbage::find(&log.writer.bucket, GROUP, &log.manifest)).unwrap();
            let [known, all] = [&garbage, &found].map(|it| BTreeSet::from_iter(&it.objects));
            prop_assert!(known == all || (garbage.needs_sweep && known.is_subset(&all)));
            log.runtime.block_on(found.delete(&log.writer.bucket, GROUP)).unwrap();
            prop_assert_eq!(log.store.names("").len(), 1 + log.manifest.pages.len() + flat.len());
        }
    }
}

#[test]
fn failed_edit_leaves_manifest_unchanged() {
    let mut log = Log::new(1, 3, None);
    append(&mut log, 10);
    log.commit();
    log.store.set_faults(Faults {
        failure_percent: 100,
        ..Faults::default()
    });
    let (before, mut garbage) = (log.manifest.clone(), Garbage::default());
    let trim = log.manifest.trim(&log.writer, 13, &mut garbage);
    assert!(log.runtime.block_on(trim).is_err());
    assert_eq!((&log.manifest, garbage.objects.len()), (&before, 0));
}

#[test]
fn lost_page_fails_sweep_but_not_trim() {
    let mut log = Log::new(1, 3, None);
    append(&mut log, 10);
    log.commit();
    log.commit();
    log.store.set_object(&log.manifest.pages[0].id.name(GROUP), None);
    let find = |log: &Log| {
        log.runtime
            .block_on(Garbage::find(&log.writer.bucket, GROUP, &log.manifest))
    };
    assert!(find(&log).is_err());
    plant(Some(Bug::RemoteSweepWithoutPage));
    assert_eq!(
        find(&log).unwrap().objects.len(),
        1 + 3,
        "the planted bug adds the page's segments to the old manifest"
    );
    plant(None);
    let mut garbage = Garbage::default();
    let trim = log.manifest.trim(&log.writer, 9, &mut garbage);
    log.runtime.block_on(trim).unwrap();
    log.commit();
    let is_segment = |id: &ObjectId| (id.kind == Kind::Segment).then_some(id.offset);
    let found: Vec<_> = find(&log).unwrap().objects.iter().filter_map(is_segment).collect();
    assert_eq!((garbage.needs_sweep, found), (true, vec![0, 3, 6]));
}

#[test]
fn a_deposed_leader_sweeps_only_earlier_rounds() {
    let mut log = Log::new(1, 3, None);
    let orphan = segment(&log, 0, 1).id;
    log.writer.round.counter += 1;
    log.commit();
    let deposed = log.manifest.clone();
    append(&mut log, 1);
    log.commit();
    let find = || {
        log.runtime
            .block_on(Garbage::find(&log.writer.bucket, GROUP, &deposed))
            .unwrap()
            .objects
    };
    assert_eq!(find(), [orphan]);
    plant(Some(Bug::RemoteSweepOfLaterRounds));
    assert!(find().contains(&log.manifest.tail[0].id), "the planted bug shows");
}

#[test]
fn million_segment_log_has_small_manifest_and_reads_in_four_requests() {
    let mut log = Log::new(Writer::BLOCK_BYTES, Writer::PAGE_SEGMENTS, None);
    let batch = batch(&[1], b"first");
    log.append([&batch], Vec::new());
    append(&mut log, Writer::PAGE_SEGMENTS - 1);
    log.commit();
    // Only the first page exists.
    for _ in 1..1_000_000 / Writer::PAGE_SEGMENTS {
        let start = log.manifest.end;
        log.manifest.end += Writer::PAGE_SEGMENTS as i64;
        let extent = |end| Extent {
            end,
            ..Extent::empty_at(start)
        };
        log.manifest.pages.push(Page {
            id: log.writer.new_id(Kind::Page, start),
            extent: extent(log.manifest.end),
            first: extent(start + 1),
        });
    }
    append(&mut log, Writer::PAGE_SEGMENTS - 1);
    let pointer = log.commit();
    assert!(log.store.object(&pointer.manifest.name(GROUP)).unwrap().len() < 240_000);

    log.set_latency(50);
    let (reader, began_ms) = (log.reader(256 << 20), log.runtime.monotonic_ms());
    let batches = log.runtime.block_on(read(&reader, &pointer, 0, 1)).unwrap().unwrap();
    assert_eq!(batches.parts, [batch]);
    assert_eq!(log.runtime.monotonic_ms() - began_ms, 4 * 50);
    assert!(log.gets() <= 4 && reader.cached_bytes() < 400_000);
}
