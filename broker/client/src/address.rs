//! From an address to a socket, and what is said where there is none.

use std::io::{Error, ErrorKind};
use std::time::Duration;

use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use node::config::HostPort;

/// Why an address gives no connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Unreachable {
    /// In words.
    pub(super) reason: String,
    /// Whether the name is not known here.
    pub(super) is_unknown_name: bool,
}

/// Connects to the first address that answers of those that the name stands for.
pub(super) async fn dial(address: &HostPort, limit: Duration) -> Result<TcpStream, Unreachable> {
    let connecting = async {
        let found = lookup_host((address.host.as_str(), address.port)).await;
        let addresses: Vec<_> = match found {
            Ok(addresses) => addresses.collect(),
            Err(problem) => return Err(unknown_name(&address.host, Some(&problem))),
        };
        if addresses.is_empty() {
            return Err(unknown_name(&address.host, None));
        }
        TcpStream::connect(&addresses[..]).await.map_err(|problem| Unreachable {
            reason: in_words(&problem),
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

fn unknown_name(host: &str, problem: Option<&Error>) -> Unreachable {
    let detail = problem
        .map(|problem| format!(" ({})", in_words(problem)))
        .unwrap_or_default();
    Unreachable {
        reason: format!("cannot resolve host {host}{detail}"),
        is_unknown_name: true,
    }
}

/// What the system says, as people say it.
pub fn in_words(problem: &Error) -> String {
    if let Some(refusal) = security::tls::refusal(problem) {
        return refusal;
    }
    match problem.kind() {
        ErrorKind::ConnectionRefused => "connection refused".to_owned(),
        ErrorKind::ConnectionReset => "connection reset by peer".to_owned(),
        ErrorKind::TimedOut => "connection timed out".to_owned(),
        ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable => "no route to host".to_owned(),
        _ => {
            let text = problem.to_string();
            let text = text
                .strip_prefix("failed to lookup address information: ")
                .unwrap_or(&text);
            // The number says nothing that the words do not.
            text.split(" (os error").next().unwrap_or(text).to_owned()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn it_is_said_what_is_wrong_with_an_address() {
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
        // No name server is asked for a part of a name that is too long.
        let name = "x".repeat(64);
        let unknown = to(&name, 1).await;
        assert!(unknown.is_unknown_name, "{unknown:?}");
        let expected = format!("cannot resolve host {name} (");
        assert!(unknown.reason.starts_with(&expected), "{unknown:?}");
        assert_eq!(in_words(&Error::from_raw_os_error(24)), "Too many open files");
    }
}
