//! Connections that send arbitrary bytes.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

use kafka_protocol::messages::ApiKey;
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, connect, socket_with};
use weir_fuzz::schema::put_varint;
use weir_wire::versions;

/// A short socket timeout, so that attacks stop promptly.
const TIMEOUT: Duration = Duration::from_millis(300);

/// Connects from 127.0.0.`from`.
pub fn connect_from(to: SocketAddr, from: u8) -> io::Result<TcpStream> {
    // Without CLOEXEC, brokers that other tests start meanwhile would inherit it.
    let socket = socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    bind(&socket, &SocketAddr::from((Ipv4Addr::new(127, 0, 0, from), 0)))?;
    connect(&socket, &to)?;
    let stream = TcpStream::from(socket);
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// A socket, and the bytes that a non-blocking send has not written yet.
#[derive(Debug)]
pub struct RawClient(TcpStream, Vec<u8>);

impl RawClient {
    /// Connects from 127.0.0.`from`. Good clients use 127.0.0.1.
    pub fn open(to: SocketAddr, from: u8) -> io::Result<Self> {
        let stream = connect_from(to, from)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        Ok(RawClient(stream, Vec::new()))
    }

    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all(bytes)
    }

    /// Writes what fits in the socket buffer: the remainder of the previous call if there is one, otherwise `bytes`.
    pub fn send_nonblocking(&mut self, bytes: &[u8]) {
        let left = std::mem::take(&mut self.1);
        let bytes = if left.is_empty() { bytes } else { &left };
        let _ = self.0.set_nonblocking(true);
        let sent = self.0.write(bytes).unwrap_or(0);
        let _ = self.0.set_nonblocking(false);
        self.1 = bytes[sent..].to_vec();
    }

    /// Reads one byte, if there is one.
    pub fn read_a_byte(&mut self) {
        let _ = self.0.set_nonblocking(true);
        let _ = self.0.read(&mut [0]);
        let _ = self.0.set_nonblocking(false);
    }

    pub fn request(&mut self, key: ApiKey, version: i16, body: &[u8]) -> io::Result<()> {
        self.send(&frame(key, version, body))
    }

    /// Sends a request by numeric API key, which the codec need not know.
    pub fn request_by_number(&mut self, key: i16, version: i16, body: &[u8]) -> io::Result<()> {
        self.send(&frame_by_number(key, version, body))
    }

    /// Reads one response and strips its size prefix.
    pub fn read_response(&mut self) -> io::Result<Vec<u8>> {
        let mut size = [0; 4];
        self.0.read_exact(&mut size)?;
        let mut answer = vec![0; u32::from_be_bytes(size).min(1 << 26) as usize];
        self.0.read_exact(&mut answer)?;
        Ok(answer)
    }
}

impl RawClient {
    /// Waits for one response for as long as `keep_waiting` returns true.
    pub fn await_response(&mut self, keep_waiting: impl Fn() -> bool) -> io::Result<Vec<u8>> {
        loop {
            match self.0.peek(&mut [0]) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(_) => return self.read_response(),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock && keep_waiting() => {}
                Err(error) => return Err(error),
            }
        }
    }
}

/// Encodes a request with its size prefix and header.
pub fn frame(key: ApiKey, version: i16, body: &[u8]) -> Vec<u8> {
    frame_by_number(key as i16, version, body)
}

fn frame_by_number(key: i16, version: i16, body: &[u8]) -> Vec<u8> {
    let mut frame = vec![0; 4];
    frame.extend(key.to_be_bytes());
    frame.extend(version.to_be_bytes());
    frame.extend(7_i32.to_be_bytes());
    frame.extend((-1_i16).to_be_bytes());
    if versions::by_key(key).is_some_and(|api| api.is_flexible(version)) {
        put_varint(&mut frame, 0);
    }
    frame.extend_from_slice(body);
    let size = (frame.len() - 4) as i32;
    frame[..4].copy_from_slice(&size.to_be_bytes());
    frame
}

/// Encodes a Kafka string with a two-byte length.
pub fn text(text: &str) -> Vec<u8> {
    [&(text.len() as i16).to_be_bytes()[..], text.as_bytes()].concat()
}

/// Encodes a Kafka array with a four-byte count.
pub fn array(elements: impl IntoIterator<Item = Vec<u8>>) -> Vec<u8> {
    let mut count = 0_i32;
    let mut bytes = vec![0; 4];
    for element in elements {
        bytes.extend(element);
        count += 1;
    }
    bytes[..4].copy_from_slice(&count.to_be_bytes());
    bytes
}
