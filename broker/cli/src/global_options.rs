//! Client options before the command: `weir -b HOST topic list` is `weir topic list -b HOST`.
//!
//! Invariant: a command line with no option before a subcommand is left unchanged.

use std::ffi::{OsStr, OsString};

use clap::{Arg, Args, Command};

/// Options that may precede the subcommand. They are moved after it, and parsed there.
#[derive(Debug, Clone, Default, Args)]
pub(super) struct GlobalArgs {
    /// Bootstrap brokers
    #[arg(long, short = 'b', value_name = "HOST:PORT", help_heading = HELP_HEADING)]
    bootstrap_server: Option<String>,
    /// Connection profile (see `weir profile add`)
    #[arg(long, value_name = "NAME", help_heading = HELP_HEADING)]
    profile: Option<String>,
    /// Kafka client properties file for TLS and SASL
    #[arg(long, value_name = "FILE", help_heading = HELP_HEADING)]
    command_config: Option<String>,
    /// Timeout for each operation
    #[arg(long, value_name = "SECONDS", help_heading = HELP_HEADING)]
    timeout: Option<String>,
    /// Output format: table, json or yaml
    #[arg(long, value_name = "FORMAT", help_heading = HELP_HEADING)]
    output: Option<String>,
    /// When to use color: auto, always or never
    #[arg(long, value_name = "WHEN", help_heading = HELP_HEADING)]
    color: Option<String>,
}

const HELP_HEADING: &str = "Client options (before or after the command)";

impl GlobalArgs {
    /// Returns a client option that is still at the top level, which means that no client command followed it.
    pub(super) fn stray_option(&self) -> Option<&'static str> {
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

/// Moves options from before or between the subcommand names to after them, if the subcommand accepts them.
pub(super) fn move_after_subcommand(words: Vec<OsString>, root: &Command) -> Vec<OsString> {
    let mut names: Vec<&OsStr> = Vec::new();
    let mut options: Vec<(&Arg, &[OsString])> = Vec::new();
    let (mut command, mut at) = (root, 1);
    while let Some(word) = words.get(at) {
        let text = word.to_str().unwrap_or_default();
        if let Some((option, takes_next)) = find_option(text, root) {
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
    // Drop `--color` if the subcommand has no such option.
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

/// Returns the option that `word` names, and whether its value is the next word. Considers only options that take a
/// value.
fn find_option<'a>(word: &str, root: &'a Command) -> Option<(&'a Arg, bool)> {
    let mut options = root.get_arguments().filter(|arg| arg.get_action().takes_values());
    if let Some(long) = word.strip_prefix("--") {
        let name = long.split_once('=').map_or(long, |(name, _)| name);
        return Some((options.find(|arg| arg.get_long() == Some(name))?, name == long));
    }
    let mut letters = word.strip_prefix('-')?.chars();
    let letter = letters.next()?;
    let takes_next = letters.next().is_none();
    Some((options.find(|arg| arg.get_short() == Some(letter))?, takes_next))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::move_after_subcommand;
    use crate::Cli;

    fn reorder(line: &str) -> String {
        let words = line.split(' ').map(Into::into).collect();
        let words = move_after_subcommand(words, &Cli::command());
        words.join(std::ffi::OsStr::new(" ")).into_string().unwrap()
    }

    #[test]
    fn moves_leading_options_after_subcommand() {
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
            assert_eq!(reorder(line), expected);
        }
    }

    #[test]
    fn leaves_other_command_lines_unchanged() {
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
            assert_eq!(reorder(line), line);
        }
    }
}
