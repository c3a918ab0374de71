//! Lookups and joins by key must read little, and return what a planned scan returns.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use rand::RngExt;
use sql::{Engine, Limits};

use super::client::{Client, Observed};
use super::pushdown::{pick, seeds};
use super::{LIMITS, Memory, rows};

const COLUMNS: &str = "id bigint, n integer, s text, total numeric(8,2), at timestamptz, primary key (id)";

fn table(rows: usize, indexes: &str) -> Memory {
    let row = |id: usize| {
        let n = if id % 7 == 6 {
            "null".to_owned()
        } else {
            (id % 10).to_string()
        };
        format!(
            r#"{{"id":{id},"n":{n},"s":"k{}","total":{id}.5,"at":"2026-03-01T0{}:00:00Z"}}"#,
            id % 3,
            id % 4
        )
    };
    Memory::default().table("t", indexes, (0..rows).map(row))
}

fn connect(memory: Memory, limits: Limits) -> (Arc<Engine>, Arc<Observed>) {
    (Arc::new(Engine::new(limits)), Observed::new(memory))
}

/// Runs a statement often enough for the session to keep it, and to use what it has kept.
async fn warm_up(client: &mut Client, query: &str, parameter: &str) {
    for _ in 0..3 {
        client.run(query, &[parameter]).await.unwrap();
    }
}

#[tokio::test]
async fn lookups_match_planned_scans() {
    let conditions = [
        "id = $1",
        "n = $1",
        "key = 'k' || $1",
        "id in ($1, 3)",
        "id = $1::int + 1::bigint",
        "(n = $1 or n = 2)",
    ];
    let others = [
        "id <> $2",
        "($2 is null or id > $2)",
        "10 / $2 > n",
        "total > $2",
        "n not in ($2, 4)",
    ];
    let shapes = [
        ("*", "order by id"),
        ("upper(s), total * 2, at", "order by n desc, id limit 2 offset 1"),
        ("count(*), sum(total), max(s), avg(n), sum(n)", ""),
        (
            "coalesce(n, -1), n::bigint * 1000000000, at > '2026-03-01 01:30'",
            "order by id limit $2",
        ),
    ];
    let values = [
        "1",
        "2",
        "3",
        "5",
        "6",
        "9",
        "13",
        "99",
        "-1",
        "NULL",
        "x",
        "2147483647",
    ];
    for (seed, mut random) in seeds() {
        let memory = table(30, "n");
        let (engine, source) = connect(
            if random.random() {
                memory.declare(COLUMNS)
            } else {
                memory
            },
            LIMITS,
        );
        let mut client = Client::connect(&engine, &source).await;
        let ((select, rest), condition, other) = (
            pick(&mut random, &shapes),
            pick(&mut random, &conditions),
            pick(&mut random, &others),
        );
        let query = |from| format!("select {select} from {from} where {condition} and {other} {rest}");
        for run in 0..10 {
            // The last three values make the session bind again, so the first runs avoid them.
            let values = &values[..values.len() - if run < 6 { 3 } else { 0 }];
            let parameters = [pick(&mut random, values), pick(&mut random, values)];
            // No condition is pushed through a limit.
            let expected = client.run(&query("(select * from t limit 99) t"), &parameters).await;
            let query = query("t");
            assert_eq!(
                client.run(&query, &parameters).await,
                expected,
                "seed {seed}: {query} with {parameters:?}"
            );
        }
    }
}

#[tokio::test]
async fn kept_lookup_reads_once_on_the_connections_thread() {
    let (engine, source) = connect(table(10, "n").declare(COLUMNS), LIMITS);
    let mut client = Client::connect(&engine, &source).await;
    for (condition, first, next, calls) in [
        ("key = $1", "k1", "k2", "point"),
        ("id = $1", "1", "2", "point"),
        ("$1::bigint = n", "1", "2", "point"),
        ("id = any($1)", "{1}", "{2,77}", "topic read"),
    ] {
        let query = format!("select id, total from t where {condition} and at < now() + interval '100 years'");
        warm_up(&mut client, &query, first).await;
        source.take_calls();
        assert_eq!(client.run(&query, &[next]).await.unwrap(), "int8,numeric;2,2.50");
        assert_eq!(source.take_calls(), format!("admit may_read {calls}"), "{condition}");
    }
    let expensive = "select s ~ '(k*)*2' from t where id = $1";
    warm_up(&mut client, expensive, "1").await;
    source.take_calls();
    assert_eq!(client.run(expensive, &["2"]).await.unwrap(), "bool;t");
    assert_eq!(source.take_calls(), "admit sql:may_read sql:topic sql:read");
}

