//! Tests the cipher against NIST vectors, files against an in-memory model, and headers under failed syncs.
//!
//! `WEIR_ENCRYPTION_RUNS` sets the number of seeds, and `WEIR_ENCRYPTION_SEED` the first. A failure prints its seed.

mod directory;

use std::panic::{AssertUnwindSafe, catch_unwind};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::cipher::{BLOCK, Cipher};
use super::*;
use crate::disk::simulated::{CrashOptions, Fault, Keep};
use crate::disk::{RealDisk, SimulatedDisk, is_lost, read_exact_at, read_file, write_all_at};

const FILE: &str = "/00000000000000000000.log";
const LOSE_ALL: CrashOptions = CrashOptions {
    data: Keep::Nothing,
    names: Keep::Nothing,
};

fn for_seeds(default_runs: u64, run: impl Fn(u64)) {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let first = number("WEIR_ENCRYPTION_SEED", 1);
    for seed in first..first + number("WEIR_ENCRYPTION_RUNS", default_runs) {
        let passed = catch_unwind(AssertUnwindSafe(|| run(seed))).is_ok();
        assert!(passed, "WEIR_ENCRYPTION_SEED={seed} WEIR_ENCRYPTION_RUNS=1 repeats it");
    }
}

fn encrypted(inner: impl Disk, seed: u64) -> EncryptedDisk {
    let entropy = Entropy::from_seed(seed);
    EncryptedDisk::new(Arc::new(inner), Keyring::new(&entropy).unwrap(), entropy)
}

/// An encrypted simulated disk with one durably created, empty file.
fn simulated(seed: u64) -> (SimulatedDisk, EncryptedDisk, Arc<dyn DiskFile>) {
    let inner = SimulatedDisk::new(seed);
    let disk = encrypted(inner.clone(), seed);
    let file = disk.create(FILE.as_ref()).unwrap();
    disk.sync_dir("/".as_ref()).unwrap();
    (inner, disk, file)
}

fn unhex(text: &str) -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&text[at..at + 2], 16).unwrap();
    (0..text.len()).step_by(2).map(byte).collect()
}

/// NIST SP 800-38A, F.3.17 and F.3.18, for every byte range.
#[test]
fn cipher_matches_nist_test_vectors() {
    let key = unhex("603deb1015ca71be2b73aef0857d77811f352c073b6108d72d9810a30914dff4");
    let iv = unhex("000102030405060708090a0b0c0d0e0f");
    let plain = unhex(
        "6bc1bee22e409f96e93d7e117393172aae2d8a571e03ac9c9eb76fac45af8e51\
         30c81c46a35ce411e5fbc1191a0a52eff69f2445df4f9b17ad2b417be66c3710",
    );
    let stored = unhex(
        "dc7e84bfda79164b7ecd8486985d386039ffed143b28b1c832113c6331e5407b\
         df10132415e54b92a13ed0a8267ae2f975a385741ab9cef82031623d55b1e471",
    );
    let cipher = Cipher::new(&key.try_into().unwrap(), iv.clone().try_into().unwrap()).unwrap();
    let all = [iv, stored].concat();
    for from in 0..plain.len() {
        for to in from + 1..=plain.len() {
            let expected = &all[from - from % BLOCK..BLOCK + to];
            let prefix_len = BLOCK + from % BLOCK;
            let mut chain = [&expected[..prefix_len], &plain[from..to]].concat();
            cipher.encrypt(&mut chain, prefix_len).unwrap();
            assert_eq!(chain, expected);
            let mut out = vec![0; to - from];
            cipher.decrypt(expected, &mut out).unwrap();
            assert_eq!(out, plain[from..to]);
        }
    }
}

