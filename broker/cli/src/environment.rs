//! Environment variables that set options.
//!
//! An empty one says nothing, as compose files write `WEIR_CONFIG=${CONFIG:-}`. And those of the broker are for the broker: a
//! tool beside it, such as a container's health check, has the same environment.

use std::ffi::{OsStr, OsString};

use clap::builder::Resettable;
use clap::{Arg, Command};

/// The broker's own command.
const SERVE: &str = "serve";

/// The command line of `root` with the variables that count for these words, the program's name first.
pub(super) fn that_count(root: Command, words: &[OsString], value: impl Fn(&OsStr) -> Option<OsString>) -> Command {
    let named = words.get(1).and_then(|word| word.to_str());
    let is_tool = named.is_some_and(|name| name != SERVE && root.find_subcommand(name).is_some());
    let is_empty = |arg: &Arg| {
        let value = arg.get_env().and_then(&value);
        value.is_some_and(|value| value.is_empty())
    };
    let without = |arg: Arg| arg.env(Resettable::Reset);
    root.mut_args(|arg| if is_tool || is_empty(&arg) { without(arg) } else { arg })
        .mut_subcommand(SERVE, |serve| {
            serve.mut_args(|arg| if is_empty(&arg) { without(arg) } else { arg })
        })
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::Cli;

    /// The variables that count, of the broker's own options and of those of `weir serve`.
    fn counting(words: &[&str], empty: &str) -> [Vec<String>; 2] {
        let words: Vec<OsString> = words.iter().map(Into::into).collect();
        let value = |name: &OsStr| Some(if name == empty { OsString::new() } else { "x".into() });
        let command = that_count(Cli::command(), &words, value);
        let variables = |command: &Command| {
            let of_args = command.get_arguments().filter_map(Arg::get_env);
            of_args.map(|name| name.to_string_lossy().into_owned()).collect()
        };
        let serve = command.find_subcommand(SERVE).expect("it is there");
        [variables(&command), variables(serve)]
    }

    #[test]
    fn an_empty_variable_says_nothing() {
        for words in [&["weir"][..], &["weir", "serve"]] {
            for of_command in counting(words, "WEIR_CONFIG") {
                assert!(of_command.contains(&"WEIR_LOG_FORMAT".to_owned()), "{words:?}");
                assert!(!of_command.contains(&"WEIR_CONFIG".to_owned()), "{words:?}");
            }
        }
    }

    #[test]
    fn a_tool_does_not_read_the_brokers() {
        assert_eq!(counting(&["weir", "topic", "list"], "")[0], Vec::<String>::new());
    }
}
