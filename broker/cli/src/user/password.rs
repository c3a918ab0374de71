//! Reads a new password. It is never an argument, which would be visible in the process list and the shell history.

use std::env;
use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;

use clap::Args;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use zeroize::Zeroizing;

use crate::error::ToolError;
use weir_config::password::{self, PasswordError};

const PASSWORD_VAR: &str = "WEIR_NEW_PASSWORD";

#[derive(Debug, Args)]
pub(super) struct PasswordArgs {
    /// File with the password [default: WEIR_NEW_PASSWORD; otherwise a prompt, or standard input]
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
}

impl PasswordArgs {
    pub(super) fn read(&self, user: &str) -> Result<Zeroizing<String>, ToolError> {
        let failed = |source: &str, error: PasswordError| ToolError::Failed(format!("{source} {error}"));
        if let Some(path) = &self.password_file {
            return password::of_file(path).map_err(|error| failed(&path.to_string_lossy(), error));
        }
        if let Some(text) = env::var_os(PASSWORD_VAR).filter(|it| !it.is_empty()) {
            return password::read(text.as_encoded_bytes()).map_err(|error| failed(PASSWORD_VAR, error));
        }
        if !io::stdin().is_terminal() {
            return password::read(io::stdin()).map_err(|error| failed("standard input", error));
        }
        let prompt = |question: &str| read_hidden(question).map_err(|error| failed("the entered password", error));
        let first = prompt(&format!("Password for {user}: "))?;
        match first == prompt("Repeat the password: ")? {
            true => Ok(first),
            false => Err(ToolError::failed("the passwords do not match; nothing was changed")),
        }
    }
}

/// Reads a line from the terminal with echo disabled.
fn read_hidden(question: &str) -> Result<Zeroizing<String>, PasswordError> {
    let terminal = io::stdin();
    let before = tcgetattr(&terminal).map_err(io::Error::from)?;
    let mut hidden = before.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    hidden.local_modes.insert(LocalModes::ECHONL);
    tcsetattr(&terminal, OptionalActions::Now, &hidden).map_err(io::Error::from)?;
    let mut line = Zeroizing::new(String::new());
    let read = write!(io::stderr(), "{question}").and_then(|()| terminal.read_line(&mut line));
    tcsetattr(&terminal, OptionalActions::Now, &before).map_err(io::Error::from)?;
    read?;
    password::read(line.as_bytes())
}
