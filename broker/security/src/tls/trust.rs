//! Whether the certificate of the other end counts.
//!
//! The web's rules decide (webpki). A trust store that somebody has made also gets what Java allows, and Kafka's users rely on:
//! a certificate that is itself in the store; one of version 1 that an issuer in the store has signed; and a host in the common name
//! of one that lists no hosts. The last two never pass an issuer whose names are constrained.

use std::sync::{Arc, LazyLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore, SignatureScheme,
};

use super::certificate::CertificateInfo;
use super::crl::Revoked;
use super::der;

static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> =
    LazyLock::new(|| crypto::aws_lc_rs::default_provider().signature_verification_algorithms);

/// Who is trusted, and what is asked beside that.
#[derive(Debug, Clone)]
pub(super) struct Trust {
    roots: Arc<RootCertStore>,
    /// The certificates of a store; none for the system's roots.
    listed: Vec<Vec<u8>>,
    /// `None` where there are no roots.
    of_clients: Option<Arc<dyn ClientCertVerifier>>,
    /// By these a client chooses its certificate.
    hints: Vec<DistinguishedName>,
    /// Whether a server's certificate has to be for the host that was dialled.
    pub checks_host: bool,
    /// Whether a client has to show one.
    pub insists: bool,
    /// Servers' certificates, and their issuers', that do not count.
    pub revoked: Revoked,
}

/// The peer's certificate has an untrusted issuer. Unlike rustls' own error, this names both.
#[derive(Debug, thiserror::Error)]
#[error(
    "the peer's certificate ({subject}) has an untrusted issuer ({issuer}); add the issuer's certificate to ssl.truststore.location"
)]
pub(super) struct UntrustedIssuer {
    subject: String,
    issuer: String,
}

impl Trust {
    /// `None` where there is none. One that is no issuer's stands for itself alone: else its owner could sign any name.
    pub(super) fn of_store(listed: Vec<Vec<u8>>) -> Option<Self> {
        let certificates = || listed.iter().map(|it| CertificateDer::from(&it[..]));
        let issuers = certificates().filter(|it| CertificateInfo::of(it).is_some_and(|info| info.may_issue));
        let (trust, hints) = (Self::of_roots(roots(issuers)), roots(certificates()).subjects());
        (!hints.is_empty()).then_some(Trust { listed, hints, ..trust })
    }

    /// The roots of the system, or those that `SSL_CERT_FILE` and `SSL_CERT_DIR` name.
    pub(super) fn of_system() -> Option<Self> {
        let roots = roots(rustls_native_certs::load_native_certs().certs);
        (!roots.is_empty()).then(|| Self::of_roots(roots))
    }

    fn of_roots(roots: RootCertStore) -> Self {
        let (roots, provider) = (Arc::new(roots), Arc::new(crypto::aws_lc_rs::default_provider()));
        let of_clients = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), provider);
        Trust {
            roots,
            listed: Vec::new(),
            of_clients: of_clients.build().ok(),
            hints: Vec::new(),
            checks_host: true,
            insists: true,
            revoked: Revoked::default(),
        }
    }

    /// Whether the store vouches for it in one of Java's ways.
    fn vouches(&self, certificate: &[u8], info: &CertificateInfo) -> bool {
        let is_of_version_1 = info.is_version_1 && !self.listed.is_empty();
        self.listed.iter().any(|it| it == certificate) || (is_of_version_1 && self.has_signed(certificate).is_some())
    }

    fn has_signed(&self, version_1: &[u8]) -> Option<()> {
        let [signed, algorithm, signature] = der::exactly(der::first(version_1)?.content)?;
        let [_serial, said, issuer, _time, _subject, _key] = der::exactly(signed.content)?;
        let signature = signature
            .content
            .strip_prefix(&[0])
            .filter(|_| said.whole == algorithm.whole)?;
        let fitting = ALGORITHMS.all.iter().copied();
        let fitting: Vec<_> = fitting
            .filter(|it| *it.signature_alg_id() == *algorithm.content)
            .collect();
        let roots = self.roots.roots.iter();
        let mut issuers = roots.filter(|root| *root.subject == *issuer.content && root.name_constraints.is_none());
        issuers.find_map(|root| verify(&root.subject_public_key_info, &fitting, signed.whole, signature))
    }

    fn allows_common_name(&self, issuers: &[CertificateDer]) -> bool {
        !self.listed.is_empty()
            && self.roots.roots.iter().all(|root| root.name_constraints.is_none())
            && issuers
                .iter()
                .all(|it| CertificateInfo::of(it).is_some_and(|it| !it.constrains_names))
    }
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer,
        issuers: &[CertificateDer],
        host: &ServerName,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let info = CertificateInfo::of(certificate).ok_or(CertificateError::BadEncoding)?;
        if self.revoked.has(certificate) || issuers.iter().any(|it| self.revoked.has(it)) {
            return Err(CertificateError::Revoked.into());
        }
        let untrusted = || {
            let (subject, issuer) = (info.subject.clone(), info.issuer.clone());
            let error = OtherError(Arc::new(UntrustedIssuer { subject, issuer }));
            Error::from(CertificateError::Other(error))
        };
        if self.vouches(certificate, &info) {
            info.check_time(now)?;
        } else if info.is_version_1 {
            return Err(untrusted());
        } else {
            let parsed = ParsedCertificate::try_from(certificate)?;
            match verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, issuers, now, ALGORITHMS.all) {
                Err(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => return Err(untrusted()),
                Err(_) if info.subject == info.issuer => return Err(untrusted()),
                verified => verified?,
            }
        }
        if self.checks_host {
            info.check_host(host, self.allows_common_name(issuers))?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, message: &[u8], by: &CertificateDer, signed: &DigitallySignedStruct) -> Signed {
        signed_in_1_2(message, by, signed)
    }

    fn verify_tls13_signature(&self, message: &[u8], by: &CertificateDer, signed: &DigitallySignedStruct) -> Signed {
        signed_in_1_3(message, by, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ALGORITHMS.supported_schemes()
    }
}

