//! `ClientQuotaRecord` (api key 14, version 0).

use storage::kafka_encoding::{DecodeError, Reader, Writer};

use super::RecordError;
use super::wire::{Field, impl_v0_body};

/// A quota was set or removed. Equality compares `value` bitwise.
#[derive(Clone, Debug)]
pub struct ClientQuotaRecord {
    /// A user, a client id, both, or an IP address.
    pub entity: Vec<EntityPart>,
    /// Which quota, such as `producer_byte_rate`.
    pub key: String,
    /// Ignored if `remove` is set.
    pub value: f64,
    pub remove: bool,
}

/// One component of a quota entity.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntityPart {
    /// `user`, `client-id` or `ip`.
    pub entity_type: String,
    /// `None` for the default entity.
    pub entity_name: Option<String>,
}

impl PartialEq for ClientQuotaRecord {
    fn eq(&self, other: &Self) -> bool {
        (&self.entity, &self.key, self.value.to_bits(), self.remove)
            == (&other.entity, &other.key, other.value.to_bits(), other.remove)
    }
}

impl Eq for ClientQuotaRecord {}

impl_v0_body!(ClientQuotaRecord, api_key = 14: entity, key, value, remove);

impl Field for Vec<EntityPart> {
    fn write(&self, out: &mut Writer) -> Result<(), RecordError> {
        out.length(self.len());
        for part in self {
            part.entity_type.write(out)?;
            part.entity_name.write(out)?;
            out.no_tagged_fields();
        }
        Ok(())
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        input.array(|input| {
            let part = EntityPart {
                entity_type: Field::read(input)?,
                entity_name: Field::read(input)?,
            };
            input.skip_tagged_fields()?;
            Ok(part)
        })
    }
}
