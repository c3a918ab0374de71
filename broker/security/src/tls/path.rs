//! Validates a certificate chain with AWS-LC, whose rules are close to those of Java's PKIX trust manager.

use std::ffi::c_int;
use std::iter::once;
use std::sync::OnceLock;

use aws_lc_sys as sys;
use rustls::pki_types::{CertificateDer, UnixTime};

use super::certificate::CertificateInfo;
use super::rejection::{Problem, Rejection};
use super::x509::{self, Purpose, X509};

/// Java's limit on the certificates that a peer presents.
const MAX_CHAIN_LENGTH: usize = 10;

/// The trusted CA certificates.
#[derive(Debug)]
pub(super) struct Anchors {
    encoded: Vec<CertificateDer<'static>>,
    /// Parsed on first use: a system has over a hundred roots, and most chains never get here.
    parsed: OnceLock<Vec<Anchor>>,
}

#[derive(Debug)]
struct Anchor {
    x509: X509,
    info: CertificateInfo,
}

/// The certificates that a peer presented, leaf first.
struct Chain {
    x509: Vec<X509>,
    info: Vec<CertificateInfo>,
    purpose: Purpose,
    now: UnixTime,
}

impl Anchors {
    pub(super) fn new(encoded: Vec<CertificateDer<'static>>) -> Self {
        let parsed = OnceLock::new();
        Anchors { encoded, parsed }
    }

    /// Accepts `leaf` if a valid path leads from it, through any of `others`, to an anchor.
    pub(super) fn verify(
        &self,
        leaf: &CertificateDer,
        info: &CertificateInfo,
        others: &[CertificateDer],
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<(), Rejection> {
        if others.len() >= MAX_CHAIN_LENGTH {
            return Err(Rejection::new(info, Problem::ChainTooLong(MAX_CHAIN_LENGTH)));
        }
        let leaf = X509::parse(leaf).ok_or_else(|| Rejection::new(info, Problem::Malformed))?;
        let (x509, info) = once((leaf, info.clone()))
            .chain(others.iter().filter_map(parse))
            .unzip();
        let chain = Chain {
            x509,
            info,
            purpose,
            now,
        };
        // AWS-LC tries only the first anchor with a given subject, but a CA that rotates its key has two. So try each
        // matching anchor separately.
        let is_named = |anchor: &&Anchor| chain.x509.iter().any(|it| it.issuer_name_matches(&anchor.x509));
        let mut rejection: Option<Rejection> = None;
        for anchor in self.parsed().iter().filter(is_named) {
            match chain.verify(Some(anchor)) {
                Ok(()) => return Ok(()),
                Err(new) => rejection = rejection.filter(|old| !old.is_untrusted()).or(Some(new)),
            }
        }
        // Without an anchor, verification fails with an error that names the missing issuer.
        rejection.map_or_else(|| chain.verify(None), Err)
    }

    fn parsed(&self) -> &[Anchor] {
        self.parsed.get_or_init(|| {
            let parsed = self.encoded.iter().filter_map(parse);
            parsed.map(|(x509, info)| Anchor { x509, info }).collect()
        })
    }
}

impl Chain {
    fn verify(&self, anchor: Option<&Anchor>) -> Result<(), Rejection> {
        let (leaf, seconds) = (&self.x509[0], self.now.as_secs() as i64);
        // AWS-LC treats a leaf with the same name as its CA as self-signed, unless it has key identifiers. Check the
        // signature instead.
        let is_same_name_ca = |it: &Anchor| {
            let has_same_name = leaf.issuer_name_matches(leaf) && leaf.issuer_name_matches(&it.x509);
            has_same_name && !it.info.constrains_names && leaf.is_signed_by(&it.x509)
        };
        let trusted = anchor.map(|it| if is_same_name_ca(it) { leaf } else { &it.x509 });
        let verification = x509::verify(&self.x509, trusted, seconds);
        let verification = verification.ok_or_else(|| self.reject_as_invalid(0, sys::X509_V_ERR_OUT_OF_MEM))?;
        let blame = |anchor: &Anchor, problem| Err(Rejection::new(&self.info[0], problem).caused_by(&anchor.info));
        if let Some((code, depth)) = verification.error {
            let at = verification.path.get(depth).or(verification.path.last());
            return Err(self.rejection_for_code(code, at.copied().unwrap_or(0), anchor));
        }
        // Check path length constraints here, because AWS-LC ignores that of a self-issued CA, such as a root. A
        // self-issued CA does not count towards the path length of the CAs above it.
        let mut cas_below = 0;
        for &at in &verification.path {
            if !self.info[at].limits.allows_path_length(cas_below) {
                return Err(self.reject(at, Problem::PathLength));
            }
            cas_below += usize::from(at > 0 && !self.x509[at].issuer_name_matches(&self.x509[at]));
            if let Some(weakness) = self.info[at]
                .weak_key
                .as_ref()
                .or(self.info[at].weak_signature.as_ref())
            {
                return Err(self.reject(at, Problem::Weak(weakness.clone())));
            }
            if !self.x509[at].allows(self.purpose, at > 0) {
                return Err(self.reject(at, Problem::Purpose(self.purpose)));
            }
        }
        let Some(anchor) = anchor else { return Ok(()) };
        match &anchor.info.weak_key {
            Some(weakness) => blame(anchor, Problem::Weak(weakness.clone())),
            None if !anchor.info.limits.allows_path_length(cas_below) => blame(anchor, Problem::PathLength),
            None if !anchor.info.limits.allows(self.purpose) => blame(anchor, Problem::Purpose(self.purpose)),
            None => Ok(()),
        }
    }

