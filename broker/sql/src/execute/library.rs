//! Calls the DataFusion scalar functions and casts that PostgreSQL lacks, for compatibility with earlier releases.

use std::sync::Arc;

use datafusion::arrow::array::AsArray;
use datafusion::arrow::array::timezone::Tz;
use datafusion::arrow::compute::{CastOptions, can_cast_types};
use datafusion::arrow::datatypes::{
    DataType, Field, FieldRef, IntervalMonthDayNano, IntervalMonthDayNanoType, TimeUnit,
};
use datafusion::arrow::util::display::array_value_to_string;
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::type_coercion::functions::fields_with_udf;
use datafusion::logical_expr::{ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF};
use datafusion::scalar::ScalarValue;
use values::{Interval, Session, Type, Value};

use super::arrays;
use crate::tree::{Kind, Scalar};
use crate::{Fault, Result};

/// Limits the product of the argument lengths, because the call cannot be canceled.
const MAX_LEVENSHTEIN_STEPS: usize = 1 << 26;

/// How much longer than its `strftime` pattern a result can be.
const MAX_STRFTIME_EXPANSION: usize = 16;

#[derive(Debug)]
pub(crate) struct DataFusionCall {
    operation: Operation,
    zone: Arc<str>,
}

#[derive(Debug)]
enum Operation {
    Function {
        function: Arc<ScalarUDF>,
        arguments: Vec<FieldRef>,
        returns: FieldRef,
        options: Arc<ConfigOptions>,
    },
    /// Casts to each type of `steps` in order.
    Cast { steps: Vec<DataType>, is_try: bool },
    /// Formats a record, or an array of records, as text.
    Display,
}

impl DataFusionCall {
    pub(crate) fn bind(name: &str, operands: Vec<Scalar>, session: &Session) -> Result<Scalar> {
        let mut all = datafusion::functions::all_default_functions().into_iter();
        let function = all.find(|it| it.name() == name || it.aliases().iter().any(|alias| alias == name));
        let function = function.ok_or_else(|| Fault::Internal.because(format!("DataFusion has no function {name}")))?;
        let zone = arrow_zone_name(session);
        if zone.is_none() && ["time", "date", "to_char"].iter().any(|it| name.contains(it)) {
            return Err(Fault::Unsupported.because(format!("{name} requires a named time zone, such as Europe/Oslo")));
        }
        let (mut options, zone) = (ConfigOptions::default(), Arc::<str>::from(zone.unwrap_or("UTC")));
        options.set("datafusion.execution.time_zone", &zone)?;
        let function = function
            .inner()
            .with_updated_config(&options)
            .map_or(function, Arc::new);
        let given = operands
            .iter()
            .map(|it| to_datafusion(it.of, it.as_constant().unwrap_or(&Value::Null), &zone));
        let given = given.collect::<Result<Vec<_>>>()?;
        let fields: Vec<_> = given
            .iter()
            .map(|it| Arc::new(Field::new("argument", it.data_type(), true)))
            .collect();
        let arguments = fields_with_udf(&fields, &*function)?;
        let constants: Vec<_> = operands
            .iter()
            .zip(&given)
            .map(|(it, value)| it.as_constant().map(|_| value))
            .collect();
        let returns = function.return_field_from_args(ReturnFieldArgs {
            arg_fields: &arguments,
            scalar_arguments: &constants,
        })?;
        let of = match returns.data_type() {
            DataType::Boolean => Type::Bool,
            DataType::Int32 => Type::Int4,
            DataType::Date32 => Type::Date,
            DataType::Time32(_) | DataType::Time64(_) => Type::Time,
            DataType::Timestamp(_, None) => Type::Timestamp,
            DataType::Timestamp(_, Some(_)) => Type::TimestampTz,
            other if other.is_integer() => Type::Int8,
            other if other.is_numeric() => Type::Float8,
            _ => Type::Text,
        };
        let options = Arc::new(options);
        Ok(Operation::Function {
            function,
            arguments,
            returns,
            options,
        }
        .into_scalar(operands, of, session))
    }

    /// Builds a chain of Arrow casts. Returns `None` if Arrow lacks one of them.
    pub(crate) fn cast(
        value: Scalar,
        steps: Vec<DataType>,
        to: Type,
        is_try: bool,
        session: &Session,
    ) -> Option<Scalar> {
        let exists = steps.windows(2).all(|pair| can_cast_types(&pair[0], &pair[1]));
        exists.then(|| Operation::Cast { steps, is_try }.into_scalar(vec![value], to, session))
    }

    pub(crate) fn display(value: Scalar, session: &Session) -> Scalar {
        Operation::Display.into_scalar(vec![value], Type::Text, session)
    }

    pub(crate) fn return_type(&self) -> DataType {
        match &self.operation {
            Operation::Function { returns, .. } => returns.data_type().clone(),
            Operation::Cast { steps, .. } => steps[steps.len() - 1].clone(),
            Operation::Display => DataType::Utf8,
        }
    }

