use std::sync::atomic::{AtomicUsize, Ordering};

use http_body_util::BodyExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;

/// A server that answers `GET /ok`, and closes the connection after any other request. Counts its connections.
struct Server {
    address: std::net::SocketAddr,
    connections: Arc<AtomicUsize>,
}

impl Server {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, connections) = (listener.local_addr().unwrap(), Arc::new(AtomicUsize::new(0)));
        let counter = connections.clone();
        tokio::spawn(async move {
            while let Ok((mut socket, _)) = listener.accept().await {
                counter.fetch_add(1, Ordering::Relaxed);
                tokio::spawn(async move {
                    let mut request = [0; 1024];
                    while socket.read(&mut request).await.is_ok_and(|read| read > 0) && request.starts_with(b"GET /ok")
                    {
                        let response = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";
                        socket.write_all(response).await.unwrap();
                    }
                });
            }
        });
        Server { address, connections }
    }

    async fn get(&self, pool: &Pool<u8>, path: &str) -> Result<Bytes, SendError> {
        let connect = || async {
            let stream = Stream::Plain(TcpStream::connect(self.address).await.unwrap());
            Connection::open(0, stream, &Builder::new(), std::future::pending()).await
        };
        let request = |_| async { Ok(Request::get(path).body(Bytes::new()).unwrap()) };
        let sent = pool.send(|_| true, connect, request, None).await;
        let body = sent.map_err(|(error, _)| error)?.0.into_body();
        let body = body.collect().await.unwrap().to_bytes();
        while pool.0.lock().is_empty() {
            tokio::task::yield_now().await;
        }
        Ok(body)
    }
}

#[tokio::test]
async fn connections_are_reused_and_a_request_that_was_sent_is_not_repeated() {
    let (server, pool) = (Server::start().await, Pool::default());
    for _ in 0..3 {
        assert_eq!(server.get(&pool, "/ok").await.unwrap(), "ok");
    }
    assert!(server.get(&pool, "/close").await.unwrap_err().was_sent);
    assert_eq!(server.connections.load(Ordering::Relaxed), 1);
    assert_eq!(server.get(&pool, "/ok").await.unwrap(), "ok");
}

#[tokio::test]
async fn a_request_on_a_closed_connection_was_not_sent() {
    let server = Server::start().await;
    let stream = Stream::Plain(TcpStream::connect(server.address).await.unwrap());
    let mut connection = Connection::open(0, stream, &Builder::new(), async {}).await.unwrap();
    while !connection.sender.is_closed() {
        tokio::task::yield_now().await;
    }
    assert!(!connection.send(Request::default()).await.unwrap_err().was_sent);
}
