//! Listening sockets: one for each address of a host, all on the same port.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use tokio::net::{TcpListener, TcpSocket, lookup_host};
use weir_config::effective::DEFAULT_BACKLOG;
use weir_config::{BrokerConfig, HostPort, Origin};

use super::ServeError;

/// Maximum retries when binding port 0: the port that the OS assigns to one address may be in use on another.
const FREE_PORT_TRIES: usize = 32;

/// The bound sockets of one listener.
#[derive(Debug)]
pub(super) struct Sockets {
    /// The first address, used for display. All sockets share its port.
    pub(super) address: SocketAddr,
    /// One socket per address.
    pub(super) listeners: Vec<TcpListener>,
}

/// A listener's socket options. Accepted connections inherit the buffer sizes.
///
/// If `socket.receive.buffer.bytes` is not set, the kernel auto-tunes the buffer. Kafka's fixed 100 KiB would cost more
/// CPU and halve the throughput of large batches.
#[derive(Default)]
pub(super) struct SocketOptions {
    backlog: Option<u32>,
    receive_buffer: Option<u32>,
    send_buffer: Option<u32>,
}

impl SocketOptions {
    pub(super) fn from_config(config: &BrokerConfig) -> Self {
        let network = &config.network;
        let is_set = |name: &str| config.settings().origin(name) != Origin::Default;
        let buffer = |bytes: Option<usize>| bytes.map(|bytes| u32::try_from(bytes).unwrap_or(u32::MAX));
        SocketOptions {
            backlog: is_set("socket.listen.backlog.size")
                .then(|| u32::try_from(network.socket_listen_backlog_size).ok())
                .flatten(),
            receive_buffer: buffer(network.socket_receive_buffer_bytes)
                .filter(|_| is_set("socket.receive.buffer.bytes")),
            send_buffer: buffer(network.socket_send_buffer_bytes),
        }
    }

    fn listen(&self, address: SocketAddr) -> io::Result<TcpListener> {
        let socket = match address {
            SocketAddr::V4(_) => TcpSocket::new_v4()?,
            SocketAddr::V6(_) => {
                let socket = TcpSocket::new_v6()?;
                // IPv4 has its own socket, so that its clients do not appear with IPv4-mapped addresses.
                rustix::net::sockopt::set_ipv6_v6only(&socket, true)?;
                socket
            }
        };
        socket.set_reuseaddr(true)?;
        if let Some(bytes) = self.receive_buffer {
            socket.set_recv_buffer_size(bytes)?;
        }
        if let Some(bytes) = self.send_buffer {
            socket.set_send_buffer_size(bytes)?;
        }
        socket.bind(address)?;
        socket.listen(self.backlog.unwrap_or(DEFAULT_BACKLOG))
    }

    /// Listens on the same port on all `addresses` that this machine has. Fails if it has none.
    fn listen_on(&self, addresses: &[SocketAddr]) -> io::Result<Sockets> {
        let mut sockets: Option<Sockets> = None;
        let mut missing = io::ErrorKind::AddrNotAvailable.into();
        for address in addresses {
            let mut address = *address;
            if let Some(sockets) = &sockets {
                address.set_port(sockets.address.port());
            }
            match (self.listen(address), &mut sockets) {
                (Ok(listener), Some(sockets)) => sockets.listeners.push(listener),
                (Ok(listener), None) => {
                    sockets = Some(Sockets {
                        address: listener.local_addr()?,
                        listeners: vec![listener],
                    });
                }
                (Err(error), _) if is_address_unavailable(&error) => missing = error,
                (Err(error), _) => return Err(error),
            }
        }
        sockets.ok_or(missing)
    }
}

/// Whether the error means that this machine lacks the address or its address family.
fn is_address_unavailable(error: &io::Error) -> bool {
    let no_family = rustix::io::Errno::AFNOSUPPORT.raw_os_error();
    error.kind() == io::ErrorKind::AddrNotAvailable || error.raw_os_error() == Some(no_family)
}

/// Listens on all addresses of a host. Errors name `setting`.
pub(super) async fn bind(
    address: &HostPort,
    setting: &'static str,
    options: &SocketOptions,
) -> Result<Sockets, ServeError> {
    let failed = |source| ServeError::Listen {
        address: address.to_string(),
        flag: setting,
        source,
    };
    let mut addresses = resolve(address).await.map_err(failed)?;
    let mut tries = FREE_PORT_TRIES;
    loop {
        match options.listen_on(&addresses) {
            Err(error) if address.port == 0 && error.kind() == io::ErrorKind::AddrInUse && tries > 0 => {
                tries -= 1;
                // The addresses take turns to choose the port, because nearly all ports of one may be in use.
                let mut chooser = addresses[tries % addresses.len()];
                chooser.set_port(0);
                let free = options.listen(chooser).and_then(|it| it.local_addr());
                let port = free.map_or(0, |it| it.port());
                addresses.iter_mut().for_each(|it| it.set_port(port));
            }
            listening => return listening.map_err(failed),
        }
    }
}

/// Resolves a host, with the display address first. An empty host, `0.0.0.0` and `::` mean all IPv4 and IPv6 addresses,
/// as in Kafka. `localhost` means both loopback addresses regardless of `/etc/hosts`, because clients may resolve it
/// differently.
async fn resolve(address: &HostPort) -> io::Result<Vec<SocketAddr>> {
    let both = |first: IpAddr, second: IpAddr| Ok([first, second].map(|ip| SocketAddr::new(ip, address.port)).to_vec());
    match address.host.as_str() {
        "" | "0.0.0.0" => both(Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()),
        "::" => both(Ipv6Addr::UNSPECIFIED.into(), Ipv4Addr::UNSPECIFIED.into()),
        "localhost" => both(Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()),
        host => {
            let mut found: Vec<SocketAddr> = lookup_host((host, address.port)).await?.collect();
            found.sort_by_key(SocketAddr::is_ipv6);
            found.dedup();
            Ok(found)
        }
    }
}

#[cfg(test)]
mod tests;
