//! A cache of parsed schemas with their references resolved.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;

use super::record::{Reference, SchemaDefinition};
use super::state::{State, StoredSchema, Version};
use crate::schema::Fingerprints;
use crate::validation_error::truncate_for_error;
use crate::{Invalid, Schema, Source};

/// Limits on a schema's transitive references: count, depth and total size.
const MAX_REFERENCES: usize = 256;
const MAX_REFERENCE_DEPTH: usize = 32;
const MAX_REFERENCED_BYTES: usize = 8 << 20;

/// The most recently used parsed schemas.
#[derive(Debug, Default)]
pub struct SchemaCache(Mutex<Entries>);

#[derive(Debug, Default)]
struct Entries {
    by_id: HashMap<i32, CacheEntry>,
    bytes: usize,
    access_count: u64,
}

#[derive(Debug)]
struct CacheEntry {
    /// Identifies the cached schema, because ids are reused if the topic is recreated.
    stored: Arc<StoredSchema>,
    schema: Arc<Schema>,
    bytes: usize,
    last_use: u64,
}

impl SchemaCache {
    /// Returns the version's schema only if it is cached.
    pub(super) fn cached(&self, version: &Version) -> Option<Arc<Schema>> {
        let entries = &mut *self.0.lock();
        let item = entries
            .by_id
            .get_mut(&version.id)
            .filter(|item| Arc::ptr_eq(&item.stored, &version.stored))?;
        entries.access_count += 1;
        item.last_use = entries.access_count;
        Some(item.schema.clone())
    }

    pub(super) fn get_or_parse(&self, state: &State, version: &Version) -> Result<Arc<Schema>, Invalid> {
        if let Some(schema) = self.cached(version) {
            return Ok(schema);
        }
        let (schema, bytes) = parse(state, &version.stored.definition)?;
        version.stored.fingerprints.get_or_init(|| schema.fingerprints());
        let (schema, entries) = (Arc::new(schema), &mut *self.0.lock());
        if entries.bytes + bytes > storage::memory::Budget::SchemaCache.bytes() {
            // Evict the least recently used half at once, so that eviction is rare.
            let mut uses: Vec<_> = entries.by_id.values().map(|item| item.last_use).collect();
            uses.sort_unstable();
            entries
                .by_id
                .retain(|_, item| item.last_use > uses[(uses.len() - 1) / 2]);
            entries.bytes = entries.by_id.values().map(|item| item.bytes).sum();
        }
        entries.access_count += 1;
        let item = CacheEntry {
            stored: version.stored.clone(),
            schema: schema.clone(),
            bytes,
            last_use: entries.access_count,
        };
        entries.bytes += bytes;
        entries.bytes -= entries.by_id.insert(version.id, item).map_or(0, |before| before.bytes);
        Ok(schema)
    }

    /// Returns `None` if the schema does not parse.
    pub(super) fn fingerprints(&self, state: &State, version: &Version) -> Option<Fingerprints> {
        let known = version.stored.fingerprints.get().copied();
        known.or_else(|| {
            self.get_or_parse(state, version)
                .ok()
                .map(|schema| schema.fingerprints())
        })
    }
}

/// Returns the parsed schema and its estimated memory size.
pub(super) fn parse(state: &State, definition: &SchemaDefinition) -> Result<(Schema, usize), Invalid> {
    let mut gathered = References::default();
    gathered.collect_references(state, definition, 0)?;
    let schema = Schema::parse(definition.schema_type, &definition.schema, &gathered.sources)?;
    let bytes = schema.memory_size(gathered.bytes + definition.schema.len());
    Ok((schema, bytes))
}

/// The transitive references of a schema.
#[derive(Default)]
struct References<'s> {
    sources: Vec<Source<'s>>,
    /// For each reference, the length of the longest reference chain that starts there.
    heights: BTreeMap<&'s Reference, usize>,
    bytes: usize,
}

impl<'s> References<'s> {
    /// Adds a schema's transitive references, and returns the length of its longest reference chain.
    fn collect_references(
        &mut self,
        state: &'s State,
        definition: &'s SchemaDefinition,
        depth: usize,
    ) -> Result<usize, Invalid> {
        let mut height = 0;
        for reference in &definition.references {
            let below = match self.heights.get(reference) {
                Some(below) => *below,
                None if depth < MAX_REFERENCE_DEPTH => self.follow_reference(state, definition, reference, depth)?,
                None => MAX_REFERENCE_DEPTH,
            };
            height = height.max(below + 1);
            if height > MAX_REFERENCE_DEPTH || self.sources.len() > MAX_REFERENCES || self.bytes > MAX_REFERENCED_BYTES
            {
                return Err(Invalid(format!(
                    "the references exceed {MAX_REFERENCES} schemas, {MAX_REFERENCE_DEPTH} levels, or {MAX_REFERENCED_BYTES} bytes"
                )));
            }
        }
        Ok(height)
    }

    fn follow_reference(
        &mut self,
        state: &'s State,
        from: &SchemaDefinition,
        to: &'s Reference,
        depth: usize,
    ) -> Result<usize, Invalid> {
        let target = state
            .version(&to.subject, to.version)
            .map(|version| &version.stored.definition);
        let target = target
            .filter(|target| target.schema_type == from.schema_type)
            .ok_or_else(|| {
                let (subject, version, format) = (truncate_for_error(&to.subject), to.version, from.schema_type);
                Invalid(format!(
                    "referenced version {version} of '{subject}' does not exist, or is not of type {format}"
                ))
            })?;
        let height = self.collect_references(state, target, depth + 1)?;
        self.heights.insert(to, height);
        self.bytes += target.schema.len();
        let (name, text) = (&to.name, &target.schema);
        self.sources.push(Source { name, text });
        Ok(height)
    }
}
