//! `UserScramCredentialRecord` (api key 11) and `RemoveUserScramCredentialRecord` (api key 22), both version 0.

use std::fmt;

use super::wire::{Reader, Writer};
use super::{Body, RecordError};

/// A user's password was set for one mechanism, as what SCRAM keeps of it (RFC 5802). `Debug` shows neither salt nor keys.
#[derive(Clone, PartialEq, Eq)]
pub struct UserScramCredentialRecord {
    /// The user.
    pub name: String,
    /// 1 for SCRAM-SHA-256, 2 for SCRAM-SHA-512.
    pub mechanism: i8,
    /// What the password was salted with.
    pub salt: Vec<u8>,
    /// What a client's proof is checked with.
    pub stored_key: Vec<u8>,
    /// What the server proves itself with.
    pub server_key: Vec<u8>,
    /// How often the password was hashed.
    pub iterations: i32,
}

impl fmt::Debug for UserScramCredentialRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UserScramCredentialRecord")
            .field("name", &self.name)
            .field("mechanism", &self.mechanism)
            .field("iterations", &self.iterations)
            .finish_non_exhaustive()
    }
}

impl Body for UserScramCredentialRecord {
    const API_KEY: u32 = 11;
    const WRITE_VERSION: u32 = 0;
    const HIGHEST_VERSION: u32 = 0;

    fn write(&self, out: &mut Writer) -> Result<(), RecordError> {
        out.string(&self.name)?;
        out.i8(self.mechanism);
        out.bytes(&self.salt);
        out.bytes(&self.stored_key);
        out.bytes(&self.server_key);
        out.i32(self.iterations);
        out.no_tagged_fields();
        Ok(())
    }

    fn read(input: &mut Reader<'_>, _version: u32) -> Result<Self, RecordError> {
        let record = Self {
            name: input.string()?,
            mechanism: input.i8()?,
            salt: input.bytes()?,
            stored_key: input.bytes()?,
            server_key: input.bytes()?,
            iterations: input.i32()?,
        };
        input.skip_tagged_fields()?;
        Ok(record)
    }
}

/// A user's password was removed for one mechanism.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoveUserScramCredentialRecord {
    /// The user.
    pub name: String,
    /// The mechanism.
    pub mechanism: i8,
}

impl Body for RemoveUserScramCredentialRecord {
    const API_KEY: u32 = 22;
    const WRITE_VERSION: u32 = 0;
    const HIGHEST_VERSION: u32 = 0;

    fn write(&self, out: &mut Writer) -> Result<(), RecordError> {
        out.string(&self.name)?;
        out.i8(self.mechanism);
        out.no_tagged_fields();
        Ok(())
    }

    fn read(input: &mut Reader<'_>, _version: u32) -> Result<Self, RecordError> {
        let record = Self {
            name: input.string()?,
            mechanism: input.i8()?,
        };
        input.skip_tagged_fields()?;
        Ok(record)
    }
}
