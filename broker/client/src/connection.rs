//! One connection to a broker. Requests are pipelined, and responses are matched by correlation id.
//!
//! Invariant: at most [`MAX_IN_FLIGHT`] requests are in flight. A response that exceeds [`MAX_ANSWER_BYTES`] or has an
//! unknown correlation id closes the connection and fails all pending requests.

mod authentication;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::api_versions_response::ApiVersionsResponse;
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes, VersionRange};
use parking_lot::Mutex;
use security::client::Stream;
use security::sasl;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::sync::{Semaphore, oneshot};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::address::in_words;
use super::cluster::hung::{HUNG_REASON, Watchdog};
use super::error::{ClientError, check_code};
use super::str_bytes;
use super::versions::{Versions, client_range};

/// Maximum size of a response.
pub const MAX_ANSWER_BYTES: usize = 256 << 20;
/// Maximum in-flight requests per connection. Further requests wait.
const MAX_IN_FLIGHT: usize = 32;
/// Maximum allocation for a response before its bytes arrive.
const MAX_PREALLOCATED_BYTES: usize = 256 << 10;
/// After a write error, how long to wait for the reader task to find a more specific error.
const READER_ERROR_WAIT: Duration = Duration::from_millis(100);
const UNSUPPORTED_VERSION: i16 = crate::ErrorCode::UNSUPPORTED_VERSION.0;

/// A connection with negotiated API versions.
#[derive(Debug)]
pub struct Connection {
    pub(crate) opened: std::time::Instant,
    peer: String,
    client_id: StrBytes,
    timeout: Duration,
    versions: Versions,
    sasl: Option<sasl::Client>,
    writer: tokio::sync::Mutex<Writer>,
    pending: Arc<Mutex<PendingRequests>>,
    next_correlation: AtomicI32,
    in_flight: Semaphore,
    reader: JoinHandle<()>,
    watchdog: Option<Watchdog>,
}

#[derive(Debug)]
struct Writer {
    stream: WriteHalf<Stream>,
    /// After this time, the connection re-authenticates before its next request.
    reauth_at: Option<Instant>,
}

/// Requests that await a response, by correlation id.
#[derive(Debug, Default)]
struct PendingRequests {
    /// Why the connection was closed.
    close_reason: Option<String>,
    senders: BTreeMap<i32, oneshot::Sender<Bytes>>,
}

/// Closes the connection if a request is cancelled in mid-frame, because the broker would read the next request as the
/// rest of that frame.
struct PartialFrameGuard<'a> {
    pending: &'a Mutex<PendingRequests>,
    length: usize,
    unwritten: &'a [u8],
}

