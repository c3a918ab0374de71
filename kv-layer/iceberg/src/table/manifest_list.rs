//! A snapshot's manifest list, and which manifests the next commit merges.

use apache_avro::types::Value;
use serde_json::json;

use super::avro::{self, Fields, optional_field, record, record_schema, required_field};
use super::metadata::Snapshot;
use super::names::CommitAttempt;
use crate::{Error, Result};

/// Tiered merging: 10 manifests of one tier merge into one of the next, so the largest have 1,000 files.
const MERGE_FACTOR: usize = 10;
const MERGE_TIERS: u32 = 3;

/// An entry of a manifest list.
#[derive(Debug, Clone)]
pub(super) struct ManifestFile {
    pub(super) path: String,
    pub(super) length: i64,
    pub(super) spec: i32,
    /// 0 for data, 1 for deletions.
    pub(super) content: i32,
    pub(super) sequence: i64,
    pub(super) min_sequence: i64,
    pub(super) snapshot: i64,
    /// Counts of added, existing and deleted files.
    pub(super) files: [i32; 3],
    pub(super) rows: [i64; 3],
    /// Partition field summaries.
    pub(super) partitions: Value,
}

impl ManifestFile {
    /// Number of added and existing files.
    pub(super) fn live_files(&self) -> i32 {
        self.files[0].saturating_add(self.files[1])
    }

    fn from_avro(fields: &Fields) -> Option<Self> {
        let field = |name: &str| fields.iter().find(|(it, _)| it == name).map(|(_, value)| value);
        let long = |name: &str| match field(name)? {
            Value::Long(long) => Some(*long),
            Value::Int(int) => Some(i64::from(*int)),
            _ => None,
        };
        let int = |name: &str| i32::try_from(long(name)?).ok();
        // Older versions of Iceberg's library named these fields `*_data_files_count`.
        let files = |how: &str| int(&format!("{how}_files_count")).or_else(|| int(&format!("{how}_data_files_count")));
        let rows = |how: &str| long(&format!("{how}_rows_count"));
        let Value::String(path) = field("manifest_path")? else {
            return None;
        };
        Some(ManifestFile {
            path: path.clone(),
            length: long("manifest_length")?,
            spec: int("partition_spec_id")?,
            content: int("content")?,
            sequence: long("sequence_number")?,
            min_sequence: long("min_sequence_number")?,
            snapshot: long("added_snapshot_id")?,
            files: [files("added")?, files("existing")?, files("deleted")?],
            rows: [rows("added")?, rows("existing")?, rows("deleted")?],
            partitions: field("partitions").cloned().unwrap_or_else(avro::union_null),
        })
    }

    fn to_avro(&self) -> Value {
        record([
            ("manifest_path", Value::String(self.path.clone())),
            ("manifest_length", Value::Long(self.length)),
            ("partition_spec_id", Value::Int(self.spec)),
            ("content", Value::Int(self.content)),
            ("sequence_number", Value::Long(self.sequence)),
            ("min_sequence_number", Value::Long(self.min_sequence)),
            ("added_snapshot_id", Value::Long(self.snapshot)),
            ("added_files_count", Value::Int(self.files[0])),
            ("existing_files_count", Value::Int(self.files[1])),
            ("deleted_files_count", Value::Int(self.files[2])),
            ("added_rows_count", Value::Long(self.rows[0])),
            ("existing_rows_count", Value::Long(self.rows[1])),
            ("deleted_rows_count", Value::Long(self.rows[2])),
            ("partitions", self.partitions.clone()),
        ])
    }
}

pub(super) fn read(name: &str, file: &[u8]) -> Result<Vec<ManifestFile>> {
    let listed = |fields: Result<Fields>| {
        ManifestFile::from_avro(&fields?).ok_or_else(|| Error::corrupt(name, "a field is missing"))
    };
    avro::read(name, file)?.map(listed).collect()
}

pub(super) fn write(snapshot: &Snapshot, manifests: &[ManifestFile]) -> Result<Vec<u8>> {
    let parent = snapshot.parent_snapshot_id;
    let metadata = [
        ("format-version", "2".to_owned()),
        ("snapshot-id", snapshot.snapshot_id.to_string()),
        ("parent-snapshot-id", json!(parent).to_string()),
        ("sequence-number", snapshot.sequence_number.to_string()),
    ];
    let schema = schema();
    let parsed = apache_avro::Schema::parse_str(&schema.to_string())?;
    // Resolve against our schema, because other writers' partition summaries may order fields differently or omit one.
    let records = manifests.iter().map(|it| Ok(it.to_avro().resolve(&parsed)?));
    avro::write(&schema, &metadata, records)
}

/// Removes and returns the manifests to merge into the commit's new manifest. Merging a full tier can fill the next
/// tier, which is then merged too. A file's entry is written at most four times. Manifests of other programs are never
/// merged.
pub(super) fn take_manifests_to_merge(manifests: &mut Vec<ManifestFile>) -> Vec<ManifestFile> {
    let mut merged = Vec::new();
    for tier in 0..MERGE_TIERS {
        let tier_of = |it: &ManifestFile| it.live_files().checked_ilog(MERGE_FACTOR as i32);
        let is_peer = |it: &ManifestFile| CommitAttempt::from_path(&it.path).is_some() && tier_of(it) == Some(tier);
        if manifests.iter().filter(|it| is_peer(it)).count() + 1 < MERGE_FACTOR {
            break;
        }
        merged.extend(manifests.extract_if(.., |it| is_peer(it)));
    }
    merged
}

fn schema() -> serde_json::Value {
    let bounds = [
        required_field(509, "contains_null", "boolean"),
        optional_field(518, "contains_nan", "boolean"),
        optional_field(510, "lower_bound", "bytes"),
        optional_field(511, "upper_bound", "bytes"),
    ];
    let partitions = json!({"type": "array", "element-id": 508, "items": record_schema("r508", &bounds)});
    let fields = [
        required_field(500, "manifest_path", "string"),
        required_field(501, "manifest_length", "long"),
        required_field(502, "partition_spec_id", "int"),
        required_field(517, "content", "int"),
        required_field(515, "sequence_number", "long"),
        required_field(516, "min_sequence_number", "long"),
        required_field(503, "added_snapshot_id", "long"),
        required_field(504, "added_files_count", "int"),
        required_field(505, "existing_files_count", "int"),
        required_field(506, "deleted_files_count", "int"),
        required_field(512, "added_rows_count", "long"),
        required_field(513, "existing_rows_count", "long"),
        required_field(514, "deleted_rows_count", "long"),
        optional_field(507, "partitions", partitions),
    ];
    record_schema("manifest_file", &fields)
}
