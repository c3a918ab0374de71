//! Forwards client requests to the node that has to read or write their rows, over connections that only nodes can open.
//!
//! These connections use the client protocols, HTTP or Redis. Topic changes go to the controller.

use std::net::TcpStream;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{fmt, io};

use model::{Error, Result};
use security::client::Stream;
use tables::{Controller, Definition, Tables};

use super::Cluster;
use super::call::TableChange;
use super::credentials::Session;
use super::handshake::Purpose;
use super::socket::PeerSocket;
use super::table_rpc::{MAGIC, TableRpc};

/// A node connects only when it has a request to send.
const FIRST_BYTE_TIMEOUT: Duration = Duration::from_secs(30);

/// The services that handle requests forwarded by other nodes.
#[derive(Default)]
pub(super) struct PeerServices {
    pub(super) tables: OnceLock<Arc<Tables>>,
    pub(super) table_rpc: OnceLock<Arc<TableRpc>>,
    pub(super) views: OnceLock<(tokio::runtime::Handle, super::view_rpc::Handler)>,
    handler: OnceLock<PeerHandler>,
}

type PeerHandler = Box<dyn Fn(TcpStream, Option<Session>) + Send + Sync>;

impl fmt::Debug for PeerServices {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Served")
    }
}

impl Cluster {
    /// Starts accepting forwarded table requests. `handler` serves connections that use a client protocol.
    pub fn serve_tables(
        &self,
        tables: &Arc<Tables>,
        handler: impl Fn(TcpStream, Option<Session>) + Send + Sync + 'static,
    ) {
        _ = self.services.tables.set(tables.clone());
        _ = self.services.handler.set(Box::new(handler));
    }

    pub(super) fn accept_forwarded(&self, mut wire: PeerSocket) -> io::Result<()> {
        let handler = self.services.handler.get();
        let handler = handler.ok_or_else(|| io::Error::other("the node is not ready for clients yet"))?;
        wire.socket().set_read_timeout(Some(FIRST_BYTE_TIMEOUT))?;
        let first = wire.peek()?;
        let (stream, session) = self.auth.split_accepted_socket(wire);
        stream.set_read_timeout(None)?;
        // No limit for unacknowledged data, because a slow client can stall a forwarded response.
        probe_when_idle(&stream)?;
        match (first, self.services.table_rpc.get(), self.services.tables.get()) {
            (Some(MAGIC), Some(table_rpc), Some(tables)) => table_rpc.serve(stream, session, tables.clone()),
            (Some(super::view_rpc::MAGIC), ..) => self.accept_view_rpc(stream, session)?,
            _ => handler(stream, session),
        }
        Ok(())
    }

    /// Opens a connection to another node for a client protocol.
    pub async fn reach(self: &Arc<Self>, node_id: i32) -> io::Result<Stream> {
        let cluster = self.clone();
        let dialled = tokio::task::spawn_blocking(move || cluster.dial_for_forwarding(node_id)).await;
        self.auth.make_async(dialled.map_err(io::Error::other)??).await
    }

    fn dial_for_forwarding(&self, node_id: i32) -> io::Result<PeerSocket> {
        let (stream, peer) = self.dial(node_id, Purpose::Client)?;
        if peer.node_id != node_id || peer.cluster_id != self.cluster_id() {
            return Err(io::Error::other(format!("node {} responded instead", peer.node_id)));
        }
        enable_keepalive(stream.socket())?;
        Ok(stream)
    }
}

/// Detects a peer that disappears silently. A table watch sends nothing and would otherwise wait forever.
pub(super) fn enable_keepalive(stream: &TcpStream) -> io::Result<()> {
    // The same limit for unacknowledged data. Linux uses it instead of the probe count.
    #[cfg(all(target_os = "linux", not(weir_portable)))]
    rustix::net::sockopt::set_tcp_user_timeout(stream, 11_000)?;
    probe_when_idle(stream)
}

/// After 5 s idle, sends three probes 2 s apart.
fn probe_when_idle(stream: &TcpStream) -> io::Result<()> {
    use rustix::net::sockopt;

    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, Duration::from_secs(5))?;
    sockopt::set_tcp_keepintvl(stream, Duration::from_secs(2))?;
    Ok(sockopt::set_tcp_keepcnt(stream, 3)?)
}

