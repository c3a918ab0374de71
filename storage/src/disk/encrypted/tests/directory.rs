//! A whole data directory: its keyring, changes of the key, and conversions, each stopped at any operation.

use std::path::PathBuf;

use super::*;
use crate::disk::replace_file;

const DIR: &str = "/data";
const FILES: [&str; 5] = [
    "/data/journal/00000000000000000001.journal",
    "/data/t-0/00000000000000000000.index",
    "/data/t-0/00000000000000000000.log",
    "/data/t-0/group-checkpoint",
    "/data/tables.secret",
];

fn keys(numbers: impl IntoIterator<Item = u8>) -> Vec<MasterKey> {
    numbers.into_iter().map(|n| MasterKey::new(&[n; KEY_LEN])).collect()
}

fn new_disk(seed: u64) -> SimulatedDisk {
    let disk = SimulatedDisk::new(seed);
    for dir in ["/data/journal", "/data/t-0"] {
        disk.create_dir_all(dir.as_ref()).unwrap();
    }
    disk.sync_filesystem(DIR.as_ref()).unwrap();
    disk
}

fn open(disk: &SimulatedDisk, masters: &[MasterKey], entropy: &Entropy) -> Result<EncryptedDisk, EncryptionError> {
    EncryptedDisk::open(Arc::new(disk.clone()), DIR.as_ref(), masters, entropy.clone())
}

/// A directory that the key 0 opens.
fn begun(seed: u64) -> (SimulatedDisk, Entropy) {
    let (disk, entropy) = (new_disk(seed), Entropy::of_a_seed(seed));
    disk.remove_dir_all("/data/journal".as_ref()).unwrap();
    open(&disk, &keys([0]), &entropy).unwrap();
    (disk, entropy)
}

fn stop(disk: &SimulatedDisk, random: &mut StdRng) {
    match random.random_bool(0.5) {
        true => disk.kill(true),
        false => disk.crash(CrashOptions::default()),
    }
    disk.halt_at(u64::MAX);
}

#[test]
fn a_wrong_key_a_damaged_keyring_and_a_lost_one_are_told_apart_and_change_nothing() {
    let (disk, entropy) = begun(1);
    let path = Path::new(DIR).join(KEYRING);
    let sound = read_file(&disk, &path).unwrap();
    let wrong = open(&disk, &keys([1, 2]), &entropy).unwrap_err().to_string();
    assert!(
        keys(0..3).iter().all(|key| wrong.contains(&key.fingerprint())),
        "{wrong}"
    );
    assert_eq!(read_file(&disk, &path).unwrap(), sound);
    let record = &sound[..(sound.len() - keyring::GAP) / 2];
    let file = |first: &[u8], second: &[u8]| [first, &[0; keyring::GAP], second].concat();
    for at in 0..record.len() {
        let mut flipped = record.to_vec();
        flipped[at] ^= 1;
        for bytes in [file(&flipped, &flipped), sound[..at].to_vec()] {
            replace_file(&disk, &path, &bytes).unwrap();
            let refused = open(&disk, &keys([0]), &entropy);
            assert!(matches!(refused, Err(EncryptionError::Damaged(_))), "{at}: {refused:?}");
            assert_eq!(read_file(&disk, &path).unwrap(), bytes);
        }
        // Either record is enough, and the other is made of it.
        for bytes in [file(&flipped, record), file(record, &flipped)] {
            replace_file(&disk, &path, &bytes).unwrap();
            open(&disk, &keys([0]), &entropy).unwrap();
            let healed = read_file(&disk, &path).unwrap();
            assert_eq!(healed[..record.len()], healed[record.len() + keyring::GAP..]);
        }
        // With a CRC that fits, the seal is what refuses.
        let (content, crc) = flipped.split_last_chunk_mut::<4>().unwrap();
        *crc = crc32c::crc32c(content).to_be_bytes();
        replace_file(&disk, &path, &file(&flipped, &flipped)).unwrap();
        assert_eq!(open(&disk, &keys([0]), &entropy).is_ok(), flipped == record);
    }
    disk.rename(&path, &Path::new(DIR).join(META)).unwrap();
    let refused = open(&disk, &keys([0]), &entropy);
    assert!(matches!(refused, Err(EncryptionError::NoKeyring(_))), "{refused:?}");
    assert!(disk.open(&path).is_err());
}

