//! An encrypted block decrypts only with its store's key, object name and block number.

use std::sync::Arc;

use storage::disk::encrypted::{Entropy, KEY_LEN, MasterKey};
use tiered_storage::encryption::MasterKeys;
use tiered_storage::{Cipher, Keys, Owner, RemoteError, TAG_LEN};

use crate::fixture::{GROUP, Log, at_offset, batch};

const VALUE: &[u8] = b"a secret value";

fn keys(current: u8, previous: &[u8]) -> MasterKeys {
    let key = |byte: &u8| MasterKey::new(&[*byte; KEY_LEN]);
    MasterKeys::new(key(&current), previous.iter().map(key).collect(), Entropy::from_seed(1))
}

/// A log with one page, and a two-block segment in the tail.
fn encrypted_log(sealed: &[u8]) -> Log {
    let (mut log, batch) = (Log::new(1, 2, keys(1, &[]).cipher(sealed).ok()), batch(&[5], VALUE));
    [1, 1, 2]
        .into_iter()
        .for_each(|count| log.append(vec![&batch; count], Vec::new()));
    log.commit();
    log
}

fn read_with(log: &mut Log, cipher: Arc<dyn Cipher>) -> Result<Vec<u8>, RemoteError> {
    log.writer.bucket = log.writer.bucket.with_cipher(Some(cipher));
    log.read_all()
}

#[test]
fn encrypted_objects_hide_plaintext_and_detect_corruption() {
    let log = encrypted_log(&keys(1, &[]).new_data_key().unwrap());
    let written = (0..4).flat_map(|offset| at_offset(&batch(&[5], VALUE), offset));
    assert_eq!(log.read_all().unwrap(), Vec::from_iter(written));
    for object in log.store.names("").iter().flat_map(|name| log.store.object(name)) {
        assert!(!object.windows(6).any(|it| it == b"secret" || it == b"orders"));
    }
    log.assert_every_byte_is_checked();
}

#[test]
fn error_identifies_wrong_or_missing_key() {
    let sealed = keys(1, &[]).new_data_key().unwrap();
    let error = keys(2, &[3]).cipher(&sealed).err().unwrap().to_string();
    let [wanted, found] = [1, 2].map(|byte| MasterKey::new(&[byte; KEY_LEN]).fingerprint());
    assert!(
        error.contains(&format!("key {wanted}, but the configured key is {found}")),
        "{error}"
    );
    let owner = Owner {
        store_id: GROUP.topic_id,
        cluster_id: "c".to_owned(),
        sealed_key: Some(sealed.clone()),
    };
    assert!(
        owner
            .cipher(None)
            .err()
            .unwrap()
            .to_string()
            .contains("set weir.remote.key.file")
    );

    let other = keys(1, &[]).cipher(&keys(1, &[]).new_data_key().unwrap()).unwrap();
    let error = read_with(&mut encrypted_log(&sealed), other).unwrap_err();
    assert!(
        error.to_string().ends_with("it was changed, or has another key"),
        "{error}"
    );
}

#[test]
fn key_rotation_reseals_only_data_key() {
    let sealed = keys(1, &[]).new_data_key().unwrap();
    let mut log = encrypted_log(&sealed);
    let written = log.read_all();
    assert_eq!(read_with(&mut log, keys(2, &[1]).cipher(&sealed).unwrap()), written);
    let rotated = keys(2, &[1]).rotated(&sealed).unwrap().unwrap();
    assert_eq!(keys(2, &[1]).rotated(&rotated), Ok(None));
    assert_eq!(read_with(&mut log, keys(2, &[]).cipher(&rotated).unwrap()), written);
    assert!(keys(1, &[]).cipher(&rotated).is_err() && keys(2, &[]).rotated(&sealed).is_err());
}

#[test]
fn moved_block_fails_authentication() {
    let cipher = keys(1, &[]).cipher(&keys(1, &[]).new_data_key().unwrap()).unwrap();
    let mut sealed = VALUE.to_vec();
    let tag = cipher.seal("a", 1, &mut sealed);
    sealed.extend(tag);
    let opens = |name, part| cipher.open(name, part, &mut sealed.clone());
    assert_eq!([opens("a", 1), opens("a", 0), opens("b", 1)], [true, false, false]);

    let log = encrypted_log(&keys(1, &[]).new_data_key().unwrap());
    let (name, len) = (log.manifest.tail[0].id.name(GROUP), batch(&[5], VALUE).len() + TAG_LEN);
    let mut object = log.store.object(&name).unwrap().to_vec();
    object[..2 * len].rotate_left(len);
    log.store.set_object(&name, Some(object.into()));
    assert!(
        log.read_all()
            .unwrap_err()
            .to_string()
            .ends_with("block 0 fails its checksum")
    );
}
