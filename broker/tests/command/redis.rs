//! Tables over the Redis protocol, on the Kafka port.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use crate::harness::Weir;

/// A minimal RESP client.
pub(crate) struct Client {
    stream: BufReader<TcpStream>,
}

impl Client {
    pub(crate) fn connect(weir: &Weir) -> Self {
        Client {
            stream: BufReader::new(weir.connect()),
        }
    }

    fn send(&mut self, commands: &[&str]) {
        let mut bytes = Vec::new();
        for command in commands {
            let words: Vec<_> = command.split(' ').collect();
            bytes.extend(format!("*{}\r\n", words.len()).bytes());
            for word in words {
                bytes.extend(format!("${}\r\n{word}\r\n", word.len()).bytes());
            }
        }
        self.stream.get_mut().write_all(&bytes).unwrap();
    }

    pub(crate) fn call(&mut self, command: &str) -> String {
        self.send(&[command]);
        self.read_reply()
    }

    /// Reads the next reply as one line. Bulk strings and arrays lose their length prefix.
    fn read_reply(&mut self) -> String {
        let mut line = String::new();
        self.stream.read_line(&mut line).unwrap();
        let line = line.trim_end();
        let (kind, rest) = line.split_at_checked(1).unwrap_or_default();
        match (kind, rest.parse::<usize>()) {
            ("$", Ok(len)) => {
                let mut bytes = vec![0; len + 2];
                self.stream.read_exact(&mut bytes).unwrap();
                String::from_utf8_lossy(&bytes[..len]).into_owned()
            }
            ("*", Ok(len)) => (0..len).map(|_| self.read_reply()).collect::<Vec<_>>().join(" "),
            _ => line.to_owned(),
        }
    }

    pub(crate) fn check(&mut self, answers: &[(&str, &str)]) {
        for (command, answer) in answers {
            let found = self.call(command);
            assert!(
                found == *answer || found.contains(answer) && answer.len() > 12,
                "{command}: {found}"
            );
        }
    }
}

pub(crate) fn start(more: &[&str]) -> Weir {
    Weir::start_with(tempfile::tempdir().unwrap(), |command| {
        command.args(more);
    })
}

