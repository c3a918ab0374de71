//! A broker killed under writers of all its doors: rows over HTTP, transactions over two tables, Redis' protocol, a Kafka producer.
//! What was answered is there, nothing is there twice or by half.
//!
//! `WEIR_TABLE_KILLS` says how often (8).

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::Duration;

use crash_tests::client::{Acks, Connection};
use crash_tests::ledger::Ledger;
use crash_tests::scene::Scene;
use crash_tests::summary::{from_env, say};
use rand::RngExt;
use storage::compression::Codec;
use storage::record_batch::BatchBuilder;

const TABLE: &str = "counts";
const OTHER: &str = "others";
const DOORS: [Door; 4] = [Door::Http, Door::Transaction, Door::Redis, Door::Kafka];

/// How somebody writes, which is also the key of his row.
#[derive(Debug, Clone, Copy)]
enum Door {
    Http,
    /// The row and its namesake in another table.
    Transaction,
    Redis,
    Kafka,
}

impl Door {
    fn key(self) -> String {
        format!("{self:?}")
    }

    fn open(self, address: SocketAddr) -> io::Result<Writer> {
        Ok(match self {
            Door::Http | Door::Transaction => Writer::Http(self, connect(address)?),
            Door::Redis => {
                let mut stream = connect(address)?;
                redis(&mut stream, &["SELECT", TABLE])?;
                Writer::Redis(stream)
            }
            Door::Kafka => Writer::Kafka(Box::new(Connection::open(address).map_err(io::Error::other)?)),
        })
    }
}

enum Writer {
    Http(Door, TcpStream),
    Redis(TcpStream),
    Kafka(Box<Connection>),
}

impl Writer {
    /// Writes a number into his row, and waits for the answer.
    fn write(&mut self, number: u64) -> io::Result<()> {
        let value = format!("{{\"n\":{number}}}");
        match self {
            Writer::Http(door @ Door::Transaction, stream) => {
                let put = |topic| format!(r#"{{"topic":"{topic}","key":"{}","put":{value}}}"#, door.key());
                let body = format!(r#"{{"writes":[{},{}]}}"#, put(TABLE), put(OTHER));
                http(stream, "POST /kv", &body).map(drop)
            }
            Writer::Http(door, stream) => http(stream, &format!("PUT /kv/{TABLE}/{}", door.key()), &value).map(drop),
            Writer::Redis(stream) => redis(stream, &["SET", &Door::Redis.key(), &value]),
            Writer::Kafka(connection) => {
                let mut batch = BatchBuilder::new(Codec::None);
                batch.push(
                    1_790_000_000_000,
                    Some(Door::Kafka.key().as_bytes()),
                    Some(value.as_bytes()),
                    &[],
                );
                let written = connection.produce(TABLE, 0, batch.build(), Acks::All);
                written.map(drop).map_err(io::Error::other)
            }
        }
    }
}

fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(Duration::from_secs(60)))?;
    Ok(stream)
}

/// The body of an answer, whose last line it is.
fn http(stream: &mut TcpStream, request: &str, body: &str) -> io::Result<String> {
    let length = body.len();
    let request = format!("{request} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}\r\n\r\n{body}");
    stream.write_all(request.as_bytes())?;
    let mut answer = Vec::new();
    while !answer.ends_with(b"}\n") && !answer.ends_with(b"}") {
        let mut piece = [0; 1024];
        match stream.read(&mut piece)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            length => answer.extend_from_slice(&piece[..length]),
        }
    }
    let answer = String::from_utf8_lossy(&answer).into_owned();
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    Ok(answer)
}

/// Has a command done that is answered with OK.
fn redis(stream: &mut TcpStream, words: &[&str]) -> io::Result<()> {
    let mut command = format!("*{}\r\n", words.len());
    words
        .iter()
        .for_each(|word| command += &format!("${}\r\n{word}\r\n", word.len()));
    stream.write_all(command.as_bytes())?;
    let mut answer = [0; 5];
    stream.read_exact(&mut answer)?;
    assert_eq!(&answer, b"+OK\r\n", "{}", String::from_utf8_lossy(&answer));
    Ok(())
}

/// Writes ever higher numbers until the broker is gone: the last one that was answered, and the last that was sent.
fn count(door: Door, address: SocketAddr, from: u64) -> (u64, u64) {
    let Ok(mut writer) = door.open(address) else {
        return (from, from);
    };
    for number in from + 1.. {
        if writer.write(number).is_err() {
            return (number - 1, number);
        }
    }
    unreachable!("numbers do not end")
}

fn row(address: SocketAddr, table: &str, door: Door) -> u64 {
    let answer = http(
        &mut connect(address).unwrap(),
        &format!("GET /kv/{table}/{}", door.key()),
        "",
    )
    .unwrap();
    let number = answer.rsplit_once("\"n\":").unwrap().1;
    number.trim_end().trim_end_matches('}').parse().unwrap()
}

#[test]
fn what_any_door_has_answered_is_there_after_kills() {
    let kills: u64 = from_env("WEIR_TABLE_KILLS", 8);
    let mut scene = Scene::new(None, &[], Ledger::default()).unwrap();
    let mut broker = scene.start().unwrap();
    for (table, door) in [TABLE, OTHER]
        .into_iter()
        .flat_map(|table| DOORS.map(|door| (table, door)))
    {
        let mut stream = connect(broker.address).unwrap();
        http(&mut stream, &format!("PUT /kv/{table}/{}", door.key()), r#"{"n":0}"#).unwrap();
    }
    let mut numbers = [0; DOORS.len()];
    for kill in 0..kills {
        let address = broker.address;
        let lasting = Duration::from_millis(rand::rng().random_range(20..400));
        let counted = thread::scope(|scope| {
            let writers: Vec<_> = DOORS
                .into_iter()
                .zip(numbers)
                .map(|(door, from)| scope.spawn(move || count(door, address, from)))
                .collect();
            thread::sleep(lasting);
            broker.kill();
            writers
                .into_iter()
                .map(|writer| writer.join().unwrap())
                .collect::<Vec<_>>()
        });
        broker = scene.start().unwrap();
        for ((door, number), (answered, sent)) in DOORS.into_iter().zip(&mut numbers).zip(counted) {
            *number = row(broker.address, TABLE, door);
            assert!(
                (answered..=sent).contains(number),
                "{door:?} has {number} after kill {kill}: {answered} was answered, {sent} sent\n{}",
                scene.keep()
            );
        }
        let other = row(broker.address, OTHER, Door::Transaction);
        assert_eq!(
            other,
            numbers[1],
            "half a transaction after kill {kill}\n{}",
            scene.keep()
        );
    }
    say(&format!("tables: {kills} kills, {numbers:?} writes of {DOORS:?}"));
    assert!(numbers.iter().all(|number| *number > 0), "{numbers:?}");
    broker.stop(&scene.options).unwrap();
}
