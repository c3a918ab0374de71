//! The session state that function results can depend on.

use std::any::Any;
use std::sync::Arc;

use crate::{Error, Result, Type, Zone};

/// The state of a session during one query.
#[derive(Clone)]
pub struct Session {
    /// The `TimeZone` setting.
    pub zone: Zone,
    /// When the transaction began, as a `timestamptz`.
    pub now: i64,
    /// The limit for one value, or for the rows of one call of a set-returning function.
    pub max_value_bytes: usize,
    /// The catalog.
    pub objects: Arc<dyn Objects>,
}

/// Translates between names and OIDs, for `regclass` and the other aliases of `oid`.
pub trait Objects: Any + Send + Sync {
    /// The OID of the object with this name.
    fn oid(&self, of: Type, name: &str) -> Result<i64>;

    /// The name of the object with this OID, if it exists.
    fn name(&self, of: Type, oid: i64) -> Option<String>;

    fn options(&self) -> Options {
        Options::default()
    }

    fn is_canceled(&self) -> bool {
        false
    }
}

/// Additional settings. Adding fields to [`Session`] would break callers that construct it.
#[derive(Debug, Clone, Copy, Default)]
pub struct Options {
    /// `extra_float_digits`, if it is below 1.
    pub extra_float_digits: Option<i32>,
    /// `DateStyle` has the order DMY or YMD. Dates that depend on the order are then rejected.
    pub has_other_date_order: bool,
}

impl Session {
    /// Fails if a value of this size is too large. A function whose result can be much larger than its arguments calls this
    /// before it allocates. It also fails if the query was canceled, which ends the loops that build such results.
    pub fn check_size(&self, bytes: usize) -> Result<()> {
        if bytes <= self.max_value_bytes {
            return self.check_canceled();
        }
        let limit = self.max_value_bytes;
        let message = format!("a value exceeds {limit} bytes, an eighth of weir.sql.memory.bytes");
        Err(Error::new("53200", message))
    }

    pub(crate) fn check_canceled(&self) -> Result<()> {
        match self.objects.is_canceled() {
            true => Err(Error::new("57014", "the query was canceled")),
            false => Ok(()),
        }
    }
}
