//! `SORT` and `SORT_RO`. `ALPHA` compares bytes, as Redis does in the C locale.

use std::ops::Range;

use bytes::Bytes;

use crate::collection::{Collection, Kind, TOO_MANY, name_of, type_name};
use crate::elements::{Budget, integer, is, order_integers};
use crate::reply::{MAX_BYTES, Replies};
use crate::rows::{Done, Found, Halt, Read, Rows};
use crate::strings::SYNTAX;
use crate::{lists, score};

/// The least that an element adds to a reply.
const MIN_REPLY_BYTES: usize = 3;

#[derive(Default)]
pub(crate) struct Options<'w> {
    is_descending: bool,
    is_alpha: bool,
    /// Set by a `BY` pattern without `*`.
    keeps_order: bool,
    by: Option<&'w Bytes>,
    gets: Vec<&'w Bytes>,
    limit: Option<(i64, i64)>,
    /// The place of the key after `STORE` among the words.
    pub(crate) destination: Option<usize>,
}

/// What elements are compared by.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Weight {
    /// A [score's number](score::number), and then the element.
    Number(u64, Bytes),
    Text(Option<Bytes>),
}

impl<'w> Options<'w> {
    pub(crate) fn parse(words: &'w [Bytes], may_store: bool) -> Result<Self, Halt> {
        let (mut options, mut rest) = (Options::default(), words.iter().enumerate().skip(2));
        while let Some((_, name)) = rest.next() {
            let mut argument = || rest.next().ok_or(SYNTAX);
            match name.to_ascii_uppercase().as_slice() {
                b"ASC" | b"DESC" => options.is_descending = is(name, "desc"),
                b"ALPHA" => options.is_alpha = true,
                b"LIMIT" => {
                    let (offset, count) = (argument()?.1, argument()?.1);
                    options.limit = Some((integer(offset)?, integer(count)?));
                }
                b"STORE" if may_store => options.destination = Some(argument()?.0),
                b"BY" => options.keeps_order |= !options.by.insert(argument()?.1).contains(&b'*'),
                b"GET" => options.gets.push(argument()?.1),
                _ => return Err(SYNTAX.into()),
            }
        }
        Ok(options)
    }

    fn window(&self, len: u64) -> Range<u64> {
        let (offset, count) = self.limit.unwrap_or((0, -1));
        let start = (offset.max(0) as u64).min(len);
        start..u64::try_from(count).map_or(len, |count| len.min(start + count))
    }

    fn weight(&self, rows: &mut dyn Rows, element: &Bytes, budget: &mut Budget) -> Result<Weight, Halt> {
        let text = self
            .by
            .map_or(Ok(Some(element.clone())), |pattern| look_up(rows, pattern, element))?;
        budget.spend(text.as_deref().unwrap_or_default())?;
        let kept = text.as_ref().filter(|_| self.is_alpha && self.by.is_some());
        budget.keep(kept.map_or(0, Bytes::len))?;
        match text
            .as_ref()
            .map_or(Some((0.0, true)), |text| score::read_leniently(text))
        {
            _ if self.is_alpha => Ok(Weight::Text(text)),
            Some((number, true)) => Ok(Weight::Number(score::number(number), element.clone())),
            _ => Err("ERR One or more scores can't be converted into double".into()),
        }
    }

    /// The elements within `LIMIT`, in order.
    fn select(&self, rows: &mut dyn Rows, source: &Collection, budget: &mut Budget) -> Result<Vec<Bytes>, Halt> {
        let (len, window) = (source.len(), self.window(source.len()));
        if self.keeps_order && source.kind() != Kind::Set {
            return match self.is_descending {
                true => Ok(read(rows, source, len - window.end..len - window.start, budget)?
                    .into_iter()
                    .rev()
                    .collect()),
                false => read(rows, source, window, budget),
            };
        }
        let mut elements = read(rows, source, 0..len, budget)?;
        if source.kind() == Kind::Set {
            order_integers(&mut elements, |element| element);
        }
        if !self.keeps_order {
            let weighed = elements
                .into_iter()
                .map(|element| Ok((self.weight(rows, &element, budget)?, element)));
            let mut weighed = weighed.collect::<Result<Vec<_>, Halt>>()?;
            weighed.sort_by(|one, other| {
                if self.is_descending {
                    other.0.cmp(&one.0)
                } else {
                    one.0.cmp(&other.0)
                }
            });
            elements = weighed.into_iter().map(|(_, element)| element).collect();
        }
        Ok(elements.drain(window.start as usize..window.end as usize).collect())
    }
}

