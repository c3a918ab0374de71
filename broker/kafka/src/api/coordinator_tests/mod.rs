//! End-to-end tests of the group APIs on one in-memory node.

mod lifecycle;
mod loading;
mod offsets;
mod rig;
