//! The REST updates that bring a catalog's copy of the table metadata up to date.

use serde_json::{Value, json};

use super::metadata::{GC_ENABLED, MAIN_BRANCH, Metadata, Snapshot};
use super::names::CommitAttempt;
use super::{Table, catalog_schema};
use crate::{Error, Result};

/// Properties that stop the catalog's clients from deleting files the table may need, and make the catalog delete its
/// own old metadata.
const CATALOG_CLEANUP_PROPERTIES: [(&str, &str); 2] = [
    (GC_ENABLED, "false"),
    ("write.metadata.delete-after-commit.enabled", "true"),
];

impl Table {
    /// Builds the update request for the catalog's `copy`. Returns `None` if it has this version or a later one.
    pub(crate) fn catalog_update(&self, copy: Value) -> Result<Option<Value>> {
        let ours = &self.metadata;
        let id = &ours.more.get("table-uuid").cloned().unwrap_or_default();
        if copy["table-uuid"] != *id {
            bail!("the catalog has a different table with that name\n  choose another --name");
        }
        let parse_error = |problem| Error::Catalog(format!("cannot parse its table metadata: {problem}"));
        let theirs: Metadata = serde_json::from_value(copy).map_err(parse_error)?;
        let is_known = |it: &Snapshot| ours.snapshot(it.snapshot_id).is_some();
        let is_foreign = |it: &Snapshot| !is_known(it) && CommitAttempt::from_path(&it.manifest_list).is_none();
        // Another writer's snapshot conflicts even if it is on a branch or was rolled back, because it has used a
        // sequence number that Weir's snapshots need.
        let mut latest = theirs
            .snapshots
            .iter()
            .filter(|it| it.sequence_number >= ours.last_sequence_number);
        if theirs.current_snapshot().is_some_and(is_foreign) || latest.any(is_foreign) {
            bail!(
                "another writer has committed through the catalog, and the table's own metadata lacks those commits\n  drop the \
                 table from the catalog without purging; it is then registered again without those writes"
            );
        }
        if theirs.last_sequence_number > ours.last_sequence_number {
            return Ok(None);
        }
        if let Some((name, _)) = theirs
            .ref_snapshots()
            .find(|(name, id)| *name != MAIN_BRANCH && ours.snapshot(*id).is_none())
        {
            bail!(
                "the tag or branch {name:?} was created through the catalog, and its snapshot's files are about to be deleted\n  \
                 drop it in the catalog; tags and branches created through the Hadoop catalog are retained"
            );
        }
        let mut updates = catalog_schema::schema_updates(ours, &theirs)?;
        for snapshot in ours
            .snapshots
            .iter()
            .filter(|it| it.sequence_number > theirs.last_sequence_number)
        {
            // The catalog assigns its own schema ids.
            let snapshot = Snapshot {
                schema_id: None,
                ..snapshot.clone()
            };
            updates.push(json!({"action": "add-snapshot", "snapshot": snapshot}));
        }
        let [from, to] = [&theirs, ours].map(|it| it.current_snapshot().map(|it| it.snapshot_id));
        if from != to {
            updates.push(
                json!({"action": "set-snapshot-ref", "ref-name": MAIN_BRANCH, "type": "branch", "snapshot-id": to}),
            );
        }
        // Some catalogs remove only one snapshot per update.
        let expired = theirs.snapshots.iter().filter(|it| !is_known(it));
        updates.extend(expired.map(|it| json!({"action": "remove-snapshots", "snapshot-ids": [it.snapshot_id]})));
        for (name, value) in CATALOG_CLEANUP_PROPERTIES
            .iter()
            .filter(|(name, _)| !theirs.properties.contains_key(*name))
        {
            updates.push(json!({"action": "set-properties", "updates": {*name: value}}));
        }
        let requirements = json!([
            {"type": "assert-table-uuid", "uuid": id},
            {"type": "assert-ref-snapshot-id", "ref": MAIN_BRANCH, "snapshot-id": from},
            {"type": "assert-current-schema-id", "current-schema-id": theirs.current_schema_id},
            {"type": "assert-last-assigned-field-id", "last-assigned-field-id": theirs.last_column_id},
        ]);
        Ok((!updates.is_empty()).then(|| json!({"requirements": requirements, "updates": updates})))
    }
}
