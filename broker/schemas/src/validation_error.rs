//! Why a value does not match its schema.

use std::borrow::Cow;

/// Maximum nesting depth of a value.
pub(crate) const MAX_DEPTH: usize = 200;
/// Maximum length of user-supplied text that is quoted in an error message.
const MAX_QUOTED_CHARS: usize = 80;
/// An error reports at most this many of the innermost path segments.
const MAX_PATH_SEGMENTS: usize = 8;

pub(crate) type Result<T, E = ValidationError> = std::result::Result<T, E>;

/// Why a value is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ValidationError {
    /// The value does not match the schema.
    #[error("{}{reason}", path_prefix(.path))]
    Wrong {
        /// The field names and indexes that lead to the mismatch, innermost first.
        path: Vec<String>,
        reason: Cow<'static, str>,
    },
    /// Processing would exceed the [`WorkBudget`](crate::WorkBudget) or the memory limit.
    #[error("processing needs far more CPU or memory than the value's size justifies")]
    TooCostly,
    /// The value exceeds the maximum nesting depth.
    #[error("the value is nested too deeply")]
    TooDeep,
}

impl ValidationError {
    /// Adds the enclosing field name or index to the error's path.
    pub(crate) fn in_field(mut self, step: &str) -> Self {
        if let ValidationError::Wrong { path, .. } = &mut self
            && path.len() < MAX_PATH_SEGMENTS
        {
            path.push(truncate_for_error(step).into_owned());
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

fn path_prefix(path: &[String]) -> String {
    let steps: Vec<&str> = path.iter().rev().map(String::as_str).collect();
    match steps.len() {
        0 => String::new(),
        MAX_PATH_SEGMENTS => format!("at …{}: ", steps.join(".")),
        _ => format!("at {}: ", steps.join(".")),
    }
}

/// Truncates user-supplied text for an error message.
pub(crate) fn truncate_for_error(text: &str) -> Cow<'_, str> {
    match text.char_indices().nth(MAX_QUOTED_CHARS) {
        Some((end, _)) => format!("{}…", &text[..end]).into(),
        None => text.into(),
    }
}

/// Returns `depth + 1`, or an error if that exceeds [`MAX_DEPTH`].
pub(crate) fn checked_next_depth(depth: usize) -> Result<usize> {
    (depth < MAX_DEPTH).then_some(depth + 1).ok_or(ValidationError::TooDeep)
}
