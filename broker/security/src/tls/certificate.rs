//! Parses certificates, and checks their host names and validity period.

use std::net::IpAddr;

use rustls::pki_types::{ServerName, UnixTime};
use x509_parser::extensions::GeneralName;
use x509_parser::time::ASN1Time;

use super::issuer::IssuerLimits;
use super::rejection::Problem;
use super::{TlsError, name, strength};

/// A certificate's subject, issuer, hosts, validity and public key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CertificateInfo {
    pub subject: String,
    pub encoded_subject: Vec<u8>,
    pub issuer: String,
    /// The subject's most specific CN.
    pub common_name: Option<String>,
    /// DNS subject alternative names, in lower case.
    pub hosts: Vec<String>,
    pub addresses: Vec<IpAddr>,
    /// Seconds since 1970.
    pub not_before: i64,
    pub not_after: i64,
    /// The encoded SubjectPublicKeyInfo.
    pub key: Vec<u8>,
    /// Set to the reason if the key or signature algorithm is too weak.
    pub weak_key: Option<String>,
    pub weak_signature: Option<String>,
    /// Has `CA:TRUE`, or is a version 1 root, which cannot have extensions.
    pub is_ca: bool,
    pub constrains_names: bool,
    pub limits: IssuerLimits,
}

impl CertificateInfo {
    pub(super) fn parse(der: &[u8]) -> Option<Self> {
        let (_, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
        let (mut hosts, mut addresses) = (Vec::new(), Vec::new());
        let alternatives = parsed.subject_alternative_name().ok()?;
        for alternative in alternatives.iter().flat_map(|it| &it.value.general_names) {
            match alternative {
                GeneralName::DNSName(host) => hosts.push(host.to_ascii_lowercase()),
                GeneralName::IPAddress(bytes) => {
                    addresses.extend(<[u8; 4]>::try_from(*bytes).map(IpAddr::from));
                    addresses.extend(<[u8; 16]>::try_from(*bytes).map(IpAddr::from));
                }
                _ => {}
            }
        }
        let common_name = parsed.subject().iter_common_name().last();
        let is_version_1 = parsed.version().0 == 0 && parsed.extensions().is_empty();
        Some(CertificateInfo {
            subject: name::to_rfc2253(parsed.subject().as_raw())?,
            encoded_subject: parsed.subject().as_raw().to_vec(),
            issuer: name::to_rfc2253(parsed.issuer().as_raw())?,
            common_name: common_name.and_then(|it| it.as_str().ok()).map(str::to_ascii_lowercase),
            hosts,
            addresses,
            not_before: parsed.validity().not_before.timestamp(),
            not_after: parsed.validity().not_after.timestamp(),
            key: parsed.public_key().raw.to_vec(),
            weak_key: strength::key_weakness(parsed.public_key()),
            weak_signature: strength::signature_weakness(&parsed.signature_algorithm),
            is_ca: parsed.is_ca() || (is_version_1 && parsed.subject().as_raw() == parsed.issuer().as_raw()),
            constrains_names: !matches!(parsed.name_constraints(), Ok(None)),
            limits: IssuerLimits::of(&parsed),
        })
    }

    /// DNS and IP subject alternative names, as text.
    pub(super) fn alt_names(&self) -> Vec<String> {
        let addresses = self.addresses.iter().map(IpAddr::to_string);
        self.hosts.iter().cloned().chain(addresses).collect()
    }

    /// Verifies the host name. As in Java, a private CA may use the CN if there are no DNS names, and may use looser
    /// wildcards.
    pub(super) fn check_host(&self, host: &ServerName, is_private: bool) -> Result<(), Problem> {
        let common_name = self
            .common_name
            .as_ref()
            .filter(|_| is_private && self.hosts.is_empty());
        let is_match = match host {
            ServerName::IpAddress(address) => self.addresses.contains(&IpAddr::from(*address)),
            _ => {
                let host = host.to_str().trim_end_matches('.').to_ascii_lowercase();
                let is_match = |it: &String| *it == host || is_wildcard_for(it, &host, is_private);
                self.hosts.iter().chain(common_name).any(is_match)
            }
        };
        if is_match {
            return Ok(());
        }
        let names: Vec<_> = common_name.cloned().into_iter().chain(self.alt_names()).collect();
        Err(Problem::Host {
            host: host.to_str().into_owned(),
            names: if names.is_empty() {
                "no host".to_owned()
            } else {
                names.join(", ")
            },
        })
    }

    /// Checks a peer certificate's validity period.
    pub(super) fn check_validity_period(&self, time: UnixTime) -> Result<(), Problem> {
        match time.as_secs() as i64 {
            now if now < self.not_before => Err(Problem::NotYetValid(self.not_before, time)),
            now if now > self.not_after => Err(Problem::Expired(self.not_after)),
            _ => Ok(()),
        }
    }

    /// Checks the local certificate's validity period, with an error for the operator.
    pub(super) fn check_own_validity_period(&self, time: UnixTime) -> Result<(), TlsError> {
        let subject = self.subject.clone();
        self.check_validity_period(time).map_err(|error| match error {
            Problem::Expired(not_after) => TlsError::Expired {
                subject,
                at: format_utc_time(not_after),
            },
            _ => TlsError::NotYetValid {
                subject,
                at: format_utc_time(self.not_before),
            },
        })
    }
}

/// Formats a Unix timestamp as UTC.
pub(super) fn format_utc_time(seconds: i64) -> String {
    let Ok(at) = ASN1Time::from_timestamp(seconds).map(|at| at.to_datetime()) else {
        return format!("second {seconds}");
    };
    format!(
        "{} {:02}:{:02}:{:02} UTC",
        at.date(),
        at.hour(),
        at.minute(),
        at.second()
    )
}

/// `*` matches the host's first label. For a private CA it may also match part of that label, or precede a single-label
/// domain.
fn is_wildcard_for(name: &str, host: &str, is_private: bool) -> bool {
    let (Some((wild, domain)), Some((label, rest))) = (name.split_once('.'), host.split_once('.')) else {
        return false;
    };
    let Some((before, after)) = wild.split_once('*').filter(|_| domain == rest) else {
        return false;
    };
    match is_private {
        true => label.strip_prefix(before).is_some_and(|it| it.ends_with(after)),
        false => wild == "*" && domain.contains('.'),
    }
}
