//! The shell's line editor, with history and tab completion.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::time::Duration;

use rustyline::completion::Completer;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::FileHistory;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Context, Helper};
use tokio::runtime::Handle;

use super::display;
use super::execute::{fetch_page, tables};
use super::statement::{self, SQL_KEYWORDS};
use crate::cluster_args::ClusterArgs;
use crate::error::{ToolError, failed};
use crate::http_client::HttpClient;

const MAX_HISTORY_ENTRIES: usize = 1_000;
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum number of keys offered for completion.
const MAX_KEY_COMPLETIONS: u64 = 100;

/// Reads lines from the terminal.
pub(super) struct Editor {
    editor: rustyline::Editor<Completion, FileHistory>,
    /// The history file; `None` if it cannot be written.
    history: Option<PathBuf>,
}

impl Editor {
    pub(super) fn new(cluster: ClusterArgs) -> Result<Self, ToolError> {
        let failed = |problem| failed!("cannot use the terminal: {problem}");
        let config = Config::builder()
            .completion_type(CompletionType::List)
            .history_ignore_space(true);
        let config = config.max_history_size(MAX_HISTORY_ENTRIES).map_err(failed)?.build();
        let mut editor = rustyline::Editor::with_config(config).map_err(failed)?;
        editor.set_helper(Some(Completion { cluster }));
        let history = history_file();
        if let Some(file) = &history {
            // The file does not exist on the first run.
            let _ = editor.load_history(file);
        }
        Ok(Editor { editor, history })
    }

    /// Reads a line. Shows the continuation prompt unless `is_first`.
    pub(super) fn read_line(&mut self, is_first: bool) -> rustyline::Result<String> {
        tokio::task::block_in_place(|| self.editor.readline(if is_first { "weir> " } else { "  ... " }))
    }

    /// Appends to the history file immediately, so that concurrent shells can share it. Only its owner can read it,
    /// because statements contain row data.
    pub(super) fn add_history(&mut self, statement: &str) {
        let added = self.editor.add_history_entry(statement);
        let Some(file) = &self.history else { return };
        let folder = DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(file.parent().unwrap_or(file));
        if let Err(problem) = added
            .and_then(|_| Ok(folder?))
            .and_then(|()| self.editor.append_history(file))
        {
            eprintln!("weir: cannot save the history in {}: {problem}", file.display());
            self.history = None;
        }
    }
}

/// Returns `weir/history` in the XDG state directory. Variables with relative paths are ignored.
fn history_file() -> Option<PathBuf> {
    let folder = |name| {
        std::env::var_os(name)
            .map(PathBuf::from)
            .filter(|folder| folder.is_absolute())
    };
    let state = folder("XDG_STATE_HOME").or_else(|| Some(folder("HOME")?.join(".local/state")))?;
    Some(state.join("weir/history"))
}

struct Completion {
    cluster: ClusterArgs,
}

impl Completion {
    /// Returns the completions of `prefix` after the words in `before`.
    async fn candidates(&self, before: &[&str], prefix: &str) -> Result<Vec<String>, ToolError> {
        let is_one_of = |word: &str, names: &[&str]| names.iter().any(|name| name.eq_ignore_ascii_case(word));
        let mut words: Vec<String> = match before {
            [.., last] if is_one_of(last, &["FROM", "JOIN", "DESCRIBE"]) => tables(&self.cluster).await?,
            [] => {
                let is_lower = prefix.starts_with(|letter: char| letter.is_lowercase());
                let spelled = |name: &str| if is_lower { name.to_lowercase() } else { name.to_owned() };
                statement::command_names().chain(SQL_KEYWORDS).map(spelled).collect()
            }
            [command] if !statement::is_sql(command) => tables(&self.cluster).await?,
            [command, table] if is_one_of(command, &["GET", "PUT", "DELETE", "DEL"]) => {
                let page = fetch_page(
                    &HttpClient::new(&self.cluster)?,
                    table,
                    prefix,
                    MAX_KEY_COMPLETIONS,
                    None,
                )
                .await?;
                let mut keys: Vec<_> = page.rows.iter().map(|row| display::quote_if_needed(&row.key)).collect();
                // If the list is truncated, its common prefix may not hold for all keys. An extra candidate keeps the
                // editor from extending the input.
                keys.extend((page.rows.len() as u64 == MAX_KEY_COMPLETIONS).then(|| format!("{prefix}…")));
                keys
            }
            _ => Vec::new(),
        };
        words.retain(|word| word.trim_start_matches('"').starts_with(prefix));
        if let [only] = &mut words[..] {
            only.push(' ');
        }
        Ok(words)
    }
}

impl Completer for Completion {
    type Candidate = String;

    fn complete(&self, line: &str, cursor: usize, _: &Context<'_>) -> rustyline::Result<(usize, Vec<String>)> {
        let before = line[..cursor].trim_end_matches(|letter: char| !letter.is_whitespace());
        let (words, prefix): (Vec<_>, _) = (before.split_whitespace().collect(), &line[before.len()..cursor]);
        let found = Handle::current()
            .block_on(async { tokio::time::timeout(COMPLETION_TIMEOUT, self.candidates(&words, prefix)).await });
        // Offer nothing if the broker is unreachable. Running the command reports the error.
        Ok((before.len(), found.ok().and_then(Result::ok).unwrap_or_default()))
    }
}

impl Hinter for Completion {
    type Hint = String;
}

impl Highlighter for Completion {}

impl Validator for Completion {}

impl Helper for Completion {}
