//! Loads the configured key store and trust store. The format is detected from the content; `ssl.*.type` is ignored.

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
const TRUSTED_CERTIFICATES: &str = "ssl.truststore.certificates";
const STORE_PASSWORD: &str = "ssl.keystore.password";
const TRUST_PASSWORD: &str = "ssl.truststore.password";
const PASSWORD_PROPERTIES: [&str; 3] = [STORE_PASSWORD, KEY_PASSWORD, TRUST_PASSWORD];
/// Each reload re-reads these properties from their [`crate::ValueSource`], if they have one.
const RELOADED_PROPERTIES: [&str; 8] = [
    KEY_STORE,
    KEY,
    CHAIN,
    STORE_PASSWORD,
    KEY_PASSWORD,
    TRUST_STORE,
    TRUSTED_CERTIFICATES,
    TRUST_PASSWORD,
];

/// About fifty times the size of a system's CA bundle.
pub(super) const MAX_STORE_BYTES: usize = 16 << 20;
const JCEKS_MAGIC: [u8; 4] = [0xce; 4];

/// A password and the name of its property.
#[derive(Clone, Copy)]
pub(super) struct Password<'a> {
    pub name: &'static str,
    pub text: Option<&'a str>,
}

/// A private key, and certificates that include its chain in any order.
pub(super) struct KeyEntry {
    pub key: PrivateKeyDer<'static>,
    pub certificates: Vec<Vec<u8>>,
}

/// This side's private key and certificate chain.
#[derive(Clone)]
pub(super) struct LocalIdentity {
    pub key: Arc<CertifiedKey>,
    pub info: CertificateInfo,
}

/// A snapshot of both stores' bytes.
pub(super) struct Stores {
    properties: Properties,
    keys: Option<StoreSource>,
    trusted: Option<StoreSource>,
}

struct StoreSource {
    /// The property and file path, for error messages.
    origin: String,
    bytes: Zeroizing<Vec<u8>>,
}

enum StoreFormat {
    Pem,
    Pkcs12,
    Jks,
}

impl Stores {
    pub(super) fn read(properties: &Properties) -> Result<Self, TlsError> {
        // If the files are swapped between reading the key and the certificate, the second read differs and the third
        // is consistent.
        let first = current_store_properties(properties)?;
        let properties = if first == current_store_properties(properties)? {
            first
        } else {
            current_store_properties(properties)?
        };
        let invalid = |name, problem| Err(TlsError::invalid_setting(name, problem));
        let key_text = match (properties.get(KEY), properties.get(CHAIN)) {
            (Some(key), Some(chain)) => Some([key, chain].join("\n")),
            (Some(_), None) => return invalid(KEY, format!("requires its certificate in {CHAIN}")),
            (None, Some(_)) => return invalid(CHAIN, format!("requires its private key in {KEY}")),
            (None, None) => None,
        };
        let trusted_text = properties.get(TRUSTED_CERTIFICATES).map(str::to_owned);
        Ok(Stores {
            keys: StoreSource::load(&properties, KEY_STORE, KEY, key_text)?,
            trusted: StoreSource::load(&properties, TRUST_STORE, TRUSTED_CERTIFICATES, trusted_text)?,
            properties,
        })
    }

    /// A hash of the stores and passwords, for detecting changes.
    pub(super) fn fingerprint(&self) -> Vec<u8> {
        let mut context = Context::new(&SHA256);
        let stores = self.keys.iter().chain(&self.trusted).map(|it| &it.bytes[..]);
        let passwords = PASSWORD_PROPERTIES.map(|name| self.properties.get(name).unwrap_or_default().as_bytes());
        for bytes in stores.chain(passwords) {
            context.update(&bytes.len().to_be_bytes());
            context.update(bytes);
        }
        context.finish().as_ref().to_vec()
    }

    /// The key and its chain, if a key store is configured.
    pub(super) fn local_identity(&self) -> Result<Option<LocalIdentity>, TlsError> {
        let (store_password, key_password) = (self.password(STORE_PASSWORD), self.password(KEY_PASSWORD));
        StoreSource::open(self.keys.as_ref(), |kind, bytes| {
            LocalIdentity::from_entry(match kind {
                StoreFormat::Pem => pem::read_key_entry(bytes, key_password.text)?,
                StoreFormat::Pkcs12 => pkcs12::read_key_entry(bytes, store_password)?,
                StoreFormat::Jks => jks::read_key_entry(bytes, store_password, key_password)?,
            })
        })
    }

