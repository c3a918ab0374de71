//! Encoding, decoding and validating values by their schemas (`kv.value=schema`, `weir.schema.validation=true`).

use bytes::Bytes;
use model::{Error, Result};

use super::Table;
use crate::store::{OnlyIf, Row, SchemaCodec, Write, has_schema_header};

impl Table {
    /// The codec, if the table has `kv.value=schema`.
    pub(crate) fn schema_codec(&self) -> Option<SchemaCodec> {
        self.layout.by_schema.then(|| SchemaCodec {
            topic: self.partition.topic.clone(),
            registry: self.value_check.clone(),
        })
    }

    /// Decodes a stored row's value to JSON. May block to fetch a schema.
    #[inline]
    pub(crate) fn decode_row(&self, row: Option<Row>) -> Result<Option<Row>> {
        match row {
            Some(row) if self.layout.by_schema => {
                let value = self.decode_to_json(&self.layout.keys.shown(row.key.clone()), &row.value)?;
                Ok(Some(Row { value, ..row }))
            }
            row => Ok(row),
        }
    }

    /// Decodes a stored value to JSON. `key` is in display form, for error messages.
    pub(crate) fn decode_to_json(&self, key: &[u8], value: &Bytes) -> Result<Bytes> {
        let Some(codec) = self.schema_codec() else {
            return Ok(value.clone());
        };
        codec.decode(value)?.map_err(|error| codec.decode_error(key, error))
    }

    /// Encodes a write's value for the log.
    pub(crate) async fn encode(&self, write: &mut Write) -> Result<()> {
        if let Some(codec) = self.schema_codec()
            && let Some(row) = write.value.clone()
        {
            let key = self.layout.keys.shown(write.key.clone());
            let (before, is_update) = (self.stored_value(&write.key)?, matches!(write.only_if, OnlyIf::At(_)));
            write.value = Some(Box::pin(codec.encode(&key, row, before, is_update)).await?);
        }
        Ok(())
    }

    /// The newest value of a stored key, not decoded. A write takes from it what JSON does not say, such as the branch
    /// of a union.
    pub(crate) fn stored_value(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let hash = self.keydir.hash(key);
        let pending = self.pending.lock().newest(hash).map(|pending| pending.value.clone());
        match pending {
            Some(value) => Ok(value),
            None => {
                self.apply_committed()?;
                Ok(self.stored_row(hash)?.map(|row| row.value))
            }
        }
    }

    /// Like [`Table::encode`] for a row that was read as `old`. An unchanged value keeps its stored bytes.
    pub(crate) async fn encode_change(&self, write: &mut Write, old: Option<&[u8]>) -> Result<()> {
        let (Some(codec), Some(row)) = (self.schema_codec(), write.value.clone()) else {
            return Ok(());
        };
        // If this is not the version that was read, the write's precondition fails later.
        let before = self.stored_value(&write.key)?.filter(|_| old.is_some());
        let key = self.layout.keys.shown(write.key.clone());
        let is_same =
            |before: &Bytes| old == Some(&row[..]) && self.decode_to_json(&key, before).is_ok_and(|it| it == row);
        let value = match before {
            Some(before) if is_same(&before) => Ok(before),
            before => Box::pin(codec.encode(&key, row, before, true)).await,
        };
        if value.is_err() {
            // The error may depend on an uncommitted row.
            Box::pin(self.settle_all()).await?;
        }
        write.value = Some(value?);
        Ok(())
    }

    /// A final check on every write path that the values are encoded.
    pub(crate) fn check_encoded(&self, writes: &[Write]) -> Result<()> {
        match self.layout.by_schema && Write::values(writes).flatten().any(|value| !has_schema_header(value)) {
            false => Ok(()),
            true => Err(Error::invalid(format!(
                "table {} has kv.value=schema, but the value has no schema id: write over HTTP or with a serializer",
                self.partition.topic
            ))),
        }
    }

    pub(crate) async fn check_values(&self, writes: &[Write]) -> Result<()> {
        self.check_encoded(writes)?;
        if !self.partition.settings().checks_schemas {
            return Ok(());
        }
        let topic = self.partition.topic.clone();
        match self.value_check.get() {
            Some(check) => check.clone().check_values(topic, writes).await,
            None => Err(Error::invalid(format!(
                "table {topic} has weir.schema.validation, which needs a broker: write through a broker"
            ))),
        }
    }
}
