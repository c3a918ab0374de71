//! Aggregates that accept any type: `min`, `max`, `any_value` and `count`.

use std::cmp::Ordering;

use values::{Aggregate, Call, Type, Value};

const ANY_ELEMENT_ARGS: &[Type] = &[Type::AnyElement];
pub(crate) static MIN: Aggregate = Aggregate::new("min", ANY_ELEMENT_ARGS, Type::AnyElement, || {
    keep_one_accumulator(|order| order.is_le())
});
pub(crate) static MAX: Aggregate = Aggregate::new("max", ANY_ELEMENT_ARGS, Type::AnyElement, || {
    keep_one_accumulator(|order| order.is_ge())
});
pub(crate) static FIRST: Aggregate = Aggregate::new("any_value", ANY_ELEMENT_ARGS, Type::AnyElement, || {
    keep_one_accumulator(|_| false)
})
.strict_in(0);

/// The first of the equal values that form a group, such as 1.0 and 1.00.
pub(super) static GROUP_KEY: Aggregate = Aggregate::new("group_key", ANY_ELEMENT_ARGS, Type::AnyElement, || {
    keep_one_accumulator(|_| false)
});

pub(super) static COUNT: Aggregate = Aggregate::new("count", ANY_ELEMENT_ARGS, Type::Int8, || Box::new(Count(0)));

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
struct KeepOneAccumulator {
    replaces: fn(Ordering) -> bool,
    chosen: Option<(Value, usize)>,
}

fn keep_one_accumulator(replaces: fn(Ordering) -> bool) -> Box<dyn values::Accumulator> {
    Box::new(KeepOneAccumulator { replaces, chosen: None })
}

impl values::Accumulator for KeepOneAccumulator {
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
