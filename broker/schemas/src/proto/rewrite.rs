//! Rewrites a syntax tree into the forms that Confluent's registry stores and serves.

use std::collections::{BTreeMap, HashSet};

use prost_reflect::DescriptorPool;

use super::canonical::{elements, group_by_key};
use super::syntax::{Element, Kind, OptionAssignment, Range, Value, parse_integer};

/// Moves `default` and `json_name` after the other options of a field, and drops weak imports.
pub(super) fn canonicalize(file: &mut Element) {
    file.children.retain(|it| it.label != "weak");
    let position = |it: &OptionAssignment| {
        ["default", "json_name"]
            .iter()
            .position(|name| !it.is_custom && it.name == *name)
    };
    file.walk(&mut |element| element.options.sort_by_key(position));
}

/// For `format=ignore_extensions`: removes extensions, and custom options other than Confluent's.
pub(super) fn remove_extensions(file: &mut Element) {
    file.walk(&mut |element| {
        element
            .children
            .retain(|it| !matches!(it.kind, Kind::Extend | Kind::Extensions));
        element.options.retain(|it| !is_third_party_option(it));
    });
}

/// Whether an option is custom, and not Confluent's.
pub(super) fn is_third_party_option(option: &OptionAssignment) -> bool {
    option.is_custom && !option.name.trim_start_matches('.').starts_with("confluent.")
}

/// Adjusts a file that was printed from a descriptor. Unlike Confluent's registry, keeps the `map<K, V>` syntax,
/// because the Go client rejects explicit entry messages.
pub(super) fn adjust_printed_descriptor(file: &mut Element) {
    file.walk(&mut |element| {
        element.ranges.iter_mut().for_each(collapse_singleton_range);
        for option in &mut element.options {
            option.name = option.name.trim_start_matches('.').to_owned();
        }
    });
}

/// Qualifies names, merges options, and sorts everything whose order has no meaning. `pool` has the compiled file.
pub(super) fn normalize(file: &mut Element, pool: &DescriptorPool) {
    let (scope, mut imports) = (package_scope(file), HashSet::new());
    file.children.retain(|it| match it.kind {
        Kind::Syntax => it.name == "proto3",
        Kind::Import => imports.insert((it.label.clone(), it.name.clone())),
        _ => true,
    });
    normalize_element(file, &scope, pool);
}

fn normalize_element(it: &mut Element, scope: &str, pool: &DescriptorPool) {
    let is_type = |name: &str| pool.get_message_by_name(name).is_some() || pool.get_enum_by_name(name).is_some();
    for name in &mut it.types {
        *name = resolve(name, scope, is_type).unwrap_or_else(|| name.clone());
    }
    let of = it
        .types
        .first()
        .and_then(|name| pool.get_message_by_name(&descriptor_pool_name(name)));
    if let Some(entry) = of.filter(|of| it.kind == Kind::Field && of.is_map_entry()) {
        let fields = [entry.map_entry_key_field(), entry.map_entry_value_field()];
        it.types = fields.map(|field| super::print::type_name(&field.kind())).into();
        it.label.clear();
    }
    it.options = merge_options(std::mem::take(&mut it.options), scope, pool);
    let mut extends = BTreeMap::<_, usize>::new();
    for mut child in std::mem::take(&mut it.children) {
        let inner = child_scope(scope, &child);
        normalize_element(&mut child, &inner, pool);
        match child.kind {
            Kind::Message
                if pool
                    .get_message_by_name(&descriptor_pool_name(&inner))
                    .is_some_and(|it| it.is_map_entry()) => {}
            Kind::Reserved | Kind::Extensions if child.options.is_empty() => {
                for mut range in std::mem::take(&mut child.ranges) {
                    collapse_singleton_range(&mut range);
                    let ranges = vec![range];
                    it.children.push(Element {
                        ranges,
                        ..child.clone()
                    });
                }
            }
            Kind::Extend => match *extends.entry(child.types.clone()).or_insert(it.children.len()) {
                first if first < it.children.len() => it.children[first].children.append(&mut child.children),
                _ => it.children.push(child),
            },
            _ => it.children.push(child),
        }
    }
    for first in extends.into_values() {
        it.children[first].children.sort_by_key(|field| field.number);
    }
    it.children.sort_by_cached_key(|child| {
        let number = child
            .children
            .first()
            .filter(|_| child.kind == Kind::Oneof)
            .unwrap_or(child)
            .number;
        let name = matches!(child.kind, Kind::Import | Kind::Constant).then(|| child.name.clone());
        (child.kind, number, name, child.ranges.clone())
    });
}

