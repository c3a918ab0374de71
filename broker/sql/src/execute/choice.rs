//! Aggregates that accept any type: `min`, `max`, `first_value`, `last_value` and `count`.

use std::cmp::Ordering;

use values::{Aggregate, Call, Type, Value};

const ELEMENT: &[Type] = &[Type::AnyElement];
pub(crate) static MIN: Aggregate = Aggregate::new("min", ELEMENT, Type::AnyElement, || pick_one(|order| order.is_le()));
pub(crate) static MAX: Aggregate = Aggregate::new("max", ELEMENT, Type::AnyElement, || pick_one(|order| order.is_ge()));
pub(crate) static FIRST: Aggregate =
    Aggregate::new("first_value", ELEMENT, Type::AnyElement, || pick_one(|_| false)).strict_in(0);
pub(crate) static LAST: Aggregate =
    Aggregate::new("last_value", ELEMENT, Type::AnyElement, || pick_one(|_| true)).strict_in(0);

pub(super) static COUNT: Aggregate = Aggregate::new("count", ELEMENT, Type::Int8, || Box::new(Count(0)));

struct Count(i64);

impl values::Accumulator for Count {
    fn add(&mut self, _: &[Value], _: &Call<'_>) -> values::Result<()> {
        self.0 += 1;
        Ok(())
    }

    fn result(&self, _: &Call<'_>) -> values::Result<Value> {
        Ok(Value::Int(self.0))
    }
}

/// Keeps one input value. `replaces` decides from their ordering whether the next value replaces it.
struct PickOne {
    replaces: fn(Ordering) -> bool,
    chosen: Option<(Value, usize)>,
}

fn pick_one(replaces: fn(Ordering) -> bool) -> Box<dyn values::Accumulator> {
    Box::new(PickOne { replaces, chosen: None })
}

impl values::Accumulator for PickOne {
    fn add(&mut self, arguments: &[Value], call: &Call<'_>) -> values::Result<()> {
        let next = &arguments[0];
        if self
            .chosen
            .as_ref()
            .is_none_or(|(chosen, _)| (self.replaces)(values::compare(call.returns, next, chosen)))
        {
            self.chosen = Some((next.clone(), next.size()));
        }
        Ok(())
    }

    fn result(&self, _: &Call<'_>) -> values::Result<Value> {
        Ok(self.chosen.as_ref().map(|(value, _)| value.clone()).into())
    }

    fn size(&self) -> usize {
        self.chosen.as_ref().map_or(0, |(_, size)| *size)
    }
}
