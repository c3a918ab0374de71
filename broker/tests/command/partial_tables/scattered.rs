//! A 24-partition table on six brokers, each hosting half, returns the same results as on a single broker.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::Stdio;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::{check_by_key, cluster, create, eventually, redis, retry_http};
use crate::harness::{Weir, weir_with};
use crate::redis::Client;
use crate::tables::http;

const ROWS: usize = 300;

/// The queries to compare. Each is paginated to its end.
const QUERIES: [&str; 26] = [
    "limit=70",
    "prefix=r1&limit=40",
    "order=age desc&limit=70",
    "where=city = 'c1'&order=age, score desc&limit=30&select=email",
    "where=score > 20&order=score&limit=100&scan",
    "key=id&where=id = 'r7'",
    "key=id&where=id = 'r7'&count",
    "where=bio matches 'red'&limit=40",
    "where=bio matches 'red' or bio matches 'rare'&limit=90",
    "where=email matches 'u7'",
    "where=age < 9&seen&limit=1000",
    "count",
    "count&where=age > 20",
    "count&where=age > 20&limit=7",
    "count&follower",
    "group=city&sum=age,score&avg=age,score&min=email&max=age",
    "avg=age&where=city = 'nowhere'",
    "sum=age&order=score desc&limit=25",
    "sum=age&limit=25",
    "explain&where=score > 3",
    "explain&where=city = 'c1'&order=age&limit=5",
    "explain&count",
    "sum=bio&where=email = 'u1'",
    "order=age&after=nonsense",
    "watch&from=0:0",
    "sample=10001",
];

fn query(broker: &Weir, params: &str) -> Value {
    retry_http(
        broker,
        &format!(
            "GET /kv/p?{}",
            params.replace(' ', "+").replace('>', "%3E").replace('<', "%3C")
        ),
        "",
    )
    .json()
}

fn pages(broker: &Weir, params: &str) -> Vec<Value> {
    let mut pages = vec![query(broker, params)];
    while let Some(next) = pages[pages.len() - 1]["next"].as_str() {
        pages.push(query(broker, &format!("{params}&after={next}")));
    }
    pages
}

/// Returns the lines of a streamed response. HTTP/1.0 avoids chunked encoding.
fn stream(broker: &Weir, params: &str) -> impl Iterator<Item = String> + use<> {
    eventually(|| {
        let mut stream = TcpStream::connect(&broker.kafka).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(90))).unwrap();
        write!(stream, "GET /kv/p?{params} HTTP/1.0\r\n\r\n").unwrap();
        let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
        let head: Vec<_> = lines.by_ref().take_while(|line| !line.is_empty()).collect();
        match head[0].contains(" 200 ") {
            true => Ok(lines),
            false => Err(format!("{head:?} {:?}", lines.next())),
        }
    })
}

/// Starts a watch and yields each event's name, cursor and data.
fn watch(broker: &Weir, params: &str) -> impl Iterator<Item = (String, String, Value)> + use<> {
    let mut lines = stream(broker, &format!("watch&{params}")).filter(|line| !line.is_empty());
    std::iter::from_fn(move || {
        let mut field = || Some(lines.next()?.split_once(':')?.1.trim().to_owned());
        Some((field()?, field()?, field()?.parse().unwrap()))
    })
}

/// Reads until this many rows have been put, and resumes if the watch ends. Returns their keys and the last cursor.
fn follow(broker: &Weir, cursor: &str, rows: usize) -> (Vec<String>, String) {
    let (mut keys, mut cursor) = (Vec::new(), cursor.to_owned());
    let begun = Instant::now();
    while keys.len() < rows {
        for (name, id, data) in watch(broker, &format!("from={cursor}")) {
            assert_ne!(name, "restart");
            // If the watch skipped rows, heartbeats would keep it open forever.
            assert!(begun.elapsed().as_secs() < 120, "only {} of {rows} rows", keys.len());
            cursor = id;
            keys.extend(data["key"].as_str().map(str::to_owned));
            if keys.len() == rows {
                break;
            }
        }
    }
    (keys, cursor)
}

fn retry_cli(broker: &Weir, command: &str) {
    eventually(|| match broker.cli(&command.split(' ').collect::<Vec<_>>()) {
        said if said.code == Some(0) => Ok(()),
        said => Err(said.err),
    });
}

