//! Why a value does not match its schema.

use std::borrow::Cow;

/// Levels of a value that lie in each other, at most.
pub(crate) const MAX_DEPTH: usize = 200;
/// So many characters of somebody's name or text stand in a message.
const QUOTED_CHARS: usize = 80;
/// So many of the innermost steps to a place are named.
const NAMED_STEPS: usize = 8;

pub(crate) type Result<T, E = ValidationError> = std::result::Result<T, E>;

/// Why a value is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ValidationError {
    /// It is not what the schema says.
    #[error("{}{reason}", place(.path))]
    Wrong {
        /// The fields and indexes that lead there, the innermost first.
        path: Vec<String>,
        /// What is wrong there.
        reason: Cow<'static, str>,
    },
    /// It would take more than its [`WorkBudget`](crate::WorkBudget), or too much memory.
    #[error("processing needs far more CPU or memory than the value's size justifies")]
    TooCostly,
    /// It has too many levels.
    #[error("the value is nested too deeply")]
    TooDeep,
}

impl ValidationError {
    /// The same, seen from the value that has it in this field.
    pub(crate) fn inside(mut self, step: &str) -> Self {
        if let ValidationError::Wrong { path, .. } = &mut self
            && path.len() < NAMED_STEPS
        {
            path.push(clipped(step).into_owned());
        }
        self
    }
}

pub(crate) fn invalid_json(error: serde_json::Error) -> ValidationError {
    mismatch(format!("invalid JSON: {error}"))
}

/// A mismatch at the current value.
pub(crate) fn mismatch(reason: impl Into<Cow<'static, str>>) -> ValidationError {
    let (path, reason) = (Vec::new(), reason.into());
    ValidationError::Wrong { path, reason }
}

fn place(path: &[String]) -> String {
    let steps: Vec<&str> = path.iter().rev().map(String::as_str).collect();
    match steps.len() {
        0 => String::new(),
        NAMED_STEPS => format!("at …{}: ", steps.join(".")),
        _ => format!("at {}: ", steps.join(".")),
    }
}

/// Somebody's text, short enough for a message.
pub(crate) fn clipped(text: &str) -> Cow<'_, str> {
    match text.char_indices().nth(QUOTED_CHARS) {
        Some((end, _)) => format!("{}…", &text[..end]).into(),
        None => text.into(),
    }
}

/// The level below this one, if there may be one.
pub(crate) fn deeper(depth: usize) -> Result<usize> {
    (depth < MAX_DEPTH).then_some(depth + 1).ok_or(ValidationError::TooDeep)
}
