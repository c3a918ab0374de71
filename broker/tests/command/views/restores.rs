//! A view and its source that are restored from the remote store to different points.

use std::path::Path;

use serde_json::{Value, json};
use tempfile::tempdir;

use super::{await_stopped, eventually, feed, get, rows, rows_at, run, sales, totals};
use crate::harness::{Weir, captured, weir};
use crate::tiered::open_tiered;

const TIERED: &str = "-c remote.storage.enable=true -c segment.ms=1";

fn restore(store: &Path, data: &Path, more: &[&str]) -> Result<Value, String> {
    let mut command = weir();
    command.args(["restore", "--from-remote"]).arg(store);
    command.args(["--output=json", "--data-dir"]).arg(data).args(more);
    let said = captured(command.output().unwrap());
    serde_json::from_str(&said.out).map_err(|_| said.err)
}

fn await_partition(weir: &Weir, topic: &str, holds: impl Fn(&Value) -> bool) {
    eventually(|| {
        let partition = &weir.json(&["topic", "describe", topic])[0]["partitions"][0];
        holds(partition).then_some(()).ok_or_else(|| partition.to_string())
    });
}

#[test]
fn a_restored_view_keeps_its_totals_or_stops() {
    let (store, data) = (tempdir().unwrap(), tempdir().unwrap());
    let old = open_tiered(tempdir().unwrap(), store.path(), &[]);
    run(&old, &format!("topic create sales {TIERED}"));
    run(&old, "topic create local");
    for view in [
        &format!("tiered --from sales {TIERED}"),
        "untiered --from sales",
        &format!("ahead --from local {TIERED}"),
    ] {
        run(&old, &format!("view create {view} --group-by shop --sum cents"));
    }
    feed(&old, "produce local -K =", &sales(0..1_000));
    feed(&old, "produce sales -K =", &sales(0..900));
    for view in ["tiered", "untiered"] {
        assert_eq!(rows(&old, view), totals(900));
    }
    run(&old, "config set retention.ms=1 --topic sales --yes");
    await_partition(&old, "sales", |it| it["earliest"] == 900);
    run(&old, "config set retention.ms=-1 --topic sales --yes");
    // A saved state that has this topic also has the unlimited retention.
    run(&old, "topic create last");
    feed(&old, "produce sales -K =", &sales(900..1_000));
    for view in ["tiered", "ahead"] {
        assert_eq!(rows(&old, view), totals(1_000));
    }
    for topic in ["sales", "tiered", "ahead"] {
        await_partition(&old, topic, |it| it["tiers"]["remote_end_offset"] == it["latest"]);
    }
    eventually(|| restore(store.path(), data.path(), &["--dry-run", "--topic", "last"]));
    drop(old);
    restore(store.path(), data.path(), &[]).unwrap();

    let new = open_tiered(data, store.path(), &[]);
    assert_eq!(rows(&new, "tiered"), totals(1_000));
    feed(&new, "produce sales -K =", &sales(1_000..1_100));
    assert_eq!(rows(&new, "tiered"), totals(1_100));
    assert_eq!(get(&new, "/views/tiered")["owner"], "User:ANONYMOUS");

    assert!(await_stopped(&new, "untiered").contains("offsets 0 to 899 were deleted"));
    assert_eq!(rows_at(&new, "/kv/untiered?stale"), json!({}));

    assert!(await_stopped(&new, "ahead").contains("truncated or restored"));
    assert_eq!(rows_at(&new, "/kv/ahead?stale"), totals(1_000));
    feed(&new, "produce local -K =", &sales(1_000..1_100));
    run(&new, "view resume ahead --accept-loss");
    assert_eq!(rows(&new, "ahead"), totals(1_100));
}
