//! The controller as a pure state machine: [`decide`] turns admin requests into metadata records, and [`describe`]
//! builds responses from the metadata image.
//!
//! Invariant: an [`image::Image`] depends only on the sequence of records applied to it. No submodule uses a clock,
//! randomness, a disk or a socket; topic ids are passed in.
//!
//! A function of [`decide`] reads the latest image, including uncommitted records, and returns records and a response.
//! The records are appended to `__cluster_metadata` as **one** batch, so the change is atomic. After the batch commits,
//! the new image is published and the response is sent.

pub mod decide;
pub mod describe;

#[cfg(test)]
mod fixture;
