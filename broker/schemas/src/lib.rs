//! Schemas of records: Avro, JSON Schema and Protobuf, and the decisions of their registry.

#![forbid(unsafe_code)]
