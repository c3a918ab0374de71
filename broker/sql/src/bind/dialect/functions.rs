//! Rewrites DataFusion's functions as PostgreSQL functions or as records.

use datafusion::sql::sqlparser::ast::{self, Expr, FunctionArg, FunctionArguments};
use values::{Type, Value};

use crate::Result;
use crate::bind::names::normalize_ident;
use crate::bind::{Binder, invalid};
use crate::execute::DataFusionCall;
use crate::tree::{Kind, Scalar};

/// Rewrites named arguments as positional ones. Returns `None` if the call has none.
pub(in crate::bind) fn with_positional_arguments(name: &str, function: &ast::Function) -> Option<ast::Function> {
    let parameters: &[&str] = match name {
        "substr" | "substring" => &["str", "start_pos", "length"],
        "corr" => &["y", "x"],
        "percentile_cont" => &["expr", "percentile"],
        _ => return None,
    };
    let mut call = function.clone();
    let FunctionArguments::List(list) = &mut call.args else {
        return None;
    };
    let mut ordered = vec![None; list.args.len()];
    for (position, argument) in list.args.drain(..).enumerate() {
        let (at, value) = match argument {
            FunctionArg::Unnamed(value) => (position, value),
            FunctionArg::Named { name, arg, .. }
            | FunctionArg::ExprNamed {
                name: Expr::Identifier(name),
                arg,
                ..
            } => (parameters.iter().position(|it| *it == normalize_ident(&name))?, arg),
            FunctionArg::ExprNamed { .. } => return None,
        };
        *ordered.get_mut(at)? = Some(FunctionArg::Unnamed(value));
    }
    list.args = ordered.into_iter().collect::<Option<_>>()?;
    (call != *function).then_some(call)
}

impl Binder<'_> {
    pub(in crate::bind) fn datafusion_call(&mut self, name: &str, mut operands: Vec<Scalar>) -> Result<Scalar> {
        let integer = |number: i32| Scalar::constant(Type::Int4, number);
        match (name, &operands[..]) {
            ("struct", [_, ..]) => {
                return self.make_struct((0..operands.len()).map(|at| format!("c{at}")).collect(), operands);
            }
            ("named_struct", [_, ..]) if operands.len().is_multiple_of(2) => {
                let names = operands.iter().step_by(2).map(field_name).collect::<Result<_>>()?;
                return self.make_struct(names, operands.into_iter().skip(1).step_by(2).collect());
            }
            ("get_field", [record, names @ ..]) => {
                return names.iter().try_fold(record.clone(), |record, name| {
                    self.bind_field_access(record, &field_name(name)?)
                });
            }
            ("nvl" | "ifnull", [_, _]) => operands = self.coerce_to_common_type(operands, "NVL")?.1,
            ("uuid", []) => {
                return self
                    .bind_call("gen_random_uuid", operands)
                    .and_then(|it| self.convert(it, Type::Text));
            }
            ("cast_to_type" | "try_cast_to_type", [value, like]) => {
                let to = self.coerce_unknown_to_text(like.clone())?.of;
                let cast = if name == "cast_to_type" {
                    Self::cast
                } else {
                    Self::try_cast
                };
                return cast(self, value.clone(), to, Vec::new());
            }
            ("array_has", [array, value]) => return self.bind_any_all_array(value.clone(), "=", false, array.clone()),
            ("date_bin", [stride, time, ..]) if time.of == Type::Time => {
                operands[0] = self.convert(stride.clone(), Type::Interval)?;
                return self.bind_datafusion_udf(name, &operands);
            }
            ("make_date" | "make_time", _) if operands.iter().any(|it| it.of == Type::Text) => {
                return self.bind_datafusion_udf(name, &operands);
            }
            ("regexp_instr", [_, _, _, _, flags, ..]) if flags.of.category() != 'N' => operands.insert(4, integer(0)),
            ("array_length" | "array_upper", [_]) => operands.push(integer(1)),
            ("format_type", [_]) => operands.push(Scalar::null(Type::Int4)),
            ("current_schemas", []) => operands.push(Scalar::boolean(false)),
            _ => {}
        }
        self.bind_call_by_name(crate::bind::extensions::function_alias(name), operands)
    }

    fn make_struct(&mut self, names: Vec<String>, fields: Vec<Scalar>) -> Result<Scalar> {
        self.has_structs = true;
        Ok(Scalar {
            kind: Kind::Record(names),
            ..self.make_record(fields)?
        })
    }

    /// Whether values of this type are displayed as `{a: 1}`.
    pub(in crate::bind) fn is_struct(&self, of: Type) -> bool {
        self.has_structs && of.element().unwrap_or(of) == Type::Record
    }

    pub(in crate::bind) fn format_struct(&self, value: Scalar) -> Scalar {
        match self.is_struct(value.of) {
            true => DataFusionCall::display(value, &self.runtime.session),
            false => value,
        }
    }

    /// The arguments of `range` or `generate_series`, as PostgreSQL's `generate_series` takes them.
    pub(in crate::bind) fn series_arguments(&mut self, mut arguments: Vec<Scalar>) -> Result<Vec<Scalar>> {
        if arguments.len() == 1 {
            arguments.insert(0, Scalar::constant(Type::Int8, 0));
        }
        let converted = arguments.into_iter().map(|it| match it.of {
            Type::Date => self.convert(it, Type::Timestamp),
            _ => Ok(it),
        });
        converted.collect()
    }
}

fn field_name(name: &Scalar) -> Result<String> {
    match name.as_constant() {
        Some(Value::Text(name)) => Ok(name.clone()),
        _ => Err(invalid("42804", "the name of a field must be a constant string")),
    }
}