pub(crate) fn sort<const MAY_STORE: bool>(rows: &mut dyn Rows, words: &[Bytes], out: &mut Replies) -> Done {
    let mut options = Options::parse(words, MAY_STORE)?;
    let source = Collection::open_any(rows, &words[1], &[Kind::List, Kind::Set, Kind::Sorted])?;
    if options.keeps_order && source.kind() == Kind::Set && (options.destination.is_some() || rows.is_in_script()) {
        // A set has no order, so Redis gives it one where the result can be stored.
        (options.keeps_order, options.is_alpha, options.by) = (false, true, None);
    }
    let (mut values, mut bytes, mut budget) = (Vec::new(), 0, Budget::default());
    let max_bytes = options.destination.map_or(MAX_BYTES, |_| usize::MAX);
    for element in options.select(rows, &source, &mut budget)? {
        for pattern in &options.gets {
            let value = look_up(rows, pattern, &element)?;
            budget.spend(value.as_deref().unwrap_or_default())?;
            let len = value.as_ref().map_or(0, Bytes::len);
            bytes += len + MIN_REPLY_BYTES;
            if bytes > max_bytes {
                return Err(TOO_MANY.into());
            }
            budget.keep(len)?;
            values.push(value);
        }
        values.extend(options.gets.is_empty().then_some(Some(element)));
    }
    if let Some(place) = options.destination {
        out.number(values.len() as i64);
        return lists::store(rows, &words[place], values.into_iter().map(Option::unwrap_or_default));
    }
    if values.iter().flatten().map(Bytes::len).sum::<usize>() > MAX_BYTES {
        return Err(TOO_MANY.into());
    }
    out.array(values.len());
    values.iter().for_each(|value| out.bulk_or_null(value.as_deref()));
    Ok(())
}

fn read(rows: &mut dyn Rows, source: &Collection, ranks: Range<u64>, budget: &mut Budget) -> Result<Vec<Bytes>, Halt> {
    let mut elements = Vec::new();
    source.each(rows, ranks, |rows, entry| {
        let element = match source.kind() {
            Kind::List => source.glance(rows, &entry)?,
            _ => entry.slice_ref(name_of(&entry)),
        };
        budget.spend(&element)?;
        budget.keep(element.len())?;
        elements.push(element);
        Ok(true)
    })?;
    Ok(elements)
}

/// The value for an element: `#` is the element itself, `a*b` a string's key, and `a*b->field` the field of a hash.
fn look_up(rows: &mut dyn Rows, pattern: &[u8], element: &Bytes) -> Result<Option<Bytes>, Halt> {
    let Some(star) = pattern.iter().position(|byte| *byte == b'*') else {
        return Ok((pattern == b"#").then(|| element.clone()));
    };
    let suffix = &pattern[star + 1..];
    let (suffix, field) = match suffix.windows(2).position(|arrow| arrow == b"->") {
        Some(arrow) if arrow + 2 < suffix.len() => (&suffix[..arrow], Some(&suffix[arrow + 2..])),
        _ => (suffix, None),
    };
    let key = Bytes::from([&pattern[..star], element, suffix].concat());
    Ok(match (rows.find(&key, Read::Rests)?, field) {
        (Some(Found::String(row)), None) => Some(row.value),
        (Some(Found::Head(head)), Some(field)) if type_name(&head.value) == "hash" => {
            Collection::open(rows, &key, Kind::Hash)?
                .get(rows, field)?
                .map(|(_, value)| value)
        }
        _ => None,
    })
}
