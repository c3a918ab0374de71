//! The templates of `to_char` and `to_number` for numbers. In the locale `C`, `D` is `.`, `G` is `,` and `L` is a space.

use crate::{Error, Result};

const MAX_TEMPLATE_BYTES: usize = 1000;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Item {
    Nine,
    Zero,
    Point,
    Comma,
    Currency,
    /// `MI`: a minus sign if the number is negative.
    Minus,
    /// `PL`: a plus sign unless the number is negative.
    Plus,
    /// `SG`: a plus or minus sign at this position.
    Sign,
    /// `S`: a sign next to the digits.
    Anchored,
    /// `PR`: angle brackets around a negative number.
    Brackets,
    /// `FM`: fill mode, which suppresses padding.
    Compact,
    /// `V`: multiplies by ten for each following digit.
    Shift,
    /// `EEEE`: scientific notation.
    Exponent,
    Ordinal {
        is_upper: bool,
    },
    Roman,
    Ignored,
    Literal(char),
}

#[derive(Default)]
pub(super) struct Template {
    pub(super) items: Vec<Item>,
    /// The number of digits before the decimal point.
    pub(super) whole: usize,
    /// The number of digits after the decimal point.
    pub(super) decimals: usize,
    /// The number of digits after `V`.
    pub(super) shift: usize,
    /// The position of the first `0`, if it is before the point.
    pub(super) zeros_from: Option<usize>,
    /// The number of digits up to the last `0`.
    pub(super) zeros_to: usize,
    /// The number of digits before an `S` that precedes the point.
    pub(super) sign_at: Option<usize>,
}

impl Template {
    pub(super) fn parse(mut text: &str) -> Result<Self> {
        if text.len() > MAX_TEMPLATE_BYTES {
            return Err(Error::unsupported(format!(
                "a number format of more than {MAX_TEMPLATE_BYTES} bytes"
            )));
        }
        let (mut template, mut is_quoted) = (Template::default(), false);
        loop {
            let mut chars = text.chars();
            match (chars.next(), parse_keyword(text).filter(|_| !is_quoted)) {
                (None, _) => return Ok(template),
                (_, Some((item, length))) => {
                    template.push(item)?;
                    chars = text[length..].chars();
                }
                (Some('"'), _) => is_quoted = !is_quoted,
                (Some('\\'), _) if is_quoted || text.starts_with("\\\"") => {
                    template.items.push(Item::Literal(chars.next().unwrap_or('\\')));
                }
                (Some(other), _) => template.items.push(Item::Literal(other)),
            }
            text = chars.as_str();
        }
    }

    pub(super) fn has(&self, item: Item) -> bool {
        self.items.contains(&item)
    }

    pub(super) fn has_any(&self, items: &[Item]) -> bool {
        items.iter().any(|it| self.has(*it))
    }

    fn push(&mut self, item: Item) -> Result<()> {
        use Item::{Anchored, Brackets, Compact, Exponent, Minus, Nine, Plus, Point, Shift, Sign, Zero};
        let conflicts: &[Item] = match item {
            Nine | Zero => &[Brackets],
            Point => &[Point, Shift],
            Shift => &[Point],
            Anchored => &[Anchored, Minus, Plus, Sign, Brackets],
            Brackets => &[Anchored, Minus, Plus, Sign],
            Minus | Plus | Sign => &[Anchored],
            Exponent => &[Anchored, Minus, Plus, Sign, Brackets, Compact, Shift],
            _ => &[],
        };
        if self.has_any(conflicts) || self.has(Exponent) {
            return Err(Error::new(
                "42601",
                "the number format has conflicting or misplaced patterns",
            ));
        }
        match item {
            Nine if self.has(Shift) => self.shift += 1,
            Nine | Zero if self.has(Point) => self.decimals += 1,
            Nine | Zero => self.whole += 1,
            Anchored if !self.has(Point) => self.sign_at = Some(self.whole),
            _ => {}
        }
        if item == Zero {
            self.zeros_from = self.zeros_from.or((!self.has(Point)).then(|| self.whole - 1));
            self.zeros_to = self.whole + self.decimals;
        }
        self.items.push(item);
        Ok(())
    }
}

/// The pattern that the text starts with, all in upper or all in lower case, and its length.
fn parse_keyword(text: &str) -> Option<(Item, usize)> {
    use Item::{Anchored, Brackets, Comma, Compact, Currency, Exponent, Ignored, Minus, Nine, Ordinal, Plus, Point};
    let is_upper = text.starts_with(|it: char| it.is_ascii_uppercase());
    #[rustfmt::skip]
    let keywords = [
        ("9", Nine), ("0", Item::Zero), (".", Point), (",", Comma), ("d", Point), ("g", Comma), ("l", Currency), ("fm", Compact),
        ("mi", Minus), ("pl", Plus), ("pr", Brackets), ("sg", Item::Sign), ("sp", Ignored), ("s", Anchored), ("v", Item::Shift),
        ("eeee", Exponent), ("th", Ordinal { is_upper }), ("rn", Item::Roman), ("b", Ignored), ("c", Ignored),
    ];
    let spell = |byte: u8| if is_upper { byte.to_ascii_uppercase() } else { byte };
    let mut found = keywords.into_iter();
    let found = found.find(|(word, _)| word.bytes().map(spell).eq(text.bytes().take(word.len())));
    found.map(|(word, item)| (item, word.len()))
}
