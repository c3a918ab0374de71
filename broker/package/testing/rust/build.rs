//! Sets `cfg(carries_broker)` if the package bundles the broker binary.

use std::path::Path;

fn main() {
    println!("cargo::rustc-check-cfg=cfg(carries_broker)");
    println!("cargo::rerun-if-changed=binary");
    if Path::new("binary/weir").exists() {
        println!("cargo::rustc-cfg=carries_broker");
    }
}
