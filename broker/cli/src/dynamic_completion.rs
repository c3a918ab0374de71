//! Dynamic shell completion: topic and group names, fetched from the cluster, and profile names.
//!
//! Invariant: an unresponsive broker delays completion by at most [`LOOKUP_TIMEOUT`], and yields no names.

use std::ffi::{OsStr, OsString};
use std::time::Duration;

use clap_complete::CompletionCandidate;

use super::cluster_args::{ClusterArgs, block_on, parse_address};
use super::error::ToolError;
use super::profile::Profiles;
use client::{ClientError, Cluster, Options};

/// The script from `weir completions SHELL --dynamic` sets this to request completions.
pub(super) const COMPLETE_VAR: &str = "WEIR_COMPLETE";
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(300);

/// Completes topic names, but not the partition list after a colon.
pub(super) fn topics(prefix: &OsStr) -> Vec<CompletionCandidate> {
    let is_internal = |name: &str| name.starts_with("__");
    let wants_internal = prefix.to_str().is_some_and(|prefix| prefix.starts_with('_'));
    let names = fetch_names(prefix, async |cluster| {
        let topics = cluster.topics().await?;
        Ok(topics.into_iter().map(|topic| topic.name).collect())
    });
    let wanted = names.into_iter().filter(|name| wants_internal || !is_internal(name));
    wanted.map(CompletionCandidate::new).collect()
}

pub(super) fn groups(prefix: &OsStr) -> Vec<CompletionCandidate> {
    let names = fetch_names(prefix, async |cluster| {
        let groups = cluster.groups().await?;
        Ok(groups.into_iter().map(|group| group.name).collect())
    });
    names.into_iter().map(CompletionCandidate::new).collect()
}

pub(super) fn profiles() -> Vec<CompletionCandidate> {
    // Ignore an invalid file here. The next command that reads it reports the error.
    let all = Profiles::read().unwrap_or_default();
    all.profiles.into_keys().map(CompletionCandidate::new).collect()
}

/// Fetches the names that start with `prefix` from the cluster that the command line selects.
fn fetch_names(prefix: &OsStr, list: impl AsyncFn(&Cluster) -> Result<Vec<String>, ClientError>) -> Vec<String> {
    let Ok(settings) = parse_args(std::env::args_os()).settings() else {
        return Vec::new();
    };
    let lookup = async {
        let options = Options {
            timeout: LOOKUP_TIMEOUT,
            client_id: "weir-completion".to_owned(),
            on_delay: None,
            ..settings
        };
        let cluster = Cluster::connect(options).await?;
        Ok::<_, ToolError>(list(&cluster).await?)
    };
    let found = block_on(async { Ok(tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await) });
    let names = found.ok().and_then(Result::ok).and_then(Result::ok).unwrap_or_default();
    let prefix = prefix.to_str().unwrap_or_default();
    names.into_iter().filter(|name| name.starts_with(prefix)).collect()
}

/// Extracts the connection options from an incomplete command line.
fn parse_args(words: impl Iterator<Item = OsString>) -> ClusterArgs {
    let words = rejoin_words(words.filter_map(|word| word.into_string().ok()));
    let value = |names: [&str; 2]| {
        let with_next = words.windows(2).find(|pair| names.contains(&pair[0].as_str()));
        let mut joined = words
            .iter()
            .filter_map(|it| it.strip_prefix(names[0])?.strip_prefix('='));
        let value = with_next.map(|pair| pair[1].as_str()).or_else(|| joined.next());
        value.map(str::to_owned)
    };
    let bootstrap = value(["--bootstrap-server", "-b"]).unwrap_or_default();
    let addresses = bootstrap.split(',').filter_map(|text| parse_address(text).ok());
    let command_config = value(["--command-config"; 2]).map(Into::into);
    ClusterArgs::new(addresses.collect(), value(["--profile"; 2])).with_command_config(command_config)
}

/// Undoes bash's splitting of words at `:` and `=`.
fn rejoin_words(parts: impl Iterator<Item = String>) -> Vec<String> {
    let mut words: Vec<String> = Vec::new();
    let mut joins_next = false;
    for part in parts {
        let is_separator = part == ":" || part == "=";
        match words.last_mut().filter(|_| is_separator || joins_next) {
            Some(last) => last.push_str(&part),
            None => words.push(part),
        }
        joins_next = is_separator;
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_bootstrap_server_in_incomplete_command_line() {
        let of = |line: &str| {
            parse_args(line.split(' ').map(Into::into))
                .settings()
                .unwrap()
                .bootstrap
        };
        let h = [parse_address("h:1").unwrap()];
        assert_eq!(of("weir -- weir topic describe -b h:1 a"), h);
        assert_eq!(of("weir -- weir --bootstrap-server=h:1 topic describe "), h);
        assert_eq!(of("weir -- weir -b h : 1 topic describe a"), h);
        assert_eq!(of("weir -- weir --bootstrap-server = h : 1 topic describe a"), h);
    }
}
