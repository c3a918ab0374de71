//! Errors in TLS settings, key stores and trust stores.

use std::io;

/// TLS cannot be configured or reloaded, or a certificate cannot be mapped to a principal.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A property is invalid or requires another one.
    #[error("{name}: {problem}")]
    Setting {
        name: &'static str,
        /// The problem and how to fix it.
        problem: String,
    },
    /// A store cannot be used.
    #[error("{place}: {problem}")]
    Store {
        /// The property and its file path.
        place: String,
        problem: StoreError,
    },
    /// The new certificate has a different subject.
    #[error(
        "the new certificate is for {new}, but the current one is for {old}; to change the name, restart the broker, or start it \
         with ssl.allow.dn.changes=true"
    )]
    OtherName { old: String, new: String },
    /// The new certificate lacks subject alternative names that clients may use.
    #[error(
        "the new certificate lacks {lost}, which the current one covers; to drop a host, restart the broker, or start it with \
         ssl.allow.san.changes=true"
    )]
    FewerHosts {
        /// The missing names, comma-separated.
        lost: String,
    },
    #[error("the certificate of {subject} expired on {at}; renew it")]
    Expired {
        subject: String,
        /// The formatted `notAfter` time.
        at: String,
    },
    #[error("the certificate of {subject} is not valid before {at}; wait, or check this machine's clock")]
    NotYetValid {
        subject: String,
        /// The formatted `notBefore` time.
        at: String,
    },
    /// Nodes with these stores would refuse each other.
    #[error("nodes with these stores would not accept each other: {0}")]
    NotMutual(String),
    /// No mapping rule matches the client certificate's subject.
    #[error("no rule in ssl.principal.mapping.rules matches {0}; add one, or end the list with DEFAULT")]
    NoRule(String),
    #[error("cannot parse the client's certificate")]
    Unreadable,
}

/// Why a key store or trust store cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error("cannot be read: {0}")]
    Unread(io::Error),
    #[error("is not PEM, PKCS#12 or JKS")]
    UnknownType,
    /// The store's format or encryption is not supported.
    #[error("is {what}, which is not supported; convert it with `{command}`")]
    Unsupported {
        /// A description of the format.
        what: &'static str,
        /// A command that converts it to a supported one.
        command: &'static str,
    },
    /// The format was recognized, but parsing failed.
    #[error("is truncated or corrupt: cannot parse it as {0}")]
    Damaged(&'static str),
    /// The named password property is required.
    #[error("is encrypted; set {0}")]
    NoPassword(&'static str),
    /// The named property has the wrong password.
    #[error("wrong password in {0}")]
    WrongPassword(&'static str),
    /// The store has only certificates.
    #[error("contains no private key; a key store needs a key and its certificate, a trust store only the issuers")]
    NoKey,
    #[error("contains no certificate")]
    NoCertificate,
    #[error("its key type is not supported: use RSA of 2048 to 8192 bits, ECDSA (P-256, P-384, P-521) or Ed25519")]
    KindOfKey,
    #[error("the private key does not match the certificate of {0}")]
    KeyDoesNotFit(String),
}

impl TlsError {
    pub(super) fn invalid_setting(name: &'static str, problem: impl Into<String>) -> Self {
        let problem = problem.into();
        TlsError::Setting { name, problem }
    }
}
