//! Bound scalar expressions.

use std::cmp::Ordering;
use std::collections::{BTreeSet, HashSet};
use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use datafusion::logical_expr::{AggregateUDF, WindowFrame, WindowUDF};
use values::{Aggregate, Function, Type, Value};

use super::Subquery;
use crate::execute::SORT_TEXT;

/// Identifies a column within a query.
pub(crate) type ColumnId = usize;

/// A typed expression tree.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Scalar {
    pub(crate) of: Type,
    pub(crate) kind: Kind,
    pub(crate) operands: Vec<Scalar>,
}

/// What an expression computes from its operands.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Kind {
    Column(ColumnId),
    Constant(Value),
    /// A parameter whose type is still unknown. Binding replaces it with a constant, unless it is generic.
    Parameter(usize),
    Function(Overload),
    /// A cast with the target type's modifiers, such as the length in `varchar(10)`.
    Cast(Vec<i64>),
    /// A cast that returns NULL on failure.
    TryCast(Vec<i64>),
    /// The result of `->` on a text column: it is displayed as text, and compared as `jsonb`.
    JsonText,
    /// Compares two operands of the same type.
    Compare(Comparison),
    NotDistinct,
    And,
    Or,
    Not,
    IsNull {
        negated: bool,
    },
    /// The operands are pairs of condition and result, followed by the default.
    Case,
    Coalesce,
    /// `LEAST` for `Ordering::Less`, `GREATEST` for `Ordering::Greater`.
    Extreme(Ordering),
    Array,
    Record(Vec<String>),
    /// Selects a field by index from a record, or from a row that is stored as an array.
    Field(usize),
    /// Evaluates the first operand once, and binds it as `Local(0)` while evaluating the second.
    Let,
    /// A variable bound by an enclosing `Let` or `Quantified`, with 0 the innermost.
    Local(usize),
    /// `ANY` or `ALL`. Operands: a value, an array, and a test of the value (`Local(1)`) and an element (`Local(0)`).
    Quantified {
        is_all: bool,
    },
    /// Tests whether a value is in an array. The elements' sort keys are cached if the array is constant.
    In(Option<Cache<HashSet<Vec<u8>>>>),
    /// `(a, b) IN (SELECT ...)`. Operands: the row's fields, then an uncorrelated subquery with matching types.
    InRows(Cache<SubqueryRowSet>),
    /// Encodes the operand as order-preserving bytes. A float stays a float, with negative zero normalized.
    SortKey,
    /// The operands are the values of the subquery's parameters, then of its keys.
    Subquery(ByAddress<Subquery>),
    /// Combines arrays of rows into one, padding the shorter with NULL, and numbers the rows.
    Zip,
    /// The operands are the arguments, the sort keys, and the filter.
    Aggregate(AggregateCall),
    /// `GROUPING()` of the operands.
    Grouping,
    /// The operands are those of the function, the partition keys, and the sort keys.
    Window(Box<WindowCall>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

/// A function, and the types of its arguments in one call.
#[derive(Debug, Clone)]
pub(crate) struct Overload {
    pub(crate) function: &'static Function,
    pub(crate) types: Vec<Type>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct AggregateCall {
    pub(crate) reducer: AggregateImpl,
    pub(crate) is_distinct: bool,
    pub(crate) order: Vec<SortDirection>,
}

/// The implementation of an aggregate or a window function.
#[derive(Debug, Clone)]
pub(crate) enum AggregateImpl {
    Rowwise(&'static Aggregate),
    /// A DataFusion aggregate. These skip rows whose first argument is NULL.
    Native(Arc<AggregateUDF>),
    Window(Arc<WindowUDF>),
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct WindowCall {
    pub(crate) function: AggregateCall,
    pub(crate) partitions: usize,
    pub(crate) order: Vec<SortDirection>,
    pub(crate) frame: WindowFrame,
    pub(crate) ignores_nulls: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SortDirection {
    pub(crate) is_descending: bool,
    pub(crate) nulls_first: bool,
}

/// The sort keys of a subquery's rows, and the positions of the rows that have a NULL.
#[derive(Debug, Clone, Default)]
pub(crate) struct SubqueryRowSet {
    pub(crate) keys: HashSet<Vec<u8>>,
    pub(crate) with_nulls: Vec<usize>,
}

/// An `Arc` that is compared and hashed by pointer.
pub(crate) struct ByAddress<T>(pub(crate) Arc<T>);

/// Filled during execution, and ignored when expressions are compared.
#[derive(Debug, Clone, Default)]
pub(crate) struct Cache<T>(pub(crate) Arc<OnceLock<T>>);

/// Whether DataFusion compares, sorts and groups values of this type as PostgreSQL does. Others go through [`Kind::SortKey`].
pub(crate) fn compares_natively(of: Type) -> bool {
    values::is_canonical(of) || matches!(of, Type::Float4 | Type::Float8)
}

/// Whether a cast leaves the stored value unchanged.
pub(crate) fn is_noop_cast(from: Type, to: Type) -> bool {
    use Type::{Float4, Float8, Int2, Int4, Int8, Name, Text, Varchar};
    matches!(
        (from, to),
        (Int2, Int4 | Int8) | (Int4, Int8) | (Float4, Float8) | (Name | Varchar, Text)
    ) || (from.is_oid() && (to.is_oid() || to == Int8))
}

impl Scalar {
    pub(crate) fn new(of: Type, kind: Kind, operands: impl Into<Vec<Scalar>>) -> Self {
        let operands = operands.into();
        Scalar { of, kind, operands }
    }

    pub(crate) fn constant(of: Type, value: impl Into<Value>) -> Self {
        Scalar::new(of, Kind::Constant(value.into()), [])
    }

    pub(crate) fn null(of: Type) -> Self {
        Scalar::constant(of, Value::Null)
    }

    pub(crate) fn boolean(value: bool) -> Self {
        Scalar::constant(Type::Bool, value)
    }

    pub(crate) fn predicate(kind: Kind, operands: impl Into<Vec<Scalar>>) -> Self {
        Scalar::new(Type::Bool, kind, operands)
    }

    pub(crate) fn conjunction(conditions: impl IntoIterator<Item = Scalar>) -> Self {
        let mut conditions: Vec<_> = conditions.into_iter().flat_map(Scalar::conjuncts).collect();
        match conditions.len() {
            0 => Scalar::boolean(true),
            1 => conditions.remove(0),
            _ => Scalar::predicate(Kind::And, conditions),
        }
    }

    /// Flattens nested `AND`s into a list of conditions.
    pub(crate) fn conjuncts(self) -> Vec<Scalar> {
        match self.kind {
            Kind::And => self.operands.into_iter().flat_map(Scalar::conjuncts).collect(),
            Kind::Constant(Value::Bool(true)) => Vec::new(),
            _ => vec![self],
        }
    }

    /// Builds `CASE WHEN condition THEN self END`.
    pub(crate) fn null_unless(self, condition: Scalar) -> Self {
        match condition == Scalar::boolean(true) {
            true => self,
            false => Scalar::new(self.of, Kind::Case, [condition, self.clone(), Scalar::null(self.of)]),
        }
    }

    /// Returns an expression that DataFusion sorts in the order that PostgreSQL gives `self`.
    pub(crate) fn into_sort_key(self) -> Self {
        match compares_natively(self.of) {
            true => self,
            false if self.of == Type::Bpchar => Scalar::new(Type::Text, Kind::Cast(Vec::new()), [self]),
            false => Scalar::new(Type::Bytea, Kind::SortKey, [self]),
        }
    }

    pub(crate) fn as_constant(&self) -> Option<&Value> {
        match &self.kind {
            Kind::Constant(value) => Some(value),
            _ => None,
        }
    }

    pub(crate) fn visit<'s>(&'s self, each: &mut impl FnMut(&'s Scalar)) {
        each(self);
        self.operands.iter().for_each(|operand| operand.visit(each));
    }

    pub(crate) fn contains(&self, test: impl Fn(&Kind) -> bool + Copy) -> bool {
        test(&self.kind) || self.operands.iter().any(|operand| operand.contains(test))
    }

    pub(crate) fn columns(&self) -> BTreeSet<ColumnId> {
        let mut ids = BTreeSet::new();
        self.visit(&mut |part| {
            if let Kind::Column(id) = part.kind {
                ids.insert(id);
            }
        });
        ids
    }

    pub(crate) fn has_columns(&self) -> bool {
        self.contains(|kind| matches!(kind, Kind::Column(_)))
    }

    /// For `[NOT] LIKE` with a constant pattern without escapes, returns the pattern and whether it is negated.
    pub(crate) fn as_plain_like(&self) -> Option<(&str, bool)> {
        match (&self.kind, self.operands.get(1)?.as_constant()?) {
            (Kind::Function(call), Value::Text(pattern)) if matches!(call.function.name, "~~" | "!~~") => {
                (!pattern.contains('\\')).then_some((pattern, call.function.name == "!~~"))
            }
            _ => None,
        }
    }

    /// For a call of [`SORT_TEXT`], returns its argument.
    pub(crate) fn as_sort_text(&self) -> Option<&Scalar> {
        matches!(&self.kind, Kind::Function(call) if std::ptr::eq(call.function, &SORT_TEXT)).then(|| &self.operands[0])
    }

    /// Whether the expression is cheap, stable and defined for all values, so that it may be evaluated for any row.
    pub(crate) fn cannot_fail(&self) -> bool {
        let is_total = match (&self.kind, &self.operands[..]) {
            (Kind::Column(_) | Kind::Constant(_) | Kind::Compare(_) | Kind::NotDistinct | Kind::In(_), _) => true,
            (Kind::And | Kind::Or | Kind::Not | Kind::IsNull { .. } | Kind::Case | Kind::Coalesce, _) => true,
            (Kind::Cast(modifiers), [value]) if modifiers.is_empty() => {
                is_noop_cast(value.of, self.of)
                    || (value.of, self.of) == (Type::Bpchar, Type::Text)
                    || (value.of.is_integer() && matches!(self.of, Type::Numeric | Type::Float8))
            }
            _ => self.as_plain_like().is_some() || self.as_sort_text().is_some(),
        };
        is_total && self.operands.iter().all(Scalar::cannot_fail)
    }

    pub(crate) fn has_correlated_subquery(&self) -> bool {
        self.contains(|kind| matches!(kind, Kind::Subquery(subquery) if !subquery.parameters.is_empty()))
    }

    pub(crate) fn is_volatile(&self) -> bool {
        self.contains(|kind| match kind {
            Kind::Function(call) => call.function.is_volatile,
            Kind::Subquery(subquery) => subquery.is_volatile && !subquery.parameters.is_empty(),
            _ => false,
        })
    }
}

impl Kind {
    pub(crate) fn is_aggregate(&self) -> bool {
        matches!(self, Kind::Aggregate(_) | Kind::Grouping)
    }

    pub(crate) fn is_window(&self) -> bool {
        matches!(self, Kind::Window(_))
    }

    pub(crate) fn returns_set(&self) -> bool {
        matches!(self, Kind::Function(call) if call.function.returns_set)
    }
}

impl Comparison {
    pub(crate) fn from_symbol(symbol: &str) -> Option<Self> {
        Some(match symbol {
            "=" => Comparison::Equal,
            "<>" | "!=" => Comparison::NotEqual,
            "<" => Comparison::Less,
            "<=" => Comparison::LessOrEqual,
            ">" => Comparison::Greater,
            ">=" => Comparison::GreaterOrEqual,
            _ => return None,
        })
    }

    pub(crate) fn holds(self, order: Ordering) -> bool {
        match self {
            Comparison::Equal => order.is_eq(),
            Comparison::NotEqual => order.is_ne(),
            Comparison::Less => order.is_lt(),
            Comparison::LessOrEqual => order.is_le(),
            Comparison::Greater => order.is_gt(),
            Comparison::GreaterOrEqual => order.is_ge(),
        }
    }
}

impl PartialEq for Overload {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self.function, other.function)
    }
}

impl AggregateImpl {
    pub(crate) fn name(&self) -> &str {
        match self {
            AggregateImpl::Rowwise(aggregate) => aggregate.name,
            AggregateImpl::Native(aggregate) => aggregate.name(),
            AggregateImpl::Window(function) => function.name(),
        }
    }
}

/// Comparing names is enough, because the operands determine the overload.
impl PartialEq for AggregateImpl {
    fn eq(&self, other: &Self) -> bool {
        self.name() == other.name()
    }
}

impl<T> PartialEq for Cache<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Clone for ByAddress<T> {
    fn clone(&self) -> Self {
        ByAddress(self.0.clone())
    }
}

impl<T> Deref for ByAddress<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> PartialEq for ByAddress<T> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl<T> Eq for ByAddress<T> {}

impl<T> std::hash::Hash for ByAddress<T> {
    fn hash<H: std::hash::Hasher>(&self, hasher: &mut H) {
        Arc::as_ptr(&self.0).hash(hasher);
    }
}

impl<T> fmt::Debug for ByAddress<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(std::any::type_name::<T>())
    }
}
