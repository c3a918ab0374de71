//! `weir completions` and `weir man`, generated from the clap definitions so that they stay current, and `weir proto`.

use std::io;
use std::path::PathBuf;

use clap::{Args, CommandFactory};
use clap_complete::Shell;
use clap_complete::env::Shells;

use super::Cli;
use super::dynamic_completion::COMPLETE_VAR;
use super::error::{ToolError, failed};
use crate::output::print_stdout;

/// Arguments of `weir completions`.
#[derive(Debug, Args)]
pub struct CompletionsArgs {
    /// Shell to generate the script for
    #[arg(value_enum)]
    shell: Shell,
    /// Call weir on each completion, to also complete the names of topics, groups and profiles
    #[arg(long)]
    dynamic: bool,
}

/// Arguments of `weir man`.
#[derive(Debug, Args)]
pub struct ManArgs {
    /// Write all pages (weir.1, weir-topic.1, ...) to this directory instead of printing weir.1
    #[arg(value_name = "DIR")]
    dir: Option<PathBuf>,
}

/// Prints a completion script.
pub(super) fn completions(args: &CompletionsArgs) -> Result<(), ToolError> {
    let mut script = Vec::new();
    if args.dynamic {
        let shells = Shells::builtins();
        let shell = shells.completer(&args.shell.to_string());
        let shell =
            shell.ok_or_else(|| failed!("{} does not support dynamic completion: omit --dynamic", args.shell))?;
        shell
            .write_registration(COMPLETE_VAR, "weir", "weir", &program_name(), &mut script)
            .map_err(ToolError::from_output)?;
        return print_stdout(&script);
    }
    clap_complete::generate(args.shell, &mut Cli::command(), "weir", &mut script);
    print_stdout(&script)
}

/// The command that a completion script calls: `argv[0]`, made absolute unless it is a bare name.
fn program_name() -> String {
    let name = PathBuf::from(std::env::args_os().next().unwrap_or_else(|| "weir".into()));
    let path = match name.components().count() {
        1 => name,
        _ => std::path::absolute(&name).unwrap_or(name),
    };
    path.to_string_lossy().into_owned()
}

/// Prints the main man page, or writes all pages to a directory.
pub(super) fn man(args: &ManArgs) -> Result<(), ToolError> {
    let Some(dir) = &args.dir else {
        let mut page = Vec::new();
        let rendered = clap_mangen::Man::new(Cli::command()).render(&mut page);
        rendered.map_err(ToolError::from_output)?;
        return print_stdout(&page);
    };
    let failed = |problem: io::Error| failed!("cannot write to {}: {problem}", dir.display());
    std::fs::create_dir_all(dir).map_err(failed)?;
    clap_mangen::generate_to(Cli::command(), dir).map_err(failed)
}
