//! Errors of the PostgreSQL protocol: malformed messages and revoked logins.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::LIMITS;
use super::client::{Client, Observed};
use super::memory::Memory;
use sql::Engine;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

pub(super) fn message(letter: u8, body: &[u8]) -> Vec<u8> {
    [&[letter], &(body.len() as u32 + 4).to_be_bytes()[..], body].concat()
}

/// Runs a session, and returns the type bytes of the responses after startup, with the SQLSTATE in place of each error.
async fn run_session(engine: &Engine, input: &[u8]) -> String {
    let (mut output, source) = (Vec::new(), Arc::new(Memory::default()));
    let stream = tokio::io::join(input, &mut output);
    sql::postgres::serve(engine, stream, source, &[], None).await;
    let (mut rest, mut letters) = (&output[..], String::new());
    while let [letter, a, b, c, d, ..] = *rest {
        let (message, after) = rest.split_at(1 + u32::from_be_bytes([a, b, c, d]) as usize);
        let mut fields = message[5..].split(|byte| *byte == 0);
        match fields.find_map(|field| field.strip_prefix(b"C")) {
            Some(code) if letter == b'E' => letters += &format!("({})", code.escape_ascii()),
            _ => letters.push(letter.into()),
        }
        rest = after;
    }
    letters.split_once('Z').unwrap().1.to_owned()
}

#[tokio::test]
async fn malformed_messages_are_errors() {
    let (engine, sync) = (Engine::new(LIMITS), message(b'S', b""));
    let parse = message(b'P', b"\0reset all\0\0\0");
    for (input, expected) in [
        (message(b'Q', b"set application_name = '\xff'\0"), "(22021)ZZ"),
        (message(b'Q', b"reset all"), "(08P01)"),
        (message(b'P', b"\0reset all\0\0\x09"), "(08P01)"),
        (message(b'P', b"\xff\0reset all\0\0\0"), "(22021)Z"),
        (
            [&parse[..], &message(b'B', b"\0\0\0\0\0\0\0\x01\0\x02")].concat(),
            "1(22023)Z",
        ),
        ([&parse[..], &message(b'D', b"X\0")].concat(), "1(08P01)Z"),
        (message(b'E', b"nothing\0\0\0\0\0"), "(34000)Z"),
        (message(b'F', b""), "(08P01)"),
        (b"Q\x7f\0\0\0".to_vec(), "(08P01)"),
    ] {
        let found = run_session(&engine, &[&input[..], &sync].concat()).await;
        assert_eq!(found, expected, "{}", input.escape_ascii());
    }
}

#[tokio::test]
async fn corrupted_messages_never_panic() {
    let engine = Engine::new(LIMITS);
    let valid = [
        message(b'P', b"s\0set time zone -7\0\0\x01\0\0\0\x17"),
        message(b'B', b"p\0s\0\0\x01\0\0\0\x01\0\0\0\x017\0\0"),
        message(b'D', b"Ss\0"),
        message(b'E', b"p\0\0\0\0\0"),
        message(b'C', b"Pp\0"),
        message(b'S', b""),
    ]
    .concat();
    assert_eq!(run_session(&engine, &valid).await, "12tnC3SZ");
    for at in 0..valid.len() {
        for byte in [0, 1, 4, 5, b'Q', 0x7f, 0x80, 0xff] {
            let mut changed = valid.clone();
            changed[at] = byte;
            run_session(&engine, &changed).await;
        }
    }
}

#[tokio::test]
async fn revoked_login_ends_the_session_at_a_query_or_a_suspended_portal() {
    let one_row = message(b'E', b"\0\0\0\0\x01");
    for next in [message(b'Q', b"select 1\0"), one_row.clone()] {
        let (engine, source) = (Arc::new(Engine::new(LIMITS)), Observed::new(Memory::default()));
        let mut client = Client::connect(&engine, &source).await;
        let start = [
            message(b'P', b"\0select * from generate_series(1, 3)\0\0\0"),
            message(b'B', &[0; 8]),
            one_row.clone(),
            message(b'H', b""),
        ];
        client.stream.write_all(&start.concat()).await.unwrap();
        for tag in *b"12Ds" {
            assert_eq!(client.message().await.0, tag);
        }
        source.is_revoked.store(true, Relaxed);
        client.stream.write_all(&next).await.unwrap();
        let (tag, error) = client.message().await;
        let error = String::from_utf8_lossy(&error);
        assert!(
            tag == b'E' && error.contains("FATAL") && error.contains("C28000"),
            "{error}"
        );
        assert!(client.stream.read_u8().await.is_err());
    }
}
