use std::collections::BTreeSet;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::compression::Codec;
use crate::disk::SimulatedDisk;
use crate::disk::simulated::{CrashOptions, Fault};
use crate::journal::GroupId;
use crate::planted::{Bug, plant};
use crate::record_batch::BatchBuilder;

const DIR: &str = "/data";
const ID: Uuid = Uuid::from_u128(0x51de);
const GROUP: GroupId = GroupId {
    topic_id: Uuid::from_u128(7),
    partition: 3,
};
const TERM: u64 = 5;
const SECRET: &[u8] = b"a value that must not be stored as it is";

fn new_disk(seed: u64) -> SimulatedDisk {
    let disk = SimulatedDisk::new(seed);
    disk.create_dir_all(DIR.as_ref()).unwrap();
    disk.sync_dir("/".as_ref()).unwrap();
    disk
}

fn create(disk: &dyn Disk, blocks: u64) -> Ring {
    Ring::create(disk, DIR.as_ref(), ID, blocks * BLOCK as u64, || false).unwrap()
}

fn batch(value: &[u8], term: u64) -> Vec<u8> {
    let mut bytes = BatchBuilder::new(Codec::None)
        .push(0, None, Some(value), &[])
        .build()
        .to_vec();
    bytes[12..16].copy_from_slice(&(term as i32).to_be_bytes());
    bytes
}

fn write(ring: &Ring, reservation: Reservation, first_index: u64, batches: &[u8]) -> io::Result<()> {
    let header = EntryHeader {
        group: GROUP,
        first_index,
        term: TERM,
    };
    ring.write(reservation, |frame| {
        let copy = |out: &mut [u8]| {
            out.copy_from_slice(batches);
            Ok(())
        };
        frame.add(header, batches.len(), copy).unwrap();
    })
}

fn append(ring: &Ring, index: u64, value: &[u8]) {
    let batch = batch(value, TERM);
    write(
        ring,
        ring.reserve(ENTRY_HEADER_LEN + batch.len()).unwrap(),
        index,
        &batch,
    )
    .unwrap();
}

/// Returns the Raft indexes in the ring, and the position of any corruption.
fn read(disk: &dyn Disk, ring: &Ring) -> (Vec<u64>, Option<u64>) {
    let contents = RingContents::read(disk, DIR.as_ref(), ring.name()).unwrap();
    let batches = contents.batches.get(&GROUP).into_iter().flat_map(RingBatches::iter);
    (batches.map(|(index, ..)| index).collect(), contents.corrupt_at)
}

/// Runs a test, and shows that it fails with each of these bugs.
fn assert_catches(bugs: &[Bug], test: fn()) {
    test();
    #[cfg(feature = "test-support")]
    for &bug in bugs {
        plant(Some(bug));
        assert!(std::panic::catch_unwind(test).is_err(), "{bug:?} is not caught");
    }
    _ = bugs;
}

/// Frames of any size are reserved, written in any order and freed, and laps end early, until the power is cut during a write.
fn run_until_power_cut(seed: u64) -> Result<(), String> {
    let (disk, mut random) = (new_disk(seed), StdRng::seed_from_u64(seed));
    let ring = create(&disk, random.random_range(8..20));
    disk.halt_at(disk.operations() + random.random_range(1..200));
    let (mut reserved, mut needed) = (Vec::new(), BTreeSet::new());
    for index in 1.. {
        let batch = batch(&vec![index as u8; random.random_range(0..3 * BLOCK)], TERM);
        if let Some(reservation) = ring.reserve(ENTRY_HEADER_LEN + batch.len()) {
            reserved.push((reservation, index, batch));
        }
        if !reserved.is_empty() && (reserved.len() > 2 || random.random_bool(0.7)) {
            let (reservation, index, batch) = reserved.swap_remove(random.random_range(0..reserved.len()));
            let position = reservation.position();
            if write(&ring, reservation, index, &batch).is_err() {
                break;
            }
            needed.insert((position, index));
        }
        if random.random_bool(0.3) && ring.rewind_if_mostly_free().is_err() {
            break;
        }
        if random.random_bool(0.3) {
            let kept = needed.iter().nth(random.random_range(0..=needed.len()));
            let position = kept.map_or(ring.head(), |(position, _)| *position);
            needed = needed.split_off(&(position, 0));
            if ring.free_below(position).is_err() {
                break;
            }
        }
        assert!(index < 10_000, "seed {seed}: the ring stays full");
    }
    disk.crash(CrashOptions::default());
    let (found, corrupt_at) = read(&disk, &ring);
    match needed.iter().find(|(_, index)| !found.contains(index)) {
        Some((_, index)) => Err(format!("seed {seed}: batch {index} is lost")),
        None => corrupt_at.map_or(Ok(()), |at| Err(format!("seed {seed}: corrupt at {at}"))),
    }
}