/// Random appends, truncations, gaps and reads through two handles, with short I/O. Synced data must survive each
/// crash.
#[test]
fn random_file_operations_match_model() {
    for_seeds(150, |seed| {
        let mut random = StdRng::seed_from_u64(seed);
        let (inner, disk, _) = simulated(seed);
        inner.set_chance(Fault::ShortRead, 200_000);
        inner.set_chance(Fault::ShortWrite, 200_000);
        let open = || [(); 2].map(|()| disk.open(FILE.as_ref()).unwrap());
        let (mut files, mut model, mut synced) = (open(), Vec::new(), 0);
        for _ in 0..80 {
            let file = &*files[random.random_range(0..2usize)];
            let max_len: usize = [3, 40, 600, 9_000][random.random_range(0..4usize)];
            match random.random_range(0..12) {
                kind @ 0..5 => {
                    let gap = if kind == 0 { random.random_range(0..40) } else { 0 };
                    let bytes: Vec<u8> = (0..random.random_range(1..max_len)).map(|_| random.random()).collect();
                    let (front, back) = bytes.split_at(bytes.len() / 3);
                    model.resize(model.len() + gap, 0);
                    write_all_at(file, &[front, back], model.len() as u64).unwrap();
                    model.extend(bytes);
                }
                5 => {
                    model.resize((model.len() + 20).saturating_sub(random.random_range(0..max_len)), 0);
                    file.set_len(model.len() as u64).unwrap();
                    synced = synced.min(model.len());
                }
                6 => {
                    file.sync_data().unwrap();
                    synced = model.len();
                }
                7 => {
                    inner.crash(CrashOptions::default());
                    files = open();
                    model.truncate(synced);
                    assert!(read_file(&disk, FILE.as_ref()).unwrap().starts_with(&model));
                    files[0].set_len(synced as u64).unwrap();
                }
                _ => check_reads(file, &model, random.random_range(0..=model.len()), max_len),
            }
            assert_eq!(files[1].len().unwrap(), model.len() as u64);
        }
        assert_eq!(read_file(&disk, FILE.as_ref()).unwrap(), model);
    });
}

fn check_reads(file: &dyn DiskFile, model: &[u8], from: usize, max_len: usize) {
    let expected = &model[from..model.len().min(from + max_len)];
    let mut buf = vec![0xee; max_len];
    let n = file.read_uncached_at(&mut buf, from as u64).unwrap();
    assert!(expected.starts_with(&buf[..n]) && (n == 0) == expected.is_empty());
    assert_eq!(file.read_at(&mut buf, model.len() as u64 + 17).unwrap(), 0);
    buf.truncate(expected.len());
    read_exact_at(file, &mut buf, from as u64).unwrap();
    assert_eq!(buf, expected);
    buf.fill(0xee);
    assert!(expected.is_empty() || file.copy_resident(&mut buf, from as u64));
    assert_eq!(buf, expected);
}

#[test]
fn large_real_file_round_trips_and_disables_sendfile() {
    let dir = tempfile::tempdir().unwrap();
    let (disk, path) = (encrypted(RealDisk::new(1), 1), dir.path().join("file"));
    let content = b"a user's secret. ".repeat(80_000);
    let file = disk.create(&path).unwrap();
    write_all_at(&*file, &[&content[..5]], 0).unwrap();
    write_all_at(&*file, &[&content[5..]], 5).unwrap();
    file.sync_data().unwrap();
    assert!(read_file(&disk, &path).unwrap() == content);
    let mut buf = [0; 5_000];
    assert_eq!(file.read_uncached_at(&mut buf, 0).unwrap(), buf.len());
    assert!(content.starts_with(&buf));
    assert!(file.descriptor().unwrap().is_none());
    let stored = std::fs::read(&path).unwrap();
    assert_eq!(stored.len() as u64, content.len() as u64 + HEADER_LEN);
    assert!(!stored.windows(6).any(|window| window == b"secret"));
}

/// Comparing disk images from before and after an overwrite reveals nothing past the first block that differs.
#[test]
fn overwrites_and_other_files_do_not_reuse_keystream() {
    let (inner, disk, file) = simulated(1);
    let stored = |path: &str| inner.peek_cached(path.as_ref()).unwrap().split_off(HEADER_LEN as usize);
    write_all_at(&*file, &[&[0; 1_000]], 0).unwrap();
    let before = stored(FILE);
    file.set_len(100).unwrap();
    write_all_at(&*file, &[&[1], &[0; 899]], 100).unwrap();
    let blocks_in_common = |one: &[u8], other: &[u8]| {
        let pairs = one.chunks(BLOCK).zip(other.chunks(BLOCK));
        pairs.filter(|(one, other)| one == other).count()
    };
    assert_eq!(blocks_in_common(&before, &stored(FILE)), 100 / BLOCK);
    write_all_at(&*disk.create("/other".as_ref()).unwrap(), &[&[0; 1_000]], 0).unwrap();
    assert_eq!(blocks_in_common(&before, &stored("/other")), 0);
}

