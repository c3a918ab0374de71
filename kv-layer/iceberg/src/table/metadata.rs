//! The contents of `vN.metadata.json`, and the changes that produce the next version. No I/O.
//!
//! Invariant: metadata added by other programs is preserved, unless it belongs to an expired snapshot.

use std::collections::{BTreeMap, HashSet};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use uuid::Uuid;

use crate::checkpoint::Checkpoint;
use crate::rows::Schema;
use crate::{Error, Result};

pub(super) const MAIN_BRANCH: &str = "main";
/// The property that says whether a table's files may be deleted.
pub(super) const GC_ENABLED: &str = "gc.enabled";
/// Metadata lists whose entries each belong to one snapshot.
const PER_SNAPSHOT_LISTS: [&str; 2] = ["statistics", "partition-statistics"];

#[derive(Debug, Clone, Serialize, Deserialize, Default)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Metadata {
    pub(super) format_version: u8,
    pub(super) location: String,
    pub(super) last_sequence_number: i64,
    pub(super) last_updated_ms: i64,
    pub(super) last_column_id: i32,
    pub(super) schemas: Vec<Value>,
    pub(super) current_schema_id: i64,
    partition_specs: Vec<Value>,
    #[serde(default)]
    pub(super) properties: BTreeMap<String, String>,
    #[serde(default)]
    current_snapshot_id: Option<i64>,
    #[serde(default)]
    pub(super) snapshots: Vec<Snapshot>,
    #[serde(default)]
    snapshot_log: Vec<Value>,
    #[serde(default)]
    pub(super) metadata_log: Vec<Value>,
    #[serde(default)]
    refs: BTreeMap<String, Map<String, Value>>,
    #[serde(flatten)]
    pub(super) more: Map<String, Value>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Snapshot {
    pub(super) snapshot_id: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) parent_snapshot_id: Option<i64>,
    pub(super) sequence_number: i64,
    pub(super) timestamp_ms: i64,
    pub(super) manifest_list: String,
    pub(super) summary: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) schema_id: Option<i64>,
    #[serde(flatten)]
    pub(super) more: Map<String, Value>,
}

impl Metadata {
    /// Metadata for a table that has no version yet.
    pub(super) fn new(location: String) -> Self {
        let more = [
            ("table-uuid", json!(Uuid::new_v4().to_string())),
            ("default-spec-id", json!(0)),
            ("last-partition-id", json!(999)),
            ("sort-orders", json!([{"order-id": 0, "fields": []}])),
            ("default-sort-order-id", json!(0)),
        ];
        Metadata {
            format_version: 2,
            location,
            last_column_id: Schema::LAST_BUILTIN_ID,
            schemas: vec![json!({"type": "struct", "schema-id": 0, "fields": Schema::builtin()})],
            partition_specs: vec![json!({"spec-id": 0, "fields": []})],
            more: more.into_iter().map(|(key, value)| (key.to_owned(), value)).collect(),
            ..Metadata::default()
        }
    }

    pub(super) fn current_snapshot(&self) -> Option<&Snapshot> {
        self.snapshot(self.current_snapshot_id?)
    }

    pub(super) fn snapshot(&self, id: i64) -> Option<&Snapshot> {
        self.snapshots.iter().rfind(|it| it.snapshot_id == id)
    }

    /// Returns the checkpoint of the current snapshot or its nearest ancestor that has one, so a rolled-back table is
    /// refilled. Falls back to the table properties if other programs have expired all our snapshots.
    pub(super) fn checkpoint(&self) -> Result<Option<Checkpoint>> {
        let ancestry = std::iter::successors(self.current_snapshot(), |it| self.snapshot(it.parent_snapshot_id?));
        let summaries = ancestry.take(self.snapshots.len()).map(|it| &it.summary);
        let mut props = summaries.chain([&self.properties]);
        props
            .find_map(|props| Checkpoint::from_properties(props).transpose())
            .transpose()
    }

    /// Copies the checkpoint into snapshots that other programs made after our last one. If the table is rolled back to
    /// one of them after ours have expired, the offsets in the properties would be too high.
    pub(super) fn backfill_checkpoint(&mut self) -> Result<()> {
        let Some(checkpoint) = self.checkpoint()? else {
            return Ok(());
        };
        let mut id = self.current_snapshot_id;
        while let Some(snapshot) = self.snapshots.iter_mut().rfind(|it| Some(it.snapshot_id) == id)
            && Checkpoint::from_properties(&snapshot.summary)?.is_none()
        {
            snapshot.summary.extend(checkpoint.to_properties());
            id = snapshot.parent_snapshot_id;
        }
        Ok(())
    }

    /// False if the table's owner has disabled `gc.enabled`, because something else needs the files.
    pub(super) fn is_gc_enabled(&self) -> bool {
        self.properties
            .get(GC_ENABLED)
            .is_none_or(|it| it.eq_ignore_ascii_case("true"))
    }

