//! Explains a failed TLS handshake to the operator of either side.

use std::io::{self, ErrorKind};
use std::iter::successors;

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage, PeerIncompatible};

use super::rejection::Rejection;

const NO_TLS: &str = "the peer does not use TLS; security.protocol must match the listener: SSL or SASL_SSL on both sides, or on neither";
const NO_COMMON_VERSION_MESSAGE: &str =
    "no TLS version in common with the peer; compare ssl.enabled.protocols (TLSv1.2 and TLSv1.3 are supported)";

/// Explains an error from a handshake or the first read after it. In TLS 1.3 a client learns only then that its
/// certificate was rejected.
pub fn explain(error: &io::Error) -> String {
    match (error.get_ref().and_then(|it| it.downcast_ref()), error.kind()) {
        (Some(error), _) => describe(error),
        (None, ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe) => {
            "the peer closed the connection during the TLS handshake, so it may use plaintext; check that security.protocol \
             matches the listener".to_owned()
        }
        _ => error.to_string(),
    }
}

/// Describes the TLS error in an error's source chain, if there is one.
pub fn refusal(error: &(dyn std::error::Error + 'static)) -> Option<String> {
    // The `source` of an I/O error skips the error that it wraps.
    let mut causes = successors(Some(error), |error| match error.downcast_ref::<io::Error>() {
        Some(error) => error.get_ref().map(|it| it as _),
        None => error.source(),
    });
    let refusal = causes.find_map(|cause| cause.downcast_ref())?;
    Some(format!("TLS error: {}", describe(refusal)))
}

/// Whether a stream starts with a TLS handshake or alert record. As a Kafka frame size, these bytes would exceed 350
/// MB.
pub fn begins_a_record(bytes: &[u8]) -> bool {
    matches!(bytes, [0x15 | 0x16, 3, 0..=4, ..])
}

pub(super) fn describe(error: &Error) -> String {
    let message = match error {
        Error::InvalidCertificate(error) => return describe_cert_error(error),
        Error::AlertReceived(alert) => return describe_alert(*alert),
        Error::InvalidMessage(InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion) => NO_TLS,
        Error::NoCertificatesPresented => {
            "the peer presented no certificate, but one is required; it needs a key store with a certificate from a trusted issuer"
        }
        Error::PeerIncompatible(PeerIncompatible::NoCipherSuitesInCommon) => {
            "no cipher suite in common with the peer; compare ssl.cipher.suites"
        }
        Error::PeerIncompatible(
            PeerIncompatible::ServerDoesNotSupportTls12Or13
            | PeerIncompatible::ServerTlsVersionIsDisabledByOurConfig
            | PeerIncompatible::SignatureAlgorithmsExtensionRequired
            | PeerIncompatible::SupportedVersionsExtensionRequired
            | PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled,
        ) => NO_COMMON_VERSION_MESSAGE,
        other => return other.to_string(),
    };
    message.to_owned()
}

fn describe_cert_error(error: &CertificateError) -> String {
    match error {
        CertificateError::Other(other) if other.0.is::<Rejection>() => other.0.to_string(),
        CertificateError::BadEncoding => "the peer's certificate is not a well-formed X.509 certificate".to_owned(),
        other => format!("the peer's certificate was rejected: {other}"),
    }
}

fn describe_alert(alert: AlertDescription) -> String {
    let message = match alert {
        AlertDescription::CertificateRequired => {
            "the peer requires a client certificate; set ssl.keystore.location to a store with a key and a certificate that it trusts"
        }
        AlertDescription::UnknownCA => {
            "the peer does not trust the issuer of the local certificate; add the issuer to its trust store"
        }
        AlertDescription::CertificateExpired => {
            "the peer reports that the local certificate has expired, or is not valid yet"
        }
        AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::UnsupportedCertificate
        | AlertDescription::DecryptError => {
            "the peer rejected the local certificate: it does not trust the issuer, or the host, key usage or validity period is wrong"
        }
        AlertDescription::ProtocolVersion => NO_COMMON_VERSION_MESSAGE,
        AlertDescription::HandshakeFailure => {
            "the peer refused the handshake: it requires a certificate, or has no cipher suite in common (ssl.cipher.suites)"
        }
        other => return format!("the peer sent the TLS alert {other:?}"),
    };
    message.to_owned()
}
