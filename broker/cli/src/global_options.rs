//! Client options before the command: `weir -b HOST topic list` is `weir topic list -b HOST`.
//!
//! Invariant: a command line on which no option stands before a command stays as it is.

use std::ffi::{OsStr, OsString};

use clap::{Arg, Args, Command};

/// What the tools share and may be said first. Here they only have a name: what they mean is read where they are moved to.
#[derive(Debug, Clone, Default, Args)]
pub(super) struct GlobalArgs {
    /// Bootstrap brokers
    #[arg(long, short = 'b', value_name = "HOST:PORT", help_heading = HEADING)]
    bootstrap_server: Option<String>,
    /// Connection profile (see `weir profile add`)
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    profile: Option<String>,
    /// Kafka client properties file for TLS and SASL
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    command_config: Option<String>,
    /// Timeout for each operation
    #[arg(long, value_name = "SECONDS", help_heading = HEADING)]
    timeout: Option<String>,
    /// Output format: table, json or yaml
    #[arg(long, value_name = "FORMAT", help_heading = HEADING)]
    output: Option<String>,
    /// When to use color: auto, always or never
    #[arg(long, value_name = "WHEN", help_heading = HEADING)]
    color: Option<String>,
}

const HEADING: &str = "Client options (before or after the command)";

impl GlobalArgs {
    /// One that was given without a tool that it could be for.
    pub(super) fn without_command(&self) -> Option<&'static str> {
        let given = [
            ("--bootstrap-server", &self.bootstrap_server),
            ("--profile", &self.profile),
            ("--command-config", &self.command_config),
            ("--timeout", &self.timeout),
            ("--output", &self.output),
            ("--color", &self.color),
        ];
        given.into_iter().find_map(|(name, value)| value.as_ref().map(|_| name))
    }
}

/// Moves options that stand between the names of a command to behind them, if the command has them.
pub(super) fn behind_the_command(words: Vec<OsString>, root: &Command) -> Vec<OsString> {
    let mut names: Vec<&OsStr> = Vec::new();
    let mut options: Vec<(&Arg, &[OsString])> = Vec::new();
    let (mut command, mut at) = (root, 1);
    while let Some(word) = words.get(at) {
        let text = word.to_str().unwrap_or_default();
        if let Some((option, takes_next)) = option_of(text, root) {
            let end = (at + 1 + usize::from(takes_next)).min(words.len());
            options.push((option, &words[at..end]));
            at = end;
        } else if let Some(found) = command.find_subcommand(text) {
            names.push(word);
            (command, at) = (found, at + 1);
        } else {
            break;
        }
    }
    let is_known = |(option, _): &(&Arg, _)| command.get_arguments().any(|arg| arg.get_id() == option.get_id());
    // A command without colours needs not be told when to use them.
    options.retain(|option| is_known(option) || option.0.get_id() != "color");
    if names.is_empty() || !options.iter().all(is_known) {
        return words;
    }
    let moved = options
        .iter()
        .flat_map(|(_, words)| words.iter().map(OsString::as_os_str));
    let program = words.first().map(OsString::as_os_str);
    let rest = words[at..].iter().map(OsString::as_os_str);
    let all = program.into_iter().chain(names).chain(moved).chain(rest);
    all.map(OsStr::to_owned).collect()
}

/// The option that a word is, and whether its value is the next word. Only those that have one are looked for.
fn option_of<'a>(word: &str, root: &'a Command) -> Option<(&'a Arg, bool)> {
    let mut options = root.get_arguments().filter(|arg| arg.get_action().takes_values());
    if let Some(long) = word.strip_prefix("--") {
        let (name, value) = match long.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (long, None),
        };
        return options
            .find(|arg| arg.get_long() == Some(name))
            .map(|arg| (arg, value.is_none()));
    }
    let mut letters = word.strip_prefix('-')?.chars();
    let letter = letters.next()?;
    let is_alone = letters.next().is_none();
    options
        .find(|arg| arg.get_short() == Some(letter))
        .map(|arg| (arg, is_alone))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::behind_the_command;
    use crate::Cli;

    fn moved(line: &str) -> String {
        let words = line.split(' ').map(Into::into).collect();
        let words = behind_the_command(words, &Cli::command());
        words.join(std::ffi::OsStr::new(" ")).into_string().unwrap()
    }

    #[test]
    fn options_may_stand_before_the_command() {
        for (line, expected) in [
            ("weir -b h:1 topic list", "weir topic list -b h:1"),
            (
                "weir -bh:1 topic --output=json list -a",
                "weir topic list -bh:1 --output=json -a",
            ),
            ("weir --timeout 5 --color never consume t", "weir consume --timeout 5 t"),
            ("weir --profile p cluster health", "weir cluster health --profile p"),
            (
                "weir --data-dir d serve --listen h:1",
                "weir serve --data-dir d --listen h:1",
            ),
        ] {
            assert_eq!(moved(line), expected);
        }
    }

    #[test]
    fn all_else_stays() {
        for line in [
            "weir",
            "weir --data-dir d",
            "weir --data-dir topic",
            "weir topic list -b h:1",
            "weir topic describe --output json list",
            "weir cluster --output json --apis",
            "weir --config f topic create t",
            "weir -b h:1 completions bash",
            "weir -b h:1 tpic list",
            "weir -b",
            "weir --help topic",
            "weir -- topic list",
        ] {
            assert_eq!(moved(line), line);
        }
    }
}
