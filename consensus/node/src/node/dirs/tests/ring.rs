//! Moves of a partition whose batches are in write-ahead rings.

use std::path::Path;

use storage::disk::read_file;
use storage::disk::simulated::{CrashOptions, Keep};
use storage::planted::Bug;

use super::*;
use crate::RingSettings;
use crate::fixture::assert_detects;

#[test]
fn ring_replay_after_moves_does_not_duplicate_batches() {
    let after_moves = |dirs: &[usize]| {
        let disks = disks(1);
        let node = start(&disks).unwrap();
        create(&node, "t", 1, &[]);
        node.use_rings(RingSettings {
            bytes: 1 << 16,
            seed: Uuid::from_u128(1 << 64),
            tail_bytes: 1 << 20,
            is_eager: true,
        });
        node.flusher().maintain_rings();
        let partition = |node: &Node| node.topics().partition("t", 0).unwrap();
        let mut written = BTreeMap::new();
        for &dir_index in dirs {
            request_move(&node, &partition(&node), dir_index).unwrap();
            move_all(&node);
            written.extend([write(&node, &partition(&node), "key", "value").unwrap()]);
        }
        for disk in &disks {
            disk.crash(CrashOptions {
                data: Keep::Nothing,
                names: Keep::Nothing,
            });
        }
        let node = start(&disks).unwrap();
        let (partition, meta) = (partition(&node), Path::new("/data/weir.meta"));
        let has_ring = String::from_utf8(read_file(&disks[0], meta).unwrap())
            .unwrap()
            .contains("ring=");
        let size = written.values().map(|it| CRC_POSITION + it.len()).sum::<usize>();
        read(&partition) == written && partition.reader().size() == size as u64 && !has_ring
    };
    assert!(after_moves(&[1, 2]));
    assert_detects(Bug::RingReplayIgnoresLogEnd, || after_moves(&[1, 2, 1]));
}
