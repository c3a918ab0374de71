//! Verifies a peer's certificate.
//!
//! A certificate is trusted if the trust store contains it, or if webpki or AWS-LC validates its chain. Each of the two
//! rejects certificates that Java accepts: webpki a leaf with `CA:TRUE`, critical policies or version 1; AWS-LC a path
//! length on a leaf, or a chain that needs backtracking. If both reject a chain, AWS-LC supplies the reason.

use std::sync::Arc;

use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, TrustAnchor, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use webpki::{EndEntityCert, KeyUsage, VerifiedPath, anchor_from_trusted_cert};

use super::certificate::CertificateInfo;
use super::crl::RevokedCertificates;
use super::issuer::IssuerLimits;
use super::path::Anchors;
use super::rejection::{Problem, Rejection};
use super::signature::{self, ALGORITHMS, PSS_KEY_SCHEMES, Verified};
use super::x509::Purpose;

/// A certificate verifier: trust anchors and verification options.
#[derive(Debug, Clone)]
pub(super) struct Trust {
    /// The trusted CAs, for webpki, and the limits of each.
    roots: Arc<[TrustAnchor<'static>]>,
    limits: Arc<[IssuerLimits]>,
    /// The same CAs, for AWS-LC.
    anchors: Arc<Anchors>,
    /// All certificates in the trust store; empty if the system's roots are used.
    listed: Vec<Vec<u8>>,
    /// Whether a CA of the store has name constraints.
    constrains_names: bool,
    /// CA names sent to a client to help it choose its certificate.
    hints: Vec<DistinguishedName>,
    /// Whether to verify the server's host name.
    pub checks_host: bool,
    /// Whether a client certificate is mandatory.
    pub requires_cert: bool,
    /// Revoked server certificates and CAs.
    pub revoked: RevokedCertificates,
}

impl Trust {
    /// Returns `None` if no certificate parses. A non-CA certificate is trusted only as a leaf; otherwise its owner
    /// could sign any name.
    pub(super) fn from_store(listed: Vec<Vec<u8>>) -> Option<Self> {
        let (mut issuers, mut hints, mut constrains_names) = (Vec::new(), Vec::new(), false);
        for (der, info) in listed.iter().filter_map(|it| Some((it, CertificateInfo::parse(it)?))) {
            issuers.extend(info.is_ca.then(|| CertificateDer::from(der.clone())));
            constrains_names |= info.is_ca && info.constrains_names;
            hints.push(DistinguishedName::from(info.encoded_subject));
        }
        let trust = Self::from_issuers(issuers);
        (!hints.is_empty()).then_some(Trust {
            listed,
            constrains_names,
            hints,
            ..trust
        })
    }

    /// The roots of the system, or those that `SSL_CERT_FILE` and `SSL_CERT_DIR` name.
    pub(super) fn from_system() -> Option<Self> {
        Some(Self::from_issuers(rustls_native_certs::load_native_certs().certs)).filter(|it| !it.roots.is_empty())
    }

    fn from_issuers(issuers: Vec<CertificateDer<'static>>) -> Self {
        let root = |der| {
            Some((
                anchor_from_trusted_cert(der).ok()?.to_owned(),
                IssuerLimits::parse(der)?,
            ))
        };
        let (roots, limits): (Vec<_>, Vec<_>) = issuers.iter().filter_map(root).unzip();
        Trust {
            roots: roots.into(),
            limits: limits.into(),
            anchors: Arc::new(Anchors::new(issuers)),
            listed: Vec::new(),
            constrains_names: false,
            hints: Vec::new(),
            checks_host: true,
            requires_cert: true,
            revoked: RevokedCertificates::default(),
        }
    }