#[test]
fn rejects_write_that_ends_mid_file() {
    let (_, disk, file) = simulated(1);
    write_all_at(&*file, &[&[1; 40]], 0).unwrap();
    for position in [0, 20] {
        let error = write_all_at(&*file, &[&[2; 19]], position).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::Unsupported);
    }
    assert_eq!(read_file(&disk, FILE.as_ref()).unwrap(), [1; 40]);
    write_all_at(&*file, &[&[3; 40]], 0).unwrap();
    write_all_at(&*file, &[&[2; 20]], 20).unwrap();
    assert_eq!(read_file(&disk, FILE.as_ref()).unwrap(), [[3; 20], [2; 20]].concat());
}

#[test]
fn survives_one_corrupt_header_copy_and_reports_unknown_key() {
    let (inner, disk, file) = simulated(1);
    write_all_at(&*file, &[b"content"], 0).unwrap();
    file.sync_data().unwrap();
    let foreign = read_file(&encrypted(inner.clone(), 2), FILE.as_ref()).unwrap_err();
    assert!(!is_lost(&foreign) && foreign.to_string().contains(KEYRING), "{foreign}");
    let flip = |position| {
        inner.flip_bit(FILE.as_ref(), position, 3).unwrap();
        inner.drop_cache();
        read_file(&disk, FILE.as_ref()).unwrap()
    };
    for position in 0..HEADER_LEN {
        assert_eq!([flip(position), flip(position)], [b"content"; 2]);
    }
    flip(20);
    assert_eq!(flip(50), [0; 7]);
    let error = write_all_at(&*disk.open(FILE.as_ref()).unwrap(), &[b"more"], 7).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
}

/// After a failed sync, the header may exist only in the page cache. Like recovery, keeps what is on the device and
/// rewrites the rest.
fn recover_from_failed_sync(seed: u64) {
    let (inner, disk, file) = simulated(seed);
    // Write the header separately, so that it can be lost on its own.
    write_all_at(&*file, &[b"x"], 0).unwrap();
    file.set_len(0).unwrap();
    inner.fail_next(Fault::ShortWrite, "/".as_ref(), 3);
    write_all_at(&*file, &[&[7; 8]], 0).unwrap();
    inner.clear_faults();
    inner.fail_next(Fault::SyncDataError, "/".as_ref(), 1);
    file.sync_data().unwrap_err();
    inner.kill(false);
    let file = disk.open(FILE.as_ref()).unwrap();
    let mut found = [0; 8];
    file.read_uncached_at(&mut found, 0).unwrap();
    if found != [7; 8] {
        file.set_len(0).unwrap();
        write_all_at(&*file, &[&[7; 8]], 0).unwrap();
    }
    file.sync_data().unwrap();
    inner.crash(LOSE_ALL);
    assert!(read_file(&disk, FILE.as_ref()).unwrap().starts_with(&[7; 8]));
}

#[test]
fn header_lost_in_failed_sync_is_rewritten() {
    for_seeds(2_000, recover_from_failed_sync);
}

#[cfg(feature = "test-support")]
#[test]
#[allow(clippy::print_stdout)]
fn planted_bugs_are_caught() {
    use crate::planted::{Bug, plant};

    for (bug, run) in [
        (Bug::HeaderWrittenOnce, recover_from_failed_sync as fn(u64)),
        (Bug::HeaderOfTheCacheTrusted, recover_from_failed_sync),
        (Bug::KeyringUsedUnsynced, directory::rotate_with_crashes),
        (Bug::ConvertedWithoutSync, directory::convert_with_crashes),
    ] {
        plant(Some(bug));
        let caught = (1..=2_000).find(|&seed| catch_unwind(|| run(seed)).is_err());
        plant(None);
        println!(
            "{bug:?} is caught by seed {}",
            caught.unwrap_or_else(|| panic!("{bug:?} is not caught"))
        );
    }
}
