//! Aggregates that collect rows into a JSON array or object.

use super::build::{write_member, write_value};
use super::into_json_value;
use crate::Type::{Any, Array, Json, Jsonb, Record};
use crate::{Accumulator, Aggregate, Call, Result, Value};

pub(crate) static AGGREGATES: &[Aggregate] = &[
    Aggregate::new("json_agg", &[Any], Json, new_accumulator).strict_in(0),
    Aggregate::new("jsonb_agg", &[Any], Jsonb, new_accumulator).strict_in(0),
    Aggregate::new("json_object_agg", &[Any, Any], Json, new_accumulator).strict_in(0),
    Aggregate::new("jsonb_object_agg", &[Any, Any], Jsonb, new_accumulator).strict_in(0),
];

fn new_accumulator() -> Box<dyn Accumulator> {
    Box::new(JsonAgg(String::new()))
}

/// The elements or members so far, without the brackets.
struct JsonAgg(String);

impl Accumulator for JsonAgg {
    fn add(&mut self, arguments: &[Value], call: &Call<'_>) -> Result<()> {
        let (first, out) = ((call.types[0], &arguments[0]), &mut self.0);
        if !out.is_empty() {
            let starts_line = matches!(first.0, Array(_) | Record) && !first.1.is_null();
            out.push_str(if starts_line { ", \n " } else { ", " });
        }
        match arguments.get(1) {
            Some(value) => write_member(first, (call.types[1], value), call.session, out),
            None => write_value(first, call.session, out),
        }
    }

    fn result(&self, call: &Call<'_>) -> Result<Value> {
        match (self.0.as_str(), call.types.len()) {
            ("", _) => Ok(Value::Null),
            (elements, 1) => into_json_value(call.returns, format!("[{elements}]"), call.session),
            (members, _) => into_json_value(call.returns, format!("{{ {members} }}"), call.session),
        }
    }

    fn size(&self) -> usize {
        self.0.capacity()
    }
}
