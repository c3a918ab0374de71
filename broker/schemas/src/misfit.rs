//! Why a value is none of its schema.

use std::borrow::Cow;

/// Levels of a value that lie in each other, at most.
pub(crate) const MAX_DEPTH: usize = 200;
/// So many characters of somebody's name or text stand in a message.
const QUOTED_CHARS: usize = 80;
/// So many of the innermost steps to a place are named.
const NAMED_STEPS: usize = 8;

/// Why a value is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Misfit {
    /// It is not what the schema says.
    #[error("{}{reason}", place(.path))]
    Wrong {
        /// The fields and indexes that lead there, the innermost first.
        path: Vec<String>,
        /// What is wrong there.
        reason: Cow<'static, str>,
    },
    /// It would take more than its [`Effort`](crate::Effort), or too much memory.
    #[error("it takes far more work or memory than its size explains")]
    TooCostly,
    /// It has too many levels.
    #[error("it is nested too deeply")]
    TooDeep,
}

impl Misfit {
    pub(crate) fn wrong(reason: impl Into<Cow<'static, str>>) -> Self {
        Misfit::Wrong {
            path: Vec::new(),
            reason: reason.into(),
        }
    }

    /// The same, seen from the value that has it in this field.
    pub(crate) fn inside(mut self, step: &str) -> Self {
        if let Misfit::Wrong { path, .. } = &mut self
            && path.len() < NAMED_STEPS
        {
            path.push(clipped(step).into_owned());
        }
        self
    }
}

pub(crate) fn invalid_json(error: serde_json::Error) -> Misfit {
    Misfit::wrong(format!("it is no JSON: {error}"))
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
pub(crate) fn deeper(depth: usize) -> Result<usize, Misfit> {
    (depth < MAX_DEPTH).then_some(depth + 1).ok_or(Misfit::TooDeep)
}
