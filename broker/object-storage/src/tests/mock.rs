//! A mock object store on loopback, which serves one HTTP request per connection.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinHandle;

use crate::{Location, Options};

/// Neither limit is reached unless a test hangs.
pub(super) const LENIENT: Options = Options {
    retry_for: Duration::from_secs(60),
    stall_timeout: Duration::from_secs(60),
};
const CHUNK_DELAY: Duration = Duration::from_millis(20);

#[derive(Debug, Clone)]
pub(super) struct Request {
    /// Method, path and query.
    pub(super) line: String,
    pub(super) headers: BTreeMap<String, String>,
    pub(super) body: Vec<u8>,
}

#[derive(Default)]
pub(super) struct Reply {
    pub(super) status: u16,
    pub(super) headers: Vec<(&'static str, String)>,
    pub(super) body: Vec<u8>,
    /// If set, the request and response bodies are transferred in delayed chunks of this size.
    pub(super) chunk_size: Option<usize>,
    pub(super) fault: Option<Fault>,
}

pub(super) enum Fault {
    /// Reads no body and sends nothing.
    Hang,
    Close,
    CloseAfter(usize),
    HangAfter(usize),
}

pub(super) struct Mock {
    pub(super) url: String,
    requests: Arc<Mutex<Vec<Request>>>,
    server: JoinHandle<()>,
}

impl Mock {
    /// `handler` gets the request's sequence number and the request without its body.
    pub(super) fn start(handler: impl Fn(usize, &Request) -> Reply + Send + Sync + 'static) -> Self {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(128 << 10).unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let listener = socket.listen(128).unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (requests, handler) = (Arc::<Mutex<_>>::default(), Arc::new(handler));
        let log = requests.clone();
        let server = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (log, handler) = (log.clone(), handler.clone());
                tokio::spawn(async move { serve(stream, &log, &*handler).await });
            }
        });
        Mock { url, requests, server }
    }

    pub(super) fn s3(&self, options: Options) -> Location {
        let keys = [("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "secret")];
        open(
            "s3://b/p",
            options,
            &[keys[0], keys[1], ("AWS_ENDPOINT_URL", &self.url)],
        )
    }

    pub(super) fn requests(&self) -> Vec<Request> {
        self.requests.lock().clone()
    }

    pub(super) fn lines(&self) -> Vec<String> {
        self.requests.lock().iter().map(|it| it.line.clone()).collect()
    }

    /// A header's value in each request; empty where it is absent.
    pub(super) fn header(&self, name: &str) -> Vec<String> {
        self.requests
            .lock()
            .iter()
            .map(|it| it.header(name).to_owned())
            .collect()
    }

    /// Closes the listener, so that new connections are refused.
    pub(super) async fn stop(&mut self) {
        self.server.abort();
        let _ = (&mut self.server).await;
    }
}

pub(super) fn open(name: &str, options: Options, variables: &[(&str, &str)]) -> Location {
    Location::open_with(
        name,
        options,
        variables.iter().map(|&(name, value)| (name.into(), value.into())),
    )
    .unwrap()
}

impl Request {
    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }
}

impl Reply {
    pub(super) fn new(status: u16, body: impl Into<Vec<u8>>) -> Self {
        Reply {
            status,
            body: body.into(),
            ..Reply::default()
        }
    }

    pub(super) fn ok() -> Self {
        Reply::new(200, "").with("etag", "\"1\"")
    }

    pub(super) fn error(status: u16, code: &str) -> Self {
        Reply::new(status, format!("<Error><Code>{code}</Code></Error>"))
    }

    /// Responds with the requested range of an object.
    pub(super) fn object(request: &Request, bytes: &[u8], etag: &str) -> Self {
        let reply = match request
            .header("range")
            .strip_prefix("bytes=")
            .and_then(|it| it.split_once('-'))
        {
            None => Reply::new(200, bytes),
            Some((first, last)) => Reply::new(206, &bytes[first.parse().unwrap()..=last.parse().unwrap()])
                .with("content-range", format!("bytes {first}-{last}/{}", bytes.len())),
        };
        reply.with("etag", etag)
    }

    pub(super) fn with(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    pub(super) fn failing(self, fault: Fault) -> Self {
        let fault = Some(fault);
        Reply { fault, ..self }
    }

    pub(super) fn in_slow_chunks(self, bytes: usize) -> Self {
        let chunk_size = Some(bytes);
        Reply { chunk_size, ..self }
    }
}

async fn serve(
    stream: TcpStream,
    log: &Mutex<Vec<Request>>,
    handler: &(dyn Fn(usize, &Request) -> Reply + Sync),
) -> std::io::Result<()> {
    stream.set_nodelay(true)?;
    let (mut stream, mut head) = (BufReader::new(stream), String::new());
    while !head.ends_with("\r\n\r\n") {
        if stream.read_line(&mut head).await? == 0 {
            return Ok(());
        }
    }
    let headers = head.lines().filter_map(|it| it.split_once(": "));
    let request = Request {
        line: head.split(" HTTP/").next().unwrap().to_owned(),
        headers: headers
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect(),
        body: Vec::new(),
    };
    let number = log.lock().len();
    let reply = handler(number, &request);
    let mut body = vec![0; request.header("content-length").parse().unwrap_or(0)];
    log.lock().push(request);
    let end = match reply.fault {
        Some(Fault::Hang) => std::future::pending().await,
        Some(Fault::Close) => return Ok(()),
        Some(Fault::CloseAfter(bytes) | Fault::HangAfter(bytes)) => bytes,
        None => reply.body.len(),
    };
    let (piece, pace) = reply
        .chunk_size
        .map_or((usize::MAX, Duration::ZERO), |it| (it, CHUNK_DELAY));
    for piece in body.chunks_mut(piece) {
        stream.read_exact(piece).await?;
        tokio::time::sleep(pace).await;
    }
    log.lock()[number].body = body;
    let mut head = format!(
        "HTTP/1.1 {} X\r\nconnection: close\r\ncontent-length: {}\r\n",
        reply.status,
        reply.body.len()
    );
    head.extend(reply.headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")));
    stream.write_all(format!("{head}\r\n").as_bytes()).await?;
    for piece in reply.body[..end].chunks(piece) {
        stream.write_all(piece).await?;
        tokio::time::sleep(pace).await;
    }
    if let Some(Fault::HangAfter(_)) = reply.fault {
        std::future::pending::<()>().await;
    }
    Ok(())
}
