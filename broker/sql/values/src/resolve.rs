//! Chooses among overloads, and finds common types, by the rules in the chapter "Type Conversion" of PostgreSQL's manual.

use crate::Type::{Any, AnyArray, AnyElement, AnyNonArray, Text, Unknown};
use crate::{Coercion, Type, coercion};

/// The argument and result types of an overload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Signature {
    /// The declared argument types.
    pub arguments: &'static [Type],
    /// The last argument occurs once or more.
    pub is_variadic: bool,
    /// The declared type of the result.
    pub returns: Type,
}

/// The result of overload resolution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resolved {
    /// The index of the chosen overload among the candidates.
    pub index: usize,
    /// The types to convert the arguments to.
    pub arguments: Vec<Type>,
    /// The type of the result.
    pub returns: Type,
    declared: Vec<Type>,
}

impl Signature {
    /// Creates a non-variadic signature.
    pub const fn new(arguments: &'static [Type], returns: Type) -> Self {
        Signature {
            arguments,
            is_variadic: false,
            returns,
        }
    }

    /// Resolves a call to this overload, if each argument converts implicitly.
    fn match_arguments(&self, index: usize, given: &[Type]) -> Option<Resolved> {
        let mut declared = self.arguments.to_vec();
        if self.is_variadic && given.len() > declared.len() {
            declared.resize(given.len(), *declared.last()?);
        }
        if declared.len() != given.len() {
            return None;
        }
        let mut elements = Vec::new();
        for (declared, given) in declared.iter().zip(given).filter(|(_, given)| **given != Unknown) {
            match declared {
                Any => {}
                AnyArray => elements.push(given.element()?),
                AnyNonArray if given.element().is_some() => return None,
                AnyElement | AnyNonArray => elements.push(*given),
                _ if is_implicit(*given, *declared) => {}
                _ => return None,
            }
        }
        let element = common_type(&elements)?;
        let actual = |declared: Type, given: Type| match declared {
            Any => Some(if given == Unknown { Text } else { given }),
            AnyElement | AnyNonArray => Some(element),
            AnyArray => element.array(),
            _ => Some(declared),
        };
        let arguments = declared
            .iter()
            .zip(given)
            .map(|(declared, given)| actual(*declared, *given));
        Some(Resolved {
            index,
            arguments: arguments.collect::<Option<_>>()?,
            returns: actual(self.returns, Unknown)?,
            declared,
        })
    }
}

/// Chooses the best overload. The error is the number of candidates left: 0 for no match, more if it is ambiguous.
pub fn resolve(candidates: &[Signature], given: &[Type], is_operator: bool) -> Result<Resolved, usize> {
    let accepted = candidates
        .iter()
        .enumerate()
        .filter_map(|(index, it)| it.match_arguments(index, given));
    let mut remaining: Vec<_> = accepted.collect();
    let assumed = match *given {
        [Unknown, known] | [known, Unknown] if is_operator => vec![known, known],
        _ => given.to_vec(),
    };
    if let Some(exact) = remaining.iter().find(|it| it.declared == assumed) {
        return Ok(exact.clone());
    }
    let count = |it: &Resolved, matches: fn(Type, Type) -> bool| {
        let pairs = given.iter().zip(&it.declared);
        pairs.filter(|(given, declared)| matches(**given, **declared)).count()
    };
    keep_best(&mut remaining, |it| count(it, |given, declared| given == declared));
    keep_best(&mut remaining, |it| {
        count(it, |given, declared| {
            given == declared || (declared.is_preferred() && declared.category() == given.category())
        })
    });
    narrow_by_category(&mut remaining, given);
    let mut known = given.iter().filter(|it| **it != Unknown);
    if remaining.len() > 1
        && let Some(first) = known.next()
        && known.all(|it| it == first)
    {
        let assumed = vec![*first; given.len()];
        let fitting = remaining
            .iter()
            .filter(|it| candidates[it.index].match_arguments(0, &assumed).is_some());
        if let [only] = fitting.collect::<Vec<_>>()[..] {
            return Ok(only.clone());
        }
    }
    <[_; 1]>::try_from(remaining)
        .map(|[only]| only)
        .map_err(|remaining| remaining.len())
}

fn keep_best(candidates: &mut Vec<Resolved>, score: impl Fn(&Resolved) -> usize) {
    let best = candidates.iter().map(&score).max();
    candidates.retain(|it| Some(score(it)) == best);
}

/// An unknown argument is a string if a candidate accepts one. Otherwise all candidates must agree on its category.
fn narrow_by_category(candidates: &mut Vec<Resolved>, given: &[Type]) {
    let mut narrowed = candidates.clone();
    for at in (0..given.len()).filter(|at| given[*at] == Unknown) {
        let categories: Vec<_> = candidates.iter().map(|it| it.declared[at].category()).collect();
        let category = match categories[..] {
            _ if categories.contains(&'S') => 'S',
            [first, ..] if categories.iter().all(|it| *it == first) => first,
            _ => return,
        };
        let is_preferred = |it: &Resolved| it.declared[at].category() == category && it.declared[at].is_preferred();
        let has_preferred = candidates.iter().any(is_preferred);
        narrowed.retain(|it| it.declared[at].category() == category && (!has_preferred || is_preferred(it)));
    }
    if !narrowed.is_empty() {
        *candidates = narrowed;
    }
}

/// The type of a `CASE`, `UNION` or array whose parts have these types.
pub fn common_type(types: &[Type]) -> Option<Type> {
    let mut known = types.iter().copied().filter(|it| *it != Unknown);
    let mut chosen = known.next().unwrap_or(Text);
    for next in known {
        if next.category() != chosen.category() {
            return None;
        }
        if !chosen.is_preferred() && is_implicit(chosen, next) && !is_implicit(next, chosen) {
            chosen = next;
        }
    }
    types.iter().all(|it| is_implicit(*it, chosen)).then_some(chosen)
}

fn is_implicit(from: Type, to: Type) -> bool {
    coercion(from, to) == Some(Coercion::Implicit)
}
