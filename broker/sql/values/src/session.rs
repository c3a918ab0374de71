//! What a result can depend on besides its arguments.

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
}

impl Session {
    /// Fails if a value of this size is too large. A function whose result can be much larger than its arguments calls this
    /// before it allocates.
    pub fn check_size(&self, bytes: usize) -> Result<()> {
        if bytes <= self.max_value_bytes {
            return Ok(());
        }
        let limit = self.max_value_bytes;
        let message = format!("a value exceeds {limit} bytes, an eighth of weir.sql.memory.bytes");
        Err(Error::new("53200", message))
    }
}
