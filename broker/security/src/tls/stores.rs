//! The key store and the trust store that properties name. A store's type is told from its bytes, whatever `ssl.*.type` says.

use std::sync::Arc;

use aws_lc_rs::digest::{Context, SHA256};
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use zeroize::Zeroizing;

use super::certificate::CertificateInfo;
use super::trust::Trust;
use super::{StoreError, TlsError, jks, pem, pkcs12};
use crate::{Properties, read_file};

pub(super) const KEY_STORE: &str = "ssl.keystore.location";
pub(super) const TRUST_STORE: &str = "ssl.truststore.location";
pub(super) const KEY_PASSWORD: &str = "ssl.key.password";
const KEY: &str = "ssl.keystore.key";
const CHAIN: &str = "ssl.keystore.certificate.chain";
const TRUSTED: &str = "ssl.truststore.certificates";
const STORE_PASSWORD: &str = "ssl.keystore.password";
const TRUST_PASSWORD: &str = "ssl.truststore.password";
const PASSWORDS: [&str; 3] = [STORE_PASSWORD, KEY_PASSWORD, TRUST_PASSWORD];
/// Each reading of the stores gets these anew from their [`crate::ValueSource`], if they have one.
const RELOADED: [&str; 8] = [
    KEY_STORE,
    KEY,
    CHAIN,
    STORE_PASSWORD,
    KEY_PASSWORD,
    TRUST_STORE,
    TRUSTED,
    TRUST_PASSWORD,
];

/// The largest file that is taken for a store. All roots of a system are a fiftieth of it.
pub(super) const MAX_STORE_BYTES: usize = 16 << 20;
const JCEKS_MAGIC: [u8; 4] = [0xce; 4];

/// A password, and the property that is for it.
#[derive(Clone, Copy)]
pub(super) struct Password<'a> {
    pub name: &'static str,
    pub text: Option<&'a str>,
}

/// A key, and certificates among which its own and their issuers are.
pub(super) struct Entry {
    pub key: PrivateKeyDer<'static>,
    pub certificates: Vec<Vec<u8>>,
}

/// This side's private key and certificate chain.
#[derive(Clone)]
pub(super) struct LocalIdentity {
    pub key: Arc<CertifiedKey>,
    pub info: CertificateInfo,
}

/// The bytes of both stores, as they were at one time.
pub(super) struct Stores {
    properties: Properties,
    keys: Option<Source>,
    trusted: Option<Source>,
}

struct Source {
    /// For messages.
    place: String,
    bytes: Zeroizing<Vec<u8>>,
}

enum Type {
    Pem,
    Pkcs12,
    Jks,
}

impl Stores {
    /// Reads the files.
    pub(super) fn read(properties: &Properties) -> Result<Self, TlsError> {
        // If the files are swapped between reading a key and its certificate, the second reading differs, and the third is whole.
        let first = current(properties)?;
        let properties = if first == current(properties)? {
            first
        } else {
            current(properties)?
        };
        let key_text = match (properties.get(KEY), properties.get(CHAIN)) {
            (Some(key), Some(chain)) => Some([key, chain].join("\n")),
            (Some(_), None) => return Err(TlsError::setting(KEY, format!("requires its certificate in {CHAIN}"))),
            (None, Some(_)) => return Err(TlsError::setting(CHAIN, format!("requires its private key in {KEY}"))),
            (None, None) => None,
        };
        let trusted_text = properties.get(TRUSTED).map(str::to_owned);
        Ok(Stores {
            keys: Source::of(&properties, KEY_STORE, KEY, key_text)?,
            trusted: Source::of(&properties, TRUST_STORE, TRUSTED, trusted_text)?,
            properties,
        })
    }

    /// What differs when the bytes or the passwords do.
    pub(super) fn fingerprint(&self) -> Vec<u8> {
        let mut context = Context::new(&SHA256);
        let stores = self.keys.iter().chain(&self.trusted).map(|it| &it.bytes[..]);
        let passwords = PASSWORDS.map(|name| self.properties.get(name).unwrap_or_default().as_bytes());
        for bytes in stores.chain(passwords) {
            context.update(&bytes.len().to_be_bytes());
            context.update(bytes);
        }
        context.finish().as_ref().to_vec()
    }

    /// The key with its chain, if a key store is named.
    pub(super) fn own(&self) -> Result<Option<LocalIdentity>, TlsError> {
        let (of_store, of_key) = (self.password(STORE_PASSWORD), self.password(KEY_PASSWORD));
        Source::open(self.keys.as_ref(), |kind, bytes| {
            LocalIdentity::of(match kind {
                Type::Pem => pem::entry(bytes, of_key.text)?,
                Type::Pkcs12 => pkcs12::entry(bytes, of_store)?,
                Type::Jks => jks::entry(bytes, of_store, of_key)?,
            })
        })
    }

