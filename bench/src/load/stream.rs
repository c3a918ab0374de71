//! A socket that never blocks, with TLS or without.

use std::io::{self, BufReader, ErrorKind, IoSlice, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

use rustls::{ClientConfig, ClientConnection};
use security::Properties;
use security::tls::{TlsError, client_config, server_name};

use super::Problem;

/// Bytes that one read of an encrypted socket takes. rustls by itself would ask for each record.
const READ: usize = 256 << 10;

/// Whom an encrypted connection trusts.
#[derive(Debug, Clone)]
pub(super) struct Tls(Arc<ClientConfig>);

impl Tls {
    /// Those who signed the certificates in this PEM file.
    pub(super) fn trusting(file: &Path) -> Result<Self, TlsError> {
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
                Stream::Encrypted(BufReader::with_capacity(READ, socket), Box::new(session))
            }
        };
        stream.socket().set_nonblocking(true)?;
        Ok(stream)
    }

    /// What is waited for.
    pub(super) fn socket(&self) -> &TcpStream {
        match self {
            Stream::Plain(socket) => socket,
            Stream::Encrypted(socket, _) => socket.get_ref(),
        }
    }

    /// Whether bytes that were taken wait for room in the socket.
    pub(super) fn has_unsent(&self) -> bool {
        matches!(self, Stream::Encrypted(_, session) if session.wants_write())
    }

    /// Sends those, as far as there is room.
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

    /// Takes some of the bytes.
    pub(super) fn write(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let taken = match self {
            Stream::Plain(socket) => return socket.write_vectored(slices),
            Stream::Encrypted(_, session) if session.wants_write() => return Err(ErrorKind::WouldBlock.into()),
            Stream::Encrypted(_, session) => session.writer().write_vectored(slices)?,
        };
        self.send_unsent()?;
        Ok(taken)
    }

    /// Gives less than fits only when nothing is left that a poll of the socket would miss.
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
