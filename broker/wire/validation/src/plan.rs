//! Compiles the schemas in `messages.txt` into validation steps.

use std::iter::Peekable;
use std::ops::RangeInclusive;
use std::str::Lines;
use std::sync::OnceLock;

use super::{Message, Messages};

/// The next element to validate in a message.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ValidationStep {
    /// A run of fixed-size fields.
    Fixed {
        /// Total size.
        bytes: u32,
        /// Number of fields.
        fields: u32,
    },
    /// An i16 that holds an error code.
    ErrorCode,
    /// Length-prefixed bytes. If `is_short`, the non-compact prefix is an i16.
    Bytes { is_short: bool },
    /// A length-prefixed array.
    Array {
        /// Minimum encoded size of an element.
        min_size: u32,
        /// The steps for one element.
        element: Box<[ValidationStep]>,
    },
    /// A structure that may be null.
    Optional(Box<[ValidationStep]>),
    /// A tagged field section, with the steps for each known tag.
    Tags(Box<[(u32, Box<[ValidationStep]>)]>),
}

/// Splits the schema table into messages, without compiling them.
pub(super) fn parse_messages(table: &'static str) -> Messages {
    let mut all = Messages::default();
    let mut rest = table;
    while let Some((head, fields)) = rest.split_once('\n') {
        // Field lines start with a dot.
        let end = (fields.match_indices('\n'))
            .map(|(at, _)| at + 1)
            .find(|at| !fields[*at..].starts_with('.'));
        let end = match fields.starts_with('.') {
            true => end.unwrap_or(fields.len()),
            false => 0,
        };
        rest = &fields[end..];
        let mut words = head.split(' ');
        let (kind, key) = (words.next(), words.next().and_then(|key| key.parse::<usize>().ok()));
        let versions = words.nth(1).map(parse_range);
        let (Some(key), Some(versions)) = (key, versions) else {
            continue;
        };
        let message = Message {
            fields: &fields[..end],
            versions,
            flexible_from: words.next().and_then(|first| first.parse().ok()).unwrap_or(i16::MAX),
            plans: [const { OnceLock::new() }; super::MAX_VERSIONS],
        };
        let of_kind = match kind {
            Some("request") => &mut all.requests,
            _ => &mut all.responses,
        };
        if of_kind.len() <= key {
            of_kind.resize_with(key + 1, || None);
        }
        of_kind[key] = Some(message);
    }
    all
}

/// Compiles a message's field lines for one version.
pub(super) fn compile(fields: &str, version: i16, flexible_from: i16) -> Box<[ValidationStep]> {
    let plan = PlanCompiler {
        version,
        flexible: version >= flexible_from,
    };
    plan.compile_struct(1, &mut fields.lines().peekable())
}

struct PlanCompiler {
    version: i16,
    flexible: bool,
}

impl PlanCompiler {
    /// Compiles the fields at this nesting depth, recursively.
    fn compile_struct(&self, depth: usize, lines: &mut Peekable<Lines<'_>>) -> Box<[ValidationStep]> {
        let (mut steps, mut tagged) = (Vec::new(), Vec::new());
        while let Some(line) = lines.next_if(|line| nesting_depth(line) == depth) {
            let mut words = line.split(' ').skip(1);
            let name = words.next().unwrap_or_default();
            let kind = words.next().unwrap_or_default();
            let is_present = words
                .next()
                .is_some_and(|versions| parse_range(versions).contains(&self.version));
            let (mut is_nullable, mut tag) = (false, None);
            for word in words {
                match word.split_once('=') {
                    Some(("null", versions)) => is_nullable = parse_range(versions).contains(&self.version),
                    Some(("tag", text)) => {
                        let (number, versions) = text.split_once('@').unwrap_or((text, "0+"));
                        tag = parse_range(versions)
                            .contains(&self.version)
                            .then(|| number.parse().ok())
                            .flatten();
                    }
                    _ => {}
                }
            }
            let inner = match kind.ends_with("{}") {
                true => self.compile_struct(depth + 1, lines),
                false => Box::default(),
            };
            if !is_present {
                continue;
            }
            match tag {
                Some(tag) => {
                    let mut alone = Vec::new();
                    add_field(&mut alone, kind, is_nullable, inner);
                    tagged.push((tag, alone.into()));
                }
                None if name.ends_with("ErrorCode") => steps.push(ValidationStep::ErrorCode),
                None => add_field(&mut steps, kind, is_nullable, inner),
            }
        }
        if self.flexible {
            steps.push(ValidationStep::Tags(tagged.into()));
        }
        steps.into()
    }
}

/// Appends the step for a field. Adjacent fixed-size fields are merged.
fn add_field(steps: &mut Vec<ValidationStep>, kind: &str, is_nullable: bool, inner: Box<[ValidationStep]>) {
    let step = match kind {
        _ if kind.starts_with("[]") => {
            let mut element = inner.into_vec();
            if kind != "[]{}" {
                add_field(&mut element, &kind[2..], false, Box::default());
            }
            ValidationStep::Array {
                min_size: element.iter().map(min_size).sum(),
                element: element.into(),
            }
        }
        "{}" if is_nullable => ValidationStep::Optional(inner),
        "{}" => {
            inner.into_iter().for_each(|step| push_merged(steps, step));
            return;
        }
        "string" => ValidationStep::Bytes { is_short: true },
        "bytes" | "records" => ValidationStep::Bytes { is_short: false },
        _ => ValidationStep::Fixed {
            bytes: match kind {
                "bool" | "int8" => 1,
                "int16" | "uint16" => 2,
                "int32" => 4,
                "uuid" => 16,
                _ => 8,
            },
            fields: 1,
        },
    };
    push_merged(steps, step);
}

fn push_merged(steps: &mut Vec<ValidationStep>, step: ValidationStep) {
    match (steps.last_mut(), step) {
        (
            Some(ValidationStep::Fixed { bytes, fields }),
            ValidationStep::Fixed {
                bytes: more,
                fields: others,
            },
        ) => {
            *bytes += more;
            *fields += others;
        }
        (_, step) => steps.push(step),
    }
}

/// Minimum encoded size of a step. A compact length takes one byte.
fn min_size(step: &ValidationStep) -> u32 {
    match step {
        ValidationStep::Fixed { bytes, .. } => *bytes,
        ValidationStep::ErrorCode => 2,
        _ => 1,
    }
}

fn nesting_depth(line: &str) -> usize {
    line.bytes().take_while(|byte| *byte == b'.').count()
}

/// Parses a version range: `3`, `3-9` or `3+`.
fn parse_range(text: &str) -> RangeInclusive<i16> {
    let version = |text: &str| text.parse().unwrap_or(i16::MAX);
    match text.split_once('-') {
        _ if text.ends_with('+') => version(text.trim_end_matches('+'))..=i16::MAX,
        Some((first, last)) => version(first)..=version(last),
        None => version(text)..=version(text),
    }
}
