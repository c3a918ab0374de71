//! Full-text indexes.
