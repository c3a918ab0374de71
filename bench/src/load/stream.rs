//! A non-blocking socket, with or without TLS.

use std::io::{self, BufReader, ErrorKind, IoSlice, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

use rustls::{ClientConfig, ClientConnection};
use security::Properties;
use security::tls::{TlsError, client_config, server_name};

use super::Problem;

/// Read buffer size with TLS. Without a buffer, rustls would make a system call per TLS record.
const READ_BUFFER_BYTES: usize = 256 << 10;

/// A TLS client configuration.
#[derive(Debug, Clone)]
pub(super) struct Tls(Arc<ClientConfig>);

impl Tls {
    /// Trusts the CA certificates in this PEM file.
    pub(super) fn from_ca_file(file: &Path) -> Result<Self, TlsError> {
        let file = file.to_string_lossy();
        let properties = [("ssl.truststore.type", "PEM"), ("ssl.truststore.location", &*file)];
        client_config(&Properties::from_iter(properties)).map(Tls)
    }
}

/// A connected socket.
pub(super) enum Stream {
    Plain(TcpStream),
    Encrypted(BufReader<TcpStream>, Box<ClientConnection>),
}

impl Stream {
    /// Connects, and waits for the end of the handshake.
    pub(super) fn connect(server: &str, tls: Option<&Tls>) -> Result<Self, Problem> {
        let failed = |error| Problem::Connect(server.to_owned(), error);
        let mut socket = TcpStream::connect(server).map_err(failed)?;
        socket.set_nodelay(true)?;
        let stream = match tls {
            None => Stream::Plain(socket),
            Some(Tls(config)) => {
                let host = server.rsplit_once(':').map_or(server, |(host, _)| host);
                let mut session =
                    ClientConnection::new(config.clone(), server_name(host)?).map_err(io::Error::other)?;
                session.complete_io(&mut socket).map_err(failed)?;
                Stream::Encrypted(BufReader::with_capacity(READ_BUFFER_BYTES, socket), Box::new(session))
            }
        };
        stream.socket().set_nonblocking(true)?;
        Ok(stream)
    }

    /// The underlying socket, for polling.
    pub(super) fn socket(&self) -> &TcpStream {
        match self {
            Stream::Plain(socket) => socket,
            Stream::Encrypted(socket, _) => socket.get_ref(),
        }
    }

    /// Whether rustls has buffered bytes that the socket has not accepted yet.
    pub(super) fn has_unsent(&self) -> bool {
        matches!(self, Stream::Encrypted(_, session) if session.wants_write())
    }

    /// Flushes buffered TLS data until the socket would block.
    pub(super) fn send_unsent(&mut self) -> io::Result<()> {
        let Stream::Encrypted(socket, session) = self else {
            return Ok(());
        };
        while session.wants_write() {
            match session.write_tls(socket.get_mut()) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                written => written?,
            };
        }
        Ok(())
    }

    /// Returns the number of bytes accepted, which may be fewer than given.
    pub(super) fn write(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let taken = match self {
            Stream::Plain(socket) => return socket.write_vectored(slices),
            Stream::Encrypted(_, session) if session.wants_write() => return Err(ErrorKind::WouldBlock.into()),
            Stream::Encrypted(_, session) => session.writer().write_vectored(slices)?,
        };
        self.send_unsent()?;
        Ok(taken)
    }

    /// Reads available bytes. After a short read, no data is left in the TLS buffers, so the caller can safely poll the
    /// socket for more.
    pub(super) fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let (socket, session) = match self {
            Stream::Plain(socket) => return socket.read(buffer),
            Stream::Encrypted(socket, session) => (socket, session),
        };
        let mut filled = 0;
        while filled < buffer.len() {
            match session.reader().read(&mut buffer[filled..]) {
                Ok(0) => break,
                Ok(read) => filled += read,
                Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(error),
                Err(_) if filled > 0 && socket.buffer().is_empty() => break,
                Err(_) => {
                    session.read_tls(socket)?;
                    session.process_new_packets().map_err(io::Error::other)?;
                }
            }
        }
        Ok(filled)
    }
}
