//! A raw Kafka client connection, with or without TLS.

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

pub(crate) enum Conn {
    Plain(TcpStream),
    Encrypted(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl Conn {
    pub(crate) fn plain(address: &str) -> Self {
        Conn::Plain(socket(address))
    }

    /// Connects with TLS. The handshake happens on first use.
    pub(super) fn encrypted(address: &str, ca_pem: &str, client_pem: Option<&str>) -> Self {
        let certificate = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(certificate(ca_pem)).unwrap();
        let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()));
        let builder = builder
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
        let config = match client_pem {
            Some(client_pem) => {
                let key = PrivateKeyDer::from_pem_slice(client_pem.as_bytes()).unwrap();
                builder
                    .with_client_auth_cert(vec![certificate(client_pem)], key)
                    .unwrap()
            }
            None => builder.with_no_client_auth(),
        };
        let tls = ClientConnection::new(Arc::new(config), "localhost".try_into().unwrap()).unwrap();
        Conn::Encrypted(Box::new(StreamOwned::new(tls, socket(address))))
    }

    pub(super) fn server_certificate(&mut self) -> CertificateDer<'static> {
        let Conn::Encrypted(stream) = self else {
            panic!("there is none")
        };
        stream.flush().unwrap();
        stream.conn.peer_certificates().unwrap()[0].clone()
    }

    /// Sends `bytes` as a size-prefixed frame and reads one frame back.
    pub(super) fn exchange(&mut self, bytes: &[u8]) -> io::Result<Bytes> {
        self.write_all(&[&(bytes.len() as u32).to_be_bytes()[..], bytes].concat())?;
        self.read_frame()
    }

    pub(super) fn read_frame(&mut self) -> io::Result<Bytes> {
        let mut size = [0; 4];
        self.read_exact(&mut size)?;
        let mut frame = vec![0; u32::from_be_bytes(size) as usize];
        self.read_exact(&mut frame)?;
        Ok(frame.into())
    }

    pub(crate) fn call<Q: Request>(&mut self, version: i16, request: &Q) -> io::Result<Q::Response> {
        self.write_all(&frame(version, request))?;
        self.response::<Q>(version)
    }

    pub(super) fn response<Q: Request>(&mut self, version: i16) -> io::Result<Q::Response> {
        let mut frame = self.read_frame()?;
        ResponseHeader::decode(&mut frame, Q::Response::header_version(version)).unwrap();
        let response = Q::Response::decode(&mut frame, version).unwrap();
        assert!(!frame.has_remaining());
        Ok(response)
    }

    /// Authenticates with SASL/PLAIN.
    pub(super) fn log_in(&mut self, user: &str, password: &str) -> SaslAuthenticateResponse {
        assert_eq!(self.call(1, &handshake("PLAIN")).unwrap().error_code, 0);
        self.call(2, &plain(user, password)).unwrap()
    }

    /// Returns `true` if a Metadata request gets a response, and `false` if the broker closes the connection.
    pub(super) fn is_served(&mut self) -> bool {
        let answered = self.call(12, &MetadataRequest::default());
        let is_silent = matches!(&answered, Err(error) if error.kind() == io::ErrorKind::WouldBlock);
        assert!(!is_silent, "no response and no disconnect");
        answered.is_ok()
    }
}

fn socket(address: &str) -> TcpStream {
    let socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    socket
}

/// Encodes a request with its header and size prefix.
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

impl Read for Conn {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Conn::Plain(socket) => socket.read(buffer),
            Conn::Encrypted(stream) => stream.read(buffer),
        }
    }
}

impl Write for Conn {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Conn::Plain(socket) => socket.write(bytes),
            Conn::Encrypted(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Conn::Plain(socket) => socket.flush(),
            Conn::Encrypted(stream) => stream.flush(),
        }
    }
}
