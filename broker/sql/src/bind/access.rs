//! Binds subscripts and fields.

use datafusion::sql::sqlparser::ast::{AccessExpr, Expr, Subscript};
use values::Type;

use super::names::normalize_ident;
use super::{Binder, unsupported};
use crate::tree::{Kind, Scalar};
use crate::{Fault, Result};

impl Binder<'_> {
    /// Subscripts and fields, as in `t.tags[1]` or `(row).name`.
    pub(super) fn bind_access_chain(&mut self, root: &Expr, mut chain: &[AccessExpr]) -> Result<Scalar> {
        let mut value = match root {
            Expr::Identifier(first) => {
                let mut path = vec![first.clone()];
                while let [AccessExpr::Dot(Expr::Identifier(name)), rest @ ..] = chain {
                    path.push(name.clone());
                    chain = rest;
                }
                self.resolve_name(&path)?
            }
            _ => self.bind_expr(root)?,
        };
        for (at, access) in chain.iter().enumerate() {
            value = match access {
                AccessExpr::Dot(Expr::Identifier(name)) => self.bind_field_access(value, &normalize_ident(name))?,
                AccessExpr::Subscript(_)
                    if value.of.element().is_some() && at > 0 && matches!(chain[at - 1], AccessExpr::Subscript(_)) =>
                {
                    return Err(unsupported("an array with several dimensions"));
                }
                AccessExpr::Subscript(Subscript::Index { index }) => {
                    let index = self.bind_expr(index)?;
                    let is_position = value.of != Type::Jsonb || index.of.category() == 'N';
                    let operands = vec![
                        value,
                        if is_position {
                            self.convert(index, Type::Int4)?
                        } else {
                            index
                        },
                    ];
                    self.bind_call("[]", operands)?
                }
                AccessExpr::Subscript(Subscript::Slice {
                    lower_bound,
                    upper_bound,
                    stride: None,
                }) => {
                    let mut bound = |bound: &Option<Expr>, default: i32| match bound {
                        Some(bound) => self.bind_expr(bound).and_then(|bound| self.convert(bound, Type::Int4)),
                        None => Ok(Scalar::constant(Type::Int4, default)),
                    };
                    let operands = vec![value, bound(lower_bound, i32::MIN)?, bound(upper_bound, i32::MAX)?];
                    self.bind_call("[:]", operands)?
                }
                other => return Err(unsupported(format!("the access {other}"))),
            };
        }
        Ok(value)
    }

    fn bind_field_access(&mut self, mut record: Scalar, name: &str) -> Result<Scalar> {
        let fields = self.fields_of(&record).unwrap_or_default().0;
        let missing = || Fault::NoColumn.because(format!("could not identify column \"{name}\" in type {}", record.of));
        let at = fields
            .iter()
            .position(|(field, ..)| field == name)
            .ok_or_else(missing)?;
        Ok(match record.kind {
            Kind::Record(_) => record.operands.swap_remove(at),
            _ => Scalar::new(fields[at].1, Kind::Field(at), [record]),
        })
    }
}
