//! Three brokers whose rows are written and read through all of them, over HTTP and Redis' protocol, while leaders are killed: what was
//! answered is there, nobody sees an older state than one that was told before, and nothing is written twice.
//!
//! `WEIR_TABLE_KILLS` says how often a leader is killed.

mod redis;
mod transactions;

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use crash_tests::client::Connection;
use crash_tests::cluster::{Addresses, Cluster, PATIENCE, create_topic, hurried, without_rebalancing};
use crash_tests::ending::Ending;
use crash_tests::summary::{Durations, from_env, say};
use rand::RngExt;

/// A table of JSON, and one of bytes with counters.
const TABLE: &str = "counts";
const COUNTERS: &str = "redis";
const DOORS: [Door; 2] = [Door::Http, Door::Redis];
/// What an answer says of a write that was not done.
const SURELY_NOT_DONE: &str = "must be running";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Door {
    Http,
    Redis,
}

/// A client of one broker.
struct Client(BufReader<TcpStream>);

impl Client {
    /// Of any that runs.
    fn of_any(addresses: &Addresses) -> io::Result<Self> {
        let known: Vec<SocketAddr> = addresses.lock().values().copied().collect();
        Self::open(known[rand::rng().random_range(0..known.len())])
    }

    fn open(address: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(Duration::from_secs(60)))?;
        stream.set_nodelay(true)?;
        Ok(Client(BufReader::new(stream)))
    }

    fn line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        match self.0.read_line(&mut line)? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(line.trim_end().to_owned()),
        }
    }

    fn bytes(&mut self, length: usize) -> io::Result<String> {
        let mut bytes = vec![0; length];
        self.0.read_exact(&mut bytes)?;
        String::from_utf8(bytes).map_err(io::Error::other)
    }

    /// The status and the body of an answer.
    fn http(&mut self, request: &str, body: &str) -> io::Result<(u16, String)> {
        let length = body.len();
        let request = format!("{request} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}\r\n\r\n{body}");
        self.0.get_mut().write_all(request.as_bytes())?;
        let status = self.line()?;
        let status = status.split(' ').nth(1).and_then(|status| status.parse().ok());
        let mut length = None;
        loop {
            let line = self.line()?.to_ascii_lowercase();
            match line.split_once(": ") {
                Some(("content-length", value)) => length = value.parse().ok(),
                Some(_) => {}
                None => break,
            }
        }
        // One that deletes has nothing to say.
        let length = length.unwrap_or(0);
        Ok((status.ok_or(io::ErrorKind::InvalidData)?, self.bytes(length)?))
    }

    /// The answer to a command: a line, or a text.
    fn redis(&mut self, words: &[&str]) -> io::Result<String> {
        self.redis_at_once(&[words])
    }

    /// Sends some commands at once. The answer to the last one; an error if any fails.
    fn redis_at_once(&mut self, commands: &[&[&str]]) -> io::Result<String> {
        let mut sent = String::new();
        for words in commands {
            sent += &format!("*{}\r\n", words.len());
            words
                .iter()
                .for_each(|word| sent += &format!("${}\r\n{word}\r\n", word.len()));
        }
        self.0.get_mut().write_all(sent.as_bytes())?;
        let mut answer = String::new();
        for _ in commands {
            answer = self.redis_answer()?;
        }
        Ok(answer)
    }

    fn redis_answer(&mut self) -> io::Result<String> {
        let line = self.line()?;
        match line.strip_prefix('$').map(str::parse::<usize>) {
            Some(Ok(length)) => self.bytes(length + 2).map(|text| text.trim_end().to_owned()),
            _ if line.starts_with('-') => Err(io::Error::other(line)),
            _ => Ok(line),
        }
    }

    /// Puts a number into a row.
    fn put(&mut self, door: Door, key: &str, number: u64) -> io::Result<()> {
        let value = format!("{{\"n\":{number}}}");
        match door {
            Door::Http => match self.http(&format!("PUT /kv/{TABLE}/{key}"), &value)? {
                (200, _) => Ok(()),
                (status, text) => Err(io::Error::other(format!("{status}: {text}"))),
            },
            Door::Redis => {
                self.redis(&["SELECT", TABLE])?;
                self.redis(&["SET", key, &value]).map(drop)
            }
        }
    }

    fn get(&mut self, door: Door, key: &str) -> io::Result<u64> {
        let text = match door {
            Door::Http => match self.http(&format!("GET /kv/{TABLE}/{key}"), "")? {
                (200, text) => text,
                (status, text) => return Err(io::Error::other(format!("{status}: {text}"))),
            },
            Door::Redis => {
                self.redis(&["SELECT", TABLE])?;
                self.redis(&["GET", key])?
            }
        };
        let number = text
            .trim()
            .strip_prefix("{\"n\":")
            .and_then(|text| text.strip_suffix('}'));
        number
            .and_then(|number| number.parse().ok())
            .ok_or_else(|| io::Error::other(format!("no number: {text}")))
    }

    /// Adds one to a counter; what it has become.
    fn add(&mut self, door: Door, key: &str) -> io::Result<u64> {
        let text = match door {
            Door::Http => {
                let body = format!("{{\"values\":\"bytes\",\"writes\":[{{\"key\":\"{key}\",\"add\":1}}]}}");
                let (status, text) = self.http(&format!("POST /kv/{COUNTERS}"), &body)?;
                let sum = text.split_once("\"value\":").map(|(_, sum)| sum);
                let sum = sum.map(|sum| sum.chars().take_while(char::is_ascii_digit).collect::<String>());
                sum.ok_or_else(|| io::Error::other(format!("{status}: {text}")))?
            }
            Door::Redis => self.redis(&["INCR", key])?.trim_start_matches(':').to_owned(),
        };
        text.parse().map_err(|_| io::Error::other(text))
    }
}

