//! A load generator for any Kafka broker, also used by `weir bench` ([`load::plan`]), and the `weir-bench` commands:
//! load, hardware probes, and a minimal baseline server. Each prints one line of JSON, which `run.py` collects.
//! [`process`] reads a process's resource usage.

#[cfg(all(target_os = "linux", not(weir_portable)))]
mod ballast;
#[cfg(all(target_os = "linux", not(weir_portable)))]
mod floor;
pub mod load;
#[cfg(all(target_os = "linux", not(weir_portable)))]
mod probe;
pub mod process;
mod rebalance_plan;
// Only `floor` uses the server side.
#[cfg_attr(not(all(target_os = "linux", not(weir_portable))), allow(dead_code))]
mod wire;

use std::error::Error;
use std::io::{Write as _, stdout};
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use serde::Serialize;

#[derive(Debug, Parser)]
#[command(name = "weir-bench", about, version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
#[allow(clippy::large_enum_variant, reason = "parsed once")]
enum Command {
    #[command(flatten)]
    Load(load::Command),
    /// Runs a minimal server that shows the baseline cost of any broker on this machine
    #[cfg(all(target_os = "linux", not(weir_portable)))]
    Floor(floor::Options),
    /// Holds free memory and releases it on demand, so that the hypervisor does not reclaim it
    #[cfg(all(target_os = "linux", not(weir_portable)))]
    Ballast,
    /// Measures disk or loopback performance without a broker
    #[cfg(all(target_os = "linux", not(weir_portable)))]
    Probe(probe::Options),
    /// Times the rebalancing planner on large synthetic clusters
    RebalancePlan(rebalance_plan::Options),
}

/// Prints a result as one line of JSON.
fn print(result: &impl Serialize) -> Result<(), Box<dyn Error>> {
    Ok(writeln!(stdout(), "{}", serde_json::to_string(result)?)?)
}

/// Runs `weir-bench`.
pub fn main() -> ExitCode {
    let done = match Arguments::parse().command {
        Command::Load(command) => load::run(command),
        #[cfg(all(target_os = "linux", not(weir_portable)))]
        Command::Floor(options) => floor::run(&options),
        #[cfg(all(target_os = "linux", not(weir_portable)))]
        Command::Ballast => ballast::run(),
        #[cfg(all(target_os = "linux", not(weir_portable)))]
        Command::Probe(options) => probe::run(&options),
        Command::RebalancePlan(options) => print(&rebalance_plan::run(&options)),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(problem) => {
            eprintln!("weir-bench: {problem}");
            ExitCode::FAILURE
        }
    }
}
