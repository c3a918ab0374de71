//! `weir shell`: runs table commands and SQL from a terminal or a script.
//!
//! Invariant: control characters in broker responses are escaped before they reach the terminal ([`display`]).

mod display;
mod editor;
mod execute;
mod statement;

use std::io::{self, BufRead, BufReader, IsTerminal, Read};

use clap::Args;
use model::text_encoding::TextReader;
use rustyline::error::ReadlineError;

use super::cluster_args::ClusterArgs;
use super::error::{ToolError, bail, failed};
use editor::Editor;
use execute::execute;
use statement::{Statement, StatementBuffer};

const MAX_STATEMENT_BYTES: usize = 32 << 20;

/// Arguments of `weir shell`.
#[derive(Debug, Args)]
pub struct ShellArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(super) async fn run(args: &ShellArgs) -> Result<(), ToolError> {
    match io::stdin().is_terminal() {
        true => run_interactive(&args.cluster).await,
        false => run_script(&args.cluster).await,
    }
}

/// Prints errors and continues.
async fn run_interactive(cluster: &ClusterArgs) -> Result<(), ToolError> {
    let brokers: Vec<_> = cluster.settings()?.bootstrap.iter().map(ToString::to_string).collect();
    let mut editor = Editor::new(cluster.clone())?;
    eprintln!("Tables at {}. Type HELP for the commands.", brokers.join(", "));
    let mut pending = StatementBuffer::default();
    loop {
        let complete = match editor.read_line(pending.is_empty()) {
            Ok(line) => pending.push(&line),
            Err(ReadlineError::Interrupted) => pending.finish().and(None),
            Err(ReadlineError::Eof) => return Ok(()),
            Err(problem) => bail!("cannot read the terminal: {problem}"),
        };
        let Some(text) = complete else { continue };
        editor.add_history(&text);
        let done = match Statement::parse(&text) {
            Ok(Statement::Quit) => return Ok(()),
            Ok(statement) => tokio::select! {
                biased;
                _ = tokio::signal::ctrl_c() => Err(ToolError::failed("interrupted; if this was a write, check whether it was applied")),
                done = execute(statement, cluster) => done,
            },
            Err(problem) => Err(ToolError::Failed(problem)),
        };
        match done {
            Err(ToolError::Failed(problem) | ToolError::Usage(problem)) => {
                eprintln!("error: {}", display::escape_message(&problem))
            }
            done => done?,
        }
    }
}

/// Stops at the first error, because later lines may depend on the failed one.
async fn run_script(cluster: &ClusterArgs) -> Result<(), ToolError> {
    let mut input = BufReader::new(TextReader::new(io::stdin()));
    let (mut pending, mut first) = (StatementBuffer::default(), 0);
    for number in 1u64.. {
        if pending.is_empty() {
            first = number;
        }
        let failed = |problem: &str| {
            failed!(
                "line {first}: {}\n  the remaining lines were not run",
                display::escape_message(problem)
            )
        };
        let mut line = String::new();
        let read = input.by_ref().take(MAX_STATEMENT_BYTES as u64 + 1).read_line(&mut line);
        let is_end = read.map_err(|problem| failed(&format!("cannot read the line: {problem}")))? == 0;
        if pending.len() + line.len() > MAX_STATEMENT_BYTES {
            return Err(failed(&format!("the statement exceeds {MAX_STATEMENT_BYTES} bytes")));
        }
        let complete = if is_end { pending.finish() } else { pending.push(&line) };
        match complete
            .map(|text| Statement::parse(&text))
            .transpose()
            .map_err(|problem| failed(&problem))?
        {
            Some(Statement::Quit) => break,
            Some(statement) => match execute(statement, cluster).await {
                Err(ToolError::Failed(problem) | ToolError::Usage(problem)) => return Err(failed(&problem)),
                done => done?,
            },
            None => {}
        }
        if is_end {
            break;
        }
    }
    Ok(())
}
