//! A cache of parsed schemas with their references resolved.

use std::collections::BTreeMap;
use std::sync::Arc;

use lru::LruCache;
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

#[derive(Debug)]
struct Entries {
    by_id: LruCache<i32, CacheEntry>,
    bytes: usize,
}

impl Default for Entries {
    fn default() -> Self {
        let by_id = LruCache::unbounded();
        Entries { by_id, bytes: 0 }
    }
}

#[derive(Debug)]
struct CacheEntry {
    /// Identifies the cached schema, because ids are reused if the topic is recreated.
    stored: Arc<StoredSchema>,
    schema: Arc<Schema>,
    bytes: usize,
}

impl SchemaCache {
    /// Returns the version's schema only if it is cached.
    pub(super) fn cached(&self, version: &Version) -> Option<Arc<Schema>> {
        let entries = &mut *self.0.lock();
        let item = entries.by_id.get(&version.id)?;
        Arc::ptr_eq(&item.stored, &version.stored).then(|| item.schema.clone())
    }

    pub(super) fn get_or_parse(&self, state: &State, version: &Version) -> Result<Arc<Schema>, Invalid> {
        if let Some(schema) = self.cached(version) {
            return Ok(schema);
        }
        let (schema, bytes) = parse(state, &version.stored.definition)?;
        version.stored.fingerprints.get_or_init(|| schema.fingerprints());
        let (schema, entries) = (Arc::new(schema), &mut *self.0.lock());
        while entries.bytes + bytes > storage::memory::Budget::SchemaCache.bytes()
            && let Some((_, oldest)) = entries.by_id.pop_lru()
        {
            entries.bytes -= oldest.bytes;
        }
        let item = CacheEntry {
            stored: version.stored.clone(),
            schema: schema.clone(),
            bytes,
        };
        entries.bytes += bytes;
        entries.bytes -= entries.by_id.put(version.id, item).map_or(0, |before| before.bytes);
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
