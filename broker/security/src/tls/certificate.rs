//! What a certificate says: whose it is, for which hosts, and for how long.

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
    /// The most specific one of the subject.
    pub common_name: Option<String>,
    /// Its alternative names, in lower case.
    pub hosts: Vec<String>,
    pub addresses: Vec<IpAddr>,
    /// Seconds since 1970.
    pub not_before: i64,
    pub not_after: i64,
    /// Its SubjectPublicKeyInfo.
    pub key: Vec<u8>,
    /// Why its key, or the algorithm that it is signed with, is not accepted.
    pub weak_key: Option<String>,
    pub weak_signature: Option<String>,
    /// It says so, or is a root of version 1, which cannot.
    pub may_issue: bool,
    pub constrains_names: bool,
    pub limits: IssuerLimits,
}

impl CertificateInfo {
    pub(super) fn of(der: &[u8]) -> Option<Self> {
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
            subject: name::written(parsed.subject().as_raw())?,
            encoded_subject: parsed.subject().as_raw().to_vec(),
            issuer: name::written(parsed.issuer().as_raw())?,
            common_name: common_name.and_then(|it| it.as_str().ok()).map(str::to_ascii_lowercase),
            hosts,
            addresses,
            not_before: parsed.validity().not_before.timestamp(),
            not_after: parsed.validity().not_after.timestamp(),
            key: parsed.public_key().raw.to_vec(),
            weak_key: strength::weak_key(parsed.public_key()),
            weak_signature: strength::weak_signature(&parsed.signature_algorithm),
            may_issue: parsed.is_ca() || (is_version_1 && parsed.subject().as_raw() == parsed.issuer().as_raw()),
            constrains_names: !matches!(parsed.name_constraints(), Ok(None)),
            limits: IssuerLimits::of(&parsed),
        })
    }

    /// Hosts and addresses, as text.
    pub(super) fn alternatives(&self) -> Vec<String> {
        let addresses = self.addresses.iter().map(IpAddr::to_string);
        self.hosts.iter().cloned().chain(addresses).collect()
    }

    /// Whether it is for this host. As in Java, an issuer that `is_private` may let the common name stand for the hosts of one that
    /// lists none, and use wildcards freely.
    pub(super) fn check_host(&self, host: &ServerName, is_private: bool) -> Result<(), Problem> {
        let common_name = self
            .common_name
            .as_ref()
            .filter(|_| is_private && self.hosts.is_empty());
        let fits = match host {
            ServerName::IpAddress(address) => self.addresses.contains(&IpAddr::from(*address)),
            _ => {
                let host = host.to_str().trim_end_matches('.').to_ascii_lowercase();
                let fits = |it: &String| *it == host || is_wildcard_for(it, &host, is_private);
                self.hosts.iter().chain(common_name).any(fits)
            }
        };
        if fits {
            return Ok(());
        }
        let names: Vec<_> = common_name.cloned().into_iter().chain(self.alternatives()).collect();
        Err(Problem::Host {
            host: host.to_str().into_owned(),
            names: if names.is_empty() {
                "no host".to_owned()
            } else {
                names.join(", ")
            },
        })
    }

    /// Whether `time` is within its time, for a handshake.
    pub(super) fn check_time(&self, time: UnixTime) -> Result<(), Problem> {
        match time.as_secs() as i64 {
            now if now < self.not_before => Err(Problem::NotYetValid(self.not_before, time)),
            now if now > self.not_after => Err(Problem::Expired(self.not_after)),
            _ => Ok(()),
        }
    }

    /// The same, for who sets it up.
    pub(super) fn check_own_time(&self, time: UnixTime) -> Result<(), TlsError> {
        let subject = self.subject.clone();
        self.check_time(time).map_err(|error| match error {
            Problem::Expired(not_after) => TlsError::Expired {
                subject,
                at: date(not_after),
            },
            _ => TlsError::NotYetValid {
                subject,
                at: date(self.not_before),
            },
        })
    }
}

/// Seconds since 1970, for a person.
pub(super) fn date(seconds: i64) -> String {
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

/// A `*` stands for the first label of a host. That of a private issuer also for a part of it, and before a single label.
fn is_wildcard_for(name: &str, host: &str, is_private: bool) -> bool {
    let (Some((wild, domain)), Some((label, rest))) = (name.split_once('.'), host.split_once('.')) else {
        return false;
    };
    let Some((before, behind)) = wild.split_once('*').filter(|_| domain == rest) else {
        return false;
    };
    match is_private {
        true => label.strip_prefix(before).is_some_and(|it| it.ends_with(behind)),
        false => wild == "*" && domain.contains('.'),
    }
}