/// Sorts options by name, and joins the parts of each known custom option into one value.
fn merge_options(mut options: Vec<OptionAssignment>, scope: &str, pool: &DescriptorPool) -> Vec<OptionAssignment> {
    for option in options.iter_mut().filter(|it| it.is_custom) {
        let Some(name) = resolve(&option.name, scope, |name| pool.get_extension_by_name(name).is_some()) else {
            continue;
        };
        option.name = name[1..].to_owned();
        while let Some(part) = option.path.pop() {
            let inner = std::mem::replace(&mut option.value, Value::List(Vec::new()));
            option.value = Value::Map(vec![(part.replace('(', "[").replace(')', "]"), inner)]);
        }
    }
    options.sort_by(|one, other| one.name.cmp(&other.name));
    let extension = |option: &OptionAssignment| pool.get_extension_by_name(&descriptor_pool_name(&option.name));
    options.dedup_by(|next, first| {
        let joins = next.name == first.name && extension(first).is_some_and(|it| !it.is_list());
        match (&mut first.value, &mut next.value) {
            (Value::Map(entries), Value::Map(more)) if joins => entries.append(more),
            _ => return false,
        }
        true
    });
    for option in &mut options {
        let of = extension(option).map(|it| it.kind());
        option.value = normalize_value(&option.value, of.as_ref());
    }
    options
}

fn normalize_value(value: &Value, kind: Option<&prost_reflect::Kind>) -> Value {
    match value {
        Value::Word(word) => {
            let is_fraction = word.contains(['.', 'e', 'E']) && !word.starts_with(char::is_alphabetic);
            let fraction = word.parse::<f64>().ok().filter(|it| is_fraction && it.abs() < 1e15);
            let number = parse_integer(word)
                .map(|it| it.to_string())
                .or(fraction.map(|it| it.to_string()));
            Value::Word(number.unwrap_or_else(|| word.clone()))
        }
        Value::Text(_) => value.clone(),
        Value::List(elements) => Value::List(elements.iter().map(|it| normalize_value(it, kind)).collect()),
        Value::Map(entries) => {
            let mut entries = group_by_key(entries);
            entries.sort_by_key(|(key, _)| *key);
            let each = entries.into_iter().filter_map(|(key, values)| {
                let field = kind.and_then(|kind| kind.as_message()?.get_field_by_name(key));
                let is_single = field.as_ref().is_some_and(|it| !it.is_list() && !it.is_map());
                let mut values: Vec<_> = values.into_iter().flat_map(elements).cloned().collect();
                values.dedup_by(|next, first| match (first, next) {
                    (Value::Map(entries), Value::Map(more)) if is_single => {
                        entries.append(more);
                        true
                    }
                    _ => false,
                });
                let value = if values.len() > 1 {
                    Value::List(values)
                } else {
                    values.pop()?
                };
                Some((
                    key.to_owned(),
                    normalize_value(&value, field.map(|it| it.kind()).as_ref()),
                ))
            });
            Value::Map(each.collect())
        }
    }
}

/// Writes `7 to 7` as `7`.
fn collapse_singleton_range(range: &mut Range) {
    if let Range::Numbers(start, end) = range {
        end.take_if(|end| end == start);
    }
}

/// Resolves `name` in the innermost scope that defines it. Returns the full name with a leading dot.
fn resolve(name: &str, scope: &str, exists: impl Fn(&str) -> bool) -> Option<String> {
    let scopes = std::iter::successors(Some(scope), |scope| Some(scope.rsplit_once('.')?.0));
    match name.starts_with('.') {
        true => Some(name.to_owned()).filter(|name| exists(&descriptor_pool_name(name))),
        false => scopes
            .map(|scope| format!("{scope}.{name}"))
            .find(|name| exists(&descriptor_pool_name(name))),
    }
}

/// Converts a full name to its form in the descriptor pool.
fn descriptor_pool_name(name: &str) -> String {
    name.trim_start_matches('.').replace('-', "_")
}

/// The scope of a file: empty, or its package with a leading dot.
fn package_scope(file: &Element) -> String {
    let package = file.children.iter().find(|it| it.kind == Kind::Package);
    package.map(|it| format!(".{}", it.name)).unwrap_or_default()
}

fn child_scope(scope: &str, child: &Element) -> String {
    match child.kind {
        Kind::Message | Kind::Group => format!("{scope}.{}", child.name),
        _ => scope.to_owned(),
    }
}