    /// Who is trusted, if a trust store is named.
    pub(super) fn trust(&self) -> Result<Option<Trust>, TlsError> {
        let password = self.password(TRUST_PASSWORD);
        Source::open(self.trusted.as_ref(), |kind, bytes| {
            let certificates = match kind {
                Type::Pem => pem::certificates(bytes)?,
                Type::Pkcs12 => pkcs12::trusted(bytes, password)?,
                Type::Jks => jks::trusted(bytes, password)?,
            };
            Trust::of_store(certificates).ok_or(StoreError::NoCertificate)
        })
    }

    fn password(&self, name: &'static str) -> Password<'_> {
        let text = self.properties.get(name);
        Password { name, text }
    }
}

/// The settings of the stores, with the values that their sources have now.
fn current(properties: &Properties) -> Result<Properties, TlsError> {
    let value = |name| {
        let value = properties.current(name).transpose()?;
        let unread = |error| TlsError::setting(name, error);
        Some(value.map(|value| (name, value)).map_err(unread))
    };
    RELOADED.into_iter().filter_map(value).collect()
}

impl Source {
    /// The file that `of_file` names, or the text of `of_text`.
    fn of(
        properties: &Properties,
        of_file: &'static str,
        of_text: &str,
        text: Option<String>,
    ) -> Result<Option<Self>, TlsError> {
        let (place, bytes) = match (properties.get(of_file), text) {
            (None, None) => return Ok(None),
            (Some(_), Some(_)) => {
                let problem = format!("{of_text} is also set; remove one of them");
                return Err(TlsError::setting(of_file, problem));
            }
            (None, Some(text)) => (of_text.to_owned(), Ok(text.into_bytes())),
            (Some(path), None) => (format!("{of_file} {path}"), read_file(path, MAX_STORE_BYTES)),
        };
        match bytes.map(Zeroizing::new).map_err(StoreError::Unread) {
            Ok(bytes) => Ok(Some(Source { place, bytes })),
            Err(problem) => Err(TlsError::Store { place, problem }),
        }
    }

    fn open<T>(
        source: Option<&Self>,
        open: impl FnOnce(Type, &[u8]) -> Result<T, StoreError>,
    ) -> Result<Option<T>, TlsError> {
        let Some(Source { place, bytes }) = source else {
            return Ok(None);
        };
        let opened = Type::of(bytes).and_then(|kind| open(kind, bytes));
        let place = place.clone();
        opened.map(Some).map_err(|problem| TlsError::Store { place, problem })
    }
}

impl Type {
    fn of(bytes: &[u8]) -> Result<Self, StoreError> {
        match bytes.first_chunk() {
            Some(&jks::MAGIC) => Ok(Type::Jks),
            Some(&JCEKS_MAGIC) => Err(StoreError::Unsupported {
                what: "JCEKS",
                command: "keytool -importkeystore -srckeystore OLD -destkeystore NEW -deststoretype PKCS12",
            }),
            _ if pkcs12::is_one(bytes) => Ok(Type::Pkcs12),
            _ if pem::is_one(bytes) => Ok(Type::Pem),
            _ => Err(StoreError::UnknownType),
        }
    }
}

impl LocalIdentity {
    /// Finds the key's certificate, and then issuer after issuer: a store has them in any order, and others beside them.
    fn of(entry: Entry) -> Result<Self, StoreError> {
        let key = any_supported_type(&Zeroizing::new(entry.key)).map_err(|_| StoreError::KindOfKey)?;
        let public = key.public_key().ok_or(StoreError::KindOfKey)?.to_vec();
        let read = |der: Vec<u8>| Some((CertificateInfo::of(&der)?, CertificateDer::from(der)));
        let rest: Option<Vec<_>> = entry.certificates.into_iter().map(read).collect();
        let mut rest = rest.ok_or(StoreError::Damaged("a certificate"))?;
        let Some(own) = rest.iter().position(|(info, _)| info.key == public) else {
            let (first, _) = rest.first().ok_or(StoreError::NoCertificate)?;
            return Err(StoreError::KeyDoesNotFit(first.subject.clone()));
        };
        let (info, der) = rest.remove(own);
        let (mut chain, mut last) = (vec![der], info.clone());
        while let Some(issuer) = rest
            .iter()
            .position(|it| it.0.subject.eq_ignore_ascii_case(&last.issuer))
        {
            let (issuer, der) = rest.remove(issuer);
            if !chain.contains(&der) {
                chain.push(der);
            }
            last = issuer;
        }
        let key = Arc::new(CertifiedKey::new(chain, key));
        Ok(LocalIdentity { key, info })
    }
}
