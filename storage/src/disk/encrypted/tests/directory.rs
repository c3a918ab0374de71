//! Tests the keyring, key rotation and conversion of a data directory, with crashes at arbitrary operations.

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

/// A directory encrypted with master key 0.
fn encrypted_dir(seed: u64) -> (SimulatedDisk, Entropy) {
    let (disk, entropy) = (new_disk(seed), Entropy::from_seed(seed));
    disk.remove_dir_all("/data/journal".as_ref()).unwrap();
    open(&disk, &keys([0]), &entropy).unwrap();
    (disk, entropy)
}

fn kill_or_crash(disk: &SimulatedDisk, random: &mut StdRng) {
    match random.random_bool(0.5) {
        true => disk.kill(true),
        false => disk.crash(CrashOptions::default()),
    }
    disk.halt_at(u64::MAX);
}

#[test]
fn distinguishes_wrong_key_from_corrupt_or_missing_keyring() {
    let (disk, entropy) = encrypted_dir(1);
    let path = Path::new(DIR).join(KEYRING);
    let original = read_file(&disk, &path).unwrap();
    let wrong = open(&disk, &keys([1, 2]), &entropy).unwrap_err().to_string();
    assert!(
        keys(0..3).iter().all(|key| wrong.contains(&key.fingerprint())),
        "{wrong}"
    );
    assert_eq!(read_file(&disk, &path).unwrap(), original);
    let record = &original[..(original.len() - keyring::PADDING_BETWEEN_COPIES) / 2];
    let file = |first: &[u8], second: &[u8]| [first, &[0; keyring::PADDING_BETWEEN_COPIES], second].concat();
    for at in 0..record.len() {
        let mut flipped = record.to_vec();
        flipped[at] ^= 1;
        for bytes in [file(&flipped, &flipped), original[..at].to_vec()] {
            replace_file(&disk, &path, &bytes).unwrap();
            let error = open(&disk, &keys([0]), &entropy);
            assert!(matches!(error, Err(EncryptionError::Damaged(_))), "{at}: {error:?}");
            assert_eq!(read_file(&disk, &path).unwrap(), bytes);
        }
        // One valid copy suffices, and the other is restored from it.
        for bytes in [file(&flipped, record), file(record, &flipped)] {
            replace_file(&disk, &path, &bytes).unwrap();
            open(&disk, &keys([0]), &entropy).unwrap();
            let healed = read_file(&disk, &path).unwrap();
            assert_eq!(
                healed[..record.len()],
                healed[record.len() + keyring::PADDING_BETWEEN_COPIES..]
            );
        }
        // With a valid CRC, authentication must still fail.
        let (content, crc) = flipped.split_last_chunk_mut::<4>().unwrap();
        *crc = crc32c::crc32c(content).to_be_bytes();
        replace_file(&disk, &path, &file(&flipped, &flipped)).unwrap();
        assert_eq!(open(&disk, &keys([0]), &entropy).is_ok(), flipped == record);
    }
    disk.rename(&path, &Path::new(DIR).join(META)).unwrap();
    let error = open(&disk, &keys([0]), &entropy);
    assert!(matches!(error, Err(EncryptionError::NoKeyring(_))), "{error:?}");
    assert!(disk.open(&path).is_err());
}

#[test]
fn old_key_cannot_read_files_written_after_rotation() {
    let (disk, entropy) = encrypted_dir(1);
    let old = open(&disk, &keys([0]), &entropy).unwrap();
    replace_file(&old, FILES[1].as_ref(), b"old").unwrap();
    open(&disk, &keys([1, 0]), &entropy).unwrap();
    let new = open(&disk, &keys([1]), &entropy).unwrap();
    replace_file(&new, FILES[2].as_ref(), b"new").unwrap();
    assert_eq!(read_file(&new, FILES[1].as_ref()).unwrap(), b"old");
    assert!(read_file(&old, FILES[2].as_ref()).is_err());
    let error = open(&disk, &keys([0]), &entropy);
    assert!(matches!(error, Err(EncryptionError::WrongKey { .. })), "{error:?}");
}

/// The operator keeps the old key in the file until a start with the new one has succeeded.
pub(super) fn rotate_with_crashes(seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let (disk, entropy) = encrypted_dir(seed);
    let path = |key: u8| PathBuf::from(format!("/data/t-0/{key}"));
    for key in 1..5 {
        let opened = loop {
            disk.halt_at(disk.operations() + random.random_range(1..20));
            match open(&disk, &keys([key, key - 1]), &entropy) {
                Ok(opened) => break opened,
                Err(error) => assert!(matches!(error, EncryptionError::Io { .. }), "{error}"),
            }
            kill_or_crash(&disk, &mut random);
        };
        disk.halt_at(u64::MAX);
        replace_file(&opened, &path(key), &[key; 30]).unwrap();
        kill_or_crash(&disk, &mut random);
        let opened = open(&disk, &keys([key]), &entropy).unwrap();
        (1..=key).for_each(|key| assert_eq!(read_file(&opened, &path(key)).unwrap(), [key; 30]));
    }
}

#[test]
fn key_rotation_survives_crash_at_any_point() {
    for_seeds(100, rotate_with_crashes);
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
    disk.peek_cached(&Path::new(DIR).join(META)).unwrap() == [1]
}

/// Any node that can start, whether it has the keys or checks only the mark, must read all
/// files intact.
pub(super) fn convert_with_crashes(seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let (disk, entropy) = (new_disk(seed), Entropy::from_seed(seed));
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
        kill_or_crash(&disk, &mut random);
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

fn check_all_under_newest_key(inner: &SimulatedDisk, disk: &EncryptedDisk) {
    for dir in [DIR, "/data/journal", "/data/t-0"].map(Path::new) {
        let names = inner.peek_names(dir).unwrap();
        for name in names.iter().filter(|name| is_encrypted_name(name)) {
            let stored = inner.peek_cached(&dir.join(name)).unwrap();
            let key = header::Header::decode(&stored).map(|header| header.key);
            assert!(
                stored.is_empty() || key == Some(disk.keys.keyring.newest_key_id()),
                "{name}"
            );
            assert!(!stored.windows(6).any(|window| window == b"secret"), "{name}");
        }
    }
}

#[test]
fn conversion_survives_crash_at_any_point() {
    for_seeds(60, convert_with_crashes);
}

#[test]
fn conversion_fails_on_unmounted_partition() {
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
    let error = conversion.encrypt().unwrap_err().to_string();
    assert!(error.contains("mount its filesystem"), "{error}");
}

#[test]
fn conversion_fails_on_unexpected_plaintext_or_unknown_key() {
    let (disk, entropy) = encrypted_dir(1);
    replace_file(&disk, &Path::new(DIR).join(META), &[1]).unwrap();
    let path = Path::new(FILES[2]);
    replace_file(&disk, path, b"it was not mounted").unwrap();
    let error = convert(&disk, &keys([0]), &entropy, true).unwrap_err().to_string();
    assert!(error.contains("`weir log decrypt` first"), "{error}");
    assert_eq!(read_file(&disk, path).unwrap(), b"it was not mounted");

    let others = EncryptedDisk::new(Arc::new(disk.clone()), Keyring::new(&entropy).unwrap(), entropy.clone());
    replace_file(&others, path, b"of another directory").unwrap();
    for encrypts in [true, false] {
        let error = convert(&disk, &keys([0]), &entropy, encrypts).unwrap_err().to_string();
        assert!(error.contains("restore the newest keyring"), "{error}");
        assert!(is_marked(&disk));
        assert_eq!(read_file(&others, path).unwrap(), b"of another directory");
    }
}
