//! Verifies a handshake's signature by the certificate's public key alone, because webpki cannot parse every valid certificate.

use std::sync::LazyLock;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm};
use rustls::{CertificateError, DigitallySignedStruct, Error, SignatureScheme};
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo};

use super::certificate::CertificateInfo;
use super::rejection::{Problem, Rejection};
use super::{der, strength};

pub(super) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> =
    LazyLock::new(|| crypto::aws_lc_rs::default_provider().signature_verification_algorithms);

/// The schemes for keys that are restricted to RSA-PSS (`rsa_pss_pss_*` in RFC 8446), which rustls lacks. Each has the same
/// signatures as a scheme for ordinary RSA keys.
pub(super) const PSS_KEY_SCHEMES: [(u16, SignatureScheme); 3] = [
    (0x0809, SignatureScheme::RSA_PSS_SHA256),
    (0x080a, SignatureScheme::RSA_PSS_SHA384),
    (0x080b, SignatureScheme::RSA_PSS_SHA512),
];

pub(super) type Verified = Result<HandshakeSignatureValid, Error>;

pub(super) fn verify_tls13(message: &[u8], cert: &CertificateDer, signed: &DigitallySignedStruct) -> Verified {
    verify(message, cert, signed, |key| {
        crypto::verify_tls13_signature_with_raw_key(message, &key.into(), signed, &ALGORITHMS).ok()
    })
}

/// In TLS 1.2 a scheme does not fix the curve, so the key selects among the scheme's algorithms.
pub(super) fn verify_tls12(message: &[u8], cert: &CertificateDer, signed: &DigitallySignedStruct) -> Verified {
    verify(message, cert, signed, |key| {
        let [kind, bits] = der::parse_exactly(der::parse_first(key)?.content)?;
        let mut algorithms = algorithms(signed.scheme)?.iter();
        let algorithm = algorithms.find(|it| *it.public_key_alg_id() == *kind.content)?;
        verify_with_algorithm(*algorithm, bits.content.strip_prefix(&[0])?, message, signed)
    })
}

fn verify(
    message: &[u8],
    cert: &CertificateDer,
    signed: &DigitallySignedStruct,
    with_ordinary_key: impl FnOnce(&[u8]) -> Option<HandshakeSignatureValid>,
) -> Verified {
    let info = CertificateInfo::parse(cert).ok_or(CertificateError::BadEncoding)?;
    let verified = match PSS_KEY_SCHEMES.iter().find(|it| it.0 == u16::from(signed.scheme)) {
        Some((_, scheme)) => verify_with_pss_key(&info.key, *scheme, message, signed),
        None => with_ordinary_key(&info.key),
    };
    verified.ok_or_else(|| Rejection::new(&info, Problem::HandshakeSignature).into())
}

fn verify_with_pss_key(
    key: &[u8],
    scheme: SignatureScheme,
    message: &[u8],
    signed: &DigitallySignedStruct,
) -> Option<HandshakeSignatureValid> {
    let (_, key) = SubjectPublicKeyInfo::from_der(key).ok()?;
    if key.algorithm.algorithm.to_id_string() != strength::RSA_PSS {
        return None;
    }
    verify_with_algorithm(
        *algorithms(scheme)?.first()?,
        &key.subject_public_key.data,
        message,
        signed,
    )
}

fn algorithms(scheme: SignatureScheme) -> Option<&'static [&'static dyn SignatureVerificationAlgorithm]> {
    ALGORITHMS.mapping.iter().find(|it| it.0 == scheme).map(|it| it.1)
}

fn verify_with_algorithm(
    algorithm: &dyn SignatureVerificationAlgorithm,
    key: &[u8],
    message: &[u8],
    signed: &DigitallySignedStruct,
) -> Option<HandshakeSignatureValid> {
    let verified = algorithm.verify_signature(key, message, signed.signature());
    verified.ok().map(|()| HandshakeSignatureValid::assertion())
}
