//! RPC between the view runtimes of two nodes.
//!
//! It uses [client connections](super::client_forwarding) that start with [`MAGIC`]. Each carries one request at a
//! time, because requests wait for records and responses are large. Both are framed as `length u32 | bytes`.
//! The sending side is in [`pool`](super::pool).

use std::io;
use std::net::TcpStream;
use std::sync::Arc;

use bytes::Bytes;
use tables::Task;
use tokio::io::AsyncWriteExt;
use tokio::runtime::Handle;

use super::rpc::{MAX_FRAME_BYTES, accept, encode_frame, read_frame};
use super::{Cluster, Session};

/// The first byte of a view RPC connection.
pub(super) const MAGIC: u8 = 0xF3;

pub(super) type Handler = Arc<dyn Fn(Bytes) -> Task<Bytes> + Send + Sync>;

impl Cluster {
    /// Serves other nodes' view requests with `handler`, on the current runtime.
    pub fn serve_views(&self, handler: impl Fn(Bytes) -> Task<Bytes> + Send + Sync + 'static) {
        _ = self.services.views.set((Handle::current(), Arc::new(handler)));
    }

    /// Serves a connection whose [`MAGIC`] byte is still unread.
    pub(super) fn accept_view_rpc(&self, socket: TcpStream, session: Option<Session>) -> io::Result<()> {
        let started = self.services.views.get().cloned();
        let (runtime, handler) = started.ok_or_else(|| io::Error::other("the node does not serve views yet"))?;
        runtime.spawn(async move {
            if let Err(error) = respond(socket, session, handler).await {
                tracing::debug!(%error, "view RPC connection closed");
            }
        });
        Ok(())
    }
}

async fn respond(socket: TcpStream, session: Option<Session>, handler: Handler) -> io::Result<()> {
    let mut stream = accept(socket, session).await?;
    loop {
        let response = handler(read_frame(&mut stream, MAX_FRAME_BYTES).await?).await;
        stream.write_all(&encode_frame(&response)?).await?;
        stream.flush().await?;
    }
}
