//! `weir kv import` into a table that has rows, or that does not fit in memory.

mod copies;
mod encodings;
mod folders;
mod keys;
mod topics;

use crate::harness::{Weir, captured};

/// The rows of a table as JSON Lines with `_key` first, sorted.
fn rows(weir: &Weir, table: &str) -> Vec<String> {
    let export = weir.ok(&["kv", "export", table, "-"], "");
    let mut rows: Vec<_> = export.lines().map(str::to_owned).collect();
    rows.sort();
    rows
}

/// Runs `weir kv import`, asserts its exit status and returns its stderr.
fn import(weir: &Weir, args: &[&str], input: impl AsRef<[u8]>, status: i32) -> String {
    let said = captured(weir.run(&[&["kv", "import"], args].concat(), input.as_ref()));
    assert_eq!(said.code, Some(status), "{args:?}: {}", said.err);
    said.err
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in {text}");
}

fn csv(keys: std::ops::Range<u32>) -> String {
    keys.fold("id,n\n".to_owned(), |text, key| text + &key.to_string() + ",1\n")
}

/// Asserts that an import fails, and returns its stderr.
fn import_error(weir: &Weir, table: &str, text: &str) -> String {
    let import = ["kv", "import", table, "-", "--key", "id", "--timeout", "5"];
    let said = captured(weir.run(&import, text.as_bytes()));
    assert_eq!(said.code, Some(1), "{}", said.err);
    said.err
}

#[test]
fn later_imports_keep_the_existing_field_types() {
    let weir = Weir::start();
    let import = ["kv", "import", "t", "-", "--key", "id"];
    weir.ok(&import, &csv(0..3000));
    // Only one row of many has the field.
    weir.ok(&import, "id,zip\n999999,0150\n");
    weir.ok(&import, "id,zip,n,new\n7,5003,2,3\n");
    assert_eq!(
        weir.ok(&["kv", "get", "t", "7"], ""),
        "{\"id\":7,\"zip\":\"5003\",\"n\":2,\"new\":3}\n"
    );
    let problem = import_error(&weir, "t", "id,n\n8,1\n9,n/a\n");
    assert!(problem.contains("line 3: column \"n\" contains \"n/a\""), "{problem}");
}

#[test]
fn decimal_flag_selects_the_thousands_separator() {
    let weir = Weir::start();
    let import = |text: &str, more: &[&str]| {
        weir.ok(&[&["kv", "import", "t", "-", "--key", "id"][..], more].concat(), text);
        weir.ok(&["kv", "get", "t", "a"], "")
    };
    // Import first into a new table, then into one whose field is already numeric.
    for _ in 0..2 {
        assert!(import_error(&weir, "t", "id;n\na;59.913\n").contains("line 2"));
        assert_eq!(
            import("id;n\na;59.913\n", &["--decimal", "point"]),
            "{\"id\":\"a\",\"n\":59.913}\n"
        );
    }
    let sheet = "id;n;price\na;1.200;2,75\n";
    assert!(import_error(&weir, "t", sheet).contains("--decimal comma"));
    assert_eq!(
        import(sheet, &["--decimal", "comma"]),
        "{\"id\":\"a\",\"n\":1200,\"price\":2.75}\n"
    );
}

#[test]
fn an_import_that_does_not_fit_in_memory_fails() {
    let weir = Weir::start_with(tempfile::tempdir().unwrap(), |command| {
        command.args(["--set", "weir.tables.memory.bytes=40000"]);
    });
    let advice = "raise weir.tables.memory.bytes";
    let problem = import_error(&weir, "t", &csv(0..6000));
    assert!(
        problem.contains(advice) && problem.contains("no row was written"),
        "{problem}"
    );
    assert_eq!(weir.json(&["topic", "list"]), serde_json::json!([]));
    // Each file fits, but not both.
    weir.ok(&["kv", "import", "t", "-", "--key", "id"], &csv(0..600));
    let problem = import_error(&weir, "u", &csv(0..600));
    assert!(problem.contains(advice), "{problem}");
    assert_eq!(weir.ok(&["kv", "get", "t", "7"], ""), "{\"id\":7,\"n\":1}\n");
}

#[test]
fn batches_fit_in_tiny_segments() {
    let weir = Weir::start();
    let args = ["t", "-", "--key", "id", "-c", "internal.segment.bytes=4096"];
    assert_contains(&import(&weir, &args, csv(0..300), 0), "imported 300 rows");
    let long = format!("id,text\n1,{}\n", "x".repeat(4096));
    assert_contains(&import(&weir, &args, long, 1), "nothing was written");
}
