//! Memory accounting for string functions whose result can be larger than their arguments.

use std::hash::{Hash, Hasher};
use std::sync::{Arc, Weak};

use datafusion::arrow::array::{Array, AsArray, Int64Array};
use datafusion::arrow::compute::cast;
use datafusion::arrow::compute::kernels::length::length;
use datafusion::arrow::datatypes::{DataType, FieldRef, Int64Type};
use datafusion::error::Result as Planned;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use datafusion::prelude::SessionContext;
use parking_lot::Mutex;

use crate::Fault;

/// What the result of `||` is passed through.
pub(crate) const JOINED: &str = "joined";
/// Of a text that is the same for all rows. It lies in the plan, where nothing is counted.
const LONGEST_CONSTANT: usize = 1 << 20;
/// Of a value that is no text, as one.
const OTHER_BYTES: usize = 64;

/// The most bytes for one row, by the lengths of the arguments. In place of a count stands the count itself.
type Most = fn(&[usize]) -> usize;

const ALL: &[(&str, Most)] = &[
    ("concat overlay joined", sum),
    ("concat_ws", |it| sum(it).saturating_add(nth(it, 0) * it.len())),
    ("quote_ident parse_ident translate", |it| nth(it, 0) * 4),
    ("array_to_string", |it| nth(it, 0) * nth(it, 1).clamp(1, 64)),
    ("to_char", |it| nth(it, 1) * 16),
    ("repeat", |it| nth(it, 0).saturating_mul(nth(it, 1))),
    ("lpad rpad", |it| nth(it, 1).saturating_mul(4)),
    ("replace", |it| {
        let found = nth(it, 0) / nth(it, 1).max(1) + 1;
        found.saturating_mul(nth(it, 2)).saturating_add(nth(it, 0))
    }),
    ("regexp_replace", |it| (nth(it, 0) + 1).saturating_mul(nth(it, 2) + 1)),
    // These are its steps, between which it cannot be called off.
    ("levenshtein", |it| nth(it, 0).saturating_mul(nth(it, 1))),
];

/// Has them counted in a query's context.
pub(crate) fn count(context: &SessionContext) {
    // By these a query could ask for values of any width.
    context.deregister_udf("arrow_cast");
    context.deregister_udf("arrow_try_cast");
    context.register_udf(ScalarUDF::from(Joined(Signature::any(1, Volatility::Immutable))));
    let (state, memory) = (context.state(), MemoryConsumer::new("Texts"));
    let made = Arc::new(Made {
        memory: memory.register(&context.runtime_env().memory_pool),
        columns: Mutex::default(),
    });
    for (names, most) in ALL {
        for inner in names.split(' ').filter_map(|name| state.scalar_functions().get(name)) {
            context.register_udf(ScalarUDF::from(Counted {
                inner: inner.clone(),
                most: *most,
                made: made.clone(),
            }));
        }
    }
}

fn nth(lengths: &[usize], place: usize) -> usize {
    lengths.get(place).copied().unwrap_or(0)
}

fn sum(lengths: &[usize]) -> usize {
    lengths.iter().sum()
}

/// What the functions of one query have made.
#[derive(Debug)]
struct Made {
    memory: MemoryReservation,
    columns: Mutex<Vec<(Weak<dyn Array>, MemoryReservation)>>,
}

#[derive(Debug)]
struct Counted {
    inner: Arc<ScalarUDF>,
    most: Most,
    made: Arc<Made>,
}

impl Counted {
    /// The most bytes for so many rows.
    fn most(&self, arguments: &[ColumnarValue], rows: usize) -> Planned<usize> {
        let mut columns = Vec::with_capacity(arguments.len());
        for (place, argument) in arguments.iter().enumerate() {
            let values = match argument {
                ColumnarValue::Array(values) => values.clone(),
                ColumnarValue::Scalar(value) => value.to_array()?,
            };
            let is_count = place == 1 && matches!(self.name(), "repeat" | "lpad" | "rpad");
            let lengths = if is_count { Ok(values) } else { length(&*values) };
            let lengths = lengths.and_then(|lengths| cast(&*lengths, &DataType::Int64)).ok();
            columns.push(lengths.map(|lengths| lengths.as_primitive::<Int64Type>().clone()));
        }
        let (mut all, mut lengths) = (0_usize, Vec::with_capacity(columns.len()));
        for row in 0..rows {
            let of_row = |column: &Int64Array| match row.min(column.len().saturating_sub(1)) {
                at if at < column.len() && column.is_valid(at) => usize::try_from(column.value(at)).unwrap_or(0),
                _ => 0,
            };
            lengths.clear();
            lengths.extend(columns.iter().map(|it| it.as_ref().map_or(OTHER_BYTES, of_row)));
            all = all.saturating_add((self.most)(&lengths));
        }
        // The pool adds to it.
        Ok(all.min(usize::MAX / 4))
    }
}

impl ScalarUDFImpl for Counted {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn aliases(&self) -> &[String] {
        self.inner.aliases()
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn coerce_types(&self, given: &[DataType]) -> Planned<Vec<DataType>> {
        self.inner.coerce_types(given)
    }

    fn return_type(&self, given: &[DataType]) -> Planned<DataType> {
        self.inner.return_type(given)
    }

    fn return_field_from_args(&self, given: ReturnFieldArgs<'_>) -> Planned<FieldRef> {
        self.inner.return_field_from_args(given)
    }

    fn invoke_with_args(&self, called: ScalarFunctionArgs) -> Planned<ColumnarValue> {
        self.made.columns.lock().retain(|(column, _)| column.strong_count() > 0);
        let is_constant = called.args.iter().all(|it| matches!(it, ColumnarValue::Scalar(_)));
        let memory = self.made.memory.new_empty();
        memory.try_grow(self.most(&called.args, called.number_rows)?)?;
        let result = self.inner.invoke_with_args(called)?;
        let bytes = match &result {
            ColumnarValue::Array(column) => super::size(column) / if is_constant { column.len().max(1) } else { 1 },
            ColumnarValue::Scalar(value) => value.size(),
        };
        if is_constant && bytes > LONGEST_CONSTANT {
            let problem = format!("a constant string expression exceeds {LONGEST_CONSTANT} bytes");
            return Err(Fault::TooLarge.because(problem).into());
        }
        if let ColumnarValue::Array(column) = &result {
            memory.try_resize(bytes)?;
            self.made.columns.lock().push((Arc::downgrade(column), memory));
        }
        Ok(result)
    }
}

impl PartialEq for Counted {
    fn eq(&self, other: &Self) -> bool {
        self.inner == other.inner
    }
}

impl Eq for Counted {}

impl Hash for Counted {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.inner.hash(hasher);
    }
}

/// Its argument, as it is.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Joined(Signature);

impl ScalarUDFImpl for Joined {
    fn name(&self) -> &str {
        JOINED
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, given: &[DataType]) -> Planned<DataType> {
        Ok(given.first().cloned().unwrap_or(DataType::Null))
    }

    fn invoke_with_args(&self, called: ScalarFunctionArgs) -> Planned<ColumnarValue> {
        Ok(called.args[0].clone())
    }
}
