//! Locates the `weir` binary.

use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;

/// Returns `WEIR_BIN` if set. Otherwise builds the workspace's binary, in the test's profile so that nothing is built
/// twice.
pub fn weir() -> Result<PathBuf, String> {
    static PATH: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    PATH.get_or_init(find).clone()
}

fn find() -> Result<PathBuf, String> {
    if let Some(path) = std::env::var_os("WEIR_BIN").map(PathBuf::from) {
        return match path.is_file() {
            true => Ok(path),
            false => Err(format!("WEIR_BIN does not exist: {}", path.display())),
        };
    }
    // target/PROFILE/deps/TEST
    let test = std::env::current_exe().map_err(|problem| format!("cannot locate the test binary: {problem}"))?;
    let profile = test
        .ancestors()
        .nth(2)
        .ok_or("the test binary is not in a target directory")?;
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args([
        "build",
        "--quiet",
        "--package",
        "weir-broker",
        "--bin",
        "weir",
        "--manifest-path",
    ]);
    cargo.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/../../Cargo.toml"));
    cargo.arg("--target-dir").arg(profile.parent().unwrap_or(profile));
    if profile.ends_with("release") {
        cargo.arg("--release");
    }
    let status = cargo
        .status()
        .map_err(|problem| format!("cannot run cargo to build the broker: {problem}"))?;
    let path = profile.join("weir");
    match status.success() && path.is_file() {
        true => Ok(path),
        false => Err(format!("cargo did not build {}", path.display())),
    }
}
