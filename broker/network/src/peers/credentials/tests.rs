use std::io::{Read, Write};
use std::net::TcpListener;
use std::thread;

use node::metadata::record::Directory;
use security::Properties;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use uuid::Uuid;

use super::*;

fn identity(node_id: i32) -> Identity {
    Identity {
        node_id,
        incarnation: Uuid::from_u128(node_id as u128),
        directory: Directory {
            id: Uuid::from_u128(7),
            epoch: 3,
        },
        cluster_id: "one".to_owned(),
    }
}

/// TLS settings that both present and trust a new self-signed certificate.
fn self_signed_tls() -> PeerTls {
    let generated = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    PeerTls {
        listener: "CONTROLLER".to_owned(),
        properties: Properties::from_iter([
            ("ssl.keystore.key", generated.signing_key.serialize_pem()),
            ("ssl.keystore.certificate.chain", generated.cert.pem()),
            ("ssl.truststore.certificates", generated.cert.pem()),
        ]),
        allows_plaintext: false,
    }
}

fn peer_auth(secret: &str, tls: Option<&PeerTls>) -> PeerAuth {
    with_secrets(secret, None, tls)
}

fn with_secrets(current: &str, accepted: Option<&str>, tls: Option<&PeerTls>) -> PeerAuth {
    let (current, accepted) = (current.into(), accepted.map(Vec::from));
    PeerAuth::new(Secrets { current, accepted }, tls).unwrap()
}

fn listen() -> (TcpListener, HostPort) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string().parse().unwrap();
    (listener, address)
}

/// Runs a handshake. Returns both ends, or the dialler's error.
fn connect_pair(dialling: &PeerAuth, listening: &PeerAuth) -> Result<(PeerSocket, PeerSocket), String> {
    let (listener, address) = listen();
    listener.set_nonblocking(true).unwrap();
    thread::scope(|scope| {
        let dialler = scope.spawn(|| dialling.dial(&address, &identity(1), Purpose::Call));
        let mut accepted = None;
        while !dialler.is_finished() {
            let Ok((socket, _)) = listener.accept() else {
                thread::sleep(Duration::from_millis(1));
                continue;
            };
            socket.set_nonblocking(false).unwrap();
            let mut wire = PeerSocket::new(socket);
            if let Ok(greeted) = listening.accept(&mut wire, &identity(2), true) {
                assert_eq!(greeted, (identity(1), Purpose::Call));
                accepted = Some(wire);
            }
        }
        let dialled = dialler.join().unwrap();
        assert_eq!(dialled.is_ok(), accepted.is_some());
        let (wire, peer) = dialled.map_err(|error| error.to_string())?;
        assert_eq!(peer, identity(2));
        Ok((wire, accepted.unwrap()))
    })
}

/// The two ends of a connection with TLS.
pub(in crate::peers) fn tls_pair() -> (PeerSocket, PeerSocket) {
    let keys = peer_auth("the same", Some(&self_signed_tls()));
    connect_pair(&keys, &keys).unwrap()
}

#[test]
fn secret_is_required_with_and_without_tls() {
    for tls in [None, Some(&self_signed_tls())] {
        let (wire, _) = connect_pair(&peer_auth("the same", tls), &peer_auth("the same", tls)).unwrap();
        assert_eq!(wire.plaintext_socket().is_none(), tls.is_some());
        let refusal = connect_pair(&peer_auth("guessed", tls), &peer_auth("the same", tls)).unwrap_err();
        assert!(refusal.contains("does not know this cluster's secret"), "{refusal}");
    }
}

#[test]
fn nodes_connect_across_adjacent_secret_rotation_steps() {
    let steps = [("old", None), ("old", Some("new")), ("new", Some("old")), ("new", None)];
    for tls in [None, Some(&self_signed_tls())] {
        let nodes = steps.map(|(current, accepted)| with_secrets(current, accepted, tls));
        for pair in nodes.windows(2) {
            connect_pair(&pair[0], &pair[1]).unwrap();
            connect_pair(&pair[1], &pair[0]).unwrap();
        }
        connect_pair(&nodes[0], &nodes[3]).unwrap_err();
        connect_pair(&nodes[3], &nodes[0]).unwrap_err();
        connect_pair(&with_secrets("guessed", Some("again"), tls), &nodes[1]).unwrap_err();
    }
}

