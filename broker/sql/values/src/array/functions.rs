//! Array construction, subscripts, dimensions and unnesting.

use super::{collect, lower_bound_error, multidimensional_error};
use crate::Type::{AnyArray, AnyElement, AnyNonArray, Bool, Int4, Record, Text};
use crate::{Accumulator, Aggregate, Call, Error, Function, Result, Type, Value, to_text};

const INT4_ARRAY: Type = Type::Array(&Int4);

#[rustfmt::skip]
pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("[]", &[AnyArray, Int4], AnyElement, subscript),
    Function::new("[:]", &[AnyArray, Int4, Int4], AnyArray, slice),
    Function::new("||", &[AnyArray, AnyElement], AnyArray, append).accepts_null(),
    Function::new("||", &[AnyElement, AnyArray], AnyArray, prepend).accepts_null(),
    Function::new("||", &[AnyArray, AnyArray], AnyArray, array_cat).accepts_null(),
    Function::new("array_append", &[AnyArray, AnyElement], AnyArray, append).accepts_null(),
    Function::new("array_prepend", &[AnyElement, AnyArray], AnyArray, prepend).accepts_null(),
    Function::new("array_cat", &[AnyArray, AnyArray], AnyArray, array_cat).accepts_null(),
    Function::new("array_fill", &[AnyElement, INT4_ARRAY], AnyArray, fill).accepts_null(),
    Function::new("array_fill", &[AnyElement, INT4_ARRAY, INT4_ARRAY], AnyArray, fill).accepts_null(),
    Function::new("trim_array", &[AnyArray, Int4], AnyArray, trim),
    Function::new("cardinality", &[AnyArray], Int4, |it, _| Ok(length(it).unwrap_or(0).into())),
    Function::new("array_length", &[AnyArray, Int4], Int4, |it, _| Ok(length(it).into())),
    Function::new("array_upper", &[AnyArray, Int4], Int4, |it, _| Ok(length(it).into())),
    Function::new("array_lower", &[AnyArray, Int4], Int4, |it, _| Ok(length(it).map(|_| 1).into())),
    Function::new("array_ndims", &[AnyArray], Int4, |it, _| Ok(length(it).map(|_| 1).into())),
    Function::new("array_dims", &[AnyArray], Text, |it, _| Ok(length(it).map(|it| format!("[1:{it}]")).into())),
    Function::new("array_to_string", &[AnyArray, Text], Text, to_string),
    Function::new("array_to_string", &[AnyArray, Text, Text], Text, to_string).accepts_null(),
    Function::new("unnest", &[AnyArray], AnyElement, |it, _| Ok(it[0].clone())).set(&[]),
    Function::new("generate_subscripts", &[AnyArray, Int4], Int4, subscripts).set(&[]),
    Function::new("generate_subscripts", &[AnyArray, Int4, Bool], Int4, subscripts).set(&[]),
    Function::new("_pg_expandarray", &[AnyArray], Record, expand_with_ordinality).set(&[("x", AnyElement), ("n", Int4)]),
];

pub(crate) static AGGREGATES: &[Aggregate] = &[
    Aggregate::new("array_agg", &[AnyNonArray], AnyArray, new_accumulator).strict_in(0),
    Aggregate::new("array_agg", &[AnyArray], AnyArray, new_accumulator).strict_in(0),
];

fn subscript(arguments: &[Value], _: &Call<'_>) -> Result<Value> {
    let at = usize::try_from(arguments[1].int() - 1).ok();
    Ok(at.and_then(|at| arguments[0].array().get(at)).cloned().into())
}

fn slice(arguments: &[Value], _: &Call<'_>) -> Result<Value> {
    let elements = arguments[0].array();
    let clamp = |at: i64| at.clamp(0, elements.len() as i64) as usize;
    let range = clamp(arguments[1].int() - 1)..clamp(arguments[2].int());
    Ok(elements.get(range).unwrap_or_default().to_vec().into())
}

fn append(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    concat(or_empty(&arguments[0]), &arguments[1..], call)
}

fn prepend(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    concat(&arguments[..1], or_empty(&arguments[1]), call)
}

