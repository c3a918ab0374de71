//! Functions that return a changed copy of a document.

use std::collections::HashSet;

use super::scan::{Kind, build_container, check_escapes, children, parse_index, quote, resolve_array_index, unquote};
use super::{TEXT_ARRAY, check_depth, into_json_value};
use crate::Type::{Bool, Int4, Json, Jsonb, Text};
use crate::{Call, Error, Function, Result, Value};

#[rustfmt::skip]
pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("||", &[Jsonb, Jsonb], Jsonb, concat),
    Function::new("-", &[Jsonb, Text], Jsonb, |it, _| delete_keys(it[0].text(), &it[1..])),
    Function::new("-", &[Jsonb, TEXT_ARRAY], Jsonb, |it, _| delete_keys(it[0].text(), it[1].array())),
    Function::new("-", &[Jsonb, Int4], Jsonb, delete_element),
    Function::new("#-", &[Jsonb, TEXT_ARRAY], Jsonb, |it, call| edit(it, Edit::Delete, call)),
    Function::new("jsonb_set", &[Jsonb, TEXT_ARRAY, Jsonb], Jsonb, set),
    Function::new("jsonb_set", &[Jsonb, TEXT_ARRAY, Jsonb, Bool], Jsonb, set),
    Function::new("jsonb_insert", &[Jsonb, TEXT_ARRAY, Jsonb], Jsonb, insert),
    Function::new("jsonb_insert", &[Jsonb, TEXT_ARRAY, Jsonb, Bool], Jsonb, insert),
    Function::new("json_strip_nulls", &[Json], Json, strip_nulls),
    Function::new("jsonb_strip_nulls", &[Jsonb], Jsonb, strip_nulls),
    Function::new("jsonb_pretty", &[Jsonb], Text, pretty),
];

