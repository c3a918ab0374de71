//! Stores as PKCS#12. One password opens all of one, as keytool and openssl write them.

use p12_keystore::Pkcs12Archive;
use p12_keystore::error::Error;
use rustls::pki_types::PrivateKeyDer;

use super::StoreError;
use super::der::{self, FIRST_CHOICE, OCTETS, OID, SEQUENCE};
use super::stores::{Entry, KEY_PASSWORD, Password};

/// Its first field: version 3.
const VERSION: [u8; 3] = [0x02, 0x01, 0x03];
/// 1.2.840.113549.1.7.1
const DATA: [u8; 9] = [0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x07, 0x01];
/// 1.2.840.113549.1.12.10.1.2
const SHROUDED_KEY: [u8; 11] = [0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x0c, 0x0a, 0x01, 0x02];

pub(super) fn is_one(bytes: &[u8]) -> bool {
    bytes.first() == Some(&SEQUENCE) && bytes.windows(VERSION.len()).take(7).any(|it| it == VERSION)
}

/// The first key, with all certificates: the one that is marked as its own first.
pub(super) fn entry(bytes: &[u8], password: Password) -> Result<Entry, StoreError> {
    let mut store = open(bytes, password)?;
    let key = store.keys.first().ok_or(StoreError::NoKey)?;
    let id = key.local_key_id.as_ref().map(|id| &id.0);
    store.certs.sort_by_key(|bag| bag.local_key_id.as_ref() != id);
    Ok(Entry {
        key: PrivateKeyDer::Pkcs8(key.key.as_der().to_vec().into()),
        certificates: store.certs.iter().map(|bag| bag.cert.as_der().to_vec()).collect(),
    })
}

/// Whom it trusts. For Java: those that keytool has marked, and its keys' own, but not the issuers in their chains. `openssl pkcs12
/// -nokeys` marks none, and means all.
pub(super) fn trusted(bytes: &[u8], password: Password) -> Result<Vec<Vec<u8>>, StoreError> {
    let store = open(bytes, password)?;
    let all = store.keys.is_empty() && !store.certs.iter().any(|bag| bag.trusted);
    let bags = store.certs.iter();
    let bags = bags.filter(|bag| all || bag.trusted || bag.local_key_id.is_some());
    Ok(bags.map(|bag| bag.cert.as_der().to_vec()).collect())
}

/// Opens a PKCS#8 key that is encrypted by one of PKCS#12's own schemes, by making a store around it.
pub(super) fn decrypt_key(encrypted: &[u8], password: &str) -> Result<Vec<u8>, StoreError> {
    let typed =
        |kind: &[u8], it: &[u8]| der::wrap(SEQUENCE, &[&der::wrap(OID, &[kind]), &der::wrap(FIRST_CHOICE, &[it])]);
    let list_of = |one: &[u8]| typed(&DATA, &der::wrap(OCTETS, &[&der::wrap(SEQUENCE, &[one])]));
    let bag = typed(&SHROUDED_KEY, encrypted);
    let store = der::wrap(SEQUENCE, &[&VERSION, &list_of(&list_of(&bag))]);
    match Pkcs12Archive::from_pkcs12(&store, password) {
        Ok(store) => Ok(store.keys.first().ok_or(StoreError::NoKey)?.key.as_der().to_vec()),
        Err(Error::UnsupportedEncryptionScheme) => Err(StoreError::Unsupported {
            what: "a key with a legacy encryption scheme",
            command: "openssl pkcs8 -topk8 -in OLD -out NEW",
        }),
        Err(_) => Err(StoreError::WrongPassword(KEY_PASSWORD)),
    }
}

fn open(bytes: &[u8], password: Password) -> Result<Pkcs12Archive, StoreError> {
    Pkcs12Archive::from_pkcs12(bytes, password.text.unwrap_or_default()).map_err(|error| match error {
        Error::MacError(_) if password.text.is_none() => StoreError::NoPassword(password.name),
        Error::MacError(_) => StoreError::WrongPassword(password.name),
        Error::Pkcs5Error(_)
        | Error::UnpadError
        | Error::UnsupportedEncryptionScheme
        | Error::UnsupportedMacAlgorithm => StoreError::Unsupported {
            what: "PKCS#12 with a second password or an uncommon cipher",
            command: "keytool -importkeystore -srckeystore OLD -destkeystore NEW",
        },
        _ => StoreError::Damaged("PKCS#12"),
    })
}
