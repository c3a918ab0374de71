//! Explains a failed TLS handshake to the operator of either side.

use std::io::{self, ErrorKind};
use std::iter::successors;

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage, PeerIncompatible};

use super::certificate::date;
use super::trust::UntrustedIssuer;

const NO_TLS: &str = "the peer does not use TLS; security.protocol must match the listener: SSL or SASL_SSL on both sides, or on neither";
const NO_VERSION: &str =
    "no TLS version in common with the peer; compare ssl.enabled.protocols (TLSv1.2 and TLSv1.3 are supported)";

/// Why a handshake has failed, or the first read after it: in TLS 1.3 a client learns only then that its certificate is refused.
pub fn explain(error: &io::Error) -> String {
    match (error.get_ref().and_then(|it| it.downcast_ref()), error.kind()) {
        (Some(error), _) => in_words(error),
        (None, ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe) => {
            "the peer closed the connection during the TLS handshake, so it may use plaintext; check that security.protocol \
             matches the listener".to_owned()
        }
        _ => error.to_string(),
    }
}

/// What TLS has refused, if that is behind an error.
pub fn refusal(error: &(dyn std::error::Error + 'static)) -> Option<String> {
    let mut causes = successors(Some(error), |error| error.source());
    let refusal = causes.find_map(|cause| cause.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref())?;
    Some(format!("TLS error: {}", in_words(refusal)))
}

/// Whether these first bytes of a stream are a handshake or an alert of TLS. As the length of a Kafka frame they would be 350 MB.
pub fn begins_a_record(bytes: &[u8]) -> bool {
    matches!(bytes, [0x15 | 0x16, 3, 0..=4, ..])
}

pub(super) fn in_words(error: &Error) -> String {
    let words = match error {
        Error::InvalidCertificate(error) => return of_certificate(error),
        Error::AlertReceived(alert) => return of_alert(*alert),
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
        ) => NO_VERSION,
        other => return other.to_string(),
    };
    words.to_owned()
}

fn of_certificate(error: &CertificateError) -> String {
    match error {
        CertificateError::ExpiredContext { not_after, .. } => {
            format!(
                "the peer's certificate expired on {}, and must be renewed",
                date(not_after.as_secs() as i64)
            )
        }
        CertificateError::NotValidYetContext { time, not_before } => format!(
            "the peer's certificate is not valid before {}, and the local time is {}",
            date(not_before.as_secs() as i64),
            date(time.as_secs() as i64),
        ),
        CertificateError::NotValidForNameContext { expected, presented } => format!(
            "the peer's certificate is not valid for {}, but for {}; connect by a listed name, or add this one to its subject \
             alternative names",
            expected.to_str(),
            if presented.is_empty() {
                "no host".to_owned()
            } else {
                presented.join(", ")
            },
        ),
        CertificateError::UnknownIssuer => {
            "the peer's certificate has an untrusted issuer; add the issuer's certificate to ssl.truststore.location"
                .to_owned()
        }
        CertificateError::Revoked => {
            "the peer's certificate is revoked in ssl.crl.location, and must be replaced".to_owned()
        }
        CertificateError::BadSignature => {
            "the peer's certificate was not signed by the trusted issuer of that name; one of the two has been reissued"
                .to_owned()
        }
        CertificateError::InvalidPurposeContext { required, .. } => {
            format!("the extended key usage of the peer's certificate does not allow {required}")
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { .. } => {
            "the peer's certificate uses an unsupported signature algorithm, such as SHA-1; have it signed with SHA-256"
                .to_owned()
        }
        CertificateError::Other(other) if other.0.is::<UntrustedIssuer>() => other.0.to_string(),
        other => format!("the peer's certificate was rejected: {other}"),
    }
}

fn of_alert(alert: AlertDescription) -> String {
    let words = match alert {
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
        AlertDescription::ProtocolVersion => NO_VERSION,
        AlertDescription::HandshakeFailure => {
            "the peer refused the handshake: it requires a certificate, or has no cipher suite in common (ssl.cipher.suites)"
        }
        other => return format!("the peer sent the TLS alert {other:?}"),
    };
    words.to_owned()
}
