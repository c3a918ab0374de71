//! Whether a server's certificate is verified, and against what. The rules are those of `psql` and `mysql`, or stricter.

mod relay;

use std::path::Path;

use percent_encoding::percent_decode_str;
use sqlx::mysql::{MySqlConnectOptions, MySqlSslMode};
use sqlx::postgres::{PgConnectOptions, PgSslMode};

use crate::{Error, Result};
pub(crate) use relay::Relay;

/// libpq environment variables that request checks which the driver does not support, each with its harmless values.
const UNSUPPORTED_LIBPQ_VARIABLES: [(&str, &[&str]); 6] = [
    ("PGCHANNELBINDING", &["disable", "prefer"]),
    ("PGGSSENCMODE", &["disable", "prefer"]),
    ("PGREQUIREAUTH", &[]),
    ("PGREQUIRESSL", &["0"]),
    ("PGSSLCRL", &[]),
    ("PGSSLCRLDIR", &[]),
];

/// How a server is verified. Each certificate or key is a path, or PEM text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Verification {
    pub(crate) host: String,
    /// If set, the address to connect to instead of `host`.
    pub(crate) host_address: Option<String>,
    pub(crate) port: u16,
    /// The only trusted CAs. If `None`, the system's CAs are used.
    pub(crate) roots: Option<String>,
    pub(crate) checks_host: bool,
    pub(crate) certificate: Option<String>,
    pub(crate) key: Option<String>,
}

/// Derives the verification settings from the URL's query string and the environment.
pub(crate) fn postgres_verification(
    options: &PgConnectOptions,
    query: &str,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Result<Option<Verification>> {
    for (name, harmless) in UNSUPPORTED_LIBPQ_VARIABLES {
        if variable(name).is_some_and(|value| !harmless.contains(&value.as_str())) {
            bail!("{name} is set, but that check is not supported: unset it, and use sslmode=verify-full");
        }
    }
    let setting = |name: &str| query_param(query, &[name]).or_else(|| variable(&format!("PG{}", name.to_uppercase())));
    // Validate the mode here, because the driver treats an invalid PGSSLMODE as `prefer`.
    let mode = setting("sslmode").map(|mode| mode.parse()).transpose().map_err(|_| {
        Error::Wrong("PGSSLMODE must be disable, allow, prefer, require, verify-ca or verify-full".to_owned())
    })?;
    let default_roots = || {
        let path = format!("{}/.postgresql/root.crt", variable("HOME")?);
        Path::new(&path).exists().then_some(path)
    };
    let roots = setting("sslrootcert").or_else(default_roots);
    let is_verified = match mode {
        Some(PgSslMode::VerifyCa | PgSslMode::VerifyFull) => true,
        Some(PgSslMode::Require) => roots.is_some(),
        Some(_) => false,
        None => query_param(query, &["sslrootcert"]).is_some() || roots.as_deref() == Some("system"),
    };
    let roots = roots.filter(|roots| roots != "system");
    let is_local = options.get_socket().is_some() || options.get_host().starts_with('/');
    Ok((is_verified && !is_local).then(|| Verification {
        host: options.get_host().to_owned(),
        host_address: variable("PGHOSTADDR"),
        port: options.get_port(),
        // Always check the host name with the system's CAs, since anyone can get a certificate from them.
        checks_host: roots.is_none() || matches!(mode, Some(PgSslMode::VerifyFull)),
        roots,
        certificate: setting("sslcert"),
        key: setting("sslkey"),
    }))
}

/// Derives the verification settings from the URL's query string.
pub(crate) fn mysql_verification(options: &MySqlConnectOptions, query: &str) -> Option<Verification> {
    let (roots, mode) = (query_param(query, &["sslca", "ssl-ca"]), options.get_ssl_mode());
    let is_verified = match mode {
        MySqlSslMode::VerifyCa | MySqlSslMode::VerifyIdentity => true,
        MySqlSslMode::Preferred | MySqlSslMode::Required => roots.is_some(),
        MySqlSslMode::Disabled => false,
    };
    (is_verified && options.get_socket().is_none()).then(|| Verification {
        host: options.get_host().to_owned(),
        host_address: None,
        port: options.get_port(),
        checks_host: roots.is_none() || matches!(mode, MySqlSslMode::VerifyIdentity),
        roots,
        certificate: query_param(query, &["sslcert", "ssl-cert"]),
        key: query_param(query, &["sslkey", "ssl-key"]),
    })
}

/// The last value under one of these names, decoded as the driver does.
fn query_param(query: &str, names: &[&str]) -> Option<String> {
    let mut pairs = query.rsplit('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let value = pairs.find(|(name, _)| names.contains(name))?.1.replace('+', " ");
    Some(percent_decode_str(&value).decode_utf8_lossy().into_owned())
}