    /// Checks everything but the host name.
    fn verify(
        &self,
        leaf: &CertificateDer,
        issuers: &[CertificateDer],
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<CertificateInfo, Error> {
        let info = CertificateInfo::parse(leaf).ok_or(CertificateError::BadEncoding)?;
        let reject = |problem| Rejection::new(&info, problem);
        if self.revoked.contains(leaf) {
            return Err(reject(Problem::Revoked).into());
        }
        if let Some(issuer) = issuers.iter().find(|it| self.revoked.contains(it)) {
            let issuer = CertificateInfo::parse(issuer).ok_or(CertificateError::Revoked)?;
            return Err(reject(Problem::Revoked).caused_by(&issuer).into());
        }
        if let Some(weakness) = &info.weak_key {
            return Err(reject(Problem::Weak(weakness.clone())).into());
        }
        if self.listed.iter().any(|it| it[..] == leaf[..]) {
            info.check_validity_period(now).map_err(reject)?;
        } else if !self.webpki_accepts(leaf, issuers, purpose, now) {
            self.anchors.verify(leaf, &info, issuers, purpose, now)?;
        }
        Ok(info)
    }

    fn webpki_accepts(
        &self,
        leaf: &CertificateDer,
        issuers: &[CertificateDer],
        purpose: Purpose,
        now: UnixTime,
    ) -> bool {
        let usage = match purpose {
            Purpose::Client => KeyUsage::client_auth(),
            Purpose::Server => KeyUsage::server_auth(),
        };
        let check_limits = |path: &VerifiedPath| {
            let cas = || path.intermediate_certificates();
            let mut roots = self.roots.iter().zip(self.limits.iter());
            let is_allowed = cas().all(|ca| IssuerLimits::parse(&ca.der()).is_some_and(|it| it.allows(purpose)))
                && roots.any(|(root, limits)| {
                    root == path.anchor() && limits.allows(purpose) && limits.allows_path_length(cas().count())
                });
            is_allowed.then_some(()).ok_or(webpki::Error::UnknownIssuer)
        };
        EndEntityCert::try_from(leaf).is_ok_and(|leaf| {
            leaf.verify_for_usage(
                ALGORITHMS.all,
                &self.roots,
                issuers,
                now,
                usage,
                None,
                Some(&check_limits),
            )
            .is_ok()
        })
    }

    /// Name constraints do not cover the common name, so it may stand for a host only if no CA has any.
    fn allows_common_name(&self, issuers: &[CertificateDer]) -> bool {
        let is_unconstrained = |it: &[u8]| CertificateInfo::parse(it).is_some_and(|it| !it.constrains_names);
        !self.listed.is_empty() && !self.constrains_names && issuers.iter().all(|it| is_unconstrained(it))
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
        let info = self.verify(certificate, issuers, Purpose::Server, now)?;
        if self.checks_host {
            let checked = info.check_host(host, self.allows_common_name(issuers));
            checked.map_err(|problem| Rejection::new(&info, problem))?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, message: &[u8], by: &CertificateDer, signed: &DigitallySignedStruct) -> Verified {
        signature::verify_tls12(message, by, signed)
    }

    fn verify_tls13_signature(&self, message: &[u8], by: &CertificateDer, signed: &DigitallySignedStruct) -> Verified {
        signature::verify_tls13(message, by, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        schemes()
    }
}

impl ClientCertVerifier for Trust {
    fn client_auth_mandatory(&self) -> bool {
        self.requires_cert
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
        self.verify(certificate, issuers, Purpose::Client, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, message: &[u8], by: &CertificateDer, signed: &DigitallySignedStruct) -> Verified {
        signature::verify_tls12(message, by, signed)
    }

    fn verify_tls13_signature(&self, message: &[u8], by: &CertificateDer, signed: &DigitallySignedStruct) -> Verified {
        signature::verify_tls13(message, by, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        schemes()
    }
}

/// The supported signature schemes. Those for RSA-PSS keys come last, because rustls fails if a TLS 1.2 server uses
/// such a key.
fn schemes() -> Vec<SignatureScheme> {
    let mut schemes = ALGORITHMS.supported_schemes();
    schemes.extend(PSS_KEY_SCHEMES.map(|(code, _)| SignatureScheme::from(code)));
    schemes
}
