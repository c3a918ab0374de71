//! Warns of advertised addresses that clients cannot use: with a wrong one they connect, are redirected, and wait without an error.
//!
//! Only what can be known from here is looked at, beside a broker that serves already: a name server may take its time. A file
//! that was copied from another broker may lead to that one, where clients would write without a word.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use client::{Cluster, Options};
use security::Protocol;
use tokio::net::lookup_host;
use weir_config::HostPort;

const LOG_TARGET: &str = "broker::serve::reachable";

/// Docker and Podman call a container by this many hex digits, if nobody gives it a name.
const CONTAINER_NAME_LEN: usize = 12;

/// How long an address may take to say whose it is.
const PATIENCE: Duration = Duration::from_secs(30);

/// Where the broker runs.
#[derive(Debug, Clone)]
pub(super) struct Environment {
    /// The machine's own name, or the container's.
    host_name: String,
    /// In a pod of Kubernetes, where others find it only by a name that has its service in it.
    is_pod: bool,
}

impl Environment {
    /// Of this process.
    pub(super) fn here() -> Self {
        Environment {
            host_name: weir_cli::host_name(),
            is_pod: std::env::var_os("KUBERNETES_SERVICE_HOST").is_some(),
        }
    }

    /// Why others cannot use a name that this machine may well know, and what to do.
    fn doubt(&self, host: &str) -> Option<String> {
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

/// Warns of each address by which clients will not reach this cluster, in a line. `told`: each with the one that is listened on, and its protocol.
pub(super) async fn warn(place: Environment, told: Vec<(HostPort, SocketAddr, Protocol)>, cluster_id: &str) {
    for (address, listens_on, protocol) in told {
        let is_ip = address.host.parse::<IpAddr>().is_ok();
        let mut doubt = place.doubt(&address.host);
        if doubt.is_none() && !is_ip {
            doubt = unknown(lookup_host((address.host.as_str(), address.port)).await);
        }
        // A secured listener would take the question for a stranger's.
        if doubt.is_none() && protocol == Protocol::Plaintext && address.to_string() != listens_on.to_string() {
            doubt = anothers(&address, cluster_id).await;
        }
        if let Some(why) = doubt {
            tracing::warn!(target: LOG_TARGET, "the advertised address is {address}, but {why}");
        }
    }
}

/// Whether a broker of another cluster answers at an address. None may: from here it need not be reachable.
async fn anothers(address: &HostPort, cluster_id: &str) -> Option<String> {
    let options = Options {
        bootstrap: vec![address.clone()],
        timeout: PATIENCE,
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

fn unknown<T>(found: io::Result<T>) -> Option<String> {
    let error = found.err()?;
    Some(format!(
        "that host cannot be resolved from here ({error}): check --advertise or advertised.listeners"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn doubt(host_name: &str, is_pod: bool, host: &str) -> String {
        let host_name = host_name.to_owned();
        Environment { host_name, is_pod }.doubt(host).unwrap_or_default()
    }

    #[test]
    fn a_name_that_only_this_machine_knows_is_doubted() {
        assert!(doubt("0123456789ab", false, "0123456789ab").contains("this container's random host name"));
        assert!(doubt("broker-0", true, "broker-0").contains("broker-0.SERVICE:9092"));
        for (host_name, is_pod, host) in [
            ("broker-0", false, "broker-0"),
            ("broker-0", true, "broker-0.kafka"),
            ("0123456789ab", false, "ba9876543210"),
            ("0123456789ab", true, "localhost"),
        ] {
            assert_eq!(doubt(host_name, is_pod, host), "");
        }
    }

    #[test]
    fn a_host_that_is_not_found_is_doubted() {
        assert_eq!(unknown(Ok(())), None);
        let error = io::Error::other("Name or service not known");
        let said = unknown::<()>(Err(error)).unwrap();
        assert!(
            said.contains("cannot be resolved from here (Name or service not known): check --advertise"),
            "{said}"
        );
    }
}
