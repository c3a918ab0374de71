//! Imports of a folder of Parquet files. `compat-tests/exports` does the same with other programs' files, and on S3.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use super::{assert_contains, import, rows};
use crate::harness::Weir;

fn write(root: &Path, path: &str, bytes: impl AsRef<[u8]>) {
    let path = root.join(path);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, bytes).unwrap();
}

/// Returns the named fields of each row, ordered by key.
fn fields(weir: &Weir, table: &str, names: &[&str]) -> Vec<Value> {
    let fields = |row: &String| {
        let row: Value = serde_json::from_str(row).unwrap();
        names.iter().map(|name| row[*name].clone()).collect()
    };
    rows(weir, table).iter().map(fields).collect()
}

#[test]
fn imports_hive_partitioned_parquet_folder() {
    let (weir, folder) = (Weir::start(), tempfile::tempdir().unwrap());
    let (root, name) = (folder.path(), folder.path().to_str().unwrap());
    assert_contains(&import(&weir, &["t", name], "", 1), "has no Parquet files");
    weir.ok(&["topic", "create", "source", "-p", "1"], "");
    weir.ok(&["produce", "source"], "{\"id\":1}\n");
    let parquet = weir
        .run(&["kv", "export", "source", "-", "--format", "parquet"], b"")
        .stdout;
    for path in [
        "year=2025/month=10/city=__HIVE_DEFAULT_PARTITION__/id=9/000000_0",
        "year=2024/month=01/city=S%C3%A3o%20Paulo/more/part-0.snappy.parquet",
    ] {
        write(root, path, &parquet);
    }
    for path in [
        "_SUCCESS",
        "year=2024/.part-0.crc",
        "x.crc",
        "_temporary/0/part-1.parquet",
    ] {
        write(root, path, "not Parquet");
    }

    let said = import(&weir, &["t", name, "--key", "year,id"], "", 0);
    assert_contains(&said, "read 2 files; ignored \"_SUCCESS\"");
    assert_contains(&said, "both files and folder names have \"id\"");
    assert_eq!(
        fields(&weir, "t", &["id", "year", "month", "city"]),
        [json!([1, 2024, "01", "São Paulo"]), json!([1, 2025, "10", null])]
    );
    assert_contains(
        &import(&weir, &["last", name, "--key", "id"], "", 1),
        "part-0.snappy.parquet and row 1 of year=2025/",
    );
    import(
        &weir,
        &["last", name, "--key", "id", "--text", "year", "--allow-duplicates"],
        "",
        0,
    );
    assert_eq!(fields(&weir, "last", &["year"]), [json!(["2025"])]);
    // The two files are identical, but their rows get different generated keys.
    for _ in 0..2 {
        import(&weir, &["generated", name, "--generate-key"], "", 0);
        assert_eq!(rows(&weir, "generated").len(), 2);
    }

    write(root, "year=2026/cut.parquet", &parquet[..parquet.len() / 2]);
    let refused = || import(&weir, &["none", name, "--key", "id"], "", 1);
    assert_contains(&refused(), "year=2026/cut.parquet: the Parquet footer is missing");
    weir.ok(&["kv", "export", "t", &format!("{name}/year=2026/cut.parquet")], "");
    assert_contains(&refused(), "not parts of one export");
    write(root, "_delta_log/0.json", "{}");
    assert_contains(&refused(), "Delta Lake");
    assert!(!weir.ok(&["topic", "list"], "").contains("none"));
}
