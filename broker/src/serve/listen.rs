//! Binds the client listeners and registers their advertised addresses in the metadata.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use node::Node;
use node::metadata::decide::{Registration, register_broker};
use node::metadata::record::BrokerEndpoint;
use security::Protocol;
use tokio::net::TcpListener;
use uuid::Uuid;
use weir_config::{BrokerConfig, HostPort, Origin};
use weir_gateways::http::Guard;
use weir_network::authentication::reload::Authenticators;
use weir_network::connection::{Limits, Service};
use weir_network::peers::Cluster;
use weir_network::server::Server;

use super::ServeError;
use super::sockets::{SocketOptions, bind};

/// A listener with its sockets.
pub(super) struct BoundListener {
    pub(super) name: Arc<str>,
    pub(super) protocol: Protocol,
    /// The bound address, or the first if there are several.
    pub(super) address: SocketAddr,
    /// The advertised address, with port 0 replaced by the bound port.
    pub(super) advertised: HostPort,
    sockets: Vec<TcpListener>,
}

/// Binds all listeners for clients.
pub(super) async fn bind_all(config: &BrokerConfig) -> Result<Vec<BoundListener>, ServeError> {
    let options = SocketOptions::from_config(config);
    let clients = &config.listeners.clients;
    let setting = if clients.len() > 1 {
        "the listeners setting"
    } else {
        "--listen"
    };
    let mut all = Vec::with_capacity(clients.len());
    let origin = config.settings().origin("listeners");
    for listener in clients {
        let sockets = bind(&bind_address(&listener.listen, &origin), setting, &options).await?;
        let mut advertised = listener.advertised.clone();
        if advertised.port == 0 {
            advertised.port = sockets.address.port();
        }
        all.push(BoundListener {
            name: listener.name.as_str().into(),
            protocol: listener.protocol,
            address: sockets.address,
            advertised,
            sockets: sockets.listeners,
        });
    }
    Ok(all)
}

/// The default binds both addresses of `localhost`, because some local clients try only `::1`.
fn bind_address(address: &HostPort, origin: &Origin) -> HostPort {
    let mut address = address.clone();
    if *origin == Origin::Default {
        "localhost".clone_into(&mut address.host);
    }
    address
}

/// Returns the resource limits for connections.
pub(super) fn limits(config: &BrokerConfig) -> Limits {
    let network = &config.network;
    Limits {
        max_frame_bytes: network.socket_request_max_bytes,
        max_request_bytes: network.max_request_bytes,
        in_flight_bytes: network.queued_max_request_bytes.unwrap_or(usize::MAX >> 4),
        max_pipelined: network.max_pipelined_requests,
        max_connection_response_bytes: network.max_connection_response_bytes as u64,
        max_response_bytes: network.max_response_bytes as u64,
        idle_timeout: network.connections_max_idle_ms.map(Duration::from_millis),
        frame_timeout: Duration::from_millis(network.frame_timeout_ms),
        cold_reads: network.max_cold_reads,
    }
}

/// Returns the allowed `Host` and `Origin` values for HTTP requests.
pub(super) fn http_guard(config: &BrokerConfig, listeners: &[BoundListener]) -> Guard {
    let own = listeners.iter().map(|listener| listener.advertised.host.clone());
    Guard {
        hosts: own.chain(config.doors.allowed_hosts.iter().cloned()).collect(),
        origins: config.doors.allowed_origins.clone(),
    }
}

/// Whether the admin listener serves the schema registry without authentication. It does if its clients can also reach
/// a plaintext listener. Beyond loopback this needs an opt-in, because a metrics port is often more exposed than client
/// ports.
pub(super) fn allows_anonymous_registry(listeners: &[BoundListener], admin: SocketAddr, opted_in: bool) -> bool {
    let is_reached =
        |listener: &BoundListener| admin.ip().is_loopback() || opted_in && !listener.address.ip().is_loopback();
    listeners
        .iter()
        .any(|listener| listener.protocol == Protocol::Plaintext && is_reached(listener))
}

impl BoundListener {
    /// The controller listener of a controller-only node. Its socket is the peer port's.
    pub(super) fn for_controller(config: &BrokerConfig, cluster: &Cluster) -> Option<Self> {
        let listener = config
            .listeners
            .controller
            .as_ref()
            .filter(|_| config.is_controller_only())?;
        Some(BoundListener {
            name: listener.name.as_str().into(),
            protocol: listener.protocol,
            address: cluster.local_address().ok()?,
            advertised: listener.advertised.clone(),
            sockets: Vec::new(),
        })
    }

    /// Starts accepting connections.
    pub(super) fn serve(self, server: &Arc<Server<impl Service>>, authenticators: &Authenticators) {
        let authenticator = authenticators.of(&self.name).expect("every listener has one");
        for socket in self.sockets {
            server.listen(socket, authenticator.clone());
        }
    }
}

/// Returns this broker's registration for the cluster metadata.
pub(super) fn registration(config: &BrokerConfig, listeners: &[BoundListener]) -> Registration {
    let endpoint = |listener: &BoundListener| BrokerEndpoint {
        name: listener.name.to_string(),
        host: listener.advertised.host.clone(),
        port: listener.advertised.port,
        security_protocol: listener.protocol.id(),
    };
    Registration {
        node_id: config.node_id,
        incarnation_id: Uuid::new_v4(),
        endpoints: listeners.iter().map(endpoint).collect(),
        rack: config.rack.clone(),
    }
}

/// Registers the broker's endpoints in the metadata, unless they are unchanged.
pub(super) async fn register(
    node: &Arc<Node>,
    config: &BrokerConfig,
    listeners: &[BoundListener],
) -> Result<(), ServeError> {
    let error = |error: &dyn std::fmt::Display| ServeError::Register(error.to_string());
    let registration = registration(config, listeners);
    let proposal = node
        .propose(|image| register_broker(image, &registration))
        .map_err(|refused| error(&refused))?;
    if let Some(end) = proposal.end {
        let mut applied = node.applied();
        applied
            .wait_for(|&applied| applied >= end.offset)
            .await
            .map_err(|gone| error(&gone))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{HostPort, Origin, bind_address};

    #[test]
    fn only_default_address_expands_to_localhost() {
        let address: HostPort = "127.0.0.1:9092".parse().unwrap();
        assert_eq!(bind_address(&address, &Origin::Default).to_string(), "localhost:9092");
        assert_eq!(bind_address(&address, &Origin::Flag("--listen")), address);
    }
}
