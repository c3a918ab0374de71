//! Reads and writes rows through all three brokers, over HTTP and Redis, while leaders are killed. Acknowledged writes
//! must survive, reads must not be stale, and no write may be applied twice.
//!
//! `WEIR_TABLE_KILLS` sets the number of kills.

mod min_isr;
mod moves;
mod redis;
mod transactions;

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use crash_tests::client::Connection;
use crash_tests::cluster::{Addresses, Cluster, MAX_WAIT, create_topic, short_intervals, without_rebalancing};
use crash_tests::stop_on_drop::StopOnDrop;
use crash_tests::summary::{Durations, from_env, print_status};
use rand::RngExt;

/// `TABLE` holds JSON values, and `COUNTERS` holds raw bytes.
const TABLE: &str = "counts";
const COUNTERS: &str = "redis";
const PROTOCOLS: [Protocol; 2] = [Protocol::Http, Protocol::Redis];
/// Part of the error message for a write that was definitely not applied.
const NOT_APPLIED: &str = "must be running";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Protocol {
    Http,
    Redis,
}

/// A client of one broker.
struct Client(BufReader<TcpStream>);

impl Client {
    /// Connects to a random running broker.
    fn open_any(addresses: &Addresses) -> io::Result<Self> {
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

    /// Sends a request and returns the response's status and body.
    fn http(&mut self, request: &str, body: &str) -> io::Result<(u16, String)> {
        self.http_with_headers(request, "", body)
    }

    /// Each of the `headers` ends with CRLF.
    fn http_with_headers(&mut self, request: &str, headers: &str, body: &str) -> io::Result<(u16, String)> {
        let length = body.len();
        let request =
            format!("{request} HTTP/1.1\r\nHost: localhost\r\n{headers}Content-Length: {length}\r\n\r\n{body}");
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
        // A DELETE response has no body.
        let length = length.unwrap_or(0);
        Ok((status.ok_or(io::ErrorKind::InvalidData)?, self.bytes(length)?))
    }

    /// Runs a Redis command and returns its reply: a status line or a bulk string.
    fn redis(&mut self, words: &[&str]) -> io::Result<String> {
        self.redis_pipeline(&[words])
    }

    /// Pipelines the commands. Returns the last reply, or the first error.
    fn redis_pipeline(&mut self, commands: &[&[&str]]) -> io::Result<String> {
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
            answer = self.read_redis_reply()?;
        }
        Ok(answer)
    }

    fn read_redis_reply(&mut self) -> io::Result<String> {
        let line = self.line()?;
        match line.strip_prefix('$').map(str::parse::<usize>) {
            Some(Ok(length)) => self.bytes(length + 2).map(|text| text.trim_end().to_owned()),
            _ if line.starts_with('-') => Err(io::Error::other(line)),
            _ => Ok(line),
        }
    }

    /// Puts a number into a row.
    fn put(&mut self, protocol: Protocol, key: &str, number: u64) -> io::Result<()> {
        let value = format!("{{\"n\":{number}}}");
        match protocol {
            Protocol::Http => match self.http(&format!("PUT /kv/{TABLE}/{key}"), &value)? {
                (200, _) => Ok(()),
                (status, text) => Err(io::Error::other(format!("{status}: {text}"))),
            },
            Protocol::Redis => {
                self.redis(&["SELECT", TABLE])?;
                self.redis(&["SET", key, &value]).map(drop)
            }
        }
    }

