//! Tests readers that still hold a replaced segment, and the delayed deletion of its files.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::super::super::*;
use super::super::scenario::{dir, files};
use super::world::{Round, World};

/// The contents of all index files, by name.
fn indexes(world: &World) -> BTreeMap<String, Vec<u8>> {
    let names = [INDEX, TIME_INDEX].into_iter().flat_map(|it| world.scenario.names(it));
    let content = |name: &String| world.scenario.disk.peek_cached(&dir().join(name)).expect("there");
    names.map(|name| (name.clone(), content(&name))).collect()
}

/// Acts as a reader that rebuilds an invalid index, then as one that loads it for the first time.
fn rebuild_indexes(world: &World, segments: &[Arc<Segment>]) {
    let files = files(&world.scenario.disk);
    for segment in segments {
        let rebuilds = segment.rebuilds.load(Ordering::Relaxed);
        segment.rebuild_invalid_index(&files, rebuilds).expect("a healthy disk");
        segment.release_idle_indexes();
        segment.release_idle_indexes();
        segment.newest(&files).expect("a healthy disk");
    }
}

/// Asserts that every offset of the old segments can still be found.
fn assert_readable(world: &World, segments: &[Arc<Segment>], end: i64) {
    let files = files(&world.scenario.disk);
    for (i, segment) in segments.iter().enumerate() {
        let until = segments.get(i + 1).map_or(end, |next| next.base_offset());
        for offset in segment.base_offset()..until {
            let mut walk = segment.walk_to(&files, offset, segment.size()).expect("readable");
            let found = loop {
                match walk.step().expect("readable") {
                    Step::Batch { header, .. } if header.last_offset() < offset => {}
                    step => break step,
                }
            };
            let is_there = matches!(found, Step::Batch { header, .. } if header.base_offset <= offset);
            assert!(
                is_there,
                "{offset} in the segment at {}: {found:?}",
                segment.base_offset()
            );
        }
    }
}

#[test]
fn reader_of_replaced_segment_does_not_overwrite_new_index() {
    for seed in 0..20 {
        let mut world = World::new(seed, 1 << 20);
        world.append_many(80);
        let mut old = world.scenario.log.reader().segments().to_vec();
        let active = old.pop().expect("a log has an active segment");
        assert_eq!(world.clean(None), Round::Done);
        let before = indexes(&world);
        rebuild_indexes(&world, &old);
        assert_eq!(indexes(&world), before, "seed {seed}");
        assert_readable(&world, &old, active.base_offset());
        assert_eq!(indexes(&world), before, "seed {seed}");
        world.check_lookups();
    }
}

#[test]
fn reader_of_expired_or_truncated_segment_creates_no_files() {
    let mut world = World::new(4, 1 << 20);
    world.append_many(80);
    assert_eq!(world.clean(None), Round::Done);
    world.append_many(80);
    let old = world.scenario.log.reader().segments().to_vec();
    world.expire_half();
    let committed = world.scenario.last();
    let before = indexes(&world);
    let is_there = |segment: &&Arc<Segment>| before.contains_key(&format!("{:020}.{INDEX}", segment.base_offset()));
    let gone: Vec<_> = old.iter().filter(|it| !is_there(it)).cloned().collect();
    let expired = gone.len() - 1;
    assert!(expired > 0, "the active segment has no files yet");
    rebuild_indexes(&world, &gone[..expired]);
    assert_eq!(indexes(&world), before);
    for _ in 0..3 {
        world.scenario.append_some(3);
        world.scenario.roll();
    }
    let old = world.scenario.log.reader().segments().to_vec();
    world.scenario.truncate(committed + 2).expect("a healthy disk");
    let before = indexes(&world);
    rebuild_indexes(&world, &old[old.len() - 3..]);
    assert_eq!(indexes(&world), before);
}

#[test]
fn scrub_ignores_corruption_in_deleted_segment() {
    let mut world = World::new(4, 1 << 20);
    world.append_many(80);
    world.append_many(80);
    let first = world
        .scenario
        .path(world.scenario.log.reader().segments()[0].base_offset(), LOG);
    world.scenario.disk.flip_bit(&first, 70, 3).expect("there");
    world.scenario.disk.drop_cache();
    let reader = world.scenario.log.reader().clone();
    let mut scrub = Scrub::default();
    let seen = scrub.step(&reader, reader.high_watermark(), 1 << 20).expect("readable");
    assert!(
        matches!(seen, Scrubbed::Damaged(..)) && scrub.is_current(&reader),
        "{seen:?}"
    );
    world.expire_half();
    assert!(!scrub.is_current(&reader));
    let seen = scrub.step(&reader, reader.high_watermark(), 1 << 20).expect("readable");
    assert!(matches!(seen, Scrubbed::End(bytes) if bytes > 0), "{seen:?}");
}

#[test]
fn repeated_replacements_use_distinct_deleted_file_names() {
    let mut world = World::new(2, 1 << 20);
    let mut waiting: BTreeMap<String, Vec<u8>> = BTreeMap::new();
    for round in 1..5 {
        world.append_many(60);
        let old = world.scenario.log.reader().segments()[0].clone();
        let content = |name: &String| world.scenario.disk.peek_cached(&dir().join(name)).expect("there");
        let first = content(&format!("{:020}.{LOG}", old.base_offset()));
        assert_eq!(world.clean(None), Round::Done);
        let content = |name: &String| world.scenario.disk.peek_cached(&dir().join(name)).expect("there");
        let now: BTreeMap<_, _> = world
            .scenario
            .names(DELETED)
            .into_iter()
            .map(|it| (it.clone(), content(&it)))
            .collect();
        for (name, bytes) in &waiting {
            assert_eq!(now.get(name), Some(bytes), "round {round}: {name}");
        }
        let is_new = |(name, bytes): (&String, &Vec<u8>)| !waiting.contains_key(name) && *bytes == first;
        assert!(
            now.iter().any(is_new),
            "round {round}: the first segment has a name of its own"
        );
        assert_eq!(
            now.len(),
            world
                .scenario
                .pending_deletes()
                .iter()
                .filter(|it| it.extension().is_some_and(|it| it == DELETED))
                .count()
        );
        waiting = now;
    }
    world.scenario.delete_pending();
    assert_eq!(world.scenario.names(DELETED), Vec::<String>::new());
    world.append_many(60);
    assert_eq!(world.clean(None), Round::Done);
    let first = format!("{:020}.{LOG}.{DELETED}", 0);
    assert!(world.scenario.names(DELETED).contains(&first), "the name is free again");
    world.restart_cleanly();
    world.check();
    world.check_files();
}
