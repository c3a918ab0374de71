//! `weir shell`: commands for tables, and SQL, from a terminal or from standard input.
//!
//! Invariant: nothing that a broker says reaches the terminal with a control character in it ([`display`]).

mod display;
mod editor;
mod execute;
mod statement;

use std::io::{self, BufRead, BufReader, IsTerminal, Read};

use clap::Args;
use files::text_encoding::TextReader;
use rustyline::error::ReadlineError;

use super::cluster_args::ClusterArgs;
use super::error::ToolError;
use editor::Editor;
use execute::carry_out;
use statement::{Pending, Statement};

/// The most bytes of a line, and of a query.
const MAX_BYTES: usize = 32 << 20;

/// Arguments of `weir shell`.
#[derive(Debug, Args)]
pub struct ShellArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// Runs `weir shell`.
pub(super) async fn run(args: &ShellArgs) -> Result<(), ToolError> {
    match io::stdin().is_terminal() {
        true => converse(&args.cluster).await,
        false => script(&args.cluster).await,
    }
}

/// A person is told what has failed, and goes on.
async fn converse(cluster: &ClusterArgs) -> Result<(), ToolError> {
    let brokers: Vec<_> = cluster.place()?.bootstrap.iter().map(ToString::to_string).collect();
    let mut editor = Editor::new(cluster.clone())?;
    eprintln!("Tables at {}. Type HELP for the commands.", brokers.join(", "));
    let mut pending = Pending::default();
    loop {
        let whole = match editor.line(pending.is_empty()) {
            Ok(line) => pending.push(&line),
            Err(ReadlineError::Interrupted) => pending.finish().and(None),
            Err(ReadlineError::Eof) => return Ok(()),
            Err(problem) => return Err(ToolError::Failed(format!("cannot read the terminal: {problem}"))),
        };
        let Some(text) = whole else { continue };
        editor.remember(&text);
        let done = match Statement::read(&text) {
            Ok(Statement::Quit) => return Ok(()),
            Ok(statement) => tokio::select! {
                biased;
                _ = tokio::signal::ctrl_c() => Err(ToolError::failed("interrupted; if this was a write, check whether it was applied")),
                done = carry_out(statement, cluster) => done,
            },
            Err(problem) => Err(ToolError::Failed(problem)),
        };
        match done {
            Err(ToolError::Failed(problem) | ToolError::Usage(problem)) => {
                eprintln!("error: {}", display::message(&problem))
            }
            done => done?,
        }
    }
}

/// What follows a line that fails may rest on it, so it is not done.
async fn script(cluster: &ClusterArgs) -> Result<(), ToolError> {
    let mut input = BufReader::new(TextReader::new(io::stdin()));
    let (mut pending, mut first) = (Pending::default(), 0);
    for number in 1u64.. {
        if pending.is_empty() {
            first = number;
        }
        let failed = |problem: &str| {
            ToolError::Failed(format!(
                "line {first}: {}\n  the remaining lines were not run",
                display::message(problem)
            ))
        };
        let mut line = String::new();
        let read = input.by_ref().take(MAX_BYTES as u64 + 1).read_line(&mut line);
        let is_end = read.map_err(|problem| failed(&format!("cannot read the line: {problem}")))? == 0;
        if pending.len() + line.len() > MAX_BYTES {
            return Err(failed(&format!("the statement exceeds {MAX_BYTES} bytes")));
        }
        let whole = if is_end { pending.finish() } else { pending.push(&line) };
        match whole
            .map(|text| Statement::read(&text))
            .transpose()
            .map_err(|problem| failed(&problem))?
        {
            Some(Statement::Quit) => break,
            Some(statement) => match carry_out(statement, cluster).await {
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
