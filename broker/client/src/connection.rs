//! One connection to a broker: requests are written as they come, answers are matched by their number.
//!
//! Invariant: at most [`MAX_IN_FLIGHT`] requests are under way; an answer longer than [`MAX_ANSWER_BYTES`], or to nothing
//! that was asked, ends the connection, and all that wait on it are told why.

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
use super::cluster::hung::{HUNG, Watchdog};
use super::error::{ClientError, check_code};
use super::reader::DecodeError;
use super::text;
use super::versions::{Versions, ours};
use crate::schema;

/// The longest answer that is read, in bytes.
pub const MAX_ANSWER_BYTES: usize = 256 << 20;
/// Requests without an answer on one connection, at most; others wait.
const MAX_IN_FLIGHT: usize = 32;
/// What is reserved for an answer before its bytes are there.
const FIRST_READ_BYTES: usize = 256 << 10;
/// So long the reader is waited for when nothing can be written any more.
const LAST_WORDS_WITHIN: Duration = Duration::from_millis(100);
const UNSUPPORTED_VERSION: i16 = 35;

/// A connection on which versions were agreed.
#[derive(Debug)]
pub struct Connection {
    peer: String,
    client_id: StrBytes,
    timeout: Duration,
    versions: Versions,
    sasl: Option<sasl::Client>,
    writer: tokio::sync::Mutex<Writer>,
    waiting: Arc<Mutex<Waiting>>,
    next_correlation: AtomicI32,
    in_flight: Semaphore,
    reader: JoinHandle<()>,
    watchdog: Option<Watchdog>,
}

#[derive(Debug)]
struct Writer {
    stream: WriteHalf<Stream>,
    /// From when on it logs in again before it asks anything.
    login_due: Option<Instant>,
}

