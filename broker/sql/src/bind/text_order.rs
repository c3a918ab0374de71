//! Orders the `text` that stands for something else: undeclared times, and fields with values of several types.
//!
//! Invariant: such text is never ordered by its bytes, unless the query casts it to `text`.

use values::Type;

use super::{Binder, invalid};
use crate::Result;
use crate::execute::SORT_TEXT;
use crate::read::TextOrder;
use crate::tree::{Kind, Mode, Overload, Scalar};

impl<'a> Binder<'a> {
    /// The order of the column from which an expression takes its value.
    pub(super) fn text_order(&self, scalar: &Scalar) -> &'a TextOrder {
        match &scalar.kind {
            _ if scalar.of != Type::Text => &TextOrder::Bytes,
            Kind::Column(id) => self.text_orders.get(id).copied().unwrap_or(&TextOrder::Bytes),
            Kind::Aggregate(call) if call.reducer.name() != "string_agg" => self.text_order(&scalar.operands[0]),
            Kind::Window(call) if call.function.reducer.name() != "string_agg" => self.text_order(&scalar.operands[0]),
            Kind::Case | Kind::Coalesce | Kind::Extreme(_) | Kind::Let => self.common_text_order(&scalar.operands),
            Kind::Subquery(subquery) if subquery.mode == Mode::Scalar => {
                self.text_order(&subquery.relation.columns[0].to_scalar())
            }
            _ => &TextOrder::Bytes,
        }
    }

    /// The order that applies if these values meet.
    pub(super) fn common_text_order<'s>(&self, scalars: impl IntoIterator<Item = &'s Scalar>) -> &'a TextOrder {
        let orders = scalars.into_iter().map(|it| self.text_order(it));
        orders.max().unwrap_or(&TextOrder::Bytes)
    }

    /// Whether these values need [`SORT_TEXT`] to be compared. Fails if they cannot be.
    pub(super) fn has_instants<'s>(
        &self,
        scalars: impl IntoIterator<Item = &'s Scalar>,
        is_equality: bool,
    ) -> Result<bool> {
        match self.common_text_order(scalars) {
            TextOrder::Bytes | TextOrder::Strings => Ok(false),
            TextOrder::Instants => Ok(true),
            TextOrder::Mixed(_) if is_equality => Ok(false),
            TextOrder::Mixed(message) | TextOrder::Unfit(message) => Err(invalid("42804", message)),
        }
    }

    /// For an operation that can only order text by its bytes.
    pub(super) fn reject_instants<'s>(
        &self,
        scalars: impl IntoIterator<Item = &'s Scalar>,
        operation: &str,
    ) -> Result<()> {
        match self.has_instants(scalars, false)? {
            true => Err(invalid(
                "42804",
                format!("{operation} would compare times as text: cast them to timestamptz"),
            )),
            false => Ok(()),
        }
    }

    /// Prepares the operands of a comparison, which have one type.
    pub(super) fn comparable_pair(&mut self, pair: [Scalar; 2], is_equality: bool) -> Result<[Scalar; 2]> {
        // A column of dates has no times, but its bound can be one.
        let is_bound = !is_equality && *self.common_text_order(&pair) == TextOrder::Strings;
        if !self.has_instants(&pair, is_equality)? && !is_bound {
            return Ok(pair);
        }
        Ok(pair.map(|side| match is_bound && side.has_columns() {
            true => side,
            false => self.sort_text(side),
        }))
    }

    /// Prepares the keys of a sort.
    pub(super) fn ordered_keys(&mut self, keys: Vec<Scalar>) -> Result<Vec<Scalar>> {
        let ordered = |key: Scalar| match self.has_instants([&key], false)? {
            true => Ok(self.sort_text(key)),
            false => Ok(key),
        };
        keys.into_iter().map(ordered).collect()
    }

    fn sort_text(&mut self, text: Scalar) -> Scalar {
        let overload = Overload {
            function: &SORT_TEXT,
            types: vec![Type::Text],
        };
        self.build_and_fold(Type::Text, Kind::Function(overload), [text])
    }
}
