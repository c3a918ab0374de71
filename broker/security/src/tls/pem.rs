//! Reads PEM keys and certificates. In properties, line breaks are often replaced by spaces or a literal `\n`; both are
//! accepted.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::pki_types::PrivateKeyDer;
use zeroize::Zeroizing;

use super::stores::{KEY_PASSWORD, KeyEntry};
use super::{StoreError, der, pkcs12};

const BEGIN: &str = "-----BEGIN ";
const CORRUPT: StoreError = StoreError::Damaged("PEM");

pub(super) fn is_pem(bytes: &[u8]) -> bool {
    bytes.windows(BEGIN.len()).any(|it| it == BEGIN.as_bytes())
}

/// All certificates, in their order.
pub(super) fn certificates(bytes: &[u8]) -> Result<Vec<Vec<u8>>, StoreError> {
    let text = Zeroizing::new(String::from_utf8_lossy(bytes).into_owned());
    let blocks = parse_blocks(&text)?
        .into_iter()
        .filter(|(label, _)| *label == "CERTIFICATE");
    blocks.map(|(_, body)| decode(body)).collect()
}

/// The first key, with all certificates.
pub(super) fn read_key_entry(bytes: &[u8], password: Option<&str>) -> Result<KeyEntry, StoreError> {
    let text = Zeroizing::new(String::from_utf8_lossy(bytes).into_owned());
    let found = parse_blocks(&text)?
        .into_iter()
        .find(|it| it.0.ends_with("PRIVATE KEY"));
    let (label, body) = found.ok_or(StoreError::NoKey)?;
    if body.contains("Proc-Type:") {
        return Err(StoreError::Unsupported {
            what: "a key with OpenSSL's legacy encryption",
            command: "openssl pkcs8 -topk8 -in OLD -out NEW",
        });
    }
    let key = match label {
        "PRIVATE KEY" => PrivateKeyDer::Pkcs8(decode(body)?.into()),
        "RSA PRIVATE KEY" => PrivateKeyDer::Pkcs1(decode(body)?.into()),
        "EC PRIVATE KEY" => PrivateKeyDer::Sec1(decode(body)?.into()),
        "ENCRYPTED PRIVATE KEY" => {
            let password = password.ok_or(StoreError::NoPassword(KEY_PASSWORD))?;
            PrivateKeyDer::Pkcs8(decrypt(&decode(body)?, password)?.into())
        }
        _ => return Err(StoreError::KindOfKey),
    };
    let certificates = certificates(bytes)?;
    Ok(KeyEntry { key, certificates })
}

/// Returns each block's label and body.
fn parse_blocks(text: &str) -> Result<Vec<(&str, &str)>, StoreError> {
    fn parse_block(after_begin: &str) -> Option<(&str, &str)> {
        let (label, rest) = after_begin.split_once("-----")?;
        Some((label.trim(), rest.split_once("-----END ")?.0))
    }
    text.split(BEGIN)
        .skip(1)
        .map(|it| parse_block(it).ok_or(CORRUPT))
        .collect()
}

fn decode(body: &str) -> Result<Vec<u8>, StoreError> {
    let letters = body.split("\\n").flat_map(str::bytes);
    let letters = Zeroizing::new(letters.filter(|it| !it.is_ascii_whitespace()).collect::<Vec<_>>());
    STANDARD.decode(&*letters).map_err(|_| CORRUPT)
}

fn decrypt(encrypted: &[u8], password: &str) -> Result<Vec<u8>, StoreError> {
    der::parse_exactly::<1>(encrypted).ok_or(CORRUPT)?;
    match EncryptedPrivateKeyInfoRef::try_from(encrypted) {
        Ok(info) if info.encryption_algorithm.pbes2().is_some() => match info.decrypt(password) {
            Ok(key) => Ok(key.as_bytes().to_vec()),
            Err(_) => Err(StoreError::WrongPassword(KEY_PASSWORD)),
        },
        // Keys from `openssl pkcs8 -v1 PBE-SHA1-3DES` are common with Kafka, because older Java versions read no other
        // scheme.
        _ => pkcs12::decrypt_key(encrypted, password),
    }
}
