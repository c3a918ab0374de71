//! Rows as files: JSON lines, CSV and Parquet.

#![forbid(unsafe_code)]
