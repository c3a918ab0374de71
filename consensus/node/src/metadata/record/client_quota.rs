//! `ClientQuotaRecord` (api key 14, version 0).

use super::wire::{Reader, Writer};
use super::{Body, RecordError};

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

impl Body for ClientQuotaRecord {
    const API_KEY: u32 = 14;
    const WRITE_VERSION: u32 = 0;
    const HIGHEST_VERSION: u32 = 0;

    fn write(&self, out: &mut Writer) -> Result<(), RecordError> {
        out.structures(&self.entity, |out, part| {
            out.string(&part.entity_type)?;
            out.nullable_string(part.entity_name.as_deref())?;
            out.no_tagged_fields();
            Ok(())
        })?;
        out.string(&self.key)?;
        out.f64(self.value);
        out.bool(self.remove);
        out.no_tagged_fields();
        Ok(())
    }

    fn read(input: &mut Reader<'_>, _version: u32) -> Result<Self, RecordError> {
        let entity = input.structures(|input| {
            let part = EntityPart {
                entity_type: input.string()?,
                entity_name: input.nullable_string()?,
            };
            input.skip_tagged_fields()?;
            Ok(part)
        })?;
        let record = Self {
            entity,
            key: input.string()?,
            value: input.f64()?,
            remove: input.bool()?,
        };
        input.skip_tagged_fields()?;
        Ok(record)
    }
}