    fn get(&mut self, protocol: Protocol, key: &str) -> io::Result<u64> {
        let text = match protocol {
            Protocol::Http => match self.http(&format!("GET /kv/{TABLE}/{key}"), "")? {
                (200, text) => text,
                (status, text) => return Err(io::Error::other(format!("{status}: {text}"))),
            },
            Protocol::Redis => {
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
            .ok_or_else(|| io::Error::other(format!("not a number: {text}")))
    }

    /// Increments a counter and returns its new value.
    fn add(&mut self, protocol: Protocol, key: &str) -> io::Result<u64> {
        let text = match protocol {
            Protocol::Http => {
                let body = format!("{{\"values\":\"bytes\",\"writes\":[{{\"key\":\"{key}\",\"add\":1}}]}}");
                let (status, text) = self.http(&format!("POST /kv/{COUNTERS}"), &body)?;
                let sum = text.split_once("\"value\":").map(|(_, sum)| sum);
                let sum = sum.map(|sum| sum.chars().take_while(char::is_ascii_digit).collect::<String>());
                sum.ok_or_else(|| io::Error::other(format!("{status}: {text}")))?
            }
            Protocol::Redis => self.redis(&["INCR", key])?.trim_start_matches(':').to_owned(),
        };
        text.parse().map_err(|_| io::Error::other(text))
    }
}

/// A row that one client writes and others read.
#[derive(Default)]
struct Row {
    /// The last acknowledged number. `sent` is the last number sent.
    acknowledged: AtomicU64,
    sent: AtomicU64,
}

/// Writes increasing numbers without retries. Returns the longest gap between acknowledgements.
fn write(addresses: &Addresses, protocol: Protocol, key: &str, row: &Row, stop: &AtomicBool) -> Duration {
    let (mut client, mut longest, mut last) = (None, Duration::ZERO, Instant::now());
    for number in 1.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        assert!(last.elapsed() < MAX_WAIT, "{key} cannot be written");
        row.sent.store(number, Ordering::SeqCst);
        let mut open = match client.take().map_or_else(|| Client::open_any(addresses), Ok) {
            Ok(open) => open,
            Err(_) => continue,
        };
        if open.put(protocol, key, number).is_ok() {
            row.acknowledged.store(number, Ordering::SeqCst);
            longest = longest.max(last.elapsed());
            last = Instant::now();
            // Reconnect to a random node every 20 writes.
            client = (number % 20 != 0).then_some(open);
        }
    }
    longest
}

/// Reads rows through random nodes and asserts that no read misses an acknowledged write. Returns the number of reads.
fn read(addresses: &Addresses, rows: &[(Protocol, String, Row)], stop: &AtomicBool) -> u64 {
    let mut reads = 0;
    while !stop.load(Ordering::Relaxed) {
        let (_, key, row) = &rows[rand::rng().random_range(0..rows.len())];
        let protocol = PROTOCOLS[rand::rng().random_range(0..PROTOCOLS.len())];
        let before = row.acknowledged.load(Ordering::SeqCst);
        if before == 0 {
            continue;
        }
        let Ok(found) = Client::open_any(addresses).and_then(|mut client| client.get(protocol, key)) else {
            continue;
        };
        let sent = row.sent.load(Ordering::SeqCst);
        assert!(
            (before..=sent).contains(&found),
            "{key} is {found} over {protocol:?}: {before} acknowledged before the read, {sent} sent"
        );
        reads += 1;
    }
    reads
}

/// Increments a counter repeatedly. Returns the numbers of acknowledged and indeterminate increments.
fn add(addresses: &Addresses, protocol: Protocol, key: &str, stop: &AtomicBool) -> (u64, u64) {
    let (mut answered, mut in_doubt, mut last) = (0, 0, 0);
    while !stop.load(Ordering::Relaxed) {
        let Ok(mut client) = Client::open_any(addresses) else {
            continue;
        };
        match client.add(protocol, key) {
            Ok(sum) => {
                assert!(sum > last, "{key} was {last}, and is {sum}");
                (answered, last) = (answered + 1, sum);
            }
            Err(error) if error.to_string().contains(NOT_APPLIED) => {}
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

fn wait_for<T>(what: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    let begun = Instant::now();
    loop {
        if let Some(found) = poll() {
            return found;
        }
        assert!(begun.elapsed() < MAX_WAIT, "{what}");
        sleep(Duration::from_millis(20));
    }
}

#[test]
fn table_reads_and_writes_stay_consistent_across_leader_kills() {
    let kills: u32 = from_env("WEIR_TABLE_KILLS", 4);
    let mut cluster = Cluster::start(3, |id| {
        let factor = ("default.replication.factor", "3".to_owned());
        short_intervals(id).into_iter().chain([factor]).collect()
    });
    let stop = AtomicBool::new(false);
    let rows: Vec<_> = PROTOCOLS
        .into_iter()
        .flat_map(|protocol| (0..2).map(move |number| (protocol, format!("{protocol:?}-{number}"), Row::default())))
        .collect();
    let mut slowest = Durations::default();
    let (mut reads, mut counts) = (0, Vec::new());
    let addresses = cluster.addresses.clone();
    scope(|scope| {
        let _ending = StopOnDrop(&stop);
        let (stop, rows, addresses) = (&stop, &rows, &addresses);
        let writers: Vec<_> = rows
            .iter()
            .map(|(protocol, key, row)| scope.spawn(move || write(addresses, *protocol, key, row, stop)))
            .collect();
        let readers: Vec<_> = (0..2)
            .map(|_| scope.spawn(move || read(addresses, rows, stop)))
            .collect();
        let adders: Vec<_> = PROTOCOLS
            .into_iter()
            .map(|protocol| scope.spawn(move || add(addresses, protocol, &format!("{protocol:?}"), stop)))
            .collect();
        wait_for("nothing is written", || {
            rows.iter()
                .all(|(_, _, row)| row.acknowledged.load(Ordering::Relaxed) > 5)
                .then_some(())
        });
        for _ in 0..kills {
            sleep(Duration::from_millis(1_000));
            let leader = wait_for("no leader", || leader(addresses, TABLE));
            cluster.kill(leader);
            sleep(Duration::from_millis(1_000));
            cluster.restart(leader);
        }
        stop.store(true, Ordering::Relaxed);
        writers
            .into_iter()
            .for_each(|writer| slowest.push(writer.join().unwrap()));
        reads = readers.into_iter().map(|reader| reader.join().unwrap()).sum();
        counts = adders.into_iter().map(|adder| adder.join().unwrap()).collect();
    });
    for (place, address) in cluster.addresses.lock().clone() {
        for (_, key, row) in &rows {
            let (answered, sent) = (
                row.acknowledged.load(Ordering::Relaxed),
                row.sent.load(Ordering::Relaxed),
            );
            for protocol in PROTOCOLS {
                let found = Client::open(address).unwrap().get(protocol, key).unwrap();
                assert!(
                    (answered..=sent).contains(&found),
                    "{key} is {found} at node {place}: {answered} acknowledged, {sent} sent"
                );
            }
        }
        let mut client = Client::open(address).unwrap();
        for (protocol, (answered, in_doubt)) in PROTOCOLS.into_iter().zip(&counts) {
            let sum: u64 = client
                .redis(&["GET", &format!("{protocol:?}")])
                .unwrap()
                .parse()
                .unwrap();
            assert!(
                (*answered..=answered + in_doubt).contains(&sum),
                "{protocol:?} counted {sum} at node {place}: {answered} acknowledged, {in_doubt} in doubt"
            );
        }
    }
    print_status(&format!(
        "{kills} kills, {reads} reads, acknowledged and in-doubt counts {counts:?}; longest stalls {slowest}"
    ));
    assert!(reads > 20, "too few reads: {reads}");
    cluster.stop();
}

#[test]
fn every_node_serves_a_multi_partition_table() {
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
    // Every node replicates all partitions of `cities`. Each partition of `towns` has one replica.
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
        // Both commits conflict: the query now matches a row, and the `absent` condition fails.
        assert_eq!(commit(&search, &[write("cities", "b")]).0, 412);
        assert_eq!(commit("", &[write("cities", "b"), write("towns", "a")]).0, 412);
        assert_eq!(ask((node + 1) % 3, &format!("GET /kv/cities/a{node}"), "").0, 200);
        assert_eq!(ask((node + 1) % 3, &format!("GET /kv/cities/b{node}"), "").0, 404);
    }
    cluster.stop();
}

#[test]
fn redis_works_on_nodes_without_replica_or_leadership() {
    let cluster = Cluster::start(3, without_rebalancing);
    let addresses: Vec<SocketAddr> = cluster.addresses.lock().values().copied().collect();
    let configs = [
        ("cleanup.policy", "compact"),
        ("kv.enable", "true"),
        ("kv.value", "bytes"),
    ];
    // `redis` is on one node only. Each node leads two partitions of `redis-1`.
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
        assert_eq!(client.redis_pipeline(&named).unwrap(), ":2");
        assert_eq!(client.redis(&["CLIENT", "GETNAME"]).unwrap(), name);
        let alone: [&[&str]; 3] = [&["MULTI"], &["PING"], &["EXEC"]];
        assert_eq!(client.redis_pipeline(&alone).unwrap(), "*1");
        assert_eq!(client.read_redis_reply().unwrap(), "+PONG");
        // EXEC succeeds unless another client has written a watched key.
        for (other, done) in [(None, "*1"), (Some("7"), "*-1")] {
            client.redis(&["WATCH", "a", "none"]).unwrap();
            if let Some(value) = other {
                let mut other = Client::open(addresses[(node + 1) % 3]).unwrap();
                other.redis(&["SET", "a", value]).unwrap();
            }
            let add: [&[&str]; 3] = [&["MULTI"], &["INCR", "a"], &["EXEC"]];
            assert_eq!(client.redis_pipeline(&add).unwrap(), done, "at node {node}");
            if other.is_none() {
                assert_eq!(client.read_redis_reply().unwrap(), ":3");
            }
        }
        // Pipeline local writes with reads of keys that other nodes lead.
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
            client.redis_pipeline(&mixed).unwrap();
            client.redis(&["UNWATCH"]).unwrap();
        }
        // A stuck command would take the 30 s timeout.
        assert!(
            begun.elapsed() < Duration::from_secs(25),
            "node {node} blocked until the timeout"
        );
    }
    cluster.stop();
}

#[test]
fn a_read_forwarded_to_a_frozen_leader_is_retried_at_its_successor() {
    let cluster = Cluster::start(4, without_rebalancing);
    let configs = [("cleanup.policy", "compact"), ("kv.enable", "true")];
    create_topic(cluster.any_addr(), TABLE, (1, 3), &configs);
    let topic = cluster.await_topic(1, TABLE, "the table is created", |topic| !topic.partitions.is_empty());
    let replicas = &topic.partitions[0].replica_nodes;
    let outsider = (1..=4).find(|id| !replicas.iter().any(|it| it.0 == *id)).unwrap();
    let mut client = Client::open(cluster.address(outsider)).unwrap();
    client.put(Protocol::Http, "a", 1).unwrap();

    let topic = cluster.await_topic(outsider, TABLE, "the partition has a leader", |topic| {
        topic.partitions.first().is_some_and(|it| it.leader_id.0 > 0)
    });
    let frozen = topic.partitions[0].leader_id.0;
    cluster.pause(frozen);
    let read = client.get(Protocol::Http, "a");
    cluster.resume(frozen);
    assert_eq!(read.unwrap(), 1);
    cluster.stop();
}