/// Who waits for which answer.
#[derive(Debug, Default)]
struct Waiting {
    /// Why there will be no more answers.
    closed: Option<String>,
    answers: BTreeMap<i32, oneshot::Sender<Bytes>>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

impl Connection {
    /// Agrees on versions over a stream that is connected, and logs in if there is something to do that with.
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
            login_due: None,
        };
        let waiting = Arc::new(Mutex::new(Waiting::default()));
        let mut connection = Connection {
            peer,
            client_id: text(client_id),
            timeout,
            versions: Versions::default(),
            sasl,
            writer: tokio::sync::Mutex::new(writer),
            waiting: waiting.clone(),
            next_correlation: AtomicI32::new(0),
            in_flight: Semaphore::new(MAX_IN_FLIGHT),
            reader: tokio::spawn(read_answers(reader, waiting)),
            watchdog: None,
        };
        connection.versions = connection.ask_versions().await?;
        let logging_in = async { connection.log_in(&mut *connection.writer.lock().await).await };
        match tokio::time::timeout(timeout, logging_in).await {
            Ok(logged_in) => logged_in.map(|()| connection),
            Err(_) => Err(connection.too_late(ApiKey::SaslAuthenticate as i16, timeout)),
        }
    }

    pub(crate) fn watched_by(mut self, watchdog: Option<Watchdog>) -> Self {
        self.watchdog = watchdog;
        self
    }

    /// The broker's address, for messages.
    pub fn peer(&self) -> &str {
        &self.peer
    }

    /// Whether no more answers will come.
    pub fn is_closed(&self) -> bool {
        self.waiting.lock().closed.is_some()
    }

    /// The versions that the broker serves of an API.
    pub fn serves(&self, key: ApiKey) -> Option<VersionRange> {
        self.versions.theirs(key as i16)
    }

    /// The version that [`Connection::call`] will speak.
    pub fn version<R: Request>(&self) -> Result<i16, ClientError> {
        self.versions.common::<R>().ok_or_else(|| ClientError::Unsupported {
            broker: self.peer.clone(),
            api: api_name(R::KEY),
            theirs: match self.versions.theirs(R::KEY) {
                Some(range) => format!("{} to {}", range.min, range.max),
                None => "none".to_owned(),
            },
            ours: format!("{} to {}", ours::<R>().min, ours::<R>().max),
        })
    }

    /// Sends a request and waits for its answer.
    pub async fn call<R: Request>(&self, request: &R) -> Result<R::Response, ClientError> {
        self.call_within(request, Duration::ZERO).await
    }

    /// As [`Connection::call`], for a request that the broker may hold back for so long.
    pub async fn call_within<R: Request>(&self, request: &R, held: Duration) -> Result<R::Response, ClientError> {
        let version = self.version::<R>()?;
        let mut answer = self.exchange(request, version, held).await?;
        self.decode::<R::Response>(&mut answer, R::KEY, version)
    }

    /// As [`Connection::call`], at a version that the codec may lack and whose request is that of its newest. `read` gets the answer's body.
    pub(crate) async fn call_and_read<R: Request, T>(
        &self,
        request: &R,
        version: i16,
        read: impl FnOnce(&mut Bytes) -> Result<T, DecodeError>,
    ) -> Result<T, ClientError> {
        let mut answer = self.exchange(request, version, Duration::ZERO).await?;
        self.check_answer::<R::Response>(&mut answer, R::KEY, version)?;
        read(&mut answer).map_err(|problem| self.malformed(R::KEY, version, &problem))
    }

    /// Sends a request that has no answer: Produce with acks 0.
    pub async fn send<R: Request>(&self, request: &R) -> Result<(), ClientError> {
        let (frame, _) = self.frame(request, self.version::<R>()?)?;
        let written = tokio::time::timeout(self.timeout, self.write(&frame)).await;
        written.map_err(|_| self.too_late(R::KEY, self.timeout))?
    }

    async fn ask_versions(&self) -> Result<Versions, ClientError> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str("weir"))
            .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
        let mut answer = self.exchange(&request, 3, Duration::ZERO).await?;
        // An older broker answers at version 0 whatever it was asked, and says so first (KIP-511).
        let is_old = answer.get(4..6) == Some(&UNSUPPORTED_VERSION.to_be_bytes());
        if is_old {
            answer = self.exchange(&ApiVersionsRequest::default(), 0, Duration::ZERO).await?;
        }
        let version = if is_old { 0 } else { 3 };
        let answer = self.decode::<ApiVersionsResponse>(&mut answer, ApiKey::ApiVersions as i16, version)?;
        check_code(answer.error_code, || format!("versions of {}", self.peer))?;
        Ok(Versions::new(&answer.api_keys))
    }

    async fn exchange<R: Request>(&self, request: &R, version: i16, held: Duration) -> Result<Bytes, ClientError> {
        let permit = self.in_flight.acquire().await;
        let _permit = permit.map_err(|_| self.lost("closed by the client".to_owned()))?;
        let (frame, correlation) = self.frame(request, version)?;
        let receiver = self.expect(correlation)?;
        let limit = self.timeout + held;
        let answered = tokio::time::timeout(limit, async {
            self.write(&frame).await?;
            receiver.await.map_err(|_| self.why_closed())
        });
        let hung = async {
            self.watchdog.as_ref()?.hung(held).await;
            self.waiting.lock().close(HUNG.to_owned());
            Some(self.why_closed())
        };
        tokio::select! {
            biased;
            answered = answered => answered.map_err(|_| self.too_late(R::KEY, limit))?,
            Some(lost) = hung => Err(lost),
        }
    }

    /// Where the answer of this number will come.
    fn expect(&self, correlation: i32) -> Result<oneshot::Receiver<Bytes>, ClientError> {
        let mut waiting = self.waiting.lock();
        if let Some(reason) = &waiting.closed {
            return Err(self.lost(reason.clone()));
        }
        let (sender, receiver) = oneshot::channel();
        waiting.answers.insert(correlation, sender);
        Ok(receiver)
    }

    fn why_closed(&self) -> ClientError {
        let reason = self.waiting.lock().closed.clone();
        self.lost(reason.unwrap_or_else(|| "closed by the client".to_owned()))
    }

    /// Ends the connection: part of a request may be written, and nothing more can be said behind it.
    fn too_late(&self, key: i16, limit: Duration) -> ClientError {
        self.waiting.lock().close("a response timed out".to_owned());
        ClientError::TimedOut {
            broker: self.peer.clone(),
            api: api_name(key),
            seconds: limit.as_secs(),
        }
    }

    fn frame<R: Request>(&self, request: &R, version: i16) -> Result<(BytesMut, i32), ClientError> {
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
            .and_then(|()| request.encode(&mut frame, version.min(R::VERSIONS.max)))
            .map_err(|problem| self.protocol(format!("cannot encode {} v{version}: {problem}", api_name(R::KEY))))?;
        let length = i32::try_from(frame.len() - 4)
            .map_err(|_| self.protocol("cannot send a request larger than 2 GiB".to_owned()))?;
        frame[..4].copy_from_slice(&length.to_be_bytes());
        Ok((frame, correlation))
    }

    async fn write(&self, frame: &[u8]) -> Result<(), ClientError> {
        let mut writer = self.writer.lock().await;
        if writer.login_due.is_some_and(|due| due <= Instant::now()) {
            Box::pin(self.log_in(&mut writer)).await?;
        }
        self.put(&mut writer, frame).await
    }

    async fn put(&self, Writer { stream, .. }: &mut Writer, frame: &[u8]) -> Result<(), ClientError> {
        let writing = async {
            stream.write_all(frame).await?;
            stream.flush().await
        };
        let Err(problem) = writing.await else { return Ok(()) };
        // What the reader finds says more than a broken pipe: why a certificate is refused, for one.
        let _ = tokio::time::timeout(LAST_WORDS_WITHIN, async {
            while !self.is_closed() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        })
        .await;
        self.waiting.lock().close(in_words(&problem));
        Err(self.why_closed())
    }

    fn decode<T: Decodable + HeaderVersion>(
        &self,
        answer: &mut Bytes,
        key: i16,
        version: i16,
    ) -> Result<T, ClientError> {
        self.check_answer::<T>(answer, key, version)?;
        T::decode(answer, version).map_err(|problem| self.malformed(key, version, &problem))
    }

    /// Takes the header off an answer, and looks whether the rest is what it claims.
    fn check_answer<T: HeaderVersion>(&self, answer: &mut Bytes, key: i16, version: i16) -> Result<(), ClientError> {
        let header = ResponseHeader::decode(answer, T::header_version(version));
        header.map_err(|problem| self.malformed(key, version, &problem))?;
        schema::check_response(key, version, answer).map_err(|problem| self.malformed(key, version, &problem))
    }

    fn malformed(&self, key: i16, version: i16, problem: &dyn std::fmt::Display) -> ClientError {
        let api = api_name(key);
        self.protocol(format!("malformed response to {api} v{version}: {problem}"))
    }

    fn lost(&self, reason: String) -> ClientError {
        ClientError::Lost {
            broker: self.peer.clone(),
            reason,
        }
    }

    fn protocol(&self, reason: String) -> ClientError {
        ClientError::Protocol {
            broker: self.peer.clone(),
            reason,
        }
    }
}

