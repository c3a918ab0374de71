//! `AccessControlEntryRecord` (api key 18) and `RemoveAccessControlEntryRecord` (api key 19), both version 0.

use uuid::Uuid;

use super::wire::{Reader, Writer};
use super::{Body, RecordError};

/// An access rule was made. Kinds are numbered as in Kafka's protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessControlEntryRecord {
    /// A random id, by which it is removed.
    pub id: Uuid,
    /// The kind of resource that it is about.
    pub resource_type: i8,
    /// The resource's name, or what that begins with.
    pub resource_name: String,
    /// Which of the two.
    pub pattern_type: i8,
    /// Whom it is about, such as `User:alice`.
    pub principal: String,
    /// From where.
    pub host: String,
    /// What is done.
    pub operation: i8,
    /// Whether that is allowed or denied.
    pub permission_type: i8,
}

impl Body for AccessControlEntryRecord {
    const API_KEY: u32 = 18;
    const WRITE_VERSION: u32 = 0;
    const HIGHEST_VERSION: u32 = 0;

    fn write(&self, out: &mut Writer) -> Result<(), RecordError> {
        out.uuid(self.id);
        out.i8(self.resource_type);
        out.string(&self.resource_name)?;
        out.i8(self.pattern_type);
        out.string(&self.principal)?;
        out.string(&self.host)?;
        out.i8(self.operation);
        out.i8(self.permission_type);
        out.no_tagged_fields();
        Ok(())
    }

    fn read(input: &mut Reader<'_>, _version: u32) -> Result<Self, RecordError> {
        let record = Self {
            id: input.uuid()?,
            resource_type: input.i8()?,
            resource_name: input.string()?,
            pattern_type: input.i8()?,
            principal: input.string()?,
            host: input.string()?,
            operation: input.i8()?,
            permission_type: input.i8()?,
        };
        input.skip_tagged_fields()?;
        Ok(record)
    }
}

/// An access rule was removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoveAccessControlEntryRecord {
    /// The id that it was made with.
    pub id: Uuid,
}

impl Body for RemoveAccessControlEntryRecord {
    const API_KEY: u32 = 19;
    const WRITE_VERSION: u32 = 0;
    const HIGHEST_VERSION: u32 = 0;

    fn write(&self, out: &mut Writer) -> Result<(), RecordError> {
        out.uuid(self.id);
        out.no_tagged_fields();
        Ok(())
    }

    fn read(input: &mut Reader<'_>, _version: u32) -> Result<Self, RecordError> {
        let record = Self { id: input.uuid()? };
        input.skip_tagged_fields()?;
        Ok(record)
    }
}
