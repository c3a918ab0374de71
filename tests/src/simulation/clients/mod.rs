//! Simulated clients. Each records its requests and their responses.

pub(crate) mod compacted;
pub(crate) mod consumer;
mod delete_records;
pub(crate) mod groups;
pub(crate) mod members;
pub(crate) mod metadata;
pub(crate) mod producer;
pub(crate) mod recreate;
pub(crate) mod staged;
