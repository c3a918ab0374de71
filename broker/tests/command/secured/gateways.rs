//! HTTP, Redis and the admin listener use the same users and ACLs as Kafka clients.

use std::io::{BufRead, BufReader, Read, Write};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::wire::Conn;
use super::{SecuredBroker, eventually};
use crate::harness::{captured, weir};

pub(super) const ACL_SETTINGS: [&str; 2] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
];

impl SecuredBroker {
    fn add_acl(&self, command: &str, user: &str, operation: &str, topic: &str) {
        self.weir
            .ok(&["acl", command, user, operation, &format!("topic:{topic}")], "");
    }
}

pub(super) fn http_request(user: &str, line: &str, body: &str) -> String {
    let login = match user {
        "" => String::new(),
        user => format!(
            "Authorization: Basic {}\r\n",
            BASE64_STANDARD.encode(format!("{user}:{user}-secret"))
        ),
    };
    format!(
        "{line} HTTP/1.1\r\nHost: localhost\r\n{login}Connection: close\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
}

/// Sends an HTTP request. Returns the status and the whole response.
fn http(mut wire: Conn, user: &str, line: &str, body: &str) -> (u16, String) {
    wire.write_all(http_request(user, line, body).as_bytes()).unwrap();
    let mut answer = String::new();
    wire.read_to_string(&mut answer).unwrap();
    (answer[9..12].parse().unwrap(), answer)
}

#[test]
fn http_requests_enforce_acls() {
    let broker = SecuredBroker::start(&ACL_SETTINGS);
    let ask = |user, line: &str, body: &str| http(broker.encrypted("BOTH", None), user, line, body);
    for nobody in ["", "mallory"] {
        let (status, answer) = ask(nobody, "GET /kv/t/k", "");
        assert!(status == 401 && answer.contains("www-authenticate: Basic"), "{answer}");
    }
    let rights: [&[&str]; 5] = [&[], &["read"], &["write"], &["read", "write"], &["all"]];
    // Each request lists the indexes of the permission sets above that allow it.
    let requests: [(&str, &str, &[usize]); 17] = [
        ("GET /kv/TOPIC/k", "", &[1, 3, 4]),
        ("GET /kv/TOPIC?all", "", &[1, 3, 4]),
        ("GET /kv/TOPIC?stats", "", &[1, 3, 4]),
        ("POST /kv/TOPIC", r#"{"get":["k"]}"#, &[1, 3, 4]),
        ("POST /kv/TOPIC", r#"{"find":{}}"#, &[1, 3, 4]),
        ("POST /kv/TOPIC", "{}", &[1, 2, 3, 4]),
        ("PUT /kv/TOPIC/k", r#"{"a":1}"#, &[2, 3, 4]),
        ("PATCH /kv/TOPIC/k", r#"{"b":1}"#, &[3, 4]),
        ("DELETE /kv/TOPIC/k", "", &[2, 3, 4]),
        ("POST /kv/TOPIC", r#"{"writes":[{"key":"k","put":{}}]}"#, &[2, 3, 4]),
        ("POST /kv/TOPIC", r#"{"writes":[{"key":"n","add":0}]}"#, &[3, 4]),
        (
            "POST /kv",
            r#"{"writes":[{"topic":"TOPIC","key":"k","put":{}}]}"#,
            &[2, 3, 4],
        ),
        (
            "POST /kv",
            r#"{"reads":[{"topic":"t0","key":"x","revision":null}],"writes":[{"topic":"TOPIC","key":"k","put":{}}]}"#,
            &[],
        ),
        ("POST /kv/TOPIC", r#"{"get":["k"],"indexes":"a"}"#, &[4]),
        ("POST /kv/TOPIC", r#"{"dropIndex":"a"}"#, &[4]),
        ("POST /kv/TOPIC", r#"{"settings":{"segment.ms":"100000"}}"#, &[4]),
        ("GET /cluster", "", &[]),
    ];
    for (place, operations) in rights.iter().enumerate() {
        let topic = format!("t{place}");
        assert!(http(broker.plain("OPEN"), "", &format!("PUT /kv/{topic}/k"), "{}").0 < 300);
        operations
            .iter()
            .for_each(|operation| broker.add_acl("allow", "alice", operation, &topic));
        for (line, body, enough) in requests {
            let (status, answer) = ask("alice", &line.replace("TOPIC", &topic), &body.replace("TOPIC", &topic));
            let is_right = if enough.contains(&place) {
                status < 300
            } else {
                status == 403
            };
            assert!(is_right, "{operations:?}: {line} {body}: {answer}");
        }
    }
    broker.add_acl("allow", "alice", "read", "new");
    assert_eq!(ask("alice", "POST /kv/new", r#"{"get":[],"indexes":"a"}"#).0, 403);
    broker.add_acl("allow", "alice", "write", "new");
    assert!(
        ask("alice", "PUT /kv/new/k", "{}")
            .1
            .contains("User:alice is not allowed to create the topic 'new'")
    );
    broker.add_acl("allow", "alice", "create", "new");
    let (status, answer) = ask("alice", "PUT /kv/new/k", "{}");
    assert!(status < 300, "{answer}");

    let by_certificate = |name| {
        http(
            broker.encrypted("CERTS", Some(&broker.authority.issue(name, 2100))),
            "",
            "GET /kv/t1/k",
            "",
        )
        .0
    };
    assert_eq!((by_certificate("alice"), by_certificate("bob")), (200, 403));

    let mut watcher = BufReader::new(broker.encrypted("BOTH", None));
    watcher
        .get_mut()
        .write_all(http_request("alice", "GET /kv/t1?watch", "").as_bytes())
        .unwrap();
    let mut lines = watcher.lines().map_while(Result::ok);
    assert!(lines.any(|line| line.starts_with("event: place")));
    broker.add_acl("deny", "alice", "read", "t1");
    assert!(http(broker.plain("OPEN"), "", "PUT /kv/t1/hidden", "{}").0 < 300);
    assert!(lines.all(|line| !line.contains("hidden")));
}

/// Pipelines `commands`, and returns the first word of the next `lines` reply lines.
pub(super) fn redis(wire: &mut BufReader<Conn>, commands: &[&str], lines: usize) -> Vec<String> {
    let mut sent = String::new();
    for command in commands {
        sent += &format!("*{}\r\n", command.split(' ').count());
        command
            .split(' ')
            .for_each(|word| sent += &format!("${}\r\n{word}\r\n", word.len()));
    }
    wire.get_mut().write_all(sent.as_bytes()).unwrap();
    let first_word = |line: std::io::Result<String>| line.unwrap().split(' ').next().unwrap().to_owned();
    wire.lines().take(lines).map(first_word).collect()
}

#[test]
fn redis_commands_enforce_acls() {
    let broker = SecuredBroker::start(&ACL_SETTINGS);
    let mut admin = BufReader::new(broker.plain("OPEN"));
    assert_eq!(
        redis(&mut admin, &["SET k v", "SELECT 1", "SET k hidden"], 3),
        ["+OK"; 3]
    );
    broker.add_acl("allow", "alice", "read", "redis");
    broker.add_acl("allow", "bob", "write", "redis");

    let mut wire = BufReader::new(broker.encrypted("BOTH", None));
    let mut says = |commands: &[&str], answers: &str| {
        let answers: Vec<_> = answers.split(' ').collect();
        assert_eq!(redis(&mut wire, commands, answers.len()), answers, "{commands:?}");
    };
    says(
        &["PING", "GET k", "HELLO 3", "AUTH alice wrong", "GET k"],
        "-NOAUTH -NOAUTH -NOAUTH -WRONGPASS -NOAUTH",
    );
    says(
        &["AUTH alice alice-secret", "GET k", "SET k w", "PING", "DBSIZE"],
        "+OK $1 v -NOPERM +PONG :1",
    );
    says(
        &["GET k", "SELECT 1", "WEIR.FOR 1 2", "WEIR.OFFSET k", "GET k"],
        "$1 v -NOPERM -ERR -ERR $1 v",
    );
    says(&["MULTI", "GET k", "DEL k", "EXEC"], "+OK +QUEUED -NOPERM -EXECABORT");
    says(
        &["PING", "AUTH bob bob-secret", "SET k w", "GET k"],
        "+PONG +OK +OK -NOPERM",
    );
    says(
        &["LPUSH l a", "BLPOP l 0", "EVAL return 0", "SUBSCRIBE c", "PUBLISH c m"],
        "-NOPERM -NOPERM -NOPERM -NOPERM :0",
    );
    says(
        &["SET k x GET", "GETDEL k", "INCR n", "KEYS *", "WATCH k"],
        "-NOPERM -NOPERM -NOPERM -NOPERM -NOPERM",
    );
    says(&["FLUSHDB", "FLUSHALL"], "-NOPERM -NOPERM");
    says(&["MULTI", "FLUSHDB", "EXEC"], "+OK -NOPERM -EXECABORT");
    says(&["MULTI", "SET k late"], "+OK +QUEUED");
    broker.add_acl("deny", "bob", "write", "redis");
    says(&["EXEC", "RESET", "PING"], "-EXECABORT +RESET -NOAUTH");
    assert_eq!(
        redis(&mut wire, &["HELLO 3 AUTH alice alice-secret", "GET k"], 28)[26..],
        ["$1", "w"]
    );
    broker.add_acl("allow", "alice", "delete", "redis");
    assert_eq!(
        redis(&mut wire, &["FLUSHALL", "DBSIZE", "FLUSHDB", "DBSIZE"], 4),
        ["-NOPERM", ":1", "+OK", ":0"]
    );
    assert_eq!(redis(&mut admin, &["DBSIZE"], 1), [":1"]);
    assert!(!broker.log().contains("-secret"));
}

#[test]
fn gateways_audit_only_table_admin_operations() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let broker = SecuredBroker::start(&[&format!("weir.audit.to=file:{}", log.path().display())]);
    let ask = |line: &str, body: &str| http(broker.plain("OPEN"), "", line, body).0;
    ask("DELETE /kv/missing/k", "");
    assert!(ask("PUT /kv/made/k", "{}") < 300 && ask("PUT /kv/made/l", "{}") < 300);
    assert_eq!(ask("POST /kv/made", r#"{"settings":{"nonsense":"1"}}"#), 400);
    assert!(ask("POST /kv/made", r#"{"settings":{"segment.ms":"100000"}}"#) < 300);
    let commands = ["DEL k", "SELECT 1", "SET k v", "SET k w", "FLUSHDB"];
    assert_eq!(
        redis(&mut BufReader::new(broker.plain("OPEN")), &commands, 5),
        [":0", "+OK", "+OK", "+OK", "+OK"]
    );

    let read = || std::fs::read_to_string(log.path()).unwrap();
    eventually(|| read().contains("FlushTable") && read().ends_with('\n'), read);
    let noted = |line: &str| {
        let line: serde_json::Value = serde_json::from_str(line).unwrap();
        ["what", "resource", "outcome", "detail"]
            .map(|it| line[it].as_str().unwrap_or("-"))
            .join(" ")
    };
    assert_eq!(
        read().lines().map(noted).collect::<Vec<_>>(),
        [
            "CreateTable Topic:made done -",
            "AlterTable Topic:made failed nonsense=1",
            "AlterTable Topic:made done segment.ms=100000",
            "CreateTable Topic:redis-1 done -",
            "FlushTable Topic:redis-1 done -",
        ]
    );
}

#[test]
fn redis_users_list_only_their_own_connections() {
    let broker = SecuredBroker::start(&ACL_SETTINGS);
    let mut wires = ["alice", "alice", "bob"].map(|user| {
        let mut wire = BufReader::new(broker.plain("LOGIN"));
        let login = format!("AUTH {user} {user}-secret");
        assert_eq!(redis(&mut wire, &[&login, "PUBSUB CHANNELS"], 2), ["+OK", "-NOPERM"]);
        wire
    });
    let users = |wire: &mut BufReader<Conn>| {
        redis(wire, &["CLIENT LIST"], 1);
        let user = |line: std::io::Result<String>| Some(line.unwrap().split_once(" user=")?.1.to_owned());
        wire.lines().map_while(user).collect::<Vec<_>>()
    };
    assert_eq!(users(&mut wires[0]), ["alice", "alice"]);
    assert_eq!(users(&mut wires[2]), ["bob"]);
    assert_eq!(
        users(&mut BufReader::new(broker.plain("OPEN"))),
        ["alice", "alice", "bob", "default"]
    );
}

#[test]
fn quotas_apply_to_http_and_redis() {
    let broker = SecuredBroker::start(&["quota.window.num=100"]);
    let large = "1".repeat(500_000);
    let mut open = BufReader::new(broker.plain("OPEN"));
    assert_eq!(redis(&mut open, &[&format!("SET k {large}")], 1), ["+OK"]);
    let quota = |words: &[&str]| {
        let open = broker.address("OPEN");
        let done = weir()
            .arg("quota")
            .args(words)
            .args(["--default-user", "-b", &open])
            .output();
        assert_eq!(captured(done.unwrap()).code, Some(0));
    };
    quota(&["set", "consumer_byte_rate=1000"]);
    let alice = |commands: &[&str], lines: usize| {
        let commands = [&["AUTH alice alice-secret"], commands].concat();
        redis(&mut BufReader::new(broker.plain("LOGIN")), &commands, 1 + lines)
    };
    // The quota is charged even if a client authenticates, reads and disconnects in one pipeline.
    assert_eq!(alice(&["GET k"], 2)[2], large);
    assert_eq!(http(broker.plain("LOGIN"), "bob", "GET /kv/redis/k", "").0, 200);
    std::thread::scope(|scope| {
        let by_redis = scope.spawn(|| alice(&["PING"], 1));
        let by_http = scope.spawn(|| http(broker.plain("LOGIN"), "bob", "GET /kv/redis/none", "").0);
        let paused = "weir_quota_throttled_total{quota=\"consumer_byte_rate\"} 2";
        let metrics = || broker.weir.metrics();
        eventually(|| metrics().contains(paused), metrics);
        assert!(!by_redis.is_finished() && !by_http.is_finished());
        quota(&["remove", "consumer_byte_rate"]);
        assert_eq!(
            (by_redis.join().unwrap()[1].as_str(), by_http.join().unwrap()),
            ("+PONG", 404)
        );
    });

    quota(&["set", "controller_mutation_rate=0.001"]);
    let put = |table| http(broker.plain("LOGIN"), "alice", &format!("PUT /kv/{table}/k"), "{}").0;
    assert_ne!(http(broker.plain("LOGIN"), "alice", "DELETE /kv/missing/k", "").0, 429);
    assert!(put("first") < 300 && put("first") < 300);
    assert_eq!(put("second"), 429);
    assert_eq!(alice(&["SELECT 1", "SET k v"], 2)[2], "-ERR");
}

#[test]
fn admin_listener_requires_authentication_except_for_probes() {
    let broker = SecuredBroker::start(&[
        ACL_SETTINGS[0],
        "super.users=User:alice",
        "weir.admin.listener.name=BOTH",
    ]);
    let encrypted = || Conn::encrypted(&broker.weir.admin, &broker.authority.0.pem(), None);
    assert!(
        http(Conn::plain(&broker.weir.admin), "", "GET /livez", "")
            .1
            .ends_with("\r\nalive\n")
    );
    assert!(http(encrypted(), "", "GET /readyz", "").1.ends_with("ready\n"));
    assert_eq!(
        http(Conn::plain(&broker.weir.admin), "alice", "GET /metrics", "").0,
        400
    );
    let status = |user| http(encrypted(), user, "GET /metrics", "").0;
    assert_eq!(["", "mallory", "bob", "alice"].map(status), [401, 401, 403, 200]);
}