/// A row that one client writes and others read.
#[derive(Default)]
struct Row {
    /// The last number that was answered, and the last one that was sent.
    answered: AtomicU64,
    sent: AtomicU64,
}

/// Writes ever higher numbers, each once; the longest time between two answers.
fn write(addresses: &Addresses, door: Door, key: &str, row: &Row, ends: &AtomicBool) -> Duration {
    let (mut client, mut longest, mut last) = (None, Duration::ZERO, Instant::now());
    for number in 1.. {
        if ends.load(Ordering::Relaxed) {
            break;
        }
        assert!(last.elapsed() < PATIENCE, "{key} cannot be written");
        row.sent.store(number, Ordering::SeqCst);
        let mut open = match client.take().map_or_else(|| Client::of_any(addresses), Ok) {
            Ok(open) => open,
            Err(_) => continue,
        };
        if open.put(door, key, number).is_ok() {
            row.answered.store(number, Ordering::SeqCst);
            longest = longest.max(last.elapsed());
            last = Instant::now();
            // Now and then another node.
            client = Some(open).filter(|_| number % 20 != 0);
        }
    }
    longest
}

/// Reads rows through any node, and never an older state than one that was answered before.
fn read(addresses: &Addresses, rows: &[(Door, String, Row)], ends: &AtomicBool) -> u64 {
    let mut reads = 0;
    while !ends.load(Ordering::Relaxed) {
        let (_, key, row) = &rows[rand::rng().random_range(0..rows.len())];
        let door = DOORS[rand::rng().random_range(0..DOORS.len())];
        let before = row.answered.load(Ordering::SeqCst);
        if before == 0 {
            continue;
        }
        let Ok(found) = Client::of_any(addresses).and_then(|mut client| client.get(door, key)) else {
            continue;
        };
        let sent = row.sent.load(Ordering::SeqCst);
        assert!(
            (before..=sent).contains(&found),
            "{key} is {found} over {door:?}: {before} was answered before, {sent} sent by now"
        );
        reads += 1;
    }
    reads
}

/// Adds to a counter: so often it was answered, and so often nobody knows.
fn add(addresses: &Addresses, door: Door, key: &str, ends: &AtomicBool) -> (u64, u64) {
    let (mut answered, mut in_doubt, mut last) = (0, 0, 0);
    while !ends.load(Ordering::Relaxed) {
        let Ok(mut client) = Client::of_any(addresses) else {
            continue;
        };
        match client.add(door, key) {
            Ok(sum) => {
                assert!(sum > last, "{key} was {last}, and is {sum}");
                (answered, last) = (answered + 1, sum);
            }
            Err(error) if error.to_string().contains(SURELY_NOT_DONE) => {}
            Err(_) => in_doubt += 1,
        }
    }
    (answered, in_doubt)
}

