//! Decides on the client whether a record is a row. It must agree with the broker's `Layout::skip_reason`.

use files::{Layout, Settings, has_schemas};
use model::{Picker, SkipReason};

use crate::error::ToolError;

/// A schema serializer starts a value with a zero and a 4-byte schema id.
const SCHEMA_PREFIX_BYTES: usize = 5;

pub(crate) struct RowRules {
    pub(crate) layout: Layout,
    has_schemas: bool,
}

impl RowRules {
    pub(crate) fn of(settings: &Settings, partitions: i32) -> Result<Self, ToolError> {
        Ok(RowRules {
            layout: Layout::of(settings, partitions)?,
            has_schemas: has_schemas(settings),
        })
    }

    /// Whether a value matches `kv.value`.
    pub(crate) fn is_valid_value(&self, value: &[u8]) -> bool {
        match self.has_schemas {
            true => value.len() >= SCHEMA_PREFIX_BYTES && value[0] == 0,
            false => self.layout.is_value(value),
        }
    }

    /// Why a table skips a record, and the specific cause; `None` for a row.
    pub(super) fn skip_reason(&self, partition: i32, key: &[u8], value: &[u8]) -> Option<(SkipReason, String)> {
        let Layout { keys, partitioner, .. } = &self.layout;
        let expected = self.layout.partition(key);
        let (reason, cause) = if expected != partition {
            let cause = format!("the key belongs in partition {expected} under kv.partitioner={partitioner}");
            (SkipReason::WrongPartition, Some(cause))
        } else if !keys.fits(key) {
            (SkipReason::InvalidKey, keys.check(key).err().map(|it| it.to_string()))
        } else if self.is_valid_value(value) {
            return None;
        } else if self.has_schemas {
            let cause = "the value does not start with a zero byte and a schema id, as kv.value=schema requires";
            (SkipReason::InvalidValue, Some(cause.to_owned()))
        } else {
            let error = Picker::new([]).pick(value).err();
            (SkipReason::InvalidValue, error.map(|it| it.to_string()))
        };
        Some((reason, cause.unwrap_or_else(|| reason.problem().to_owned())))
    }
}
