//! A client's end of a connection, with TLS or without, that sends what it is told.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{
    MetadataRequest, RequestHeader, ResponseHeader, SaslAuthenticateRequest, SaslAuthenticateResponse,
    SaslHandshakeRequest,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

pub(crate) enum Wire {
    Plain(TcpStream),
    Encrypted(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl Wire {
    pub(crate) fn plain(address: &str) -> Self {
        Wire::Plain(socket(address))
    }

    /// `trusted` and `own` are PEM. The handshake comes with the first bytes.
    pub(super) fn encrypted(address: &str, trusted: &str, own: Option<&str>) -> Self {
        let certificate = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(certificate(trusted)).unwrap();
        let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()));
        let builder = builder
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
        let config = match own {
            Some(own) => {
                let key = PrivateKeyDer::from_pem_slice(own.as_bytes()).unwrap();
                builder.with_client_auth_cert(vec![certificate(own)], key).unwrap()
            }
            None => builder.with_no_client_auth(),
        };
        let tls = ClientConnection::new(Arc::new(config), "localhost".try_into().unwrap()).unwrap();
        Wire::Encrypted(Box::new(StreamOwned::new(tls, socket(address))))
    }

    /// The certificate that the broker shows.
    pub(super) fn shown(&mut self) -> CertificateDer<'static> {
        let Wire::Encrypted(stream) = self else {
            panic!("there is none")
        };
        stream.flush().unwrap();
        stream.conn.peer_certificates().unwrap()[0].clone()
    }

    /// Sends bytes behind their size, and reads the same.
    pub(super) fn exchange(&mut self, bytes: &[u8]) -> io::Result<Bytes> {
        self.write_all(&[&(bytes.len() as u32).to_be_bytes()[..], bytes].concat())?;
        self.frame()
    }

    pub(super) fn frame(&mut self) -> io::Result<Bytes> {
        let mut size = [0; 4];
        self.read_exact(&mut size)?;
        let mut frame = vec![0; u32::from_be_bytes(size) as usize];
        self.read_exact(&mut frame)?;
        Ok(frame.into())
    }

    pub(crate) fn ask<Q: Request>(&mut self, version: i16, request: &Q) -> io::Result<Q::Response> {
        self.write_all(&frame(version, request))?;
        self.answer::<Q>(version)
    }

    pub(super) fn answer<Q: Request>(&mut self, version: i16) -> io::Result<Q::Response> {
        let mut frame = self.frame()?;
        ResponseHeader::decode(&mut frame, Q::Response::header_version(version)).unwrap();
        let response = Q::Response::decode(&mut frame, version).unwrap();
        assert!(!frame.has_remaining());
        Ok(response)
    }

    /// Logs in by PLAIN.
    pub(super) fn log_in(&mut self, user: &str, password: &str) -> SaslAuthenticateResponse {
        assert_eq!(self.ask(1, &handshake("PLAIN")).unwrap().error_code, 0);
        self.ask(2, &plain(user, password)).unwrap()
    }

    /// Whether it is answered. Else the broker has closed the connection.
    pub(super) fn is_served(&mut self) -> bool {
        let answered = self.ask(12, &MetadataRequest::default());
        let is_silent = matches!(&answered, Err(error) if error.kind() == io::ErrorKind::WouldBlock);
        assert!(!is_silent, "it is neither answered nor closed");
        answered.is_ok()
    }
}

fn socket(address: &str) -> TcpStream {
    let socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    socket
}

/// A request as it goes over the wire.
pub(super) fn frame<Q: Request>(version: i16, request: &Q) -> Vec<u8> {
    let header = RequestHeader::default()
        .with_request_api_key(Q::KEY)
        .with_request_api_version(version);
    let mut bytes = BytesMut::new();
    header.encode(&mut bytes, Q::header_version(version)).unwrap();
    request.encode(&mut bytes, version).unwrap();
    let mut frame = Vec::new();
    frame.put_u32(bytes.len() as u32);
    frame.extend(bytes);
    frame
}

pub(super) fn handshake(mechanism: &'static str) -> SaslHandshakeRequest {
    SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str(mechanism))
}

pub(super) fn plain(user: &str, password: &str) -> SaslAuthenticateRequest {
    SaslAuthenticateRequest::default().with_auth_bytes(format!("\0{user}\0{password}").into())
}

impl Read for Wire {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Wire::Plain(socket) => socket.read(buffer),
            Wire::Encrypted(stream) => stream.read(buffer),
        }
    }
}

impl Write for Wire {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Wire::Plain(socket) => socket.write(bytes),
            Wire::Encrypted(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Wire::Plain(socket) => socket.flush(),
            Wire::Encrypted(stream) => stream.flush(),
        }
    }
}
