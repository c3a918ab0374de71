//! The syntax of PostgreSQL's advanced regular expressions, without back references and collating elements.

use std::rc::Rc;

use super::class::{CharPredicate, Class};
use super::{Options, too_complex};
use crate::text::MatchBudget;
use crate::text::characters::{is_space, is_word, lower, posix_class, upper};
use crate::{Error, Result, Session};

const MAX_DEPTH: usize = 50;
const MAX_REPEAT_COUNT: u32 = 255;

pub(super) enum Node {
    Class(Rc<Class>),
    Boundary(Boundary),
    Look {
        is_ahead: bool,
        is_negated: bool,
        inner: Box<Node>,
    },
    Group(usize, Box<Node>),
    Sequence(Vec<Node>),
    Choice(Vec<Node>),
    Repeat(Box<Node>, Quantifier),
}

/// A zero-width assertion on the characters before and after a position.
pub(super) type Boundary = fn(Option<char>, Option<char>) -> bool;

#[derive(Clone, Copy)]
pub(super) struct Quantifier {
    pub(super) min: u32,
    pub(super) max: Option<u32>,
    /// `None` for `{n}`, which is neither greedy nor non-greedy.
    pub(super) is_greedy: Option<bool>,
}

enum Escape {
    Code(u32),
    Test(CharPredicate, bool),
    Boundary(Boundary),
}

const START: Boundary = |before, _| before.is_none();
const END: Boundary = |_, after| after.is_none();
const WORD_START: Boundary = |before, after| !before.is_some_and(is_word) && after.is_some_and(is_word);
const WORD_END: Boundary = |before, after| before.is_some_and(is_word) && !after.is_some_and(is_word);

struct Parser<'a> {
    rest: &'a str,
    options: Options,
    groups: usize,
    depth: usize,
    /// Parentheses in a lookahead or lookbehind do not capture.
    is_in_look: bool,
    budget: MatchBudget<'a>,
}

/// Returns the syntax tree and the number of capture groups.
pub(super) fn parse(pattern: &str, options: Options, session: &Session) -> Result<(Node, usize)> {
    let mut parser = Parser {
        rest: pattern,
        options,
        groups: 0,
        depth: 0,
        is_in_look: false,
        budget: MatchBudget::new(0, session),
    };
    parser.parse_embedded_options()?;
    if parser.options.is_literal {
        return Ok((
            Node::Sequence(parser.rest.chars().map(|c| parser.literal_node(c.into())).collect()),
            0,
        ));
    }
    let node = parser.parse_alternation()?;
    match parser.rest {
        "" => Ok((node, parser.groups)),
        _ => Err(invalid("parentheses () not balanced")),
    }
}

