//! The binary with malicious clients and failing disks.

mod attacks;
mod claims;
mod disk_faults;
mod peer_port;
mod refusing_hosts;
mod stops;
