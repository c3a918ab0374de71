//! Binds functions in `FROM`.

use datafusion::sql::sqlparser::ast::{DataType, Expr, TableAlias};
use values::Type;

use super::from::{FromItem, aliased_scope};
use super::names::{self, normalize_ident};
use super::scope::NamedColumn;
use super::{Binder, reject_clauses, unsupported};
use crate::tree::{Kind, Relation, Scalar};
use crate::{Fault, Result};

impl Binder<'_> {
    pub(super) fn bind_table_function(
        &mut self,
        name: &str,
        arguments: &[&Expr],
        has_ordinality: bool,
        alias: Option<&TableAlias>,
    ) -> Result<FromItem> {
        let arguments = arguments
            .iter()
            .map(|argument| self.bind_per_row_expr(argument, "functions in FROM"))
            .collect::<Result<Vec<_>>>()?;
        let mut alias = alias.cloned();
        let results = match name {
            "range" => {
                return Err(
                    Fault::Unsupported.because("range is not supported; use generate_series, which includes its end")
                );
            }
            "json_to_record" | "jsonb_to_record" | "json_to_recordset" | "jsonb_to_recordset" => {
                let definitions = alias.iter_mut().flat_map(|alias| &mut alias.columns);
                let definitions = definitions
                    .map(|it| Some((normalize_ident(&it.name), it.data_type.take()?)))
                    .collect::<Option<Vec<_>>>();
                vec![self.bind_json_to_record(name, arguments, definitions.unwrap_or_default())?]
            }
            "unnest" => arguments
                .into_iter()
                .map(|array| self.bind_call(name, vec![array]))
                .collect::<Result<_>>()?,
            _ => vec![self.bind_call_by_name(name, arguments)?],
        };
        let (mut columns, mut is_scalar) = (Vec::new(), results.len() == 1 && !has_ordinality);
        let alias = alias.as_ref();
        let default_name = alias
            .filter(|_| results.len() == 1)
            .map_or(name.to_owned(), |alias| normalize_ident(&alias.name));
        for value in results {
            match &value.kind {
                Kind::Record(names) => {
                    is_scalar = false;
                    columns.extend(
                        names
                            .iter()
                            .cloned()
                            .zip(value.operands)
                            .map(|(name, value)| NamedColumn { name, value }),
                    );
                }
                _ if value.of == Type::Record => {
                    return Err(unsupported("a function in FROM that returns records of unknown type"));
                }
                Kind::Function(call) if call.function.columns.len() == 1 => columns.push(NamedColumn {
                    name: call.function.columns[0].0.to_owned(),
                    value,
                }),
                _ => columns.push(NamedColumn {
                    name: default_name.clone(),
                    value,
                }),
            }
        }
        let mut values: Vec<_> = columns.iter_mut().map(|column| &mut column.value).collect();
        let mut relation = self.expand_set_returning_calls(Relation::single_empty_row(), &mut values);
        let number = relation
            .columns
            .last()
            .map_or(Scalar::constant(Type::Int8, 1), |number| number.to_scalar());
        // Compute each remaining value as a column, so that an outer join can set it to NULL.
        let computed = values
            .into_iter()
            .filter(|value| !value.contains(|kind| matches!(kind, Kind::Column(id) if relation.has_column(*id))));
        let computed: Vec<_> = computed
            .map(|value| {
                let (column, scalar) = self.column_for(value.clone());
                *value = column.to_scalar();
                (column, scalar)
            })
            .collect();
        if !computed.is_empty() {
            reject_clauses([(
                has_ordinality,
                "WITH ORDINALITY for a function that does not return a set",
            )])?;
            relation = relation.append_columns(computed);
        }
        columns.extend(has_ordinality.then(|| NamedColumn {
            name: "ordinality".to_owned(),
            value: number,
        }));
        let mut scope = aliased_scope(columns, name.to_owned(), alias)?;
        scope.ranges[0].is_scalar = is_scalar;
        Ok((relation, scope))
    }

    /// The fields of an object, or of each object in an array, as the columns that the alias defines.
    fn bind_json_to_record(
        &mut self,
        name: &str,
        arguments: Vec<Scalar>,
        definitions: Vec<(String, DataType)>,
    ) -> Result<Scalar> {
        let (Ok([document]), false) = (<[_; 1]>::try_from(arguments), definitions.is_empty()) else {
            return Err(Fault::Syntax.because(format!("{name} requires one argument and a column definition list")));
        };
        let of = if name.starts_with("jsonb") {
            Type::Jsonb
        } else {
            Type::Json
        };
        let mut object = self.coerce_argument(document, of)?;
        if name.ends_with("set") {
            object = self.bind_call(&format!("{of}_array_elements"), vec![object])?;
        }
        let (mut names, mut fields) = (Vec::new(), Vec::new());
        for (name, data_type) in definitions {
            let (to, modifiers) = names::data_type(&data_type)?;
            // Fields are converted by casts, which excludes two kinds of types: a cast would truncate a string with a
            // declared length, and cannot parse a JSON array.
            let is_cast = to.element().is_none() && (to.category() != 'S' || modifiers.is_empty());
            reject_clauses([(!is_cast, "an array or a string length in a column definition list")])?;
            let operands = vec![
                self.clone_within_budget(&object)?,
                Scalar::constant(Type::Text, name.as_str()),
            ];
            let mut field = self.bind_call("->>", operands.clone())?;
            if matches!(to, Type::Json | Type::Jsonb) {
                field = self
                    .bind_call("->", operands)?
                    .null_unless(Scalar::predicate(Kind::IsNull { negated: true }, [field]));
            }
            fields.push(self.cast(field, to, modifiers)?);
            names.push(name);
        }
        Ok(Scalar::new(Type::Record, Kind::Record(names), fields))
    }
}