    /// The trusted certificates, if a trust store is configured.
    pub(super) fn trust(&self) -> Result<Option<Trust>, TlsError> {
        let password = self.password(TRUST_PASSWORD);
        StoreSource::open(self.trusted.as_ref(), |kind, bytes| {
            let certificates = match kind {
                StoreFormat::Pem => pem::certificates(bytes)?,
                StoreFormat::Pkcs12 => pkcs12::read_trusted_certificates(bytes, password)?,
                StoreFormat::Jks => jks::read_trusted_certificates(bytes, password)?,
            };
            Trust::from_store(certificates).ok_or(StoreError::NoCertificate)
        })
    }

    fn password(&self, name: &'static str) -> Password<'_> {
        let text = self.properties.get(name);
        Password { name, text }
    }
}

/// The settings of the stores, with the values that their sources have now.
fn current_store_properties(properties: &Properties) -> Result<Properties, TlsError> {
    let value = |name| {
        let value = properties.current_value(name).transpose()?;
        let unread = |error| TlsError::invalid_setting(name, error);
        Some(value.map(|value| (name, value)).map_err(unread))
    };
    RELOADED_PROPERTIES.into_iter().filter_map(value).collect()
}

impl StoreSource {
    /// Loads the file named by `file_key`, or the inline PEM of `text_key`.
    fn load(
        properties: &Properties,
        file_key: &'static str,
        text_key: &str,
        text: Option<String>,
    ) -> Result<Option<Self>, TlsError> {
        let (origin, bytes) = match (properties.get(file_key), text) {
            (None, None) => return Ok(None),
            (Some(_), Some(_)) => {
                let problem = format!("{text_key} is also set; remove one of them");
                return Err(TlsError::invalid_setting(file_key, problem));
            }
            (None, Some(text)) => (text_key.to_owned(), Ok(text.into_bytes())),
            (Some(path), None) => (format!("{file_key} {path}"), read_file(path, MAX_STORE_BYTES)),
        };
        match bytes.map(Zeroizing::new).map_err(StoreError::Unread) {
            Ok(bytes) => Ok(Some(StoreSource { origin, bytes })),
            Err(problem) => Err(TlsError::Store { place: origin, problem }),
        }
    }

    fn open<T>(
        source: Option<&Self>,
        open: impl FnOnce(StoreFormat, &[u8]) -> Result<T, StoreError>,
    ) -> Result<Option<T>, TlsError> {
        let Some(StoreSource { origin, bytes }) = source else {
            return Ok(None);
        };
        let opened = StoreFormat::detect(bytes).and_then(|kind| open(kind, bytes));
        let origin = origin.clone();
        opened
            .map(Some)
            .map_err(|problem| TlsError::Store { place: origin, problem })
    }
}

impl StoreFormat {
    fn detect(bytes: &[u8]) -> Result<Self, StoreError> {
        match bytes.first_chunk() {
            Some(&jks::MAGIC) => Ok(StoreFormat::Jks),
            Some(&JCEKS_MAGIC) => Err(StoreError::Unsupported {
                what: "JCEKS",
                command: "keytool -importkeystore -srckeystore OLD -destkeystore NEW -deststoretype PKCS12",
            }),
            _ if pkcs12::is_pkcs12(bytes) => Ok(StoreFormat::Pkcs12),
            _ if pem::is_pem(bytes) => Ok(StoreFormat::Pem),
            _ => Err(StoreError::UnknownType),
        }
    }
}

impl LocalIdentity {
    /// Builds the chain from the key's certificate upwards, because a store may be unordered and contain unrelated
    /// certificates.
    fn from_entry(entry: KeyEntry) -> Result<Self, StoreError> {
        let key = any_supported_type(&Zeroizing::new(entry.key)).map_err(|_| StoreError::KindOfKey)?;
        let public = key.public_key().ok_or(StoreError::KindOfKey)?.to_vec();
        let read = |der: Vec<u8>| Some((CertificateInfo::parse(&der)?, CertificateDer::from(der)));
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
