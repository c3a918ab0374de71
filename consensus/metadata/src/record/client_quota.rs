//! `ClientQuotaRecord` (api key 14, version 0).

use super::RecordError;
use super::wire::{Field, Reader, Writer, plain_body};

/// One quota was set or removed. Values are equal where their bits are.
#[derive(Clone, Debug)]
pub struct ClientQuotaRecord {
    /// Whose it is: a user, a client id, both, or an address.
    pub entity: Vec<EntityPart>,
    /// Which quota, such as `producer_byte_rate`.
    pub key: String,
    /// How much; of no meaning where it is removed.
    pub value: f64,
    /// Whether it is removed.
    pub remove: bool,
}

/// A part of what names those whom a quota is for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntityPart {
    /// `user`, `client-id` or `ip`.
    pub entity_type: String,
    /// Its name; `None` for the default.
    pub entity_name: Option<String>,
}

impl PartialEq for ClientQuotaRecord {
    fn eq(&self, other: &Self) -> bool {
        (&self.entity, &self.key, self.value.to_bits(), self.remove)
            == (&other.entity, &other.key, other.value.to_bits(), other.remove)
    }
}

impl Eq for ClientQuotaRecord {}

plain_body!(ClientQuotaRecord, api_key = 14: entity, key, value, remove);

impl Field for Vec<EntityPart> {
    fn write(&self, out: &mut Writer) -> Result<(), RecordError> {
        out.structures(self, |out, part| {
            out.string(&part.entity_type)?;
            out.nullable_string(part.entity_name.as_deref())?;
            out.no_tagged_fields();
            Ok(())
        })
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, RecordError> {
        input.structures(|input| {
            let part = EntityPart {
                entity_type: input.string()?,
                entity_name: input.nullable_string()?,
            };
            input.skip_tagged_fields()?;
            Ok(part)
        })
    }
}
