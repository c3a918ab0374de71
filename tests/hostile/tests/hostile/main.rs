//! The binary with malicious clients and failing disks.

mod array_counts;
mod attacks;
mod disk_faults;
mod peer_port;
mod resource_limits;
mod shutdown;
