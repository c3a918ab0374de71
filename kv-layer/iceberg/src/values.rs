//! From a record's value to the JSON that its fields are taken from.

use std::sync::Arc;

use bytes::Bytes;
use client::admin::OffsetSpec;
use client::{ClientError, Cluster, ErrorCode};
use schemas::registry::{self, Parsed, State, Unfit};

use crate::append::{consume, offsets};
use crate::{Error, Result};

/// The topic that a schema registry keeps all in.
const REGISTRY: &str = "_schemas";

/// Which values have fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Values {
    /// JSON objects, and those that name a schema of the registry.
    Any,
    /// JSON objects.
    Json,
    /// None.
    Bytes,
}

/// Reads values. The registry is asked only for a value that names a schema which is not known yet.
#[derive(Debug)]
pub(crate) struct Decoder {
    values: Values,
    state: State,
    parsed: Parsed,
    /// Whether the state has all that was registered before the records that are being read were written.
    is_current: bool,
}

impl Decoder {
    pub(crate) fn new(values: Values) -> Self {
        Decoder {
            values,
            state: State::default(),
            parsed: Parsed::default(),
            is_current: false,
        }
    }

    /// Newer records come than so far.
    pub(crate) fn age(&mut self) {
        self.is_current = false;
    }

    /// What may be a JSON object.
    pub(crate) async fn json_of(&mut self, cluster: &Arc<Cluster>, value: &Bytes) -> Result<Option<Bytes>> {
        if self.values != Values::Any || schemas::framed(value).is_none() {
            return Ok((self.values != Values::Bytes).then(|| value.clone()));
        }
        loop {
            match registry::Values::new(&self.state, &self.parsed, value.len()).json_of(value) {
                Err(Unfit::Unknown { .. }) if !self.is_current => {
                    self.state = registered(cluster).await.map_err(Error::Registry)?;
                    self.is_current = true;
                }
                json => return Ok(json.ok().map(Bytes::from)),
            }
        }
    }
}

async fn registered(cluster: &Arc<Cluster>) -> std::result::Result<State, ClientError> {
    let mut state = State::default();
    let topic = match cluster.topic(REGISTRY).await {
        Err(problem) if problem.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => return Ok(state),
        topic => topic?,
    };
    let begins = offsets(cluster, &topic, OffsetSpec::Earliest).await?;
    let ends = offsets(cluster, &topic, OffsetSpec::Latest).await?;
    let mut consumer = consume(cluster, REGISTRY, &begins, &ends);
    while let Some(chunk) = consumer.next().await? {
        for (record, _) in &chunk.decoded.records {
            state.apply(record.key.as_deref().unwrap_or_default(), record.value.as_deref());
        }
    }
    Ok(state)
}