#[test]
fn an_old_key_with_its_old_keyring_reads_no_new_file() {
    let (disk, entropy) = begun(1);
    let old = open(&disk, &keys([0]), &entropy).unwrap();
    replace_file(&old, FILES[1].as_ref(), b"old").unwrap();
    open(&disk, &keys([1, 0]), &entropy).unwrap();
    let new = open(&disk, &keys([1]), &entropy).unwrap();
    replace_file(&new, FILES[2].as_ref(), b"new").unwrap();
    assert_eq!(read_file(&new, FILES[1].as_ref()).unwrap(), b"old");
    assert!(read_file(&old, FILES[2].as_ref()).is_err());
    let refused = open(&disk, &keys([0]), &entropy);
    assert!(matches!(refused, Err(EncryptionError::WrongKey { .. })), "{refused:?}");
}

/// The operator keeps the old key in the file until a start with the new one has succeeded.
pub(super) fn rotate_under_stops(seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let (disk, entropy) = begun(seed);
    let path = |key: u8| PathBuf::from(format!("/data/t-0/{key}"));
    for key in 1..5 {
        let opened = loop {
            disk.halt_at(disk.operations() + random.random_range(1..20));
            match open(&disk, &keys([key, key - 1]), &entropy) {
                Ok(opened) => break opened,
                Err(error) => assert!(matches!(error, EncryptionError::Io { .. }), "{error}"),
            }
            stop(&disk, &mut random);
        };
        disk.halt_at(u64::MAX);
        replace_file(&opened, &path(key), &[key; 30]).unwrap();
        stop(&disk, &mut random);
        let opened = open(&disk, &keys([key]), &entropy).unwrap();
        (1..=key).for_each(|key| assert_eq!(read_file(&opened, &path(key)).unwrap(), [key; 30]));
    }
}

#[test]
fn a_change_of_keys_stands_a_stop_at_any_moment() {
    for_seeds(100, rotate_under_stops);
}

fn convert(
    disk: &SimulatedDisk,
    masters: &[MasterKey],
    entropy: &Entropy,
    encrypts: bool,
) -> Result<Converted, EncryptionError> {
    let meta = Path::new(DIR).join(META);
    let conversion = Conversion {
        further: &[],
        disk: Arc::new(disk.clone()),
        dir: DIR.as_ref(),
        masters,
        entropy: entropy.clone(),
        is_marked: is_marked(disk),
        mark: &|is_encrypted| replace_file(disk, &meta, &[u8::from(is_encrypted)]),
    };
    if encrypts {
        conversion.encrypt()
    } else {
        conversion.decrypt()
    }
}

fn is_marked(disk: &SimulatedDisk) -> bool {
    disk.look_at_cached(&Path::new(DIR).join(META)).unwrap() == [1]
}