/// Fills an ordinary compressed topic, then converts it to a table.
fn fill_and_convert(broker: &Weir, replicas: u32) {
    retry_cli(
        broker,
        &format!("topic create p --if-not-exists -p 24 -r {replicas} -c compression.type=lz4"),
    );
    let record = |n: usize| {
        let bio = ["red fox", "red red hen", "blue whale of rare size", "red"][n * n % 7 % 4];
        let (city, email) = (format!("c{}", n % 5), format!("u{}", n % (ROWS - 1)));
        format!(
            "r{n}={}\n",
            json!({"city": city, "email": email, "age": n * 7 % 43, "score": n as f64 / 4.0, "bio": bio, "fee": format!("{n}.1")})
        )
    };
    broker.ok(&["produce", "p", "-K", "="], &(0..ROWS).map(record).collect::<String>());
    retry_cli(
        broker,
        "config set cleanup.policy=compact kv.enable=true --topic p --yes",
    );
    assert_eq!(
        retry_http(broker, "POST /kv/p", r#"{"indexes":"city+age age bio:text"}"#).status,
        200
    );
}

fn all_keys() -> BTreeSet<String> {
    (0..ROWS).map(|n| format!("r{n}")).collect()
}

fn check_queries(broker: &Weir, single: &Weir) {
    for params in QUERIES {
        assert_eq!(pages(broker, params), pages(single, params), "{params}");
    }
    let warning = query(broker, "where=cty = 'c1'")["warning"].to_string();
    assert!(warning.contains("no row has the field `cty`"), "{warning}");
    assert_eq!(query(broker, "stats")["rows"], ROWS);

    let sample = query(broker, "sample=60&where=city = 'c1'&select=city");
    let rows = sample["rows"].as_array().unwrap();
    assert_eq!(
        rows.iter()
            .map(|row| row["key"].to_string())
            .collect::<BTreeSet<_>>()
            .len(),
        60
    );
    assert!(rows.iter().all(|row| row["value"] == json!({"city": "c1"})));

    let sorted = |broker| {
        let mut rows: Vec<_> = stream(broker, "all&where=age%3E5&select=age").collect();
        rows.sort();
        rows
    };
    assert_eq!(sorted(broker), sorted(single));
    assert_eq!(stream(broker, "all&limit=17").count(), 17);
}

/// `fee` is a decimal in a string.
fn check_declared_columns(broker: &Weir) {
    let declare = r#"{"settings":{"kv.columns":"lenient (fee numeric, email text primary key)"}}"#;
    assert_eq!(retry_http(broker, "POST /kv/p", declare).status, 200);
    eventually(|| match query(broker, "where=fee > 8 and fee < 11&sum=fee&max=fee") {
        found if found["groups"] == json!([[3, 27.3, "10.1"]]) => Ok(()),
        found => Err(found.to_string()),
    });
    let pages = pages(broker, "order=fee&limit=70");
    let rows = pages.iter().flat_map(|page| page["rows"].as_array().unwrap());
    assert!(
        rows.map(|row| row["key"].clone())
            .eq((0..ROWS).map(|n| format!("r{n}"))),
        "{pages:?}"
    );
    assert_eq!(query(broker, "count&where=email = 'u0'")["count"], 2);
}

/// Sends each `SCAN` page request to a different broker.
fn check_redis(brokers: &[Weir]) {
    let mut clients: Vec<_> = brokers.iter().map(Client::connect).collect();
    clients.iter_mut().for_each(|client| _ = redis(client, "SELECT p"));
    assert_eq!(redis(&mut clients[0], "DBSIZE"), format!(":{ROWS}"));
    let keys = redis(&mut clients[0], "KEYS r*");
    for client in &mut clients {
        let random = redis(client, "RANDOMKEY");
        assert!(keys.split(' ').any(|key| key == random), "{random}");
    }
    assert_eq!(keys.split(' ').count(), ROWS);
    assert_eq!(keys.split(' ').map(str::to_owned).collect::<BTreeSet<_>>(), all_keys());
    let (mut found, mut cursor) = (BTreeSet::new(), "0".to_owned());
    for turn in 0.. {
        let page = redis(&mut clients[turn % brokers.len()], &format!("SCAN {cursor} COUNT 5"));
        let mut words = page.split_whitespace().map(str::to_owned);
        cursor = words.next().unwrap();
        found.extend(words);
        if cursor == "0" {
            break;
        }
    }
    assert_eq!(found, all_keys());
}

fn check_watches(brokers: &[Weir]) {
    let (_, start, _) = watch(&brokers[0], "current").next().unwrap();
    let (mut keys, middle) = follow(&brokers[1], &start, 100);
    keys.extend(follow(&brokers[2], &middle, ROWS - 100).0);
    assert_eq!(BTreeSet::from_iter(keys), all_keys());

    // Change the cursor's tag, so that it seems to belong to another table.
    let foreign = format!(
        "{:04x}{}",
        u16::from_str_radix(&middle[..4], 16).unwrap() ^ 1,
        &middle[4..]
    );
    let events = watch(&brokers[0], &format!("from={foreign}&where=age%3C3")).filter(|(name, ..)| name != "place");
    assert_eq!(
        events.map(|(name, ..)| name).take(2).collect::<Vec<_>>(),
        ["restart", "put"]
    );

    let position = |cursor: &str| cursor.rsplit_once('-').unwrap().0.to_owned();
    let (_, now, _) = watch(&brokers[0], "group=g").next().unwrap();
    assert_eq!(position(&now), position(&follow(&brokers[0], &start, ROWS).1));
    retry_cli(&brokers[0], "group reset g --topic p --to-earliest --execute");
    let reset = retry_http(&brokers[1], "POST /kv/p", r#"{"group":"g"}"#).json();
    assert_eq!(position(reset["confirmed"].as_str().unwrap()), position(&start));
}

/// The first and the last row have the same email.
fn check_unique(broker: &Weir) {
    eventually(|| match broker.cli(&["kv", "add-index", "p", "email:unique"]).err {
        said if ["was not added", "'r0'", &format!("'r{}'", ROWS - 1), "u0"]
            .iter()
            .all(|it| said.contains(it)) =>
        {
            Ok(())
        }
        said => Err(said),
    });
    let await_state = |wanted: &[&str]| {
        eventually(|| match query(broker, "stats")["unique"]["email"].to_string() {
            state if wanted.iter().all(|word| state.contains(word)) => Ok(()),
            state => Err(state),
        });
    };
    retry_http(broker, "DELETE /kv/p/r0", "");
    retry_http(broker, "POST /kv/p", r#"{"indexes":"email:unique"}"#);
    await_state(&["ready"]);
}

/// Returns each partition's replicas.
fn placement(broker: &Weir) -> Vec<BTreeSet<u64>> {
    let described = broker.json(&["topic", "describe", "p"]);
    let replicas = |it: &Value| serde_json::from_value(it["replicas"].clone()).unwrap();
    described[0]["partitions"]
        .as_array()
        .unwrap()
        .iter()
        .map(replicas)
        .collect()
}

#[test]
fn results_do_not_depend_on_placement_and_are_never_partial() {
    let (single, mut brokers) = (Weir::start(), cluster(6));
    fill_and_convert(&single, 1);
    fill_and_convert(&brokers[0], 3);
    let mut held = BTreeMap::<u64, usize>::new();
    placement(&brokers[0])
        .into_iter()
        .flatten()
        .for_each(|node| *held.entry(node).or_default() += 1);
    assert!(held.values().all(|partitions| *partitions < 24), "{held:?}");
    check_queries(&brokers[0], &single);
    check_redis(&brokers);
    check_watches(&brokers);
    create(&brokers[0], "4");
    check_by_key(&brokers[0], 0);

    std::thread::scope(|scope| {
        let drain = scope.spawn(|| retry_cli(&brokers[1], "cluster drain 6"));
        while !drain.is_finished() {
            assert_eq!(query(&brokers[5], "count&where=age >= 0"), json!({"count": ROWS}));
            std::thread::sleep(Duration::from_millis(50));
        }
    });
    assert!(placement(&brokers[0]).iter().all(|nodes| !nodes.contains(&6)));

    // Broker 6 has no replica now.
    let (_, before, _) = watch(&brokers[5], "").next().unwrap();
    let mut command = weir_with(
        &brokers[5],
        &["kv", "watch", "p", "--current", "--prefix", "r299", "-n", "2"],
    );
    let mut watcher = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut printed = BufReader::new(watcher.stdout.take().unwrap())
        .lines()
        .map(Result::unwrap);
    assert!(printed.next().unwrap().contains(r#""key":"r299""#));
    drop(brokers.remove(4));
    check_queries(&brokers[4], &single);
    check_redis(&brokers);
    check_by_key(&brokers[0], 1);
    retry_http(&brokers[0], "PATCH /kv/p/r299", r#"{"age":1}"#);
    assert_eq!(follow(&brokers[4], &before, 1).0, ["r299"]);
    assert!(printed.next().unwrap().contains(r#""age":1,"#));
    assert!(watcher.wait().unwrap().success());
    check_declared_columns(&brokers[4]);
    check_unique(&brokers[4]);

    // Some partitions are left without a majority.
    let placement = placement(&brokers[0]);
    let second = *placement
        .iter()
        .find(|nodes| nodes.contains(&5))
        .unwrap()
        .first()
        .unwrap();
    drop(brokers.remove(second as usize - 1));
    let refused = http(&brokers[3], "GET /kv/p?count", &[], "");
    assert_eq!(refused.status, 503, "{}", refused.body);
    assert!(refused.body.contains(" p-"), "{}", refused.body);
}