/// Forwards table changes to the current controller.
pub struct ByCluster(pub Arc<Cluster>);

impl Controller for ByCluster {
    fn change<'c>(
        &'c self,
        topic: &'c str,
        change: &'c Definition,
    ) -> Pin<Box<dyn Future<Output = Result<bool>> + Send + 'c>> {
        Box::pin(self.0.change_table(topic, change))
    }
}

impl TableChange {
    pub(super) fn of(change: &Definition) -> Self {
        match change {
            Definition::Define(spec) => TableChange::Define {
                keys: spec.keys.to_string(),
                values: spec.values.to_string(),
                indexes: model::Index::text(&spec.indexes),
                is_given: spec.is_given,
            },
            Definition::Alter(settings) => TableChange::Alter(settings.clone()),
            Definition::DropIndex(index) => TableChange::DropIndex(index.to_string()),
        }
    }

    pub(super) fn into_definition(self) -> Result<Definition> {
        Ok(match self {
            TableChange::Define {
                keys,
                values,
                indexes,
                is_given,
            } => Definition::Define(tables::TableSpec {
                keys: keys.parse().map_err(|error| Error::invalid(format!("keys: {error}")))?,
                values: values.parse()?,
                indexes: model::Index::list(&indexes)?,
                is_given,
            }),
            TableChange::Alter(settings) => Definition::Alter(settings),
            TableChange::DropIndex(index) => Definition::DropIndex(index.parse()?),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::TcpListener;

    use rustix::net::sockopt;
    use tables::{TableSpec, Values};
    use weir_config::{Assignment, BrokerConfig, Origin, Settings};

    use super::*;

    /// A node that has only opened its peer port.
    fn unjoined_node() -> Arc<Cluster> {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("cluster.secret"), "a secret of sufficient length").unwrap();
        let settings = [
            ("node.id", "1"),
            ("controller.quorum.voters", "1@127.0.0.1:9093"),
            ("weir.peer.listen", "127.0.0.1:9093"),
        ];
        let assignments = settings.into_iter().map(|(name, value)| Assignment {
            name: name.into(),
            value: value.into(),
            origin: Origin::Set,
        });
        let broker = BrokerConfig::new(Settings::new(assignments).unwrap(), "test").unwrap();
        let mut config = broker.cluster.unwrap();
        config.peer_listen.port = 0;
        Cluster::new(&config, 1, dir.path()).unwrap()
    }

    #[tokio::test]
    async fn accepted_connection_detects_a_lost_peer_but_allows_a_slow_one() {
        let cluster = unjoined_node();
        let (sender, served) = std::sync::mpsc::channel::<TcpStream>();
        let handler: PeerHandler = Box::new(move |stream, _| sender.send(stream).unwrap());
        assert!(cluster.services.handler.set(handler).is_ok());
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut peer = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        peer.write_all(b"*").unwrap();
        let (socket, _) = listener.accept().unwrap();
        cluster.accept_forwarded(PeerSocket::new(socket)).unwrap();

        let stream = served.try_recv().unwrap();
        assert!(sockopt::socket_keepalive(&stream).unwrap());
        assert_eq!(sockopt::tcp_keepidle(&stream).unwrap(), Duration::from_secs(5));
        #[cfg(all(target_os = "linux", not(weir_portable)))]
        assert_eq!(sockopt::tcp_user_timeout(&stream).unwrap(), 0);
        cluster.end();
    }

    #[test]
    fn table_change_round_trips() {
        let index = "city+age".parse::<model::Index>().unwrap();
        let spec = TableSpec {
            keys: "string/int".parse().unwrap(),
            indexes: vec![index.clone(), "email:unique".parse().unwrap()],
            ..TableSpec::of(Values::Json)
        };
        let settings = vec![("write.caching".to_owned(), "true".to_owned())];
        for change in [
            Definition::Define(spec),
            Definition::Alter(settings),
            Definition::DropIndex(index),
        ] {
            let sent = serde_json::to_vec(&TableChange::of(&change)).unwrap();
            let read: TableChange = serde_json::from_slice(&sent).unwrap();
            assert_eq!(format!("{:?}", read.into_definition().unwrap()), format!("{change:?}"));
        }
    }
}
