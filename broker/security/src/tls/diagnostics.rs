//! Explains a failed TLS handshake to the operator of either side.

use std::io::{self, ErrorKind};
use std::iter::successors;

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage, PeerIncompatible};

use super::certificate::date;
use super::trust::UntrustedIssuer;

const NO_TLS: &str =
    "it does not speak TLS; security.protocol has to be the listener's, SSL or SASL_SSL at both ends or at neither";
const NO_VERSION: &str =
    "it has no version of TLS in common with this end; compare ssl.enabled.protocols (TLSv1.2 and TLSv1.3 are served)";

/// Why a handshake has failed, or the first read after it: in TLS 1.3 a client learns only then that its certificate is refused.
pub fn explain(error: &io::Error) -> String {
    match (error.get_ref().and_then(|it| it.downcast_ref()), error.kind()) {
        (Some(error), _) => in_words(error),
        (None, ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe) => {
            "it hung up during the handshake of TLS, as one does that speaks plain text there; compare security.protocol with the listener's".to_owned()
        }
        _ => error.to_string(),
    }
}

/// What TLS has refused, if that is behind an error.
pub fn refusal(error: &(dyn std::error::Error + 'static)) -> Option<String> {
    let mut causes = successors(Some(error), |error| error.source());
    let refusal = causes.find_map(|cause| cause.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref())?;
    Some(format!("TLS has failed: {}", in_words(refusal)))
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
            "it has shown no certificate, and one is required; it needs a key store with one from an issuer that is trusted here"
        }
        Error::PeerIncompatible(PeerIncompatible::NoCipherSuitesInCommon) => {
            "it has no cipher suite in common with this end; compare ssl.cipher.suites"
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
            format!("its certificate expired on {}, and has to be renewed", date(not_after.as_secs() as i64))
        }
        CertificateError::NotValidYetContext { time, not_before } => format!(
            "its certificate is not valid before {}, and the clock here says {}",
            date(not_before.as_secs() as i64),
            date(time.as_secs() as i64),
        ),
        CertificateError::NotValidForNameContext { expected, presented } => format!(
            "its certificate is not for {}, but for {}; connect by a name that it has, or add this one to its subject alternative names",
            expected.to_str(),
            if presented.is_empty() { "no host".to_owned() } else { presented.join(", ") },
        ),
        CertificateError::UnknownIssuer => {
            "its certificate is from an issuer that is not trusted here; put the issuer's certificate into ssl.truststore.location".to_owned()
        }
        CertificateError::Revoked => "its certificate is revoked in ssl.crl.location, and has to be replaced".to_owned(),
        CertificateError::BadSignature => {
            "its certificate was not signed by the trusted issuer of that name; one of the two has been made anew".to_owned()
        }
        CertificateError::InvalidPurposeContext { required, .. } => {
            format!("the extended key usage of its certificate does not allow {required}")
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { .. } => {
            "its certificate is signed in a way that is not accepted, such as with SHA-1; have it signed with SHA-256".to_owned()
        }
        CertificateError::Other(other) if other.0.is::<UntrustedIssuer>() => other.0.to_string(),
        other => format!("its certificate is not accepted: {other}"),
    }
}

fn of_alert(alert: AlertDescription) -> String {
    let words = match alert {
        AlertDescription::CertificateRequired => {
            "it asks for a certificate; set ssl.keystore.location to a store with a key and a certificate that it trusts"
        }
        AlertDescription::UnknownCA => {
            "it does not trust the issuer of this end's certificate; that belongs into its trust store"
        }
        AlertDescription::CertificateExpired => "it says that this end's certificate has expired, or is not valid yet",
        AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::UnsupportedCertificate
        | AlertDescription::DecryptError => {
            "it does not accept this end's certificate: it does not trust the issuer, or the certificate is for another host, use or time"
        }
        AlertDescription::ProtocolVersion => NO_VERSION,
        AlertDescription::HandshakeFailure => {
            "it refuses the handshake: it wants a certificate, or has no cipher suite in common with this end (ssl.cipher.suites)"
        }
        other => return format!("it has ended TLS with the alert {other:?}"),
    };
    words.to_owned()
}
