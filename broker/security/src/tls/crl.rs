//! The certificates that `ssl.crl.location` revokes. The operator provides the file, so its signatures are not verified.

use std::collections::HashSet;

use rustls::pki_types::CertificateRevocationListDer;
use rustls::pki_types::pem::PemObject;

use super::stores::MAX_STORE_BYTES;
use super::{TlsError, name};
use crate::{Properties, read_file};

const CRL: &str = "ssl.crl.location";

/// The (issuer, serial number) of each revoked certificate.
#[derive(Debug, Clone, Default)]
pub(super) struct RevokedCertificates(HashSet<(Option<String>, Vec<u8>)>);

impl RevokedCertificates {
    /// Reads the CRL file, if configured.
    pub(super) fn read(properties: &Properties) -> Result<Self, TlsError> {
        let Some(path) = properties.get(CRL) else {
            return Ok(RevokedCertificates::default());
        };
        let bytes = read_file(path, MAX_STORE_BYTES);
        let bytes = bytes.map_err(|error| TlsError::invalid_setting(CRL, format!("cannot read {path}: {error}")))?;
        let malformed = || {
            let problem = format!("{path} must contain certificate revocation lists in PEM format");
            TlsError::invalid_setting(CRL, problem)
        };
        let lists: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(&bytes).collect();
        let mut revoked = HashSet::new();
        for list in lists.ok().filter(|lists| !lists.is_empty()).ok_or_else(malformed)? {
            let (_, list) = x509_parser::parse_x509_crl(&list).map_err(|_| malformed())?;
            let issuer = canonical_issuer_name(list.issuer().as_raw());
            let serials = list.iter_revoked_certificates().map(|it| it.serial().to_bytes_be());
            revoked.extend(serials.map(|serial| (issuer.clone(), serial)));
        }
        Ok(RevokedCertificates(revoked))
    }

    pub(super) fn contains(&self, certificate: &[u8]) -> bool {
        !self.0.is_empty()
            && x509_parser::parse_x509_certificate(certificate).is_ok_and(|(_, it)| {
                let issuer = canonical_issuer_name(it.issuer().as_raw());
                self.0.contains(&(issuer, it.serial.to_bytes_be()))
            })
    }
}

/// Path validation matches names regardless of case and spacing, so revocation must too.
fn canonical_issuer_name(issuer: &[u8]) -> Option<String> {
    Some(name::to_rfc2253(issuer)?.to_lowercase().split_whitespace().collect())
}