/// The node that leads the first partition of a table.
fn leader(addresses: &Addresses, topic: &'static str) -> Option<i32> {
    let any = addresses.lock().values().next().copied()?;
    let topics = Connection::open(any).and_then(|mut any| any.describe_topics(Some(&[topic])));
    let leader = topics.ok()?.first()?.partitions.first()?.2;
    addresses.lock().contains_key(&leader).then_some(leader)
}

fn until<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let begun = Instant::now();
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(begun.elapsed() < PATIENCE, "{what}");
        sleep(Duration::from_millis(20));
    }
}

#[test]
fn rows_are_written_and_read_through_all_nodes_while_leaders_are_killed() {
    let kills: u32 = from_env("WEIR_TABLE_KILLS", 4);
    let mut cluster = Cluster::start(3, |id| {
        let factor = ("default.replication.factor", "3".to_owned());
        hurried(id).into_iter().chain([factor]).collect()
    });
    let ends = AtomicBool::new(false);
    let rows: Vec<_> = DOORS
        .into_iter()
        .flat_map(|door| (0..2).map(move |number| (door, format!("{door:?}-{number}"), Row::default())))
        .collect();
    let mut slowest = Durations::default();
    let (mut reads, mut counts) = (0, Vec::new());
    let addresses = cluster.addresses.clone();
    scope(|scope| {
        let _ending = Ending(&ends);
        let (ends, rows, addresses) = (&ends, &rows, &addresses);
        let writers: Vec<_> = rows
            .iter()
            .map(|(door, key, row)| scope.spawn(move || write(addresses, *door, key, row, ends)))
            .collect();
        let readers: Vec<_> = (0..2)
            .map(|_| scope.spawn(move || read(addresses, rows, ends)))
            .collect();
        let adders: Vec<_> = DOORS
            .into_iter()
            .map(|door| scope.spawn(move || add(addresses, door, &format!("{door:?}"), ends)))
            .collect();
        until("nothing is written", || {
            rows.iter()
                .all(|(_, _, row)| row.answered.load(Ordering::Relaxed) > 5)
                .then_some(())
        });
        for _ in 0..kills {
            sleep(Duration::from_millis(1_000));
            let leader = until("nobody leads", || leader(addresses, TABLE));
            cluster.kill(leader);
            sleep(Duration::from_millis(1_000));
            cluster.restart(leader);
        }
        ends.store(true, Ordering::Relaxed);
        writers
            .into_iter()
            .for_each(|writer| slowest.push(writer.join().unwrap()));
        reads = readers.into_iter().map(|reader| reader.join().unwrap()).sum();
        counts = adders.into_iter().map(|adder| adder.join().unwrap()).collect();
    });
    for (place, address) in cluster.addresses.lock().clone() {
        for (_, key, row) in &rows {
            let (answered, sent) = (row.answered.load(Ordering::Relaxed), row.sent.load(Ordering::Relaxed));
            for door in DOORS {
                let found = Client::open(address).unwrap().get(door, key).unwrap();
                assert!(
                    (answered..=sent).contains(&found),
                    "{key} is {found} at node {place}: {answered} was answered, {sent} sent"
                );
            }
        }
        let mut client = Client::open(address).unwrap();
        for (door, (answered, in_doubt)) in DOORS.into_iter().zip(&counts) {
            let sum: u64 = client.redis(&["GET", &format!("{door:?}")]).unwrap().parse().unwrap();
            assert!(
                (*answered..=answered + in_doubt).contains(&sum),
                "{door:?} has counted {sum} at node {place}: {answered} were answered, {in_doubt} are in doubt"
            );
        }
    }
    say(&format!(
        "{kills} kills, {reads} reads, counts and those in doubt {counts:?}; the longest times without an answer {slowest}"
    ));
    assert!(reads > 20, "hardly anything was read: {reads}");
    cluster.stop();
}

