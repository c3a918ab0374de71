//! Prints a syntax tree in the layout of Confluent's registry, which is also what its Java client sends.

use std::collections::HashMap;

use super::syntax::{Element, Kind, OptionAssignment, Range, Value};

const MAX_FIELD_NUMBER: i64 = (1 << 29) - 1;

/// Prints statements grouped by kind. Within a kind they keep their order: payloads identify messages by position.
pub(super) fn format_file(file: &Element) -> String {
    format_body(file, true)
}

/// Prints statements in source order, so that map entry types keep their indexes among nested messages.
pub(super) fn format_in_source_order(file: &Element) -> String {
    format_body(file, false)
}

fn format_body(block: &Element, groups: bool) -> String {
    let options = block
        .options
        .iter()
        .map(|it| (Kind::Option, format!("option {};\n", format_option(it))));
    let mut children: Vec<_> = block.children.iter().collect();
    if groups {
        children.sort_by_key(|child| child.kind == Kind::Import && child.label == "public");
    }
    let children = children.into_iter().map(|it| (it.kind, format_element(it, groups)));
    let mut statements: Vec<_> = children.chain(options).collect();
    if groups {
        let is_late = |kind| block.kind == Kind::File && kind == Kind::Extend;
        statements.sort_by_key(|(kind, _)| (if is_late(*kind) { Kind::Enum } else { *kind }, is_late(*kind)));
    }
    // Sections are separated by an empty line.
    let section = |kind| match kind {
        _ if block.kind == Kind::Enum => Kind::Constant,
        Kind::Syntax | Kind::Package => Kind::File,
        Kind::Enum => Kind::Message,
        other => other,
    };
    let (mut out, mut current) = (String::new(), Kind::File);
    for (kind, text) in statements {
        if std::mem::replace(&mut current, section(kind)) != current {
            out.push('\n');
        }
        out += &if block.kind == Kind::File {
            text
        } else {
            indented(&text)
        };
    }
    out
}

fn format_element(it: &Element, groups: bool) -> String {
    let Element { name, number, .. } = it;
    let label = if it.label.is_empty() {
        String::new()
    } else {
        format!("{} ", it.label)
    };
    let block = |head: String| format!("{head} {{{}}}\n", format_body(it, groups));
    let ranges = || it.ranges.iter().map(format_range).collect::<Vec<_>>().join(", ");
    let types = it.types.join(", ");
    match it.kind {
        Kind::Syntax => format!("syntax = {};\n", quoted(name.as_bytes())),
        Kind::Package => format!("package {name};\n"),
        Kind::Import => format!("import {label}{};\n", quoted(name.as_bytes())),
        Kind::Reserved => format!("reserved {};\n", ranges()),
        Kind::Extensions => format!("extensions {}{};\n", ranges(), bracketed_options(it)),
        Kind::Field if it.types.len() == 2 => {
            format!("{label}map<{types}> {name} = {number}{};\n", bracketed_options(it))
        }
        Kind::Field => format!("{label}{types} {name} = {number}{};\n", bracketed_options(it)),
        Kind::Constant => format!("{name} = {number}{};\n", bracketed_options(it)),
        Kind::Group => block(format!("{label}group {name} = {number}")),
        Kind::Oneof => block(format!("oneof {name}")),
        Kind::Extend => block(format!("extend {types}")),
        Kind::Message => block(format!("message {name}")),
        Kind::Enum => block(format!("enum {name}")),
        Kind::Service => block(format!("service {name}")),
        Kind::Rpc => {
            let side = |side: usize| format!("({}{})", if it.streams[side] { "stream " } else { "" }, it.types[side]);
            let head = format!("rpc {name} {} returns {}", side(0), side(1));
            format!(
                "{};\n",
                if it.options.is_empty() { head } else { block(head) }.trim_end()
            )
        }
        Kind::File | Kind::Option => unreachable!("the parser makes no such child"),
    }
}

fn format_range(range: &Range) -> String {
    match range {
        Range::Numbers(start, None) => start.to_string(),
        Range::Numbers(start, Some(MAX_FIELD_NUMBER | i64::MAX)) => format!("{start} to max"),
        Range::Numbers(start, Some(end)) => format!("{start} to {end}"),
        Range::Name(name) => quoted(name),
    }
}

fn bracketed_options(of: &Element) -> String {
    match of.options.as_slice() {
        [] => String::new(),
        [only] => format!(" [{}]", format_option(only)),
        several => format!(" [{}]", format_indented_list(several.iter().map(format_option))),
    }
}

fn format_option(it: &OptionAssignment) -> String {
    let name = if it.is_custom {
        format!("({})", it.name)
    } else {
        it.name.clone()
    };
    let path: String = it.path.iter().flat_map(|part| [".", part]).collect();
    format!("{name}{path} = {}", format_value(&it.value))
}

fn format_value(it: &Value) -> String {
    match it {
        Value::Word(word) => word.clone(),
        Value::Text(bytes) => quoted(bytes),
        Value::List(elements) => format!("[{}]", format_indented_list(elements.iter().map(format_value))),
        Value::Map(entries) => {
            let each = group_by_key(entries)
                .into_iter()
                .map(|(key, values)| match values.as_slice() {
                    [only] => format!("{key}: {}", format_value(only)),
                    _ => format!(
                        "{key}: [{}]",
                        format_indented_list(values.into_iter().flat_map(elements).map(format_value))
                    ),
                });
            format!("{{{}}}", format_indented_list(each))
        }
    }
}

/// The values of each key, in the order in which the keys first appear.
pub(super) fn group_by_key(entries: &[(String, Value)]) -> Vec<(&str, Vec<&Value>)> {
    let (mut all, mut positions) = (Vec::<(&str, Vec<_>)>::new(), HashMap::new());
    for (key, value) in entries {
        let position = *positions.entry(key).or_insert_with(|| {
            all.push((key, Vec::new()));
            all.len() - 1
        });
        all[position].1.push(value);
    }
    all
}

/// Returns a list's elements, or any other value as a one-element slice.
pub(super) fn elements(value: &Value) -> &[Value] {
    match value {
        Value::List(elements) => elements,
        other => std::slice::from_ref(other),
    }
}

fn format_indented_list(items: impl Iterator<Item = String>) -> String {
    format!("\n{}", indented(&items.collect::<Vec<_>>().join(",\n")))
}

fn indented(text: &str) -> String {
    text.lines().flat_map(|line| ["  ", line, "\n"]).collect()
}

fn quoted(bytes: &[u8]) -> String {
    let Some(text) = str::from_utf8(bytes).ok().filter(|text| !text.contains('\0')) else {
        return super::options::quoted(bytes);
    };
    let mut out = String::from('"');
    for next in text.chars() {
        match "\x07\x08\x0c\n\r\t\x0b\\'\"".find(next) {
            Some(index) => out.extend(['\\', char::from(b"abfnrtv\\'\""[index])]),
            None => out.push(next),
        }
    }
    out + "\""
}