/// The change to apply at the end of a path.
#[derive(Clone, Copy)]
enum Edit<'a> {
    Delete,
    Replace(&'a str),
    ReplaceOrAdd(&'a str),
    Insert { value: &'a str, is_after: bool },
}

fn concat(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let both = [arguments[0].text(), arguments[1].text()];
    let are_objects = both.iter().all(|it| Kind::of(it) == Kind::Object);
    let kind = if are_objects { Kind::Object } else { Kind::Array };
    let mut all = Vec::new();
    for jsonb in both {
        match Kind::of(jsonb) == kind {
            true => all.extend(children(jsonb)),
            false => all.push(("", jsonb)),
        }
    }
    into_json_value(Jsonb, build_container(kind, all), call.session)
}

fn delete_keys(jsonb: &str, keys: &[Value]) -> Result<Value> {
    let kind = require_container(jsonb, "delete from")?;
    let keys: HashSet<_> = keys.iter().filter(|it| !it.is_null()).map(Value::text).collect();
    let kept = children(jsonb).filter(|(key, value)| {
        let name = if kind == Kind::Object { key } else { value };
        !(name.starts_with('"') && keys.contains(&*unquote(name)))
    });
    Ok(build_container(kind, kept).into())
}

fn delete_element(arguments: &[Value], _: &Call<'_>) -> Result<Value> {
    let jsonb = arguments[0].text();
    if require_container(jsonb, "delete from")? == Kind::Object {
        return Err(Error::invalid("cannot delete from object using integer index"));
    }
    let deleted = resolve_array_index(jsonb, arguments[1].int());
    let kept = children(jsonb).enumerate().filter(|(at, _)| Some(*at) != deleted);
    Ok(build_container(Kind::Array, kept.map(|(_, child)| child)).into())
}

fn set(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    match arguments.get(3).is_none_or(Value::bool) {
        true => edit(arguments, Edit::ReplaceOrAdd(arguments[2].text()), call),
        false => edit(arguments, Edit::Replace(arguments[2].text()), call),
    }
}

fn insert(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let (value, is_after) = (arguments[2].text(), arguments.get(3).is_some_and(Value::bool));
    edit(arguments, Edit::Insert { value, is_after }, call)
}

fn edit(arguments: &[Value], edit: Edit<'_>, call: &Call<'_>) -> Result<Value> {
    let (jsonb, path) = (arguments[0].text(), arguments[1].array());
    let is_delete = matches!(edit, Edit::Delete);
    require_container(jsonb, if is_delete { "delete path in" } else { "set path in" })?;
    if path.is_empty() || (matches!(jsonb, "[]" | "{}") && matches!(edit, Edit::Delete | Edit::Replace(_))) {
        return Ok(jsonb.into());
    }
    into_json_value(Jsonb, edit_at(jsonb, path, 0, edit)?, call.session)
}

/// Follows the path from `path[depth]` on. A new key is appended; the caller restores the order.
fn edit_at(jsonb: &str, path: &[Value], depth: usize, edit: Edit<'_>) -> Result<String> {
    let invalid = |code, what: &str| Error::new(code, format!("path element at position {} is {what}", depth + 1));
    let Value::Text(step) = &path[depth] else {
        return Err(invalid("22004", "null"));
    };
    let (kind, mut new_key) = (Kind::of(jsonb), String::new());
    let mut children: Vec<_> = children(jsonb).collect();
    // The position of the child, or where it would be added.
    let target = match kind {
        Kind::Object => {
            quote(step, &mut new_key);
            children.iter().position(|it| it.0 == new_key).ok_or(children.len())
        }
        Kind::Array => {
            let index = parse_index(step).ok_or_else(|| invalid("22P02", &format!("not an integer: \"{step}\"")))?;
            match resolve_array_index(jsonb, index) {
                Some(at) if at < children.len() => Ok(at),
                Some(_) => Err(children.len()),
                None => Err(0),
            }
        }
        _ => return Ok(jsonb.to_owned()),
    };
    let is_last = depth + 1 == path.len();
    let edited;
    match (target, edit) {
        (Ok(at), _) if !is_last => {
            edited = edit_at(children[at].1, path, depth + 1, edit)?;
            children[at].1 = &edited;
        }
        (Ok(at), Edit::Delete) => _ = children.remove(at),
        (Ok(at), Edit::Replace(value) | Edit::ReplaceOrAdd(value)) => children[at].1 = value,
        (Ok(_), Edit::Insert { .. }) if kind == Kind::Object => {
            return Err(Error::invalid("cannot replace existing key"));
        }
        (Ok(at), Edit::Insert { value, is_after }) => children.insert(at + usize::from(is_after), ("", value)),
        (Err(at), Edit::ReplaceOrAdd(value) | Edit::Insert { value, .. }) if is_last => {
            children.insert(at, (&new_key, value));
        }
        (Err(_), _) => {}
    }
    Ok(build_container(kind, children))
}

fn require_container(jsonb: &str, action: &str) -> Result<Kind> {
    let kind = Some(Kind::of(jsonb)).filter(|it| !it.is_scalar());
    kind.ok_or_else(|| Error::invalid(format!("cannot {action} scalar")))
}

fn strip_nulls(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let (json, mut out) = (arguments[0].text().trim_ascii(), String::new());
    check_escapes(json)?;
    write_without_nulls(json, 0, &mut out)?;
    into_json_value(call.returns, out, call.session)
}

fn write_without_nulls(json: &str, depth: usize, out: &mut String) -> Result<()> {
    match Kind::of(json) {
        Kind::String => quote(&unquote(json), out),
        kind if kind.is_scalar() => out.push_str(json),
        kind => {
            check_depth(depth)?;
            out.push_str(&json[..1]);
            let kept = children(json).filter(|(_, value)| kind == Kind::Array || *value != "null");
            for (at, (key, value)) in kept.enumerate() {
                out.extend((at > 0).then_some(','));
                if kind == Kind::Object {
                    quote(&unquote(key), out);
                    out.push(':');
                }
                write_without_nulls(value, depth + 1, out)?;
            }
            out.push_str(&json[json.len() - 1..]);
        }
    }
    Ok(())
}

fn pretty(arguments: &[Value], call: &Call<'_>) -> Result<Value> {
    let mut out = String::new();
    write_pretty(arguments[0].text(), "\n", call, &mut out)?;
    Ok(out.into())
}

/// `newline` includes the indentation of the value.
fn write_pretty(jsonb: &str, newline: &str, call: &Call<'_>, out: &mut String) -> Result<()> {
    if Kind::of(jsonb).is_scalar() {
        out.push_str(jsonb);
    } else {
        let inner = format!("{newline}    ");
        out.push_str(&jsonb[..1]);
        for (at, (key, value)) in children(jsonb).enumerate() {
            out.extend((at > 0).then_some(','));
            out.extend([inner.as_str(), key, if key.is_empty() { "" } else { ": " }]);
            write_pretty(value, &inner, call, out)?;
        }
        out.extend([newline, &jsonb[jsonb.len() - 1..]]);
    }
    call.session.check_size(out.len())
}
