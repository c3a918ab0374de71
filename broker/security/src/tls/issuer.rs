//! The limits that a CA's certificate puts on what it issues.
//!
//! webpki ignores all of them for a trust anchor, and the key usage for any CA. As in OpenSSL, they apply to every CA of a path.

use x509_parser::certificate::X509Certificate;

use super::x509::Purpose;

/// A CA's path length constraint, key usage and extended key usage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct IssuerLimits {
    max_cas_below: Option<u32>,
    issues_clients: bool,
    issues_servers: bool,
}

impl IssuerLimits {
    pub(super) fn of(certificate: &X509Certificate) -> Self {
        let constraints = certificate.basic_constraints().ok().flatten();
        let (usage, extended) = (
            certificate.key_usage().ok().flatten(),
            certificate.extended_key_usage().ok().flatten(),
        );
        let signs = usage.is_none_or(|it| it.value.key_cert_sign());
        let extended = extended.map(|it| it.value).filter(|it| !it.any);
        IssuerLimits {
            max_cas_below: constraints.and_then(|it| it.value.path_len_constraint),
            issues_clients: signs && extended.is_none_or(|it| it.client_auth),
            issues_servers: signs && extended.is_none_or(|it| it.server_auth),
        }
    }

    pub(super) fn parse(der: &[u8]) -> Option<Self> {
        Some(Self::of(&x509_parser::parse_x509_certificate(der).ok()?.1))
    }

    pub(super) fn allows(self, purpose: Purpose) -> bool {
        match purpose {
            Purpose::Client => self.issues_clients,
            Purpose::Server => self.issues_servers,
        }
    }

    pub(super) fn allows_path_length(self, count: usize) -> bool {
        self.max_cas_below.is_none_or(|max| count <= max as usize)
    }
}
