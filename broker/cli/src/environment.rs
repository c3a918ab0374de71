//! Environment variables that set options.
//!
//! An empty variable counts as unset, because compose files write `WEIR_CONFIG=${CONFIG:-}`. Client commands ignore the
//! broker's variables, because they may share its environment, as a container's health check does.

use std::ffi::{OsStr, OsString};

use clap::builder::Resettable;
use clap::{Arg, Command};

const SERVE_SUBCOMMAND: &str = "serve";

/// Returns `root` without the environment bindings that do not apply to `words`, which start with the program name.
pub(super) fn filter_env_bindings(
    root: Command,
    words: &[OsString],
    value: impl Fn(&OsStr) -> Option<OsString>,
) -> Command {
    let named = words.get(1).and_then(|word| word.to_str());
    let is_tool = named.is_some_and(|name| name != SERVE_SUBCOMMAND && root.find_subcommand(name).is_some());
    let is_empty = |arg: &Arg| {
        let value = arg.get_env().and_then(&value);
        value.is_some_and(|value| value.is_empty())
    };
    let without = |arg: Arg| arg.env(Resettable::Reset);
    root.mut_args(|arg| if is_tool || is_empty(&arg) { without(arg) } else { arg })
        .mut_subcommand(SERVE_SUBCOMMAND, |serve| {
            serve.mut_args(|arg| if is_empty(&arg) { without(arg) } else { arg })
        })
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::Cli;

    /// Returns the variables that stay bound on the top-level command and on `weir serve`.
    fn active_vars(words: &[&str], empty: &str) -> [Vec<String>; 2] {
        let words: Vec<OsString> = words.iter().map(Into::into).collect();
        let value = |name: &OsStr| Some(if name == empty { OsString::new() } else { "x".into() });
        let command = filter_env_bindings(Cli::command(), &words, value);
        let variables = |command: &Command| {
            let of_args = command.get_arguments().filter_map(Arg::get_env);
            of_args.map(|name| name.to_string_lossy().into_owned()).collect()
        };
        let serve = command
            .find_subcommand(SERVE_SUBCOMMAND)
            .expect("`serve` is a subcommand");
        [variables(&command), variables(serve)]
    }

    #[test]
    fn empty_variable_is_ignored() {
        for words in [&["weir"][..], &["weir", "serve"]] {
            for of_command in active_vars(words, "WEIR_CONFIG") {
                assert!(of_command.contains(&"WEIR_LOG_FORMAT".to_owned()), "{words:?}");
                assert!(!of_command.contains(&"WEIR_CONFIG".to_owned()), "{words:?}");
            }
        }
    }

    #[test]
    fn client_commands_ignore_broker_variables() {
        assert_eq!(active_vars(&["weir", "topic", "list"], "")[0], Vec::<String>::new());
    }
}