#[test]
fn a_ring_that_is_read_in_several_windows_yields_exactly_its_unfreed_frames() {
    let disk = new_disk(1);
    let ring = create(&disk, (35 << 20) / BLOCK as u64);
    let mut starts = Vec::new();
    for index in 0..6u64 {
        starts.push(ring.head());
        // The largest frames begin just before the end of a window.
        let len = BUFFER_LEN - if index % 2 == 0 { 64 * BLOCK } else { BLOCK };
        append(&ring, index, &vec![index as u8; len]);
        let oldest = index.saturating_sub(1);
        ring.free_below(starts[oldest as usize]).unwrap();
        assert_eq!(read(&disk, &ring), ((oldest..=index).collect(), None));
    }
}

#[test]
fn power_loss_keeps_durable_frames_and_reports_no_corruption() {
    let bugs = [Bug::RingReusedBeforeTailIsDurable, Bug::RingTornWriteTakenForCorruption];
    assert_catches(&bugs, || {
        assert_eq!((0..2_000).try_for_each(run_until_power_cut), Ok(()))
    });
}

#[test]
fn a_corrupt_frame_is_reported_only_if_it_is_needed_and_known_to_be_durable() {
    assert_catches(
        &[Bug::RingCorruptionTakenForTornWrite, Bug::RingChecksumIgnored],
        || {
            let flipped = |frame: u64, freed: u64| {
                let disk = new_disk(1);
                let ring = create(&disk, 8);
                (1..=3).for_each(|index| append(&ring, index, b"value"));
                ring.free_below(if freed == 0 { 0 } else { (1 + freed) * BLOCK as u64 })
                    .unwrap();
                disk.flip_bit(&ring.name().path(DIR.as_ref()), (1 + frame) * BLOCK as u64 + 100, 3)
                    .unwrap();
                read(&disk, &ring)
            };
            assert_eq!(flipped(1, 0), (vec![1, 3], Some(2 * BLOCK as u64)));
            assert_eq!(
                flipped(2, 0),
                (vec![1, 2], None),
                "nothing says that the last one was durable"
            );
            assert_eq!(flipped(2, 1), (vec![2], Some(3 * BLOCK as u64)));
            assert_eq!(flipped(1, 2), (vec![3], None));
        },
    );
}

#[test]
fn a_truncated_or_zeroed_file_is_corrupt() {
    for (kept, len, corrupt_at) in [
        (8, 8, None),
        (0, 0, Some(0)),
        (0, 8, Some(0)),
        (2, 2, Some(2)),
        (8, 9, Some(8)),
    ] {
        let disk = new_disk(1);
        let ring = create(&disk, 8);
        (1..=3).for_each(|index| append(&ring, index, b"value"));
        let file = disk.open(&ring.name().path(DIR.as_ref())).unwrap();
        for blocks in [kept, len] {
            file.set_len(blocks * BLOCK as u64).unwrap();
        }
        assert_eq!(read(&disk, &ring).1, corrupt_at.map(|blocks| blocks * BLOCK as u64));
    }
}

#[test]
fn a_batch_is_read_with_its_position_in_the_file() {
    let disk = new_disk(1);
    let ring = create(&disk, 8);
    (1..=6).for_each(|index| append(&ring, index, b"value"));
    ring.free_below(ring.head()).unwrap();
    let batches = [batch(b"first", TERM), batch(b"second", TERM)].concat();
    for index in [7, 9] {
        write(&ring, ring.reserve(1_000).unwrap(), index, &batches).unwrap();
    }
    let file = disk.peek_device(&ring.name().path(DIR.as_ref())).unwrap();
    let contents = RingContents::read(&disk, DIR.as_ref(), ring.name()).unwrap();
    let positions = contents.batches[&GROUP].iter().map(|(_, position, _, bytes)| {
        assert!(file[position as usize..].starts_with(bytes));
        position as usize / BLOCK
    });
    assert_eq!(Vec::from_iter(positions), [0, 0, 1, 1]);
}

#[test]
fn batches_and_their_clones_share_the_buffer_of_their_frame() {
    let disk = new_disk(1);
    let ring = create(&disk, 8);
    let written = [batch(b"first", TERM), batch(b"second", TERM)].concat();
    write(&ring, ring.reserve(1_000).unwrap(), 1, &written).unwrap();
    let contents = RingContents::read(&disk, DIR.as_ref(), ring.name()).unwrap();
    let cloned = contents.batches[&GROUP].clone();
    let (_, first) = contents.batches[&GROUP].get(1, TERM).unwrap();
    let (_, second) = cloned.get(2, TERM).unwrap();
    assert_eq!([first, second].concat(), written);
    assert_eq!(first.as_ptr_range().end, second.as_ptr());
}

#[test]
fn a_full_ring_refuses_frames_until_it_is_freed() {
    assert_catches(&[Bug::RingFreedFramesRead], || {
        let disk = new_disk(1);
        let ring = create(&disk, 8);
        (1..=6).for_each(|index| append(&ring, index, b"value"));
        assert_eq!(ring.reserve(1), None);
        ring.free_below(ring.head()).unwrap();
        append(&ring, 8, b"value");
        assert_eq!(read(&disk, &ring), (vec![8], None));
    });
}

