//! The operators and functions that take a regular expression.

use std::ops::Range;

use super::compile_cached;
use super::search::{Groups, Search};
use crate::Type::{Array, Bool, Bpchar, Int4, Name, Text};
use crate::array::collect;
use crate::text::{length, like, take_chars};
use crate::{Call, Error, Function, Result, Type, Value};

macro_rules! functions {
    ($($of:ident),*; $($name:literal $([$($argument:ident),*])+ -> $returns:expr, $body:expr;)*) => {&[
        $(
            Function::new("~", &[$of, Text], Bool, |a, call| Ok(operator(a, $of, "", call)?.into())),
            Function::new("!~", &[$of, Text], Bool, |a, call| Ok((!operator(a, $of, "", call)?).into())),
            Function::new("~*", &[$of, Text], Bool, |a, call| Ok(operator(a, $of, "i", call)?.into())),
            Function::new("!~*", &[$of, Text], Bool, |a, call| Ok((!operator(a, $of, "i", call)?).into())),
        )*
        $($(Function::new($name, &[Text, Text, $($argument),*], $returns, $body),)+)*
        Function::new("regexp_matches", &[Text, Text], Array(&Text), regexp_matches).set(&[]),
        Function::new("regexp_matches", &[Text, Text, Text], Array(&Text), regexp_matches).set(&[]),
        Function::new("regexp_split_to_table", &[Text, Text], Text, split).set(&[]),
        Function::new("regexp_split_to_table", &[Text, Text, Text], Text, split).set(&[]),
    ]};
}

/// Each list in brackets is an overload: the arguments after the text and the pattern.
#[rustfmt::skip]
pub(in crate::text) const FUNCTIONS: &[Function] = functions![
    Text, Bpchar, Name;
    "regexp_like" [] [Text] -> Bool, |a, call| Ok(is_match(a, flags(a, 2), call)?.into());
    "regexp_match" [] [Text] -> Array(&Text), regexp_match;
    "regexp_count" [] [Int4] [Int4, Text] -> Int4, count;
    "regexp_substr" [] [Int4] [Int4, Int4] [Int4, Int4, Text] [Int4, Int4, Text, Int4] -> Text, substr;
    "regexp_instr" [] [Int4] [Int4, Int4] [Int4, Int4, Int4] [Int4, Int4, Int4, Text] [Int4, Int4, Int4, Text, Int4] -> Int4, instr;
    "regexp_replace" [Text] [Text, Text] [Text, Int4] [Text, Int4, Int4] [Text, Int4, Int4, Text] -> Text, replace;
    "regexp_split_to_array" [] [Text] -> Array(&Text), split;
    "substring" [] -> Text, |a, call| substring(a[0].text(), a[1].text(), call);
    "substring" [Text] -> Text, |a, call| substring(a[0].text(), &like::similar_to_regex(a[1].text(), a[2].text())?, call);
];

/// The successive matches in a text.
struct Matches<'a> {
    search: Search<'a>,
    text: &'a str,
    from: Option<usize>,
}

impl Iterator for Matches<'_> {
    type Item = Result<Range<usize>>;

    fn next(&mut self) -> Option<Self::Item> {
        let from = self.from.take()?;
        let found = self.search.find(from).transpose()?;
        self.from = match &found {
            Ok(empty) if empty.is_empty() => self.text[empty.end..].chars().next().map(|c| empty.end + c.len_utf8()),
            _ => found.as_ref().ok().map(|it| it.end),
        };
        Some(found)
    }
}

impl Matches<'_> {
    fn next_groups(&mut self) -> Option<Result<Groups>> {
        Some(self.next()?.and_then(|found| self.search.groups(found)))
    }
}

