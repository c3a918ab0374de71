//! End-to-end tests of the group APIs on one in-memory node.

mod harness;
mod lifecycle;
mod loading;
mod offsets;