impl Waiting {
    /// Tells all that wait, by dropping their senders. The first reason stays.
    fn close(&mut self, reason: String) {
        self.closed.get_or_insert(reason);
        self.answers.clear();
    }
}

async fn read_answers(mut reader: ReadHalf<Stream>, waiting: Arc<Mutex<Waiting>>) {
    let reason = loop {
        match read_answer(&mut reader).await {
            Ok(answer) => {
                let correlation = answer.as_ref().get_i32();
                let Some(sender) = waiting.lock().answers.remove(&correlation) else {
                    break format!("response with unexpected correlation id {correlation}");
                };
                // Who asked may have given up.
                let _ = sender.send(answer);
            }
            Err(reason) => break reason,
        }
    };
    waiting.lock().close(reason);
}

/// One answer, from its correlation id on.
async fn read_answer(reader: &mut ReadHalf<Stream>) -> Result<Bytes, String> {
    let length = reader.read_i32().await.map_err(|problem| match problem.kind() {
        std::io::ErrorKind::UnexpectedEof => "closed by the broker".to_owned(),
        _ => in_words(&problem),
    })?;
    let length = usize::try_from(length)
        .ok()
        .filter(|length| (4..=MAX_ANSWER_BYTES).contains(length))
        .ok_or_else(|| not_kafka(length))?;
    let mut answer = BytesMut::with_capacity(length.min(FIRST_READ_BYTES));
    while answer.len() < length {
        let left = (length - answer.len()) as u64;
        let read = (&mut *reader).take(left).read_buf(&mut answer).await;
        if read.map_err(|problem| in_words(&problem))? == 0 {
            return Err("closed by the broker in the middle of a response".to_owned());
        }
    }
    Ok(answer.freeze())
}

/// What speaks there, by its first four bytes, which are no length of an answer.
fn not_kafka(begin: i32) -> String {
    match begin.to_be_bytes() {
        // An alert or a handshake, and the version.
        [0x15 | 0x16, 3, ..] => "the listener uses TLS: set security.protocol to SSL or SASL_SSL".to_owned(),
        [b'H', b'T', b'T', b'P'] => "it is an HTTP server".to_owned(),
        _ => format!("invalid response size {begin} (expected 4 to {MAX_ANSWER_BYTES} bytes): is this a Kafka broker?"),
    }
}

/// Kafka's name of an API.
pub(super) fn api_name(key: i16) -> String {
    match ApiKey::try_from(key) {
        Ok(key) => format!("{key:?}"),
        Err(_) if key == crate::streams::STREAMS_GROUP_DESCRIBE => "StreamsGroupDescribe".to_owned(),
        Err(_) => format!("API {key}"),
    }
}

#[cfg(test)]
mod tests {
    use super::not_kafka;

    #[test]
    fn what_is_no_broker_is_named() {
        let said = |begin: [u8; 4]| not_kafka(i32::from_be_bytes(begin));
        assert!(said([0x15, 3, 3, 0]).contains("TLS"));
        assert!(said(*b"HTTP").contains("HTTP"));
        assert!(said(*b"SSH-").contains("is this a Kafka broker?"));
    }
}
