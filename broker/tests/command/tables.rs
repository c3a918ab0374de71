//! Tables over HTTP and `weir kv`: a row written through any protocol is visible through all.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::Weir;

/// An HTTP response. `head` is lowercased.
pub(crate) struct HttpResponse {
    pub(crate) status: u16,
    head: String,
    pub(crate) body: String,
}

impl HttpResponse {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|problem| panic!("{problem}: {}", self.body))
    }
}

/// Starts a broker with topic auto-creation, unless `more` disables it.
pub(crate) fn start(more: &[&str]) -> Weir {
    Weir::start_with(tempfile::tempdir().unwrap(), |command| {
        command.args(more);
    })
}

/// Sends one HTTP request with these header lines.
pub(crate) fn http(weir: &Weir, request: &str, headers: &[&str], body: &str) -> HttpResponse {
    let mut stream = TcpStream::connect(&weir.kafka).unwrap();
    let host = if headers.iter().any(|line| line.starts_with("Host:")) {
        ""
    } else {
        "Host: localhost\r\n"
    };
    let headers: String = headers.iter().map(|line| format!("{line}\r\n")).collect();
    let length = body.len();
    let text =
        format!("{request} HTTP/1.1\r\n{host}{headers}Connection: close\r\nContent-Length: {length}\r\n\r\n{body}");
    stream.write_all(text.as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, body) = answer
        .split_once("\r\n\r\n")
        .unwrap_or_else(|| panic!("no response to {request}: {answer}"));
    HttpResponse {
        status: head.split(' ').nth(1).unwrap().parse().unwrap(),
        head: head.to_lowercase(),
        body: body.to_owned(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_are_written_changed_and_found_over_http() {
    let mut weir = start(&[]);
    let written = http(
        &weir,
        "PUT /kv/users/ana",
        &["If-None-Match: *"],
        r#"{"city":"Oslo","age":31}"#,
    );
    assert_eq!((written.status, written.json()), (200, json!({"revision": "0:0"})));
    assert!(written.head.contains("etag: \"0:0\""), "{}", written.head);
    // A producer's record is a row as well.
    weir.ok(&["produce", "users", "-K", ":"], "bo:{\"city\":\"Oslo\",\"age\":44}\n");
    assert_eq!(
        http(&weir, "PATCH /kv/users/bo", &[], r#"{"age":45,"tags":["vip"]}"#).status,
        200
    );
    let bo = http(&weir, "GET /kv/users/bo", &[], "");
    assert_eq!(bo.body, r#"{"city":"Oslo","age":45,"tags":["vip"]}"#);
    assert!(bo.head.contains("content-type: application/json") && bo.head.contains("etag: \"0:2\""));
    assert_eq!(
        http(&weir, "GET /kv/users/bo", &["If-None-Match: \"0:2\""], "").status,
        304
    );

    let found = http(
        &weir,
        "GET /kv/users?where=city+%3D+$1+and+age%3E40&arg=%22Oslo%22",
        &[],
        "",
    );
    let row = json!({"key": "bo", "revision": "0:2", "value": {"city": "Oslo", "age": 45, "tags": ["vip"]}});
    assert_eq!(found.json(), json!({"rows": [row], "next": null}));
    let page = http(&weir, "GET /kv/users?order=age+desc&limit=1", &[], "").json();
    assert_eq!(page["rows"][0]["key"], "bo");
    let next = page["next"].as_str().unwrap();
    let rest = http(&weir, &format!("GET /kv/users?order=age+desc&after={next}"), &[], "").json();
    assert_eq!(
        (&rest["rows"][0]["key"], rest["rows"].as_array().unwrap().len()),
        (&json!("ana"), 1)
    );

    let changed = http(&weir, "PUT /kv/users/bo", &["If-Match: \"0:1\""], "{}");
    assert_eq!((changed.status, &changed.json()["current"]), (412, &json!("0:2")));
    assert_eq!(
        http(&weir, "DELETE /kv/users/bo", &["If-Match: \"0:2\""], "").status,
        204
    );
    assert_eq!(http(&weir, "GET /kv/users/bo", &[], "").status, 404);

    let together = |body: Value| http(&weir, "POST /kv", &[], &body.to_string());
    let all = together(json!({
        "reads": [{"topic": "users", "key": "bo", "revision": null}],
        "writes": [
            {"topic": "users", "key": "cy", "put": {"n": 1}, "only_if": "absent"},
            {"topic": "users", "key": "ana", "merge": {"city": "Bergen"}},
            {"topic": "users", "key": "nobody", "delete": true},
        ],
    }));
    assert_eq!(
        (all.status, &all.json()["revisions"]),
        (200, &json!(["0:4", "0:5", null])),
        "{}",
        all.body
    );
    let wide = together(json!({"writes": [
        {"topic": "orders", "key": "7", "put": {"user": "cy"}, "only_if": "absent"},
        {"topic": "users", "key": "cy", "merge": {"orders": 1}},
        {"topic": "orders", "key": "8", "delete": true},
    ]}));
    assert_eq!(
        (wide.status, &wide.json()["revisions"]),
        (200, &json!(["0:0", "0:6", null])),
        "{}",
        wide.body
    );
    assert_eq!(http(&weir, "GET /kv/users/cy", &[], "").body, r#"{"n":1,"orders":1}"#);
    let none = together(json!({"writes": [
        {"topic": "orders", "key": "9", "put": {}},
        {"topic": "users", "key": "cy", "put": {}, "only_if": "0:4"},
    ]}));
    assert_eq!(
        (
            none.status,
            &none.json()["current"],
            http(&weir, "GET /kv/orders/9", &[], "").status
        ),
        (412, &json!("0:6"), 404),
        "{}",
        none.body
    );
    // The conflict reports the row that was read, not the merged row with the same key in another table.
    assert_eq!(http(&weir, "PUT /kv/orders/cy", &[], "{}").status, 200);
    let stale = together(json!({
        "reads": [{"topic": "users", "key": "cy", "revision": "0:4"}],
        "writes": [{"topic": "orders", "key": "cy", "merge": {"n": 1}}],
    }));
    assert_eq!(
        (stale.status, &stale.json()["current"]),
        (412, &json!("0:6")),
        "{}",
        stale.body
    );
    // A transaction commits only if its queries would still return the same rows.
    http(&weir, "PUT /kv/shifts/1", &[], r#"{"day":"mon","who":"ana"}"#);
    let page = http(&weir, "GET /kv/shifts?where=day%20=%20'mon'&seen", &[], "").json();
    assert_eq!(
        (&page["rows"][0]["revision"], &page["seen"]),
        (&json!("0:0"), &json!(["0:1"]))
    );
    let swap = json!({
        "reads": [{"topic": "shifts", "key": "1", "revision": "0:0"}],
        "searches": [{"topic": "shifts", "where": "day = $1", "arg": ["mon"], "seen": page["seen"]}],
        "writes": [{"topic": "orders", "key": "swap", "put": {}}],
    });
    http(&weir, "PUT /kv/shifts/2", &[], r#"{"day":"tue","who":"bo"}"#);
    assert_eq!(together(swap.clone()).status, 200);
    http(&weir, "PATCH /kv/shifts/2", &[], r#"{"day":"mon"}"#);
    let late = together(swap);
    assert_eq!((late.status, &late.json()["key"]), (412, &json!("2")), "{}", late.body);
    let refused = together(json!({"searches": [{"topic": "shifts", "seen": [], "count": true}], "writes": []}));
    assert!(
        refused.status == 400 && refused.body.contains("remove all, count"),
        "{}",
        refused.body
    );

    let none = together(json!({"writes": [
        {"topic": "users", "key": "di", "put": {}},
        {"topic": "users", "key": "cy", "put": {}, "only_if": "absent"},
    ]}));
    assert_eq!(
        (none.status, http(&weir, "GET /kv/users/di", &[], "").status),
        (412, 404),
        "{}",
        none.body
    );
    // A failed precondition returns 412 for every kind of write.
    for (write, status) in [
        (json!({"key": "cy", "put": {}, "only_if": "absent"}), 412),
        (json!({"key": "cy", "merge": {}, "only_if": "absent"}), 412),
        (json!({"key": "cy", "add": 1, "only_if": "absent"}), 412),
        (json!({"key": "nobody", "merge": {}, "only_if": "present"}), 412),
        (json!({"key": "nobody", "delete": true, "only_if": "present"}), 412),
        (json!({"key": "nobody", "merge": {}}), 404),
    ] {
        let mut write = write;
        write["topic"] = "users".into();
        assert_eq!(together(json!({ "writes": [write] })).status, status, "{write}");
    }
    for (writes, said) in [
        (
            json!([{"topic": "users", "key": "a"}]),
            "needs exactly one of put, merge, add and delete",
        ),
        (
            json!([{"topic": "users", "key": "a", "delete": true}, {"topic": "users", "key": "a", "put": {}}]),
            "appears twice",
        ),
        (
            json!([{"topic": "users", "key": "a", "put": {}, "ttl": -1}]),
            "'ttl' must be a positive number of seconds",
        ),
    ] {
        let refused = together(json!({ "writes": writes }));
        assert!(refused.status == 400 && refused.body.contains(said), "{}", refused.body);
    }

    // The query argument `"null"` is a string, not null.
    let many = |body: Value| http(&weir, "POST /kv/users", &[], &body.to_string());
    let found = many(json!({"find": {"where": "city = $1", "arg": "null", "prefix": null}}));
    assert_eq!(
        (found.status, &found.json()["rows"]),
        (200, &json!([])),
        "{}",
        found.body
    );
    let keys: Vec<_> = (0..10_001).map(|key: i32| key.to_string()).collect();
    let refused = many(json!({ "get": keys }));
    assert!(
        refused.status == 400 && refused.body.contains("10000 rows at most"),
        "{}",
        refused.body
    );

    let own = http(&weir, "PUT /kv/__consumer_offsets/a", &[], "{}");
    assert!(
        own.status == 400 && own.body.contains("is internal and cannot be a table"),
        "{}",
        own.body
    );

    // Special characters in keys and values round-trip unchanged.
    let key = "a%2Fb%20%22%3Cc%3E/%C3%A9";
    assert_eq!(
        http(&weir, &format!("PUT /kv/users/{key}"), &[], r#"{"x":"\r\n</script>"}"#).status,
        200
    );
    let odd = http(&weir, "GET /kv/users?prefix=a/", &[], "").json();
    assert_eq!(
        (&odd["rows"][0]["key"], &odd["rows"][0]["value"]["x"]),
        (&json!("a/b \"<c>/é"), &json!("\r\n</script>"))
    );
    let own = weir.cli(&["topic", "delete", "__table_commits", "--yes"]);
    assert!(
        own.code != Some(0) && own.err.contains("internal topic cannot be deleted"),
        "{}",
        own.err
    );
    weir.stop();
}

#[tokio::test(flavor = "multi_thread")]
async fn http_errors_have_status_and_advice() {
    let mut weir = start(&[
        "--set",
        "auto.create.topics.enable=false",
        "--set",
        "weir.http.allowed.origins=https://app.example",
    ]);
    let refused = |request: &str, headers: &[&str], body: &str, status: u16, said: &str| {
        let answer = http(&weir, request, headers, body);
        assert!(
            answer.status == status && answer.json()["message"].as_str().unwrap().contains(said),
            "{request}: {} {}",
            answer.status,
            answer.body
        );
    };
    refused("PUT /kv/users/ana", &[], "{}", 404, "auto.create.topics.enable=false");
    weir.ok(&["topic", "create", "plain"], "");
    weir.ok(
        &[
            "topic",
            "create",
            "users",
            "-c",
            "cleanup.policy=compact",
            "-c",
            "kv.enable=true",
        ],
        "",
    );
    refused(
        "GET /kv/plain/x",
        &[],
        "",
        400,
        "is not a table: set cleanup.policy=compact and kv.enable=true on it (compaction then deletes",
    );
    refused("PUT /kv/users/x", &[], "[1]", 400, "is not a JSON object");
    refused(
        "PUT /kv/users/x",
        &[],
        &"x".repeat(2 << 20),
        413,
        "is larger than 1048588 bytes",
    );
    refused("GET /kv/users?wher=1", &[], "", 400, "unknown parameter 'wher'");
    refused(
        "GET /kv/users?where=age+%3E",
        &[],
        "",
        400,
        "at the end of the condition",
    );
    refused("GET /kv/users?after=x", &[], "", 400, "invalid cursor");
    refused(
        "PUT /kv/users/x?ttl=soon",
        &[],
        "{}",
        400,
        "'ttl' must be a positive number of seconds",
    );
    refused("GET /kv/nobody", &[], "", 404, "table 'nobody' does not exist");
    refused("PATCH /kv/users", &[], "", 405, "GET, HEAD");
    refused("GET /metrics", &[], "", 404, &weir.admin);
    refused(
        "GET /kv/users",
        &["Host: evil.example:9092"],
        "",
        403,
        "weir.http.allowed.hosts",
    );
    refused(
        "GET /kv/users",
        &["Origin: https://evil.example"],
        "",
        403,
        "weir.http.allowed.origins",
    );
    let page = http(&weir, "GET /kv/users", &["Origin: https://app.example"], "");
    assert!(page.status == 200 && page.head.contains("access-control-allow-origin: https://app.example"));
    assert_eq!(
        http(&weir, "OPTIONS /kv/users/x", &["Origin: https://app.example"], "").status,
        204
    );
    weir.stop();

    // The HTTP gateway can be disabled.
    let mut weir = start(&["--set", "weir.doors=kafka"]);
    let answer = http(&weir, "GET /kv/users", &[], "");
    assert!(answer.status == 400 && answer.body.starts_with("This port speaks Kafka's protocol."));
    weir.stop();
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_are_read_and_written_by_the_command_line() {
    let mut weir = start(&[]);
    weir.ok(
        &[
            "kv",
            "put",
            "users",
            "ana",
            r#"{"city":"Oslo","age":31}"#,
            "--if-absent",
        ],
        "",
    );
    weir.ok(&["kv", "put", "users", "b/o %"], r#"{"city":"Rome","age":44}"#);
    assert_eq!(
        weir.ok(&["kv", "get", "users", "ana"], ""),
        "{\"city\":\"Oslo\",\"age\":31}\n"
    );
    assert_eq!(
        weir.ok(&["kv", "scan", "users"], ""),
        "ana\t{\"city\":\"Oslo\",\"age\":31}\nb/o %\t{\"city\":\"Rome\",\"age\":44}\n"
    );
    let refused = weir.cli(&["kv", "put", "users", "ana", "{}", "--if-absent"]);
    assert!(
        refused.code == Some(1) && refused.err.contains("row 'ana' already exists"),
        "{}",
        refused.err
    );

    weir.ok(&["kv", "add-index", "users", "city+age"], "");
    let stats = weir.json(&["kv", "stats", "users"]);
    assert_eq!(
        (&stats["rows"], &stats["values"], &stats["indexes"], &stats["invalid"]),
        (&json!(2), &json!("json"), &json!(["city+age"]), &json!(0))
    );
    assert!(
        stats["bytes"].as_u64() > Some(100) && stats["memory"].as_u64() > Some(0),
        "{stats}"
    );
    let explained = weir.ok(&["kv", "scan", "users", "--where", "city = 'Rome'", "--explain"], "");
    assert!(explained.contains("index city+age: looks up city"), "{explained}");
    let lines = weir.ok(
        &["kv", "scan", "users", "--where", "city = 'Rome'", "--output", "json"],
        "",
    );
    assert_eq!(serde_json::from_str::<Value>(&lines).unwrap()["key"], "b/o %");
    let refused = weir.cli(&["config", "set", "kv.indexes=city;age", "--topic", "users"]);
    assert!(refused.err.contains("found ';age'"), "{}", refused.err);

    // Scan more rows than fit in one page.
    let rows: String = (0..2_500).map(|n| format!("n{n:04}:{{\"n\":{n}}}\n")).collect();
    weir.ok(&["produce", "users", "-K", ":"], &rows);
    let all = weir.ok(&["kv", "scan", "users", "--prefix", "n"], "");
    assert!(all.lines().count() == 2_500 && all.lines().is_sorted());
    assert_eq!(
        weir.ok(&["kv", "scan", "users", "-n", "1500"], "").lines().count(),
        1_500
    );

    // An invalid record is rejected at produce time, unless `kv.invalid=skip`.
    let refused = weir.run(&["produce", "users", "-K", ":"], b"ok:{}\nbad:[1]\n");
    let said = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(
        !refused.status.success() && said.contains("record 1 of the batch is not a valid row"),
        "{said}"
    );
    weir.ok(&["config", "set", "kv.invalid=skip", "--topic", "users"], "");
    weir.ok(&["produce", "users", "-K", ":"], "bad:[1]\n");
    assert!(!weir.ok(&["kv", "scan", "users"], "").contains("bad"));
    assert_eq!(weir.json(&["kv", "stats", "users"])["invalid"], 1);

    weir.ok(&["kv", "del", "users", "ana"], "");
    assert!(
        weir.cli(&["kv", "get", "users", "ana"])
            .err
            .contains("row 'ana' not found")
    );
    weir.ok(&["kv", "put", "users", "soon", "{}", "--ttl", "1"], "");
    weir.ok(&["kv", "put", "users", "late", "{}", "--ttl", "30d"], "");
    while weir.cli(&["kv", "get", "users", "soon"]).code == Some(0) {
        std::thread::sleep(Duration::from_millis(100));
    }
    weir.ok(&["kv", "get", "users", "late"], "");
    let seen = weir.ok(&["kv", "watch", "users", "--current", "--prefix", "l", "-n", "1"], "");
    assert!(seen.starts_with("put\t{\"key\":\"late\",\"revision\":"), "{seen}");
    weir.ok(&["kv", "put", "blobs", "x", "--bytes"], "a\nb");
    assert_eq!(weir.ok(&["kv", "get", "blobs", "x"], ""), "a\nb");
    weir.stop();
}

/// A watch connection and the bytes received on it.
struct Watcher {
    stream: TcpStream,
    received: Vec<u8>,
}

impl Watcher {
    fn new(weir: &Weir, more: &str) -> Self {
        let mut stream = TcpStream::connect(&weir.kafka).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        let request = format!("GET /kv/users?watch HTTP/1.1\r\nHost: localhost\r\n{more}\r\n");
        stream.write_all(request.as_bytes()).unwrap();
        let received = Vec::new();
        let mut listener = Watcher { stream, received };
        let head = listener.read_until("id: ");
        assert!(
            head.to_lowercase().contains("content-type: text/event-stream"),
            "{head}"
        );
        listener
    }

    /// Reads until `end` appears, and returns everything received.
    fn read_until(&mut self, end: &str) -> String {
        let (begun, mut piece) = (Instant::now(), [0; 4096]);
        loop {
            let received = String::from_utf8_lossy(&self.received).into_owned();
            if received.contains(end) {
                return received;
            }
            let length = self.stream.read(&mut piece).unwrap();
            assert!(
                length > 0 && begun.elapsed() < Duration::from_secs(60),
                "{end} was not received: {received}"
            );
            self.received.extend(&piece[..length]);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_streams_changes_and_resumes_from_last_event_id() {
    let mut weir = start(&[]);
    weir.ok(&["kv", "put", "users", "ana", r#"{"age":31}"#], "");
    let mut first = Watcher::new(&weir, "");
    weir.ok(&["produce", "users", "-K", ":"], "bo:{\"age\":1}\n");
    weir.ok(&["kv", "del", "users", "ana"], "");
    let events = first.read_until("\"expired\":false");
    let put = events.find("event: put\nid: ").unwrap_or_else(|| panic!("{events}"));
    assert!(
        events.contains(r#"data: {"key":"bo","revision":"0:1","value":{"age":1}}"#),
        "{events}"
    );
    let id = events[put..].lines().nth(1).unwrap().strip_prefix("id: ").unwrap();
    // Resuming after the put delivers only the deletion.
    let mut again = Watcher::new(&weir, &format!("Last-Event-ID: {id}\r\n"));
    let events = again.read_until("\"expired\":false");
    assert!(
        events.contains("event: delete") && !events.contains("event: put"),
        "{events}"
    );
    // Open watches do not delay shutdown.
    let begun = Instant::now();
    assert_eq!(weir.stop(), Some(0));
    assert!(begun.elapsed() < Duration::from_secs(5));
}

/// For values of every type, an ordered query returns the same rows with an index as with a full scan.
#[tokio::test(flavor = "multi_thread")]
async fn index_order_matches_full_scan_order() {
    let mut weir = start(&[]);
    let table = ["--config", "cleanup.policy=compact", "--config", "kv.enable=true"];
    weir.ok(
        &[&["topic", "create", "wide", "--partitions", "3"][..], &table].concat(),
        "",
    );
    compare_orders(&weir, "mixed");
    compare_orders(&weir, "wide");
    weir.stop();
}

fn compare_orders(weir: &Weir, topic: &str) {
    let ask = |body: Value| http(weir, &format!("POST /kv/{topic}"), &[], &body.to_string()).json();
    let long = "é".repeat(130);
    let values = json!([
        null, true, false, -1, 0, 0.5, 7, u64::MAX, "", "a", "b", long, format!("{long}!"), [3, 1], [], ["a"], {"x": 1}
    ]);
    let values = values.as_array().unwrap();
    let row = |number: usize| {
        let value = &values[number * 7 % 97 % values.len()];
        json!({"indexed": value, "plain": value, "city": number % 3, "town": number % 3, "number": number})
    };
    let writes: Vec<_> = (0..500)
        .map(|number| json!({"key": number.to_string(), "put": row(number)}))
        .collect();
    ask(json!({"indexes": "indexed city+indexed", "writes": writes}));
    let pages = |field: &str, direction: &str, condition: &str| {
        let (mut keys, mut after) = (Vec::new(), Value::Null);
        loop {
            let find = json!({"order": format!("{field}{direction}"), "where": condition, "limit": 60, "after": after});
            let page = ask(json!({ "find": find }));
            keys.extend(
                page["rows"]
                    .as_array()
                    .unwrap()
                    .iter()
                    .map(|row| row["key"].to_string()),
            );
            after = page["next"].clone();
            if after.is_null() {
                return keys;
            }
        }
    };
    for direction in ["", " desc", " desc, number"] {
        let all = pages("plain", direction, "true");
        assert_eq!(all.len(), 500);
        assert_eq!(pages("indexed", direction, "true"), all, "all{direction}");
        assert_eq!(
            pages("indexed", direction, "city = 1"),
            pages("plain", direction, "town = 1"),
            "of a city{direction}"
        );
        let between = |field: &str, city: &str| {
            pages(
                field,
                direction,
                &format!("{city} = 2 and {field} >= 0 and {field} < 8"),
            )
        };
        assert_eq!(between("indexed", "city"), between("plain", "town"), "some{direction}");
    }
    let explained = ask(json!({"find": {"order": "indexed desc", "where": "city = 1", "limit": 2, "explain": true}}));
    assert_eq!(
        explained["explain"],
        format!("{topic}  where city = 1  order by indexed desc  limit 2\n")
            + "index city+indexed: looks up city, and reads the first rows by indexed desc"
    );
}

/// Uses kcat. librdkafka's default partitioner differs from that of the Java client.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs kcat; ./test installs it and runs this test"]
async fn librdkafka_records_become_rows_with_matching_partitioner() {
    let mut weir = start(&[]);
    for (topic, hash, partitioner, other) in [
        ("by-crc32", "crc32", "consistent_random", "murmur2_random"),
        ("by-murmur2", "murmur2", "murmur2_random", "consistent_random"),
    ] {
        let hash = format!("kv.partitioner={hash}");
        let settings = ["cleanup.policy=compact", "kv.enable=true", "kv.indexes=city", &hash];
        let settings = settings.iter().flat_map(|setting| ["--config", setting]);
        let create: Vec<_> = ["topic", "create", topic, "--partitions", "4"]
            .into_iter()
            .chain(settings)
            .collect();
        weir.ok(&create, "");
        let produce = |partitioner: &str| {
            let mut kcat = Command::new("kcat");
            kcat.args([
                "-P",
                "-b",
                &weir.kafka,
                "-t",
                topic,
                "-K",
                ":",
                "-X",
                "message.timeout.ms=5000",
            ]);
            kcat.args(["-X", &format!("partitioner={partitioner}")])
                .stdin(Stdio::piped())
                .stderr(Stdio::piped());
            let mut kcat = kcat.spawn().expect("kcat is installed by ./test");
            let rows: String = (0..40)
                .map(|row| format!("k{row}:{{\"city\":\"c{}\"}}\n", row % 4))
                .collect();
            kcat.stdin.take().unwrap().write_all(rows.as_bytes()).unwrap();
            kcat.wait_with_output().unwrap()
        };
        let produced = produce(partitioner);
        assert!(
            produced.status.success(),
            "{}",
            String::from_utf8_lossy(&produced.stderr)
        );
        let found = http(&weir, &format!("GET /kv/{topic}?where=city%20=%20'c1'&count"), &[], "");
        assert_eq!(found.json(), json!({"count": 10}));
        assert_eq!(
            http(&weir, &format!("GET /kv/{topic}/k7"), &[], "").json(),
            json!({"city": "c3"})
        );
        // Records sent to the wrong partition are rejected.
        let refused = produce(other);
        let said = String::from_utf8_lossy(&refused.stderr);
        assert!(
            said.contains("INVALID_RECORD") || said.contains("failed to validate"),
            "{said}"
        );
    }
    weir.stop();
}
