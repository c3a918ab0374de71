//! Compares `text` as the table engine compares undeclared strings: ISO 8601 times as instants. See [`model::instant`].

use std::cmp::Ordering;

use model::instant;
use values::{Accumulator, Aggregate, Call, Function, Type, Value};

/// Maps a string to one that sorts bytewise in that order. It cannot fail.
pub(crate) static SORT_TEXT: Function = Function::new("sort_text", &[Type::Text], Type::Text, |arguments, _| {
    Ok(instant::sort_text(arguments[0].text()).into_owned().into())
});

pub(crate) static EARLIEST: Aggregate = Aggregate::new("min", &[Type::Text], Type::Text, || {
    Box::new(Extreme(Ordering::Less, None))
});
pub(crate) static LATEST: Aggregate = Aggregate::new("max", &[Type::Text], Type::Text, || {
    Box::new(Extreme(Ordering::Greater, None))
});

/// How a better value compares with the best one, and that one as it is stored.
struct Extreme(Ordering, Option<String>);

impl Accumulator for Extreme {
    fn add(&mut self, arguments: &[Value], _: &Call<'_>) -> values::Result<()> {
        let next = arguments[0].text();
        let is_better = |best: &str| match instant::compare(next, best) {
            Ordering::Equal => next < best,
            order => order == self.0,
        };
        if self.1.as_deref().is_none_or(is_better) {
            self.1 = Some(next.to_owned());
        }
        Ok(())
    }

    fn result(&self, _: &Call<'_>) -> values::Result<Value> {
        Ok(self.1.clone().map_or(Value::Null, Value::from))
    }

    fn size(&self) -> usize {
        self.1.as_ref().map_or(0, String::len)
    }
}
