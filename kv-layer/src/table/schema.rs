//! Encoding, decoding and validating values by their schemas (`kv.value=schema`, `weir.schema.validation=true`).

use bytes::Bytes;
use model::{Error, Result};

use super::Table;
use crate::store::{Row, SchemaCodec, Write, is_framed};

impl Table {
    /// Its schemas, if its values have any.
    pub(crate) fn by_schema(&self) -> Option<SchemaCodec> {
        self.layout.by_schema.then(|| SchemaCodec {
            topic: self.partition.topic.clone(),
            known: self.value_check.clone(),
        })
    }

    /// A row of the log with its value as everybody sees it. It may wait for a schema.
    #[inline]
    pub(crate) fn decoded(&self, row: Option<Row>) -> Result<Option<Row>> {
        match row {
            Some(row) if self.layout.by_schema => {
                let value = self.json_of(&self.layout.keys.shown(row.key.clone()), &row.value)?;
                Ok(Some(Row { value, ..row }))
            }
            row => Ok(row),
        }
    }

    /// The same of a value. `key`: as it is shown.
    pub(crate) fn json_of(&self, key: &[u8], value: &Bytes) -> Result<Bytes> {
        let Some(by_schema) = self.by_schema() else {
            return Ok(value.clone());
        };
        by_schema.row(value)?.map_err(|unread| by_schema.error(key, unread))
    }

    /// Gives a write the value that the log is to have.
    pub(crate) async fn encode(&self, write: &mut Write) -> Result<()> {
        if let Some(by_schema) = self.by_schema()
            && let Some(row) = write.value.clone()
        {
            let key = self.layout.keys.shown(write.key.clone());
            write.value = Some(Box::pin(by_schema.value(&key, row, None)).await?);
        }
        Ok(())
    }

    /// The same for one that changes a row, which was read as `was`. Where only its end changes its bytes stay as they were written.
    pub(crate) async fn encode_change(&self, write: &mut Write, was: Option<&[u8]>) -> Result<()> {
        let (Some(by_schema), Some(row)) = (self.by_schema(), write.value.clone()) else {
            return Ok(());
        };
        // If this is another state than the one that was read, the write is refused.
        let hash = self.keydir.hash(&write.key);
        let pending = self.pending.lock().newest(hash).map(|pending| pending.value.clone());
        let before = match pending {
            Some(value) => value,
            None => self.stored(hash)?.map(|row| row.value),
        };
        let key = self.layout.keys.shown(write.key.clone());
        let is_same = |before: &Bytes| was == Some(&row[..]) && self.json_of(&key, before).is_ok_and(|it| it == row);
        let value = match before {
            Some(before) if is_same(&before) => Ok(before),
            before => Box::pin(by_schema.value(&key, row, before)).await,
        };
        if value.is_err() {
            // It may rest on what can still be lost.
            Box::pin(self.settle_all()).await?;
        }
        write.value = Some(value?);
        Ok(())
    }

    /// The last look before the log, whichever way the writes have come.
    pub(crate) fn check_encoded(&self, writes: &[Write]) -> Result<()> {
        match self.layout.by_schema && Write::values(writes).flatten().any(|value| !is_framed(value)) {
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
