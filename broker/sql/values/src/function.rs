//! Functions, operators and aggregates, and the list of all of them.

use crate::{Result, Session, Signature, Type, Value, array, json, number, text, time};

/// Computes a function's result from its arguments.
pub type Body = fn(&[Value], &Call<'_>) -> Result<Value>;

/// One overload of a function. An operator is a function named by its symbol, with one or two arguments.
#[derive(Debug, Clone, Copy)]
pub struct Function {
    /// The name in `pg_proc` or `pg_operator`.
    pub name: &'static str,
    pub signature: Signature,
    /// If an argument is NULL, the result is NULL (or no rows) without a call.
    pub is_strict: bool,
    /// Equal arguments can give different results within one query.
    pub is_volatile: bool,
    /// The body returns [`Value::Array`] with one element per row.
    pub returns_set: bool,
    /// The names and types of its OUT parameters. With several, each result is a [`Value::Array`] of their values.
    pub columns: &'static [(&'static str, Type)],
    pub body: Body,
}

/// The context of a call.
#[derive(Clone, Copy)]
pub struct Call<'a> {
    /// The actual types of the arguments.
    pub types: &'a [Type],
    /// The actual type of the result.
    pub returns: Type,
    pub session: &'a Session,
}

/// One overload of an aggregate.
#[derive(Debug, Clone, Copy)]
pub struct Aggregate {
    /// The name in `pg_proc`.
    pub name: &'static str,
    /// Its argument and result types. For an ordered-set aggregate, the last argument is the one in `WITHIN GROUP`.
    pub signature: Signature,
    /// Rows are skipped if one of this many leading arguments is NULL.
    pub strict_arguments: usize,
    /// Whether the aggregate requires `WITHIN GROUP`, and receives its rows in that order.
    pub is_ordered_set: bool,
    /// Creates the state of one group.
    pub start: fn() -> Box<dyn Accumulator>,
}

/// The state of an aggregate for one group.
pub trait Accumulator: Send + Sync {
    /// Adds the arguments of one row.
    fn add(&mut self, arguments: &[Value], call: &Call<'_>) -> Result<()>;

    /// Removes a row that was added, for a moving window frame. Returns false if that cannot be done exactly.
    fn remove(&mut self, _arguments: &[Value]) -> bool {
        false
    }

    /// The result so far. More rows may follow.
    fn result(&self, call: &Call<'_>) -> Result<Value>;

    /// Heap memory usage in bytes. Must take constant time.
    fn size(&self) -> usize {
        0
    }
}

impl Function {
    /// A strict function that returns one value.
    pub const fn new(name: &'static str, arguments: &'static [Type], returns: Type, body: Body) -> Self {
        Function {
            name,
            signature: Signature::new(arguments, returns),
            is_strict: true,
            is_volatile: false,
            returns_set: false,
            columns: &[],
            body,
        }
    }

    /// The last argument can be repeated: it occurs once or more.
    pub const fn variadic(mut self) -> Self {
        self.signature.is_variadic = true;
        self
    }

    /// The body is also called with NULL arguments.
    pub const fn accepts_null(mut self) -> Self {
        self.is_strict = false;
        self
    }

    /// See [`Function::is_volatile`].
    pub const fn volatile(mut self) -> Self {
        self.is_volatile = true;
        self
    }

    /// Makes this a set-returning function. `columns` are its OUT parameters, if any.
    pub const fn set(mut self, columns: &'static [(&'static str, Type)]) -> Self {
        self.returns_set = true;
        self.columns = columns;
        self
    }
}

impl Aggregate {
    /// An aggregate that skips rows with a NULL argument.
    pub const fn new(
        name: &'static str,
        arguments: &'static [Type],
        returns: Type,
        start: fn() -> Box<dyn Accumulator>,
    ) -> Self {
        Aggregate {
            name,
            signature: Signature::new(arguments, returns),
            strict_arguments: arguments.len(),
            is_ordered_set: false,
            start,
        }
    }

    /// See [`Aggregate::strict_arguments`].
    pub const fn strict_in(mut self, arguments: usize) -> Self {
        self.strict_arguments = arguments;
        self
    }

    /// See [`Aggregate::is_ordered_set`].
    pub const fn ordered_set(mut self) -> Self {
        self.is_ordered_set = true;
        self
    }
}

/// All functions and operators, except the comparisons, which [`compare`](crate::compare) implements.
pub fn functions() -> impl Iterator<Item = &'static Function> {
    let modules = [
        number::FUNCTIONS,
        text::FUNCTIONS,
        time::FUNCTIONS,
        json::FUNCTIONS,
        array::FUNCTIONS,
    ];
    modules.into_iter().flatten().copied().flatten()
}

/// All aggregates, except `count`, `min` and `max`.
pub fn aggregates() -> impl Iterator<Item = &'static Aggregate> {
    let modules = [text::AGGREGATES, time::AGGREGATES, json::AGGREGATES, array::AGGREGATES];
    number::AGGREGATES.iter().copied().chain(modules).flatten()
}
