//! Views in backups and cluster links.

use serde_json::json;

use super::{eventually, feed, rows, rows_at, run, sales, totals};
use crate::harness::{Weir, captured, weir};

fn broker_with_totals() -> Weir {
    let weir = Weir::start();
    run(&weir, "topic create sales -p 2");
    run(
        &weir,
        "view create totals --from sales --group-by shop --sum cents -p 2",
    );
    feed(&weir, "produce sales -K =", &sales(0..100));
    assert_eq!(rows(&weir, "totals"), totals(100));
    weir
}

#[test]
fn a_restored_view_continues_where_its_backup_ends() {
    let (old, backups, data) = (
        broker_with_totals(),
        tempfile::tempdir().unwrap(),
        tempfile::tempdir().unwrap(),
    );
    let backups = backups.path().to_str().unwrap();
    feed(&old, "produce sales -K =", &sales(100..200));
    old.ok(&["backup", backups], "");
    let restored = captured(
        weir()
            .args(["restore", backups, "--data-dir"])
            .arg(data.path())
            .output()
            .unwrap(),
    );
    assert_eq!(restored.code, Some(0), "{}", restored.err);
    let new = Weir::open(data, &[]);
    feed(&new, "produce sales -K =", &sales(200..300));
    assert_eq!(rows(&new, "totals"), totals(300));
}

#[test]
fn a_link_copies_a_view_as_a_plain_table() {
    let (source, copy) = (broker_with_totals(), Weir::start());
    run(
        &copy,
        &format!("link create dr --bootstrap {} --topics totals", source.kafka),
    );
    eventually(|| match copy.cli(&["kv", "scan", "totals"]) {
        said if said.out.lines().count() == 7 && rows_at(&copy, "/kv/totals") == totals(100) => Ok(()),
        said => Err(said.out + &said.err),
    });
    assert_eq!(copy.json(&["view", "list"]), json!([]));
}

#[test]
fn an_exported_view_is_imported_as_a_plain_table() {
    let (weir, folder) = (broker_with_totals(), tempfile::tempdir().unwrap());
    let file = folder.path().join("totals.parquet");
    weir.ok(&["kv", "export", "totals", file.to_str().unwrap()], "");
    weir.ok(&["kv", "import", "copy", file.to_str().unwrap()], "");
    assert_eq!(rows_at(&weir, "/kv/copy"), totals(100));
}
