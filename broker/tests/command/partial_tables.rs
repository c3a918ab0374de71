//! Tables of which a broker can serve only some partitions: key lookups still work, and a query is complete or fails.

use std::io::Write;
use std::net::TcpStream;
use std::process::Stdio;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::{Weir, weir};
use crate::redis::Client;
use crate::tables::{HttpResponse, http};

mod scattered;

const KEYS: usize = 24;

/// A cluster in which each node has two log directories.
fn cluster(size: usize) -> Vec<Weir> {
    cluster_with(size, &[])
}

pub(crate) fn cluster_with(size: usize, settings: &'static [&'static str]) -> Vec<Weir> {
    let subnet = crate::harness::unique_subnet();
    let nodes: Vec<_> = (1..=size).map(|node| format!("{node}@{subnet}.{node}:9391")).collect();
    let start = |node: usize| {
        let (nodes, data) = (nodes.join(","), tempfile::tempdir().unwrap());
        std::thread::spawn(move || {
            let (secret, dirs) = (data.path().join("secret"), data.path().display());
            std::fs::write(&secret, "the secret of a test cluster").unwrap();
            let mut command = weir();
            command.args(["serve", "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0"]);
            command.args(["--node-id", &node.to_string(), "--cluster", &nodes]);
            command.args(["--set", &format!("log.dirs={dirs}/first,{dirs}/second")]);
            command.args(settings.iter().flat_map(|setting| ["--set", *setting]));
            command.arg("--cluster-secret-file").arg(secret).stderr(Stdio::null());
            Weir::spawn(command, data)
        })
    };
    let starting: Vec<_> = (1..=size).map(start).collect();
    starting.into_iter().map(|it| it.join().unwrap()).collect()
}