    pub(super) fn invoke(&self, values: &[Value], scalar: &Scalar, session: &Session) -> Result<Value> {
        let operand = |at: usize| to_datafusion(scalar.operands[at].of, &values[at], &self.zone);
        let result = match &self.operation {
            Operation::Function {
                function,
                arguments,
                returns,
                options,
            } => {
                match function.name() {
                    "levenshtein" if values[0].size().saturating_mul(values[1].size()) > MAX_LEVENSHTEIN_STEPS => {
                        return Err(Fault::TooLarge.because("the arguments of levenshtein are too long"));
                    }
                    "to_char" => session.check_size(values[1].size() * MAX_STRFTIME_EXPANSION)?,
                    _ => {}
                }
                let args = arguments
                    .iter()
                    .enumerate()
                    .map(|(at, field)| Ok(operand(at)?.cast_to(field.data_type())?.into()));
                function.invoke_with_args(ScalarFunctionArgs {
                    args: args.collect::<Result<_>>()?,
                    arg_fields: arguments.clone(),
                    number_rows: 1,
                    return_field: returns.clone(),
                    config_options: options.clone(),
                })?
            }
            Operation::Cast { steps, is_try } => {
                let options = CastOptions {
                    safe: *is_try,
                    ..CastOptions::default()
                };
                steps.iter().try_fold(ColumnarValue::from(operand(0)?), |value, to| {
                    value.cast_to(to, Some(&options))
                })?
            }
            Operation::Display if values[0].is_null() => return Ok(Value::Null),
            Operation::Display => {
                return self
                    .format_value(scalar.operands[0].of, &values[0], session)
                    .map(Value::Text);
            }
        };
        let result = match result.data_type() {
            DataType::Timestamp(_, zone) => result.cast_to(&DataType::Timestamp(TimeUnit::Microsecond, zone), None)?,
            DataType::Time32(_) | DataType::Time64(_) => {
                result.cast_to(&DataType::Time64(TimeUnit::Microsecond), None)?
            }
            DataType::Interval(_) => {
                let intervals = result.into_array(1)?;
                let interval = intervals
                    .as_primitive::<IntervalMonthDayNanoType>()
                    .iter()
                    .next()
                    .flatten();
                return Ok(interval
                    .map(|it| Interval {
                        months: it.months,
                        days: it.days,
                        micros: it.nanoseconds / 1_000,
                    })
                    .into());
            }
            _ if scalar.of == Type::Numeric => {
                let text = arrays::get(&result.cast_to(&DataType::Utf8, None)?.into_array(1)?, Type::Text, 0)?;
                return Ok(values::cast(&text, Type::Text, Type::Numeric, session)?);
            }
            _ => result,
        };
        arrays::get(
            &result.cast_to(&arrays::storage_type(scalar.of), None)?.into_array(1)?,
            scalar.of,
            0,
        )
    }

    fn format_value(&self, of: Type, value: &Value, session: &Session) -> Result<String> {
        let text = match value {
            Value::Record(fields) => {
                let fields = fields.iter().map(|it| {
                    Ok(format!(
                        "{}: {}",
                        it.name,
                        self.format_value(it.of, &it.value, session)?
                    ))
                });
                format!("{{{}}}", fields.collect::<Result<Vec<_>>>()?.join(", "))
            }
            Value::Array(elements) => {
                let elements = elements
                    .iter()
                    .map(|it| self.format_value(of.element().unwrap_or(of), it, session));
                format!("[{}]", elements.collect::<Result<Vec<_>>>()?.join(", "))
            }
            Value::Numeric(number) => number.to_string(),
            _ => array_value_to_string(&to_datafusion(of, value, &self.zone)?.to_array()?, 0)?,
        };
        session.check_size(text.len())?;
        Ok(text)
    }
}

impl Operation {
    fn into_scalar(self, operands: Vec<Scalar>, of: Type, session: &Session) -> Scalar {
        let (operation, zone) = (self, arrow_zone_name(session).unwrap_or("UTC").into());
        Scalar::new(
            of,
            Kind::Library(Arc::new(DataFusionCall { operation, zone })),
            operands,
        )
    }
}

impl PartialEq for DataFusionCall {
    fn eq(&self, other: &Self) -> bool {
        use Operation::{Cast, Display, Function};
        match (&self.operation, &other.operation) {
            (Function { function: one, .. }, Function { function: other, .. }) => one.name() == other.name(),
            (
                Cast { steps, is_try },
                Cast {
                    steps: others,
                    is_try: other,
                },
            ) => (steps, is_try) == (others, other),
            pair => matches!(pair, (Display, Display)),
        }
    }
}

/// The session's zone, if Arrow reads its name as PostgreSQL does.
fn arrow_zone_name(session: &Session) -> Option<&str> {
    Some(session.zone.name()).filter(|zone| !zone.starts_with(['+', '-']) && zone.parse::<Tz>().is_ok())
}

fn to_datafusion(of: Type, value: &Value, zone: &Arc<str>) -> Result<ScalarValue> {
    let present = Some(value).filter(|value| !value.is_null());
    Ok(match of {
        Type::Unknown if value.is_null() => ScalarValue::Null,
        Type::Numeric => ScalarValue::Utf8(present.map(|it| it.numeric().to_string())).cast_to(&DataType::Float64)?,
        Type::Date => arrays::literal(of, value)?.cast_to(&DataType::Date32)?,
        Type::Time => ScalarValue::Time64Microsecond(present.map(Value::int)),
        Type::Timestamp => ScalarValue::TimestampMicrosecond(present.map(Value::int), None),
        Type::TimestampTz => ScalarValue::TimestampMicrosecond(present.map(Value::int), Some(zone.clone())),
        Type::Interval => ScalarValue::IntervalMonthDayNano(
            present
                .map(Value::interval)
                .map(|it| IntervalMonthDayNano::new(it.months, it.days, it.micros.saturating_mul(1_000))),
        ),
        _ => arrays::literal(of, value)?,
    })
}
