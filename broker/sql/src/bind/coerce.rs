//! Converts expressions to the types that their contexts need.

use values::Type;

use super::topic::Origin;
use super::{Binder, invalid};
use crate::Result;
use crate::tree::{Kind, Scalar};

/// Maps `unknown` to `text`, the default type of an untyped literal.
pub(super) fn text_if_unknown(of: Type) -> Type {
    if of == Type::Unknown { Type::Text } else { of }
}

impl Binder<'_> {
    /// Applies any cast that exists. Callers decide whether it may be implicit.
    pub(super) fn convert(&mut self, scalar: Scalar, to: Type) -> Result<Scalar> {
        match &scalar.kind {
            _ if scalar.of == to => Ok(scalar),
            Kind::Parameter(number) if self.parameter_types[*number] == Type::Unknown => {
                self.parameter_types[*number] = to;
                self.bind_parameter(*number)
            }
            Kind::Parameter(number) if scalar.of == Type::Unknown => {
                self.bind_parameter(*number).and_then(|typed| self.convert(typed, to))
            }
            // The value of a literal such as 'today' can differ between executions.
            Kind::Constant(_) if scalar.of == Type::Unknown && self.runtime.is_generic && to.category() != 'S' => {
                Ok(Scalar::new(to, Kind::Cast(Vec::new()), [scalar]))
            }
            Kind::Constant(value) if scalar.of == Type::Unknown => {
                let value = values::cast(value, Type::Unknown, to, &self.runtime.session)?;
                self.count_copied_nodes(value.size() / 1_024)?;
                Ok(Scalar::constant(to, value))
            }
            // This would fail on the first row, too late to bind the query with the field's own type.
            _ if to.element().is_some() && self.origin(&scalar).is_some_and(Origin::is_registered_json) => {
                Err(invalid("42846", format!("cannot cast JSON to {to}")))
            }
            _ if values::coercion(scalar.of, to).is_none() => {
                Err(invalid("42846", format!("cannot cast type {} to {to}", scalar.of)))
            }
            _ => Ok(self.build_and_fold(to, Kind::Cast(Vec::new()), [scalar])),
        }
    }

    /// Gives an unknown literal the type `text`.
    pub(super) fn coerce_unknown_to_text(&mut self, scalar: Scalar) -> Result<Scalar> {
        let to = text_if_unknown(scalar.of);
        self.convert(scalar, to)
    }

    pub(super) fn cast(&mut self, scalar: Scalar, to: Type, modifiers: Vec<i64>) -> Result<Scalar> {
        let converted = self
            .cast_inferred_column(scalar, to)
            .and_then(|scalar| self.convert(scalar, to))?;
        Ok(if modifiers.is_empty() {
            converted
        } else {
            self.build_and_fold(to, Kind::Cast(modifiers), [converted])
        })
    }

    pub(super) fn require_boolean(&mut self, scalar: Scalar, context: &str) -> Result<Scalar> {
        match scalar.of {
            Type::Bool | Type::Unknown => self.convert(scalar, Type::Bool),
            other => Err(invalid(
                "42804",
                format!("argument of {context} must be type boolean, not type {other}"),
            )),
        }
    }

    /// Converts the parts of a `CASE`, an array or the like to their common type.
    pub(super) fn coerce_to_common_type(&mut self, scalars: Vec<Scalar>, context: &str) -> Result<(Type, Vec<Scalar>)> {
        let to = self.inferred_common_type(&scalars, context)?;
        let converted = scalars.into_iter().map(|scalar| self.convert(scalar, to));
        Ok((to, converted.collect::<Result<_>>()?))
    }

    /// Fails for a type that cannot be sorted or grouped.
    pub(super) fn require_sortable(&self, of: Type) -> Result<()> {
        match values::is_ordered(of) {
            true => Ok(()),
            false => Err(invalid(
                "42883",
                format!("values of type {of} cannot be compared; cast them to jsonb"),
            )),
        }
    }

    /// Decodes a parameter if the client or an earlier use has set its type.
    pub(super) fn bind_parameter(&mut self, number: usize) -> Result<Scalar> {
        let missing = || invalid("42P02", format!("there is no parameter ${}", number + 1));
        let (parameter, session) = (self.parameters.get(number).ok_or_else(missing)?, &self.runtime.session);
        let value = match self.parameter_types[number] {
            of if of == Type::Unknown || self.runtime.is_generic => {
                return Ok(Scalar::new(of, Kind::Parameter(number), []));
            }
            of => parameter.decode(of, session)?,
        };
        self.count_copied_nodes(value.size() / 1_024)?;
        Ok(Scalar::constant(self.parameter_types[number], value))
    }
}

pub(super) fn common_type(types: impl IntoIterator<Item = Type>, context: &str) -> Result<Type> {
    let mut types: Vec<_> = types.into_iter().collect();
    values::common_type(&types).ok_or_else(|| {
        types.retain(|of| *of != Type::Unknown);
        types.dedup();
        let names: Vec<_> = types.iter().take(4).map(Type::to_string).collect();
        invalid(
            "42804",
            format!("{context} types {} cannot be matched", names.join(" and ")),
        )
    })
}
