//! Why a peer's certificate is rejected: a message that names the certificate, and the TLS alert for the peer.

use std::cell::Cell;
use std::sync::Arc;
use std::{fmt, io};

use rustls::pki_types::UnixTime;
use rustls::{CertificateError, Error, OtherError};

use super::certificate::{CertificateInfo, format_utc_time};
use super::x509::Purpose;

/// Names are cut to this length, because an unauthenticated peer chooses them.
const MAX_NAME_CHARS: usize = 256;

tokio::task_local! {
    /// The rejection in the handshake that [`with_specific_alerts`] is running.
    pub(super) static REJECTED: Cell<Option<Rejection>>;
}

/// A rejected certificate.
#[derive(Debug)]
pub(super) struct Rejection {
    subject: String,
    /// The CA that has the problem, unless the certificate itself has it.
    issuer: Option<String>,
    problem: Problem,
}

/// What is wrong with a certificate. Each message continues a sentence whose subject is that certificate.
#[derive(Debug, thiserror::Error)]
pub(super) enum Problem {
    #[error("has an untrusted issuer ({}); add the issuer's certificate to ssl.truststore.location", sanitize_name(.0))]
    UntrustedIssuer(String),
    #[error(
        "has an untrusted issuer ({}): the trusted certificate of that name has another key, so one of the two has been reissued",
        sanitize_name(.0)
    )]
    ReissuedIssuer(String),
    #[error(
        "has an untrusted issuer ({}): the trusted certificate of that name lacks keyCertSign, or does not match the authority \
         key identifier",
        sanitize_name(.0)
    )]
    UnsuitableIssuer(String),
    #[error("expired on {}, and must be renewed", format_utc_time(*.0))]
    Expired(i64),
    #[error("is not valid before {}, and the local time is {}", format_utc_time(*.0), format_utc_time(.1.as_secs() as i64))]
    NotYetValid(i64, UnixTime),
    #[error("is revoked in ssl.crl.location, and must be replaced")]
    Revoked,
    #[error(
        "is not valid for {host}, but for {names}; connect by a listed name, or add this one to its subject alternative names"
    )]
    Host { host: String, names: String },
    #[error("has a key usage or extended key usage that does not allow {}", describe_purpose(*.0))]
    Purpose(Purpose),
    #[error("{0}")]
    Weak(String),
    #[error("is not a CA: it lacks the basic constraint CA:TRUE")]
    NotCa,
    #[error("has more CAs below it than its path length constraint allows")]
    PathLength,
    #[error("has a name that the name constraints of its CA do not allow")]
    NameConstraints,
    #[error("lacks a certificate policy that the policy constraints of its CA require")]
    Policy,
    #[error("has an unsupported critical extension")]
    CriticalExtension,
    #[error("was not signed by the CA certificate that came with it")]
    BadSignature,
    #[error("does not match the key that signed the handshake")]
    HandshakeSignature,
    #[error("came in a chain of more than {0} certificates")]
    ChainTooLong(usize),
    #[error("is not a well-formed X.509 certificate")]
    Malformed,
    #[error("is invalid: {0}")]
    Invalid(String),
}

/// Runs a handshake so that a peer whose certificate is rejected gets a specific alert, such as `certificate_expired`.
///
/// An error of rustls selects such an alert or carries a message, but not both. Outside this function, the error has the message
/// and the alert is `certificate_unknown`.
pub async fn with_specific_alerts<T>(handshake: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let run = async { handshake.await.map_err(restore_rejection_details) };
    REJECTED.scope(Cell::new(None), run).await
}

/// Replaces the error that selected the alert with the detailed rejection.
pub(super) fn restore_rejection_details(error: io::Error) -> io::Error {
    match REJECTED.try_with(Cell::take) {
        Ok(Some(rejection)) => io::Error::new(error.kind(), rejection.into_detailed_error()),
        _ => error,
    }
}

impl Rejection {
    pub(super) fn new(certificate: &CertificateInfo, problem: Problem) -> Self {
        Rejection {
            subject: sanitize_name(&certificate.subject),
            issuer: None,
            problem,
        }
    }

    /// Attributes the problem to a CA in the certificate's chain.
    pub(super) fn caused_by(self, issuer: &CertificateInfo) -> Self {
        let issuer = Some(sanitize_name(&issuer.subject));
        Rejection { issuer, ..self }
    }

    /// Whether no path to a trust anchor was found.
    pub(super) fn is_untrusted(&self) -> bool {
        matches!(self.alert(), Some(CertificateError::UnknownIssuer))
    }

    fn alert(&self) -> Option<CertificateError> {
        Some(match self.problem {
            Problem::UntrustedIssuer(_) | Problem::ReissuedIssuer(_) | Problem::UnsuitableIssuer(_) => {
                CertificateError::UnknownIssuer
            }
            Problem::Expired(_) => CertificateError::Expired,
            Problem::NotYetValid(..) => CertificateError::NotValidYet,
            Problem::Revoked => CertificateError::Revoked,
            Problem::Host { .. } => CertificateError::NotValidForName,
            Problem::Purpose(_) => CertificateError::InvalidPurpose,
            Problem::BadSignature | Problem::HandshakeSignature => CertificateError::BadSignature,
            Problem::Malformed => CertificateError::BadEncoding,
            _ => return None,
        })
    }

    fn into_detailed_error(self) -> Error {
        CertificateError::Other(OtherError(Arc::new(self))).into()
    }
}

impl From<Rejection> for Error {
    fn from(rejection: Rejection) -> Self {
        match rejection.alert().filter(|_| REJECTED.try_with(|_| ()).is_ok()) {
            Some(alert) => {
                REJECTED.with(|slot| slot.set(Some(rejection)));
                alert.into()
            }
            None => rejection.into_detailed_error(),
        }
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the peer's certificate ({}) ", self.subject)?;
        if let Some(issuer) = &self.issuer {
            write!(f, "depends on an issuer ({issuer}) that ")?;
        }
        self.problem.fmt(f)
    }
}

impl std::error::Error for Rejection {}

fn describe_purpose(purpose: Purpose) -> &'static str {
    match purpose {
        Purpose::Client => "client authentication",
        Purpose::Server => "server authentication",
    }
}

/// Truncates a name and replaces control characters, for logging.
fn sanitize_name(name: &str) -> String {
    let visible = |it: char| if it.is_control() { '?' } else { it };
    name.chars().take(MAX_NAME_CHARS).map(visible).collect()
}
