//! Bytes in JSON messages between nodes.

use std::ops::Deref;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use model::Result;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Bytes, sent as base64.
#[derive(Debug, Clone)]
pub(crate) struct Blob(pub(crate) Bytes);

impl Blob {
    pub(crate) fn of(bytes: &[u8]) -> Self {
        Blob(Bytes::copy_from_slice(bytes))
    }
}

impl Deref for Blob {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl Serialize for Blob {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64_STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = BASE64_STANDARD.decode(<&str>::deserialize(deserializer)?);
        bytes.map(|bytes| Blob(bytes.into())).map_err(serde::de::Error::custom)
    }
}
