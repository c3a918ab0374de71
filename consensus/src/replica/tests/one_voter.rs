//! A single voter elects itself, and its acknowledged batches survive every restart.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use raft::eraftpb::{Entry, EntryType, Message, MessageType};
use storage::compression::Codec;
use storage::disk::simulated::{CrashOptions, Fault, Keep};
use storage::disk::{Disk, SimulatedDisk};
use storage::journal::{GroupId, Journal, Record};
use storage::log::{LogConfig, LogError, LogFiles, Recovery, StopKind};
use storage::record_batch::{BatchBuilder, BatchHeader};
use uuid::Uuid;

use crate::{Append, AppendError, Durability, OpenReplica, PeerMessage, Readiness, Replica, ReplicaError, Role};

const NOW: i64 = 1_700_000_000_000;

fn new_disk(seed: u64) -> SimulatedDisk {
    let disk = SimulatedDisk::new(seed);
    disk.create_dir_all(Path::new("data")).expect("a new disk has room");
    disk.sync_dir(Path::new("")).expect("a new disk has no faults");
    disk
}

struct Node {
    disk: SimulatedDisk,
    journal: Arc<Journal>,
    replica: Replica,
}

fn group() -> GroupId {
    GroupId {
        topic_id: Uuid::from_u128(7),
        partition: 0,
    }
}

fn open(disk: &SimulatedDisk, stop: StopKind, durability: Durability) -> Node {
    let (journal, recovered) =
        Journal::open(Arc::new(disk.clone()), Path::new("data")).expect("the journal is healthy");
    let journal = Arc::new(journal);
    let state = recovered.groups.get(&group()).cloned().unwrap_or_default();
    let files = LogFiles::new(Arc::new(disk.clone()), PathBuf::from("data/topic-0"));
    let config = Arc::new(LogConfig {
        segment_bytes: 600,
        retention_bytes: 2000,
        ..LogConfig::default()
    });
    let recovered = Recovery {
        files,
        config,
        group: &state,
        stop,
        now_ms: NOW,
        is_filesystem_synced: false,
    }
    .run()
    .expect("the log is healthy");
    assert_eq!(recovered.damage, None);
    let replica = Replica::open(OpenReplica {
        group: group(),
        member: 1,
        voters: &[1],
        journal: journal.clone(),
        state: &state,
        recovered,
        stop,
        durability,
        max_uncommitted_bytes: 1 << 20,
        files_from_bytes: u64::MAX,
    })
    .expect("a replica");
    Node {
        disk: disk.clone(),
        journal,
        replica,
    }
}

fn batch(value: &str) -> (BatchHeader, Bytes) {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(NOW, None, Some(value.as_bytes()), &[]);
    let bytes = builder.build();
    (BatchHeader::parse(&bytes).expect("a batch"), bytes)
}

impl Node {
    fn flush(&mut self) {
        for _ in 0..10 {
            if let Some(flush) = self.replica.take_flush(false) {
                if let Some(log) = &flush.log {
                    log.sync().expect("the disk is healthy");
                }
                self.journal.sync().expect("the journal is healthy");
                if let Some(log) = &flush.log {
                    log.finish();
                }
                self.replica.flushed(&flush, Ok(())).expect("the replica is in service");
            }
        }
    }

    fn append(&mut self, value: &str) -> i64 {
        let (header, bytes) = batch(value);
        match self.replica.append(&header, &bytes, NOW).expect("a leader") {
            Append::Written(appended) => appended.header.base_offset,
            other => panic!("{other:?}"),
        }
    }

    fn high_watermark(&self) -> i64 {
        self.replica.reader().high_watermark().offset
    }

    fn write_mark(&mut self) {
        let records: Vec<_> = self
            .replica
            .take_mark()
            .into_iter()
            .map(|record| (group(), record))
            .collect();
        self.journal.append_lazily(&records, 0).expect("room");
    }
}