#[test]
fn a_table_of_several_partitions_is_one_at_each_node() {
    let cluster = Cluster::start(3, without_rebalancing);
    let addresses: Vec<SocketAddr> = cluster.addresses.lock().values().copied().collect();
    let ask = |node: usize, request: &str, body: &str| {
        let (status, text) = Client::open(addresses[node]).unwrap().http(request, body).unwrap();
        (status, text.trim().to_owned())
    };
    let configs = [
        ("cleanup.policy", "compact"),
        ("kv.enable", "true"),
        ("kv.indexes", "land"),
    ];
    // Each node has all of the first, and leads a part; one node has all of the second.
    for (table, replicas) in [("cities", 3), ("towns", 1)] {
        create_topic(addresses[0], table, (3, replicas), &configs);
        let rows: Vec<_> = (0..60)
            .map(|n| format!(r#"{{"key":"k{n:02}","put":{{"n":{n},"land":"l{}"}}}}"#, n % 3))
            .collect();
        let body = format!(r#"{{"writes":[{}]}}"#, rows.join(","));
        let (status, text) = ask(0, &format!("POST /kv/{table}"), &body);
        assert_eq!((status, text.matches("revision").count()), (200, 60), "{text}");
        for (node, address) in addresses.iter().enumerate() {
            let count = format!(r#"{{"count":{}}}"#, 60 - node);
            assert_eq!(ask(node, &format!("GET /kv/{table}?count"), ""), (200, count));
            let search = "where=land%20%3D%20%27l1%27&order=n%20desc&limit=2";
            let (_, found) = ask(node, &format!("GET /kv/{table}?{search}"), "");
            assert!(
                found.contains(r#""key":"k58""#) && found.contains(r#""key":"k55""#),
                "{found}"
            );
            let deleted = ask(node, &format!("DELETE /kv/{table}/k{node:02}"), "");
            assert_eq!(deleted, (204, String::new()), "through node {node}");
            let mut redis = Client::open(*address).unwrap();
            redis.redis(&["SELECT", table]).unwrap();
            assert_eq!(redis.redis(&["GET", "k07"]).unwrap(), r#"{"n":7,"land":"l1"}"#);
            assert_eq!(redis.redis(&["DBSIZE"]).unwrap(), format!(":{}", 59 - node));
        }
    }
    for node in 0..3 {
        let write = |table: &str, key: &str| {
            format!(r#"{{"topic":"{table}","key":"{key}{node}","put":{{"n":9{node}}},"only_if":"absent"}}"#)
        };
        let commit = |search: &str, writes: &[String]| {
            ask(
                node,
                "POST /kv",
                &format!(r#"{{"searches":[{search}],"writes":[{}]}}"#, writes.join(",")),
            )
        };
        let (_, found) = ask(node, "GET /kv/towns?limit=1&seen", "");
        let seen = found
            .split_once(r#""seen":["#)
            .and_then(|(_, rest)| rest.split_once(']'))
            .unwrap()
            .0;
        let search = format!(r#"{{"topic":"towns","where":"n = 9{node}","order":"land desc","seen":[{seen}]}}"#);
        let (status, text) = commit(
            &search,
            &[
                write("cities", "a"),
                write("towns", "a"),
                write(&format!("new{node}"), "a"),
            ],
        );
        assert_eq!(status, 200, "{text}");
        // The search would find a row by now, and that row is not absent.
        assert_eq!(commit(&search, &[write("cities", "b")]).0, 412);
        assert_eq!(commit("", &[write("cities", "b"), write("towns", "a")]).0, 412);
        assert_eq!(ask((node + 1) % 3, &format!("GET /kv/cities/a{node}"), "").0, 200);
        assert_eq!(ask((node + 1) % 3, &format!("GET /kv/cities/b{node}"), "").0, 404);
    }
    cluster.stop();
}

#[test]
fn redis_is_served_by_nodes_that_lack_the_table_or_lead_a_part_of_it() {
    let cluster = Cluster::start(3, without_rebalancing);
    let addresses: Vec<SocketAddr> = cluster.addresses.lock().values().copied().collect();
    let configs = [
        ("cleanup.policy", "compact"),
        ("kv.enable", "true"),
        ("kv.value", "bytes"),
    ];
    // One node has the first; each leads two partitions of the second.
    create_topic(addresses[0], "redis", (1, 1), &configs);
    create_topic(addresses[0], "redis-1", (6, 3), &configs);
    let keys: Vec<String> = (0..12).map(|n| format!("k{n}")).collect();
    let mut exists = vec!["EXISTS"];
    exists.extend(keys.iter().map(String::as_str));
    for (node, address) in addresses.iter().enumerate() {
        let mut client = Client::open(*address).unwrap();
        let begun = Instant::now();
        assert_eq!(client.redis(&["PING"]).unwrap(), "+PONG");
        let name = format!("client-{node}");
        let named: [&[&str]; 3] = [&["SET", "a", "1"], &["CLIENT", "SETNAME", &name], &["INCR", "a"]];
        assert_eq!(client.redis_at_once(&named).unwrap(), ":2");
        assert_eq!(client.redis(&["CLIENT", "GETNAME"]).unwrap(), name);
        let alone: [&[&str]; 3] = [&["MULTI"], &["PING"], &["EXEC"]];
        assert_eq!(client.redis_at_once(&alone).unwrap(), "*1");
        assert_eq!(client.redis_answer().unwrap(), "+PONG");
        // A transaction is done unless somebody has written what it watches.
        for (other, done) in [(None, "*1"), (Some("7"), "*-1")] {
            client.redis(&["WATCH", "a", "none"]).unwrap();
            if let Some(value) = other {
                let mut other = Client::open(addresses[(node + 1) % 3]).unwrap();
                other.redis(&["SET", "a", value]).unwrap();
            }
            let add: [&[&str]; 3] = [&["MULTI"], &["INCR", "a"], &["EXEC"]];
            assert_eq!(client.redis_at_once(&add).unwrap(), done, "at node {node}");
            if other.is_none() {
                assert_eq!(client.redis_answer().unwrap(), ":3");
            }
        }
        // What is written here is followed by reads of rows that others lead.
        client.redis(&["SELECT", "1"]).unwrap();
        keys.iter()
            .for_each(|key| _ = client.redis(&["SET", key, "0"]).unwrap());
        for pair in keys.windows(2).chain(keys.chunks(5)) {
            let (first, last) = (&*pair[0], &*pair[pair.len() - 1]);
            exists[1] = first;
            let mixed: [&[&str]; 5] = [
                &["SET", first, "1"],
                &["SET", last, "1"],
                &exists,
                &["SET", first, "2"],
                &["WATCH", last],
            ];
            client.redis_at_once(&mixed).unwrap();
            client.redis(&["UNWATCH"]).unwrap();
        }
        // Who cannot be served is told so after 30 s.
        assert!(
            begun.elapsed() < Duration::from_secs(25),
            "node {node} waits for what never comes"
        );
    }
    cluster.stop();
}

#[test]
fn a_read_forwarded_to_a_frozen_leader_is_retried_at_its_successor() {
    let cluster = Cluster::start(4, without_rebalancing);
    let configs = [("cleanup.policy", "compact"), ("kv.enable", "true")];
    create_topic(cluster.any(), TABLE, (1, 3), &configs);
    let topic = cluster.await_topic(1, TABLE, "it is created", |topic| !topic.partitions.is_empty());
    let replicas = &topic.partitions[0].replica_nodes;
    let outsider = (1..=4).find(|id| !replicas.iter().any(|it| it.0 == *id)).unwrap();
    let mut client = Client::open(cluster.address(outsider)).unwrap();
    client.put(Door::Http, "a", 1).unwrap();

    let topic = cluster.await_topic(outsider, TABLE, "it has a leader", |topic| {
        topic.partitions.first().is_some_and(|it| it.leader_id.0 > 0)
    });
    let frozen = topic.partitions[0].leader_id.0;
    cluster.pause(frozen);
    let read = client.get(Door::Http, "a");
    cluster.resume(frozen);
    assert_eq!(read.unwrap(), 1);
    cluster.stop();
}