/// Passes the matches from `start`, a 1-based character position, to `consume`.
fn with_matches<T>(
    call: &Call<'_>,
    [text, pattern]: [&str; 2],
    flags: &str,
    start: i64,
    consume: impl FnOnce(Matches<'_>) -> Result<T>,
) -> Result<T> {
    let (pattern, skipped) = (
        compile_cached(pattern, flags, call.session)?,
        take_chars(text, start - 1),
    );
    let from = (length(skipped) == start - 1).then_some(skipped.len());
    let search = Search::new(&pattern, text, call.session);
    consume(Matches { search, text, from })
}

/// Removes `g` from the flags, and returns whether it was present.
fn strip_global_flag(flags: &str) -> (String, bool) {
    (flags.replace('g', ""), flags.contains('g'))
}

fn text_and_pattern(a: &[Value]) -> [&str; 2] {
    [a[0].text(), a[1].text()]
}

fn flags(a: &[Value], at: usize) -> &str {
    a.get(at).map_or("", Value::text)
}

/// Reads an optional integer argument, which defaults to `min` and must not be less.
fn optional_int_argument(a: &[Value], at: usize, name: &str, min: i64) -> Result<i64> {
    match a.get(at).map_or(min, Value::int) {
        value if value < min => Err(Error::invalid(format!(
            "invalid value for parameter \"{name}\": {value}"
        ))),
        value => Ok(value),
    }
}

/// `name` has the collation `C`, in which cases and classes cover only ASCII.
fn operator(a: &[Value], of: Type, flags: &str, call: &Call<'_>) -> Result<bool> {
    let [text, pattern] = text_and_pattern(a);
    let uses_locale = || !flags.is_empty() || ["\\", "[:", "(?"].iter().any(|it| pattern.contains(it));
    if of == Name && !(text.is_ascii() && pattern.is_ascii()) && uses_locale() {
        return Err(Error::unsupported(
            "this regular expression on a name with non-ASCII characters",
        ));
    }
    is_match(a, flags, call)
}

fn is_match(a: &[Value], flags: &str, call: &Call<'_>) -> Result<bool> {
    with_matches(call, text_and_pattern(a), flags, 1, |mut all| all.search.is_match())
}

fn count(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let (start, options) = (optional_int_argument(a, 2, "start", 1)?, flags(a, 3));
    let count = with_matches(call, text_and_pattern(a), options, start, |all| {
        all.map(|it| it.map(|_| 1)).sum()
    });
    count.map(Value::Int)
}

/// The groups, or the whole match if the pattern has none.
fn group_texts(text: &str, groups: &Groups, call: &Call<'_>) -> Result<Value> {
    let groups = groups[usize::from(groups.len() > 1)..].iter().cloned();
    collect(groups.map(|it| Ok(it.map(|span| &text[span]).into())), call.session)
}

fn regexp_match(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let options = flags(a, 2);
    let groups = with_matches(call, text_and_pattern(a), options, 1, |mut all| {
        all.next_groups().transpose()
    })?;
    groups.map_or(Ok(Value::Null), |it| group_texts(a[0].text(), &it, call))
}

fn regexp_matches(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let (options, is_global) = strip_global_flag(flags(a, 2));
    with_matches(call, text_and_pattern(a), &options, 1, |mut all| {
        let rows = std::iter::from_fn(|| all.next_groups()).take(if is_global { usize::MAX } else { 1 });
        collect(
            rows.map(|groups| group_texts(a[0].text(), &groups?, call)),
            call.session,
        )
    })
}

fn substring(text: &str, pattern: &str, call: &Call<'_>) -> Result<Value> {
    let groups = with_matches(call, [text, pattern], "", 1, |mut all| all.next_groups().transpose())?;
    let span = groups.and_then(|it| it.get(1).unwrap_or(&it[0]).clone());
    Ok(span.map(|span| &text[span]).into())
}

/// Returns the span of a capture group in the nth match. The group number is the argument after the flags.
fn nth_match_span(a: &[Value], flags_at: usize, call: &Call<'_>) -> Result<Option<Range<usize>>> {
    let (start, nth) = (
        optional_int_argument(a, 2, "start", 1)?,
        optional_int_argument(a, 3, "n", 1)?,
    );
    let group = optional_int_argument(a, flags_at + 1, "subexpr", 0)? as usize;
    with_matches(call, text_and_pattern(a), flags(a, flags_at), start, |mut all| {
        all.by_ref().take(nth as usize - 1).try_for_each(|it| it.map(drop))?;
        // Without groups, group 1 is the whole match.
        let pick = |it: Groups| it.get(if (it.len(), group) == (1, 1) { 0 } else { group })?.clone();
        Ok(all.next_groups().transpose()?.and_then(pick))
    })
}

fn substr(a: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(nth_match_span(a, 4, call)?.map(|span| &a[0].text()[span]).into())
}

fn instr(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let wants_end = match a.get(4).map_or(0, Value::int) {
        option @ (0 | 1) => option == 1,
        other => {
            return Err(Error::invalid(format!(
                "invalid value for parameter \"endoption\": {other}"
            )));
        }
    };
    let at = nth_match_span(a, 5, call)?.map(|span| if wants_end { span.end } else { span.start });
    Ok(at.map_or(0, |at| length(&a[0].text()[..at]) + 1).into())
}

/// An empty match does not split at either end of the text, or directly after another match.
fn split(a: &[Value], call: &Call<'_>) -> Result<Value> {
    with_matches(call, text_and_pattern(a), flags(a, 2), 1, |all| {
        let (text, mut from, mut previous_end) = (a[0].text(), 0, 0);
        let splits = all.filter(|found| {
            (found.as_ref()).map_or(true, |it| {
                std::mem::replace(&mut previous_end, it.end) < it.end && it.start < text.len()
            })
        });
        let parts = splits.chain([Ok(text.len()..text.len())]);
        collect(
            parts.map(|found| found.map(|it| text[std::mem::replace(&mut from, it.end)..it.start].into())),
            call.session,
        )
    })
}

fn replace(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let has_start = call.types.get(3) == Some(&Int4);
    let (options, is_global) = strip_global_flag(flags(a, if has_start { 5 } else { 3 }));
    let start = if has_start {
        optional_int_argument(a, 3, "start", 1)?
    } else {
        1
    };
    // 0 replaces all matches.
    let nth = if a.len() > 4 {
        optional_int_argument(a, 4, "n", 0)?
    } else {
        (!is_global).into()
    } as usize;
    with_matches(call, text_and_pattern(a), &options, start, |mut all| {
        let (text, template, mut out, mut from) = (a[0].text(), a[2].text(), String::new(), 0);
        all.by_ref()
            .take(nth.saturating_sub(1))
            .try_for_each(|it| it.map(drop))?;
        while let Some(found) = all.next().transpose()? {
            out += &text[std::mem::replace(&mut from, found.end)..found.start];
            let groups = match template.contains('\\') {
                true => all.search.groups(found)?,
                false => Vec::new(),
            };
            all.search.budget.spend(template.len())?;
            expand_replacement(template, text, &groups, &mut out, call)?;
            if nth > 0 {
                break;
            }
        }
        Ok((out + &text[from..]).into())
    })
}

/// `\1` to `\9` are groups, and `\&` is the whole match.
fn expand_replacement(
    mut template: &str,
    text: &str,
    groups: &Groups,
    out: &mut String,
    call: &Call<'_>,
) -> Result<()> {
    let group = |number: u8| {
        groups
            .get(usize::from(number))
            .cloned()
            .flatten()
            .map_or("", |span| &text[span])
    };
    while let Some((before, after)) = template.split_once('\\') {
        let (inserted, used) = match after.bytes().next() {
            Some(digit @ b'1'..=b'9') => (group(digit - b'0'), 1),
            Some(b'&') => (group(0), 1),
            other => ("\\", usize::from(other == Some(b'\\'))),
        };
        out.extend([before, inserted]);
        call.session.check_size(out.len())?;
        template = &after[used..];
    }
    *out += template;
    call.session.check_size(out.len())
}