impl Parser<'_> {
    fn parse_embedded_options(&mut self) -> Result<()> {
        if self.options.is_literal || self.take("***=") {
            self.options.is_literal = true;
            return Ok(());
        }
        self.take("***:");
        if let Some(rest) = self
            .rest
            .strip_prefix("(?")
            .filter(|it| it.starts_with(char::is_alphabetic))
        {
            let (letters, rest) = rest.split_once(')').ok_or_else(|| invalid("invalid embedded option"))?;
            for letter in letters.chars() {
                self.options.set_flag(letter, || invalid("invalid embedded option"))?;
            }
            self.rest = rest;
        }
        Ok(())
    }

    fn parse_alternation(&mut self) -> Result<Node> {
        let mut branches = vec![self.parse_sequence()?];
        while self.take("|") {
            branches.push(self.parse_sequence()?);
        }
        Ok(if branches.len() == 1 {
            branches.remove(0)
        } else {
            Node::Choice(branches)
        })
    }

    fn parse_sequence(&mut self) -> Result<Node> {
        let mut nodes = Vec::new();
        self.skip_comments();
        while !self.rest.is_empty() && !self.rest.starts_with(['|', ')']) {
            if self.parse_quantifier()?.is_some() {
                return Err(invalid("quantifier operand invalid"));
            }
            let atom = self.parse_atom()?;
            self.skip_comments();
            let is_constraint = matches!(atom, Node::Boundary(_) | Node::Look { .. });
            nodes.push(match if is_constraint { None } else { self.parse_quantifier()? } {
                Some(quantifier) => Node::Repeat(Box::new(atom), quantifier),
                None => atom,
            });
            self.skip_comments();
        }
        Ok(Node::Sequence(nodes))
    }

    fn parse_quantifier(&mut self) -> Result<Option<Quantifier>> {
        let before = self.rest;
        let (min, max, has_preference) = match self.next() {
            Some('*') => (0, None, true),
            Some('+') => (1, None, true),
            Some('?') => (0, Some(1), true),
            Some('{') if let Some(min) = self.parse_repeat_count() => {
                let is_range = self.take(",");
                let max = if is_range { self.parse_repeat_count() } else { Some(min) };
                if !self.take("}") || !(min..=MAX_REPEAT_COUNT).contains(&max.unwrap_or(min)) {
                    return Err(invalid("invalid repetition count(s)"));
                }
                (min, max, is_range)
            }
            _ => {
                self.rest = before;
                return Ok(None);
            }
        };
        let is_greedy = has_preference.then_some(!self.take("?"));
        Ok(Some(Quantifier { min, max, is_greedy }))
    }

    fn parse_repeat_count(&mut self) -> Option<u32> {
        self.skip_spaces();
        let count = self.parse_number(10, 1, usize::MAX);
        self.skip_spaces();
        count
    }

    fn parse_atom(&mut self) -> Result<Node> {
        let is_multiline = self.options.anchors_match_lines;
        Ok(match self.next().unwrap_or_default() {
            '(' => self.parse_group()?,
            '[' if self.take("[:<:]]") => Node::Boundary(WORD_START),
            '[' if self.take("[:>:]]") => Node::Boundary(WORD_END),
            '[' => Node::Class(self.parse_bracket_class()?.into()),
            '.' => Node::Class(self.negate(Class::default()).into()),
            '^' if is_multiline => Node::Boundary(|before, _| before.is_none_or(|c| c == '\n')),
            '$' if is_multiline => Node::Boundary(|_, after| after.is_none_or(|c| c == '\n')),
            '^' => Node::Boundary(START),
            '$' => Node::Boundary(END),
            '\\' => match self.parse_escape()? {
                Escape::Code(code) => self.literal_node(code),
                Escape::Boundary(boundary) => Node::Boundary(boundary),
                Escape::Test(test, result) => {
                    let mut class = Class::default();
                    class.add_predicate(test, result);
                    Node::Class(class.into())
                }
            },
            c => self.literal_node(c.into()),
        })
    }

    fn parse_group(&mut self) -> Result<Node> {
        let kind = ["?:", "?=", "?!", "?<=", "?<!"].into_iter().find(|it| self.take(it));
        let (was_in_look, number) = (self.is_in_look, self.groups + 1);
        let captures = kind.is_none() && !was_in_look;
        self.groups += usize::from(captures);
        self.is_in_look |= kind.is_some_and(|it| it != "?:");
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(too_complex());
        }
        let inner = Box::new(self.parse_alternation()?);
        (self.depth, self.is_in_look) = (self.depth - 1, was_in_look);
        match kind {
            _ if !self.take(")") => Err(invalid("parentheses () not balanced")),
            _ if captures => Ok(Node::Group(number, inner)),
            None | Some("?:") => Ok(*inner),
            Some(look) => Ok(Node::Look {
                is_ahead: !look.contains('<'),
                is_negated: look.contains('!'),
                inner,
            }),
        }
    }

    fn parse_bracket_class(&mut self) -> Result<Class> {
        let (mut class, is_negated, mut is_first) = (Class::default(), self.take("^"), true);
        let is_range = |rest: &str| rest.starts_with('-') && !rest.starts_with("-]");
        while is_first || !self.take("]") {
            if !std::mem::take(&mut is_first) && is_range(self.rest) {
                return Err(invalid("invalid character range"));
            }
            match self.parse_class_member()? {
                Escape::Code(first) => {
                    let is_range = is_range(self.rest) && self.take("-");
                    match if is_range {
                        self.parse_class_member()?
                    } else {
                        Escape::Code(first)
                    } {
                        Escape::Code(last) if first <= last => {
                            self.budget
                                .spend(20 * class.add_range(first, last, self.options.ignores_case))?;
                        }
                        _ => return Err(invalid("invalid character range")),
                    }
                }
                Escape::Test(test, result) => class.add_predicate(test, result),
                Escape::Boundary(_) => return Err(invalid("invalid escape \\ sequence")),
            }
        }
        Ok(if is_negated { self.negate(class) } else { class })
    }

    fn parse_class_member(&mut self) -> Result<Escape> {
        let unbalanced = || invalid("brackets [] not balanced");
        match self.next().ok_or_else(unbalanced)? {
            '[' if self.rest.starts_with(['.', '=']) => {
                Err(Error::unsupported("a collating element in a regular expression"))
            }
            '[' if self.take(":") => {
                let name;
                (name, self.rest) = self.rest.split_once(":]").ok_or_else(unbalanced)?;
                let is_letter = self.options.ignores_case && matches!(name, "lower" | "upper");
                let test = posix_class(if is_letter { "alpha" } else { name });
                Ok(Escape::Test(
                    test.ok_or_else(|| invalid("invalid character class"))?,
                    true,
                ))
            }
            '\\' => self.parse_escape(),
            c => Ok(Escape::Code(c.into())),
        }
    }

    fn parse_escape(&mut self) -> Result<Escape> {
        let is_boundary: Boundary = |before, after| before.is_some_and(is_word) != after.is_some_and(is_word);
        let is_inside: Boundary = |before, after| before.is_some_and(is_word) == after.is_some_and(is_word);
        let code = |code: Option<u32>| code.filter(|it| *it < i32::MAX as u32).map(Escape::Code);
        let escape = self.next().map(|c| match c {
            'd' | 'D' => Ok(Some(Escape::Test(|c| c.is_ascii_digit(), c == 'd'))),
            's' | 'S' => Ok(Some(Escape::Test(is_space, c == 's'))),
            'w' | 'W' => Ok(Some(Escape::Test(is_word, c == 'w'))),
            '1'..='9' => Err(Error::unsupported("a back reference in a regular expression")),
            '0' => Ok(code(self.parse_number(8, 0, 2))),
            'x' => Ok(code(self.parse_number(16, 1, 255))),
            'u' => Ok(code(self.parse_number(16, 4, 4))),
            'U' => Ok(code(self.parse_number(16, 8, 8))),
            'c' => Ok(code(self.next().map(|c| u32::from(c) & 31))),
            _ if let Some(at) = "AZmMyY".find(c) => Ok(Some(Escape::Boundary(
                [START, END, WORD_START, WORD_END, is_boundary, is_inside][at],
            ))),
            _ if let Some(at) = "abBefnrtv".find(c) => Ok(code(Some(b"\x07\x08\\\x1b\x0c\n\r\t\x0b"[at].into()))),
            _ => Ok(code((!c.is_ascii_alphanumeric()).then_some(c.into()))),
        });
        escape
            .transpose()?
            .flatten()
            .ok_or_else(|| invalid("invalid escape \\ sequence"))
    }

    fn literal_node(&self, code: u32) -> Node {
        let cased = char::from_u32(code).filter(|_| self.options.ignores_case);
        let mut class = Class::default();
        for code in cased.map_or([code, code], |c| [lower(c).into(), upper(c).into()]) {
            class.add_range(code, code, false);
        }
        Node::Class(class.into())
    }

    fn negate(&self, mut class: Class) -> Class {
        if self.options.stops_at_newline {
            class.add_range('\n'.into(), '\n'.into(), false);
        }
        class.is_negated = true;
        class
    }

    fn parse_number(&mut self, radix: u32, min_digits: usize, max_digits: usize) -> Option<u32> {
        let digits = self.rest.chars().map_while(|c| c.to_digit(radix)).take(max_digits);
        let (count, number) = digits.fold((0, 0u32), |(count, sum), digit| {
            (count + 1, sum.saturating_mul(radix).saturating_add(digit))
        });
        self.rest = &self.rest[count..];
        (count >= min_digits).then_some(number)
    }

    fn skip_comments(&mut self) {
        self.skip_spaces();
        while self.take("(?#") {
            self.rest = self.rest.split_once(')').map_or("", |it| it.1);
            self.skip_spaces();
        }
    }

    fn skip_spaces(&mut self) {
        while self.options.is_expanded && self.rest.starts_with(|c| c == '#' || is_space(c)) {
            if self.next() == Some('#') {
                self.rest = self.rest.trim_start_matches(|c| c != '\n');
            }
        }
    }

    fn next(&mut self) -> Option<char> {
        let c = self.rest.chars().next()?;
        self.rest = &self.rest[c.len_utf8()..];
        Some(c)
    }

    fn take(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }
}

fn invalid(reason: &str) -> Error {
    Error::new("2201B", format!("invalid regular expression: {reason}"))
}
