//! Sockets that listen: one for each address that a host stands for, all on the same port.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use tokio::net::{TcpListener, TcpSocket, lookup_host};
use weir_config::{BrokerConfig, HostPort, Origin};

use super::ServeError;

/// Connections that wait to be accepted, at most, where `socket.listen.backlog.size` is not set. When it is full, a
/// client tries again after a second: with Kafka's 50, most clients of a broker that comes back would.
const DEFAULT_BACKLOG: u32 = 1024;
/// How often another free port is looked for, if the one of the first address is taken on the second.
const FREE_PORT_TRIES: usize = 32;

/// Where a listener listens.
#[derive(Debug)]
pub(super) struct Sockets {
    /// The first address, which is the one to show, with the port that all of them have.
    pub(super) address: SocketAddr,
    /// One for each address.
    pub(super) listeners: Vec<TcpListener>,
}

/// Of a listener; its connections inherit the buffers.
///
/// Where `socket.receive.buffer.bytes` is not set the kernel lets a buffer grow with what is read from it: with Kafka's
/// 100 KiB, batches of 1 MB cost 1.33 s of CPU per GB in place of 0.67 to 0.91, and came half as fast.
#[derive(Default)]
pub(super) struct SocketOptions {
    backlog: Option<u32>,
    receive_buffer: Option<u32>,
    send_buffer: Option<u32>,
}

impl SocketOptions {
    pub(super) fn of(config: &BrokerConfig) -> Self {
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
                // IPv4 has a socket of its own, so that its clients have addresses of their own form.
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

    /// Listens on each of these addresses that this machine has, at least on one, and on one port.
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
                (Err(error), _) if is_not_here(&error) => missing = error,
                (Err(error), _) => return Err(error),
            }
        }
        sockets.ok_or(missing)
    }
}

/// The address, or its whole family, is not on this machine.
fn is_not_here(error: &io::Error) -> bool {
    let no_family = rustix::io::Errno::AFNOSUPPORT.raw_os_error();
    error.kind() == io::ErrorKind::AddrNotAvailable || error.raw_os_error() == Some(no_family)
}

/// Listens on all addresses of a host. `setting` is named where that fails.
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
    let addresses = addresses_of(address).await.map_err(failed)?;
    let mut tries = FREE_PORT_TRIES;
    loop {
        match options.listen_on(&addresses) {
            Err(error) if address.port == 0 && error.kind() == io::ErrorKind::AddrInUse && tries > 0 => tries -= 1,
            listening => return listening.map_err(failed),
        }
    }
}

/// The addresses of a host, the one to show first. No host, `0.0.0.0` and `::` all stand for every address of both
/// families, as in Kafka; `localhost` is both, whatever this machine's table of hosts has: clients look elsewhere.
async fn addresses_of(address: &HostPort) -> io::Result<Vec<SocketAddr>> {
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
