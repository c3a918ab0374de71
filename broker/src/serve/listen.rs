//! The listeners for clients: binds them, and tells the metadata where clients reach this broker by each.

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
pub(super) struct Bound {
    pub(super) name: Arc<str>,
    pub(super) protocol: Protocol,
    /// Where it listens: of several addresses the first.
    pub(super) address: SocketAddr,
    /// What its clients are told, with the port that it really has.
    pub(super) advertised: HostPort,
    sockets: Vec<TcpListener>,
}

/// Binds all listeners for clients.
pub(super) async fn bind_all(config: &BrokerConfig) -> Result<Vec<Bound>, ServeError> {
    let options = SocketOptions::of(config);
    let clients = &config.listeners.clients;
    let setting = if clients.len() > 1 {
        "the listeners setting"
    } else {
        "--listen"
    };
    let mut all = Vec::with_capacity(clients.len());
    let origin = config.settings().origin("listeners");
    for listener in clients {
        let sockets = bind(&to_bind(&listener.listen, &origin), setting, &options).await?;
        let mut advertised = listener.advertised.clone();
        if advertised.port == 0 {
            advertised.port = sockets.address.port();
        }
        all.push(Bound {
            name: listener.name.as_str().into(),
            protocol: listener.protocol,
            address: sockets.address,
            advertised,
            sockets: sockets.listeners,
        });
    }
    Ok(all)
}

/// What to listen on for an address. Where nothing is set that is both addresses of `localhost`: some of this machine's clients look
/// for it at `::1` alone.
fn to_bind(address: &HostPort, origin: &Origin) -> HostPort {
    let mut address = address.clone();
    if *origin == Origin::Default {
        "localhost".clone_into(&mut address.host);
    }
    address
}

/// What all connections may use.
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

/// The names of this server, and the pages that may ask it.
pub(super) fn guard(config: &BrokerConfig, listeners: &[Bound]) -> Guard {
    let own = listeners.iter().map(|listener| listener.advertised.host.clone());
    Guard {
        hosts: own.chain(config.doors.allowed_hosts.iter().cloned()).collect(),
        origins: config.doors.allowed_origins.clone(),
    }
}

/// Whether who reaches the admin listener at this address may use the schema registry without a login: he comes in so at one of
/// these listeners, too. Beyond loopback that has to be wished, for a port of metrics is often open to more than the clients' are.
pub(super) fn is_registry_open(listeners: &[Bound], admin: SocketAddr, is_wished: bool) -> bool {
    let is_reached = |listener: &Bound| admin.ip().is_loopback() || is_wished && !listener.address.ip().is_loopback();
    listeners
        .iter()
        .any(|listener| listener.protocol == Protocol::Plaintext && is_reached(listener))
}

impl Bound {
    /// The controller listener of a controller-only node. Its socket is the peer port's.
    pub(super) fn of_controller(config: &BrokerConfig, cluster: &Cluster) -> Option<Self> {
        let listener = config
            .listeners
            .controller
            .as_ref()
            .filter(|_| config.is_controller_only())?;
        Some(Bound {
            name: listener.name.as_str().into(),
            protocol: listener.protocol,
            address: cluster.local_address().ok()?,
            advertised: listener.advertised.clone(),
            sockets: Vec::new(),
        })
    }

    /// Accepts connections from now on.
    pub(super) fn serve(self, server: &Arc<Server<impl Service>>, entrances: &Authenticators) {
        let entrance = entrances.of(&self.name).expect("every listener has one");
        for socket in self.sockets {
            server.listen(socket, entrance.clone());
        }
    }
}

/// What this broker says of itself to the metadata.
pub(super) fn registration(config: &BrokerConfig, listeners: &[Bound]) -> Registration {
    let endpoint = |listener: &Bound| BrokerEndpoint {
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

/// Puts the broker's addresses into the metadata, if they are not there as they are.
pub(super) async fn register(node: &Arc<Node>, config: &BrokerConfig, listeners: &[Bound]) -> Result<(), ServeError> {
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
    use super::{HostPort, Origin, to_bind};

    #[test]
    fn only_the_default_is_more_than_its_address() {
        let address: HostPort = "127.0.0.1:9092".parse().unwrap();
        assert_eq!(to_bind(&address, &Origin::Default).to_string(), "localhost:9092");
        assert_eq!(to_bind(&address, &Origin::Flag("--listen")), address);
    }
}