#[tokio::test]
async fn kept_lookup_follows_its_table_and_acls() {
    let (memory, query) = (table(10, "n"), "select total from t where n = $1");
    let (engine, source) = connect(memory.clone(), LIMITS);
    let mut client = Client::connect(&engine, &source).await;
    let many = format!("int8{}", ";7".repeat(200));
    for (next, expected) in [
        (Arc::new(memory.clone().declare(COLUMNS)), "numeric;2.50"),
        (Arc::new(memory.clone()), "numeric;2.5"),
        (memory.put("k2", r#"{"n":2,"total":"none"}"#), "text;none"),
        (
            Arc::new(Memory::default().table("t", "n", [r#"{"n":2,"total":7}"#; 200])),
            &many,
        ),
    ] {
        warm_up(&mut client, query, "1").await;
        *source.memory.lock() = next;
        assert_eq!(client.run(query, &["2"]).await.unwrap(), expected);
    }
    warm_up(&mut client, query, "1").await;
    assert_eq!(client.run(query, &["2"]).await.unwrap(), many);
    warm_up(&mut client, query, "1").await;
    source.is_denied.store(true, Relaxed);
    source.take_calls();
    assert_eq!(client.run(query, &["1"]).await.unwrap_err(), "42501");
    assert_eq!(source.take_calls(), "admit may_read");
}

#[tokio::test]
async fn kept_lookup_follows_settings_and_time() {
    let (engine, source) = connect(table(10, "").declare(COLUMNS), LIMITS);
    let mut client = Client::connect(&engine, &source).await;
    let query = "select at, at = '2026-03-01 03:00', current_setting('timezone') from t where id = $1";
    warm_up(&mut client, query, "1").await;
    let cheap = "select at from t where id = $1";
    warm_up(&mut client, cheap, "1").await;
    client.run("set timezone = 'Etc/GMT-1'", &[]).await.unwrap();
    assert_eq!(
        client.run(cheap, &["2"]).await.unwrap(),
        "timestamptz;2026-03-01 03:00:00+01"
    );
    assert_eq!(
        client.run(query, &["2"]).await.unwrap(),
        "timestamptz,bool,text;2026-03-01 03:00:00+01,t,Etc/GMT-1"
    );
    for now in ["now()", "current_timestamp", "'now'::timestamptz"] {
        let query = format!("select {now} from t where id = $1");
        warm_up(&mut client, &query, "1").await;
        client.run("begin", &[]).await.unwrap();
        assert_eq!(
            client.run(&query, &["1"]).await,
            client.run("values (now())", &[]).await
        );
        client.run("commit", &[]).await.unwrap();
    }
}

#[tokio::test]
async fn kept_lookup_holds_a_slot_and_can_be_stopped() {
    let (engine, source) = connect(table(10, ""), Limits { queries: 1, ..LIMITS });
    let (query, other_source) = ("select n from t where key = $1", Observed::new(table(10, "")));
    let (mut client, mut other) = (
        Client::connect(&engine, &source).await,
        Client::connect(&engine, &other_source).await,
    );
    warm_up(&mut client, query, "k1").await;
    warm_up(&mut other, query, "k1").await;
    source.is_stalled.store(true, Relaxed);
    client.send(query, &["k1"]).await;
    source.stalled.notified().await;
    other.run("set statement_timeout = 5", &[]).await.unwrap();
    assert_eq!(other.run(query, &["k1"]).await.unwrap_err(), "57014");
    sql::postgres::cancel(&engine, client.key);
    assert_eq!(client.result().await.unwrap_err(), "57014");

    warm_up(&mut client, query, "k1").await;
    source.is_stalled.store(true, Relaxed);
    client.run("set statement_timeout = 5", &[]).await.unwrap();
    assert_eq!(client.run(query, &["k1"]).await.unwrap_err(), "57014");
}

#[tokio::test]
async fn cancel_frees_the_slot_of_a_client_that_does_not_read() {
    let (engine, source) = connect(Memory::default(), Limits { queries: 1, ..LIMITS });
    let mut client = Client::connect(&engine, &source).await;
    client
        .send("select repeat('x', 1000) from generate_series(1, 1000000000)", &[])
        .await;
    while client.message().await.0 != b'D' {}
    sql::postgres::cancel(&engine, client.key);
    let next = tokio::time::timeout(Duration::from_secs(60), engine.json(source, "select 1"));
    next.await.expect("the slot is still held").unwrap();
    assert_eq!(client.result().await.unwrap_err(), "57014");
}

#[tokio::test]
async fn join_on_a_key_reads_only_the_keys_of_a_small_side() {
    let few = [
        r#"{"r":3,"k":"k3"}"#,
        r#"{"r":3,"k":"k3"}"#,
        r#"{"r":41,"k":"k41"}"#,
        r#"{"r":-1,"k":"no"}"#,
        "{}",
    ];
    let (engine, source) = (
        Engine::new(LIMITS),
        Arc::new(table(200, "").declare(COLUMNS).table("few", "", few)),
    );
    for (query, is_narrowed) in [
        ("select r, n from few join @ on id = r", true),
        ("select r, n from @ join few on t.key = k where n % 2 = 1", true),
        ("select r, n from few left join @ on t.key = 'k' || r", true),
        ("select r, n from few left join @ on id = r where k is null", true),
        ("select id, n from @ where id in (select r from few)", true),
        (
            "select r, k from few where not exists (select from @ where id = r)",
            true,
        ),
        ("select a.id, t.id from t a join @ on t.id = a.n where a.id = 17", true),
        (
            "with recursive c(i) as (select 99::bigint union all select id / 3 from c join @ on id = i where i > 0) select i, i from c",
            true,
        ),
        ("select r, id from few full join @ on id = r", false),
        ("select r, id from @ left join few on id = r", false),
        (
            "select id, n from @ where not exists (select from few where id = r)",
            false,
        ),
        ("select a.id, t.n from t a join @ on t.id = a.id + 1", false),
    ] {
        let from = |table| format!("{} order by 1, 2", query.replace('@', table));
        let expected = rows(&engine, &source, &from("(select * from t limit 999) t")).await;
        source.rows_read.store(0, Relaxed);
        assert_eq!(rows(&engine, &source, &from("t")).await, expected, "{query}");
        assert_eq!(source.rows_read.load(Relaxed) < 10, is_narrowed, "{query}");
    }
}
