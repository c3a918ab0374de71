//! The Arrow types that DataFusion gives expressions. They decide `arrow_typeof`, and the unit of a timestamp as a number.

use datafusion::arrow::datatypes::{DataType, Field, IntervalUnit, TimeUnit};
use datafusion::sql::sqlparser::ast::{self, Expr};
use values::{Type, Value};

use crate::Result;
use crate::bind::{Binder, names};
use crate::execute::arrays::storage_type;
use crate::tree::{Kind, Scalar};

/// Maps an unsigned SQL type to its Arrow type and the signed type that stores its values.
pub(in crate::bind) fn unsigned_type(written: &ast::DataType) -> Option<(DataType, Type)> {
    use ast::DataType as Sql;
    Some(match written {
        Sql::TinyIntUnsigned(_) | Sql::UTinyInt => (DataType::UInt8, Type::Int2),
        Sql::SmallIntUnsigned(_) | Sql::Int2Unsigned(_) | Sql::USmallInt => (DataType::UInt16, Type::Int4),
        Sql::IntUnsigned(_) | Sql::IntegerUnsigned(_) | Sql::Int4Unsigned(_) => (DataType::UInt32, Type::Int8),
        Sql::BigIntUnsigned(_) | Sql::Int8Unsigned(_) | Sql::UBigInt => (DataType::UInt64, Type::Int8),
        _ => return None,
    })
}

impl Binder<'_> {
    pub(in crate::bind) fn arrow_typeof(&mut self, argument: &Expr) -> Result<Scalar> {
        let value = self.bind_expr(argument)?;
        let of = match argument {
            Expr::Cast {
                data_type: ast::DataType::TinyInt(_),
                ..
            } => DataType::Int8,
            Expr::Cast { data_type, .. } if value.of == Type::Numeric => decimal_type(&names::data_type(data_type)?.1),
            _ => self.arrow_type(&value),
        };
        // Keep the argument in the tree, because it may be an aggregate.
        let operands = [
            self.coerce_unknown_to_text(value)?,
            Scalar::constant(Type::Text, of.to_string()),
        ];
        Ok(self.build_and_fold(Type::Text, Kind::Let, operands))
    }

    pub(in crate::bind) fn arrow_type(&self, scalar: &Scalar) -> DataType {
        let zone = (scalar.of == Type::TimestampTz).then(|| self.runtime.session.zone.name().into());
        match (&scalar.kind, scalar.of) {
            (Kind::Column(id), _) if self.arrow_types.contains_key(id) => self.arrow_types[id].clone(),
            (Kind::Column(_), Type::TimestampTz) => DataType::Timestamp(TimeUnit::Millisecond, zone),
            (Kind::Subquery(query), of) if query.relation.columns.first().is_some_and(|it| it.of == of) => {
                self.arrow_type(&query.relation.columns[0].to_scalar())
            }
            (Kind::Library(call), _) => call.return_type(),
            (Kind::Constant(Value::Null), Type::Unknown) => DataType::Null,
            (Kind::Record(names), _) => {
                let fields = names.iter().zip(&scalar.operands);
                // Omit the fields of nested records, which could double the type's size at each level.
                let of = |it: &Scalar| {
                    self.arrow_type(&if it.of == Type::Record {
                        Scalar::null(it.of)
                    } else {
                        it.clone()
                    })
                };
                DataType::Struct(fields.map(|(name, it)| Field::new(name, of(it), true)).collect())
            }
            (Kind::Cast(modifiers), Type::Numeric) => decimal_type(modifiers),
            (Kind::Aggregate(call), Type::Numeric) if call.reducer.name() == "sum" => DataType::Decimal128(30, 0),
            (Kind::Function(call), _) if call.function.name == "date_bin" => {
                DataType::Timestamp(TimeUnit::Nanosecond, zone)
            }
            // The finest unit among the operands.
            (kind, Type::Timestamp | Type::TimestampTz | Type::Interval) => {
                let units = scalar.operands.iter().filter_map(|it| match self.arrow_type(it) {
                    DataType::Timestamp(unit, _) | DataType::Duration(unit) => Some(unit),
                    _ => None,
                });
                match (units.max().filter(|_| !matches!(kind, Kind::Cast(_))), scalar.of) {
                    (unit, Type::Interval) => {
                        unit.map_or(DataType::Interval(IntervalUnit::MonthDayNano), DataType::Duration)
                    }
                    (unit, _) => DataType::Timestamp(unit.unwrap_or(TimeUnit::Nanosecond), zone),
                }
            }
            (_, Type::Int2) => DataType::Int16,
            (_, Type::Int4) => DataType::Int32,
            (_, Type::Float4) => DataType::Float32,
            (_, Type::Numeric) => DataType::Float64,
            (_, Type::Date) => DataType::Date32,
            (_, Type::Time) => DataType::Time64(TimeUnit::Nanosecond),
            (_, Type::Record) => DataType::Struct(Default::default()),
            (_, Type::Array(element)) => DataType::new_list(self.arrow_type(&Scalar::null(*element)), true),
            (_, of) => storage_type(of),
        }
    }
}

fn decimal_type(modifiers: &[i64]) -> DataType {
    match *modifiers {
        [precision @ 1..=38] => DataType::Decimal128(precision as u8, 0),
        [precision @ 1..=38, scale @ 0..=38] => DataType::Decimal128(precision as u8, scale as i8),
        _ => DataType::Decimal128(38, 10),
    }
}
