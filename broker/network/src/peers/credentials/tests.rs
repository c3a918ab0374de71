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
        life: Uuid::from_u128(node_id as u128),
        directory: Directory {
            id: Uuid::from_u128(7),
            epoch: 3,
        },
        cluster_id: "one".to_owned(),
        level: 1,
    }
}

/// A certificate that all who have this show, and trust.
fn certified() -> PeerTls {
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    PeerTls {
        listener: "CONTROLLER".to_owned(),
        properties: Properties::from_iter([
            ("ssl.keystore.key", made.signing_key.serialize_pem()),
            ("ssl.keystore.certificate.chain", made.cert.pem()),
            ("ssl.truststore.certificates", made.cert.pem()),
        ]),
        allows_plaintext: false,
    }
}

fn keys(secret: &str, tls: Option<&PeerTls>) -> Keys {
    rotating(secret, None, tls)
}

fn rotating(current: &str, accepted: Option<&str>, tls: Option<&PeerTls>) -> Keys {
    let (current, accepted) = (current.into(), accepted.map(Vec::from));
    Keys::new(Secrets { current, accepted }, tls).unwrap()
}

fn listen() -> (TcpListener, HostPort) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string().parse().unwrap();
    (listener, address)
}

/// Both ends, or what the dialler is told.
fn meet(dialling: &Keys, listening: &Keys) -> Result<(Wire, Wire), String> {
    let (listener, address) = listen();
    listener.set_nonblocking(true).unwrap();
    thread::scope(|scope| {
        let dialler = scope.spawn(|| dialling.dial(&address, &identity(1), Purpose::Call));
        let mut answered = None;
        while !dialler.is_finished() {
            let Ok((socket, _)) = listener.accept() else {
                thread::sleep(Duration::from_millis(1));
                continue;
            };
            socket.set_nonblocking(false).unwrap();
            let mut wire = Wire::new(socket);
            if let Ok(greeted) = listening.answer(&mut wire, &identity(2), true) {
                assert_eq!(greeted, (identity(1), Purpose::Call));
                answered = Some(wire);
            }
        }
        let dialled = dialler.join().unwrap();
        assert_eq!(dialled.is_ok(), answered.is_some());
        let (wire, peer) = dialled.map_err(|error| error.to_string())?;
        assert_eq!(peer, identity(2));
        Ok((wire, answered.unwrap()))
    })
}

/// The two ends of a connection with TLS.
pub(in crate::peers) fn encrypted() -> (Wire, Wire) {
    let keys = keys("the same", Some(&certified()));
    meet(&keys, &keys).unwrap()
}

#[test]
fn the_secret_is_needed_with_a_certificate_and_without() {
    for tls in [None, Some(&certified())] {
        let (wire, _) = meet(&keys("the same", tls), &keys("the same", tls)).unwrap();
        assert_eq!(wire.plain().is_none(), tls.is_some());
        let refusal = meet(&keys("guessed", tls), &keys("the same", tls)).unwrap_err();
        assert!(refusal.contains("does not know this cluster's secret"), "{refusal}");
    }
}

#[test]
fn nodes_meet_if_they_are_at_most_one_step_of_a_rotation_apart() {
    let steps = [("old", None), ("old", Some("new")), ("new", Some("old")), ("new", None)];
    for tls in [None, Some(&certified())] {
        let nodes = steps.map(|(current, accepted)| rotating(current, accepted, tls));
        for pair in nodes.windows(2) {
            meet(&pair[0], &pair[1]).unwrap();
            meet(&pair[1], &pair[0]).unwrap();
        }
        meet(&nodes[0], &nodes[3]).unwrap_err();
        meet(&nodes[3], &nodes[0]).unwrap_err();
        meet(&rotating("guessed", Some("again"), tls), &nodes[1]).unwrap_err();
    }
}

#[test]
fn the_secret_does_not_stand_for_a_certificate() {
    let (ours, mut theirs) = (certified(), certified());
    let trusted = "ssl.truststore.certificates";
    let both = [&ours, &theirs]
        .map(|it| it.properties.get(trusted).unwrap())
        .join("\n");
    theirs.properties.set(trusted, both);
    let (ours, theirs) = (keys("the same", Some(&ours)), keys("the same", Some(&theirs)));
    assert!(meet(&theirs, &ours).is_err());
    assert!(meet(&ours, &theirs).unwrap_err().contains("untrusted issuer"));
}

#[test]
fn plain_text_is_spoken_with_a_node_that_has_tls_only_while_that_is_allowed() {
    let mut tls = certified();
    let (plain, strict) = (keys("the same", None), keys("the same", Some(&tls)));
    tls.allows_plaintext = true;
    let moving = keys("the same", Some(&tls));
    let is_encrypted = |one, other| meet(one, other).map(|(wire, _)| wire.plain().is_none());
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
fn a_proof_is_worth_nothing_in_another_session() {
    let (keys, (listener, address)) = (keys("the same", Some(&certified())), listen());
    thread::scope(|scope| {
        let dialler = scope.spawn(|| keys.dial(&address, &identity(1), Purpose::Call).map(drop));
        // A proxy with a good certificate, which passes the greeting on and the answer back.
        let mut front = Wire::new(listener.accept().unwrap().0);
        front
            .encrypt(
                ServerConnection::new(keys.tls.as_ref().unwrap().config())
                    .unwrap()
                    .into(),
            )
            .unwrap();
        scope.spawn(|| {
            keys.answer(&mut Wire::new(listener.accept().unwrap().0), &identity(2), true)
                .unwrap_err()
        });
        let (mut back, mut bytes) = (keys.open(&|| super::connect(&address), &address).unwrap(), [0; 1024]);
        let mut pass = |from: &mut Wire, to: &mut Wire| {
            let length = from.read(&mut bytes).unwrap();
            to.write_all(&bytes[..length]).unwrap();
        };
        pass(&mut front, &mut back);
        pass(&mut back, &mut front);
        assert!(dialler.join().unwrap().unwrap_err().to_string().contains("secret"));
    });
}

#[test]
fn what_a_full_socket_does_not_take_at_once_comes_with_the_flush() {
    let (mut sending, receiving) = encrypted();
    let (mut sent, mut has_left) = (Vec::new(), true);
    while has_left {
        let bytes = [(sent.len() % 251) as u8; 40_001];
        let (taken, all) = sending.try_send(&bytes).unwrap();
        sent.extend_from_slice(&bytes[..taken]);
        has_left = all;
    }
    let sender = thread::spawn(move || sending.flush().unwrap());
    let mut received = Vec::new();
    receiving.read_ahead().read_to_end(&mut received).unwrap();
    sender.join().unwrap();
    assert!(received == sent);
}

#[tokio::test]
async fn tasks_go_on_where_threads_have_stopped() {
    let keys = keys("the same", Some(&certified()));
    let (mut dialled, mut answered) = meet(&keys, &keys).unwrap();
    dialled.write_all(b"early").unwrap();
    assert_eq!(answered.peek().unwrap(), Some(b'e'));
    let mut dialled = keys.for_task(dialled).await.unwrap();
    let (socket, session) = keys.hand_over(answered);
    socket.set_nonblocking(true).unwrap();
    let socket = tokio::net::TcpStream::from_std(socket).unwrap();
    let (mut answered, mut read) = (session.unwrap().over(socket).await.unwrap(), [0; 5]);
    answered.read_exact(&mut read).await.unwrap();
    answered.write_all(&read).await.unwrap();
    answered.flush().await.unwrap();
    drop(answered);
    let mut echo = String::new();
    dialled.read_to_string(&mut echo).await.unwrap();
    assert_eq!(echo, "early");
}
