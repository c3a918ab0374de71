//! Limits on unauthenticated connections, which must not affect authenticated ones.

use std::io::{ErrorKind, Read, Write};

use super::wire::Conn;
use super::{SecuredBroker, eventually};

/// Waits until the broker closes the connection.
fn await_close(mut wire: Conn) {
    let end = wire.read_to_end(&mut Vec::new());
    assert!(!matches!(end, Err(error) if error.kind() == ErrorKind::WouldBlock));
}

#[test]
fn handshake_timeout_applies_to_every_protocol() {
    let broker = SecuredBroker::start(&["weir.handshake.timeout.ms=200"]);
    let begun: [(&str, &[u8]); 6] = [
        ("BOTH", b""),
        ("CERTS", b"\x16\x03\x01\x02\x00\x01"),
        ("LOGIN", b""),
        ("LOGIN", b"\0\0\x10\0\0\x11"),
        ("LOGIN", b"GET /kv/t/k HTTP/1.1\r\nHost: localhost\r\n\r\n"),
        ("LOGIN", b"*1\r\n$4\r\nPING\r\n"),
    ];
    let waiting = begun.map(|(listener, bytes)| {
        let mut wire = broker.plain(listener);
        wire.write_all(bytes).unwrap();
        wire
    });
    waiting.into_iter().for_each(await_close);
    let metrics = broker.weir.metrics();
    assert!(
        metrics.contains("{limit=\"weir.handshake.timeout.ms\"} 6\n"),
        "{metrics}"
    );
}

#[test]
fn limits_count_and_frame_size_of_unauthenticated_connections() {
    let broker = SecuredBroker::start(&["weir.max.handshakes=8", "weir.handshake.timeout.ms=600000"]);
    let mut alice = broker.plain("LOGIN");
    alice.log_in("alice", "alice-secret");
    for large in [&b"\0\x08\0\x01\0\0"[..], b"*2\r\n$4\r\nAUTH\r\n$100000\r\n"] {
        let mut wire = broker.plain("LOGIN");
        wire.write_all(large).unwrap();
        await_close(wire);
    }
    broker
        .await_log("frames are limited to 16384 bytes at this stage of authentication (sasl.server.max.receive.size)");

    let await_strangers = |count| {
        let line = format!("\nweir_handshakes {count}\n");
        eventually(|| broker.weir.metrics().contains(&line), || broker.weir.metrics());
    };
    await_strangers(0);
    let _flood: Vec<_> = (0..40).map(|_| broker.plain("BOTH")).collect();
    broker.await_log("(weir.max.handshakes)");
    await_strangers(8);
    assert!(alice.is_served());
}
