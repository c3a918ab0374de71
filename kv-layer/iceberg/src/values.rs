//! Decodes record values to JSON, from which the columns are filled.

use std::sync::Arc;

use bytes::Bytes;
use client::admin::OffsetSpec;
use client::{ClientError, Cluster, ErrorCode};
use schemas::registry::{self, SchemaCache, State, ValueError};

use crate::append::{consume, list_offsets};
use crate::{Error, Result};

const SCHEMAS_TOPIC: &str = "_schemas";

/// Which record values are decoded into fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Values {
    /// JSON objects, and values encoded with a schema from the registry.
    Any,
    /// Only JSON objects.
    Json,
    /// No values are decoded.
    Bytes,
}

/// Decodes values. Reloads the registry's topic only when a value has an unknown schema id.
#[derive(Debug)]
pub(crate) struct Decoder {
    values: Values,
    /// The subject whose latest schema supplies the defaults of later fields.
    subject: String,
    state: State,
    cache: SchemaCache,
    /// Whether `state` includes every schema that was registered before the current records were written.
    is_current: bool,
}

impl Decoder {
    pub(crate) fn new(values: Values, topic: &str) -> Self {
        Decoder {
            values,
            subject: format!("{topic}-value"),
            state: State::default(),
            cache: SchemaCache::default(),
            is_current: false,
        }
    }

    /// Call before reading newer records, which may use newly registered schemas.
    pub(crate) fn mark_stale(&mut self) {
        self.is_current = false;
    }

    /// Returns the value as unvalidated JSON, or `None` if such values are not decoded. The inner error means that its
    /// schema does not decode it.
    pub(crate) async fn json_of(
        &mut self,
        cluster: &Arc<Cluster>,
        value: &Bytes,
    ) -> Result<std::result::Result<Option<Bytes>, ValueError>> {
        if self.values != Values::Any || schemas::framed(value).is_none() {
            return Ok(Ok((self.values != Values::Bytes).then(|| value.clone())));
        }
        loop {
            let reader = self.state.latest_id(&self.subject);
            match registry::Values::new(&self.state, &self.cache, value.len()).resolved_json_of(reader, value) {
                Err(ValueError::Unknown { .. }) if !self.is_current => {
                    self.state = load_registry(cluster).await.map_err(Error::Registry)?;
                    self.is_current = true;
                }
                json => return Ok(json.map(|json| Some(Bytes::from(json)))),
            }
        }
    }
}

/// Reads the schema registry's topic.
pub async fn load_registry(cluster: &Arc<Cluster>) -> std::result::Result<State, ClientError> {
    let mut state = State::default();
    let topic = match cluster.topic(SCHEMAS_TOPIC).await {
        Err(problem) if problem.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => return Ok(state),
        topic => topic?,
    };
    let begins = list_offsets(cluster, &topic, OffsetSpec::Earliest).await?;
    let ends = list_offsets(cluster, &topic, OffsetSpec::Latest).await?;
    let mut consumer = consume(cluster, SCHEMAS_TOPIC, &begins, &ends);
    while let Some(chunk) = consumer.next().await? {
        for (record, _) in &chunk.decoded.records {
            state.apply(record.key.as_deref().unwrap_or_default(), record.value.as_deref());
        }
    }
    Ok(state)
}
