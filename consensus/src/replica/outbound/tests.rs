//! Tests of the messages between a leader and one follower.

use std::io::IoSlice;
use std::path::Path;

use storage::compression::Codec;
use storage::disk::simulated::Fault;
use storage::disk::{Disk, SimulatedDisk};
use storage::journal::{GroupId, GroupState, Journal};
use storage::log::{LogFiles, Recovery, StopKind, TailMemory};
use storage::record_batch::{BatchBuilder, ProducedBatch};
use uuid::Uuid;

use super::*;
use crate::{Durability, OpenReplica};

pub(in crate::replica) struct Member {
    pub(in crate::replica) replica: Replica,
    journal: Arc<Journal>,
    disk: Arc<SimulatedDisk>,
}

impl Member {
    fn new(member: u64) -> Self {
        Member::with_voters(member, &[1, 2])
    }

    pub(in crate::replica) fn with_voters(member: u64, voters: &[u64]) -> Self {
        let disk = Arc::new(SimulatedDisk::new(member));
        disk.create_dir_all(Path::new("data")).unwrap();
        let journal = Arc::new(Journal::open(disk.clone(), Path::new("data")).unwrap().0);
        let state = GroupState::default();
        let recovery = Recovery {
            files: LogFiles::new(disk.clone(), "data/topic-0".into()),
            config: Arc::default(),
            group: &state,
            stop: StopKind::Clean,
            now_ms: 0,
            is_filesystem_synced: false,
        };
        let replica = Replica::open(OpenReplica {
            stop: StopKind::Clean,
            group: GroupId {
                topic_id: Uuid::from_u128(7),
                partition: 0,
            },
            member,
            voters,
            journal: journal.clone(),
            state: &state,
            recovered: recovery.run().unwrap(),
            durability: Durability::Synced,
            max_uncommitted_bytes: 1 << 30,
            files_from_bytes: u64::MAX,
        });
        Member {
            replica: replica.unwrap(),
            journal,
            disk,
        }
    }

    /// Steps `messages`, flushes, and returns the resulting outbound messages.
    pub(in crate::replica) fn deliver(&mut self, messages: Vec<Outbound>) -> Vec<Outbound> {
        for message in messages {
            self.replica.step(message.read().unwrap(), 0).unwrap();
        }
        while let Some(flush) = self.replica.take_flush(false) {
            flush.log.iter().for_each(|log| log.sync().unwrap());
            self.journal.sync().unwrap();
            self.replica.flushed(&flush, Ok(())).unwrap();
        }
        self.replica.take_outbound()
    }

    /// Appends a record of `len` bytes and returns its append message.
    pub(in crate::replica) fn append(&mut self, len: usize) -> Outbound {
        let batch = batch(len);
        self.replica.append(&batch.header, &batch.bytes, 0).unwrap();
        self.replica.take_outbound().remove(0)
    }

    /// Appends a record of `len` bytes, and leaves its proposal to the next flush.
    fn append_unproposed(&mut self, len: usize) {
        self.replica.append_produced(&batch(len), 0).unwrap();
    }

    fn allow_tail(&mut self) {
        let memory = Arc::<TailMemory>::default();
        memory.set_limit(1 << 20);
        self.replica.set_tail_memory(memory);
    }
}

fn batch(len: usize) -> ProducedBatch {
    let bytes = BatchBuilder::new(Codec::None)
        .push(0, None, Some(&vec![7; len]), &[])
        .build();
    ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes)
}

fn leader_and_follower() -> (Member, Member) {
    let (mut leader, mut follower) = (Member::new(1), Member::new(2));
    for _ in 0..30 {
        leader.replica.tick().unwrap();
        let mut sent = leader.deliver(Vec::new());
        while !sent.is_empty() {
            sent = leader.deliver(follower.deliver(sent));
        }
    }
    assert!(leader.replica.is_writable());
    (leader, follower)
}

#[test]
fn batches_between_two_flushes_go_from_tail_to_tail_in_one_message() {
    let (mut leader, mut follower) = leader_and_follower();
    leader.allow_tail();
    follower.allow_tail();
    let ack = follower.deliver(vec![leader.append(10)]).remove(0);
    leader.deliver(Vec::new());
    leader.append_unproposed(MIN_SENDFILE_BYTES);
    leader.replica.step(ack.read().unwrap(), 0).unwrap();
    assert_eq!(leader.replica.reader().committed(), 1);
    [10, 20].into_iter().for_each(|len| leader.append_unproposed(len));
    assert!(leader.replica.take_outbound().iter().all(|it| it.bytes == 0));

    let flush = leader.replica.take_ring_flush().unwrap();
    let [sent] = <[Outbound; 1]>::try_from(leader.replica.take_outbound()).unwrap();
    let mut copied = BytesMut::new();
    assert!(sent.unread().is_none() && sent.copy_fresh(&mut copied));
    let message = sent.read().unwrap();
    assert!(message.batches.len() == 3 && copied[..] == message.batches.concat());
    assert!(follower.replica.appends_in_memory(&message, 0));
    let operations = follower.disk.operations();
    follower.replica.step(message, 0).unwrap();
    assert!(follower.disk.operations() == operations && !follower.replica.has_outbound());

    leader.replica.ring_flushed(&flush).unwrap();
    leader.deliver(follower.deliver(Vec::new()));
    assert_eq!(leader.replica.reader().committed(), 4);
}

#[test]
fn proposal_does_not_exceed_one_message() {
    let (mut leader, _) = leader_and_follower();
    (0..3).for_each(|_| leader.append_unproposed(400 << 10));
    let sent = leader.deliver(Vec::new());
    assert_eq!(Vec::from_iter(sent.iter().map(|it| it.message.entries.len())), [2, 1]);
}