#[test]
fn rejects_untrusted_certificate_despite_valid_secret() {
    let (ours, mut theirs) = (self_signed_tls(), self_signed_tls());
    let trusted = "ssl.truststore.certificates";
    let both = [&ours, &theirs]
        .map(|it| it.properties.get(trusted).unwrap())
        .join("\n");
    theirs.properties.set(trusted, both);
    let (ours, theirs) = (peer_auth("the same", Some(&ours)), peer_auth("the same", Some(&theirs)));
    assert!(connect_pair(&theirs, &ours).is_err());
    assert!(connect_pair(&ours, &theirs).unwrap_err().contains("untrusted issuer"));
}

#[test]
fn tls_node_accepts_plaintext_only_if_allowed() {
    let mut tls = self_signed_tls();
    let (plain, strict) = (peer_auth("the same", None), peer_auth("the same", Some(&tls)));
    tls.allows_plaintext = true;
    let moving = peer_auth("the same", Some(&tls));
    let is_encrypted = |one, other| connect_pair(one, other).map(|(wire, _)| wire.plaintext_socket().is_none());
    for (one, other, expected) in [
        (&plain, &moving, false),
        (&moving, &moving, true),
        (&moving, &strict, true),
    ] {
        assert_eq!(is_encrypted(one, other), Ok(expected));
        assert_eq!(is_encrypted(other, one), Ok(expected));
    }
    for refusal in [is_encrypted(&plain, &strict), is_encrypted(&strict, &plain)] {
        assert!(refusal.unwrap_err().contains("weir.peer.plaintext.allowed"));
    }
}

#[test]
fn channel_binding_rejects_man_in_the_middle() {
    let (keys, (listener, address)) = (peer_auth("the same", Some(&self_signed_tls())), listen());
    thread::scope(|scope| {
        let dialler = scope.spawn(|| keys.dial(&address, &identity(1), Purpose::Call).map(drop));
        // A proxy with a trusted certificate forwards the handshake messages.
        let mut front = PeerSocket::new(listener.accept().unwrap().0);
        front
            .start_tls(
                ServerConnection::new(keys.tls.as_ref().unwrap().config())
                    .unwrap()
                    .into(),
            )
            .unwrap();
        scope.spawn(|| {
            keys.accept(&mut PeerSocket::new(listener.accept().unwrap().0), &identity(2), true)
                .unwrap_err()
        });
        let (mut back, mut bytes) = (
            keys.open_transport(&|| super::connect(&address), &address).unwrap(),
            [0; 1024],
        );
        let mut pass = |from: &mut PeerSocket, to: &mut PeerSocket| {
            let length = from.read(&mut bytes).unwrap();
            to.write_all(&bytes[..length]).unwrap();
        };
        pass(&mut front, &mut back);
        pass(&mut back, &mut front);
        assert!(dialler.join().unwrap().unwrap_err().to_string().contains("secret"));
    });
}

#[test]
fn flush_sends_bytes_buffered_by_try_send() {
    let (mut sending, receiving) = tls_pair();
    let (mut sent, mut is_flushed) = (Vec::new(), true);
    while is_flushed {
        let bytes = [(sent.len() % 251) as u8; 40_001];
        let (taken, all) = sending.try_send(&bytes).unwrap();
        sent.extend_from_slice(&bytes[..taken]);
        is_flushed = all;
    }
    let sender = thread::spawn(move || sending.flush().unwrap());
    let mut received = Vec::new();
    receiving.read_ahead().read_to_end(&mut received).unwrap();
    sender.join().unwrap();
    assert!(received == sent);
}

#[tokio::test]
async fn tls_session_survives_switch_to_async() {
    let keys = peer_auth("the same", Some(&self_signed_tls()));
    let (mut dialled, mut accepted) = connect_pair(&keys, &keys).unwrap();
    dialled.write_all(b"early").unwrap();
    assert_eq!(accepted.peek().unwrap(), Some(b'e'));
    let mut dialled = keys.make_async(dialled).await.unwrap();
    let (socket, session) = keys.split_accepted_socket(accepted);
    socket.set_nonblocking(true).unwrap();
    let socket = tokio::net::TcpStream::from_std(socket).unwrap();
    let (mut accepted, mut read) = (session.unwrap().over(socket).await.unwrap(), [0; 5]);
    accepted.read_exact(&mut read).await.unwrap();
    accepted.write_all(&read).await.unwrap();
    accepted.flush().await.unwrap();
    drop(accepted);
    let mut echo = String::new();
    dialled.read_to_string(&mut echo).await.unwrap();
    assert_eq!(echo, "early");
}