    /// The reason for AWS-LC's error `code` about the presented certificate `at`.
    fn rejection_for_code(&self, code: c_int, at: usize, anchor: Option<&Anchor>) -> Rejection {
        let (x509, info) = (&self.x509[at], &self.info[at]);
        let names_anchor = anchor.is_some_and(|it| x509.issuer_name_matches(&it.x509));
        let untrusted = || match anchor.filter(|_| names_anchor) {
            Some(anchor) if x509.is_signed_by(&anchor.x509) => Problem::UnsuitableIssuer(info.issuer.clone()),
            Some(_) => Problem::ReissuedIssuer(info.issuer.clone()),
            None => Problem::UntrustedIssuer(info.issuer.clone()),
        };
        let problem = match code {
            sys::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT
            | sys::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY
            | sys::X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT
            | sys::X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN => return Rejection::new(&self.info[0], untrusted()),
            // AWS-LC does not compute MD5 signatures at all.
            sys::X509_V_ERR_CERT_SIGNATURE_FAILURE => match &info.weak_signature {
                Some(weakness) => Problem::Weak(weakness.clone()),
                None if names_anchor => return Rejection::new(&self.info[0], untrusted()),
                None => Problem::BadSignature,
            },
            sys::X509_V_ERR_CERT_HAS_EXPIRED => Problem::Expired(info.not_after),
            sys::X509_V_ERR_CERT_NOT_YET_VALID => Problem::NotYetValid(info.not_before, self.now),
            sys::X509_V_ERR_INVALID_CA => Problem::NotCa,
            sys::X509_V_ERR_PATH_LENGTH_EXCEEDED => Problem::PathLength,
            sys::X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION => Problem::CriticalExtension,
            sys::X509_V_ERR_PERMITTED_VIOLATION | sys::X509_V_ERR_EXCLUDED_VIOLATION => Problem::NameConstraints,
            sys::X509_V_ERR_NO_EXPLICIT_POLICY => Problem::Policy,
            _ => return self.reject_as_invalid(at, code),
        };
        self.reject(at, problem)
    }

    fn reject_as_invalid(&self, at: usize, code: c_int) -> Rejection {
        self.reject(at, Problem::Invalid(x509::describe_verify_error(code)))
    }

    fn reject(&self, at: usize, problem: Problem) -> Rejection {
        let rejection = Rejection::new(&self.info[0], problem);
        match at {
            0 => rejection,
            _ => rejection.caused_by(&self.info[at]),
        }
    }
}

fn parse(der: &CertificateDer) -> Option<(X509, CertificateInfo)> {
    X509::parse(der).zip(CertificateInfo::parse(der))
}
