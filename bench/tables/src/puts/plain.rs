//! Puts over HTTP and the Redis protocol.

use std::io::Write;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::measure::Result;

/// The table for HTTP puts.
pub const TOPIC: &str = "puts";

#[derive(Clone, Copy)]
pub enum Protocol {
    Http,
    Redis,
}

/// A connection with at most one request in flight.
pub struct Plain {
    stream: TcpStream,
    protocol: Protocol,
    request: Vec<u8>,
    answer: Vec<u8>,
}

impl Plain {
    pub async fn connect(address: &str, protocol: Protocol) -> Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Plain {
            stream,
            protocol,
            request: Vec::new(),
            answer: Vec::new(),
        })
    }

    pub async fn put(&mut self, key: &str, value: &[u8]) -> Result<()> {
        self.request.clear();
        let (length, request) = (value.len(), &mut self.request);
        match self.protocol {
            Protocol::Http => {
                write!(
                    request,
                    "PUT /kv/{TOPIC}/{key} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}\r\n\r\n"
                )?;
                request.extend_from_slice(value);
            }
            Protocol::Redis => {
                write!(request, "*3\r\n$3\r\nSET\r\n${}\r\n{key}\r\n${length}\r\n", key.len())?;
                request.extend_from_slice(value);
                request.extend_from_slice(b"\r\n");
            }
        }
        self.stream.write_all(&self.request).await?;
        self.answer.clear();
        while !self.protocol.is_complete_response(&self.answer) {
            if self.stream.read_buf(&mut self.answer).await? == 0 {
                return Err("the server has closed the connection".into());
            }
        }
        match self.answer.starts_with(self.protocol.success_prefix()) {
            true => Ok(()),
            false => Err(String::from_utf8_lossy(&self.answer).into()),
        }
    }
}

impl Protocol {
    /// The prefix of a successful response.
    fn success_prefix(self) -> &'static [u8] {
        match self {
            Protocol::Http => b"HTTP/1.1 2",
            Protocol::Redis => b"+OK\r\n",
        }
    }

    fn is_complete_response(self, answer: &[u8]) -> bool {
        match self {
            Protocol::Redis => answer.ends_with(b"\r\n"),
            Protocol::Http => {
                let Some(end) = answer.windows(4).position(|end| end == b"\r\n\r\n") else {
                    return false;
                };
                let head = String::from_utf8_lossy(&answer[..end]).to_ascii_lowercase();
                let length = head.lines().find_map(|line| line.strip_prefix("content-length:"));
                answer.len() >= end + 4 + length.map_or(0, |length| length.trim().parse().unwrap_or(0))
            }
        }
    }
}
