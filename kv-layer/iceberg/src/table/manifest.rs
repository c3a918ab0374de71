//! Encodes a manifest: a list of data files with their statistics. No I/O.
//!
//! Each entry has an explicit snapshot id and sequence number, so it can be copied to another manifest.

use apache_avro::types::Value;
use bytes::Bytes;
use serde_json::json;

use super::avro::{self, Fields, optional_field, record, record_schema, required_field, union_value};
use super::manifest_list::ManifestFile;
use super::metadata::{Metadata, Snapshot};
use crate::rows::{DataFile, Statistics};
use crate::{Error, Result};

/// Values of a manifest entry's `status`.
const STATUS_EXISTING: i32 = 0;
const STATUS_ADDED: i32 = 1;

/// Encodes the manifest for `path`, with the new data file and all entries of the `merged` manifests.
pub(super) fn write(
    table: &Metadata,
    snapshot: &Snapshot,
    path: String,
    (file_path, file): (String, &DataFile),
    merged: &[(ManifestFile, Bytes)],
) -> Result<(ManifestFile, Vec<u8>)> {
    let spec = table.unpartitioned_spec()?;
    let metadata = [
        ("format-version", "2".to_owned()),
        ("content", "data".to_owned()),
        ("schema", table.current_schema().to_string()),
        ("schema-id", table.current_schema_id.to_string()),
        ("partition-spec", "[]".to_owned()),
        ("partition-spec-id", spec.to_string()),
    ];
    let earlier = merged.iter().map(|(listed, file)| avro::read(&listed.path, file));
    let mut count = 0;
    let earlier = earlier.collect::<Result<Vec<_>>>()?.into_iter().flatten();
    let earlier = earlier.map(|entry| entry.map(mark_existing)).inspect(|_| count += 1);
    let entries = std::iter::once(Ok(added_entry(snapshot, file_path, file))).chain(earlier);
    let bytes = avro::write(&schema(), &metadata, entries)?;
    let lists = || merged.iter().map(|(listed, _)| listed);
    // An Avro file that is truncated at a block boundary still parses, so verify the count.
    if i64::from(count) != lists().map(|it| i64::from(it.live_files())).sum::<i64>() {
        return Err(Error::corrupt(
            "a manifest",
            "its entries do not match the manifest list",
        ));
    }
    let rows = lists()
        .flat_map(|it| &it.rows[..2])
        .fold(0, |sum: i64, rows| sum.saturating_add(*rows));
    let listed = ManifestFile {
        path,
        length: bytes.len() as i64,
        spec,
        content: 0,
        sequence: snapshot.sequence_number,
        min_sequence: lists()
            .map(|it| it.min_sequence)
            .fold(snapshot.sequence_number, i64::min),
        snapshot: snapshot.snapshot_id,
        files: [1, count, 0],
        rows: [file.records as i64, rows, 0],
        partitions: union_value(Value::Array(Vec::new())),
    };
    Ok((listed, bytes))
}

fn added_entry(snapshot: &Snapshot, path: String, file: &DataFile) -> Value {
    let map = |value: &dyn Fn(&Statistics) -> Option<Value>| {
        let entry = |it: &Statistics| Some(record([("key", Value::Int(it.id)), ("value", value(it)?)]));
        union_value(Value::Array(file.statistics.iter().filter_map(entry).collect()))
    };
    let records = file.records as i64;
    let file = record([
        ("content", Value::Int(0)),
        ("file_path", Value::String(path)),
        ("file_format", Value::String("PARQUET".to_owned())),
        ("partition", record([])),
        ("record_count", Value::Long(records)),
        ("file_size_in_bytes", Value::Long(file.bytes.len() as i64)),
        ("value_counts", map(&|_| Some(Value::Long(records)))),
        ("null_value_counts", map(&|it| Some(Value::Long(it.nulls)))),
        ("nan_value_counts", map(&|it| it.is_float.then_some(Value::Long(0)))),
        ("lower_bounds", map(&|it| it.lower.clone().map(Value::Bytes))),
        ("upper_bounds", map(&|it| it.upper.clone().map(Value::Bytes))),
    ]);
    record([
        ("status", Value::Int(STATUS_ADDED)),
        ("snapshot_id", union_value(Value::Long(snapshot.snapshot_id))),
        ("sequence_number", union_value(Value::Long(snapshot.sequence_number))),
        (
            "file_sequence_number",
            union_value(Value::Long(snapshot.sequence_number)),
        ),
        ("data_file", file),
    ])
}

fn mark_existing(mut entry: Fields) -> Value {
    for (_, status) in entry.iter_mut().filter(|(name, _)| name == "status") {
        *status = Value::Int(STATUS_EXISTING);
    }
    Value::Record(entry)
}

fn schema() -> serde_json::Value {
    let map = |id: i32, name: &str, key: i32, kind: &str| {
        let fields = [
            required_field(key, "key", "int"),
            required_field(key + 1, "value", kind),
        ];
        let entry = record_schema(&format!("k{key}_v{}", key + 1), &fields);
        optional_field(id, name, json!({"type": "array", "logicalType": "map", "items": entry}))
    };
    let file = [
        required_field(134, "content", "int"),
        required_field(100, "file_path", "string"),
        required_field(101, "file_format", "string"),
        required_field(102, "partition", record_schema("r102", &[])),
        required_field(103, "record_count", "long"),
        required_field(104, "file_size_in_bytes", "long"),
        map(109, "value_counts", 119, "long"),
        map(110, "null_value_counts", 121, "long"),
        map(137, "nan_value_counts", 138, "long"),
        map(125, "lower_bounds", 126, "bytes"),
        map(128, "upper_bounds", 129, "bytes"),
    ];
    let entry = [
        required_field(0, "status", "int"),
        optional_field(1, "snapshot_id", "long"),
        optional_field(3, "sequence_number", "long"),
        optional_field(4, "file_sequence_number", "long"),
        required_field(2, "data_file", record_schema("r2", &file)),
    ];
    record_schema("manifest_entry", &entry)
}