#[test]
fn rows_are_the_same_for_redis_and_for_kafka() {
    let mut weir = start(&[]);
    let mut redis = Client::connect(&weir);
    redis.check(&[("SET session:7 ana", "+OK"), ("INCR visits", ":1"), ("DEL none", ":0")]);
    assert_eq!(
        weir.ok(&["consume", "redis", "-e", "-f", "%k=%s\n"], ""),
        "session:7=ana\nvisits=1\n"
    );
    weir.ok(&["produce", "redis", "-K", "="], "session:7=bo\n");
    redis.check(&[("GET session:7", "bo"), ("DBSIZE", ":2")]);

    // A JSON table rejects values that are not JSON objects.
    weir.ok(&["kv", "put", "users", "ana", r#"{"city":"Oslo"}"#], "");
    redis.check(&[
        ("SELECT users", "+OK"),
        ("GET ana", r#"{"city":"Oslo"}"#),
        (r#"SET bo {"city":"Rome"}"#, "+OK"),
        ("SET bo Rome", "-ERR row 'bo': "),
        ("MSET cy {} di 7", "-ERR row 'di': "),
        ("EXISTS cy", ":0"),
        ("SELECT 1", "+OK"),
        ("SET k v", "+OK"),
    ]);
    assert_eq!(weir.ok(&["kv", "get", "users", "bo"], ""), "{\"city\":\"Rome\"}\n");
    weir.ok(&["topic", "create", "plain"], "");
    redis.check(&[(
        "SELECT plain",
        "-ERR topic 'plain' is not a table: set cleanup.policy=compact",
    )]);
    assert!(weir.ok(&["topic", "list"], "").contains("redis-1"));
    weir.stop();
}

#[test]
fn pipelined_commands_execute_in_order() {
    let mut weir = start(&[]);
    let mut threads = Vec::new();
    for _ in 0..4 {
        let mut client = Client::connect(&weir);
        threads.push(std::thread::spawn(move || {
            let commands = [
                "INCR counter",
                "SET own 1",
                "INCR own",
                "GET own",
                "MULTI",
                "INCRBY counter 2",
                "EXEC",
            ];
            for _ in 0..20 {
                client.send(&commands.repeat(10));
                let answers: Vec<_> = (0..commands.len() * 10).map(|_| client.read_reply()).collect();
                assert!(answers.iter().all(|answer| !answer.starts_with('-')), "{answers:?}");
            }
        }));
    }
    threads.into_iter().for_each(|thread| thread.join().unwrap());
    let mut client = Client::connect(&weir);
    assert_eq!(client.call("GET counter"), (4 * 20 * 10 * 3).to_string());

    // A write to a watched key aborts the transaction.
    let mut other = Client::connect(&weir);
    client.check(&[("WATCH counter", "+OK"), ("MULTI", "+OK"), ("SET counter 0", "+QUEUED")]);
    other.check(&[("INCR counter", ":2401")]);
    client.check(&[("EXEC", "*-1"), ("GET counter", "2401")]);
    weir.stop();
}

#[test]
fn multi_key_commands_span_partitions() {
    let mut weir = start(&[]);
    let table = ["cleanup.policy=compact", "kv.enable=true", "kv.value=bytes"];
    let table = table.iter().flat_map(|setting| ["--config", setting]);
    let create: Vec<_> = ["topic", "create", "wide", "--partitions", "4"]
        .into_iter()
        .chain(table)
        .collect();
    weir.ok(&create, "");
    let (mut redis, mut other) = (Client::connect(&weir), Client::connect(&weir));
    for client in [&mut redis, &mut other] {
        client.check(&[("SELECT wide", "+OK")]);
    }
    redis.check(&[
        ("MSET a 1 b 2 c 3 d 4 e 5 f 6", "+OK"),
        ("MGET a b c d e f none", "1 2 3 4 5 6 $-1"),
        ("MSETNX g 7 h 8 a 9", ":0"),
        ("MSETNX g 7 h 8", ":1"),
        ("DEL a b none", ":2"),
        ("WATCH c d", "+OK"),
        ("MULTI", "+OK"),
        ("INCR c", "+QUEUED"),
        ("INCR d", "+QUEUED"),
        ("SET c 10", "+QUEUED"),
        ("MGET c d e", "+QUEUED"),
        ("EXEC", ":4 :5 +OK 10 5 5"),
        ("WATCH c d", "+OK"),
    ]);
    other.check(&[("MSET d 0 e 0", "+OK")]);
    redis.check(&[
        ("MULTI", "+OK"),
        ("SET c 0", "+QUEUED"),
        ("SET f 0", "+QUEUED"),
        ("EXEC", "*-1"),
        ("GET c", "10"),
    ]);
    redis.send(&["MSET a 1 b 1 c 1", "INCR a", "MGET a b c", "DEL a b c", "DBSIZE"]);
    assert_eq!([(); 5].map(|()| redis.read_reply()), ["+OK", ":2", "2 1 1", ":3", ":5"]);
    weir.stop();
}

#[test]
fn scan_cursor_survives_restart() {
    let mut weir = start(&[]);
    let mut client = Client::connect(&weir);
    client.send(
        &(0..200)
            .map(|number| format!("SET k{number} v"))
            .collect::<Vec<_>>()
            .iter()
            .map(String::as_str)
            .collect::<Vec<_>>(),
    );
    (0..200).for_each(|_| assert_eq!(client.read_reply(), "+OK"));
    let (mut found, mut cursor) = (Vec::new(), "0".to_owned());
    loop {
        let page = client.call(&format!("SCAN {cursor} COUNT 30"));
        let mut words = page.split(' ').filter(|word| !word.is_empty()).map(str::to_owned);
        cursor = words.next().unwrap();
        found.extend(words);
        if cursor == "0" {
            break;
        }
        if found.len() < 100 {
            weir.stop();
            weir = Weir::open(std::mem::replace(&mut weir.data, tempfile::tempdir().unwrap()), &[]);
            client = Client::connect(&weir);
        }
    }
    found.sort();
    found.dedup();
    assert_eq!(found.len(), 200);
    weir.stop();
}

#[test]
fn bad_commands_and_slow_readers_do_not_affect_other_clients() {
    let mut weir = start(&["--set", "auto.create.topics.enable=false"]);
    let mut client = Client::connect(&weir);
    client.check(&[
        ("GET k", "$-1"),
        (
            "SET k v",
            "-ERR topic 'redis' does not exist and auto.create.topics.enable=false",
        ),
        ("GET k", "$-1"),
    ]);
    weir.ok(
        &[
            "topic",
            "create",
            "redis",
            "--config",
            "cleanup.policy=compact",
            "--config",
            "kv.enable=true",
            "--config",
            "kv.value=bytes",
        ],
        "",
    );
    let large = "x".repeat(2 << 20);
    client.check(&[
        (&format!("SET k {large}"), "is larger than 1048588 bytes"),
        ("SET k v", "+OK"),
        ("GET k", "v"),
    ]);

    // A protocol error closes the connection, after the replies to earlier commands.
    client
        .stream
        .get_mut()
        .write_all(b"*1\r\n$4\r\nPING\r\nPOST / HTTP/1.1\r\n")
        .unwrap();
    assert_eq!(client.read_reply(), "+PONG");
    assert!(
        client
            .read_reply()
            .starts_with("-ERR Protocol error: HTTP request on a Redis connection")
    );
    assert_eq!(client.stream.read(&mut [0]).unwrap(), 0);

    // A client that does not read its replies is paused without blocking others.
    let value = "x".repeat(900 << 10);
    let (mut greedy, mut other) = (Client::connect(&weir), Client::connect(&weir));
    assert_eq!(greedy.call(&format!("SET large {value}")), "+OK");
    greedy.send(&["GET large"; 300]);
    other.check(&[("GET k", "v"), ("SET k w", "+OK")]);
    (0..300).for_each(|_| assert_eq!(greedy.read_reply().len(), value.len()));
    weir.stop();

    let mut weir = start(&["--set", "weir.doors=kafka,http"]);
    let mut client = Client::connect(&weir);
    client.send(&["PING"]);
    assert_eq!(client.stream.read(&mut [0]).unwrap_or(0), 0, "the connection is closed");
    weir.stop();
}

#[test]
fn large_transactions_do_not_wait_for_each_other() {
    let mut weir = start(&[]);
    let value = "v".repeat(1_000_000);
    std::thread::scope(|scope| {
        for client in 0..3 {
            let (weir, value) = (&weir, &value);
            scope.spawn(move || {
                let mut redis = Client::connect(weir);
                let patience = Some(Duration::from_secs(120));
                redis.stream.get_ref().set_read_timeout(patience).unwrap();
                assert_eq!(redis.call("MULTI"), "+OK");
                for key in 0..12 {
                    assert_eq!(redis.call(&format!("SET {client}:{key} {value}")), "+QUEUED");
                }
                assert!(redis.call("EXEC").starts_with("+OK +OK"));
            });
        }
    });
    assert_eq!(Client::connect(&weir).call("DBSIZE"), ":36");
    weir.stop();
}

/// A script that takes 50 ms by `TIME`, which advances as in Redis 7.0. It has tabs, because spaces separate the words of a command.
const SLOW: &str = "local\tfunction\tus()local\tt=redis.call('time')return\tt[1]*1e6+t[2]\tend;\
                    local\tstart=us()repeat\tuntil\tus()>start+5e4;";

#[test]
fn no_key_expires_within_a_script_or_a_transaction() {
    let mut weir = start(&[]);
    let mut client = Client::connect(&weir);
    let script =
        format!("redis.call('set','k','v','px',10){SLOW}return{{redis.call('get','k'),redis.call('pttl','k')}}");
    client.check(&[
        (&format!("EVAL {script} 0"), "v :10"),
        ("GET k", "$-1"),
        ("MULTI", "+OK"),
        ("RPUSH l a", "+QUEUED"),
        ("PEXPIRE l 10", "+QUEUED"),
        (&format!("EVAL {SLOW} 0"), "+QUEUED"),
        ("LLEN l", "+QUEUED"),
        ("EXEC", ":1 :1 $-1 :1"),
        ("LLEN l", ":0"),
    ]);
    weir.stop();
}

#[test]
fn pipelined_scripts_write_once_even_if_they_move_to_the_pool() {
    let mut weir = start(&[]);
    let mut client = Client::connect(&weir);
    let script = |step| format!("EVAL redis.call('incr','n'){step}return(redis.call('get','n')) 0");
    let [fast, slow, listing] = ["", SLOW, "redis.call('dbsize')"].map(script);
    let commands = [&fast[..], &fast, &fast, &slow, &fast, &listing, &fast];
    client.send(&commands);
    assert_eq!(commands.map(|_| client.read_reply()).join(" "), "1 2 3 4 5 6 7");
    weir.stop();
}

#[test]
fn watch_notices_a_key_that_was_created_and_is_gone_again() {
    let mut weir = start(&[]);
    let (mut client, mut other) = (Client::connect(&weir), Client::connect(&weir));
    let slow = format!("EVAL {SLOW} 0");
    // The first case also creates the topic.
    for (between, expected) in [
        (&["SET k v", "DEL k"][..], "*-1"),
        (&["SADD k a", "SREM k a"], "*-1"),
        (&["SET k v PX 10", &slow], "*-1"),
        (&["SET other v", "RENAME other k", "RENAME k other"], "*-1"),
        (&["SET other v", "DEL other", "DEL k"], "+PONG"),
        (&[], "+PONG"),
    ] {
        client.check(&[("WATCH k", "+OK")]);
        between.iter().for_each(|command| _ = other.call(command));
        client.check(&[("MULTI", "+OK"), ("PING", "+QUEUED"), ("EXEC", expected)]);
    }
    // The same within a pipeline, where the earlier writes are not yet committed.
    for (first, expected) in [
        (["SET k v", "DEL k", "WATCH k"], "+PONG"),
        (["WATCH k", "SET k v", "DEL k"], "*-1"),
    ] {
        client.send(&[first, ["MULTI", "PING", "EXEC"]].concat());
        let answers: Vec<_> = (0..6).map(|_| client.read_reply()).collect();
        assert_eq!(answers[5], expected, "{first:?}");
    }
    // Deleting a key that expired before WATCH does not abort the transaction.
    client.check(&[("SET k v PX 10", "+OK"), (&slow, "$-1"), ("WATCH k", "+OK")]);
    let begun = Instant::now();
    while !weir
        .ok(&["consume", "redis", "-e", "-f", "%k=%s\n"], "")
        .ends_with("k=\n")
    {
        assert!(begun.elapsed() < Duration::from_secs(60), "the key is never deleted");
        std::thread::sleep(Duration::from_millis(200));
    }
    client.check(&[("MULTI", "+OK"), ("PING", "+QUEUED"), ("EXEC", "+PONG")]);
    weir.stop();
}

#[test]
fn a_transaction_is_discarded_after_a_failed_watch() {
    let mut weir = start(&[]);
    let keys: Vec<_> = (0..2_000).map(|key| key.to_string()).collect();
    Client::connect(&weir).check(&[
        (&format!("WATCH {}", keys.join(" ")), "too many watched keys"),
        ("MULTI", "+OK"),
        ("SET k v", "+QUEUED"),
        ("EXEC", "-EXECABORT Transaction discarded because WATCH failed"),
        ("MULTI", "+OK"),
        ("GET k", "+QUEUED"),
        ("EXEC", "$-1"),
    ]);
    weir.stop();
}

#[test]
fn script_reading_many_large_keys_hits_a_limit() {
    let mut weir = start(&[]);
    let script = "local\tk=('k'):rep(1e6)for\ti=1,100\tdo\tredis.call('get',i..k)end";
    let mut client = Client::connect(&weir);
    client.check(&[("SET k v", "+OK")]);
    let answer = client.call(&format!("EVAL {script} 0"));
    // On a busy machine the script may hit its time limit first.
    assert!(answer.contains("48 MiB") || answer.contains("has run for"), "{answer}");
    weir.stop();
}

#[test]
fn reads_of_several_records_in_one_partition_are_atomic() {
    let mut weir = start(&[]);
    let mut writer = Client::connect(&weir);
    let keys: Vec<_> = (0..300).map(|number| format!("k{number}")).collect();
    let pairs = |value: usize| keys.iter().map(|key| format!(" {key} {value}")).collect::<String>();
    let all = keys.join(" ");
    // Repeated keys make a read long enough to overlap with writes.
    let repeated = [&*all; 5].join(" ");
    writer.check(&[(&format!("SADD left {all}"), ":300")]);
    let is_uniform = |reply: &str| !reply.starts_with('-') && reply.split(' ').collect::<BTreeSet<_>>().len() == 1;
    type Check = fn(&str) -> bool;
    let readers: [(String, Check); 4] = [
        (format!("MGET {repeated}"), is_uniform),
        (format!("EXISTS {repeated}"), |reply| matches!(reply, ":0" | ":1500")),
        ("HVALS hash".to_owned(), is_uniform),
        ("SUNION left right".to_owned(), |reply| reply.split(' ').count() == 300),
    ];
    let end = Instant::now() + Duration::from_secs(2);
    std::thread::scope(|scope| {
        for (command, is_consistent) in &readers {
            let mut reader = Client::connect(&weir);
            scope.spawn(move || {
                while Instant::now() < end {
                    let reply = reader.call(command);
                    assert!(is_consistent(&reply), "{command:.20}: {reply}");
                }
            });
        }
        for round in (0..).take_while(|_| Instant::now() < end) {
            for command in [
                format!("MSET{}", pairs(2 * round)),
                format!("MSET{}", pairs(2 * round + 1)),
                format!("HSET hash{}", pairs(round)),
                ["RENAME left right", "RENAME right left"][round % 2].to_owned(),
                format!("DEL {all}"),
            ] {
                let reply = writer.call(&command);
                assert!(!reply.starts_with('-'), "{command:.20}: {reply}");
            }
        }
    });
    weir.stop();
}

#[test]
fn blocked_clients_are_served_in_order_before_the_next_command() {
    let mut weir = start(&[]);
    let block = |command| {
        let mut client = Client::connect(&weir);
        client.send(&["PING", command]);
        assert_eq!(client.read_reply(), "+PONG");
        client
    };
    let mut writer = Client::connect(&weir);
    writer.check(&[("XGROUP CREATE s g $ MKSTREAM", "+OK")]);
    let commands = [
        "BLPOP none l 0",
        "BLMOVE l moved LEFT LEFT 0",
        "BRPOP l 0",
        "BLPOP moved 0",
        "XREADGROUP GROUP g ana BLOCK 0 STREAMS s >",
        "XREADGROUP GROUP g bo BLOCK 0 STREAMS s >",
    ];
    let mut blocked = commands.map(block);
    let writes = [
        "MULTI",
        "RPUSH l lost",
        "DEL l",
        "EXEC",
        "RPUSH l a b c d",
        "DEL l",
        "XADD s 1 f v",
        "FLUSHDB",
    ];
    writer.send(&writes);
    assert_eq!(
        writes.map(|_| writer.read_reply()),
        ["+OK", "+QUEUED", "+QUEUED", ":1 :1", ":4", ":1", "1-0", "+OK"]
    );
    assert_eq!(
        blocked.each_mut().map(Client::read_reply),
        [
            "l a",
            "b",
            "l d",
            "moved b",
            "s 1-0 f v",
            "-UNBLOCKED the stream key no longer exists"
        ]
    );
    weir.stop();
}