    /// The tags and the branches, each with its snapshot.
    pub(super) fn ref_snapshots(&self) -> impl Iterator<Item = (&str, i64)> {
        let refs = self.refs.iter();
        refs.filter_map(|(name, it)| Some((name.as_str(), it.get("snapshot-id")?.as_i64()?)))
    }

    pub(super) fn current_schema(&self) -> &Value {
        let mut schemas = self.schemas.iter();
        schemas
            .rfind(|it| it["schema-id"] == self.current_schema_id)
            .unwrap_or(&Value::Null)
    }

    pub(super) fn schema(&self) -> Result<Schema> {
        Schema::from_json(&self.current_schema()["fields"], self.last_column_id)
    }

    /// The id of the partition spec that has no fields.
    pub(super) fn unpartitioned_spec(&self) -> Result<i32> {
        let plain = self.partition_specs.iter().find(|it| it["fields"] == json!([]));
        let id = plain.and_then(|it| i32::try_from(it["spec-id"].as_i64()?).ok());
        id.ok_or_else(|| {
            Error::Refused("the table has no unpartitioned partition spec\n  use another location".to_owned())
        })
    }

    pub(super) fn next_schema_id(&self) -> i64 {
        let highest = self.schemas.iter().filter_map(|it| it["schema-id"].as_i64()).max();
        highest.unwrap_or(0).saturating_add(1)
    }

    /// Makes `schema` current. It must include all columns of the previous schema.
    pub(super) fn evolve(&mut self, schema: &Schema) {
        if schema.last_id == self.last_column_id {
            return;
        }
        let id = self.next_schema_id();
        let mut next = self.current_schema().clone();
        (next["schema-id"], next["fields"]) = (json!(id), schema.to_json());
        self.schemas.push(next);
        (self.current_schema_id, self.last_column_id) = (id, schema.last_id);
    }

    /// Makes this the current snapshot.
    pub(super) fn add_snapshot(&mut self, snapshot: Snapshot, checkpoint: &Checkpoint) {
        let id = snapshot.snapshot_id;
        self.properties.extend(checkpoint.to_properties());
        let main = self.refs.entry(MAIN_BRANCH.to_owned()).or_default();
        main.extend([
            ("snapshot-id".to_owned(), json!(id)),
            ("type".to_owned(), json!("branch")),
        ]);
        self.snapshot_log
            .push(json!({"snapshot-id": id, "timestamp-ms": snapshot.timestamp_ms}));
        self.current_snapshot_id = Some(id);
        (self.last_sequence_number, self.last_updated_ms) = (snapshot.sequence_number, snapshot.timestamp_ms);
        self.snapshots.push(snapshot);
    }

    /// Expires all snapshots except the newest `keep` and those that a tag or branch references. Drops metadata that
    /// only the expired snapshots needed.
    pub(super) fn expire_snapshots(&mut self, keep: usize) {
        let id_of = |entry: &Value| entry["snapshot-id"].as_i64();
        self.snapshots.sort_by_key(|it| it.sequence_number);
        let newest = self.snapshots.iter().rev().take(keep).map(|it| it.snapshot_id);
        let named = self.ref_snapshots().map(|(_, id)| id);
        let kept: HashSet<i64> = newest.chain(named).collect();
        let is_kept = |entry: &Value| id_of(entry).is_some_and(|id| kept.contains(&id));
        self.snapshots.retain(|it| kept.contains(&it.snapshot_id));
        // Trim the log through the last expired entry, because a gap would make a snapshot appear current for longer
        // than it was.
        let known = self.snapshot_log.iter().rposition(|it| !is_kept(it));
        self.snapshot_log.drain(..known.map_or(0, |last| last + 1));
        for name in PER_SNAPSHOT_LISTS {
            if let Some(Value::Array(entries)) = self.more.get_mut(name) {
                entries.retain(is_kept);
            }
        }
        let used: HashSet<_> = self.snapshots.iter().map(|it| it.schema_id).collect();
        self.schemas.retain(|it| used.contains(&it["schema-id"].as_i64()));
        self.metadata_log.drain(..self.metadata_log.len().saturating_sub(keep));
    }
}

/// Builds a snapshot's summary. `added` has the record count and size of the new data file, if any.
pub(super) fn summary(
    parent: Option<&Snapshot>,
    added: Option<(u64, u64)>,
    checkpoint: &Checkpoint,
) -> BTreeMap<String, String> {
    let (records, bytes) = added.unwrap_or_default();
    let mut summary = BTreeMap::from(checkpoint.to_properties());
    summary.insert("operation".to_owned(), "append".to_owned());
    for (name, count) in [
        ("data-files", u64::from(added.is_some())),
        ("records", records),
        ("files-size", bytes),
        ("delete-files", 0),
        ("position-deletes", 0),
        ("equality-deletes", 0),
    ] {
        let total = format!("total-{name}");
        let before = parent.map_or(Some(0), |it| it.summary.get(&total)?.parse::<u64>().ok());
        summary.extend(before.map(|before| (total, before.saturating_add(count).to_string())));
        summary.extend((count > 0).then(|| (format!("added-{name}"), count.to_string())));
    }
    summary
}
