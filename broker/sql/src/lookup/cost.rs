//! Decides whether a lookup may run on the thread of its connection, which serves other clients too and has a small stack.
//!
//! It may if it has few operations, and each takes time linear in the size of its operands and does not recurse into them.

use model::columns;
use values::Type;

use super::shape::TableRead;
use crate::read::FieldType;
use crate::statement::{Parameter, parameter_bytes};
use crate::tree::{Kind, Relation, Scalar};

const MAX_OPERATIONS: usize = 24;
const MAX_NODES: usize = 256;
const MAX_PARAMETER_BYTES: usize = 1 << 10;

/// `relation` is a generic tree, in which nothing is folded.
pub(super) fn is_cheap(relation: &Relation) -> bool {
    let (mut nodes, mut operations, mut is_linear) = (0, 0, true);
    relation.visit_scalars(&mut |part| {
        nodes += 1;
        operations += usize::from(!part.operands.is_empty());
        is_linear &= takes_linear_time(part);
    });
    is_linear && nodes <= MAX_NODES && operations <= MAX_OPERATIONS
}

pub(super) fn is_cheap_to_decode(read: &TableRead) -> bool {
    let mut decoded = read.projection.iter().map(|at| &read.table.columns[*at]);
    decoded.all(|column| match column.field() {
        Some((_, FieldType::Declared(of))) if matches!(of.scalar, columns::Scalar::Numeric(Some(_))) => !of.is_array,
        _ => is_flat(column.sql_type()),
    })
}

pub(super) fn are_small(parameters: &[Parameter]) -> bool {
    parameter_bytes(parameters) <= MAX_PARAMETER_BYTES
}

fn takes_linear_time(scalar: &Scalar) -> bool {
    let all_types = |test: fn(Type) -> bool| test(scalar.of) && scalar.operands.iter().all(|it| test(it.of));
    match &scalar.kind {
        Kind::Constant(value) => value.size() <= MAX_PARAMETER_BYTES,
        Kind::Parameter(_) | Kind::Array => is_flat(scalar.of),
        Kind::Cast(modifiers) => modifiers.is_empty() && (all_types(is_flat) || all_types(is_exact_number)),
        Kind::Function(call) => ["+", "-", "*", "/", "%", "now"].contains(&call.function.name) && all_types(is_flat),
        Kind::Aggregate(call) => ["count", "min", "max"].contains(&call.reducer.name()),
        Kind::Column(_) | Kind::Compare(_) | Kind::NotDistinct | Kind::In(_) | Kind::IsNull { .. } => true,
        Kind::And | Kind::Or | Kind::Not | Kind::Case | Kind::Coalesce => true,
        _ => false,
    }
}

fn is_exact_number(of: Type) -> bool {
    of.is_integer() || of == Type::Numeric
}

/// JSON and records nest, `1e100000` is a huge `numeric`, and an OID's name needs the catalog.
fn is_flat(of: Type) -> bool {
    let of = of.element().unwrap_or(of);
    !matches!(of, Type::Json | Type::Jsonb | Type::Record | Type::Numeric) && !of.is_oid()
}