/// Whoever is let in, a node with the keys or one of a release that knows only the mark, finds all files as they were.
pub(super) fn convert_under_stops(seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let (disk, entropy) = (new_disk(seed), Entropy::of_a_seed(seed));
    let contents = FILES.map(|_| b"secret".repeat(random.random_range(0..200)));
    for (path, content) in FILES.iter().zip(&contents) {
        replace_file(&disk, path.as_ref(), content).unwrap();
    }
    replace_file(&disk, &Path::new(DIR).join(META), &[0]).unwrap();
    replace_file(&disk, "/data/notes.txt".as_ref(), b"theirs").unwrap();
    let check = |seen: &dyn Disk| assert!(FILES.map(|path| read_file(seen, path.as_ref()).unwrap()) == contents);
    for round in 0..12 {
        let (encrypts, masters) = (random.random_bool(0.6), keys((0..=round / 3).rev()));
        disk.halt_at(disk.operations() + random.random_range(1..160));
        let converted = convert(&disk, &masters, &entropy, encrypts);
        stop(&disk, &mut random);
        let opened = EncryptedDisk::as_it_is(Arc::new(disk.clone()), DIR.as_ref(), &masters);
        match (&opened, is_marked(&disk)) {
            (Ok(opened), true) => check(opened),
            (Err(EncryptionError::HalfDone(_)), true) => {}
            (Err(EncryptionError::HalfDone(_) | EncryptionError::NoKeyring(_)), false) => check(&disk),
            other => panic!("{other:?}"),
        }
        match converted {
            Err(error) => assert!(matches!(error, EncryptionError::Io { .. }), "{error}"),
            Ok(_) if !encrypts => assert!(matches!(opened, Err(EncryptionError::NoKeyring(_)))),
            Ok(converted) => {
                assert_eq!(converted.left, [Path::new("/data/notes.txt")]);
                check_all_under_newest_key(&disk, &opened.unwrap());
            }
        }
    }
    assert_eq!(read_file(&disk, "/data/notes.txt".as_ref()).unwrap(), b"theirs");
}

fn check_all_under_newest_key(below: &SimulatedDisk, disk: &EncryptedDisk) {
    for dir in [DIR, "/data/journal", "/data/t-0"].map(Path::new) {
        let names = below.look_at_names(dir).unwrap();
        for name in names.iter().filter(|name| is_encrypted_name(name)) {
            let stored = below.look_at_cached(&dir.join(name)).unwrap();
            let key = header::Header::decode(&stored).map(|header| header.key);
            assert!(stored.is_empty() || key == Some(disk.keys.ring.newest()), "{name}");
            assert!(!stored.windows(6).any(|window| window == b"secret"), "{name}");
        }
    }
}

#[test]
fn a_conversion_stands_a_stop_at_any_moment() {
    for_seeds(60, convert_under_stops);
}

#[test]
fn a_partition_whose_disk_is_not_mounted_stops_a_conversion() {
    let dir = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(dir.path().join("mount/t-0"), dir.path().join("t-0")).unwrap();
    let conversion = Conversion {
        further: &[],
        disk: Arc::new(RealDisk::new(10)),
        dir: dir.path(),
        masters: &keys([0]),
        entropy: Entropy::of_the_system(),
        is_marked: false,
        mark: &|_| Ok(()),
    };
    let refused = conversion.encrypt().unwrap_err().to_string();
    assert!(refused.contains("mount its filesystem"), "{refused}");
}

#[test]
fn a_file_of_weirs_that_cannot_be_converted_stops_a_conversion() {
    let (disk, entropy) = begun(1);
    replace_file(&disk, &Path::new(DIR).join(META), &[1]).unwrap();
    let path = Path::new(FILES[2]);
    replace_file(&disk, path, b"it was not mounted").unwrap();
    let refused = convert(&disk, &keys([0]), &entropy, true).unwrap_err().to_string();
    assert!(refused.contains("`weir log decrypt` first"), "{refused}");
    assert_eq!(read_file(&disk, path).unwrap(), b"it was not mounted");

    let others = EncryptedDisk::new(Arc::new(disk.clone()), Keyring::new(&entropy).unwrap(), entropy.clone());
    replace_file(&others, path, b"of another directory").unwrap();
    for encrypts in [true, false] {
        let refused = convert(&disk, &keys([0]), &entropy, encrypts).unwrap_err().to_string();
        assert!(refused.contains("restore the newest keyring"), "{refused}");
        assert!(is_marked(&disk));
        assert_eq!(read_file(&others, path).unwrap(), b"of another directory");
    }
}