impl Drop for PartialFrameGuard<'_> {
    fn drop(&mut self) {
        if (1..self.length).contains(&self.unwritten.len()) {
            self.pending.lock().close("a request was only partly sent".to_owned());
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

impl Connection {
    /// Negotiates API versions over a connected stream, and authenticates if `sasl` is set.
    pub async fn open(
        stream: Stream,
        sasl: Option<sasl::Client>,
        peer: String,
        client_id: &str,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        let (reader, stream) = tokio::io::split(stream);
        let writer = Writer {
            stream,
            reauth_at: None,
        };
        let pending = Arc::new(Mutex::new(PendingRequests::default()));
        let mut connection = Connection {
            opened: std::time::Instant::now(),
            peer,
            client_id: str_bytes(client_id),
            timeout,
            versions: Versions::default(),
            sasl,
            writer: tokio::sync::Mutex::new(writer),
            pending: pending.clone(),
            next_correlation: AtomicI32::new(0),
            in_flight: Semaphore::new(MAX_IN_FLIGHT),
            reader: tokio::spawn(read_responses(reader, pending)),
            watchdog: None,
        };
        connection.versions = connection.negotiate_versions().await?;
        let logging_in = async { connection.authenticate(&mut *connection.writer.lock().await).await };
        match tokio::time::timeout(timeout, logging_in).await {
            Ok(logged_in) => logged_in.map(|()| connection),
            Err(_) => Err(connection.close_on_timeout(ApiKey::SaslAuthenticate as i16, timeout)),
        }
    }

    pub(crate) fn with_watchdog(mut self, watchdog: Option<Watchdog>) -> Self {
        self.watchdog = watchdog;
        self
    }

    /// The broker's address, for messages.
    pub fn peer(&self) -> &str {
        &self.peer
    }

    pub fn is_closed(&self) -> bool {
        self.pending.lock().close_reason.is_some()
    }

    /// The versions of an API that the broker supports.
    pub fn serves(&self, key: ApiKey) -> Option<VersionRange> {
        self.versions.broker_range(key as i16)
    }

    /// The version that [`Connection::call`] uses.
    pub fn version<R: Request>(&self) -> Result<i16, ClientError> {
        self.versions.negotiate::<R>().ok_or_else(|| ClientError::Unsupported {
            broker: self.peer.clone(),
            api: api_name(R::KEY),
            theirs: match self.versions.broker_range(R::KEY) {
                Some(range) => format!("{} to {}", range.min, range.max),
                None => "none".to_owned(),
            },
            ours: format!("{} to {}", client_range::<R>().min, client_range::<R>().max),
        })
    }

    /// Sends a request and waits for its response.
    pub async fn call<R: Request>(&self, request: &R) -> Result<R::Response, ClientError> {
        self.call_within(request, Duration::ZERO).await
    }

    /// Like [`Connection::call`], for a long poll: extends the timeout by `max_wait`.
    pub async fn call_within<R: Request>(&self, request: &R, max_wait: Duration) -> Result<R::Response, ClientError> {
        let version = self.version::<R>()?;
        let mut response = self.exchange(request, version, max_wait).await?;
        self.decode::<R::Response>(&mut response, R::KEY, version)
    }

    /// Sends a request that has no response: Produce with `acks=0`.
    pub async fn send<R: Request>(&self, request: &R) -> Result<(), ClientError> {
        let (frame, _) = self.encode_frame(request, self.version::<R>()?)?;
        let written = tokio::time::timeout(self.timeout, self.write(&frame)).await;
        written.map_err(|_| self.close_on_timeout(R::KEY, self.timeout))?
    }

    async fn negotiate_versions(&self) -> Result<Versions, ClientError> {
        let mut response = self.exchange(&api_versions_request(), 3, Duration::ZERO).await?;
        // An older broker responds with UNSUPPORTED_VERSION in the version 0 format (KIP-511).
        let is_old = response.get(4..6) == Some(&UNSUPPORTED_VERSION.to_be_bytes());
        if is_old {
            response = self.exchange(&ApiVersionsRequest::default(), 0, Duration::ZERO).await?;
        }
        let version = if is_old { 0 } else { 3 };
        let response = self.decode::<ApiVersionsResponse>(&mut response, ApiKey::ApiVersions as i16, version)?;
        check_code(response.error_code, format_args!("versions of {}", self.peer))?;
        Ok(Versions::new(&response.api_keys))
    }

    async fn exchange<R: Request>(&self, request: &R, version: i16, max_wait: Duration) -> Result<Bytes, ClientError> {
        let permit = self.in_flight.acquire().await;
        let _permit = permit.map_err(|_| self.connection_lost("closed by the client".to_owned()))?;
        let (frame, correlation) = self.encode_frame(request, version)?;
        let receiver = self.register_request(correlation)?;
        let limit = self.timeout + max_wait;
        let result = tokio::time::timeout(limit, async {
            self.write(&frame).await?;
            receiver.await.map_err(|_| self.closed_error())
        });
        let hung = async {
            self.watchdog.as_ref()?.wait_until_hung(max_wait).await;
            self.pending.lock().close(HUNG_REASON.to_owned());
            Some(self.closed_error())
        };
        tokio::select! {
            biased;
            result = result => result.map_err(|_| self.close_on_timeout(R::KEY, limit))?,
            Some(lost) = hung => Err(lost),
        }
    }

    /// Registers a correlation id and returns the receiver for its response.
    fn register_request(&self, correlation: i32) -> Result<oneshot::Receiver<Bytes>, ClientError> {
        let mut pending = self.pending.lock();
        if let Some(reason) = &pending.close_reason {
            return Err(self.connection_lost(reason.clone()));
        }
        let (sender, receiver) = oneshot::channel();
        pending.senders.insert(correlation, sender);
        Ok(receiver)
    }

    fn closed_error(&self) -> ClientError {
        let reason = self.pending.lock().close_reason.clone();
        self.connection_lost(reason.unwrap_or_else(|| "closed by the client".to_owned()))
    }

    /// Closes the connection, because a partly written request would corrupt the stream.
    fn close_on_timeout(&self, key: i16, limit: Duration) -> ClientError {
        self.pending.lock().close("a response timed out".to_owned());
        ClientError::TimedOut {
            broker: self.peer.clone(),
            api: api_name(key),
            seconds: limit.as_secs(),
        }
    }

    fn encode_frame<R: Request>(&self, request: &R, version: i16) -> Result<(BytesMut, i32), ClientError> {
        let correlation = self.next_correlation.fetch_add(1, Ordering::Relaxed);
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(correlation)
            .with_client_id(Some(self.client_id.clone()));
        let mut frame = BytesMut::new();
        frame.put_i32(0);
        header
            .encode(&mut frame, R::header_version(version))
            .and_then(|()| request.encode(&mut frame, version))
            .map_err(|error| self.protocol_error(format!("cannot encode {} v{version}: {error}", api_name(R::KEY))))?;
        let length = i32::try_from(frame.len() - 4)
            .map_err(|_| self.protocol_error("cannot send a request larger than 2 GiB".to_owned()))?;
        frame[..4].copy_from_slice(&length.to_be_bytes());
        Ok((frame, correlation))
    }

    async fn write(&self, frame: &[u8]) -> Result<(), ClientError> {
        let mut writer = self.writer.lock().await;
        if writer.reauth_at.is_some_and(|due| due <= Instant::now()) {
            Box::pin(self.authenticate(&mut writer)).await?;
        }
        self.write_frame(&mut writer, frame).await
    }

    async fn write_frame(&self, Writer { stream, .. }: &mut Writer, frame: &[u8]) -> Result<(), ClientError> {
        let mut write = PartialFrameGuard {
            pending: &self.pending,
            length: frame.len(),
            unwritten: frame,
        };
        let writing = async {
            stream.write_all_buf(&mut write.unwritten).await?;
            stream.flush().await
        };
        let Err(error) = writing.await else { return Ok(()) };
        // The reader's error, such as a rejected certificate, is more useful than "broken pipe".
        let _ = tokio::time::timeout(READER_ERROR_WAIT, async {
            while !self.is_closed() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        })
        .await;
        self.pending.lock().close(in_words(&error));
        Err(self.closed_error())
    }

    fn decode<T: Decodable + HeaderVersion>(
        &self,
        response: &mut Bytes,
        key: i16,
        version: i16,
    ) -> Result<T, ClientError> {
        let header = ResponseHeader::decode(response, T::header_version(version));
        header.map_err(|error| self.malformed_response_error(key, version, &error))?;
        validation::check_response(key, version, response)
            .map_err(|error| self.malformed_response_error(key, version, &error))?;
        T::decode(response, version).map_err(|error| self.malformed_response_error(key, version, &error))
    }

    fn malformed_response_error(&self, key: i16, version: i16, error: &dyn std::fmt::Display) -> ClientError {
        let api = api_name(key);
        self.protocol_error(format!("malformed response to {api} v{version}: {error}"))
    }

    fn connection_lost(&self, reason: String) -> ClientError {
        ClientError::Lost {
            broker: self.peer.clone(),
            reason,
        }
    }

    fn protocol_error(&self, reason: String) -> ClientError {
        ClientError::Protocol {
            broker: self.peer.clone(),
            reason,
        }
    }
}

impl PendingRequests {
    /// Fails all pending requests by dropping their senders. Keeps the first reason.
    fn close(&mut self, reason: String) {
        self.close_reason.get_or_insert(reason);
        self.senders.clear();
    }
}

async fn read_responses(mut reader: ReadHalf<Stream>, pending: Arc<Mutex<PendingRequests>>) {
    let reason = loop {
        match read_response(&mut reader).await {
            Ok(response) => {
                let correlation = response.as_ref().get_i32();
                let Some(sender) = pending.lock().senders.remove(&correlation) else {
                    break format!("response with unexpected correlation id {correlation}");
                };
                // The caller may have been cancelled.
                let _ = sender.send(response);
            }
            Err(reason) => break reason,
        }
    };
    pending.lock().close(reason);
}

/// Reads one response frame and strips its length prefix.
async fn read_response(reader: &mut ReadHalf<Stream>) -> Result<Bytes, String> {
    let length = reader.read_i32().await.map_err(|error| match error.kind() {
        std::io::ErrorKind::UnexpectedEof => "closed by the broker".to_owned(),
        _ => in_words(&error),
    })?;
    let length = usize::try_from(length)
        .ok()
        .filter(|length| (4..=MAX_ANSWER_BYTES).contains(length))
        .ok_or_else(|| describe_bad_length(length))?;
    let mut response = BytesMut::with_capacity(length.min(MAX_PREALLOCATED_BYTES));
    while response.len() < length {
        let left = (length - response.len()) as u64;
        let read = (&mut *reader).take(left).read_buf(&mut response).await;
        if read.map_err(|error| in_words(&error))? == 0 {
            return Err("closed by the broker in the middle of a response".to_owned());
        }
    }
    Ok(response.freeze())
}

/// Guesses the peer's protocol from four bytes that are not a valid response length.
fn describe_bad_length(prefix: i32) -> String {
    match prefix.to_be_bytes() {
        // A TLS alert or handshake record, followed by the major version.
        [0x15 | 0x16, 3, ..] => "the listener uses TLS: set security.protocol to SSL or SASL_SSL".to_owned(),
        [b'H', b'T', b'T', b'P'] => "it is an HTTP server".to_owned(),
        _ => {
            format!("invalid response size {prefix} (expected 4 to {MAX_ANSWER_BYTES} bytes): is this a Kafka broker?")
        }
    }
}

/// Kafka's name of an API.
pub(super) fn api_name(key: i16) -> String {
    match ApiKey::try_from(key) {
        Ok(key) => format!("{key:?}"),
        Err(_) => format!("API {key}"),
    }
}

/// Builds an ApiVersions request with this client's name and version. These fields require request version 3.
pub(super) fn api_versions_request() -> ApiVersionsRequest {
    ApiVersionsRequest::default()
        .with_client_software_name(StrBytes::from_static_str("weir"))
        .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")))
}

#[cfg(test)]
mod tests {
    use super::describe_bad_length;

    #[test]
    fn identifies_tls_and_http_peers() {
        let describe = |begin: [u8; 4]| describe_bad_length(i32::from_be_bytes(begin));
        assert!(describe([0x15, 3, 3, 0]).contains("TLS"));
        assert!(describe(*b"HTTP").contains("HTTP"));
        assert!(describe(*b"SSH-").contains("is this a Kafka broker?"));
    }
}