/// Its entries would make it deny votes, and keep it from campaigning.
#[test]
fn leaderless_follower_with_an_unwritable_tail_asks_to_be_reopened() {
    let (mut leader, mut follower) = leader_and_follower();
    follower.allow_tail();
    follower.deliver(vec![leader.append(10)]);
    follower
        .disk
        .fail_next(Fault::NoSpace, Path::new("data/topic-0"), u32::MAX);
    assert!(follower.deliver(vec![leader.append(10)]).is_empty());
    assert!(follower.replica.reader().end_offset() == 2 && !follower.replica.needs_flush());
    let failure = (0..30).find_map(|_| follower.replica.tick().err());
    assert!(matches!(failure, Some(ReplicaError::Unavailable(_))), "{failure:?}");
}

#[test]
fn merges_only_contiguous_appends_within_size_limit() {
    let (mut leader, mut follower) = leader_and_follower();
    let [mut first, second, third, large] = [10, 20, 30, MAX_MERGED_BYTES].map(|len| leader.append(len));
    let third = first.join(third).expect("the appends are not contiguous");
    assert!(first.join(second).is_none() && first.join(third).is_none());
    let large = first.join(large).expect("the merged append would be too large");
    let responses = follower.deliver(vec![first, large]);
    assert_eq!(responses.len(), 1, "the last response supersedes the others");
    leader.deliver(responses);
    assert_eq!(leader.replica.reader().high_watermark().offset, 4);
}

#[test]
fn does_not_merge_appends_of_different_terms() {
    let (mut leader, _) = leader_and_follower();
    let [mut first, mut second] = [10, 20].map(|len| leader.append(len));
    second.message.term += 1;
    assert!(first.join(second).is_some());
}

#[test]
fn sends_batches_from_file_unless_truncated() {
    let (mut leader, _) = leader_and_follower();
    let [mut first, second, third] = [10, MIN_SENDFILE_BYTES, MIN_SENDFILE_BYTES].map(|len| leader.append(len));
    assert!(first.unread().is_none() && first.join(second).is_none());
    let (_, slice) = first.unread().unwrap();
    assert_eq!(slice.read().unwrap(), first.read().unwrap().batches.concat());
    slice.file.set_len(slice.position + slice.len).unwrap();
    assert!(third.unread().is_none() && third.read().is_none());
}

#[test]
fn copies_fresh_batches_unless_overwritten_or_truncated() {
    let (mut leader, _) = leader_and_follower();
    let [mut first, second, third] = [10, 20, 30].map(|len| leader.append(len));
    assert!(first.join(second).is_none());
    let mut out = BytesMut::from(&b"head"[..]);
    assert!(first.copy_fresh(&mut out));
    let (slice, last) = (first.slice.clone().unwrap(), third.slice.clone().unwrap());
    assert_eq!(Some(out.len() - 4), first.fresh_len());

    // Simulate another leader's batch at the same position by changing the second epoch.
    let epoch_at = slice.position + batch(10).bytes.len() as u64 + 12;
    let epoch = Slice {
        position: epoch_at,
        len: 4,
        ..slice.clone()
    };
    let epoch = epoch.read().unwrap();
    slice.file.write_at(&[IoSlice::new(&[9; 4])], epoch_at).unwrap();
    assert!(!first.copy_fresh(&mut BytesMut::new()));
    slice.file.write_at(&[IoSlice::new(&epoch)], epoch_at).unwrap();
    assert_eq!(out[4..], first.read().unwrap().batches.concat());

    last.file.set_len(last.position + 1).unwrap();
    assert!(!third.copy_fresh(&mut out));
}

#[test]
fn corrupt_zero_copy_batch_is_rejected_and_verified_on_resend() {
    let (mut leader, mut follower) = leader_and_follower();
    let (mut message, slice) = leader.append(MIN_SENDFILE_BYTES).unread().unwrap();
    slice
        .file
        .write_at(&[IoSlice::new(b"?")], slice.position + 1000)
        .unwrap();
    message.batches = vec![slice.read().unwrap().into()];
    follower.replica.step(message, 0).unwrap();
    let refusal = follower.deliver(vec![leader.append(10)]);
    assert_eq!(follower.replica.reader().end_offset(), 0);
    let again = leader.deliver(refusal).remove(0);
    assert!(again.size() > MIN_SENDFILE_BYTES && again.unread().is_none() && again.fresh_len().is_none());
    assert!(again.read().is_none());
}

#[test]
fn new_replica_gets_log_start_offset_of_sole_replica() {
    let (mut leader, mut learner) = (Member::with_voters(1, &[1]), Member::with_voters(2, &[1]));
    while !leader.replica.is_writable() {
        leader.replica.tick().unwrap();
        leader.deliver(Vec::new());
    }
    let bytes = BatchBuilder::new(Codec::None).push(0, None, Some(b"v"), &[]).build();
    for _ in 0..3 {
        let header = BatchHeader::parse(&bytes).unwrap();
        leader.replica.append(&header, &bytes, 0).unwrap();
    }
    leader.deliver(Vec::new());
    leader.replica.with_log(|log| log.advance_start(2)).unwrap();
    let change = crate::MembershipChange::AddLearner(2);
    leader.replica.propose_membership(&change).unwrap();
    let mut responses = Vec::new();
    for _ in 0..30 {
        leader.replica.tick().unwrap();
        responses = learner.deliver(leader.deliver(responses));
    }
    assert_eq!(learner.replica.reader().end_offset(), 0, "it got deleted records");
    assert_eq!(leader.replica.take_lagging(), [2]);
    assert_eq!(leader.replica.offer().unwrap().unwrap().start_offset, 2);
}
