//! Resolves and connects to an address, with readable error messages.

use std::io::{Error, ErrorKind};
use std::time::Duration;

use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;
use weir_settings::HostPort;

/// Why a connection attempt failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Unreachable {
    pub(super) reason: String,
    /// Whether DNS resolution failed.
    pub(super) is_unknown_name: bool,
}

/// Resolves the host name and connects to the first reachable address.
pub(super) async fn dial(address: &HostPort, limit: Duration) -> Result<TcpStream, Unreachable> {
    let connecting = async {
        let found = lookup_host((address.host.as_str(), address.port)).await;
        let addresses: Vec<_> = found.map_err(|it| unresolved_host(&address.host, Some(&it)))?.collect();
        if addresses.is_empty() {
            return Err(unresolved_host(&address.host, None));
        }
        TcpStream::connect(&addresses[..]).await.map_err(|error| Unreachable {
            reason: in_words(&error),
            is_unknown_name: false,
        })
    };
    timeout(limit, connecting).await.unwrap_or_else(|_| {
        Err(Unreachable {
            reason: format!("connection timed out after {} s", limit.as_secs_f32()),
            is_unknown_name: false,
        })
    })
}

fn unresolved_host(host: &str, error: Option<&Error>) -> Unreachable {
    let detail = error.map(|error| format!(" ({})", in_words(error))).unwrap_or_default();
    Unreachable {
        reason: format!("cannot resolve host {host}{detail}"),
        is_unknown_name: true,
    }
}

/// Formats an I/O error for users.
pub fn in_words(error: &Error) -> String {
    if let Some(refusal) = security::tls::refusal(error) {
        return refusal;
    }
    match error.kind() {
        ErrorKind::ConnectionRefused => "connection refused".to_owned(),
        ErrorKind::ConnectionReset => "connection reset by peer".to_owned(),
        ErrorKind::TimedOut => "connection timed out".to_owned(),
        ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable => "no route to host".to_owned(),
        _ => {
            let text = error.to_string();
            let text = text
                .strip_prefix("failed to lookup address information: ")
                .unwrap_or(&text);
            // The errno adds nothing to the message.
            text.split(" (os error").next().unwrap_or(text).to_owned()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn reports_refused_connection_and_unresolvable_host() {
        let to = async |host: &str, port| {
            let host = host.to_owned();
            dial(&HostPort { host, port }, Duration::from_secs(10))
                .await
                .unwrap_err()
        };
        let refused = to("127.0.0.1", 1).await;
        assert!(
            refused.reason.contains("refused") && !refused.is_unknown_name,
            "{refused:?}"
        );
        // An overlong DNS label fails without a query to a name server.
        let name = "x".repeat(64);
        let unknown = to(&name, 1).await;
        assert!(unknown.is_unknown_name, "{unknown:?}");
        let expected = format!("cannot resolve host {name} (");
        assert!(unknown.reason.starts_with(&expected), "{unknown:?}");
        assert_eq!(in_words(&Error::from_raw_os_error(24)), "Too many open files");
    }
}
