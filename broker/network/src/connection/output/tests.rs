//! Output to a socket whose buffer is much smaller than the responses, so that most writes are partial.

use std::future::poll_fn;

use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::{TcpListener, TcpSocket};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use weir_metrics::Metrics;

use super::*;
use crate::connection::stream::ReadAhead;
use crate::connection::test_file::TestFile;

const FILE_BYTES: usize = 1 << 20;
const TAIL_START: usize = 300_000;

/// The two ends of a connection.
async fn connect(is_encrypted: bool) -> (Stream, Box<dyn AsyncRead + Unpin>) {
    let (listener, socket) = (
        TcpListener::bind("127.0.0.1:0").await.unwrap(),
        TcpSocket::new_v4().unwrap(),
    );
    socket.set_send_buffer_size(100_000).unwrap();
    let sending = socket.connect(listener.local_addr().unwrap()).await.unwrap();
    sending.set_nodelay(true).unwrap();
    let (receiving, _) = listener.accept().await.unwrap();
    if !is_encrypted {
        return (Stream::Plain(sending), Box::new(receiving));
    }
    let generated = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let key = PrivateKeyDer::Pkcs8(generated.signing_key.serialize_der().into());
    let server =
        ServerConfig::builder_with_provider(Arc::new(default_provider())).with_safe_default_protocol_versions();
    let server = server
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![generated.cert.der().clone()], key);
    let mut roots = RootCertStore::empty();
    roots.add(generated.cert.der().clone()).unwrap();
    let client =
        ClientConfig::builder_with_provider(Arc::new(default_provider())).with_safe_default_protocol_versions();
    let client = client.unwrap().with_root_certificates(roots).with_no_client_auth();
    let (sending, receiving) = tokio::join!(
        TlsAcceptor::from(Arc::new(server.unwrap())).accept(ReadAhead::new(sending)),
        TlsConnector::from(Arc::new(client)).connect(ServerName::try_from("localhost").unwrap(), receiving),
    );
    (Stream::from(sending.unwrap()), Box::new(receiving.unwrap()))
}

/// Queues ranges before, across and within the tail, and returns the bytes that must arrive.
fn queue_ranges(output: &mut Output, file: &Arc<TestFile>, content: &[u8]) -> Vec<u8> {
    let large = [
        TAIL_START + 1..FILE_BYTES,
        1..TAIL_START,
        TAIL_START - 7..FILE_BYTES - 1,
    ];
    let small = (0..MAX_IO_SLICES).map(|at| TAIL_START + at..TAIL_START + 2 * at + 1);
    let mut wanted = Vec::new();
    for (number, range) in large.into_iter().chain(small).enumerate() {
        let head = Bytes::from(number.to_string());
        wanted.extend_from_slice(&head);
        output.push_bytes(head);
        output.parts.push_back(Part::File {
            file: file.clone(),
            position: range.start as u64,
            len: range.len() as u64,
        });
        wanted.extend_from_slice(&content[range]);
    }
    wanted
}

#[tokio::test]
async fn ranges_arrive_unchanged_even_if_their_tail_is_written_meanwhile() {
    let content: Vec<u8> = (0..FILE_BYTES).map(|at| (at * 7 % 251) as u8).collect();
    let metrics = Metrics::default();
    let fault_in = FaultIn::new(1, metrics.limits.clone());
    for (is_encrypted, has_descriptor) in [(false, true), (false, false), (true, true)] {
        // After how many received bytes the tail is written.
        for written_after in [1, FILE_BYTES, usize::MAX] {
            let mut file = TestFile::with_tail(&content, TAIL_START);
            file.has_descriptor = has_descriptor;
            let (file, mut output) = (Arc::new(file), Output::default());
            let wanted = queue_ranges(&mut output, &file, &content);
            let ((mut stream, mut client), mut received) = (connect(is_encrypted).await, vec![0; wanted.len()]);
            let send = poll_fn(|cx| output.poll_write(&mut stream, &fault_in, &metrics.network, cx));
            let receive = async {
                let (before, after) = received.split_at_mut(written_after.min(wanted.len()));
                client.read_exact(before).await?;
                file.write_tail();
                client.read_exact(after).await
            };
            tokio::try_join!(send, receive).unwrap();
            assert!(received == wanted, "{is_encrypted}, {has_descriptor}, {written_after}");
            assert!(output.is_empty());
            assert_eq!(
                (output.buffered_bytes(), output.take_written()),
                (0, wanted.len() as u64)
            );
        }
    }
}
