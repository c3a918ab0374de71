//! What can be wrong with the settings of TLS, and with the stores that they name.

use std::io;

/// Why TLS cannot be set up or changed as the properties say, or why a certificate names nobody.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A property has a value that cannot be used, or needs another.
    #[error("{name}: {problem}")]
    Setting {
        /// The property.
        name: &'static str,
        /// What is wrong, and what to do.
        problem: String,
    },
    /// A store cannot be used.
    #[error("{place}: {problem}")]
    Store {
        /// The property, with the file that it names.
        place: String,
        /// What is wrong with it.
        problem: StoreError,
    },
    /// A new certificate is somebody else's.
    #[error(
        "the new certificate is for {new}, but the current one is for {old}; to change the name, restart the broker, or start it \
         with ssl.allow.dn.changes=true"
    )]
    OtherName {
        /// The subject of the one in force.
        old: String,
        /// That of the new one.
        new: String,
    },
    /// A new certificate lacks hosts that clients may connect to.
    #[error(
        "the new certificate lacks {lost}, which the current one covers; to drop a host, restart the broker, or start it with \
         ssl.allow.san.changes=true"
    )]
    FewerHosts {
        /// Those hosts.
        lost: String,
    },
    /// A certificate's time is over.
    #[error("the certificate of {subject} expired on {at}; renew it")]
    Expired {
        /// Whose it is.
        subject: String,
        /// Its end.
        at: String,
    },
    /// A certificate's time has not begun.
    #[error("the certificate of {subject} is not valid before {at}; wait, or check this machine's clock")]
    NotYetValid {
        /// Whose it is.
        subject: String,
        /// Its beginning.
        at: String,
    },
    /// Nodes with these stores would refuse each other.
    #[error("nodes with these stores would not accept each other: {0}")]
    NotMutual(String),
    /// No rule makes a principal of a client's certificate.
    #[error("no rule in ssl.principal.mapping.rules matches {0}; add one, or end the list with DEFAULT")]
    NoRule(String),
    /// A client's certificate cannot be read.
    #[error("cannot parse the client's certificate")]
    Unreadable,
}

/// What is wrong with one store.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// Its file.
    #[error("cannot be read: {0}")]
    Unread(io::Error),
    /// It is of no known type.
    #[error("is not PEM, PKCS#12 or JKS")]
    UnknownType,
    /// It is of a type, or encrypted in a way, that is not read.
    #[error("is {what}, which is not supported; convert it with `{command}`")]
    Unsupported {
        /// What it is.
        what: &'static str,
        /// What makes a store of it that is read.
        command: &'static str,
    },
    /// It begins as its type does, and does not go on so.
    #[error("is truncated or corrupt: cannot parse it as {0}")]
    Damaged(&'static str),
    /// The property of this name is needed.
    #[error("is encrypted; set {0}")]
    NoPassword(&'static str),
    /// The property of this name does not open it.
    #[error("wrong password in {0}")]
    WrongPassword(&'static str),
    /// It has certificates alone.
    #[error("contains no private key; a key store needs a key and its certificate, a trust store only the issuers")]
    NoKey,
    /// It has none.
    #[error("contains no certificate")]
    NoCertificate,
    /// Its key cannot sign here.
    #[error("its key type is not supported: use RSA of 2048 to 8192 bits, ECDSA (P-256, P-384, P-521) or Ed25519")]
    KindOfKey,
    /// Its key is not that of its certificate.
    #[error("the private key does not match the certificate of {0}")]
    KeyDoesNotFit(String),
}

impl TlsError {
    pub(super) fn setting(name: &'static str, problem: impl Into<String>) -> Self {
        let problem = problem.into();
        TlsError::Setting { name, problem }
    }
}
