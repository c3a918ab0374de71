//! Finds defects for which Confluent's registry rejects a new schema. The parser accepts them, because stored schemas
//! may have them.

use std::collections::HashMap;

use super::canonical::{Document, array_member};
use super::{Field, Type, TypeIndex, is_primitive};
use crate::WorkBudget;
use crate::json_tree::{Style, Tree};
use crate::schema::SchemaFlaws;
use crate::validation_error::{Result, checked_next_depth, truncate_for_error};

impl Document<'_> {
    pub(super) fn find_flaws(&self) -> SchemaFlaws {
        let (mut flaws, budget) = (SchemaFlaws::default(), &mut WorkBudget::for_bytes(0));
        for (id, ty) in self.avro.types.iter().enumerate().skip(self.first_local) {
            let Some(name) = ty.name() else { continue };
            let mut names: Vec<_> = name.full.split('.').collect();
            match ty {
                _ if is_primitive(&name.full) => {
                    flaws.fatal = Some(format!("a type cannot be named after the primitive '{}'", name.full));
                }
                Type::Fixed(_, size, _) if i32::try_from(*size).is_err() => {
                    flaws.fatal = Some(format!("the size of '{}' exceeds {}", name.full, i32::MAX));
                }
                Type::Enum { symbols, .. } => names.extend(symbols.iter().map(String::as_str)),
                Type::Record(_, fields) => {
                    for (field, json) in fields.iter().zip(self.fields(id)) {
                        names.push(&field.name);
                        self.check_field(field, json, &mut flaws, budget);
                    }
                }
                _ => {}
            }
            if let Some(invalid) = names.into_iter().find(|name| !is_strict_name(name)) {
                let rule = "use ASCII letters, digits and '_', not starting with a digit";
                flaws.name = Some(format!("invalid name '{invalid}' in '{}': {rule}", name.full));
            }
        }
        flaws
    }

    fn fields(&self, record: TypeIndex) -> &[Tree] {
        self.objects
            .get(&record)
            .map_or(&[], |json| array_member(json, "fields"))
    }

    fn check_field(&self, field: &Field, json: &Tree, flaws: &mut SchemaFlaws, budget: &mut WorkBudget) {
        let is_order = |order: &str| ["ascending", "descending", "ignore"].contains(&&*order.to_lowercase());
        if json.get("order").is_some_and(|it| !it.text().is_some_and(is_order)) {
            flaws.fatal = Some(format!(
                "field {}: 'order' must be ascending, descending or ignore",
                field.name
            ));
        }
        let Some(default) = json.get("default") else { return };
        let ty = &self.avro.types[field.ty];
        let is_number = |text: &str| {
            ["NaN", "Infinity", "-Infinity"].contains(&text) || text.trim().parse().is_ok_and(f64::is_finite)
        };
        let (flaw, is_valid) = match (ty, default) {
            (Type::Float | Type::Double, Tree::Text(text)) => (&mut flaws.fatal, Ok(is_number(text))),
            _ => (&mut flaws.default, self.is_valid_value(field.ty, default, budget, 0)),
        };
        if is_valid != Ok(true) {
            let (sort_keys, fraction) = (false, str::to_owned);
            let shown = default.to_json(Style { sort_keys, fraction });
            let (name, shown) = (&field.name, truncate_for_error(&shown));
            flaw.get_or_insert_with(|| {
                format!(
                    "invalid default for field {name}: {shown} is not a valid {}",
                    ty.type_name()
                )
            });
        }
    }

    fn is_valid_value(&self, ty: TypeIndex, value: &Tree, budget: &mut WorkBudget, depth: usize) -> Result<bool> {
        budget.spend(1 + value.members().len() as u64)?;
        budget.spend(self.fields(ty).iter().map(|it| it.members().len() as u64).sum())?;
        let depth = checked_next_depth(depth)?;
        let mut any_is = |wanted: bool, each: &mut dyn Iterator<Item = (TypeIndex, &Tree)>| {
            let mut each = each.map(|(ty, value)| self.is_valid_value(ty, value, budget, depth));
            each.find(|found| *found != Ok(!wanted)).unwrap_or(Ok(!wanted))
        };
        Ok(match (&self.avro.types[ty], value) {
            (Type::Null, Tree::Literal(word)) => word == "null",
            (Type::Boolean, Tree::Literal(word)) => word.parse::<bool>().is_ok(),
            (Type::Int(_), Tree::Literal(word)) => word.parse::<i32>().is_ok(),
            (Type::Long(_), Tree::Literal(word)) => word.parse::<i64>().is_ok(),
            (Type::Float | Type::Double, Tree::Literal(word)) => word.parse::<f64>().is_ok(),
            (Type::Bytes(_) | Type::String | Type::Fixed(..) | Type::Enum { .. }, Tree::Text(_)) => true,
            (Type::Union(branches), _) => any_is(true, &mut branches.iter().map(|it| (*it, value)))?,
            (Type::Array(ty), Tree::List(elements)) => any_is(false, &mut elements.iter().map(|it| (*ty, it)))?,
            (Type::Map(ty), Tree::Object(members)) => any_is(false, &mut members.iter().map(|it| (*ty, &it.1)))?,
            (Type::Record(_, fields), Tree::Object(members)) => {
                let given: HashMap<_, _> = members.iter().map(|(name, value)| (name, value)).collect();
                // An empty literal stands for a field with neither a value nor a default, so that the field fails
                // validation.
                let missing = Tree::Literal(String::new());
                let mut each = fields.iter().zip(self.fields(ty)).map(|(field, json)| {
                    let value = given.get(&field.name).copied().or(json.get("default"));
                    (field.ty, value.unwrap_or(&missing))
                });
                any_is(false, &mut each)?
            }
            _ => false,
        })
    }
}

fn is_strict_name(name: &str) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit())
        && name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_')
}
