//! Unions, intersections and differences of sorted sets. The members of a plain set have score 1.

use std::collections::hash_map::{Entry, HashMap};

use bytes::Bytes;

use crate::collection::{Collection, Kind, MAX_READ_ENTRIES, READ_TOO_LARGE, name_of};
use crate::elements::{Budget, NEGATIVE_LIMIT, is_keyword, parse_int, parse_unsigned};
use crate::reply::{MAX_BYTES, Replies};
use crate::rows::{Done, Halt, Rows};
use crate::sets::{DIFFERENCE, INTERSECTION, UNION};
use crate::strings::SYNTAX;
use crate::{score, sorted_sets};

/// What a command does with the result.
#[derive(Clone, Copy, PartialEq)]
enum Output {
    Reply,
    Store,
    Count,
}

struct WeightedSet {
    set: Collection,
    weight: f64,
}

struct Query {
    operation: u8,
    sources: Vec<WeightedSet>,
    aggregate: fn(f64, f64) -> f64,
    with_scores: bool,
    /// 0 means no limit.
    limit: u64,
    /// Limits the reads and memory for both the source sets and the result.
    budget: Budget,
}

/// `ZUNION`, `ZINTER`, `ZDIFF`.
pub(crate) fn reply_set_operation<const OP: u8>(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let mut query = Query::parse(rows, &args[0], &args[1..], OP, Output::Reply)?;
    let (with_scores, members) = (query.with_scores, query.run(rows)?);
    if members.len() as u64 > MAX_READ_ENTRIES || members.iter().map(|(_, name)| name.len()).sum::<usize>() > MAX_BYTES
    {
        return Err(READ_TOO_LARGE.into());
    }
    out.begin_member_array(members.len(), with_scores);
    for (score, member) in members {
        out.begin_pair(with_scores);
        out.bulk(&member);
        if with_scores {
            out.score(score);
        }
    }
    Ok(())
}

/// `ZUNIONSTORE`, `ZINTERSTORE`, `ZDIFFSTORE`.
pub(crate) fn store_set_operation<const OP: u8>(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let mut query = Query::parse(rows, &args[0], &args[2..], OP, Output::Store)?;
    let members = query.run(rows)?;
    sorted_sets::replace_with_sorted_set(rows, &args[1], &members, out)
}

pub(crate) fn zintercard(rows: &mut dyn Rows, args: &[Bytes], out: &mut Replies) -> Done {
    let members = Query::parse(rows, &args[0], &args[1..], INTERSECTION, Output::Count)?.run(rows)?;
    out.number(members.len() as i64);
    Ok(())
}

impl Query {
    /// `args` starts at the `numkeys` argument.
    fn parse(rows: &mut dyn Rows, name: &[u8], args: &[Bytes], operation: u8, output: Output) -> Result<Self, Halt> {
        let count @ 1.. = parse_int(&args[0])? else {
            let name = String::from_utf8_lossy(name).to_lowercase();
            return Err(format!("ERR at least 1 input key is needed for '{name}' command").into());
        };
        let (keys, mut options) = args[1..].split_at_checked(count as usize).ok_or(SYNTAX)?;
        let mut query = Query {
            operation,
            sources: Vec::new(),
            aggregate: sum,
            with_scores: false,
            limit: 0,
            budget: Budget::default(),
        };
        for key in keys {
            let set = Collection::open_any(rows, key, &[Kind::Sorted, Kind::Set])?;
            query.budget.charge_bytes_read(set.root_bytes())?;
            query
                .budget
                .charge_retained(size_of::<WeightedSet>() + set.root_bytes())?;
            query.sources.push(WeightedSet { set, weight: 1.0 });
        }
        let has_weights = operation != DIFFERENCE && output != Output::Count;
        loop {
            options = match options {
                [] => return Ok(query),
                [name, rest @ ..] if has_weights && is_keyword(name, "weights") && rest.len() >= keys.len() => {
                    for (source, weight) in query.sources.iter_mut().zip(rest) {
                        source.weight = score::parse_strict(weight).ok_or("ERR weight value is not a float")?;
                    }
                    &rest[keys.len()..]
                }
                [name, function, rest @ ..] if has_weights && is_keyword(name, "aggregate") => {
                    query.aggregate = match function.to_ascii_uppercase().as_slice() {
                        b"SUM" => sum,
                        b"MIN" => |one, other| if other < one { other } else { one },
                        b"MAX" => |one, other| if other > one { other } else { one },
                        _ => return Err(SYNTAX.into()),
                    };
                    rest
                }
                [name, rest @ ..] if output == Output::Reply && is_keyword(name, "withscores") => {
                    query.with_scores = true;
                    rest
                }
                [name, limit, rest @ ..] if output == Output::Count && is_keyword(name, "limit") => {
                    query.limit = parse_unsigned(limit, NEGATIVE_LIMIT)?;
                    rest
                }
                _ => return Err(SYNTAX.into()),
            };
        }
    }

    /// The members of the result, in order.
    fn run(&mut self, rows: &mut dyn Rows) -> Result<Vec<(f64, Bytes)>, Halt> {
        if self.operation != DIFFERENCE {
            // Redis adds the scores in this order, and rounding depends on it.
            self.sources.sort_by_key(|source| source.set.len());
        }
        let mut others = self
            .sources
            .split_off(if self.operation == UNION { self.sources.len() } else { 1 });
        let (mut scores, budget) = (HashMap::<Bytes, f64>::new(), &mut self.budget);
        for source in &self.sources {
            source.set.for_each_entry(rows, 0..source.set.len(), |rows, entry| {
                let member = name_of(&entry);
                let mut score = nan_to_zero(source.weighted(score::of_entry(&entry)));
                budget.charge_element_read(member)?;
                for other in &mut others {
                    budget.charge_element_read(b"")?;
                    match (other.set.get(rows, member)?, self.operation) {
                        (Some((number, _)), INTERSECTION) => {
                            score = (self.aggregate)(score, other.weighted(score::decode(number)))
                        }
                        (None, DIFFERENCE) => {}
                        _ => return Ok(true),
                    }
                }
                match scores.entry(Bytes::copy_from_slice(member)) {
                    Entry::Occupied(mut known) => *known.get_mut() = (self.aggregate)(*known.get(), score),
                    Entry::Vacant(new) => {
                        budget.charge_retained(member.len())?;
                        new.insert(score);
                    }
                }
                Ok(scores.len() as u64 != self.limit)
            })?;
        }
        let mut members: Vec<_> = scores.into_iter().map(|(member, score)| (score, member)).collect();
        members.sort_unstable_by(|one, other| (score::encode(one.0), &one.1).cmp(&(score::encode(other.0), &other.1)));
        Ok(members)
    }
}

impl WeightedSet {
    fn weighted(&self, score: f64) -> f64 {
        self.weight * if self.set.kind() == Kind::Set { 1.0 } else { score }
    }
}

fn sum(one: f64, other: f64) -> f64 {
    nan_to_zero(one + other)
}

fn nan_to_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}
