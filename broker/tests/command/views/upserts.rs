//! Views whose source rows are updated, deleted and truncated.

use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use serde_json::{Value, json};

use super::{eventually, feed, get, restart, rows, rows_at, run, run_err, wait};
use crate::harness::Weir;

fn event(lsn: u64, row: &Value) -> String {
    let event = json!({"op": "u", "after": row, "source": {"connector": "postgresql", "lsn": lsn}});
    format!("{}={event}\n", json!({"id": row["id"]}))
}

#[test]
fn aggregate_of_a_table_follows_updates_deletes_and_expiry() {
    let weir = Weir::start();
    run(&weir, "kv create t");
    run(&weir, r#"kv put t 1 {"shop":"oslo","n":0.1}"#);
    run(&weir, r#"kv put t 2 {"shop":"oslo","n":0.7}"#);
    run(&weir, r#"kv put t 3 {"shop":"rome","n":5}"#);
    run(
        &weir,
        "view create v --from t --group-by shop --sum n --max n -p 2 --index count",
    );
    assert_eq!(rows(&weir, "v")["oslo"]["sum_n"], 0.8);

    let weir = restart(weir);
    feed(&weir, "produce t -K = -Z", "2=\n3={\"shop\":\"oslo\",\"n\":0.2}\n");
    assert_eq!(
        rows(&weir, "v"),
        json!({"oslo": {"shop": "oslo", "count": 2, "sum_n": 0.3, "max_n": 0.2}})
    );
    assert_eq!(get(&weir, "/kv/v?count")["count"], 1);
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("v.jsonl");
    run(&weir, &format!("kv export v {}", file.display()));
    assert_eq!(std::fs::read_to_string(file).unwrap().lines().count(), 1);

    run(&weir, "config set kv.ttl.ms=1 --topic t --yes");
    eventually(|| match rows(&weir, "v") {
        rows if rows == json!({}) => Ok(()),
        rows => Err(rows.to_string()),
    });
}

#[test]
fn aggregate_of_a_table_skips_what_the_table_skips() {
    let (weir, random) = (Weir::start(), &mut StdRng::seed_from_u64(1));
    run(
        &weir,
        "topic create t -p 2 -c cleanup.policy=compact -c kv.enable=true -c kv.invalid=skip -c kv.key=int",
    );
    run(
        &weir,
        "view create v --from t --group-by id --sum n -p 2 --on-error skip",
    );
    for round in 0..4 {
        let record = |n: u32| {
            let id = if n.is_multiple_of(5) {
                format!("x{n}")
            } else {
                n.to_string()
            };
            let row = json!({"id": id, "n": round}).to_string();
            format!("{id}={}\n", [row.as_str(), &row, "", "{"].choose(random).unwrap())
        };
        let records: String = (0..60).map(record).collect();
        feed(&weir, &format!("produce t -K = -Z -p {}", round % 2), &records);
        let mut expected = rows_at(&weir, "/kv/t?limit=1000");
        for row in expected.as_object_mut().unwrap().values_mut() {
            *row = json!({"id": row["id"], "count": 1, "sum_n": row["n"]});
        }
        assert_ne!(expected, json!({}));
        assert_eq!(rows(&weir, "v"), expected, "round {round}");
    }

    let skipped = wait(&weir, "v")["skipped"].as_u64().unwrap();
    feed(&weir, "produce t -K = -Z", "y={}\nz=\n");
    assert_eq!(wait(&weir, "v")["skipped"], skipped + 1);
    run(&weir, "view create all --from t --key-type string --on-error skip");
    assert_eq!(rows(&weir, "all")["y"], json!({}));
}

#[test]
fn change_stream_is_filled_rekeyed_and_truncated() {
    let weir = Weir::start();
    run(&weir, "topic create t -p 2");
    feed(
        &weir,
        "produce t -K = -p 0",
        &event(1, &json!({"id": 1, "n": 1, "text": "long"})),
    );
    run(
        &weir,
        "view create big --from t --unwrap debezium --where n>1 --keep-filtered",
    );
    run(&weir, "view create by-n --from t --unwrap debezium --key n -p 2");
    run(&weir, "view create total --from big --sum n");
    assert_eq!(rows(&weir, "total"), json!({}));
    wait(&weir, "by-n");

    let weir = restart(weir);
    let all = || json!(["total", "big", "by-n"].map(|view| rows(&weir, view)));
    let partial = json!({"id": 1, "n": 2, "text": "__debezium_unavailable_value"});
    feed(&weir, "produce t -K = -p 0", &event(2, &partial));
    let row = json!({"id": 1, "n": 2, "text": "long"});
    assert_eq!(
        all(),
        json!([{"all": {"count": 1, "sum_n": 2}}, {"1": row}, {"2": row}])
    );

    // The truncate arrives after a row that follows it.
    let row = json!({"id": 2, "n": 7});
    feed(&weir, "produce t -K = -p 0", &event(4, &row));
    feed(
        &weir,
        "produce t -p 1",
        r#"{"op":"t","source":{"connector":"postgresql","lsn":3}}"#,
    );
    assert_eq!(
        all(),
        json!([{"all": {"count": 1, "sum_n": 7}}, {"2": row}, {"7": row}])
    );
    assert_eq!(wait(&weir, "total")["skipped"], 0);
}

#[test]
fn reading_state_records_needs_read_on_the_source() {
    let weir = Weir::open(tempfile::tempdir().unwrap(), &super::access::ACLS);
    run(&weir, "kv create t");
    run(&weir, r#"kv put t ana {"salary":7}"#);
    run(&weir, "view create v --from t --sum salary");
    wait(&weir, "v");
    let consume = "consume v -e";
    run(&weir, consume);
    run(&weir, "acl deny ANONYMOUS read topic:t");
    assert!(run_err(&weir, consume).to_lowercase().contains("authoriz"));
    assert_eq!(get(&weir, "/kv/v/all?stale")["sum_salary"], 7);
}

#[test]
fn view_of_a_view_uses_the_original_timestamps() {
    let weir = Weir::start();
    run(&weir, "kv create t");
    run(&weir, "kv put t 1 {}");
    run(&weir, "view create direct --from t --window 1s");
    let direct = rows(&weir, "direct");
    // The copy is written in a later window.
    std::thread::sleep(std::time::Duration::from_secs(1));
    run(&weir, "view create copy --from t");
    wait(&weir, "copy");
    run(&weir, "view create chained --from copy --window 1s");
    assert_eq!(rows(&weir, "chained"), direct);
}
