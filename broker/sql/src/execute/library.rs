//! Calls those of DataFusion's scalar functions that PostgreSQL lacks. Released versions offered them.

use std::sync::Arc;

use datafusion::arrow::array::timezone::Tz;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, IntervalMonthDayNano, TimeUnit};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::type_coercion::functions::fields_with_udf;
use datafusion::logical_expr::{ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF};
use datafusion::scalar::ScalarValue;
use values::{Session, Type, Value};

use super::arrays;
use crate::tree::{Kind, Scalar};
use crate::{Fault, Result};

/// For the product of the arguments' lengths. The call cannot be canceled.
const MAX_LEVENSHTEIN_STEPS: usize = 1 << 26;

#[derive(Debug)]
pub(crate) struct LibraryCall {
    function: Arc<ScalarUDF>,
    arguments: Vec<FieldRef>,
    returns: FieldRef,
    zone: Arc<str>,
    options: Arc<ConfigOptions>,
}

impl LibraryCall {
    pub(crate) fn bind(name: &str, operands: Vec<Scalar>, session: &Session) -> Result<Scalar> {
        let mut all = datafusion::functions::all_default_functions().into_iter();
        let function = all.find(|it| it.name() == name || it.aliases().iter().any(|alias| alias == name));
        let function = function.ok_or_else(|| Fault::Internal.because(format!("DataFusion has no function {name}")))?;
        let zone = session.zone.name();
        if zone.starts_with(['+', '-']) || zone.parse::<Tz>().is_err() {
            return Err(Fault::Unsupported.because(format!("{name} requires a named time zone, such as Europe/Oslo")));
        }
        let (mut options, zone) = (ConfigOptions::default(), Arc::<str>::from(zone));
        options.set("datafusion.execution.time_zone", &zone)?;
        let function = function
            .inner()
            .with_updated_config(&options)
            .map_or(function, Arc::new);
        let given = operands
            .iter()
            .map(|it| to_library(it.of, it.value().unwrap_or(&Value::Null), &zone));
        let given = given.collect::<Result<Vec<_>>>()?;
        let fields: Vec<_> = given
            .iter()
            .map(|it| Arc::new(Field::new("argument", it.data_type(), true)))
            .collect();
        let arguments = fields_with_udf(&fields, &*function)?;
        let constants: Vec<_> = operands
            .iter()
            .zip(&given)
            .map(|(it, value)| it.value().map(|_| value))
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
        let call = LibraryCall {
            function,
            arguments,
            returns,
            zone,
            options: Arc::new(options),
        };
        Ok(Scalar::new(of, Kind::Library(Arc::new(call)), operands))
    }

    pub(super) fn invoke(&self, values: &[Value], scalar: &Scalar) -> Result<Value> {
        let steps = values.iter().map(Value::size).fold(1, usize::saturating_mul);
        if self.function.name() == "levenshtein" && steps > MAX_LEVENSHTEIN_STEPS {
            return Err(Fault::TooLarge.because("the arguments of levenshtein are too long"));
        }
        let mut args = Vec::new();
        for ((value, operand), field) in values.iter().zip(&scalar.operands).zip(&self.arguments) {
            args.push(ColumnarValue::Scalar(
                to_library(operand.of, value, &self.zone)?.cast_to(field.data_type())?,
            ));
        }
        let result = self.function.invoke_with_args(ScalarFunctionArgs {
            args,
            arg_fields: self.arguments.clone(),
            number_rows: 1,
            return_field: self.returns.clone(),
            config_options: self.options.clone(),
        })?;
        let result = match result.data_type() {
            DataType::Timestamp(_, zone) => result.cast_to(&DataType::Timestamp(TimeUnit::Microsecond, zone), None)?,
            DataType::Time32(_) | DataType::Time64(_) => {
                result.cast_to(&DataType::Time64(TimeUnit::Microsecond), None)?
            }
            _ => result,
        };
        arrays::get(
            &result.cast_to(&arrays::layout(scalar.of), None)?.into_array(1)?,
            scalar.of,
            0,
        )
    }
}

impl PartialEq for LibraryCall {
    fn eq(&self, other: &Self) -> bool {
        self.function.name() == other.function.name()
    }
}

fn to_library(of: Type, value: &Value, zone: &Arc<str>) -> Result<ScalarValue> {
    let present = Some(value).filter(|value| !value.is_null());
    Ok(match of {
        Type::Numeric => arrays::literal(of, value)?.cast_to(&DataType::Float64)?,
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
