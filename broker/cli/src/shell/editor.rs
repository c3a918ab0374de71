//! The line that a person types, with its history and its completion.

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
use super::execute::{page, tables};
use super::statement::{self, SQL};
use crate::cluster_args::ClusterArgs;
use crate::error::ToolError;
use crate::http_client::HttpClient;

/// So many statements are remembered.
const HISTORY: usize = 1_000;
/// So long the Tab key waits for a broker.
const PATIENCE: Duration = Duration::from_secs(3);
/// So many keys are offered.
const MAX_KEYS: u64 = 100;

/// Reads lines from the terminal.
pub(super) struct Editor {
    editor: rustyline::Editor<Completion, FileHistory>,
    /// Nothing where the history cannot be kept.
    history: Option<PathBuf>,
}

impl Editor {
    pub(super) fn new(cluster: ClusterArgs) -> Result<Self, ToolError> {
        let failed = |problem| ToolError::Failed(format!("cannot use the terminal: {problem}"));
        let config = Config::builder()
            .completion_type(CompletionType::List)
            .history_ignore_space(true);
        let config = config.max_history_size(HISTORY).map_err(failed)?.build();
        let mut editor = rustyline::Editor::with_config(config).map_err(failed)?;
        editor.set_helper(Some(Completion { cluster }));
        let history = history_file();
        if let Some(file) = &history {
            // The first time there is none.
            let _ = editor.load_history(file);
        }
        Ok(Editor { editor, history })
    }

    /// The first line of a statement, or a further one.
    pub(super) fn line(&mut self, is_first: bool) -> rustyline::Result<String> {
        tokio::task::block_in_place(|| self.editor.readline(if is_first { "weir> " } else { "  ... " }))
    }

    /// Keeps a statement at once, beside those of other shells. Only its owner can read the file: statements have rows in them.
    pub(super) fn remember(&mut self, statement: &str) {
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

/// `weir/history` in the user's state, as XDG has it. A path that is not absolute does not count.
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
    /// What may stand behind these words and begins so.
    async fn words(&self, before: &[&str], begin: &str) -> Result<Vec<String>, ToolError> {
        let is_one_of = |word: &str, names: &[&str]| names.iter().any(|name| name.eq_ignore_ascii_case(word));
        let mut words: Vec<String> = match before {
            [.., last] if is_one_of(last, &["FROM", "JOIN", "DESCRIBE"]) => tables(&self.cluster).await?,
            [] => {
                let is_small = begin.starts_with(|letter: char| letter.is_lowercase());
                let spelled = |name: &str| if is_small { name.to_lowercase() } else { name.to_owned() };
                statement::names().chain(SQL).map(spelled).collect()
            }
            [command] if !statement::is_sql(command) => tables(&self.cluster).await?,
            [command, table] if is_one_of(command, &["GET", "PUT", "DELETE", "DEL"]) => {
                let page = page(&HttpClient::new(&self.cluster)?, table, begin, MAX_KEYS, None).await?;
                let mut keys: Vec<_> = page.rows.iter().map(|row| display::word(&row.key)).collect();
                // What the first ones have in common may not be true of all: then what was typed stays as it is.
                keys.extend((page.rows.len() as u64 == MAX_KEYS).then(|| format!("{begin}…")));
                keys
            }
            _ => Vec::new(),
        };
        words.retain(|word| word.trim_start_matches('"').starts_with(begin));
        if let [only] = &mut words[..] {
            only.push(' ');
        }
        Ok(words)
    }
}

impl Completer for Completion {
    type Candidate = String;

    fn complete(&self, line: &str, place: usize, _: &Context<'_>) -> rustyline::Result<(usize, Vec<String>)> {
        let before = line[..place].trim_end_matches(|letter: char| !letter.is_whitespace());
        let (words, begin): (Vec<_>, _) = (before.split_whitespace().collect(), &line[before.len()..place]);
        let found =
            Handle::current().block_on(async { tokio::time::timeout(PATIENCE, self.words(&words, begin)).await });
        // A broker that cannot be asked offers nothing; the command will say why.
        Ok((before.len(), found.ok().and_then(Result::ok).unwrap_or_default()))
    }
}

impl Hinter for Completion {
    type Hint = String;
}

impl Highlighter for Completion {}

impl Validator for Completion {}

impl Helper for Completion {}
