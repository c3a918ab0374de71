//! Folders and object stores, as users name them.

#![forbid(unsafe_code)]
