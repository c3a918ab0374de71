//! Reads PKCS#12 stores. The store and its keys must share one password, as keytool and openssl write them.

use p12_keystore::Pkcs12Archive;
use p12_keystore::error::Error;
use rustls::pki_types::PrivateKeyDer;

use super::StoreError;
use super::der::{self, CONTEXT_0, OCTET_STRING, OID, SEQUENCE};
use super::stores::{KEY_PASSWORD, KeyEntry, Password};

/// A store's first field: the DER integer 3.
const VERSION: [u8; 3] = [0x02, 0x01, 0x03];
/// The OID of PKCS#7 `data`, 1.2.840.113549.1.7.1.
const PKCS7_DATA_OID: [u8; 9] = [0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x07, 0x01];
/// The OID of `pkcs8ShroudedKeyBag`, 1.2.840.113549.1.12.10.1.2.
const SHROUDED_KEY_BAG_OID: [u8; 11] = [0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x0c, 0x0a, 0x01, 0x02];

pub(super) fn is_pkcs12(bytes: &[u8]) -> bool {
    bytes.first() == Some(&SEQUENCE) && bytes.windows(VERSION.len()).take(7).any(|it| it == VERSION)
}

/// The first key and all certificates, starting with the one that has the key's `localKeyId`.
pub(super) fn read_key_entry(bytes: &[u8], password: Password) -> Result<KeyEntry, StoreError> {
    let mut store = open(bytes, password)?;
    let key = store.keys.first().ok_or(StoreError::NoKey)?;
    let id = key.local_key_id.as_ref().map(|id| &id.0);
    store.certs.sort_by_key(|bag| bag.local_key_id.as_ref() != id);
    Ok(KeyEntry {
        key: PrivateKeyDer::Pkcs8(key.key.as_der().to_vec().into()),
        certificates: store.certs.iter().map(|bag| bag.cert.as_der().to_vec()).collect(),
    })
}

/// The trusted certificates. As in Java: those marked by keytool and the keys' own, but not their issuers.
/// `openssl pkcs12 -nokeys` marks none, so then all are trusted.
pub(super) fn read_trusted_certificates(bytes: &[u8], password: Password) -> Result<Vec<Vec<u8>>, StoreError> {
    let store = open(bytes, password)?;
    let all = store.keys.is_empty() && !store.certs.iter().any(|bag| bag.trusted);
    let bags = store.certs.iter();
    let bags = bags.filter(|bag| all || bag.trusted || bag.local_key_id.is_some());
    Ok(bags.map(|bag| bag.cert.as_der().to_vec()).collect())
}

/// Decrypts a PKCS#8 key that uses a PKCS#12 encryption scheme, by wrapping it in a store.
pub(super) fn decrypt_key(encrypted: &[u8], password: &str) -> Result<Vec<u8>, StoreError> {
    let typed = |kind: &[u8], it: &[u8]| {
        der::encode_value(
            SEQUENCE,
            &[&der::encode_value(OID, &[kind]), &der::encode_value(CONTEXT_0, &[it])],
        )
    };
    let list_of = |one: &[u8]| {
        typed(
            &PKCS7_DATA_OID,
            &der::encode_value(OCTET_STRING, &[&der::encode_value(SEQUENCE, &[one])]),
        )
    };
    let bag = typed(&SHROUDED_KEY_BAG_OID, encrypted);
    let store = der::encode_value(SEQUENCE, &[&VERSION, &list_of(&list_of(&bag))]);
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
