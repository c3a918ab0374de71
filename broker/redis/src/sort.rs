//! `SORT` and `SORT_RO`. `ALPHA` compares bytes, as Redis does in the C locale.

use std::ops::Range;

use bytes::Bytes;

use crate::collection::{Collection, Kind, READ_TOO_LARGE, name_of, type_name};
use crate::elements::{Budget, is_keyword, parse_int, sort_if_intset};
use crate::reply::{MAX_BYTES, Replies};
use crate::rows::{Done, Halt, KeyRecord, Read, Rows};
use crate::strings::SYNTAX;
use crate::{lists, score};

/// The minimum encoded size of an element in a reply.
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
    /// The argument index of the `STORE` key.
    pub(crate) destination: Option<usize>,
}

/// An element's sort key.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Weight {
    /// The [encoded score](score::encode), with the element as the tie-breaker.
    Number(u64, Bytes),
    Text(Option<Bytes>),
}

impl<'w> Options<'w> {
    pub(crate) fn parse(args: &'w [Bytes], may_store: bool) -> Result<Self, Halt> {
        let (mut options, mut rest) = (Options::default(), args.iter().enumerate().skip(2));
        while let Some((_, name)) = rest.next() {
            let mut argument = || rest.next().ok_or(SYNTAX);
            match name.to_ascii_uppercase().as_slice() {
                b"ASC" | b"DESC" => options.is_descending = is_keyword(name, "desc"),
                b"ALPHA" => options.is_alpha = true,
                b"LIMIT" => {
                    let (offset, count) = (argument()?.1, argument()?.1);
                    options.limit = Some((parse_int(offset)?, parse_int(count)?));
                }
                b"STORE" if may_store => options.destination = Some(argument()?.0),
                b"BY" => options.keeps_order |= !options.by.insert(argument()?.1).contains(&b'*'),
                b"GET" => options.gets.push(argument()?.1),
                _ => return Err(SYNTAX.into()),
            }
        }
        Ok(options)
    }

    fn limit_range(&self, len: u64) -> Range<u64> {
        let (offset, count) = self.limit.unwrap_or((0, -1));
        let start = (offset.max(0) as u64).min(len);
        start..u64::try_from(count).map_or(len, |count| len.min(start + count))
    }

    fn weight(&self, rows: &mut dyn Rows, element: &Bytes, budget: &mut Budget) -> Result<Weight, Halt> {
        let text = self.by.map_or(Ok(Some(element.clone())), |pattern| {
            resolve_pattern(rows, pattern, element)
        })?;
        budget.charge_element_read(text.as_deref().unwrap_or_default())?;
        let kept = text.as_ref().filter(|_| self.is_alpha && self.by.is_some());
        budget.charge_retained(kept.map_or(0, Bytes::len))?;
        match text
            .as_ref()
            .map_or(Some((0.0, true)), |text| score::parse_lenient(text))
        {
            _ if self.is_alpha => Ok(Weight::Text(text)),
            Some((number, true)) => Ok(Weight::Number(score::encode(number), element.clone())),
            _ => Err("ERR One or more scores can't be converted into double".into()),
        }
    }

    /// The elements within `LIMIT`, in order.
    fn sort_and_limit(
        &self,
        rows: &mut dyn Rows,
        source: &Collection,
        budget: &mut Budget,
    ) -> Result<Vec<Bytes>, Halt> {
        let (len, window) = (source.len(), self.limit_range(source.len()));
        if self.keeps_order && source.kind() != Kind::Set {
            return match self.is_descending {
                true => Ok(
                    read_elements(rows, source, len - window.end..len - window.start, budget)?
                        .into_iter()
                        .rev()
                        .collect(),
                ),
                false => read_elements(rows, source, window, budget),
            };
        }
        let mut elements = read_elements(rows, source, 0..len, budget)?;
        if source.kind() == Kind::Set {
            sort_if_intset(&mut elements, |element| element);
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

pub(crate) fn sort<const MAY_STORE: bool>(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let mut options = Options::parse(args, MAY_STORE)?;
    let source = Collection::open_any(rows, &args[1], &[Kind::List, Kind::Set, Kind::Sorted])?;
    if options.keeps_order && source.kind() == Kind::Set && (options.destination.is_some() || rows.is_in_script()) {
        // A set is unordered, so Redis forces a sort if the result may be stored.
        (options.keeps_order, options.is_alpha, options.by) = (false, true, None);
    }
    let (mut values, mut bytes, mut budget) = (Vec::new(), 0, Budget::default());
    let max_bytes = options.destination.map_or(MAX_BYTES, |_| usize::MAX);
    for element in options.sort_and_limit(rows, &source, &mut budget)? {
        for pattern in &options.gets {
            let value = resolve_pattern(rows, pattern, &element)?;
            budget.charge_element_read(value.as_deref().unwrap_or_default())?;
            let len = value.as_ref().map_or(0, Bytes::len);
            bytes += len + MIN_REPLY_BYTES;
            if bytes > max_bytes {
                return Err(READ_TOO_LARGE.into());
            }
            budget.charge_retained(len)?;
            values.push(value);
        }
        values.extend(options.gets.is_empty().then_some(Some(element)));
    }
    if let Some(index) = options.destination {
        out.number(values.len() as i64);
        return lists::replace_with_list(rows, &args[index], values.into_iter().map(Option::unwrap_or_default));
    }
    if values.iter().flatten().map(Bytes::len).sum::<usize>() > MAX_BYTES {
        return Err(READ_TOO_LARGE.into());
    }
    out.array(values.len());
    values.iter().for_each(|value| out.bulk_or_null(value.as_deref()));
    Ok(())
}

fn read_elements(
    rows: &mut dyn Rows,
    source: &Collection,
    ranks: Range<u64>,
    budget: &mut Budget,
) -> Result<Vec<Bytes>, Halt> {
    let mut elements = Vec::new();
    source.for_each_entry(rows, ranks, |rows, entry| {
        let element = match source.kind() {
            Kind::List => source.peek_value(rows, &entry)?,
            _ => entry.slice_ref(name_of(&entry)),
        };
        budget.charge_element_read(&element)?;
        budget.charge_retained(element.len())?;
        elements.push(element);
        Ok(true)
    })?;
    Ok(elements)
}

/// Resolves a `BY` or `GET` pattern for an element: `#` is the element itself, `a*b` a string key, and `a*b->field` a
/// hash field.
fn resolve_pattern(rows: &mut dyn Rows, pattern: &[u8], element: &Bytes) -> Result<Option<Bytes>, Halt> {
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
        (Some(KeyRecord::String(row)), None) => Some(row.value),
        (Some(KeyRecord::Head(head)), Some(field)) if type_name(&head.value) == "hash" => {
            Collection::open(rows, &key, Kind::Hash)?
                .get(rows, field)?
                .map(|(_, value)| value)
        }
        _ => None,
    })
}
