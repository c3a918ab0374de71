//! `DelegationTokenRecord` (api key 10) and `RemoveDelegationTokenRecord` (api key 26), both version 0.
//!
//! A token's secret is in no record: each broker derives it from the id and a key of its settings.

use super::wire::{Reader, Writer};
use super::{Body, RecordError};

/// A delegation token was made, or got another time to expire. Times are milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelegationTokenRecord {
    /// The principal that it stands for.
    pub owner: String,
    /// The principal that asked for it.
    pub requester: String,
    /// Others who may renew it.
    pub renewers: Vec<String>,
    /// When it was made.
    pub issue_timestamp: i64,
    /// No renewal reaches beyond this.
    pub max_timestamp: i64,
    /// When it expires, unless it is renewed.
    pub expiration_timestamp: i64,
    /// Its id.
    pub token_id: String,
}

impl Body for DelegationTokenRecord {
    const API_KEY: u32 = 10;
    const WRITE_VERSION: u32 = 0;
    const HIGHEST_VERSION: u32 = 0;

    fn write(&self, out: &mut Writer) -> Result<(), RecordError> {
        out.string(&self.owner)?;
        out.string(&self.requester)?;
        out.structures(&self.renewers, |out, renewer| out.string(renewer))?;
        out.i64(self.issue_timestamp);
        out.i64(self.max_timestamp);
        out.i64(self.expiration_timestamp);
        out.string(&self.token_id)?;
        out.no_tagged_fields();
        Ok(())
    }

    fn read(input: &mut Reader<'_>, _version: u32) -> Result<Self, RecordError> {
        let record = Self {
            owner: input.string()?,
            requester: input.string()?,
            renewers: input.structures(Reader::string)?,
            issue_timestamp: input.i64()?,
            max_timestamp: input.i64()?,
            expiration_timestamp: input.i64()?,
            token_id: input.string()?,
        };
        input.skip_tagged_fields()?;
        Ok(record)
    }
}

/// A delegation token is no more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoveDelegationTokenRecord {
    /// Its id.
    pub token_id: String,
}

impl Body for RemoveDelegationTokenRecord {
    const API_KEY: u32 = 26;
    const WRITE_VERSION: u32 = 0;
    const HIGHEST_VERSION: u32 = 0;

    fn write(&self, out: &mut Writer) -> Result<(), RecordError> {
        out.string(&self.token_id)?;
        out.no_tagged_fields();
        Ok(())
    }

    fn read(input: &mut Reader<'_>, _version: u32) -> Result<Self, RecordError> {
        let token_id = input.string()?;
        input.skip_tagged_fields()?;
        Ok(Self { token_id })
    }
}