fn array_cat(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    match arguments {
        [Value::Null, Value::Null] => Ok(Value::Null),
        _ => concat(or_empty(&arguments[0]), or_empty(&arguments[1]), call),
    }
}

fn concat(left: &[Value], right: &[Value], call: &Call<'_>) -> Result<Value> {
    collect(left.iter().chain(right).cloned().map(Ok), call.session)
}

fn or_empty(array: &Value) -> &[Value] {
    if array.is_null() { &[] } else { array.array() }
}

fn fill(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    if arguments[1..]
        .iter()
        .any(|it| it.is_null() || it.array().contains(&Value::Null))
    {
        return Err(Error::new("22004", "dimension values cannot be null"));
    }
    let (lengths, lower_bounds) = (arguments[1].array(), arguments.get(2).map(Value::array));
    if lower_bounds.is_some_and(|it| it.len() != lengths.len()) {
        return Err(Error::new("2202E", "wrong number of array subscripts"));
    }
    let length = match lengths {
        [] => 0,
        [length] => usize::try_from(length.int()).map_err(|_| Error::new("54000", "array size is negative"))?,
        _ => return Err(multidimensional_error()),
    };
    if length > 0 && lower_bounds.is_some_and(|it| it[0].int() != 1) {
        return Err(lower_bound_error());
    }
    call.session.check_size(length.saturating_mul(arguments[0].size()))?;
    Ok(vec![arguments[0].clone(); length].into())
}

fn trim(arguments: &[Value], _: &Call<'_>) -> Result<Value> {
    let (elements, trimmed) = (arguments[0].array(), usize::try_from(arguments[1].int()).ok());
    let Some(kept) = trimmed.and_then(|it| elements.len().checked_sub(it)) else {
        let message = format!("number of elements to trim must be between 0 and {}", elements.len());
        return Err(Error::new("2202E", message));
    };
    Ok(elements[..kept].to_vec().into())
}

/// The length of the dimension in the second argument, or of the first dimension. An empty array has no dimensions.
fn length(arguments: &[Value]) -> Option<i64> {
    let length = arguments[0].array().len() as i64;
    (length > 0 && arguments.get(1).is_none_or(|it| it.int() == 1)).then_some(length)
}

fn to_string(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let (Value::Array(elements), Value::Text(separator), Type::Array(of)) =
        (&arguments[0], &arguments[1], call.types[0])
    else {
        return Ok(Value::Null);
    };
    let null = arguments.get(2).filter(|it| !it.is_null()).map(Value::text);
    let mut out = String::new();
    for (at, element) in elements.iter().filter(|it| !it.is_null() || null.is_some()).enumerate() {
        out.extend((at > 0).then_some(separator.as_str()));
        match element {
            Value::Null => out.extend(null),
            _ => out.push_str(&to_text(*of, element, call.session)?),
        }
        call.session.check_size(out.len())?;
    }
    Ok(out.into())
}

fn subscripts(arguments: &[Value], _: &Call<'_>) -> Result<Value> {
    let mut rows: Vec<_> = (1..=length(arguments).unwrap_or(0)).map(Value::Int).collect();
    if arguments.get(2).is_some_and(Value::bool) {
        rows.reverse();
    }
    Ok(rows.into())
}

fn expand_with_ordinality(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let numbered = arguments[0].array().iter().zip(1..);
    collect(
        numbered.map(|(it, at)| Ok(vec![it.clone(), Value::Int(at)].into())),
        call.session,
    )
}

fn new_accumulator() -> Box<dyn Accumulator> {
    Box::<ArrayAgg>::default()
}

#[derive(Default)]
struct ArrayAgg {
    elements: Vec<Value>,
    size: usize,
}

impl Accumulator for ArrayAgg {
    fn add(&mut self, arguments: &[Value], call: &Call<'_>) -> Result<()> {
        if call.types[0].element().is_some() {
            return Err(multidimensional_error());
        }
        self.size += arguments[0].size();
        self.elements.push(arguments[0].clone());
        call.session.check_size(self.size)
    }

    fn result(&self, _: &Call<'_>) -> Result<Value> {
        Ok((!self.elements.is_empty()).then(|| self.elements.clone()).into())
    }

    fn size(&self) -> usize {
        self.size
    }
}
