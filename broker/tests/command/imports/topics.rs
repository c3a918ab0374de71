//! `weir kv export` of a topic that is not a table.

use serde_json::{Value, json};

use super::{import, rows};
use crate::harness::{Weir, captured};

fn export(weir: &Weir, format: &str) -> Vec<u8> {
    let output = weir.run(&["kv", "export", "t", "-", "--format", format], b"");
    assert!(output.status.success(), "{}", captured(output).err);
    output.stdout
}

/// Records without their timestamps, ordered by partition and offset.
fn records<'a>(lines: impl Iterator<Item = &'a str>) -> Vec<Value> {
    let record = |line: &str| {
        let mut record: Value = serde_json::from_str(line).unwrap();
        assert!(record.as_object_mut().unwrap().remove("_timestamp").is_some());
        record
    };
    let mut records: Vec<_> = lines.map(record).collect();
    records.sort_by_key(|record| (record["_partition"].as_i64(), record["_offset"].as_i64()));
    records
}

#[test]
fn every_record_is_exported_in_every_format() {
    let weir = Weir::start();
    weir.ok(&["topic", "create", "t", "-p", "2"], "");
    assert_eq!(export(&weir, "csv"), b"_key,_partition,_offset,_timestamp\n");
    let keyed =
        b"7={\"n\":1,\"o\":{\"a\":null}}\n7={\"n\":\"x\"}\n7=\n7={}\n7=[1]\n7={\"_offset\":9,\"n\":2}\n\0\x01=\xff\n";
    let produced = weir.run(&["produce", "t", "-p", "0", "-K", "=", "-Z", "-D", "\\n"], keyed);
    assert!(produced.status.success());
    weir.ok(&["produce", "t", "-p", "1", "-H", "h=1", "-H", "h"], "{\"torn\":\n");
    weir.ok(&["produce", "t", "-p", "1", "-K", "="], "=\n");
    let expected = [
        json!({"_key": "7", "_partition": 0, "_offset": 0, "n": 1, "o": {"a": null}}),
        json!({"_key": "7", "_partition": 0, "_offset": 1, "n": "x"}),
        json!({"_key": "7", "_partition": 0, "_offset": 2, "_tombstone": true}),
        json!({"_key": "7", "_partition": 0, "_offset": 3}),
        json!({"_key": "7", "_partition": 0, "_offset": 4, "_value": "[1]"}),
        json!({"_key": "7", "_partition": 0, "_offset": 5, "_value": "{\"_offset\":9,\"n\":2}", "n": 2}),
        json!({"_key_base64": "AAE=", "_partition": 0, "_offset": 6, "_value_base64": "/w=="}),
        json!({"_partition": 1, "_offset": 0, "_value": "{\"torn\":", "_headers": [{"key": "h", "value": "1"}, {"key": "h"}]}),
        json!({"_key": "", "_partition": 1, "_offset": 1, "_value": ""}),
    ];
    assert_eq!(
        records(String::from_utf8(export(&weir, "jsonl")).unwrap().lines()),
        expected
    );
    for format in ["csv", "parquet"] {
        import(&weir, &[format, "-", "--generate-key"], export(&weir, format), 0);
        // The table's export has the generated key in `_key`, and fields with reserved names in `_rest`.
        let mut copied = records(rows(&weir, format).iter().map(String::as_str));
        for record in copied.iter_mut().filter_map(Value::as_object_mut) {
            record.remove("_key");
            if let Some(Value::Object(rest)) = record.remove("_rest") {
                record.extend(rest);
            }
        }
        assert_eq!(copied, expected, "{format}");
    }
}

#[tokio::test]
async fn an_open_transaction_fails_the_export() {
    let settings = ["--set", "transaction.state.log.num.partitions=1"];
    let weir = Weir::open(tempfile::tempdir().unwrap(), &settings);
    weir.ok(&["topic", "create", "t", "-p", "1"], "");
    weir.ok(&["produce", "t"], "before\n");
    crate::transactions::begin(&weir, "open").await;
    weir.ok(&["produce", "t"], "after\n");
    // On a busy machine, another request can time out first.
    let mut attempts = (1..=10).map(|seconds| weir.cli(&["kv", "export", "t", "-", "--timeout", &seconds.to_string()]));
    let said = attempts.find(|said| said.err.contains("t-0 has an open transaction at offset 1"));
    assert_eq!(said.map(|said| (said.code, said.out)), Some((Some(1), String::new())));
}
