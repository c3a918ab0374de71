//! RPC between the view runtimes of two nodes. Needs `weir.version` 2, as views do.
//!
//! It uses [client connections](super::client_forwarding) that start with [`MAGIC`]. Each carries one request at a
//! time, because requests wait for records and responses are large. Both are framed as `length u32 | bytes`.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;
use security::client::Stream;
use tables::Task;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::Handle;

use super::{Cluster, Session};

/// The first byte of a view RPC connection.
pub(super) const MAGIC: u8 = 0xF3;
/// More than the largest record.
const MAX_FRAME_BYTES: usize = 1 << 30;
/// Maximum idle connections per peer.
const MAX_IDLE: usize = 64;

type Handler = Arc<dyn Fn(Bytes) -> Task<Bytes> + Send + Sync>;

#[derive(Default)]
pub(super) struct ViewRpc {
    handler: OnceLock<(Handle, Handler)>,
    idle: Mutex<BTreeMap<i32, Vec<Stream>>>,
}

impl Cluster {
    /// Serves other nodes' view requests with `handler`, on the current runtime.
    pub fn serve_views(&self, handler: impl Fn(Bytes) -> Task<Bytes> + Send + Sync + 'static) {
        _ = self.services.views.handler.set((Handle::current(), Arc::new(handler)));
    }

    /// Sends a request to another node's handler. It may arrive twice. The caller sets the timeout.
    pub async fn ask_views(self: &Arc<Self>, node: i32, request: &[u8]) -> io::Result<Bytes> {
        let rpc = &self.services.views;
        let idle = rpc.idle.lock().get_mut(&node).and_then(Vec::pop);
        if let Some(stream) = idle {
            match rpc.exchange(node, stream, request).await {
                Ok(response) => return Ok(response),
                // The other node has restarted, so the other idle connections are closed too.
                Err(_) => rpc.close_idle(node),
            }
        }
        let mut stream = self.reach(node).await?;
        stream.write_u8(MAGIC).await?;
        rpc.exchange(node, stream, request).await
    }
}

impl ViewRpc {
    pub(super) fn close_idle(&self, node: i32) {
        self.idle.lock().remove(&node);
    }

    async fn exchange(&self, node: i32, mut stream: Stream, request: &[u8]) -> io::Result<Bytes> {
        write(&mut stream, request).await?;
        let response = read(&mut stream).await?;
        let mut idle = self.idle.lock();
        let idle = idle.entry(node).or_default();
        if idle.len() < MAX_IDLE {
            idle.push(stream);
        }
        Ok(response)
    }

    /// Serves a connection whose [`MAGIC`] byte is still unread.
    pub(super) fn serve(&self, socket: std::net::TcpStream, session: Option<Session>) -> io::Result<()> {
        let started = self.handler.get().cloned();
        let (runtime, handler) = started.ok_or_else(|| io::Error::other("the node does not serve views yet"))?;
        super::client_forwarding::enable_keepalive(&socket)?;
        socket.set_nonblocking(true)?;
        runtime.spawn(async move {
            let served = async {
                let socket = TcpStream::from_std(socket)?;
                match session {
                    Some(session) => respond(session.over(Stream::below(socket)).await?, handler).await,
                    None => respond(socket, handler).await,
                }
            };
            if let Err(error) = served.await {
                tracing::debug!(%error, "view RPC connection closed");
            }
        });
        Ok(())
    }
}

async fn respond(mut stream: impl AsyncRead + AsyncWrite + Unpin, handler: Handler) -> io::Result<()> {
    stream.read_u8().await?;
    loop {
        let response = handler(read(&mut stream).await?).await;
        write(&mut stream, &response).await?;
    }
}

async fn write(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    check_length(bytes.len())?;
    let frame = [&(bytes.len() as u32).to_be_bytes(), bytes].concat();
    stream.write_all(&frame).await?;
    stream.flush().await
}

async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Bytes> {
    let length = stream.read_u32().await?;
    check_length(length as usize)?;
    // Allocate as bytes arrive instead of trusting the declared length.
    let mut bytes = Vec::new();
    match stream.take(length.into()).read_to_end(&mut bytes).await? == length as usize {
        true => Ok(bytes.into()),
        false => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

fn check_length(length: usize) -> io::Result<()> {
    match length <= MAX_FRAME_BYTES {
        true => Ok(()),
        false => Err(io::Error::new(io::ErrorKind::InvalidData, "frame too large")),
    }
}