impl ClientCertVerifier for Trust {
    fn client_auth_mandatory(&self) -> bool {
        self.insists
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer,
        issuers: &[CertificateDer],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let info = CertificateInfo::of(certificate).ok_or(CertificateError::BadEncoding)?;
        if self.vouches(certificate, &info) {
            info.check_time(now)?;
            return Ok(ClientCertVerified::assertion());
        }
        let by_roots = self.of_clients.as_ref().ok_or(CertificateError::UnknownIssuer)?;
        match by_roots.verify_client_cert(certificate, issuers, now) {
            Err(_) if info.is_version_1 || info.subject == info.issuer => Err(CertificateError::UnknownIssuer.into()),
            verified => verified,
        }
    }

    fn verify_tls12_signature(&self, message: &[u8], by: &CertificateDer, signed: &DigitallySignedStruct) -> Signed {
        signed_in_1_2(message, by, signed)
    }

    fn verify_tls13_signature(&self, message: &[u8], by: &CertificateDer, signed: &DigitallySignedStruct) -> Signed {
        signed_in_1_3(message, by, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ALGORITHMS.supported_schemes()
    }
}

fn roots<'a>(certificates: impl IntoIterator<Item = CertificateDer<'a>>) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates);
    roots
}

type Signed = Result<HandshakeSignatureValid, Error>;

// Both go by the certificate's key alone, for webpki does not read one of version 1.
fn signed_in_1_3(message: &[u8], by: &CertificateDer, signed: &DigitallySignedStruct) -> Signed {
    let key = CertificateInfo::of(by).ok_or(CertificateError::BadEncoding)?.key;
    crypto::verify_tls13_signature_with_raw_key(message, &key.into(), signed, &ALGORITHMS)
}

fn signed_in_1_2(message: &[u8], by: &CertificateDer, signed: &DigitallySignedStruct) -> Signed {
    let Some(info) = CertificateInfo::of(by).filter(|info| info.is_version_1) else {
        return crypto::verify_tls12_signature(message, by, signed, &ALGORITHMS);
    };
    let scheme = ALGORITHMS.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
    let both = der::first(&info.key).zip(scheme);
    both.and_then(|(key, (_, algorithms))| verify(key.content, algorithms, message, signed.signature()))
        .map(|()| HandshakeSignatureValid::assertion())
        .ok_or(CertificateError::BadSignature.into())
}

/// Whether this key, the content of a SubjectPublicKeyInfo, has signed by the one of `algorithms` that is for its kind.
fn verify(
    key: &[u8],
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    message: &[u8],
    signature: &[u8],
) -> Option<()> {
    let [kind, bits] = der::exactly(key)?;
    let algorithm = algorithms.iter().find(|it| *it.public_key_alg_id() == *kind.content)?;
    algorithm
        .verify_signature(bits.content.strip_prefix(&[0])?, message, signature)
        .ok()
}
