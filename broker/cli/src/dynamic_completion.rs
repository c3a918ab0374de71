//! Dynamic shell completion: topic and group names, fetched from the cluster, and profile names.
//!
//! Invariant: a broker that does not answer costs [`PATIENCE`], and gives no names.

use std::ffi::{OsStr, OsString};
use std::time::Duration;

use clap_complete::CompletionCandidate;

use super::cluster_args::{ClusterArgs, address, block_on};
use super::error::ToolError;
use super::profile::Profiles;
use client::{ClientError, Cluster, Options};

/// Set by the script of `weir completions SHELL --dynamic` where a shell asks.
pub(super) const VARIABLE: &str = "WEIR_COMPLETE";
/// How long a shell waits for a cluster.
const PATIENCE: Duration = Duration::from_millis(300);

/// Names of topics; behind a colon stand partitions, which are not completed.
pub(super) fn topics(begin: &OsStr) -> Vec<CompletionCandidate> {
    let is_internal = |name: &str| name.starts_with("__");
    let wants_internal = begin.to_str().is_some_and(|begin| begin.starts_with('_'));
    let names = names(begin, async |cluster| {
        let topics = cluster.topics().await?;
        Ok(topics.into_iter().map(|topic| topic.name).collect())
    });
    let wanted = names.into_iter().filter(|name| wants_internal || !is_internal(name));
    wanted.map(CompletionCandidate::new).collect()
}

/// Names of groups.
pub(super) fn groups(begin: &OsStr) -> Vec<CompletionCandidate> {
    let names = names(begin, async |cluster| {
        let groups = cluster.groups().await?;
        Ok(groups.into_iter().map(|group| group.name).collect())
    });
    names.into_iter().map(CompletionCandidate::new).collect()
}

/// Names of profiles.
pub(super) fn profiles() -> Vec<CompletionCandidate> {
    // What is wrong with the file is told when a command reads it.
    let all = Profiles::read().unwrap_or_default();
    all.profiles.into_keys().map(CompletionCandidate::new).collect()
}

/// The names that the cluster of the command line has and that begin so.
fn names(begin: &OsStr, ask: impl AsyncFn(&Cluster) -> Result<Vec<String>, ClientError>) -> Vec<String> {
    let Ok(place) = cluster_of(std::env::args_os()).place() else {
        return Vec::new();
    };
    let asking = async {
        let options = Options {
            bootstrap: place.bootstrap,
            timeout: PATIENCE,
            client_id: "weir-completion".to_owned(),
            security: place.security,
            on_delay: None,
        };
        let cluster = Cluster::connect(options).await?;
        Ok::<_, ToolError>(ask(&cluster).await?)
    };
    let found = block_on(async { Ok(tokio::time::timeout(PATIENCE, asking).await) });
    let names = found.ok().and_then(Result::ok).and_then(Result::ok).unwrap_or_default();
    let begin = begin.to_str().unwrap_or_default();
    names.into_iter().filter(|name| name.starts_with(begin)).collect()
}

/// The cluster that the words of an unfinished command line name.
fn cluster_of(words: impl Iterator<Item = OsString>) -> ClusterArgs {
    let words = whole(words.filter_map(|word| word.into_string().ok()));
    let value = |names: [&str; 2]| {
        let with_next = words.windows(2).find(|pair| names.contains(&pair[0].as_str()));
        let mut joined = words
            .iter()
            .filter_map(|it| it.strip_prefix(names[0])?.strip_prefix('='));
        let value = with_next.map(|pair| pair[1].as_str()).or_else(|| joined.next());
        value.map(str::to_owned)
    };
    let bootstrap = value(["--bootstrap-server", "-b"]).unwrap_or_default();
    let addresses = bootstrap.split(',').filter_map(|text| address(text).ok());
    let command_config = value(["--command-config"; 2]).map(Into::into);
    ClusterArgs::new(addresses.collect(), value(["--profile"; 2])).with_command_config(command_config)
}

/// Bash takes words apart at colons and equals signs, which then are words of their own.
fn whole(parts: impl Iterator<Item = String>) -> Vec<String> {
    let mut words: Vec<String> = Vec::new();
    let mut is_open = false;
    for part in parts {
        let is_joint = part == ":" || part == "=";
        match words.last_mut().filter(|_| is_joint || is_open) {
            Some(last) => last.push_str(&part),
            None => words.push(part),
        }
        is_open = is_joint;
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_unfinished_line_names_the_cluster() {
        let of = |line: &str| cluster_of(line.split(' ').map(Into::into)).place().unwrap().bootstrap;
        let h = [address("h:1").unwrap()];
        assert_eq!(of("weir -- weir topic describe -b h:1 a"), h);
        assert_eq!(of("weir -- weir --bootstrap-server=h:1 topic describe "), h);
        assert_eq!(of("weir -- weir -b h : 1 topic describe a"), h);
        assert_eq!(of("weir -- weir --bootstrap-server = h : 1 topic describe a"), h);
    }
}
