//! Warns of advertised addresses that clients cannot use: with a wrong one they connect, are redirected, and wait without an error.
//!
//! The check runs in the background because DNS may be slow, and finds only what this host can detect. A config file
//! copied from another broker may advertise that broker, and clients would silently write there.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use client::{Cluster, Options};
use security::Protocol;
use tokio::net::lookup_host;
use weir_config::HostPort;

/// The default host name of a Docker or Podman container has this many hex digits.
const CONTAINER_NAME_LEN: usize = 12;

const PROBE_TIMEOUT: Duration = Duration::from_secs(30);

/// Where the broker runs.
#[derive(Debug, Clone)]
pub(super) struct Environment {
    /// The host name of the machine or container.
    host_name: String,
    /// Whether this is a Kubernetes pod, which other pods resolve only by a name qualified with its service.
    is_pod: bool,
}

impl Environment {
    pub(super) fn detect() -> Self {
        Environment {
            host_name: weir_cli::host_name(),
            is_pod: std::env::var_os("KUBERNETES_SERVICE_HOST").is_some(),
        }
    }

    /// Returns a warning if clients cannot resolve `host`, even though this machine may.
    fn host_name_warning(&self, host: &str) -> Option<String> {
        if host != self.host_name {
            return None;
        }
        if host.len() == CONTAINER_NAME_LEN && host.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Some(
                "that is this container's random host name, which clients cannot resolve: set --advertise (or advertised.listeners) \
                 to the address that clients use, such as localhost:9092 if that port is published"
                    .to_owned(),
            );
        }
        (self.is_pod && !host.contains('.')).then(|| {
            format!(
                "other pods cannot resolve a bare pod name: set --advertise (or advertised.listeners) to a qualified name such as \
                 {host}.SERVICE:9092, or to the service"
            )
        })
    }
}

/// Logs a warning for each advertised address that does not lead to this cluster. `listeners` holds each listener's
/// advertised address, bound address and protocol.
pub(super) async fn warn_if_misconfigured(
    environment: Environment,
    listeners: Vec<(HostPort, SocketAddr, Protocol)>,
    cluster_id: &str,
) {
    for (address, listens_on, protocol) in listeners {
        let is_ip = address.host.parse::<IpAddr>().is_ok();
        let mut warning = environment.host_name_warning(&address.host);
        if warning.is_none() && !is_ip {
            warning = lookup_warning(lookup_host((address.host.as_str(), address.port)).await);
        }
        // A secured listener would treat the probe as an unauthenticated client.
        if warning.is_none() && protocol == Protocol::Plaintext && address.to_string() != listens_on.to_string() {
            warning = other_cluster_warning(&address, cluster_id).await;
        }
        if let Some(why) = warning {
            tracing::warn!("the advertised address is {address}, but {why}");
        }
    }
}

/// Returns a warning if another cluster's broker responds at `address`, which need not be reachable from here.
async fn other_cluster_warning(address: &HostPort, cluster_id: &str) -> Option<String> {
    let options = Options {
        bootstrap: vec![address.clone()],
        timeout: PROBE_TIMEOUT,
        client_id: "weir".to_owned(),
        security: Default::default(),
        on_delay: None,
    };
    let cluster = Cluster::connect(options).await.ok()?;
    let other = cluster.metadata(Some(&[]), false).await.ok()?.cluster_id?;
    (*other != *cluster_id).then(|| {
        format!(
            "it leads to a broker of another cluster ({}), to which clients would write. Set --advertise (or advertised.listeners) to \
             an address of this broker",
            other.as_str()
        )
    })
}

fn lookup_warning<T>(found: io::Result<T>) -> Option<String> {
    let error = found.err()?;
    Some(format!(
        "that host cannot be resolved from here ({error}): check --advertise or advertised.listeners"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warning(host_name: &str, is_pod: bool, host: &str) -> String {
        let host_name = host_name.to_owned();
        Environment { host_name, is_pod }
            .host_name_warning(host)
            .unwrap_or_default()
    }

    #[test]
    fn warns_of_container_and_bare_pod_names() {
        assert!(warning("0123456789ab", false, "0123456789ab").contains("this container's random host name"));
        assert!(warning("broker-0", true, "broker-0").contains("broker-0.SERVICE:9092"));
        for (host_name, is_pod, host) in [
            ("broker-0", false, "broker-0"),
            ("broker-0", true, "broker-0.kafka"),
            ("0123456789ab", false, "ba9876543210"),
            ("0123456789ab", true, "localhost"),
        ] {
            assert_eq!(warning(host_name, is_pod, host), "");
        }
    }

    #[test]
    fn warns_of_unresolvable_host() {
        assert_eq!(lookup_warning(Ok(())), None);
        let error = io::Error::other("Name or service not known");
        let said = lookup_warning::<()>(Err(error)).unwrap();
        assert!(
            said.contains("cannot be resolved from here (Name or service not known): check --advertise"),
            "{said}"
        );
    }
}
