//! A cache of parsed schemas with their references resolved.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;

use super::record::{Definition, Reference};
use super::state::{State, StoredSchema, Version};
use crate::schema::Fingerprints;
use crate::validation_error::clipped;
use crate::{Invalid, Schema, Source};

/// Schemas that one refers to, also by way of others; how long such a way is; and their bytes together.
const MAX_REFERENCES: usize = 256;
const MAX_REFERENCE_DEPTH: usize = 32;
const MAX_REFERENCED_BYTES: usize = 8 << 20;

/// The most recently used parsed schemas.
#[derive(Debug, Default)]
pub struct SchemaCache(Mutex<Entries>);

/// The contents of the cache.
#[derive(Debug, Default)]
struct Entries {
    by_id: HashMap<i32, Item>,
    bytes: usize,
    uses: u64,
}

#[derive(Debug)]
struct Item {
    /// A topic that is made anew gives its ids anew.
    of: Arc<StoredSchema>,
    schema: Arc<Schema>,
    bytes: usize,
    last_use: u64,
}

impl SchemaCache {
    /// A version's schema, if that takes no time.
    pub(super) fn at_hand(&self, version: &Version) -> Option<Arc<Schema>> {
        let entries = &mut *self.0.lock();
        let item = entries
            .by_id
            .get_mut(&version.id)
            .filter(|item| Arc::ptr_eq(&item.of, &version.stored))?;
        entries.uses += 1;
        item.last_use = entries.uses;
        Some(item.schema.clone())
    }

    pub(super) fn of(&self, state: &State, version: &Version) -> Result<Arc<Schema>, Invalid> {
        if let Some(schema) = self.at_hand(version) {
            return Ok(schema);
        }
        let (schema, bytes) = parse(state, &version.stored.definition)?;
        version.stored.fingerprints.get_or_init(|| schema.fingerprints());
        let (schema, entries) = (Arc::new(schema), &mut *self.0.lock());
        if entries.bytes + bytes > storage::memory::Budget::SchemaCache.bytes() {
            // The older half goes at once, so that this is seldom.
            let mut uses: Vec<_> = entries.by_id.values().map(|item| item.last_use).collect();
            uses.sort_unstable();
            entries
                .by_id
                .retain(|_, item| item.last_use > uses[(uses.len() - 1) / 2]);
            entries.bytes = entries.by_id.values().map(|item| item.bytes).sum();
        }
        entries.uses += 1;
        let item = Item {
            of: version.stored.clone(),
            schema: schema.clone(),
            bytes,
            last_use: entries.uses,
        };
        entries.bytes += bytes;
        entries.bytes -= entries.by_id.insert(version.id, item).map_or(0, |before| before.bytes);
        Ok(schema)
    }

    /// `None` where it does not parse here.
    pub(super) fn fingerprints(&self, state: &State, version: &Version) -> Option<Fingerprints> {
        let known = version.stored.fingerprints.get().copied();
        known.or_else(|| self.of(state, version).ok().map(|schema| schema.fingerprints()))
    }
}

/// A schema, and what it takes in memory.
pub(super) fn parse(state: &State, definition: &Definition) -> Result<(Schema, usize), Invalid> {
    let mut gathered = References::default();
    gathered.add(state, definition, 0)?;
    let schema = Schema::parse(definition.schema_type, &definition.schema, &gathered.sources)?;
    let bytes = schema.weight(gathered.bytes + definition.schema.len());
    Ok((schema, bytes))
}

/// The transitive references of a schema.
#[derive(Default)]
struct References<'s> {
    sources: Vec<Source<'s>>,
    /// Of each the longest way of references that begins there.
    heights: BTreeMap<&'s Reference, usize>,
    bytes: usize,
}

impl<'s> References<'s> {
    /// Adds what a schema refers to, and answers its height.
    fn add(&mut self, state: &'s State, definition: &'s Definition, depth: usize) -> Result<usize, Invalid> {
        let mut height = 0;
        for reference in &definition.references {
            let below = match self.heights.get(reference) {
                Some(below) => *below,
                None if depth < MAX_REFERENCE_DEPTH => self.follow(state, definition, reference, depth)?,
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

    fn follow(
        &mut self,
        state: &'s State,
        from: &Definition,
        to: &'s Reference,
        depth: usize,
    ) -> Result<usize, Invalid> {
        let target = state
            .version(&to.subject, to.version)
            .map(|version| &version.stored.definition);
        let target = target
            .filter(|target| target.schema_type == from.schema_type)
            .ok_or_else(|| {
                let (subject, version, format) = (clipped(&to.subject), to.version, from.schema_type);
                Invalid(format!(
                    "referenced version {version} of '{subject}' does not exist, or is not of type {format}"
                ))
            })?;
        let height = self.add(state, target, depth + 1)?;
        self.heights.insert(to, height);
        self.bytes += target.schema.len();
        let (name, text) = (&to.name, &target.schema);
        self.sources.push(Source { name, text });
        Ok(height)
    }
}