#[test]
fn sole_voter_appends_and_recovers() {
    let disk = new_disk(1);
    let mut node = open(&disk, StopKind::Clean, Durability::Synced);
    assert!(!node.replica.is_writable());
    node.flush();
    assert!(node.replica.is_writable(), "{:?}", node.replica.failure());
    for offset in 0..10 {
        assert_eq!(node.append("a value that fills the segment a little"), offset);
        assert_eq!(node.high_watermark(), offset);
        node.flush();
        assert_eq!(node.high_watermark(), offset + 1);
        if offset == 5 {
            node.write_mark();
        }
    }
    let mut term = 1;
    for round in 0..20_i64 {
        let end = 10 + 2 * round;
        let stop = match round % 3 {
            0 => {
                node.disk.kill(false);
                StopKind::Killed
            }
            1 => {
                node.disk.crash(CrashOptions {
                    data: Keep::Random,
                    names: Keep::Random,
                });
                StopKind::Rebooted
            }
            _ => {
                node.flush();
                node.write_mark();
                node.journal.stopped().expect("the journal is healthy");
                node.disk.kill(false);
                StopKind::Clean
            }
        };
        node = open(&disk, stop, Durability::Synced);
        term += 1;
        assert_eq!(node.replica.reader().end_offset(), end, "round {round}");
        node.flush();
        assert!(node.replica.is_writable(), "{:?}", node.replica.failure());
        assert_eq!(node.high_watermark(), end);
        assert_eq!(node.replica.reader().latest_epoch(), Some(term));
        node.append("one");
        node.append("two");
        node.flush();
        assert_eq!(node.high_watermark(), end + 2);
    }
}

/// Runs the first `steps` steps of a segment deletion. The log must survive a crash after any of them.
fn remove_expired(node: &mut Node, steps: usize) {
    let Some(base) = node
        .replica
        .expired_before(NOW, None)
        .expect("the replica is in service")
    else {
        return;
    };
    if steps == 0 {
        return;
    }
    node.flush();
    let anchor = node
        .replica
        .anchor_for(base)
        .expect("the synced mark is past the segments to delete");
    let anchor: Vec<_> = anchor.into_iter().map(|record| (group(), record)).collect();
    node.journal.append(&anchor).expect("room");
    if steps == 1 {
        return;
    }
    node.journal.sync().expect("the journal is healthy");
    let obsolete = node.replica.remove_before(base).expect("the replica is in service");
    if steps == 2 {
        return;
    }
    node.journal
        .append_lazily(&[(group(), Record::AnchorsDropped { below: base })], 0)
        .expect("room");
    if steps == 3 {
        return;
    }
    for path in obsolete {
        node.disk.remove_file(&path).expect("it is there");
    }
}

#[test]
fn retention_survives_crash_at_any_step() {
    let disk = new_disk(3);
    let mut node = open(&disk, StopKind::Clean, Durability::Synced);
    let mut end = 0;
    let mut starts = Vec::new();
    for round in 0..40 {
        node.flush();
        for _ in 0..6 {
            assert_eq!(
                node.append("a value that fills the segment a little"),
                end,
                "{:?}",
                node.replica.failure()
            );
            end += 1;
            if round % 3 == 0 {
                node.flush();
            }
        }
        node.flush();
        assert_eq!(node.high_watermark(), end);
        remove_expired(&mut node, round % 5);
        starts.push(node.replica.reader().start_offset());
        match round % 2 {
            0 => node.disk.crash(CrashOptions {
                data: Keep::Random,
                names: Keep::Random,
            }),
            _ => node.disk.kill(false),
        }
        let stop = if round % 2 == 0 {
            StopKind::Rebooted
        } else {
            StopKind::Killed
        };
        node = open(&disk, stop, Durability::Synced);
        assert_eq!(node.replica.reader().end_offset(), end, "round {round}");
    }
    assert!(starts.last() > Some(&(end - 40)), "{starts:?}");
}

#[test]
fn append_fails_on_full_disk_then_recovers() {
    let disk = new_disk(4);
    let mut node = open(&disk, StopKind::Clean, Durability::Synced);
    node.flush();
    node.append("one");
    disk.fail_next(Fault::NoSpace, Path::new("data/topic-0"), 1);
    let (header, bytes) = batch("two");
    let refused = node.replica.append(&header, &bytes, NOW);
    assert!(
        matches!(refused, Err(AppendError::Log(LogError::Full { .. }))),
        "{refused:?}"
    );
    assert_eq!(node.append("two"), 1);
    node.flush();
    assert_eq!(node.high_watermark(), 2);
}

