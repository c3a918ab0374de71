//! Unauthenticated clients that hold handshakes open, consume CPU or guess passwords.

use std::io;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use kafka_protocol::messages::ApiKey;
use rand::Rng;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::{ClientConfig, ClientConnection, RootCertStore};

use super::Target;
use crate::raw::{frame, text};

const CONNECTIONS_PER_THREAD: usize = 200;

/// A TLS ClientHello, which costs the broker a signature.
static CLIENT_HELLO: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()));
    let builder = builder
        .with_safe_default_protocol_versions()
        .expect("the provider supports the default versions");
    let config = builder
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();
    let name = "localhost".try_into().expect("the server name is valid");
    let mut client = ClientConnection::new(Arc::new(config), name).expect("the client configuration is valid");
    let mut hello = Vec::new();
    client.write_tls(&mut hello).expect("writing to a Vec succeeds");
    hello
});

/// Opens many connections, sends `bytes` on each without blocking, and holds them open briefly.
fn send_and_hold(target: &Target<'_>, bytes: &[u8]) -> io::Result<()> {
    let mut kept = Vec::new();
    while kept.len() < CONNECTIONS_PER_THREAD && target.is_running() {
        let mut client = target.open()?;
        client.send_nonblocking(bytes);
        kept.push(client);
    }
    std::thread::sleep(Duration::from_millis(300));
    Ok(())
}

pub(super) fn silent(target: &Target<'_>) -> io::Result<()> {
    send_and_hold(target, b"")
}

pub(super) fn hellos(target: &Target<'_>) -> io::Result<()> {
    let mut client = target.open()?;
    client.send(&CLIENT_HELLO)?;
    client.read_a_byte();
    Ok(())
}

/// Sends most of a ClientHello of the maximum size.
pub(super) fn incomplete_hellos(target: &Target<'_>) -> io::Result<()> {
    let mut records = [&[0x16, 3, 1, 0x3e, 0][..], &[0; 0x3e00]].concat().repeat(4);
    records[5..9].copy_from_slice(&[1, 0, 0xff, 0]);
    send_and_hold(target, &records)
}

/// Sends a ClientHello with four bytes randomized.
pub(super) fn corrupt_hellos(target: &Target<'_>) -> io::Result<()> {
    let mut hello = CLIENT_HELLO.clone();
    let at = target.next_id() as usize % (hello.len() - 4);
    rand::rng().fill_bytes(&mut hello[at..at + 4]);
    let mut client = target.open()?;
    client.send(&hello)?;
    client.read_a_byte();
    Ok(())
}

/// Sends a SASL frame of the maximum size, except for its last byte.
pub(super) fn incomplete_logins(target: &Target<'_>) -> io::Result<()> {
    let mut half = vec![0; 4 + (512 << 10) - 1];
    half[..4].copy_from_slice(&(512_u32 << 10).to_be_bytes());
    send_and_hold(
        target,
        &[frame(ApiKey::SaslHandshake, 1, &text("PLAIN")), half].concat(),
    )
}

pub(super) fn wrong_sasl_passwords(target: &Target<'_>) -> io::Result<()> {
    let guess = format!("\0admin\0guess-{}", target.next_id());
    let guess = [&(guess.len() as u32).to_be_bytes(), guess.as_bytes()].concat();
    let handshake = frame(ApiKey::SaslHandshake, 1, &text("PLAIN"));
    send_and_hold(
        target,
        &[handshake, frame(ApiKey::SaslAuthenticate, 1, &guess)].concat(),
    )
}

pub(super) fn wrong_gateway_passwords(target: &Target<'_>) -> io::Result<()> {
    let guess = match target.next_id() % 2 {
        0 => "*3\r\n$4\r\nAUTH\r\n$5\r\nadmin\r\n$5\r\nguess\r\n",
        _ => "GET /kv/t/k HTTP/1.1\r\nHost: weir\r\nAuthorization: Basic YWRtaW46Z3Vlc3M=\r\n\r\n",
    };
    send_and_hold(target, guess.repeat(100).as_bytes())
}
