//! Loads what a query needs to know about a topic's fields: the declaration, and a sample if that is not enough.

use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use futures_util::TryStreamExt;
use model::columns::{ColumnType, Columns, Scalar};

use super::cache::{Mismatch, Sample};
use super::{Kind, SchemaCache, inference, read_value};
use crate::{At, Records, Result, Source, Topic};

/// How much a query needs to know about undeclared fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Sampling {
    None,
    /// A cached sample is enough if the topic has not changed since.
    Cached,
    Fresh,
}

/// A topic's fields and offsets as of the start of a query.
#[derive(Debug, Clone)]
pub(crate) struct TopicSchema {
    pub(crate) declared: Option<Arc<Columns>>,
    /// Whether the declaration is derived from registered schemas. The table engine does not apply those to SQL's lookups.
    pub(crate) is_from_registry: bool,
    /// The offset range of each partition. Empty for a table.
    pub(super) offsets: Vec<Range<i64>>,
    pub(crate) sampling: Sampling,
    pub(super) sample: Option<Arc<Sample>>,
    pub(super) mismatches: Vec<Arc<Mismatch>>,
}

impl TopicSchema {
    /// A schema without fields.
    pub(crate) const EMPTY: TopicSchema = TopicSchema {
        declared: None,
        is_from_registry: false,
        offsets: Vec::new(),
        sampling: Sampling::None,
        sample: None,
        mismatches: Vec::new(),
    };

    /// What is known without I/O. The sample may be missing or outdated.
    pub(crate) fn cached(source: &dyn Source, cache: &SchemaCache, topic: &Topic) -> Self {
        let (declared, sample) = (source.declared_columns(topic), cache.sample(topic));
        TopicSchema {
            is_from_registry: declared.is_none(),
            declared: declared.or_else(|| source.registered_columns(topic)),
            offsets: Vec::new(),
            sampling: sample.as_ref().map_or(Sampling::None, |_| Sampling::Cached),
            sample,
            mismatches: cache.mismatches(topic),
        }
    }

    pub(crate) async fn load(
        source: &dyn Source,
        cache: &SchemaCache,
        topic: &Topic,
        wanted: Sampling,
    ) -> Result<Self> {
        for mismatch in cache.mismatches(topic) {
            if is_repaired(source, topic, &mismatch).await? {
                cache.remove_mismatch(topic, &mismatch);
            }
        }
        let mut schema = TopicSchema::cached(source, cache, topic);
        if !topic.is_table {
            let beginnings = source.offsets(topic, At::Beginning).await?;
            let ends = source.offsets(topic, At::End).await?;
            schema.offsets = beginnings.into_iter().zip(ends).map(|(from, to)| from..to).collect();
        }
        if wanted == Sampling::None && schema.declared.is_some() && !schema.has_invalid_values() {
            (schema.sampling, schema.sample) = (Sampling::None, None);
            return Ok(schema);
        }
        let version = match topic.is_table {
            true => source.version(topic).await,
            false => (schema.offsets.iter().flat_map(|it| [it.start, it.end])).try_fold(0, u64::checked_add_signed),
        };
        if wanted < Sampling::Fresh && schema.sample.as_ref().is_some_and(|it| it.is_valid_at(version)) {
            return Ok(schema);
        }
        let sample = Arc::new(Sample {
            schema: inference::sample(source, topic, &schema.offsets).await?,
            taken: Instant::now(),
            version,
            table_rows: match topic.is_table && version.is_some() {
                true => source.row_count(topic).await.unwrap_or(0),
                false => 0,
            },
        });
        cache.set_sample(topic, sample.clone());
        // Reading the sample has loaded the schemas that were registered a moment ago.
        Ok(TopicSchema {
            offsets: schema.offsets,
            sampling: Sampling::Fresh,
            sample: Some(sample),
            ..TopicSchema::cached(source, cache, topic)
        })
    }

    /// Whether [`Self::load`] would return the same columns for a table now. Reads no rows.
    pub(super) async fn is_current(&self, source: &dyn Source, cache: &SchemaCache, table: &Topic) -> bool {
        let now = TopicSchema::cached(source, cache, table);
        (&now.declared, now.is_from_registry) == (&self.declared, self.is_from_registry)
            && self.is_inference_current(source, cache, table).await
    }

    /// Like [`Self::is_current`], if the declaration is known to be unchanged.
    pub(crate) async fn is_inference_current(&self, source: &dyn Source, cache: &SchemaCache, table: &Topic) -> bool {
        let is_same = cache.mismatches(table) == self.mismatches && !self.has_invalid_values();
        match &self.sample {
            Some(sample) if is_same => sample.is_valid_at(source.version(table).await),
            _ => is_same,
        }
    }

    /// Whether the sample has this field, or a query has found it in another row.
    pub(crate) fn has_undeclared_field(&self, name: &str) -> bool {
        let path = [name.to_owned()];
        (self.sample.as_ref()).is_some_and(|it| it.schema.get(&path).is_some())
            || self.mismatches.iter().any(|it| it.path == path)
    }

    pub(crate) fn is_strict(&self) -> bool {
        self.declared.as_ref().is_some_and(|it| it.is_strict)
    }

    /// The registry's numbers keep the 64 bits that inference gives them. Otherwise `sum(n) / 2` would change for existing topics.
    pub(super) fn effective_type(&self, declared: ColumnType) -> ColumnType {
        match declared.scalar {
            _ if !self.is_from_registry || declared.is_array => declared,
            Scalar::SmallInt | Scalar::Integer => Scalar::BigInt.into(),
            Scalar::Real => Scalar::Double.into(),
            _ => declared,
        }
    }

    /// How a field of the registry is read unless the query needs its type. Existing queries get base64 and JSON as text.
    pub(super) fn stored_kind(&self, declared: ColumnType) -> Option<Kind> {
        match (declared.scalar, declared.is_array) {
            _ if !self.is_from_registry => None,
            (_, true) | (Scalar::Json | Scalar::Jsonb, _) => Some(Kind::Nested),
            (Scalar::Bytea | Scalar::Uuid, _) => Some(Kind::Text),
            _ => None,
        }
    }

    /// The values that are known not to have their declared type.
    pub(super) fn invalid_values(&self) -> impl Iterator<Item = &Mismatch> {
        let type_of = |name: &str| Some(self.effective_type(self.declared.as_ref()?.type_of(name)?));
        let all = self.mismatches.iter().map(|it| &**it);
        all.filter(move |it| it.declared.is_some() && it.declared == type_of(&it.path[0]))
    }

    fn has_invalid_values(&self) -> bool {
        self.invalid_values().next().is_some()
    }
}

/// Whether a row that did not fit its declared type has been corrected or deleted.
async fn is_repaired(source: &dyn Source, table: &Topic, mismatch: &Mismatch) -> Result<bool> {
    let (Some(declared), Some(key)) = (mismatch.declared, &mismatch.key) else {
        return Ok(false);
    };
    let chunks = source.read_keys(table, vec![key.clone()]).await?;
    let rows = chunks.map_ok(Records::into_owned).try_concat().await?;
    let value = rows.first().and_then(|row| row.field(&mismatch.path));
    Ok(value.is_none_or(|value| read_value(declared, value).is_some()))
}
