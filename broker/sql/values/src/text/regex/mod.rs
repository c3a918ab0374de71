//! PostgreSQL's regular expressions.
//!
//! Rust's libraries prefer the first alternative that matches, as Perl does. PostgreSQL takes the longest match and
//! then divides it among the groups, so `a|ab` matches `ab`. That needs an engine of its own. Finding a match takes
//! linear time without lookahead; a [`MatchBudget`](super::MatchBudget) bounds all other work.

mod class;
mod compile;
mod functions;
mod parse;
mod search;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use compile::Program;
pub(super) use functions::FUNCTIONS;

use crate::{Error, Result, Session};

const MAX_PATTERN_BYTES: usize = 32 << 10;
/// The number of compiled patterns that each thread caches.
const MAX_CACHED_PATTERNS: usize = 16;

#[derive(Clone, Copy, Default, PartialEq)]
struct Options {
    ignores_case: bool,
    /// `.` and `[^x]` do not match a newline.
    stops_at_newline: bool,
    anchors_match_lines: bool,
    is_expanded: bool,
    is_literal: bool,
}

impl Options {
    fn parse(flags: &str) -> Result<Self> {
        if flags.contains('g') {
            return Err(Error::invalid("this function does not support the \"global\" option"));
        }
        let mut options = Options::default();
        for letter in flags.chars() {
            options.set_flag(letter, || {
                Error::invalid(format!("invalid regular expression option: \"{letter}\""))
            })?;
        }
        if options.is_literal && (options.is_expanded || options.stops_at_newline || options.anchors_match_lines) {
            return Err(Error::new(
                "2201B",
                "invalid regular expression: invalid argument to regex function",
            ));
        }
        Ok(options)
    }

    fn set_flag(&mut self, letter: char, invalid: impl Fn() -> Error) -> Result<()> {
        match letter {
            'c' | 'i' => self.ignores_case = letter == 'i',
            't' | 'x' => self.is_expanded = letter == 'x',
            'q' => self.is_literal = true,
            'm' | 'n' | 'p' | 's' | 'w' => {
                self.stops_at_newline = matches!(letter, 'm' | 'n' | 'p');
                self.anchors_match_lines = matches!(letter, 'm' | 'n' | 'w');
            }
            'b' | 'e' => {
                return Err(Error::unsupported(format!(
                    "the regular expression option \"{letter}\""
                )));
            }
            _ => return Err(invalid()),
        }
        Ok(())
    }
}

fn compile_cached(pattern: &str, flags: &str, session: &Session) -> Result<Rc<Program>> {
    thread_local!(static CACHE: RefCell<VecDeque<(String, String, Rc<Program>)>> = RefCell::default());
    CACHE.with_borrow_mut(|cache| {
        if let Some((.., compiled)) = cache.iter().find(|it| it.0 == pattern && it.1 == flags) {
            return Ok(compiled.clone());
        } else if pattern.len().max(flags.len()) > MAX_PATTERN_BYTES {
            return Err(too_complex());
        }
        let (tree, groups) = parse::parse(pattern, Options::parse(flags)?, session)?;
        let compiled = Rc::new(Program::new(&tree, groups)?);
        cache.truncate(MAX_CACHED_PATTERNS - 1);
        cache.push_front((pattern.to_owned(), flags.to_owned(), compiled.clone()));
        Ok(compiled)
    })
}

fn too_complex() -> Error {
    Error::unsupported("a regular expression this large or this deeply nested")
}
