//! Binds a topic in `FROM`, and tracks its columns through the query for warnings, keys and declared types.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast::TableAlias;

use super::from::{FromItem, aliased_scope};
use super::scope::NamedColumn;
use super::{Binder, TableName};
use crate::read::{self, FieldType, HiddenField, RecordPart, TopicTable};
use crate::tree::{Column, ColumnId, Kind, Op, Relation, Scalar};
use crate::{Result, catalog};

/// A column of a topic.
#[derive(Clone, Copy)]
pub(super) struct Origin<'a> {
    name: &'a TableName,
    table: &'a TopicTable,
    index: usize,
    /// The id of the scan's first column. The others follow it.
    first_id: ColumnId,
}

impl Origin<'_> {
    /// Whether this is a declared column with the name of a built-in one that holds JSON, which the query may mean instead.
    pub(super) fn hides_builtin_json(self) -> bool {
        let column = &self.table.columns[self.index];
        let has_name = column.name == "value" || (column.name == "headers" && !self.table.topic.is_table);
        has_name && column.declared_type().is_some() && !self.table.fields.is_strict()
    }

    /// Whether this is an array or object of the registry, read as JSON text.
    pub(super) fn is_registered_json(self) -> bool {
        let (column, declared) = (&self.table.columns[self.index], &self.table.fields.declared);
        self.table.fields.is_from_registry
            && declared.is_some()
            && matches!(column.field(), Some((_, FieldType::Inferred(read::Kind::Nested))))
    }
}

impl<'a> Binder<'a> {
    pub(super) fn bind_topic(
        &mut self,
        name: &'a TableName,
        table: &'a TopicTable,
        alias: Option<&TableAlias>,
    ) -> Result<FromItem> {
        let scanned: Vec<_> = table.columns.iter().map(|it| self.new_column(it.sql_type())).collect();
        let (mut visible, mut hidden, first_id) = (Vec::new(), Vec::new(), scanned[0].id);
        for (index, (column, scanned)) in table.columns.iter().zip(&scanned).enumerate() {
            self.origins.insert(
                scanned.id,
                Origin {
                    name,
                    table,
                    index,
                    first_id,
                },
            );
            self.text_orders.insert(scanned.id, &column.order);
            let named = |name: &String| NamedColumn {
                name: name.clone(),
                value: scanned.to_scalar(),
            };
            hidden.extend(column.alias.as_ref().map(named));
            if column.is_hidden { &mut hidden } else { &mut visible }.push(named(&column.name));
        }
        self.trace.needs_all_fields |= alias.is_some_and(|alias| !alias.columns.is_empty());
        let mut scope = aliased_scope(visible, name.name.clone(), alias)?;
        scope.ranges[0].hidden = hidden;
        Ok((
            Relation::new(Op::Scan(Arc::new(table.clone())), [], Vec::new(), scanned),
            scope,
        ))
    }

    pub(super) fn origin(&self, scalar: &Scalar) -> Option<Origin<'a>> {
        match scalar.kind {
            Kind::Column(id) => self.origins.get(&id).copied(),
            _ => None,
        }
    }

    /// If `scalar` is a column of a topic, reports its warning.
    pub(super) fn note_use(&mut self, scalar: &Scalar) {
        let column = self.origin(scalar).map(|it| &it.table.columns[it.index]);
        self.warnings.extend(column.and_then(|it| it.warning.as_deref()));
    }

    /// Records that the query has named a column, and whether a field has that name too.
    pub(super) fn note_name(&mut self, named: &NamedColumn) {
        let Some(origin) = self.origin(&named.value) else {
            return;
        };
        let column = &origin.table.columns[origin.index];
        self.references.push(origin);
        self.note_use(&named.value);
        // A sample shows whether a field has the name of a built-in column. The scan checks the other rows.
        match column.part {
            RecordPart::Field(..) => {}
            _ if named.name.starts_with('_') => {}
            RecordPart::Key => self.trace.names_key = true,
            _ => self.trace.needs_all_fields = true,
        }
        if named.value.kind == Kind::Column(origin.first_id + origin.index)
            && column.alias.as_ref() == Some(&named.name)
        {
            self.ambiguous.extend(&column.hidden_field);
        }
    }

    /// A JSON operator can only mean the built-in column, unless the field of that name is JSON too.
    pub(super) fn note_json_operand(&mut self, scalar: &Scalar) {
        let field = self
            .origin(scalar)
            .and_then(|it| it.table.columns[it.index].hidden_field.as_ref());
        let is_operand = |last: &mut &HiddenField| field.is_some_and(|it| std::ptr::eq(it, *last) && !it.may_be_json);
        self.ambiguous.pop_if(is_operand);
    }

    /// Blames the columns that were referenced after the first `start` references, unless an inner expression has failed already.
    pub(super) fn note_failure(&mut self, start: usize) {
        if self.trace.suspects.is_empty() {
            self.trace.suspects = self.references[start..]
                .iter()
                .map(|it| (it.name.clone(), it.index))
                .collect();
        }
    }

    /// Whether `id` is a column of a table that has a key whose columns all satisfy `is_grouped`.
    pub(super) fn has_grouped_key(&self, id: ColumnId, is_grouped: impl Fn(ColumnId) -> bool) -> bool {
        let scanned = self.origins.get(&id).filter(|it| it.first_id + it.index == id);
        scanned.is_some_and(|it| {
            it.table
                .unique_keys()
                .any(|key| key.iter().all(|at| is_grouped(it.first_id + at)))
        })
    }

    pub(super) fn describe_type(&self, column: Column) -> Result<String> {
        let Some(column) = self.origins.get(&column.id).map(|it| &it.table.columns[it.index]) else {
            return Ok(column.of.to_string());
        };
        let constraint = match column.key_position {
            Some(_) => " primary key",
            None if column.is_not_null => " not null",
            None => "",
        };
        Ok(catalog::declared_type_name(column)? + constraint)
    }
}
