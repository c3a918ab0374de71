//! Backups of a running cluster, and data directories made of them.

#![forbid(unsafe_code)]