#[test]
fn only_a_heavy_load_reaches_the_sparse_part() {
    let disk = new_disk(1);
    let ring = create(&disk, 32);
    for index in 1..=40 {
        append(&ring, index, b"value");
        ring.rewind_if_mostly_free().unwrap();
        assert_eq!(read(&disk, &ring), (vec![index], None));
        ring.free_below(ring.head()).unwrap();
    }
    assert_eq!(ring.unallocated(), 24 * BLOCK as u64);
    for index in 41..=60 {
        append(&ring, index, b"value");
    }
    assert_eq!(ring.unallocated(), ring.size() - ring.head() % ring.size());
    disk.crash(CrashOptions::default());
    assert_eq!(read(&disk, &ring), ((41..=60).collect(), None));
}

#[test]
fn reservations_fail_after_failed_write() {
    let disk = new_disk(1);
    let ring = create(&disk, 8);
    disk.fail_next(Fault::SyncDataError, DIR.as_ref(), 1);
    let batch = batch(b"value", TERM);
    write(&ring, ring.reserve(1_000).unwrap(), 1, &batch).unwrap_err();
    assert!(ring.has_failed());
    assert_eq!(ring.reserve(1), None);
}

#[test]
fn failed_entry_copy_leaves_no_gap_between_frames() {
    let disk = new_disk(1);
    let ring = create(&disk, 8);
    let header = EntryHeader {
        group: GROUP,
        first_index: 1,
        term: TERM,
    };
    let reservation = ring.reserve(ENTRY_HEADER_LEN + 2 * BLOCK).unwrap();
    let refuse = |frame: &mut Frame<'_>| {
        assert!(
            frame
                .add(header, 2 * BLOCK, |_| Err(io::ErrorKind::Other.into()))
                .is_err()
        )
    };
    ring.write(reservation, refuse).unwrap();
    append(&ring, 2, b"value");
    assert_eq!(read(&disk, &ring), (vec![2], None));
}

#[test]
fn reading_ring_entry_stops_at_batch_of_another_term() {
    let disk = new_disk(1);
    let ring = create(&disk, 8);
    let batches = [TERM, TERM, TERM + 1, TERM].map(|term| batch(b"value", term)).concat();
    write(&ring, ring.reserve(1_000).unwrap(), 4, &batches).unwrap();
    assert_eq!(read(&disk, &ring), (vec![4, 5], None));
}

#[test]
fn cancelled_creation_leaves_no_file() {
    let disk = new_disk(1);
    Ring::create(&disk, DIR.as_ref(), ID, MIN_BYTES, || true).unwrap_err();
    assert_eq!(disk.list(DIR.as_ref()).unwrap(), []);
}

#[test]
fn parses_only_ring_file_names() {
    for is_salvaged in [false, true] {
        let name = RingName { id: ID, is_salvaged };
        assert_eq!(RingName::parse(name.path("".as_ref()).to_str().unwrap()), Some(name));
    }
    for other in [
        "weir.keyring",
        "a.ring",
        &format!("{}.ring-0", ID.simple()),
        &"ä".repeat(40),
    ] {
        assert_eq!(RingName::parse(other), None);
    }
}

#[cfg(feature = "encryption")]
#[test]
fn ring_is_encrypted_and_converted_with_its_directory() {
    use crate::disk::encrypted::{Conversion, EncryptedDisk, Entropy, KEY_LEN, MasterKey};

    assert_catches(&[Bug::RingNotEncrypted, Bug::RingNotConverted], || {
        let (disk, masters) = (new_disk(1), [MasterKey::new(&[1; KEY_LEN])]);
        let inner: Arc<dyn Disk> = Arc::new(disk.clone());
        let open = || EncryptedDisk::open(inner.clone(), DIR.as_ref(), &masters, Entropy::from_seed(1)).unwrap();
        let ring = create(&open(), 8);
        (1..=2).for_each(|index| append(&ring, index, SECRET));
        let stored = || disk.peek_device(&ring.name().path(DIR.as_ref())).unwrap();
        let is_plain = || stored().windows(SECRET.len()).any(|bytes| bytes == SECRET);
        assert!(!is_plain());
        assert_ne!(
            stored()[2 * BLOCK + 120..2 * BLOCK + 200],
            stored()[BLOCK + 120..BLOCK + 200],
            "equal batches look alike"
        );
        assert_eq!(read(&open(), &ring), (vec![1, 2], None));
        RingContents::read(&disk, DIR.as_ref(), ring.name()).unwrap_err();

        let conversion = |is_marked| Conversion {
            disk: inner.clone(),
            dir: DIR.as_ref(),
            further: &[],
            masters: &masters,
            entropy: Entropy::from_seed(2),
            is_marked,
            mark: &|_| Ok(()),
        };
        conversion(true).decrypt().unwrap();
        assert!(is_plain());
        assert_eq!(read(&disk, &ring), (vec![1, 2], None));
        conversion(false).encrypt().unwrap();
        assert!(!is_plain());
        assert_eq!(read(&open(), &ring), (vec![1, 2], None));
    });
}
