//! Opens the peer port, and finds the address at which the other nodes reach it.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener, TcpStream, ToSocketAddrs, UdpSocket};
use std::time::Duration;

use weir_config::{ClusterConfig, HostPort};

use super::ClusterError;

/// Returns the listener and peer address. The host may be a wildcard until it is resolved from the bootstrap list.
pub(super) fn open(config: &ClusterConfig, node_id: i32) -> Result<(TcpListener, HostPort), ClusterError> {
    let listen = &config.peer_listen;
    let host = match listen.host.as_str() {
        "" => "::",
        host => host,
    };
    let failed = |source| ClusterError::Listen {
        address: listen.to_string(),
        source,
    };
    // A local address in the bootstrap list reserves its port for that controller, which may start later.
    let is_reserved = || {
        let mut listed = config.founders.iter().map(|founder| &founder.address);
        listed.any(|address| address.port == listen.port && is_local(&address.host))
    };
    let port = match config.is_peer_port_default && is_reserved() {
        true => 0,
        false => listen.port,
    };
    let bound = match TcpListener::bind((host, port)) {
        Err(error) if config.is_peer_port_default && error.kind() == ErrorKind::AddrInUse => {
            TcpListener::bind((host, 0))
        }
        bound => bound,
    };
    let listener = bound.map_err(failed)?;
    let port = listener.local_addr().map_err(failed)?.port();
    let listed = config.founders.iter().find(|founder| founder.id == Some(node_id));
    let address = match (listed, &config.peer_advertised) {
        (Some(listed), _) => listed.address.clone(),
        (None, Some(advertised)) if advertised.port != listen.port => advertised.clone(),
        (None, advertised) => HostPort {
            host: advertised.as_ref().unwrap_or(listen).host.clone(),
            port,
        },
    };
    Ok((listener, address))
}

/// Lets other threads interrupt the peer port's listener, which the accepting thread owns.
pub(super) struct ListenerHandle {
    pub(super) address: SocketAddr,
    /// Only Linux can shut down a listener. Elsewhere a duplicate would keep the port open.
    duplicate: Option<TcpListener>,
}

impl ListenerHandle {
    const WAKE_TIMEOUT: Duration = Duration::from_millis(100);

    pub(super) fn new(listener: &TcpListener) -> std::io::Result<Self> {
        Ok(ListenerHandle {
            address: listener.local_addr()?,
            duplicate: storage::host::IS_LINUX.then(|| listener.try_clone()).transpose()?,
        })
    }

    /// Wakes the accepting thread. Connections are refused at the latest when it has dropped the listener.
    pub(super) fn interrupt(&self) {
        match &self.duplicate {
            Some(listener) => _ = rustix::net::shutdown(listener, rustix::net::Shutdown::Read),
            None => _ = TcpStream::connect_timeout(&self.address, Self::WAKE_TIMEOUT),
        }
    }
}

/// Only this machine's addresses can be bound.
fn is_local(host: &str) -> bool {
    let mut addresses = (host, 0).to_socket_addrs().into_iter().flatten();
    addresses.any(|address| UdpSocket::bind(address).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interrupt_wakes_accept_thread() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let handle = ListenerHandle::new(&listener).unwrap();
        let (woke, has_woken) = std::sync::mpsc::channel();
        std::thread::spawn(move || woke.send(listener.accept().is_ok()));
        handle.interrupt();
        assert_eq!(
            has_woken.recv_timeout(Duration::from_secs(60)),
            Ok(!storage::host::IS_LINUX)
        );
    }
}