#[test]
fn failed_sync_poisons_replica_until_restart() {
    let disk = new_disk(5);
    let mut node = open(&disk, StopKind::Clean, Durability::Synced);
    node.flush();
    node.append("one");
    node.flush();
    node.append("two");
    disk.fail_next(Fault::SyncDataError, Path::new("data/topic-0"), 1);
    let flush = node.replica.take_flush(false).expect("something is dirty");
    let error = flush.log.as_ref().expect("a batch").sync().expect_err("the disk fails");
    assert!(node.replica.flushed(&flush, Err(&error)).is_err());
    assert_eq!(node.replica.role(), Role::Down);
    assert_eq!(node.high_watermark(), 1, "readers still see what is committed");
    assert!(matches!(node.replica.tick(), Err(ReplicaError::Poisoned(_))));
    disk.kill(false);
    node = open(&disk, StopKind::Killed, Durability::Synced);
    node.flush();
    assert!(node.replica.is_writable());
    assert!(node.high_watermark() >= 1);
}

#[test]
fn flushes_take_effect_in_order() {
    let disk = new_disk(6);
    let mut node = open(&disk, StopKind::Clean, Durability::Synced);
    node.flush();
    node.append("one");
    let first = node.replica.take_flush(false).expect("something is dirty");
    node.append("two");
    let second = node.replica.take_flush(false).expect("something is dirty");
    node.replica
        .flushed(&second, Ok(()))
        .expect("the replica is in service");
    assert_eq!(node.high_watermark(), 0, "the first flush has not completed");
    node.replica.flushed(&first, Ok(())).expect("the replica is in service");
    assert_eq!(node.high_watermark(), 2);
}

#[test]
fn rejects_appends_above_uncommitted_limit() {
    let disk = new_disk(7);
    let mut node = open(&disk, StopKind::Clean, Durability::Synced);
    node.flush();
    let (header, bytes) = batch(&"x".repeat(100_000));
    let refused = (0..20)
        .map(|_| node.replica.append(&header, &bytes, NOW))
        .find(|result| result.is_err());
    assert!(matches!(refused, Some(Err(AppendError::Backlog { .. }))), "{refused:?}");
    node.flush();
    node.append("there is room again");
}

#[test]
fn invalid_peer_messages_do_not_fail_replica() {
    let disk = new_disk(8);
    let mut node = open(&disk, StopKind::Clean, Durability::Synced);
    node.flush();
    let end = node.append("one") + 1;
    node.flush();
    let (_, bytes) = batch("two");
    let entry = |index, term, kind, data: &'static [u8]| Entry {
        index,
        term,
        entry_type: kind,
        data: Bytes::from_static(data),
        ..Entry::default()
    };
    let bad = [
        entry(3, 9, EntryType::EntryNormal, b"no descriptor"),
        entry(3, 9, EntryType::EntryConfChange, b""),
        entry(3, 9, EntryType::EntryConfChangeV2, b"no change"),
        entry(3, 10, EntryType::EntryNormal, b""),
        entry(7, 9, EntryType::EntryNormal, b""),
        entry(3, 9, EntryType::EntryNormal, &[0; 24]),
    ];
    for (kind, index, commit) in [
        (MessageType::MsgAppend, 2, 2),
        (MessageType::MsgAppend, u64::MAX, 2),
        (MessageType::MsgHeartbeat, 0, 1 << 40),
        (MessageType::MsgPropose, 2, 2),
        (MessageType::MsgSnapshot, 2, 2),
        (MessageType::MsgHup, 0, 0),
    ] {
        for entry in &bad {
            let mut message = Message {
                msg_type: kind,
                from: 2,
                to: 1,
                term: 9,
                index,
                log_term: 1,
                commit,
                ..Message::default()
            };
            message.entries = vec![entry.clone()].into();
            let peer = PeerMessage {
                message,
                batches: vec![bytes.clone()],
            };
            node.replica.step(peer, 0).expect("the replica is in service");
        }
    }
    assert_eq!(node.replica.reader().end_offset(), end);
}

/// Compacts the closed segments, stopping after `steps` steps. The log must survive a crash after any of them.
fn clean(node: &mut Node, steps: usize) -> Option<()> {
    let reader = node.replica.reader().clone();
    let end = reader.segments().last()?.base_offset();
    while node.replica.may_clean_below(end).expect("the replica is in service") == Readiness::Later {
        node.flush();
    }
    let stable_end = reader.high_watermark().offset;
    super::compaction::clean(&mut node.replica, &node.journal, &node.disk, stable_end, steps)
}