/// Retries until `attempt` succeeds: elections may be under way.
pub(crate) fn eventually<T>(mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let begun = Instant::now();
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(why) => assert!(begun.elapsed() < Duration::from_secs(90), "{why}"),
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Retries a request while the response is "unavailable".
fn retry_http(broker: &Weir, request: &str, body: &str) -> HttpResponse {
    eventually(|| match http(broker, request, &[], body) {
        answer if matches!(answer.status, 503 | 504) || answer.body.contains("\"unavailable\"") => {
            Err(format!("{request}: {}", answer.body))
        }
        answer => Ok(answer),
    })
}

fn redis(client: &mut Client, command: &str) -> String {
    eventually(|| match client.call(command) {
        answer if answer.contains("ERR") || answer.starts_with("-LOADING") => Err(format!("{command}: {answer}")),
        answer => Ok(answer),
    })
}

fn keys() -> Vec<String> {
    (0..KEYS).map(|number| format!("k{number}")).collect()
}

/// Writes and reads every key through one broker, with every key-based API.
fn check_by_key(broker: &Weir, round: u32) {
    let value = |key: &str, step: u32| json!({"id": key, "n": round * 10 + step});
    let check_all = |step| {
        let rows = retry_http(broker, "POST /kv/t", &json!({"get": keys()}).to_string()).json();
        let rows: Vec<_> = rows["rows"]
            .as_array()
            .unwrap()
            .iter()
            .map(|row| row["value"].clone())
            .collect();
        assert_eq!(rows, keys().iter().map(|key| value(key, step)).collect::<Vec<_>>());
    };
    for key in keys() {
        let put = retry_http(broker, &format!("PUT /kv/t/{key}"), &value(&key, 0).to_string());
        assert_eq!(put.status, 200, "{}", put.body);
        assert_eq!(
            retry_http(broker, &format!("GET /kv/t/{key}"), "").json(),
            value(&key, 0)
        );
    }
    check_all(0);
    assert_eq!(retry_http(broker, "GET /kv/t/nobody", "").status, 404);
    assert_eq!(retry_http(broker, "PUT /kv/t/twin", r#"{"id":"k1"}"#).status, 409);

    let writes = |write: &dyn Fn(&String) -> Value| json!({"writes": keys().iter().map(write).collect::<Vec<_>>()});
    let batch = writes(&|key| json!({"key": key, "put": value(key, 1)}));
    retry_http(broker, "POST /kv/t", &batch.to_string());
    check_all(1);

    let mut client = Client::connect(broker);
    redis(&mut client, "SELECT t");
    let all: Vec<_> = keys().iter().map(|key| value(key, 1).to_string()).collect();
    assert_eq!(redis(&mut client, &format!("MGET {}", keys().join(" "))), all.join(" "));
    for key in keys() {
        redis(&mut client, &format!("SET {key} {}", value(&key, 2)));
        assert_eq!(redis(&mut client, &format!("GET {key}")), value(&key, 2).to_string());
    }
    check_all(2);
    redis(&mut client, &format!("WATCH {}", keys().join(" ")));
    let pairs: Vec<_> = keys().iter().map(|key| format!("{key} {}", value(key, 3))).collect();
    redis(&mut client, &format!("MSET {}", pairs.join(" ")));
    check_all(3);

    let transaction = writes(&|key| json!({"topic": "t", "key": key, "put": value(key, 4)}));
    retry_http(broker, "POST /kv", &transaction.to_string());
    check_all(4);

    let records: String = keys().iter().map(|key| format!("{key}={}\n", value(key, 5))).collect();
    broker.ok(&["produce", "t", "-K", "="], &records);
    check_all(5);
}

#[test]
fn gathered_or_forwarded_watch_fails_at_a_row_that_its_condition_cannot_decode() {
    let brokers = cluster(3);
    for (table, partitions) in [("gathered", "3"), ("forwarded", "1")] {
        let create = ["kv", "create", table, "-p", partitions, "-r", "1", "--if-not-exists"];
        eventually(|| match brokers[0].cli(&create) {
            output if output.code == Some(0) => Ok(()),
            output => Err(output.err),
        });
        let put = retry_http(&brokers[0], &format!("PUT /kv/{table}/stray"), r#"{"n":1}"#);
        assert_eq!(put.status, 200, "{}", put.body);
        for broker in &brokers {
            eventually(|| {
                let mut watch = broker.connect();
                let request = format!("GET /kv/{table}?watch&current&key=shop,id&where=n%3D1");
                write!(watch, "{request} HTTP/1.0\r\nHost: localhost\r\n\r\n").unwrap();
                let events = std::io::read_to_string(watch).map_err(|error| error.to_string())?;
                assert!(!events.contains("event: delete"), "{events}");
                match events.split_once("event: error\ndata: ") {
                    Some((_, error)) if error.contains("row 'stray': revision ") => Ok(()),
                    _ => Err(events),
                }
            });
        }
    }
}

/// Creates the topic `t` with three replicas, then turns it into a table with a unique index.
fn create(broker: &Weir, partitions: &str) {
    let create = ["topic", "create", "t", "--if-not-exists", "-p", partitions, "-r", "3"];
    let enable = [
        "config",
        "set",
        "cleanup.policy=compact",
        "kv.enable=true",
        "--topic",
        "t",
    ];
    for command in [&create[..], &enable] {
        eventually(|| match broker.cli(command) {
            said if said.code == Some(0) => Ok(()),
            said => Err(said.err),
        });
    }
    assert_eq!(
        retry_http(broker, "POST /kv/t", r#"{"indexes":"id:unique"}"#).status,
        200
    );
}

#[test]
fn replicated_table_loses_no_key_when_log_directory_fails() {
    let brokers = cluster(3);
    create(&brokers[0], "12");
    for key in keys() {
        retry_http(&brokers[0], &format!("PUT /kv/t/{key}"), "{}");
    }
    std::fs::remove_file(brokers[0].data.path().join("second/weir.meta")).unwrap();
    eventually(|| match brokers[0].cli(&["cluster", "health"]).out {
        said if said.contains("the directory is offline") => Ok(()),
        said => Err(said),
    });
    for (broker, round) in brokers[..2].iter().zip(0..) {
        check_by_key(broker, round);
        assert_eq!(retry_http(broker, "GET /kv/t?count", "").json(), json!({"count": KEYS}));
        assert_eq!(retry_http(broker, "GET /kv/t?stats", "").json()["rows"], KEYS);
    }
    for key in keys() {
        retry_http(&brokers[0], &format!("PUT /kv/t/{key}?ttl=0.2"), "{}");
    }
    eventually(|| match retry_http(&brokers[0], "GET /kv/t?count", "").json() {
        count if count == json!({"count": 0}) => Ok(()),
        count => Err(format!("rows do not expire: {count}")),
    });
}

#[test]
fn a_table_that_cannot_be_loaded_is_reported() {
    let weir = Weir::open(
        tempfile::tempdir().unwrap(),
        &["--set", "weir.tables.memory.bytes=100000"],
    );
    weir.ok(&["topic", "create", "t", "-p", "2", "-c", "cleanup.policy=compact"], "");
    let rows: String = (0..20_000).map(|number| format!("row{number}:{{}}\n")).collect();
    weir.ok(&["produce", "t", "-K", ":"], &rows);
    weir.ok(&["config", "set", "kv.enable=true", "--topic", "t", "--yes"], "");
    assert_eq!(http(&weir, "GET /kv/t?count", &[], "").status, 503);
    weir.ok(&["produce", "t", "-K", ":"], "kafka:{}\n");

    let health = weir.cli(&["cluster", "health", "--output", "json"]);
    assert_eq!(health.code, Some(1), "{}", health.out);
    let health: Value = serde_json::from_str(&health.out).unwrap();
    let mut findings = health["findings"].as_array().unwrap().iter();
    let closed = findings.find(|it| it["kind"] == "table_closed");
    let closed = closed.unwrap_or_else(|| panic!("{health}"));
    assert_eq!((&closed["topic"], &closed["partitions"]), (&json!("t"), &json!([0, 1])));
    assert!(
        closed["detail"]
            .as_str()
            .unwrap()
            .contains("weir.tables.memory.bytes=100000")
    );
    assert!(weir.metrics().contains("\nweir_tables_closed_partitions 2\n"));
    let mut admin = TcpStream::connect(&weir.admin).unwrap();
    admin.write_all(b"GET /readyz HTTP/1.0\r\n\r\n").unwrap();
    let ready = std::io::read_to_string(admin).unwrap();
    assert!(ready.contains("\nready\ntable_closed t-0: "), "{ready}");

    weir.ok(&["config", "set", "kv.enable=false", "--topic", "t"], "");
    assert!(weir.metrics().contains("\nweir_tables_closed_partitions 0\n"));
}

#[test]
fn reading_row_from_corrupt_compressed_batch_fails() {
    let weir = Weir::start();
    weir.ok(
        &[
            "topic",
            "create",
            "t",
            "-c",
            "cleanup.policy=compact",
            "-c",
            "kv.enable=true",
            "-c",
            "compression.type=lz4",
        ],
        "",
    );
    weir.ok(&["produce", "t", "-K", "="], "ana={\"city\":\"Oslo\"}\n");
    // Loads the table without caching the first batch.
    weir.ok(&["produce", "t", "-K", "="], "bo={\"city\":\"Rome\"}\n");
    assert_eq!(http(&weir, "GET /kv/t/bo", &[], "").body, r#"{"city":"Rome"}"#);
    let segment = weir.data.path().join("t-0/00000000000000000000.log");
    let at = std::fs::read(&segment)
        .unwrap()
        .windows(4)
        .position(|it| it == b"Oslo")
        .unwrap();
    let file = std::fs::OpenOptions::new().write(true).open(&segment).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&file, b"A", at as u64).unwrap();
    let read = http(&weir, "GET /kv/t/ana", &[], "");
    assert_eq!(read.status, 503, "{}", read.body);
}
