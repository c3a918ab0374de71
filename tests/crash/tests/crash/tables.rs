//! Kills a broker while tables are written over HTTP, in two-table transactions, over Redis and by a Kafka producer.
//! Acknowledged writes must survive, and transactions must be atomic.
//!
//! `WEIR_TABLE_KILLS` sets the number of kills (default 8).

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::Duration;

use crash_tests::client::{Acks, Connection};
use crash_tests::fixture::Fixture;
use crash_tests::ledger::Ledger;
use crash_tests::summary::{from_env, print_status};
use rand::RngExt;
use storage::compression::Codec;
use storage::record_batch::BatchBuilder;

const TABLE: &str = "counts";
const OTHER_TABLE: &str = "others";
const WRITE_PATHS: [WritePath; 4] = [
    WritePath::Http,
    WritePath::Transaction,
    WritePath::Redis,
    WritePath::Kafka,
];

/// How a client writes. The variant's name is also the key of its row.
#[derive(Debug, Clone, Copy)]
enum WritePath {
    Http,
    /// Writes the same key in both tables.
    Transaction,
    Redis,
    Kafka,
}

impl WritePath {
    fn key(self) -> String {
        format!("{self:?}")
    }

    fn open(self, address: SocketAddr) -> io::Result<Writer> {
        Ok(match self {
            WritePath::Http | WritePath::Transaction => Writer::Http(self, connect(address)?),
            WritePath::Redis => {
                let mut stream = connect(address)?;
                redis(&mut stream, &["SELECT", TABLE])?;
                Writer::Redis(stream)
            }
            WritePath::Kafka => Writer::Kafka(Box::new(Connection::open(address).map_err(io::Error::other)?)),
        })
    }
}

enum Writer {
    Http(WritePath, TcpStream),
    Redis(TcpStream),
    Kafka(Box<Connection>),
}

impl Writer {
    /// Writes `number` to this writer's row and waits for the acknowledgement.
    fn write(&mut self, number: u64) -> io::Result<()> {
        let value = format!("{{\"n\":{number}}}");
        match self {
            Writer::Http(path @ WritePath::Transaction, stream) => {
                let put = |topic| format!(r#"{{"topic":"{topic}","key":"{}","put":{value}}}"#, path.key());
                let body = format!(r#"{{"writes":[{},{}]}}"#, put(TABLE), put(OTHER_TABLE));
                http(stream, "POST /kv", &body).map(drop)
            }
            Writer::Http(path, stream) => http(stream, &format!("PUT /kv/{TABLE}/{}", path.key()), &value).map(drop),
            Writer::Redis(stream) => redis(stream, &["SET", &WritePath::Redis.key(), &value]),
            Writer::Kafka(connection) => {
                let mut batch = BatchBuilder::new(Codec::None);
                batch.push(
                    1_790_000_000_000,
                    Some(WritePath::Kafka.key().as_bytes()),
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

/// Sends a request and returns the full response, which must have status 200 and a JSON body.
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

/// Runs a Redis command and expects `+OK`.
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

/// Writes increasing numbers until the broker dies. Returns the last acknowledged and the last sent.
fn write_until_killed(path: WritePath, address: SocketAddr, from: u64) -> (u64, u64) {
    let Ok(mut writer) = path.open(address) else {
        return (from, from);
    };
    for number in from + 1.. {
        if writer.write(number).is_err() {
            return (number - 1, number);
        }
    }
    unreachable!("the range is unbounded")
}

fn read_row(address: SocketAddr, table: &str, path: WritePath) -> u64 {
    let answer = http(
        &mut connect(address).unwrap(),
        &format!("GET /kv/{table}/{}", path.key()),
        "",
    )
    .unwrap();
    let number = answer.rsplit_once("\"n\":").unwrap().1;
    number.trim_end().trim_end_matches('}').parse().unwrap()
}

#[test]
fn acknowledged_table_writes_survive_kills_on_every_protocol() {
    let kills: u64 = from_env("WEIR_TABLE_KILLS", 8);
    let mut fixture = Fixture::new(None, &[], Ledger::default()).unwrap();
    let mut broker = fixture.start().unwrap();
    for (table, path) in [TABLE, OTHER_TABLE]
        .into_iter()
        .flat_map(|table| WRITE_PATHS.map(|path| (table, path)))
    {
        let mut stream = connect(broker.address).unwrap();
        http(&mut stream, &format!("PUT /kv/{table}/{}", path.key()), r#"{"n":0}"#).unwrap();
    }
    let mut numbers = [0; WRITE_PATHS.len()];
    for kill in 0..kills {
        let address = broker.address;
        let lasting = Duration::from_millis(rand::rng().random_range(20..400));
        let counted = thread::scope(|scope| {
            let writers: Vec<_> = WRITE_PATHS
                .into_iter()
                .zip(numbers)
                .map(|(path, from)| scope.spawn(move || write_until_killed(path, address, from)))
                .collect();
            thread::sleep(lasting);
            broker.kill();
            writers
                .into_iter()
                .map(|writer| writer.join().unwrap())
                .collect::<Vec<_>>()
        });
        broker = fixture.start().unwrap();
        for ((path, number), (answered, sent)) in WRITE_PATHS.into_iter().zip(&mut numbers).zip(counted) {
            *number = read_row(broker.address, TABLE, path);
            assert!(
                (answered..=sent).contains(number),
                "{path:?} has {number} after kill {kill}: {answered} acknowledged, {sent} sent\n{}",
                fixture.keep_files()
            );
        }
        let other = read_row(broker.address, OTHER_TABLE, WritePath::Transaction);
        assert_eq!(
            other,
            numbers[1],
            "partial transaction after kill {kill}\n{}",
            fixture.keep_files()
        );
    }
    print_status(&format!("tables: {kills} kills, {numbers:?} writes of {WRITE_PATHS:?}"));
    assert!(numbers.iter().all(|number| *number > 0), "{numbers:?}");
    broker.stop(&fixture.options).unwrap();
}
