//! Finds what Confluent's registry refuses in a new schema. Parsing accepts all of it, because stored schemas may have it.

use std::collections::HashMap;

use super::canonical::{Document, list};
use super::{Field, Id, Type, is_primitive};
use crate::WorkBudget;
use crate::json_tree::{Style, Tree};
use crate::schema::Flaws;
use crate::validation_error::{Result, clipped, deeper};

impl Document<'_> {
    pub(super) fn flaws(&self) -> Flaws {
        let (mut flaws, budget) = (Flaws::default(), &mut WorkBudget::for_bytes(0));
        for (id, of) in self.avro.types.iter().enumerate().skip(self.first) {
            let Some(name) = of.name() else { continue };
            let mut names: Vec<_> = name.full.split('.').collect();
            match of {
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
                        self.field(field, json, &mut flaws, budget);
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

    fn fields(&self, record: Id) -> &[Tree] {
        self.objects.get(&record).map_or(&[], |json| list(json, "fields"))
    }

    fn field(&self, field: &Field, json: &Tree, flaws: &mut Flaws, budget: &mut WorkBudget) {
        let is_order = |order: &str| ["ascending", "descending", "ignore"].contains(&&*order.to_lowercase());
        if json.get("order").is_some_and(|it| !it.text().is_some_and(is_order)) {
            flaws.fatal = Some(format!(
                "field {}: 'order' must be ascending, descending or ignore",
                field.name
            ));
        }
        let Some(default) = json.get("default") else { return };
        let of = &self.avro.types[field.of];
        let is_number = |text: &str| {
            ["NaN", "Infinity", "-Infinity"].contains(&text) || text.trim().parse().is_ok_and(f64::is_finite)
        };
        let (flaw, is_valid) = match (of, default) {
            (Type::Float | Type::Double, Tree::Text(text)) => (&mut flaws.fatal, Ok(is_number(text))),
            _ => (&mut flaws.default, self.is_value(field.of, default, budget, 0)),
        };
        if is_valid != Ok(true) {
            let (sorts, fraction) = (false, str::to_owned);
            let shown = default.written(Style { sorts, fraction });
            let (name, shown) = (&field.name, clipped(&shown));
            flaw.get_or_insert_with(|| {
                format!("invalid default for field {name}: {shown} is not a valid {}", of.word())
            });
        }
    }

    fn is_value(&self, of: Id, value: &Tree, budget: &mut WorkBudget, depth: usize) -> Result<bool> {
        budget.spend(1 + value.members().len() as u64)?;
        budget.spend(self.fields(of).iter().map(|it| it.members().len() as u64).sum())?;
        let depth = deeper(depth)?;
        let mut any_is = |wanted: bool, each: &mut dyn Iterator<Item = (Id, &Tree)>| {
            let mut each = each.map(|(of, value)| self.is_value(of, value, budget, depth));
            each.find(|found| *found != Ok(!wanted)).unwrap_or(Ok(!wanted))
        };
        Ok(match (&self.avro.types[of], value) {
            (Type::Null, Tree::Literal(word)) => word == "null",
            (Type::Boolean, Tree::Literal(word)) => word.parse::<bool>().is_ok(),
            (Type::Int(_), Tree::Literal(word)) => word.parse::<i32>().is_ok(),
            (Type::Long(_), Tree::Literal(word)) => word.parse::<i64>().is_ok(),
            (Type::Float | Type::Double, Tree::Literal(word)) => word.parse::<f64>().is_ok(),
            (Type::Bytes(_) | Type::String | Type::Fixed(..) | Type::Enum { .. }, Tree::Text(_)) => true,
            (Type::Union(branches), _) => any_is(true, &mut branches.iter().map(|it| (*it, value)))?,
            (Type::Array(of), Tree::List(elements)) => any_is(false, &mut elements.iter().map(|it| (*of, it)))?,
            (Type::Map(of), Tree::Object(members)) => any_is(false, &mut members.iter().map(|it| (*of, &it.1)))?,
            (Type::Record(_, fields), Tree::Object(members)) => {
                let given: HashMap<_, _> = members.iter().map(|(name, value)| (name, value)).collect();
                // A field with no value and no default fails as an invalid literal.
                let missing = Tree::Literal(String::new());
                let mut each = fields.iter().zip(self.fields(of)).map(|(field, json)| {
                    let value = given.get(&field.name).copied().or(json.get("default"));
                    (field.of, value.unwrap_or(&missing))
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