#[test]
fn compaction_survives_crash_at_any_step() {
    let disk = new_disk(9);
    let mut node = open(&disk, StopKind::Clean, Durability::Synced);
    node.flush();
    let mut end = 0;
    for round in 0..60 {
        for number in 0..12 {
            node.append(&format!("{round}-{number}, padded so that a segment has few"));
            end += 1;
            if number % 3 == 0 {
                node.flush();
                node.write_mark();
            }
        }
        node.flush();
        assert_eq!(node.high_watermark(), end);
        clean(&mut node, [usize::MAX, 0, 1, 2, 3, 4, 6][round % 7]);
        // The log must recover with the same end offset and high watermark.
        let stop = match round % 3 {
            0 => {
                node.disk.crash(CrashOptions {
                    data: Keep::Random,
                    names: Keep::Random,
                });
                StopKind::Rebooted
            }
            1 => {
                node.disk.kill(false);
                StopKind::Killed
            }
            _ => continue,
        };
        node = open(&disk, stop, Durability::Synced);
        assert_eq!(node.replica.reader().end_offset(), end, "round {round}");
        node.flush();
        assert!(node.replica.is_writable(), "{:?}", node.replica.failure());
        assert_eq!(node.high_watermark(), end);
    }
    assert_eq!(clean(&mut node, usize::MAX), Some(()));
    let reader = node.replica.reader();
    let first = reader.first_uncleaned();
    assert!(first > 100, "all but the active segment is cleaned");
    assert_eq!(reader.start_offset(), 0, "the log begins where it did");
    let slice = reader
        .read(0, reader.high_watermark(), 1)
        .expect("readable")
        .expect("a batch");
    let header = BatchHeader::parse(&slice.read().expect("readable")).expect("a header");
    assert_eq!(header.next_offset(), first, "compaction keeps the key's last record");
}

/// A log of twelve compacted batches followed by an empty segment.
fn fully_compacted(disk: &SimulatedDisk) -> Node {
    let mut node = open(disk, StopKind::Clean, Durability::Synced);
    node.flush();
    // With other members, a replica caches applied entries, whose positions may be in segments that get replaced.
    let learner = crate::MembershipChange::AddLearner(2);
    node.replica.propose_membership(&learner).expect("it leads");
    node.flush();
    (0..12).for_each(|number| _ = node.append(&format!("{number}, padded so that a segment has few")));
    node.flush();
    let rolled = node
        .replica
        .expired_before(i64::MAX, None)
        .expect("the replica is in service");
    assert_eq!((rolled, clean(&mut node, usize::MAX)), (Some(12), Some(())));
    node
}

#[test]
fn truncation_leaves_no_synced_mark_in_compacted_segment() {
    let disk = new_disk(4);
    let mut node = fully_compacted(&disk);
    node.append("overruled");
    let entry = Entry {
        index: 15,
        term: 9,
        ..Entry::default()
    };
    let message = Message {
        msg_type: MessageType::MsgAppend,
        from: 2,
        to: 1,
        term: 9,
        index: 14,
        log_term: 1,
        entries: vec![entry].into(),
        ..Message::default()
    };
    let batches = Vec::new();
    node.replica
        .step(PeerMessage { message, batches }, 0)
        .expect("the replica is in service");
    assert_eq!(node.replica.reader().end_offset(), 12);
    disk.crash(CrashOptions {
        data: Keep::Nothing,
        names: Keep::Nothing,
    });
    let node = open(&disk, StopKind::Rebooted, Durability::Synced);
    assert_eq!(node.replica.reader().end_offset(), 12);
}

/// Recovery treats everything before Raft's first index as committed, but the journal entries before a segment's first
/// batch may not be.
#[test]
fn first_append_after_compaction_keeps_raft_first_index() {
    let disk = new_disk(3);
    let mut node = fully_compacted(&disk);
    let first_after_start = |node: &mut Node| {
        node.write_mark();
        node.journal.sync().expect("the journal is healthy");
        disk.kill(false);
        *node = open(&disk, StopKind::Killed, Durability::Synced);
        node.flush();
        let first = node.replica.with_core(|core| Ok(core.node.store().first_entry_index()));
        first.expect("the replica is in service")
    };
    let first = first_after_start(&mut node);
    node.append("behind the entry that has begun a term");
    node.flush();
    assert_eq!(first_after_start(&mut node), first);
}
