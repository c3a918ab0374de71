//! Configuration tests and their shared helpers.

mod broker;
mod describe;
mod hint;
mod java_properties;
mod listeners;
mod properties;
mod protection;
mod roles;
mod standalone;
mod topic;

use std::collections::BTreeMap;

use super::{Assignment, BrokerConfig, ConfigError, Origin, Problems, Settings};

pub(super) fn in_file(pairs: &[(&str, &str)]) -> Vec<Assignment> {
    let assignment = |(index, (name, value)): (usize, &(&str, &str))| Assignment {
        name: (*name).to_owned(),
        value: (*value).to_owned(),
        origin: Origin::File {
            name: "server.properties".to_owned(),
            line: index + 1,
        },
    };
    pairs.iter().enumerate().map(assignment).collect()
}

pub(crate) fn broker_of(assignments: Vec<Assignment>) -> Result<BrokerConfig, ConfigError> {
    BrokerConfig::new(Settings::new(assignments)?, "host.example")
}

/// Builds the configuration as at startup, collecting all errors.
pub(super) fn start(assignments: Vec<Assignment>) -> Result<BrokerConfig, Problems> {
    BrokerConfig::at_start(assignments, Vec::new(), "host.example")
}

/// The configuration from a file with these properties.
pub(crate) fn broker(pairs: &[(&str, &str)]) -> BrokerConfig {
    broker_of(in_file(pairs)).unwrap()
}

/// The error message for a file with these properties.
fn config_error(pairs: &[(&str, &str)]) -> String {
    broker_of(in_file(pairs)).unwrap_err().to_string()
}

fn overrides(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect()
}
